//! Encodes spans as an OTLP/HTTP request (<https://opentelemetry.io/docs/specs/otlp/>), and parses the response.

mod protobuf;

use core::fmt::Display;
use std::borrow::Cow;
use std::collections::BTreeMap;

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

/// The name and version of the instrumentation scope, and by default of the service.
const NAME: &str = "ringmain";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The encoding of a request or response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// The protocol `http/json`.
    Json,
    /// The protocol `http/protobuf`.
    Protobuf,
}

impl Encoding {
    /// Returns the value of the `Content-Type` header.
    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Protobuf => "application/x-protobuf",
        }
    }
}

/// Encodes the spans of one node.
#[derive(Debug)]
pub struct Encoder {
    encoding: Encoding,
    resource: Vec<Attribute>,
    /// The state of the SplitMix64 generator for span IDs.
    ids: u64,
}

impl Encoder {
    /// Creates an encoder. `seed` must differ between nodes and between runs. `attributes` add to or replace those of the resource.
    pub fn new(
        cluster: &str,
        node: NodeId,
        seed: u64,
        encoding: Encoding,
        attributes: &BTreeMap<String, String>,
    ) -> Self {
        let mut resource = vec![
            text("service.name", NAME),
            text("service.version", VERSION),
            text("service.instance.id", format!("{cluster}/{node}")),
            number("ringmain.node", node.get().into()),
        ];
        resource.retain(|default| !attributes.contains_key(&*default.key));
        resource.extend(attributes.iter().map(|(key, value)| text(key.clone(), value)));
        Self { encoding, resource, ids: seed }
    }

    /// Returns the body of an export request. `zero_nanos` is the Unix time at which the spans' clock was 0.
    pub fn encode(&mut self, spans: &[Span], zero_nanos: u64) -> Vec<u8> {
        let spans: Vec<_> =
            spans.iter().map(|span| OtlpSpan::of(span, self.next_span_id(), zero_nanos)).collect();
        if self.encoding == Encoding::Protobuf {
            return protobuf::request(&self.resource, &spans);
        }
        let mut body = Vec::with_capacity(spans.len() * 1024);
        let scope = json!({ "name": NAME, "version": VERSION });
        let resource = json!({ "attributes": self.resource });
        let head =
            format!(r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{{"scope":{scope},"spans":"#);
        body.extend_from_slice(head.as_bytes());
        serde_json::to_writer(&mut body, &spans).expect("writing to memory does not fail");
        body.extend_from_slice(b"}]}]}");
        body
    }

    fn next_span_id(&mut self) -> u64 {
        self.ids = self.ids.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let id = (self.ids ^ self.ids >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let id = (id ^ id >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (id ^ id >> 31).max(1)
    }
}

/// Returns the number of spans that a collector rejected, or `None` if the body is not an `ExportTraceServiceResponse`.
pub fn rejected(content_type: Option<&str>, body: &[u8]) -> Option<u64> {
    let essence = content_type.and_then(|text| text.split(';').next()).map(str::trim);
    let is = |encoding: Encoding| essence.map(|text| text.eq_ignore_ascii_case(encoding.content_type()));
    // Some backends send no body if they accept all spans.
    if body.is_empty() && !essence.is_some_and(|text| text.eq_ignore_ascii_case("text/html")) {
        return Some(0);
    }
    if is(Encoding::Protobuf) == Some(true) {
        return protobuf::rejected(body);
    }
    if is(Encoding::Json) == Some(false) {
        return None;
    }
    // OTLP requires that unknown fields are ignored.
    let response = serde_json::from_slice(body).ok().filter(Value::is_object)?;
    let partial = &response["partialSuccess"];
    match &partial["rejectedSpans"] {
        Value::Null => (partial.is_null() || partial.is_object()).then_some(0),
        Value::String(count) => count.parse().ok(),
        count => count.as_u64(),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OtlpSpan {
    trace_id: Id<16>,
    span_id: Id<8>,
    parent_span_id: Id<8>,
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

#[derive(Debug, Serialize)]
struct Attribute {
    key: Cow<'static, str>,
    value: Any,
}

#[derive(Debug, Serialize)]
enum Any {
    #[serde(rename = "stringValue")]
    Text(String),
    #[serde(rename = "intValue")]
    Number(Quoted<i64>),
    #[serde(rename = "boolValue")]
    Flag(bool),
}

/// A value serialized as a string, as OTLP requires for 64-bit numbers.
#[derive(Debug)]
struct Quoted<T>(T);

impl<T: Display> Serialize for Quoted<T> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(&self.0)
    }
}

/// A trace or span ID, which is hexadecimal in JSON.
struct Id<const BYTES: usize>([u8; BYTES]);

impl<const BYTES: usize> Serialize for Id<BYTES> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let id = self.0.iter().fold(0_u128, |id, &byte| id << 8 | u128::from(byte));
        out.collect_str(&format_args!("{id:0digits$x}", digits = 2 * BYTES))
    }
}

fn text(key: impl Into<Cow<'static, str>>, value: impl Display) -> Attribute {
    Attribute { key: key.into(), value: Any::Text(value.to_string()) }
}

fn number(key: &'static str, value: i64) -> Attribute {
    Attribute { key: key.into(), value: Any::Number(Quoted(value)) }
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
                attributes.extend(set.map(|(key, _)| Attribute { key: key.into(), value: Any::Flag(true) }));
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
            trace_id: Id(span.parent.trace.to_be_bytes()),
            span_id: Id(id.to_be_bytes()),
            parent_span_id: Id(span.parent.span.to_be_bytes()),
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
