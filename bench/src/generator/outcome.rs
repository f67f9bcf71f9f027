//! Converts a run's ledger into a result that can be saved.

use crate::client_loop::{Outcome, ReaderOutcome};
use crate::figures::{is_generator_bound, rounded};
use crate::host::Host;
use crate::ledger::{Amount, Ledger, SecondFigures};
use crate::process::Sampled;
use crate::result::{
    Generator, Integrity, LatencyResult, MeasuredTarget, Outages, Requests, Run, Second, Throughput,
};
use crate::target::{Acknowledgement, Broker};

use super::Measurement;

/// The parts of a result that do not come from the ledger.
pub(super) struct Context<'a> {
    pub(super) measurement: &'a Measurement,
    pub(super) started_unix_ms: i64,
    pub(super) host: Host,
    pub(super) broker: &'a Broker,
    pub(super) acknowledgement: Acknowledgement,
    pub(super) interrupted: bool,
}

impl Context<'_> {
    pub(super) fn result(self, outcome: Outcome, sampled: Sampled) -> Run {
        let Outcome { mut ledger, readers } = outcome;
        let Measurement { scenario, name, url, command, .. } = self.measurement;
        let seconds = seconds(ledger.take_seconds(), &ledger, &sampled);
        let measured_seconds = ledger.measured_seconds();
        let throughput = |amount: Amount| Throughput::new(amount.records, amount.bytes, measured_seconds);
        let has_consumers = scenario.consumers > 0;
        let send_to_ack = LatencyResult::from(&ledger.send_to_ack);
        let lateness = LatencyResult::from(&ledger.lateness);
        let mut notes = notes(&ledger, &readers);
        let stages = sampled.stages.and_then(|stages| {
            stages.map_err(|error| notes.push(format!("the broker's stages are missing: {error}"))).ok()
        });
        let scenario_value = serde_json::to_value(scenario).expect("a scenario has text for keys");
        let serde_json::Value::Object(scenario_keys) = scenario_value else {
            unreachable!("a scenario is a table")
        };
        Run {
            generator: Generator {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                commit: option_env!("RINGMAIN_COMMIT").map(str::to_owned),
            },
            host: self.host,
            started_unix_ms: self.started_unix_ms,
            command: command.clone(),
            scenario: scenario_keys,
            target: MeasuredTarget {
                name: name.clone(),
                url: url.clone(),
                version: (!self.broker.version.is_empty()).then(|| self.broker.to_string()),
                acknowledgement: self.acknowledgement,
            },
            warm_up_seconds: scenario.warm_up_seconds,
            measured_seconds,
            offered_records_per_second: scenario.rate,
            requests: requests(&ledger),
            outages: outages(&ledger),
            produced: throughput(ledger.produced),
            consumed: has_consumers.then(|| throughput(ledger.consumed)),
            generator_bound: is_generator_bound(&send_to_ack.summary, &lateness.summary, ledger.busy()),
            generator_busy: Some(rounded(ledger.busy())),
            send_to_ack,
            end_to_end: has_consumers.then(|| LatencyResult::from(&ledger.end_to_end)),
            lateness,
            stages,
            seconds,
            stolen_cores: rounded(sampled.stolen_cores),
            broker: sampled.broker,
            integrity: integrity(&ledger, &readers, self.interrupted),
            interrupted: self.interrupted,
            notes,
        }
    }
}

fn requests(ledger: &Ledger) -> Requests {
    Requests {
        sent: ledger.sent,
        acknowledged: ledger.acknowledged,
        refused: ledger.refused,
        unanswered: ledger.pending(),
        unsent: ledger.unsent_records,
        errors: ledger.errors.clone(),
    }
}

fn outages(ledger: &Ledger) -> Option<Outages> {
    let longest_seconds = rounded(ledger.longest_outage as f64 / 1e9);
    (ledger.outages > 0).then_some(Outages { count: ledger.outages, longest_seconds })
}

fn seconds(figures: Vec<SecondFigures>, ledger: &Ledger, sampled: &Sampled) -> Vec<Second> {
    let whole = ledger.measured_seconds();
    let second = |(index, figures): (usize, SecondFigures)| {
        let sample = sampled.seconds.get(index);
        Second {
            ended_at: rounded((index as f64 + 1.0).min(whole)),
            produced_records: figures.produced_records,
            consumed_records: figures.consumed_records,
            send_to_ack: figures.send_to_ack,
            end_to_end: figures.end_to_end,
            lateness: figures.lateness,
            stolen_cores: sample.map_or(0.0, |sample| rounded(sample.stolen_cores)),
            broker_cores: sample
                .filter(|_| sampled.broker.is_some())
                .map(|sample| rounded(sample.broker_cores)),
        }
    };
    figures.into_iter().enumerate().map(second).collect()
}

/// Combines the integrity checks of all readers that had to read every record. Returns `None` if there was no such reader, or if the run
/// ended before one started.
fn integrity(ledger: &Ledger, readers: &[ReaderOutcome], interrupted: bool) -> Option<Integrity> {
    let mut checked = readers.iter().filter(|outcome| outcome.awaited && outcome.began).peekable();
    checked.peek()?;
    let mut integrity =
        Integrity { acknowledged_records: ledger.acknowledged_records, ..Integrity::default() };
    for ReaderOutcome { reader, was_reading, .. } in checked {
        let verdict = reader.evaluate(&ledger.acknowledged_sequences);
        integrity.readers += 1;
        integrity.found_records += verdict.found;
        integrity.duplicated_records += verdict.duplicated;
        integrity.out_of_order_records += verdict.out_of_order;
        integrity.lost_records += verdict.passed_over;
        // A record is certainly lost only if later records arrived: a broker may also pause for longer than a reader waits.
        if *was_reading || interrupted {
            integrity.unread_records += verdict.not_reached;
        } else {
            integrity.withheld_records += verdict.not_reached;
        }
    }
    Some(integrity)
}

fn notes(ledger: &Ledger, readers: &[ReaderOutcome]) -> Vec<String> {
    let rate = |(nanoseconds, bytes): (u64, u64)| {
        let (seconds, megabytes) = (nanoseconds as f64 / 1e9, bytes as f64 / 1e6);
        format!("{megabytes:.1} MB in {seconds:.2} s: {:.0} MB/s", megabytes / seconds)
    };
    let note = |outcome: &ReaderOutcome| {
        if outcome.awaited {
            return outcome.read_back.map(|read| format!("read back {}", rate(read)));
        }
        let note = match outcome.caught_up {
            Some(read) => format!("a catch-up reader read {}", rate(read)),
            None => {
                let (found, of) = (outcome.reader.found(), ledger.acknowledged_records);
                format!("a catch-up reader did not catch up: it had {found} of {of} records")
            }
        };
        Some(note)
    };
    readers.iter().filter_map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Reader;
    use crate::traffic::Sent;

    #[test]
    fn only_what_others_came_behind_is_lost() {
        let mut ledger = Ledger::new(1, 0, 1);
        let sent = Sent { producer: 0, stream: 0, first_sequence: 0, payload_bytes: 0, dues: vec![0; 5] };
        ledger.handle_sent();
        ledger.handle_responded(&sent, 0, None);
        let evaluated = |was_reading| {
            let mut reader = Reader::new(1);
            assert!(reader.handle_record(0, 0) && reader.handle_record(0, 2));
            let (caught_up, read_back) = (None, None);
            let outcome =
                ReaderOutcome { reader, awaited: true, began: true, was_reading, caught_up, read_back };
            let found = integrity(&ledger, &[outcome], false).unwrap();
            (found.lost_records, found.unread_records, found.withheld_records)
        };
        assert_eq!((evaluated(true), evaluated(false)), ((1, 2, 0), (1, 0, 2)));
    }
}
