//! A single node that starts with a corrupt entry in its WAL.

use super::cluster::wait;
use super::copies::mirror_of;
use super::served::Served;

/// Changes a byte wherever the WAL has this word.
const CORRUPT: &str =
    "grep -q corrupted data/logs/*.log && LC_ALL=C sed -i s/corrupted/corrupteD/g data/logs/*.log";

/// Corruption in the last write is indistinguishable from a torn write.
fn write_more(node: &Served) {
    node.run("topic create filler --partitions 2\ntopic produce filler password -p 0\ntopic produce filler password -p 1");
}

#[test]
fn only_the_corrupt_records_are_lost_and_no_reader_skips_them() {
    let mut node = Served::start("");
    node.run("topic create middle\ntopic create last");
    for (topic, value) in
        [("middle", "before"), ("middle", "corrupted"), ("middle", "after"), ("last", "corrupted")]
    {
        node.produce(topic, value);
    }
    write_more(&node);
    node.restart_after(CORRUPT, "");
    node.wait_for_line(&["middle/0", "from offset 1", "continue at offset 2"]);
    for _ in 0..3 {
        assert_eq!(node.run("topic consume middle --to 1"), "before\n");
        assert_eq!(node.run("topic consume middle --from 2 -e"), "after\n");
        for (topic, offset) in [("middle", 1), ("last", 0)] {
            let error = node.run_as("root", &format!("topic consume {topic} -e")).unwrap_err();
            assert!(error.contains(&format!("damaged at offset {offset}")), "{error}");
        }
        node.restart("");
    }
    let standby = Served::start("");
    standby.run(&mirror_of(&node));
    wait(|| standby.run_as("root", "topic consume middle -e"), |read| read.as_deref() == Ok("before\n"))
        .unwrap();
    assert!(standby.run_as("root", "mirror promote m --timeout 3").is_err());
}

#[test]
fn a_corrupt_change_that_a_snapshot_has_replaced_is_not_needed() {
    let mut node = Served::start("--metadata-snapshot-bytes 1");
    let acl = "--user corrupted --operation read --topic orders";
    node.run(&format!("topic create orders\nacl allow {acl}\nacl remove {acl}"));
    node.produce("orders", "tea");
    let gauge = |name: &str| -> u64 {
        let metrics =
            node.http().send("GET", "/metrics", &[("authorization", "Basic cm9vdDpwZW5jaWw=")], b"");
        metrics
            .text()
            .lines()
            .filter(|line| line.starts_with(name))
            .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
            .max()
            .unwrap()
    };
    let end = gauge("ringmain_metadata_log_end");
    write_more(&node);
    wait(|| gauge("ringmain_metadata_log_start"), |&start| start >= end);
    node.restart_after(CORRUPT, "");
    node.run("topic create later");
    node.restart("");
    node.run("topic describe later");
    assert_eq!(node.run("topic consume orders -e"), "tea\n");
}
