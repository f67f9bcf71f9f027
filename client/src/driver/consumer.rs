//! Consumer handles.

use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{TIMESTAMP_END, TIMESTAMP_KNOWN_END, TIMESTAMP_START};

use super::{Client, Phase, State};
use crate::core::{ClientCore, ConsumerConfig, ConsumerKey, Fetched, Position, Record, Topic};
use crate::error::ClientError;

/// Where reading begins, or a [range](Consumer::assign_range) ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the first record that is stored.
    Beginning,
    /// Behind the last record that is committed.
    End,
    /// At that offset.
    Offset(Offset),
    /// That many records before the end, or at the first one.
    Tail(u64),
    /// At the first record that is not older, or at the end.
    Time(TimestampMs),
}

/// Reads partitions. Cheap to clone; clones share the records: each goes to one of them.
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
    /// Opens a consumer that reads nothing yet.
    pub fn consumer(&self, config: ConsumerConfig) -> Consumer {
        let key = self.shared().command(|state, _| state.core.open_consumer(config));
        Consumer { handle: Arc::new(Handle { client: self.clone(), key }) }
    }

    /// What the client knows of a topic; asks the broker when that is nothing.
    ///
    /// # Errors
    /// When there is no such topic, or no answer in time.
    pub async fn topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        let shared = self.shared();
        let known = shared.command(|state, _| state.core.topic(name))?;
        match known {
            Some(topic) => Ok(topic),
            None => self.await_topic(name).await,
        }
    }

    /// What the broker says of a topic now: others may have added partitions to it, or created it anew.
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
        waited.unwrap_or_else(|_| {
            Err(ClientError::TimedOut { waited_for: format!("metadata of topic {name:?}") })
        })
    }

    /// The offset that `start` means in a partition now.
    ///
    /// # Errors
    /// When topic or partition do not exist, or no answer comes in time.
    pub async fn offset_of(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.offset_before(topic, partition, start, TIMESTAMP_END).await
    }

    /// The same in a partition that may have no leader, because most of its nodes are gone: there [`Client::offset_of`] finds no end.
    /// This one takes for the end what the node that answers knows to be committed. There may be more, also while there is a leader.
    ///
    /// # Errors
    /// Those of [`Client::offset_of`], and where no node that can be reached has a copy.
    pub async fn known_offset_of(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.offset_before(topic, partition, start, TIMESTAMP_KNOWN_END).await
    }

    /// The offset that `start` means in a partition that ends where `end` says.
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
                    // The first such record may have come between these answers: it would be skipped.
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
    /// Reads a partition from `start` on; one that is read already goes on there (seek). Returns the offset.
    ///
    /// # Errors
    /// When topic or partition do not exist, or no answer comes in time.
    pub async fn assign(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.assign_all(topic, &[(partition, start)]).await.map(|offsets| offsets[0])
    }

    /// Reads partitions of one topic, all from the same moment on: none waits behind a fetch that another one parks.
    /// Returns their offsets in the same order.
    ///
    /// # Errors
    /// When topic or a partition do not exist, or no answer comes in time; nothing has been assigned then.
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

    /// Reads all partitions that a topic has now from `start` on, and those that are added to it later from their first
    /// record on, as [`Consumer::follow`] does. Returns the offsets of the former by partition.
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

    /// Reads partitions that are added to a topic from their first record on, some seconds later at most; `topic` says which
    /// it has already. [`Consumer::unassign`] ends that for each of them, and the end of the topic for all.
    pub fn follow(&self, topic: &Topic) {
        self.handle.client.shared().command(|state, now| state.core.follow(now, self.handle.key, topic));
    }

    /// Goes on elsewhere in a partition that is read: what was fetched and not taken is dropped. Returns the offset.
    ///
    /// # Errors
    /// When this consumer does not read it, and those of [`Consumer::assign`].
    pub async fn seek(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        let unread = || ClientError::Refused {
            code: ErrorCode::InvalidRequest,
            message: format!("{topic}/{partition} is not read by this consumer: assign it first"),
        };
        self.position(topic, partition).ok_or_else(unread)?;
        let client = &self.handle.client;
        let known = client.topic(topic).await?;
        let offset = client.offset_of(topic, partition, start).await?;
        client.shared().command(|state, _| {
            // Others may have it by now: a rebalance does not wait for the answer.
            let (key, id) = (self.handle.key, known.partition(partition)?);
            state.core.position(key, id).ok_or_else(unread)?;
            let end = state.core.range_end(key, id);
            state.core.assign(key, &known, partition, offset)?;
            end.into_iter().for_each(|end| state.core.end_at(key, id, end));
            Ok::<_, ClientError>(())
        })?;
        Ok(offset)
    }

    /// Reads a partition no further.
    pub fn unassign(&self, topic: &str, partition: PartitionIndex) {
        self.change(topic, partition, |core, consumer, partition| core.unassign(consumer, partition));
    }

    /// Gives out no more records of a partition, not those that were fetched either, until [`Consumer::resume`]; it keeps
    /// its place, and others go on.
    pub fn pause(&self, topic: &str, partition: PartitionIndex) {
        self.change(topic, partition, |core, consumer, partition| core.set_paused(consumer, partition, true));
    }

    /// Goes on with a partition that was paused.
    pub fn resume(&self, topic: &str, partition: PartitionIndex) {
        self.change(topic, partition, |core, consumer, partition| {
            core.set_paused(consumer, partition, false);
        });
    }

    /// Where this consumer stands in a partition; `None` when it does not read it.
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Position> {
        let state = self.handle.client.shared().lock();
        state.core.position(self.handle.key, state.core.partition(topic, partition)?)
    }

    /// The next records, those of one batch, or a partition that is read no further. Waits for as long as it takes,
    /// over restarts of the broker too.
    ///
    /// # Errors
    /// [`ClientError::Closed`], or [`ClientError::EndOfRange`] behind the last record of a [range](Consumer::assign_range).
    pub async fn next(&self) -> Result<Fetched, ClientError> {
        tokio::task::coop::consume_budget().await;
        self.handle.client.shared().wait_for(|state| self.take(state, ClientCore::poll_fetched)).await
    }

    /// What [`Consumer::next`] would give at once.
    pub fn try_next(&self) -> Option<Result<Fetched, ClientError>> {
        self.take(&mut self.handle.client.shared().lock(), ClientCore::poll_fetched)
    }

    /// The next record, or why a partition is read no further; the outer error is the end of the client or of a range.
    pub(super) async fn next_record(&self) -> Result<Result<Record, ClientError>, ClientError> {
        self.handle.client.shared().wait_for(|state| self.take(state, ClientCore::poll_record)).await
    }

    /// What [`Consumer::next_record`] would give at once.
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
            // Clones may wait for a record that will not come.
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

    /// Its name in the core.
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
