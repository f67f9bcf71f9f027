use ringmain_wire::ids::TimestampMs;

use super::super::{Acks, Parsed, Records, Response, replay};
use super::*;

const OPTIONS: ProduceOptions = ProduceOptions { acks: Acks::All, codec: Codec::None, replicas: None };
/// The greeting of NATS 2.15.3, without unused fields.
const GREETING: &str =
    "INFO {\"version\":\"2.15.3\",\"headers\":true,\"jetstream\":true,\"client_id\":36} \r\nPONG\r\n";
/// Its recorded deliveries from two streams, and a ping.
const DELIVERED: &str = "HMSG orders-1 1 $JS.ACK.orders-1.wfDL4Us4.1.1.1.1797516714498819201.1 22 27\r\n\
    NATS/1.0\r\nKey: key\r\n\r\n1-0-v\r\nPING\r\n\
    MSG orders-0 1 $JS.ACK.orders-0.LaZfaiC3.1.2.2.1797516714494905642.2 5\r\n0-1-v\r\n";

fn topics() -> Arc<[String]> {
    ["orders".to_owned()].into()
}

fn partition(index: u32) -> Partition {
    Partition { topic: 0, index }
}

fn consumer() -> NatsConsumer {
    let pull = |index| (stream_name("orders", index), Pull::new(partition(index), format!("NEXT.{index}")));
    NatsConsumer::new("_INBOX.".to_owned(), [pull(0), pull(1)].into())
}

/// Returns the greeting followed by the response to one JetStream request.
fn greeted(response: &str) -> &'static str {
    let length = response.len();
    format!("{GREETING}MSG _INBOX.ringmain-bench.36.api 1 {length}\r\n{response}\r\n").leak()
}

#[test]
fn a_topic_is_created_and_deleted() {
    let (address, sent) = replay::serve([
        GREETING,
        greeted(
            r#"{"type":"io.nats.jetstream.api.v1.stream_create_response","config":{"allow_atomic":true},"did_create":true}"#,
        ),
        greeted(r#"{"type":"io.nats.jetstream.api.v1.stream_delete_response","success":true}"#),
    ]);
    let url = format!("nats://{address}?synced=true");
    let mut target = NatsTarget::open(url.parse().unwrap(), OPTIONS).unwrap();
    assert_eq!(target.broker().version, "2.15.3");
    let acknowledgement = target.acknowledgement().unwrap();
    assert_eq!((acknowledgement.durability, acknowledgement.stated_by), (Durability::Synced, StatedBy::Url));
    assert_eq!(target.create_topic("orders", 1).unwrap(), [address]);
    target.delete_topic("orders").unwrap();
    let [greeting, create, delete] = sent.join().unwrap();
    assert!(greeting.ends_with("SUB _INBOX.ringmain-bench.36.* 1\r\nPING\r\n"), "{greeting}");
    let body = r#"{"allow_atomic":true,"name":"orders-0","storage":"file","subjects":["orders-0"]}"#;
    let request = format!("PUB $JS.API.STREAM.CREATE.orders-0 _INBOX.ringmain-bench.36.api 80\r\n{body}\r\n");
    assert!(create.ends_with(&request), "{create}");
    assert!(delete.contains("PUB $JS.API.STREAM.DELETE.orders-0 "), "{delete}");
}

#[test]
fn a_consumer_waits_for_its_turn_however_late_that_is() {
    let (address, sent) = replay::serve([GREETING, greeted(r#"{"name":"wfDL4Us4"}"#)]);
    let mut target = NatsTarget::open(format!("nats://{address}").parse().unwrap(), OPTIONS).unwrap();
    target.topics.push(("orders".to_owned(), 1));
    target.connect_consumer(address, &[partition(0)]).unwrap();
    let [_, create] = sent.join().unwrap();
    // Two days in nanoseconds. By default, the server deletes an inactive consumer after 5 s.
    assert!(create.contains("\"inactive_threshold\":172800000000000"), "{create}");
}

#[test]
fn what_cannot_be_measured_is_refused() {
    let there = greeted(r#"{"type":"io.nats.jetstream.api.v1.stream_create_response","config":{}}"#);
    let refusal = greeted(r#"{"error":{"code":500,"err_code":10047,"description":"insufficient storage"}}"#);
    let (address, _) =
        replay::serve([GREETING, there, refusal, "INFO {\"version\":\"2\",\"client_id\":1}\r\n"]);
    let url = format!("nats://{address}");
    let mut target = NatsTarget::open(url.parse().unwrap(), OPTIONS).unwrap();
    for reason in ["a stream of that name is there", "insufficient storage"] {
        let refused = target.create_topic("orders", 1).unwrap_err().to_string();
        assert!(refused.contains(reason), "{refused}");
    }
    let refused = NatsTarget::open(url.parse().unwrap(), OPTIONS).unwrap_err().to_string();
    assert!(refused.contains("--jetstream"), "{refused}");
}

#[test]
fn a_topic_that_may_have_been_created_is_deleted() {
    let unknown = greeted(r#"{"error":{"code":404,"err_code":10059,"description":"stream not found"}}"#);
    let (address, sent) = replay::serve([GREETING, greeted("{"), unknown]);
    let mut target = NatsTarget::open(format!("nats://{address}").parse().unwrap(), OPTIONS).unwrap();
    assert!(matches!(target.create_topic("orders", 2), Err(TargetError::Protocol(_))));
    target.delete_topic("orders").unwrap();
    let [_, _, delete] = sent.join().unwrap();
    assert!(delete.contains("STREAM.DELETE.orders-0 ") && !delete.contains("orders-1"), "{delete}");
}

#[test]
fn a_server_without_batches_is_not_measured_as_if_it_had_them() {
    let created = greeted(r#"{"config":{},"did_create":true}"#);
    let (address, _) = replay::serve([GREETING, created, GREETING, created]);
    let create = |query| {
        let url = format!("nats://{address}?{query}");
        NatsTarget::open(url.parse().unwrap(), OPTIONS).unwrap().create_topic("orders", 1)
    };
    assert!(create("synced=true").unwrap_err().to_string().contains("atomic=false"));
    assert_eq!(create("synced=true&atomic=false").unwrap(), [address]);
}

#[test]
fn a_request_is_answered_when_all_its_messages_are() {
    let mut producer = NatsProducer::new(topics(), "_INBOX.".to_owned(), false);
    let mut records = Records::default();
    records.push(TimestampMs(0), Some(b"key"), b"0-0", b"-v");
    records.push(TimestampMs(0), None, b"0-1", b"-v");
    let mut out = Vec::new();
    producer.encode(7, partition(1), &records, &mut out);
    producer.encode(8, partition(0), &records, &mut Vec::new());
    let first = "HPUB orders-1 _INBOX.7 22 27\r\nNATS/1.0\r\nKey: key\r\n\r\n0-0-v\r\n";
    let second = "PUB orders-1 _INBOX.7 5\r\n0-1-v\r\n";
    assert_eq!(String::from_utf8(out).unwrap(), [first, second].concat());

    let mut parse = |bytes: &str| {
        let mut out = Vec::new();
        producer.parse(bytes.as_bytes(), &mut out).map(|responded| (responded, out))
    };
    let stored = |request| format!("MSG _INBOX.{request} 1 29\r\n{}\r\n", r#"{"stream":"orders-1","seq":1}"#);
    // Streams are written independently, so a later request may complete first.
    let response = Some(Response { request: 8, refused: None });
    let bytes = [stored(8), stored(7), "PING\r\n".to_owned(), stored(8)].concat();
    assert_eq!(parse(&bytes).unwrap(), (Parsed { length: bytes.len(), response }, b"PONG\r\n".to_vec()));
    let full = r#"{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"},"seq":0}"#;
    let (responded, _) = parse(&format!("MSG _INBOX.7 1 {}\r\n{full}\r\n", full.len())).unwrap();
    let refused = Some("maximum messages exceeded".to_owned());
    assert_eq!(responded.response, Some(Response { request: 7, refused }));
    assert!(parse(&stored(7)).is_err(), "nothing was asked for");
    assert!(parse("-ERR 'Maximum Payload Violation'\r\n").is_err());
}

#[test]
fn several_records_are_batches_with_one_acknowledgement_each() {
    let mut producer = NatsProducer::new(topics(), "_INBOX.".to_owned(), true);
    let mut encode = |request, count| {
        let mut records = Records::default();
        (0..count).for_each(|_| records.push(TimestampMs(0), None, b"v", b""));
        let mut out = Vec::new();
        producer.encode(request, partition(0), &records, &mut out);
        String::from_utf8(out).unwrap()
    };
    assert_eq!(encode(6, 1), "PUB orders-0 _INBOX.6 1\r\nv\r\n");
    let first =
        "HPUB orders-0 63 64\r\nNATS/1.0\r\nNats-Batch-Id: _INBOX.7.0\r\nNats-Batch-Sequence: 1\r\n\r\nv\r\n";
    let last = "HPUB orders-0 _INBOX.7 85 86\r\nNATS/1.0\r\nNats-Batch-Id: _INBOX.7.0\r\nNats-Batch-Sequence: 2\r\n\
        Nats-Batch-Commit: 1\r\n\r\nv\r\n";
    assert_eq!(encode(7, 2), [first, last].concat());
    let long = encode(8, 1_001);
    let commits = |batch| format!("Nats-Batch-Id: _INBOX.8.{batch}\r\nNats-Batch-Sequence: ");
    assert!(long.contains(&format!("{}1000\r\nNats-Batch-Commit: 1", commits(0))));
    assert!(long.contains(&format!("{}1\r\nNats-Batch-Commit: 1", commits(1))));

    let stored = r#"{"stream":"orders-0","seq":9,"batch":"_INBOX.8.0","count":1000}"#;
    let stored = format!("MSG _INBOX.8 1 {}\r\n{stored}\r\n", stored.len());
    let mut response = || producer.parse(stored.as_bytes(), &mut Vec::new()).unwrap().response;
    assert_eq!([response(), response()], [None, Some(Response { request: 8, refused: None })]);
}

#[test]
fn a_subject_without_a_stream_is_a_refusal() {
    let mut producer = NatsProducer::new(topics(), "_INBOX.".to_owned(), false);
    let mut records = Records::default();
    records.push(TimestampMs(0), None, b"v", b"");
    producer.encode(0, partition(0), &records, &mut Vec::new());
    let bytes = b"HMSG _INBOX.0 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n";
    let response = producer.parse(bytes, &mut Vec::new()).unwrap().response.unwrap();
    assert_eq!(response.refused.as_deref(), Some("status 503"));
}

#[test]
fn records_are_read_however_they_are_cut() {
    for piece_bytes in 1..=DELIVERED.len() {
        let (mut consumer, mut received) = (consumer(), Vec::new());
        let (mut found, mut out) = (Vec::new(), Vec::new());
        for piece in DELIVERED.as_bytes().chunks(piece_bytes) {
            received.extend_from_slice(piece);
            let mut take = |partition: Partition, value: &[u8]| found.push((partition.index, value.to_vec()));
            while let length @ 1.. = consumer.parse(&received, &mut out, &mut take).unwrap() {
                received.drain(..length);
            }
        }
        assert_eq!(found, [(1, b"1-0-v".to_vec()), (0, b"0-1-v".to_vec())]);
        assert!(String::from_utf8(out).unwrap().contains("PONG\r\n"));
    }
}

#[test]
fn more_is_asked_for_when_half_has_come_and_never_too_many_bytes() {
    let mut consumer = consumer();
    let mut out = Vec::new();
    consumer.start(&mut out);
    let requested = String::from_utf8(out).unwrap();
    assert_eq!(
        requested.matches("{\"batch\":8}").count(),
        2,
        "two streams, 16 MiB, 1 MiB each at most: {requested}"
    );
    let large = "x".repeat(2 * 1024 * 1024);
    let delivery = format!("MSG orders-0 1 reply {}\r\n{large}\r\n", large.len());
    let mut requested = Vec::new();
    for _ in 0..8 {
        let mut out = Vec::new();
        consumer.parse(delivery.as_bytes(), &mut out, &mut |_, _| {}).unwrap();
        requested.push(String::from_utf8(out).unwrap());
    }
    let requests: Vec<usize> = (0..8).filter(|&index| !requested[index].is_empty()).collect();
    assert_eq!(requests, [6], "three of them are 6 MiB, and 1 is left of the first 8: {requested:?}");
    assert!(requested[6].contains("NEXT.0 _INBOX.next 11\r\n{\"batch\":2}"), "{requested:?}");
}

#[test]
fn a_consumer_that_is_gone_is_an_error() {
    let gone = b"HMSG _INBOX.next 1 33 33\r\nNATS/1.0 409 Consumer Deleted\r\n\r\n\r\n";
    let error = consumer().parse(gone, &mut Vec::new(), &mut |_, _| {}).unwrap_err();
    assert!(error.to_string().contains("409 Consumer Deleted"), "{error}");
}
