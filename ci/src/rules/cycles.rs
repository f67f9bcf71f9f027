//! The top-level folders of a crate in `src/` do not depend on each other in a cycle.
//!
//! A dependency is a path in product code that starts at the crate root: `crate::NAME`, or enough `super::` to get there. A cycle may
//! pass through top-level files, but counts only if it has two folders in it. The search is textual and relies on rustfmt's layout.

use std::collections::{BTreeMap, BTreeSet};

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule =
    Rule { text: "no cycle between the top-level folders of a crate in src/ (ci/src/rules/cycles.rs)", find };

/// The folders of `node` that share one `ShardHost`, and may form a cycle among themselves.
const EXEMPT: (&str, &[&str]) = (
    "src/node/",
    &[
        "cluster",
        "coordinator_runtime",
        "data",
        "groups",
        "host",
        "hot",
        "keys",
        "metadata",
        "queues",
        "tier",
        "transactions",
    ],
);

/// For each top-level module, the modules that it uses, with the file and line of the first use.
type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, (&'a str, usize)>>;

fn find(tree: &Tree) -> Vec<Finding> {
    let roots = tree.ending("/Cargo.toml").filter_map(|(path, _)| path.strip_suffix("Cargo.toml"));
    let roots = roots.filter(|root| root.starts_with("src/"));
    roots.flat_map(|root| find_in_crate(tree, root)).collect()
}

fn find_in_crate(tree: &Tree, root: &str) -> Vec<Finding> {
    let (mut graph, mut folders) = (Graph::new(), BTreeSet::new());
    for (path, text) in tree.ending(".rs") {
        let Some(module) = path.strip_prefix(root).and_then(|file| file.strip_suffix(".rs")) else {
            continue;
        };
        if module.split('/').any(|part| part == "testing" || part == "tests" || part.ends_with("_tests")) {
            continue;
        }
        let top = module.split('/').next().unwrap_or(module);
        if top != module {
            folders.insert(top);
        }
        let depth = module.trim_end_matches("/mod").split('/').count();
        for (name, line) in uses(text, depth) {
            graph.entry(top).or_default().entry(name).or_insert((path, line));
        }
    }
    let mut findings = Vec::new();
    for &folder in folders.iter().filter(|folder| root != EXEMPT.0 || !EXEMPT.1.contains(folder)) {
        for (&used, &(path, line)) in graph.get(folder).into_iter().flatten() {
            let reached = reachable(&graph, used, folder);
            let leads_back = |other: &&&str| reachable(&graph, other, "").contains(folder);
            if let Some(other) = folders.intersection(&reached).find(leads_back) {
                let what = format!("{folder}/ uses {used}, which puts it in a cycle with {other}/");
                findings.push(Finding::new(path, line, what));
            }
        }
    }
    findings
}

/// `from` and all that it depends on, without passing through `avoided`.
fn reachable<'a>(graph: &Graph<'a>, from: &'a str, avoided: &str) -> BTreeSet<&'a str> {
    let (mut reached, mut pending) = (BTreeSet::new(), vec![from]);
    while let Some(module) = pending.pop() {
        if module != avoided && reached.insert(module) {
            pending.extend(graph.get(module).into_iter().flat_map(BTreeMap::keys));
        }
    }
    reached
}

/// The names at the crate root that a file `depth` modules below it uses, each with its line number.
fn uses(text: &str, depth: usize) -> Vec<(&str, usize)> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
    let mut found = Vec::new();
    for prefix in ["crate::", &"super::".repeat(depth)] {
        for (start, _) in product.match_indices(prefix) {
            let before = &product[..start];
            if !before.rsplit('\n').next().is_some_and(|line| line.trim_start().starts_with("//")) {
                let line = before.matches('\n').count() + 1;
                found.extend(first_segments(&product[start + prefix.len()..]).map(|name| (name, line)));
            }
        }
    }
    found
}

/// `a` for `a::b`, and `a` and `d` for `{a::{b, c}, d}`.
fn first_segments(path: &str) -> impl Iterator<Item = &str> {
    let (mut starts, mut depth) = (vec![0], 0);
    for (index, byte) in path.bytes().enumerate() {
        depth += i32::from(byte == b'{') - i32::from(byte == b'}');
        match (depth, byte) {
            (..=0, _) => break,
            (1, b'{' | b',') => starts.push(index + 1),
            _ => {}
        }
    }
    let ends_name = |letter: char| !letter.is_alphanumeric() && letter != '_';
    let names =
        starts.into_iter().filter_map(move |start| path[start..].trim_start().split(ends_name).next());
    names.filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings in a crate in which `a/` uses `b/`, the file `c.rs` uses `a/`, and `file` has this text.
    fn found(root: &str, file: &str, text: &str) -> Vec<String> {
        let files = [
            ("Cargo.toml", ""),
            ("a/mod.rs", "use crate::b::B;"),
            ("b/inner.rs", ""),
            ("c.rs", "use crate::a::A;"),
            (file, text),
        ];
        let files = files.map(|(path, text)| (format!("{root}{path}"), text));
        let tree = Tree::of(&files.each_ref().map(|(path, text)| (path.as_str(), *text)));
        find(&tree).into_iter().map(|finding| format!("{}:{}", finding.path, finding.line)).collect()
    }

    #[test]
    fn a_cycle_is_found_however_the_path_is_written() {
        for (file, text) in [
            ("b/x.rs", "\nfn f() { crate::a::f() }"),
            ("b/x.rs", "\nuse crate::{\n    d::{e, f},\n    a,\n};"),
            ("b/x.rs", "\nuse super::super::a::A;"),
            ("b/x.rs", "\nuse crate::c::C;"),
            ("b/mod.rs", "\nuse super::a::A;"),
            ("b.rs", "\nuse super::a::A;"),
        ] {
            assert_eq!(
                found("src/x/", file, text),
                ["src/x/a/mod.rs:1", &format!("src/x/{file}:2")],
                "{text}"
            );
        }
    }

    #[test]
    fn only_the_exempt_folders_of_node_may_form_a_cycle() {
        let tree = Tree::of(&[
            ("src/node/Cargo.toml", ""),
            ("src/node/host/mod.rs", "use crate::{data, kafka};"),
            ("src/node/data/mod.rs", "use crate::host;"),
            ("src/node/kafka/mod.rs", "use crate::host;"),
        ]);
        let paths: Vec<_> = find(&tree).into_iter().map(|finding| finding.path).collect();
        assert_eq!(paths, ["src/node/kafka/mod.rs"]);
    }

    #[test]
    fn tests_comments_and_inner_modules_do_not_count() {
        for (root, file, text) in [
            ("src/x/", "b/tests.rs", "use crate::a::A;"),
            ("src/x/", "b/x.rs", "#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}"),
            ("src/x/", "b/x.rs", "/// See [`crate::a`]."),
            ("src/x/", "b/x.rs", "use super::a::A;\nuse crate::{d::{a, c}};"),
            ("src/x/", "a/x.rs", "use crate::c::C;"),
        ] {
            assert_eq!(found(root, file, text), [""; 0], "{text}");
        }
    }
}
