//! What is wrong on the disk, told to people: the first time at once, then as seldom as it can be read.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_metadata::catalog::Catalog;
use ringmain_shard::store::{HeldBack, StorageFault};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::plural::{agreeing, counted};

/// Between two lines about one file.
const REPEAT_EVERY: Duration = Duration::from_secs(60);
/// What gives a full disk room.
pub(crate) const HOW_TO_MAKE_ROOM: &str = "delete snapshots and copies that share blocks with the data directory, then topics \
                                           (`ringmain topic delete`)";
/// Files that are remembered; each further one waits until one of these was not met for [`REPEAT_EVERY`].
const PLACES_MAX: usize = 1024;

/// The faults of one shard. Readers may meet one as often as they like; lines are written to people, and from the loop.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    places: BTreeMap<String, Place>,
    /// Of files that there was no room to remember, since the last line.
    untold: u64,
    met: u64,
    /// It was told that the disk is full, and not yet that it is no longer.
    is_full: bool,
    /// Partitions whose records stay because of the clock, when that was told last.
    held_back: usize,
}

/// One file with something wrong.
#[derive(Debug)]
struct Place {
    told_at: Mono,
    /// Met since, and not told.
    again: u64,
}

/// What is to be told of a fault.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FaultReport {
    partition: PartitionId,
    path: String,
    problem: String,
    /// Faults of the same file since it was told last.
    again: u64,
    /// Faults of other files that were never told.
    untold: u64,
}

impl Faults {
    /// Faults met since the start.
    pub(crate) fn met(&self) -> u64 {
        self.met
    }

    /// Tells in these words when the disk turns out to be full, and when there is room again.
    pub(crate) fn note_room(&mut self, shard: ShardId, is_full: bool, words: &str) {
        if core::mem::replace(&mut self.is_full, is_full) == is_full {
            return;
        }
        if is_full {
            tracing::error!(%shard, "{words}; reads and deletions go on: {HOW_TO_MAKE_ROOM}");
        } else {
            tracing::info!(%shard, "the disk has room again: records are accepted");
        }
    }

    /// Tells what retention is going to take on the word of a clock that was set far ahead: nothing brings it back.
    pub(crate) fn note_clock(&mut self, shard: ShardId, held_back: Option<HeldBack>) {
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

    /// A fault was met: what is to be told now, if anything.
    pub(crate) fn handle(&mut self, now: Mono, fault: StorageFault) -> Option<FaultReport> {
        let StorageFault { partition, path, problem } = fault;
        self.met += 1;
        let is_due = |place: &Place| now.since(place.told_at) >= REPEAT_EVERY;
        let again = match self.places.get_mut(&path) {
            Some(place) if !is_due(place) => {
                place.again += 1;
                return None;
            }
            Some(place) => place.again,
            None => {
                if self.places.len() >= PLACES_MAX {
                    self.places.retain(|_, place| !is_due(place) || place.again > 0);
                }
                if self.places.len() >= PLACES_MAX {
                    self.untold += 1;
                    return None;
                }
                0
            }
        };
        self.places.insert(path.clone(), Place { told_at: now, again: 0 });
        let untold = core::mem::take(&mut self.untold);
        Some(FaultReport { partition, path, problem, again, untold })
    }
}

/// The node stops on a disk that has no room for the end of a log.
pub(crate) fn tell_of_unfinished_log(shard: ShardId) {
    tracing::warn!(
        %shard,
        "the disk has no room to finish the log: what was acknowledged is safe, and the next start finds its end; \
         {HOW_TO_MAKE_ROOM}"
    );
}

impl FaultReport {
    /// Writes the line, with the name of the topic.
    pub(crate) fn tell(&self, catalog: &Catalog) {
        let Self { partition, path, problem, again, untold } = self;
        let partition = catalog.name_of(*partition);
        if *again > 0 {
            let more = counted(*again, "more time");
            tracing::error!(%partition, path, again, "{problem}; {more} since the last report");
        } else {
            tracing::error!(%partition, path, "{problem}");
        }
        if *untold > 0 {
            tracing::error!(
                untold,
                "too many files have faults to name them all: {} {} not logged",
                counted(*untold, "fault"),
                agreeing(*untold, "was", "were")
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

    fn told(telling: Option<FaultReport>) -> Option<(u64, u64)> {
        telling.map(|telling| (telling.again, telling.untold))
    }

    #[test]
    fn a_fault_is_told_at_once_and_then_once_a_while_with_how_often_it_was_met() {
        let mut faults = Faults::default();
        assert_eq!(told(faults.handle(START, fault("a"))), Some((0, 0)));
        for _ in 0..5 {
            assert_eq!(faults.handle(START + REPEAT_EVERY / 2, fault("a")), None);
        }
        assert_eq!(told(faults.handle(START + REPEAT_EVERY / 2, fault("b"))), Some((0, 0)), "another file");
        assert_eq!(told(faults.handle(START + REPEAT_EVERY, fault("a"))), Some((5, 0)));
        assert_eq!(faults.met(), 8);
    }

    #[test]
    fn of_more_files_than_are_remembered_the_number_of_faults_is_told() {
        let mut faults = Faults::default();
        for place in 0..PLACES_MAX {
            assert!(faults.handle(START, fault(&place.to_string())).is_some());
        }
        assert_eq!(faults.handle(START, fault("one more")), None);
        assert_eq!(faults.handle(START, fault("another")), None);
        assert_eq!(faults.places.len(), PLACES_MAX);
        assert_eq!(told(faults.handle(START + REPEAT_EVERY, fault("later"))), Some((0, 2)));
        assert_eq!(faults.places.len(), 1, "the others were not met for a while");
    }
}
