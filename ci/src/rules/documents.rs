//! Checks that the standard project documents exist, and that the code map and the CI entry script are accurate.

use std::collections::BTreeSet;

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule = Rule {
    text: "README.md, CHANGELOG.md and docs/architecture.md exist, and the last names every folder with Rust in it; \
           links between documents lead somewhere; .ci/run calls the README's test command and nothing else",
    find,
};

/// What the README tells people to run before they send a change.
const TEST_COMMAND: &str = "cargo ci";

fn find(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for document in ["README.md", "docs/architecture.md", "CHANGELOG.md"] {
        if !tree.has(document) {
            findings.push(Finding::new(document, 1, "missing"));
        }
    }
    let folders: BTreeSet<&str> =
        tree.ending(".rs").filter_map(|(path, _)| path.split_once('/')).map(|(folder, _)| folder).collect();
    let map = tree.text("docs/architecture.md");
    for folder in folders.into_iter().filter(|folder| !names_folder(map, folder)) {
        findings.push(Finding::new("docs/architecture.md", 1, format!("does not name {folder}/")));
    }
    findings.extend(tree.ending(".md").flat_map(|(path, text)| dead_links(tree, path, text)));
    if !tree.text("README.md").lines().any(is_test_command) {
        findings.push(Finding::new(
            "README.md",
            1,
            format!("no line with the test command `{TEST_COMMAND}`"),
        ));
    }
    if commands(tree.text(".ci/run")) != [TEST_COMMAND] {
        findings.push(Finding::new(".ci/run", 1, format!("must call `{TEST_COMMAND}` and nothing else")));
    }
    findings
}

/// Returns the broken links to project files. Only links to Markdown, Rust and TOML files are checked.
fn dead_links(tree: &Tree, path: &str, text: &str) -> Vec<Finding> {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut findings = Vec::new();
    for (index, line) in text.lines().enumerate() {
        for target in line.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next()) {
            let is_known = [".md", ".rs", ".toml"].iter().any(|end| target.ends_with(end));
            if is_known && !target.contains("://") && !tree.has(&resolved(folder, target)) {
                findings.push(Finding::new(path, index + 1, format!("{target} is not there")));
            }
        }
    }
    findings
}

/// Resolves `target`, which is relative to `folder`, to a path from the root.
fn resolved(folder: &str, target: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in target.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// Whether a line of the README is the test command, with or without prompt and comment.
fn is_test_command(line: &str) -> bool {
    let line = line.trim();
    let command = line.strip_prefix("$ ").unwrap_or(line);
    command.split_once(" #").map_or(command, |(command, _)| command).trim_end() == TEST_COMMAND
}

/// Whether `map` has `folder/` at the beginning of a word: `wal/` is not named by `a/wal/`.
fn names_folder(map: &str, folder: &str) -> bool {
    let name = format!("{folder}/");
    map.match_indices(&name).any(|(index, _)| {
        !map[..index].ends_with(|before: char| before.is_alphanumeric() || "/-_.".contains(before))
    })
}

/// Returns the commands of the CI entry script, ignoring comments and boilerplate.
fn commands(script: &str) -> Vec<&str> {
    script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .filter(|line| !line.starts_with("cd ") && *line != "set -euo pipefail")
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const README: (&str, &str) = ("README.md", "```sh run\ncargo ci\n```\n");
    const ENTRY: (&str, &str) =
        (".ci/run", "#!/usr/bin/env bash\nset -euo pipefail\ncd \"$(dirname \"$0\")/..\"\ncargo ci\n");
    const CODE: &[(&str, &str)] = &[("wal/src/lib.rs", ""), ("src/lib.rs", ""), ("CHANGELOG.md", "")];

    fn found(documents: &[(&str, &str)]) -> Vec<String> {
        let files: Vec<(&str, &str)> = documents.iter().chain(CODE).copied().collect();
        find(&Tree::of(&files)).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn a_true_map_passes() {
        assert_eq!(
            found(&[README, ENTRY, ("docs/architecture.md", "`src/` serves, `wal/` logs")]),
            Vec::<String>::new()
        );
    }

    #[test]
    fn the_test_command_may_have_prompt_and_comment() {
        assert!(is_test_command("$ cargo ci    # everything"));
        assert!(is_test_command("  cargo ci"));
        assert!(!is_test_command("cargo ci --quick"));
        assert!(!is_test_command("then cargo ci"));
    }

    #[test]
    fn what_is_missing_is_found() {
        assert_eq!(
            found(&[README, ENTRY, ("docs/architecture.md", "src/ and shard/wal/")]),
            ["does not name wal/"]
        );
        let all = found(&[ENTRY]);
        assert_eq!(all[..2], ["missing".to_owned(), "missing".to_owned()]);
        assert_eq!(all.len(), 5);
    }

    #[test]
    fn a_link_to_a_page_or_source_that_is_gone_is_found() {
        let page = (
            "docs/a.md",
            "[b](b.md#c) [map](architecture.md) [web](https://a/b.md)\n[gone](../wal/src/no.rs)",
        );
        let map = ("docs/architecture.md", "src/ wal/ [all](a.md)");
        assert_eq!(
            found(&[README, ENTRY, map, page]),
            ["b.md is not there", "../wal/src/no.rs is not there"]
        );
    }

    #[test]
    fn the_server_does_nothing_of_its_own() {
        let own = (".ci/run", "set -euo pipefail\nrustup update\ncargo ci\n");
        let found = found(&[README, own, ("docs/architecture.md", "src/ wal/")]);
        assert_eq!(found, ["must call `cargo ci` and nothing else"]);
    }
}
