//! The file format and the comparison. `tests/fixtures/commands/apply.txt` runs both commands against a broker.

use super::*;

const FULL: &str = r#"
topics = [{ name = "a.b", partitions = 2, config = { retention.ms = -1, "cleanup.policy" = ["compact", "delete"] } }]
groups = [{ name = "x:\"y\n", config = { "errors.deadletterqueue.topic.name" = "007" } }]
quotas = [{ user = "*", producer_byte_rate = "1MiB", controller_mutation_rate = 0.5 }]
roles = [{ name = "ops", members = ["ann"] }]
acls = [
    { principal = "Role:ops", resource = "cluster", allow = ["all"] },
    { principal = "User:CN=a, O='b'", resource = "topic", prefix = "a", host = "::1", allow = ["read"], deny = ["write"] },
]"#;

fn state(text: &str) -> Result<State, String> {
    Manifest::parse(text)?.into_state()
}

fn diff(file: &str, cluster: &str, sections: &[Section], settings: bool) -> Vec<String> {
    let manifest = Manifest::parse(file).unwrap();
    let (declared, scope) =
        (&manifest.sections(), &manifest.scope.map(|it| Scope::new(it).unwrap()).unwrap_or_default());
    let plan = Plan::new(
        &state(file).unwrap(),
        &state(cluster).unwrap(),
        &Removals { sections, declared, scope, settings },
    );
    report::diff(&plan, plan.changes.len())
}

fn topic(fields: &str) -> String {
    format!("[[topics]]\nname = 't'\n{fields}\n")
}

#[test]
fn an_export_reads_back_unchanged_in_both_formats() {
    let full = state(FULL).unwrap();
    assert_eq!(full.topics["a.b"].config.values().collect::<Vec<_>>(), ["compact,delete", "-1"]);
    let manifest = Manifest::of(&full).unwrap();
    for text in [manifest.to_toml(), serde_json::to_string(&manifest).unwrap()] {
        assert_eq!(state(&text).as_ref(), Ok(&full), "{text}");
    }
}

#[test]
fn only_the_sections_of_delete_lose_entries() {
    let empty = "topics = []\ngroups = []\nquotas = []\nroles = []\nacls = []";
    assert_eq!(diff(empty, FULL, &[], true), [""; 0]);
    assert_eq!(diff(empty, FULL, &[Section::Topics], false), [r#"- topic "a.b""#]);
    assert_eq!(diff(empty, FULL, &[Section::Roles], false), [r#"- role "ops" has the member "ann""#]);
    assert_eq!(diff(empty, FULL, &[Section::Groups], false)[0], r#"- group "x:\"y\n""#);
    assert!(diff("", FULL, &[Section::Topics], false)[1].starts_with("! the file has no topics"));
}

#[test]
fn nothing_beyond_the_scope_is_deleted() {
    let cluster = r#"
topics = [{ name = "pay" }, { name = "pay.dead.redriven" }, { name = "pay.dead" }, { name = "payroll" }, { name = "pay.dead.hidden.redriven" }]
groups = [{ name = "pay", config.share.ordering = "key" }, { name = "hr", config.share.ordering = "key" }]
quotas = [{ user = "pay", producer_byte_rate = 1 }, { user = "*", client_id = "pay", producer_byte_rate = 1 }]
roles = [{ name = "pay", members = ["ann"] }, { name = "hr", members = ["pay"] }]
acls = [
    { principal = "User:a", resource = "topic", prefix = "pay.dead.x", allow = ["read"] },
    { principal = "User:a", resource = "topic", prefix = "pay", allow = ["read"] },
    { principal = "User:pay", resource = "topic", name = "*", allow = ["read"] },
    { principal = "User:pay", resource = "cluster", allow = ["describe"] },
]"#;
    let file = "scope = ['pay', 'pay.dead.*', 'kafka*']\ntopics = []\ngroups = []\nquotas = []\nroles = []\nacls = []";
    let mut lines = diff(file, cluster, Section::value_variants(), false);
    lines.retain(|line| !line.starts_with("-  "));
    let parts = [r#"group "pay""#, r#"quota of user "pay""#, r#"topic "pay""#, "pay.dead.x", r#"role "pay""#];
    assert!(
        lines.len() == parts.len() && lines.iter().zip(parts).all(|(line, it)| line.contains(it)),
        "{lines:#?}"
    );
    assert!(Scope::new(vec!["*pay".to_owned()]).is_err());
}

#[test]
fn a_setting_is_reset_only_on_request_and_a_failover_fence_never() {
    let cluster = topic("config = { retention.ms = -1, read.only = true }");
    let kept = r#"? topic "t" has retention.ms = -1; add that to the file, or use --reset-settings"#;
    assert_eq!(diff(&topic(""), &cluster, &[Section::Topics], false), [kept]);
    assert_eq!(diff(&topic(""), &cluster, &[], true), [r#"~ topic "t""#, "-     retention.ms = -1"]);
    assert!(!Manifest::of(&state(&cluster).unwrap()).unwrap().to_toml().contains("read.only"));
}

#[test]
fn what_cannot_be_changed_is_a_conflict() {
    let cluster = topic("partitions = 4\nreplication_factor = 3");
    for fields in ["partitions = 3", "replication_factor = 1", "config.encryption = 'on'"] {
        let lines = diff(&topic(fields), &cluster, &[], true);
        assert!(matches!(&lines[..], [only] if only.starts_with("! topic")), "{lines:?}");
    }
}

#[test]
fn deny_acls_are_added_first_and_removed_last() {
    let acls = |principal| {
        format!(
            "acls = [{{ principal = '{principal}', resource = 'cluster', allow = ['all'], deny = ['alter'] }}]"
        )
    };
    let lines = diff(&acls("User:a"), &acls("User:b"), &[Section::Acls], false);
    assert_eq!(
        lines.iter().map(|line| &line[..7]).collect::<Vec<_>>(),
        ["+ deny ", "+ allow", "- allow", "- deny "]
    );
    assert!(diff(&acls("user:a"), "", &[], false)[2].contains("matches nobody"));
}

#[test]
fn an_invalid_file_is_refused_with_the_place() {
    let cases = [
        (topic("partition = 2"), "line 3: unknown field `partition`"),
        (topic("partitions = 0"), r#"topic "t": partitions is"#),
        (topic("config.retention.m = 1"), "did you mean retention.ms?"),
        (topic("config = { retention.ms = 1, 'retention.ms' = 2 }"), "listed twice"),
        (topic("").repeat(2), r#"topic "t": it is listed twice"#),
        (
            "groups = [{ name = 'g', config.share.delivery.count.limit = 'x' }]".to_owned(),
            r#"group "g": Invalid"#,
        ),
        ("quotas = [{ user = 'a', produce = 1 }]".to_owned(), "entry 1 of quotas"),
        ("roles = [{ name = 'ops', members = ['*'] }]".to_owned(), "reserved"),
        (
            "acls = [{ principal = 'User:a', resource = 'topic', allow = ['read'] }]".to_owned(),
            "a name or a prefix",
        ),
        ("topics:\n  - name: t".to_owned(), "the file is TOML"),
    ];
    for (text, expected) in cases {
        let problem = state(&text).unwrap_err();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn the_topic_of_idempotency_keys_is_neither_created_nor_deleted() {
    let (listed, empty) = ("[[topics]]\nname = '__idempotency_keys'", "topics = []");
    assert_eq!(diff(listed, empty, &[], false), [""; 0]);
    assert_eq!(diff(empty, listed, &[Section::Topics], false), [""; 0]);
}
