//! What keeps a standby's records closed when its source hides changes, or when `apply` runs with an older file.

use super::cluster::wait;
use super::copies::{mirror_of, readers, start};
use super::failovers::{mirror_as, wait_for_status};
use super::reused_names::{DEAD_LETTER, create_users};
use super::served::Served;

#[test]
fn records_wait_while_changes_of_users_or_acls_cannot_be_copied() {
    let (source, node) = (start(""), Served::start(""));
    source.run("acl allow --user cy --operation describe-configs --topic *\nacl allow --user cy --operation alter,describe,describe-configs --cluster");
    node.run(&format!("{} --users bob", mirror_as("cy", &source)));
    node.run("topic consume payroll -n 1");
    for operation in ["alter", "describe-configs"] {
        source.run(&format!("acl remove --user cy --operation {operation} --cluster"));
        wait_for_status(&node, "its records wait until");
        source.produce("payroll", operation);
        assert!(!node.run("topic consume payroll -e").contains(operation));
        source.run(&format!("acl allow --user cy --operation {operation} --cluster"));
        wait(|| node.run("topic consume payroll -e"), |records| records.contains(operation));
    }
}

#[test]
fn apply_keeps_a_copied_membership_in_a_role_that_denies() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    source.run("acl deny --role temps --operation read --topic payroll\nrole add temps cy");
    node.run(&mirror_of(&source));
    std::fs::write(node.files.path().join("file.toml"), "roles = []").unwrap();
    node.run("apply file.toml --delete roles");
    assert_eq!(readers(&node, "payroll"), [""; 0]);
}

#[test]
fn the_status_names_all_rights_that_the_readers_of_dead_letters_need() {
    let (source, node) = (start(""), Served::start(""));
    source.run(&format!("{DEAD_LETTER}\ntopic consume dead -n 1"));
    node.run(&format!("{} --topics dead", mirror_of(&source)));
    let status = node.run(&format!("{} --topics dead,payroll", mirror_of(&source)));
    assert!(status.contains("need `read` on original.payroll,payroll"), "{status}");
}

#[test]
fn a_log_level_that_omits_the_audit_entries_gets_a_warning() {
    Served::start("--log warn").wait_for_line(&["the audit log omits changes"]);
}
