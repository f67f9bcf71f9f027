//! Formats sizes, durations and times for people, and parses times.

use bytesize::ByteSize;
use ringmain_wire::ids::TimestampMs;
use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Formats bytes in the largest binary unit that fits, with one decimal.
pub fn format_size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string()
}

/// Formats milliseconds roughly, in one unit. A negative duration counts as none.
pub fn format_duration(ms: i64) -> String {
    match ms.max(0) {
        ms if ms < SECOND_MS || (ms < 10 * SECOND_MS && ms % SECOND_MS > 0) => format!("{ms} ms"),
        ms if ms < 2 * MINUTE_MS => format!("{} s", ms / SECOND_MS),
        ms if ms < 2 * HOUR_MS => format!("{} min", ms / MINUTE_MS),
        ms if ms < 2 * DAY_MS => format!("{} h", ms / HOUR_MS),
        ms => format!("{} days", ms / DAY_MS),
    }
}

/// Formats `at` as RFC 3339 in UTC, to the second.
pub fn format_time(at: TimestampMs) -> String {
    match UtcDateTime::from_unix_timestamp(at.get().div_euclid(SECOND_MS)) {
        Ok(at) => format!("{}T{:02}:{:02}:{:02}Z", at.date(), at.hour(), at.minute(), at.second()),
        // Producers choose timestamps, so they can lie beyond the year 9999.
        Err(_) => format!("{} ms after 1970", at.get()),
    }
}

/// Formats `at` as RFC 3339 in UTC, to the millisecond. A backup's time rounded down would select the backup before it.
pub fn format_exact_time(at: TimestampMs) -> String {
    format_time(at).replace('Z', &format!(".{:03}Z", at.get().rem_euclid(SECOND_MS)))
}

/// Parses an RFC 3339 date and time (section 5.6) into nanoseconds since 1970.
///
/// Stored schedules have such times, so all releases in a cluster must accept the same texts.
pub fn parse_rfc3339_ns(text: &str) -> Option<i128> {
    time::OffsetDateTime::parse(text, &Rfc3339).ok().map(time::OffsetDateTime::unix_timestamp_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_use_a_readable_unit() {
        assert_eq!([1_023, 1_536, 5 << 30].map(format_size), ["1023 B", "1.5 KiB", "5.0 GiB"]);
        let durations =
            [-5, 900, 1_200, 3_000, 12_345, 3_600_000, 7_200_000, 259_200_000].map(format_duration);
        assert_eq!(durations, ["0 ms", "900 ms", "1200 ms", "3 s", "12 s", "60 min", "2 h", "3 days"]);
    }

    #[test]
    fn times_of_all_years_with_four_digits_are_written_as_they_are_read() {
        for text in ["0000-01-01T00:00:00.000Z", "1969-12-31T23:59:59.999Z", "9999-12-31T23:59:59.001Z"] {
            let at = TimestampMs((parse_rfc3339_ns(text).unwrap() / 1_000_000) as i64);
            assert_eq!(format_exact_time(at), text);
        }
        assert_eq!(format_exact_time(TimestampMs(i64::MAX)), "9223372036854775807 ms after 1970");
    }
}
