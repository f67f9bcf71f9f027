//! Starts a real broker on a directory with a flipped bit and reads everything from it.

use std::fs;
use std::path::Path;

use ringmain_tests::process::{BrokerError, BrokerProblem};
use ringmain_wire::ids::Offset;

use super::error::CorruptionError;
use super::evaluation::Outcome;
use super::make::broker_options;
use super::reader::Reader;
use super::workload::{Written, WrittenPartition};
use crate::crash::directory;

/// Number of records between two read start offsets. Every large segment contains at least one such offset.
const SEEK_INTERVAL_RECORDS: i64 = 500;
/// Phrases with which the broker's log reports any kind of damage.
const DAMAGE_PHRASES: &[&str] = &["damaged", "rotted", "is gone"];

/// What a broker served from the corrupt directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Served {
    /// Everything that was acknowledged.
    All,
    /// Only part of the data, and its log or a response reports the damage.
    Part,
    /// The broker does not start, and reports why.
    Nothing,
}

impl Served {
    /// Checks that this matches the outcome found without a broker.
    pub(super) fn check(self, outcome: Outcome) -> Result<(), CorruptionError> {
        let expected = match outcome {
            Outcome::HarmlessFlip | Outcome::ReportedAllServed => Self::All,
            Outcome::ReportedPartRefused => Self::Part,
            Outcome::ReportedStartRefused => Self::Nothing,
        };
        if self == expected {
            return Ok(());
        }
        Err(CorruptionError::Unsound(format!("a broker serves {self:?} where {expected:?} was expected")))
    }
}

/// Starts a broker, reads everything from it, and stops it.
pub(super) fn serve_and_read(
    data_dir: &Path,
    log: &Path,
    written: &Written,
) -> Result<Served, CorruptionError> {
    let native = directory::free_address()?;
    let options = broker_options(data_dir.to_owned(), native);
    let broker = match options.start(log) {
        Ok(broker) => broker,
        Err(BrokerError::Problem { problem: BrokerProblem::EndedWhileStarting, .. }) if is_named(log)? => {
            return Ok(Served::Nothing);
        }
        Err(error) => return Err(error.into()),
    };
    let mut reader = Reader::connect(native)?;
    let mut refused = false;
    for partition in &written.partitions {
        refused |= read_partition(&mut reader, partition)?;
    }
    broker.stop()?;
    match refused {
        false => Ok(Served::All),
        true if is_named(log)? => Ok(Served::Part),
        true => Err(CorruptionError::Unsound(
            "records are not served, and the broker's log does not say why".to_owned(),
        )),
    }
}

pub(super) fn is_named(log: &Path) -> Result<bool, CorruptionError> {
    let text = fs::read_to_string(log).map_err(CorruptionError::io("reading the broker's log"))?;
    Ok(DAMAGE_PHRASES.iter().any(|word| text.contains(word)))
}

/// Reads a partition at scattered offsets and then from start to end. Returns whether any read was refused.
pub(super) fn read_partition(
    reader: &mut Reader,
    expected: &WrittenPartition,
) -> Result<bool, CorruptionError> {
    let mut reader = reader.open(expected.topic.name, expected.index)?;
    let mut check = |offset, content| expected.check(offset, &content);
    let (_, end) = reader.ends()?;
    let mut refused = false;
    // Index files are used only by reads that start in the middle of a segment.
    for index in (SEEK_INTERVAL_RECORDS / 2..end.get()).step_by(SEEK_INTERVAL_RECORDS as usize) {
        reader.next = Offset(index);
        refused |= !reader.fetch(&mut check)?;
    }
    reader.next = Offset::ZERO;
    let mut goes_on = true;
    while reader.next < end && goes_on {
        goes_on = reader.fetch(&mut check)?;
    }
    refused |= !goes_on;
    let served = u64::try_from(reader.next.get()).unwrap_or(0);
    if refused || reader.damaged && served < expected.records {
        return Ok(true);
    }
    if served >= expected.records {
        return Ok(false);
    }
    let what = format!("{expected} ends at {served} as if {} had not been acknowledged", expected.records);
    Err(CorruptionError::Unsound(what))
}

/// Fetches from the given record on, and returns whether the fetch is refused.
pub(super) fn is_refused(
    reader: &mut Reader,
    expected: &WrittenPartition,
    next: Offset,
) -> Result<bool, CorruptionError> {
    let mut reader = reader.open(expected.topic.name, expected.index)?;
    reader.next = next;
    Ok(!reader.fetch(&mut |offset, content| expected.check(offset, &content))?)
}
