//! Rate-limits a shard's spans, with bursts of up to one second's worth.

use ringmain_shard::time::Mono;

const SECOND_NANOS: u64 = 1_000_000_000;

/// A token bucket that holds elapsed time not yet spent on spans.
#[derive(Debug)]
pub(super) struct SpanRateLimiter {
    span_nanos: u64,
    saved_nanos: u64,
    last_refill: Option<Mono>,
}

impl SpanRateLimiter {
    pub(super) fn per_second(spans: u32) -> Self {
        let span_nanos = (SECOND_NANOS / u64::from(spans.max(1))).max(1);
        Self { span_nanos, saved_nanos: SECOND_NANOS, last_refill: None }
    }

    /// Returns how many spans may be created now.
    pub(super) fn left(&mut self, now: Mono) -> usize {
        let before = self.last_refill.unwrap_or(now);
        self.last_refill = Some(now.max(before));
        self.saved_nanos = self.saved_nanos.saturating_add(now.0.saturating_sub(before.0)).min(SECOND_NANOS);
        (self.saved_nanos / self.span_nanos) as usize
    }

    pub(super) fn spend(&mut self, spans: usize) {
        self.saved_nanos = self.saved_nanos.saturating_sub(spans as u64 * self.span_nanos);
    }
}
