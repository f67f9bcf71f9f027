//! The state of a mirror. Names and messages come from another cluster, so their control characters are escaped.

use ringmain_wire::ids::Offset;
use ringmain_wire::native::mirror::{MirrorStatus, PartitionStatus, TopicState, TopicStatus};
use schemars::JsonSchema;
use serde::Serialize;

use super::responses;

responses! {
    /// Mirrors by name.
    struct MirrorsDocument {
        mirrors: Vec<MirrorDocument>,
    }

    /// A mirror.
    struct MirrorDocument {
        /// Its name.
        name: String,
        /// The source's bootstrap brokers, as a `kafka://` URL.
        source: String,
        /// The pattern that selects its topics.
        pattern: String,
        /// The limit on the bytes per second that each node copies.
        throttle: Option<u64>,
        /// Whether ACLs and quotas are copied.
        copies_access: bool,
        /// Whether it has been promoted as a whole.
        promoted: bool,
        /// Its topics.
        topics: Vec<MirroredTopic>,
        /// The groups whose offsets it has copied.
        groups: Vec<String>,
        /// How long ago the source had these offsets.
        groups_lag_ms: Option<u64>,
        /// What is wrong, apart from the problems of single partitions.
        problems: Vec<String>,
        /// What does not carry over from the source.
        notes: Vec<String>,
    }

    /// A topic of a mirror.
    struct MirroredTopic {
        /// Its name.
        name: String,
        /// `mirroring`, `promoting` or `promoted`.
        state: &'static str,
        /// The sum over its partitions, if all are known.
        lag_records: Option<u64>,
        /// The maximum over its partitions, if all are known.
        lag_ms: Option<u64>,
        /// The share of the source's offsets that have been copied, rounded down.
        copied_percent: Option<u8>,
        /// Its partitions.
        partitions: Vec<MirroredPartition>,
    }

    /// A partition of a mirror.
    struct MirroredPartition {
        /// Its index.
        partition: u32,
        /// The source's first offset, as last seen.
        source_start_offset: i64,
        /// The offset after the last copied record.
        end_offset: Option<i64>,
        /// The source's high watermark, as last seen.
        source_end_offset: Option<i64>,
        /// The offsets that the source is known to have beyond the copy.
        lag_records: Option<u64>,
        /// How long ago the source had no more than the copy has.
        lag_ms: Option<u64>,
        /// Why nothing is copied.
        problem: Option<String>,
        /// Whether the problem is permanent.
        stopped: bool,
    }
}

/// The result of a promotion.
#[derive(Debug, Serialize, JsonSchema)]
pub struct PromotedDocument {
    /// The mirror, with only the promoted topics.
    #[serde(flatten)]
    pub mirror: MirrorDocument,
    /// Whether the promotion did not wait for the source.
    pub forced: bool,
}

impl PromotedDocument {
    /// Describes a promotion from the mirror's status before and after it.
    pub fn new(before: &MirrorStatus, mut after: MirrorStatus, forced: bool) -> Self {
        let is_new = |name: &str| {
            !before.topics.iter().any(|topic| topic.name == name && topic.state == TopicState::Promoted)
        };
        after.topics.retain(|topic| topic.state == TopicState::Promoted);
        // A repeated promotion shows the earlier result.
        if after.topics.iter().any(|topic| is_new(&topic.name)) {
            after.topics.retain(|topic| is_new(&topic.name));
        }
        Self { mirror: MirrorDocument::new(&after), forced }
    }
}

/// Escapes the characters that would control a terminal or reorder its text.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

impl MirrorDocument {
    /// Describes a mirror.
    pub fn new(status: &MirrorStatus) -> Self {
        let all = |texts: &[String]| texts.iter().map(|text| printable(text)).collect();
        Self {
            name: printable(&status.name),
            source: printable(&format!("kafka://{}", status.brokers.join(","))),
            pattern: printable(&status.pattern),
            throttle: status.throttle,
            copies_access: status.copies_access,
            promoted: status.is_promoted,
            topics: status.topics.iter().map(MirroredTopic::new).collect(),
            groups: all(&status.groups),
            groups_lag_ms: status.groups_lag_ms,
            problems: all(&status.problems),
            notes: all(&status.notes),
        }
    }

    /// Returns its own problems, followed by those of its partitions. What a partition had at its promotion is no longer a problem.
    pub fn all_problems(&self) -> Vec<String> {
        let of_partitions = self.topics.iter().filter(|topic| !topic.is_promoted()).flat_map(|topic| {
            topic.partitions.iter().filter_map(|partition| {
                let state = if partition.stopped { "has stopped" } else { "is failing" };
                let problem = partition.problem.as_ref()?;
                Some(format!("partition {} of {} {state}: {problem}", partition.partition, topic.name))
            })
        });
        self.problems.iter().cloned().chain(of_partitions).collect()
    }
}

impl MirroredTopic {
    fn new(topic: &TopicStatus) -> Self {
        let partitions: Vec<_> = topic.partitions.iter().map(MirroredPartition::new).collect();
        let missing_and_all = partitions.iter().try_fold((0, 0), |(missing, all), partition| {
            let size = distance(partition.source_start_offset, partition.source_end_offset?);
            Some((missing + u128::from(partition.lag_records?), all + u128::from(size)))
        });
        Self {
            name: printable(&topic.name),
            state: match topic.state {
                TopicState::Mirroring => "mirroring",
                TopicState::Promoting => "promoting",
                TopicState::Promoted => "promoted",
            },
            lag_records: partitions
                .iter()
                .try_fold(0_u64, |sum, partition| Some(sum.saturating_add(partition.lag_records?))),
            lag_ms: partitions.iter().try_fold(0, |max, partition| Some(partition.lag_ms?.max(max))),
            copied_percent: missing_and_all
                .map(|(missing, all)| ((all - missing) * 100).checked_div(all).unwrap_or(100) as u8),
            partitions,
        }
    }

    /// Returns whether the topic accepts producers.
    pub fn is_promoted(&self) -> bool {
        self.state == "promoted"
    }
}

impl MirroredPartition {
    fn new(partition: &PartitionStatus) -> Self {
        let start = partition.source_start.get();
        let (end, source_end) = (partition.end.map(Offset::get), partition.source_end.map(Offset::get));
        Self {
            partition: partition.index.get(),
            source_start_offset: start,
            end_offset: end,
            source_end_offset: source_end,
            lag_records: end.zip(source_end).map(|(end, source_end)| distance(end.max(start), source_end)),
            lag_ms: partition.lag_ms,
            problem: partition.problem.as_deref().map(printable),
            stopped: partition.is_stopped,
        }
    }
}

/// Returns how far `to` is beyond `from`, or 0.
fn distance(from: i64, to: i64) -> u64 {
    to.max(from).abs_diff(from)
}
