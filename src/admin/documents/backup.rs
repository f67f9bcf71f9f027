//! JSON documents for backups.

use ringmain_base::units::format_exact_time;
use ringmain_client::{BackupReport, TimestampMs};
use ringmain_wire::native::backups::BackupList;

use super::responses;

responses! {
    /// Backups, oldest first.
    struct BackupsDocument {
        backups: Vec<BackupDocument>,
        /// With `--from`, those that copies of the cluster may have made. Omitted if there are none.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        other_backups: Vec<BackupDocument>,
    }

    /// The instant that a backup shows.
    struct BackupDocument {
        /// In RFC 3339, as `--at` takes it.
        at: String,
        /// In milliseconds since 1970.
        at_ms: i64,
        /// Present if it was found corrupt, or without some of its objects or partitions.
        #[serde(skip_serializing_if = "Option::is_none")]
        incomplete: Option<bool>,
    }

    /// The contents of a backup, or of the part that was restored.
    struct BackupReportDocument {
        /// The instant that the backup shows, in RFC 3339.
        at: String,
        /// That instant in milliseconds since 1970.
        at_ms: i64,
        /// Includes those of internal topics and the metadata log.
        partitions: u64,
        offsets: u64,
        /// Only from `backup verify`.
        #[serde(skip_serializing_if = "Option::is_none")]
        bytes: Option<u64>,
        /// For how long the backup held up writes.
        pause_us: u64,
        /// Known limits of the backup, such as records that were deleted before their upload.
        warnings: Vec<String>,
        /// Records that are missing or corrupt.
        problems: Vec<String>,
    }
}

impl BackupsDocument {
    /// Describes a list.
    pub fn new(BackupList { own, others, incomplete, .. }: &BackupList) -> Self {
        let describe = |&at: &TimestampMs| BackupDocument {
            at: format_exact_time(at),
            at_ms: at.get(),
            incomplete: incomplete.binary_search(&at).is_ok().then_some(true),
        };
        Self {
            backups: own.iter().map(describe).collect(),
            other_backups: others.iter().map(describe).collect(),
        }
    }
}

impl BackupReportDocument {
    /// Describes a backup, without its size.
    pub fn new(report: BackupReport) -> Self {
        let BackupReport { at, partitions, offsets, pause_us, warnings, problems, .. } = report;
        Self {
            at: format_exact_time(at),
            at_ms: at.get(),
            partitions,
            offsets,
            bytes: None,
            pause_us,
            warnings,
            problems,
        }
    }
}
