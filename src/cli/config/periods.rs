//! Parses periods that can be turned off.

use std::time::Duration;

use ringmain_commands::time::parse_duration;

/// The minimum period. With a shorter one, the broker would do nothing else.
const PERIOD_MIN: Duration = Duration::from_secs(60);

/// Parses `off`, or a duration of at least a minute.
pub(in crate::cli) fn parse_period(text: &str) -> Result<Option<Duration>, String> {
    if text == "off" {
        return Ok(None);
    }
    match parse_duration(text).map_err(|problem| format!("{problem}, or off"))? {
        short if short < PERIOD_MIN => Err("expected off, or a minute or more".to_owned()),
        length => Ok(Some(length)),
    }
}

/// Parses the lifetime of logins, which never expire if it is off. Also accepts 0 for that, like Kafka's setting.
pub(in crate::cli) fn parse_lifetime(text: &str) -> Result<Option<Duration>, String> {
    if text == "0" { Ok(None) } else { parse_period(text) }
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
