use std::io::{Read, Write};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ringmain_wire::ids::TimestampMs;

use super::super::{Records, Response, Socket};
use super::*;

mod broker;

const OPTIONS: ProduceOptions = ProduceOptions { acks: Acks::All, codec: Codec::Zstd, replicas: None };
/// Kafka 4.3.1's responses to four produce requests and to a fetch of their records. They wrote two records each to partitions 0, 1, 2 and
/// 0 of the topic `orders`; the values encode the request and record numbers.
const PRODUCED: &[u8] = include_bytes!("tests/kafka-4.3.1-produced.answers");
const FETCHED: &[u8] = include_bytes!("tests/kafka-4.3.1-fetched.answer");

fn topics() -> std::sync::Arc<[String]> {
    ["orders".to_owned()].into()
}

fn partitions(count: u32) -> Vec<Partition> {
    (0..count).map(|index| Partition { topic: 0, index }).collect()
}

fn records(values: &[&str]) -> Records {
    let mut records = Records::default();
    for (value, timestamp) in values.iter().zip(1_700_000_000_000..) {
        records.push(TimestampMs(timestamp), Some(b"key"), value.as_bytes(), b"");
    }
    records
}

/// Sends `out` and reads until `parse` reports that it is done.
fn exchange(socket: &mut Socket, out: &[u8], mut parse: impl FnMut(&[u8]) -> bool) {
    socket.write_all(out).unwrap();
    let mut received = Vec::new();
    while !parse(&received) {
        let mut more = [0; 4096];
        let length = socket.read(&mut more).unwrap();
        assert!(length > 0, "the broker closed the connection");
        received.extend_from_slice(&more[..length]);
    }
}

#[test]
fn a_run_agrees_with_another_implementation_of_the_protocol() {
    // The broker is not ready once each for leaders, partitions and producer IDs.
    let (address, state) = broker::start(3);
    let url = format!("kafka://{address}?flush.messages=1");
    let mut target = KafkaTarget::open(url.parse().unwrap(), OPTIONS).unwrap();
    assert_eq!(target.broker().version, "metadata.version 30");
    assert_eq!(target.create_topic("orders", 2).unwrap(), [address; 2]);
    let exists = target.create_topic("orders", 2).unwrap_err().to_string();
    assert!(exists.contains("TOPIC_ALREADY_EXISTS"), "{exists}");
    assert_eq!(target.acknowledgement().unwrap().durability, Durability::Synced);

    let Link { mut socket, mut protocol } = target.connect_producer(address).unwrap();
    assert_eq!(state.lock().unwrap().refusals, 0);
    for (request, values) in [(8, ["a", "b"]), (9, ["c", "d"])] {
        let mut out = Vec::new();
        protocol.encode(request, Partition { topic: 0, index: 1 }, &records(&values), &mut out);
        exchange(&mut socket, &out, |received| {
            let responded = protocol.parse(received, &mut Vec::new()).unwrap();
            let whole = responded.length > 0;
            assert_eq!(responded.response, whole.then_some(Response { request, refused: None }));
            whole
        });
    }

    let Link { mut socket, mut protocol } = target.connect_consumer(address, &partitions(2)).unwrap();
    let (mut out, mut found) = (Vec::new(), Vec::new());
    protocol.start(&mut out);
    exchange(&mut socket, &out, |received| {
        let mut take = |partition: Partition, value: &[u8]| found.push((partition.index, value.to_vec()));
        protocol.parse(received, &mut Vec::new(), &mut take).unwrap() > 0
    });
    let wanted = ["a", "b", "c", "d"].map(|value| (1, value.as_bytes().to_vec()));
    assert_eq!(found, wanted);

    target.delete_topic("orders").unwrap();
    assert!(state.lock().unwrap().topics.is_empty());
}

#[test]
fn each_partition_of_a_cluster_is_written_to_at_its_leader() {
    let ((first, state), (second, _state)) = (broker::start(0), broker::start(0));
    state.lock().unwrap().peer = Some(second.port());
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let url = format!("kafka://{gone},{first}").parse().unwrap();
    let mut target = KafkaTarget::open(url, ProduceOptions { replicas: Some(3), ..OPTIONS }).unwrap();
    assert_eq!(target.create_topic("orders", 3).unwrap(), [first, second, first]);
    let state = state.lock().unwrap();
    assert_eq!((state.replicas, state.settings["min.insync.replicas"].as_str()), (3, "2"));
    // All of the cluster's processes must be suspended while other targets are measured.
    assert!(target.addresses().contains(&first) && target.addresses().contains(&second));
}

#[test]
fn a_topic_that_may_have_been_created_is_deleted() {
    let (address, state) = broker::start(0);
    state.lock().unwrap().is_slow = true;
    let mut target = KafkaTarget::open(format!("kafka://{address}").parse().unwrap(), OPTIONS).unwrap();
    let late = target.create_topic("orders", 1).unwrap_err();
    assert!(matches!(late, TargetError::Io { .. }), "{late}");
    assert_eq!(state.lock().unwrap().topics.len(), 1);
    for _gone in [false, true] {
        target.delete_topic("orders").unwrap();
        assert!(state.lock().unwrap().topics.is_empty());
    }
}

#[test]
fn answers_recorded_from_kafka_are_understood() {
    let mut producer = KafkaProducer::new(topics(), Acks::All, Codec::None, None);
    let mut rest = PRODUCED;
    for request in 0..4 {
        let responded = producer.parse(rest, &mut Vec::new()).unwrap();
        assert_eq!(responded.response, Some(Response { request, refused: None }));
        rest = &rest[responded.length..];
    }
    assert!(rest.is_empty());

    let requested = partitions(3);
    // Both in request order and in a different order.
    for requested in [[requested[0], requested[1], requested[2]], [requested[2], requested[0], requested[1]]]
    {
        let mut consumer = KafkaConsumer::new(topics(), &requested);
        let mut found = Vec::new();
        let mut take = |partition: Partition, value: &[u8]| {
            found.push(format!("{}: {}", partition.index, String::from_utf8_lossy(value)));
        };
        let mut next = Vec::new();
        assert_eq!(consumer.parse(&FETCHED[..FETCHED.len() - 1], &mut next, &mut take).unwrap(), 0);
        assert!(next.is_empty());
        assert_eq!(consumer.parse(FETCHED, &mut next, &mut take).unwrap(), FETCHED.len());
        let wanted =
            ["0: 0-0-v", "0: 0-1-v", "0: 3-0-v", "0: 3-1-v", "1: 1-0-v", "1: 1-1-v", "2: 2-0-v", "2: 2-1-v"];
        assert_eq!(found, wanted);
        assert!(!next.is_empty(), "more is asked for");
    }
}

#[test]
fn a_fetch_session_names_only_changed_positions_until_it_is_lost() {
    use kafka_protocol::messages::{FetchRequest, RequestHeader};
    use kafka_protocol::protocol::Decodable;
    const CODE: usize = 13;
    const SESSION: usize = 17;
    let mut consumer = KafkaConsumer::new(topics(), &partitions(100));
    consumer.start(&mut Vec::new());
    let mut next_request = |code, session| {
        let (mut response, mut out) = (FETCHED.to_vec(), Vec::new());
        (response[CODE], response[SESSION]) = (code, session);
        consumer.parse(&response, &mut out, &mut |_, _| {}).unwrap();
        let mut out = bytes::Bytes::from(out).split_off(4);
        RequestHeader::decode(&mut out, 1).unwrap();
        let request = FetchRequest::decode(&mut out, 11).unwrap();
        let named = &request.topics[0].partitions;
        let offsets: i64 = named.iter().map(|partition| partition.fetch_offset).sum();
        (request.session_id, request.session_epoch, named.len(), offsets)
    };
    assert_eq!(next_request(0, 0), (0, 0, 100, 8), "the broker has declined");
    assert_eq!([next_request(0, 7), next_request(0, 7)], [(7, 1, 3, 8), (7, 2, 3, 8)]);
    assert_eq!(next_request(70, 0), (0, 0, 100, 8), "FETCH_SESSION_ID_NOT_FOUND");
}

#[test]
fn a_refusal_is_counted_by_its_name() {
    const CODE: usize = 29;
    let mut refused = PRODUCED.to_vec();
    refused[CODE] = 19;
    let mut producer = KafkaProducer::new(topics(), Acks::All, Codec::None, None);
    let response = producer.parse(&refused, &mut Vec::new()).unwrap().response.unwrap();
    assert_eq!(response.refused.as_deref(), Some("NOT_ENOUGH_REPLICAS"));
}

#[test]
fn names_of_errors_are_those_of_another_implementation() {
    use kafka_protocol::error::ParseResponseErrorCode;
    for code in (-1..120_i16).filter(|&code| code != 0) {
        let ours = ringmain_wire::kafka::ErrorCode::from_number(code).name().replace('_', "").to_lowercase();
        let theirs = format!("{:?}", code.err().unwrap()).to_lowercase();
        assert!(theirs.contains(&ours), "{code}: {ours}, {theirs}");
    }
}

#[test]
fn what_an_acknowledgement_means_follows_from_the_settings() {
    let evaluated = |acks, replicas, settings: &[(&str, &str)]| {
        let settings = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        evaluate(false, acks, replicas, &settings).durability
    };
    let (synced, two) = (("flush.messages", "1"), ("min.insync.replicas", "2"));
    assert_eq!(evaluated(Acks::All, 1, &[synced]), Durability::Synced);
    assert_eq!(evaluated(Acks::All, 3, &[two]), Durability::Replicated);
    assert_eq!(evaluated(Acks::Leader, 3, &[two]), Durability::Written);
    assert_eq!(evaluated(Acks::All, 3, &[("flush.messages", "10")]), Durability::Written);
    let by_ringmain = |flush: &str| {
        let settings = [("flush.messages".to_owned(), flush.to_owned())].into();
        evaluate(true, Acks::All, 1, &settings).durability
    };
    assert_eq!(by_ringmain("9223372036854775807"), Durability::Synced);
    assert_eq!(by_ringmain("10"), Durability::Written);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000,
        rng_seed: RngSeed::Fixed(0x6b61_666b),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_answer_makes_it_panic(
        fetched in any::<bool>(),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = if fetched { FETCHED.to_vec() } else { PRODUCED.to_vec() };
        for (index, byte) in flips {
            let index = index.index(bytes.len());
            bytes[index] = byte;
        }
        let _ = KafkaConsumer::new(topics(), &partitions(3)).parse(&bytes, &mut Vec::new(), &mut |_, _| {});
        let _ = KafkaProducer::new(topics(), Acks::All, Codec::None, None).parse(&bytes, &mut Vec::new());
    }
}
