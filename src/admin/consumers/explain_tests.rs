use ringmain_client::{GroupRebalance, Offset, PartitionEnds, PartitionIndex};

use super::*;

const NOW: TimestampMs = TimestampMs(1_700_000_000_000);

fn ago(ms: i64) -> TimestampMs {
    TimestampMs(NOW.get() - ms)
}

fn status(state: &str, members: &[&str]) -> GroupStatus {
    let mut status = GroupStatus { name: "billing".to_owned(), ..GroupStatus::default() };
    status.group.state = state.to_owned();
    status.group.since = ago(90_000);
    status.group.protocol_type = Some("consumer".to_owned());
    status.group.members = members
        .iter()
        .map(|&member| GroupMemberDescription {
            member: member.to_owned(),
            host: "/10.0.0.7".to_owned(),
            rebalance_timeout_ms: 300_000,
            step: "assigned".to_owned(),
            ..GroupMemberDescription::default()
        })
        .collect();
    status
}

/// Builds a partition with `lag` unread records after offset 100. The last commit is `committed_ms` old, and the records have waited
/// `waits_ms`.
fn share(
    partition: u32,
    lag: i64,
    member: Option<&str>,
    committed_ms: i64,
    waits_ms: i64,
) -> ConsumedPartition {
    ConsumedPartition {
        queue: None,
        loss: None,
        topic: "orders".to_owned(),
        partition: PartitionIndex(partition),
        committed: Some((Offset(100), ago(committed_ms))),
        ends: Some(PartitionEnds::new(Offset(0), Offset(100 + lag))),
        member: member.map(str::to_owned),
        waits_since: (lag > 0).then(|| ago(waits_ms)),
    }
}

fn codes(status: &GroupStatus) -> Vec<&'static str> {
    explain(status, NOW).iter().map(|finding| finding.code).collect()
}

#[test]
fn a_full_disk_is_named_first() {
    let findings = blame_full_disk(explain(&status("Empty", &[]), NOW));
    assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.code)), ["disk_full"]);
}

#[test]
fn group_without_consumers_is_distinguished_from_one_that_has_caught_up() {
    let mut empty = status("Empty", &[]);
    empty.shares = vec![share(0, 0, None, 5, 0)];
    assert_eq!(codes(&empty), ["well"]);
    empty.shares = vec![share(0, 7, None, 5, 5)];
    let findings = explain(&empty, NOW);
    assert_eq!(findings[0].what, "it has had no consumer for 90 s, and has 7 records to read");
    assert!(findings[0].advice.contains("ringmain group delete billing"));
}

#[test]
fn group_ahead_of_the_log_end_needs_an_offset_reset() {
    let mut ahead = status("Empty", &[]);
    ahead.shares = vec![share(0, -70, None, 5, 0)];
    assert_eq!(codes(&ahead), ["beyond_end"]);
}

#[test]
fn rebalance_names_the_members_it_waits_for() {
    let mut waiting = status("PreparingRebalance", &["a", "b"]);
    waiting.group.members[0].step = "joined".to_owned();
    waiting.group.members[1].step = "to_join".to_owned();
    let findings = explain(&waiting, NOW);
    assert_eq!(findings.len(), 1);
    assert!(findings[0].what.contains("waits for b at 10.0.0.7"), "{}", findings[0].what);
    assert!(findings[0].what.ends_with("goes on in 3 min"), "{}", findings[0].what);
    waiting.group.members.pop();
    assert_eq!(codes(&waiting), ["gathers", "well"]);
    let mut sharing = status("CompletingRebalance", &["a"]);
    sharing.group.leader = Some("a".to_owned());
    assert!(explain(&sharing, NOW)[0].what.contains("for a at 10.0.0.7 to share"));
}

#[test]
fn member_that_does_not_revoke_is_named() {
    let mut moving = status("Reconciling", &["a", "b"]);
    assert_eq!(codes(&moving), ["moves", "well"]);
    moving.group.members[1].step = "to_release".to_owned();
    let findings = explain(&moving, NOW);
    assert_eq!(findings[0].code, "awaits_release");
    assert!(
        findings[0].what.contains("for 90 s, and b at 10.0.0.7 has not given back"),
        "{}",
        findings[0].what
    );
}

#[test]
fn poison_record_is_shown_with_a_way_to_skip_it() {
    let mut stuck = status("Stable", &["a"]);
    stuck.shares = vec![share(0, 0, Some("a"), 9, 0), share(3, 50, Some("a"), 300_000, 300_000)];
    let findings = explain(&stuck, NOW);
    assert_eq!((findings.len(), findings[0].code), (1, "stands_still"));
    assert!(
        findings[0]
            .what
            .starts_with("orders/3 has stood still at offset 100 for 5 min, with 50 records to read")
    );
    assert!(findings[0].advice.contains("ringmain topic consume orders -p 3 --from 100 -n 1"));
    assert!(findings[0].advice.ends_with("ringmain group seek billing --topic orders -p 3 --to 101"));
    // The consumer is committing, so the waiting records are being processed.
    stuck.shares[1] = share(3, 50, Some("a"), 4_000, 5_000);
    assert_eq!(codes(&stuck), ["well"]);
}

#[test]
fn lag_suggests_more_consumers_more_partitions_or_other_keys() {
    let late = |partition, lag, member| share(partition, lag, Some(member), 3_000, 30_000);
    let mut slow = status("Stable", &["a"]);
    slow.shares = vec![late(0, 500, "a"), late(1, 600, "a")];
    assert!(explain(&slow, NOW)[0].advice.starts_with("start more consumers: 2 can"));
    let mut slow = status("Stable", &["a", "b"]);
    slow.shares = vec![late(0, 500, "a"), late(1, 600, "b")];
    assert!(explain(&slow, NOW)[0].advice.contains("add-partitions orders --partitions 4"));
    slow.shares = vec![late(0, 5, "a"), late(1, 900, "b"), late(2, 5, "a"), late(3, 6, "b")];
    let findings = explain(&slow, NOW);
    assert_eq!(findings[0].code, "hot_partition");
    assert!(findings[0].what.ends_with("most of them are in orders/1"), "{}", findings[0].what);
    // All partitions have received the same number of records.
    for share in &mut slow.shares {
        let committed = Offset(1_000 - share.lag().unwrap());
        share.committed = Some((committed, ago(3_000)));
        share.ends = Some(PartitionEnds::new(Offset(0), Offset(1_000)));
    }
    let findings = explain(&slow, NOW);
    assert_eq!(findings[0].code, "slow_member");
    assert!(findings[0].advice.contains("what holds up b at 10.0.0.7"), "{}", findings[0].advice);
}

#[test]
fn a_consumer_that_is_expected_back_is_no_broken_one() {
    let mut gone = status("Stable", &["a"]);
    gone.shares = vec![share(0, 50, Some("a"), 300_000, 300_000)];
    let member = &mut gone.group.members[0];
    (member.instance, member.silent_ms, member.session_timeout_ms) = (Some("i".into()), 90_000, 600_000);
    let findings = explain(&gone, NOW);
    assert_eq!(findings[0].code, "silent_member");
    assert_eq!(
        findings[0].what,
        "a at 10.0.0.7 has said nothing for 90 s; its partitions are kept for it for another 8 min"
    );
    assert!(findings.iter().all(|finding| finding.code != "stands_still"));
}

#[test]
fn partitions_without_a_commit_are_named() {
    let mut fresh = status("Stable", &["a"]);
    fresh.shares = vec![
        share(0, 0, Some("a"), 5, 0),
        ConsumedPartition { committed: None, ..share(1, 7, Some("a"), 5, 5) },
    ];
    assert_eq!(codes(&fresh), ["uncommitted", "well"]);
    let findings = explain(&fresh, NOW);
    assert_eq!(findings[0].what, "it has committed nothing in 1 partition, where there are 107 records");
    assert_eq!(findings[1].what, "it has read everything that is in its lag; consumers: 1");
}

#[test]
fn partitions_that_nobody_reads_or_that_lost_records_are_named() {
    let mut odd = status("Stable", &["a"]);
    let mut gone = share(2, 9, Some("a"), 5, 5);
    gone.ends = Some(PartitionEnds::new(Offset(130), Offset(150)));
    odd.shares =
        vec![share(0, 9, None, 5, 5), ConsumedPartition { ends: None, ..share(1, 9, Some("a"), 5, 5) }, gone];
    assert_eq!(codes(&odd), ["partition_without_member", "partition_unavailable", "records_lost"]);
    assert!(explain(&odd, NOW)[2].what.starts_with("30 records of orders/2 were deleted"));
    odd.shares[2].ends = Some(PartitionEnds::new(Offset(101), Offset(150)));
    assert_eq!(explain(&odd, NOW)[2].what, "1 record of orders/2 was deleted before the group read it");
}

#[test]
fn records_after_an_open_transaction_count_as_lag_and_may_have_been_read() {
    let mut held = status("Stable", &["a"]);
    held.shares = vec![share(0, 50, Some("a"), 600_000, 0)];
    held.shares[0].ends.as_mut().unwrap().end = Offset(100);
    assert_eq!((held.shares[0].lag(), codes(&held)), (Some(50), vec!["held_by_transaction"]));
    held.shares[0].committed = Some((Offset(150), NOW));
    assert_eq!(codes(&held), ["well"]);
}

#[test]
fn constantly_rebalancing_group_gets_an_explanation() {
    let mut restless = status("Stable", &["a", "b"]);
    restless.shares = vec![share(0, 0, Some("a"), 5, 0)];
    assert_eq!(codes(&restless), ["idle_members", "well"]);
    let idle = explain(&restless, NOW).remove(0).what;
    assert_eq!(idle, "1 of 2 consumers has nothing to read: there is 1 partition");
    let rebalance = |cause: &str| GroupRebalance {
        at: ago(60_000),
        member: "b".to_owned(),
        cause: cause.to_owned(),
        ..GroupRebalance::default()
    };
    let silent = "sent no heartbeat for its session timeout";
    restless.group.rebalances =
        vec![rebalance(silent), rebalance("joined"), rebalance(silent), rebalance(silent)];
    let findings = explain(&restless, NOW);
    assert_eq!(findings[0].code, "restless");
    assert!(findings[0].what.contains("4 times within 10 min; 3 times a consumer sent no heartbeat"));
    assert!(findings[0].advice.contains("session.timeout.ms"));
}
