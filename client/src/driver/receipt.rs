//! What became of a batch, for the futures of its records: one allocation a batch, none a record.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};

use crate::core::{Appended, BatchSerial, Delivery, Stored};
use crate::error::ClientError;

/// Where a record was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// Its partition.
    pub partition: PartitionIndex,
    /// Its offset; `None` with acks=0, or for a duplicate so old that the broker no longer knows.
    pub offset: Option<Offset>,
    /// The timestamp it was sent with; readers get another where the topic has its records' time from the broker
    /// (`message.timestamp.type=LogAppendTime`).
    pub timestamp: TimestampMs,
    /// An earlier attempt had stored it; its answer was lost.
    pub duplicate: bool,
}

/// A record on its way: the future of its outcome. Dropping it does not take the record back.
#[derive(Debug)]
pub struct PendingDelivery {
    receipt: Arc<Receipt>,
    /// Its place in the batch.
    place: u32,
    timestamp: TimestampMs,
    /// Its place among those who wait for the receipt, once it does.
    waiting_at: Option<usize>,
}

/// Shared by the futures of one batch's records.
#[derive(Debug, Default)]
struct Receipt {
    state: Mutex<ReceiptState>,
}

#[derive(Debug, Default)]
struct ReceiptState {
    outcome: Option<Result<(PartitionIndex, Stored), ClientError>>,
    waiting: Vec<Waker>,
}

/// The receipts of one producer's batches that have no outcome yet, where someone holds the future of a record.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    batches: BTreeMap<BatchSerial, Arc<Receipt>>,
    /// The first failure that no flush has told yet.
    failure: Option<ClientError>,
    /// Records that failed since then, and nobody waited for: they were posted.
    lost: usize,
    pub(super) spans: super::spans::OpenSpans,
}

impl PendingDelivery {
    /// The outcome if it is known already.
    pub fn try_take(&mut self) -> Option<Result<Delivered, ClientError>> {
        self.outcome(&self.receipt.lock())
    }

    fn outcome(&self, state: &ReceiptState) -> Option<Result<Delivered, ClientError>> {
        state.outcome.as_ref().map(|outcome| match outcome {
            Ok((partition, stored)) => Ok(Delivered {
                partition: *partition,
                offset: stored.offset(self.place),
                timestamp: self.timestamp,
                duplicate: stored.duplicate,
            }),
            Err(error) => Err(error.clone()),
        })
    }
}

impl Future for PendingDelivery {
    type Output = Result<Delivered, ClientError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let pending = self.get_mut();
        let mut state = pending.receipt.lock();
        if let Some(outcome) = pending.outcome(&state) {
            return Poll::Ready(outcome);
        }
        let waiting_at = *pending.waiting_at.get_or_insert(state.waiting.len());
        match state.waiting.get_mut(waiting_at) {
            Some(waker) => waker.clone_from(context.waker()),
            None => state.waiting.push(context.waker().clone()),
        }
        drop(state);
        Poll::Pending
    }
}

impl Receipt {
    fn lock(&self) -> MutexGuard<'_, ReceiptState> {
        self.state.lock().expect("nothing panics while it holds the lock, unless a bug already has")
    }
}

impl Receipts {
    /// The future of a record that was just taken.
    pub(super) fn wait(&mut self, appended: Appended, timestamp: TimestampMs) -> PendingDelivery {
        let receipt = Arc::clone(self.batches.entry(appended.batch).or_default());
        PendingDelivery { receipt, place: appended.place, timestamp, waiting_at: None }
    }

    /// Tells the outcome of a batch to all who wait for it.
    pub(super) fn deliver(&mut self, delivery: Delivery) {
        self.spans.end(&delivery);
        if let Err(error) = &delivery.outcome {
            self.failure.get_or_insert_with(|| error.clone());
        }
        let Some(receipt) = self.batches.remove(&delivery.batch) else {
            self.lost += if delivery.outcome.is_err() { delivery.records.len() } else { 0 };
            return;
        };
        let waiting = {
            let mut state = receipt.lock();
            state.outcome = Some(delivery.outcome.map(|stored| (delivery.partition, stored)));
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// The first failure since the last call.
    pub(super) const fn take_failure(&mut self) -> Option<ClientError> {
        self.lost = 0;
        self.failure.take()
    }

    /// How many posted records failed since then, and why the first one did.
    pub(super) fn take_lost(&mut self) -> Option<(usize, ClientError)> {
        let lost = self.lost;
        self.take_failure().filter(|_| lost > 0).map(|failure| (lost, failure))
    }
}
