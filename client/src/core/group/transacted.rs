//! Remembers which transactions may have had a partition's delivered records as their input.
//!
//! An offset covers all earlier records. After an abort, the next transaction's offset would therefore skip the aborted one's input.

use core::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

/// Whether one transaction is known to be committed. Its producer shares it with the members whose offsets it has.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransactionOutcome(Arc<AtomicBool>);

impl TransactionOutcome {
    pub(crate) fn is_committed(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn handle_committed(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// The transactions of one partition, since the member began to read it or seeked in it.
#[derive(Debug, Default)]
pub(super) struct Transacted {
    /// The last transaction that has taken an offset for further records.
    enrolled_in: Option<TransactionOutcome>,
    /// The transactional ids that have aborted while the offsets of some delivered records were in no transaction. They may as well be those
    /// of unrelated producers, so each counts only for itself.
    aborted_ids: Vec<Arc<str>>,
}

impl Transacted {
    /// Returns whether an offset in this transaction of `id` would cover the input of another that has not committed.
    pub(super) fn would_skip(&self, id: &str, transaction: &TransactionOutcome) -> bool {
        self.aborted_ids.iter().any(|it| **it == *id)
            || self
                .enrolled_in
                .as_ref()
                .is_some_and(|it| !it.is_committed() && !Arc::ptr_eq(&it.0, &transaction.0))
    }

    /// Handles a transaction that takes the offset after all delivered records.
    pub(super) fn handle_enrolled(&mut self, transaction: &TransactionOutcome) {
        *self = Self { enrolled_in: Some(transaction.clone()), aborted_ids: Vec::new() };
    }

    /// Handles the end of a transaction of `id` that has neither committed nor taken that offset.
    pub(super) fn handle_aborted(&mut self, id: &Arc<str>) {
        if !self.aborted_ids.contains(id) {
            self.aborted_ids.push(Arc::clone(id));
        }
    }
}
