//! Simulates readers of committed records and stable offsets: one per partition and one for the groups, running continuously against any
//! node. Once the cluster is quiescent, an auditor reads everything from every node.

use std::collections::BTreeSet;

use ringmain_wire::batch::{Batches, RecordReader};
use ringmain_wire::ids::{Offset, ProducerId};

use super::super::node::CLIENT_PORT;
use super::super::{Phase, Step, World};
use super::broken;
use super::calls::{Call, Caller, Dialect, Operation, Reply};
use super::ledger::Tag;
use crate::MILLISECOND;
use crate::checker::Violation;

/// How long a fetch waits for records.
pub(super) const WAIT_MS: u32 = 200;
/// The partitions for which groups have offsets.
pub(super) const OFFSETS_IN: [u32; 2] = [0, 1];

/// The readers' progress.
#[derive(Debug, Default)]
pub(super) struct Readers {
    /// The next offset of each partition.
    next: Vec<Offset>,
    /// Number of the auditor's outstanding queries once it has started, and its last failed query.
    audits: Option<usize>,
    last_heard: String,
}

impl World {
    pub(super) fn begin_reading(&mut self) {
        let partitions = self.transactions.habits.partitions;
        self.transactions.readers.next = vec![Offset::ZERO; partitions as usize];
        (0..partitions).for_each(|partition| self.fetch_next(partition));
        self.request_offsets();
    }

    /// Fetches from a partition, usually at the current position. Sometimes it seeks back, into the middle of transactions and into
    /// segments.
    fn fetch_next(&mut self, partition: u32) {
        let start = self.readable_from(self.transactions.partition(partition));
        let next = self.transactions.readers.next[partition as usize].max(start);
        let back = if self.random.chance(250) {
            self.random.between(0, (next.get() - start.get()) as u64)
        } else {
            0
        };
        let bytes_max = *self.random.pick(&[1, 600, 64 << 10, 64 << 10]);
        let request = Operation::Fetch { partition, offset: Offset(next.get() - back as i64), bytes_max };
        let dialect = *self.random.pick(&[Dialect::Native, Dialect::Kafka]);
        let pause = self.random.between(1, 100) * MILLISECOND;
        self.call(pause, Call::new(Caller::Reader, dialect, request));
    }

    fn request_offsets(&mut self) {
        let id = self.random.between(1, self.transactions.ids as u64) as usize;
        let pause = self.random.between(1, 60) * MILLISECOND;
        self.call(pause, Call::new(Caller::Reader, Dialect::Native, Operation::Committed { id }));
    }

    /// Reads a group's offsets right after a commit was acknowledged. A consumer that takes over the group must not get the earlier
    /// offsets.
    pub(super) fn check_offsets(&mut self, id: usize) {
        self.call(0, Call::new(Caller::Checker, Dialect::Native, Operation::Committed { id }));
    }

    /// Starts the audit. All replicas must have converged.
    pub(super) fn begin_audit(&mut self) {
        let mut calls = vec![Call::new(Caller::Auditor, Dialect::Native, Operation::Open)];
        let groups = (1..=self.transactions.ids).map(|id| Operation::Committed { id });
        calls.extend(groups.map(|request| Call::new(Caller::Auditor, Dialect::Native, request)));
        for partition in 0..self.transactions.habits.partitions {
            let offset = self.readable_from(self.transactions.partition(partition));
            let request = Operation::Fetch { partition, offset, bytes_max: 64 << 10 };
            for node in (0..self.nodes.len()).filter(|&node| !self.nodes[node].is_given_up) {
                let at = Some((node, CLIENT_PORT));
                calls.push(Call { at, ..Call::new(Caller::Auditor, Dialect::Native, request.clone()) });
            }
            calls.push(Call::new(Caller::Auditor, Dialect::Kafka, request));
        }
        self.transactions.readers.audits = Some(calls.len());
        calls.into_iter().for_each(|call| self.call(0, call));
    }

    pub(super) fn reader_hears(&mut self, mut call: Call, reply: Reply) -> Step {
        let mut is_complete = !matches!(reply, Reply::Lost | Reply::Again);
        match (&mut call.request, &reply) {
            (Operation::Fetch { partition, offset, .. }, Reply::Batches(batches, aborted)) => {
                *offset = self.read_batches(*partition, *offset, batches, aborted)?;
            }
            (&mut Operation::Committed { id }, Reply::Offsets(offsets)) => {
                let ledger = &mut self.transactions.ledger;
                let floor = if call.caller == Caller::Auditor {
                    ledger.last_committed_with_offsets(id)
                } else {
                    call.floor
                };
                ledger.handle_offsets(id, floor, offsets)?;
                self.count("stable offsets read");
            }
            (_, Reply::Lost | Reply::Again | Reply::Done) => {}
            (request, reply) => return Err(broken(format!("{request:?} is answered with {reply:?}"))),
        }
        if let Operation::Fetch { partition, offset, .. } = &mut call.request {
            *offset = self.readable_from(self.transactions.partition(*partition)).max(*offset);
            is_complete = *offset >= self.transactions.ledger.end_of(*partition);
        }
        let readers = &mut self.transactions.readers;
        match (call.caller, &call.request) {
            (Caller::Auditor, _) if is_complete => readers.audits = readers.audits.map(|audits| audits - 1),
            (Caller::Auditor, request) => {
                readers.last_heard = format!("{:?} {request:?} at {:?}", call.dialect, call.at);
                let pause = if matches!(reply, Reply::Batches(..)) { 0 } else { 50 * MILLISECOND };
                self.call(pause, call);
            }
            (Caller::Reader, &Operation::Fetch { partition, offset, .. }) => {
                let next = &mut readers.next[partition as usize];
                *next = offset.max(*next);
                self.fetch_next(partition);
            }
            (Caller::Reader, _) => self.request_offsets(),
            _ => {}
        }
        Ok(())
    }

    /// Filters batches as a Kafka consumer does, and checks the remaining records. Returns the next offset to read.
    fn read_batches(
        &mut self,
        partition: u32,
        from: Offset,
        batches: &[u8],
        aborted: &[(ProducerId, Offset)],
    ) -> Result<Offset, Violation> {
        let (mut aborted, mut dropped) = (aborted.iter().peekable(), BTreeSet::new());
        let (mut shown, mut next) = (Vec::new(), from);
        for batch in Batches::new(batches) {
            let (header, batch) =
                batch.map_err(|error| broken(format!("a reader is given no batch: {error}")))?;
            next = header.next_offset();
            while let Some((producer, _)) = aborted.next_if(|(_, first)| *first < next) {
                dropped.insert(*producer);
            }
            if header.is_control() {
                dropped.remove(&header.producer);
            } else if !dropped.contains(&header.producer) {
                shown.extend(tags_of(batch).into_iter().filter(|(offset, _)| *offset >= from));
            }
        }
        if self.transactions.ledger.handle_read(partition, from..next, &shown)? {
            self.count("aborted records passed over");
            if self.is_in_tier(self.transactions.partition(partition), Offset(next.get() - 1)) {
                self.count(super::super::tier::ABORTED_PASSED);
            }
        }
        if !shown.is_empty() {
            self.count("committed records read");
        }
        Ok(next)
    }

    pub(super) fn what_readers_lack(&self) -> Option<String> {
        let Readers { audits, last_heard, .. } = &self.transactions.readers;
        let is_waiting = matches!(self.phase, Phase::Reading { .. }) && *audits != Some(0);
        is_waiting.then(|| format!("the auditor still asks {last_heard}"))
    }
}

/// Returns the records of a batch that is not a marker.
pub(super) fn tags_of(batch: &[u8]) -> Vec<(Offset, Tag)> {
    let reader = RecordReader::new(batch, 0).expect("batches stay as they were sent");
    let records = reader.records().map(|record| record.expect("records stay as they were sent"));
    records.map(|record| (record.offset, Tag::of(record.key))).collect()
}
