//! Tracks the records that a run sent, got acknowledged and read, and decides which of them are measured. Uses no IO or clock.

mod ranges;
mod reader;
mod series;
mod undelivered;

use std::collections::BTreeMap;

use crate::latency::Latencies;
use crate::traffic::Sent;
pub(crate) use ranges::Ranges;
pub(crate) use reader::Reader;
use series::Kind;
pub(crate) use series::{SecondFigures, Series};
use undelivered::Owed;

/// Request counts for the whole run, and figures for its measured window. Times are nanoseconds since the run began.
#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    measured_from: u64,
    measured_until: u64,
    /// Requests sent, warm-up included.
    pub(crate) sent: u64,
    /// Requests all of whose records were acknowledged.
    pub(crate) acknowledged: u64,
    /// Requests that were rejected.
    pub(crate) refused: u64,
    /// Number of rejections by reason.
    pub(crate) errors: BTreeMap<String, u64>,
    /// Records that were due but had not been sent when the run ended.
    pub(crate) unsent_records: u64,
    /// Records whose acknowledgement was read within the window.
    pub(crate) produced: Amount,
    /// Records that consumers received within the window.
    pub(crate) consumed: Amount,
    /// Time from when a record was due until its acknowledgement was read, or until the end of the run if none arrived.
    pub(crate) send_to_ack: Latencies,
    /// Time from when a record was due until a consumer received it, or until the end of the run if none did.
    pub(crate) end_to_end: Latencies,
    /// Time from when a record was due until the generator picked it up: the generator's own contribution to the latencies. Empty in a
    /// closed loop, where a record is due when it is sent.
    pub(crate) lateness: Latencies,
    /// How often a producer's connection was lost.
    pub(crate) outages: u64,
    /// The longest time in which nothing was acknowledged on such a connection.
    pub(crate) longest_outage: u64,
    /// Time within the window during which the generator was idle.
    idle: u64,
    /// Sequences acknowledged, by stream.
    pub(crate) acknowledged_sequences: Vec<Ranges>,
    /// Total number of acknowledged records.
    pub(crate) acknowledged_records: u64,
    owed: Owed,
    series: Series,
}

/// Records and the bytes of their keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Ledger {
    /// Creates an empty ledger with the window `measured_from..measured_until`.
    pub(crate) fn new(streams: usize, measured_from: u64, measured_until: u64) -> Self {
        Self {
            measured_from,
            measured_until,
            sent: 0,
            acknowledged: 0,
            refused: 0,
            errors: BTreeMap::new(),
            unsent_records: 0,
            produced: Amount::default(),
            consumed: Amount::default(),
            send_to_ack: Latencies::new(),
            end_to_end: Latencies::new(),
            lateness: Latencies::new(),
            outages: 0,
            longest_outage: 0,
            idle: 0,
            acknowledged_sequences: vec![Ranges::default(); streams],
            acknowledged_records: 0,
            owed: Owed::new(measured_until - measured_from),
            series: Series::default(),
        }
    }

    /// Records that the generator picked up a scheduled record. `free_since` is when the generator last became able to do so; time blocked
    /// before that does not count as its lateness.
    pub(crate) fn handle_due(&mut self, due: u64, now: u64, free_since: u64) {
        if let Some(at) = self.within(due) {
            let lateness = now.saturating_sub(due.max(free_since));
            self.lateness.record(lateness);
            self.series.record(Kind::Lateness, at, lateness);
        }
    }

    /// Records that the generator was idle in `from..until`, waiting for the target or the schedule.
    pub(crate) fn handle_idle(&mut self, from: u64, until: u64) {
        self.idle += until.min(self.measured_until).saturating_sub(from.max(self.measured_from));
    }

    /// Counts a sent request.
    pub(crate) fn handle_sent(&mut self) {
        self.sent += 1;
    }

    /// Handles the response to a request. `refused` is the reason if the request was rejected.
    pub(crate) fn handle_responded(&mut self, sent: &Sent, now: u64, refused: Option<String>) {
        if let Some(reason) = refused {
            self.refused += 1;
            *self.errors.entry(reason).or_default() += 1;
            // Rejecting must not improve a target's latency: these records count as waiting until the end.
            let never = self.measured_until.max(now);
            sent.dues.iter().for_each(|&due| self.record_ack_wait(due, never));
            return;
        }
        let records = sent.dues.len() as u64;
        self.acknowledged += 1;
        self.acknowledged_records += records;
        self.acknowledged_sequences[sent.stream].insert(sent.first_sequence..sent.first_sequence + records);
        if let Some(at) = self.within(now) {
            self.produced.add(records, sent.payload_bytes);
            self.series.count_produced(at, records);
        }
        for &due in &sent.dues {
            self.record_ack_wait(due, now);
            if let Some(at) = self.within(due) {
                self.owed.handle_acknowledged(at);
            }
        }
    }

    /// Records a lost connection and how long nothing was acknowledged on it.
    pub(crate) fn handle_outage(&mut self, nanoseconds: u64) {
        self.outages += 1;
        self.longest_outage = self.longest_outage.max(nanoseconds);
    }

    /// Handles a request that has no response at the end of the run. Its records waited at least until `now`.
    pub(crate) fn handle_no_response(&mut self, dues: &[u64], now: u64) {
        dues.iter().for_each(|&due| self.record_ack_wait(due, now));
    }

    /// Handles a due record that is still unsent at the end of the run. It waited at least until `now`.
    pub(crate) fn handle_unsent(&mut self, due: u64, now: u64) {
        self.unsent_records += 1;
        self.record_ack_wait(due, now);
    }

    fn record_ack_wait(&mut self, due: u64, now: u64) {
        if let Some(at) = self.within(due) {
            self.send_to_ack.record(now.saturating_sub(due));
            self.series.record(Kind::SendToAck, at, now.saturating_sub(due));
        }
    }

    /// A consumer received a record whose key and value have `bytes`.
    pub(crate) fn handle_consumed(&mut self, due: u64, now: u64, bytes: u64) {
        self.handle_processed(due, (now, now), bytes);
    }

    /// Handles a record that a consumer received at `now` and finishes processing at `done`.
    pub(crate) fn handle_processed(&mut self, due: u64, (now, done): (u64, u64), bytes: u64) {
        if self.within(done).is_some() {
            self.consumed.add(1, bytes);
        }
        if let Some(at) = self.within(now) {
            self.series.count_consumed(at, 1);
        }
        if let Some(at) = self.within(due) {
            self.end_to_end.record(done.saturating_sub(due));
            self.series.record(Kind::EndToEnd, at, done.saturating_sub(due));
            self.owed.handle_consumed(at);
        }
    }

    /// Handles acknowledged records that some of `readers` still lack at the end of the run. They waited at least until `now`.
    pub(crate) fn handle_unread(&mut self, readers: u64, now: u64) {
        for (at, records) in self.owed.missing(readers) {
            let waited = now.saturating_sub(self.measured_from + at);
            self.end_to_end.record_many(waited, records);
            self.series.record_many(Kind::EndToEnd, at, waited, records);
        }
    }

    /// Returns the number of requests without a response.
    pub(crate) fn pending(&self) -> u64 {
        self.sent - self.acknowledged - self.refused
    }

    /// Ends the window early, at `now`. Everything already recorded is kept.
    pub(crate) fn cut_window(&mut self, now: u64) {
        self.measured_until = self.measured_until.min(now).max(self.measured_from);
    }

    /// Length of the measured window.
    pub(crate) fn measured_seconds(&self) -> f64 {
        (self.measured_until - self.measured_from) as f64 / 1e9
    }

    /// Returns the fraction of the measured window in which the generator was busy, from 0 to 1.
    pub(crate) fn busy(&self) -> f64 {
        let window = self.measured_until - self.measured_from;
        if window > 0 { window.saturating_sub(self.idle) as f64 / window as f64 } else { 0.0 }
    }

    /// Takes the per-second figures of the measured window.
    pub(crate) fn take_seconds(&mut self) -> Vec<SecondFigures> {
        std::mem::take(&mut self.series).into_seconds(self.measured_until - self.measured_from)
    }

    /// Returns the offset of `at` in the measured window, or `None` if it is outside.
    fn within(&self, at: u64) -> Option<u64> {
        (self.measured_from..self.measured_until).contains(&at).then(|| at - self.measured_from)
    }
}

impl Amount {
    fn add(&mut self, records: u64, bytes: u64) {
        self.records += records;
        self.bytes += bytes;
    }

    /// Returns records per second, or 0 if `seconds` is 0.
    pub(crate) fn records_per(self, seconds: f64) -> f64 {
        if seconds > 0.0 { self.records as f64 / seconds } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: u64 = 1_000_000;

    fn sent(first_sequence: u64, dues: &[u64]) -> Sent {
        Sent { producer: 0, stream: 0, first_sequence, payload_bytes: 100, dues: dues.to_vec() }
    }

    /// A target that stalls for 100 ms: every record that was due meanwhile is charged for its wait.
    #[test]
    fn latency_counts_from_when_the_record_was_due() {
        let mut ledger = Ledger::new(1, 0, 200 * MILLISECOND);
        let stall_ends = 100 * MILLISECOND;
        for record in 0..=100 {
            let due = record * MILLISECOND;
            ledger.handle_due(due, stall_ends, 0);
            ledger.handle_sent();
            ledger.handle_responded(&sent(record, &[due]), stall_ends + MILLISECOND, None);
        }
        let latency = ledger.send_to_ack.summary();
        assert_eq!(latency.samples, 101);
        assert!((latency.max_us.unwrap_or(0.0) / 101_000.0 - 1.0).abs() < 0.01, "{latency:?}");
        assert!((latency.p50_us.unwrap_or(0.0) / 51_000.0 - 1.0).abs() < 0.05, "{latency:?}");
        let lateness = ledger.lateness.summary();
        assert!((lateness.max_us.unwrap_or(0.0) / 100_000.0 - 1.0).abs() < 0.01, "{lateness:?}");
        assert_eq!(ledger.acknowledged_sequences[0].count(), 101);
    }

    #[test]
    fn what_the_generator_was_kept_from_is_not_its_lateness() {
        let mut ledger = Ledger::new(1, 0, 200 * MILLISECOND);
        ledger.handle_due(10 * MILLISECOND, 80 * MILLISECOND, 80 * MILLISECOND);
        ledger.handle_due(79 * MILLISECOND, 81 * MILLISECOND, 80 * MILLISECOND);
        assert!(ledger.lateness.summary().max_us < Some(1_100.0));
    }

    #[test]
    fn the_generator_is_busy_whenever_it_does_not_wait() {
        let mut ledger = Ledger::new(1, 100, 200);
        for (from, until) in [(50, 110), (150, 160), (190, 300)] {
            ledger.handle_idle(from, until);
        }
        assert_eq!(ledger.busy(), 0.7);
        assert_eq!(Ledger::new(1, 100, 100).busy(), 0.0);
    }

    /// Records that a lagging consumer never received must still count in its latency.
    #[test]
    fn a_record_that_no_consumer_got_has_waited_to_the_end() {
        let mut ledger = Ledger::new(1, 0, 1_000 * MILLISECOND);
        for record in 0..100 {
            let due = record * 10 * MILLISECOND;
            ledger.handle_sent();
            ledger.handle_responded(&sent(record, &[due]), due + 1, None);
            if record < 50 {
                ledger.handle_consumed(due, due + 1, 100);
            }
        }
        ledger.handle_unread(1, 2_000 * MILLISECOND);
        let latency = ledger.end_to_end.summary();
        assert_eq!((latency.samples, ledger.consumed.records), (100, 50));
        assert!(latency.p90_us > Some(1_300_000.0), "{latency:?}");
    }

    #[test]
    fn warm_up_and_drain_are_counted_but_not_measured() {
        let mut ledger = Ledger::new(1, 10, 20);
        (0..3).for_each(|_| ledger.handle_sent());
        ledger.handle_responded(&sent(0, &[5]), 12, None);
        ledger.handle_responded(&sent(1, &[15]), 18, None);
        ledger.handle_responded(&sent(2, &[19]), 25, None);
        assert_eq!((ledger.sent, ledger.acknowledged, ledger.pending()), (3, 3, 0));
        assert_eq!(ledger.produced, Amount { records: 2, bytes: 200 }, "answers at 12 and 18");
        assert_eq!(ledger.send_to_ack.summary().samples, 2, "records due at 15 and 19");
        ledger.handle_consumed(15, 30, 7);
        assert_eq!((ledger.consumed.records, ledger.end_to_end.summary().samples), (0, 1));
    }

    #[test]
    fn a_window_that_is_cut_counts_what_it_had() {
        let second = 1_000 * MILLISECOND;
        let mut ledger = Ledger::new(1, second, 11 * second);
        ledger.handle_sent();
        ledger.handle_responded(&sent(0, &[second]), 2 * second, None);
        ledger.cut_window(3 * second);
        assert_eq!((ledger.measured_seconds(), ledger.produced.records_per(2.0)), (2.0, 0.5));
        ledger.cut_window(5 * second);
        assert_eq!(ledger.measured_seconds(), 2.0, "it does not grow again");
        assert_eq!(ledger.take_seconds().len(), 2);
        let mut in_warm_up = Ledger::new(1, second, 2 * second);
        in_warm_up.cut_window(1);
        assert_eq!((in_warm_up.measured_seconds(), in_warm_up.take_seconds().len()), (0.0, 0));
    }

    #[test]
    fn a_refused_record_has_waited_to_the_end_and_is_no_throughput() {
        let mut ledger = Ledger::new(1, 0, 1_000_000_000);
        (0..2).for_each(|_| ledger.handle_sent());
        ledger.handle_responded(&sent(0, &[1]), 2, Some("disk_full".to_owned()));
        assert_eq!((ledger.refused, ledger.acknowledged, ledger.pending()), (1, 0, 1));
        assert_eq!(ledger.errors.get("disk_full"), Some(&1));
        let latency = ledger.send_to_ack.summary();
        assert_eq!((latency.samples, ledger.produced.records), (1, 0));
        assert!((latency.max_us.unwrap_or(0.0) / 1e6 - 1.0).abs() < 0.01, "{latency:?}");
        assert_eq!(ledger.acknowledged_sequences[0].count(), 0);
    }
}
