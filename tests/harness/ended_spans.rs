//! An OpenTelemetry SDK tracer that collects finished spans for inspection.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider, Span, SpanData, SpanProcessor};

#[derive(Debug)]
struct Keep(Sender<SpanData>);

impl SpanProcessor for Keep {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        // Ignore the error if the receiver is gone.
        drop(self.0.send(span));
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// Returns a tracer that follows the parent's sampling decision and samples every new trace, and a receiver of its finished spans.
pub fn tracer() -> (SdkTracer, Receiver<SpanData>) {
    let (kept, ended) = channel();
    (SdkTracerProvider::builder().with_span_processor(Keep(kept)).build().tracer("tests"), ended)
}
