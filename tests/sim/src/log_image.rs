//! An outside view of the log files: the position of each commit group, and how far each log is known to be durable.

use std::collections::BTreeMap;
use std::ops::Range;

use ringmain_wal::block::BLOCK_BYTES;
use ringmain_wal::checkpoint;
use ringmain_wal::group::{Generation, GroupHeader, LogId, LogSalt, Sequence, parse};
use ringmain_wal::names::parse_log_file_name;

use super::disk::Disk;

/// A snapshot of all commit groups in all logs.
#[derive(Debug)]
pub(super) struct LogImage {
    /// By file and position.
    groups: BTreeMap<(String, u64), Seen>,
    /// For each log, the highest durable LSN in an intact header.
    marks: BTreeMap<(Generation, LogId), Sequence>,
}

/// Identifies a commit group by its log and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Group {
    log: (Generation, LogId),
    sequence: Sequence,
}

impl Group {
    /// Returns the generation that wrote the group.
    pub(super) fn generation(&self) -> Generation {
        self.log.0
    }
}

/// Returns the oldest generation whose logs are still needed according to the checkpoint.
pub(super) fn oldest_needed_generation(disk: &Disk) -> Generation {
    let Some(inode) = disk.find("checkpoint") else { return Generation(0) };
    let slot_bytes = disk.file_bytes(inode) / 2;
    let slots = [0, slot_bytes].map(|position| {
        let mut slot = vec![0; slot_bytes as usize];
        disk.read(inode, position, &mut slot);
        slot
    });
    checkpoint::choose(&slots[0], &slots[1]).map_or(Generation(0), |checkpoint| checkpoint.oldest_generation)
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    group: Group,
    length: u64,
    intact: bool,
}

impl LogImage {
    /// Takes a snapshot of the disk's current contents.
    pub(super) fn of(disk: &Disk, salt: LogSalt) -> Self {
        let mut image = Self { groups: BTreeMap::new(), marks: BTreeMap::new() };
        for name in disk.list("logs") {
            let path = format!("logs/{name}");
            let named = parse_log_file_name(&path).zip(disk.find(&path));
            let Some(((generation, log, number), inode)) = named else { continue };
            let mut bytes = vec![0; disk.file_bytes(inode) as usize];
            disk.read(inode, 0, &mut bytes);
            for position in (0..bytes.len()).step_by(BLOCK_BYTES) {
                let Ok(header) = GroupHeader::decode(&bytes[position..], salt) else { continue };
                if !header.is_of(generation, log, number) {
                    continue;
                }
                let end = bytes.len().min(position + header.length as usize);
                let seen = Seen {
                    group: Group { log: (generation, log), sequence: header.sequence },
                    length: u64::from(header.length),
                    intact: parse(&bytes[position..end], salt).is_ok(),
                };
                image.groups.insert((path.clone(), position as u64), seen);
                let mark = image.marks.entry((generation, log)).or_insert(Sequence::ZERO);
                *mark = (*mark).max(header.durable_upto);
            }
        }
        image
    }

    /// Returns the groups damaged by `flips` that the remaining headers show to have been durable.
    pub(super) fn rotten(&self, after: &Self, flips: &[(String, u64)]) -> Vec<Group> {
        let hit = flips.iter().filter_map(|(path, position)| {
            self.groups.iter().find(|((file, start), seen)| {
                file == path && (*start..*start + seen.length).contains(position)
            })
        });
        let damaged = hit.filter(|(location, seen)| {
            seen.intact && after.groups.get(*location).is_none_or(|left| !left.intact)
        });
        damaged.map(|(_, seen)| seen.group).filter(|group| after.proves_durable(group)).collect()
    }

    /// Returns the file and byte range of each intact group, from generation `from` on, that other groups show to have been durable.
    pub(super) fn proven_durable_ranges(&self, from: Generation) -> Vec<(&str, Range<u64>)> {
        let reported =
            |seen: &Seen| seen.intact && seen.group.generation() >= from && self.proves_durable(&seen.group);
        let groups = self.groups.iter().filter(|&(_, seen)| reported(seen));
        groups.map(|((path, start), seen)| (path.as_str(), *start..*start + seen.length)).collect()
    }

    /// Returns whether an intact header shows that a group was durable.
    pub(super) fn proves_durable(&self, group: &Group) -> bool {
        self.marks.get(&group.log).is_some_and(|&mark| group.sequence <= mark)
    }
}
