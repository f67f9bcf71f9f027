//! Logs storage faults: the first occurrence immediately, repeats at a limited rate.

use std::time::Duration;

use ringmain_metadata::catalog::Catalog;
use ringmain_shard::store::{HeldBack, StorageFault};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::plural::{agreeing, counted};

/// Minimum interval between two log lines about one file.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Advice on freeing disk space.
pub(crate) const HOW_TO_FREE_SPACE: &str = "delete snapshots and copies that share blocks with the data directory, then topics \
                                           (`ringmain topic delete`)";
/// Maximum number of files tracked. A further file is tracked only once another has had no fault for [`LOG_INTERVAL`].
const FILES_MAX: usize = 1024;

/// The storage faults of one shard. Readers can hit a fault arbitrarily often, and the event loop writes the log, so lines are
/// rate-limited.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    files: SortedMap<String, FaultyFile>,
    /// Faults since the last log line in files that could not be tracked.
    unreported: u64,
    total: u64,
    /// A full disk was logged, and its recovery was not yet.
    is_full: bool,
    /// The number of partitions whose retention was held back because of a clock jump, as of the last check.
    held_back: usize,
}

/// A file with a fault.
#[derive(Debug)]
struct FaultyFile {
    logged_at: Mono,
    /// Faults since then that were not logged.
    again: u64,
}

/// A fault to be logged.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FaultReport {
    partition: PartitionId,
    path: String,
    problem: String,
    /// Faults in the same file since it was last logged.
    again: u64,
    /// Faults in other files that were never logged.
    unreported: u64,
}

impl Faults {
    /// Returns the number of faults since startup.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Logs `message` when the disk becomes full, and a notice when it has free space again.
    pub(crate) fn log_disk_space(&mut self, shard: ShardId, is_full: bool, message: &str) {
        if core::mem::replace(&mut self.is_full, is_full) == is_full {
            return;
        }
        if is_full {
            tracing::error!(%shard, "{message}; reads and deletions go on: {HOW_TO_FREE_SPACE}");
        } else {
            tracing::info!(%shard, "the disk has room again: records are accepted");
        }
    }

    /// Warns that retention is about to delete records, irreversibly, because the wall clock was set far ahead.
    pub(crate) fn warn_clock_jump(&mut self, shard: ShardId, held_back: Option<HeldBack>) {
        let partitions = held_back.map_or(0, |held_back| held_back.partitions);
        if core::mem::replace(&mut self.held_back, partitions) == 0
            && let Some(HeldBack { ahead, partitions: 1.. }) = held_back
        {
            tracing::warn!(
                %shard,
                "the wall clock was set {} ahead: retention.ms deletes records of {} within an hour from now; if the clock is \
                 wrong, put it right (timedatectl), and they stay",
                counted(ahead.as_secs() / 3600, "hour"),
                counted(partitions, "partition")
            );
        }
    }

    /// Records a fault and returns the report to log now, if any.
    pub(crate) fn handle(&mut self, now: Mono, fault: StorageFault) -> Option<FaultReport> {
        let StorageFault { partition, path, problem } = fault;
        self.total += 1;
        let is_due = |file: &FaultyFile| now.since(file.logged_at) >= LOG_INTERVAL;
        let again = match self.files.get_mut(&path) {
            Some(file) if !is_due(file) => {
                file.again += 1;
                return None;
            }
            Some(file) => file.again,
            None => {
                if self.files.len() >= FILES_MAX {
                    self.files.retain(|_, file| !is_due(file) || file.again > 0);
                }
                if self.files.len() >= FILES_MAX {
                    self.unreported += 1;
                    return None;
                }
                0
            }
        };
        self.files.insert(path.clone(), FaultyFile { logged_at: now, again: 0 });
        let unreported = core::mem::take(&mut self.unreported);
        Some(FaultReport { partition, path, problem, again, unreported })
    }
}

/// Logs that the node is stopping without enough disk space to finish a log.
pub(crate) fn warn_unfinished_log(shard: ShardId) {
    tracing::warn!(
        %shard,
        "the disk has no room to finish the log: what was acknowledged is safe, and the next start finds its end; \
         {HOW_TO_FREE_SPACE}"
    );
}

impl FaultReport {
    /// Logs the report, with the name of the topic.
    pub(crate) fn report(&self, catalog: &Catalog) {
        let Self { partition, path, problem, again, unreported } = self;
        let partition = catalog.name_of(*partition);
        if *again > 0 {
            let more = counted(*again, "more time");
            tracing::error!(%partition, path, again, "{problem}; {more} since the last report");
        } else {
            tracing::error!(%partition, path, "{problem}");
        }
        if *unreported > 0 {
            tracing::error!(
                untold = *unreported,
                "too many files have faults to name them all: {} {} not logged",
                counted(*unreported, "fault"),
                agreeing(*unreported, "was", "were")
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Mono = Mono(7_000_000_000);

    fn fault(path: &str) -> StorageFault {
        let (path, problem) = (path.to_owned(), "damaged at byte 9".to_owned());
        StorageFault { partition: PartitionId::METADATA, path, problem }
    }

    fn reported(reporter: Option<FaultReport>) -> Option<(u64, u64)> {
        reporter.map(|reporter| (reporter.again, reporter.unreported))
    }

    #[test]
    fn a_fault_is_reported_at_once_and_then_once_a_while_with_how_often_it_was_met() {
        let mut faults = Faults::default();
        assert_eq!(reported(faults.handle(START, fault("a"))), Some((0, 0)));
        for _ in 0..5 {
            assert_eq!(faults.handle(START + LOG_INTERVAL / 2, fault("a")), None);
        }
        assert_eq!(
            reported(faults.handle(START + LOG_INTERVAL / 2, fault("b"))),
            Some((0, 0)),
            "another file"
        );
        assert_eq!(reported(faults.handle(START + LOG_INTERVAL, fault("a"))), Some((5, 0)));
        assert_eq!(faults.total(), 8);
    }

    #[test]
    fn of_more_files_than_are_remembered_the_number_of_faults_is_reported() {
        let mut faults = Faults::default();
        for file in 0..FILES_MAX {
            assert!(faults.handle(START, fault(&file.to_string())).is_some());
        }
        assert_eq!(faults.handle(START, fault("one more")), None);
        assert_eq!(faults.handle(START, fault("another")), None);
        assert_eq!(faults.files.len(), FILES_MAX);
        assert_eq!(reported(faults.handle(START + LOG_INTERVAL, fault("later"))), Some((0, 2)));
        assert_eq!(faults.files.len(), 1, "the others were not met for a while");
    }
}
