//! OpenTelemetry's SDK, with the spans that it ends kept for a look at them.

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
        // Nobody looks at them any more.
        drop(self.0.send(span));
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// A tracer that samples as the parent does, and every new trace; and its spans as they end.
pub fn tracer() -> (SdkTracer, Receiver<SpanData>) {
    let (kept, ended) = channel();
    (SdkTracerProvider::builder().with_span_processor(Keep(kept)).build().tracer("tests"), ended)
}
