//! Where partitions are, and what changes that.

use ringmain_wire::native::layout::{
    DecommissionRequest, LayoutRequest, LayoutResponse, ReassignRequest, RecoverRequest, RecoverResponse,
};

use super::Client;
use crate::core::Inquiry;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout, and asking twice does the same as asking once. A broker of a release in which
/// nothing moves refuses them with [`ErrorCode::UnsupportedVersion`](crate::ErrorCode::UnsupportedVersion).
impl Client {
    /// The members of the cluster and the partitions that are moving; `with_topics` also where all others are.
    ///
    /// # Errors
    /// As above.
    pub async fn layout(&self, with_topics: bool) -> Result<LayoutResponse, ClientError> {
        self.inquire(Inquiry::Layout(LayoutRequest { with_topics })).await
    }

    /// Begins to move partitions, or takes moves back. [`layout`](Self::layout) tells when they are over.
    ///
    /// # Errors
    /// As above.
    pub async fn reassign(&self, request: ReassignRequest) -> Result<(), ClientError> {
        self.inquire(Inquiry::Reassign(request)).await
    }

    /// Begins to move everything away from a node, which is then no member any more.
    ///
    /// # Errors
    /// As above.
    pub async fn decommission(&self, request: DecommissionRequest) -> Result<(), ClientError> {
        self.inquire(Inquiry::Decommission(request)).await
    }

    /// What has no leader. With the id of the cluster, that goes on with the copies that are left, and what only lost disks had is gone.
    ///
    /// # Errors
    /// As above.
    pub async fn recover(&self, cluster_id: Option<[u8; 16]>) -> Result<RecoverResponse, ClientError> {
        self.inquire(Inquiry::Recover(RecoverRequest { cluster_id })).await
    }
}
