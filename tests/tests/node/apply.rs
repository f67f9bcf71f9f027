//! What `apply` does to queues, and what it warns of.

use super::cluster::wait;
use super::served::Served;

const TAKES_LETTERS: &str = "config.errors.deadletterqueue.group.enable = true";

fn apply(node: &Served, file: &str, flags: &str) -> String {
    std::fs::write(node.files.path().join("file.toml"), file).unwrap();
    node.run_as("root", format!("apply file.toml {flags}").trim_end()).unwrap_or_else(|printed| printed)
}

#[test]
fn pruning_keeps_the_journal_of_a_redrive_and_what_is_beyond_the_scope() {
    let node = Served::start("");
    node.run("topic create pay\ntopic create pay.old\ntopic create hr\ngroup configure payers --dead-letter-topic pay.dead");
    node.produce("pay", "job");
    node.run("topic consume pay --queue payers -n 1 --ack reject");
    wait(|| node.run("group redrive payers"), |printed| printed.contains("sent 1"));
    let limits = "config.retention.ms = -1, config.max.message.bytes = 16777216";
    let file = format!(
        "scope = ['pay*']\ntopics = [{{ name = 'pay' }}, {{ name = 'pay.dead', {TAKES_LETTERS}, {limits} }}]"
    );
    assert_eq!(apply(&node, &file, "--delete topics"), "- topic \"pay.old\"\n1 change applied\n");
    assert!(node.run("group redrive payers").contains("already sent: 1"));
    let exported = node.run("export --scope hr");
    assert!(exported.starts_with("scope = [\"hr\"]") && !exported.contains("pay"), "{exported}");
}

#[test]
fn settings_that_cannot_work_get_a_warning() {
    let node = Served::start("");
    node.run("topic create pay\ngroup configure payers --dead-letter-topic dead\ngroup seek payers --queue --topic pay --to start");
    let to_topic = |name| {
        format!("groups = [{{ name = 'payers', config.errors.deadletterqueue.topic.name = '{name}' }}]")
    };
    let cases = [
        (
            "topics = [{ name = 'new', config.min.insync.replicas = 2 }]".to_owned(),
            "",
            "is 2, and its replication factor 1",
        ),
        (
            "topics = [{ name = 'pay' }]".to_owned(),
            " --delete topics",
            "\"dead\" of queue \"payers\" is deleted by this file",
        ),
        (
            "topics = [{ name = 'dead' }]".to_owned(),
            " --reset-settings",
            "\"payers\" needs errors.deadletterqueue",
        ),
        (
            format!("topics = [{{ name = 'dead', config.cleanup.policy = 'compact', {TAKES_LETTERS} }}]"),
            "",
            "is compacted",
        ),
        ("topics = [{ name = 'dead.redriven' }]".to_owned(), "", "needs retention.ms = -1"),
        (to_topic("other"), "", "\"other\" of queue \"payers\" does not exist"),
        (
            format!("topics = [{{ name = 'pay', {TAKES_LETTERS} }}]\n{}", to_topic("pay")),
            "",
            "is read by the queue itself",
        ),
    ];
    for (file, flags, warning) in cases {
        let printed = apply(&node, &file, &format!("--dry-run{flags}"));
        assert!(printed.contains(warning), "{file}: {printed}");
    }
    assert_eq!(apply(&node, &node.run("export"), "--delete topics"), "the cluster matches the file\n");
}

#[test]
fn a_redrive_waits_for_pending_letters_or_fails() {
    let node = Served::start("");
    node.run("topic create pay");
    node.produce("pay", "job");
    node.run("topic consume pay --queue payers -n 1 --ack reject");
    assert!(node.run("group redrive payers").contains("sent 1 "));
    node.run("topic alter pay.dead-letters --set max.message.bytes=100");
    node.run("topic consume pay --queue payers -n 1 --ack reject");
    assert!(node.run_skipping("group redrive payers").contains("1 dead letter could not be written yet"));
}

#[test]
fn letters_do_not_expire_once_their_topic_stops_accepting_them() {
    let node = Served::start("");
    node.run("topic create pay\ngroup configure payers --dead-letter-topic dead");
    node.run("topic alter dead --unset errors.deadletterqueue.group.enable");
    assert!(node.run("topic describe dead --format json").contains(r#""retention.ms":"-1""#));
}

#[test]
fn only_a_seek_or_a_deletion_discards_pending_letters() {
    let node = Served::start("");
    node.run("topic create pay\ngroup configure payers --dead-letter-topic dead");
    assert_eq!(apply(&node, "groups = [{ name = 'payers' }]", "").matches("note").count(), 0);
    node.produce("pay", "job");
    node.run("topic delete dead\ntopic consume pay --queue payers -n 1 --ack reject");
    assert!(
        node.run("group seek payers --to end --dry-run --format json")
            .contains(r#""discarded_dead_letters":1"#)
    );
    assert!(node.run("group delete payers").contains("discards 1 dead letter"));
    node.run("topic consume pay --queue payers -n 1 --ack reject");
    apply(&node, "groups = []", "--delete groups");
    wait(|| node.run("group redrive payers"), |printed| printed.contains("sent 1"));
    apply(&node, "topics = [{ name = 'pay' }]", "--delete topics");
    assert!(node.run("group redrive payers").contains("already sent: 1"));
}
