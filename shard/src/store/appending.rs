//! Appends produced batches to the commit group that is being gathered.

use crate::reason::Reason;
use ringmain_wal::commit::AppendOptions;
use ringmain_wire::batch::{BatchHeader, Marker};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::partition::Admission;
use crate::partition::producers::NewProducerPolicy;
use crate::partition::transactions::MarkerCheck;

use super::pending::PendingKind;
use super::{Appended, Marked, ProduceOutcome, Slot, Store, Terms, Ticket, Until, error_code, resident};

impl Store {
    /// Appends a batch that passed [`check_produced`](ringmain_wire::batch::check_produced); `header` is its header. If given,
    /// `append_time` overrides the producer's timestamps of all records.
    pub fn produce(
        &mut self,
        id: PartitionId,
        header: &BatchHeader,
        batch: &[u8],
        append_time: Option<TimestampMs>,
        ticket: Option<Ticket>,
    ) -> ProduceOutcome {
        let terms = Terms { until: Until::Committed, newcomers: NewProducerPolicy::AtZero, enrolled: None };
        self.produce_with_terms(terms, id, (header, batch), append_time, ticket)
    }

    /// Like `produce`, with explicit terms. A duplicate is reported as such regardless of capacity. A sequence gap is reported only after
    /// the capacity checks, because clients treat a gap as lost records and their recovery may store other records twice.
    pub fn produce_with_terms(
        &mut self,
        Terms { until, newcomers, enrolled }: Terms,
        id: PartitionId,
        (header, batch): (&BatchHeader, &[u8]),
        append_time: Option<TimestampMs>,
        ticket: Option<Ticket>,
    ) -> ProduceOutcome {
        // The outcome of the append could never be reported.
        if self.failed || self.abandoned {
            let code = if self.failed { Reason::StorageFailed } else { Reason::ShuttingDown };
            return ProduceOutcome::Refused(code);
        }
        let Some(&slot) = self.slots.get(&id) else {
            return ProduceOutcome::Refused(Reason::UnknownTopicOrPartition);
        };
        let is_held_up = self.is_log_stalled();
        let partition = &resident(&mut self.partition_entries, slot).partition;
        let mut admission = partition.admit(header, newcomers);
        if matches!(admission, Admission::Append { .. })
            && !header.is_control()
            && (header.is_transactional() || partition.has_transactions())
            && let Err(code) = partition.transactions().check(header, enrolled)
        {
            admission = Admission::Refused(code);
        }
        match admission {
            Admission::Duplicate(batch) if !is_held_up || batch.next_offset <= partition.high_watermark() => {
                self.counters.duplicates += 1;
                return self.handle_duplicate_batch(
                    slot,
                    batch.base_offset,
                    batch.next_offset,
                    (until, ticket),
                );
            }
            Admission::Refused(code) if !is_gap(code) => return ProduceOutcome::Refused(code),
            // The batch would queue behind the stalled writes for an unknown time.
            _ if is_held_up => return ProduceOutcome::Refused(Reason::DiskFull),
            _ => {}
        }
        // Markers are urgent because readers wait for them, and metadata because deleting topics frees space.
        let is_urgent = id == PartitionId::METADATA || header.is_control();
        if batch.len() > self.config.gathered_bytes_max && !is_urgent {
            // The batch can never fit, however long the producer waits.
            return ProduceOutcome::Refused(Reason::MessageTooLarge);
        }
        if let Some(code) = self.pressure(is_urgent, batch.len()) {
            if !self.lacks_next_file() {
                self.request_flush_for(is_urgent, batch.len());
            }
            return ProduceOutcome::Refused(code);
        }
        let here = self.partition_entries[slot.0].as_ref().expect("a slot that is named is taken");
        let is_replicated = here.partition.is_replicated();
        if is_replicated && !header.is_control() && !self.may_wait_for_majority(here, batch.len()) {
            return ProduceOutcome::Refused(Reason::OverBudget);
        }
        let (base_offset, leader_epoch) = match admission {
            Admission::Append { base_offset, leader_epoch } => (base_offset, leader_epoch),
            Admission::Refused(code) => return ProduceOutcome::Refused(code),
            Admission::Duplicate(_) => unreachable!("answered above"),
        };
        // A batch must not become visible before the batches preceding it.
        let is_behind_synced = here.synced_upto > here.partition.high_watermark();
        // Transactional records are always synced: a commit must survive a power failure, like the transaction's other records.
        let flush = here
            .limits
            .flush_bound(is_replicated)
            .filter(|_| !is_behind_synced && !header.is_transactional());
        let flush = flush.filter(|_| self.may_defer_sync(slot));
        let options = AppendOptions { append_time, flush, is_verified: true };
        let appended =
            self.commit.append_batch_with(id, leader_epoch, base_offset, header.offsets(), batch, options);
        match appended {
            Ok(sequence) => {
                let header = append_time.map_or(*header, |time| header.with_append_time(time));
                let index = self.log_position(sequence);
                let here = resident(&mut self.partition_entries, slot);
                let remembered = here.partition.producers().len();
                let is_first_marker = header.is_control()
                    && here.partition.transactions().last_marker(header.producer).is_none();
                here.partition.note_transactional(&header, batch);
                here.partition.appended(&header, index);
                self.compaction.want(header.is_control());
                if here.partition.producers().len() > remembered || is_first_marker {
                    self.flushing.note_producer();
                }
                let (next_offset, once_written) = (here.partition.end(), flush.is_some());
                if !once_written {
                    here.synced_upto = next_offset;
                }
                let (committed, stable) = match until {
                    Until::Committed if is_replicated => (ticket, None),
                    _ => (None, ticket),
                };
                if is_replicated {
                    here.uncommitted.push(base_offset, next_offset, batch.len(), committed);
                    self.uncommitted_bytes += batch.len();
                }
                let ticket = stable;
                let kind = PendingKind::Append { base_offset, next_offset, ticket, once_written };
                self.pending.push(sequence, slot, kind);
                self.counters.batches += 1;
                self.counters.batch_bytes += batch.len() as u64;
                self.update_congested_since();
                ProduceOutcome::Waiting
            }
            Err(refused) => ProduceOutcome::Refused(error_code(refused)),
        }
    }

    /// Appends the marker that ends a transaction in a partition. Markers are accepted even when there is no capacity for records, unless
    /// the disk is full.
    ///
    /// # Errors
    /// Returns the reason why nothing was appended: [`Reason::TimedOut`] if the same marker is already there but not yet committed.
    pub fn mark(
        &mut self,
        id: PartitionId,
        marker: &Marker,
        now: TimestampMs,
        ticket: Ticket,
    ) -> Result<Marked, Reason> {
        let partition = self.partition(id).ok_or(Reason::UnknownTopicOrPartition)?;
        if !partition.is_leading() {
            return Err(Reason::NotLeader);
        }
        let transactions = partition.transactions();
        let batch = match transactions.check_marker(marker) {
            MarkerCheck::Append(marker) => marker.encode(now),
            MarkerCheck::Repeat(offset) if offset >= partition.high_watermark() => {
                return Err(Reason::TimedOut);
            }
            MarkerCheck::Repeat(_) if transactions.open_of(marker.producer).is_none() => {
                return Ok(Marked::Before);
            }
            MarkerCheck::Repeat(_) | MarkerCheck::Needless => return Ok(Marked::Needless),
            MarkerCheck::Refused(code) => return Err(code),
        };
        let header = BatchHeader::parse(&batch).expect("a marker is a batch");
        match self.produce(id, &header, &batch, None, Some(ticket)) {
            ProduceOutcome::Waiting => Ok(Marked::Waiting),
            ProduceOutcome::Duplicate(_) => unreachable!("markers have no sequence"),
            ProduceOutcome::Refused(code) => Err(code),
        }
    }

    fn handle_duplicate_batch(
        &mut self,
        slot: Slot,
        base_offset: Offset,
        next_offset: Offset,
        (until, ticket): (Until, Option<Ticket>),
    ) -> ProduceOutcome {
        let here = resident(&mut self.partition_entries, slot);
        let appended = Appended { base_offset, log_start: here.partition.log_start(), duplicate: true };
        if next_offset <= here.partition.high_watermark() {
            // The original was not acknowledged either. The producer retries until enough replicas have the batch.
            let lacks_replicas = here.partition.is_replicated() && next_offset > here.acknowledged_upto;
            if lacks_replicas && until == Until::Committed {
                return ProduceOutcome::Refused(Reason::TimedOut);
            }
            return ProduceOutcome::Duplicate(appended);
        }
        if here.partition.is_replicated() && until == Until::Stable {
            let waits = ticket.is_none_or(|ticket| self.pending.wait_for(slot, base_offset, ticket));
            return if waits { ProduceOutcome::Waiting } else { ProduceOutcome::Duplicate(appended) };
        }
        if here.partition.is_replicated() {
            if let Some(ticket) = ticket {
                here.uncommitted.wait_for(base_offset, next_offset, ticket);
            }
            return ProduceOutcome::Waiting;
        }
        if let Some(ticket) = ticket {
            let waits = self.pending.wait_for(slot, base_offset, ticket);
            assert!(waits, "a batch is neither durable nor on its way");
        }
        ProduceOutcome::Waiting
    }
}

/// Returns whether `code` means that earlier batches of the producer are missing.
const fn is_gap(code: Reason) -> bool {
    matches!(code, Reason::OutOfOrderSequence | Reason::UnknownProducer)
}
