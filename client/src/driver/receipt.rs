//! Delivers a batch's outcome to the futures of its records, with allocations per batch and none per record.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};

use crate::core::{Appended, BatchSerial, Delivery, Stored};
use crate::error::ClientError;

/// Where a record was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The partition.
    pub partition: PartitionIndex,
    /// Its offset; `None` with acks=0, or for a duplicate so old that the broker no longer knows.
    pub offset: Option<Offset>,
    /// The timestamp it was sent with. Readers see a different one if the broker assigns the topic's timestamps
    /// (`message.timestamp.type=LogAppendTime`).
    pub timestamp: TimestampMs,
    /// Whether an earlier attempt, whose response was lost, had already stored the record.
    pub duplicate: bool,
}

/// A future for the outcome of a record. Dropping it does not cancel the record.
#[derive(Debug)]
pub struct PendingDelivery {
    receipt: Arc<Receipt>,
    /// The record's index in the batch.
    position: u32,
    timestamp: TimestampMs,
    /// The index of this future's waker in the receipt, once it is registered.
    waker_index: Option<usize>,
    /// Whether this future has reported its failure.
    has_reported: bool,
}

/// Shared by the futures of one batch's records.
#[derive(Debug, Default)]
struct Receipt {
    state: Mutex<ReceiptState>,
}

#[derive(Debug, Default)]
struct ReceiptState {
    /// The outcome of the batch, or of each of its parts if it was split.
    parts: Vec<PartOutcome>,
    /// Whether `parts` covers all records. Futures complete only then, so that each is woken once.
    is_complete: bool,
    waiting: Vec<Waker>,
}

#[derive(Debug)]
struct PartOutcome {
    /// The index of its first record in the batch.
    first: u32,
    outcome: Result<(PartitionIndex, Stored), ClientError>,
    /// The number of failed records whose futures have not reported the failure.
    unreported: usize,
}

/// The receipts of one producer's incomplete batches for which the caller holds a record's future.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    batches: SortedMap<BatchSerial, Arc<Receipt>>,
    /// Batches that failed since the last flush, oldest first. Some that a flush would never report are pruned.
    failed: Vec<Arc<Receipt>>,
    /// The length of `failed` after the last pruning.
    failed_len_after_prune: usize,
    /// The number of posted records, which have no future, that failed since the last flush.
    untracked_failures: usize,
    pub(super) spans: super::spans::OpenSpans,
}

impl PendingDelivery {
    /// Returns the outcome if it is already known.
    pub fn try_take(&mut self) -> Option<Result<Delivered, ClientError>> {
        self.take_or_wait(None)
    }

    fn take_or_wait(&mut self, waker: Option<&Waker>) -> Option<Result<Delivered, ClientError>> {
        let state = &mut *self.receipt.lock();
        if !state.is_complete {
            let waker = waker?;
            let waker_index = *self.waker_index.get_or_insert(state.waiting.len());
            match state.waiting.get_mut(waker_index) {
                Some(known) => known.clone_from(waker),
                None => state.waiting.push(waker.clone()),
            }
            return None;
        }
        let index = state.parts.partition_point(|part| part.first <= self.position) - 1;
        let part = &mut state.parts[index];
        Some(match &part.outcome {
            Ok((partition, stored)) => Ok(Delivered {
                partition: *partition,
                offset: stored.offset(self.position - part.first),
                timestamp: self.timestamp,
                duplicate: stored.duplicate,
            }),
            Err(error) => {
                part.unreported -= usize::from(!std::mem::replace(&mut self.has_reported, true));
                Err(error.clone())
            }
        })
    }
}

impl Future for PendingDelivery {
    type Output = Result<Delivered, ClientError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.get_mut().take_or_wait(Some(context.waker())).map_or(Poll::Pending, Poll::Ready)
    }
}

impl Receipt {
    fn lock(&self) -> MutexGuard<'_, ReceiptState> {
        self.state.lock().expect("nothing panics while it holds the lock, unless a bug already has")
    }
}

impl ReceiptState {
    /// Returns the first failure that no future has reported.
    fn unreported(&self) -> Option<&ClientError> {
        self.parts.iter().find(|part| part.unreported > 0)?.outcome.as_ref().err()
    }
}

impl Receipts {
    /// Returns the future for a record that was just appended.
    pub(super) fn wait(&mut self, appended: Appended, timestamp: TimestampMs) -> PendingDelivery {
        let receipt = Arc::clone(self.batches.entry(appended.batch).or_default());
        PendingDelivery {
            receipt,
            position: appended.place,
            timestamp,
            waker_index: None,
            has_reported: false,
        }
    }

    /// Takes the outcome of a batch or of a part of it. With the last part, all its futures complete.
    pub(super) fn deliver(&mut self, delivery: Delivery) {
        self.spans.end(&delivery);
        let Delivery { batch, partition, records, first, is_last, outcome, .. } = delivery;
        let unreported = if outcome.is_err() { records.len() } else { 0 };
        let tracked = if is_last { self.batches.remove(&batch) } else { self.batches.get(&batch).cloned() };
        let (receipt, is_complete) = match tracked {
            Some(receipt) => (receipt, is_last),
            None if unreported == 0 => return,
            None => {
                self.untracked_failures += unreported;
                (Arc::default(), true)
            }
        };
        let (waiting, has_failed) = {
            let mut state = receipt.lock();
            let outcome = outcome.map(|stored| (partition, stored));
            state.parts.push(PartOutcome { first, outcome, unreported });
            if !is_complete {
                return;
            }
            state.is_complete = true;
            (std::mem::take(&mut state.waiting), state.unreported().is_some())
        };
        waiting.into_iter().for_each(Waker::wake);
        if has_failed {
            self.keep_failed(receipt);
        }
    }

    /// Keeps a failed batch, pruning the list to about twice the number for which the program holds futures.
    fn keep_failed(&mut self, receipt: Arc<Receipt>) {
        self.failed.push(receipt);
        if self.failed.len() > 2 * self.failed_len_after_prune {
            // A failure without a future stays unreported, so a flush never looks past it. Read the count first: a future reports before it
            // is dropped.
            let mut is_final = false;
            self.failed.retain(|receipt| {
                let has_no_future = Arc::strong_count(receipt) == 1;
                let stays = !is_final && receipt.lock().unreported().is_some();
                is_final |= stays && has_no_future;
                stays
            });
            self.failed_len_after_prune = self.failed.len();
        }
    }

    /// Takes the first failure since the last call that no future has reported.
    pub(super) fn take_failure(&mut self) -> Option<ClientError> {
        (self.untracked_failures, self.failed_len_after_prune) = (0, 0);
        std::mem::take(&mut self.failed).into_iter().find_map(|receipt| receipt.lock().unreported().cloned())
    }

    /// Takes the number of posted records that failed since the last flush, and the first error.
    pub(super) fn take_untracked_failures(&mut self) -> Option<(usize, ClientError)> {
        let untracked_failures = self.untracked_failures;
        self.take_failure().filter(|_| untracked_failures > 0).map(|failure| (untracked_failures, failure))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{RecordTag, SentRecord};

    fn failure(batch: u64) -> ClientError {
        ClientError::timed_out(batch.to_string())
    }

    /// Fails a batch of `records` records, of which the first `sent` have futures.
    fn fail(receipts: &mut Receipts, serial: u64, records: usize, sent: u32) -> Vec<PendingDelivery> {
        let (batch, timestamp) = (BatchSerial(serial), TimestampMs(0));
        let wait = |position| receipts.wait(Appended { batch, place: position, is_due: false }, timestamp);
        let futures = (0..sent).map(wait).collect();
        let records = vec![SentRecord { tag: RecordTag(0), timestamp }; records];
        let (topic, partition) = ("orders".into(), PartitionIndex(0));
        let outcome = Err(failure(serial));
        receipts.deliver(Delivery { batch, topic, partition, records, first: 0, is_last: true, outcome });
        futures
    }

    fn handle(future: &mut PendingDelivery) {
        assert!(future.try_take().unwrap().is_err());
    }

    #[test]
    fn flush_reports_failures_that_no_future_has_reported() {
        let mut receipts = Receipts::default();
        fail(&mut receipts, 0, 2, 2).iter_mut().for_each(handle);
        assert_eq!(receipts.take_failure(), None);
        // One record was posted, so it has no future.
        fail(&mut receipts, 1, 3, 2).iter_mut().for_each(handle);
        assert_eq!(receipts.take_failure(), Some(failure(1)));
        // One future is polled twice, and the other not yet.
        let mut futures = fail(&mut receipts, 2, 2, 2);
        (0..2).for_each(|_| handle(&mut futures[0]));
        assert_eq!(receipts.take_failure(), Some(failure(2)));
        handle(&mut futures[1]);
        assert_eq!(receipts.take_failure(), None);
    }

    #[test]
    fn failures_without_a_flush_take_no_memory_and_the_first_unreported_one_stays() {
        let mut receipts = Receipts::default();
        let mut held = fail(&mut receipts, 0, 1, 1);
        for serial in 1..1_000 {
            let mut futures = fail(&mut receipts, serial, 1, 1);
            if serial < 500 {
                handle(&mut futures[0]);
            }
            assert!(receipts.failed.len() < 10);
        }
        handle(&mut held[0]);
        assert_eq!(receipts.take_failure(), Some(failure(500)));
    }
}
