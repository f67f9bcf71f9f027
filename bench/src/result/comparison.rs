//! The result of a comparison and its derived values: medians, spreads and pairwise ratios.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Run, Scenario};
use crate::figures::{median, rounded};

/// Alternating runs of several targets under the same load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "Measured")]
pub struct Comparison {
    /// The command line that repeats the comparison.
    pub command: String,
    /// The scenario run in each slot.
    pub scenario: Scenario,
    /// Name of the target that represents this host's physical limit (the bare durable echo), if it was included.
    pub limit: Option<String>,
    /// The slots, in measurement order.
    pub slots: Vec<Slot>,
    /// The error that ended the comparison early, if any. The remaining slots are then missing.
    pub failure: Option<String>,
    /// Each target's figures over all rounds, in order of first appearance.
    pub targets: Vec<TargetFigures>,
    /// Ratios of each target to every earlier target and to the limit.
    pub ratios: Vec<Ratio>,
}

/// The measured part of a comparison; the rest is derived from it.
#[derive(Deserialize)]
struct Measured {
    command: String,
    scenario: Scenario,
    limit: Option<String>,
    slots: Vec<Slot>,
    #[serde(default)]
    failure: Option<String>,
}

/// One run of one target.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Slot {
    /// The round, starting at 1. Slots of the same round are compared with each other.
    pub round: u32,
    /// Number of attempts; more than one if too much CPU time was stolen.
    pub attempts: u32,
    /// The slot's result, which also names its target.
    pub run: Run,
}

/// One target's figures over all rounds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TargetFigures {
    /// The target's name.
    pub target: String,
    /// The figures for which its runs have enough samples.
    pub figures: BTreeMap<Figure, Spread>,
}

/// Per-round ratios of one target's figures to another's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ratio {
    /// The target in the numerator.
    pub target: String,
    /// The target in the denominator.
    pub to: String,
    /// The figures that both targets have in at least one round.
    pub figures: BTreeMap<Figure, Spread>,
}

/// A figure over several rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spread {
    /// The median value.
    pub median: f64,
    /// The lowest value.
    pub lowest: f64,
    /// The highest value.
    pub highest: f64,
    /// Number of rounds that have this figure.
    pub rounds: usize,
}

/// A metric by which targets are compared. Latencies are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    /// Median from send to acknowledgement.
    AckP50Us,
    /// 99th percentile from send to acknowledgement.
    AckP99Us,
    /// 99.9th percentile from send to acknowledgement.
    AckP999Us,
    /// Maximum from send to acknowledgement.
    AckMaxUs,
    /// Median from send to consumer.
    EndToEndP50Us,
    /// 99th percentile from send to consumer.
    EndToEndP99Us,
    /// 99.9th percentile from send to consumer.
    EndToEndP999Us,
    /// Records acknowledged a second.
    RecordsPerSecond,
    /// Millions of bytes acknowledged a second.
    MegabytesPerSecond,
}

impl Figure {
    /// All figures.
    pub const ALL: [Self; 9] = [
        Self::AckP50Us,
        Self::AckP99Us,
        Self::AckP999Us,
        Self::AckMaxUs,
        Self::EndToEndP50Us,
        Self::EndToEndP99Us,
        Self::EndToEndP999Us,
        Self::RecordsPerSecond,
        Self::MegabytesPerSecond,
    ];

    /// Returns this figure for `run`, or `None` if there are not enough samples.
    pub fn of(self, run: &Run) -> Option<f64> {
        let (ack, end_to_end) = (&run.send_to_ack.summary, run.end_to_end.as_ref().map(|it| &it.summary));
        match self {
            Self::AckP50Us => ack.p50_us,
            Self::AckP99Us => ack.p99_us,
            Self::AckP999Us => ack.p999_us,
            Self::AckMaxUs => ack.max_us,
            Self::EndToEndP50Us => end_to_end?.p50_us,
            Self::EndToEndP99Us => end_to_end?.p99_us,
            Self::EndToEndP999Us => end_to_end?.p999_us,
            Self::RecordsPerSecond => Some(run.produced.records_per_second),
            Self::MegabytesPerSecond => Some(run.produced.megabytes_per_second),
        }
    }
}

impl Spread {
    /// Returns the spread of `figures`, rounded to three decimals, or `None` if there are none.
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut figures: Vec<f64> = figures.into_iter().filter(|figure| figure.is_finite()).collect();
        let median = median(&mut figures)?;
        let (&lowest, &highest) = (figures.first()?, figures.last()?);
        Some(Self {
            median: rounded(median),
            lowest: rounded(lowest),
            highest: rounded(highest),
            rounds: figures.len(),
        })
    }
}

impl Comparison {
    /// Builds a comparison from `slots`, which may be incomplete if it was interrupted.
    pub fn new(command: String, scenario: Scenario, limit: Option<String>, slots: Vec<Slot>) -> Self {
        let targets = TargetFigures::of(&slots);
        let ratios = ratios(&slots, &targets, limit.as_deref());
        Self { command, scenario, limit, slots, failure: None, targets, ratios }
    }
}

impl From<Measured> for Comparison {
    fn from(measured: Measured) -> Self {
        let Measured { command, scenario, limit, slots, failure } = measured;
        Self { failure, ..Self::new(command, scenario, limit, slots) }
    }
}

impl TargetFigures {
    /// Computes the figures of each target in `slots`, in order of first appearance.
    pub fn of(slots: &[Slot]) -> Vec<Self> {
        let mut targets: Vec<Self> = Vec::new();
        for slot in slots {
            let name = &slot.run.target.name;
            if targets.iter().any(|target| target.target == *name) {
                continue;
            }
            let runs = slots.iter().map(|slot| &slot.run).filter(|run| run.target.name == *name);
            let figures = spreads(|figure| runs.clone().filter_map(|run| figure.of(run)).collect());
            targets.push(Self { target: name.clone(), figures });
        }
        targets
    }
}

fn spreads(figures_of: impl Fn(Figure) -> Vec<f64>) -> BTreeMap<Figure, Spread> {
    let spread = |figure| Some((figure, Spread::of(figures_of(figure))?));
    Figure::ALL.into_iter().filter_map(spread).collect()
}

fn ratios(slots: &[Slot], targets: &[TargetFigures], limit: Option<&str>) -> Vec<Ratio> {
    let mut ratios = Vec::new();
    for (index, TargetFigures { target, .. }) in targets.iter().enumerate() {
        if limit == Some(target) {
            continue;
        }
        let before = targets[..index].iter().map(|other| other.target.as_str());
        // Every target is compared with the limit, even if the limit was measured last.
        let others = limit.into_iter().chain(before.filter(|other| limit != Some(other)));
        ratios.extend(others.map(|other| ratio(slots, target, other)));
    }
    ratios
}

/// Computes ratios paired by round, so that changes in machine conditions affect both targets.
fn ratio(slots: &[Slot], target: &str, to: &str) -> Ratio {
    let run = |round: u32, name: &str| {
        let mut runs = slots.iter().filter(|slot| slot.round == round).map(|slot| &slot.run);
        runs.find(|run| run.target.name == name)
    };
    let firsts = slots.iter().filter(|slot| slot.run.target.name == target);
    let pairs: Vec<(&Run, &Run)> =
        firsts.filter_map(|slot| Some((&slot.run, run(slot.round, to)?))).collect();
    let figures = spreads(|figure| {
        pairs.iter().filter_map(|(first, second)| Some(figure.of(first)? / figure.of(second)?)).collect()
    });
    Ratio { target: target.to_owned(), to: to.to_owned(), figures }
}
