//! A type that the libraries export for the first time can gain variants and fields later. The released types that cannot are those which
//! `tests/tests/node/released_api/` names.
//!
//! Matches by name, and assumes rustfmt formatting.

use std::collections::BTreeSet;

use super::tree::{Tree, product};
use super::{Finding, Rule};

pub(super) const RULE: Rule =
    Rule { text: "a new public enum, or struct with only public fields, is #[non_exhaustive]", find };

const RELEASED: &str = "tests/tests/node/released_api/";
/// What these define or re-export is public.
const COMPAT: &str = "src/compat/";
/// What these re-export is public.
const EXPORTS: &[&str] = &[
    "client/src/lib.rs",
    "client/src/protocol.rs",
    "client/src/blocking/mod.rs",
    "client/src/core/mod.rs",
    "client/src/driver/mod.rs",
    "client/testing/src/lib.rs",
];

fn find(tree: &Tree) -> Vec<Finding> {
    let guard = tree.ending(".rs").filter(|(path, _)| path.starts_with(RELEASED));
    let released: BTreeSet<&str> = guard.flat_map(|(_, text)| names(text)).collect();
    let is_exporting = |path: &str| path.starts_with(COMPAT) || EXPORTS.contains(&path);
    let exported: BTreeSet<&str> = tree
        .ending(".rs")
        .filter(|(path, _)| is_exporting(path))
        .flat_map(|(_, text)| exports(text))
        .collect();
    let mut findings = Vec::new();
    for (path, text) in tree.ending(".rs") {
        let lines: Vec<&str> = product(path, text).map(|(_, code)| code).collect();
        for (index, line) in lines.iter().enumerate() {
            let Some(rest) =
                ["pub enum ", "pub struct "].iter().find_map(|it| line.trim_start().strip_prefix(it))
            else {
                continue;
            };
            let name = names(rest).next().unwrap_or_default();
            let is_public = exported.contains(name) || is_exporting(path) && line.starts_with("pub");
            if is_public && !released.contains(name) && is_exhaustive(&lines, index) {
                findings.push(Finding::new(path, index + 1, name));
            }
        }
    }
    findings
}

/// Returns the names that `text` re-exports for users. A type that is renamed on the way keeps a released name, and is left out.
fn exports(text: &str) -> impl Iterator<Item = &str> {
    let statements = text
        .match_indices("pub use ")
        .filter(|&(start, _)| !text[..start].trim_end().ends_with("#[doc(hidden)]"));
    let paths =
        statements.filter_map(|(start, _)| text[start..].split(';').next()).flat_map(|it| it.split(','));
    paths.filter(|path| !path.contains(" as ")).flat_map(names)
}

/// Returns whether programs can match or build the whole of the type that is defined at `index`.
fn is_exhaustive(lines: &[&str], index: usize) -> bool {
    let mut attributes = lines[..index].iter().rev().take_while(|line| line.trim_start().starts_with("#["));
    let line = lines[index].trim();
    let body = lines[index + 1..].iter().map(|line| line.trim()).take_while(|line| *line != "}");
    let is_field = |line: &&str| line.starts_with(char::is_lowercase);
    let is_open = line.starts_with("pub enum ")
        || line.contains("(pub ")
        || line.ends_with('{') && body.filter(is_field).all(|field| field.starts_with("pub "));
    is_open && !attributes.any(|line| line.contains("non_exhaustive"))
}

/// Returns the words that begin with a capital.
fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_')
        .filter(|word| word.starts_with(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(export: &str, definition: &str) -> usize {
        let guard = format!("{RELEASED}types.rs");
        find(&Tree::of(&[
            (&guard, "closed client::Old {}"),
            (EXPORTS[0], export),
            ("wire/src/a.rs", definition),
        ]))
        .len()
    }

    #[test]
    fn only_new_exported_types_that_programs_can_list_in_full_are_found() {
        let export = "pub use wire::{New, Old};";
        for definition in ["pub enum New {\n    A,\n}\n", "pub struct New {\n    pub a: u8,\n}\n"] {
            assert_eq!(found(export, definition), 1);
            assert_eq!(found(export, &format!("#[non_exhaustive]\n{definition}")), 0);
            assert_eq!(found(export, &definition.replace("New", "Old")), 0);
            assert_eq!(found(&format!("#[doc(hidden)]\n{export}"), definition), 0);
        }
        assert_eq!(found(export, "pub struct New {\n    pub a: u8,\n    b: u8,\n}\n"), 0);
    }
}
