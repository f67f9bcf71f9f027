//! Decides how long to wait before a failed export is retried.

use std::time::{Duration, SystemTime};

use hyper::header::{DATE, HeaderMap, HeaderName, RETRY_AFTER};

/// The mean delay before each retry. After the last retry, the spans are dropped.
pub(super) const BACKOFFS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];
/// The cap on the delay that a collector can request, so that one wrong response does not end tracing.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// Returns the delay in `Retry-After`. A date is compared with the response's `Date` if there is one, because clocks differ.
pub(super) fn requested_delay(headers: &HeaderMap, now: SystemTime) -> Duration {
    let text = |name: HeaderName| headers.get(name)?.to_str().ok();
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let seconds = text(RETRY_AFTER).and_then(|text| text.parse().ok()).map(Duration::from_secs);
    let delay = seconds.or_else(|| date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or(now)).ok());
    delay.unwrap_or_default().min(RETRY_AFTER_MAX)
}

/// Returns a delay of at least `requested`, with jitter so that the nodes of a cluster do not retry at the same time.
pub(super) fn delay(backoff: Duration, requested: Duration, random: u64) -> Duration {
    requested.max(backoff / 2) + backoff * (random % 1000) as u32 / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:00 GMT").unwrap();
        let seconds = |values: &[&str]| {
            let values = values.iter().map(|value| value.parse().unwrap());
            requested_delay(&[RETRY_AFTER, DATE].into_iter().zip(values).collect(), now).as_secs()
        };
        let later = "Sun, 06 Nov 1994 08:49:37 GMT";
        for value in ["37", later, "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"] {
            assert_eq!(seconds(&[value]), 37, "{value}");
        }
        assert_eq!(seconds(&[later, "Sun, 06 Nov 1994 08:49:30 GMT"]), 7);
        assert_eq!(
            ["soon", "-1", "Sun, 06 Nov 1994 08:00:00 GMT", "86400"].map(|it| seconds(&[it])),
            [0, 0, 0, 600]
        );
    }

    #[test]
    fn jitter_never_shortens_a_requested_delay() {
        let range = |seconds| {
            [0, 999].map(|random| delay(BACKOFFS[0], Duration::from_secs(seconds), random).as_millis())
        };
        assert_eq!([range(0), range(5)], [[500, 1499], [5000, 5999]]);
    }
}
