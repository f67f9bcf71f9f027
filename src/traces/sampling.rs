//! Finds the sampled records of a batch during its validation pass, so that tracing needs no extra read or decompression.

use ringmain_wire::batch::Headers;
use ringmain_wire::trace_context::{TRACEPARENT, TraceParent};

/// A record whose trace is recorded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sampled {
    /// The record's index in its batch.
    pub(super) position: u32,
    pub(super) parent: TraceParent,
}

/// Collects sampled records. Inactive unless [`Traces`](super::Traces) has opened it for a batch.
#[derive(Debug, Default)]
pub struct SampleCollector {
    /// Maximum number of records to keep.
    pub(super) capacity: usize,
    pub(super) kept: Vec<Sampled>,
    /// The number of sampled records beyond that limit.
    pub(super) missed: u64,
}

impl SampleCollector {
    /// Inspects a record's headers for a trace context. If there are several, the last one counts, as in Kafka's clients.
    #[inline]
    pub fn look(&mut self, position: u32, headers: &Headers<'_>) {
        if self.capacity == 0 {
            return;
        }
        let value = headers.clone().filter(|(name, _)| *name == TRACEPARENT.as_bytes()).last();
        if let Some(parent) = value.and_then(|(_, value)| TraceParent::parse_sampled(value?)) {
            self.keep(Sampled { position, parent });
        }
    }

    #[cold]
    fn keep(&mut self, sampled: Sampled) {
        if self.kept.len() < self.capacity {
            self.kept.push(sampled);
        } else {
            self.missed += 1;
        }
    }
}
