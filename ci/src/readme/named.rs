//! Validates inline commands and commands in `shown` blocks. They are never run, so their subcommands and flags are checked against the
//! programs' help.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;

use toml::Table;

use super::blocks::{self, Purpose};
use crate::report::{Ended, Tally};
use crate::workspace::Workspace;

/// The file that defines aliases such as `cargo sim`.
const ALIASES: &str = ".cargo/config.toml";
/// Subcommands of `ringmain` that a page may mention without the program name.
const NOUNS: &[&str] = &[
    "bench",
    "cluster",
    "completions",
    "config",
    "debug",
    "demo",
    "generate",
    "group",
    "serve",
    "topic",
    "tune",
];

/// Checks the commands that a page mentions; each counts as one check.
pub(super) fn check(workspace: &Workspace, page: &str) -> io::Result<Ended> {
    let text = fs::read_to_string(workspace.root.join(page))?;
    check_text(workspace, page, &text)
}

fn check_text(workspace: &Workspace, page: &str, text: &str) -> io::Result<Ended> {
    let mut ended = Ended::default();
    for (line, command) in commands(text) {
        let words: Vec<&str> = command.split_whitespace().collect();
        match refusal(workspace, &words)? {
            None => ended.tally += Tally::PASSED,
            Some(why) => {
                ended.tally += Tally::FAILED;
                ended.complaints.push(format!("{page}:{line}: `{}`: {why}", words.join(" ")));
            }
        }
    }
    Ok(ended)
}

/// Returns this project's commands found between backticks or in `shown` blocks, each with its starting line.
fn commands(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut line = 1;
    for (index, part) in blocks::prose(text).split('`').enumerate() {
        if index % 2 == 1 {
            found.push((line, part.to_owned()));
        }
        line += part.matches('\n').count();
    }
    // Errors in blocks are reported where the blocks are run.
    let shown = blocks::parse(text).unwrap_or_default();
    for command in
        shown.iter().filter(|block| block.purpose == Purpose::Shown).flat_map(|block| &block.commands)
    {
        let text = command.text.replace("\\\n", " ");
        found.extend(text.split(['|', '&', ';', '#']).map(|part| (command.line, part.to_owned())));
    }
    found.retain(|(_, command)| {
        let first = command.split_whitespace().next().unwrap_or_default();
        ["ringmain", "cargo"].contains(&first) || NOUNS.contains(&first)
    });
    found
}

/// Returns the reason that a command's program does not accept it, if any.
fn refusal(workspace: &Workspace, words: &[&str]) -> io::Result<Option<String>> {
    let mut alias_arguments = Vec::new();
    let (program, words) = match words {
        ["cargo", words @ ..] => {
            let alias = words.first().map(|name| program_for_alias(workspace, name)).transpose()?.flatten();
            match alias {
                Some(mut line) => {
                    alias_arguments = line.split_off(1);
                    (workspace.built().join(&line[0]), &words[1..])
                }
                None => (PathBuf::from("cargo"), words),
            }
        }
        ["ringmain", words @ ..] => (workspace.built().join("ringmain"), words),
        words => (workspace.built().join("ringmain"), words),
    };
    let subcommand = words.iter().take_while(|word| !word.starts_with('-'));
    let mut help_command = Command::new(&program);
    help_command.args(alias_arguments).args(subcommand).arg("-h");
    help_command.current_dir(&workspace.root).env("CARGO_TERM_COLOR", "never");
    let help_output = help_command.output().map_err(|error| {
        io::Error::new(error.kind(), format!("{} did not start: {error}", program.display()))
    })?;
    if !help_output.status.success() {
        let error_text = String::from_utf8_lossy(&help_output.stderr);
        return Ok(Some(error_text.lines().next().unwrap_or("there is no such command").to_owned()));
    }
    let help = String::from_utf8_lossy(&help_output.stdout);
    let known: BTreeSet<&str> =
        help.split(|letter: char| !letter.is_alphanumeric() && letter != '-').collect();
    let unknown: Vec<&str> = flags(words).filter(|flag| !known.contains(flag)).collect();
    Ok((!unknown.is_empty()).then(|| format!("there is no {}", unknown.join(" and no "))))
}

/// Returns a command's flags, without any `=value` suffix. A negative number is not a flag.
fn flags<'text>(words: &[&'text str]) -> impl Iterator<Item = &'text str> {
    let is_flag = |word: &&str| {
        word.strip_prefix('-')
            .is_some_and(|name| name.trim_start_matches('-').starts_with(char::is_alphabetic))
    };
    words
        .iter()
        .copied()
        .take_while(|word| *word != "--")
        .filter(is_flag)
        .filter_map(|word| word.split('=').next())
}

/// Returns the program that `cargo NAME` runs and its first arguments, if `NAME` is one of this project's aliases.
fn program_for_alias(workspace: &Workspace, name: &str) -> io::Result<Option<Vec<String>>> {
    Ok(aliased(&fs::read_to_string(workspace.root.join(ALIASES))?, name))
}

fn aliased(config: &str, name: &str) -> Option<Vec<String>> {
    let config: Table = config.parse().ok()?;
    let line = config.get("alias")?.get(name)?.as_str()?;
    let behind = |flag: &'static str| line.split_whitespace().skip_while(move |word| *word != flag).skip(1);
    // A package's only binary has the package's name.
    let program = behind("--bin").chain(behind("--package")).take(1);
    Some(program.chain(behind("--")).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_the_text_and_in_blocks_that_are_only_shown() {
        let text = "Run `ringmain serve`, or `topic\nlist`; `topics.toml` is none.\n```sh run\nringmain demo\n```\n\
                    `cargo ci`\n```sh shown: it never ends\nseq 3 | ringmain topic produce a \\\n  -K : &\n```\n";
        let found = commands(text);
        let found: Vec<(usize, &str)> = found.iter().map(|(line, text)| (*line, text.trim())).collect();
        assert_eq!(
            found,
            [
                (1, "ringmain serve"),
                (1, "topic\nlist"),
                (6, "cargo ci"),
                (8, "ringmain topic produce a    -K :"),
            ]
        );
    }

    #[test]
    fn programs_are_found_behind_aliases() {
        let config = "[alias]\nci = \"run --package ours-ci -- all\"\nsim = \"run --package tests --bin simulator --\"\n";
        let found = ["ci", "sim", "doc"].map(|name| aliased(config, name).map(|line| line.join(" ")));
        assert_eq!(found.each_ref().map(Option::as_deref), [Some("ours-ci all"), Some("simulator"), None]);
    }

    /// Uses cargo itself as a program with known subcommands and flags.
    #[test]
    fn what_a_program_does_not_have_is_reported_with_its_line() {
        let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
        let workspace = Workspace { target: root.join("target"), scratch: root.join("target"), root };
        let text = "`cargo doc --open`\n\n`cargo doc --opened -p=a`, `cargo documents`\n";
        let Ended { tally, complaints, .. } = check_text(&workspace, "a.md", text).unwrap();
        assert_eq!(tally, Tally { passed: 1, failed: 2, skipped: 0 }, "{complaints:?}");
        assert_eq!(complaints[0], "a.md:3: `cargo doc --opened -p=a`: there is no --opened");
        assert!(complaints[1].starts_with("a.md:3: `cargo documents`: "), "{complaints:?}");
    }
}
