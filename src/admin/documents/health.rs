//! The JSON document for a node's health.

use ringmain_client::TransactionDescription;
use ringmain_metadata::health::{
    CERTIFICATE_LACKS_PREFIX, DAMAGED_LOG_PREFIX, certificate_lacks, damaged_log,
};
use ringmain_metadata::health::{
    catching_up_message, decode_lag_counter, diverged_message, full_disk_message, leaderless_message,
    under_replicated_message,
};
use ringmain_wire::native::cluster::{ClusterDescription, NodeDescription};
use ringmain_wire::native::hot::HotResponse;
use ringmain_wire::native::messages::{ShardStats, StatsResponse};
use ringmain_wire::plural::{agreeing, counted};

use super::tier::tier_problems;
use super::{HotDocument, TransactionDocument, responses};

responses! {
    /// The health of the responding node.
    struct HealthDocument {
        healthy: bool,
        node: u32,
        version: String,
        shards: usize,
        /// Descriptions of the problems found.
        problems: Vec<String>,
        /// The cluster's nodes as this node sees them; empty if its release is too old to report them.
        nodes: Vec<PeerDocument>,
        /// Descriptions of leaving nodes and moving partitions, and of what they wait for.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        under_way: Vec<String>,
        /// Descriptions of the cluster's partitions that get more than their shards can handle, with remedies. Nothing is broken, so they
        /// do not make the node unhealthy.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        hot: Vec<String>,
        /// Descriptions of the lag of each mirror, in records and seconds.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        mirrors: Vec<String>,
        /// Descriptions of settings that some clients will fail on, and of replicas that would fail together. The node works, so it stays healthy.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    }

    /// A node of the cluster.
    struct PeerDocument {
        node: u32,
        /// The address at which other nodes reach it; empty for the responding node.
        address: String,
        /// Empty if the node has never been in contact.
        version: String,
        reachable: bool,
    }
}

impl HealthDocument {
    /// Adds the `open` transactions that have blocked readers for too long.
    pub fn with_transactions(mut self, open: Vec<TransactionDescription>) -> Self {
        self.problems
            .extend(open.into_iter().filter_map(|reported| TransactionDocument::new(reported).problem()));
        Self { healthy: self.problems.is_empty(), ..self }
    }

    /// Adds the hot partitions, with their keys if these were reported.
    pub fn with_hot(self, reported: Option<HotResponse>) -> Self {
        Self {
            hot: reported.map_or_else(Vec::new, |reported| HotDocument::new(reported).summary_lines()),
            ..self
        }
    }

    /// Derives the health report from a node's statistics and the cluster description, if there is one.
    pub fn new(stats: &StatsResponse, cluster: Option<&ClusterDescription>) -> Self {
        let reported = cluster.iter().flat_map(|cluster| &cluster.problems).cloned();
        let is_reported = cluster.is_some();
        let is_among_others = cluster.is_some_and(|cluster| cluster.nodes.len() > 1);
        let problems: Vec<String> = reported
            .chain(certificate_problem(stats))
            .chain(tier_problems(stats))
            .chain(stats.shards.iter().flat_map(|shard| problems_of(shard, is_reported, is_among_others)))
            .collect();
        Self {
            healthy: problems.is_empty(),
            node: stats.node.get(),
            version: stats.broker_version.clone(),
            shards: stats.shards.len(),
            problems,
            nodes: cluster.iter().flat_map(|cluster| &cluster.nodes).map(PeerDocument::new).collect(),
            under_way: Vec::new(),
            hot: Vec::new(),
            mirrors: Vec::new(),
            warnings: missing_hosts(stats)
                .chain(mismatched_tokens(stats))
                .chain(catalog_warnings(stats))
                .collect(),
        }
    }
}

impl PeerDocument {
    fn new(node: &NodeDescription) -> Self {
        Self {
            node: node.node.get(),
            address: node.address.clone(),
            version: node.broker_version.clone(),
            reachable: node.reachable,
        }
    }
}

/// A certificate is reported this many days before it expires.
const CERTIFICATE_DAYS: u64 = 14;

/// Returns the problem with the node's certificate, if any. The first shard reports its status.
fn certificate_problem(stats: &StatsResponse) -> Option<String> {
    let reported = |name: &str| {
        let mut counters = stats.shards.iter().flat_map(|shard| &shard.counters);
        counters.find(|counter| counter.name == name).map(|counter| counter.value)
    };
    let days = reported("certificate_days_left");
    let is_refused = reported("certificate_renewal_refused").is_some_and(|refused| refused > 0);
    let end = match days.filter(|&days| days <= CERTIFICATE_DAYS) {
        // Every client rejects an expired certificate.
        Some(0) => Some("the certificate ends within a day, or has ended".to_owned()),
        Some(days) => Some(format!("the certificate ends in {}", counted(days, "day"))),
        None => None,
    };
    let remedy = if is_refused {
        "the files that were to renew it cannot be used; the broker's log says why"
    } else {
        "put a new one in its place, and the broker takes it without a restart"
    };
    match end {
        Some(end) => Some(format!("{end}: {remedy}")),
        None => is_refused.then(|| format!("the certificate stays the old one: {remedy}")),
    }
}

/// Warns if the node has only ever refused the provider's tokens. Anybody at the provider can cause that, so it is not a problem.
fn mismatched_tokens(stats: &StatsResponse) -> Option<String> {
    let has = |name: &str| {
        stats.shards.iter().flat_map(|shard| &shard.counters).any(|it| it.name == name && it.value > 0)
    };
    (has("tokens_mismatched_total") && !has("tokens_accepted_total")).then(|| {
        "every token of the identity provider has been refused so far; the audit log says why".to_owned()
    })
}

/// Warns of replicas that would fail together, and of topics that nobody may read or write.
fn catalog_warnings(stats: &StatsResponse) -> impl Iterator<Item = String> {
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    counters.filter(|it| it.value > 0).filter_map(|it| match &*it.name {
        "partitions_sharing_hosts" => Some(format!(
            "replicas share a host in {}; spread them with `ringmain cluster balance` before you stop a host",
            counted(it.value, "partition")
        )),
        "topics_without_schemas" => Some(format!(
            "validation rejects all records of {}, because topic __schemas does not exist; undelete or restore it, or register the first schema",
            counted(it.value, "topic")
        )),
        "closed_topics" => Some(format!(
            "{} closed to readers, because the original is gone or its ACLs are unknown; find them with `ringmain topic list --closed`, check their ACLs, then run `ringmain topic open NAME`",
            counted(it.value, "topic")
        )),
        _ => None,
    })
}

/// Describes the advertised hosts that the node's certificate lacks.
fn missing_hosts(stats: &StatsResponse) -> impl Iterator<Item = String> {
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    counters.filter_map(|counter| counter.name.strip_prefix(CERTIFICATE_LACKS_PREFIX)).map(certificate_lacks)
}

/// Returns the problems that a shard's counters show. `is_reported` means that the cluster has already reported problems between nodes;
/// `is_among_others` that there are several nodes.
fn problems_of(stats: &ShardStats, is_reported: bool, is_among_others: bool) -> Vec<String> {
    let shard = stats.shard;
    let count = |name: &str| {
        stats.counters.iter().find(|counter| counter.name == name).map_or(0, |counter| counter.value)
    };
    let corrupt = count("segments_corrupt");
    let (damaged, unserved) = (count("partitions_damaged"), count("segments_unserved"));
    let behind: Vec<_> = stats.counters.iter().filter_map(decode_lag_counter).collect();
    let all = [
        (count("disk_full"), full_disk_message(is_among_others).to_owned()),
        (
            count("master_key_missing"),
            "a key of an encrypted topic is missing, so this node cannot serve its records; restart it with a --master-key-file that has \
             all keys"
                .to_owned(),
        ),
        (
            count("partitions_held_by_clock"),
            format!(
                "the wall clock was set far ahead: retention deletes records of {} within an hour; if the clock is \
                 wrong, put it right (timedatectl), and they stay",
                counted(count("partitions_held_by_clock"), "partition")
            ),
        ),
        (
            damaged,
            format!(
                "{} {} no records; `ringmain debug verify` on the stopped node says where",
                counted(damaged, "partition"),
                agreeing(damaged, "is damaged and takes", "are damaged and take")
            ),
        ),
        (
            corrupt,
            format!("corruption was found in {}; the broker's log says where", counted(corrupt, "segment")),
        ),
        (
            unserved,
            format!(
                "{} {} missing, unreadable or damaged: readers do not get all of {} records; the broker's log says which",
                counted(unserved, "segment"),
                agreeing(unserved, "is", "are"),
                agreeing(unserved, "its", "their")
            ),
        ),
        (
            count("erasure_overdue"),
            "erased records may still be on the disk after their hour; free disk space, repair damaged partitions, or leave the cores some \
             idle time"
                .to_owned(),
        ),
        (
            count("erasure_overdue_log_files"),
            format!(
                "erased records may remain in {} of earlier runs, which the broker's log names; if health reports nothing else, that WAL was \
                 kept because it is corrupt: delete it",
                counted(count("erasure_overdue_log_files"), "WAL file")
            ),
        ),
        (
            count("queue_dead_letters_stuck"),
            "a queue cannot write its dead letters; `ringmain group list` shows the queues, and `ringmain group explain GROUP` the cause"
                .to_owned(),
        ),
        (count("key_index_full"), "the key indexes take no new keys; delete keys, or raise --key-index-memory".to_owned()),
        (
            count("key_indexes_failed"),
            "a key index cannot be used, so its lookups, key conditions and schedules fail; the broker's log says why".to_owned(),
        ),
        (
            count("schedule_partitions_stuck"),
            "due schedules cannot be delivered; the broker's log names the topic, and `ringmain topic describe` the cause".to_owned(),
        ),
        (
            count("oidc_keys_missing"),
            "all tokens are refused, because the node has no keys of the identity provider; its log says why".to_owned(),
        ),
        (
            count("inspections_held_up"),
            "segments cannot be inspected, so corruption would go unnoticed; raise the limits of open files and of threads \
             (ulimit -n, ulimit -u)"
                .to_owned(),
        ),
        (
            count("partitions_without_leader"),
            leaderless_message(count("partitions_without_leader"), count("nodes_unreachable")),
        ),
        (
            count("partitions_under_replicated"),
            under_replicated_message(count("partitions_under_replicated"), &behind),
        ),
        (count("partitions_diverged"), diverged_message(count("partitions_diverged"))),
        (
            count("partitions_catching_up"),
            catching_up_message(count("partitions_catching_up")),
        ),
        (
            if is_reported { 0 } else { count("outside_cluster") },
            "the node has not joined the cluster of its peers yet: each of them has to connect once; the broker's log says \
             more".to_owned(),
        ),
        (
            if is_reported { 0 } else { count("nodes_unreachable") },
            format!(
                "{} of the other nodes cannot be reached; the broker's log says why",
                count("nodes_unreachable")
            ),
        ),
    ];
    let logs = stats
        .counters
        .iter()
        .filter_map(|it| Some((it.value, damaged_log(it.name.strip_prefix(DAMAGED_LOG_PREFIX)?))));
    all.into_iter()
        .chain(logs)
        .filter(|(count, _)| *count > 0)
        .map(|(_, message)| format!("shard {shard}: {message}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, ShardId};
    use ringmain_wire::native::messages::Counter;

    use super::*;

    fn stats(counters: &[(&str, u64)]) -> StatsResponse {
        let counters =
            counters.iter().map(|&(name, value)| Counter { name: name.to_owned(), value }).collect();
        let shards = vec![ShardStats { shard: ShardId(1), counters, ..ShardStats::default() }];
        StatsResponse { shards, ..StatsResponse::default() }
    }

    #[test]
    fn a_node_without_problems_is_healthy() {
        let fine = stats(&[("disk_full", 0), ("partitions_damaged", 0), ("storage_faults_total", 3)]);
        assert_eq!(HealthDocument::new(&fine, None).problems, Vec::<String>::new());
    }

    #[test]
    fn each_problem_is_named_with_its_shard() {
        let stats = stats(&[
            ("disk_full", 1),
            ("partitions_damaged", 2),
            ("segments_corrupt", 1),
            ("segments_unserved", 4),
            ("inspections_held_up", 1),
            ("partitions_held_by_clock", 1),
        ]);
        let found = HealthDocument::new(&stats, None).problems;
        assert_eq!(found.len(), 6, "{found:?}");
        assert!(found.iter().all(|problem| problem.starts_with("shard 1: ")));
        assert!(found.iter().any(|problem| problem.contains("2 partitions")), "{found:?}");
    }

    #[test]
    fn overdue_erasure_is_a_problem() {
        for counter in ["erasure_overdue", "erasure_overdue_log_files"] {
            let problems = problems_of(&stats(&[(counter, 1)]).shards[0], false, false);
            assert!(problems.len() == 1 && problems[0].contains("erased records"), "{problems:?}");
        }
    }

    #[test]
    fn one_thing_is_reported_in_the_singular() {
        let one = ["partitions_held_by_clock", "partitions_damaged", "segments_corrupt", "segments_unserved"];
        let found = HealthDocument::new(&stats(&one.map(|name| (name, 1))), None).problems;
        for (problem, message) in found.iter().zip([
            "deletes records of 1 partition within",
            "1 partition is damaged and takes no records; ",
            "corruption was found in 1 segment; ",
            "1 segment is missing, unreadable or damaged: readers do not get all of its records; ",
        ]) {
            assert!(problem.contains(message), "{problem}");
        }
        assert_eq!(found.len(), one.len(), "{found:?}");
    }

    #[test]
    fn starting_nodes_is_advised_only_if_some_are_unreachable() {
        for (unreachable, remedy) in
            [(1, "start the nodes that cannot be reached"), (0, "see `cluster recover`")]
        {
            let stats = stats(&[("partitions_without_leader", 2), ("nodes_unreachable", unreachable)]);
            let problems = HealthDocument::new(&stats, None).problems;
            assert!(problems[0].ends_with(remedy), "{problems:?}");
        }
    }

    #[test]
    fn damage_that_is_repaired_is_no_problem() {
        let problems = |counters: &[(&str, u64)]| HealthDocument::new(&stats(counters), None).problems.len();
        assert_eq!(problems(&[("segments_damaged_total", 2), ("segments_corrupt", 0)]), 0);
        assert_eq!(problems(&[("segments_damaged_total", 2), ("segments_corrupt", 1)]), 1);
    }

    #[test]
    fn what_is_wrong_between_nodes_is_said_once_and_first() {
        let stats = stats(&[
            ("nodes_unreachable", 1),
            ("partitions_under_replicated", 3),
            ("partitions_catching_up", 1),
            ("partitions_behind_on_node_3_disk_full", 3),
        ]);
        let cluster = ClusterDescription {
            nodes: vec![NodeDescription { node: NodeId(2), ..NodeDescription::default() }],
            problems: vec!["node 2 (a:1) cannot be reached: connection refused".to_owned()],
            ..ClusterDescription::default()
        };
        let health = HealthDocument::new(&stats, Some(&cluster));
        assert_eq!(health.problems.len(), 3, "{health:?}");
        assert_eq!(health.problems[0], cluster.problems[0]);
        let lacking = "3 partitions led here have fewer replicas in sync than there should be: the disk of node 3 is full";
        assert!(health.problems[1].ends_with(lacking), "{health:?}");
        assert!(health.problems[2].contains("1 partition has fewer records here"), "{health:?}");
        assert_eq!((health.nodes[0].node, health.nodes[0].reachable), (2, false));
    }
}
