//! Appends a record within its tracing spans, if they are enabled.

use std::sync::Arc;

use super::{Enqueued, Producer};
use crate::core::{AppendError, ProduceRecord};
use crate::driver::State;
use crate::driver::spans::SendSpan;
use crate::error::ClientError;

impl Producer {
    /// Returns whether each attempt to append a record creates a span.
    pub(crate) fn has_spans(&self) -> bool {
        self.handle.client.has_spans()
    }

    /// Calls [`Producer::take`] within spans that end with the record's outcome.
    pub(super) async fn enqueue_in_span<T>(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        then: impl Fn(&mut State, Enqueued) -> T,
    ) -> Result<T, ClientError> {
        let span = self.begin_span(topic, record);
        let headers = span.as_ref().map(|span| span.headers(record));
        let record = headers.as_ref().map_or(*record, |headers| record.headers(headers));
        let taken = self
            .take(topic, &record, |state, taken| then(self.keep(state, &taken, span.as_ref()), taken))
            .await;
        if let (Some(span), Err(error)) = (&span, &taken) {
            span.fail(error);
        }
        taken
    }

    /// Calls [`Producer::try_take`] within spans that end with the record's outcome.
    pub(super) fn try_enqueue_in_span<T>(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        then: impl Fn(&mut State, Enqueued) -> T,
    ) -> Result<T, AppendError> {
        let Some(span) = self.begin_span(topic, record) else { return self.try_take(topic, record, then) };
        let headers = span.headers(record);
        let then = |state: &mut State, taken| then(self.keep(state, &taken, Some(&span)), taken);
        self.try_take(topic, &record.headers(&headers), then).inspect_err(|error| match error {
            AppendError::Refused(error) => span.fail(error),
            AppendError::Full => span.fail_with("BUFFER_FULL", "the producer's buffer is full"),
            AppendError::AwaitingMetadata => {
                span.fail_with("AWAITING_METADATA", "the topic is not known yet");
            }
        })
    }

    fn begin_span(&self, topic: &str, record: &ProduceRecord<'_>) -> Option<Arc<SendSpan>> {
        self.has_spans().then(|| Arc::new(SendSpan::begin(&self.handle.client, topic, record)))
    }

    fn keep<'a>(
        &self,
        state: &'a mut State,
        taken: &Enqueued,
        span: Option<&Arc<SendSpan>>,
    ) -> &'a mut State {
        if let Some(span) = span {
            let receipts = state.receipts.get_mut(&self.handle.key).expect("kept as long as the handle");
            receipts.spans.keep(taken.appended, span);
        }
        state
    }
}
