//! Torn tails, exhaustively: every sector boundary, every subset of holes.

use ringmain_wal::commit::PartitionChange;
use ringmain_wal::group::{FileTag, GROUP_HEADER_BYTES, Generation, GroupHeader, LogSalt, Sequence};
use ringmain_wal::replay::{Cut, Lost, RepairedHeader};
use ringmain_wire::ids::LeaderEpoch;

use crate::model::{
    GENERATION, LOG, Log, SALT, SECTOR_BYTES, batch_with_planted_blocks, config, meaningful_bytes,
    partition_id, replay, sequences,
};

/// Builds a log with two durable commit groups and a 12 KiB one in flight.
fn one_in_flight() -> Log {
    let mut log = Log::new(config(), 1);
    log.append_durably(3000);
    log.append_durably(100);
    log.append(1, 9000);
    log.append(2, 2500);
    log.pump();
    assert_eq!(log.in_flight.len(), 1);
    log
}

#[test]
fn group_torn_at_any_sector_is_truncated_and_a_whole_one_is_not() {
    let log = one_in_flight();
    let write = &log.in_flight[0];
    let sectors = write.bytes.len() / SECTOR_BYTES;
    let needed = meaningful_bytes(write).div_ceil(SECTOR_BYTES);
    assert_eq!((sectors, needed), (24, 23), "the last sector is padding");
    for boundary in 0..=sectors {
        let mut first_part = log.disk.clone();
        (0..boundary).for_each(|sector| first_part.write_sector(write, sector));
        let mut last_part = log.disk.clone();
        (boundary..sectors).for_each(|sector| last_part.write_sector(write, sector));

        let (groups, report) = replay(&mut first_part).unwrap();
        let whole = boundary >= needed;
        assert_eq!(sequences(&groups), if whole { vec![1, 2, 3] } else { vec![1, 2] }, "boundary {boundary}");
        let removed = report.cut.map(|cut| (cut.first, cut.position, cut.groups_damaged, cut.blocks_unknown));
        let torn = Some((Sequence(3), write.position, 1, 0));
        assert_eq!(removed, if whole || boundary == 0 { None } else { torn }, "boundary {boundary}");

        let (groups, report) = replay(&mut last_part).unwrap();
        assert_eq!(groups.len(), if boundary == 0 { 3 } else { 2 }, "boundary {boundary}");
        let is_nothing = boundary == 0 || boundary >= needed;
        assert_eq!(
            report.cut.is_none(),
            is_nothing,
            "boundary {boundary}: without a header, still not nothing"
        );
    }
}

#[test]
fn any_holes_among_groups_in_flight_end_the_log_at_the_first() {
    for kept in 0..16_u32 {
        let mut log = Log::new(config(), 2);
        log.append_durably(200);
        for _ in 0..4 {
            log.append(0, 5000);
            log.pump();
        }
        for (which, write) in (0..).zip(&log.in_flight) {
            if kept & 1 << which != 0 {
                log.disk.write(write);
            }
        }
        let before_hole = kept.trailing_ones();
        let behind = kept.count_ones() - before_hole;
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!(groups.len() as u32, 1 + before_hole, "kept {kept:04b}");
        let expected = (behind > 0).then(|| Cut {
            file: 0,
            position: log.in_flight[before_hole as usize].position,
            first: Sequence(u64::from(before_hole) + 2),
            groups_complete: behind,
            groups_damaged: 0,
            blocks_unknown: 0,
        });
        assert_eq!(report.cut, expected, "kept {kept:04b}");
        assert_eq!(report.rot, []);
    }
}

#[test]
fn without_a_durable_lsn_on_disk_a_lost_last_group_is_truncated_and_reported() {
    let mut log = Log::new(config(), 3);
    log.append_durably(200);
    log.append_durably(2000);
    let last = log.writes[1].clone();
    log.disk.group_mut(&last)[100] ^= 1;
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!(sequences(&groups), [1]);
    let cut = report.cut.unwrap();
    assert_eq!((cut.first, cut.groups_damaged, report.rot.len()), (Sequence(2), 1, 0));
}

#[test]
fn one_wrong_bit_in_the_header_of_the_last_group_hides_nothing() {
    let mut log = Log::new(config(), 3);
    log.append_durably(200);
    log.append_durably(2000);
    let last = log.writes[1].clone();
    for bit in 0..8 * GROUP_HEADER_BYTES {
        let index = bit / 8;
        log.disk.group_mut(&last)[index] ^= 1 << (bit % 8);
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!((sequences(&groups), report.cut, report.rot.len()), (vec![1, 2], None, 0), "bit {bit}");
        log.assert_same(&groups[1], 0);
        let position = last.position + index as u64;
        let mended = RepairedHeader { file: 0, position, sequence: Sequence(2), byte: last.bytes[index] };
        assert_eq!(report.mended, [mended]);
        log.disk.group_mut(&last)[index] = last.bytes[index];
    }
}

#[test]
fn more_damage_in_the_last_header_is_reported_as_a_lost_group() {
    let mut log = Log::new(config(), 3);
    log.append_durably(200);
    log.append_durably(2000);
    let last = log.writes[1].clone();
    log.disk.group_mut(&last)[44..52].fill(0xff);
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!((sequences(&groups), report.rot.len(), report.mended.len()), (vec![1], 0, 0));
    let cut = report.cut.unwrap();
    assert_eq!((cut.first, cut.groups_complete, cut.groups_damaged), (Sequence(2), 0, 1));
}

#[test]
fn damage_in_the_sector_of_an_intact_header_is_no_torn_tail() {
    let mut log = Log::new(config(), 3);
    log.append_durably(200);
    let change = PartitionChange::Vote { epoch: LeaderEpoch(4), candidate: None };
    log.commit.append_entry(partition_id(0), change).unwrap();
    log.complete_all();
    let vote = log.writes[1].clone();
    log.disk.group_mut(&vote)[GROUP_HEADER_BYTES + 4] ^= 1;
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!((sequences(&groups), report.cut), (vec![1], None));
    let [corruption] = &report.rot[..] else { panic!("{:?}", report.rot) };
    assert_eq!(
        (corruption.first, corruption.last, &corruption.lost),
        (Sequence(2), Sequence(2), &Lost::Groups)
    );

    let mut log = Log::new(config(), 3);
    log.append_durably(200);
    log.append_durably(200);
    let last = log.writes[1].clone();
    log.disk.group_mut(&last)[GROUP_HEADER_BYTES + 4] ^= 1;
    let (groups, report) = replay(&mut log.disk).unwrap();
    assert_eq!((sequences(&groups), report.cut), (vec![1, 2], None));
    assert_eq!(report.rot[0].lost, Lost::Entries(vec![last.entries[0].head]));
}

/// Builds a record crafted to look like a commit group with a durable LSN.
fn forged(salt: LogSalt, generation: Generation) -> Vec<u8> {
    let mut bytes = vec![0; 4096];
    let header = GroupHeader {
        closed: false,
        generation,
        log: LOG,
        file: Some(FileTag::of(0)),
        sequence: Sequence(4),
        durable_upto: Sequence(3),
        previous_crc: 0,
        length: 4096,
        directory_position: 64,
        directory_crc: 0,
        entries: 0,
    };
    header.encode(salt, &mut bytes);
    bytes
}

#[test]
fn record_that_looks_like_a_group_does_not_turn_a_torn_tail_into_corruption() {
    for (salt, is_corruption) in [(LogSalt(1), false), (SALT, true)] {
        let mut log = Log::new(config(), 4);
        log.append_durably(200);
        log.append_durably(200);
        log.append_bytes(0, &batch_with_planted_blocks(&forged(salt, GENERATION), 3));
        log.pump();
        let write = log.in_flight[0].clone();
        (1..write.bytes.len() / SECTOR_BYTES).for_each(|sector| log.disk.write_sector(&write, sector));
        let (groups, report) = replay(&mut log.disk).unwrap();
        assert_eq!(sequences(&groups)[..2], [1, 2]);
        assert_eq!(!report.rot.is_empty(), is_corruption, "only who knows the salt could do it");
        assert!(is_corruption || groups.len() == 2 && report.cut.is_some());
    }
}
