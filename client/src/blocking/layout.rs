//! Blocking methods that query and change partition placement.

use ringmain_wire::native::hot::{HotRequest, HotResponse};
use ringmain_wire::native::layout::{DecommissionRequest, LayoutResponse, ReassignRequest, RecoverResponse};

use super::Client;
use crate::ClientError;

impl Client {
    /// See [`driver::Client::layout`](crate::Client::layout).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn layout(&self, with_topics: bool) -> Result<LayoutResponse, ClientError> {
        self.io_thread.wait(self.client.layout(with_topics))
    }

    /// See [`driver::Client::hot_partitions`](crate::Client::hot_partitions).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn hot_partitions(&self, request: HotRequest) -> Result<HotResponse, ClientError> {
        self.io_thread.wait(self.client.hot_partitions(request))
    }

    /// See [`driver::Client::reassign`](crate::Client::reassign).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn reassign(&self, request: ReassignRequest) -> Result<(), ClientError> {
        self.io_thread.wait(self.client.reassign(request))
    }

    /// See [`driver::Client::decommission`](crate::Client::decommission).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn decommission(&self, request: DecommissionRequest) -> Result<(), ClientError> {
        self.io_thread.wait(self.client.decommission(request))
    }

    /// See [`driver::Client::recover`](crate::Client::recover).
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn recover(&self, cluster_id: Option<[u8; 16]>) -> Result<RecoverResponse, ClientError> {
        self.io_thread.wait(self.client.recover(cluster_id))
    }
}
