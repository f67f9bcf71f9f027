//! The optional limit on each client's request rate. Logic without IO.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::time::Instant;

use super::problem::Problem;

/// Maximum number of individually tracked clients. All further clients share one allowance.
const CLIENTS_MAX: usize = 10_000;
/// The burst window: this much unused allowance may be spent at once.
const BURST: Duration = Duration::from_secs(1);

/// Limits each client's average request rate with the generic cell rate algorithm (ITU-T I.371).
#[derive(Debug)]
pub(super) struct Rate {
    /// The interval between evenly spaced requests.
    interval: Duration,
    /// Each client's theoretical arrival time: when its requests would be done if evenly spaced. The key `None` covers all untracked
    /// clients.
    arrival_times: BTreeMap<Option<IpAddr>, Instant>,
    /// When expired entries were last swept. Sweeping on every request would benefit a flooding client.
    last_sweep: Option<Instant>,
}

impl Rate {
    /// Creates a limit of `per_second` requests per second.
    pub(super) fn of(per_second: NonZeroU32) -> Self {
        Self { interval: BURST / per_second.get(), arrival_times: BTreeMap::new(), last_sweep: None }
    }

    /// Charges one request to a client.
    ///
    /// # Errors
    /// Returns an error with a retry delay if the request exceeds the rate.
    pub(super) fn take(&mut self, now: Instant, client: IpAddr) -> Result<(), Problem> {
        let client = Some(client);
        let is_due = self.last_sweep.is_none_or(|swept_at| now - swept_at >= BURST);
        if is_due && self.arrival_times.len() >= CLIENTS_MAX && !self.arrival_times.contains_key(&client) {
            // A client that has been idle long enough is equivalent to a new one.
            self.arrival_times.retain(|_, arrival_times| *arrival_times > now);
            self.last_sweep = Some(now);
        }
        let is_tracked = self.arrival_times.len() < CLIENTS_MAX || self.arrival_times.contains_key(&client);
        let arrival_times = self.arrival_times.entry(client.filter(|_| is_tracked)).or_insert(now);
        let next = (*arrival_times).max(now) + self.interval;
        let early = next.saturating_duration_since(now + BURST);
        if early > Duration::ZERO {
            let detail =
                "this address sends more requests than listen.http_rate allows; send several records in one";
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited", detail)
                .retry_after(Duration::from_secs(early.as_secs() + 1)));
        }
        *arrival_times = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::traffic;

    fn client(number: usize) -> IpAddr {
        Ipv4Addr::from(u32::try_from(number).unwrap()).into()
    }

    #[test]
    fn each_client_may_spend_a_second_at_once_and_then_goes_on_evenly() {
        let mut rate = Rate::of(NonZeroU32::new(10).unwrap());
        let began = traffic::now();
        let at = |millis| began + Duration::from_millis(millis);
        let drained =
            |rate: &mut Rate, now, number| (0..20).filter(|_| rate.take(now, client(number)).is_ok()).count();
        assert_eq!((drained(&mut rate, at(0), 1), drained(&mut rate, at(0), 2)), (10, 10));
        assert_eq!(drained(&mut rate, at(99), 1), 0, "it is too early");
        assert_eq!(drained(&mut rate, at(300), 1), 3);
        assert_eq!(drained(&mut rate, at(9_000), 1), 10, "no more than a second is saved up");
    }

    #[test]
    fn clients_without_a_place_share_one_until_others_are_silent() {
        let mut rate = Rate::of(NonZeroU32::new(1).unwrap());
        let began = traffic::now();
        for number in 0..CLIENTS_MAX {
            assert!(rate.take(began, client(number)).is_ok());
        }
        assert!(rate.take(began, client(CLIENTS_MAX)).is_ok());
        assert!(rate.take(began, client(CLIENTS_MAX + 1)).is_err());
        assert_eq!(rate.arrival_times.len(), CLIENTS_MAX + 1, "what clients send must not make it grow");
        let later = began + Duration::from_secs(2);
        assert!(rate.take(later, client(CLIENTS_MAX + 1)).is_ok());
        assert_eq!(rate.arrival_times.len(), 1);
    }
}
