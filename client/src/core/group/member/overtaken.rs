//! Partitions whose next records were deleted. They stop with an error, and are looked up again until the group may go on.

use core::time::Duration;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::Offset;

use super::Member;
use crate::core::group::positions::Partition;
use crate::error::ClientError;

/// How long a stopped partition waits before it is looked up again.
const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Overtaken {
    /// The errors to report when the fetches of these partitions fail.
    errors: SortedMap<Partition, ClientError>,
    /// The partitions whose errors were reported.
    stopped: SortedSet<Partition>,
    retry_at: Duration,
}

impl Overtaken {
    /// Returns when the stopped partitions are looked up again.
    pub(super) fn deadline(&self) -> Option<Duration> {
        (!self.stopped.is_empty()).then_some(self.retry_at)
    }

    /// Takes the stopped partitions if that time has come.
    pub(super) fn poll_due(&mut self, now: Duration) -> SortedSet<Partition> {
        if now >= self.retry_at { core::mem::take(&mut self.stopped) } else { SortedSet::new() }
    }

    pub(super) fn forget(&mut self, partition: &Partition) {
        self.errors.remove(partition);
        self.stopped.remove(partition);
    }
}

impl Member {
    /// Sets whether a partition is about to be read from a deleted record, which is then reported with `error`.
    pub(crate) fn set_overtaken(&mut self, partition: &Partition, error: Option<ClientError>) {
        self.overtaken.forget(partition);
        self.overtaken.errors.extend(error.map(|error| (partition.clone(), error)));
    }

    /// Handles a fetch that was out of range. If the records are known to be deleted, returns the first of them and the error for the
    /// application.
    pub(crate) fn stop_if_overtaken(
        &mut self,
        now: Duration,
        partition: &Partition,
    ) -> Option<(Offset, ClientError)> {
        let (unread, _) = self.positions.done(partition)?;
        let error = self.overtaken.errors.remove(partition)?;
        if self.overtaken.stopped.is_empty() {
            self.overtaken.retry_at = now + RETRY_AFTER;
        }
        self.overtaken.stopped.insert(partition.clone());
        Some((unread, error))
    }
}
