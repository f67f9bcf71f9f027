//! Parses periods and timeouts.

use std::time::Duration;

use ringmain_commands::time::parse_duration;

/// The minimum period. With a shorter one, the broker would do nothing else.
const PERIOD_MIN: Duration = Duration::from_secs(60);

/// Parses `off`, or a duration of at least a minute.
pub(super) fn parse_period(text: &str) -> Result<Option<Duration>, String> {
    if text == "off" {
        return Ok(None);
    }
    match parse_duration(text).map_err(|problem| format!("{problem}, or off"))? {
        short if short < PERIOD_MIN => Err("expected off, or a minute or more".to_owned()),
        length => Ok(Some(length)),
    }
}

/// Parses the lifetime of logins, which never expire if it is off. Also accepts 0 for that, like Kafka's setting.
pub(super) fn parse_lifetime(text: &str) -> Result<Option<Duration>, String> {
    if text == "0" { Ok(None) } else { parse_period(text) }
}

/// Parses a duration of at least a second.
pub(super) fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    if interval < Duration::from_secs(1) { Err("expected 1s or more".to_owned()) } else { Ok(interval) }
}

/// Parses `off`, or a duration of at least a second.
pub(super) fn parse_interval_or_off(text: &str) -> Result<Option<Duration>, String> {
    (text != "off").then(|| parse_interval(text).map_err(|problem| format!("{problem}, or off"))).transpose()
}

/// Parses a duration after which data is deleted. Unless it is zero it needs a unit, since `7` for a week would delete after seconds.
pub(super) fn parse_retention(text: &str) -> Result<Duration, String> {
    let length = parse_duration(text)?;
    if length.is_zero() || text.ends_with(|last: char| last.is_ascii_alphabetic()) {
        return Ok(length);
    }
    Err(format!("a time after which data is deleted needs a unit, as in {text}d, {text}h or {text}s"))
}

/// Like [`parse_retention`], for at least a second.
pub(super) fn parse_backup_retention(text: &str) -> Result<Duration, String> {
    parse_retention(text).and_then(|_| parse_interval(text))
}

/// Parses the consumer heartbeat interval.
pub(super) fn parse_heartbeat_interval(text: &str) -> Result<Duration, String> {
    /// With a shorter interval, clients would do little but send heartbeats.
    const INTERVAL_MIN: Duration = Duration::from_millis(100);
    match parse_duration(text)? {
        interval if interval < INTERVAL_MIN => Err("expected 100ms or more".to_owned()),
        every => Ok(every),
    }
}

/// Parses a timeout, which must be representable in the Kafka protocol.
pub(super) fn parse_timeout_max(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text)?;
    let fits = i32::try_from(timeout.as_millis()).is_ok_and(|ms| ms > 0);
    if fits { Ok(timeout) } else { Err(format!("expected 1ms to {}ms, which is about 24 days", i32::MAX)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_count_for_a_minute_or_more_or_for_ever() {
        assert_eq!([parse_lifetime("0"), parse_lifetime("off")], [Ok(None), Ok(None)]);
        assert_eq!(parse_lifetime("60"), Ok(Some(Duration::from_secs(60))));
        assert!(parse_lifetime("59s").is_err(), "some clients would do nothing else");
    }
}
