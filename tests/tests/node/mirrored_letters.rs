//! Dead letters and their journal are parts of their topic, in mirrors, promotions and reversals.

use super::cluster::wait;
use super::failovers::{mirror_as, start, unfence, wait_for_status};
use super::mirror_options::{reverse, wait_for_values};
use super::served::Served;

const LETTERS: &str = "orders.dead-letters";

fn reject(node: &Served, queue: &str) {
    node.run(&format!("topic consume orders --queue {queue} -n 1 --ack reject"));
}

/// Returns the jobs that the queue `mailers` runs.
fn work(node: &Served) -> Vec<u32> {
    let jobs = node.run("topic consume orders --queue mailers -e");
    jobs.lines().filter_map(|line| line.parse().ok()).collect()
}

#[test]
fn letters_and_their_journal_are_copied_excluded_and_promoted_with_their_topic() {
    let (east, west) = start();
    east.run("topic create other\ntopic create tmp");
    east.produce("tmp", "9");
    east.run("topic consume tmp --queue cleaners -n 1 --ack reject");
    wait_for_values(&east, "tmp.dead-letters", &[9]);
    reject(&east, "mailers");
    reject(&east, "mailers");
    wait_for_values(&east, LETTERS, &[1, 2]);
    east.run("group redrive mailers -n 1");
    west.run(&format!("{} --topics orders,other,t* --exclude-topics tmp", mirror_as("root", &east)));
    west.run("mirror promote dr --topics orders");
    assert!(!west.run("topic list").contains("tmp"));
    let report = west.run("group redrive mailers");
    assert!(report.starts_with("sent 1 ") && report.contains("already sent: 1"), "{report}");
    assert_eq!(work(&west), [3, 1, 2]);
}

#[test]
fn a_promoted_topic_gets_no_later_letters_of_the_source() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    west.run("mirror promote dr --topics orders --force");
    unfence(&east, &west, "orders");
    reject(&east, "mailers");
    wait_for_status(&west, "because their topics are promoted");
    west.run("topic consume orders --queue mailers -n 2 --ack reject");
    wait_for_values(&west, LETTERS, &[1, 2]);
}

#[test]
fn a_queues_progress_does_not_arrive_before_its_first_letter() {
    let (east, west) = start();
    east.run("group seek mailers --queue --topic orders --to start");
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: mailers");
    east.run("topic consume orders --queue mailers -n 3 --ack reject");
    let describe = || west.run("group describe mailers --format json");
    wait(describe, |it| serde_json::from_str::<serde_json::Value>(it).unwrap()["lag"] == 0);
    let letters = west.run(&format!("topic consume {LETTERS} -e"));
    assert_eq!(letters, "1\n2\n3\n");
}

#[test]
fn letters_that_are_hidden_from_the_mirror_are_reported() {
    let (east, west) = start();
    east.run(
        "user create copier --password-file password
         acl allow --user copier --operation all --topic orders
         acl allow --user copier --operation all --group *",
    );
    reject(&east, "mailers");
    west.run(&format!("{} --topics orders --no-access", mirror_as("copier", &east)));
    wait_for_status(&west, "failed jobs that it cannot see");
}

#[test]
fn a_redrive_that_a_failback_gives_up_can_be_repeated() {
    for is_repeated_first in [false, true] {
        let (east, west) = start();
        reject(&east, "mailers");
        wait_for_values(&east, LETTERS, &[1]);
        assert_eq!(work(&east), [2, 3]);
        west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
        // As if the promotion had been forced.
        for topic in ["orders", LETTERS] {
            east.run(&format!("topic alter {topic} --unset read.only"));
        }
        east.run("group redrive mailers");
        if is_repeated_first {
            west.run("group redrive mailers");
        }
        let report = reverse(&west, &east, "").unwrap();
        assert!(report.contains("orders.dead-letters.redriven/0-0-"), "{report}");
        east.run("mirror promote dr");
        assert!(!east.run(&format!("topic describe {LETTERS}")).contains("acl.closed=true"));
        let report = east.run("group redrive mailers");
        assert!(report.starts_with(if is_repeated_first { "sent 0 " } else { "sent 1 " }), "{report}");
        assert_eq!(work(&east), [1]);
    }
}

#[test]
fn a_standbys_own_letters_stay_there_through_a_failback() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    reject(&west, "reports");
    wait_for_values(&west, "orders.local.dead-letters", &[1]);
    west.run("mirror promote dr\ngroup redrive reports");
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr");
    reverse(&east, &west, "").unwrap();
    assert!(!east.run("topic list").contains("local"));
    reject(&west, "audits");
    wait_for_values(&west, "orders.local.dead-letters", &[1, 1]);
}
