//! Consumer handles.

use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{TIMESTAMP_END, TIMESTAMP_KNOWN_END, TIMESTAMP_START};

use super::{Client, Phase, State};
use crate::core::{ClientCore, ConsumerConfig, ConsumerKey, Fetched, Position, Record, Topic};
use crate::error::ClientError;
use crate::progress::Prerequisite;

/// Where reading begins, or a [range](Consumer::assign_range) ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the first record that is stored.
    Beginning,
    /// After the last committed record.
    End,
    /// At that offset.
    Offset(Offset),
    /// That many records before the end, or at the first record if there are fewer.
    Tail(u64),
    /// At the first record that is not older than this time, or else at the end.
    Time(TimestampMs),
}

/// Reads partitions. Cheap to clone; each record goes to exactly one of the clones.
#[derive(Clone, Debug)]
pub struct Consumer {
    handle: Arc<Handle>,
}

#[derive(Debug)]
struct Handle {
    client: Client,
    key: ConsumerKey,
}

impl Client {
    /// Opens a consumer with no assigned partitions.
    pub fn consumer(&self, config: ConsumerConfig) -> Consumer {
        let key = self.shared().command(|state, _| state.core.open_consumer(config));
        Consumer { handle: Arc::new(Handle { client: self.clone(), key }) }
    }

    /// Returns a topic's cached metadata, or requests it from the broker if there is none.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist or the request times out.
    pub async fn topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        let shared = self.shared();
        let known = shared.command(|state, _| state.core.topic(name))?;
        match known {
            Some(topic) => Ok(topic),
            None => self.await_topic(name).await,
        }
    }

    /// Fetches a topic's current metadata, since other clients may have added partitions or recreated it.
    ///
    /// # Errors
    /// Those of [`Client::topic`].
    pub async fn refreshed_topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        self.shared().command(|state, _| state.core.refresh_topic(name));
        self.await_topic(name).await
    }

    async fn await_topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        let shared = self.shared();
        let known = shared.wait_for(|state| {
            if state.core.is_refreshing(name) { None } else { state.core.topic(name).transpose() }
        });
        let waited = tokio::time::timeout(shared.request_timeout, known).await;
        waited.unwrap_or_else(|_| Err(Prerequisite::Metadata(Some(name)).timed_out()))
    }

    /// Resolves `start` to an offset in a partition.
    ///
    /// # Errors
    /// Returns an error if the topic or partition does not exist, or the request times out.
    pub async fn offset_of(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.offset_before(topic, partition, start, TIMESTAMP_END).await
    }

    /// Like [`Client::offset_of`], but also works if the partition has no leader because most of its nodes are down. It uses as the end
    /// what the responding node knows to be committed. More may be committed, even while there is a leader.
    ///
    /// # Errors
    /// Those of [`Client::offset_of`]. Also fails if no reachable node has a replica.
    pub async fn known_offset_of(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.offset_before(topic, partition, start, TIMESTAMP_KNOWN_END).await
    }

    /// Resolves `start` to an offset, using the lookup constant `end` to find the partition's end.
    async fn offset_before(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
        end: TimestampMs,
    ) -> Result<Offset, ClientError> {
        let listed =
            async |timestamp| self.list_offset(topic, partition, timestamp).await.map(|found| found.offset);
        match start {
            Start::Offset(offset) => Ok(offset),
            Start::Beginning => listed(TIMESTAMP_START).await,
            Start::End => listed(end).await,
            Start::Time(time) => match listed(time).await? {
                Offset(..0) => {
                    let end = listed(end).await?;
                    // Look again: a matching record may have arrived between the two lookups and would be skipped.
                    let found = listed(time).await?;
                    Ok(if found < Offset::ZERO { end } else { found })
                }
                found => Ok(found),
            },
            Start::Tail(records) => {
                let (first, end) = (listed(TIMESTAMP_START).await?, listed(end).await?);
                let back = i64::try_from(records).unwrap_or(i64::MAX);
                Ok(Offset(end.get().saturating_sub(back)).max(first))
            }
        }
    }
}

impl Consumer {
    /// Starts reading a partition at `start`, or seeks there if it is already assigned. Returns the offset.
    ///
    /// # Errors
    /// Returns an error if the topic or partition does not exist, or a request times out.
    pub async fn assign(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.assign_all(topic, &[(partition, start)]).await.map(|offsets| offsets[0])
    }

    /// Starts reading several partitions of one topic at the same moment, so that none waits behind another's parked fetch. Returns their
    /// offsets in the same order.
    ///
    /// # Errors
    /// Returns an error if the topic or a partition does not exist, or a request times out. Nothing is assigned in that case.
    pub async fn assign_all(
        &self,
        topic: &str,
        partitions: &[(PartitionIndex, Start)],
    ) -> Result<Vec<Offset>, ClientError> {
        let client = &self.handle.client;
        let mut known = client.topic(topic).await?;
        if partitions.iter().any(|&(partition, _)| known.partition(partition).is_err()) {
            known = client.refreshed_topic(topic).await?;
        }
        let mut offsets = Vec::with_capacity(partitions.len());
        for &(partition, start) in partitions {
            known.partition(partition)?;
            offsets.push(client.offset_of(topic, partition, start).await?);
        }
        client.shared().command(|state, _| {
            let assigned = partitions.iter().zip(&offsets);
            assigned.into_iter().try_for_each(|(&(partition, _), &offset)| {
                state.core.assign(self.handle.key, &known, partition, offset)
            })
        })?;
        Ok(offsets)
    }

    /// Reads all current partitions of a topic from `start`, and partitions added later from their first record, as [`Consumer::follow`]
    /// does. Returns the offsets of the current partitions, by index.
    ///
    /// # Errors
    /// Those of [`Consumer::assign_all`].
    pub async fn assign_topic(&self, topic: &str, start: Start) -> Result<Vec<Offset>, ClientError> {
        let known = self.handle.client.refreshed_topic(topic).await?;
        let all: Vec<_> = (0..known.partitions()).map(|index| (PartitionIndex(index), start)).collect();
        let offsets = self.assign_all(topic, &all).await?;
        self.follow(&known);
        Ok(offsets)
    }

    /// Automatically reads partitions that are added to a topic, from their first record and within a few seconds. `topic` determines which
    /// partitions already exist. [`Consumer::unassign`] stops reading one of them, and deleting the topic stops all.
    pub fn follow(&self, topic: &Topic) {
        self.handle.client.shared().command(|state, now| state.core.follow(now, self.handle.key, topic));
    }

    /// Seeks in an assigned partition and drops its prefetched records. Returns the offset.
    ///
    /// # Errors
    /// Returns an error if the partition is not assigned to this consumer, and those of [`Consumer::assign`].
    pub async fn seek(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        let unread = || {
            ClientError::refused(
                ErrorCode::InvalidRequest,
                format!("{topic}/{partition} is not read by this consumer: assign it first"),
            )
        };
        self.position(topic, partition).ok_or_else(unread)?;
        let client = &self.handle.client;
        let known = client.topic(topic).await?;
        let offset = client.offset_of(topic, partition, start).await?;
        client.shared().command(|state, _| {
            // Another member may own the partition by now: a rebalance does not wait for the response.
            let (key, id) = (self.handle.key, known.partition(partition)?);
            state.core.position(key, id).ok_or_else(unread)?;
            let end = state.core.range_end(key, id);
            state.core.assign(key, &known, partition, offset)?;
            end.into_iter().for_each(|end| state.core.end_at(key, id, end));
            Ok::<_, ClientError>(())
        })?;
        Ok(offset)
    }

    /// Stops reading a partition.
    pub fn unassign(&self, topic: &str, partition: PartitionIndex) {
        self.change(topic, partition, |core, consumer, partition| core.unassign(consumer, partition));
    }

    /// Stops returning a partition's records, including prefetched ones, until [`Consumer::resume`]. Its position is kept, and other
    /// partitions continue.
    pub fn pause(&self, topic: &str, partition: PartitionIndex) {
        self.change(topic, partition, |core, consumer, partition| core.set_paused(consumer, partition, true));
    }

    /// Resumes a paused partition.
    pub fn resume(&self, topic: &str, partition: PartitionIndex) {
        self.change(topic, partition, |core, consumer, partition| {
            core.set_paused(consumer, partition, false);
        });
    }

    /// Returns this consumer's position in a partition, or `None` if the partition is not assigned.
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Position> {
        let state = self.handle.client.shared().lock();
        state.core.position(self.handle.key, state.core.partition(topic, partition)?)
    }

    /// Returns the total size of the batches read so far, before decompression. Prefetched batches do not count.
    #[doc(hidden)]
    pub fn batch_bytes_read(&self) -> u64 {
        self.handle.client.shared().lock().core.batch_bytes_read(self.handle.key)
    }

    /// Returns the records of the next batch, or the failure of a partition. Waits indefinitely, even across broker restarts.
    ///
    /// # Errors
    /// [`ClientError::Closed`], or [`ClientError::EndOfRange`] after the last record of a [range](Consumer::assign_range).
    pub async fn next(&self) -> Result<Fetched, ClientError> {
        tokio::task::coop::consume_budget().await;
        self.handle.client.shared().wait_for(|state| self.take(state, ClientCore::poll_fetched)).await
    }

    /// Returns what [`Consumer::next`] would return without waiting, if anything.
    pub fn try_next(&self) -> Option<Result<Fetched, ClientError>> {
        self.take(&mut self.handle.client.shared().lock(), ClientCore::poll_fetched)
    }

    /// Returns the next record, or the error that stopped a partition. The outer error means that the client or the range has ended.
    pub(super) async fn next_record(&self) -> Result<Result<Record, ClientError>, ClientError> {
        self.handle.client.shared().wait_for(|state| self.take(state, ClientCore::poll_record)).await
    }

    /// Returns what [`Consumer::next_record`] would return without waiting, if anything.
    pub(super) fn try_next_record(&self) -> Option<Result<Result<Record, ClientError>, ClientError>> {
        self.take(&mut self.handle.client.shared().lock(), ClientCore::poll_record)
    }

    fn take<T>(
        &self,
        state: &mut State,
        poll: impl FnOnce(&mut ClientCore, ConsumerKey) -> Option<T>,
    ) -> Option<Result<T, ClientError>> {
        if matches!(state.phase, Phase::Closed) {
            return Some(Err(ClientError::Closed));
        }
        let taken = poll(&mut state.core, self.handle.key);
        if state.core.take_room(self.handle.key) {
            self.handle.client.shared().work.notify_one();
        }
        if state.core.is_at_end(self.handle.key) {
            // Wake clones that are waiting for a record that will never come.
            self.handle.client.shared().changed.notify_waiters();
            return Some(taken.ok_or(ClientError::EndOfRange));
        }
        taken.map(Ok)
    }
}

impl Consumer {
    pub(super) fn client(&self) -> &Client {
        &self.handle.client
    }

    /// Returns the consumer's key in the core.
    pub(super) fn key(&self) -> ConsumerKey {
        self.handle.key
    }

    fn change(
        &self,
        topic: &str,
        partition: PartitionIndex,
        change: impl FnOnce(&mut ClientCore, ConsumerKey, PartitionId),
    ) {
        self.handle.client.shared().command(|state, _| {
            if let Some(partition) = state.core.partition(topic, partition) {
                change(&mut state.core, self.handle.key, partition);
            }
        });
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.client.shared().command(|state, _| state.core.close_consumer(self.key));
    }
}
