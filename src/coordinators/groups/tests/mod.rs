//! Tests of coordinators with members that join, leave and crash, and with a log that fails.

mod assigned_client;
mod assignment;
mod behaviour;
mod client;
mod consumers;
mod full_disk;
mod growth;
mod in_use;
mod journey;
mod keeping;
mod large;
mod losses;
mod mixed;
mod random;
mod rolling;
mod share_state;
mod share_traps;
mod times;
mod topic_changes;
mod world;

use super::partition_of;

#[test]
fn groups_map_to_the_same_partitions_as_in_kafka() {
    // Expected values are `Utils.abs(groupId.hashCode()) % partitions`, computed with Kafka's own classes.
    for (group, partition) in GROUPS {
        assert_eq!(partition_of(group, 50), *partition, "{group}");
    }
}

/// Group ids and their partitions. The fourth id has the only hash without a positive counterpart.
const GROUPS: &[(&str, u32)] = &[
    ("readers", 28),
    ("orders-app", 5),
    ("connect-cluster", 13),
    ("polygenelubricants", 0),
    ("gr\u{fc}\u{df}e \u{1f600}", 34),
];
