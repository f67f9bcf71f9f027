//! Encodes and decodes the fields and counted lists of a partition's state.

use ringmain_wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerSequence};

use super::replication::{self, ReplicationState};
use super::{
    FORMAT_VERSION, FORMAT_VERSION_COMPACTED, FORMAT_VERSION_LINKED, FORMAT_VERSION_REPLICATED,
    FORMAT_VERSION_TRANSACTIONAL, LinkedFile, PartitionState, ProducerSnapshot, RecentBatch, SegmentExtent,
    StateDamage, TransactionsState,
};
use crate::group::EntryKind;
use crate::layout::{Reader, put_count};

const SEGMENT_BYTES: usize = 40;
const COMPACTED_SEGMENT_BYTES: usize = SEGMENT_BYTES + 4;
const LINKED_BYTES: usize = 16;
const EPOCH_BYTES: usize = 12;
/// The fixed part, without the batches.
const PRODUCER_BYTES: usize = 14;
const BATCH_BYTES: usize = 24;

const FLAG_READ_ONLY: u32 = 1;
/// Used only in the compacted format. Otherwise the version indicates replication.
const FLAG_REPLICATED: u32 = 2;
/// The replica may lack tombstones. Used only in the compacted format.
const FLAG_MAY_LACK_TOMBSTONES: u32 = 4;

pub(super) fn encode(state: &PartitionState) -> Vec<u8> {
    let mut out = Vec::new();
    let shared = || {
        (0_u32..)
            .zip(&state.segments)
            .filter_map(|(segment_index, segment)| Some((segment_index, segment.shared?)))
    };
    if shared().next().is_some() {
        out.extend_from_slice(&FORMAT_VERSION_LINKED.to_le_bytes());
        put_count(&mut out, shared().count());
        for (segment_index, file) in shared() {
            out.extend_from_slice(&segment_index.to_le_bytes());
            out.extend_from_slice(&file.id.to_le_bytes());
            out.extend_from_slice(&file.bytes.to_le_bytes());
        }
    }
    if let Some(transactions) = &state.transactions {
        out.extend_from_slice(&FORMAT_VERSION_TRANSACTIONAL.to_le_bytes());
        transactions.encode(&mut out);
    }
    let (is_compacted, is_replicated) = (state.is_compacted(), state.replication.is_some());
    let version = match (is_compacted, is_replicated) {
        (true, _) => FORMAT_VERSION_COMPACTED,
        (false, true) => FORMAT_VERSION_REPLICATED,
        (false, false) => FORMAT_VERSION,
    };
    out.extend_from_slice(&version.to_le_bytes());
    let read_only = if state.is_read_only { FLAG_READ_ONLY } else { 0 };
    let replicated = if is_compacted && is_replicated { FLAG_REPLICATED } else { 0 };
    let forgetful = if state.may_lack_tombstones() { FLAG_MAY_LACK_TOMBSTONES } else { 0 };
    out.extend_from_slice(&(read_only | replicated | forgetful).to_le_bytes());
    out.extend_from_slice(&state.log_start.0.to_le_bytes());
    out.extend_from_slice(&state.flushed_end.0.to_le_bytes());
    out.extend_from_slice(&state.end.0.to_le_bytes());
    put_count(&mut out, state.segments.len());
    for segment in &state.segments {
        out.extend_from_slice(&segment.base.0.to_le_bytes());
        out.extend_from_slice(&segment.end.0.to_le_bytes());
        out.extend_from_slice(&segment.bytes.to_le_bytes());
        out.extend_from_slice(&segment.created.0.to_le_bytes());
        out.extend_from_slice(&segment.max_timestamp.0.to_le_bytes());
        if is_compacted {
            out.extend_from_slice(&segment.revision.to_le_bytes());
        }
    }
    put_count(&mut out, state.epochs.len());
    for (epoch, start) in &state.epochs {
        out.extend_from_slice(&epoch.0.to_le_bytes());
        out.extend_from_slice(&start.0.to_le_bytes());
    }
    put_count(&mut out, state.producers.len());
    for producer in &state.producers {
        out.extend_from_slice(&producer.producer.0.to_le_bytes());
        out.extend_from_slice(&producer.epoch.0.to_le_bytes());
        put_count(&mut out, producer.batches.len());
        for batch in &producer.batches {
            out.extend_from_slice(&batch.first.0.to_le_bytes());
            out.extend_from_slice(&batch.last.0.to_le_bytes());
            out.extend_from_slice(&batch.base_offset.0.to_le_bytes());
            out.extend_from_slice(&batch.next_offset.0.to_le_bytes());
        }
    }
    if is_compacted {
        out.extend_from_slice(&state.compacted_upto.0.to_le_bytes());
    }
    if let Some(replicated) = &state.replication {
        replication::encode(replicated, &mut out);
        if state.may_lack_tombstones() {
            out.extend_from_slice(&replicated.forgotten_upto.0.to_le_bytes());
        }
    }
    out
}

/// Returns the entry kind for an encoded state, chosen so that versions that cannot read the state reject the entry.
pub(crate) fn entry_kind_of(state: &[u8]) -> EntryKind {
    match Reader::new(state).u32() {
        Some(FORMAT_VERSION_LINKED) => EntryKind::LinkedState,
        Some(FORMAT_VERSION_TRANSACTIONAL) => EntryKind::TransactionalState,
        Some(FORMAT_VERSION_COMPACTED) => EntryKind::CompactedState,
        _ => EntryKind::State,
    }
}

/// Decodes a state without checking that its fields are consistent.
pub(super) fn decode(bytes: &[u8]) -> Result<PartitionState, StateDamage> {
    let Some(rest) = bytes.strip_prefix(&FORMAT_VERSION_LINKED.to_le_bytes()) else {
        return decode_without_links(bytes);
    };
    let mut reader = Reader::new(rest);
    let shared = reader.list(LINKED_BYTES, |reader| {
        Some((reader.u32()? as usize, LinkedFile { id: reader.u64()?, bytes: reader.u32()? }))
    });
    let shared = shared.ok_or(StateDamage::Bounds)?;
    if shared.is_empty() || !shared.is_sorted_by(|a, b| a.0 < b.0) {
        return Err(StateDamage::Order);
    }
    let mut state = decode_without_links(reader.rest())?;
    for (segment_index, file) in shared {
        state.segments.get_mut(segment_index).ok_or(StateDamage::Order)?.shared = Some(file);
    }
    Ok(state)
}

/// Decodes everything except the list of linked segments.
fn decode_without_links(bytes: &[u8]) -> Result<PartitionState, StateDamage> {
    let Some(rest) = bytes.strip_prefix(&FORMAT_VERSION_TRANSACTIONAL.to_le_bytes()) else {
        return decode_rest(Reader::new(bytes));
    };
    let mut reader = Reader::new(rest);
    let transactions = TransactionsState::decode(&mut reader).ok_or(StateDamage::Bounds)?;
    Ok(PartitionState { transactions: Some(transactions), ..decode_rest(reader)? })
}

/// Decodes the part after the transactions.
fn decode_rest(mut reader: Reader<'_>) -> Result<PartitionState, StateDamage> {
    let version = match reader.u32() {
        Some(known @ (FORMAT_VERSION | FORMAT_VERSION_REPLICATED | FORMAT_VERSION_COMPACTED)) => known,
        Some(found) => return Err(StateDamage::FormatVersion { found }),
        None => return Err(StateDamage::Bounds),
    };
    let is_compacted = version == FORMAT_VERSION_COMPACTED;
    let flags = reader.u32().ok_or(StateDamage::Bounds)?;
    let further_flags = if is_compacted { FLAG_REPLICATED | FLAG_MAY_LACK_TOMBSTONES } else { 0 };
    if flags & !(FLAG_READ_ONLY | further_flags) != 0 {
        return Err(StateDamage::Bounds);
    }
    let may_lack_tombstones = flags & FLAG_MAY_LACK_TOMBSTONES != 0;
    let mut state = decode_fields(&mut reader, is_compacted).ok_or(StateDamage::Bounds)?;
    state.is_read_only = flags & FLAG_READ_ONLY != 0;
    if version == FORMAT_VERSION_REPLICATED || flags & FLAG_REPLICATED != 0 {
        let mut replication = ReplicationState::decode(&mut reader).ok_or(StateDamage::Bounds)?;
        if may_lack_tombstones {
            replication.forgotten_upto = reader.offset().ok_or(StateDamage::Bounds)?;
        }
        state.replication = Some(replication);
    }
    if !reader.is_empty() {
        return Err(StateDamage::Bounds);
    }
    // An uncompacted partition must use an older format, which more versions can read.
    let is_its_format =
        is_compacted == state.is_compacted() && may_lack_tombstones == state.may_lack_tombstones();
    if is_its_format { Ok(state) } else { Err(StateDamage::Order) }
}

/// Decodes the fields between the flags and the replication state.
fn decode_fields(reader: &mut Reader<'_>, is_compacted: bool) -> Option<PartitionState> {
    let segment_bytes = if is_compacted { COMPACTED_SEGMENT_BYTES } else { SEGMENT_BYTES };
    Some(PartitionState {
        log_start: reader.offset()?,
        flushed_end: reader.offset()?,
        end: reader.offset()?,
        segments: reader.list(segment_bytes, |reader| decode_segment(reader, is_compacted))?,
        epochs: reader.list(EPOCH_BYTES, |reader| Some((LeaderEpoch(reader.i32()?), reader.offset()?)))?,
        producers: reader.list(PRODUCER_BYTES, decode_producer)?,
        is_read_only: false,
        compacted_upto: if is_compacted { reader.offset()? } else { Offset::ZERO },
        replication: None,
        transactions: None,
    })
}

fn decode_segment(reader: &mut Reader<'_>, is_compacted: bool) -> Option<SegmentExtent> {
    Some(SegmentExtent {
        base: reader.offset()?,
        end: reader.offset()?,
        bytes: reader.u64()?,
        created: reader.timestamp()?,
        max_timestamp: reader.timestamp()?,
        revision: if is_compacted { reader.u32()? } else { 0 },
        shared: None,
    })
}

fn decode_producer(reader: &mut Reader<'_>) -> Option<ProducerSnapshot> {
    Some(ProducerSnapshot {
        producer: ProducerId(reader.i64()?),
        epoch: ProducerEpoch(reader.i16()?),
        batches: reader.list(BATCH_BYTES, decode_batch)?,
    })
}

fn decode_batch(reader: &mut Reader<'_>) -> Option<RecentBatch> {
    Some(RecentBatch {
        first: ProducerSequence(reader.i32()?),
        last: ProducerSequence(reader.i32()?),
        base_offset: reader.offset()?,
        next_offset: reader.offset()?,
    })
}
