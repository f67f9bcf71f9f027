//! Fetches that name only what has changed since the connection's last one.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::{FetchRequest, FetchedPart};
use crate::ids::PartitionId;

/// Reads batches of the partitions in the connection's session: [`IncrementalFetchResponse`] and a payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct IncrementalFetchRequest {
    /// Whether to begin a new, empty session first.
    pub is_first: bool,
    /// The limits, and the partitions to add or to read differently.
    pub fetch: FetchRequest,
    /// The partitions to remove.
    pub removed: Vec<PartitionId>,
}

/// The response to an [`IncrementalFetchRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct IncrementalFetchResponse {
    /// Whether the session continues. Otherwise the next request must be a first one.
    pub has_session: bool,
    /// The partitions that are new to the session, or have batches, an error or other offsets than last time, in the order of the payload.
    pub parts: Vec<(PartitionId, FetchedPart)>,
}
