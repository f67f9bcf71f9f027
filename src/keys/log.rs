//! What an index has to know of its partition.

use ringmain_shard::partition::Partition;
use ringmain_wire::ids::{Offset, ProducerId};

/// The state of a transaction at the end of the log. Its marker may not be committed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has no marker.
    Open,
    /// Its records count.
    Committed,
    /// Its records do not count.
    Aborted,
    /// It has committed if any of its records is still in the log.
    Compacted,
}

/// A partition on its leader.
pub trait Log {
    /// Returns the log start offset.
    fn start(&self) -> Offset;
    /// Returns the offset below which records are committed.
    fn high_watermark(&self) -> Offset;
    /// Returns the offset that the next record gets.
    fn end(&self) -> Offset;
    /// Returns the state of the transaction in which `producer` has written `offset`.
    fn outcome(&self, producer: ProducerId, offset: Offset) -> Outcome;
}

impl Log for Partition {
    fn start(&self) -> Offset {
        self.log_start()
    }

    fn high_watermark(&self) -> Offset {
        self.high_watermark()
    }

    fn end(&self) -> Offset {
        self.end()
    }

    fn outcome(&self, producer: ProducerId, offset: Offset) -> Outcome {
        let transactions = self.transactions();
        if transactions.open_of(producer).is_some_and(|open| open.first <= offset) {
            Outcome::Open
        } else if transactions.aborted_within(offset..offset.plus(1)).any(|it| it.producer == producer) {
            Outcome::Aborted
        } else if transactions.last_forgotten() >= Some(offset) {
            Outcome::Compacted
        } else {
            Outcome::Committed
        }
    }
}
