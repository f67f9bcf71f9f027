//! Parses durations.

use std::time::Duration;

use ringmain_wire::ids::TimestampMs;

/// Parses a duration: a number with `ms`, `s` (the default unit), `m`, `h`, `d` or `w`.
///
/// # Errors
/// Returns an error that describes the expected format.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong =
        || format!("{text:?} is not a length of time: expected a number with ms, s, m, h, d or w, as in 30s");
    let digits = text.trim_end_matches(|unit: char| unit.is_ascii_alphabetic());
    let seconds = match &text[digits.len()..] {
        "ms" => 0.001,
        "" | "s" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        "d" => 86_400.0,
        "w" => 7.0 * 86_400.0,
        _ => return Err(wrong()),
    };
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return Err(wrong());
    }
    let number: f64 = digits.parse().map_err(|_| wrong())?;
    // A century is longer than any wait and too short to overflow.
    let length = Duration::try_from_secs_f64(number * seconds).map_err(|_| wrong())?;
    if length.as_secs() > 100 * 366 * 86_400 { Err(wrong()) } else { Ok(length) }
}

/// Returns the header value for the time of a schedule. A delay such as `+2h` counts from `now`, and the broker validates anything else.
///
/// # Errors
/// Returns the error of [`parse_duration`].
pub fn resolve_due_time(text: &str, now: TimestampMs) -> Result<String, String> {
    let Some(delay) = text.strip_prefix('+') else { return Ok(text.to_owned()) };
    Ok((now.get() + parse_duration(delay)?.as_millis() as i64).to_string())
}
