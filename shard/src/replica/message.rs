//! The messages that the replicas of a partition exchange.

use bytes::Bytes;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use smallvec::SmallVec;

use super::position::Position;

/// A message about one partition. It may be lost or delayed, but not duplicated or altered.
///
/// `B` holds a batch. A received message borrows its batches from the receive buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message<B = Bytes> {
    /// The partition.
    pub partition: PartitionId,
    /// The newest epoch that the sender knows or stands for.
    pub epoch: LeaderEpoch,
    /// The sending replica.
    pub from: ReplicaId,
    /// The contents.
    pub body: Body<B>,
}

impl Message {
    /// Returns the message as its receiver gets it.
    pub fn as_received(&self) -> Message<&[u8]> {
        self.map(|batch| batch)
    }
}

impl<B: AsRef<[u8]>> Message<B> {
    /// Returns the message with its batches converted.
    pub fn map<'a, C>(&'a self, convert: impl Fn(&'a [u8]) -> C) -> Message<C> {
        let body = match self.body {
            Body::Append(Append {
                round,
                previous,
                ref entries,
                high_watermark,
                log_start,
                forgotten_upto,
            }) => {
                let entries = entries.iter().map(|entry| match entry {
                    Entry::EpochStart { epoch, voters } => {
                        Entry::EpochStart { epoch: *epoch, voters: voters.clone() }
                    }
                    Entry::Batch(batch) => Entry::Batch(convert(batch.as_ref())),
                });
                let entries = entries.collect();
                Body::Append(Append { round, previous, entries, high_watermark, log_start, forgotten_upto })
            }
            Body::Restart(ref restart) => Body::Restart(restart.clone()),
            Body::Appended { round, response } => Body::Appended { round, response },
            Body::RequestVote { position, is_real } => Body::RequestVote { position, is_real },
            Body::Voted { granted, is_real } => Body::Voted { granted, is_real },
            Body::VotedInDoubt { is_real } => Body::VotedInDoubt { is_real },
            Body::TimeoutNow => Body::TimeoutNow,
        };
        Message { partition: self.partition, epoch: self.epoch, from: self.from, body }
    }
}

/// The contents of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body<B = Bytes> {
    /// From the leader: entries that follow a position.
    Append(Append<B>),
    /// From the leader, to a replica that lacks the start of the leader's log.
    Restart(Restart),
    /// To the leader: the response to an append.
    Appended {
        /// The append's round.
        round: u32,
        /// The result of the append.
        response: AppendResult,
    },
    /// A vote request.
    RequestVote {
        /// The end of the candidate's log.
        position: Position,
        /// `false` for a pre-vote.
        is_real: bool,
    },
    /// The response to a vote request.
    Voted {
        /// Whether the vote or pre-vote is granted.
        granted: bool,
        /// Copied from the request.
        is_real: bool,
    },
    /// A granted vote or pre-vote of a replica that may have lost acknowledged records in a power failure.
    VotedInDoubt {
        /// Copied from the request.
        is_real: bool,
    },
    /// From a leader that is stepping down: stand for the next epoch immediately, without a pre-vote.
    TimeoutNow,
}

/// Entries of the leader's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append<B = Bytes> {
    /// Incremented whenever the leader rewinds. Responses to earlier rounds are outdated.
    pub round: u32,
    /// The position before the entries.
    pub previous: Position,
    /// The entries, in order. Empty if only the other fields are being sent.
    pub entries: Entries<B>,
    /// Records below this offset are committed.
    pub high_watermark: Offset,
    /// Records below this offset may be deleted.
    pub log_start: Offset,
    /// Tombstones below this offset may be missing from the leader's log and unknown to the receiver. A replica that ends before it and has
    /// records from other leaders may still hold the deleted records.
    pub forgotten_upto: Offset,
}

/// The point from which a replica restarts its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restart {
    /// The round, as in an append.
    pub round: u32,
    /// An encoded [`PartitionState`](ringmain_wal::state::PartitionState): the state that precedes the following entries.
    pub state: Bytes,
    /// Restart regardless of what the replica has, because it is damaged.
    pub replaces: bool,
}

/// The entries of an append, which mostly has one.
pub type Entries<B = Bytes> = SmallVec<[Entry<B>; 1]>;

/// An entry of a partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry<B = Bytes> {
    /// The start of an epoch.
    EpochStart {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The voters from now on. Empty if they are unchanged.
        voters: Voters,
    },
    /// A record batch, as the leader has it.
    Batch(B),
}

/// A replica's response to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendResult {
    /// Its log durably matches the leader's up to this position.
    Durable(Position),
    /// It lacks the position before the entries. Contains its highest position not beyond that one, or its end if its log starts after that
    /// one.
    Lacks(Position),
    /// It knows a newer epoch.
    Outdated,
    /// It must restart: part of its log is damaged or may have been deleted, or it starts at a position that the leader's log never had.
    Damaged,
}
