//! The messages of share groups between the shards of a cluster. Each request goes to the leader of a partition: one with records, or the
//! group's partition of `__consumer_offsets`. Key lookups and due schedules take the same way, without a group.
#![expect(missing_docs, reason = "rkyv generates types with undocumented fields")]

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};
use crate::native::keys::KeyStatus;
use crate::native::queues::{
    Acknowledgement, AcquiredRange, JobFailure, QueueAction, QueueError, QueueGroupResponse, QueuePartition,
};

/// A request to another node.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ShareRequest {
    /// The ID of the request.
    pub request: u64,
    /// The partition that the receiver leads.
    pub partition: PartitionId,
    /// The share group.
    pub group: String,
    /// What to do.
    pub operation: ShareOperation,
}

/// The response to a [`ShareRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ShareResponse {
    /// The ID of the request.
    pub request: u64,
    /// The result.
    pub reply: ShareReply,
}

/// What a [`ShareRequest`] does.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum ShareOperation {
    /// An operation for the group's coordinator.
    Coordinator(CoordinatorOperation),
    /// An operation on the group's deliveries from the partition.
    Leader(LeaderOperation),
    /// Appends the batch of dead letters or due schedules in the payload.
    Append,
    /// Looks up the key in the payload.
    LookupKey,
    /// Describes the partition's key index. With the payload `placement`, responds with `Done` if all its records are in the partition of
    /// their keys, and with `Refused` if not.
    KeyStatus,
}

/// An operation for a share group's coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum CoordinatorOperation {
    /// A client's request.
    Client(QueueAction),
    /// Returns a partition's state with a new fencing token, which invalidates all earlier ones.
    Load {
        /// The partition.
        partition: PartitionId,
        /// The state to begin with if there is none, unless the leader cannot tell yet.
        initial: Option<ShareSnapshot>,
        /// The topic's number of partitions. Those that are added later begin at offset 0.
        topic_partitions: u32,
    },
    /// Replaces a partition's state if the token is valid.
    Write {
        /// The partition.
        partition: PartitionId,
        /// The fencing token.
        token: u64,
        /// Rises with each write, so that a delayed one cannot undo a later one.
        sequence: u64,
        /// The state. With `None`, only the token is checked.
        state: Option<ShareSnapshot>,
    },
    /// Replaces `Load`, which only the previous release may send. Boxed, because the size of the archived enum must not change.
    LoadState(Box<LoadState>),
    /// Replaces `Write` in the same way.
    SaveState(Box<SaveState>),
    /// Has the group begin further partitions at their start, and creates it.
    BeginAtStart,
    /// Gives a mirrored queue the start offsets and the numbers of lost jobs that it has at the source. The upgrade must be final.
    CopyProgress(Vec<(PartitionId, Offset, u64)>),
}

/// Like [`CoordinatorOperation::Load`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LoadState {
    pub partition: PartitionId,
    pub initial: Option<ShareSnapshot>,
    pub topic_partitions: u32,
    /// Set if the group begins at `log_start`. A leader of release 0.4.0 sends [`Acquire::prefers_earliest`] if the settings do not say.
    pub prefers_earliest: Option<bool>,
    /// The first offset of the log.
    pub log_start: Offset,
}

/// Like [`CoordinatorOperation::Write`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SaveState {
    pub partition: PartitionId,
    pub token: u64,
    pub sequence: u64,
    pub state: Option<ShareSnapshot>,
    /// The locks and delays of `state`, in ascending order.
    pub timers: Vec<ShareTimer>,
    /// For how long records have waited for a fetch without a break.
    pub backlog_ms: u32,
}

/// The lock or delay of consecutive records.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ShareTimer {
    pub first: Offset,
    pub records: u16,
    pub until: TimestampMs,
    /// Its whole length. The next leader waits no longer than that, whatever its clock says.
    pub span_ms: u32,
    /// The member that holds the lock. There is none for a delay.
    pub holder: Option<String>,
}

/// The response to a [`LoadState`], if the state has timers.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LoadedState {
    pub token: u64,
    pub state: ShareSnapshot,
    pub timers: Vec<ShareTimer>,
    /// As in [`ShareReply::Stored`].
    pub spans_nodes: bool,
}

/// An operation on one group's deliveries from one partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum LeaderOperation {
    /// Acquires records, waiting for them if necessary.
    Acquire(Acquire),
    /// Ends the wait of the [`Acquire`] with this id.
    Cancel(u64),
    /// Unlocks the records of the [`Acquire`] with this id, which have not reached their member. The delivery does not count.
    GiveBack(u64),
    /// Acknowledges records.
    Acknowledge {
        /// The holder of the locks.
        member: String,
        /// The acknowledgements.
        ranges: Vec<Acknowledgement>,
        /// Also releases everything else that the member holds.
        is_last: bool,
    },
    /// Reports the progress, given the coordinator's token and state.
    Describe(u64, ShareSnapshot),
    /// Loads the state although no worker has asked, because it has pending dead letters or has yet to begin.
    Resume,
    /// Like `Acknowledge`, for a member and its acknowledgements.
    Fail(Box<(String, Vec<Acknowledgement>, JobFailure)>),
    /// Like `GiveBack`, with the fetch's member and records, by which a later leader finds the locks.
    Return(Box<(u64, String, Vec<Acknowledgement>)>),
    /// Moves the queue up to its next job although no worker has asked, past what was redriven for other queues.
    PassOver,
}

/// A request for records of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Acquire {
    /// Identifies the client's fetch.
    pub id: u64,
    /// The holder of the locks.
    pub member: String,
    /// The most records to acquire.
    pub records_max: u32,
    /// Whether `records_max` is rounded up to the end of a batch.
    pub whole_batches: bool,
    /// The most bytes to return, beyond the first batch.
    pub bytes_max: u32,
    /// How long to wait for a record.
    pub wait_ms: u32,
    /// The leader must check its token first.
    pub is_first: bool,
    /// The client fetches from one node at a time.
    pub is_serial: bool,
    /// The client is a native one, so the locks outlast the leader. In release 0.4.0, a group without `share.auto.offset.reset` begins at
    /// the start of the partition only for such a client.
    pub prefers_earliest: bool,
}

/// The durable state of one group in one partition. Offsets below `next` are finished unless they are listed.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ShareSnapshot {
    /// The first offset that was never delivered.
    pub next: Offset,
    /// The epoch of the leader that wrote this state, or -1 after a reset.
    pub leader_epoch: LeaderEpoch,
    /// The unfinished offsets that retention or compaction has removed.
    pub expired: u64,
    /// The unfinished records, in ascending order.
    pub unfinished: Vec<UnfinishedRange>,
}

impl ShareSnapshot {
    /// Returns the state of a group that begins at `next`.
    pub const fn starting_at(next: Offset) -> Self {
        Self { next, leader_epoch: LeaderEpoch(-1), expired: 0, unfinished: Vec::new() }
    }

    /// Returns the state after a seek in a recovery generation.
    pub const fn after_seek(next: Offset, generation: i32) -> Self {
        Self { next, leader_epoch: Self::seek_epoch(generation), expired: 0, unfinished: Vec::new() }
    }

    /// Returns the epoch of such a state. No leader has delivered from it, so it is negative.
    pub const fn seek_epoch(generation: i32) -> LeaderEpoch {
        LeaderEpoch(-2 - generation)
    }

    /// Returns the last epoch whose records the state can refer to, if that is known.
    pub const fn last_epoch(&self) -> Option<LeaderEpoch> {
        match self.leader_epoch.0 {
            -1 => None,
            0.. => Some(self.leader_epoch),
            seek => Some(LeaderEpoch((-1 - seek).saturating_mul(LeaderEpoch::PER_RECOVERY) - 1)),
        }
    }

    /// Returns the number of records whose dead letters are pending.
    pub fn pending_dead_letters(&self) -> u32 {
        self.unfinished
            .iter()
            .filter(|range| range.dead_letter.is_some())
            .map(|range| u32::from(range.records))
            .sum()
    }

    /// Returns the first unfinished offset.
    pub fn start(&self) -> Offset {
        self.unfinished.first().map_or(self.next, |range| range.first)
    }
}

/// Consecutive unfinished records in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct UnfinishedRange {
    /// The first offset.
    pub first: Offset,
    /// The number of records.
    pub records: u16,
    /// How many of their deliveries have ended.
    pub delivery_count: u16,
    /// Set if their dead letters are pending.
    pub dead_letter: Option<DeadLetterCause>,
}

/// Why a record is not delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum DeadLetterCause {
    /// A worker has rejected it.
    Rejected,
    /// It has reached the delivery limit.
    Exhausted,
}

/// The result of a [`ShareOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum ShareReply {
    /// The operation has failed.
    Failed(QueueError),
    /// The operation has succeeded.
    Done,
    /// The response for a client. A description comes with the token and state of each of its partitions.
    Client(QueueGroupResponse, Vec<(u64, ShareSnapshot)>),
    /// The token is valid, and any state that was sent is durable.
    Stored {
        /// The fencing token.
        token: u64,
        /// The state, in response to a load.
        state: Option<ShareSnapshot>,
        /// Some member is assigned partitions of several nodes.
        spans_nodes: bool,
    },
    /// The token is no longer valid.
    Fenced,
    /// These records are acquired. The payload has their batches.
    Acquired(Vec<AcquiredRange>),
    /// The progress in a partition.
    Progress(QueuePartition),
    /// The dead letters are refused for this reason.
    Refused(String),
    /// Like `Stored`, for a state with timers.
    Loaded(Box<LoadedState>),
    /// Like `Progress`, if the stored state is ahead of a log that has lost records, so that its locks and delays are for other records.
    Truncated(QueuePartition),
    /// The response to [`ShareOperation::KeyStatus`].
    KeyStatus(Box<KeyStatus>),
}

impl From<QueueError> for ShareReply {
    fn from(error: QueueError) -> Self {
        Self::Failed(error)
    }
}
