//! Turns a page's commands into one bash script that records its progress.

use core::fmt::Write;

use super::blocks::{Block, ReadmeCommand};
use crate::report::Tally;

/// Environment variable with the file that a line is appended to whenever a command starts.
pub(crate) const PROGRESS_VARIABLE: &str = "RINGMAIN_CI_PROGRESS";
/// Environment variable with the root of the workspace.
pub(crate) const ROOT_VARIABLE: &str = "RINGMAIN_CI_ROOT";

/// The script's preamble. Like a human reader, the script waits for a broker's `ready` line before continuing. It also lets cargo find its
/// workspace from the empty folder, and makes curl fail on HTTP errors. Its two flags for that exclude each other.
const PREAMBLE: &str = r#"set -euo pipefail
trap 'kill $(jobs -p) 2>/dev/null || true; wait || true' EXIT
cargo() { (cd "$RINGMAIN_CI_ROOT" && command cargo "$@"); }
curl() { command curl --fail --silent --show-error "${@/#--fail-with-body/--fail}"; }
ringmain_ci_started() {
  echo >>"$RINGMAIN_CI_PROGRESS"
}
ringmain_ci_ready() {
  for _ in {1..150}; do
    if grep -q '^ready ' "$1"; then cat "$1"; return 0; fi
    kill -0 "$2" 2>/dev/null || break
    sleep 0.1
  done
  cat "$1"
  echo 'the broker in the background never said ready'
  return 1
}
"#;

/// The script that runs the commands of `blocks` of a page in order, in one shell.
pub(crate) fn text(page: &str, blocks: &[Block]) -> String {
    let mut script = PREAMBLE.to_owned();
    for (index, command) in blocks.iter().flat_map(|block| &block.commands).enumerate() {
        push_command(&mut script, page, index, command);
    }
    script
}

fn push_command(script: &mut String, page: &str, index: usize, command: &ReadmeCommand) {
    let text = command.text.replace("cargo run --release -- ", "ringmain ");
    let shown = text.replace('\'', r"'\''");
    let line = command.line;
    let written = match broker_in_background(&text) {
        Some(serve) => writeln!(
            script,
            "ringmain_ci_started\necho '{page}:{line}: {shown}'\n\
             : >../output-{index}\n{serve} >../output-{index} &\nringmain_ci_ready ../output-{index} $!"
        ),
        None => writeln!(script, "ringmain_ci_started\necho '{page}:{line}: {shown}'\n{text}"),
    };
    written.expect("a String takes everything that is written to it");
}

/// Returns `ringmain serve … &` without its `&`. A command with redirected output is not matched and runs unchanged.
fn broker_in_background(text: &str) -> Option<&str> {
    let (command, _comment) = text.split_once(" #").unwrap_or((text, ""));
    let serve = command.trim_end().strip_suffix('&')?.trim_end();
    (serve.contains("ringmain serve") && !serve.contains('>') && !serve.ends_with('&')).then_some(serve)
}

/// How far a script got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reached {
    started: usize,
    succeeded: bool,
}

impl Reached {
    /// Creates the value from the script's progress file and whether the script succeeded.
    pub(crate) fn of(progress: &str, succeeded: bool) -> Self {
        Self { started: progress.lines().count(), succeeded }
    }

    /// Returns the result of the command at the given index, from 0. If the script failed, the last command started is the cause.
    pub(crate) fn tally_of(self, index: usize) -> Tally {
        let last = self.started.saturating_sub(1);
        if index < last || index == last && self.succeeded {
            Tally::PASSED
        } else if index == last {
            Tally::FAILED
        } else {
            Tally::SKIPPED
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::blocks;
    use super::*;

    fn script(readme: &str) -> String {
        text("README.md", &blocks::parse(readme).unwrap())
    }

    #[test]
    fn cargo_run_becomes_the_binary_that_was_built() {
        let script = script("```sh run\nseq 3 | cargo run --release -- topic produce orders\n```\n");
        assert!(script.ends_with("\nseq 3 | ringmain topic produce orders\n"), "{script}");
    }

    #[test]
    fn a_broker_in_the_background_is_waited_for() {
        let script = script("```console run\n$ cargo run --release -- serve --shards 1 &  # a broker\n```\n");
        let expected = "\nringmain serve --shards 1 >../output-0 &\nringmain_ci_ready ../output-0 $!\n";
        assert!(script.ends_with(expected), "{script}");
    }

    #[test]
    fn only_an_unredirected_broker_in_the_background_is_special() {
        assert_eq!(broker_in_background("ringmain serve &"), Some("ringmain serve"));
        assert_eq!(broker_in_background("ringmain serve >log &"), None);
        assert_eq!(broker_in_background("ringmain serve --help && echo a"), None);
        assert_eq!(broker_in_background("ringmain topic consume orders &"), None);
    }

    #[test]
    fn the_last_command_started_is_to_blame() {
        let reached = Reached::of("\n\n", false);
        assert_eq!(reached.tally_of(0), Tally::PASSED);
        assert_eq!(reached.tally_of(1), Tally::FAILED);
        assert_eq!(reached.tally_of(2), Tally::SKIPPED);
        assert_eq!(Reached::of("\n\n", true).tally_of(1), Tally::PASSED);
        assert_eq!(Reached::of("", false).tally_of(0), Tally::FAILED);
    }
}
