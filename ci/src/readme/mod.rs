//! Runs the commands in README.md and the pages in docs/ as written, with a freshly built `ringmain`. Each page gets its own shell and
//! empty folder.
//!
//! Every `sh` or `console` code block must have a marker after its language: `run`, `full` (run only by `cargo ci --full`) or `shown: WHY`
//! (never run, for the stated reason). In a console block, lines starting with `$ ` are commands and the rest is their output; in a sh
//! block, every line is a command. A backslash continues a line; here-documents are not supported.
//!
//! Inline commands are not run: `named` checks that their subcommands and flags exist.

mod blocks;
mod named;
mod script;

use core::time::Duration;
use std::fs;
use std::io;

use self::blocks::{Block, Purpose};
use self::script::Reached;
use crate::command::Invocation;
use crate::report::{Ended, Tally};
use crate::workspace::Workspace;

/// The main page.
const README: &str = "README.md";
/// The folder with the other pages.
const PAGES: &str = "docs";

/// Runs the blocks marked `run`, and with `full` also those marked `full`. `budget` is the time limit per page.
pub(crate) fn run(
    workspace: &Workspace,
    full: bool,
    budget: Duration,
    on_line: &mut dyn FnMut(&str),
) -> io::Result<Ended> {
    let mut all = Ended::default();
    let pages = pages(workspace)?;
    for page in &pages {
        let Ended { tally, remarks, complaints, output } = run_page(workspace, page, full, budget, on_line)?;
        all.tally += tally;
        all.remarks.extend(remarks);
        if !complaints.is_empty() {
            all.output = output;
        }
        all.complaints.extend(complaints);
    }
    if all.tally == Tally::default() {
        all.tally += Tally::FAILED;
        all.complaints.push("README.md has no command to run: mark a block with `run`".to_owned());
    }
    if !full {
        for page in &pages {
            let Ended { tally, complaints, .. } = named::check(workspace, page)?;
            all.tally += tally;
            all.complaints.extend(complaints);
        }
    }
    Ok(all)
}

/// Returns the pages' paths relative to the root, README first.
fn pages(workspace: &Workspace) -> io::Result<Vec<String>> {
    let listed = match fs::read_dir(workspace.root.join(PAGES)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed?.collect::<io::Result<Vec<_>>>()?,
    };
    let names = listed.iter().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut pages: Vec<String> =
        names.filter(|name| name.ends_with(".md")).map(|name| format!("{PAGES}/{name}")).collect();
    pages.sort_unstable();
    pages.insert(0, README.to_owned());
    Ok(pages)
}

fn run_page(
    workspace: &Workspace,
    page: &str,
    full: bool,
    budget: Duration,
    on_line: &mut dyn FnMut(&str),
) -> io::Result<Ended> {
    let text = match fs::read_to_string(workspace.root.join(page)) {
        Ok(text) => text,
        Err(error) => return Ok(unreadable(vec![format!("{page}: {error}")])),
    };
    let blocks = match blocks::parse(&text) {
        Ok(blocks) => blocks,
        Err(errors) => return Ok(unreadable(errors.iter().map(|error| format!("{page}:{error}")).collect())),
    };
    let chosen: Vec<Block> = blocks
        .into_iter()
        .filter(|block| block.purpose == Purpose::Run || full && block.purpose == Purpose::Full)
        .collect();
    if chosen.is_empty() {
        return Ok(Ended::default());
    }
    // Only benchmarks need the release binary, which takes minutes to build.
    let programs = if full { workspace.release() } else { workspace.built() };
    let sandbox = workspace.scratch.join(format!("readme-{}", std::process::id()));
    fs::create_dir_all(sandbox.join("work"))?;
    let progress = sandbox.join("progress");
    let file = sandbox.join("commands.bash");
    fs::write(&file, script::text(page, &chosen))?;
    let path = std::env::var("PATH").unwrap_or_default();
    let invocation = Invocation {
        words: vec!["bash".to_owned(), file.display().to_string()],
        environment: vec![
            ("PATH".to_owned(), format!("{}:{path}", programs.display())),
            (script::PROGRESS_VARIABLE.to_owned(), progress.display().to_string()),
            (script::ROOT_VARIABLE.to_owned(), workspace.root.display().to_string()),
            // Anything that a page installs is removed with the sandbox.
            ("CARGO_INSTALL_ROOT".to_owned(), sandbox.join("installed").display().to_string()),
        ],
        directory: sandbox.join("work"),
        log: workspace.scratch.join(format!(
            "{}{}.log",
            if full { "benchmarks-" } else { "" },
            page.trim_end_matches(".md").replace('/', "-")
        )),
        budget,
    };
    let outcome = invocation.run(on_line)?;
    let started = fs::read_to_string(&progress).unwrap_or_default();
    fs::remove_dir_all(&sandbox)?;
    let mut ended = evaluate(page, &chosen, Reached::of(&started, outcome.ending.succeeded()));
    if !outcome.ending.succeeded() {
        ended.complaints.push(format!("the shell of {page}: {}", outcome.ending));
    }
    Ok(Ended { output: outcome.output, ..ended })
}

/// Returns the result for a missing page or one with an unclassified block. None of its commands is run.
fn unreadable(complaints: Vec<String>) -> Ended {
    let tally = Tally { failed: complaints.len(), ..Tally::default() };
    Ended { tally, complaints, ..Ended::default() }
}

/// Reports one line per block and one check per command. Commands before the failed one passed; those after it were skipped.
fn evaluate(page: &str, blocks: &[Block], reached: Reached) -> Ended {
    let mut ended = Ended::default();
    let mut index = 0;
    for block in blocks {
        let mut tally = Tally::default();
        for command in &block.commands {
            let verdict = reached.tally_of(index);
            if verdict == Tally::FAILED {
                ended.complaints.push(format!("{page}:{}: failed: {}", command.line, command.text));
            }
            tally += verdict;
            index += 1;
        }
        ended.remarks.push(format!(
            "{page}:{}: {} of {} commands passed",
            block.line,
            tally.passed,
            block.commands.len()
        ));
        ended.tally += tally;
    }
    ended
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const TEXT: &str = "```sh run\ntrue\nfalse\n```\n```sh run\ntrue\n```\n";

    #[test]
    fn the_failed_command_is_named_and_the_rest_not_reached() {
        let ended = evaluate("README.md", &blocks::parse(TEXT).unwrap(), Reached::of("\n\n", false));
        assert_eq!(ended.tally, Tally { passed: 1, failed: 1, skipped: 1 });
        assert_eq!(ended.complaints, ["README.md:3: failed: false"]);
        assert_eq!(
            ended.remarks,
            ["README.md:1: 1 of 2 commands passed", "README.md:5: 0 of 1 commands passed"]
        );
    }

    /// Runs a README in a workspace whose `ringmain` is a shell script that simulates a running broker.
    fn run_with_stand_in(name: &str, readme: &str) -> Ended {
        run_pages_with_stand_in(name, readme, &[])
    }

    fn run_pages_with_stand_in(name: &str, readme: &str, pages: &[(&str, &str)]) -> Ended {
        let root = std::env::temp_dir().join(format!("ringmain-ci-{}-{name}", std::process::id()));
        let target = root.join("target");
        let scratch = target.join("ci");
        let workspace = Workspace { root, target, scratch };
        fs::create_dir_all(&workspace.scratch).unwrap();
        fs::create_dir_all(workspace.built()).unwrap();
        fs::write(workspace.root.join("README.md"), readme).unwrap();
        fs::create_dir_all(workspace.root.join(PAGES)).unwrap();
        for (name, text) in pages {
            fs::write(workspace.root.join(PAGES).join(name), text).unwrap();
        }
        let binary = workspace.built().join("ringmain");
        let stand_in = "#!/bin/sh\ncase $1 in\nserve) sleep 0.2; touch up; echo ready node=1; exec sleep 60;;\n\
                        topic) test -e up && echo $3;;\n*) exit 2;;\nesac\n";
        fs::write(&binary, stand_in).unwrap();
        fs::set_permissions(&binary, fs::Permissions::from_mode(0o755)).unwrap();
        let ended = run(&workspace, false, Duration::from_secs(20), &mut |_| ()).unwrap();
        fs::remove_dir_all(&workspace.root).unwrap();
        ended
    }

    #[test]
    fn commands_run_as_written_while_a_broker_serves() {
        let ended = run_with_stand_in(
            "serves",
            "```console run\n$ cargo run --release -- serve &\nready node=1\n\
             $ test \"$(cargo run --release -- topic list orders)\" = orders\n```\n\
             ```sh full\nfalse\n```\n```sh run\ncargo ci\nLEFT='it''s'; test -n \"$LEFT\"\n```\n",
        );
        assert_eq!(ended.tally, Tally { passed: 3, failed: 0, skipped: 0 }, "{:?}", ended.output);
    }

    #[test]
    fn a_failing_command_ends_the_rest() {
        let ended = run_with_stand_in("fails", "```sh run\ntrue\nringmain topics | cat\ntrue\n```\n");
        assert_eq!(ended.tally, Tally { passed: 1, failed: 1, skipped: 1 }, "{:?}", ended.output);
        assert_eq!(ended.complaints[0], "README.md:3: failed: ringmain topics | cat");
    }

    #[test]
    fn a_broker_that_never_gets_ready_fails_its_line() {
        let ended = run_with_stand_in("dies", "```sh run\n: ; ringmain serve-not &\ntrue\n```\n");
        assert_eq!(ended.tally, Tally { passed: 0, failed: 1, skipped: 1 }, "{:?}", ended.output);
    }

    #[test]
    fn a_readme_that_promises_nothing_fails() {
        assert_eq!(run_with_stand_in("empty", "# Title\n").tally, Tally::FAILED);
    }

    #[test]
    fn pages_beside_the_readme_are_run_in_folders_of_their_own() {
        let page = "```sh run\ntest ! -e made\nfalse\n```\n";
        let ended = run_pages_with_stand_in(
            "pages",
            "```sh run\ntouch made\n```\n",
            &[("a.md", page), ("b.md", "words")],
        );
        assert_eq!(ended.tally, Tally { passed: 2, failed: 1, skipped: 0 }, "{:?}", ended.output);
        assert_eq!(ended.complaints[0], "docs/a.md:3: failed: false");
    }
}
