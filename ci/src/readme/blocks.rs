//! Finds the shell blocks of a Markdown text and the commands in them.

use core::fmt;

/// A fenced block of shell commands.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// Line of the opening fence, from 1.
    pub(crate) line: usize,
    /// Whether and when the block is run.
    pub(crate) purpose: Purpose,
    /// The block's commands in order, excluding `cargo ci` itself.
    pub(crate) commands: Vec<ReadmeCommand>,
}

/// The marker after a block's language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `run`: part of every run except `--quick`.
    Run,
    /// `full`: part of `--full` only.
    Full,
    /// `shown: WHY`: displayed but never run.
    Shown,
}

/// One command, continuation lines included.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ReadmeCommand {
    /// The command's first line, from 1.
    pub(crate) line: usize,
    /// As written, without the prompt.
    pub(crate) text: String,
}

/// An error that prevents a page from being run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BlockError {
    /// The block is not marked `run`, `full` or `shown` with a reason.
    Unclassified(usize, String),
    /// The fence on this line is never closed.
    Unclosed(usize),
    /// The command on this line is run, and names a port that any outgoing connection can take.
    EphemeralPort(usize, u16),
}

/// The first port of Linux's default `ip_local_port_range`.
const EPHEMERAL_PORT_MIN: u16 = 32768;

/// Returns all shell blocks of `text`, or all errors in them.
pub(crate) fn parse(text: &str) -> Result<Vec<Block>, Vec<BlockError>> {
    let mut blocks = Vec::new();
    let mut errors = Vec::new();
    let mut lines = text.lines().enumerate().map(|(index, line)| (index + 1, line));
    while let Some((opened, line)) = lines.next() {
        let Some(fence) = Fence::opened_by(line) else { continue };
        let mut body = Vec::new();
        let closed = lines.by_ref().any(|(number, line)| {
            let closes = fence.closed_by(line);
            body.push((number, line.strip_prefix(fence.indent).unwrap_or(line)));
            closes
        });
        if !closed {
            errors.push(BlockError::Unclosed(opened));
            break;
        }
        body.pop();
        let (language, words) = fence.information.split_once(' ').unwrap_or((fence.information, ""));
        let read = match language {
            "sh" | "bash" | "shell" => plain_commands,
            "console" => prompted_commands,
            _ => continue,
        };
        match words.trim() {
            "run" => blocks.push(Block { line: opened, purpose: Purpose::Run, commands: read(&body) }),
            "full" => blocks.push(Block { line: opened, purpose: Purpose::Full, commands: read(&body) }),
            mark if mark.starts_with("shown: ") => {
                blocks.push(Block { line: opened, purpose: Purpose::Shown, commands: read(&body) });
            }
            _ => errors.push(BlockError::Unclassified(opened, fence.information.to_owned())),
        }
    }
    let run = blocks.iter().filter(|block| block.purpose != Purpose::Shown);
    errors.extend(run.flat_map(|block| &block.commands).filter_map(find_ephemeral_port));
    if errors.is_empty() { Ok(blocks) } else { Err(errors) }
}

fn find_ephemeral_port(command: &ReadmeCommand) -> Option<BlockError> {
    let after_hosts = command.text.split("127.0.0.1:").skip(1);
    let mut ports =
        after_hosts.filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok());
    ports.find(|&port| port >= EPHEMERAL_PORT_MIN).map(|port| BlockError::EphemeralPort(command.line, port))
}

/// Returns the text with its fenced blocks replaced by empty lines, preserving line numbers.
pub(crate) fn prose(text: &str) -> String {
    let mut prose = String::with_capacity(text.len());
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        match Fence::opened_by(line) {
            None => prose.push_str(line),
            Some(fence) => {
                let inside = lines.by_ref().take_while(|line| !fence.closed_by(line));
                prose.extend(inside.map(|_| '\n'));
                prose.push('\n');
            }
        }
        prose.push('\n');
    }
    prose
}

/// The opening line of a fenced block (CommonMark 4.5).
struct Fence<'text> {
    indent: &'text str,
    ticks: usize,
    information: &'text str,
}

impl<'text> Fence<'text> {
    fn opened_by(line: &'text str) -> Option<Self> {
        let trimmed = line.trim_start();
        let information = trimmed.trim_start_matches('`');
        let ticks = trimmed.len() - information.len();
        let indent = &line[..line.len() - trimmed.len()];
        (ticks >= 3 && !information.contains('`')).then(|| Self {
            indent,
            ticks,
            information: information.trim(),
        })
    }

    fn closed_by(&self, line: &str) -> bool {
        let line = line.trim();
        line.len() >= self.ticks && line.bytes().all(|byte| byte == b'`')
    }
}

/// Returns the commands of a sh block: every line except comments and blank lines.
fn plain_commands(body: &[(usize, &str)]) -> Vec<ReadmeCommand> {
    commands(body, |line| {
        Some(line).filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'))
    })
}

/// Returns the commands of a console block: the text after each prompt.
fn prompted_commands(body: &[(usize, &str)]) -> Vec<ReadmeCommand> {
    commands(body, |line| line.strip_prefix("$ "))
}

fn commands<'text>(
    body: &[(usize, &'text str)],
    begun_by: impl Fn(&'text str) -> Option<&'text str>,
) -> Vec<ReadmeCommand> {
    let mut found = Vec::new();
    let mut lines = body.iter();
    while let Some(&(line, text)) = lines.next() {
        let Some(first) = begun_by(text) else { continue };
        let mut text = first.to_owned();
        while text.ends_with('\\') {
            let Some(&(_, more)) = lines.next() else { break };
            text.push('\n');
            text.push_str(more);
        }
        if !is_this_run(&text) {
            found.push(ReadmeCommand { line, text });
        }
    }
    found
}

/// Returns whether the command is `cargo ci`, which is already running.
fn is_this_run(text: &str) -> bool {
    let mut words = text.split_whitespace();
    words.next() == Some("cargo") && words.next() == Some("ci")
}

impl fmt::Display for BlockError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unclassified(line, information) => write!(
                out,
                "{line}: ```{information} must say `run`, `full` or `shown: WHY` after its language"
            ),
            Self::Unclosed(line) => write!(out, "{line}: this block is never closed"),
            Self::EphemeralPort(line, port) => {
                write!(
                    out,
                    "{line}: an outgoing connection may hold port {port}; use one below {EPHEMERAL_PORT_MIN}"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: usize, text: &str) -> ReadmeCommand {
        ReadmeCommand { line, text: text.to_owned() }
    }

    #[test]
    fn a_command_that_is_run_names_no_ephemeral_port() {
        let block = |marker| format!("```sh {marker}\npeers=1@127.0.0.1:7301,2@127.0.0.1:33102\n```\n");
        assert_eq!(parse(&block("run")), Err(vec![BlockError::EphemeralPort(2, 33102)]));
        assert!(parse(&block("shown: needs hosts")).is_ok());
    }

    #[test]
    fn console_blocks_run_what_stands_behind_the_prompt() {
        let text =
            "# Title\n\n```console run\n$ ringmain serve &\nready node=1\n$ seq 3 \\\n  | wc -l\n3\n```\n";
        let commands = vec![command(4, "ringmain serve &"), command(6, "seq 3 \\\n  | wc -l")];
        assert_eq!(parse(text), Ok(vec![Block { line: 3, purpose: Purpose::Run, commands }]));
    }

    #[test]
    fn sh_blocks_run_every_line_but_comments() {
        let text = "```sh full\n# how fast\nringmain bench limit\n\nringmain bench run\n```\n";
        let commands = vec![command(3, "ringmain bench limit"), command(5, "ringmain bench run")];
        assert_eq!(parse(text), Ok(vec![Block { line: 1, purpose: Purpose::Full, commands }]));
    }

    #[test]
    fn every_shell_block_must_be_classified() {
        let text = "```sh\nls\n```\n```console run full\n$ ls\n```\n```sh shown\nls\n```\n";
        assert_eq!(
            parse(text),
            Err(vec![
                BlockError::Unclassified(1, "sh".to_owned()),
                BlockError::Unclassified(4, "console run full".to_owned()),
                BlockError::Unclassified(7, "sh shown".to_owned()),
            ])
        );
        let blocks = parse("```sh shown: it never ends\nyes\n```\n").unwrap();
        assert_eq!(blocks[0].purpose, Purpose::Shown);
    }

    #[test]
    fn other_languages_and_nested_fences_are_left_alone() {
        let text = "```toml\nrun = 1\n```\n````text\n```sh\nls\n```\n````\n";
        assert_eq!(parse(text), Ok(Vec::new()));
    }

    #[test]
    fn an_open_block_is_reported() {
        assert_eq!(parse("text\n```sh run\nls\n"), Err(vec![BlockError::Unclosed(2)]));
    }

    #[test]
    fn the_test_command_does_not_run_itself() {
        let blocks = parse("```sh run\ncargo ci --quick   # minutes\ncargo citrus\n```\n").unwrap();
        assert_eq!(blocks[0].commands, [command(3, "cargo citrus")]);
    }

    #[test]
    fn a_block_in_a_list_loses_its_indent() {
        let blocks = parse("- first:\n  ```console run\n  $ ls\n  ```\n").unwrap();
        assert_eq!(blocks[0].commands, [command(3, "ls")]);
    }
}
