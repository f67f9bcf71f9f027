use ringmain_wire::ids::TimestampMs;

use super::super::{Acks, Parsed, Records, Response, replay};
use super::*;

const OPTIONS: ProduceOptions = ProduceOptions { acks: Acks::All, codec: Codec::None, replicas: None };
/// Redis 7.0.15's reply to an `XREAD` of two streams, the first of which has two entries.
const READ: &str = "*2\r\n\
    *2\r\n$8\r\norders:0\r\n*2\r\n\
    *2\r\n$15\r\n1797516438157-0\r\n*4\r\n$1\r\nk\r\n$3\r\nkey\r\n$1\r\nv\r\n$5\r\n0-0-v\r\n\
    *2\r\n$15\r\n1797516438157-1\r\n*2\r\n$1\r\nv\r\n$5\r\n0-1-v\r\n\
    *2\r\n$8\r\norders:1\r\n*1\r\n\
    *2\r\n$15\r\n1797516438157-0\r\n*4\r\n$1\r\nk\r\n$3\r\nkey\r\n$1\r\nv\r\n$5\r\n1-0-v\r\n";

fn topics() -> Arc<[String]> {
    ["orders".to_owned()].into()
}

fn partition(index: u32) -> Partition {
    Partition { topic: 0, index }
}

#[test]
fn a_topic_is_created_evaluated_and_deleted() {
    let (address, sent) = replay::serve([
        "$50\r\n# Server\r\nredis_version:7.0.15\r\nredis_mode:alone\r\n\r\n",
        ":0\r\n",
        "*4\r\n$11\r\nappendfsync\r\n$6\r\nalways\r\n$10\r\nappendonly\r\n$3\r\nyes\r\n",
        ":2\r\n",
    ]);
    let mut target = RedisTarget::open(&format!("redis://{address}").parse().unwrap(), OPTIONS).unwrap();
    assert_eq!(target.broker().version, "7.0.15");
    assert_eq!(target.create_topic("orders", 2).unwrap(), [address; 2]);
    assert_eq!(target.acknowledgement().unwrap().durability, Durability::Synced);
    target.delete_topic("orders").unwrap();
    let [_, exists, _, delete] = sent.join().unwrap();
    assert_eq!(exists, "*3\r\n$6\r\nEXISTS\r\n$8\r\norders:0\r\n$8\r\norders:1\r\n");
    assert_eq!(delete, "*3\r\n$3\r\nDEL\r\n$8\r\norders:0\r\n$8\r\norders:1\r\n");
}

#[test]
fn keys_that_are_there_are_left_alone() {
    let (address, _) = replay::serve(["$2\r\n\r\n\r\n", ":1\r\n"]);
    let mut target = RedisTarget::open(&format!("redis://{address}").parse().unwrap(), OPTIONS).unwrap();
    let refused = target.create_topic("orders", 2).unwrap_err().to_string();
    assert!(refused.contains("keys that begin with orders:"), "{refused}");
}

#[test]
fn without_a_synced_log_nothing_is_called_durable() {
    let evaluated = |settings: &[(&str, &str)]| evaluate(&settings.iter().copied().collect()).durability;
    assert_eq!(evaluated(&[("appendonly", "yes"), ("appendfsync", "everysec")]), Durability::Written);
    assert_eq!(evaluated(&[("appendonly", "no"), ("appendfsync", "always")]), Durability::Memory);
}

#[test]
fn a_request_is_answered_when_all_its_entries_are() {
    let mut producer = RedisProducer::new(topics());
    let mut records = Records::default();
    records.push(TimestampMs(0), Some(b"key"), b"0-0", b"-v");
    records.push(TimestampMs(0), None, b"0-1", b"-v");
    let mut out = Vec::new();
    producer.encode(7, partition(1), &records, &mut out);
    producer.encode(8, partition(0), &records, &mut Vec::new());
    let first =
        "*7\r\n$4\r\nXADD\r\n$8\r\norders:1\r\n$1\r\n*\r\n$1\r\nk\r\n$3\r\nkey\r\n$1\r\nv\r\n$5\r\n0-0-v\r\n";
    let second = "*5\r\n$4\r\nXADD\r\n$8\r\norders:1\r\n$1\r\n*\r\n$1\r\nv\r\n$5\r\n0-1-v\r\n";
    assert_eq!(String::from_utf8(out).unwrap(), [first, second].concat());

    let mut parse = |bytes: &str| producer.parse(bytes.as_bytes(), &mut Vec::new());
    let entry = "$15\r\n1797516438157-0\r\n";
    assert_eq!(
        parse(&[entry, &entry[..9]].concat()).unwrap(),
        Parsed { length: entry.len(), response: None }
    );
    let responded = parse(&[entry, entry].concat()).unwrap();
    let response = Some(Response { request: 7, refused: None });
    assert_eq!(responded, Parsed { length: entry.len(), response });
    let full = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    let refused = parse(&[full, entry].concat()).unwrap().response;
    assert_eq!(refused, Some(Response { request: 8, refused: Some("OOM".to_owned()) }));
    assert!(parse(entry).is_err(), "nothing was asked for");
    assert!(parse("HTTP/1.1 400 Bad Request\r\n").is_err());
}

#[test]
fn records_are_read_however_the_reply_is_cut() {
    for piece_bytes in 1..=READ.len() {
        let mut consumer = RedisConsumer::new(&topics(), &[partition(1), partition(0)]);
        let (mut received, mut found, mut out) = (Vec::new(), Vec::new(), Vec::new());
        for piece in READ.as_bytes().chunks(piece_bytes) {
            received.extend_from_slice(piece);
            let mut take = |partition: Partition, value: &[u8]| found.push((partition.index, value.to_vec()));
            let length = consumer.parse(&received, &mut out, &mut take).unwrap();
            received.drain(..length);
        }
        let wanted = [(0, "0-0-v"), (0, "0-1-v"), (1, "1-0-v")];
        assert_eq!(found, wanted.map(|(index, value)| (index, value.as_bytes().to_vec())));
        let requested = String::from_utf8(out).unwrap();
        let ids = "$8\r\norders:1\r\n$8\r\norders:0\r\n$15\r\n1797516438157-0\r\n$15\r\n1797516438157-1\r\n";
        assert!(requested.starts_with("*10\r\n$5\r\nXREAD\r\n") && requested.ends_with(ids), "{requested}");
    }
}

#[test]
fn a_reply_about_something_else_is_an_error() {
    for odd in
        ["-ERR no\r\n", "*1\r\n*2\r\n$1\r\nx\r\n*1\r\n", "*1\r\n*3\r\n$8\r\norders:0\r\n*1\r\n", "*x\r\n"]
    {
        let mut consumer = RedisConsumer::new(&topics(), &[partition(0)]);
        assert!(consumer.parse(odd.as_bytes(), &mut Vec::new(), &mut |_, _| {}).is_err(), "{odd}");
    }
}
