//! How far readers are behind, by where the broker says that partitions end now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};

use super::{Client, Consumer, GroupConsumer};
use crate::core::PartitionEnds;
use crate::error::ClientError;

/// How far a reader is behind in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The next record to be read.
    pub offset: Offset,
    /// Where the partition begins and ends; `None` where nobody can tell, as without a leader or after its topic was deleted.
    pub ends: Option<PartitionEnds>,
}

impl PartitionLag {
    /// Offsets that are still to be read; markers, aborted records and what compaction took count, too. `None` without
    /// [`ends`](Self::ends).
    pub fn records(&self) -> Option<u64> {
        let PartitionEnds { start, end, .. } = self.ends?;
        Some(u64::try_from(end.get().saturating_sub(self.offset.max(start).get())).unwrap_or(0))
    }
}

impl Client {
    /// How far a group is behind in each partition for which it has committed an offset, by topic and partition. It need not have
    /// members, nor this client be one.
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
        mut places: Vec<(Arc<str>, PartitionIndex, Offset)>,
    ) -> Result<Vec<PartitionLag>, ClientError> {
        if places.is_empty() {
            return Ok(Vec::new());
        }
        places.sort_unstable();
        let names: BTreeSet<&str> = places.iter().map(|(topic, ..)| &**topic).collect();
        let topics = self.metadata(Some(names.into_iter().map(str::to_owned).collect())).await?;
        let ends = self.ends(&topics).await?;
        let ids: BTreeMap<&str, _> = topics.iter().map(|topic| (topic.name.as_str(), topic.id)).collect();
        let lag = |(topic, partition, offset): (Arc<str>, _, _)| {
            let ends = ids.get(&*topic).and_then(|&id| ends.get(&PartitionId::new(id, partition))).copied();
            PartitionLag { topic, partition, offset, ends }
        };
        Ok(places.into_iter().map(lag).collect())
    }
}

impl Consumer {
    /// How far it is behind in each partition that it reads, by topic and partition. This asks the broker.
    /// [`Position::lag`](crate::Position::lag) does not, and so misses what came since the last fetch: a consumer that is paused or
    /// slow does not fetch.
    ///
    /// # Errors
    /// When no answer comes in time.
    pub async fn lag(&self) -> Result<Vec<PartitionLag>, ClientError> {
        let positions = self.client().shared().lock().core.positions(self.key());
        let places = positions.into_iter().map(|(topic, partition, at)| (topic, partition, at.offset));
        self.client().lag_of(places.collect()).await
    }
}

impl GroupConsumer {
    /// The same as [`Consumer::lag`] for the partitions that this member has: what it has not given out yet. [`Client::group_lag`]
    /// counts from what is committed.
    ///
    /// # Errors
    /// When no answer comes in time.
    pub async fn lag(&self) -> Result<Vec<PartitionLag>, ClientError> {
        let place = |(topic, partition): (Arc<str>, _)| {
            let offset = self.position(&topic, partition)?.offset;
            Some((topic, partition, offset))
        };
        self.client.lag_of(self.assignment().into_iter().filter_map(place).collect()).await
    }
}
