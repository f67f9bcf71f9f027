//! Key order, and the locks and delays that outlast a leader.

use std::time::Duration;

use ringmain_metadata::share_settings::BackoffMode;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{Offset, TimestampMs};
use ringmain_wire::native::queues::AcknowledgeType::{Accept, Reject, Release, Renew};
use ringmain_wire::native::queues::{UNKNOWN_KEY_OFFSET, UNREADABLE_OFFSET};
use ringmain_wire::peer::queues::{LeaderOperation, ShareReply, ShareSnapshot};

use super::World;

const VALUE: [u8; 100] = [7; 100];

/// Appends a batch with a record for each key. A dash is none.
fn produce(world: &mut World, keys: &str, codec: Codec) {
    let mut builder = BatchBuilder::new(codec);
    for key in keys.as_bytes().chunks(1) {
        builder.append(TimestampMs(0), (key != b"-").then_some(key), Some(&VALUE), &[]);
    }
    let mut batch = builder.finish().unwrap().to_vec();
    batch[..8].copy_from_slice(&world.log.end.0.to_be_bytes());
    world.log.batches.push(batch.into());
    world.log.end = world.log.end.plus(keys.len() as u32);
    world.pass(Duration::ZERO);
}

fn ordered(keys: &str) -> World {
    let mut world = World::without_backoff();
    world.log.settings.orders_by_key = true;
    produce(&mut world, keys, Codec::Gzip);
    world
}

fn fetch(world: &mut World, member: &str) -> Vec<i64> {
    let ticket = world.start_fetch(member, 100, 0);
    // A fetch waits a little for what may still be read.
    if !world.replies.contains_key(&ticket) {
        world.pass(Duration::from_secs(1));
    }
    world.acquired(ticket).into_iter().map(|(offset, _)| offset).collect()
}

#[test]
fn a_record_waits_until_the_one_before_it_with_its_key_is_finished() {
    let mut world = ordered("aab--ab");
    world.log.settings.dead_letter_topic = Some("dead".to_owned());
    assert_eq!(fetch(&mut world, "ann"), [0, 2, 3, 4]);
    world.acknowledge("ann", &[0], Release);
    world.acknowledge("ann", &[2], Reject);
    assert_eq!((fetch(&mut world, "bob"), world.letters.len()), (vec![0, 6], 1));
    world.acknowledge("bob", &[0], Accept);
    assert_eq!([fetch(&mut world, "bob"), fetch(&mut world, "cy")], [vec![1], vec![]]);
}

#[test]
fn a_successor_waits_until_the_acknowledgement_is_durable() {
    let mut world = ordered("aa");
    assert_eq!(fetch(&mut world, "ann"), [0]);
    world.is_coordinator_down = true;
    world.acknowledge("ann", &[0], Accept);
    assert_eq!(fetch(&mut world, "bob"), [0; 0]);
    world.is_coordinator_down = false;
    world.pass(Duration::from_secs(1));
    assert_eq!(fetch(&mut world, "bob"), [1]);
}

#[test]
fn a_new_leader_reads_the_keys_again_also_of_a_record_that_is_accepted_first() {
    let mut world = ordered("abab");
    assert_eq!(fetch(&mut world, "ann"), [0, 1]);
    world.elect();
    assert_eq!(world.acknowledge("ann", &[1], Accept), Some(ShareReply::Done));
    assert_eq!(fetch(&mut world, "bob"), [3]);
}

#[test]
fn records_that_were_delivered_together_return_in_order_once_keys_are_ordered() {
    let mut world = ordered("aaa");
    world.log.settings.orders_by_key = false;
    assert_eq!(fetch(&mut world, "ann"), [0, 1, 2]);
    world.log.settings.orders_by_key = true;
    assert_eq!(fetch(&mut world, "bob"), [0; 0]);
    world.acknowledge("ann", &[0, 1, 2], Release);
    assert_eq!(fetch(&mut world, "bob"), [0]);
}

#[test]
fn one_key_in_a_large_batch_is_sent_in_little_more_than_its_records() {
    let mut world = ordered("-");
    produce(&mut world, &"a".repeat(500), Codec::None);
    let mut delivered = Vec::new();
    while let offsets @ [_, ..] = &fetch(&mut world, "ann")[..] {
        world.acknowledge("ann", offsets, Accept);
        delivered.extend_from_slice(offsets);
    }
    assert_eq!(delivered, Vec::from_iter(0..=500));
    assert!(world.delivered_bytes <= 3 * 500 * VALUE.len(), "{}", world.delivered_bytes);
}

#[test]
fn a_new_leader_keeps_delays_and_locks_until_they_end() {
    let mut world = ordered("---");
    let settings = &mut world.log.settings;
    (settings.backoff, settings.backoff_delay) = (BackoffMode::Fixed, Duration::from_secs(100));
    assert_eq!(fetch(&mut world, "ann"), [0, 1, 2]);
    world.acknowledge("ann", &[0], Release);
    world.pass(Duration::from_secs(20));
    world.acknowledge("ann", &[1], Renew);
    // The former leader writes nothing more.
    world.leader = crate::Leader::default();
    world.elect();
    world.log.settings.backoff = BackoffMode::Off;
    assert_eq!(fetch(&mut world, "bob"), [0; 0]);
    world.pass(Duration::from_secs(11));
    assert_eq!(fetch(&mut world, "bob"), [2]);
    assert_eq!(world.acknowledge("ann", &[1], Accept), Some(ShareReply::Done));
    world.acknowledge("bob", &[2], Accept);
    world.pass(Duration::from_secs(90));
    assert_eq!(fetch(&mut world, "bob"), [0]);
}

#[test]
fn a_delayed_record_that_retention_removes_gives_up_its_key() {
    let mut world = ordered("a");
    produce(&mut world, "a", Codec::None);
    let settings = &mut world.log.settings;
    (settings.backoff, settings.backoff_delay) = (BackoffMode::Fixed, Duration::from_secs(600));
    assert_eq!(fetch(&mut world, "ann"), [0]);
    world.acknowledge("ann", &[0], Release);
    world.log.start = Offset(1);
    world.pass(Duration::from_secs(5));
    assert_eq!((fetch(&mut world, "ann"), world.leader.counters().expired), (vec![1], 1));
}

#[test]
fn a_new_leader_waits_for_a_running_job_whose_record_is_gone() {
    for kind in [Accept, Release] {
        let mut world = ordered("a");
        produce(&mut world, "a", Codec::None);
        assert_eq!(fetch(&mut world, "ann"), [0]);
        world.log.start = Offset(1);
        world.elect();
        assert_eq!(fetch(&mut world, "bob"), [0; 0]);
        world.acknowledge("ann", &[0], Renew);
        assert_eq!(fetch(&mut world, "bob"), [0; 0]);
        let ticket = world.send(LeaderOperation::Describe(1, ShareSnapshot::starting_at(Offset::ZERO)));
        let ShareReply::Progress(progress) = &world.replies[&ticket] else { panic!("no progress") };
        assert_eq!(progress.problem, Some(format!("{UNKNOWN_KEY_OFFSET}0")));
        world.acknowledge("ann", &[0], kind);
        assert_eq!(fetch(&mut world, "bob"), [1]);
    }
}

#[test]
fn a_partition_at_its_limit_names_the_key_that_fills_it() {
    let mut world = ordered(&format!("q{}b", "h".repeat(150)));
    world.log.settings.locks_max = 100;
    assert_eq!(fetch(&mut world, "ann"), [0, 1]);
    let ticket = world.send(LeaderOperation::Describe(1, ShareSnapshot::starting_at(Offset::ZERO)));
    let ShareReply::Progress(progress) = &world.replies[&ticket] else { panic!("no progress") };
    assert!(progress.problem.as_ref().unwrap().ends_with("99 of them have the key of offset 1"));

    world.log.is_damaged = true;
    let ticket = world.send(LeaderOperation::Describe(1, ShareSnapshot::starting_at(Offset::ZERO)));
    let ShareReply::Progress(progress) = &world.replies[&ticket] else { panic!("no progress") };
    assert!(progress.problem.as_ref().unwrap().starts_with(UNREADABLE_OFFSET), "damage comes first");
}

#[test]
fn a_letter_that_is_refused_holds_back_no_other() {
    let mut world = ordered("-aa");
    (world.log.settings.dead_letter_topic, world.needs_keys) = (Some("dead".to_owned()), true);
    assert_eq!(fetch(&mut world, "ann"), [0, 1]);
    world.acknowledge("ann", &[0, 1], Reject);
    (0..2).for_each(|_| world.pass(Duration::from_secs(1)));
    assert_eq!((fetch(&mut world, "bob"), world.letters.len()), (vec![2], 1));
}
