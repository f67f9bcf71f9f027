//! Ceilings on the fields and methods of the types that tend to absorb every new feature. A ceiling may only fall.
//!
//! Counts by text, as rustfmt leaves it.

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule = Rule {
    text: "large types only shrink, and their ceilings with them (table in ci/src/rules/large_types.rs)",
    find,
};

/// The folder, the type, and its numbers of fields and methods.
const CEILINGS: &[(&str, &str, usize, usize)] = &[
    ("src/node/", "ShardHost", 18, 379),
    ("shard/src/", "Store", 37, 232),
    ("shard/src/", "Replicas", 33, 151),
];

fn find(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &(folder, name, fields_max, methods_max) in CEILINGS {
        let (fields, methods) = count(tree, folder, name);
        if (fields, methods) != (fields_max, methods_max) {
            let what = format!(
                "{name} has {fields} fields and {methods} methods; the table says {fields_max} and {methods_max}"
            );
            findings.push(Finding::new(folder, 1, what));
        }
    }
    findings
}

/// Counts the fields and the inherent methods of the type `name`.
fn count(tree: &Tree, folder: &str, name: &str) -> (usize, usize) {
    let (mut fields, mut methods) = (0, 0);
    let (definition, implementation) = (format!("struct {name} {{"), format!("impl {name} {{"));
    for (_, text) in tree.ending(".rs").filter(|(path, _)| path.starts_with(folder)) {
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            let is_definition = line.ends_with(&definition) && !line.starts_with(' ');
            if !is_definition && line != implementation {
                continue;
            }
            let body = lines.by_ref().take_while(|line| *line != "}");
            let members = body
                .filter_map(|line| line.strip_prefix("    "))
                .filter(|line| line.starts_with(char::is_lowercase));
            if is_definition {
                fields += members.count();
            } else {
                methods += members.filter(|line| line.split(' ').any(|word| word == "fn")).count();
            }
        }
    }
    (fields, methods)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_counted_across_files() {
        let definition = "pub struct Store {\n    /// A fn.\n    a: u8,\n    pub(crate) b: u8,\n}\nstruct OtherStore {\n    c: u8,\n}\n";
        let methods = "impl Store {\n    pub const fn a(\n        &self,\n    ) {\n    }\n    fn b() {}\n}\nimpl Other {\n    fn c() {}\n}\n";
        let tree = Tree::of(&[
            ("s/a.rs", definition),
            ("s/b.rs", methods),
            ("s/c.rs", methods),
            ("t/a.rs", methods),
        ]);
        assert_eq!(count(&tree, "s/", "Store"), (2, 4));
    }
}
