//! Which partitions the members of their node do not keep up with, so that members of other nodes are assigned to them too.

use std::time::Duration;

use ringmain_base::time::Mono;

/// A partition lags once jobs may have waited for this long without a break. Its leader reports at least every 5 s.
const LAG_AFTER: Duration = Duration::from_secs(7);
/// For how long further members stay after that. It would lag again if they left as soon as they have caught up.
const SHARED_FOR: Duration = Duration::from_secs(30);

/// What a partition's leader has reported.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    /// When it last had no job to deliver.
    drained_at: Option<Mono>,
    shared_until: Mono,
}

impl Backlog {
    pub(super) fn handle_report(&mut self, now: Mono, backlog_for: Duration) {
        if self.lags(now) {
            self.shared_until = now + SHARED_FOR;
        }
        self.drained_at = Some(Mono(now.0.saturating_sub(backlog_for.as_nanos() as u64)));
    }

    pub(super) fn lags(&self, now: Mono) -> bool {
        self.drained_at.is_some_and(|at| now.since(at) > LAG_AFTER)
    }

    pub(super) fn is_shared(&self, now: Mono) -> bool {
        self.lags(now) || now < self.shared_until
    }
}
