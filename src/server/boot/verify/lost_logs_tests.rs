//! Tests of lost logs, superblocks and checkpoints: what data is affected, and that no restart forgets the loss before it is recorded.

use ringmain_wal::commit::PartitionChange;

use super::*;
use crate::boot::BootReport;

fn file_of_shard_1(number: u32) -> String {
    log_file_name(Generation(1), LogId(1), number)
}

/// Boots twice, with nothing logged in between, and checks that both boots find partition 1 damaged.
fn check_damage_stays(mut memory: Memory) {
    for start in 1..=2 {
        let booted = boot(&mut memory, BootOptions { shards: 2, ..OPTIONS }, &mut |_| ()).unwrap();
        assert!(booted.damaged.contains(&partition(1)), "start {start}: {:?}", booted.damaged);
    }
}

#[test]
fn boot_names_the_topics_of_damaged_partitions() {
    let mut memory = sample();
    let log = memory.0.get_mut(&log_path()).unwrap();
    let needle = b"in the log";
    let index = log.windows(needle.len()).rposition(|window| window == needle).unwrap();
    log[index] ^= 1;
    memory.0.remove(&segment_path());
    let mut reported = Vec::new();
    let mut on_report = |report: &BootReport| {
        reported.extend(report.rot.iter().map(|(_, corruption)| report.describe(&corruption.lost)));
        reported.extend(report.segments_missing.iter().map(|path| report.owner_of(path)));
    };
    boot(&mut memory, OPTIONS, &mut on_report).unwrap();
    let lost = "a batch of the records 0 to 0 (orders/1); `ringmain cluster health` says whether records are missing";
    assert_eq!(reported, [lost, "orders/0"]);
}

#[test]
fn log_file_missing_from_the_middle_is_reported_and_boot_succeeds() {
    let mut memory = sample_of(2);
    memory.write(&file_of_shard_1(2), 0, &[0; BLOCK_BYTES]).unwrap();
    let Finding { kind, path, position, .. } = damage(&memory);
    assert_eq!((kind, path, position), (FindingKind::LogDamaged, file_of_shard_1(1), Some(0)));
    check_damage_stays(memory);
}

#[test]
fn contents_of_a_missing_log_file_count_once_it_is_restored() {
    let mut memory = sample_of(2);
    let mut commit = GroupCommit::new(GroupCommitConfig {
        group_bytes_max: BLOCK_BYTES,
        entry_bytes_max: 1000,
        chunk_bytes: BLOCK_BYTES,
        first_file_bytes: BLOCK_BYTES as u64,
        file_bytes: 8 * BLOCK_BYTES as u64,
        ..GroupCommitConfig::new(Generation(1), LogId(1), SALT)
    });
    // The first commit group fills file 0, the others are in file 1, and file 2 is empty.
    for offset in 1..=3 {
        let bytes = batch(offset, 1, b"in the log of shard 1");
        commit.append_batch(partition(1), EPOCH, Offset(offset), 1, &bytes).unwrap();
        while let Some(file) = commit.poll_prepare() {
            commit.file_ready(file.number, file.bytes);
        }
        let group = commit.poll_group(0).unwrap();
        commit.handle_written(group.sequence);
        assert_eq!(group.file, u32::from(offset > 1));
        memory.write(&file_of_shard_1(group.file), group.position, &group.bytes).unwrap();
    }
    memory.write(&file_of_shard_1(2), 0, &[0; BLOCK_BYTES]).unwrap();
    let gone = memory.0.remove(&file_of_shard_1(1)).unwrap();
    check_damage_stays(memory.clone());
    let options = BootOptions { shards: 2, ..OPTIONS };
    boot(&mut memory, options, &mut |_| ()).unwrap();
    memory.0.insert(file_of_shard_1(1), gone);
    let booted = boot(&mut memory, options, &mut |_| ()).unwrap();
    let found = booted.partitions.iter().flatten().find(|found| found.id() == partition(1)).unwrap();
    assert_eq!((found.end(), found.is_damaged()), (Offset(4), false));
}

#[test]
fn corruption_after_the_last_intact_group_is_detected_again() {
    let mut memory = sample_of(2);
    let mut commit = GroupCommit::new(GroupCommitConfig::new(Generation(1), LogId(1), SALT));
    for offset in 1..=4 {
        let bytes = batch(offset, 1, b"in the log of shard 1");
        commit.append_batch(partition(1), EPOCH, Offset(offset), 1, &bytes).unwrap();
        while let Some(file) = commit.poll_prepare() {
            commit.file_ready(file.number, file.bytes);
        }
        let group = commit.poll_group(0).unwrap();
        // The second commit group is corrupt. The third was never written, and the fourth only confirms that the second was.
        if offset <= 2 {
            commit.handle_written(group.sequence);
        }
        if offset == 1 || offset == 4 {
            memory.write(&file_of_shard_1(0), group.position, &group.bytes).unwrap();
        }
    }
    check_damage_stays(memory);
}

/// Builds the log of a shard that has released its first file and lost the commit group that recorded this. If `has_vote` is set, the
/// remaining log starts with a vote for the metadata partition.
fn without_floor(log: LogId, has_vote: bool) -> Memory {
    let mut memory = sample_of(2);
    let path = |number| log_file_name(Generation(1), log, number);
    let mut commit = GroupCommit::new(GroupCommitConfig {
        group_bytes_max: BLOCK_BYTES,
        entry_bytes_max: 1000,
        chunk_bytes: BLOCK_BYTES,
        first_file_bytes: BLOCK_BYTES as u64,
        file_bytes: 8 * BLOCK_BYTES as u64,
        ..GroupCommitConfig::new(Generation(1), log, SALT)
    });
    // The first commit group fills file 0, which the third one releases.
    for (floor, offset) in [(Some(0), 0), (None, 0), (Some(1), 0), (None, 1)] {
        if has_vote && (floor, offset) == (None, 0) {
            let vote = PartitionChange::Vote { epoch: EPOCH, candidate: None };
            commit.append_entry(PartitionId::METADATA, vote).unwrap();
        }
        if let Some(file) = floor {
            commit.append_truncation_point(file).unwrap();
        } else {
            let bytes = batch(offset, 1, b"behind the first file");
            commit.append_batch(partition(1), EPOCH, Offset(offset), 1, &bytes).unwrap();
        }
        while let Some(file) = commit.poll_prepare() {
            commit.file_ready(file.number, file.bytes);
        }
        let group = commit.poll_group(0).unwrap();
        commit.handle_written(group.sequence);
        if floor.is_none() {
            assert_eq!(group.file, 1);
            memory.write(&path(1), group.position, &group.bytes).unwrap();
        }
    }
    memory.0.remove(&path(0));
    memory
}

#[test]
fn lost_truncation_point_does_not_make_released_files_look_missing() {
    let options = BootOptions { shards: 2, ..OPTIONS };
    let booted = boot(&mut without_floor(LogId(1), false), options, &mut |_| ()).unwrap();
    assert_eq!(booted.report.rot.len(), 1, "{:?}", booted.report.rot);
    assert!(!booted.damaged.contains(&partition(1)), "what follows proves that it has lost nothing");
    // The topics were in the first file and appear in none of the remaining ones, so that file was not released.
    for has_vote in [false, true] {
        let refused = boot(&mut without_floor(LogId::METADATA, has_vote), options, &mut |_| ()).map(drop);
        assert!(matches!(refused, Err(BootError::MetadataDamaged)), "{has_vote}: {refused:?}");
    }
}

#[test]
fn missing_log_does_not_invalidate_the_topics_in_previous_logs() {
    let options = BootOptions { shards: 2, ..OPTIONS };
    // The last log before the missing one has released a file.
    let mut memory = without_floor(LogId(1), false);
    for generation in [2, 3].map(Generation) {
        boot(&mut memory, options, &mut |_| ()).unwrap();
        for log in [0, 1].map(LogId) {
            memory.write(&log_file_name(generation, log, 0), 0, &[0; BLOCK_BYTES]).unwrap();
        }
    }
    memory.0.remove(&log_file_name(Generation(2), LogId::METADATA, 0));
    let create = Record::CreateTopic {
        id: TopicId([8; 16]),
        name: "returns".to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    };
    let mut commit = GroupCommit::new(GroupCommitConfig::new(Generation(3), LogId::METADATA, SALT));
    let bytes = batch(1, 1, &create.encode());
    commit.append_batch(PartitionId::METADATA, EPOCH, Offset(1), 1, &bytes).unwrap();
    while let Some(file) = commit.poll_prepare() {
        commit.file_ready(file.number, file.bytes);
    }
    let group = commit.poll_group(0).unwrap();
    memory.write(&log_file_name(Generation(3), LogId::METADATA, 0), group.position, &group.bytes).unwrap();
    // This log continues where the first one ended, so nothing was lost in between.
    let booted = boot(&mut memory, options, &mut |_| ()).unwrap();
    assert_eq!(booted.catalog.topics().count(), 2);
}

#[test]
fn groups_that_waited_for_a_sync_are_made_durable_by_one() {
    let mut memory = sample_of(2);
    let config = GroupCommitConfig::new(Generation(1), LogId(1), SALT);
    let mut commit = GroupCommit::new(GroupCommitConfig { groups_in_flight_max: 100, ..config });
    for offset in 1..=100 {
        let bytes = batch(offset, 1, b"in the log of shard 1");
        commit.append_batch(partition(1), EPOCH, Offset(offset), 1, &bytes).unwrap();
        while let Some(file) = commit.poll_prepare() {
            commit.file_ready(file.number, file.bytes);
        }
        let group = commit.poll_group(0).unwrap();
        memory.write(&file_of_shard_1(0), group.position, &group.bytes).unwrap();
    }
    memory.2 = Syncs::default();
    let booted = boot(&mut memory, BootOptions { shards: 2, ..OPTIONS }, &mut |_| ()).unwrap();
    let found = booted.partitions.iter().flatten().find(|found| found.id() == partition(1));
    assert_eq!(found.unwrap().end(), Offset(101));
    assert!(memory.2.0 < 20, "{:?}", memory.2);
}

#[test]
fn unreadable_log_block_loses_only_its_contents() {
    let mut memory = sample();
    // The first commit group holds the topics, and the second to last holds the only record of partition 1.
    let blocks = memory.0[&log_path()].chunks(BLOCK_BYTES).filter(|block| parse(block, SALT).is_ok()).count();
    let lost = ((blocks - 2) * BLOCK_BYTES) as u64;
    memory.1.insert((log_path(), lost));
    let Finding { kind, path, position, .. } = damage(&memory);
    assert_eq!((kind, path, position), (FindingKind::LogDamaged, log_path(), Some(lost)));
    // The following commit group records that the lost one changed no topic.
    let booted = boot(&mut memory.clone(), OPTIONS, &mut |_| ()).unwrap();
    assert!(booted.damaged.contains(&partition(1)), "{:?}", booted.damaged);
    memory.1 = [(log_path(), 0)].into();
    let refused = boot(&mut memory, OPTIONS, &mut |_| ()).map(drop);
    assert!(matches!(refused, Err(BootError::MetadataDamaged)), "{refused:?}");
}

#[test]
fn where_the_log_has_lost_every_topic_no_record_is_removed() {
    let whole = sample().0[&log_path()].clone();
    // No durable LSN covers this commit group, so it may be an incomplete write left by a crash.
    let mut only_topics = whole[..BLOCK_BYTES].to_vec();
    only_topics[20] ^= 3;
    for left in [only_topics, vec![0; whole.len()], Vec::new()] {
        let mut memory = sample();
        memory.0.insert(log_path(), left);
        assert!(!verified(&memory).1.is_sound());
        let refused = boot(&mut memory, OPTIONS, &mut |_| ()).map(drop);
        assert!(matches!(refused, Err(BootError::MetadataDamaged)), "{refused:?}");
        assert!(memory.0.contains_key(&segment_path()));
    }
}

#[test]
fn log_end_made_unreadable_by_power_loss_loses_nothing_else() {
    let mut memory = sample();
    let blocks = memory.0[&log_path()].chunks(BLOCK_BYTES).filter(|block| parse(block, SALT).is_ok()).count();
    memory.1.insert((log_path(), ((blocks - 1) * BLOCK_BYTES) as u64));
    let booted = boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
    assert!(booted.damaged.is_empty() && booted.report.rot.is_empty(), "{:?}", booted.report);
    assert_eq!(booted.report.cuts.len(), 1);
}

#[test]
fn one_wrong_bit_in_the_newest_header_costs_nothing_and_is_put_right() {
    let mut memory = sample();
    let log = memory.0.get_mut(&log_path()).unwrap();
    // The commit group that closes the log is never written, so nothing confirms that the one before it was durable.
    let newest = 4 * BLOCK_BYTES;
    log.truncate(newest + BLOCK_BYTES);
    let written = log.clone();
    log[newest + 20] ^= 8;
    let Finding { kind, path, position, .. } = damage(&memory);
    assert_eq!((kind, path, position), (FindingKind::LogDamaged, log_path(), Some(newest as u64 + 20)));
    let booted = boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
    assert!(booted.damaged.is_empty() && booted.report.cuts.is_empty(), "{:?}", booted.report);
    assert_eq!(booted.report.mended.len(), 1);
    let found = booted.partitions.iter().flatten().find(|found| found.id() == partition(1));
    assert_eq!(found.unwrap().end(), Offset(1));
    assert!(memory.0[&log_path()] == written, "it is put right");
}

#[test]
fn one_of_two_copies_suffices_if_the_other_is_unreadable() {
    let mut memory = sample();
    // Another boot records where the log ends, so both copies of the checkpoint are then written.
    boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
    let slot = crate::boot::logs::CHECKPOINT_SLOT_BYTES as u64;
    for (path, position) in [(SUPERBLOCK, 0), (SUPERBLOCK, 4096), (CHECKPOINT, 0), (CHECKPOINT, slot)] {
        memory.1 = [(path.to_owned(), position)].into();
        let finding = damage(&memory);
        assert_eq!((finding.kind, finding.path.as_str()), (FindingKind::CopyDamaged, path));
        assert_eq!(finding.position, Some(position));
    }
    // The older copy of the superblock is the next to be written.
    memory.1 = [(SUPERBLOCK.to_owned(), 4096)].into();
    boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
    assert!(memory.1.is_empty(), "writing it makes the block sound");
}

#[test]
fn each_superblock_copy_records_the_last_generation_that_logged() {
    for position in [0, 4096] {
        let mut memory = sample();
        memory.1.insert((SUPERBLOCK.to_owned(), position));
        let booted = boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
        assert_eq!(booted.superblock.generation, Generation(2));
        assert!(booted.report.rot.is_empty() && booted.damaged.is_empty(), "{:?}", booted.report);
    }
}

#[test]
fn each_checkpoint_copy_records_that_previous_logs_may_be_gone() {
    for written in [2, 1] {
        let mut memory = sample();
        let mut former = boot(&mut memory, OPTIONS, &mut |_| ()).unwrap().former_logs;
        former.checkpoint_slots.truncate(written);
        write_checkpoint(&mut memory, &former);
        if written == 1 {
            // The node was killed between the two writes. The next boot removes the logs, but only after this step.
            crate::boot::logs::load_checkpoint(&mut memory).unwrap();
        }
        let slots = crate::boot::logs::read_checkpoint_slots(&mut memory).unwrap();
        for (index, slot) in slots.iter().enumerate() {
            let found = ringmain_wal::checkpoint::decode(slot, index).unwrap();
            assert_eq!((found.oldest_generation, found.logs), (Generation(2), Vec::new()), "slot {index}");
        }
    }
}
