//! Members of consumer groups that wait instead of awaiting.

use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionIndex};

use super::{Carrier, Client};
use crate::core::{Fetched, Position, Record};
use crate::driver::{self, GroupConfig, Start};
use crate::error::ClientError;

/// A member of a consumer group; see [`driver::GroupConsumer`].
#[derive(Debug)]
pub struct GroupConsumer {
    // Before the carrier: its end is told to a runtime that still runs.
    pub(super) member: driver::GroupConsumer,
    pub(super) carrier: Arc<Carrier>,
}

impl Client {
    /// See [`driver::Client::subscribe`].
    ///
    /// # Errors
    /// The same.
    pub fn subscribe(
        &self,
        group: &str,
        topics: &[&str],
        config: GroupConfig,
    ) -> Result<GroupConsumer, ClientError> {
        let member = self.carrier.wait(self.client.subscribe(group, topics, config))?;
        Ok(GroupConsumer { member, carrier: Arc::clone(&self.carrier) })
    }
}

impl GroupConsumer {
    /// See [`driver::GroupConsumer::next`].
    ///
    /// # Errors
    /// The same.
    #[expect(clippy::should_implement_trait, reason = "it ends with an error, never with None")]
    pub fn next(&mut self) -> Result<Fetched, ClientError> {
        self.carrier.wait(self.member.next())
    }

    /// See [`driver::GroupConsumer::next_record`].
    ///
    /// # Errors
    /// The same.
    pub fn next_record(&mut self) -> Result<Record, ClientError> {
        self.carrier.wait(self.member.next_record())
    }

    /// See [`driver::GroupConsumer::commit`].
    ///
    /// # Errors
    /// The same.
    pub fn commit(&self) -> Result<(), ClientError> {
        self.carrier.wait(self.member.commit())
    }

    /// See [`driver::GroupConsumer::commit_upto`].
    ///
    /// # Errors
    /// The same.
    pub fn commit_upto(
        &self,
        topic: &str,
        partition: PartitionIndex,
        next: Offset,
    ) -> Result<(), ClientError> {
        self.carrier.wait(self.member.commit_upto(topic, partition, next))
    }

    /// See [`driver::GroupConsumer::seek`].
    ///
    /// # Errors
    /// The same.
    pub fn seek(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        self.carrier.wait(self.member.seek(topic, partition, start))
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
    /// The same.
    pub fn leave(self) -> Result<(), ClientError> {
        let Self { member, carrier } = self;
        carrier.wait(member.leave())
    }

    /// See [`driver::GroupConsumer::abandon`].
    ///
    /// # Errors
    /// The same.
    pub fn abandon(self) -> Result<(), ClientError> {
        let Self { member, carrier } = self;
        carrier.wait(member.abandon())
    }
}
