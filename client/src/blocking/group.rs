//! Blocking members of consumer groups.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::{Offset, PartitionIndex};

use super::{Client, IoThread, Producer};
use crate::core::group::LeaveError;
use crate::core::{Fetched, Position, Record};
use crate::driver::{self, Chunk, Delivered, GroupConfig, Start};
use crate::error::ClientError;

/// A member of a consumer group; see [`driver::GroupConsumer`].
#[derive(Debug)]
pub struct GroupConsumer {
    // Declared before `io_thread`, so that it is dropped while the runtime is still running.
    pub(super) member: driver::GroupConsumer,
    pub(super) io_thread: Arc<IoThread>,
}

/// Commits for a member from any thread; see [`driver::Committer`].
#[derive(Clone, Debug)]
pub struct Committer {
    committer: driver::Committer,
    io_thread: Arc<IoThread>,
}

/// Sends records that cannot be processed to a dead-letter topic; see [`driver::DeadLetters`].
#[derive(Clone, Debug)]
pub struct DeadLetters {
    dead_letters: driver::DeadLetters,
    io_thread: Arc<IoThread>,
}

impl Client {
    /// See [`driver::Client::subscribe`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn subscribe(
        &self,
        group: &str,
        topics: &[&str],
        config: GroupConfig,
    ) -> Result<GroupConsumer, ClientError> {
        let member = self.io_thread.wait(self.client.subscribe(group, topics, config))?;
        Ok(GroupConsumer { member, io_thread: Arc::clone(&self.io_thread) })
    }
}

impl GroupConsumer {
    /// See [`driver::GroupConsumer::next`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    #[expect(clippy::should_implement_trait, reason = "it ends with an error, never with None")]
    pub fn next(&mut self) -> Result<Fetched, ClientError> {
        self.io_thread.wait(self.member.next())
    }

    /// See [`driver::GroupConsumer::next_record`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn next_record(&mut self) -> Result<Record, ClientError> {
        self.io_thread.wait(self.member.next_record())
    }

    /// See [`driver::GroupConsumer::next_chunk`]. Its jobs may be processed on any thread.
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn next_chunk(&mut self, max: usize, wait: Duration) -> Result<Chunk, ClientError> {
        self.io_thread.wait(self.member.next_chunk(max, wait))
    }

    /// See [`driver::GroupConsumer::committer`].
    pub fn committer(&self) -> Committer {
        Committer { committer: self.member.committer(), io_thread: Arc::clone(&self.io_thread) }
    }

    /// See [`driver::GroupConsumer::pause`].
    pub fn pause(&mut self, topic: &str, partition: PartitionIndex) {
        self.member.pause(topic, partition);
    }

    /// See [`driver::GroupConsumer::resume`].
    pub fn resume(&mut self, topic: &str, partition: PartitionIndex) {
        self.member.resume(topic, partition);
    }

    /// See [`driver::GroupConsumer::paused`].
    pub fn paused(&self) -> Vec<(Arc<str>, PartitionIndex)> {
        self.member.paused()
    }

    /// See [`driver::GroupConsumer::commit`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit(&self) -> Result<(), ClientError> {
        self.io_thread.wait(self.member.commit())
    }

    /// See [`driver::GroupConsumer::commit_upto`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit_upto(
        &self,
        topic: &str,
        partition: PartitionIndex,
        next: Offset,
    ) -> Result<(), ClientError> {
        self.io_thread.wait(self.member.commit_upto(topic, partition, next))
    }

    /// See [`driver::GroupConsumer::seek`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn seek(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.io_thread.wait(self.member.seek(topic, partition, start))
    }

    /// See [`driver::GroupConsumer::assignment`].
    pub fn assignment(&self) -> Vec<(Arc<str>, PartitionIndex)> {
        self.member.assignment()
    }

    /// See [`driver::GroupConsumer::pending_assignment`].
    pub fn pending_assignment(&self) -> Vec<(Arc<str>, PartitionIndex)> {
        self.member.pending_assignment()
    }

    /// See [`driver::GroupConsumer::position`].
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Position> {
        self.member.position(topic, partition)
    }

    /// See [`driver::GroupConsumer::leave`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn leave(self) -> Result<(), ClientError> {
        let Self { member, io_thread } = self;
        io_thread.wait(member.leave())
    }

    /// See [`driver::GroupConsumer::leave_within`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn leave_within(self, within: Duration) -> Result<(), LeaveError> {
        let Self { member, io_thread } = self;
        io_thread.wait(member.leave_within(within))
    }

    /// See [`driver::GroupConsumer::abandon`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn abandon(self) -> Result<(), ClientError> {
        let Self { member, io_thread } = self;
        io_thread.wait(member.abandon())
    }
}

impl Committer {
    /// See [`driver::Committer::commit`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit(&self) -> Result<(), ClientError> {
        self.io_thread.wait(self.committer.commit())
    }

    /// See [`driver::Committer::commit_upto`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit_upto(&self, offsets: &[(&str, PartitionIndex, Offset)]) -> Result<(), ClientError> {
        self.io_thread.wait(self.committer.commit_upto(offsets))
    }
}

impl DeadLetters {
    /// See [`driver::DeadLetters::new`].
    pub fn new(producer: Producer, topic: &str, group: &str) -> Self {
        Self {
            dead_letters: driver::DeadLetters::new(producer.producer, topic, group),
            io_thread: producer.io_thread,
        }
    }

    /// See [`driver::DeadLetters::send`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn send(&self, record: &Record, reason: impl Display) -> Result<Delivered, ClientError> {
        self.io_thread.wait(self.dead_letters.send(record, reason))
    }
}
