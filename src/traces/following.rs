//! Follows sampled records on the shard that owns their partition: until their batch completes, and afterwards for fetches.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, Ticket};
use ringmain_shard::time::Mono;
use ringmain_wire::batch::{BatchHeader, Batches};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId};
use ringmain_wire::trace_context::TraceParent;

use super::allowance::SpanRateLimiter;
use super::recent::Recent;
use super::sampling::Sampled;
use super::span::{ProduceDetails, SpanOperation};
use super::{SampleCollector, Span, SpanSink};

/// Maximum number of batches followed at a time. At the limit, further batches are not searched for sampled records.
pub(super) const BATCHES_MAX: usize = 256;
/// Maximum number of records per batch that get a span.
pub(super) const SAMPLED_MAX: usize = 1024;
/// Maximum number of records remembered for fetches; the oldest are evicted.
pub(super) const RECENT_RECORDS_MAX: usize = 16_384;
/// A fetch after this time is a historical read and is not added to the record's trace.
pub(super) const RECENT_RECORD_TTL: Duration = Duration::from_secs(600);
/// Maximum number of fetch spans per record, so that a reader in a loop does not grow a trace forever.
pub(super) const FETCHES_MAX: u8 = 16;
/// The span of a record's first fetch is reserved with that of its batch, so that at the rate limit there are fewer traces, but complete
/// ones.
const SPANS_PER_RECORD: usize = 2;

/// The sampled records of one shard. Owned by the shard and local to its core.
#[derive(Debug)]
pub struct Traces {
    /// When the batches being processed arrived on this node.
    pub received: Mono,
    allowance: SpanRateLimiter,
    waiting: SortedMap<Ticket, TracedBatch>,
    recent_records: Recent<RecentRecord>,
    out: SpanSender,
    /// The number of batches that were not searched for sampled records.
    skipped: u64,
}

/// The state of a batch just after it was offered to the store.
#[derive(Debug)]
pub struct Begun<'a> {
    /// Identifies the append in the store.
    pub ticket: Ticket,
    /// The name of the topic.
    pub topic: &'a str,
    /// The partition.
    pub partition: PartitionId,
    /// The header of the batch.
    pub header: BatchHeader,
    /// The batch's base offset and leader epoch, if it was appended.
    pub appended: Option<(Offset, LeaderEpoch)>,
    /// Whether the batch came through another node.
    pub is_forwarded: bool,
}

/// The write progress of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Records below this offset are on this node's disk.
    pub written: Offset,
    /// Records below this offset are on a majority of the replicas; `None` if there is only one replica.
    pub replicated: Option<Offset>,
}

/// A traced batch that has not completed.
#[derive(Debug)]
struct TracedBatch {
    topic: Arc<str>,
    partition: PartitionId,
    /// The base offset, if the batch was appended.
    base_offset: Option<Offset>,
    received: Mono,
    production: ProduceDetails,
    records: Vec<Sampled>,
}

/// A traced record that may still be fetched.
#[derive(Debug)]
struct RecentRecord {
    parent: TraceParent,
    topic: Arc<str>,
    /// Under a later leader, another record may have the same offset.
    epoch: LeaderEpoch,
    /// When the record was acknowledged; until then, when it was appended.
    since: Mono,
    fetches: u8,
}

/// The shard's end of the span queue.
#[derive(Debug)]
struct SpanSender {
    shard: ShardId,
    outlet: SpanSink,
    dropped: u64,
}

impl SpanSender {
    fn send(&mut self, span: Span) {
        self.dropped += u64::from(self.outlet.queue.try_send(span).is_err());
    }
}

impl Traces {
    /// Creates the tracker of a shard, which sends its spans to `outlet`.
    pub fn new(shard: ShardId, outlet: SpanSink) -> Self {
        Self {
            received: Mono::default(),
            allowance: SpanRateLimiter::per_second(outlet.spans_per_second),
            waiting: SortedMap::new(),
            recent_records: Recent::new(RECENT_RECORDS_MAX),
            out: SpanSender { shard, outlet, dropped: 0 },
            skipped: 0,
        }
    }

    /// Lets `sieve` keep as many records of the next batch as the span limit allows. At the limit, no header is inspected.
    pub fn open(&mut self, now: Mono, sieve: &mut SampleCollector) {
        let has_room = self.waiting.len() < BATCHES_MAX;
        sieve.capacity =
            if has_room { (self.allowance.left(now) / SPANS_PER_RECORD).min(SAMPLED_MAX) } else { 0 };
        self.skipped += u64::from(sieve.capacity == 0);
    }

    /// Closes `sieve`. Returns whether it kept a record, in which case [`handle_started`](Self::handle_started) must be called next.
    pub fn close(&mut self, sieve: &mut SampleCollector) -> bool {
        sieve.capacity = 0;
        self.out.dropped += core::mem::take(&mut sieve.missed);
        !sieve.kept.is_empty()
    }

    /// Follows the records that `sieve` has kept, until their batch [completes](Self::handle_settled).
    pub fn handle_started(&mut self, now: Mono, sieve: &mut SampleCollector, begun: &Begun<'_>) {
        let &Begun { ticket, partition, header, appended, is_forwarded, .. } = begun;
        let (topic, records) = (Arc::<str>::from(begun.topic), core::mem::take(&mut sieve.kept));
        self.allowance.spend(records.len() * SPANS_PER_RECORD);
        if let Some((base_offset, epoch)) = appended {
            // Remember the records now rather than on completion: a fetch in the same iteration may come first.
            for &Sampled { position, parent } in &records {
                let record =
                    RecentRecord { parent, topic: Arc::clone(&topic), epoch, since: now, fetches: 0 };
                self.recent_records.insert(partition, base_offset.plus(position), record);
            }
        }
        let production = ProduceDetails {
            is_forwarded,
            is_duplicate: false,
            is_transactional: header.is_transactional(),
            records: header.records,
            bytes: header.length,
            appended: appended.map(|_| now),
            written: None,
            replicated: None,
            failure: None,
        };
        let (base_offset, received) = (appended.map(|(offset, _)| offset), self.received.min(now));
        self.waiting
            .insert(ticket, TracedBatch { topic, partition, base_offset, received, production, records });
    }

    /// Notes which batches have been written or replicated by now.
    pub fn handle_progress(&mut self, now: Mono, progress: impl Fn(PartitionId) -> Option<Progress>) {
        for TracedBatch { partition, base_offset, production, .. } in self.waiting.values_mut() {
            let Some((base_offset, progress)) = base_offset.zip(progress(*partition)) else { continue };
            if progress.written > base_offset {
                production.written.get_or_insert(now);
            }
            if progress.replicated > Some(base_offset) {
                production.replicated.get_or_insert(now);
            }
        }
    }

    /// Ends the produce spans of a batch whose result is known.
    pub fn handle_settled(&mut self, now: Mono, ticket: Ticket, result: Result<Appended, Reason>) {
        let Some(followed) = self.waiting.remove(&ticket) else { return };
        let TracedBatch { topic, partition, base_offset, received, production, records } = followed;
        let is_duplicate = result.is_ok_and(|appended| appended.duplicate);
        let work =
            SpanOperation::Produce(ProduceDetails { is_duplicate, failure: result.err(), ..production });
        // The offset of an old duplicate is unknown.
        let stored_at = result.ok().map(|appended| appended.base_offset).filter(|&base| base >= Offset::ZERO);
        for Sampled { position, parent } in records {
            if let Some(offset) = base_offset.map(|base| base.plus(position))
                && let Some((found, record)) = self.recent_records.since(partition, offset).next()
                && found == offset
            {
                record.since = now;
            }
            self.out.send(Span {
                parent,
                topic: Arc::clone(&topic),
                partition: partition.index,
                offset: stored_at.map(|base| base.plus(position)),
                shard: self.out.shard,
                start: received,
                end: now,
                work,
            });
        }
    }

    /// Emits fetch spans for the batches returned to a fetch from offset `from`.
    pub fn handle_fetched(&mut self, now: Mono, partition: PartitionId, from: Offset, given: &[Bytes]) {
        let mut known = self.recent_records.since(partition, from).peekable();
        for (header, _) in given.iter().flat_map(|bytes| Batches::new(bytes).flatten()) {
            while let Some((offset, record)) = known.next_if(|(offset, _)| *offset < header.next_offset()) {
                // Native readers of committed records get an empty batch in place of an aborted one.
                let is_given =
                    header.records > 0 && offset >= header.base_offset && record.epoch == header.leader_epoch;
                if !is_given || record.fetches == FETCHES_MAX || now.since(record.since) > RECENT_RECORD_TTL {
                    continue;
                }
                record.fetches += 1;
                if record.fetches > 1 {
                    if self.allowance.left(now) == 0 {
                        self.out.dropped += 1;
                        continue;
                    }
                    self.allowance.spend(1);
                }
                self.out.send(Span {
                    parent: record.parent,
                    topic: Arc::clone(&record.topic),
                    partition: partition.index,
                    offset: Some(offset),
                    shard: self.out.shard,
                    start: record.since.min(now),
                    end: now,
                    work: SpanOperation::Fetch,
                });
            }
            if known.peek().is_none() {
                return;
            }
        }
    }

    /// Returns the counters by name. The first shard adds those of the exporter thread.
    pub fn counters(&self) -> [(&'static str, u64); 3] {
        let (exported, failed) =
            if self.out.shard == ShardId(0) { self.out.outlet.counts.get() } else { (0, 0) };
        [
            ("trace_spans_exported_total", exported),
            ("trace_spans_dropped_total", self.out.dropped + failed),
            ("trace_batches_skipped_total", self.skipped),
        ]
    }
}
