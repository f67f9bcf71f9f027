use std::collections::{BTreeMap, BTreeSet};

use ringmain_metadata::catalog::Record;
use ringmain_node::host::FormerLogs;
use ringmain_wal::block::{BLOCK_BYTES, round_up};
use ringmain_wal::commit::{GroupCommit, GroupCommitConfig};
use ringmain_wal::group::{Generation, LogId, LogSalt, parse};
use ringmain_wal::names::{SegmentName, index_file_name, log_file_name, segment_file_name, stray_file_name};
use ringmain_wal::segment::{IndexBuilder, IndexFooter};
use ringmain_wal::state::{PartitionState, ReplicaId, SegmentExtent, Vote};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, stamp};
use ringmain_wire::ids::{NodeId, Offset, PartitionIndex, TimestampMs, TopicId};

use super::*;
use crate::boot::directory::Directory;
use crate::boot::{BootOptions, Entropy, boot};

const TOPIC: TopicId = TopicId([7; 16]);
const SALT: LogSalt = LogSalt(5);
const EPOCH: LeaderEpoch = LeaderEpoch(1);

const OPTIONS: BootOptions = BootOptions {
    node: NodeId(1),
    shards: 1,
    tail_bytes_max: usize::MAX,
    now: TimestampMs(0),
    entropy: Entropy { cluster_id: [1; 16], disk_id: [2; 16], salt: SALT },
};

/// An in-memory data directory: its files, its unreadable blocks (by file and position), and its sync count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Memory(BTreeMap<String, Vec<u8>>, BTreeSet<(String, u64)>, Syncs);

/// The number of file syncs. Ignored when directories are compared.
#[derive(Clone, Debug, Default, Eq)]
struct Syncs(usize);

impl PartialEq for Syncs {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl ReadDirectory for Memory {
    fn list(&mut self, path: &str) -> Result<Vec<String>, DirectoryError> {
        let inside = |name: &String| {
            let rest = if path.is_empty() { name } else { name.strip_prefix(path)?.strip_prefix('/')? };
            Some(rest.split('/').next().unwrap_or_default().to_owned())
        };
        let mut names: Vec<String> = self.0.keys().filter_map(inside).collect();
        names.dedup();
        Ok(names)
    }

    fn file_bytes(&mut self, path: &str) -> Result<Option<u64>, DirectoryError> {
        Ok(self.0.get(path).map(|bytes| bytes.len() as u64))
    }

    fn read(&mut self, path: &str, position: u64, buffer: &mut [u8]) -> Result<usize, DirectoryError> {
        let end = position + buffer.len() as u64;
        if self.1.iter().any(|(lost, block)| lost == path && (position..end).contains(block)) {
            let (path, operation, reason) = (path.to_owned(), "read", "Input/output error".to_owned());
            return Err(DirectoryError { path, operation, reason, errno: 5 });
        }
        let bytes = &self.0[path][self.0[path].len().min(position as usize)..];
        let read = bytes.len().min(buffer.len());
        buffer[..read].copy_from_slice(&bytes[..read]);
        Ok(read)
    }
}

impl Directory for Memory {
    fn create_directory(&mut self, _: &str) -> Result<(), DirectoryError> {
        Ok(())
    }

    fn write(&mut self, path: &str, position: u64, bytes: &[u8]) -> Result<(), DirectoryError> {
        self.write_deferred(path, position, bytes)?;
        self.sync(path)
    }

    fn write_deferred(&mut self, path: &str, position: u64, bytes: &[u8]) -> Result<(), DirectoryError> {
        let file = self.0.entry(path.to_owned()).or_default();
        let end = position as usize + bytes.len();
        file.resize(file.len().max(end), 0);
        file[position as usize..end].copy_from_slice(bytes);
        self.1.retain(|(lost, block)| lost != path || !(position..end as u64).contains(block));
        Ok(())
    }

    fn sync(&mut self, _: &str) -> Result<(), DirectoryError> {
        self.2.0 += 1;
        Ok(())
    }

    fn sync_directory(&mut self, _: &str) -> Result<(), DirectoryError> {
        Ok(())
    }

    fn truncate(&mut self, path: &str, bytes: u64) -> Result<(), DirectoryError> {
        self.0.get_mut(path).unwrap().truncate(bytes as usize);
        Ok(())
    }

    fn link(&mut self, path: &str, second: &str) -> Result<(), DirectoryError> {
        let bytes = self.0[path].clone();
        self.0.entry(second.to_owned()).or_insert(bytes);
        Ok(())
    }

    fn remove(&mut self, path: &str) -> Result<(), DirectoryError> {
        self.0.remove(path);
        Ok(())
    }

    fn remove_directory(&mut self, _: &str) -> Result<(), DirectoryError> {
        Ok(())
    }
}

fn partition(index: u32) -> PartitionId {
    PartitionId::new(TOPIC, PartitionIndex(index))
}

fn batch(base: i64, records: u32, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for record in 0..records {
        builder.append(TimestampMs(i64::from(record)), None, Some(value), &[]);
    }
    let mut batch = builder.finish().unwrap().to_vec();
    stamp(&mut batch, Offset(base), EPOCH);
    batch
}

fn log_path() -> String {
    log_file_name(Generation(1), LogId(0), 0)
}

fn segment_path() -> String {
    segment_file_name(partition(0), Offset(0))
}

/// Records that no log of a previous run is needed any more, as a node does before it removes them.
fn write_checkpoint(memory: &mut Memory, former: &FormerLogs) {
    for (position, bytes) in &former.checkpoint_slots {
        memory.write(&former.checkpoint_path, *position, bytes).unwrap();
    }
}

/// Builds a cleanly stopped directory with a topic `orders` of two partitions. The first has records 0 to 4 in a segment and 5 to 6 in the
/// log; the second has record 0 in the log.
fn sample() -> Memory {
    sample_of(1)
}

/// Builds the sample directory for a node with `shards` shards, of which only the first has logged anything.
fn sample_of(shards: u16) -> Memory {
    let mut memory = Memory::default();
    let booted = boot(&mut memory, BootOptions { shards, ..OPTIONS }, &mut |_| ()).unwrap();
    let former = booted.former_logs;
    write_checkpoint(&mut memory, &former);
    let mut commit = GroupCommit::new(GroupCommitConfig::new(Generation(1), LogId(0), SALT));
    let mut log = vec![0; 16 * BLOCK_BYTES];
    let mut drain = |commit: &mut GroupCommit| {
        while let Some(file) = commit.poll_prepare() {
            commit.file_ready(file.number, file.bytes);
        }
        while let Some(group) = commit.poll_group(0) {
            let index = group.position as usize;
            log[index..index + group.bytes.len()].copy_from_slice(&group.bytes);
            commit.handle_written(group.sequence);
        }
    };
    let create = Record::CreateTopic {
        id: TOPIC,
        name: "orders".to_owned(),
        partitions: 2,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    };
    let mut append = |commit: &mut GroupCommit, id, bytes: &[u8]| {
        let header = BatchHeader::parse(bytes).unwrap();
        commit.append_batch(id, EPOCH, header.base_offset, header.records, bytes).unwrap();
        drain(commit);
    };
    append(&mut commit, PartitionId::METADATA, &batch(0, 1, &create.encode()));
    let settled = [batch(0, 3, b"settled"), batch(3, 2, b"settled too")];
    for bytes in &settled {
        append(&mut commit, partition(0), bytes);
    }
    let mut segment = settled.concat();
    let bytes = segment.len() as u64;
    segment.resize(round_up(segment.len()), 0);
    memory.write(&segment_path(), 0, &segment).unwrap();
    let extent = SegmentExtent {
        base: Offset(0),
        end: Offset(5),
        bytes,
        created: TimestampMs(0),
        max_timestamp: TimestampMs(2),
        revision: 0,
        shared: None,
    };
    let state = PartitionState {
        flushed_end: Offset(5),
        end: Offset(5),
        segments: vec![extent],
        epochs: vec![(EPOCH, Offset(0))],
        ..PartitionState::default()
    };
    commit.append_state(partition(0), Offset(5), &state.encode()).unwrap();
    append(&mut commit, partition(0), &batch(5, 2, b"in the log"));
    append(&mut commit, partition(1), &batch(0, 1, b"in the log"));
    commit.close();
    drain(&mut commit);
    assert!(commit.is_drained());
    memory.write(&log_path(), 0, &log).unwrap();
    for shard in 1..shards {
        memory.write(&log_file_name(Generation(1), LogId(shard), 0), 0, &[0; BLOCK_BYTES]).unwrap();
    }
    memory
}

fn verified(memory: &Memory) -> (Vec<Finding>, Summary) {
    let mut findings = Vec::new();
    let mut directory = memory.clone();
    let summary = verify(&mut directory, &mut |finding| {
        findings.push(finding);
        Ok(())
    });
    assert_eq!(directory, *memory);
    (findings, summary.unwrap())
}

/// Returns the first finding, which must be damage.
fn damage(memory: &Memory) -> Finding {
    let (findings, summary) = verified(memory);
    assert!(!summary.is_sound(), "{findings:?}");
    findings.into_iter().next().unwrap()
}

#[test]
fn intact_data_is_counted() {
    let (findings, summary) = verified(&sample());
    assert_eq!(findings, []);
    assert!(summary.is_sound());
    let expected = Summary {
        topics: 1,
        partitions: 2,
        segments: 1,
        segment_batches: 2,
        segment_records: 5,
        segment_bytes: (batch(0, 3, b"settled").len() + batch(3, 2, b"settled too").len()) as u64,
        logs: 1,
        log_groups: 6,
        log_batches: 5,
        log_bytes: 6 * BLOCK_BYTES as u64,
        ..Summary::default()
    };
    assert_eq!(summary, expected);
}

#[test]
fn an_empty_directory_is_sound_and_one_without_its_superblock_is_not() {
    assert_eq!(verified(&Memory::default()), (Vec::new(), Summary::default()));
    let mut memory = sample();
    memory.0.remove(SUPERBLOCK);
    assert_eq!(damage(&memory).kind, FindingKind::HeadUnusable);
}

#[test]
fn logs_and_partitions_may_have_disks_of_their_own() {
    let mut memory = Memory::default();
    for path in ["logs/lost+found", "partitions/lost+found", "logs/.snapshot", "partitions/.snapshot"] {
        memory.write(path, 0, b"").unwrap();
    }
    for _ in 0..2 {
        boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
    }
}

#[test]
fn boot_fails_and_removes_nothing_without_the_metadata_log() {
    let mut memory = sample();
    memory.0.remove(&log_path());
    let (findings, _) = verified(&memory);
    let kinds: Vec<FindingKind> = findings.iter().map(|finding| finding.kind).collect();
    assert!(
        kinds.contains(&FindingKind::LogDamaged) && kinds.contains(&FindingKind::TopicsUnknown),
        "{kinds:?}"
    );
    for _ in 0..2 {
        let refused = boot(&mut memory, OPTIONS, &mut |_| ()).map(drop);
        assert!(matches!(refused, Err(BootError::MetadataDamaged)), "{refused:?}");
        let reported = refused.unwrap_err().to_string();
        assert!(reported.contains("empty data directory") && reported.contains("backup"), "{reported}");
    }
    assert!(memory.0.contains_key(&segment_path()));
}

#[test]
fn partitions_of_a_lost_shard_log_are_not_taken_for_empty_and_keep_their_files() {
    let mut memory = sample_of(2);
    assert_eq!(verified(&memory).0, []);
    memory.0.remove(&log_file_name(Generation(1), LogId(1), 0));
    assert_eq!(damage(&memory).kind, FindingKind::LogDamaged);
    let unnamed = segment_file_name(partition(1), Offset(9));
    memory.write(&unnamed, 0, b"first").unwrap();
    memory.write(&index_file_name(partition(1), Offset(9)), 0, b"index").unwrap();
    // The second boot happens after the first has flushed, but before it has logged anything.
    for earlier_boots in 0..2 {
        let mut booted = boot(&mut memory, BootOptions { shards: 2, ..OPTIONS }, &mut |_| ()).unwrap();
        assert!(booted.damaged.contains(&partition(1)), "{:?}", booted.damaged);
        let damaged = booted.partitions.iter_mut().flatten().find(|found| found.id() == partition(1));
        // The batches before the loss have been flushed, and no log names those segments yet.
        let strays = [0, 9].map(|base| SegmentName::from(Offset(base)));
        assert_eq!(damaged.unwrap().segments().strays(), &strays[1 - earlier_boots..]);
        let left = memory.0.keys().filter(|path| path.starts_with(unnamed.trim_end_matches("log")));
        let stray = stray_file_name(partition(1), Offset(9));
        assert_eq!(Vec::from_iter(left), [&stray], "out of the way of a segment that may come");
        assert_eq!(memory.0[&stray], b"first");
        memory.write(&unnamed, 0, b"second").unwrap();
    }
    assert_eq!(verified(&memory).0.iter().filter(|finding| finding.kind == FindingKind::Unnamed).count(), 6);
}

/// Builds a two-shard node in a two-node cluster, with a topic `orders` of two partitions and the given replication factor. Nothing is
/// logged for the partitions.
fn sample_of_cluster(replication_factor: u16) -> Memory {
    let options = BootOptions { shards: 2, ..OPTIONS };
    let mut memory = Memory::default();
    let former = boot(&mut memory, options, &mut |_| ()).unwrap().former_logs;
    write_checkpoint(&mut memory, &former);
    memory.write(&log_path(), 0, &[0; 16 * BLOCK_BYTES]).unwrap();
    memory.write(&log_file_name(Generation(1), LogId(1), 0), 0, &[0; BLOCK_BYTES]).unwrap();
    let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
    let create = Record::CreateTopic {
        id: TOPIC,
        name: "orders".to_owned(),
        partitions: 2,
        replication_factor,
        configs: Vec::new(),
        assignment: None,
    };
    let changes = [Record::Members { cluster: [1; 16], founder: NodeId(1), members }, create];
    let mut commit = GroupCommit::new(GroupCommitConfig::new(Generation(1), LogId(0), SALT));
    // There have been more controller elections than restarts of this node.
    let epoch = LeaderEpoch(9);
    for (offset, change) in (0..).zip(changes) {
        let mut bytes = batch(offset, 1, &change.encode());
        stamp(&mut bytes, Offset(offset), epoch);
        commit.append_batch(PartitionId::METADATA, epoch, Offset(offset), 1, &bytes).unwrap();
    }
    let mut drain = |commit: &mut GroupCommit| {
        while let Some(file) = commit.poll_prepare() {
            commit.file_ready(file.number, file.bytes);
        }
        while let Some(group) = commit.poll_group(0) {
            memory.write(&log_path(), group.position, &group.bytes).unwrap();
            commit.handle_written(group.sequence);
        }
    };
    drain(&mut commit);
    commit.close();
    drain(&mut commit);
    memory
}

#[test]
fn the_epochs_of_a_cluster_do_not_make_lost_partitions_look_new() {
    let mut memory = sample_of_cluster(1);
    memory.0.remove(&log_file_name(Generation(1), LogId(1), 0));
    let booted = boot(&mut memory, BootOptions { shards: 2, ..OPTIONS }, &mut |_| ()).unwrap();
    // The other partition's replica is on the other node.
    assert_eq!(booted.damaged.into_iter().collect::<Vec<_>>(), [partition(0)]);
}

#[test]
fn replica_that_has_never_voted_knows_no_epoch() {
    let mut memory = sample_of_cluster(2);
    let booted = boot(&mut memory, BootOptions { shards: 2, ..OPTIONS }, &mut |_| ()).unwrap();
    let replicas = booted.partitions.iter().flatten().filter(|replica| replica.id() != PartitionId::METADATA);
    let votes: Vec<_> = replicas.map(|replica| (replica.is_replicated(), replica.vote())).collect();
    assert_eq!(votes, [(true, Vote::default()); 2]);
}

#[test]
fn a_directory_with_data_is_not_taken_for_a_new_one() {
    for (lost, left) in [(SUPERBLOCK, "logs/"), (SUPERBLOCK, "partitions/"), (CHECKPOINT, "")] {
        let mut memory = sample();
        memory.0.remove(lost);
        memory.0.retain(|path, _| path.starts_with(left) || !path.contains('/'));
        let before = memory.clone();
        assert_eq!(damage(&memory).kind, FindingKind::HeadUnusable, "{lost} {left}");
        assert!(boot(&mut memory, OPTIONS, &mut |_| ()).is_err(), "{lost} {left}");
        assert_eq!(memory, before);
    }
}

#[test]
fn every_relevant_byte_of_a_segment_is_verified() {
    let memory = sample();
    let bytes = verified(&memory).1.segment_bytes as usize;
    let second = batch(0, 3, b"settled").len();
    for index in 0..memory.0[&segment_path()].len() {
        let mut flipped = memory.clone();
        flipped.0.get_mut(&segment_path()).unwrap()[index] ^= 1;
        if index >= bytes {
            assert!(verified(&flipped).1.is_sound(), "byte {index} is padding");
            continue;
        }
        let Finding { kind, path, position, partition: hit, topic, .. } = damage(&flipped);
        assert_eq!((kind, path), (FindingKind::SegmentDamaged, segment_path()), "byte {index}");
        let start = if index < second { 0 } else { second };
        assert_eq!((position, hit), (Some(start as u64), Some(partition(0))), "byte {index}");
        assert_eq!(topic.as_deref(), Some("orders"));
    }
}

#[test]
fn index_file_that_is_damaged_or_disagrees_with_intact_batches_is_reported() {
    let mut memory = sample();
    let path = index_file_name(partition(0), Offset(0));
    let bytes = verified(&memory).1.segment_bytes as usize;
    let segment_crc = crc32c::crc32c(&memory.0[&segment_path()][..bytes]);
    let footer = IndexFooter {
        segment_bytes: bytes as u64,
        end: Offset(5),
        max_timestamp: TimestampMs(2),
        segment_crc,
    };
    let encoded = |footer| IndexBuilder::new().index().encode(footer);
    memory.0.insert(path.clone(), encoded(footer));
    assert_eq!(verified(&memory).0, []);
    for index in 0..48 {
        let mut flipped = memory.clone();
        flipped.0.get_mut(&path).unwrap()[index] ^= 1;
        let (findings, summary) = verified(&flipped);
        let [Finding { kind: FindingKind::IndexUnusable, path: reported, partition: hit, .. }] =
            &findings[..]
        else {
            panic!("byte {index}: {findings:?}")
        };
        assert_eq!((reported, *hit), (&path, Some(partition(0))));
        assert!(summary.is_sound(), "nothing is lost with it");
    }
    memory.0.insert(path, encoded(IndexFooter { segment_crc: segment_crc ^ 1, ..footer }));
    let Finding { kind, path, position, .. } = damage(&memory);
    assert_eq!((kind, path, position), (FindingKind::SegmentDamaged, segment_path(), Some(0)));
}

#[test]
fn every_relevant_byte_of_a_log_is_verified() {
    let memory = sample();
    let log = &memory.0[&log_path()];
    let mut counted = 0;
    for (number, block) in log.chunks(BLOCK_BYTES).enumerate() {
        let used_bytes = match parse(block, SALT) {
            Ok(group) => group.header.directory_position as usize + group.header.entries as usize * 56,
            Err(_) => 0,
        };
        for location in (0..used_bytes).chain([used_bytes, BLOCK_BYTES - 1]) {
            let mut flipped = memory.clone();
            flipped.0.get_mut(&log_path()).unwrap()[number * BLOCK_BYTES + location] ^= 1;
            let (findings, _) = verified(&flipped);
            if location >= used_bytes {
                assert_eq!(findings, [], "byte {location} of block {number} means nothing");
                continue;
            }
            counted += 1;
            let first = &findings[0];
            assert!(matches!(first.kind, FindingKind::LogDamaged | FindingKind::TornTail), "{first:?}");
            assert_eq!(first.path, log_path());
            let block_of = first.position.map(|position| position as usize / BLOCK_BYTES);
            assert_eq!(block_of, Some(number), "byte {location} of block {number}: {first:?}");
        }
    }
    assert!(counted > 500, "{counted}");
}

#[test]
fn batch_lost_from_the_log_is_reported_with_its_partition() {
    let mut memory = sample();
    let log = memory.0.get_mut(&log_path()).unwrap();
    let needle = b"in the log";
    let index = log.windows(needle.len()).rposition(|window| window == needle).unwrap();
    log[index] ^= 1;
    let (findings, summary) = verified(&memory);
    let of = Some(partition(1));
    assert_eq!((findings[0].kind, findings[0].partition), (FindingKind::LogDamaged, of));
    assert_eq!((findings[1].kind, findings[1].partition), (FindingKind::PartitionReadOnly, of));
    assert!(findings[0].meaning.contains("lack records from offset 0"), "{}", findings[0].meaning);
    assert_eq!((findings.len(), summary.damages), (2, 2));
}

#[test]
fn damaged_copy_is_reported_although_the_other_one_is_usable() {
    let mut memory = sample();
    // Another boot records where the log ends, so both copies of the checkpoint are then written.
    boot(&mut memory, OPTIONS, &mut |_| ()).unwrap();
    assert_eq!(verified(&memory).0, []);
    let slot = crate::boot::logs::CHECKPOINT_SLOT_BYTES;
    for (path, slot) in [(SUPERBLOCK, 0), (SUPERBLOCK, BLOCK_BYTES), (CHECKPOINT, 0), (CHECKPOINT, slot)] {
        let mut flipped = memory.clone();
        flipped.0.get_mut(path).unwrap()[slot + 20] ^= 1;
        let finding = damage(&flipped);
        assert_eq!((finding.kind, finding.path.as_str()), (FindingKind::CopyDamaged, path));
        assert_eq!(finding.position, Some(slot as u64));
    }
}

#[test]
fn missing_truncated_or_orphaned_files_are_reported() {
    let mut gone = sample();
    gone.0.remove(&segment_path());
    let (findings, summary) = verified(&gone);
    assert_eq!(summary.segments_missing, 1);
    assert!(findings.iter().any(|finding| finding.kind == FindingKind::SegmentMissing));
    assert!(findings.iter().any(|finding| finding.kind == FindingKind::PartitionReadOnly));

    let mut cut = sample();
    let second = batch(0, 3, b"settled").len();
    cut.0.get_mut(&segment_path()).unwrap().truncate(second + 10);
    let finding = damage(&cut);
    assert_eq!((finding.kind, finding.position), (FindingKind::SegmentDamaged, Some(second as u64)));
    cut.0.get_mut(&segment_path()).unwrap().truncate(second);
    let finding = damage(&cut);
    assert_eq!((finding.kind, finding.position), (FindingKind::SegmentDamaged, Some(second as u64)));

    let mut strays = sample();
    let stray = segment_file_name(partition(1), Offset(9));
    let deleted = segment_file_name(PartitionId::new(TopicId([9; 16]), PartitionIndex(0)), Offset(0));
    for path in [stray.as_str(), deleted.as_str(), "notes.txt"] {
        strays.write(path, 0, b"bytes").unwrap();
    }
    let (findings, summary) = verified(&strays);
    assert!(summary.is_sound() && summary.unnamed == 3, "{findings:?}");
    for path in ["partitions/notes.txt", &format!("{}/copy of 0.log", partition_directory(partition(1)))] {
        strays.write(path, 0, b"bytes").unwrap();
    }
    let (findings, summary) = verified(&strays);
    assert!(summary.is_sound() && summary.unnamed == 5, "{findings:?}");
    strays.write("logs/notes.txt", 0, b"bytes").unwrap();
    let refused = verified(&strays).0.pop().unwrap();
    assert_eq!((refused.kind, refused.path.as_str()), (FindingKind::Refused, "logs/notes.txt"));
}

#[test]
fn records_missing_between_segments_are_reported() {
    let extent = |base: i64, end: i64| SegmentExtent {
        base: Offset(base),
        end: Offset(end),
        bytes: 1,
        created: TimestampMs(0),
        max_timestamp: TimestampMs(0),
        revision: 0,
        shared: None,
    };
    let mut partition = Partition::new(partition(0), EPOCH);
    partition.flushed_by_replay(extent(2, 4));
    partition.flushed_by_replay(extent(6, 8));
    let mut directory = Memory::default();
    let mut missing = Vec::new();
    let mut report = |finding: Finding| {
        if finding.kind == FindingKind::RecordsMissing {
            missing.push(finding.meaning);
        }
        Ok(())
    };
    let mut verifier = Verifier {
        directory: &mut directory,
        report: &mut report,
        catalog: Catalog::default(),
        summary: Summary::default(),
    };
    verifier.check_partition(&partition, &mut SegmentReader::default()).unwrap();
    assert_eq!(missing.len(), 2);
    assert!(missing[0].starts_with("the records 0 to 1 ") && missing[1].starts_with("the records 4 to 5 "));
}

#[test]
fn caller_can_stop_verification_early() {
    let mut memory = sample();
    memory.0.get_mut(SUPERBLOCK).unwrap()[20] ^= 1;
    let mut reported = 0;
    let stopped = verify(&mut memory, &mut |_| {
        reported += 1;
        Err(Stopped)
    });
    assert_eq!((stopped, reported), (Err(Stopped), 1));
}

#[path = "lost_logs_tests.rs"]
mod lost_logs;

#[path = "unconfirmed_tests.rs"]
mod unconfirmed;
