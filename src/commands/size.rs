//! The parser for sizes and byte rates in flags and settings: `67108864`, `256MiB`, `1.5GB`, `10MB/s`.

const UNITS: [(&str, u64); 12] = [
    ("", 1),
    ("B", 1),
    ("kB", 1000),
    ("KB", 1000),
    ("MB", 1000_u64.pow(2)),
    ("GB", 1000_u64.pow(3)),
    ("TB", 1000_u64.pow(4)),
    ("PB", 1000_u64.pow(5)),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];
const EXPECTED: &str = "a number of bytes, or one with kB, MB, GB, TB, PB or KiB, MiB, GiB, TiB";

/// A decimal number with a unit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Amount<'a> {
    /// Digits with at most one decimal point.
    number: &'a str,
    /// Bytes per unit.
    unit: u64,
    /// Whether the unit was written out.
    pub(crate) has_unit: bool,
}

impl<'a> Amount<'a> {
    /// Parses a size.
    pub(crate) fn from_size(text: &'a str) -> Option<Self> {
        let (number, suffix) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
        let &(_, unit) = UNITS.iter().find(|(name, _)| *name == suffix)?;
        let number = number.strip_prefix('+').unwrap_or(number).trim_end();
        let digits = number.replacen('.', "", 1);
        let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then_some(Self { number, unit, has_unit: !suffix.is_empty() })
    }

    /// Parses a rate: a size with an optional `/s`.
    pub(crate) fn from_rate(text: &'a str) -> Option<Self> {
        Self::from_size(text.strip_suffix("/s").unwrap_or(text))
    }

    /// The number of bytes as a float, for estimates.
    pub(crate) fn approximate(self) -> Option<f64> {
        Some(self.number.parse::<f64>().ok()? * self.unit as f64)
    }

    /// The number of bytes, rounded down. `None` on overflow, and for a fraction that is probably a mistake: one of single bytes, or
    /// one that would become 0, which often means "off".
    fn bytes(self) -> Option<u64> {
        let (whole, fraction) = self.number.split_once('.').unwrap_or((self.number, ""));
        let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
        // Long multiplication from the last digit is exact for any number of digits.
        let part =
            fraction.bytes().rfold(0, |carry, digit| (u64::from(digit - b'0') * self.unit + carry) / 10);
        let bytes = whole.checked_mul(self.unit)?.checked_add(part)?;
        let has_fraction = fraction.bytes().any(|digit| digit != b'0');
        (!has_fraction || (self.unit > 1 && bytes > 0)).then_some(bytes)
    }
}

/// Parses a size into bytes.
///
/// # Errors
/// Returns an error that describes the expected format.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let bytes = Amount::from_size(text).and_then(Amount::bytes);
    bytes.ok_or_else(|| format!("a size is {EXPECTED}, as in 256MiB or 1.5GB"))
}

/// Parses a rate in bytes per second.
///
/// # Errors
/// A description of the expected format.
pub fn parse_byte_rate(text: &str) -> Result<u64, String> {
    let bytes = Amount::from_rate(text).and_then(Amount::bytes);
    bytes.ok_or_else(|| format!("a rate is {EXPECTED}, with an optional /s, as in 10MB/s"))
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
        for wrong in malformed.into_iter().chain(["1.5", "0.0001kB", "99999999TiB", "18446744073709551616"]) {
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
