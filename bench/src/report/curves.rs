//! Builds charts from runs: by percentile, over time, and along a swept parameter.

use hdrhistogram::Histogram;

use super::chart::{Chart, Dimension, Point, Scale, Series};
use super::paint::Paint;
use super::unit::Unit;
use crate::latency::LatencySummary;
use crate::result::{DamagedHistogram, Figure, LatencyResult, Run, Second, Spread, Sweep};

/// A percentile is drawn only with this many samples above it.
const SAMPLES_ABOVE_MIN: f64 = 10.0;
/// Points of a percentile curve in each factor of ten.
const POINTS_PER_DECADE: u32 = 20;
const ACK: &str = "Latency from send to acknowledgement";

/// One target and its runs, one a round.
pub(super) struct Rounds<'a> {
    /// Unique among the targets shown together.
    pub(super) name: String,
    pub(super) paint: Paint,
    pub(super) runs: Vec<&'a Run>,
}

/// Latency against percentile, with the distance to 100 % on a logarithmic scale.
pub(super) fn percentiles(
    name: &str,
    title: &str,
    what: &str,
    targets: &[Rounds<'_>],
    latency: impl Fn(&Run) -> Option<&LatencyResult>,
) -> Result<Option<Chart>, DamagedHistogram> {
    let mut series = Vec::new();
    for Rounds { name, paint, runs } in targets {
        let histograms = runs.iter().filter_map(|run| latency(run)).map(|latency| latency.histogram.decode());
        let histograms: Vec<_> = histograms.collect::<Result<_, _>>()?;
        let samples = histograms.iter().map(Histogram::len).min().unwrap_or(0);
        let one_in_max = samples as f64 / SAMPLES_ABOVE_MIN;
        let points = (0..)
            .map(|step| 10_f64.powf(f64::from(step) / f64::from(POINTS_PER_DECADE)))
            .take_while(|&one_in| one_in <= one_in_max * 1.000_001)
            .filter_map(|one_in| {
                let at =
                    |histogram: &Histogram<u64>| histogram.value_at_quantile(1.0 - 1.0 / one_in) as f64 / 1e3;
                point(one_in, histograms.iter().map(at))
            })
            .collect();
        series.push(Series { label: name.clone(), paint: *paint, points, dots: false });
    }
    let furthest = series.iter().filter_map(|series| series.points.last()).map(|point| point.x);
    let furthest = furthest.fold(1.0, f64::max);
    let named = [2.0, 10.0, 100.0, 1e3, 1e4, 1e5, 1e6, 1e7];
    let ticks = named.into_iter().filter(|&one_in| one_in <= furthest * 1.000_001).collect();
    let x = Dimension {
        ticks,
        ..Dimension::new("Records that were faster", Unit::Percentile, Scale::Logarithmic)
    };
    Ok(chart(name, title, x, Dimension::new(what, Unit::Latency, Scale::Logarithmic), series))
}

/// Charts a per-second latency figure over time.
pub(super) fn over_time(
    name: &str,
    title: &str,
    targets: &[Rounds<'_>],
    figure: fn(&LatencySummary) -> Option<f64>,
) -> Option<Chart> {
    let y = Dimension::new(ACK, Unit::Latency, Scale::Logarithmic);
    by_second(name, title, targets, y, |second| figure(&second.send_to_ack))
}

/// Records acknowledged in each second against time.
pub(super) fn throughput_over_time(targets: &[Rounds<'_>]) -> Option<Chart> {
    let y = Dimension::new("Records acknowledged in each second", Unit::Number, Scale::Linear);
    // Skip a partial last second, which would look like a drop.
    by_second("throughput-over-time", "Throughput over time", targets, y, |second| {
        (second.ended_at.fract() < 1e-6).then_some(second.produced_records as f64)
    })
}

fn by_second(
    name: &str,
    title: &str,
    targets: &[Rounds<'_>],
    y: Dimension,
    figure: impl Fn(&Second) -> Option<f64>,
) -> Option<Chart> {
    let series = targets.iter().map(|Rounds { name, paint, runs }| {
        let seconds = runs.iter().map(|run| run.seconds.len()).max().unwrap_or(0);
        let points = (0..seconds).filter_map(|index| {
            let seconds = runs.iter().filter_map(|run| run.seconds.get(index));
            let ended_at = seconds.clone().map(|second| second.ended_at).next()?;
            point(ended_at, seconds.filter_map(&figure))
        });
        Series { label: name.clone(), paint: *paint, points: points.collect(), dots: false }
    });
    let x = Dimension::new("Time since the measurement began", Unit::Seconds, Scale::Linear);
    chart(name, title, x, y, series.collect())
}

/// Charts latency against a sweep's parameter, and also throughput unless a schedule fixes it.
pub(super) fn along_parameter(sweep: &Sweep, targets: &[(&str, Paint)]) -> Vec<Chart> {
    let runs = || sweep.points.iter().flat_map(|point| &point.slots).map(|slot| &slot.run);
    let has_schedule = runs().any(|run| run.offered_records_per_second.is_some());
    let latencies = [Figure::AckP50Us, Figure::AckP99Us];
    let reach: Vec<f64> = runs().flat_map(|run| latencies.map(|figure| figure.of(run))).flatten().collect();
    let throughput = match sweep.parameter.as_str() {
        _ if has_schedule => None,
        "record_bytes" => Some(Figure::MegabytesPerSecond),
        _ => Some(Figure::RecordsPerSecond),
    };
    let throughputs: Vec<f64> = runs().filter_map(|run| throughput?.of(run)).collect();
    let charts = latencies.into_iter().chain(throughput).filter_map(|figure| {
        let (name, title, y) = match figure {
            Figure::AckP50Us => ("median", "Median latency", latency_axis(&reach)),
            Figure::AckP99Us => ("p99", "99th percentile", latency_axis(&reach)),
            Figure::MegabytesPerSecond => {
                let y = Dimension::new("Acknowledged, MB/s", Unit::Number, spacing(&throughputs));
                ("throughput", "Throughput", y)
            }
            _ => {
                let y = Dimension::new("Records acknowledged a second", Unit::Number, spacing(&throughputs));
                ("throughput", "Throughput", y)
            }
        };
        let series = targets.iter().map(|&(name, paint)| {
            // Keep the points in load order: the curve bends back where more load yields less throughput.
            let points = sweep.points.iter().filter_map(|at| {
                let runs = at.slots.iter().map(|slot| &slot.run).filter(|run| run.target.name == name);
                let x = if is_knee(sweep) {
                    Spread::of(runs.clone().map(|run| run.produced.records_per_second))?.median
                } else {
                    at.value
                };
                point(x, runs.filter_map(|run| figure.of(run)))
            });
            Series { label: name.to_owned(), paint, points: points.collect(), dots: true }
        });
        let (x, suffix) = parameter_axis(sweep);
        let stem = sweep.parameter.replace(['_', ' '], "-");
        chart(&format!("{stem}-{name}"), &format!("{title} {suffix}"), x, y, series.collect())
    });
    charts.collect()
}

/// Returns whether the sweep varies the rate. It is then plotted against achieved throughput: latency is flat up to the knee, then steep.
fn is_knee(sweep: &Sweep) -> bool {
    sweep.parameter == "rate"
}

fn latency_axis(reach: &[f64]) -> Dimension {
    Dimension { reach: reach.to_vec(), ..Dimension::new(ACK, Unit::Latency, Scale::Logarithmic) }
}

/// Returns the parameter's axis and the suffix for chart titles.
fn parameter_axis(sweep: &Sweep) -> (Dimension, String) {
    if is_knee(sweep) {
        let x = Dimension::new("Records acknowledged a second", Unit::Number, Scale::Linear);
        return (x, "by throughput".to_owned());
    }
    let (title, unit) = match sweep.parameter.as_str() {
        "record_bytes" => ("Record size".to_owned(), Unit::Bytes),
        other => (capitalized(&other.replace('_', " ")), Unit::Number),
    };
    let mut ticks: Vec<f64> = sweep.points.iter().map(|point| point.value).collect();
    ticks.sort_by(f64::total_cmp);
    ticks.dedup();
    let scale = spacing(&ticks);
    let suffix = format!("by {}", title.to_lowercase());
    (Dimension { ticks, ..Dimension::new(title, unit, scale) }, suffix)
}

/// Chooses a logarithmic scale if the values span a wide range.
fn spacing(values: &[f64]) -> Scale {
    let (lowest, highest) = values
        .iter()
        .fold((f64::INFINITY, 0.0_f64), |(lowest, highest), &value| (lowest.min(value), highest.max(value)));
    if lowest > 0.0 && highest / lowest >= 50.0 { Scale::Logarithmic } else { Scale::Linear }
}

pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
}

fn point(x: f64, figures: impl Iterator<Item = f64>) -> Option<Point> {
    let Spread { median, lowest, highest, .. } = Spread::of(figures)?;
    Some(Point { x, median, lowest, highest })
}

/// Builds a chart, or returns `None` if there is nothing to draw.
fn chart(name: &str, title: &str, x: Dimension, y: Dimension, mut series: Vec<Series>) -> Option<Chart> {
    series.retain(|series| !series.points.is_empty());
    (!series.is_empty()).then(|| Chart { name: name.to_owned(), title: title.to_owned(), x, y, series })
}
