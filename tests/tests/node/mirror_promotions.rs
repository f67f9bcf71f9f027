//! What the end of a mirror does to its source and to the copied records.

use ringmain_server::serve::LoopbackPorts;

use super::cluster::wait;
use super::failovers::{mirror_as, start, wait_for_status};
use super::mirror_options::{reverse, wait_for_values};
use super::served::Served;

const UNLISTED: &str = "has not listed (orders/0)";

fn try_produce(node: &Served) -> Result<String, String> {
    node.run_as("root", "topic produce orders password")
}

#[test]
fn a_returning_primary_becomes_read_only_and_its_further_records_are_reported_until_they_are_saved() {
    let ports = LoopbackPorts::reserve(1).unwrap();
    let flags = format!("--kafka {}", ports.addresses().next().unwrap());
    let (mut east, mut west) = (Served::start(&flags), Served::start(""));
    east.run("topic create orders");
    east.produce("orders", "1");
    west.run(&mirror_as("root", &east));
    wait_for_values(&west, "orders", &[1]);
    // On another port, it is out of the standby's reach.
    east.restart("");
    east.produce("orders", "2");
    assert!(west.run("mirror promote dr --force").contains("not read-only yet"));
    west.restart("");
    wait(|| west.run_as("root", "cluster health"), Result::is_ok).unwrap();

    east.restart(&flags);
    wait_for_status(&west, UNLISTED);
    assert!(try_produce(&east).unwrap_err().contains("read.only=true"));
    west.restart("");
    wait(|| west.run_as("root", "cluster health"), |it| it.as_ref().is_err_and(|it| it.contains(UNLISTED)))
        .unwrap_err();
    assert!(reverse(&west, &east, "").unwrap().contains("saved 1 record"));
    wait(|| west.run_as("root", "cluster health"), Result::is_ok).unwrap();
}

#[test]
fn a_forced_promotion_of_some_topics_leaves_the_others_writable_at_the_source() {
    let (east, west) = start();
    east.run("topic create other");
    west.run(&format!("{} --prefix eu.", mirror_as("root", &east)));
    wait_for_values(&west, "eu.orders", &[1, 2, 3]);
    west.run("mirror promote dr --topics orders --force");
    wait(|| east.run("topic describe orders"), |it| it.contains("read.only=true"));
    east.produce("other", "4");
    wait_for_values(&west, "eu.other", &[4]);
}

#[test]
fn records_of_a_source_that_cannot_be_made_read_only_are_reported_until_they_are_given_up() {
    for promote in ["mirror promote dr", "mirror promote dr --force"] {
        let (east, west) = start();
        east.run(
            "user create copier --password-file password
         acl allow --user copier --operation read --topic *
         acl allow --user copier --operation describe-configs --topic *",
        );
        west.run(&format!("{} --no-access", mirror_as("copier", &east)));
        wait_for_values(&west, "orders", &[1, 2, 3]);
        west.run(promote);
        wait_for_status(&west, "still accepts producers");
        west.run("mirror status");
        try_produce(&east).unwrap();
        wait_for_status(&west, UNLISTED);
        west.run_as("root", "cluster health").unwrap_err();
        let listed = west.run("mirror promote dr --force");
        assert!(listed.lines().any(|line| line.split_whitespace().eq(["orders", "0", "3", "1"])), "{listed}");
        west.run("mirror status");
    }
}

#[test]
fn a_deleted_mirror_delivers_no_schedules_until_it_is_told_to() {
    let (east, west) = start();
    // A schedule waits while its target is missing.
    east.run("topic create later --config schedule.target=mails");
    east.run("topic produce later password -k cancelled --deliver-at +0s");
    west.run(&mirror_as("root", &east));
    wait(|| west.run_as("root", "topic get later cancelled"), Result::is_ok).unwrap();
    let deleted = west.run("mirror delete dr");
    assert!(deleted.contains("deliver nothing") && deleted.contains("(later)"), "{deleted}");
    assert!(west.run("topic describe later").contains("read.only=true"));

    west.run("topic create mails\ntopic create clock --config schedule.target=mails");
    west.run("topic produce clock password -k marker --deliver-at +3s");
    let keys = || west.run("topic consume mails -e --format json");
    assert!(!wait(keys, |keys| keys.contains("marker")).contains("cancelled"));
    west.run("topic alter later --unset read.only");
    wait(keys, |keys| keys.contains("cancelled"));
}

#[test]
fn a_deleted_copy_of_a_schedule_topic_returns_only_without_its_target() {
    let (east, west) = start();
    east.run("topic create later --config schedule.target=mails");
    west.run(&mirror_as("root", &east));
    // The mirror would take the name again.
    drop(east);
    west.run("topic delete later\nmirror promote dr --force");
    let refusal = west.run_as("root", "topic undelete later").unwrap_err();
    assert!(refusal.contains("was a mirror's copy") && refusal.contains("--as"), "{refusal}");
    west.run("topic undelete later --as kept");
    assert!(!west.run("topic describe kept").contains("schedule.target"));

    west.run("topic create own --config schedule.target=mails\ntopic delete own\ntopic undelete own");
    assert!(west.run("topic describe own").contains("schedule.target=mails"));
}
