//! The settings of the section `transaction`.

use std::time::Duration;

use ringmain_commands::time::parse_duration;

use super::Key;

pub(in crate::cli) const TIMEOUT_MAX: Key = Key {
    name: "transaction.timeout_max",
    flag: "--transaction-timeout-max",
    unit: "time",
    default: "15m",
    what: "longest transaction timeout that a producer may ask for (transaction.max.timeout.ms)",
    check: |text| parse_timeout_max(text).map(drop),
};

/// Parses a timeout, which must be representable in the Kafka protocol.
pub(in crate::cli) fn parse_timeout_max(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text)?;
    let fits = i32::try_from(timeout.as_millis()).is_ok_and(|ms| ms > 0);
    if fits { Ok(timeout) } else { Err(format!("expected 1ms to {}ms, which is about 24 days", i32::MAX)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_that_of_the_coordinator_and_the_range_that_of_kafka() {
        assert_eq!(
            parse_timeout_max(TIMEOUT_MAX.default),
            Ok(ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT)
        );
        assert_eq!(
            ["0ms", "1ms", "2147483647ms", "25d"].map(|text| parse_timeout_max(text).is_ok()),
            [false, true, true, false]
        );
    }
}
