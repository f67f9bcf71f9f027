//! Applies replayed log entries to a partition. Nothing is validated again, because the log is authoritative.

use bytes::Bytes;
use ringmain_wal::damage_mark::DamageMark;
use ringmain_wal::names::SegmentName;
use ringmain_wal::state::{PartitionState, SegmentExtent};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{LeaderEpoch, Offset};

use super::Partition;
use super::epochs::EpochTable;
use super::producers::ProducerTable;
use super::segments::Segments;
use super::tail::{LogPosition, TailBatch};
use super::transactions::Transactions;
use crate::compaction::DECOMPRESSED_BYTES_MAX;

impl Partition {
    /// Appends a replayed batch. It was acknowledged, or would have been.
    pub(crate) fn replayed(
        &mut self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        bytes: Bytes,
        charge: usize,
        log_position: LogPosition,
    ) {
        self.note_transactional(header, &bytes);
        self.replayed_records(header, leader_epoch, bytes, charge, log_position);
    }

    /// Appends a replayed batch without beginning or ending a transaction.
    pub(super) fn replayed_records(
        &mut self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        bytes: Bytes,
        charge: usize,
        log_position: LogPosition,
    ) {
        let base_offset = self.end;
        if !self.is_replicated() {
            self.epochs.record(leader_epoch, base_offset);
        }
        self.producers.record(header, base_offset);
        self.end = base_offset.plus(header.offsets());
        self.high_watermark = self.end;
        self.tail.push(TailBatch {
            base_offset,
            next_offset: self.end,
            max_timestamp: header.with_newest_time(&bytes, DECOMPRESSED_BYTES_MAX).max_timestamp,
            bytes,
            charge,
            log_position,
            arrived: None,
            position: None,
        });
        // A state may have moved the log start before the batches that were relogged after it.
        self.evict_below_log_start();
    }

    /// Applies a replayed state. Everything below its flushed end is in segments. Batches replayed so far either continue from there or are
    /// below it.
    pub(crate) fn replayed_state(&mut self, state: PartitionState, log_position: LogPosition) {
        let PartitionState {
            log_start,
            flushed_end,
            end: _,
            segments,
            epochs,
            producers,
            is_read_only,
            compacted_upto,
            replication,
            transactions,
        } = state;
        while self.tail.pop_below(flushed_end).is_some() {}
        // The log start may have passed records that the state does not cover yet.
        self.end = self.end.max(flushed_end);
        let flushed_upto = self.tail.start().unwrap_or(self.end);
        match replication {
            Some(replication) => self.replayed_replication(replication, epochs),
            None => self.replayed_epochs(epochs, flushed_end),
        }
        self.high_watermark = self.end;
        // An earlier entry may have moved the log start while the state was being built.
        self.log_start = self.log_start.max(log_start);
        self.flushed_end = flushed_upto;
        self.flushed_durably = flushed_upto;
        self.segments = Segments::closed(segments, compacted_upto);
        self.segments.drop_below(self.log_start);
        self.producers_flushed = ProducerTable::restored(producers);
        self.producers_flushed.merge(&self.producers, flushed_end..flushed_upto);
        self.rebuild_producers();
        if transactions.is_some() || self.transactions.is_some() {
            let known = self.transactions.get_or_insert_with(|| Box::new(Transactions::new()));
            known.restore(transactions.unwrap_or_default(), flushed_end);
            known.forget_aborted(self.log_start);
        }
        self.needed.logged(log_position);
        self.evict_below_log_start();
        self.damaged = is_read_only;
    }

    /// Rebuilds the epoch table from the epochs of a state's flushed records and those of the batches after them.
    fn replayed_epochs(&mut self, settled: Vec<(LeaderEpoch, Offset)>, flushed_end: Offset) {
        let newer: Vec<_> =
            self.epochs.rows().iter().copied().filter(|&(_, start)| start >= flushed_end).collect();
        self.epochs = EpochTable::default();
        for (epoch, start) in settled.into_iter().chain(newer) {
            if self.epochs.last().is_none_or(|last| last < epoch) {
                self.epochs.record(epoch, start);
            }
        }
        self.epochs.truncate(self.end);
    }

    /// Records that a batch in the tail was relogged at `log_position`.
    pub(crate) fn replayed_relog(
        &mut self,
        offset: Offset,
        bytes: Bytes,
        charge: usize,
        log_position: LogPosition,
    ) {
        self.tail.carry(offset, super::tail::Carried { bytes, charge, log_position });
    }

    /// Records that the oldest batches were flushed to the segment `extent` during replay, to free memory. No log records this yet, so
    /// their entries stay needed until one does.
    pub fn flushed_by_replay(&mut self, extent: SegmentExtent) {
        while let Some(batch) = self.tail.pop_below(extent.end) {
            self.needed.note(batch.log_position);
            super::remember(&mut self.producers_flushed, &batch);
        }
        self.segments.settle(extent);
        self.segments.close();
        self.flushed_end = extent.end;
        self.flushed_durably = extent.end;
    }

    /// Marks the partition as having missing or unusable files. It is read-only until a startup finds them all.
    pub fn mark_incomplete(&mut self) {
        self.incomplete = true;
    }

    /// Records files that were set aside because they are not segments of the partition. They are removed with it.
    pub fn note_strays(&mut self, strays: Vec<SegmentName>) {
        self.segments.note_strays(strays);
    }

    /// Records damage that an earlier run has found in one of the segments.
    pub fn note_damage_mark(&mut self, mark: DamageMark) {
        self.segments.damage_marks.push(mark);
    }

    pub(crate) fn take_damage_marks(&mut self) -> Vec<DamageMark> {
        core::mem::take(&mut self.segments.damage_marks)
    }

    /// Ends replay. Later appends use the node's epoch, in the recovery generation of the last record. A replicated partition starts as a follower, because its replicas elect the leader.
    pub(crate) fn lead(&mut self, node_epoch: LeaderEpoch) {
        if self.is_replicated() {
            return self.follow();
        }
        let leader_epoch =
            super::epochs::unreplicated_epoch(node_epoch, self.epochs.last().unwrap_or_default());
        assert!(
            self.epochs.last().is_none_or(|last| last < leader_epoch),
            "leader epoch must rise with every start"
        );
        self.leader_epoch = leader_epoch;
        self.segments.close();
    }

    /// Raises the end to the log start if it is lower, which happens if the log lost the batch that contains the log start.
    pub(crate) fn end_at_log_start(&mut self) {
        if self.end < self.log_start {
            self.end = self.log_start;
            self.high_watermark = self.log_start;
            self.flushed_end = self.log_start;
            self.flushed_durably = self.log_start;
        }
    }

    /// Returns whether the partition is read-only because it is damaged or incomplete.
    pub fn is_damaged(&self) -> bool {
        self.damaged || self.incomplete
    }

    /// Returns whether recovery could not prove the partition contiguous. New batches after a state that records this are not replayed.
    pub fn is_unproven(&self) -> bool {
        self.damaged
    }

    /// Returns whether `epoch` is too old for a batch at the end. A replicated partition logs its epochs as separate entries, which may
    /// precede older relogged batches.
    pub(crate) fn is_epoch_stale(&self, epoch: LeaderEpoch) -> bool {
        !self.is_replicated() && self.epochs.last().is_some_and(|last| last > epoch)
    }

    /// Makes the partition read-only, because it could not be proven contiguous.
    pub(crate) fn mark_damaged(&mut self) {
        self.damaged = true;
    }
}
