//! Sizes and byte rates in flags and settings: `67108864`, `256MiB`, `1.5GB`, `10MB/s`.

use bytesize::{ParseOptions, Unit};

const EXPECTED: &str = "a number of bytes, or one with kB, MB, GB, TB, PB or KiB, MiB, GiB, TiB";

/// Parses a size into bytes, rounded down.
///
/// # Errors
/// Returns an error that describes the expected format.
pub fn parse_size(text: &str) -> Result<u64, String> {
    bytes_of(text).ok_or_else(|| format!("a size is {EXPECTED}, as in 256MiB or 1.5GB"))
}

/// Parses a rate in bytes per second.
///
/// # Errors
/// A description of the expected format.
pub fn parse_byte_rate(text: &str) -> Result<u64, String> {
    let bytes = bytes_of(text.strip_suffix("/s").unwrap_or(text));
    bytes.ok_or_else(|| format!("a rate is {EXPECTED}, with an optional /s, as in 10MB/s"))
}

/// Returns `None` also for what is probably a mistake: bits as in `100Mb`, an overflow, a fraction without a unit, or one that would
/// become 0, which often means "off".
fn bytes_of(text: &str) -> Option<u64> {
    let bytes = ParseOptions::default().reject_short_units().parse(text).ok()?.as_u64();
    let is_saturated = bytes == u64::MAX && text.parse::<u64>().is_err();
    let has_fraction =
        text.split_once('.').is_some_and(|(_, rest)| rest.contains(|it| matches!(it, '1'..='9')));
    let has_prefix = text.contains(|it: char| it.is_alphabetic() && it != 'B');
    let is_mistake = text.contains('b') || is_saturated || (has_fraction && (!has_prefix || bytes == 0));
    (!is_mistake).then_some(bytes)
}

/// Formats a size so that [`parse_size`] reads it back exactly, in the first of `units` that divides it.
pub(crate) fn format_exact_size(bytes: u64, units: &[Unit]) -> String {
    let unit = units.iter().find(|unit| bytes.is_multiple_of(unit.bytes()));
    unit.map_or_else(|| bytes.to_string(), |unit| format!("{}{}", bytes / unit.bytes(), unit.symbol()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_bytes_or_have_a_binary_or_decimal_unit() {
        for (text, bytes) in [
            ("4096", 4096),
            ("+4096 ", 4096),
            ("0", 0),
            ("256MiB", 256 << 20),
            ("1 GiB", 1 << 30),
            ("2Gi", 2 << 30),
            ("1.5GiB", 3 << 29),
            (".5kB", 500),
            ("1GB", 1_000_000_000),
            ("4.35MB", 4_350_000),
            ("0.1KiB", 102),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!((parse_size(text), parse_byte_rate(text)), (Ok(bytes), Ok(bytes)), "{text}");
        }
    }

    #[test]
    fn malformed_and_overflowing_amounts_are_rejected() {
        let malformed = ["", "MiB", ".", "-1", "1.2.3MB", "1e3", "1Mb", "1M", "1\u{e4}", "1MB/h", "1/s/s"];
        for wrong in
            malformed.into_iter().chain(["1.5", "1.5B", "0.0001kB", "99999999TiB", "18446744073709551616"])
        {
            assert!(parse_size(wrong).is_err() && parse_byte_rate(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_rates_may_be_per_second() {
        assert_eq!(parse_byte_rate("10MB/s"), Ok(10_000_000));
        assert_eq!(parse_byte_rate("512/s"), Ok(512));
        assert!(parse_size("10MB/s").is_err());
    }
}
