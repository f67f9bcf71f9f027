//! Parses and formats human-readable times and durations.

pub use ringmain_admin::time::parse_duration;
use ringmain_base::units::parse_rfc3339_ns;
pub use ringmain_base::units::{format_exact_time, format_time};
use ringmain_wire::ids::TimestampMs;

/// The expected formats, for the error about an invalid time.
const EXPECTED_FORMATS: &str = "expected milliseconds since 1970, seconds followed by s, RFC 3339 such as 2026-01-31T12:00:00Z, or an \
                      age such as -1h";
/// Millisecond values in this range are all before 1973, so the user must have meant seconds.
const LIKELY_SECONDS_RANGE: core::ops::Range<i64> = 100_000_000..100_000_000_000;
const SECOND_MS: i64 = 1000;

/// Parses milliseconds since 1970, or seconds with an `s`, RFC 3339, or an age (`-90s`, `-30m`, `-1h`, `-2d`, `-1w`) before `now`.
///
/// # Errors
/// Returns an error that describes the expected formats.
pub(crate) fn parse_time(text: &str, now: TimestampMs) -> Result<TimestampMs, String> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let read = if let Some(age) = text.strip_prefix('-') {
        let age_ms =
            parse_duration(age).ok().filter(|_| age.ends_with(|last: char| last.is_ascii_alphabetic()));
        let age_ms = age_ms.and_then(|age| i64::try_from(age.as_millis()).ok());
        age_ms.map(|age_ms| now.get().saturating_sub(age_ms).max(0))
    } else if let Some(seconds) = text.strip_suffix('s').filter(|seconds| is_number(seconds)) {
        seconds.parse::<i64>().ok().and_then(|seconds| seconds.checked_mul(SECOND_MS))
    } else if is_number(text) {
        let number = text.parse().ok();
        if number.is_some_and(|number| LIKELY_SECONDS_RANGE.contains(&number)) {
            return Err(format!("{text} ms after 1970 are before 1973: for seconds write {text}s"));
        }
        number
    } else {
        parse_rfc3339(text)
    };
    read.map(TimestampMs).ok_or_else(|| format!("{text:?} is not a time: {EXPECTED_FORMATS}"))
}

/// Parses the time that selects a backup: any time that other commands take, or a minute such as `2026-01-31T12:00`, which is in UTC
/// unless an offset follows.
///
/// # Errors
/// Returns an error that describes the expected formats.
pub fn parse_backup_time(text: &str) -> Result<TimestampMs, String> {
    let minute = text.split_at_checked("2026-01-31T12:00".len()).and_then(|(minute, offset)| {
        let offset = if offset.is_empty() { "Z" } else { offset };
        parse_rfc3339(&format!("{minute}:00{offset}")).filter(|_| !offset.starts_with('.'))
    });
    minute.map_or_else(|| parse_time(text, crate::clock::now()), |at| Ok(TimestampMs(at)))
}

/// Parses an RFC 3339 date and time into milliseconds since 1970, rounded down.
fn parse_rfc3339(text: &str) -> Option<i64> {
    parse_rfc3339_ns(text)?.div_euclid(1_000_000).try_into().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: TimestampMs = TimestampMs(1_700_000_000_000);

    fn read(text: &str) -> Option<i64> {
        parse_time(text, NOW).ok().map(TimestampMs::get)
    }

    #[test]
    fn a_backup_is_selected_by_a_minute_or_by_its_printed_time() {
        for text in ["2023-11-14T22:13", "2023-11-14 22:13", "2023-11-14T22:13Z", "2023-11-14T23:13+01:00"] {
            assert_eq!(parse_backup_time(text), Ok(TimestampMs(1_699_999_980_000)), "{text}");
        }
        let at = TimestampMs(1_700_000_000_007);
        assert_eq!(parse_backup_time(&format_exact_time(at)), Ok(at));
        for text in ["2023-11-14", "2023-11-14T22", "2023-11-14T22:13.5Z", "2023-11-14T22:1\u{e4}", "now"] {
            assert!(parse_backup_time(text).is_err(), "{text}");
        }
    }

    #[test]
    fn points_in_time_are_written_as_they_are_read() {
        for text in ["1970-01-01T00:00:00Z", "2024-02-29T23:59:59Z", "2026-12-31T12:30:05Z"] {
            assert_eq!(format_time(TimestampMs(read(text).unwrap())), text);
        }
    }

    #[test]
    fn points_in_time_are_read_in_all_three_forms() {
        assert_eq!(read("1700000000123"), Some(1_700_000_000_123));
        assert_eq!(read("1700000000s"), Some(1_700_000_000_000));
        assert_eq!(read("99999999"), Some(99_999_999));
        assert_eq!(read("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(read("2023-11-14T22:13:20Z"), Some(1_700_000_000_000));
        assert_eq!(read("2023-11-14T23:13:20.1239+01:00"), Some(1_700_000_000_123));
        assert_eq!(read("2023-11-14 18:43:20.5-03:30"), Some(1_700_000_000_500));
        assert_eq!(read("2000-02-29t00:00:00z"), Some(951_782_400_000));
        assert_eq!(read("-1h"), Some(NOW.get() - 3_600_000));
        assert_eq!(read("-2d"), Some(NOW.get() - 172_800_000));
        assert_eq!(read("-500ms"), Some(NOW.get() - 500));
    }

    #[test]
    fn what_is_no_time_is_refused() {
        let wrong = [
            "",
            "-",
            "-1",
            "-h",
            "now",
            "1h",
            "1700000000",
            "s",
            "99999999999999999s",
            "2023-11-14",
            "2023-11-14T22:13:20",
            "2023-02-29T00:00:00Z",
            "2023-13-01T00:00:00Z",
            "2023-11-14T24:00:00Z",
            "2023-11-14T22:13:20.Z",
            "2023-11-14T22:13:20+1:00",
            "2023-11-14T22:13:20Zx",
            "99999999999999999999",
            "2023-11-14T22:13:20\u{e4}",
        ];
        for text in wrong {
            assert_eq!(read(text), None, "{text:?}");
        }
    }

    #[test]
    fn leap_seconds_and_extreme_times_are_handled() {
        assert_eq!(read("2016-12-31T23:59:60Z"), read("2016-12-31T23:59:59.999Z"));
        assert_eq!(read("1969-12-31T23:59:59.5Z"), Some(-500));
        assert_eq!(read("2023-11-14T22:13:60Z"), None);
        assert_eq!(read("2023-11-14T22:13:20+24:00"), None);
        assert_eq!(format_time(TimestampMs(-1)), "1969-12-31T23:59:59Z");
        assert_eq!(format_time(TimestampMs(i64::MAX)), "9223372036854775807 ms after 1970");
    }

    #[test]
    fn lengths_of_time_need_no_unit_for_seconds() {
        assert_eq!(parse_duration("5"), Ok(Duration::from_secs(5)));
        assert_eq!(parse_duration("0.5"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        for (text, seconds) in [("0.125h", 450), ("1.5d", 129_600), ("2w", 1_209_600), ("0", 0)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("0.333h").map(|length| length.as_secs()), Ok(1_198));
        let overflow = "18446744073709551615s1000ms";
        for wrong in ["", "s", "-1", "1y", "5M", "1h30", "1e3", "inf", "NaN", "1 s", "99999999999h", overflow]
        {
            assert!(parse_duration(wrong).is_err(), "{wrong:?}");
        }
    }
}
