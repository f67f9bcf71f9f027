//! Parses and formats amounts for plans, in the decimal units in which disks and traffic are sold. No IO.

use crate::size::{parse_byte_rate, parse_size};

/// Seconds per day.
pub(super) const DAY: f64 = 86_400.0;
/// Bytes per gigabyte.
pub(super) const GB: f64 = 1e9;
/// Bytes per gibibyte.
pub(super) const GIB: f64 = 1_073_741_824.0;

const DECIMAL: [(&str, f64); 5] = [("PB", 1e15), ("TB", 1e12), ("GB", GB), ("MB", 1e6), ("kB", 1e3)];

/// Parses a size, such as `20TB` or `1.5GiB`.
///
/// # Errors
/// Returns a description of the expected format.
pub(super) fn parse_bytes(text: &str) -> Result<f64, String> {
    parse_size(text).ok().map(|bytes| bytes as f64).filter(|&bytes| bytes <= 1e18).ok_or_else(|| {
        "expected up to 1000PB, as a number with kB, MB, GB, TB, PB or KiB, MiB, GiB, TiB, as in 20TB"
            .to_owned()
    })
}

/// Parses a size of at least 1 MB.
///
/// # Errors
/// Returns a description of the expected format.
pub(super) fn parse_capacity_bytes(text: &str) -> Result<f64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < 1e6 { Err("expected 1MB or more, with a unit, as in 20TB".to_owned()) } else { Ok(bytes) }
}

/// Parses a rate in bytes per second, such as `100MB/s`.
///
/// # Errors
/// Returns a description of the expected format.
pub(super) fn parse_rate(text: &str) -> Result<f64, String> {
    // Require a unit: a bare number is unlikely to mean bytes.
    let amount = parse_byte_rate(text).ok().filter(|_| text.contains(['B', 'i']));
    let rate = amount.map(|rate| rate as f64).filter(|rate| (1.0..=1e12).contains(rate));
    rate.ok_or_else(|| "expected bytes a second from 1B/s to 1TB/s, with a unit, as in 100MB/s".to_owned())
}

/// Returns a parser for decimal numbers from `least` to `most`.
pub(super) fn between(least: f64, most: f64) -> impl Fn(&str) -> Result<f64, String> + Clone {
    move |text: &str| {
        let number = number_of(text).filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| format!("expected a number from {least} to {most}"))
    }
}

fn number_of(text: &str) -> Option<f64> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.'))
}

/// Formats bytes in the largest decimal unit that fits, with up to three decimal places. A plan can exceed the 64 bits of bytesize.
pub(super) fn bytes(amount: f64) -> String {
    match DECIMAL.into_iter().find(|&(_, unit)| amount >= unit) {
        Some((name, unit)) => format!("{} {name}", decimals(amount / unit, 3)),
        None => format!("{amount:.0} B"),
    }
}

/// Formats a rate in bytes per second.
pub(super) fn rate(amount: f64) -> String {
    format!("{}/s", bytes(amount))
}

/// Formats a number with at most `digits` decimal places. `digits` must be at least 1.
pub(super) fn decimals(number: f64, digits: usize) -> String {
    format!("{number:.digits$}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats seconds in a convenient unit.
pub(super) fn span(seconds: f64) -> String {
    let units = [("d", DAY), ("h", 3600.0), ("min", 60.0)];
    let (name, unit) = units.into_iter().find(|&(_, unit)| seconds >= unit).unwrap_or(("s", 1.0));
    format!("{} {name}", decimals(seconds / unit, 1))
}

/// Formats a rounded number with thousands separators.
pub(super) fn grouped(number: f64) -> String {
    ringmain_wire::plural::grouped(whole(number))
}

/// Rounds to the nearest integer. A century at the highest rate exceeds 64 bits.
pub(super) fn whole(number: f64) -> u128 {
    number.round() as u128
}

/// Rounds to two decimal places. Never returns negative zero, which an empty sum produces.
pub(super) fn hundredths(number: f64) -> f64 {
    (number * 100.0).round() / 100.0 + 0.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_decimal_or_binary_units() {
        assert_eq!(parse_rate("100MB/s"), Ok(1e8));
        assert_eq!(parse_rate("1.5 KiB"), Ok(1536.0));
        assert_eq!((parse_bytes("20TB"), parse_bytes("0")), (Ok(2e13), Ok(0.0)));
        for wrong in
            ["", "100", "MB/s", "-1MB/s", "0MB/s", "100Mb/s", "1e3MB", "NaNB", "2TB/s", "1MB/h", "\u{e4}B"]
        {
            assert!(parse_rate(wrong).is_err(), "{wrong:?}");
        }
        assert!(parse_capacity_bytes("20").is_err() && parse_bytes("1001PB").is_err());
        assert!(between(1.0, 9.0)("inf").is_err() && between(1.0, 9.0)("0.5").is_err());
    }

    #[test]
    fn amounts_are_written_without_needless_digits() {
        assert_eq!([18.144e12, 1e7, 0.0].map(bytes), ["18.144 TB", "10 MB", "0 B"]);
        assert_eq!([0.0, 207.0, 3630.0, 500_000.0].map(grouped), ["0", "207", "3,630", "500,000"]);
        assert_eq!([604_800.0, 5400.0, 0.0].map(span), ["7 d", "1.5 h", "0 s"]);
    }
}
