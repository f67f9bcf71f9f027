//! What clients of a cluster were told and read, and whether that can be of a log that keeps its promises.
//!
//! Knows nothing of the cluster: simulated and real ones are judged by the same rules, after those of Jepsen's Kafka workload. Every
//! record has a value of its own; what became of one that no client was told may be anything.

mod log;
mod rules;

use core::fmt;
use std::collections::BTreeMap;

use ringmain_client::ClientError;
use ringmain_wire::native::errors::ErrorCode;

use self::log::Log;

/// What is told of one anomaly at most: a broken log may have one for each record.
const FINDINGS_KEPT: u64 = 100;
/// Where a record stands that nobody has seen.
const NOWHERE: i64 = i64::MIN;

/// A record's own number, in the order in which records were sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Value(pub u64);

/// Partition, by its index, or whatever number tells it from all others.
pub type Partition = u32;

/// What cannot be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// Two records were seen at one offset: a log was cut and written anew, or there are two.
    InconsistentOffset,
    /// One record stands at two offsets.
    Duplicate,
    /// A record that was acknowledged or read is not there.
    Lost,
    /// A record that was refused, or that nobody sent, is there.
    Unsent,
    /// A reader got a record again.
    ReadAgain,
    /// A reader was not given a record that was there.
    Skipped,
    /// A reader is given nothing more, and does not have everything.
    Withheld,
    /// Of one writer's records the later one stands before the earlier one.
    OutOfOrder,
    /// A partition was said to end before a record that was acknowledged or shown by then.
    StaleEnd,
    /// An offset that a group had committed is gone, or another one is there.
    Uncommitted,
}

impl Anomaly {
    /// All of them.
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

    /// A few words for reports.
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
    /// What cannot be.
    pub anomaly: Anomaly,
    /// Where.
    pub what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.anomaly.name(), self.what)
    }
}

/// What became of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// Nobody was told: it may be there or not.
    Unknown,
    /// Acknowledged.
    Stored,
    /// Refused for good.
    Refused,
}

/// There are many: it takes 16 bytes.
#[derive(Clone, Copy, Debug)]
struct Sent {
    /// Where it was seen first.
    offset: i64,
    partition: Partition,
    writer: u16,
    fate: Fate,
}

impl Sent {
    /// Where it was seen first, if it was.
    const fn offset(self) -> Option<i64> {
        if self.offset == NOWHERE { None } else { Some(self.offset) }
    }
}

/// All that clients have seen so far.
#[derive(Debug, Default)]
pub struct History {
    /// By value.
    sent: Vec<Sent>,
    /// What was read or acknowledged at each offset.
    logs: BTreeMap<Partition, Log>,
    /// The offset that each reader is to be given next.
    readers: BTreeMap<(u32, Partition), i64>,
    /// Behind the last record of which somebody was told: that it is stored, what it is, or that the partition ends behind it.
    known_ends: BTreeMap<Partition, i64>,
    acknowledged: u64,
    read: u64,
    commits: u64,
    /// The first of each kind.
    findings: Vec<Finding>,
    found: BTreeMap<Anomaly, u64>,
}

impl History {
    /// A writer sends a record; gives its value.
    pub fn handle_sent(&mut self, writer: u16, partition: Partition) -> Value {
        self.sent.push(Sent { offset: NOWHERE, partition, writer, fate: Fate::Unknown });
        Value(self.sent.len() as u64 - 1)
    }

    /// It was acknowledged; where it stands may not be known of one that was sent again.
    pub fn handle_stored(&mut self, value: Value, offset: Option<i64>) {
        let Some(sent) = self.sent.get_mut(value.0 as usize) else { return };
        sent.fate = Fate::Stored;
        let partition = sent.partition;
        self.acknowledged += 1;
        let Some(offset) = offset else { return };
        self.raise_known_end(partition, offset + 1);
        self.see(partition, offset, value);
    }

    /// It was refused in a way that says that it is not there.
    pub fn handle_refused(&mut self, value: Value) {
        let Some(sent) = self.sent.get_mut(value.0 as usize) else { return };
        sent.fate = Fate::Refused;
        if let Some(offset) = sent.offset() {
            self.find(Anomaly::Unsent, format!("{value:?} was refused and is at {offset}"));
        }
    }

    /// Its producer has given it up, and that is why. Only where the reason lies in the batch itself is it not there: the same was said
    /// to every attempt. Any other may follow on an attempt that went well and had no answer.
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

    /// People have accepted that a partition has lost its records from `end` on: they may be there or not, and are read again.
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

    /// A reader is to be given a partition's records from `offset` on.
    pub fn handle_assigned(&mut self, reader: u32, partition: Partition, offset: i64) {
        self.readers.insert((reader, partition), offset);
    }

    /// A reader was given a record.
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
                // The last that was read counts in the end.
                self.logs.entry(partition).or_default().insert(offset, value);
            }
            _ => self.find_unsent(value, offset),
        }
    }

    /// The offset that a reader is to be given next.
    pub fn next_of(&self, reader: u32, partition: Partition) -> Option<i64> {
        self.readers.get(&(reader, partition)).copied()
    }

    /// Whether a reader was given all that was acknowledged.
    pub fn has_all(&self, reader: u32, partition: Partition) -> bool {
        self.next_of(reader, partition).unwrap_or_default() >= self.acknowledged_end(partition)
    }

    /// Where a partition ends at least for whoever asks from now on.
    pub fn acknowledged_end(&self, partition: Partition) -> i64 {
        self.known_ends.get(&partition).copied().unwrap_or_default()
    }

    /// A partition was said to end at `end`, after it had been asked when `least` was its acknowledged end.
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

    /// A group was told that `committed` is committed, has committed nothing since, and has `found` now.
    pub fn handle_committed_offset(&mut self, group: u32, committed: i64, found: Option<i64>) {
        self.commits += 1;
        if found != Some(committed) {
            self.find(Anomaly::Uncommitted, format!("group {group}: {found:?} instead of {committed}"));
        }
    }

    /// Records sent.
    pub fn sent(&self) -> u64 {
        self.sent.len() as u64
    }

    /// Where a record was sent to.
    pub fn partition_of(&self, value: Value) -> Option<Partition> {
        self.sent.get(value.0 as usize).map(|sent| sent.partition)
    }

    /// Records acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Records that readers were given.
    pub fn read(&self) -> u64 {
        self.read
    }

    /// Committed offsets that were looked for.
    pub fn commits(&self) -> u64 {
        self.commits
    }

    /// What cannot be, of all that was seen so far: the first findings of each kind.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// How often that was found.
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

    /// A record was seen at an offset.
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
