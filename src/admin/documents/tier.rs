//! Adds the state of the tier to the documents for topics and health.

use std::time::Duration;

use ringmain_client::{Client, ClientError, ErrorCode, Gap, NodeTier, PartitionTier, TimestampMs};
use ringmain_metadata::config::SettingsInForce;
use ringmain_wire::native::messages::StatsResponse;
use ringmain_wire::plural::counted;

use super::{HealthDocument, TopicDocument, responses};

/// How long to wait for the other nodes. The rest of a document is useful without them.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// The number of gaps that the health names.
const GAPS_MAX: usize = 10;
const NO_TIER: &str = "no effect: the cluster has no tier (`serve --tier`), and records stay on the local disks as retention.ms and \
                       retention.bytes say";

responses! {
    /// Where the records of a tiered partition are.
    struct TierDocument {
        /// The first offset that clients can read. Records from here to `local_start_offset` are only in the tier.
        start_offset: i64,
        /// The first offset on the leader's disk.
        local_start_offset: i64,
        /// The first offset that has not been uploaded.
        uploaded_end_offset: i64,
        /// The high watermark.
        end_offset: i64,
    }

    /// Offsets whose records were missing when a partition was restored.
    struct GapDocument {
        topic: String,
        partition: u32,
        start_offset: i64,
        /// The offset after the last missing one. Both are 0 if the backup lacked the whole partition.
        end_offset: i64,
        /// Whether the cluster's health has stopped reporting it.
        acknowledged: bool,
    }
}

impl GapDocument {
    /// Describes a gap.
    pub fn new(Gap { topic, index, offsets, is_acknowledged, .. }: Gap) -> Self {
        Self {
            topic,
            partition: index.get(),
            start_offset: offsets.start.get(),
            end_offset: offsets.end.get(),
            acknowledged: is_acknowledged,
        }
    }

    /// Returns the gap as a line of text.
    pub fn line(&self) -> String {
        let Self { topic, partition, start_offset, end_offset, .. } = self;
        if start_offset == end_offset {
            return format!("{topic}/{partition} was restored without any of its records");
        }
        format!("{topic}/{partition} was restored without offsets {start_offset} to {}", end_offset - 1)
    }
}

/// Returns whether the cluster lacks a tier, or the client the permission.
fn is_unavailable(error: &ClientError) -> bool {
    error.is_not_permitted() || error.code() == ErrorCode::Unsupported
}

async fn with_timeout<T>(request: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
    let timed_out = |_| Err(ClientError::timed_out("the state of the tier"));
    tokio::time::timeout(TIMEOUT, request).await.unwrap_or_else(timed_out)
}

impl TopicDocument {
    /// If the topic has `remote.storage.enable`, adds where its records are, or that the cluster has no tier.
    pub async fn with_tier(self, client: &Client) -> Self {
        if !SettingsInForce::of(&self.configs).tier.is_enabled {
            return self;
        }
        let response = with_timeout(client.describe_topic_tier(&self.name)).await;
        self.with_tier_response(response)
    }

    /// Adds the offsets that a restore has left out, unless their neighbours have been deleted since.
    ///
    /// # Errors
    /// Fails if a broker that can say so does not respond.
    pub async fn with_gaps(mut self, client: &Client) -> Result<Self, ClientError> {
        let gaps = match client.list_gaps(Some(&self.name)).await {
            Err(error) if is_unavailable(&error) => Vec::new(),
            gaps => gaps?,
        };
        let is_current = |gap: &GapDocument| {
            self.partitions
                .get(gap.partition as usize)
                .is_some_and(|it| it.start_offset < Some(gap.end_offset.max(1)))
        };
        self.gaps = gaps.into_iter().map(GapDocument::new).filter(is_current).collect();
        Ok(self)
    }

    /// Adds the hold that a restore or a promotion has put on retention.
    ///
    /// # Errors
    /// Fails if a broker that can say so does not respond.
    pub async fn with_retention_hold(self, client: &Client) -> Result<Self, ClientError> {
        match client.retention_hold(&self.name).await {
            Err(error) if error.is_not_permitted() || error.code() == ErrorCode::UnsupportedVersion => {
                Ok(self)
            }
            hold => Ok(Self { retention_held_until: hold?.until.map(TimestampMs::get), ..self }),
        }
    }

    /// Adds the response of [`Client::describe_topic_tier`].
    #[must_use]
    pub fn with_tier_response(mut self, response: Result<Vec<PartitionTier>, ClientError>) -> Self {
        match response {
            Ok(partitions) => {
                for PartitionTier { index, start, local_start, uploaded_end, end, .. } in partitions {
                    if let Some(partition) = self.partitions.get_mut(index.get() as usize) {
                        partition.tier = Some(TierDocument {
                            start_offset: start.get(),
                            local_start_offset: local_start.get(),
                            uploaded_end_offset: uploaded_end.get(),
                            end_offset: end.get(),
                        });
                    }
                }
            }
            Err(error) if error.is_not_permitted() => {}
            Err(error) if error.code() == ErrorCode::Unsupported => {
                self.differences.insert("remote.storage.enable".to_owned(), NO_TIER.to_owned());
            }
            Err(error) => self.tier_error = Some(error.to_string()),
        }
        self
    }
}

impl HealthDocument {
    /// Adds the problems that the other nodes have with the tier, if the responding node's `stats` show that there is one, and names the
    /// gaps that they count.
    pub async fn with_tier(mut self, client: &Client, stats: &StatsResponse) -> Self {
        if counter(stats, "restore_gaps") > Some(0) {
            let gaps = with_timeout(client.list_gaps(None)).await.unwrap_or_default();
            let gaps = gaps.into_iter().filter(|gap| !gap.is_acknowledged).take(GAPS_MAX);
            self.problems.extend(gaps.map(|gap| GapDocument::new(gap).line()));
        }
        if self.nodes.len() < 2 || counter(stats, "tier_unavailable").is_none() {
            return self;
        }
        self.with_tier_status(with_timeout(client.tier_status()).await)
    }

    fn with_tier_status(mut self, response: Result<Vec<NodeTier>, ClientError>) -> Self {
        match response {
            Ok(nodes) => {
                for other in nodes.into_iter().filter(|other| other.node.get() != self.node) {
                    self.problems.extend(
                        other
                            .problems
                            .iter()
                            .map(|problem| format!("tier on node {}: {problem}", other.node)),
                    );
                }
            }
            // A cluster that was restored without a tier has these counters too.
            Err(error) if is_unavailable(&error) => {}
            Err(error) => {
                self.problems.push(format!("tier: its state on the other nodes is unknown: {error}"));
            }
        }
        Self { healthy: self.problems.is_empty(), ..self }
    }
}

pub(crate) fn counter(stats: &StatsResponse, name: &str) -> Option<u64> {
    let mut counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    counters.find(|counter| counter.name == name).map(|counter| counter.value)
}

/// Returns the problems that a node's tier counters show.
pub(super) fn tier_problems(stats: &StatsResponse) -> impl Iterator<Item = String> {
    let count = |name| counter(stats, name).unwrap_or(0);
    let (overdue, damaged) = (count("tier_overdue_partitions"), count("tier_damaged_reads"));
    let all = [
        (
            count("tier_unavailable"),
            "requests to the object store fail, so uploads and reads of old records wait; `ringmain tier status` says why".to_owned(),
        ),
        (
            count("tier_not_owner"),
            "this node uploads nothing, because it cannot confirm that its cluster owns the prefix; `ringmain tier status` says why"
                .to_owned(),
        ),
        (
            overdue,
            format!(
                "retention or a backup has waited more than a minute for the uploads of {}; see `ringmain tier status` and \
                 `ringmain txn list --open`",
                counted(overdue, "partition")
            ),
        ),
        (
            damaged,
            format!("{} found an object missing or corrupt since this node started; the broker's log says which", counted(damaged, "read")),
        ),
        (
            count("tier_missing_ranges"),
            "the bucket lacks records of the latest backup or of tiered topics; `ringmain tier status` says which".to_owned(),
        ),
        (
            count("tier_resuming_partitions"),
            "partitions that have lost their replicas are closed until they have their records back from the bucket; see `ringmain tier status`"
                .to_owned(),
        ),
        (
            count("tier_backup_overdue"),
            format!(
                "the backup is overdue: the latest was current {} s ago; see `ringmain tier status`",
                count("tier_backup_age_seconds")
            ),
        ),
    ];
    let gaps = Some(count("restore_gaps")).filter(|&gaps| gaps > 0).map(|gaps| {
        format!(
            "restored topics lack records in {}; `ringmain backup gaps` lists them, and its --acknowledge ends this report",
            counted(gaps, "place")
        )
    });
    let all = all.into_iter().filter(|(count, _)| *count > 0).map(|(_, message)| format!("tier: {message}"));
    all.chain(gaps)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::NodeId;
    use ringmain_wire::native::errors::NOT_PERMITTED;
    use ringmain_wire::native::messages::{Counter, ShardStats, TopicDescription};

    use super::*;

    #[test]
    fn only_a_cluster_without_a_tier_makes_the_setting_a_difference() {
        let outcome = |code, message: &str| {
            let error = ClientError::refused(code, message.to_owned());
            let topic = TopicDescription { replication_factor: 1, ..TopicDescription::default() };
            let topic = TopicDocument::without_offsets(&topic).with_tier_response(Err(error));
            (topic.differences.len(), topic.tier_error.is_some())
        };
        assert_eq!(outcome(ErrorCode::Unsupported, "no tier"), (1, false));
        assert_eq!(outcome(ErrorCode::Unsupported, NOT_PERMITTED), (0, false));
        assert_eq!(outcome(ErrorCode::TimedOut, ""), (0, true));
    }

    #[test]
    fn each_tier_problem_makes_a_node_unhealthy() {
        let problems = |name: &str, value| {
            let counters = vec![Counter { name: format!("tier_{name}"), value }];
            let shards = vec![ShardStats { counters, ..ShardStats::default() }];
            HealthDocument::new(&StatsResponse { shards, ..StatsResponse::default() }, None).problems.len()
        };
        for name in [
            "unavailable",
            "not_owner",
            "overdue_partitions",
            "damaged_reads",
            "backup_overdue",
            "missing_ranges",
            "resuming_partitions",
        ] {
            assert_eq!((problems(name, 0), problems(name, 1)), (0, 1), "{name}");
        }
        assert_eq!(problems("failed_requests", 9), 0);
    }

    #[test]
    fn problems_of_other_nodes_are_added_and_its_own_are_not_repeated() {
        let nodes = [1, 2].map(|id| {
            let mut node = NodeTier::default();
            (node.node, node.problems) = (NodeId(id), vec!["down".to_owned()]);
            node
        });
        let stats = StatsResponse { node: NodeId(1), ..StatsResponse::default() };
        let no_tier = ClientError::refused(ErrorCode::Unsupported, "no tier");
        assert!(HealthDocument::new(&stats, None).with_tier_status(Err(no_tier)).healthy);
        let health = HealthDocument::new(&stats, None).with_tier_status(Ok(nodes.into()));
        assert_eq!((health.healthy, health.problems), (false, vec!["tier on node 2: down".to_owned()]));
    }
}
