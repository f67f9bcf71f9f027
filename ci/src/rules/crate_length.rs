//! No crate grows beyond what compiles in reasonable time and can be read as a whole.

use std::collections::BTreeMap;

use super::tree::{Tree, product};
use super::{Finding, Rule};

pub(super) const RULE: Rule = Rule { text: "a crate has at most 30,000 lines of product code", find };

/// Comments and empty lines count.
const LINES_MAX: usize = 30_000;

fn find(tree: &Tree) -> Vec<Finding> {
    let roots: Vec<&str> =
        tree.ending("Cargo.toml").filter_map(|(path, _)| path.strip_suffix("Cargo.toml")).collect();
    let mut lines = BTreeMap::<&str, usize>::new();
    for (path, text) in tree.ending(".rs") {
        let innermost = roots.iter().filter(|root| path.starts_with(**root)).max_by_key(|root| root.len());
        *lines.entry(innermost.copied().unwrap_or_default()).or_default() += product(path, text).count();
    }
    let too_long = lines.into_iter().filter(|&(_, lines)| lines > LINES_MAX);
    too_long
        .map(|(root, lines)| Finding::new(&format!("{root}Cargo.toml"), 1, format!("{lines} lines")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_count_for_the_innermost_crate_and_tests_do_not() {
        let half = "\n".repeat(LINES_MAX / 2 + 1);
        let found = |other| {
            find(&Tree::of(&[
                ("a/Cargo.toml", ""),
                ("a/b/Cargo.toml", ""),
                ("a/lib.rs", &half),
                (other, &half),
            ]))
        };
        assert_eq!(found("a/c/mod.rs"), [Finding::new("a/Cargo.toml", 1, "30002 lines")]);
        assert_eq!([found("a/b/lib.rs"), found("a/tests.rs")], [[], []]);
    }
}
