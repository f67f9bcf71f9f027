//! Tests the Rust client's spans with the OpenTelemetry SDK, with `tracing` on top of it, and with `tracing` alone.

use opentelemetry::Context;
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId, Tracer,
};
use opentelemetry_sdk::trace::SpanData;
use ringmain_client::blocking::Client;
use ringmain_client::{ConsumerConfig, PartitionIndex, ProduceRecord, ProducerConfig, Record, Start};
use ringmain_tests::ended_spans::tracer;
use ringmain_wire::trace_context::TraceParent;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use super::collector::{Collector, TIMEOUT};
use super::{attribute, parent, settings, start};
use crate::cluster::create;
use crate::{client_of, directory, start_node};

fn records(client: &Client, count: usize) -> Vec<Record> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic("orders", Start::Beginning).unwrap();
    consumer.records().take(count).map(Result::unwrap).collect()
}

fn attributes(span: &SpanData) -> Vec<String> {
    span.attributes.iter().map(|one| format!("{}={}", one.key, one.value)).collect()
}

fn headers(record: &Record) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    record
        .headers
        .iter()
        .map(|(name, value)| format!("{}={}", text(name), text(value.as_ref().unwrap())))
        .collect()
}

#[test]
fn one_trace_leads_from_the_producer_through_the_broker_to_the_consumer() {
    let (directory, collector) = (directory(), Collector::start(None));
    let (_node, client) = start(directory.path(), settings(&collector));
    let (tracer, ended) = tracer();
    let client = client.with_tracer(tracer.clone());
    let state = "shop=7".parse().unwrap();
    let checkout = SpanContext::new(TraceId::from(5), SpanId::from(6), TraceFlags::SAMPLED, true, state);
    let stale = parent(999, 1);
    let own = [(&b"traceparent"[..], Some(stale.as_bytes())), (b"kind", Some(b"order"))];
    let mut producer = client.transactional_producer("shop", TIMEOUT, ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    {
        let _current = Context::new().with_remote_span_context(checkout).attach();
        transaction
            .send("orders", &ProduceRecord::new("one").partition(PartitionIndex(1)).headers(&own))
            .unwrap();
    }
    transaction.commit().unwrap();
    let produce = ended.try_recv().unwrap();
    let id = produce.span_context.span_id();
    assert_eq!(
        (&*produce.name, &produce.span_kind, produce.parent_span_id),
        ("kafka.produce", &SpanKind::Producer, SpanId::from(6))
    );

    let record = records(&client, 1).remove(0);
    drop(record.consume_span(&tracer, Some("billing")));
    let sent = [
        "kind=order".to_owned(),
        format!("traceparent=00-{:032}-{id}-01", 5),
        "tracestate=shop=7".to_owned(),
    ];
    assert_eq!(headers(&record), sent);
    let consume = ended.try_recv().unwrap();
    assert_eq!(
        (&*consume.name, &consume.span_kind, consume.parent_span_id),
        ("kafka.consume", &SpanKind::Consumer, id)
    );
    assert_eq!(
        (consume.span_context.trace_id(), consume.span_context.trace_state().header()),
        (TraceId::from(5), "shop=7".to_owned())
    );
    let expected = [
        "messaging.system=kafka",
        "messaging.operation.name=process",
        "messaging.operation.type=process",
        "messaging.destination.name=orders",
        "messaging.destination=orders",
        "messaging.destination_kind=topic",
        "messaging.destination.partition.id=1",
        "messaging.kafka.partition=1",
        "messaging.kafka.offset=0",
        "messaging.consumer.group.name=billing",
    ];
    assert_eq!(attributes(&consume), expected);
    let spans = collector.take(2);
    assert!(spans.iter().all(|span| span["parentSpanId"] == id.to_string()), "{spans:?}");
    assert_eq!(
        (attribute(&spans[0], "ringmain.transactional").as_bool(), spans[1]["name"].as_str()),
        (Some(true), Some("ringmain.deliver"))
    );
}

#[test]
fn the_span_of_a_record_ends_with_its_outcome() {
    let directory = directory();
    let node = start_node(directory.path(), 1);
    let (tracer, ended) = tracer();
    let client = client_of(&node).with_tracer(tracer);
    create(&client, "orders", 1, 1);
    let producer = client.producer(ProducerConfig::default());
    let (sampled, unsampled) = (parent(8, 1), parent(9, 0));
    producer.post("orders", &ProduceRecord::new("alone")).unwrap();
    for parent in [&unsampled, &sampled] {
        producer
            .post(
                "orders",
                &ProduceRecord::new("passed on").headers(&[(b"traceparent", Some(parent.as_bytes()))]),
            )
            .unwrap();
    }
    producer.flush().unwrap();
    let [alone, from_message] = &ended.try_iter().collect::<Vec<_>>()[..] else { panic!("two are sampled") };
    assert_eq!(
        (alone.parent_span_id, from_message.span_context.trace_id()),
        (SpanId::INVALID, TraceId::from(8))
    );
    assert!(attributes(from_message).contains(&"messaging.kafka.offset=2".to_owned()), "{from_message:?}");
    let sent = TraceParent::parse(records(&client, 2)[1].headers[0].1.as_ref().unwrap()).unwrap();
    assert_eq!((sent.trace, sent.flags), (9, 0), "what is not sampled is passed on as such");

    producer.post("orders", &ProduceRecord::new("lost").partition(PartitionIndex(5))).unwrap_err();
    let failed = ended.try_recv().unwrap();
    assert!(matches!(failed.status, Status::Error { .. }), "{failed:?}");
}

#[test]
fn spans_of_tracing_are_parents_and_children_of_those_of_records() {
    let directory = directory();
    let node = start_node(directory.path(), 1);
    let (tracer, ended) = tracer();
    let layer = tracing_opentelemetry::layer().with_tracer(tracer.clone()).with_filter(LevelFilter::INFO);
    let _subscriber = tracing_subscriber::registry().with(layer).set_default();
    let client = client_of(&node).with_tracer(tracer.clone());
    create(&client, "orders", 1, 1);
    let producer = client.producer(ProducerConfig::default());
    tracing::info_span!("checkout")
        .in_scope(|| producer.send("orders", &ProduceRecord::new("one")).unwrap().wait().unwrap());
    let bill = tracing::info_span!("bill");
    bill.set_parent(records(&client, 1)[0].consume_span(&tracer, None)).unwrap();
    bill.in_scope(|| tracer.in_span("charge", |_| ()));
    drop(bill);
    let spans: Vec<_> = ended.try_iter().collect();
    let named = |name| spans.iter().find(|span| span.name == name).expect(name);
    for pair in ["checkout", "kafka.produce", "kafka.consume", "bill", "charge"].windows(2) {
        assert_eq!(named(pair[0]).span_context.span_id(), named(pair[1]).parent_span_id, "{pair:?}");
    }
}

#[test]
fn without_a_tracer_a_subscriber_sees_send_and_fetch_and_records_stay_as_they_are() {
    let directory = directory();
    let node = start_node(directory.path(), 1);
    create(&client_of(&node), "orders", 1, 1);
    // Any subscriber will do; this one records parents and fields.
    let (tracer, ended) = tracer();
    let _subscriber =
        tracing_subscriber::registry().with(tracing_opentelemetry::layer().with_tracer(tracer)).set_default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let record = runtime.block_on(async {
        let client =
            ringmain_client::Client::connect(&node.native().to_string(), Default::default()).await.unwrap();
        let producer = client.producer(ProducerConfig::default());
        producer.send("orders", &ProduceRecord::new("one")).await.unwrap().await.unwrap();
        let consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_topic("orders", Start::Beginning).await.unwrap();
        consumer.records().next().await.unwrap().unwrap()
    });
    assert_eq!(record.headers, []);
    let [send, fetch] = [(); 2].map(|()| ended.recv_timeout(TIMEOUT).unwrap());
    let has = |span, field: &str| attributes(span).iter().any(|one| one.starts_with(field));
    assert!(send.name == "send" && has(&send, "topic=orders") && has(&send, "offset=0"), "{send:?}");
    assert!(
        fetch.name == "fetch"
            && has(&fetch, "partitions=1")
            && has(&fetch, "bytes=")
            && !has(&fetch, "bytes=0"),
        "{fetch:?}"
    );
}
