//! Formats timestamps.

use ringmain_wire::ids::TimestampMs;
use time::OffsetDateTime;

const SECOND_MS: i64 = 1000;

/// Formats `at` as RFC 3339 in UTC, to the second.
pub fn format_time(at: TimestampMs) -> String {
    match OffsetDateTime::from_unix_timestamp(at.get().div_euclid(SECOND_MS)) {
        Ok(at) => format!("{}T{:02}:{:02}:{:02}Z", at.date(), at.hour(), at.minute(), at.second()),
        // Producers choose timestamps, so they can lie beyond the year 9999.
        Err(_) => format!("{} ms after 1970", at.get()),
    }
}

/// Formats `at` as RFC 3339 in UTC, to the millisecond. A backup's time rounded down would select the backup before it.
pub fn format_exact_time(at: TimestampMs) -> String {
    format_time(at).replace('Z', &format!(".{:03}Z", at.get().rem_euclid(SECOND_MS)))
}
