//! Blocking methods for offset ranges and consumer lag.

use std::ops::Range;

use ringmain_wire::ids::Offset;

use super::{Client, Consumer, GroupConsumer};
use crate::{ClientError, PartitionLag, Start};

impl Client {
    /// See [`driver::Client::group_lag`](crate::Client::group_lag).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn group_lag(&self, group: &str) -> Result<Vec<PartitionLag>, ClientError> {
        self.io_thread.wait(self.client.group_lag(group))
    }
}

impl Consumer {
    /// See [`driver::Consumer::assign_range`](crate::Consumer::assign_range).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn assign_range(&self, topic: &str, range: Range<Start>) -> Result<Vec<Range<Offset>>, ClientError> {
        self.io_thread.wait(self.consumer.assign_range(topic, range))
    }

    /// See [`driver::Consumer::lag`](crate::Consumer::lag).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn lag(&self) -> Result<Vec<PartitionLag>, ClientError> {
        self.io_thread.wait(self.consumer.lag())
    }
}

impl GroupConsumer {
    /// See [`driver::GroupConsumer::lag`](crate::GroupConsumer::lag).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn lag(&self) -> Result<Vec<PartitionLag>, ClientError> {
        self.io_thread.wait(self.member.lag())
    }
}
