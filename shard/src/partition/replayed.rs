//! What replay does to a partition. Nothing is judged again: what the log holds is what happened.

use bytes::Bytes;
use ringmain_wal::names::SegmentName;
use ringmain_wal::state::{PartitionState, SegmentExtent};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{LeaderEpoch, Offset};

use super::Partition;
use super::epochs::EpochTable;
use super::producers::ProducerTable;
use super::segments::Segments;
use super::tail::{LogPlace, TailBatch};
use super::transactions::Transactions;
use crate::compaction::DECOMPRESSED_BYTES_MAX;

impl Partition {
    /// A batch at the end. It was acknowledged or would have been.
    pub(crate) fn replayed(
        &mut self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        bytes: Bytes,
        charge: usize,
        place: LogPlace,
    ) {
        let base_offset = self.end;
        if !self.is_replicated() {
            self.epochs.record(leader_epoch, base_offset);
        }
        self.producers.record(header, base_offset);
        self.note_transactional(header, &bytes);
        self.end = base_offset.plus(header.offsets());
        self.high_watermark = self.end;
        self.tail.push(TailBatch {
            base_offset,
            next_offset: self.end,
            max_timestamp: header.with_newest_time(&bytes, DECOMPRESSED_BYTES_MAX).max_timestamp,
            bytes,
            charge,
            place,
            arrived: None,
            position: None,
        });
        // A state may have moved the log start before the batches that were carried behind it.
        self.let_go_below_log_start();
    }

    /// Everything below the state's end lies in segments. Batches that the log gave so far go on from there, or are below.
    pub(crate) fn replayed_state(&mut self, state: PartitionState, place: LogPlace) {
        let PartitionState {
            log_start,
            settled_end,
            end: _,
            segments,
            epochs,
            producers,
            is_read_only,
            compacted_upto,
            replication,
            transactions,
        } = state;
        while self.tail.pop_below(settled_end).is_some() {}
        // The log start may have passed what the state does not know of yet.
        self.end = self.end.max(settled_end);
        let settled_upto = self.tail.start().unwrap_or(self.end);
        match replication {
            Some(replication) => self.replayed_replication(replication, epochs),
            None => self.replayed_epochs(epochs, settled_end),
        }
        self.high_watermark = self.end;
        // An entry before it may have moved the log start while the state was made.
        self.log_start = self.log_start.max(log_start);
        self.settled_end = settled_upto;
        self.settled_durably = settled_upto;
        self.segments = Segments::closed(segments, compacted_upto);
        self.segments.drop_below(self.log_start);
        self.producers_settled = ProducerTable::restored(producers);
        self.producers_settled.absorb(&self.producers, settled_end..settled_upto);
        self.rebuild_producers();
        if transactions.is_some() || self.transactions.is_some() {
            let known = self.transactions.get_or_insert_with(|| Box::new(Transactions::new()));
            known.restore(transactions.unwrap_or_default(), settled_end);
            known.forget_aborted(self.log_start);
        }
        self.needed.logged(place);
        self.let_go_below_log_start();
        self.damaged = is_read_only;
    }

    /// The epochs of what a state says to be settled, and those of the batches behind it.
    fn replayed_epochs(&mut self, settled: Vec<(LeaderEpoch, Offset)>, settled_end: Offset) {
        let newer: Vec<_> =
            self.epochs.rows().iter().copied().filter(|&(_, start)| start >= settled_end).collect();
        self.epochs = EpochTable::default();
        for (epoch, start) in settled.into_iter().chain(newer) {
            if self.epochs.last().is_none_or(|last| last < epoch) {
                self.epochs.record(epoch, start);
            }
        }
        self.epochs.truncate(self.end);
    }

    /// A batch of the tail that stands in the log once more, at `place`.
    pub(crate) fn replayed_again(&mut self, offset: Offset, bytes: Bytes, charge: usize, place: LogPlace) {
        self.tail.carry(offset, super::tail::Carried { bytes, charge, place });
    }

    /// Its oldest batches, up to the segment's end, were put into a segment while replay goes on, to give memory back. No
    /// log says so yet: their entries are needed until one does.
    pub fn settled_by_replay(&mut self, extent: SegmentExtent) {
        while let Some(batch) = self.tail.pop_below(extent.end) {
            self.needed.note(batch.place);
            super::remember(&mut self.producers_settled, &batch);
        }
        self.segments.settle(extent);
        self.segments.close();
        self.settled_end = extent.end;
        self.settled_durably = extent.end;
    }

    /// Files of it are missing or cannot be used: it is read-only until a start finds them all.
    pub fn mark_incomplete(&mut self) {
        self.incomplete = true;
    }

    /// Files with these bases lie aside and are none of its segments; they go when the partition does.
    pub fn note_strays(&mut self, strays: Vec<SegmentName>) {
        self.segments.note_strays(strays);
    }

    /// Replay is over: appends from now on carry `leader_epoch`. Who leads a replicated partition is decided by its copies.
    pub(crate) fn lead(&mut self, leader_epoch: LeaderEpoch) {
        if self.is_replicated() {
            return self.follow();
        }
        assert!(
            self.epochs.last().is_none_or(|last| last < leader_epoch),
            "leader epoch must rise with every start"
        );
        self.leader_epoch = leader_epoch;
        self.segments.close();
    }

    /// The log may have lost the batch that holds the log start: what is left ends there then, and not before it begins.
    pub(crate) fn end_at_log_start(&mut self) {
        if self.end < self.log_start {
            self.end = self.log_start;
            self.high_watermark = self.log_start;
            self.settled_end = self.log_start;
            self.settled_durably = self.log_start;
        }
    }

    /// Opens it read-only: not proven continuous.
    pub(crate) fn mark_damaged(&mut self) {
        self.damaged = true;
    }
}
