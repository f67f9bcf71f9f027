//! Checks that programs depending only on the client can name every `wire` type in its API. The `unnameable_types` lint ensures this for
//! the client's own types, but not for those of other crates.
//!
//! Matches by name, and assumes rustfmt formatting.

use std::collections::{BTreeMap, BTreeSet};

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule = Rule {
    text: "the client re-exports every type of wire in its API (client/src/lib.rs, or client/src/protocol.rs for those of tools)",
    find,
};

/// The sources of the types that the client may expose.
const WIRE: &[&str] = &["wire/src/ids.rs", "wire/src/native/", "wire/src/batch/"];
const EXPORTS: [&str; 2] = ["client/src/lib.rs", "client/src/protocol.rs"];

/// Public types, each with the names in its fields, variants and public methods.
type Shown<'text> = BTreeMap<&'text str, BTreeSet<&'text str>>;

fn find(tree: &Tree) -> Vec<Finding> {
    let (wire, client) = (shown(tree, WIRE), shown(tree, &["client/src/"]));
    let statements =
        EXPORTS.into_iter().flat_map(|path| tree.text(path).split("pub use ringmain_wire").skip(1));
    let exported: BTreeSet<&str> =
        statements.filter_map(|rest| rest.split(';').next()).flat_map(names).collect();
    let mut waiting: Vec<&str> = client.values().flatten().chain(&exported).copied().collect();
    waiting.retain(|name| !client.contains_key(name));
    let mut reached = BTreeSet::new();
    while let Some(name) = waiting.pop() {
        if let Some(further) = wire.get(name).filter(|_| reached.insert(name)) {
            waiting.extend(further);
        }
    }
    reached.difference(&exported).map(|name| Finding::new(EXPORTS[0], 1, format!("lacks {name}"))).collect()
}

fn shown<'text>(tree: &'text Tree, folders: &[&str]) -> Shown<'text> {
    let mut types = Shown::new();
    let mut methods = Vec::new();
    for (_, text) in tree.ending(".rs").filter(|(path, _)| folders.iter().any(|it| path.starts_with(it))) {
        let mut lines = text.lines().map(|line| line.split("//").next().unwrap_or_default().trim());
        // Free functions are attributed to the crate.
        let mut owner = "";
        while let Some(line) = lines.next() {
            let mut named = names(line);
            if line.starts_with("pub struct ") || line.starts_with("pub enum ") {
                let shown = types.entry(named.next().unwrap_or_default()).or_default();
                shown.extend(named);
                let is_enum = line.starts_with("pub enum ");
                let mut depth = opened(line);
                while depth > 0
                    && let Some(line) = lines.next()
                {
                    depth += opened(line);
                    // Skip the variant's name, which comes first.
                    let held = line.split_once(['(', ':']).filter(|_| is_enum || line.starts_with("pub "));
                    shown.extend(held.into_iter().flat_map(|(_, held)| names(held)));
                }
            } else if line == "number! {" {
                types.extend(lines.find_map(|line| names(line).next()).map(|name| (name, BTreeSet::new())));
            } else if line.starts_with("impl") {
                owner = names(line.rsplit(" for ").next().unwrap_or_default()).next().unwrap_or_default();
            } else if line.starts_with("type Err") || line.starts_with("pub ") && line.contains(" fn ") {
                let mut line = line;
                loop {
                    methods.extend(names(line).map(|name| (owner, name)));
                    match (!line.ends_with(['{', ';', '}'])).then(|| lines.next()).flatten() {
                        Some(next) => line = next,
                        None => break,
                    }
                }
            }
        }
    }
    types.entry("").or_default();
    for (owner, name) in methods {
        types.entry(owner).and_modify(|shown| shown.extend([name]));
    }
    types
}

/// Returns the net number of braces that a line opens.
fn opened(line: &str) -> isize {
    line.matches('{').count().cast_signed() - line.matches('}').count().cast_signed()
}

/// Words that begin with a capital.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
    words.filter(|word| word.starts_with(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WIRE: &str = "number! {\n/// Doc.\nEpoch(i32)\n}\npub struct Answer {\npub epoch: Vec<Epoch>,\nkept: Secret,\n}\n\
                        pub struct Secret {\n}\npub enum Blame {\nSecret,\n}\nimpl Answer {\npub fn blame(&self) -> Blame {\n}\n}\n";

    fn found(client: &str) -> Vec<String> {
        let tree = Tree::of(&[("wire/src/ids.rs", WIRE), ("client/src/lib.rs", client)]);
        find(&tree).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn types_are_followed_through_signatures_fields_and_methods() {
        let client = "pub struct Client {\nkept: Secret,\n}\nimpl Client {\npub async fn ask(\n&self,\n) -> Answer {\nSecret\n}\n}\n";
        assert_eq!(found(client), ["lacks Answer", "lacks Blame", "lacks Epoch"]);
        assert_eq!(
            found(&format!("pub use ringmain_wire::ids::{{\nAnswer, Blame,\nEpoch,\n}};\n{client}")),
            [""; 0]
        );
        assert_eq!(found(&client.replace("pub async", "pub(crate) async")), [""; 0]);
    }
}
