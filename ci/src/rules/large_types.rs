//! Ceilings on the types that tend to absorb every new feature. A ceiling may only fall.
//!
//! A type counts together with the structs that only group its fields, and with every function that can reach all of it. Moving a method into a
//! free function, or a field into a group, therefore changes nothing. Counts by text, as rustfmt leaves it.

use super::tree::{Tree, product};
use super::{Finding, Rule};

pub(super) const RULE: Rule = Rule {
    text: "large types only shrink, and their ceilings with them (table in ci/src/rules/large_types.rs)",
    find,
};

struct Ceiling {
    /// Where the type is defined and used.
    folders: &'static [&'static str],
    /// The type, followed by the parts of it whose methods count too.
    types: &'static [&'static str],
    /// The structs that only group its fields. Each counts as its fields instead of as one.
    groups: &'static [&'static str],
    fields: usize,
    /// The methods of `types`, and the other functions that take the first of them.
    functions: usize,
}

const CEILINGS: &[Ceiling] = &[
    Ceiling {
        folders: &["src/node/", "src/protocols/"],
        types: &["ShardHost", "ShardState"],
        groups: &["ShardState", "Clients", "AccessControl", "DataPath", "MetadataWork"],
        fields: 53,
        functions: 807,
    },
    Ceiling { folders: &["shard/src/"], types: &["Store"], groups: &[], fields: 37, functions: 325 },
    Ceiling { folders: &["shard/src/"], types: &["Replicas"], groups: &[], fields: 33, functions: 157 },
];

fn find(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ceiling in CEILINGS {
        let (fields, functions) = count(tree, ceiling);
        if (fields, functions) != (ceiling.fields, ceiling.functions) {
            let what = format!(
                "{} has {fields} fields and {functions} functions; the table says {} and {}",
                ceiling.types[0], ceiling.fields, ceiling.functions
            );
            findings.push(Finding::new(ceiling.folders[0], 1, what));
        }
    }
    findings
}

/// Counts the fields and functions of a type in product code.
fn count(tree: &Tree, &Ceiling { folders, types, groups, .. }: &Ceiling) -> (usize, usize) {
    let (mut fields, mut functions) = (0, 0);
    let exclusive = format!("&mut {}", types[0]);
    let shared = format!("&{}", types[0]);
    for (path, text) in tree.ending(".rs").filter(|(path, _)| folders.iter().any(|it| path.starts_with(it))) {
        let mut lines = product(path, text).map(|(_, code)| code.trim_end());
        // The first line of the top-level item that the current line is in.
        let mut item = "";
        while let Some(line) = lines.next() {
            if line.starts_with(|first: char| !first.is_whitespace()) {
                item = line;
            }
            let is_struct = |name: &&str| item.ends_with(&format!("struct {name} {{"));
            if line.starts_with("    ") && line.trim_start().starts_with(char::is_lowercase) {
                fields += usize::from(types[..1].iter().chain(groups).any(is_struct));
            }
            if !line.split(' ').take_while(|word| !word.contains(['=', ':'])).any(|word| word == "fn") {
                continue;
            }
            let mut signature = line.to_owned();
            while !signature.ends_with(['{', ';', '}'])
                && let Some(next) = lines.next()
            {
                signature += next;
            }
            let is_method = types.iter().any(|name| item == format!("impl {name} {{"));
            let takes = |parameter: &String| {
                signature.split(parameter).skip(1).any(|rest| !rest.starts_with(char::is_alphanumeric))
            };
            functions += usize::from(is_method || takes(&exclusive) || takes(&shared));
        }
    }
    (fields - groups.len(), functions)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CEILING: Ceiling =
        Ceiling { folders: &["s/"], types: &["Host", "State"], groups: &["State"], fields: 0, functions: 0 };
    const DEFINITION: &str = "pub struct Host {\n    /// A fn.\n    a: u8,\n    pub(crate) state: State,\n}\nstruct State {\n    b: u8,\n    c: u8,\n}\n\
                              struct OtherHost {\n    d: u8,\n}\n";

    fn counted(path: &str, text: &str) -> (usize, usize) {
        count(&Tree::of(&[("s/a.rs", DEFINITION), (path, text)]), &CEILING)
    }

    #[test]
    fn a_function_counts_wherever_it_is_moved() {
        for text in [
            "impl Host {\n    pub const fn a(\n        &self,\n    ) {\n    }\n}\n",
            "impl State {\n    fn a() {}\n}\n",
            "fn a(\n    now: u8,\n    host: &mut Host,\n) {\n}\n",
            "impl Other {\n    fn a(&self, host: &Host) {}\n}\n",
        ] {
            assert_eq!(counted("s/b.rs", text), (3, 1), "{text}");
            assert_eq!([counted("t/b.rs", text), counted("s/tests.rs", text)], [(3, 0); 2], "{text}");
        }
    }

    #[test]
    fn a_function_that_takes_less_does_not_count() {
        assert_eq!(
            counted("s/b.rs", "fn a(config: &HostConfig) {}\nimpl Other {\n    fn b() {}\n}\n"),
            (3, 0)
        );
    }
}
