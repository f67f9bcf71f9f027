//! Groups the runs of result documents into report sections, each with its tables and charts.

use super::chart::Chart;
use super::curves::{Rounds, along_parameter, over_time, percentiles, throughput_over_time};
use super::paint::Palette;
use super::unit::Unit;
use crate::result::{
    Comparison, Content, DamagedHistogram, Document, MeasuredTarget, Ratio, Run, Scenario, Slot, Sweep,
};

/// One document, or several runs of the same scenario.
pub(super) struct Section<'a> {
    pub(super) title: String,
    pub(super) scenario: &'a Scenario,
    /// The key of the scenario that was varied.
    pub(super) parameter: Option<&'a str>,
    /// The command lines that repeat the measurement.
    pub(super) commands: Vec<&'a str>,
    pub(super) rows: Vec<Row<'a>>,
    pub(super) ratios: &'a [Ratio],
    pub(super) charts: Vec<Chart>,
    /// Why the measurement ended early, if it did.
    pub(super) failure: Option<&'a str>,
}

/// A table row.
pub(super) struct Row<'a> {
    /// The value of the parameter that was varied.
    pub(super) at: Option<String>,
    pub(super) rounds: Rounds<'a>,
}

/// The sections of a report, in the order of their documents.
pub(super) fn sections(documents: &[Document]) -> Result<Vec<Section<'_>>, DamagedHistogram> {
    let mut palette = Palette::default();
    for document in documents {
        if let Content::Comparison(Comparison { limit: Some(limit), .. })
        | Content::Sweep(Sweep { limit: Some(limit), .. }) = &document.content
        {
            palette.limit(limit);
        }
    }
    let mut sections = Vec::new();
    let mut rest = documents;
    while let Some((first, remaining)) = rest.split_first() {
        rest = remaining;
        sections.push(match &first.content {
            Content::Comparison(comparison) => of_comparison(comparison, &mut palette)?,
            Content::Sweep(sweep) => of_sweep(sweep, &mut palette),
            Content::Run(run) => {
                let mut runs = vec![&**run];
                while let Some((Content::Run(next), remaining)) =
                    rest.split_first().map(|(next, remaining)| (&next.content, remaining))
                    && is_same_load(&next.scenario, &run.scenario)
                {
                    runs.push(next);
                    rest = remaining;
                }
                of_runs(&runs, &mut palette)?
            }
        });
    }
    Ok(sections)
}

fn of_comparison<'a>(
    comparison: &'a Comparison,
    palette: &mut Palette,
) -> Result<Section<'a>, DamagedHistogram> {
    let runs: Vec<&Run> = comparison.slots.iter().map(|slot| &slot.run).collect();
    let targets = by_target(&runs, palette);
    let rounds = comparison.slots.iter().map(|slot| slot.round).max().unwrap_or(0);
    let plural = if rounds == 1 { "" } else { "s" };
    Ok(Section {
        title: format!("Side by side, {rounds} round{plural} in turns"),
        scenario: &comparison.scenario,
        parameter: None,
        commands: vec![&comparison.command],
        charts: charts(&targets)?,
        rows: targets.into_iter().map(|rounds| Row { at: None, rounds }).collect(),
        ratios: &comparison.ratios,
        failure: comparison.failure.as_deref(),
    })
}

fn of_runs<'a>(runs: &[&'a Run], palette: &mut Palette) -> Result<Section<'a>, DamagedHistogram> {
    let targets = by_target(runs, palette);
    Ok(Section {
        title: if runs.len() == 1 {
            "One run".to_owned()
        } else {
            format!("{} runs of one load", runs.len())
        },
        scenario: &runs[0].scenario,
        parameter: None,
        commands: runs.iter().map(|run| run.command.as_str()).collect(),
        charts: charts(&targets)?,
        rows: targets.into_iter().map(|rounds| Row { at: None, rounds }).collect(),
        ratios: &[],
        failure: None,
    })
}

fn of_sweep<'a>(sweep: &'a Sweep, palette: &mut Palette) -> Section<'a> {
    let unit = if sweep.parameter == "record_bytes" { Unit::Bytes } else { Unit::Number };
    let rows = sweep.points.iter().flat_map(|point| {
        let runs: Vec<&Run> = point.slots.iter().map(|slot: &Slot| &slot.run).collect();
        by_target(&runs, palette).into_iter().map(|rounds| Row { at: Some(unit.show(point.value)), rounds })
    });
    let rows: Vec<Row<'_>> = rows.collect();
    let mut targets = Vec::new();
    for Row { rounds: Rounds { name, paint, .. }, .. } in &rows {
        if !targets.iter().any(|(known, _)| known == name) {
            targets.push((name.as_str(), *paint));
        }
    }
    let values = || sweep.points.iter().map(|point| point.value);
    let (lowest, highest) = (values().fold(f64::INFINITY, f64::min), values().fold(0.0, f64::max));
    let name = match sweep.parameter.as_str() {
        "record_bytes" => "Record size".to_owned(),
        other => super::curves::capitalized(&other.replace('_', " ")),
    };
    Section {
        title: format!("{name} from {} to {}", unit.show(lowest), unit.show(highest)),
        scenario: &sweep.scenario,
        parameter: Some(&sweep.parameter),
        commands: vec![&sweep.command],
        charts: along_parameter(sweep, &targets),
        rows,
        ratios: &[],
        failure: sweep.failure.as_deref(),
    }
}

fn charts(targets: &[Rounds<'_>]) -> Result<Vec<Chart>, DamagedHistogram> {
    let ack = "Latency from send to acknowledgement";
    let to_consumer = "Latency from send to consumer";
    let title = "Latency by percentile";
    let has_schedule =
        targets.iter().flat_map(|target| &target.runs).all(|run| run.offered_records_per_second.is_some());
    let charts = [
        percentiles("acknowledged", title, ack, targets, |run| Some(&run.send_to_ack))?,
        percentiles("consumed", title, to_consumer, targets, |run| run.end_to_end.as_ref())?,
        over_time("median-over-time", "Median of each second", targets, |latency| latency.p50_us),
        over_time("longest-over-time", "Slowest record of each second", targets, |latency| latency.max_us),
        // With a fixed schedule, throughput would be a flat line.
        if has_schedule { None } else { throughput_over_time(targets) },
    ];
    Ok(charts.into_iter().flatten().collect())
}

/// Groups runs by target, in order of first appearance. Targets with the same name are distinct if their URL, configuration or version
/// differs.
fn by_target<'a>(runs: &[&'a Run], palette: &mut Palette) -> Vec<Rounds<'a>> {
    let mut targets: Vec<Rounds<'a>> = Vec::new();
    for &run in runs {
        match targets.iter_mut().find(|target| target.runs[0].target == run.target) {
            Some(target) => target.runs.push(run),
            None => {
                let name = distinct_name(&run.target, runs);
                let paint = palette.paint(&name, run.target.acknowledgement.durability);
                targets.push(Rounds { name, paint, runs: vec![run] });
            }
        }
    }
    targets
}

/// Returns the target's name, plus whatever distinguishes it from other targets with that name.
fn distinct_name(target: &MeasuredTarget, runs: &[&Run]) -> String {
    let parts: [fn(&MeasuredTarget) -> &str; 3] = [
        |target| &target.url,
        |target| target.version.as_deref().unwrap_or("unknown version"),
        |target| &target.acknowledgement.words,
    ];
    let namesakes = || runs.iter().map(|run| &run.target).filter(|other| other.name == target.name);
    let distinguishing =
        parts.into_iter().filter(|part| namesakes().any(|other| part(other) != part(target)));
    std::iter::once(target.name.as_str())
        .chain(distinguishing.map(|part| part(target)))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns whether two scenarios are equal, ignoring the seed.
fn is_same_load(one: &Scenario, other: &Scenario) -> bool {
    let keys = one.keys().chain(other.keys()).filter(|key| *key != "seed");
    keys.into_iter().all(|key| one.get(key) == other.get(key))
}
