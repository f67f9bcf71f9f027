//! Reversals between clusters that have changed since the promotion.

use std::process::Stdio;

use super::cluster::wait;
use super::directory;
use super::failovers::{mirror_as, start, unfence, wait_for_status};
use super::mirror_options::{reverse, wait_for_values};
use super::served::Served;

#[test]
fn a_replaced_topic_keeps_its_tier_and_the_offsets_of_groups_that_are_not_mirrored() {
    let bucket = directory();
    let east = Served::start(&format!("--group-rebalance-delay 0 --tier file://{}", bucket.path().display()));
    let west = Served::start("");
    east.run("topic create orders");
    ["1", "2"].iter().for_each(|value| east.produce("orders", value));
    west.run(&format!("{} --exclude-groups local.*", mirror_as("root", &east)));
    wait_for_values(&west, "orders", &[1, 2]);
    west.run("mirror promote dr --force");
    unfence(&east, &west, "orders");
    east.produce("orders", "3");
    west.produce("orders", "4");
    east.run(
        "topic alter orders --set remote.storage.enable=true
         group seek local.slow --topic orders --to 1
         group seek local.fast --topic orders --to 3",
    );
    reverse(&west, &east, "").unwrap();
    wait_for_values(&east, "orders", &[1, 2, 4]);
    assert!(east.run("topic describe orders").contains("remote.storage.enable=true"));
    east.run("mirror promote dr");
    let read = |group| east.run(&format!("topic consume orders --group {group} -e"));
    let values = |group| read(group).lines().filter_map(|line| line.parse().ok()).collect::<Vec<u32>>();
    assert_eq!([values("local.slow"), values("local.fast")], [vec![2, 4], vec![4]]);
}

#[test]
fn a_topic_that_both_clusters_have_created_is_saved_before_it_is_replaced() {
    let (east, west) = start();
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    for (node, value) in [(&east, "7"), (&west, "8")] {
        node.run("topic create late");
        node.produce("late", value);
    }
    west.run("topic create own");
    assert!(reverse(&west, &east, "").unwrap_err().contains("its own topic late"));
    let report = reverse(&west, &east, " --replace-diverged").unwrap();
    assert!(report.contains("saved 1 record to") && report.contains("after a failback: own"), "{report}");
    wait_for_values(&east, "late", &[8]);
}

#[test]
fn dead_letters_that_both_clusters_have_written_do_not_stop_a_failback() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    west.run("mirror promote dr --force");
    wait(|| east.run("topic describe orders"), |it| it.contains("read.only=true"));
    unfence(&east, &west, "orders");
    east.run("topic consume orders --queue mailers -n 2 --ack reject");
    west.run("topic consume orders --queue mailers -n 1 --ack reject");
    wait_for_values(&east, "orders.dead-letters", &[1, 2]);
    wait_for_values(&west, "orders.dead-letters", &[1]);
    // As a reversal leaves it, with a letter that waits for the topic.
    east.run(
        "topic alter orders.dead-letters --set read.only=true
         topic consume orders --queue mailers -n 1 --ack reject
         topic alter orders --set read.only=true
         topic delete orders.dead-letters",
    );
    let explain = || east.run_as("root", "group explain mailers").unwrap_or_else(|it| it);
    wait(explain, |it| it.contains("dead-letter topic is in the trash"));
    east.run("topic undelete orders.dead-letters");

    let report = reverse(&west, &east, "").unwrap();
    assert!(report.contains("saved 2 records to"), "{report}");
    wait_for_values(&east, "orders.dead-letters", &[1]);
    east.run("mirror promote dr");
    let jobs = east.run("topic consume orders --queue mailers -e");
    assert_eq!(Vec::from_iter(jobs.lines().filter_map(|line| line.parse::<u32>().ok())), [2, 3]);
}

#[test]
fn neither_a_user_nor_a_password_that_was_withdrawn_after_the_promotion_returns() {
    let (east, west) = start();
    let users = ["leaver", "renewed", "shop", "shared", "raised"];
    users.iter().for_each(|user| drop(east.run(&format!("user create {user} --password-file password"))));
    west.run(&format!("{} --users *", mirror_as("root", &east)));
    wait(|| west.run("user list"), |listed| users.iter().all(|user| listed.contains(user)));
    std::fs::write(west.files.path().join("other"), "crayon").unwrap();
    west.run(
        "user delete shop
         user password shared --password-file other
         mirror promote dr
         user delete leaver
         user delete raised
         user create raised --super --password-file other
         user password renewed --password-file other",
    );
    reverse(&west, &east, "").unwrap();
    assert_eq!(users.map(|user| east.run_as(user, "topic list").is_ok()), [false, false, true, true, false]);
    assert!(east.run("user list").contains("renewed"));
}

#[test]
fn a_denial_that_the_promoted_cluster_drops_still_protects_what_only_the_old_primary_has() {
    let (east, west) = start();
    let denial = "--user ann --operation read --topic pay --prefix";
    east.run(&format!(
        "user create ann --password-file password\nacl allow --user ann --operation read --topic *\nacl deny {denial}"
    ));
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    east.run("topic create payroll");
    east.produce("payroll", "salary");
    reverse(&west, &east, "").unwrap();
    west.run(&format!("acl remove {denial}\ntopic create later"));
    wait(|| east.run("topic list"), |topics| topics.contains("later"));
    assert!(east.run_as("ann", "topic consume payroll -e").unwrap_err().contains("not permitted"));
}

#[test]
fn the_dead_letters_of_a_replaced_topic_are_closed_until_they_are_opened() {
    let (east, west) = start();
    east.run("group configure billing --dead-letter-topic dead\ntopic consume orders --queue billing -n 1 --ack reject");
    wait_for_values(&east, "dead", &[1]);
    west.run(&format!("{} --topics orders", mirror_as("root", &east)));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    west.run("mirror promote dr --force");
    unfence(&east, &west, "orders");
    east.produce("orders", "4");
    reverse(&west, &east, "").unwrap();
    wait_for_values(&east, "orders", &[1, 2, 3]);
    assert!(east.run("topic describe dead").contains("acl.closed=true"));
    east.run("topic open dead");
    assert!(!east.run("topic describe dead").contains("acl.closed=true"));
}

#[test]
fn a_mirror_with_a_filter_for_groups_sets_back_those_that_it_copies() {
    let (east, west) = start();
    west.run(&format!("{} --exclude-groups local", mirror_as("root", &east)));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    west.run("mirror promote dr --force\ngroup seek billing --topic orders --to 1");
    east.run("group seek billing --topic orders --to 3");
    assert!(reverse(&west, &east, "").unwrap().contains("\"billing\" is set back"));
}

#[test]
fn a_group_without_promoted_offsets_begins_again_only_if_its_output_may_be_given_up() {
    for (has_gap, offset) in [(true, 0), (false, 3)] {
        let (east, west) = start();
        east.run("topic create other");
        west.run(&mirror_as("root", &east));
        wait_for_values(&west, "orders", &[1, 2, 3]);
        west.run("mirror promote dr --force\ngroup seek billing --topic other --to 0");
        east.run("group seek billing --topic orders --to 3");
        if has_gap {
            unfence(&east, &west, "other");
            east.produce("other", "4");
        }
        assert_eq!(reverse(&west, &east, "").unwrap().contains("it was in orders/0 at 3"), has_gap);
        let group = east.run("mirror promote dr\ngroup describe billing");
        let expected = ["orders", "0", &offset.to_string()];
        assert!(group.lines().any(|line| line.split_whitespace().take(3).eq(expected)), "{group}");
    }
}

#[test]
fn a_forced_promotion_names_the_topics_that_were_never_copied() {
    let (east, west) = start();
    west.run("topic create orders");
    west.run_as("root", &mirror_as("root", &east)).unwrap_err();
    let promoted = west.run("mirror promote dr --force");
    assert!(promoted.contains("\"orders\" was not copied"), "{promoted}");
}

#[test]
fn a_queue_keeps_its_unmirrored_dead_letter_topic_through_a_failback() {
    let (east, west) = start();
    east.run("group configure mailers --dead-letter-topic dead\ntopic consume orders --queue mailers -n 1");
    west.run(&format!("{} --topics orders\nmirror promote dr", mirror_as("root", &east)));
    west.run("topic consume orders --queue mailers -n 1");
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr");
    let settings = east.run("group configure mailers");
    assert!(
        settings
            .lines()
            .any(|line| line.split_whitespace().take(2).eq(["errors.deadletterqueue.topic.name", "dead"])),
        "{settings}"
    );
}

fn start_a_member(node: &Served) -> std::process::Child {
    let mut member = node.command("topic consume orders --group billing");
    member.envs([("RINGMAIN_USER", "root"), ("RINGMAIN_PASSWORD_FILE", "password")]);
    let member = member.stdout(Stdio::null()).spawn().unwrap();
    wait(|| node.run_as("root", "group describe billing").unwrap_or_default(), |it| it.contains("orders"));
    member
}

/// Leaves a member of the group `billing` behind whose session has not expired.
fn kill_a_member(node: &Served) {
    let mut member = start_a_member(node);
    member.kill().unwrap();
    member.wait().unwrap();
}

#[test]
fn a_dead_member_on_the_old_primary_keeps_no_offsets_from_a_failback() {
    let (east, west) = start();
    west.run(&format!("{}\nmirror promote dr\ntopic create late", mirror_as("root", &east)));
    ["4", "5"].iter().for_each(|value| west.produce("late", value));
    west.run("group seek billing --topic late --to 1");
    kill_a_member(&east);
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr");
    let read = east.run("topic consume late --group billing -e");
    assert_eq!(read.lines().flat_map(str::parse).collect::<Vec<u32>>(), [5]);
}

#[test]
fn a_group_with_a_dead_member_on_the_old_primary_repeats_nothing_after_a_failback() {
    let (east, west) = start();
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    ["4", "5"].iter().for_each(|value| west.produce("orders", value));
    west.run("group seek billing --topic orders --to 4");
    east.run("group seek billing --topic orders --to 3");
    kill_a_member(&east);
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr");
    assert_eq!(consume(&east, "--group billing -e"), [5]);
}

#[test]
fn a_member_that_dies_after_the_reversal_keeps_no_offsets_from_the_promotion() {
    let (east, west) = start();
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    reverse(&west, &east, "").unwrap();
    kill_a_member(&east);
    ["4", "5"].iter().for_each(|value| west.produce("orders", value));
    west.run("group seek billing --topic orders --to 4");
    east.run("mirror promote dr");
    assert_eq!(consume(&east, "--group billing -e"), [5]);
}

#[test]
fn a_reversal_replaces_no_records_under_a_running_group() {
    let (east, west) = start();
    west.run(&format!("{}\nmirror promote dr --force", mirror_as("root", &east)));
    unfence(&east, &west, "orders");
    east.produce("orders", "9");
    let mut member = start_a_member(&east);
    let refused = reverse(&west, &east, "");
    member.kill().unwrap();
    member.wait().unwrap();
    assert!(refused.unwrap_err().contains("would skip the records"));
    reverse(&west, &east, "").unwrap();
}

#[test]
fn a_promotion_needs_no_rights_on_groups() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    west.run("user create ops --password-file password\nacl allow --user ops --operation alter --cluster");
    kill_a_member(&west);
    west.run_as("ops", "mirror promote dr").unwrap();
}

fn consume(node: &Served, flags: &str) -> Vec<u32> {
    node.run(&format!("topic consume orders {flags}")).lines().filter_map(|line| line.parse().ok()).collect()
}

#[test]
fn groups_and_queues_that_start_over_after_a_reversal_skip_nothing_after_the_failback() {
    let (east, west) = start();
    east.run("group seek readers --topic orders --to 3");
    assert_eq!(consume(&east, "--queue jobs -n 3"), [1, 2, 3]);
    west.run(&format!("{}\nmirror promote dr\ngroup delete readers", mirror_as("root", &east)));
    reverse(&west, &east, "").unwrap();
    west.run("group seek readers --topic orders --to 1\ngroup seek jobs --topic orders --to 1");
    east.run("mirror promote dr");
    assert_eq!([consume(&east, "--group readers -e"), consume(&east, "--queue jobs -e")], [[2, 3]; 2]);
}

#[test]
fn a_group_that_has_become_a_queue_stops_a_promotion_before_it_stops_producers() {
    let (east, west) = start();
    east.run("group seek mailers --topic orders --to 1");
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: mailers");
    east.run("group delete mailers");
    assert_eq!(consume(&east, "--queue mailers -n 2"), [1, 2]);
    wait_for_status(&west, "group delete");
    assert!(west.run_as("root", "mirror promote dr").unwrap_err().contains("nothing is promoted"));
    east.produce("orders", "4");
    west.run("group delete mailers");
    wait_for_status(&west, "groups: mailers");
    west.run("mirror promote dr");
    assert_eq!(consume(&west, "--queue mailers -e"), [3, 4]);
}

#[test]
fn a_drill_passes_over_promoted_topics() {
    let (east, west) = start();
    east.run("topic create moved");
    east.produce("moved", "1");
    east.run("group seek readers --topic orders --to 1\ngroup seek readers --topic moved --to 0");
    west.run(&format!("{}\nmirror promote dr --topics moved", mirror_as("root", &east)));
    west.run("group seek readers --topic moved --to 1");
    wait_for_status(&west, "groups: readers");
    let report = west.run("dr drill dr --sample 200ms --wait 60s");
    assert!(
        report.contains("1 group at or after the baseline") && report.contains("1 topic caught up"),
        "{report}"
    );
}
