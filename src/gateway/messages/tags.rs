//! What entity tags and event ids have besides offsets, which a recreated or restored topic uses again.

use core::fmt;
use std::sync::Mutex;
use std::time::Duration;

use ringmain_client::{Offset, Record, TimestampMs, TopicId};
use ringmain_metadata::upgrade::UpgradeStatus;
use tokio::time::Instant;

use crate::problem::Problem;
use crate::{App, traffic};

/// For how long an upgrade is taken not to be final without asking again.
const UPGRADE_AGE_MAX: Duration = Duration::from_secs(1);

/// Whether the upgrade is final, and when that was asked. Until then a client's next request may reach a node of 0.4.0, which reads only
/// offsets.
#[derive(Debug, Default)]
pub(crate) struct KnownUpgrade(Mutex<Option<(bool, Instant)>>);

/// Identifies a record. A bare offset, which clients may also send, has no `origin`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntityTag {
    pub(super) offset: Offset,
    origin: Option<Origin>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Origin {
    topic: u32,
    /// The low bits of the timestamp.
    time: u32,
    value: u32,
}

/// Returns a short form of a topic's id.
pub(super) fn topic_tag(id: TopicId) -> u32 {
    crc32c::crc32c(&id.0)
}

/// Returns whether tags and event ids name their topic.
pub(super) async fn names_topics(app: &App) -> Result<bool, Problem> {
    let known = *app.upgrade.0.lock().map_err(|_| Problem::bug())?;
    if let Some((is_final, _)) =
        known.filter(|&(is_final, at)| is_final || traffic::now() < at + UPGRADE_AGE_MAX)
    {
        return Ok(is_final);
    }
    let stats = app.node.broker.client().await?.stats().await?;
    let status = stats.shards.first().and_then(|shard| UpgradeStatus::from_counters(&shard.counters));
    let is_final = status.is_some_and(|status| status.is_final);
    *app.upgrade.0.lock().map_err(|_| Problem::bug())? = Some((is_final, traffic::now()));
    Ok(is_final)
}

impl EntityTag {
    /// Returns the tag of a record. Without a `topic`, it is the bare offset.
    pub(super) fn new(topic: Option<TopicId>, offset: Offset, time: TimestampMs, value: &[u8]) -> Self {
        Self { offset, origin: topic.map(|topic| Origin::new(topic, time, value)) }
    }

    /// Parses a tag. A proxy that compresses responses makes their tags weak, and a shell removes the quotes.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim_start_matches("W/").trim_matches('"');
        let Some((offset, origin)) = text.split_once('.') else {
            return Some(Self { offset: Offset(text.parse().ok()?), origin: None });
        };
        let part = |index: usize| u32::from_str_radix(origin.get(8 * index..8 * index + 8)?, 16).ok();
        let origin = Origin { topic: part(0)?, time: part(1)?, value: part(2)? };
        Some(Self { offset: Offset(offset.parse().ok()?), origin: Some(origin) })
    }

    /// Returns whether it names only an offset.
    pub(super) const fn is_bare(&self) -> bool {
        self.origin.is_none()
    }

    /// Returns whether it was made for this topic.
    pub(super) fn is_of(&self, topic: TopicId) -> bool {
        self.origin.is_none_or(|origin| origin.topic == topic_tag(topic))
    }

    /// Returns whether it is the tag of this record. A mirror's copy has another topic id, and the tag of a write has another time if the
    /// broker assigns the timestamps.
    pub(super) fn matches(&self, topic: TopicId, record: &Record) -> bool {
        let found = Origin::new(topic, record.timestamp, record.value.as_deref().unwrap_or_default());
        let is_same =
            |it: Origin| it.value == found.value && (it.topic == found.topic || it.time == found.time);
        self.offset == record.offset && self.origin.is_none_or(is_same)
    }
}

impl Origin {
    fn new(topic: TopicId, time: TimestampMs, value: &[u8]) -> Self {
        Self { topic: topic_tag(topic), time: time.get() as u32, value: crc32c::crc32c(value) }
    }
}

impl fmt::Display for EntityTag {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offset = self.offset;
        match self.origin {
            Some(Origin { topic, time, value }) => {
                write!(out, "\"{offset}.{topic:08x}{time:08x}{value:08x}\"")
            }
            None => write!(out, "\"{offset}\""),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::PartitionIndex;

    use super::*;

    #[test]
    fn a_tag_matches_its_record_and_a_copy_but_no_successor_at_its_offset() {
        let (topic, other) = (TopicId([1; 16]), TopicId([2; 16]));
        let tag = EntityTag::new(Some(topic), Offset(7), TimestampMs(5), b"a");
        assert_eq!(EntityTag::parse(&format!("W/{tag}")), Some(tag));
        let matches = |id, time, value: &'static str| {
            let record = Record {
                topic: "t".into(),
                partition: PartitionIndex(0),
                offset: Offset(7),
                timestamp: TimestampMs(time),
                key: None,
                value: Some(value.into()),
                headers: Vec::new(),
            };
            tag.matches(id, &record)
        };
        assert!(matches(topic, 5, "a") && matches(other, 5, "a"));
        assert!(!matches(other, 6, "a") && !matches(other, 5, "b") && !matches(topic, 6, "b"));
    }
}
