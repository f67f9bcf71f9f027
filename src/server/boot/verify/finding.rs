//! The findings of a data directory verification.

use ringmain_wire::ids::PartitionId;

/// A finding: its location and meaning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of finding.
    pub kind: FindingKind,
    /// The file or directory, relative to the data directory.
    pub path: String,
    /// The byte position in the file, or `None` if the finding concerns the whole file.
    pub position: Option<u64>,
    /// The affected partition, if any.
    pub partition: Option<PartitionId>,
    /// The topic of that partition, if there is one.
    pub topic: Option<String>,
    /// A human-readable explanation.
    pub meaning: String,
}

/// The kinds of findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindingKind {
    /// One copy of the superblock or checkpoint is damaged, and the other is used.
    CopyDamaged,
    /// Neither copy of the superblock or checkpoint is usable, so nothing else can be read.
    HeadUnusable,
    /// Boot would reject the directory.
    Refused,
    /// A file or a directory cannot be read.
    Unreadable,
    /// Durable data in a log is damaged.
    LogDamaged,
    /// A log ends in incomplete writes, which boot truncates.
    TornTail,
    /// The topics cannot be determined.
    TopicsUnknown,
    /// A partition opens read-only.
    PartitionReadOnly,
    /// A segment is missing.
    SegmentMissing,
    /// A segment's contents are damaged.
    SegmentDamaged,
    /// An index file is unusable. The broker rebuilds it, and reads are slower until then.
    IndexUnusable,
    /// Records are in no segment and no log.
    RecordsMissing,
    /// An unreferenced file or directory.
    Unnamed,
}

impl FindingKind {
    /// Returns whether the finding is damage. The other kinds are leftovers of a crash, which boot handles.
    #[must_use]
    pub const fn is_damage(self) -> bool {
        !matches!(self, Self::TornTail | Self::IndexUnusable | Self::Unnamed)
    }

    /// Returns a stable name in snake_case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::CopyDamaged => "copy_damaged",
            Self::HeadUnusable => "head_unusable",
            Self::Refused => "refused",
            Self::Unreadable => "unreadable",
            Self::LogDamaged => "log_damaged",
            Self::TornTail => "torn_tail",
            Self::TopicsUnknown => "topics_unknown",
            Self::PartitionReadOnly => "partition_read_only",
            Self::SegmentMissing => "segment_missing",
            Self::SegmentDamaged => "segment_damaged",
            Self::IndexUnusable => "index_unusable",
            Self::RecordsMissing => "records_missing",
            Self::Unnamed => "unnamed",
        }
    }
}

impl Finding {
    /// Creates a finding about `path` as a whole.
    pub(super) fn new(kind: FindingKind, path: impl Into<String>, meaning: impl Into<String>) -> Self {
        let (path, meaning) = (path.into(), meaning.into());
        Self { kind, path, position: None, partition: None, topic: None, meaning }
    }

    /// Sets the byte position in the file.
    pub(super) fn at(self, position: u64) -> Self {
        Self { position: Some(position), ..self }
    }

    /// Sets the affected partition.
    pub(super) fn of(self, partition: PartitionId) -> Self {
        Self { partition: Some(partition), ..self }
    }
}
