//! Lengths of time that may be off.

use std::time::Duration;

use ringmain_commands::time::parse_duration;

/// Smallest of them: less would be nothing else.
const PERIOD_MIN: Duration = Duration::from_secs(60);

/// `off`, or a length of time of a minute or more.
pub(in crate::cli) fn parse_period(text: &str) -> Result<Option<Duration>, String> {
    if text == "off" {
        return Ok(None);
    }
    match parse_duration(text).map_err(|problem| format!("{problem}, or off"))? {
        short if short < PERIOD_MIN => Err("expected off, or a minute or more".to_owned()),
        length => Ok(Some(length)),
    }
}

/// The same for logins, which count for ever where that is off. Kafka's setting has 0 for it.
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
