//! Parses durations.

use std::time::Duration;

use ringmain_wire::ids::TimestampMs;

/// A century is longer than any wait and too short to overflow.
const DURATION_MAX: Duration = Duration::from_secs(100 * 366 * 86_400);
/// With a longer text, humantime can overflow and panic.
const DURATION_BYTES_MAX: usize = 20;

/// Parses a duration: numbers with `ms`, `s`, `m`, `h`, `d` or `w`, or one number of seconds.
///
/// # Errors
/// Returns an error that describes the expected format.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let has_only = |letters: &str| text.chars().all(|it| it.is_ascii_digit() || letters.contains(it));
    let with_unit = if has_only(".") { &format!("{text}s") } else { text };
    // humantime would take `5M` for months, and `1 30m` for 130 minutes.
    let is_plain = has_only(".mshdw") && text.len() <= DURATION_BYTES_MAX;
    let length = is_plain.then(|| humantime::parse_duration(with_unit).ok()).flatten();
    length.filter(|&length| length <= DURATION_MAX).ok_or_else(|| {
        format!("{text:?} is not a length of time: expected a number with ms, s, m, h, d or w, as in 30s")
    })
}

/// Returns the header value for the time of a schedule. A delay such as `+2h` counts from `now`, and the broker validates anything else.
///
/// # Errors
/// Returns the error of [`parse_duration`].
pub fn resolve_due_time(text: &str, now: TimestampMs) -> Result<String, String> {
    let Some(delay) = text.strip_prefix('+') else { return Ok(text.to_owned()) };
    Ok((now.get() + parse_duration(delay)?.as_millis() as i64).to_string())
}
