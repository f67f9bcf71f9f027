//! Checks `--from OFFSET` against each partition's offsets, so that the command never skips or waits silently.

use std::collections::BTreeMap;

use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::native::errors::ErrorCode;

use crate::failure::Failure;

/// The offsets of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// The offset of the first record.
    pub(super) start: Offset,
    /// The offset after the last record.
    pub(super) end: Offset,
}

/// The positions at which reading starts.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StartPositions {
    /// The start offset for each partition: its end if the requested offset does not exist yet.
    pub(super) start_offsets: BTreeMap<PartitionIndex, Offset>,
    /// A message that says which offset is being waited for, if any.
    pub(super) waiting: Option<String>,
}

/// Determines where reading starts for the requested `offset`. `can_wait` says whether future records are also wanted.
///
/// # Errors
/// Returns an error if a partition has already deleted the offset, or if none has reached it and `can_wait` is false.
pub(super) fn position(
    topic: &str,
    partitions: &[(PartitionIndex, Bounds)],
    offset: Offset,
    can_wait: bool,
) -> Result<StartPositions, Failure> {
    if let Some(&(partition, bounds)) = partitions.iter().find(|(_, bounds)| offset < bounds.start) {
        return Err(offset_deleted_error(topic, partition, bounds.start, offset));
    }
    let short: Vec<_> = partitions.iter().filter(|(_, bounds)| offset > bounds.end).collect();
    let mut waiting = None;
    if let Some((partition, Bounds { end, .. })) = short.first() {
        let others = match short.len() {
            1 => String::new(),
            count => format!(" (and {} more end before {offset})", count - 1),
        };
        let message = format!("{topic}/{partition} ends at offset {end}{others}");
        if can_wait {
            waiting = Some(format!("{message}: waiting for offset {offset}"));
        } else if short.len() == partitions.len() {
            let message = format!("{message}: there is no offset {offset}");
            return Err(Failure::failed(ErrorCode::OffsetOutOfRange.name(), message)
                .hint("--from -N begins N records before the end"));
        }
    }
    let start_offsets = partitions.iter().map(|&(partition, bounds)| (partition, offset.min(bounds.end)));
    Ok(StartPositions { start_offsets: start_offsets.collect(), waiting })
}

/// Returns a note if the whole requested range has been deleted in some of the `partitions`. `gone` lists those with their start offsets.
///
/// # Errors
/// Returns an error if the range has been deleted in all of them.
pub(super) fn check_deleted_range(
    topic: &str,
    partitions: usize,
    gone: &[(PartitionIndex, Offset)],
) -> Result<Option<String>, Failure> {
    let Some((partition, start)) = gone.first() else { return Ok(None) };
    let others = match gone.len() {
        1 => String::new(),
        count => format!(" (and {} more have nothing either)", count - 1),
    };
    let message = format!("{topic}/{partition} starts at offset {start}: what was asked for is gone{others}");
    if gone.len() < partitions {
        return Ok(Some(message));
    }
    Err(Failure::failed(ErrorCode::OffsetOutOfRange.name(), message)
        .hint("`ringmain topic describe` shows what each partition has"))
}

/// Returns the error for reading an offset that has been deleted.
pub(super) fn offset_deleted_error(
    topic: &str,
    partition: PartitionIndex,
    start: Offset,
    offset: Offset,
) -> Failure {
    let message = format!("{topic}/{partition} starts at offset {start}: offset {offset} is gone");
    Failure::failed(ErrorCode::OffsetOutOfRange.name(), message)
        .hint("--from start begins with what is there")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partitions(bounds: &[(i64, i64)]) -> Vec<(PartitionIndex, Bounds)> {
        let bounds = bounds.iter().map(|&(start, end)| Bounds { start: Offset(start), end: Offset(end) });
        (0..).map(PartitionIndex).zip(bounds).collect()
    }

    fn start_offsets(placed: &StartPositions) -> Vec<i64> {
        placed.start_offsets.values().map(|offset| offset.get()).collect()
    }

    #[test]
    fn an_offset_that_is_there_is_where_reading_begins() {
        let placed = position("t", &partitions(&[(0, 10), (3, 5)]), Offset(5), false).expect("there");
        assert_eq!((start_offsets(&placed), placed.waiting), (vec![5, 5], None));
    }

    #[test]
    fn an_offset_that_is_gone_is_refused_with_the_start_of_the_log() {
        let failure = Failure::failed("offset_out_of_range", "t/1 starts at offset 3: offset 2 is gone")
            .hint("--from start begins with what is there");
        assert_eq!(position("t", &partitions(&[(0, 10), (3, 5)]), Offset(2), true), Err(failure));
    }

    #[test]
    fn an_offset_beyond_every_end_is_refused_unless_it_can_be_waited_for() {
        let failure = Failure::failed("offset_out_of_range", "t/0 ends at offset 5: there is no offset 6")
            .hint("--from -N begins N records before the end");
        assert_eq!(position("t", &partitions(&[(0, 5)]), Offset(6), false), Err(failure));
        let placed = position("t", &partitions(&[(0, 5)]), Offset(6), true).expect("to come");
        assert_eq!(start_offsets(&placed), [5]);
        assert_eq!(placed.waiting.as_deref(), Some("t/0 ends at offset 5: waiting for offset 6"));
    }

    #[test]
    fn a_range_that_is_gone_is_a_failure_unless_other_partitions_have_some_of_it() {
        let gone = [(PartitionIndex(1), Offset(100)), (PartitionIndex(2), Offset(7))];
        assert_eq!(check_deleted_range("t", 3, &[]), Ok(None));
        let note = "t/1 starts at offset 100: what was asked for is gone";
        assert_eq!(check_deleted_range("t", 2, &gone[..1]), Ok(Some(note.to_owned())));
        let failure = check_deleted_range("t", 2, &gone).unwrap_err();
        assert!(format!("{failure:?}").contains("t/1 starts at offset 100"), "{failure:?}");
    }

    #[test]
    fn partitions_that_end_earlier_have_nothing_to_show() {
        let some = partitions(&[(0, 5), (0, 9), (0, 6)]);
        let placed = position("t", &some, Offset(7), false).expect("one has it");
        assert_eq!((start_offsets(&placed), placed.waiting), (vec![5, 7, 6], None));
        let placed = position("t", &some, Offset(7), true).expect("one has it");
        let note = "t/0 ends at offset 5 (and 1 more end before 7): waiting for offset 7";
        assert_eq!(placed.waiting.as_deref(), Some(note));
    }
}
