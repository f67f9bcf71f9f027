//! Bodies about transactions: the same that Kafka's clients have, by the rules of their newer protocol (KIP-890). Any node may be asked.
//!
//! What went wrong stands in the bodies, as [`TransactionErrorCode`]. A frame's error says that the request itself was none.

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
    /// The open transaction of a transactional id, unless its outcome is decided already.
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
    /// Takes a transactional id over, and aborts what its last holder has left open: [`TransactionResponse`].
    pub struct InitTransactionsRequest {
        /// The transactional id.
        pub id: String,
        /// A transaction that is open for longer is aborted.
        pub timeout_ms: u32,
    }
    /// Appends the batch that follows to the open transaction, which begins with the first: [`TransactionResponse`].
    pub struct ProduceInTransactionRequest {
        /// The transactional id.
        pub id: String,
        /// Where it goes.
        pub partition: PartitionId,
    }
    /// Commits offsets of a group if the open transaction is committed: [`GroupResults`](super::groups::GroupResults), whose error may
    /// also be a [`TransactionErrorCode`].
    pub struct CommitInTransactionRequest {
        /// The transactional id.
        pub id: String,
        /// Who holds it.
        pub holder: Incarnation,
        /// The offsets.
        pub commit: CommitOffsetsRequest,
    }
    /// Commits or aborts the open transaction: [`TransactionResponse`]. Sequences begin at 0 afterwards.
    pub struct EndTransactionRequest {
        /// The transactional id.
        pub id: String,
        /// Who holds it.
        pub holder: Incarnation,
        /// Whether its records count.
        pub commits: bool,
    }
    /// Aborts the open transaction of somebody else, and fences its producer: [`TransactionResponse`]. With an [`AbortTarget`] as the
    /// frame's payload it aborts only that transaction, and is safe to repeat. Older brokers refuse the payload as malformed.
    pub struct AbortTransactionRequest {
        /// The transactional id.
        pub id: String,
    }
    /// What became of one of these.
    pub struct TransactionResponse {
        /// [`TransactionErrorCode`] number; 0 if all went well.
        pub error: u16,
        /// More about the error, for people.
        pub message: Option<String>,
        /// Behind a beginning or an end: who the producer is in its next transaction.
        pub holder: Incarnation,
        /// Of a batch: where its first record stands.
        pub base_offset: Offset,
    }

    /// Tells of transactional ids: [`ListTransactionsResponse`].
    pub struct ListTransactionsRequest {
        /// Only of this one, which has to be known.
        pub id: Option<String>,
        /// Only of those whose transactions have not ended everywhere.
        pub only_open: bool,
    }
    /// Answer to [`ListTransactionsRequest`].
    pub struct ListTransactionsResponse {
        /// [`TransactionErrorCode`] number; 0 if all went well.
        pub error: u16,
        /// By id.
        pub transactions: Vec<TransactionDescription>,
    }
    /// A transactional id, and its last transaction.
    pub struct TransactionDescription {
        /// The id.
        pub id: String,
        /// As Kafka names it: `Empty`, `Ongoing`, `PrepareCommit`, `PrepareAbort`, `CompleteCommit` or `CompleteAbort`.
        pub state: String,
        /// Who holds it.
        pub holder: Incarnation,
        /// A transaction that is open for longer is aborted.
        pub timeout_ms: u32,
        /// When the last one began; -1 if none has.
        pub started: TimestampMs,
        /// For how long it has held readers back, if it still does.
        pub open_ms: Option<u64>,
        /// Where it has yet to end.
        pub topics: Vec<TransactionTopic>,
    }
    /// Partitions of one topic that belong to a transaction.
    pub struct TransactionTopic {
        /// Its name.
        pub name: String,
        /// Its id.
        pub id: TopicId,
        /// Which of them.
        pub partitions: Vec<PartitionIndex>,
    }
}

/// Defines the codes, with their numbers and words.
macro_rules! codes {
    ($($name:ident = $number:literal, $words:literal;)+) => {
        /// Why something about a transaction is refused. The numbers are Kafka's, and none means something else as a code of groups.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum TransactionErrorCode {
            $(#[doc = concat!("In words: ", $words, ".")] $name,)+
        }

        impl TransactionErrorCode {
            /// The wire form.
            pub const fn number(self) -> u16 {
                match self { $(Self::$name => $number,)+ }
            }

            /// The code behind a wire number; `None` for 0, and for one of a newer version.
            pub const fn from_number(number: u16) -> Option<Self> {
                match number { $($number => Some(Self::$name),)+ _ => None }
            }
        }

        impl fmt::Display for TransactionErrorCode {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(match self { $(Self::$name => $words,)+ })
            }
        }
    };
}

codes! {
    UnknownPartition = 3, "there is no such topic or partition";
    Loading = 14, "the coordinator of the transaction is still reading its log; try again";
    Unavailable = 15, "nothing can be stored for the transaction at the moment; try again";
    NotLeader = 16, "another node answers for that now; try again";
    InvalidRequest = 42, "the request is not valid";
    InvalidState = 48, "the transaction is in no state for that";
    UnknownProducer = 49, "the transactional id has expired, or belongs to another producer";
    InvalidTimeout = 50, "the timeout of the transaction is zero, or above the broker's transaction.timeout_max";
    Busy = 51, "the transaction before has not ended in all its partitions; try again";
    OutdatedCoordinator = 52, "a later coordinator has spoken";
    BatchRefused = 87, "the partition does not take the batch";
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
