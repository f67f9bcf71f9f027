//! Per-second figures for the measured window.

use std::collections::VecDeque;

use crate::latency::{Latencies, LatencySummary};

const SECOND: u64 = 1_000_000_000;
/// Number of seconds that still accept latency samples; covers the longest possible latency.
const OPEN_SECONDS: usize = 121;

/// One second of the measured window. Latencies cover the records due in that second; counts cover those that arrived in it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SecondFigures {
    /// Records acknowledged.
    pub(crate) produced_records: u64,
    /// Records that consumers received.
    pub(crate) consumed_records: u64,
    /// Time from due to acknowledged.
    pub(crate) send_to_ack: LatencySummary,
    /// Time from due to received by a consumer.
    pub(crate) end_to_end: LatencySummary,
    /// Time from due to picked up by the generator.
    pub(crate) lateness: LatencySummary,
}

/// The kind of latency that a sample measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    SendToAck,
    EndToEnd,
    Lateness,
}

/// Collects per-second figures. Times are nanoseconds since the measured window began.
#[derive(Clone, Debug, Default)]
pub(crate) struct Series {
    closed: Vec<SecondFigures>,
    open: VecDeque<OpenSecond>,
}

#[derive(Clone, Debug, Default)]
struct OpenSecond {
    produced_records: u64,
    consumed_records: u64,
    /// Indexed by [`Kind`]; created on the first sample.
    latencies: [Option<Latencies>; 3],
}

impl Series {
    pub(crate) fn record(&mut self, kind: Kind, due: u64, nanoseconds: u64) {
        self.record_many(kind, due, nanoseconds, 1);
    }

    /// Records `count` samples with the same value.
    pub(crate) fn record_many(&mut self, kind: Kind, due: u64, nanoseconds: u64, count: u64) {
        if let Some(second) = self.second(due) {
            let latencies = second.latencies[kind as usize].get_or_insert_with(Latencies::coarse);
            latencies.record_many(nanoseconds, count);
        }
    }

    pub(crate) fn count_produced(&mut self, at: u64, records: u64) {
        if let Some(second) = self.second(at) {
            second.produced_records += records;
        }
    }

    pub(crate) fn count_consumed(&mut self, at: u64, records: u64) {
        if let Some(second) = self.second(at) {
            second.consumed_records += records;
        }
    }

    /// Returns all seconds up to `end`. The last one may be partial.
    pub(crate) fn into_seconds(mut self, end: u64) -> Vec<SecondFigures> {
        if end > 0 {
            self.second(end - 1);
        }
        let open = std::mem::take(&mut self.open);
        self.closed.extend(open.into_iter().map(OpenSecond::close));
        self.closed.truncate(usize::try_from(end.div_ceil(SECOND)).expect("a run is shorter than that"));
        self.closed
    }

    /// Returns the second that contains `at`, or `None` if it is already closed.
    fn second(&mut self, at: u64) -> Option<&mut OpenSecond> {
        let number = usize::try_from(at / SECOND).expect("a run is shorter than that");
        let index = number.checked_sub(self.closed.len())?;
        if index >= self.open.len() {
            self.open.resize_with(index + 1, OpenSecond::default);
        }
        let too_many = self.open.len().saturating_sub(OPEN_SECONDS);
        self.closed.extend(self.open.drain(..too_many).map(OpenSecond::close));
        self.open.get_mut(index - too_many)
    }
}

impl OpenSecond {
    fn close(self) -> SecondFigures {
        let summary = |kind: Kind| {
            self.latencies[kind as usize].as_ref().map_or_else(LatencySummary::default, Latencies::summary)
        };
        SecondFigures {
            produced_records: self.produced_records,
            consumed_records: self.consumed_records,
            send_to_ack: summary(Kind::SendToAck),
            end_to_end: summary(Kind::EndToEnd),
            lateness: summary(Kind::Lateness),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_belong_to_the_second_in_which_the_record_was_due() {
        let mut series = Series::default();
        for due in [0, SECOND - 1, SECOND] {
            series.record(Kind::SendToAck, due, 1_000);
            series.count_produced(due + SECOND, 2);
        }
        let seconds = series.into_seconds(5 * SECOND / 2);
        let samples: Vec<u64> = seconds.iter().map(|second| second.send_to_ack.samples).collect();
        let produced: Vec<u64> = seconds.iter().map(|second| second.produced_records).collect();
        assert_eq!((samples, produced), (vec![2, 1, 0], vec![0, 4, 2]));
    }

    #[test]
    fn a_long_run_keeps_few_seconds_open_and_forgets_none() {
        let mut series = Series::default();
        for second in 0..1_000 {
            series.record(Kind::Lateness, second * SECOND, 5);
            assert!(series.open.len() <= OPEN_SECONDS);
        }
        series.record(Kind::Lateness, 0, 5);
        let seconds = series.into_seconds(1_000 * SECOND);
        assert_eq!(seconds.len(), 1_000);
        assert!(seconds.iter().all(|second| second.lateness.samples == 1));
    }
}
