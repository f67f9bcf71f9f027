//! Repeats a comparison for several values of one scenario key, to show how cost scales.

use super::{CompareObserver, CompareOptions, SlotStart, compare};
use crate::client_loop::{Pulse, Stop};
use crate::generator::MeasureError;
use crate::result::{Comparison, Point, Sweep};
use crate::scenario::ScenarioError;

/// What to vary.
#[derive(Clone, Debug, PartialEq)]
pub struct SweepOptions {
    /// The comparison to run at each point. Its scenario's value for the swept key is ignored.
    pub compare: CompareOptions,
    /// The key of the scenario, such as `partitions`.
    pub parameter: String,
    /// Its values, in the order in which they are measured.
    pub values: Vec<f64>,
}

/// Runs the comparison at every value. If a stop is requested or a target fails, the result covers the completed slots.
///
/// # Errors
/// As [`compare`], if no slot was completed. An invalid key or value is rejected before anything is measured.
pub fn sweep(
    options: &SweepOptions,
    stop: &Stop,
    observer: &mut dyn CompareObserver,
) -> Result<Sweep, MeasureError> {
    let steps = options.steps()?;
    let mut sweep = Sweep {
        command: options.compare.command.clone(),
        scenario: options.compare.scenario.to_data(),
        parameter: options.parameter.clone(),
        limit: None,
        points: Vec::new(),
        failure: None,
    };
    for (&value, step) in options.values.iter().zip(&steps) {
        let position = format!("{} = {value}", options.parameter);
        let compared = compare(step, stop, &mut At { audience: observer, position: &position });
        let failure = match compared {
            Err(error) if sweep.points.is_empty() => return Err(error),
            Err(error) => Some(error.to_string()),
            Ok(Comparison { slots, limit, failure, .. }) => {
                sweep.limit = limit;
                if !slots.is_empty() {
                    sweep.points.push(Point { value, slots });
                }
                failure
            }
        };
        sweep.failure = failure.map(|failure| format!("{position}, {failure}"));
        if sweep.failure.is_some() || stop.is_requested() {
            break;
        }
    }
    Ok(sweep)
}

impl SweepOptions {
    /// Returns the comparison options for each value.
    fn steps(&self) -> Result<Vec<CompareOptions>, MeasureError> {
        if self.values.is_empty() {
            return Err(ScenarioError::Value { key: "values", wanted: "at least one" }.into());
        }
        let step = |value: &f64| {
            let scenario = self.compare.scenario.with(&self.parameter, &value.to_string())?;
            let step = CompareOptions { scenario, ..self.compare.clone() };
            step.check_limit().map_err(MeasureError::Limit)?;
            Ok(step)
        };
        let mut steps = self.values.iter().map(step).collect::<Result<Vec<_>, MeasureError>>()?;
        // Targets stay warm after the first step.
        steps.iter_mut().skip(1).for_each(|step| step.warm_up_runs_max = 0);
        Ok(steps)
    }
}

/// Adds the current parameter value to each slot notification.
struct At<'a> {
    audience: &'a mut dyn CompareObserver,
    position: &'a str,
}

impl CompareObserver for At<'_> {
    fn slot(&mut self, slot: SlotStart) {
        self.audience.slot(SlotStart { target: format!("{}, {}", self.position, slot.target), ..slot });
    }

    fn pulse(&mut self, pulse: Pulse) {
        self.audience.pulse(pulse);
    }
}
