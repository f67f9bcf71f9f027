//! What coordinators of transactions and leaders of partitions are asked, by shards of the same node or of another one.

use rkyv::{Archive, Deserialize, Serialize};

use crate::batch::{CoordinatorPosition, Marker};
use crate::ids::{Offset, PartitionId};
use crate::native::groups::CommitOffsetsRequest;
use crate::native::transactions::{
    AbortTarget, Incarnation, TransactionDescription, TransactionErrorCode, TransactionTopic,
};

/// Something for whoever leads a partition. A batch may follow.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AskTransaction {
    /// Numbers it among the sender's.
    pub request: u64,
    /// The partition.
    pub partition: PartitionId,
    /// What is asked.
    pub question: TransactionQuestion,
}

/// Answers [`AskTransaction`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TransactionAnswered {
    /// The request.
    pub request: u64,
    /// The answer.
    pub answer: TransactionAnswer,
}

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TransactionQuestion {
    /// Of a coordinator, about one transactional id.
    About(String, TransactionWish),
    /// Of a coordinator: its ids.
    List {
        /// Only those whose transactions have not ended everywhere.
        only_open: bool,
    },
    /// Of a leader: end a transaction in the partition.
    Mark(Marker),
    /// Of a leader: append the batch that follows to the transaction of this id.
    Append(String),
}

/// What is wanted of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TransactionWish {
    /// A producer takes it over.
    Init {
        /// A transaction that is open for longer is aborted.
        timeout_ms: u32,
        /// Who the producer has been, if it goes on.
        held: Option<Incarnation>,
    },
    /// Partitions belong to the open transaction, which begins with the first.
    Enrol {
        /// Who says so.
        holder: Incarnation,
        /// Which ones.
        topics: Vec<TransactionTopic>,
        /// It is only asked whether they do.
        only_checks: bool,
    },
    /// The open transaction ends.
    End {
        /// Who says so.
        holder: Incarnation,
        /// Whether its records count.
        commits: bool,
        /// The next one has another epoch (KIP-890).
        raises_epoch: bool,
    },
    /// An operator aborts whichever transaction is open.
    Abort,
    /// Somebody wants to know of it.
    Describe,
    /// An operator aborts this transaction and no other. Sent from [`SAFEGUARDS_VERSION`](super::SAFEGUARDS_VERSION) on.
    AbortOnly(AbortTarget),
}

// Older nodes read the variants that they know only while the archived size stays the same.
const _: () = assert!(size_of::<ArchivedTransactionWish>() == 20);

/// What is answered.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TransactionAnswer {
    /// It is done, and that is who holds the id from now on.
    Holder(Incarnation),
    /// The partitions belong to the open transaction, as the log says there.
    Enrolled(CoordinatorPosition),
    /// The ids.
    Described(Vec<TransactionDescription>),
    /// The marker is committed.
    Marked,
    /// The batch is, at this offset.
    Appended(Offset),
    /// Why not, and more of that for people.
    Refused(TransactionErrorCode, Option<String>),
}

impl From<TransactionErrorCode> for TransactionAnswer {
    fn from(code: TransactionErrorCode) -> Self {
        Self::Refused(code, None)
    }
}

/// What follows [`AskGroup`](super::AskGroup) in place of a client's request to commit offsets with a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct EnrolledCommit {
    /// Whose transaction.
    pub holder: Incarnation,
    /// Where its coordinator has said that the group's partition belongs to it.
    pub enrolled: CoordinatorPosition,
    /// The offsets.
    pub commit: CommitOffsetsRequest,
}
