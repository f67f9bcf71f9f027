//! Records the responses and reads that a cluster's clients observe, and checks them against the log's guarantees.
//!
//! The checker knows nothing about the cluster: simulated and real clusters are checked by the same rules, modelled on Jepsen's Kafka
//! workload. Every record has a unique value. A record whose outcome no client learned may or may not be stored.

mod log;
mod rules;

use core::fmt;
use std::collections::BTreeMap;

use ringmain_client::ClientError;
use ringmain_wire::native::errors::ErrorCode;

use self::log::Log;

/// Maximum number of findings kept per kind of anomaly. A broken log may have one for every record.
const FINDINGS_KEPT: u64 = 100;
/// Placeholder offset of a record that has not been observed.
const NOWHERE: i64 = i64::MIN;

/// A record's unique number, assigned in the order of sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Value(pub u64);

/// A partition's index, or any other number that identifies it.
pub type Partition = u32;

/// A violation of the log's guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// Two records were seen at one offset: a log was truncated and rewritten, or there are two logs.
    InconsistentOffset,
    /// One record appears at two offsets.
    Duplicate,
    /// A record that was acknowledged or read is missing.
    Lost,
    /// A record that was rejected or never sent is stored.
    Unsent,
    /// A reader got a record again.
    ReadAgain,
    /// A reader did not receive a stored record.
    Skipped,
    /// A reader stopped receiving records before it had all of them.
    Withheld,
    /// A writer's later record is stored before its earlier one.
    OutOfOrder,
    /// A partition's reported end was before a record that had already been acknowledged or observed.
    StaleEnd,
    /// A group's committed offset is missing or has a different value.
    Uncommitted,
}

impl Anomaly {
    /// All kinds of anomalies.
    pub const ALL: [Self; 10] = [
        Self::InconsistentOffset,
        Self::Duplicate,
        Self::Lost,
        Self::Unsent,
        Self::ReadAgain,
        Self::Skipped,
        Self::Withheld,
        Self::OutOfOrder,
        Self::StaleEnd,
        Self::Uncommitted,
    ];

    /// Returns a short name for reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::InconsistentOffset => "two records at one offset",
            Self::Duplicate => "doubled",
            Self::Lost => "lost",
            Self::Unsent => "there without being sent",
            Self::ReadAgain => "read again",
            Self::Skipped => "skipped",
            Self::Withheld => "partitions read no further",
            Self::OutOfOrder => "out of order",
            Self::StaleEnd => "end that is behind",
            Self::Uncommitted => "committed offsets gone",
        }
    }
}

/// An anomaly, and where it was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of anomaly.
    pub anomaly: Anomaly,
    /// Where it was seen.
    pub what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.anomaly.name(), self.what)
    }
}

/// The outcome of sending a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// No client learned the outcome: the record may or may not be stored.
    Unknown,
    /// Acknowledged.
    Stored,
    /// Definitively rejected.
    Refused,
}

/// A sent record. Kept to 16 bytes, because there are many.
#[derive(Clone, Copy, Debug)]
struct Sent {
    /// The offset at which the record was first seen.
    offset: i64,
    partition: Partition,
    writer: u16,
    fate: Fate,
}

impl Sent {
    /// Returns the offset at which the record was first seen, if any.
    const fn offset(self) -> Option<i64> {
        if self.offset == NOWHERE { None } else { Some(self.offset) }
    }
}

/// Everything that clients have observed so far.
#[derive(Debug, Default)]
pub struct History {
    /// The sent records, indexed by value.
    sent: Vec<Sent>,
    /// What was read or acknowledged at each offset.
    logs: BTreeMap<Partition, Log>,
    /// The offset that each reader should receive next.
    readers: BTreeMap<(u32, Partition), i64>,
    /// The offset after the last record that a client knows of, through an acknowledgement, a read or a reported end offset.
    known_ends: BTreeMap<Partition, i64>,
    acknowledged: u64,
    read: u64,
    commits: u64,
    /// The first findings of each kind.
    findings: Vec<Finding>,
    found: BTreeMap<Anomaly, u64>,
}

impl History {
    /// Records that a writer sends a record, and returns the record's value.
    pub fn handle_sent(&mut self, writer: u16, partition: Partition) -> Value {
        self.sent.push(Sent { offset: NOWHERE, partition, writer, fate: Fate::Unknown });
        Value(self.sent.len() as u64 - 1)
    }

    /// Records an acknowledgement. The offset may be unknown if the record was resent.
    pub fn handle_stored(&mut self, value: Value, offset: Option<i64>) {
        let Some(sent) = self.sent.get_mut(value.0 as usize) else { return };
        sent.fate = Fate::Stored;
        let partition = sent.partition;
        self.acknowledged += 1;
        let Some(offset) = offset else { return };
        self.raise_known_end(partition, offset + 1);
        self.see(partition, offset, value);
    }

    /// Records a rejection which guarantees that the record is not stored.
    pub fn handle_refused(&mut self, value: Value) {
        let Some(sent) = self.sent.get_mut(value.0 as usize) else { return };
        sent.fate = Fate::Refused;
        if let Some(offset) = sent.offset() {
            self.find(Anomaly::Unsent, format!("{value:?} was refused and is at {offset}"));
        }
    }

    /// Records that a producer gave up on a record with `error`. The record is known to be absent only if the batch itself caused the
    /// error, because then every attempt got it. Any other error may follow a successful attempt whose response was lost.
    pub fn handle_failed(&mut self, value: Value, error: &ClientError) {
        let is_refused_always = match error {
            ClientError::Batch { .. } => true,
            ClientError::Refused { code, .. } => matches!(
                code,
                ErrorCode::Unsupported
                    | ErrorCode::InvalidBatch
                    | ErrorCode::CorruptBatch
                    | ErrorCode::MessageTooLarge
            ),
            _ => false,
        };
        if is_refused_always {
            self.handle_refused(value);
        }
    }

    /// Records that an operator accepted the loss of a partition's records from `end` on. They may or may not exist, and are read again.
    pub fn handle_loss(&mut self, partition: Partition, end: i64) {
        let is_lost = |sent: &Sent| sent.fate != Fate::Refused && sent.offset().is_none_or(|at| at >= end);
        for sent in self.sent.iter_mut().filter(|sent| sent.partition == partition && is_lost(sent)) {
            (sent.fate, sent.offset) = (Fate::Unknown, NOWHERE);
        }
        self.logs.entry(partition).or_default().truncate(end);
        let readers = self.readers.iter_mut().filter(|((_, of), _)| *of == partition);
        let known_end = self.known_ends.get_mut(&partition);
        readers.map(|(_, next)| next).chain(known_end).for_each(|offset| *offset = end.min(*offset));
    }

    /// Records that a reader should receive a partition's records from `offset` on.
    pub fn handle_assigned(&mut self, reader: u32, partition: Partition, offset: i64) {
        self.readers.insert((reader, partition), offset);
    }

    /// Records that a reader received a record.
    pub fn handle_read(&mut self, reader: u32, partition: Partition, offset: i64, value: Value) {
        self.read += 1;
        let next = self.readers.insert((reader, partition), offset + 1).unwrap_or(offset);
        if offset != next {
            let anomaly = if offset < next { Anomaly::ReadAgain } else { Anomaly::Skipped };
            self.find(
                anomaly,
                format!("reader {reader} of partition {partition}: {offset} instead of {next}"),
            );
        }
        self.raise_known_end(partition, offset + 1);
        match self.sent.get(value.0 as usize) {
            Some(sent) if sent.partition == partition && sent.fate != Fate::Refused => {
                self.see(partition, offset, value);
                // The final checks use the value that was read last.
                self.logs.entry(partition).or_default().insert(offset, value);
            }
            _ => self.find_unsent(value, offset),
        }
    }

    /// Returns the offset that a reader should receive next.
    pub fn next_of(&self, reader: u32, partition: Partition) -> Option<i64> {
        self.readers.get(&(reader, partition)).copied()
    }

    /// Returns whether a reader has received everything that was acknowledged.
    pub fn has_all(&self, reader: u32, partition: Partition) -> bool {
        self.next_of(reader, partition).unwrap_or_default() >= self.acknowledged_end(partition)
    }

    /// Returns the lowest end offset that a query started now may report for a partition.
    pub fn acknowledged_end(&self, partition: Partition) -> i64 {
        self.known_ends.get(&partition).copied().unwrap_or_default()
    }

    /// Records that a query reported `end` as a partition's end. `least` is the acknowledged end from when the query was sent.
    pub fn handle_end(&mut self, partition: Partition, least: i64, end: i64) {
        if end < least {
            let what =
                format!("partition {partition} ends at {end}, and {} was known to be there", least - 1);
            self.find(Anomaly::StaleEnd, what);
        }
        self.raise_known_end(partition, end);
    }

    fn raise_known_end(&mut self, partition: Partition, end: i64) {
        let known = self.known_ends.entry(partition).or_default();
        *known = (*known).max(end);
    }

    /// Records that a group's offset is now `found`, after its most recent commit, of `committed`, was acknowledged.
    pub fn handle_committed_offset(&mut self, group: u32, committed: i64, found: Option<i64>) {
        self.commits += 1;
        if found != Some(committed) {
            self.find(Anomaly::Uncommitted, format!("group {group}: {found:?} instead of {committed}"));
        }
    }

    /// Returns the number of records sent.
    pub fn sent(&self) -> u64 {
        self.sent.len() as u64
    }

    /// Returns the partition that a record was sent to.
    pub fn partition_of(&self, value: Value) -> Option<Partition> {
        self.sent.get(value.0 as usize).map(|sent| sent.partition)
    }

    /// Returns the number of records acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Returns the number of records that readers received.
    pub fn read(&self) -> u64 {
        self.read
    }

    /// Returns the number of committed offsets that were checked.
    pub fn commits(&self) -> u64 {
        self.commits
    }

    /// Returns the anomalies found so far, limited to the first findings of each kind.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Returns how often `anomaly` was found.
    pub fn times(&self, anomaly: Anomaly) -> u64 {
        self.found.get(&anomaly).copied().unwrap_or_default()
    }

    fn find(&mut self, anomaly: Anomaly, what: String) {
        let times = self.found.entry(anomaly).or_default();
        *times += 1;
        if *times <= FINDINGS_KEPT {
            self.findings.push(Finding { anomaly, what });
        }
    }

    fn find_unsent(&mut self, value: Value, offset: i64) {
        self.find(Anomaly::Unsent, format!("{value:?} is at {offset}"));
    }

    /// Records that a record was seen at an offset.
    fn see(&mut self, partition: Partition, offset: i64, value: Value) {
        let log = self.logs.entry(partition).or_default();
        match log.get(offset) {
            None => log.insert(offset, value),
            Some(there) if there != value => {
                let what = format!("{there:?} and {value:?} at {offset} of partition {partition}");
                self.find(Anomaly::InconsistentOffset, what);
            }
            Some(_) => {}
        }
        let sent = &mut self.sent[value.0 as usize];
        let first = sent.offset().unwrap_or(offset);
        sent.offset = first;
        if first != offset {
            let what = format!("{value:?} at {first} and {offset} of partition {partition}");
            self.find(Anomaly::Duplicate, what);
        }
    }
}
