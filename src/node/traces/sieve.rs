//! Finds the sampled records of a batch in the one pass that checks them, so nothing is read or decompressed for it.

use ringmain_wire::batch::Headers;
use ringmain_wire::trace_context::{TRACEPARENT, TraceParent};

/// A record whose trace is recorded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sampled {
    /// In its batch.
    pub(super) place: u32,
    pub(super) parent: TraceParent,
}

/// Closed, unless [`Traces`](super::Traces) has opened it for a batch.
#[derive(Debug, Default)]
pub(crate) struct Sieve {
    /// How many it may keep.
    pub(super) room: usize,
    pub(super) kept: Vec<Sampled>,
    /// Those for which there was no room.
    pub(super) missed: u64,
}

impl Sieve {
    /// Looks at the headers of a record. Of several with that name the last counts, as with Kafka's clients.
    #[inline]
    pub(crate) fn look(&mut self, place: u32, headers: &Headers<'_>) {
        if self.room == 0 {
            return;
        }
        let value = headers.clone().filter(|(name, _)| *name == TRACEPARENT.as_bytes()).last();
        if let Some(parent) = value.and_then(|(_, value)| TraceParent::parse_sampled(value?)) {
            self.keep(Sampled { place, parent });
        }
    }

    #[cold]
    fn keep(&mut self, sampled: Sampled) {
        if self.kept.len() < self.room {
            self.kept.push(sampled);
        } else {
            self.missed += 1;
        }
    }
}
