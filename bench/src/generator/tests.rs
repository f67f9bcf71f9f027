//! Tests the generator against a small in-memory broker, correct or faulty, and against the null target.

mod broker;
mod encrypted;

use std::net::{Ipv4Addr, TcpListener};

use super::*;
use crate::result::{Content, Document, Integrity};
use crate::scenario::{Keys, RecordBytes};
use crate::target::{self, TargetError};
use broker::{BrokerBehavior, PARTITIONS, start_broker};

/// 110 records, 10 of them in the warm-up.
fn scenario() -> Scenario {
    Scenario {
        rate: Some(500.0),
        partitions: PARTITIONS as u32,
        producers: 3,
        record_bytes: RecordBytes::Fixed(100),
        warm_up_seconds: 0.02,
        duration_seconds: 0.2,
        ..Scenario::default()
    }
}

fn measurement(url: &str, scenario: Scenario) -> Measurement {
    Measurement {
        scenario,
        name: "test".to_owned(),
        url: url.to_owned(),
        command: "ringmain bench run".to_owned(),
        directory: PathBuf::from("."),
        pids: Vec::new(),
        verify: true,
        stages: false,
        cpu: None,
    }
}

fn measured(measurement: &Measurement, stop: &Stop) -> Result<Run, MeasureError> {
    let mut target = target::open(measurement.url.parse()?, &measurement.scenario.produce_options())?;
    measure(&mut *target, measurement, stop, None)
}

fn run(address: SocketAddr, scenario: Scenario) -> Run {
    measured(&measurement(&address.to_string(), scenario), &Stop::default()).unwrap()
}

#[test]
fn an_honest_broker_is_found_honest_and_left_clean() {
    let (address, stored) = start_broker(BrokerBehavior::Honest);
    let run = run(address, scenario());
    let requests = &run.requests;
    assert_eq!((requests.sent, requests.acknowledged, requests.refused), (110, 110, 0));
    assert_eq!((run.send_to_ack.summary.samples, run.lateness.summary.samples), (100, 100));
    let wanted =
        Integrity { acknowledged_records: 110, readers: 1, found_records: 110, ..Integrity::default() };
    assert_eq!(run.integrity, Some(wanted));
    assert_eq!(run.target.version.as_deref(), Some("Ringmain 0.0.test"));
    // The broker runs in this process.
    assert_eq!(run.broker.as_ref().unwrap().pids, [std::process::id()]);
    let stored = stored.lock().unwrap();
    assert!(stored.deleted);
    assert_eq!(stored.partitions.iter().map(Vec::len).sum::<usize>(), 110);
    assert!(stored.partitions.iter().all(|partition| !partition.is_empty()));

    let text = run.render_text();
    assert!(text.contains("synced before every") && text.contains("110 found: 0 lost, 0 dup"), "{text}");
    let document = Document::new(Content::Run(Box::new(run)));
    assert_eq!(Document::parse(&serde_json::to_vec(&document).unwrap()).unwrap(), document);
}

#[test]
fn a_broker_that_loses_doubles_or_reorders_is_caught_live_and_afterwards() {
    let of = |lost, duplicated, out_of_order| (lost, duplicated, out_of_order);
    let cases = [
        (BrokerBehavior::Forgets, of(1, 0, 0)),
        (BrokerBehavior::Repeats, of(0, 1, 0)),
        (BrokerBehavior::Swaps, of(0, 0, 1)),
    ];
    for (honesty, wanted) in cases {
        for consumers in [0, 1] {
            let (address, _) = start_broker(honesty);
            // Use one producer, so that the delayed batch is followed by records of the same stream.
            let run = run(address, Scenario { consumers, producers: 1, ..scenario() });
            let found = run.integrity.unwrap();
            let counts = (found.lost_records, found.duplicated_records, found.out_of_order_records);
            assert_eq!((counts, found.holds()), (wanted, false), "{honesty:?}, {consumers} consumers");
        }
    }
}

#[test]
fn refusals_are_counted_by_name_and_not_as_throughput() {
    let (address, _) = start_broker(BrokerBehavior::Refuses);
    let run = run(address, scenario());
    assert_eq!(run.requests.refused, 110 / 3);
    assert_eq!(run.requests.errors.get("over_budget"), Some(&(110 / 3)));
    assert_eq!(run.requests.acknowledged, 110 - 110 / 3);
    assert!(run.integrity.unwrap().holds());
}

/// Requests the broker has seen when the run is interrupted; enough to be past the warm-up.
const PRODUCED_BEFORE_STOP: usize = 300;

#[test]
fn an_interrupted_run_reports_what_there_is_and_deletes_its_topic() {
    let (address, stored) = start_broker(BrokerBehavior::Honest);
    let stop = Stop::default();
    let interrupter = {
        let (stop, stored) = (stop.clone(), std::sync::Arc::clone(&stored));
        std::thread::spawn(move || {
            while stored.lock().unwrap().produced < PRODUCED_BEFORE_STOP {
                std::thread::yield_now();
            }
            stop.request();
        })
    };
    let long = Scenario { duration_seconds: 600.0, ..scenario() };
    let run = measured(&measurement(&address.to_string(), long), &stop).unwrap();
    interrupter.join().unwrap();
    assert!(run.interrupted && run.requests.acknowledged > 0 && run.measured_seconds < 300.0, "{run:?}");
    assert!(run.render_text().contains(", interrupted\n"));
    assert!(stored.lock().unwrap().deleted);
}

#[test]
fn topics_that_there_is_no_time_to_delete_are_named() {
    let mut target = target::open("null:".parse().unwrap(), &Scenario::default().produce_options()).unwrap();
    let topics = ["one".to_owned(), "two".to_owned()];
    assert!(delete_topics(&mut *target, &topics, Duration::MAX).is_empty());
    let left = delete_topics(&mut *target, &topics, Duration::ZERO);
    assert!(left.len() == 2 && left[1].starts_with("topic two is left"), "{left:?}");
}

#[test]
fn a_topic_that_is_gone_is_no_reason_to_complain() {
    let (address, stored) = start_broker(BrokerBehavior::Honest);
    let url = address.to_string().parse().unwrap();
    let mut target = target::open(url, &Scenario::default().produce_options()).unwrap();
    target.create_topic("one", PARTITIONS as u32).unwrap();
    for _gone in [false, true] {
        target.delete_topic("one").unwrap();
        assert!(stored.lock().unwrap().deleted);
    }
}

#[test]
fn a_topic_that_was_there_before_or_not_allowed_is_left_alone_and_one_that_may_be_there_is_deleted() {
    use ringmain_wire::native::errors::ErrorCode::{TimedOut, TopicExists, Unsupported};
    for code in [TopicExists, Unsupported, TimedOut] {
        let (address, stored) = start_broker(BrokerBehavior::CreatesNone(code));
        let refused = measured(&measurement(&address.to_string(), scenario()), &Stop::default()).unwrap_err();
        assert!(matches!(&refused, MeasureError::Target(TargetError::Refused { .. })), "{refused}");
        assert_eq!(stored.lock().unwrap().deleted, code == TimedOut, "{code:?}");
    }
}

#[test]
fn a_run_that_fails_says_which_topics_it_leaves() {
    let (address, _) = start_broker(BrokerBehavior::Dies);
    let failed = measured(&measurement(&address.to_string(), scenario()), &Stop::default()).unwrap_err();
    let MeasureError::Left { error, left } = &failed else { panic!("{failed}") };
    assert!(matches!(**error, MeasureError::Client(_)), "{error}");
    assert!(left.len() == 1 && left[0].starts_with("topic bench-"), "{left:?}");
}

#[test]
fn topics_are_deleted_through_another_node_where_the_first_is_lost() {
    let (first, lost) = start_broker(BrokerBehavior::Honest);
    let (second, stored) = start_broker(BrokerBehavior::Honest);
    let url = format!("{first},{second}").parse().unwrap();
    let mut target = target::open(url, &Scenario::default().produce_options()).unwrap();
    target.create_topic("one", PARTITIONS as u32).unwrap();
    lost.lock().unwrap().gone = true;
    stored.lock().unwrap().topic = Some("one".to_owned());
    target.delete_topic("one").unwrap();
    assert!(stored.lock().unwrap().deleted);
}

#[test]
fn it_is_reported_how_fast_a_late_reader_catches_up_and_all_is_read_back() {
    let (address, _) = start_broker(BrokerBehavior::Honest);
    let run = run(address, Scenario { catch_up_readers: 1, duration_seconds: 0.5, ..scenario() });
    let [read_back, caught_up] = &run.notes[..] else { panic!("{:?}", run.notes) };
    assert!(read_back.starts_with("read back") && caught_up.starts_with("a catch-up reader read"));
}

#[test]
fn nobody_acknowledges_everything_at_once_and_passes_it_on_to_every_reader() {
    let scenario = Scenario {
        keys: Keys::Uniform(20),
        batch_records: 5,
        linger_ms: 100.0,
        topics: 2,
        partitions: 3,
        consumers: 2,
        fan_out: 2,
        idle_connections: 2,
        ..scenario()
    };
    let run = measured(&measurement("null:", scenario), &Stop::default()).unwrap();
    let integrity = run.integrity.clone().unwrap();
    assert_eq!((integrity.acknowledged_records, integrity.readers, integrity.found_records), (110, 2, 220));
    assert!(integrity.holds(), "{integrity:?}");
    assert!(run.render_text().contains(" 110 records acknowledged, 220 found by 2 readers: 0 lost"));
    // A key of 8 bytes and a value of 100.
    let record_bytes = [run.produced, run.consumed.unwrap()].map(|amount| amount.bytes / amount.records);
    assert_eq!(record_bytes, [108; 2]);
    assert_eq!(run.end_to_end.as_ref().unwrap().summary.samples, 200);
    assert!(run.requests.sent < 110 && run.broker.is_none(), "{:?}", run.requests);
}

#[test]
fn who_is_not_there_and_what_is_not_known_is_named() {
    let unused = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
    let refused = measured(&measurement(&unused.to_string(), scenario()), &Stop::default()).unwrap_err();
    assert!(refused.to_string().contains(&unused.to_string()), "{refused}");
    let short = Scenario { record_bytes: RecordBytes::Fixed(16), ..scenario() };
    let refused = measured(&measurement("null:", short), &Stop::default()).unwrap_err();
    assert!(refused.to_string().starts_with("record_bytes must be at least 32"), "{refused}");
    let curious = Measurement { stages: true, ..measurement("null:", scenario()) };
    let refused = measured(&curious, &Stop::default()).unwrap_err().to_string();
    assert!(refused.ends_with("--stages is for ringmain://"), "{refused}");
    let refused = measured(&measurement("iggy://127.0.0.1:1", scenario()), &Stop::default()).unwrap_err();
    assert!(matches!(&refused, MeasureError::Target(TargetError::Url { .. })), "{refused}");
}
