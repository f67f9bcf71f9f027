//! Formats numbers and their units for display.

/// The unit of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// A latency, stored in microseconds and shown in the most compact unit.
    Latency,
    /// Elapsed time.
    Seconds,
    /// A size, in powers of 1,024.
    Bytes,
    /// A bare number.
    Number,
    /// A percentile expressed as one in N: 1,000 is the 99.9th percentile.
    Percentile,
}

impl Unit {
    /// Formats `value` with three significant digits and the unit.
    pub(super) fn show(self, value: f64) -> String {
        match self {
            Self::Latency if value >= 1e6 => format!("{} s", number(value / 1e6)),
            Self::Latency if value >= 1e3 => format!("{} ms", number(value / 1e3)),
            Self::Latency => format!("{} µs", number(value)),
            Self::Seconds => format!("{} s", number(value)),
            Self::Bytes if value >= 1_048_576.0 => format!("{} MiB", number(value / 1_048_576.0)),
            Self::Bytes if value >= 1_024.0 => format!("{} KiB", number(value / 1_024.0)),
            Self::Bytes => format!("{} B", number(value)),
            Self::Number => number(value),
            Self::Percentile => {
                let nines = (value.max(1.0).log10() - 2.0 - 1e-9).ceil().max(0.0) as usize;
                format!("{:.nines$} %", 100.0 - 100.0 / value.max(1.0))
            }
        }
    }
}

/// Formats a number with at least three significant digits and thousands separators, without trailing zeros after the point.
pub(super) fn number(value: f64) -> String {
    let text = measured(value);
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

/// Like `number`, but keeps the trailing zeros of non-integers, so that columns are easy to compare.
pub(super) fn measured(value: f64) -> String {
    let decimals = match value.abs() {
        _ if value.fract() == 0.0 => 0,
        below if below < 9.995 => 2,
        below if below < 99.95 => 1,
        _ => 0,
    };
    let text = format!("{value:.decimals$}");
    let whole = text.split_once('.').map_or(text.len(), |(whole, _)| whole.len());
    let mut grouped = String::new();
    for (index, digit) in text.char_indices() {
        let ends_thousand = index < whole && (whole - index).is_multiple_of(3);
        if ends_thousand && grouped.ends_with(|before: char| before.is_ascii_digit()) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits_and_groups() {
        let shown =
            [0.0, 0.25, 3.0, 12.34, 99.96, 123.4, 35_100.0, 1_234_567.0, -1_234.0, -123.0].map(number);
        let wanted = ["0", "0.25", "3", "12.3", "100", "123", "35,100", "1,234,567", "-1,234", "-123"];
        assert_eq!(shown, wanted);
    }

    #[test]
    fn what_was_measured_keeps_its_digits() {
        assert_eq!([0.297, 4.8, 0.0, 1_024.4].map(measured), ["0.30", "4.80", "0", "1,024"]);
    }

    #[test]
    fn units_are_those_that_make_it_short() {
        assert_eq!([212.0, 1_310.0, 2e6].map(|it| Unit::Latency.show(it)), ["212 µs", "1.31 ms", "2 s"]);
        assert_eq!([16.0, 1_024.0, 1_048_576.0].map(|it| Unit::Bytes.show(it)), ["16 B", "1 KiB", "1 MiB"]);
        let percentiles = [1.0, 2.0, 10.0, 100.0, 1_000.0, 10_000.0].map(|it| Unit::Percentile.show(it));
        assert_eq!(percentiles, ["0 %", "50 %", "90 %", "99 %", "99.9 %", "99.99 %"]);
    }
}
