//! Records what was acknowledged to the producer and what has been read so far. The broker is checked against this ledger.
//!
//! Each partition has a single producer from its creation, and each record is stored once and in order. Record `number` must therefore be
//! at offset `number`, and one count describes everything acknowledged. A lost, duplicated or swapped record shifts all later ones.

use ringmain_wire::ids::{PartitionIndex, ProducerId};

use super::error::Violation;
use super::report::{Acknowledged, Event};
use super::workload::{CONNECTIONS, PARTITIONS};

/// The known state of all partitions and connections.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    partitions: [Expected; PARTITIONS as usize],
    connected: [bool; CONNECTIONS as usize],
    producer: Option<ProducerId>,
    /// The last mark that the producer echoed.
    pub(super) marked: u64,
    /// Statistics collected during the run.
    pub(super) counts: Counts,
}

/// Statistics of the producer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    /// Records acknowledged.
    pub(super) records: u64,
    /// Batches first sent to an earlier run of the broker and acknowledged as duplicates, based on recovered state.
    pub(super) duplicates_after_restart: u64,
    /// Batches acknowledged as duplicates by the run they were first sent to: the connection broke between write and acknowledgement.
    pub(super) duplicates_after_cut: u64,
    /// Connections lost.
    pub(super) disconnects: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Expected {
    /// Number of acknowledged records, counted from the first.
    acknowledged: u64,
    /// Number of records read. A consumer has seen them, so they must not be lost.
    read: u64,
}

impl Ledger {
    /// Records an event reported by the producer.
    pub(super) fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Named(producer) => self.producer = Some(producer),
            Event::Connected { connection, .. } => self.connected[connection as usize] = true,
            Event::Disconnected { connection } => {
                self.connected[connection as usize] = false;
                self.counts.disconnects += 1;
            }
            Event::Acknowledged(batch) => self.handle_acknowledged(batch)?,
            Event::Marked(mark) => self.marked = mark,
            // The owner of the producer process handles failures, not the ledger.
            Event::Failed(_) => {}
        }
        Ok(())
    }

    /// Records that the reader has reached `end` of `partition`.
    pub(super) fn handle_read(&mut self, partition: PartitionIndex, end: u64) -> Result<(), Violation> {
        let expected_end = self.end(partition);
        if end < expected_end {
            return Err(Violation::Lost { partition, end, expected_end });
        }
        self.partitions[partition.get() as usize].read = end;
        Ok(())
    }

    /// Returns the offset below which no record of `partition` may ever be lost.
    pub(super) fn end(&self, partition: PartitionIndex) -> u64 {
        let expected = &self.partitions[partition.get() as usize];
        expected.acknowledged.max(expected.read)
    }

    /// Returns the number of acknowledged records of `partition`.
    pub(super) fn acknowledged(&self, partition: PartitionIndex) -> u64 {
        self.partitions[partition.get() as usize].acknowledged
    }

    /// Returns the id of the run's only producer.
    pub(super) fn producer(&self) -> Option<ProducerId> {
        self.producer
    }

    /// Returns whether all connections are down, so that nothing sent earlier can still be acknowledged.
    pub(super) fn is_disconnected(&self) -> bool {
        !self.connected.iter().any(|&connected| connected)
    }

    /// Marks the first `records` records of `partition` as acknowledged.
    #[cfg(test)]
    pub(super) fn acknowledge(&mut self, partition: PartitionIndex, records: u64) {
        self.partitions[partition.get() as usize].acknowledged = records;
    }

    fn handle_acknowledged(&mut self, batch: Acknowledged) -> Result<(), Violation> {
        let Acknowledged { partition, offset, first, records, duplicate, sent_to, responded_by } = batch;
        let expected = &mut self.partitions[partition.get() as usize];
        if first != expected.acknowledged || i64::try_from(first) != Ok(offset) {
            return Err(Violation::AcknowledgedElsewhere { partition, number: first, offset });
        }
        expected.acknowledged += records;
        self.counts.records += records;
        if duplicate {
            let counts = &mut self.counts;
            let count = if sent_to < responded_by {
                &mut counts.duplicates_after_restart
            } else {
                &mut counts.duplicates_after_cut
            };
            *count += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::LeaderEpoch;

    use super::*;

    const PARTITION: PartitionIndex = PartitionIndex(4);

    fn acknowledged(first: u64, offset: i64) -> Event {
        Event::Acknowledged(Acknowledged {
            partition: PARTITION,
            offset,
            first,
            records: 2,
            duplicate: false,
            sent_to: LeaderEpoch(1),
            responded_by: LeaderEpoch(1),
        })
    }

    #[test]
    fn an_acknowledgement_at_another_offset_is_a_violation() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.handle(acknowledged(0, 0)), Ok(()));
        let stored_twice = Violation::AcknowledgedElsewhere { partition: PARTITION, number: 2, offset: 4 };
        assert_eq!(ledger.handle(acknowledged(2, 4)), Err(stored_twice));
    }

    #[test]
    fn acknowledged_or_read_records_may_not_be_lost() {
        let mut ledger = Ledger::default();
        ledger.handle(acknowledged(0, 0)).unwrap();
        assert_eq!(
            ledger.handle_read(PARTITION, 1),
            Err(Violation::Lost { partition: PARTITION, end: 1, expected_end: 2 })
        );
        assert_eq!(ledger.handle_read(PARTITION, 5), Ok(()));
        assert_eq!(
            ledger.handle_read(PARTITION, 4),
            Err(Violation::Lost { partition: PARTITION, end: 4, expected_end: 5 })
        );
    }
}
