//! Checks that one order yields one trace, from a Java producer with the OpenTelemetry agent through the broker to the Rust consumer. All
//! three send their spans to the OTLP receiver of the OpenTelemetry Collector.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, SystemTime};

use opentelemetry_sdk::trace::SpanData;
use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ClientError, ConsumerConfig, CreateTopicRequest, Start};
use ringmain_tests::ended_spans;
use ringmain_tests::http_client::Http;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::interop::process::Process;
use serde_json::{Value, json};

use super::broker::start_node;
use super::{Findings, Programs};
use crate::crash::directory::free_address;

const SILENT_AT_MOST: Duration = Duration::from_secs(90);
/// The expected children of the producer's span, as service and span name.
const CHILDREN: [(&str, &str); 3] =
    [("ringmain", "ringmain.store"), ("ringmain", "ringmain.deliver"), ("billing", "kafka.consume")];

/// Runs the test with a dedicated broker.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    findings.note(follow_order(programs));
    findings
}

fn follow_order(programs: &Programs) -> Result<String, InteropError> {
    for package in [Package::KAFKA, Package::AGENT, Package::COLLECTOR] {
        if !programs.install_more("traces", &package)? {
            return Ok("traces: not tried".to_owned());
        }
    }
    let address = free_address().map_err(|error| InteropError::Wrong(error.to_string()))?;
    let mut collector = Command::new(programs.packages.join(Package::COLLECTOR.name).join("collector"));
    let collector = Process::start("collector", collector.arg(address.to_string()), &programs.logs)?;
    collector.hear_of("ready", SILENT_AT_MOST)?;
    let url = format!("http://{address}");
    let mut broker = start_node(&std::env::temp_dir(), &["--traces", &url])?;
    let refused = |error: ClientError| InteropError::client("rust", error.to_string());
    let client =
        Client::connect(&broker.address("native").to_string(), ClientConfig::default()).map_err(refused)?;
    client.create_topic(CreateTopicRequest::new("orders", 3)).map_err(refused)?;
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic("orders", Start::Beginning).map_err(refused)?;

    produce(programs, broker.address("kafka"), &url)?;
    let record = consumer.records().next().unwrap_or(Err(ClientError::Closed)).map_err(refused)?;
    let (tracer, ended) = ended_spans::tracer();
    drop(record.consume_span(&tracer, None));
    ended.try_iter().try_for_each(|span| export(address, &span))?;

    let mut spans = Vec::new();
    while spans.len() <= CHILDREN.len() {
        let line = collector
            .hear(SILENT_AT_MOST)
            .ok_or_else(|| collector.problem(&format!("has only {spans:?}")))?;
        spans.push(
            serde_json::from_str(&line).map_err(|error| collector.problem(&format!("{error} in {line}")))?,
        );
    }
    drop((consumer, client));
    broker.stop()?;
    collector.end(SILENT_AT_MOST)?;
    evaluate(&spans)
        .ok_or_else(|| InteropError::Wrong(format!("traces: not one trace of one order: {:#}", json!(spans))))
}

fn produce(programs: &Programs, broker: SocketAddr, collector: &str) -> Result<(), InteropError> {
    let (agent, kafka) =
        (programs.packages.join(Package::AGENT.name), programs.packages.join(Package::KAFKA.name));
    let mut java = Command::new("java");
    java.arg(format!("-javaagent:{}/opentelemetry-javaagent.jar", agent.display()))
        .args(["-Dotel.service.name=shop", "-Dotel.metrics.exporter=none", "-Dotel.logs.exporter=none"])
        .arg(format!("-Dotel.exporter.otlp.endpoint={collector}"))
        .args([
            "-cp",
            &format!("{}:{}/lib/*", agent.display(), kafka.display()),
            "Order",
            &broker.to_string(),
        ]);
    Process::start("java", &mut java, &programs.logs)?.end(SILENT_AT_MOST)
}

/// Exports a span by hand, because a real exporter takes longer to build than all of these tests.
fn export(collector: SocketAddr, span: &SpanData) -> Result<(), InteropError> {
    let nanos = |time: SystemTime| {
        time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos().to_string()
    };
    let attribute = |key: &str, value: String| json!({ "key": key, "value": { "stringValue": value } });
    let attributes = span.attributes.iter().map(|one| attribute(one.key.as_str(), one.value.to_string()));
    let spans = json!([{
        "traceId": span.span_context.trace_id().to_string(),
        "spanId": span.span_context.span_id().to_string(),
        "parentSpanId": span.parent_span_id.to_string(),
        "name": span.name,
        "startTimeUnixNano": nanos(span.start_time),
        "endTimeUnixNano": nanos(span.end_time),
        "attributes": attributes.collect::<Vec<_>>(),
    }]);
    let resource = json!({ "attributes": [attribute("service.name", "billing".to_owned())] });
    let request = json!({ "resourceSpans": [{ "resource": resource, "scopeSpans": [{ "spans": spans }] }] });
    let response = Http::at(collector).post("/v1/traces", &request);
    if response.status == 200 {
        Ok(())
    } else {
        Err(InteropError::client("collector", format!("answers {response:?}")))
    }
}

/// Returns a description of the trace if all spans belong to the same record and are children of the producer's span. The broker must
/// store the record between the starts of the producer's span and the consumer's. The agent's times can be milliseconds early on a busy
/// host, so the end of its span is no bound.
fn evaluate(spans: &[Value]) -> Option<String> {
    let root = spans.iter().find(|span| span["service"] == "shop" && span["kind"] == "Producer")?;
    let child =
        |(service, name)| spans.iter().find(|span| span["service"] == service && span["name"] == name);
    let children: Vec<&Value> = CHILDREN.into_iter().map(child).collect::<Option<_>>()?;
    let position = |span: &Value| {
        let names = ["messaging.destination.name", "messaging.destination.partition.id"];
        names.map(|name| span["attributes"][name].as_str().map(str::to_owned))
    };
    let is_child = |span: &&Value| {
        span["trace"] == root["trace"] && span["parent"] == root["id"] && position(span) == position(root)
    };
    let (began, stored) = (root["start"].as_i64()?, children[0]);
    let times =
        ["received", "appended", "written", "acknowledged"].map(|event| stored["events"][event].as_i64());
    let times = [&[Some(began)][..], &times, &[children[2]["start"].as_i64()]].concat();
    if !children.iter().all(is_child) || !times.is_sorted() {
        return None;
    }
    let mut message = format!("traces: one order is trace {}", root["trace"].as_str()?);
    for span in [root].into_iter().chain(children) {
        let since = |time: &Value| Some((time.as_i64()? - began) as f64 / 1e6);
        let (service, name) = (span["service"].as_str()?, span["name"].as_str()?);
        message += &format!(
            "\n  {service:9} {name:17} {:9.3} to {:9.3} ms",
            since(&span["start"])?,
            since(&span["end"])?
        );
    }
    Some(message)
}
