//! Keeps words out of identifiers that the project once used in place of the field's standard terms. [`terms`](super::terms) checks prose.

use super::tree::Tree;
use super::{Finding, Rule};

pub(super) const RULE: Rule =
    Rule { text: "identifiers use standard terms (tables in ci/src/rules/identifiers.rs)", find };

const EVERYWHERE: &[&str] = &[""];
/// Where "copy" could only mean a replica.
const REPLICATION: &[&str] =
    &["shard/src/replica/", "src/metadata/layout/", "src/node/cluster/", "src/protocols/"];

/// Each banned word, where it is banned, and what to write instead.
const TERMS: &[(&[&str], &[&str], &str)] = &[
    (&["tell", "tells", "telling", "told", "untold"], EVERYWHERE, "report, log"),
    (&["copy", "copies"], REPLICATION, "replica"),
    (&["wish", "wishes", "wished"], EVERYWHERE, "action"),
    (&["vouch", "vouches", "vouched", "vouching", "voucher"], EVERYWHERE, "impersonate"),
    (&["judge", "judges", "judged", "judgement"], EVERYWHERE, "evaluate, validate, authorize"),
    (&["standing", "standings"], EVERYWHERE, "status"),
    (&["patience"], EVERYWHERE, "timeout"),
    (&["stranger", "strangers"], EVERYWHERE, "unknown node, unknown client"),
    (&["errand", "errands"], EVERYWHERE, "leader request"),
    (&["anew"], EVERYWHERE, "again"),
    (&["rush"], EVERYWHERE, "spike"),
    (&["seat", "seats"], EVERYWHERE, "permit, slot"),
];

/// Banned except in the names of tests, which are sentences and use them as verbs.
const VERBS: &[(&[&str], &[&str], &str)] = &[
    (&["answer", "answers", "answered", "unanswered"], EVERYWHERE, "response"),
    (&["ask", "asks", "asked", "asker", "question", "questions"], EVERYWHERE, "request"),
];

/// Where the client's released requests and responses are named.
const CLIENT_USERS: &[&str] = &["client/", "tests/"];
/// Where the released cross-shard messages of groups and transactions are named.
const POSTS: &[&str] = &["src/node/groups/", "src/node/transactions/routing.rs"];

/// The files that define or name the released API.
const COMPAT: &[&str] =
    &["src/compat/", "client/src/compat.rs", "client/src/protocol.rs", "tests/tests/node/released_api/"];

/// Identifiers that stay, and where: released fields and methods of types that the broker still uses, and words in their ordinary meaning.
const EXCEPTIONS: &[(&str, &[&str])] = &[
    ("with_group_patience", EVERYWHERE),
    ("Answer", CLIENT_USERS),
    ("Answered", CLIENT_USERS),
    ("ask", CLIENT_USERS),
    ("produces_answered", EVERYWHERE),
    ("fetches_answered", EVERYWHERE),
    ("commits_answered", EVERYWHERE),
    ("Answer", POSTS),
    ("answer", POSTS),
    ("Ask", POSTS),
    ("ask", POSTS),
    ("poll_answer", &["src/coordinators/groups/", "src/node/groups/"]),
    ("Asked", &["src/coordinators/groups/", "src/node/groups/"]),
    // A field of benchmark results.
    ("unanswered", &["bench/", "src/cli/bench/"]),
    // A field of log lines.
    ("untold", &["shard/tls/failures.rs", "src/node/host/", "src/protocols/kafka/mod.rs"]),
    ("judge", &["src/access/permissions/", "src/metadata/permissions.rs"]),
    ("judge_with_roles", EVERYWHERE),
    ("stranger", &["src/server/"]),
    ("Stranger", &["src/server/"]),
    // The field of `ReplicaId`.
    ("copy", EVERYWHERE),
    ("Copy", EVERYWHERE),
    ("copy_from_slice", EVERYWHERE),
];

fn find(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.ending(".rs") {
        let is_in = |folders: &[&str]| folders.iter().any(|folder| path.starts_with(folder));
        if is_in(COMPAT) {
            continue;
        }
        let mut is_test = false;
        for (line, identifier) in identifiers(text) {
            let verbs = if is_test { &[] } else { VERBS };
            is_test = identifier == "test" || is_test && matches!(identifier, "async" | "fn" | "ignore");
            // An older copy is that of a data directory.
            let words = snake_case(identifier).replace("older_copy", "");
            let has = |banned: &[&str]| words.split('_').any(|word| banned.contains(&word));
            if let Some((.., standard)) =
                TERMS.iter().chain(verbs).find(|(banned, folders, _)| has(banned) && is_in(folders))
                && !EXCEPTIONS.iter().any(|(name, folders)| *name == identifier && is_in(folders))
            {
                findings.push(Finding::new(path, line, format!("{identifier}: write {standard}")));
            }
        }
    }
    findings
}

/// Returns the identifiers outside comments and literals, each with its line.
fn identifiers(text: &str) -> Vec<(usize, &str)> {
    let is_in_word = |it: char| it.is_alphanumeric() || it == '_';
    let (mut found, mut line, mut rest) = (Vec::new(), 1, text);
    while let Some(first) = rest.chars().next() {
        let through =
            |start: usize, end: &str| rest[start..].find(end).map_or(rest.len(), |at| start + at + end.len());
        let length = match first {
            '/' if rest.starts_with("//") => through(0, "\n"),
            '\'' if rest.starts_with("'\"'") || rest.starts_with("'\\\"'") => through(2, "'"),
            '"' => {
                let mut is_escaped = false;
                let is_end = |it| {
                    it == '"' && !is_escaped || {
                        is_escaped = it == '\\' && !is_escaped;
                        false
                    }
                };
                rest[1..].find(is_end).map_or(rest.len(), |at| at + 2)
            }
            _ if is_in_word(first) => {
                let (word, after) = rest.split_at(rest.find(|it| !is_in_word(it)).unwrap_or(rest.len()));
                let hashes = after.len() - after.trim_start_matches('#').len();
                if matches!(word, "r" | "br") && after[hashes..].starts_with('"') {
                    through(word.len() + hashes + 1, &format!("\"{}", &after[..hashes]))
                } else {
                    found.push((line, word));
                    word.len()
                }
            }
            _ => first.len_utf8(),
        };
        line += rest[..length].matches('\n').count();
        rest = &rest[length..];
    }
    found
}

fn snake_case(identifier: &str) -> String {
    let (mut words, mut follows_lowercase) = (String::new(), false);
    for letter in identifier.chars() {
        words.extend((follows_lowercase && letter.is_uppercase()).then_some('_'));
        words.push(letter.to_ascii_lowercase());
        follows_lowercase = letter.is_lowercase();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<(usize, String)> {
        find(&Tree::of(&[(path, text)])).into_iter().map(|finding| (finding.line, finding.what)).collect()
    }

    #[test]
    fn words_are_found_in_identifiers_of_every_case() {
        for name in ["told", "is_told", "HeatTold", "TOLD_WITHIN"] {
            let text = format!("// told\nlet {name} = 1;\n");
            assert_eq!(found("a.rs", &text), [(2, format!("{name}: write report, log"))]);
            assert_eq!(found("src/compat/a.rs", &text), []);
        }
    }

    #[test]
    fn literals_and_longer_words_are_not_found() {
        assert_eq!(found("a.rs", r##"f('"', "a \" told \\", r#"a " told"#, outstanding);"##), []);
        assert_eq!(found("a.rs", r#"f('"', "a \\", told);"#).len(), 1);
    }

    #[test]
    fn only_the_name_of_a_test_may_use_a_verb() {
        let text = "#[test]\nfn it_answers() {\nanswer();\n}\nfn answers() {}";
        assert_eq!(found("a.rs", text).iter().map(|(line, _)| *line).collect::<Vec<_>>(), [3, 5]);
    }

    #[test]
    fn copy_is_banned_only_where_it_means_a_replica() {
        assert_eq!(
            [found("shard/src/replica/a.rs", "has_copy").len(), found("src/mirror/a.rs", "has_copy").len()],
            [1, 0]
        );
    }
}
