//! Reports batches and fetches to the [`Traces`] of a shard that exports spans. On any other shard, each hook costs one comparison.

use bytes::Bytes;
use ringmain_shard::partition::Partition;
use ringmain_shard::store::{Appended, Ticket};
use ringmain_shard::time::{Mono, Now};
use ringmain_traces::{Progress, SpanSink, Traces};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{Offset, PartitionId};

use super::produce::Begun;
use super::{Acks, FetchPart, Order, PartError, Within};
use crate::host::ShardHost;

impl ShardHost {
    /// Sets where the shard's spans are exported, if anywhere.
    pub fn set_traces(&mut self, outlet: Option<SpanSink>) {
        self.traces = outlet.map(|outlet| Box::new(Traces::new(self.state.identity.shard, outlet)));
    }

    /// Sets the arrival time on this node of the batches that are produced next.
    pub(crate) fn trace_received(&mut self, received: Mono) {
        if let Some(traces) = &mut self.traces {
            traces.received = received;
        }
    }

    /// Calls [`produce_local`](Self::produce_local) and traces the batch's sampled records.
    #[inline(always)]
    pub(super) fn produce_traced(
        &mut self,
        now: Now,
        partition: PartitionId,
        terms: (Acks, Order, Within),
        batch: &[u8],
        ticket: Ticket,
    ) -> Begun {
        let Some(traces) = &mut self.traces else {
            return self.produce_local(now, partition, terms, batch, ticket);
        };
        traces.open(now.mono, &mut self.data.record_validator.trace_sampler);
        let end_before = self.state.store.partition(partition).map(Partition::end);
        let begun = self.produce_local(now, partition, terms, batch, ticket);
        if !self
            .traces
            .as_mut()
            .is_some_and(|traces| traces.close(&mut self.data.record_validator.trace_sampler))
        {
            return begun;
        }
        let header = BatchHeader::parse(batch).expect("its records were read");
        let is_waiting = begun.result.is_none();
        let is_forwarded = is_waiting && self.state.is_led_by_other_node(partition);
        let log =
            self.state.store.partition(partition).filter(|log| is_waiting && Some(log.end()) != end_before);
        let appended = log.filter(|_| !is_forwarded).map(|log| {
            let base_offset = Offset(log.end().get() - i64::from(header.records));
            (base_offset, log.leader_epoch())
        });
        let topic = self.state.catalog.topic_of(partition).map_or("", |topic| &topic.name);
        if let Some(traces) = &mut self.traces {
            let begun = ringmain_traces::Begun { ticket, topic, partition, header, appended, is_forwarded };
            traces.handle_started(now.mono, &mut self.data.record_validator.trace_sampler, &begun);
        }
        if let Some(result) = &begun.result {
            self.trace_completed(now.mono, ticket, result);
        }
        begun
    }

    /// Updates the traces with writes that may have completed, here or on other nodes.
    #[inline]
    pub(crate) fn trace_progress(&mut self, now: Mono) {
        let Some(traces) = &mut self.traces else { return };
        traces.handle_progress(now, |partition| {
            let log = self.state.store.partition(partition)?;
            Some(if log.is_replicated() {
                // A later leader may commit different records at that offset.
                let replicated = log.is_led_here().then(|| log.high_watermark());
                Progress { written: log.durable().offset, replicated }
            } else {
                Progress { written: log.high_watermark(), replicated: None }
            })
        });
    }

    /// Records the result of a batch.
    pub(crate) fn trace_completed(
        &mut self,
        now: Mono,
        ticket: Ticket,
        result: &Result<Appended, PartError>,
    ) {
        if let Some(traces) = &mut self.traces {
            traces.handle_settled(now, ticket, result.as_ref().copied().map_err(|error| error.reason));
        }
    }

    /// Records that a fetch returned these batches of a partition.
    pub(super) fn trace_fetched<'a>(&mut self, part: &FetchPart, batches: impl Iterator<Item = &'a Bytes>) {
        if let Some(traces) = &mut self.traces
            && let batches = Vec::from_iter(batches.cloned())
            && !batches.is_empty()
        {
            traces.handle_fetched(self.stages.event_began(), part.partition, part.offset, &batches);
        }
    }
}
