//! The durable state of a replica: its vote, the voters, and what is committed.

use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset};

use crate::layout::{Reader, put_count};

const VOTER_BYTES: usize = 12;
const EPOCH_VOTERS_BYTES: usize = 8;

/// Identifies one replica of a partition. A replica that restarts empty after the loss of a disk gets a new ID. View: cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// Generated afresh whenever a node creates a replica of a partition that had records elsewhere.
    pub copy: u64,
}

/// The replicas whose majority elects leaders and commits records. Empty if an epoch keeps the previous voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters(pub Vec<ReplicaId>);

/// The newest vote of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vote {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The node voted for, or `None` if the vote only rules out going back to earlier epochs.
    pub candidate: Option<NodeId>,
}

/// The additional [state](super::PartitionState) of a replicated partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationState {
    /// The replica's most recent vote.
    pub vote: Vote,
    /// The leader epoch of the record before the log start.
    pub log_start_epoch: LeaderEpoch,
    /// Records below this offset were committed when the state was logged. More may have been.
    pub high_watermark: Offset,
    /// The voters named by epoch starts, in ascending epoch order.
    pub voters: Vec<(LeaderEpoch, Voters)>,
    /// Below this offset the log may lack tombstones and the records they deleted. 0 if it lacks none.
    pub forgotten_upto: Offset,
}

impl Voters {
    /// Encodes the payload of an epoch start entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(4 + self.0.len() * VOTER_BYTES);
        self.put(&mut out);
        out
    }

    /// The inverse of [`encode`](Self::encode). Returns `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        Self::take(&mut reader).filter(|_| reader.is_empty())
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_count(out, self.0.len());
        for ReplicaId { node, copy } in &self.0 {
            out.extend_from_slice(&node.0.to_le_bytes());
            out.extend_from_slice(&copy.to_le_bytes());
        }
    }

    fn take(reader: &mut Reader<'_>) -> Option<Self> {
        let voter =
            |reader: &mut Reader<'_>| Some(ReplicaId { node: NodeId(reader.u32()?), copy: reader.u64()? });
        reader.list(VOTER_BYTES, voter).map(Self)
    }
}

impl ReplicationState {
    pub(super) fn is_in_order(&self, end: Offset) -> bool {
        (Offset::ZERO..=end).contains(&self.high_watermark)
            && self.voters.is_sorted_by(|a, b| a.0 < b.0)
            && Offset::ZERO <= self.forgotten_upto
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let epoch = LeaderEpoch(reader.i32()?);
        let candidate = match reader.i64()? {
            -1 => None,
            node => Some(NodeId(u32::try_from(node).ok()?)),
        };
        Some(Self {
            vote: Vote { epoch, candidate },
            log_start_epoch: LeaderEpoch(reader.i32()?),
            high_watermark: reader.offset()?,
            voters: reader.list(EPOCH_VOTERS_BYTES, |reader| {
                Some((LeaderEpoch(reader.i32()?), Voters::take(reader)?))
            })?,
            forgotten_upto: Offset::ZERO,
        })
    }
}

pub(super) fn encode(state: &ReplicationState, out: &mut Vec<u8>) {
    out.extend_from_slice(&state.vote.epoch.0.to_le_bytes());
    let node = state.vote.candidate.map_or(-1, |node| i64::from(node.get()));
    out.extend_from_slice(&node.to_le_bytes());
    out.extend_from_slice(&state.log_start_epoch.0.to_le_bytes());
    out.extend_from_slice(&state.high_watermark.0.to_le_bytes());
    put_count(out, state.voters.len());
    for (epoch, voters) in &state.voters {
        out.extend_from_slice(&epoch.0.to_le_bytes());
        voters.put(out);
    }
}
