//! Collects a run's measurements, prints each next to its goal, and checks whether the goals are met.

use core::fmt;

use serde_json::{Value, json};

use super::error::SiegeError;

/// Factor by which a figure may exceed its goal in a non-strict run. Machines are shared, and the defects that goals are meant to catch
/// have a larger effect.
const LENIENT_FACTOR: f64 = 5.0;

/// How a report is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One line per figure.
    Text,
    /// One JSON object per run.
    Json,
}

/// How figures are printed, and how strictly their goals are enforced.
#[derive(Clone, Copy, Debug)]
pub struct Reporting {
    /// The output format.
    pub format: Format,
    /// Whether goals are enforced exactly. Use this only on an otherwise idle machine.
    pub strict: bool,
}

impl Reporting {
    /// Prints a human-readable report. With JSON output it goes to stderr.
    pub(super) fn report(&self, report: &impl fmt::Display) {
        match self.format {
            Format::Text => println!("{report}"),
            Format::Json => eprintln!("{report}"),
        }
    }
}

/// The goal for a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Goal {
    /// No goal: the figure is only reported.
    Reported,
    /// The figure must be below this value, or below [`LENIENT_FACTOR`] times this value in a non-strict run.
    Below(f64),
    /// The figure must be below this value in a strict run, and is otherwise only reported. Used for latency comparisons, which are noisy.
    BelowWhenQuiet(f64),
}

/// One measurement.
#[derive(Clone, Debug)]
struct Figure {
    name: &'static str,
    value: f64,
    unit: &'static str,
    goal: Goal,
}

/// Everything a run measured, in the order measured.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    run: String,
    figures: Vec<Figure>,
}

impl Figures {
    /// Creates an empty set of figures for the run described by `run`.
    pub(crate) fn of(run: String) -> Self {
        Self { run, figures: Vec::new() }
    }

    /// Adds a figure.
    pub(crate) fn add(&mut self, name: &'static str, value: f64, unit: &'static str, goal: Goal) {
        self.figures.push(Figure { name, value, unit, goal });
    }

    /// Prints all figures, and fails if any misses its goal.
    pub(crate) fn finish(&self, Reporting { format, strict }: Reporting) -> Result<(), SiegeError> {
        match format {
            Format::Text => println!("{self}"),
            Format::Json => println!("{}", self.to_json()),
        }
        let missed: Vec<String> =
            self.figures.iter().filter(|figure| !figure.is_met(strict)).map(ToString::to_string).collect();
        if missed.is_empty() {
            return Ok(());
        }
        Err(SiegeError::broken(format!("each figure meets its goal: {}", missed.join("; "))))
    }

    fn to_json(&self) -> Value {
        let figures: Vec<Value> = self.figures.iter().map(Figure::to_json).collect();
        json!({ "run": self.run, "figures": figures })
    }
}

impl Figure {
    fn is_met(&self, strict: bool) -> bool {
        match self.goal {
            Goal::Reported => true,
            Goal::Below(goal) => self.value < goal * if strict { 1.0 } else { LENIENT_FACTOR },
            Goal::BelowWhenQuiet(goal) => !strict || self.value < goal,
        }
    }

    fn goal(&self) -> Option<f64> {
        match self.goal {
            Goal::Reported => None,
            Goal::Below(goal) | Goal::BelowWhenQuiet(goal) => Some(goal),
        }
    }

    fn to_json(&self) -> Value {
        let met = self.goal().map(|_| self.is_met(true));
        json!({ "name": self.name, "value": self.value, "unit": self.unit, "below": self.goal(), "met": met })
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.run)?;
        self.figures.iter().try_for_each(|figure| write!(out, "\n  {figure}"))
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, unit, .. } = self;
        write!(out, "{name}: {value:.2} {unit}")?;
        match self.goal() {
            Some(goal) if self.is_met(true) => write!(out, " (goal: below {goal} {unit})"),
            Some(goal) => write!(out, " (missed: the goal is below {goal} {unit})"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finish(goal: Goal, strict: bool) -> bool {
        let mut figures = Figures::of("a run".to_owned());
        figures.add("start", 4.0, "s", goal);
        figures.finish(Reporting { format: Format::Text, strict }).is_ok()
    }

    #[test]
    fn a_missed_goal_fails_the_run() {
        assert!(finish(Goal::Reported, true));
        assert!(finish(Goal::Below(5.0), true));
        assert!(!finish(Goal::Below(4.0), true));
        assert!(!finish(Goal::BelowWhenQuiet(3.0), true));
    }

    #[test]
    fn beside_other_work_only_a_wide_miss_fails_it() {
        assert!(finish(Goal::Below(3.0), false));
        assert!(!finish(Goal::Below(0.5), false));
        assert!(finish(Goal::BelowWhenQuiet(0.5), false));
    }

    #[test]
    fn what_was_not_measured_meets_no_goal() {
        let mut figures = Figures::of("a run".to_owned());
        figures.add("start", f64::NAN, "s", Goal::Below(3.0));
        assert!(figures.finish(Reporting { format: Format::Json, strict: false }).is_err());
    }

    #[test]
    fn goals_stand_beside_figures() {
        let mut figures = Figures::of("a run".to_owned());
        figures.add("start", 0.25, "s", Goal::Below(3.0));
        figures.add("stop", 4.0, "s", Goal::BelowWhenQuiet(3.0));
        figures.add("memory", 2.0, "KiB", Goal::Reported);
        let text = "a run\n  start: 0.25 s (goal: below 3 s)\n  stop: 4.00 s (missed: the goal is below 3 s)\n  \
                    memory: 2.00 KiB";
        assert_eq!(figures.to_string(), text);
        let start = json!({ "name": "start", "value": 0.25, "unit": "s", "below": 3.0, "met": true });
        let stop = json!({ "name": "stop", "value": 4.0, "unit": "s", "below": 3.0, "met": false });
        let memory = json!({ "name": "memory", "value": 2.0, "unit": "KiB", "below": null, "met": null });
        assert_eq!(figures.to_json(), json!({ "run": "a run", "figures": [start, stop, memory] }));
    }
}
