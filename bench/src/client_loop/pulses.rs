//! Progress reports of a running benchmark.

use super::Pulse;
use crate::ledger::Ledger;

/// Reports the progress of a run once per second.
pub(super) struct Pulses<'a> {
    report: &'a mut dyn FnMut(Pulse),
    planned: f64,
    latest: u64,
    acknowledged_records: u64,
}

impl<'a> Pulses<'a> {
    const EVERY: u64 = 1_000_000_000;

    pub(super) fn new(ends: u64, report: &'a mut dyn FnMut(Pulse)) -> Self {
        Self { report, planned: ends as f64 / 1e9, latest: 0, acknowledged_records: 0 }
    }

    pub(super) fn poll(&mut self, now: u64, ledger: &Ledger) {
        if now - self.latest < Self::EVERY {
            return;
        }
        let records = ledger.acknowledged_records;
        let summary = ledger.send_to_ack.summary();
        (self.report)(Pulse {
            elapsed: now as f64 / 1e9,
            planned: self.planned,
            acknowledged_records: records,
            records_per_second: (records - self.acknowledged_records) as f64 * 1e9
                / (now - self.latest) as f64,
            p50_us: summary.p50_us,
            p99_us: summary.p99_us,
        });
        (self.acknowledged_records, self.latest) = (records, now);
    }
}
