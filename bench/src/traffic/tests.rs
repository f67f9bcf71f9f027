//! Tests which requests are sent when, without sockets.

use ringmain_wire::partitioner::partition_for_key;

use super::*;
use crate::scenario::{Keys, RecordBytes};
use crate::stamp::Stamp;

const TIME: TimestampMs = TimestampMs(5);
const MILLISECOND: u64 = 1_000_000;

fn traffic(scenario: &Scenario) -> Traffic {
    let partitions = scenario.topics * scenario.partitions;
    let route = |index: u32| {
        let partition = Partition { topic: index / scenario.partitions, index: index % scenario.partitions };
        Route { partition, link: 0 }
    };
    let routes = vec![(0..partitions).map(route).collect(); scenario.producers as usize];
    Traffic::new(scenario, 77, &routes)
}

fn open() -> Scenario {
    Scenario { rate: Some(1_000.0), ..Scenario::default() }
}

/// The stream, the first sequence and the number of records of a producer's next request.
fn next(traffic: &mut Traffic, producer: usize, now: u64) -> Option<(usize, u64, usize)> {
    let request = traffic.poll_request(producer, now, TIME)?;
    assert_eq!(request.records.len(), request.sent.dues.len());
    Some((request.sent.stream, request.sent.first_sequence, request.sent.dues.len()))
}

#[test]
fn a_record_of_a_schedule_leaves_at_once_and_carries_its_place() {
    let mut traffic = traffic(&Scenario { partitions: 2, ..open() });
    for due in [10, 20, 30] {
        traffic.handle_due(0, due, 35);
        let request = traffic.poll_request(0, 35, TIME).unwrap();
        let record = request.records.iter().next().unwrap();
        let stamp = Stamp::read(record.value).unwrap();
        assert_eq!((stamp.run, stamp.due, record.value.len()), (77, due, 1024));
        assert_eq!(
            (stamp.stream as usize, stamp.sequence),
            (request.sent.stream, request.sent.first_sequence)
        );
        assert_eq!(request.sent.dues, [due]);
    }
    // The two partitions are used round-robin.
    let sequences: Vec<u64> = traffic.streams.iter().map(|stream| stream.next_sequence).collect();
    assert_eq!(sequences, [2, 1]);
    assert_eq!((next(&mut traffic, 0, 40), traffic.gathered()), (None, 0));
}

#[test]
fn records_share_a_request_when_it_is_full_or_the_first_has_lingered() {
    let mut traffic = traffic(&Scenario { batch_records: 3, linger_ms: 1.0, ..open() });
    traffic.handle_due(0, 0, 0);
    traffic.handle_due(0, 1, 1);
    assert_eq!((next(&mut traffic, 0, 1), traffic.next_linger()), (None, Some(MILLISECOND)));
    traffic.handle_due(0, 2, 2);
    assert_eq!(next(&mut traffic, 0, 2), Some((0, 0, 3)));
    traffic.handle_due(0, 3, 3);
    // The linger deadline of the records already sent does not apply to this one.
    assert_eq!(traffic.poll_lingered(MILLISECOND), None);
    assert_eq!(traffic.poll_lingered(MILLISECOND + 3), Some(0));
    assert_eq!(next(&mut traffic, 0, MILLISECOND + 3), Some((0, 3, 1)));
}

#[test]
fn records_without_room_gather_and_share_requests_later() {
    let mut traffic = traffic(&Scenario { batch_records: 4, in_flight: Some(1), ..open() });
    for due in 0..7 {
        traffic.handle_due(0, due, due);
        let left = next(&mut traffic, 0, due);
        assert_eq!(left.is_some(), due == 0);
    }
    assert_eq!(traffic.gathered(), 6);
    traffic.handle_responded(0);
    assert_eq!(next(&mut traffic, 0, 9), Some((0, 1, 4)));
    assert_eq!(next(&mut traffic, 0, 9), None);
    traffic.handle_responded(0);
    assert_eq!(next(&mut traffic, 0, 9), Some((0, 5, 2)));
}

#[test]
fn a_closed_loop_sends_full_requests_that_are_due_now() {
    let scenario = Scenario { batch_records: 8, in_flight: Some(2), partitions: 3, ..Scenario::default() };
    let mut traffic = traffic(&scenario);
    let request = traffic.poll_request(0, 99, TIME).unwrap();
    assert_eq!(request.sent.dues, [99; 8]);
    assert_eq!(next(&mut traffic, 0, 100), Some((1, 0, 8)));
    assert_eq!(next(&mut traffic, 0, 100), None);
    traffic.handle_responded(0);
    assert_eq!(next(&mut traffic, 0, 101), Some((2, 0, 8)));
}

#[test]
fn a_key_decides_on_the_partition() {
    let scenario = Scenario { keys: Keys::Uniform(50), partitions: 8, topics: 2, ..open() };
    let mut traffic = traffic(&scenario);
    for due in 0..400 {
        traffic.handle_due(0, due, due);
        let request = traffic.poll_request(0, due, TIME).unwrap();
        let key = request.records.iter().next().unwrap().key.unwrap().to_vec();
        let Partition { topic, index } = request.route.partition;
        assert_eq!((u64::from(topic), partition_for_key(&key, 8).get()), (due % 2, index));
    }
    assert!(traffic.streams.iter().filter(|stream| stream.next_sequence > 0).count() > 10);

    let hot = Scenario { keys: Keys::Hot, ..scenario };
    let mut traffic = self::traffic(&Scenario { topics: 1, ..hot });
    (0..9).for_each(|due| traffic.handle_due(0, due, due));
    assert_eq!(traffic.streams.iter().filter(|stream| !stream.gathered.is_empty()).count(), 1);
}

#[test]
fn the_same_seed_gives_the_same_records() {
    let scenario = Scenario { record_bytes: RecordBytes::Uniform(32, 999), ..open() };
    let values = |scenario: &Scenario| {
        let mut traffic = traffic(scenario);
        let value = |due| {
            traffic.handle_due(0, due, due);
            let request = traffic.poll_request(0, due, TIME).unwrap();
            request.records.iter().next().unwrap().value.to_vec()
        };
        (0..20).map(value).collect::<Vec<_>>()
    };
    assert_eq!(values(&scenario), values(&scenario));
    assert_ne!(values(&scenario), values(&Scenario { seed: 2, ..scenario }));
}
