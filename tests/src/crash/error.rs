//! Errors of a run: the broker violated a guarantee, the run exercised too little, or the run itself could not continue.

use core::fmt;
use std::io;
use std::path::PathBuf;

use ringmain_tests::process::BrokerError;
use ringmain_wal::superblock::SuperblockError;
use ringmain_wire::ids::PartitionIndex;

use super::session::SessionError;

/// A violated guarantee. Record numbers count the records of one partition from 0, in the order produced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// A record was acknowledged at the wrong offset, which implies an extra or a missing record before it.
    AcknowledgedElsewhere {
        /// The partition.
        partition: PartitionIndex,
        /// The record's number. Each record is stored once, from the start of the partition, so this is its required offset.
        number: u64,
        /// The offset at which it was acknowledged.
        offset: i64,
    },
    /// A record that was acknowledged, or had been read before, is gone.
    Lost {
        /// The partition.
        partition: PartitionIndex,
        /// Where the partition ends now.
        end: u64,
        /// The end that was acknowledged or had been read.
        expected_end: u64,
    },
    /// An offset holds a different record than expected.
    WrongRecord {
        /// The partition.
        partition: PartitionIndex,
        /// The record's offset.
        offset: u64,
        /// The first bytes of the record found.
        found: String,
    },
    /// The offsets that were read have a gap or a duplicate.
    WrongOffset {
        /// The partition.
        partition: PartitionIndex,
        /// The expected offset.
        expected: u64,
        /// The offset found.
        found: i64,
    },
    /// A batch is from a producer other than the run's only one.
    ForeignBatch {
        /// The partition.
        partition: PartitionIndex,
        /// The batch's base offset.
        offset: i64,
    },
    /// A batch that is damaged or cannot be read.
    UnreadableBatch {
        /// The partition.
        partition: PartitionIndex,
        /// The decoding error.
        problem: ringmain_wire::batch::BatchError,
    },
    /// A fetch below the high watermark returned nothing.
    NothingToRead {
        /// The partition.
        partition: PartitionIndex,
        /// The fetch offset.
        offset: u64,
    },
    /// A lookup by timestamp returned the wrong record.
    NotFoundByTime {
        /// The partition.
        partition: PartitionIndex,
        /// The record's offset, which equals its timestamp.
        wanted: u64,
        /// The offset returned.
        found: u64,
    },
    /// Deleted records have reappeared.
    CameBack {
        /// The partition.
        partition: PartitionIndex,
        /// The partition's first offset.
        start: u64,
        /// The partition's first offset in the previous read.
        start_before: u64,
    },
    /// Records were deleted although no setting allows it.
    StartsTooLate {
        /// The partition.
        partition: PartitionIndex,
        /// The partition's first offset.
        start: u64,
        /// The highest first offset allowed.
        start_max: u64,
    },
    /// A topic still exists although its deletion was acknowledged.
    NotDeleted {
        /// The topic.
        topic: String,
    },
    /// The data directory contains an entry that belongs to no topic.
    LeftBehind {
        /// The entry's path.
        path: PathBuf,
    },
    /// The broker reports damage although there is none.
    FalseAlarm {
        /// The counter that should be zero.
        counter: &'static str,
        /// The counter's value.
        value: u64,
    },
    /// More is stored than was ever acknowledged although nothing is in flight.
    TooMuchStored {
        /// The partition.
        partition: PartitionIndex,
        /// The partition's end offset.
        end: u64,
        /// Number of records produced.
        produced: u64,
    },
}

/// Why a run failed.
#[derive(Debug)]
pub enum CrashError {
    /// The broker violated a guarantee.
    Violation(Violation),
    /// The run exercised too little to be meaningful.
    InsufficientCoverage {
        /// The event that was too rare.
        what: &'static str,
        /// How often it occurred.
        found: u64,
        /// How often it must occur.
        needed: u64,
    },
    /// The broker did not start, exited on its own, or did not stop.
    Broker(BrokerError),
    /// The producer received a response that it must never get.
    Producer {
        /// The producer's error message.
        said: String,
    },
    /// The producer did not respond in time.
    ProducerSilent,
    /// One of the run's own requests failed.
    Session(SessionError),
    /// The data directory has no superblock that can be read.
    Superblock(SuperblockError),
    /// The run's directory is not empty.
    DirectoryInUse {
        /// The directory.
        path: PathBuf,
    },
    /// The run's directory cannot be created or listed.
    Directory {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// An operation on files, processes or sockets failed.
    Io {
        /// The operation that failed.
        during: &'static str,
        /// The operating system's error.
        error: io::Error,
    },
    /// Acknowledged records were not synced.
    NotSynced {
        /// What the disk's counter counts.
        what: &'static str,
        /// The counter's increase.
        found: u64,
        /// The required increase.
        needed: u64,
    },
    /// A log file is open for writing without `O_DIRECT`, or none is open.
    NotDirect {
        /// The file and its flags.
        problem: String,
    },
}

impl CrashError {
    pub(crate) fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { during, error }
    }
}

impl From<Violation> for CrashError {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

impl From<BrokerError> for CrashError {
    fn from(error: BrokerError) -> Self {
        Self::Broker(error)
    }
}

impl From<SessionError> for CrashError {
    fn from(error: SessionError) -> Self {
        Self::Session(error)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AcknowledgedElsewhere { partition, number, offset } => {
                write!(out, "partition {partition}: record {number} was acknowledged at offset {offset}")
            }
            Self::Lost { partition, end, expected_end } => {
                write!(
                    out,
                    "partition {partition} ends at {end}, but {expected_end} was acknowledged or read before"
                )
            }
            Self::WrongRecord { partition, offset, found } => {
                write!(out, "partition {partition}: offset {offset} holds {found:?}")
            }
            Self::WrongOffset { partition, expected, found } => {
                write!(out, "partition {partition}: offset {found} came where {expected} was due")
            }
            Self::ForeignBatch { partition, offset } => {
                write!(out, "partition {partition}: the batch at offset {offset} is of an unknown producer")
            }
            Self::UnreadableBatch { partition, problem } => write!(out, "partition {partition}: {problem}"),
            Self::NothingToRead { partition, offset } => {
                write!(out, "partition {partition}: nothing to read at {offset}, below the high watermark")
            }
            Self::NotFoundByTime { partition, wanted, found } => {
                write!(out, "partition {partition}: the time of offset {wanted} was found at {found}")
            }
            Self::CameBack { partition, start, start_before } => {
                write!(
                    out,
                    "partition {partition} starts at {start} again after it started at {start_before}"
                )
            }
            Self::StartsTooLate { partition, start, start_max } => {
                write!(out, "partition {partition} starts at {start}, but {start_max} has to be there")
            }
            Self::NotDeleted { topic } => write!(out, "{topic} is there again after it was deleted"),
            Self::LeftBehind { path } => write!(out, "{} belongs to no topic", path.display()),
            Self::FalseAlarm { counter, value } => write!(out, "{counter} is {value} on a sound disk"),
            Self::TooMuchStored { partition, end, produced } => {
                write!(out, "partition {partition} ends at {end}, but only {produced} records were produced")
            }
        }
    }
}

impl fmt::Display for CrashError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violation(violation) => write!(out, "VIOLATION: {violation}"),
            Self::InsufficientCoverage { what, found, needed } => {
                write!(out, "the run proves too little: {found} {what}, at least {needed} are needed")
            }
            Self::Broker(error) => write!(out, "{error}"),
            Self::Producer { said } => write!(out, "VIOLATION: the producer was told: {said}"),
            Self::ProducerSilent => out.write_str("the producer does not answer"),
            Self::Session(error) => write!(out, "{error}"),
            Self::Superblock(error) => write!(out, "after a kill: {error}"),
            Self::DirectoryInUse { path } => {
                write!(out, "{} is not empty: remove it, or choose another with --dir", path.display())
            }
            Self::Directory { path, error } => {
                write!(out, "{} cannot be used: {error}; choose another with --dir", path.display())
            }
            Self::Io { during, error } => write!(out, "{during}: {error}"),
            Self::NotSynced { what, found, needed } => {
                write!(out, "NOT SYNCED: the disk counted {found} {what}, at least {needed} were due")
            }
            Self::NotDirect { problem } => write!(out, "NOT DIRECT: {problem}"),
        }
    }
}

impl core::error::Error for CrashError {}
