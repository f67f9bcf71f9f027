//! A stream of individual records.

use std::fmt;
use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use super::Consumer;
use crate::core::Record;
use crate::error::ClientError;

type Waiting = Pin<Box<dyn Future<Output = Result<Result<Record, ClientError>, ClientError>> + Send>>;

/// A consumer's records, one at a time. Use it as a [`Stream`], or call [`Records::next`].
///
/// An error means that one partition is no longer read; the others continue. The stream ends when the client is closed or the consumer's
/// [range](Consumer::assign_range) ends.
pub struct Records {
    consumer: Consumer,
    waiting: Option<Waiting>,
}

impl Consumer {
    /// Returns a stream of individual records. [`Consumer::next`] returns a batch at a time, which is cheaper.
    pub fn records(&self) -> Records {
        Records { consumer: self.clone(), waiting: None }
    }
}

impl Records {
    /// Returns the next record. Cancel-safe.
    ///
    /// # Errors
    /// Returns the error that stopped the reading of a partition.
    pub async fn next(&mut self) -> Option<Result<Record, ClientError>> {
        std::future::poll_fn(|context| self.poll_record(context)).await
    }

    /// Returns the next record if it is already available.
    pub(crate) fn try_next(&mut self) -> Option<Result<Record, ClientError>> {
        // The end of the stream is reported by `next`.
        self.consumer.try_next_record()?.ok()
    }

    fn poll_record(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Record, ClientError>>> {
        // Without this, a busy loop would starve the driver task.
        ready!(pin!(tokio::task::coop::consume_budget()).poll(context));
        if self.waiting.is_none()
            && let Some(record) = self.consumer.try_next_record()
        {
            return Poll::Ready(record.ok());
        }
        let waiting = self.waiting.get_or_insert_with(|| {
            let consumer = self.consumer.clone();
            Box::pin(async move { consumer.next_record().await })
        });
        let record = ready!(waiting.as_mut().poll(context));
        self.waiting = None;
        Poll::Ready(record.ok())
    }
}

impl Stream for Records {
    type Item = Result<Record, ClientError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_record(context)
    }
}

impl fmt::Debug for Records {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Records").field("consumer", &self.consumer).finish_non_exhaustive()
    }
}
