//! The delays and locks that are stored with a snapshot, so that the next leader keeps them. They are stored in wall-clock time.
//!
//! Only the locks of native and HTTP workers are kept. Kafka's clients give up their records when a leader changes.

use std::time::Duration;

use ringmain_base::time::{Mono, Now};
use ringmain_wire::ids::{Offset, TimestampMs};
use ringmain_wire::peer::queues::ShareTimer;

use super::{Deliveries, State};
use crate::context::Context;

/// A lock is stored once it has been held for this long, so that a quick job needs no further write.
pub(super) const LOCK_SAVE_DELAY: Duration = Duration::from_millis(100);

/// Stands for the fetch of a lock that an earlier leader has stored. Its records may never have reached a worker, so its expiry does not
/// count as an attempt.
pub(super) const RESTORED: u64 = u64::MAX;

/// When a lock or a delay ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expiry {
    pub(super) mono: Mono,
    wall: TimestampMs,
    span_ms: u32,
}

impl Expiry {
    pub(super) fn after(now: Now, span: Duration) -> Self {
        let span_ms = span.as_millis() as u32;
        Self { mono: now.mono + span, wall: TimestampMs(now.wall.0.saturating_add(span_ms.into())), span_ms }
    }

    fn of(now: Now, timer: &ShareTimer) -> Self {
        let left_ms = timer.until.0.saturating_sub(now.wall.0).clamp(0, timer.span_ms.into());
        Self::after(now, Duration::from_millis(left_ms.cast_unsigned()))
    }
}

impl Deliveries {
    /// Returns the delays, and the locks that are due to be stored at `now`.
    pub(crate) fn take_timers(&mut self, now: Mono) -> Vec<ShareTimer> {
        let mut timers: Vec<ShareTimer> = Vec::new();
        self.save_at = None;
        for (&first, record) in &self.unfinished {
            let (until, holder) = match &record.state {
                &State::Locked { saved_from: Some(from), .. } if now < from => {
                    self.save_at = Some(self.save_at.map_or(from, |at| at.min(from)));
                    continue;
                }
                State::Locked { member, until, saved_from: Some(_), .. } => (until, Some(&**member)),
                State::Delayed { until } => (until, None),
                _ => continue,
            };
            match timers.last_mut() {
                Some(last)
                    if last.first.plus(last.records.into()) == first
                        && (last.until, last.holder.as_deref()) == (until.wall, holder) =>
                {
                    last.records += 1;
                }
                _ => timers.push(ShareTimer {
                    first,
                    records: 1,
                    until: until.wall,
                    span_ms: until.span_ms,
                    holder: holder.map(str::to_owned),
                }),
            }
        }
        timers
    }

    /// Applies the timers that were stored with the restored snapshot.
    pub(crate) fn restore_timers(&mut self, cx: &Context<'_>, timers: &[ShareTimer]) {
        for timer @ ShareTimer { first, records, holder, .. } in timers {
            let until = Expiry::of(cx.now, timer);
            let state = match holder {
                Some(member) => State::Locked {
                    member: member.as_str().into(),
                    fetch: Some(RESTORED),
                    until,
                    saved_from: Some(cx.now.mono),
                },
                None => State::Delayed { until },
            };
            let offsets = self.available.range(*first..first.plus((*records).into()));
            for offset in offsets.copied().collect::<Vec<Offset>>() {
                self.set(offset, state.clone(), self.attempts(offset));
            }
        }
        self.save_at = None;
    }
}
