//! Keeps words out that the project once used in place of the field's standard terms. The glossary is in docs/architecture.md.
//!
//! Checks the prose of comments and pages. Code spans are exempt, because released names keep their spelling.
//! [`identifiers`](super::identifiers) checks the code.

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule =
    Rule { text: "comments and pages use standard terms (table in ci/src/rules/terms.rs)", find };

/// Each banned word, and what to write instead.
const TERMS: &[(&[&str], &str)] = &[
    (&["errand", "errands"], "leader request"),
    (&["canvass", "canvasses", "canvassing"], "pre-vote"),
    (&["rot", "rotten", "rots"], "corruption"),
    (&["vouch", "vouches", "vouched"], "impersonate, sign"),
    (&["stranger", "strangers"], "unauthenticated client"),
    (&["rush"], "traffic spike"),
    (&["wish", "wishes"], "request, action"),
    (&["seat", "seats"], "permit, slot"),
    (&["anew"], "again"),
];

/// Pages that explain the old words.
const GLOSSARIES: &[&str] = &["docs/architecture.md", "docs/glossary.md"];

fn find(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.ending(".rs") {
        let mut is_in_doc = false;
        for (number, line) in (1..).zip(text.lines().map(str::trim_start)) {
            if !is_in_doc && line.starts_with("/// The same") {
                findings.push(Finding::new(path, number, "a doc comment begins with \"The same\""));
            }
            is_in_doc = line.starts_with("///");
            findings.extend(
                line.strip_prefix("//").and_then(banned).map(|what| Finding::new(path, number, what)),
            );
        }
    }
    for (path, text) in tree.ending(".md").filter(|(path, _)| !GLOSSARIES.contains(path)) {
        let lines = (1..).zip(text.lines());
        findings.extend(lines.filter_map(|(number, line)| Some(Finding::new(path, number, banned(line)?))));
    }
    findings
}

/// Describes the first banned word of `line` outside backticks.
fn banned(line: &str) -> Option<String> {
    let prose = line.split('`').step_by(2).flat_map(str::split_whitespace);
    prose.map(|word| word.trim_matches(|it: char| !it.is_alphanumeric()).to_lowercase()).find_map(|word| {
        let (_, standard) = TERMS.iter().find(|(words, _)| words.contains(&word.as_str()))?;
        Some(format!("{word}: write {standard}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        find(&Tree::of(&[(path, text)])).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn old_words_are_found_in_prose_but_not_in_code() {
        assert_eq!(
            found("a.rs", "/// Reports `Errand`s.\nlet rot = 1;\n// Rot, at last.\n"),
            ["rot: write corruption"]
        );
        assert_eq!(found("docs/a.md", "Run `cargo rot` in a rush.\n"), ["rush: write traffic spike"]);
    }

    #[test]
    fn a_doc_comment_stands_on_its_own() {
        assert_eq!(found("a.rs", "/// The same, twice.\nfn a() {}\n/// One.\n/// The same one.\n").len(), 1);
    }
}
