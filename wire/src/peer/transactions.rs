//! Requests to transaction coordinators and partition leaders from shards of the same or another node.

use rkyv::{Archive, Deserialize, Serialize};

use crate::batch::{CoordinatorPosition, Marker};
use crate::ids::{Offset, PartitionId};
use crate::native::groups::CommitOffsetsRequest;
use crate::native::transactions::{
    AbortTarget, Incarnation, TransactionDescription, TransactionErrorCode, TransactionTopic,
};

/// A transaction request for the leader of a partition. A batch may follow as the payload.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PeerTransactionRequest {
    /// The sender's request ID.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// The requested operation.
    pub operation: TransactionOperation,
}

/// Response to [`PeerTransactionRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PeerTransactionResponse {
    /// The ID of the request.
    pub request: u64,
    /// The result.
    pub response: TransactionReply,
}

/// The operation of a transaction request.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TransactionOperation {
    /// To a coordinator: an action on one transactional ID.
    About(String, TransactionalIdAction),
    /// To a coordinator: list its transactional IDs.
    List {
        /// Lists only IDs whose transactions have not ended in all partitions.
        only_open: bool,
    },
    /// To a leader: write the marker that ends a transaction in the partition.
    Mark(Marker),
    /// To a leader: append the batch in the payload to the transaction of this ID.
    Append(String),
}

/// An action on a transactional ID.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TransactionalIdAction {
    /// A producer takes over the ID.
    Init {
        /// A transaction that is open for longer is aborted.
        timeout_ms: u32,
        /// The producer's previous ID and epoch, if it is continuing.
        held: Option<Incarnation>,
    },
    /// Adds partitions to the open transaction; the first one begins a transaction.
    Enrol {
        /// The requesting producer.
        holder: Incarnation,
        /// The partitions to add.
        topics: Vec<TransactionTopic>,
        /// Whether to only verify that the partitions belong to the transaction.
        only_checks: bool,
    },
    /// Ends the open transaction.
    End {
        /// The requesting producer.
        holder: Incarnation,
        /// Whether to commit rather than abort.
        commits: bool,
        /// Whether to bump the epoch for the next transaction (KIP-890).
        raises_epoch: bool,
    },
    /// An operator aborts whichever transaction is open.
    Abort,
    /// Describes the transactional ID.
    Describe,
    /// An operator aborts this transaction and no other.
    AbortOnly(AbortTarget),
}

// Nodes of the previous release read the variants that they know only while the archived size stays the same.
const _: () = assert!(size_of::<ArchivedTransactionalIdAction>() == 20);

/// The result of a transaction request.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TransactionReply {
    /// Success, with the producer ID and epoch that hold the transactional ID from now on.
    Holder(Incarnation),
    /// The partitions belong to the open transaction, as recorded at this position of the coordinator's log.
    Enrolled(CoordinatorPosition),
    /// The descriptions of the transactional IDs.
    Described(Vec<TransactionDescription>),
    /// The marker is committed.
    Marked,
    /// The batch is committed at this offset.
    Appended(Offset),
    /// The request was rejected, with optional human-readable details.
    Refused(TransactionErrorCode, Option<String>),
}

impl From<TransactionErrorCode> for TransactionReply {
    fn from(code: TransactionErrorCode) -> Self {
        Self::Refused(code, None)
    }
}

/// The payload of [`PeerGroupRequest`](super::PeerGroupRequest) that replaces a client's request to commit offsets in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct EnrolledCommit {
    /// The transaction's producer.
    pub holder: Incarnation,
    /// The position at which the coordinator recorded that the group's partition belongs to the transaction.
    pub enrolled: CoordinatorPosition,
    /// The offsets.
    pub commit: CommitOffsetsRequest,
}
