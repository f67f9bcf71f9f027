//! Computes consumer lag from the current end offsets that the broker reports.

use std::sync::Arc;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};

use super::{Client, Consumer, GroupConsumer};
use crate::core::PartitionEnds;
use crate::error::ClientError;

/// The lag of a reader in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset of the next record to read.
    pub offset: Offset,
    /// The partition's start and end offsets; `None` if they are unavailable, for example without a leader or after the topic was deleted.
    pub ends: Option<PartitionEnds>,
}

impl PartitionLag {
    /// Returns the number of offsets left to read, including markers, aborted records and records removed by compaction. Returns `None`
    /// without [`ends`](Self::ends).
    pub fn records(&self) -> Option<u64> {
        let PartitionEnds { start, end, .. } = self.ends?;
        Some(u64::try_from(end.get().saturating_sub(self.offset.max(start).get())).unwrap_or(0))
    }
}

impl Client {
    /// Returns a group's lag in each partition for which it has committed an offset, ordered by topic and partition. The group need not
    /// have members, and this client need not be one.
    ///
    /// # Errors
    /// Those of [`Client::committed_offsets`] and [`Client::ends`].
    pub async fn group_lag(&self, group: &str) -> Result<Vec<PartitionLag>, ClientError> {
        let committed = self.committed_offsets(group).await?;
        let known = committed.into_iter().filter(|committed| committed.offset >= Offset::ZERO);
        self.lag_of(known.map(|it| (it.topic.into(), it.partition, it.offset)).collect()).await
    }

    async fn lag_of(
        &self,
        mut offsets: Vec<(Arc<str>, PartitionIndex, Offset)>,
    ) -> Result<Vec<PartitionLag>, ClientError> {
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        offsets.sort_unstable();
        let names: SortedSet<&str> = offsets.iter().map(|(topic, ..)| &**topic).collect();
        let topics = self.metadata(Some(names.into_iter().map(str::to_owned).collect())).await?;
        let ends = self.ends(&topics).await?;
        let ids: SortedMap<&str, _> = topics.iter().map(|topic| (topic.name.as_str(), topic.id)).collect();
        let lag = |(topic, partition, offset): (Arc<str>, _, _)| {
            let ends = ids.get(&*topic).and_then(|&id| ends.get(&PartitionId::new(id, partition))).copied();
            PartitionLag { topic, partition, offset, ends }
        };
        Ok(offsets.into_iter().map(lag).collect())
    }
}

impl Consumer {
    /// Queries the broker for the consumer's lag in each assigned partition, ordered by topic and partition.
    /// [`Position::lag`](crate::Position::lag) makes no request and so misses records written since the last fetch, and a paused or slow
    /// consumer does not fetch.
    ///
    /// # Errors
    /// Returns an error if a request times out.
    pub async fn lag(&self) -> Result<Vec<PartitionLag>, ClientError> {
        let positions = self.client().shared().lock().core.positions(self.key());
        let offsets = positions.into_iter().map(|(topic, partition, at)| (topic, partition, at.offset));
        self.client().lag_of(offsets.collect()).await
    }
}

impl GroupConsumer {
    /// Like [`Consumer::lag`], for this member's partitions: counts the records not yet delivered. [`Client::group_lag`] counts from the
    /// committed offsets instead.
    ///
    /// # Errors
    /// Returns an error if a request times out.
    pub async fn lag(&self) -> Result<Vec<PartitionLag>, ClientError> {
        let offset_of = |(topic, partition): (Arc<str>, _)| {
            let offset = self.position(&topic, partition)?.offset;
            Some((topic, partition, offset))
        };
        self.client.lag_of(self.assignment().into_iter().filter_map(offset_of).collect()).await
    }
}
