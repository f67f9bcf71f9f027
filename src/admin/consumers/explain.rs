//! Diagnoses why a group lags, is stuck or rebalances, and suggests remedies.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_base::units::format_duration;
use ringmain_client::{Client, GroupMemberDescription, TimestampMs};
use ringmain_wire::plural::{agreeing, counted};

use super::{ConsumedPartition, GroupStatus};

/// A partition is stalled if its group has committed nothing for this long although records are waiting.
const STALLED_AFTER_MS: i64 = 60_000;
/// Records that wait longer than this are late rather than just in flight.
const LATE_AFTER_MS: i64 = 10_000;
/// The window and the number of rebalances that together count as too frequent.
const CHURN_WINDOW_MS: i64 = 10 * 60_000;
const CHURN_REBALANCES: usize = 4;
/// A consumer that is silent this long is suspect, since it sends heartbeats every few seconds.
const SILENT_AFTER_MS: u64 = 20_000;
/// Minimum number of partitions before one of them can be blamed for most of the lag.
const SKEW_PARTITIONS_MIN: usize = 4;
/// A partition with this many times the average number of records has skewed keys.
const HOT_FACTOR: i64 = 2;

/// One finding of a diagnosis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// A stable name in snake_case.
    pub(crate) code: &'static str,
    /// Whether action is needed.
    pub(crate) needs_action: bool,
    /// The observation.
    pub what: String,
    /// The remedy.
    pub advice: String,
}

/// Returns all findings for a group, the most important first. There is always at least one.
pub fn explain(status: &GroupStatus, now: TimestampMs) -> Vec<Finding> {
    if status.is_queue() {
        return super::explain_queue::explain(status, now);
    }
    let diagnosis = Diagnosis { status, now };
    let uncommitted = diagnosis.uncommitted().into_iter().collect();
    let mut findings: Vec<Finding> = [
        diagnosis.members(),
        diagnosis.rebalances(),
        diagnosis.silent(),
        diagnosis.partitions(),
        uncommitted,
    ]
    .concat();
    if !findings.iter().any(|finding| finding.needs_action) {
        findings.push(diagnosis.well());
    }
    findings.sort_by_key(|finding| !finding.needs_action);
    findings
}

/// Like [`explain`], but also asks the node whether its disk is full.
pub async fn diagnose(client: &Client, status: &GroupStatus, now: TimestampMs) -> Vec<Finding> {
    let findings = explain(status, now);
    let may_wait = findings.iter().any(|finding| finding.needs_action)
        || status.shares.iter().any(|share| share.lag() != Some(0));
    if may_wait && !status.is_queue() && has_full_disk(client).await {
        blame_full_disk(findings)
    } else {
        findings
    }
}

/// Returns whether the client's node has a full disk. It does not tell a user who may not describe the cluster.
pub async fn has_full_disk(client: &Client) -> bool {
    let shards = client.stats().await.map(|stats| stats.shards).unwrap_or_default();
    shards.iter().flat_map(|shard| &shard.counters).any(|it| it.name == "disk_full" && it.value > 0)
}

/// Puts a full disk first, in place of the findings that say that all is well.
fn blame_full_disk(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.retain(|finding| finding.needs_action);
    let what =
        "this node's disk is full, and consumers read but cannot commit while their offsets cannot be stored";
    findings.insert(0, trouble("disk_full", what.to_owned(), "see: ringmain cluster health"));
    findings
}

struct Diagnosis<'a> {
    status: &'a GroupStatus,
    now: TimestampMs,
}

fn trouble(code: &'static str, what: String, advice: impl Into<String>) -> Finding {
    Finding { code, needs_action: true, what, advice: advice.into() }
}

/// Returns the remedy for a group or queue that has lost records of a topic.
pub(super) fn advice_on_loss(group: &str, topic: &str) -> String {
    format!(
        "keep records for longer: ringmain topic alter {topic} --set retention.ms=…; then accept the loss: ringmain group acknowledge {group}"
    )
}

impl Diagnosis<'_> {
    fn since(&self, time: TimestampMs) -> i64 {
        self.now.get().saturating_sub(time.get())
    }

    fn lag(&self) -> i64 {
        self.status.shares.iter().filter_map(ConsumedPartition::lag).sum()
    }

    /// Reports a group that has no members or is waiting for one.
    fn members(&self) -> Vec<Finding> {
        let GroupStatus { name, group, .. } = self.status;
        let since = format_duration(self.since(group.since));
        match group.state.as_str() {
            "Empty" if self.lag() > 0 => {
                let what =
                    format!("it has had no consumer for {since}, and has {} to read", records(self.lag()));
                let advice = format!(
                    "start its consumers; if nobody needs the group any more: ringmain group delete {name}"
                );
                vec![trouble("no_members", what, advice)]
            }
            "PreparingRebalance" => self.awaited(&since),
            "CompletingRebalance" => {
                let leader =
                    group.members.iter().find(|member| Some(&member.member) == group.leader.as_ref());
                let leader = leader.map_or_else(|| "its leader".to_owned(), member_label);
                let what = format!("it has waited for {since} for {leader} to share the partitions out");
                vec![trouble(
                    "awaits_assignment",
                    what,
                    "if that takes longer than a few seconds, restart that consumer",
                )]
            }
            "Reconciling" => self.unreleased_partitions(&since),
            _ => self.idle_members(),
        }
    }

    /// With broker-side assignment, reports the members that have not released partitions assigned to others.
    fn unreleased_partitions(&self, since: &str) -> Vec<Finding> {
        let group = &self.status.group;
        let unreleased_partitions = group.members.iter().filter(|member| member.step == "to_release");
        let mut findings: Vec<Finding> = unreleased_partitions
            .map(|member| {
                let what = format!(
                    "partitions have been moving for {since}, and {} has not given back what others are to read",
                    member_label(member)
                );
                let advice = "it does so when it asks for records again; if it works on them for too long at once, let it read less \
                              (max.poll.records), and if it hangs, restart it";
                trouble("awaits_release", what, advice)
            })
            .collect();
        if findings.is_empty() {
            findings.push(Finding {
                code: "moves",
                needs_action: false,
                what: format!("partitions have been moving between its consumers for {since}"),
                advice: "wait a few seconds: each consumer hears of it with its next heartbeat".to_owned(),
            });
        }
        findings
    }

    fn awaited(&self, since: &str) -> Vec<Finding> {
        let group = &self.status.group;
        let missing = group.members.iter().filter(|member| member.step == "to_join");
        let mut findings: Vec<Finding> = missing
            .map(|member| {
                let left = i64::from(member.rebalance_timeout_ms) - self.since(group.since);
                let what = format!(
                    "it has been rebalancing for {since} and waits for {}, which works on records or hangs; without it the \
                     group goes on in {}",
                    member_label(member),
                    format_duration(left)
                );
                let advice = "if that consumer needs so long for what it reads at once, let it read less (max.poll.records); if \
                              it hangs, restart it";
                trouble("awaits_member", what, advice)
            })
            .collect();
        if group.newcomers > 0 {
            let what = format!(
                "it waits for {} that asked to join and {} not done so",
                counted(group.newcomers, "consumer"),
                agreeing(group.newcomers, "has", "have")
            );
            findings.push(trouble(
                "awaits_newcomers",
                what,
                "they join within moments, or are dropped after their session timeout",
            ));
        }
        if findings.is_empty() {
            findings.push(Finding {
                code: "gathers",
                needs_action: false,
                what: format!("it has been forming for {since}"),
                advice: "wait a few seconds: a new group gives further consumers time to join".to_owned(),
            });
        }
        findings
    }

    /// Reports consumers that have nothing to read.
    fn idle_members(&self) -> Vec<Finding> {
        let GroupStatus { group, shares, .. } = self.status;
        let busy: BTreeSet<&String> = shares.iter().filter_map(|share| share.member.as_ref()).collect();
        let idle = group.members.len().saturating_sub(busy.len());
        if idle == 0 || group.protocol_type.as_deref() != Some("consumer") {
            return Vec::new();
        }
        let partitions = shares.iter().filter(|share| share.member.is_some()).count();
        let what = format!(
            "{idle} of {} {} nothing to read: there {} {}",
            counted(group.members.len(), "consumer"),
            agreeing(idle, "has", "have"),
            agreeing(partitions, "is", "are"),
            counted(partitions, "partition")
        );
        let topic = shares.first().map_or("TOPIC", |share| &share.topic);
        let advice = format!(
            "stop {}, or: ringmain topic add-partitions {topic} --partitions {}",
            agreeing(idle, "it", "them"),
            group.members.len()
        );
        vec![Finding { code: "idle_members", needs_action: false, what, advice }]
    }

    /// Reports absent static members whose partitions are still reserved for them.
    fn silent(&self) -> Vec<Finding> {
        let members = self.status.group.members.iter();
        let silent =
            members.filter(|member| member.instance.is_some() && member.silent_ms >= SILENT_AFTER_MS);
        let finding = |member: &GroupMemberDescription| {
            let left = u64::from(member.session_timeout_ms).saturating_sub(member.silent_ms);
            let what = format!(
                "{} has said nothing for {}; its partitions are kept for it for another {}",
                member_label(member),
                format_duration(member.silent_ms.cast_signed()),
                format_duration(left.cast_signed())
            );
            trouble("silent_member", what, "start it again, with the same group.instance.id")
        };
        silent.map(finding).collect()
    }

    /// Reports the records that are older than the group in partitions where it has never committed an offset.
    fn uncommitted(&self) -> Option<Finding> {
        let shares = self.status.shares.iter();
        let uncommitted_records: Vec<i64> = shares
            .filter(|share| share.committed.is_none())
            .map(|share| share.stored() - share.lag().unwrap_or(0))
            .filter(|&stored| stored > 0)
            .collect();
        let what = format!(
            "it has committed nothing in {}, where there {} {}",
            counted(uncommitted_records.len(), "partition"),
            agreeing(uncommitted_records.iter().sum::<i64>(), "is", "are"),
            records(uncommitted_records.iter().sum())
        );
        let advice = "these are not in its lag: whether it has read them, or passes them over, only its consumers know \
                      (auto.offset.reset)";
        let finding = Finding { code: "uncommitted", needs_action: false, what, advice: advice.to_owned() };
        (!uncommitted_records.is_empty()).then_some(finding)
    }

    /// Reports frequent rebalances, unless the group's consumers have read everything and left.
    fn rebalances(&self) -> Vec<Finding> {
        if self.status.group.state == "Empty" && self.lag() == 0 {
            return Vec::new();
        }
        let recent = self.status.group.rebalances.iter().filter(|it| self.since(it.at) < CHURN_WINDOW_MS);
        let mut causes: BTreeMap<&str, usize> = BTreeMap::new();
        recent.for_each(|rebalance| *causes.entry(&rebalance.cause).or_default() += 1);
        let count: usize = causes.values().sum();
        if count < CHURN_REBALANCES {
            return Vec::new();
        }
        let Some((cause, times)) = causes.into_iter().max_by_key(|&(_, times)| times) else {
            return Vec::new();
        };
        let last = self.status.group.rebalances.iter().rev().find(|rebalance| rebalance.cause == cause);
        let member = last.map_or("", |last| &last.member);
        let reason =
            last.and_then(|last| last.reason.as_ref()).map_or(String::new(), |reason| format!(" ({reason})"));
        let what = format!(
            "it has rebalanced {count} times within {}; {} a consumer {cause}, last {member}{reason}",
            format_duration(CHURN_WINDOW_MS),
            counted(times, "time")
        );
        let advice = if cause.contains("heartbeat") {
            "look for what holds those consumers up: processor time, long pauses, the network; a longer session.timeout.ms \
             forgives more"
        } else if cause.contains("joined") || cause.contains("left") {
            "if they are restarted that often, find out why; with a group.instance.id of its own, a consumer that is back \
             soon causes no rebalance"
        } else {
            "look into the log of that consumer"
        };
        vec![trouble("restless", what, advice)]
    }

    fn partitions(&self) -> Vec<Finding> {
        let shares = &self.status.shares;
        let mut findings: Vec<Finding> = shares.iter().filter_map(|share| self.partition(share)).collect();
        let has_members = !self.status.group.members.is_empty();
        if findings.is_empty() && has_members {
            findings.extend(self.late());
        }
        findings
    }

    /// Returns the problem with one partition, if any.
    fn partition(&self, share: &ConsumedPartition) -> Option<Finding> {
        let ConsumedPartition { topic, partition, .. } = share;
        let name = &self.status.name;
        let Some(ends) = share.ends else {
            let what = format!(
                "the offsets of {topic}/{partition} are unknown: it has no leader, or the topic was deleted"
            );
            return Some(trouble("partition_unavailable", what, "see: ringmain cluster health"));
        };
        if share.lost() > 0 {
            let gone = share.lost().cast_signed();
            let what = format!(
                "{} of {topic}/{partition} {} deleted before the group read {}",
                records(gone),
                agreeing(gone, "was", "were"),
                agreeing(gone, "it", "them")
            );
            return Some(trouble("records_lost", what, advice_on_loss(name, topic)));
        }
        let (committed, at) = share.committed?;
        if committed > ends.stored_end {
            let what = format!(
                "it has committed offset {committed} of {topic}/{partition}, which ends at {}: if records were lost with their disks, \
                 it passes over new ones",
                ends.stored_end
            );
            let advice = format!(
                "stop its consumers, and set it back to where the loss began: ringmain group seek {name} --topic {topic} -p {partition} \
                 --to OFFSET"
            );
            return Some(trouble("beyond_end", what, advice));
        }
        let lag = share.lag().filter(|&lag| lag > 0)?;
        if committed == ends.end && self.since(at) >= STALLED_AFTER_MS {
            let what = format!(
                "an open transaction holds {topic}/{partition} back at offset {committed}, with {} behind",
                records(lag)
            );
            return Some(trouble(
                "held_by_transaction",
                what,
                "if that lasts, see whose it is: ringmain txn list --open",
            ));
        }
        let group = &self.status.group;
        if group.state != "Stable" {
            return None;
        }
        let Some(member) = group.members.iter().find(|member| Some(&member.member) == share.member.as_ref())
        else {
            let what =
                format!("nobody reads {topic}/{partition}, where the group has {} to read", records(lag));
            let advice = format!(
                "its consumers have left that topic: let one subscribe to {topic}, or forget the group's offsets there"
            );
            return Some(trouble("partition_without_member", what, advice));
        };
        let waits = share.waits_since.map_or(0, |since| self.since(since));
        let is_gone = member.instance.is_some() && member.silent_ms >= SILENT_AFTER_MS;
        if self.since(at) < STALLED_AFTER_MS || waits < STALLED_AFTER_MS || is_gone {
            return None;
        }
        let what = format!(
            "{topic}/{partition} has stood still at offset {committed} for {}, with {} to read: {} has it",
            format_duration(self.since(at)),
            records(lag),
            member_label(member)
        );
        let next = committed.plus(1);
        let advice = format!(
            "look into the log of that consumer: it may fail at that record, which is shown by: ringmain topic consume {topic} \
             -p {partition} --from {committed} -n 1; to pass over it, stop the consumers, then: ringmain group seek {name} \
             --topic {topic} -p {partition} --to {next}"
        );
        Some(trouble("stands_still", what, advice))
    }

    /// Reports a group that makes progress, but too slowly.
    fn late(&self) -> Option<Finding> {
        let GroupStatus { group, shares, .. } = self.status;
        let late = |share: &&ConsumedPartition| {
            share.waits_since.is_some_and(|since| self.since(since) > LATE_AFTER_MS)
        };
        let late: Vec<&ConsumedPartition> = shares.iter().filter(late).collect();
        let oldest = late.iter().filter_map(|share| share.waits_since).min()?;
        let lag: i64 = late.iter().filter_map(|share| share.lag()).sum();
        let what = format!(
            "it reads, but lags by {}, the first of which has waited for {}",
            records(lag),
            format_duration(self.since(oldest))
        );
        let most = shares.iter().max_by_key(|share| share.lag())?;
        if shares.len() >= SKEW_PARTITIONS_MIN && most.lag()? > lag / 2 {
            let ConsumedPartition { topic, partition, .. } = most;
            let what = format!("{what}; most of them are in {topic}/{partition}");
            let of_topic = shares.iter().filter(|share| share.topic == *topic);
            let (stored, partitions) =
                of_topic.fold((0, 0), |(sum, count), share| (sum + share.stored(), count + 1));
            let is_ordinary = most.stored() * partitions < HOT_FACTOR * stored;
            let member = group.members.iter().find(|member| Some(&member.member) == most.member.as_ref());
            if let Some(member) = member.filter(|_| is_ordinary) {
                let advice = format!(
                    "that partition gets no more records than others: find out what holds up {}, which reads it",
                    member_label(member)
                );
                return Some(trouble("slow_member", what, advice));
            }
            let advice = "a few keys have most of the records: spread them over more keys, or make that consumer faster";
            return Some(trouble("hot_partition", what, advice));
        }
        let (members, partitions) = (group.members.len(), shares.len());
        let advice = if members < partitions {
            let do_read = agreeing(members, "does", "do");
            format!("start more consumers: {partitions} can read at the same time, {members} {do_read}")
        } else {
            let topic = &most.topic;
            format!(
                "make the consumers faster, or add partitions and consumers: ringmain topic add-partitions {topic} --partitions {}",
                2 * partitions
            )
        };
        Some(trouble("too_slow", what, advice))
    }

    fn well(&self) -> Finding {
        let group = &self.status.group;
        let what = match (group.members.len(), self.lag()) {
            (0, _) => "it has read everything, and has no consumer now".to_owned(),
            (members, 0) => {
                let all =
                    if self.uncommitted().is_some() { "everything that is in its lag" } else { "everything" };
                format!("it has read {all}; consumers: {members}")
            }
            (members, lag) => {
                format!("it keeps up, with {} still to read; consumers: {members}", records(lag))
            }
        };
        Finding { code: "well", needs_action: false, what, advice: "nothing to do".to_owned() }
    }
}

fn records(count: i64) -> String {
    counted(count, "record")
}

/// Returns the member's id and host, by which a user can find it.
fn member_label(member: &GroupMemberDescription) -> String {
    let host = match member.host.trim_start_matches('/') {
        "" => String::new(),
        host => format!(" at {host}"),
    };
    format!("{}{host}", member.member)
}

#[cfg(test)]
#[path = "explain_tests.rs"]
mod tests;
