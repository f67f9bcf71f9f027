//! Tests the brokers' spans as a collector receives them.

mod client;
mod collector;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use ringmain_client::blocking::Client;
use ringmain_client::{Codec, PartitionIndex, ProduceRecord, ProducerConfig};
use ringmain_server::serve::{Beside, HttpSetup, Setup, TraceSettings, TraceVariables};
use ringmain_tests::http_client::Http;
use ringmain_wire::trace_context::TraceParent;
use serde_json::{Value, json};

use self::collector::Collector;
use super::cluster::{Cluster, create, read, wait};
use super::{client_of, directory};

fn settings(collector: &Collector) -> TraceSettings {
    TraceSettings::new(&format!("http://{}", collector.address), None).unwrap()
}

/// Starts a node with the topic `orders`, which has one partition per shard.
fn start(directory: &Path, settings: TraceSettings) -> (Beside, Client) {
    let setup = Setup {
        traces: Some(settings),
        http: Some(HttpSetup::at(SocketAddr::from(([127, 0, 0, 1], 0)))),
        ..Setup::small(directory.join("data"), 2)
    };
    let node = setup.start().unwrap();
    let client = client_of(&node);
    create(&client, "orders", 2, 1);
    (node, client)
}

fn parent(trace: u128, flags: u8) -> String {
    String::from_utf8(TraceParent { trace, span: 7, flags }.to_bytes().to_vec()).unwrap()
}

/// Stores one unsampled record and one sampled record of `trace`.
fn produce(client: &Client, topic: &str, partition: u32, trace: u128, codec: Codec) {
    let producer = client.producer(ProducerConfig { codec, ..ProducerConfig::default() });
    for parent in [parent(999, 0), parent(trace, 1)] {
        let headers = [(&b"traceparent"[..], Some(parent.as_bytes()))];
        let record = ProduceRecord::new("secret value").key("secret key").headers(&headers);
        producer.post(topic, &record.partition(PartitionIndex(partition))).unwrap();
    }
    producer.close().unwrap();
}

fn attribute<'a>(span: &'a Value, key: &str) -> &'a Value {
    let found = span["attributes"].as_array().unwrap().iter().find(|one| one["key"] == key);
    found.map_or(&Value::Null, |one| one["value"].as_object().unwrap().values().next().unwrap())
}

/// Returns the trace, name, offset and events of each span, sorted.
fn reported(spans: &[Value]) -> Vec<String> {
    let report = |span: &Value| {
        let text = |value: &Value| value.as_str().unwrap_or("none").to_owned();
        let events: Vec<_> =
            span["events"].as_array().unwrap().iter().map(|event| text(&event["name"])).collect();
        let trace = u128::from_str_radix(&text(&span["traceId"]), 16).unwrap();
        let offset = text(attribute(span, "messaging.kafka.offset"));
        format!("{trace} {} {offset}: {}", text(&span["name"]), events.join(" "))
    };
    let mut reported: Vec<_> = spans.iter().map(report).collect();
    reported.sort();
    reported
}

/// Returns the numbers of exported and dropped spans.
fn counted(node: &Beside) -> [u64; 2] {
    let metrics = Http::at(node.http().unwrap()).get("/metrics");
    ["ringmain_trace_spans_exported_total{", "ringmain_trace_spans_dropped_total{"].map(|name| {
        let samples = metrics.text().lines().filter(|line| line.starts_with(name));
        samples.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    })
}

#[test]
fn sampled_records_get_spans_whichever_way_they_come() {
    const STORED: &str = "received appended written acknowledged";
    let (directory, collector) = (directory(), Collector::start(None));
    let (node, client) = start(directory.path(), settings(&collector));
    produce(&client, "orders", 0, 1, Codec::None);
    produce(&client, "orders", 1, 2, Codec::Zstd);
    let message = json!({ "value": "secret", "partition": 0, "headers": { "traceparent": parent(3, 1) } });
    assert!(Http::at(node.http().unwrap()).post("/v1/topics/orders/messages", &message).status < 300);
    assert_eq!(read(&client, "orders", 1, 2).len(), 2);
    let spans = collector.take(4);
    let expected = [
        format!("1 ringmain.store 1: {STORED}"),
        "2 ringmain.deliver 1: fetched".to_owned(),
        format!("2 ringmain.store 1: {STORED}"),
        format!("3 ringmain.store 2: {STORED}"),
    ];
    assert_eq!(reported(&spans), expected);
    assert!(!json!(spans).to_string().contains("secret"));
    wait(|| counted(&node), |counted| *counted == [4, 0]);
    // Remaining spans are exported on shutdown.
    produce(&client, "orders", 0, 4, Codec::Gzip);
    drop(client);
    let stopping = std::thread::spawn(|| node.stop());
    assert_eq!(reported(&collector.next().spans), [format!("4 ringmain.store 4: {STORED}")]);
    stopping.join().unwrap().unwrap();
}

#[test]
fn a_collector_that_fails_costs_nothing_but_spans() {
    let (directory, collector) = (directory(), Collector::start(None));
    let (node, client) = start(directory.path(), settings(&collector));
    let responded = |trace, status, body| {
        produce(&client, "orders", 0, trace, Codec::None);
        collector.next().response(status, body)
    };
    let first_try = responded(1, 503, "");
    assert_eq!(collector.take(1), first_try);
    responded(2, 400, "");
    responded(3, 200, r#"{"partialSuccess":{"rejectedSpans":"1"}}"#);
    wait(|| counted(&node), |counted| *counted == [1, 2]);
    produce(&client, "orders", 0, 4, Codec::None);
    let pending = collector.next();
    produce(&client, "orders", 0, 5, Codec::None);
    assert_eq!(read(&client, "orders", 0, 10).len(), 10);
    drop(client);
    node.stop().unwrap();
    drop(pending);
}

#[test]
fn variables_configure_the_export_and_a_web_page_does_not_confirm_it() {
    let (directory, collector) = (directory(), Collector::start(None));
    let endpoint = format!("http://{}/base", collector.address);
    let environment = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.as_str()),
        ("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Basic%20a+b==, tenant = 7"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_SERVICE_NAME", "events"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=other,team=a%2C%22b"),
    ];
    let mut variables =
        TraceVariables::new(environment.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let (node, client) = start(directory.path(), variables.settings(None).unwrap().unwrap());
    for (status, body) in [(200, "<html>Welcome</html>"), (204, ""), (202, "{}"), (200, "{}")] {
        produce(&client, "orders", 0, 1, Codec::None);
        let request = collector.next();
        for part in ["post /base/v1/traces ", "authorization: basic a+b==\r", "tenant: 7\r", "encoding: gzip"]
        {
            assert!(request.head.contains(part), "{}", request.head);
        }
        assert_eq!(attribute(&request.resource, "service.name"), "events");
        assert_eq!(attribute(&request.resource, "team"), "a,\"b");
        request.response(status, body);
    }
    wait(|| counted(&node), |counted| *counted == [3, 1]);
}

#[test]
fn a_collector_is_reached_with_tls_and_a_login() {
    let directory = directory();
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    #[expect(deprecated, reason = "only the provider that is quick to build is there")]
    let tls = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let collector =
        Collector::start(Some(Arc::new(tls.with_single_cert(vec![made.cert.der().clone()], key).unwrap())));
    let (authority, headers) = (directory.path().join("ca.pem"), directory.path().join("headers"));
    std::fs::write(&authority, made.cert.pem()).unwrap();
    std::fs::write(&headers, "Authorization: Bearer hunter2\n").unwrap();
    let settings = TraceSettings::new(&format!("https://{}", collector.address), Some(&authority)).unwrap();
    let (_node, client) = start(directory.path(), settings.with_headers_file(&headers).unwrap());
    produce(&client, "orders", 0, 1, Codec::None);
    let head = collector.next().head;
    assert!(
        head.starts_with("post /v1/traces ") && head.contains("\r\nauthorization: bearer hunter2\r\n"),
        "{head}"
    );
}

#[test]
fn in_a_cluster_the_leader_traces_replication_and_others_trace_forwarding() {
    let collector = Collector::start(None);
    let traces = settings(&collector);
    let cluster = Cluster::start_configured(move |setup| Setup { traces: Some(traces.clone()), ..setup });
    create(&cluster.client(0), "orders", 1, 3);
    // Until the partition has a leader, batches are refused.
    let producer = cluster.client(0).producer(ProducerConfig::default());
    producer.send("orders", &ProduceRecord::new("first")).unwrap().wait().unwrap();
    (0..3).for_each(|position| {
        produce(&cluster.client(position), "orders", 0, position as u128 + 1, Codec::Lz4);
    });
    let mut spans = Vec::new();
    while spans.len() < 5 {
        spans
            .extend(collector.next().response(200, "{}").into_iter().filter(|span| span["status"].is_null()));
    }
    let reported = reported(&spans);
    let count = |name, end| reported.iter().filter(|span| span.contains(name) && span.ends_with(end)).count();
    assert_eq!(count("ringmain.store", " replicated acknowledged"), 3, "{reported:?}");
    assert_eq!(count("ringmain.forward", ": received acknowledged"), 2, "{reported:?}");
}
