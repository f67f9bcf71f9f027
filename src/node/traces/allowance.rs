//! How many spans a shard may make: so many a second, and those of one second at once.

use ringmain_shard::time::Mono;

const SECOND_NANOS: u64 = 1_000_000_000;

/// Time that has passed and is not spent on spans yet.
#[derive(Debug)]
pub(super) struct Allowance {
    span_nanos: u64,
    saved_nanos: u64,
    counted: Option<Mono>,
}

impl Allowance {
    pub(super) fn per_second(spans: u32) -> Self {
        let span_nanos = (SECOND_NANOS / u64::from(spans.max(1))).max(1);
        Self { span_nanos, saved_nanos: SECOND_NANOS, counted: None }
    }

    /// How many may be made now.
    pub(super) fn left(&mut self, now: Mono) -> usize {
        let before = self.counted.unwrap_or(now);
        self.counted = Some(now.max(before));
        self.saved_nanos = self.saved_nanos.saturating_add(now.0.saturating_sub(before.0)).min(SECOND_NANOS);
        (self.saved_nanos / self.span_nanos) as usize
    }

    pub(super) fn spend(&mut self, spans: usize) {
        self.saved_nanos = self.saved_nanos.saturating_sub(spans as u64 * self.span_nanos);
    }
}
