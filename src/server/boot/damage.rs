//! Describes the damage found during boot with topic names, which are not known while logs are replayed.

use ringmain_metadata::catalog::Catalog;
use ringmain_wal::group::{EntryHead, EntryKind};
use ringmain_wal::names::parse_partition_directory;
use ringmain_wal::replay::Lost;
use ringmain_wire::ids::PartitionId;

use super::BootReport;

/// Maximum number of entries that are listed individually.
const LISTED_MAX: usize = 8;

impl BootReport {
    /// Looks up the names of all partitions that the report mentions.
    pub(super) fn name_partitions(&mut self, catalog: &Catalog) {
        let heads = self.rot.iter().flat_map(|(_, corruption)| match &corruption.lost {
            Lost::Entries(heads) => heads.as_slice(),
            Lost::Groups => &[],
        });
        let lacking = self.segments_missing.iter().filter_map(|path| partition_of(path));
        let hit = heads.map(|head| head.partition).chain(lacking);
        self.names = hit.map(|id| (id, catalog.name_of(id))).collect();
    }

    /// Describes what was lost from a log's commit groups, and where to check the impact.
    pub(crate) fn describe(&self, lost: &Lost) -> String {
        let Lost::Entries(heads) = lost else {
            return "they cannot be read, and partitions that the rest of the logs does not prove whole open read-only"
                .to_owned();
        };
        let name = |head: &EntryHead| format!("{} ({})", describe_entry(head), self.name_of(head.partition));
        let mut entries: Vec<String> = heads.iter().take(LISTED_MAX).map(name).collect();
        if heads.len() > LISTED_MAX {
            entries.push(format!("{} more", heads.len() - LISTED_MAX));
        }
        format!("{}; `ringmain cluster health` says whether records are missing", entries.join(", "))
    }

    /// Returns the name of the partition that a missing segment belongs to.
    pub(crate) fn owner_of(&self, path: &str) -> String {
        partition_of(path).map_or_else(|| path.to_owned(), |id| self.name_of(id))
    }

    fn name_of(&self, id: PartitionId) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }
}

/// Returns the partition whose directory contains `path`.
fn partition_of(path: &str) -> Option<PartitionId> {
    path.split('/').find_map(parse_partition_directory)
}

/// Describes a log entry.
pub(super) fn describe_entry(head: &EntryHead) -> String {
    match head.kind {
        EntryKind::Append | EntryKind::Carried => {
            let last = head.offset.get() + i64::from(head.records) - 1;
            format!("a batch of the records {} to {last}", head.offset)
        }
        EntryKind::State
        | EntryKind::CompactedState
        | EntryKind::TransactionalState
        | EntryKind::LinkedState => {
            format!("the state of the partition up to offset {}", head.offset)
        }
        _ => "an entry".to_owned(),
    }
}
