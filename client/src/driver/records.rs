//! Records one by one, as a stream.

use std::fmt;
use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use super::Consumer;
use crate::core::Record;
use crate::error::ClientError;

type Waiting = Pin<Box<dyn Future<Output = Result<Result<Record, ClientError>, ClientError>> + Send>>;

/// The records of a consumer, one by one: a [`Stream`], and [`Records::next`] for those who have no use for one.
///
/// An error is a partition that is read no further; the others go on. It ends when the client does, or the consumer's
/// [range](Consumer::assign_range).
pub struct Records {
    consumer: Consumer,
    waiting: Option<Waiting>,
}

impl Consumer {
    /// The records one by one; [`Consumer::next`] gives them a batch at a time, which costs less.
    pub fn records(&self) -> Records {
        Records { consumer: self.clone(), waiting: None }
    }
}

impl Records {
    /// The next record. Cancel-safe.
    ///
    /// # Errors
    /// Why a partition is read no further.
    pub async fn next(&mut self) -> Option<Result<Record, ClientError>> {
        std::future::poll_fn(|context| self.poll_record(context)).await
    }

    /// The next record, if it is there already.
    pub(crate) fn try_next(&mut self) -> Option<Result<Record, ClientError>> {
        // The end is told by `next`.
        self.consumer.try_next_record()?.ok()
    }

    fn poll_record(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Record, ClientError>>> {
        // Without this a busy loop would keep the carrier from its turn.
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
