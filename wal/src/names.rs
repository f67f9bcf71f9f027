//! Names of log files, segments and indexes, relative to the data directory.

use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TopicId};

use crate::group::{Generation, LogId};

/// The directory that contains the partitions' directories.
pub const PARTITIONS_DIRECTORY: &str = "partitions";

/// Marks the file names of a linked segment.
const LINKED_MARKER: &str = "shared";

/// Returns the path of file `number` of a log and generation: `logs/0000000007-0003-000012.log`.
#[must_use]
pub fn log_file_name(generation: Generation, log: LogId, number: u32) -> String {
    format!("logs/{:010}-{:04}-{number:06}.log", generation.0, log.0)
}

/// Returns the path of an obsolete log file that is kept for reuse: `logs/0000000007-0003-000012.spare`.
#[must_use]
pub fn spare_file_name(generation: Generation, log: LogId, number: u32) -> String {
    format!("logs/{:010}-{:04}-{number:06}.spare", generation.0, log.0)
}

/// Whether [`spare_file_name`] would have written this name.
#[must_use]
pub fn is_spare_file_name(name: &str) -> bool {
    let log_file = name.strip_suffix(".spare").map(|stem| format!("{stem}.log"));
    log_file.is_some_and(|name| parse_log_file_name(&name).is_some())
}

/// The inverse of [`log_file_name`]; `None` for anything that it would not have written.
#[must_use]
pub fn parse_log_file_name(name: &str) -> Option<(Generation, LogId, u32)> {
    let stem = name.strip_prefix("logs/")?.strip_suffix(".log")?;
    let mut parts = stem.split('-');
    let generation = Generation(parts.next()?.parse().ok()?);
    let log = LogId(parts.next()?.parse().ok()?);
    let number = parts.next()?.parse().ok()?;
    (log_file_name(generation, log, number) == name).then_some((generation, log, number))
}

/// Returns the directory of a partition's segments: `partitions/00010203-0405-0607-0809-0a0b0c0d0e0f-12`.
#[must_use]
pub fn partition_directory(partition: PartitionId) -> String {
    format!("{PARTITIONS_DIRECTORY}/{}", directory_name(partition))
}

/// The partition whose directory within [`PARTITIONS_DIRECTORY`] has this name; `None` for anything that
/// [`partition_directory`] would not have written.
#[must_use]
pub fn parse_partition_directory(name: &str) -> Option<PartitionId> {
    let (topic, index) = name.rsplit_once('-')?;
    let digits: String = topic.chars().filter(|&digit| digit != '-').collect();
    let topic = TopicId(u128::from_str_radix(&digits, 16).ok()?.to_be_bytes());
    let partition = PartitionId::new(topic, PartitionIndex(index.parse().ok()?));
    (directory_name(partition) == name).then_some(partition)
}

pub(crate) fn directory_name(PartitionId { topic, index }: PartitionId) -> String {
    format!("{topic}-{index}")
}

/// Identifies a segment's files within its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentName {
    /// Offset of its first record.
    pub base: Offset,
    /// 0 for a flushed segment. Each rewrite by compaction increments it.
    pub revision: u32,
    /// Whether the segment is a linked log file, which it [shares](crate::segment::shared) with other partitions.
    pub is_linked: bool,
}

impl From<Offset> for SegmentName {
    /// Returns the name of the flushed segment at `base`.
    fn from(base: Offset) -> Self {
        Self { base, revision: 0, is_linked: false }
    }
}

/// The kinds of files that belong to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentPart {
    /// The batches.
    Data,
    /// The index of the batches.
    Index,
    /// Batches that no segment of their partition holds, kept for manual repair.
    Stray,
}

/// Returns the path of a segment: `partitions/…-12/00000000000000004711.log`, `….2.log` after two compactions, or `….shared` if it is
/// linked.
#[must_use]
pub fn segment_file_name(partition: PartitionId, segment: impl Into<SegmentName>) -> String {
    file_name(partition, segment.into(), SegmentPart::Data)
}

/// Returns the path of a segment's index: `partitions/…-12/00000000000000004711.index`.
#[must_use]
pub fn index_file_name(partition: PartitionId, segment: impl Into<SegmentName>) -> String {
    file_name(partition, segment.into(), SegmentPart::Index)
}

/// Returns the path to which a file of batches is moved if it is not a segment of its damaged partition:
/// `partitions/…-12/00000000000000004711.stray`. This frees the name for a new segment with that base.
#[must_use]
pub fn stray_file_name(partition: PartitionId, segment: impl Into<SegmentName>) -> String {
    file_name(partition, segment.into(), SegmentPart::Stray)
}

fn file_name(partition: PartitionId, segment: SegmentName, part: SegmentPart) -> String {
    format!("{}/{}", partition_directory(partition), segment_name(segment, part))
}

/// Parses a file name within a partition's directory. Returns `None` for any name that [`segment_file_name`], [`index_file_name`] and
/// [`stray_file_name`] would not produce.
#[must_use]
pub fn parse_segment_name(name: &str) -> Option<(SegmentName, SegmentPart)> {
    let (stem, extension) = name.rsplit_once('.')?;
    let part = match extension {
        "log" | LINKED_MARKER => SegmentPart::Data,
        "index" => SegmentPart::Index,
        "stray" => SegmentPart::Stray,
        _ => return None,
    };
    let (base, revision) = stem.split_once('.').unwrap_or((stem, "0"));
    let is_linked = extension == LINKED_MARKER || revision == LINKED_MARKER;
    let revision = if is_linked { 0 } else { revision.parse().ok()? };
    let base = Offset(base.parse().ok().filter(|&base: &i64| base >= 0)?);
    let segment = SegmentName { base, revision, is_linked };
    (segment_name(segment, part) == name).then_some((segment, part))
}

fn segment_name(SegmentName { base, revision, is_linked }: SegmentName, part: SegmentPart) -> String {
    let extension = match part {
        SegmentPart::Data => "log",
        SegmentPart::Index => "index",
        SegmentPart::Stray => "stray",
    };
    // An offset has at most 19 digits; Kafka pads to 20. Kafka's tools parse what precedes the first dot.
    match revision {
        // Not `.log`, which tools would read as consecutive batches.
        _ if is_linked && part == SegmentPart::Data => format!("{base:020}.{LINKED_MARKER}"),
        _ if is_linked => format!("{base:020}.{LINKED_MARKER}.{extension}"),
        0 => format!("{base:020}.{extension}"),
        _ => format!("{base:020}.{revision}.{extension}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(index: u32) -> PartitionId {
        PartitionId::new(TopicId(core::array::from_fn(|position| position as u8)), PartitionIndex(index))
    }

    #[test]
    fn names_sort_in_the_order_of_writing_and_parse_back() {
        assert_eq!(log_file_name(Generation(7), LogId(3), 12), "logs/0000000007-0003-000012.log");
        for (generation, log, number) in
            [(0, 0, 0), (7, 3, 12), (u32::MAX, u16::MAX, u32::MAX), (1, 9_999, 1_000_000)]
        {
            let name = log_file_name(Generation(generation), LogId(log), number);
            assert_eq!(parse_log_file_name(&name), Some((Generation(generation), LogId(log), number)));
        }
    }

    #[test]
    fn a_spare_file_is_reported_from_others() {
        let name = spare_file_name(Generation(7), LogId(3), 12);
        assert_eq!(name, "logs/0000000007-0003-000012.spare");
        assert!(is_spare_file_name(&name));
        assert_eq!(parse_log_file_name(&name), None);
        for other in ["logs/0000000007-0003-000012.log", "logs/7-3-12.spare", "spare", ".spare"] {
            assert!(!is_spare_file_name(other), "{other}");
        }
    }

    #[test]
    fn names_that_are_not_ours_are_refused() {
        for name in [
            "",
            "logs/",
            "logs/0000000007-0003-000012",
            "0000000007-0003-000012.log",
            "logs/7-3-12.log",
            "logs/0000000007-0003-000012-1.log",
            "logs/0000000007-0003-+00012.log",
            "logs/0000000007-0003-00001x.log",
            "logs/9999999999-0003-000012.log",
        ] {
            assert_eq!(parse_log_file_name(name), None, "{name}");
        }
    }

    #[test]
    fn names_of_segments_say_partition_offset_and_part_and_parse_back() {
        let directory = "partitions/00010203-0405-0607-0809-0a0b0c0d0e0f-12";
        assert_eq!(partition_directory(partition(12)), directory);
        let segment = segment_file_name(partition(12), Offset(4711));
        assert_eq!(segment, format!("{directory}/00000000000000004711.log"));
        let stray = stray_file_name(partition(12), Offset(4711));
        assert_eq!(stray, format!("{directory}/00000000000000004711.stray"));
        assert_eq!(
            parse_segment_name("00000000000000004711.stray"),
            Some((Offset(4711).into(), SegmentPart::Stray))
        );
        let index = index_file_name(partition(12), Offset(4711));
        assert_eq!(index, format!("{directory}/00000000000000004711.index"));
        let compacted = segment_file_name(partition(12), SegmentName { revision: 2, ..Offset(4711).into() });
        assert_eq!(compacted, format!("{directory}/00000000000000004711.2.log"));

        for partition in [partition(0), partition(u32::MAX), PartitionId::METADATA, PartitionId::default()] {
            let directory = partition_directory(partition);
            let name = directory.strip_prefix("partitions/").unwrap();
            assert_eq!(parse_partition_directory(name), Some(partition));
            for (base, revision) in [(0, 0), (i64::MAX, 0), (0, 1), (i64::MAX, u32::MAX), (9, 0)] {
                let segment = SegmentName { base: Offset(base), revision, is_linked: base == 9 };
                let within = |path: String| path[directory.len() + 1..].to_owned();
                let [data, index] =
                    [segment_file_name(partition, segment), index_file_name(partition, segment)].map(within);
                assert_eq!(parse_segment_name(&data), Some((segment, SegmentPart::Data)));
                assert_eq!(parse_segment_name(&index), Some((segment, SegmentPart::Index)));
            }
        }
    }

    #[test]
    fn names_of_partitions_and_segments_that_are_not_ours_are_refused() {
        for name in [
            "",
            "-",
            "lost+found",
            "00010203-0405-0607-0809-0a0b0c0d0e0f",
            "00010203-0405-0607-0809-0a0b0c0d0e0f-",
            "00010203-0405-0607-0809-0a0b0c0d0e0f-012",
            "00010203-0405-0607-0809-0a0b0c0d0e0f-+1",
            "00010203-0405-0607-0809-0a0b0c0d0e0f-4294967296",
            "00010203-0405-0607-0809-0A0B0C0D0E0F-12",
            "000102030405060708090a0b0c0d0e0f-12",
            "0001020304-05-0607-0809-0a0b0c0d0e0f-12",
            "partitions/00010203-0405-0607-0809-0a0b0c0d0e0f-12",
        ] {
            assert_eq!(parse_partition_directory(name), None, "{name}");
        }
        for name in [
            "",
            ".log",
            "4711.log",
            "00000000000000004711",
            "00000000000000004711.",
            "00000000000000004711.tmp",
            "00000000000000004711.log.log",
            "00000000000000004711.shared.log",
            "00000000000000004711.shared.shared",
            "00000000000000004711.1.shared",
            "00000000000000004711.0.log",
            "00000000000000004711.01.log",
            "00000000000000004711.1.2.log",
            "0000000000000000471x.log",
            "+0000000000000004711.log",
            "-0000000000000004711.log",
            "-0000000000000000000.log",
            "09223372036854775808.log",
        ] {
            assert_eq!(parse_segment_name(name), None, "{name}");
        }
    }
}
