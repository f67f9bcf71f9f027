//! Native message bodies for transactions, which follow the rules of Kafka's newer protocol (KIP-890). Any node accepts these requests.
//!
//! Errors are reported in the body as a [`TransactionErrorCode`]. An error in the frame header means that the request itself was invalid.

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::groups::CommitOffsetsRequest;
use super::messages::bodies;
use crate::ids::{Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId};

/// The id under which a producer writes, with the epoch of one transaction or incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub struct Incarnation {
    /// The id.
    pub producer: ProducerId,
    /// The epoch.
    pub epoch: ProducerEpoch,
}

/// Identifies the transaction that an operator means, so that an abort which is repeated or delayed cannot hit a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AbortTarget {
    /// Its producer.
    pub holder: Incarnation,
    /// When it began. In Kafka's older protocol all transactions of a producer share one epoch.
    pub started: TimestampMs,
}

impl AbortTarget {
    /// Returns the open transaction of a transactional ID, unless its outcome is already decided.
    pub fn of(description: &TransactionDescription) -> Option<Self> {
        (description.state == "Ongoing")
            .then_some(Self { holder: description.holder, started: description.started })
    }

    /// The payload of an [`AbortTransactionRequest`]: producer id, epoch and start time, little-endian.
    pub fn encode(self) -> Vec<u8> {
        let Incarnation { producer, epoch } = self.holder;
        [&producer.get().to_le_bytes()[..], &epoch.get().to_le_bytes(), &self.started.get().to_le_bytes()]
            .concat()
    }

    /// The inverse of [`encode`](Self::encode); `None` for a payload of another length.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let (producer, rest) = payload.split_first_chunk()?;
        let (epoch, started) = rest.split_first_chunk()?;
        let holder = Incarnation {
            producer: ProducerId(i64::from_le_bytes(*producer)),
            epoch: ProducerEpoch(i16::from_le_bytes(*epoch)),
        };
        Some(Self { holder, started: TimestampMs(i64::from_le_bytes(started.try_into().ok()?)) })
    }
}

bodies! {
    /// Takes over a transactional ID and aborts any transaction that its previous holder left open: [`TransactionResponse`].
    pub struct InitTransactionsRequest {
        /// The transactional id.
        pub id: String,
        /// A transaction that is open for longer is aborted.
        pub timeout_ms: u32,
    }
    /// Appends the batch in the payload to the open transaction; the first batch begins one: [`TransactionResponse`].
    pub struct ProduceInTransactionRequest {
        /// The transactional id.
        pub id: String,
        /// The target partition.
        pub partition: PartitionId,
    }
    /// Commits offsets of a group if the open transaction is committed: [`GroupResults`](super::groups::GroupResults), whose error may
    /// also be a [`TransactionErrorCode`].
    pub struct CommitInTransactionRequest {
        /// The transactional id.
        pub id: String,
        /// The producer that holds the ID.
        pub holder: Incarnation,
        /// The offsets.
        pub commit: CommitOffsetsRequest,
    }
    /// Commits or aborts the open transaction: [`TransactionResponse`]. Sequence numbers restart at 0 afterwards.
    pub struct EndTransactionRequest {
        /// The transactional id.
        pub id: String,
        /// The producer that holds the ID.
        pub holder: Incarnation,
        /// Whether to commit rather than abort.
        pub commits: bool,
    }
    /// Aborts another producer's open transaction and fences that producer: [`TransactionResponse`]. With an [`AbortTarget`] as the frame's
    /// payload it aborts only that transaction, and is safe to repeat.
    pub struct AbortTransactionRequest {
        /// The transactional id.
        pub id: String,
    }
    /// The response to a transaction request.
    pub struct TransactionResponse {
        /// [`TransactionErrorCode`] number; 0 on success.
        pub error: u16,
        /// Human-readable details of the error.
        pub message: Option<String>,
        /// After an init or end request: the producer ID and epoch for the next transaction.
        pub holder: Incarnation,
        /// After a produce request: the offset of the batch's first record.
        pub base_offset: Offset,
    }

    /// Lists transactional IDs: [`ListTransactionsResponse`].
    pub struct ListTransactionsRequest {
        /// Lists only this ID, which must exist.
        pub id: Option<String>,
        /// Lists only IDs whose transactions have not ended in all partitions.
        pub only_open: bool,
    }
    /// Response to [`ListTransactionsRequest`].
    pub struct ListTransactionsResponse {
        /// [`TransactionErrorCode`] number; 0 on success.
        pub error: u16,
        /// The transactions, ordered by ID.
        pub transactions: Vec<TransactionDescription>,
    }
    /// A transactional id, and its last transaction.
    pub struct TransactionDescription {
        /// The id.
        pub id: String,
        /// As Kafka names it: `Empty`, `Ongoing`, `PrepareCommit`, `PrepareAbort`, `CompleteCommit` or `CompleteAbort`.
        pub state: String,
        /// The producer that holds the ID.
        pub holder: Incarnation,
        /// A transaction that is open for longer is aborted.
        pub timeout_ms: u32,
        /// When the last transaction began; -1 if there was none.
        pub started: TimestampMs,
        /// How long the transaction has blocked readers, if it still does.
        pub open_ms: Option<u64>,
        /// The partitions in which the transaction has not yet ended.
        pub topics: Vec<TransactionTopic>,
    }
    /// Partitions of one topic that belong to a transaction.
    pub struct TransactionTopic {
        /// Its name.
        pub name: String,
        /// Its id.
        pub id: TopicId,
        /// The partition indexes.
        pub partitions: Vec<PartitionIndex>,
    }
}

/// Defines the codes with their numbers and messages.
macro_rules! codes {
    ($($name:ident = $number:literal, $message:literal;)+) => {
        /// An error of a transaction request. The numbers are Kafka's, and none has a different meaning as a group error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum TransactionErrorCode {
            $(#[doc = concat!("Message: ", $message, ".")] $name,)+
        }

        impl TransactionErrorCode {
            /// Returns the wire encoding.
            pub const fn number(self) -> u16 {
                match self { $(Self::$name => $number,)+ }
            }

            /// Returns the code for a wire number, or `None` for 0 or a code of a newer version.
            pub const fn from_number(number: u16) -> Option<Self> {
                match number { $($number => Some(Self::$name),)+ _ => None }
            }
        }

        impl fmt::Display for TransactionErrorCode {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(match self { $(Self::$name => $message,)+ })
            }
        }
    };
}

codes! {
    UnknownPartition = 3, "there is no such topic or partition";
    Loading = 14, "the coordinator of the transaction is still reading its log; try again";
    Unavailable = 15, "nothing can be stored for the transaction at the moment; try again";
    NotLeader = 16, "another node is now responsible for this request; try again";
    InvalidRequest = 42, "the request is not valid";
    InvalidState = 48, "the transaction is not in a valid state for this request";
    UnknownProducer = 49, "the transactional id has expired, or belongs to another producer";
    InvalidTimeout = 50, "the timeout of the transaction is zero, or above the broker's transaction.timeout_max";
    Busy = 51, "the previous transaction has not ended in all its partitions; try again";
    OutdatedCoordinator = 52, "the coordinator has been fenced by a newer one";
    BatchRefused = 87, "the partition rejected the batch";
    Fenced = 90, "the transaction was aborted: its time-out is over, or another producer has taken its transactional id";
    UnknownId = 105, "there is no such transactional id";
    NotEnrolled = 120, "the partition does not belong to the open transaction";
}

impl TransactionErrorCode {
    /// Whether the same request may succeed later.
    pub const fn may_pass(self) -> bool {
        matches!(self, Self::Loading | Self::Unavailable | Self::NotLeader | Self::Busy)
    }
}

impl core::error::Error for TransactionErrorCode {}
