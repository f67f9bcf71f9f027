//! Requests that query and change partition placement.

use ringmain_wire::native::drain::{DrainRequest, DrainResponse};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::layout::{
    DecommissionRequest, HostsResponse, LayoutRequest, LayoutResponse, ReassignRequest, RecoverRequest,
    RecoverResponse,
};
use ringmain_wire::native::status::{ClusterStatusRequest, ClusterStatusResponse};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

/// Every method is idempotent and waits for at most the client's request timeout.
impl Client {
    /// Returns the cluster's members and the moves in progress. With `with_topics`, also returns the placement of all other partitions.
    ///
    /// # Errors
    /// As above.
    pub async fn layout(&self, with_topics: bool) -> Result<LayoutResponse, ClientError> {
        self.send_admin(Call::query(Api::Layout, LayoutRequest { with_topics })).await
    }

    /// Returns what every node stores and leads, with the sizes of all partitions or only of those that are moving.
    ///
    /// # Errors
    /// Returns an error if the broker rejects the request or does not respond in time.
    #[doc(hidden)]
    pub async fn cluster_status(&self, all_sizes: bool) -> Result<ClusterStatusResponse, ClientError> {
        self.send_admin(Call::query(Api::ClusterStatus, ClusterStatusRequest { all_sizes })).await
    }

    /// Returns the hosts of the nodes, as failure domains.
    ///
    /// # Errors
    /// Returns an error if the broker rejects the request or does not respond in time.
    #[doc(hidden)]
    pub async fn hosts(&self) -> Result<HostsResponse, ClientError> {
        self.send_admin(Call::query(Api::Hosts, ())).await
    }

    /// Starts or cancels partition moves. [`layout`](Self::layout) shows when they have finished.
    ///
    /// # Errors
    /// As above.
    pub async fn reassign(&self, request: ReassignRequest) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::Reassign, request)).await
    }

    /// Starts moving all replicas off a node, which then leaves the cluster.
    ///
    /// # Errors
    /// As above.
    pub async fn decommission(&self, request: DecommissionRequest) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::Decommission, request)).await
    }

    /// Starts, ends or inspects the drain of a node. Only the responding node acts, so `ringmain cluster drain` has a client for each.
    ///
    /// # Errors
    /// As above.
    #[doc(hidden)]
    pub async fn drain(&self, request: DrainRequest) -> Result<DrainResponse, ClientError> {
        let new = if request.is_drained.is_some() { Call::change } else { Call::query };
        self.send_admin(new(Api::Drain, request)).await
    }

    /// Lists the partitions without a leader. If `cluster_id` is given, they continue with the remaining replicas, and data that only the
    /// lost disks had is gone.
    ///
    /// # Errors
    /// As above.
    pub async fn recover(&self, cluster_id: Option<[u8; 16]>) -> Result<RecoverResponse, ClientError> {
        self.send_admin(Call::change(Api::Recover, RecoverRequest { cluster_id })).await
    }
}
