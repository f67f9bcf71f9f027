//! Tests of a shard's spans, as a collector reads them.

use std::sync::mpsc::{Receiver, sync_channel};

use bytes::Bytes;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, Ticket};
use ringmain_shard::time::Mono;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordCheck, stamp};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::trace_context::TraceParent;
use serde_json::{Value, json};

use super::following::{BATCHES_MAX, FETCHES_MAX, RECENT_RECORD_TTL, RECENT_RECORDS_MAX, SAMPLED_MAX};
use super::*;

const PARTITION: PartitionId = PartitionId::METADATA;
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const SECOND: u64 = 1_000_000_000;

struct Shard {
    traces: Traces,
    sieve: SampleCollector,
    queue: Receiver<Span>,
}

/// Builds a batch of records with the given trace flags. Each record's trace id is its index plus 1.
fn batch(base_offset: i64, epoch: LeaderEpoch, flags: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::Lz4);
    for (trace, &flags) in (1..).zip(flags) {
        let (earlier, parent) =
            (TraceParent { trace: 99, span: 9, flags: 1 }, TraceParent { trace, span: 7, flags });
        let (earlier, parent) = (earlier.to_bytes(), parent.to_bytes());
        let headers: [(&[u8], Option<&[u8]>); 3] =
            [(b"traceparent", Some(&earlier)), (b"traceparent", Some(&parent)), (b"other", None)];
        builder.append(TimestampMs(0), Some(b"secret key"), Some(b"secret value"), &headers);
    }
    let mut batch = builder.finish().unwrap().to_vec();
    stamp(&mut batch, Offset(base_offset), epoch);
    batch.into()
}

fn stored(base_offset: i64, duplicate: bool) -> Result<Appended, Reason> {
    Ok(Appended { base_offset: Offset(base_offset), log_start: Offset::ZERO, duplicate })
}

impl Shard {
    fn new(spans_per_second: u32, capacity: usize) -> Self {
        let (queue, taken) = sync_channel(capacity);
        let outlet = SpanSink { queue, counts: Arc::default(), spans_per_second };
        Self { traces: Traces::new(ShardId(0), outlet), sieve: SampleCollector::default(), queue: taken }
    }

    fn produce(&mut self, now: u64, ticket: u64, batch: &[u8], is_appended: bool) {
        self.traces.open(Mono(now), &mut self.sieve);
        let look = |facts: ringmain_wire::batch::RecordFacts, record: &ringmain_wire::batch::Record<'_>| {
            self.sieve.look(facts.position, &record.headers);
        };
        RecordCheck::default().check_whole(batch, 1 << 20, look).unwrap();
        if self.traces.close(&mut self.sieve) {
            let header = BatchHeader::parse(batch).unwrap();
            let appended = is_appended.then_some((header.base_offset, EPOCH));
            let ticket = Ticket(ticket);
            let begun = Begun {
                ticket,
                topic: "orders",
                partition: PARTITION,
                header,
                appended,
                is_forwarded: false,
            };
            self.traces.handle_started(Mono(now), &mut self.sieve, &begun);
        }
    }

    fn fetch(&mut self, now: u64, from: i64, batches: &[Bytes]) -> usize {
        self.traces.handle_fetched(Mono(now), PARTITION, Offset(from), batches);
        self.queue.try_iter().count()
    }

    fn spans(&self) -> Vec<Value> {
        let spans: Vec<Span> = self.queue.try_iter().collect();
        let body =
            otlp::Encoder::new("c", NodeId(1), 5, otlp::Encoding::Json, &[].into()).encode(&spans, 1_000);
        assert!(!String::from_utf8_lossy(&body).contains("secret"));
        let body: Value = serde_json::from_slice(&body).unwrap();
        body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap().clone()
    }

    fn dropped_and_skipped(&self) -> (u64, u64) {
        let [_, (_, dropped), (_, skipped)] = self.traces.counters();
        (dropped, skipped)
    }
}

fn events(span: &Value) -> Value {
    span["events"]
        .as_array()
        .unwrap()
        .iter()
        .map(|event| json!([event["name"], event["timeUnixNano"]]))
        .collect()
}

fn attribute<'a>(span: &'a Value, key: &str) -> Option<&'a Value> {
    span["attributes"].as_array().unwrap().iter().find(|one| one["key"] == key).map(|one| &one["value"])
}

#[test]
fn sampled_record_shows_where_its_time_went() {
    let mut shard = Shard::new(100, 100);
    let batch = batch(40, EPOCH, &[0, 1, 2]);
    shard.traces.received = Mono(10);
    shard.produce(20, 1, &batch, true);
    for (now, written, replicated) in [(25, 40, 40), (30, 43, 40), (50, 43, 43)] {
        let progress = Progress { written: Offset(written), replicated: Some(Offset(replicated)) };
        shard.traces.handle_progress(Mono(now), |_| Some(progress));
    }
    shard.traces.handle_settled(Mono(55), Ticket(1), stored(40, false));
    shard.traces.handle_fetched(Mono(90), PARTITION, Offset(40), &[batch]);
    let [store, deliver] = &shard.spans()[..] else { panic!("one record is sampled") };
    let times = json!([
        ["received", "1010"],
        ["appended", "1020"],
        ["written", "1030"],
        ["replicated", "1050"],
        ["acknowledged", "1055"]
    ]);
    assert_eq!(events(store), times);
    assert_eq!(
        (&deliver["startTimeUnixNano"], events(deliver)),
        (&json!("1055"), json!([["fetched", "1090"]]))
    );
    for span in [store, deliver] {
        assert_eq!(
            (&span["traceId"], &span["parentSpanId"]),
            (&json!(format!("{:032}", 2)), &json!("0000000000000007"))
        );
        assert_eq!(attribute(span, "messaging.kafka.offset"), Some(&json!({ "intValue": "41" })));
    }
    assert_ne!(store["spanId"], deliver["spanId"]);
}

#[test]
fn duplicates_and_rejections_are_marked_and_never_fetched() {
    let mut shard = Shard::new(100, 100);
    let batch = batch(0, EPOCH, &[1]);
    for result in [stored(8, true), stored(-1, true), Err(Reason::DiskFull)] {
        shard.produce(5, 1, &batch, false);
        shard.traces.handle_settled(Mono(5), Ticket(1), result);
    }
    let [known, old, refused] = &shard.spans()[..] else { panic!("a span for each attempt") };
    assert_eq!(attribute(known, "ringmain.duplicate"), Some(&json!({ "boolValue": true })));
    assert_eq!(attribute(known, "messaging.kafka.offset"), Some(&json!({ "intValue": "8" })));
    assert_eq!(attribute(old, "messaging.kafka.offset"), None);
    assert_eq!((&refused["status"]["code"], events(refused)), (&json!(2), json!([["received", "1000"]])));
    assert_eq!(shard.fetch(6, 0, &[batch]), 0);
}

#[test]
fn only_fetches_that_return_the_traced_record_count() {
    let mut shard = Shard::new(100, 100);
    let (before, ours, behind) = (batch(0, EPOCH, &[0]), batch(1, EPOCH, &[1, 0]), batch(3, EPOCH, &[0]));
    shard.produce(0, 1, &ours, true);
    assert_eq!(shard.fetch(1, 0, &[before, behind]), 0, "left out, as an aborted transaction is");
    assert_eq!(shard.fetch(1, 1, &[batch(1, LeaderEpoch(4), &[0])]), 0, "a later leader has another there");
    let ours = [ours];
    assert_eq!(shard.fetch(1, 2, &ours), 0, "its reader passes over it");
    assert_eq!(shard.fetch((Mono(1) + RECENT_RECORD_TTL).0, 1, &ours), 0);
    assert_eq!((0..40).map(|_| shard.fetch(2, 1, &ours)).sum::<usize>(), usize::from(FETCHES_MAX));
}

#[test]
fn above_the_limit_traces_are_fewer_and_whole() {
    let mut shard = Shard::new(10, 100);
    let flood = batch(0, EPOCH, &[1; 50]);
    for (ticket, now) in [(1, 0), (2, 1), (3, SECOND / 5)] {
        shard.produce(now, ticket, &batch(ticket as i64 * 50, EPOCH, &[1; 50]), true);
        shard.traces.handle_settled(Mono(now), Ticket(ticket), stored(0, false));
    }
    assert_eq!((shard.spans().len(), shard.dropped_and_skipped()), (5 + 1, (45 + 49, 1)));
    let first = [batch(50, EPOCH, &[1; 50])];
    assert_eq!((shard.fetch(SECOND / 5, 50, &first), shard.fetch(SECOND / 5, 50, &first)), (5, 0));
    shard.produce(100 * SECOND, 4, &flood, false);
    shard.traces.handle_settled(Mono(100 * SECOND), Ticket(4), stored(0, true));
    assert_eq!(shard.spans().len(), 5, "no more than a second is saved up");
}

#[test]
fn retained_trace_data_is_bounded() {
    let mut shard = Shard::new(1_000_000, 3);
    let one = batch(0, EPOCH, &[1]);
    (0..=BATCHES_MAX as u64).for_each(|ticket| shard.produce(0, ticket, &one, false));
    (0..=BATCHES_MAX as u64)
        .for_each(|ticket| shard.traces.handle_settled(Mono(1), Ticket(ticket), stored(0, true)));
    assert_eq!((shard.spans().len(), shard.dropped_and_skipped()), (3, (BATCHES_MAX as u64 - 3, 1)));
    let full = |number: usize| batch((number * SAMPLED_MAX) as i64, EPOCH, &[1; SAMPLED_MAX]);
    (0..=RECENT_RECORDS_MAX / SAMPLED_MAX)
        .for_each(|number| shard.produce(2, number as u64, &full(number), true));
    assert_eq!((shard.fetch(3, 0, &[full(0)]), shard.fetch(3, 0, &[full(1)])), (0, 3));
}

#[test]
fn only_an_otlp_response_is_accepted_and_it_may_reject_some_spans() {
    let json = |body: &str| otlp::rejected(Some("Application/JSON; charset=utf-8"), body.as_bytes());
    assert_eq!(json(r#"{"partialSuccess":{"rejectedSpans":"3"}}"#), Some(3));
    assert_eq!(json(r#"{"partialSuccess":{"rejectedSpans":4}}"#), Some(4));
    assert_eq!(["{}", r#"{"partialSuccess":{"errorMessage":"a"},"later":1}"#].map(json), [Some(0); 2]);
    assert_eq!(["OK", "[]", "null", r#"{"partialSuccess":1}"#].map(json), [None; 4]);
    assert_eq!([otlp::rejected(Some("text/html"), b"{}"), otlp::rejected(Some("text/html"), b"")], [None; 2]);
    assert_eq!([json(""), otlp::rejected(None, b"")], [Some(0); 2]);

    let protobuf = |body: &[u8]| otlp::rejected(Some("application/x-protobuf"), body);
    let partial = b"\x0a\x06\x08\xac\x02\x12\x01a";
    assert_eq!(
        [protobuf(b""), protobuf(b"\x0a\0\x10\x07"), protobuf(partial)],
        [Some(0), Some(0), Some(300)]
    );
    assert!((1..partial.len()).all(|length| protobuf(&partial[..length]).is_none()));
    assert_eq!([protobuf(b"<html>"), protobuf(b"\x08\x01"), protobuf(&[0xff; 20])], [None; 3]);
}
