//! OpenTelemetry support: injects W3C context into record headers and extracts it, and creates the spans `kafka.produce` and
//! `kafka.consume`.
//!
//! Attributes use the names of OpenTelemetry's messaging conventions, plus the older names that dashboards still query.

use std::sync::Arc;

use opentelemetry::global::{BoxedTracer, get_text_map_propagator};
use opentelemetry::propagation::{Extractor, Injector};
use opentelemetry::trace::{
    Span, SpanBuilder, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId, Tracer,
};
use opentelemetry::{Context, KeyValue};
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::trace_context::{TRACEPARENT, TraceParent};

use super::Client;
use super::spans::Headers;
use crate::core::{ProduceRecord, Record};

const TRACESTATE: &str = "tracestate";

impl Client {
    /// Sets a tracer. The client's producers, including transactional ones, create a `kafka.produce` span for each record and send its
    /// context in the headers `traceparent` and `tracestate`. The global propagator may add others, such as `baggage`. Existing headers
    /// with these names are replaced.
    ///
    /// The span is a child of the [current context](Context::current) or, if that has no span, of the context in the record's own headers.
    /// It ends with the record's outcome or, in a transaction, when the record is buffered. It ends while the client is locked, so
    /// configure the tracer to export in batches on its own thread.
    #[must_use]
    pub fn with_tracer<T>(mut self, tracer: T) -> Self
    where
        T: Tracer + Send + Sync + 'static,
        T::Span: Send + Sync + 'static,
    {
        self.tracer.telemetry = Some(Arc::new(BoxedTracer::new(Box::new(tracer))));
        self
    }
}

impl Record {
    /// Returns the context that the producer sent in the headers: W3C's and whatever the global propagator extracts. Empty if there is
    /// none.
    pub fn trace_context(&self) -> Context {
        Read(self.headers.iter().map(|(name, value)| (&name[..], value.as_deref())))
            .extend_context(&Context::new())
    }

    /// Starts a `kafka.consume` span for processing this record, as a child of [its context](Record::trace_context). `group` is the
    /// consumer group that read it. The span ends when the last clone of the result is dropped. The record is not modified.
    pub fn consume_span<T>(&self, tracer: &T, group: Option<&str>) -> Context
    where
        T: Tracer,
        T::Span: Send + Sync + 'static,
    {
        let parent = self.trace_context();
        let builder = builder("kafka.consume", SpanKind::Consumer, "process", &self.topic);
        let mut span = tracer.build_with_context(builder, &parent);
        if span.is_recording() {
            span.set_attributes(position(self.partition, Some(self.offset)));
            span.set_attributes(
                group.map(|group| KeyValue::new("messaging.consumer.group.name", group.to_owned())),
            );
        }
        parent.with_span(span)
    }
}

/// The span of a record that is sent; it ends when it is dropped.
#[derive(Debug)]
pub(super) struct ProduceSpan {
    context: Context,
    written: HeaderInjector,
}

impl ProduceSpan {
    pub(super) fn begin(tracer: &BoxedTracer, topic: &str, record: &ProduceRecord<'_>) -> Self {
        let mut parent = Context::current();
        if !parent.span().span_context().is_valid() {
            // A forwarded record, for example to a dead-letter topic, stays in its trace.
            parent = Read(record.headers.iter().copied()).extend_context(&parent);
        }
        let span =
            tracer.build_with_context(builder("kafka.produce", SpanKind::Producer, "send", topic), &parent);
        let context = parent.with_span(span);
        let mut written = HeaderInjector::default();
        get_text_map_propagator(|propagator| propagator.inject_context(&context, &mut written));
        written.add_w3c(context.span().span_context());
        Self { context, written }
    }

    /// Returns the record's headers, with this span's context replacing any other.
    pub(super) fn headers<'a>(&'a self, record: &ProduceRecord<'a>) -> Headers<'a> {
        let written = self.written.0.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        let is_kept = |name: &[u8]| written.clone().all(|(ours, _)| ours != name);
        let kept = record.headers.iter().copied().filter(|(name, _)| is_kept(name));
        let added = written.clone().filter(|(_, value)| !value.is_empty());
        kept.chain(added.map(|(name, value)| (name, Some(value)))).collect()
    }

    pub(super) fn store(&self, partition: PartitionIndex, offset: Option<Offset>) {
        let span = self.context.span();
        if span.is_recording() {
            span.set_attributes(position(partition, offset));
        }
    }

    pub(super) fn fail(&self, kind: &'static str, message: &str) {
        let span = self.context.span();
        span.set_attribute(KeyValue::new("error.type", kind));
        span.set_status(Status::error(message.to_owned()));
    }
}

/// Returns a span builder with the attributes that samplers may use.
fn builder(name: &'static str, kind: SpanKind, operation: &'static str, topic: &str) -> SpanBuilder {
    let topic = Arc::<str>::from(topic);
    SpanBuilder::from_name(name).with_kind(kind).with_attributes([
        KeyValue::new("messaging.system", "kafka"),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.operation.type", operation),
        KeyValue::new("messaging.destination.name", Arc::clone(&topic)),
        KeyValue::new("messaging.destination", topic),
        KeyValue::new("messaging.destination_kind", "topic"),
    ])
}

fn position(partition: PartitionIndex, offset: Option<Offset>) -> impl Iterator<Item = KeyValue> {
    let partition = [
        KeyValue::new("messaging.destination.partition.id", partition.to_string()),
        KeyValue::new("messaging.kafka.partition", i64::from(partition.get())),
    ];
    partition.into_iter().chain(offset.map(|offset| KeyValue::new("messaging.kafka.offset", offset.get())))
}

/// Headers to add to a record. One with an empty value is not sent, and removes the record's own header of that name.
#[derive(Debug, Default)]
struct HeaderInjector(Vec<(String, String)>);

impl HeaderInjector {
    fn add_w3c(&mut self, span: &SpanContext) {
        if span.is_valid() {
            let parent = TraceParent {
                trace: u128::from_be_bytes(span.trace_id().to_bytes()),
                span: u64::from_be_bytes(span.span_id().to_bytes()),
                flags: span.trace_flags().to_u8(),
            };
            self.set(TRACEPARENT, String::from_utf8_lossy(&parent.to_bytes()).into_owned());
            self.set(TRACESTATE, span.trace_state().header());
        }
    }
}

impl Injector for HeaderInjector {
    fn set(&mut self, key: &str, value: String) {
        self.0.retain(|(name, _)| name != key);
        self.0.push((key.to_owned(), value));
    }
}

/// The headers of a record. If a name is repeated, the last one wins, as with Kafka's clients.
struct Read<I>(I);

impl<'a, I: Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone> Read<I> {
    /// Returns `context` extended with the context in these headers.
    fn extend_context(&self, context: &Context) -> Context {
        let text =
            |(name, value): (_, Option<_>)| Some((str::from_utf8(name).ok()?, str::from_utf8(value?).ok()));
        let texts = TextHeaders(self.0.clone().filter_map(text).collect());
        let context = get_text_map_propagator(|propagator| propagator.extract_with_context(context, &texts));
        let Some(parent) = texts.get(TRACEPARENT).and_then(|value| TraceParent::parse(value.as_bytes()))
        else {
            return context;
        };
        // As W3C specifies, an unparsable state is dropped and the trace continues.
        let state = texts.get(TRACESTATE).and_then(|state| state.parse().ok()).unwrap_or_default();
        let (trace, span) = (TraceId::from(parent.trace), SpanId::from(parent.span));
        context.with_remote_span_context(SpanContext::new(
            trace,
            span,
            TraceFlags::new(parent.flags),
            true,
            state,
        ))
    }
}

/// A record's headers as text, for propagators. A value that is not valid UTF-8 is `None`.
struct TextHeaders<'a>(Vec<(&'a str, Option<&'a str>)>);

impl Extractor for TextHeaders<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().rev().find(|(name, _)| *name == key)?.1
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| *name).collect()
    }
}
