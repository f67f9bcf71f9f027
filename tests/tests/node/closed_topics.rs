//! Tests the section "Copies" of `docs/protection.md`: what closes a copy, and what opens it.

use super::cluster::wait;
use super::copies::{SECRET, assert_denied, readers, start};
use super::directory;
use super::served::Served;

const DEAD_LETTER: &str = "group configure billing --dead-letter-topic dead\ntopic consume payroll --queue billing -n 1 --ack reject";
const NOBODY: [&str; 0] = [];

/// Starts a node whose topic `dead` has a letter of `payroll`.
fn start_with_letter(flags: &str) -> Served {
    let node = start(flags);
    node.run(DEAD_LETTER);
    assert_eq!(readers(&node, "dead"), ["cy"]);
    node
}

#[test]
fn a_copy_is_closed_from_the_deletion_of_its_original_until_it_is_opened() {
    let mut node = start_with_letter("");
    node.run("topic delete payroll");
    node.wait_for_line(&["audit", r#"topic "payroll" deleted; its copy "dead" is closed"#]);
    for line in ["topic consume dead -e", "topic consume dead --queue own -n 1"] {
        let refusal = node.run_as("ann", line).unwrap_err();
        assert!(refusal.contains("ringmain topic open dead"), "{line}: {refusal}");
    }
    // cy:pencil
    let login = [("authorization", "Basic Y3k6cGVuY2ls")];
    assert_eq!(
        node.http().send("GET", "/v1/topics/dead/messages?partition=0&offset=0", &login, b"").status,
        403
    );
    assert!(node.run_as("cy", "topic describe dead").unwrap().contains("ringmain topic open dead"));
    let health = wait(|| node.run("cluster health --wait 30"), |it| it.contains("1 topic closed to readers"));
    assert!(health.contains("ringmain topic open"), "{health}");
    let listed = node.run("topic create other\ntopic list --closed");
    assert!(listed.contains("\ndead ") && !listed.contains("\nother "), "{listed}");

    for change in [
        "topic undelete payroll",
        "topic delete payroll --now\ntopic create payroll",
        "topic delete dead\ntopic undelete dead",
        "acl allow --user cy --operation read --topic dead",
    ] {
        node.run(change);
        assert_eq!(readers(&node, "dead"), NOBODY, "{change}");
    }
    node.restart("");
    assert_eq!(readers(&node, "dead"), NOBODY);
    assert_denied(&node, "ann", "topic open dead");
    assert_denied(&node, "ann", "topic alter payroll --set acl.closed=true");
    assert!(node.run_as("root", "topic alter dead --unset acl.closed").unwrap_err().contains("topic open"));
    node.run("topic open dead");
    node.wait_for_line(&["audit", r#"settings of topic "dead": acl.closed="false""#, r#"user="root""#]);
    assert_eq!(readers(&node, "dead"), ["cy"], "the new topic of that name counts");
}

#[test]
fn copies_of_a_closed_topic_are_closed() {
    let node = start_with_letter("");
    node.run("group configure review --dead-letter-topic again\ntopic consume dead --queue review -n 1 --ack reject");
    assert_eq!(readers(&node, "again"), ["cy"]);
    node.run("topic alter payroll --set acl.closed=true");
    assert_eq!(["payroll", "dead", "again"].map(|it| readers(&node, it)), [NOBODY; 3]);
    assert!(node.run_as("root", "topic open again").unwrap_err().contains("stays closed"));
    node.run("topic open payroll");
    assert_eq!(readers(&node, "again"), ["cy"]);
}

#[test]
fn apply_opens_no_copy_by_removing_the_denials_of_its_original() {
    for (change, is_kept) in [
        ("topic delete payroll", true),
        ("topic delete payroll --now", false),
        ("topic delete payroll --now\ntopic create payroll", false),
        (
            "topic delete payroll --now\ntopic create other\ntopic delete other\ntopic undelete other --as payroll",
            false,
        ),
    ] {
        let node = start_with_letter("");
        let file = "acls = []\n[[topics]]\nname = 'dead'";
        std::fs::write(node.files.path().join("file.toml"), file).unwrap();
        node.run(&format!("{change}\napply file.toml --delete acls --reset-settings"));
        assert_eq!(node.run("acl list").contains("ann"), is_kept, "{change}");
        node.run("acl allow --user * --operation read --topic *");
        assert_eq!(readers(&node, "dead"), NOBODY, "{change}");
    }
}

#[test]
fn apply_creates_originals_before_their_copies() {
    let node = start("");
    let copies = [("a", "b"), ("b", "c,payroll"), ("c", "payroll"), ("before", "c")];
    let entries = copies.map(|(name, originals)| {
        format!("[[topics]]\nname = '{name}'\nconfig.'acl.inherit.from' = '{originals}'\n")
    });
    std::fs::write(node.files.path().join("file.toml"), entries.concat()).unwrap();
    node.run("topic create before\napply file.toml");
    for (name, _) in copies {
        node.produce(name, SECRET);
        assert_eq!(readers(&node, name), ["cy"], "{name}");
    }
}

#[test]
fn a_closed_copy_stays_closed_in_its_backup() {
    let bucket = directory();
    let url = format!("file://{}", bucket.path().display());
    let node = start_with_letter(&format!("--tier {url}"));
    node.run("topic delete payroll --now\ntopic create payroll");
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    node.run("backup restore dead --as restored");
    assert_eq!(readers(&node, "restored"), NOBODY);
    assert_eq!(readers(&Served::start(&format!("--restore {url}")), "dead"), NOBODY);
}

#[test]
fn a_restored_cluster_opens_the_copies_that_were_open() {
    let bucket = directory();
    let url = format!("file://{}", bucket.path().display());
    let node = start_with_letter(&format!("--tier {url}"));
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    assert_eq!(readers(&Served::start(&format!("--restore {url}")), "dead"), ["cy"]);
}

#[test]
fn a_topic_that_takes_the_name_of_a_missing_original_opens_no_copy() {
    let node = start("");
    node.run("topic create dead --config acl.inherit.from=copy-1");
    node.produce("dead", SECRET);
    assert_eq!(readers(&node, "dead"), NOBODY);
    node.run_as("bob", "topic create copy-1").unwrap();
    assert_eq!(readers(&node, "dead"), NOBODY);
    node.run("topic alter dead --set acl.inherit.from=");
    assert_eq!(readers(&node, "dead"), ["ann", "cy"]);
}

#[test]
fn the_first_acl_finds_copies_closed() {
    let node = Served::start("");
    node.run("topic create payroll\nuser create cy --password-file password");
    node.produce("payroll", SECRET);
    node.run(&format!("{DEAD_LETTER}\ntopic consume dead -n 1\ntopic delete payroll\ntopic create payroll"));
    assert!(!node.run("cluster health --wait 30").contains("closed"));
    assert!(node.run("group redrive billing --topic payroll").contains("sent 1"));
    node.run("acl allow --user cy --operation read --topic *");
    assert_eq!(readers(&node, "dead"), NOBODY);
}

#[test]
fn until_the_upgrade_is_final_topics_are_closed_as_in_the_previous_release() {
    let mut node = start_with_letter("--hold-upgrade");
    let refusal = node.run_as("root", "topic alter payroll --set acl.closed=true").unwrap_err();
    assert!(refusal.contains("once the upgrade is final"), "{refusal}");
    let stored = [("first", "original.payroll,payroll"), ("second", "payroll,payroll.1.__purged")];
    for (topic, originals) in stored {
        node.run(&format!("topic create {topic} --config acl.inherit.from={originals}"));
        node.produce(topic, SECRET);
    }
    node.run("topic create gone\ntopic alter dead --set acl.inherit.from=gone,payroll");
    node.run("topic delete gone\ntopic create gone");
    assert!(node.run("topic describe dead").contains("acl.inherit.from=closed.__purged,gone,payroll"));
    node.restart("");
    let all_readers = |node: &Served| ["dead", "first", "second"].map(|it| readers(node, it));
    assert_eq!(all_readers(&node), [NOBODY; 3]);
    node.run("topic open dead\ntopic open first\ntopic alter second --set acl.inherit.from=payroll");
    assert_eq!(all_readers(&node), [["cy"]; 3]);
}
