//! Encodes spans as an OTLP/HTTP request in the JSON encoding (<https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding>), and
//! parses the response.

use core::fmt::Display;

use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::NodeId;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::Span;
use super::span::SpanOperation;

/// OTLP's `SPAN_KIND_INTERNAL`: the parent is a producer span, not a client span that waits for a server.
const INTERNAL: u8 = 1;
/// OTLP's `STATUS_CODE_ERROR`.
const ERROR: u8 = 2;
/// Span flags in addition to the W3C ones: it is known whether the parent is remote, and it is.
const REMOTE_PARENT: u32 = 0x300;

/// Encodes the spans of one node.
#[derive(Debug)]
pub struct Encoder {
    resource: Value,
    /// The state of the SplitMix64 generator for span IDs.
    ids: u64,
}

impl Encoder {
    /// Creates an encoder. `seed` must differ between nodes and between runs.
    pub fn new(cluster: &str, node: NodeId, seed: u64) -> Self {
        let attributes = [
            text("service.name", "ringmain"),
            text("service.version", env!("CARGO_PKG_VERSION")),
            text("service.instance.id", format!("{cluster}/{node}")),
            number("ringmain.node", node.get().into()),
        ];
        Self { resource: json!({ "attributes": attributes }), ids: seed }
    }

    /// Returns the body of an export request. `zero_nanos` is the Unix time at which the spans' clock was 0.
    pub fn encode(&mut self, spans: &[Span], zero_nanos: u64) -> Vec<u8> {
        let mut body = Vec::with_capacity(spans.len() * 1024);
        let scope = json!({ "name": "ringmain", "version": env!("CARGO_PKG_VERSION") });
        let resource = &self.resource;
        let head = format!(
            r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{{"scope":{scope},"spans":["#
        );
        body.extend_from_slice(head.as_bytes());
        for (index, span) in spans.iter().enumerate() {
            if index > 0 {
                body.push(b',');
            }
            serde_json::to_writer(&mut body, &OtlpSpan::of(span, self.next_span_id(), zero_nanos))
                .expect("writing to memory does not fail");
        }
        body.extend_from_slice(b"]}]}]}");
        body
    }

    fn next_span_id(&mut self) -> u64 {
        self.ids = self.ids.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let id = (self.ids ^ self.ids >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let id = (id ^ id >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (id ^ id >> 31).max(1)
    }
}

/// Returns the number of spans that a collector rejected, from the body of a successful response.
pub fn rejected(response: &[u8]) -> u64 {
    let response: Value = serde_json::from_slice(response).unwrap_or_default();
    let rejected = &response["partialSuccess"]["rejectedSpans"];
    rejected.as_u64().or_else(|| rejected.as_str()?.parse().ok()).unwrap_or(0)
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OtlpSpan {
    trace_id: String,
    span_id: String,
    parent_span_id: String,
    flags: u32,
    name: &'static str,
    kind: u8,
    start_time_unix_nano: Quoted<u64>,
    end_time_unix_nano: Quoted<u64>,
    attributes: Vec<Attribute>,
    events: Vec<Event>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Status>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    name: &'static str,
    time_unix_nano: Quoted<u64>,
}

#[derive(Serialize)]
struct Status {
    code: u8,
    message: Quoted<Reason>,
}

#[derive(Serialize)]
struct Attribute {
    key: &'static str,
    value: Any,
}

#[derive(Serialize)]
enum Any {
    #[serde(rename = "stringValue")]
    Text(String),
    #[serde(rename = "intValue")]
    Number(Quoted<i64>),
    #[serde(rename = "boolValue")]
    Flag(bool),
}

/// A value serialized as a string, as OTLP requires for 64-bit numbers.
struct Quoted<T>(T);

impl<T: Display> Serialize for Quoted<T> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(&self.0)
    }
}

fn text(key: &'static str, value: impl Display) -> Attribute {
    Attribute { key, value: Any::Text(value.to_string()) }
}

const fn number(key: &'static str, value: i64) -> Attribute {
    Attribute { key, value: Any::Number(Quoted(value)) }
}

impl OtlpSpan {
    fn of(span: &Span, id: u64, zero_nanos: u64) -> Self {
        let time = |mono: Mono| Quoted(zero_nanos.saturating_add(mono.0));
        let event = |(name, at): (_, Option<Mono>)| Some(Event { name, time_unix_nano: time(at?) });
        let mut attributes = vec![
            text("messaging.system", "kafka"),
            text("messaging.destination.name", &span.topic),
            text("messaging.destination.partition.id", span.partition),
            number("ringmain.shard", span.shard.get().into()),
        ];
        attributes.extend(span.offset.map(|offset| number("messaging.kafka.offset", offset.get())));
        let (name, events, failure) = match span.work {
            SpanOperation::Fetch => {
                ("ringmain.deliver", event(("fetched", Some(span.end))).into_iter().collect(), None)
            }
            SpanOperation::Produce(batch) => {
                attributes.push(number("ringmain.batch.records", batch.records.into()));
                attributes.push(number("ringmain.batch.bytes", batch.bytes.into()));
                let flags = [
                    ("ringmain.duplicate", batch.is_duplicate),
                    ("ringmain.transactional", batch.is_transactional),
                ];
                let set = flags.into_iter().filter(|(_, is_set)| *is_set);
                attributes.extend(set.map(|(key, _)| Attribute { key, value: Any::Flag(true) }));
                attributes.extend(batch.failure.map(|reason| text("error.type", format_args!("{reason:?}"))));
                let events = [
                    ("received", Some(span.start)),
                    ("appended", batch.appended),
                    ("written", batch.written),
                    ("replicated", batch.replicated),
                    ("acknowledged", batch.failure.is_none().then_some(span.end)),
                ];
                let name = if batch.is_forwarded { "ringmain.forward" } else { "ringmain.store" };
                (name, events.into_iter().filter_map(event).collect(), batch.failure)
            }
        };
        Self {
            trace_id: format!("{:032x}", span.parent.trace),
            span_id: format!("{id:016x}"),
            parent_span_id: format!("{:016x}", span.parent.span),
            flags: REMOTE_PARENT | u32::from(span.parent.flags),
            name,
            kind: INTERNAL,
            start_time_unix_nano: time(span.start),
            end_time_unix_nano: time(span.end),
            attributes,
            events,
            status: failure.map(|reason| Status { code: ERROR, message: Quoted(reason) }),
        }
    }
}
