//! Formats figures: rounded for machine-readable reports, and in columns for people.

use std::fmt::{self, Write};

use crate::latency::LatencySummary;

/// Rounds to three decimals. More would be noise and make files longer.
pub(crate) fn rounded(figure: f64) -> f64 {
    (figure * 1000.0).round() / 1000.0
}

/// Sorts `figures` and returns their median, or `None` if there are none.
pub(crate) fn median(figures: &mut [f64]) -> Option<f64> {
    figures.sort_by(f64::total_cmp);
    let middle = figures.len() / 2;
    let upper = *figures.get(middle)?;
    Some(if figures.len() % 2 == 1 { upper } else { f64::midpoint(figures[middle - 1], upper) })
}

/// A client that is busy for more than this fraction of the time may be what limits the throughput.
const BUSY_MAX: f64 = 0.9;

/// Returns whether the figures reflect the client more than the server. `busy` is the fraction of time in which the client had work.
pub(crate) fn is_generator_bound(latency: &LatencySummary, lateness: &LatencySummary, busy: f64) -> bool {
    let is_late = match (latency.p50_us, lateness.p50_us) {
        (Some(latency), Some(lateness)) => lateness > latency / 2.0,
        _ => false,
    };
    is_late || busy > BUSY_MAX
}

pub(crate) fn write_latency_header(out: &mut String) -> fmt::Result {
    writeln!(
        out,
        "  {:<34} {:>9} {:>9} {:>9} {:>9} {:>9} {:>10}",
        "µs", "p50", "p99", "p99.9", "p99.99", "max", "per second"
    )
}

/// Writes one row of latencies. A figure with too few samples is shown as a dash.
pub(crate) fn write_latency_row(
    name: &str,
    per_second: Option<f64>,
    latency: &LatencySummary,
    out: &mut String,
) -> fmt::Result {
    let show = |figure: Option<f64>, digits: usize| {
        figure.map_or("-".to_owned(), |figure| format!("{figure:.digits$}"))
    };
    writeln!(
        out,
        "  {name:<34} {:>9} {:>9} {:>9} {:>9} {:>9} {:>10}",
        show(latency.p50_us, 1),
        show(latency.p99_us, 1),
        show(latency.p999_us, 1),
        show(latency.p9999_us, 1),
        show(latency.max_us, 1),
        show(per_second, 0),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_number_lies_between_the_middle_two() {
        assert_eq!(median(&mut [3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&mut [4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(&mut []), None);
    }

    #[test]
    fn figure_without_samples_is_shown_as_a_dash() {
        let latency = LatencySummary { samples: 20, p50_us: Some(12.34), ..LatencySummary::default() };
        let mut out = String::new();
        let written = write_latency_row("echo", None, &latency, &mut out);
        assert_eq!(written, Ok(()));
        let words: Vec<&str> = out.split_ascii_whitespace().collect();
        assert_eq!(words, ["echo", "12.3", "-", "-", "-", "-", "-"]);
    }

    #[test]
    fn late_or_always_busy_client_is_flagged() {
        let at = |p50| LatencySummary { p50_us: p50, ..LatencySummary::default() };
        let is_bound = |lateness, busy| is_generator_bound(&at(Some(100.0)), &at(lateness), busy);
        assert!(is_bound(Some(51.0), 0.1) && !is_bound(Some(49.0), 0.1));
        // A closed loop has no schedule to be late for.
        assert!(is_bound(None, 0.95) && !is_bound(None, 0.85));
    }
}
