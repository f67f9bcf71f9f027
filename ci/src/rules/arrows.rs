//! Members depend downwards only: `wire <- wal <- shard <- ringmain` and `wire <- client <- bench`. The broker for
//! users' tests, `client/testing`, stands on top.

use toml::{Table, Value};

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule =
    Rule { text: "a member depends only on those below it (table in ci/src/rules/arrows.rs)", find };

/// Every member of others and those that it may stand on. `ringmain` and its tests may look at everything but `ci`.
const ALLOWED: &[(&str, &[&str])] = &[
    ("wire/", &[]),
    ("wal/", &["ringmain-wire"]),
    ("shard/", &["ringmain-wal", "ringmain-wire"]),
    ("client/", &["ringmain-wire"]),
    ("client/testing/", &["ringmain", "ringmain-client"]),
    ("bench/", &["ringmain-client", "ringmain-wire"]),
    ("tuning/", &[]),
    ("ci/", &[]),
];

fn find(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (folder, below) in ALLOWED {
        let path = format!("{folder}Cargo.toml");
        let manifest: Table = tree.text(&path).parse().unwrap_or_default();
        let dependencies = manifest.get("dependencies").and_then(Value::as_table);
        let ours = dependencies.into_iter().flat_map(Table::keys).filter(|name| name.starts_with("ringmain"));
        let upward = ours.filter(|name| !below.contains(&name.as_str()));
        findings.extend(upward.map(|name| Finding::new(&path, 1, format!("{folder} -> {name}"))));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, dependency: &str) -> Vec<String> {
        let manifest = format!("[dependencies]\n{dependency}.workspace = true\n");
        find(&Tree::of(&[(path, &manifest)])).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn only_upward_arrows_are_found() {
        assert_eq!(found("wire/Cargo.toml", "ringmain-wal"), ["wire/ -> ringmain-wal"]);
        assert_eq!(found("bench/Cargo.toml", "ringmain"), ["bench/ -> ringmain"]);
        assert_eq!(found("shard/Cargo.toml", "ringmain-wire"), [""; 0]);
        assert_eq!(found("Cargo.toml", "ringmain-bench"), [""; 0]);
    }
}
