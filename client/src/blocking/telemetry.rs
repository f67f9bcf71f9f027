//! OpenTelemetry support for the blocking client.

use opentelemetry::trace::Tracer;

use super::Client;

impl Client {
    /// See [`driver::Client::with_tracer`](crate::driver::Client::with_tracer).
    #[must_use]
    pub fn with_tracer<T>(self, tracer: T) -> Self
    where
        T: Tracer + Send + Sync + 'static,
        T::Span: Send + Sync + 'static,
    {
        Self { client: self.client.with_tracer(tracer), ..self }
    }
}
