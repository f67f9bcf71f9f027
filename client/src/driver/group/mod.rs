//! Members of consumer groups: the handle of the program, and the task that does what the core's member wants.

mod attending;
mod committing;
mod config;
mod dead_letters;
mod jobs;
mod leaving;
mod placing;
mod pool;
mod questions;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::groups::CommitOffsetsRequest;
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;

use self::attending::Attending;
use super::{Client, Consumer, Phase, Shared, Start, State};
use crate::core::group::{Member, Partition};
use crate::core::{ClientCore, ConsumerKey, Fetched, Position, Record};
use crate::error::ClientError;

pub use self::committing::Committer;
pub use self::config::{GroupConfig, Rebalance, RebalanceKind};
pub use self::dead_letters::DeadLetters;
pub use self::jobs::{Chunk, Job, Jobs};
pub use self::pool::{PoolError, WorkerPool};
pub use self::questions::{assigned_partitions, subscribed_topics};

/// A member of a consumer group: reads its share of some topics, and keeps the group's offsets.
///
/// Every record goes to one member. It is done when the next one is asked for, and then committed after a while; what was given out
/// and is not done when a member ends is read again by others. Dropped without [`GroupConsumer::leave`], it leaves by itself
/// as long as its runtime lives, and what was given out last counts as not done.
///
/// To work on many records at the same time, take them as [`Job`]s, which are done when the program says so: from
/// [`GroupConsumer::next_chunk`] or [`GroupConsumer::jobs`], or let a [`WorkerPool`] do that.
pub struct GroupConsumer {
    pub(super) client: Client,
    consumer: Consumer,
    /// What is left of a batch whose records are taken one by one.
    rest: VecDeque<Record>,
    high_watermark: Offset,
    /// Why a partition is read no further, where that came behind records of a chunk.
    untold: Option<ClientError>,
    /// Ends the task that attends to it.
    attending: AbortHandle,
}

type Waiter = oneshot::Sender<Result<(), ClientError>>;

/// A member as the driver keeps it.
#[derive(Debug)]
pub(super) struct Attendance {
    member: Member,
    /// Wakes the task that attends to it.
    bell: Arc<Notify>,
    /// Whoever waits for a commit.
    commits: Vec<Waiter>,
    /// What the topics of its partitions were when it began to read them.
    topics: BTreeMap<Arc<str>, TopicId>,
    /// Records were given out that others read again: nothing of them can be committed.
    has_lost: bool,
    /// The program has dropped it.
    is_abandoned: bool,
}

impl Client {
    /// Joins a group that shares out the partitions of `topics`; what the group has not read yet comes from [`GroupConsumer::next`]
    /// as soon as the group has given this member some.
    ///
    /// # Errors
    /// When a topic does not exist, or no answer comes in time.
    pub async fn subscribe(
        &self,
        group: &str,
        topics: &[&str],
        config: GroupConfig,
    ) -> Result<GroupConsumer, ClientError> {
        let mut known = BTreeMap::new();
        for &topic in topics {
            known.insert(topic.to_owned(), self.refreshed_topic(topic).await?);
        }
        if known.is_empty() {
            let message = "a member of a group reads at least one topic".to_owned();
            return Err(ClientError::Refused { code: ErrorCode::InvalidRequest, message });
        }
        let consumer = self.consumer(config.consumer.clone());
        let bell = Arc::new(Notify::new());
        let group = group.to_owned();
        self.shared().command(|state, _| {
            let seed = state.core.draw_seed();
            let topics = known.keys().cloned().collect();
            let member = Member::new(&group, topics, config.terms.clone(), seed);
            let bell = Arc::clone(&bell);
            let attendance = Attendance {
                member,
                bell,
                commits: Vec::new(),
                topics: BTreeMap::new(),
                has_lost: false,
                is_abandoned: false,
            };
            state.members.insert(consumer.key(), attendance);
        });
        let (client, reader) = (self.clone(), consumer.clone());
        let attending =
            tokio::spawn(Attending { client, consumer: reader, config, group, known, bell }.attend_on());
        Ok(GroupConsumer {
            client: self.clone(),
            consumer,
            rest: VecDeque::new(),
            high_watermark: Offset::ZERO,
            untold: None,
            attending: attending.abort_handle(),
        })
    }
}

impl GroupConsumer {
    /// The next records, those of one batch, or a partition that is read no further. Those that came before are done now, unless the
    /// program commits by hand. Waits for as long as it takes.
    ///
    /// # Errors
    /// When the group does not take this member any more, or the client is closed.
    pub async fn next(&mut self) -> Result<Fetched, ClientError> {
        tokio::task::coop::consume_budget().await;
        self.come_back();
        if self.rest.is_empty() {
            return self.client.shared().wait_for(|state| self.look(state)).await;
        }
        let records: Vec<Record> = core::mem::take(&mut self.rest).into();
        records.last().into_iter().for_each(|last| self.give(last));
        Ok(Fetched::Records { records, high_watermark: self.high_watermark })
    }

    /// The same, one record at a time. After an error of a partition others go on; [`ClientError::Closed`] is the end.
    ///
    /// # Errors
    /// Why a partition is read no further, and those of [`GroupConsumer::next`].
    pub async fn next_record(&mut self) -> Result<Record, ClientError> {
        tokio::task::coop::consume_budget().await;
        self.come_back();
        if self.rest.is_empty() {
            match self.client.shared().wait_for(|state| self.look(state)).await? {
                Fetched::Records { records, high_watermark } => {
                    (self.rest, self.high_watermark) = (records.into(), high_watermark);
                }
                Fetched::Failed { error, .. } => return Err(error),
            }
        }
        let record = self.rest.pop_front().expect("a batch that is given out has records");
        self.give(&record);
        Ok(record)
    }

    /// Commits all that was given out so far, up to the first [`Job`] of each partition that is not done. Who asks again after an error
    /// commits nothing twice.
    ///
    /// A rebalance while the program waits for more is no error. What it has not committed by then is read again by whoever has the
    /// partition next, unless it commits that when its partitions are [revoked](RebalanceKind::Revoked).
    ///
    /// # Errors
    /// When others read on already, because a record took too long or the broker was away: they have what was given out since the
    /// last commit again.
    pub async fn commit(&self) -> Result<(), ClientError> {
        let commit = |member: &mut Member| {
            member.commit();
            Ok(())
        };
        self.committer().committed(commit).await
    }

    /// Commits that `next` is the next record to be read of a partition.
    ///
    /// # Errors
    /// When the partition is not this member's, or others have gone on behind `next` since; and those of [`GroupConsumer::commit`].
    pub async fn commit_upto(
        &self,
        topic: &str,
        partition: PartitionIndex,
        next: Offset,
    ) -> Result<(), ClientError> {
        let partition = (Arc::from(topic), partition);
        self.committer().committed(|member| member.commit_upto(&partition, next)).await
    }

    /// Goes on elsewhere in a partition that this member has; the next commit tells the group. Returns the offset.
    ///
    /// # Errors
    /// When it does not have that partition, or no answer comes in time.
    pub async fn seek(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        let offset = self.consumer.seek(topic, partition, start).await?;
        self.rest.retain(|record| (&*record.topic, record.partition) != (topic, partition));
        self.change(|member| member.seek((Arc::from(topic), partition), offset));
        Ok(offset)
    }

    /// Gives out no more records of a partition until [`GroupConsumer::resume`]. The member keeps it and its place in it, and others go
    /// on. That also holds for a partition that it gets later, or again.
    pub fn pause(&mut self, topic: &str, partition: PartitionIndex) {
        let left = self.rest.front().filter(|next| (&*next.topic, next.partition) == (topic, partition));
        let left = left.map(|next| next.offset);
        if left.is_some() {
            self.rest.clear();
        }
        self.set_paused(topic, partition, true, left);
    }

    /// Goes on with a partition that was paused.
    pub fn resume(&mut self, topic: &str, partition: PartitionIndex) {
        self.set_paused(topic, partition, false, None);
    }

    /// The partitions that are paused, whether or not this member has them now.
    pub fn paused(&self) -> Vec<Partition> {
        let state = self.client.shared().lock();
        state
            .members
            .get(&self.consumer.key())
            .into_iter()
            .flat_map(|it| it.member.paused())
            .cloned()
            .collect()
    }

    /// The partitions that this member has now.
    pub fn assignment(&self) -> Vec<Partition> {
        let state = self.client.shared().lock();
        state.members.get(&self.consumer.key()).map(|it| it.member.partitions()).unwrap_or_default()
    }

    /// Partitions that the group has given this member, and that it does not read yet, such as those without a leader, and those
    /// that another member has yet to give back.
    pub fn pending_assignment(&self) -> Vec<Partition> {
        let state = self.client.shared().lock();
        state.members.get(&self.consumer.key()).map(|it| it.member.pending()).unwrap_or_default()
    }

    /// Where this member stands in a partition; `None` when it does not have it.
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Position> {
        let position = self.consumer.position(topic, partition)?;
        let next = self.rest.front().filter(|next| (&*next.topic, next.partition) == (topic, partition));
        Some(Position { offset: next.map_or(position.offset, |next| next.offset), ..position })
    }

    /// What a transaction commits for all that was given out so far.
    pub(super) async fn offsets_for_transaction(&self) -> Result<CommitOffsetsRequest, ClientError> {
        let shared = self.client.shared();
        // Only its first transaction can meet a rebalance in which it reads on.
        let offsets = shared.wait_for(|state| {
            let Some(Attendance { member, .. }) = state.members.get_mut(&self.consumer.key()) else {
                return Some(Err(ClientError::Closed));
            };
            member.use_transactions();
            (!member.is_keeping() || member.is_over()).then(|| member.offsets_for_transaction())
        });
        let timed_out =
            |_| ClientError::TimedOut { waited_for: "the end of the group's rebalance".to_owned() };
        tokio::time::timeout(shared.request_timeout, offsets).await.map_err(timed_out)?
    }

    /// What was `left` of a batch from that offset on is fetched again.
    fn set_paused(&self, topic: &str, index: PartitionIndex, is_paused: bool, left: Option<Offset>) {
        let key = self.consumer.key();
        self.client.shared().command(|State { core, members, .. }, _| {
            let member = &mut members.get_mut(&key)?.member;
            member.set_paused((Arc::from(topic), index), is_paused);
            let partition = core.partition(topic, index).filter(|&it| core.position(key, it).is_some())?;
            core.set_paused(key, partition, is_paused);
            let left = left.filter(|_| member.holds_what_is_left())?;
            let known = core.topic(topic).ok()??;
            core.assign(key, &known, index, left).ok()
        });
    }

    /// The program asks for more. What is left of a batch that it has begun is still its own, unless the group has gone on.
    fn come_back(&mut self) {
        let shared = self.client.shared();
        let mut state = shared.lock();
        let Some(attendance) = state.members.get_mut(&self.consumer.key()) else { return };
        attendance.has_lost = false;
        if attendance.member.come_back() {
            attendance.bell.notify_one();
        }
        if !attendance.member.holds_what_is_left() {
            // Whoever has the partition now reads it again.
            self.rest.clear();
        } else if !self.rest.is_empty() {
            attendance.member.work_on(shared.now());
        }
    }

    /// A record was given out, with all before it of its batch.
    fn give(&self, record: &Record) {
        let shared = self.client.shared();
        let State { core, members, .. } = &mut *shared.lock();
        let Some(attendance) = members.get_mut(&self.consumer.key()) else { return };
        let next = behind(core, self.consumer.key(), record, self.rest.is_empty());
        attendance.member.give(shared.now(), &(Arc::clone(&record.topic), record.partition), next);
    }

    /// What there is to be given out.
    fn look(&self, state: &mut State) -> Option<Result<Fetched, ClientError>> {
        let (key, shared) = (self.consumer.key(), self.client.shared());
        let (core, attendance) = match attendance_of(state, key) {
            Ok(found) => found,
            Err(error) => return Some(Err(error)),
        };
        let fetched = attendance.poll_fetched(shared, core, key, Member::skip)?;
        if let Fetched::Records { records, .. } = &fetched
            && let Some(last) = records.last()
        {
            let next = behind(core, key, last, true);
            attendance.member.give(shared.now(), &(Arc::clone(&last.topic), last.partition), next);
            // What was lost while the program waited is behind it; these can be committed.
            attendance.has_lost = false;
        }
        Some(Ok(fetched))
    }

    fn change(&self, change: impl FnOnce(&mut Member)) {
        if let Some(attendance) = self.client.shared().lock().members.get_mut(&self.consumer.key()) {
            change(&mut attendance.member);
            attendance.bell.notify_one();
        }
    }
}

/// A member that may give out records.
fn attendance_of(
    state: &mut State,
    key: ConsumerKey,
) -> Result<(&mut ClientCore, &mut Attendance), ClientError> {
    let State { core, phase, members, .. } = state;
    let attendance =
        members.get_mut(&key).filter(|_| !matches!(phase, Phase::Closed)).ok_or(ClientError::Closed)?;
    match attendance.member.failure() {
        Some(failure) => Err(failure.clone()),
        None => Ok((core, attendance)),
    }
}

/// The offset behind a record, or behind its batch where it `is_last` of that.
fn behind(core: &ClientCore, key: ConsumerKey, record: &Record, is_last: bool) -> Offset {
    let behind_batch = || core.position(key, core.partition(&record.topic, record.partition)?);
    is_last.then(behind_batch).flatten().map_or(record.offset.plus(1), |position| position.offset)
}

impl Attendance {
    /// The next batch, or a partition that is read no further. The member hears of offsets without records by `skip`.
    fn poll_fetched(
        &mut self,
        shared: &Shared,
        core: &mut ClientCore,
        key: ConsumerKey,
        skip: fn(&mut Member, &Partition, core::ops::Range<Offset>),
    ) -> Option<Fetched> {
        let Self { member, bell, .. } = self;
        while member.is_reading() {
            let fetched = core.poll_fetched(key);
            while let Some((partition, offsets)) = core.poll_skipped(key) {
                skip(member, &partition, offsets);
            }
            if core.take_room(key) {
                shared.work.notify_one();
            }
            let Some(Fetched::Failed { topic, partition, error }) = &fetched else { return fetched };
            let partition = (Arc::clone(topic), *partition);
            bell.notify_one();
            match error.code() {
                ErrorCode::OffsetOutOfRange => {
                    // Its records are gone, or were lost: its place is looked for again.
                    member.go_astray(partition);
                    continue;
                }
                ErrorCode::UnknownTopicOrPartition => member.miss_topic(shared.now(), &partition),
                _ => member.note_failure(),
            }
            return fetched;
        }
        None
    }
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        let (key, mut state) = (self.consumer.key(), self.client.shared().lock());
        let Some(attendance) = state.members.get_mut(&key) else { return };
        attendance.is_abandoned = true;
        attendance.member.leave();
        attendance.bell.notify_one();
        if attendance.member.is_over() {
            state.members.remove(&key);
        }
    }
}

impl fmt::Debug for GroupConsumer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("GroupConsumer").field("assignment", &self.assignment()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
