//! Limits the rate at which a shard sends old and new records to replicas that are being filled for a move. It never throttles voters,
//! which producers may wait for, or replicas that make up for a replaced disk.

use core::time::Duration;

use crate::time::Mono;

use super::Replicas;
use super::message::{Body, Entry};

/// The burst allowance. Unused budget stays available for this long, because leaders check waiting replicas only periodically.
const THROTTLE_BURST: Duration = Duration::from_millis(200);

/// The move throttle of one shard.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The limit in bytes per second, or `None` if there is none.
    rate: Option<u64>,
    /// The time at which the throttle allows the next send.
    next_send_at: Mono,
    /// The bytes sent since startup.
    sent: u64,
}

impl Throttle {
    /// Returns whether more may be sent.
    pub(super) fn is_free(&self, now: Mono) -> bool {
        self.rate.is_none() || now >= self.next_send_at
    }

    /// Charges the throttle for a message that is being sent.
    pub(super) fn charge(&mut self, now: Mono, body: &Body) {
        let Body::Append(append) = body else { return };
        let bytes_of = |entry: &Entry| if let Entry::Batch(batch) = entry { batch.len() as u64 } else { 0 };
        let bytes: u64 = append.entries.iter().map(bytes_of).sum();
        self.sent += bytes;
        if let Some(rate) = self.rate {
            let from = self.next_send_at.max(Mono(0) + now.since(Mono(0) + THROTTLE_BURST));
            self.next_send_at = from + Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / rate);
        }
    }

    fn set_rate(&mut self, now: Mono, rate: Option<u64>) {
        let rate = rate.map(|rate| rate.max(1));
        // Rescale the outstanding debt to the new rate, so that a low rate has no effect after it is changed.
        self.next_send_at = match (self.rate, rate) {
            (Some(before), Some(rate)) if self.next_send_at > now => {
                let owed_ns = self.next_send_at.since(now).as_nanos() * u128::from(before) / u128::from(rate);
                now + Duration::from_nanos(u64::try_from(owed_ns).unwrap_or(u64::MAX / 2))
            }
            (Some(_), Some(_)) => self.next_send_at,
            _ => now,
        };
        self.rate = rate;
    }
}

impl Replicas {
    /// Limits the total bytes per second that this shard sends to replicas being filled for a move.
    pub fn set_throttle(&mut self, now: Mono, bytes_per_second: Option<u64>) {
        self.throttle.set_rate(now, bytes_per_second);
    }

    /// Returns the batch bytes sent since startup to replicas being filled for a move.
    pub fn moved_bytes(&self) -> u64 {
        self.throttle.sent
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_wire::ids::Offset;

    use super::*;
    use crate::replica::message::Append;
    use crate::replica::position::Position;

    fn append(bytes: usize) -> Body {
        Body::Append(Append {
            round: 0,
            previous: Position::default(),
            entries: vec![Entry::Batch(Bytes::from(vec![0; bytes]))].into(),
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
            forgotten_upto: Offset::ZERO,
        })
    }

    #[test]
    fn who_looks_ten_times_a_second_gets_the_rate_and_no_more() {
        let begin = Mono(0) + Duration::from_secs(60);
        let mut throttle = Throttle::default();
        throttle.set_rate(begin, Some(100_000));
        for look in 0..=100 {
            let now = begin + Duration::from_millis(100) * look;
            while throttle.is_free(now) {
                throttle.charge(now, &append(3_000));
            }
        }
        assert!((1_000_000..=1_003_000).contains(&throttle.sent), "{} bytes in 10 s", throttle.sent);
    }

    #[test]
    fn a_rate_that_is_raised_counts_at_once() {
        let now = Mono(0) + Duration::from_secs(60);
        let mut throttle = Throttle::default();
        throttle.set_rate(now, Some(1));
        throttle.charge(now, &append(1_000_000));
        assert!(!throttle.is_free(now + Duration::from_secs(3_600)));
        throttle.set_rate(now, Some(1_000_000));
        assert!(!throttle.is_free(now + Duration::from_millis(900)));
        assert!(throttle.is_free(now + Duration::from_secs(1)));
    }
}
