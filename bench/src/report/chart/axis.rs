//! Maps values to positions along an axis, and chooses the ticks.

const TICKS_MAX: usize = 7;
const ROUND: [f64; 3] = [1.0, 2.0, 5.0];
/// Steps of a logarithmic axis within each decade, finest first.
const STEPS: [&[f64]; 3] =
    [&[1.0, 1.2, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 6.0, 8.0], &[1.0, 1.5, 2.0, 3.0, 5.0, 7.0], &ROUND];

/// The scale of an axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::report) enum Scale {
    /// Equal steps are equal differences; begins at 0.
    Linear,
    /// Equal steps are equal factors.
    Logarithmic,
}

/// A scale over a range, with its ticks.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Axis {
    scale: Scale,
    low: f64,
    high: f64,
    pub(super) ticks: Vec<f64>,
}

impl Axis {
    /// Creates an axis that covers all `values` and starts and ends at round numbers.
    pub(super) fn around(scale: Scale, values: impl Iterator<Item = f64> + Clone) -> Self {
        let highest = values.clone().fold(f64::MIN_POSITIVE, f64::max);
        match scale {
            Scale::Linear => Self::linear(highest),
            Scale::Logarithmic => Self::logarithmic(values.fold(highest, f64::min), highest),
        }
    }

    /// Creates an axis with exactly the given `ticks`, covering them and `values`.
    pub(super) fn over(scale: Scale, ticks: &[f64], values: impl Iterator<Item = f64>) -> Self {
        let (low, high) = ticks
            .iter()
            .copied()
            .chain(values)
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), value| (low.min(value), high.max(value)));
        Self { scale, low, high, ticks: ticks.to_vec() }
    }

    /// Returns the position of `value`, from 0 at the start of the axis to 1 at its end.
    pub(super) fn position(&self, value: f64) -> f64 {
        let along = |value: f64| match self.scale {
            Scale::Linear => value,
            Scale::Logarithmic => value.max(f64::MIN_POSITIVE).log10(),
        };
        let length = along(self.high) - along(self.low);
        if length > 0.0 { (along(value) - along(self.low)) / length } else { 0.5 }
    }

    fn linear(highest: f64) -> Self {
        let step = steps_from(&ROUND, highest / 5.0).next().unwrap_or(highest);
        let steps = (highest / step - 1e-9).ceil();
        let ticks = (0..=steps as u32).map(|count| f64::from(count) * step).collect();
        Self { scale: Scale::Linear, low: 0.0, high: steps * step, ticks }
    }

    fn logarithmic(lowest: f64, highest: f64) -> Self {
        let lowest = lowest.max(highest / 1e9);
        // Use the finest steps that are still legible. For a long range, thin out the coarsest steps.
        let mut axes = STEPS.iter().map(|steps| Self::in_steps(steps, lowest, highest));
        let fitting = axes.find(|axis| axis.ticks.len() <= TICKS_MAX);
        fitting.unwrap_or_else(|| {
            let mut axis = Self::in_steps(&ROUND, lowest, highest);
            for digits in [&[1.0, 5.0][..], &[1.0]] {
                if axis.ticks.len() > TICKS_MAX {
                    axis.ticks.retain(|&tick| digits.iter().any(|digit| is_power_of_ten(tick / digit)));
                }
            }
            axis
        })
    }

    /// Creates an axis from the step at or below `lowest` to the step at or above `highest`.
    fn in_steps(digits: &'static [f64], lowest: f64, highest: f64) -> Self {
        // Start one decade lower, which is certain to include a step.
        let below = steps_from(digits, lowest / 10.0).take_while(|&step| step <= lowest * 1.000_001).last();
        let low = below.unwrap_or(lowest);
        let mut ticks: Vec<f64> = Vec::new();
        for step in steps_from(digits, low) {
            ticks.push(step);
            if step >= highest * 0.999_999 && ticks.len() > 1 {
                break;
            }
        }
        Self { scale: Scale::Logarithmic, low, high: ticks.last().copied().unwrap_or(highest), ticks }
    }
}

fn is_power_of_ten(value: f64) -> bool {
    (value.log10() - value.log10().round()).abs() < 1e-6
}

/// Returns `digits` times successive powers of ten, starting with the first result not below `value`. `value` must be positive.
fn steps_from(digits: &'static [f64], value: f64) -> impl Iterator<Item = f64> {
    let decade = value.log10().floor() as i32;
    let all = (decade..).flat_map(|decade| digits.iter().map(move |digit| digit * 10_f64.powi(decade)));
    all.skip_while(move |&step| step < value * 0.999_999)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn around(scale: Scale, values: &[f64]) -> Axis {
        Axis::around(scale, values.iter().copied())
    }

    #[test]
    fn a_linear_axis_begins_at_zero_and_ends_at_a_round_number() {
        assert_eq!(around(Scale::Linear, &[31.0, 47.0]).ticks, [0.0, 10.0, 20.0, 30.0, 40.0, 50.0]);
        assert_eq!(around(Scale::Linear, &[10.0]).ticks, [0.0, 2.0, 4.0, 6.0, 8.0, 10.0]);
        assert_eq!(around(Scale::Linear, &[0.0]).position(0.0), 0.0);
    }

    #[test]
    fn a_logarithmic_axis_reaches_over_all_values() {
        assert_eq!(around(Scale::Logarithmic, &[150.0, 4_900.0]).ticks, [100.0, 200.0, 500.0, 1e3, 2e3, 5e3]);
        assert_eq!(around(Scale::Logarithmic, &[198.0, 392.0]).ticks, [150.0, 200.0, 250.0, 300.0, 400.0]);
        let wide = around(Scale::Logarithmic, &[3.0, 70_000.0]);
        assert_eq!(wide.ticks, [10.0, 100.0, 1_000.0, 10_000.0, 100_000.0]);
        assert!(wide.position(3.0) > 0.0 && wide.position(70_000.0) < 1.0, "{wide:?}");
        assert_eq!(around(Scale::Logarithmic, &[100.0]).ticks, [100.0, 120.0]);
    }

    #[test]
    fn equal_factors_are_equal_distances() {
        let axis = Axis::over(Scale::Logarithmic, &[1.0, 100.0], std::iter::empty());
        assert!((axis.position(10.0) - 0.5).abs() < 1e-9);
        let alone = Axis::over(Scale::Linear, &[2.0], std::iter::empty());
        assert_eq!(alone.position(2.0), 0.5);
    }
}
