//! Tests of log files: rolling, empty and missing files, recycled beginnings, and other versions.

use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::{FORMAT_VERSION, GroupDamage, Sequence};
use ringmain_wal::replay::{Corruption, LogSource, Lost, ReadFailed, Replay, ReplayConfig, ReplayError};

use crate::model::{Disk, Log, config, header, replay, replay_config, replay_with, sequences};

/// Builds a log of durable 12 KiB commit groups that spans at least four files.
fn four_files() -> Log {
    let mut log = Log::new(config(), 1);
    while log.writes.last().is_none_or(|write| write.file < 3) {
        log.append_durably(10_000);
    }
    log
}

/// Returns the first commit group in `file`.
fn first_in(log: &Log, file: u32) -> Sequence {
    log.writes.iter().find(|write| write.file == file).unwrap().sequence
}

#[test]
fn nothing_written_is_nothing_replayed() {
    for bytes in [0, 100, 4096, 65_536] {
        let mut disk = Disk { files: [(0, vec![0; bytes]), (1, vec![0; 8192])].into(), ..Disk::default() };
        let (groups, report) = replay(&mut disk).unwrap();
        assert!(groups.is_empty() && report.cut.is_none() && report.rot.is_empty() && !report.closed);
    }
}

#[test]
fn the_chain_goes_on_in_the_next_file() {
    let mut log = four_files();
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!(groups.len(), log.writes.len());
    assert_eq!((report.cut, report.rot.len()), (None, 0));
    assert!(groups.iter().zip(&log.writes).all(|(group, write)| group.file == write.file));
}

#[test]
fn a_first_file_too_small_for_the_first_group_stays_empty() {
    let mut log = Log::new(GroupCommitConfig { first_file_bytes: 4096, ..config() }, 1);
    log.append_durably(10_000);
    assert_eq!(log.writes[0].file, 1);
    let (groups, _) = replay(&mut log.disk).unwrap();
    assert_eq!(sequences(&groups), [1]);
}

#[test]
fn corruption_at_either_side_of_a_roll_is_skipped() {
    for side in 0..2 {
        let mut log = four_files();
        let victim = usize::try_from(first_in(&log, 2).0).unwrap() - 1 - side;
        let write = log.writes[victim].clone();
        log.disk.group_mut(&write).fill(0x77);
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!(groups.len(), log.writes.len() - 1);
        assert_eq!((report.rot.len(), report.rot[0].first), (1, write.sequence));
        assert_eq!(report.cut, None);
    }
}

#[test]
fn one_wrong_bit_does_not_hide_a_last_group_that_begins_a_file() {
    let mut log = four_files();
    let last = log.writes.last().unwrap().clone();
    assert_eq!((last.file, last.position), (3, 0));
    log.disk.group_mut(&last)[30] ^= 4;
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!((groups.len(), report.mended.len()), (log.writes.len(), 1));
    assert_eq!((report.cut, report.rot.len()), (None, 0));
}

#[test]
fn zeroed_file_in_the_middle_is_corruption() {
    let mut log = four_files();
    log.disk.files.get_mut(&1).unwrap().fill(0);
    let (groups, report) = replay(&mut log.disk).unwrap();
    let [first, behind] = [first_in(&log, 1), first_in(&log, 2)];
    assert_eq!((report.rot[0].first, report.rot[0].last), (first, behind.previous()));
    assert_eq!((&report.rot[0].lost, report.cut), (&Lost::Groups, None));
    assert!(!sequences(&groups).contains(&first.0) && sequences(&groups).contains(&behind.0));
}

#[test]
fn file_missing_from_the_middle_is_corruption() {
    for is_end_lost in [false, true] {
        let mut log = four_files();
        log.disk.files.remove(&1);
        let (first, mut behind) = (first_in(&log, 1), first_in(&log, 2));
        if is_end_lost {
            // No durable LSN shows that the file held anything.
            log.disk.files.range_mut(2..).for_each(|(_, file)| file.fill(0));
            behind = first.next();
        }
        let (groups, report) = replay(&mut log.disk).unwrap();
        let corruption =
            Corruption { file: 1, position: 0, first, last: behind.previous(), lost: Lost::Groups };
        assert_eq!((&report.rot, report.cut), (&vec![corruption], None));
        let written = if is_end_lost { first.0 } else { log.writes.len() as u64 };
        let left = (1..=written).filter(|sequence| !(first.0..behind.0).contains(sequence));
        assert_eq!(sequences(&groups), left.collect::<Vec<_>>());
    }
}

#[test]
fn unreadable_block_loses_only_its_contents() {
    let mut log = four_files();
    let write = log.writes[1].clone();
    for block in 0..3_u64 {
        log.disk.unreadable = [(write.file, write.position + block * 4096)].into();
        let (groups, report) = replay(&mut log.disk).unwrap();
        // The first block holds the header, and the last one the directory.
        let lost = if block == 1 { Lost::Entries(vec![write.entries[0].head]) } else { Lost::Groups };
        assert_eq!(groups.len(), log.writes.len() - usize::from(lost == Lost::Groups));
        let (first, last) = (write.sequence, write.sequence);
        let corruption = Corruption { file: write.file, position: write.position, first, last, lost };
        assert_eq!((&report.rot, report.cut), (&vec![corruption], None), "block {block}");
    }
}

#[test]
fn unreadable_group_past_the_durable_lsn_is_truncated_and_reported() {
    let mut log = four_files();
    let write = log.writes.last().unwrap().clone();
    for block in 0..3_u64 {
        log.disk.unreadable = [(write.file, write.position + block * 4096)].into();
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!((groups.len(), report.rot.len()), (log.writes.len() - 1, 0), "block {block}");
        let cut = report.cut.unwrap();
        assert_eq!((cut.first, cut.groups_complete, cut.groups_damaged), (write.sequence, 0, 1));
    }
}

#[test]
fn unreadable_blocks_after_the_last_group_lose_nothing() {
    let mut log = four_files();
    let last = log.writes.last().unwrap().clone();
    let behind = last.position + last.bytes.len() as u64;
    // The next file was prepared but never used.
    let rest = (behind..131_072).step_by(4096).map(|position| (last.file, position));
    let positions: Vec<_> = rest.chain([(last.file + 1, 0)]).collect();
    for unreadable in [&positions[..1], &positions[positions.len() - 1..], &positions[..]] {
        log.disk.unreadable = unreadable.iter().copied().collect();
        log.disk.read_bytes = 0;
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!((groups.len(), report.rot.len()), (log.writes.len(), 0), "{unreadable:?}");
        let stored: usize = log.disk.files.values().map(Vec::len).sum();
        assert!(log.disk.read_bytes <= 3 * stored, "each place is looked at once, and once ahead");
    }
}

/// A disk that responds to a limited number of file size queries and then fails.
struct Failing {
    disk: Disk,
    responses_left: u32,
}

impl LogSource for Failing {
    fn read_at(&mut self, file: u32, position: u64, buffer: &mut [u8]) -> Result<usize, ReadFailed> {
        self.disk.read_at(file, position, buffer)
    }

    fn file_bytes(&mut self, file: u32) -> Result<Option<u64>, ReadFailed> {
        self.responses_left = self.responses_left.checked_sub(1).ok_or(ReadFailed { errno: 5 })?;
        self.disk.file_bytes(file)
    }
}

#[test]
fn a_file_that_is_lost_while_it_is_replayed_ends_within_a_group() {
    let mut log = Log::new(GroupCommitConfig { first_file_bytes: 8 << 20, ..config() }, 1);
    // A single read covers only the header of the commit group after these.
    let whole = (4 << 20) / 12_288;
    (0..whole + 2).for_each(|_| log.append_durably(10_000));
    let mut replay = Replay::new(replay_config(&log.disk));
    let mut source = Failing { disk: log.disk, responses_left: 1 };
    for sequence in 1..=whole {
        assert_eq!(replay.next_group(&mut source).unwrap().unwrap().sequence, Sequence(sequence));
    }
    assert!(replay.next_group(&mut source).unwrap().is_none());
    let report = replay.finish();
    assert_eq!((report.rot[0].first, &report.rot[0].lost), (Sequence(whole + 1), &Lost::Groups));
    assert_eq!(report.cut, None);
}

#[test]
fn a_read_that_is_refused_or_a_device_that_fails_is_an_error() {
    let mut log = four_files();
    log.disk.broken_file = Some(2);
    let error = ReadFailed { errno: 13 };
    assert_eq!(replay(&mut log.disk).unwrap_err(), ReplayError::Read { file: 2, position: 0, error });
    let mut log = Log::new(GroupCommitConfig { first_file_bytes: 4 << 20, ..config() }, 1);
    log.append_durably(10_000);
    log.disk.unreadable = (0..1024).map(|block| (0, block * 4096)).collect();
    let error = ReadFailed { errno: 5 };
    assert_eq!(replay(&mut log.disk).unwrap_err(), ReplayError::Read { file: 0, position: 1 << 20, error });
}

/// Builds a log with two of at least four files left, the first of which is number 2.
fn recycled() -> Log {
    let mut log = four_files();
    log.disk.files.retain(|&number, _| number >= 2);
    log
}

#[test]
fn a_log_whose_first_files_were_recycled_is_replayed_from_the_first_that_is_left() {
    let mut log = recycled();
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!(sequences(&groups), (first_in(&log, 2).0..=log.writes.len() as u64).collect::<Vec<_>>());
    assert_eq!((report.cut, report.rot.len()), (None, 0));
}

#[test]
fn lost_start_of_a_recycled_log_is_corruption_and_the_log_continues_after_it() {
    for lost in 1..4 {
        let mut log = recycled();
        log.disk.files.get_mut(&2).unwrap()[..lost * 12_288].fill(0);
        let (groups, report) = replay(&mut log.disk).unwrap();
        let found = first_in(&log, 2).0 + lost as u64;
        assert_eq!(sequences(&groups), (found..=log.writes.len() as u64).collect::<Vec<_>>());
        let [corruption] = &report.rot[..] else { panic!("{:?}", report.rot) };
        assert_eq!((corruption.file, corruption.position, &corruption.lost), (2, 0, &Lost::Groups));
        assert_eq!(
            (corruption.first, corruption.last, report.cut),
            (Sequence(found - 1), Sequence(found - 1), None)
        );
    }
}

#[test]
fn recycled_log_without_any_group_is_corruption() {
    for filler in [0, 0x77] {
        let mut log = recycled();
        log.disk.files.values_mut().for_each(|file| file.fill(filler));
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert!(groups.is_empty());
        let [corruption] = &report.rot[..] else { panic!("{:?}", report.rot) };
        assert_eq!(
            (corruption.first, corruption.last, &corruption.lost),
            (Sequence(1), Sequence(1), &Lost::Groups)
        );
        assert_eq!(report.cut.is_some(), filler != 0, "zeroes are nothing that was cut");
    }
}

#[test]
fn first_group_after_recycled_files_was_durable_regardless_of_the_lsns_on_disk() {
    let mut log = Log::new(config(), 1);
    while log.writes.len() < 5 {
        log.append_durably(10_000);
    }
    for _ in 0..2 {
        log.append(0, 10_000);
        log.pump();
    }
    let [first, second] = [5, 6].map(|index| log.writes[index].clone());
    assert_eq!((first.file, first.position, header(&second).durable_upto), (1, 0, Sequence(5)));
    log.disk.files.remove(&0);
    log.disk.write(&first);
    let entry = &first.entries[0];
    let (byte, directory) = (entry.head.position as usize, header(&first).directory_position as usize);
    for (index, lost) in [(byte, Lost::Entries(vec![entry.head])), (directory, Lost::Groups)] {
        log.disk.group_mut(&first)[index] ^= 1;
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!((groups.len(), report.cut), (usize::from(lost != Lost::Groups), None));
        assert_eq!((report.rot.len(), &report.rot[0].lost, report.durable_upto), (1, &lost, Sequence(6)));
        log.disk.group_mut(&first)[index] ^= 1;
    }
    log.disk.group_mut(&first).fill(0);
    log.disk.write(&second);
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!((sequences(&groups), report.cut, report.rot.len()), (vec![7], None, 1));
    assert_eq!((report.rot[0].last, report.durable_upto), (Sequence(6), Sequence(6)));
}

#[test]
fn served_recycled_log_never_starts_beyond_its_end() {
    let mut log = recycled();
    let first = first_in(&log, 2);
    for (last, given, rotten) in [(first, 1, 0), (first.previous(), 0, 1), (first.next(), 2, 0)] {
        let config = ReplayConfig { served_upto: Some(last), ..replay_config(&log.disk) };
        let (groups, report) = replay_with(&mut log.disk, config).unwrap();
        assert_eq!((groups.len(), report.rot.len()), (given, rotten), "served up to {last}");
    }
}

#[test]
fn data_of_another_version_is_refused_not_truncated() {
    let mut log = four_files();
    let write = log.writes[1].clone();
    let bytes = log.disk.group_mut(&write);
    bytes[4..6].copy_from_slice(&(FORMAT_VERSION + 1).to_le_bytes());
    let crc = crc32c::crc32c(&bytes[..60]);
    bytes[60..64].copy_from_slice(&crc.to_le_bytes());
    let reason = GroupDamage::FormatVersion { found: FORMAT_VERSION + 1 };
    let expected = ReplayError::Unsupported { file: 0, position: write.position, reason };
    assert_eq!(replay(&mut log.disk).unwrap_err(), expected);
    assert!(expected.to_string().contains("another version"));
    assert_eq!(header(&write).sequence, Sequence(2));
}

#[test]
fn served_log_keeps_its_end_and_damage_before_it_is_corruption() {
    let mut log = four_files();
    let last = log.writes.len() as u64 - 2;
    let config = ReplayConfig { served_upto: Some(Sequence(last)), ..replay_config(&log.disk) };
    let (groups, report) = replay_with(&mut log.disk, config.clone()).unwrap();
    assert_eq!(sequences(&groups), (1..=last).collect::<Vec<_>>(), "what is intact behind does not count");
    assert_eq!((report.cut, report.rot.len(), report.last_sequence), (None, 0, Sequence(last)));

    // No header shows that the last commit group was durable, yet its damage is corruption and not a torn tail.
    let write = log.writes[last as usize - 1].clone();
    log.disk.group_mut(&write)[0] ^= 1;
    let (groups, report) = replay_with(&mut log.disk, config).unwrap();
    assert_eq!(sequences(&groups), (1..last).collect::<Vec<_>>());
    assert_eq!(
        (report.rot.len(), report.rot[0].first, report.rot[0].last),
        (1, Sequence(last), Sequence(last))
    );
}

#[test]
fn what_a_file_held_before_it_was_used_again_is_never_taken_for_the_log() {
    let mut log = four_files();
    log.recycle(0);
    log.complete_all();
    while log.writes.last().is_none_or(|write| write.file < 5) {
        log.append_durably(10_000);
    }
    let own = log.writes.last().unwrap().clone();
    assert!(log.disk.files[&5][own.bytes.len()..].iter().any(|&byte| byte != 0), "it was used before");
    log.disk.files.retain(|&number, _| number >= 5);
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!((sequences(&groups), report.rot.len()), (vec![own.sequence.0], 0));
    log.disk.group_mut(&own).fill(0);
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert!(groups.is_empty(), "groups of file 0 or 1 were given");
    assert_eq!((report.rot.len(), &report.rot[0].lost), (1, &Lost::Groups));
}
