//! Reports the findings of log replay and the partitions they affect.

use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_wal::group::{Generation, LogId};
use ringmain_wal::names::{PARTITIONS_DIRECTORY, log_file_name, partition_directory};
use ringmain_wal::replay::{Corruption, Cut, Lost, ReplayError};
use ringmain_wire::ids::PartitionId;

use super::{Finding, FindingKind, LivePartitions, LogReport, Stopped, Verifier};
use crate::boot::damage::describe_entry;
use crate::boot::logs::CHECKPOINT;
use crate::boot::{BootError, LogName, SUPERBLOCK};

impl Verifier<'_> {
    /// Reports log damage, torn tails and the partitions that open read-only.
    pub(super) fn report_logs(&mut self, found: &LogReport, living: &LivePartitions) -> Result<(), Stopped> {
        for (log, corruption) in &found.report.rot {
            self.report_corruption(*log, corruption, living)?;
        }
        for (log, mended) in &found.report.mended {
            let meaning = format!(
                "one bit of the header of group {} of the log is wrong: the next start puts it right, and nothing is lost",
                mended.sequence
            );
            let finding = Finding::new(FindingKind::LogDamaged, file_name(*log, mended.file), meaning);
            self.report(finding.at(mended.position))?;
        }
        for (log, cut) in &found.report.cuts {
            self.report_torn_tail(*log, cut)?;
        }
        if let Err(error) = &found.topics {
            let path = partition_directory(PartitionId::METADATA);
            let meaning = format!("{error}; no broker starts on the directory");
            let finding = Finding::new(FindingKind::TopicsUnknown, path, meaning);
            self.report(finding.of(PartitionId::METADATA))?;
        }
        for partition in living.values().filter(|partition| partition.is_damaged()) {
            let meaning = format!(
                "the partition opens read-only: it was not proved to be whole, and may lack records from offset {}",
                partition.end()
            );
            let path = partition_directory(partition.id());
            self.report(Finding::new(FindingKind::PartitionReadOnly, path, meaning).of(partition.id()))?;
        }
        Ok(())
    }

    fn report_corruption(
        &mut self,
        log: LogName,
        corruption: &Corruption,
        living: &LivePartitions,
    ) -> Result<(), Stopped> {
        let path = file_name(log, corruption.file);
        let Corruption { first, last, position, .. } = corruption;
        match &corruption.lost {
            Lost::Groups => {
                let which = if first == last {
                    format!("group {first}")
                } else {
                    format!("groups {first} to {last}")
                };
                let meaning = format!(
                    "{which} of the log, once durable, cannot be read: partitions that the rest of the logs does not \
                     prove whole open read-only"
                );
                self.report(Finding::new(FindingKind::LogDamaged, path, meaning).at(*position))
            }
            Lost::Entries(heads) => {
                for head in heads {
                    let meaning = format!(
                        "{} in group {first} of the log, once durable, is damaged: {}",
                        describe_entry(head),
                        consequence(head.partition, living)
                    );
                    let finding = Finding::new(FindingKind::LogDamaged, path.clone(), meaning);
                    self.report(finding.at(position + u64::from(head.position)).of(head.partition))?;
                }
                Ok(())
            }
        }
    }

    fn report_torn_tail(&mut self, log: LogName, cut: &Cut) -> Result<(), Stopped> {
        let Cut { first, groups_complete, groups_damaged, blocks_unknown, .. } = cut;
        let meaning = format!(
            "the log ends before group {first}: the next start removes what follows, from unfinished writes or an earlier use \
             of the file (whole groups: {groups_complete}, damaged ones: {groups_damaged}, unknown blocks: {blocks_unknown})"
        );
        let finding = Finding::new(FindingKind::TornTail, file_name(log, cut.file), meaning);
        self.report(finding.at(cut.position))
    }

    /// Reports an error that would stop boot. Nothing further can be checked.
    pub(super) fn report_refusal(&mut self, error: &BootError) -> Result<(), Stopped> {
        let meaning =
            format!("{error}; no broker starts on the directory, and the rest of it was not checked");
        let refused = |path: &str| Finding::new(FindingKind::Refused, path, meaning.clone());
        self.report(match error {
            BootError::Replay { generation, log, error, .. } => {
                let (file, position) = location_of(*error);
                refused(&log_file_name(*generation, *log, file)).at(position)
            }
            BootError::NewerLog { .. } => refused(SUPERBLOCK).at(0),
            BootError::Checkpoint(_) => refused(CHECKPOINT).at(0),
            BootError::Stranger { path, .. } => refused(path),
            BootError::Directory(failed) => {
                Finding { kind: FindingKind::Unreadable, ..refused(&failed.path) }
            }
            BootError::Identity(_) => refused(SUPERBLOCK),
            BootError::Log(_) => refused(LOG_DIRECTORY),
            BootError::MetadataDamaged
            | BootError::Metadata(_)
            | BootError::MetadataBatch(_)
            | BootError::MetadataSegment(_) => refused(PARTITIONS_DIRECTORY),
        })
    }
}

fn location_of(error: ReplayError) -> (u32, u64) {
    let (ReplayError::Read { file, position, .. } | ReplayError::Unsupported { file, position, .. }) = error;
    (file, position)
}

fn file_name(log: LogName, number: u32) -> String {
    log_file_name(Generation(log.generation), LogId(log.log), number)
}

fn consequence(id: PartitionId, living: &LivePartitions) -> String {
    match living.get(&id) {
        None => "the partition was deleted since, nothing is lost".to_owned(),
        Some(partition) if partition.is_damaged() => {
            format!("the partition may lack records from offset {}", partition.end())
        }
        Some(_) => "a segment or a later part of the log has it too, nothing is lost".to_owned(),
    }
}
