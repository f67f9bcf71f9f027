//! Spans for sent records: a `tracing` span if a subscriber enables it, and an OpenTelemetry span if the client has a tracer.

use std::sync::Arc;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionIndex};
use tracing::field::{Empty, display};
use tracing::{Level, Span};

use super::Client;
#[cfg(feature = "opentelemetry")]
use super::telemetry::ProduceSpan;
use crate::core::{Appended, BatchSerial, Delivery, ProduceRecord};
use crate::error::ClientError;

/// The target of the spans, for filters.
const TARGET: &str = "ringmain_client";

/// The headers of a record.
pub(super) type Headers<'a> = Vec<(&'a [u8], Option<&'a [u8]>)>;

/// The tracer that records a client's spans.
#[derive(Clone, Debug, Default)]
pub(super) struct Tracer {
    #[cfg(feature = "opentelemetry")]
    pub(super) telemetry: Option<Arc<opentelemetry::global::BoxedTracer>>,
}

/// The spans of one record. They end when this is dropped.
#[derive(Debug)]
pub(super) struct SendSpan {
    plain: Span,
    #[cfg(feature = "opentelemetry")]
    telemetry: Option<ProduceSpan>,
}

impl Client {
    /// Returns whether spans are enabled for the records that this client sends.
    pub(super) fn has_spans(&self) -> bool {
        self.tracer.is_set() || tracing::span_enabled!(target: TARGET, Level::DEBUG)
    }
}

impl Tracer {
    const fn is_set(&self) -> bool {
        #[cfg(feature = "opentelemetry")]
        return self.telemetry.is_some();
        #[cfg(not(feature = "opentelemetry"))]
        false
    }
}

impl SendSpan {
    /// Starts the spans as children of the caller's current span.
    #[cfg_attr(
        not(feature = "opentelemetry"),
        expect(unused_variables, reason = "only OpenTelemetry looks at them")
    )]
    pub(super) fn begin(client: &Client, topic: &str, record: &ProduceRecord<'_>) -> Self {
        Self {
            plain: tracing::debug_span!(target: TARGET, "send", topic, partition = Empty, offset = Empty, error = Empty),
            #[cfg(feature = "opentelemetry")]
            telemetry: client
                .tracer
                .telemetry
                .as_ref()
                .map(|tracer| ProduceSpan::begin(tracer, topic, record)),
        }
    }

    /// Returns the headers to send the record with.
    pub(super) fn headers<'a>(&'a self, record: &ProduceRecord<'a>) -> Headers<'a> {
        #[cfg(feature = "opentelemetry")]
        if let Some(span) = &self.telemetry {
            return span.headers(record);
        }
        record.headers.to_vec()
    }

    /// Records that the record was not accepted or not stored.
    pub(super) fn fail(&self, error: &ClientError) {
        self.fail_with(error.code().name(), &error.to_string());
    }

    /// Records a failure with the given kind and message.
    #[cfg_attr(
        not(feature = "opentelemetry"),
        expect(unused_variables, reason = "only OpenTelemetry tells the kind")
    )]
    pub(super) fn fail_with(&self, kind: &'static str, message: &str) {
        self.plain.record("error", display(message));
        #[cfg(feature = "opentelemetry")]
        self.telemetry.iter().for_each(|span| span.fail(kind, message));
    }

    fn store(&self, partition: PartitionIndex, offset: Option<Offset>) {
        self.plain.record("partition", partition.get()).record("offset", offset.map(Offset::get));
        #[cfg(feature = "opentelemetry")]
        self.telemetry.iter().for_each(|span| span.store(partition, offset));
    }
}

/// The spans of one producer's records that have no outcome yet, with each record's index in its batch. Bounded by the producer's buffer.
#[derive(Debug, Default)]
pub(super) struct OpenSpans {
    batches: SortedMap<BatchSerial, Vec<(u32, Arc<SendSpan>)>>,
}

impl OpenSpans {
    /// Keeps the span of a record that was just appended.
    pub(super) fn keep(&mut self, appended: Appended, span: &Arc<SendSpan>) {
        self.batches.entry(appended.batch).or_default().push((appended.place, Arc::clone(span)));
    }

    /// Ends the spans of a batch, or of a part of it.
    pub(super) fn end(&mut self, delivery: &Delivery) {
        let Some(spans) = self.batches.get_mut(&delivery.batch) else { return };
        let end = delivery.first + delivery.records.len() as u32;
        let ended = spans.partition_point(|(position, _)| *position < end);
        for (position, span) in spans.drain(..ended) {
            match &delivery.outcome {
                Ok(stored) => span.store(delivery.partition, stored.offset(position - delivery.first)),
                Err(error) => span.fail(error),
            }
        }
        if spans.is_empty() {
            self.batches.remove(&delivery.batch);
        }
    }
}
