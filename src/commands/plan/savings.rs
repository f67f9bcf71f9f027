//! Computes the savings from five cost measures, applied in three phases. No IO.

use serde::Serialize;

use super::bill::MonthlyCost;
use super::prices::{BillShares, Savings};
use super::units::hundredths;

/// A monthly bill, split into the categories that measures affect. Programs parse it, so fields may only be added, here and in the types
/// below.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Bill {
    pub(super) total: f64,
    pub(super) storage: f64,
    pub(super) compute: f64,
    pub(super) network: f64,
}

/// The monthly savings, computed in three ways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Saved {
    /// The savings if no other measure were taken. Sums of these count the same bytes several times.
    pub(super) alone: f64,
    /// The savings on what the previous measures have left.
    pub(super) stacked: f64,
    /// Equal to `stacked`, since all measures are available. Kept for programs that read it.
    pub(super) this_version: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Measure {
    pub(super) name: &'static str,
    pub(super) phase: usize,
    pub(super) in_this_version: bool,
    pub(super) saved: Saved,
}

/// The effect of all measures on one bill.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Outlook {
    pub(super) bill: Bill,
    pub(super) target: f64,
    pub(super) measures: Vec<Measure>,
    pub(super) phases: [Saved; 3],
    pub(super) saved: Saved,
    pub(super) left: Saved,
}

impl Bill {
    /// The total of the example bill.
    pub(super) const EXAMPLE_TOTAL: f64 = 500_000.0;

    /// Splits a bill of which only the total is known.
    pub(super) fn divided(total: f64, shares: &BillShares) -> Self {
        let part = |percent: f64| hundredths(total * percent / 100.0);
        Self {
            total,
            storage: part(shares.storage_percent),
            compute: part(shares.compute_percent),
            network: part(shares.network_percent),
        }
    }

    /// Returns the bill for a cluster's month. IOPS are not counted as storage, because storing less does not reduce them.
    pub(super) fn of(month: &MonthlyCost) -> Self {
        Self {
            total: month.total,
            storage: month.storage,
            compute: month.nodes + month.controllers,
            network: hundredths(month.egress + month.cross_zone),
        }
    }
}

impl Saved {
    fn plus(self, other: Self) -> Self {
        Self {
            alone: hundredths(self.alone + other.alone),
            stacked: hundredths(self.stacked + other.stacked),
            this_version: hundredths(self.this_version + other.this_version),
        }
    }
}

impl Outlook {
    /// Computes the savings on a bill for records that are already compressed at the ratio `compression`.
    pub(super) fn new(bill: Bill, rates: &Savings, compression: f64) -> Self {
        const STORAGE: usize = 0;
        const COMPUTE: usize = 1;
        let compression_percent = (100.0 - (100.0 - rates.compression_percent) * compression).max(0.0);
        let steps = [
            ("compression", 1, STORAGE, compression_percent),
            ("tiered storage", 1, STORAGE, rates.cold_percent * rates.tier_percent / 100.0),
            ("shorter retention", 2, STORAGE, rates.retention_percent),
            ("reserved machines", 2, COMPUTE, rates.reserved_percent),
            ("right-sizing", 3, COMPUTE, rates.right_sizing_percent),
        ];
        let before = [bill.storage, bill.compute];
        let mut stacked = before;
        let mut phases = [Saved::default(); 3];
        let mut measures = Vec::new();
        for (name, phase, part, percent) in steps {
            let of = |amount: f64| hundredths(amount * percent / 100.0);
            let saved = Saved {
                alone: of(before[part]),
                stacked: of(stacked[part]),
                this_version: of(stacked[part]),
            };
            stacked[part] -= saved.stacked;
            phases[phase - 1] = phases[phase - 1].plus(saved);
            measures.push(Measure { name, phase, in_this_version: true, saved });
        }
        let saved = phases.into_iter().fold(Saved::default(), Saved::plus);
        let rest = |saved: f64| hundredths((bill.total - saved).max(0.0));
        let left = Saved {
            alone: rest(saved.alone),
            stacked: rest(saved.stacked),
            this_version: rest(saved.this_version),
        };
        Self { bill, target: rest(bill.total * rates.target_percent / 100.0), measures, phases, saved, left }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::prices::Prices;

    fn example(compression: f64) -> Outlook {
        let prices = Prices::built_in();
        Outlook::new(Bill::divided(Bill::EXAMPLE_TOTAL, &prices.bill), &prices.savings, compression)
    }

    #[test]
    fn each_measure_alone_saves_what_the_example_says() {
        let outlook = example(1.0);
        assert_eq!(outlook.bill, Bill { total: 5e5, storage: 2.5e5, compute: 1.5e5, network: 5e4 });
        let alone: Vec<f64> = outlook.measures.iter().map(|measure| measure.saved.alone).collect();
        assert_eq!(alone, [150_000.0, 140_000.0, 75_000.0, 60_000.0, 15_000.0]);
        assert_eq!(outlook.phases.map(|phase| phase.alone), [290_000.0, 135_000.0, 15_000.0]);
        assert_eq!(
            (outlook.saved.alone, outlook.left.alone, outlook.target),
            (440_000.0, 60_000.0, 300_000.0)
        );
    }

    #[test]
    fn no_byte_is_saved_twice() {
        let outlook = example(1.0);
        assert_eq!(outlook.phases.map(|phase| phase.stacked), [206_000.0, 73_200.0, 9000.0]);
        assert_eq!((outlook.left.stacked, outlook.left.this_version), (211_800.0, 211_800.0));
    }

    #[test]
    fn what_is_compressed_already_is_not_saved_again() {
        assert_eq!([2.0, 4.0].map(|ratio| example(ratio).measures[0].saved.alone), [50_000.0, 0.0]);
    }
}
