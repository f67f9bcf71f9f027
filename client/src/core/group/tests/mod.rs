//! Tests of whole groups whose members process several records concurrently.

mod coordinator;
mod world;

use ringmain_wire::ids::Offset;

use self::world::{PARTITIONS, SECOND, World, partition, record};
use super::{LoanStatus, Uncommitted};
use crate::error::ClientError;

/// Creates a group of `workers` workers with all partitions assigned.
fn group_of(workers: usize) -> World {
    let mut world = World::new(1);
    for _ in 0..workers {
        world.start(false);
    }
    world.run(10 * SECOND);
    assert_eq!(world.shares(), vec![PARTITIONS as usize / workers; workers]);
    world
}

/// Creates one worker that owns all partitions and takes only the records that the test gives it.
fn idle_worker() -> World {
    let mut world = World::new(1);
    world.start(false);
    world.workers[0].takes = false;
    world.run(SECOND);
    world
}

#[test]
fn nothing_is_done_twice_or_skipped_while_members_come_and_go() {
    for seed in 0..30 {
        let (mut world, has_eager_ones) = (World::new(seed), seed % 2 == 1);
        let mut present = vec![world.start(false)];
        for _ in 0..12 {
            let roll = world.dice.next() as usize;
            if present.len() < 2 || roll.is_multiple_of(2) && present.len() < 5 {
                present.push(world.start(has_eager_ones && roll.is_multiple_of(3)));
            } else {
                world.request_leave(present.swap_remove(roll / 2 % present.len()));
            }
            let pause = SECOND * (world.dice.next() % 50) as u32 / 10;
            world.run(pause);
        }
        world.run(20 * SECOND);
        let shares = world.shares();
        assert_eq!(shares.iter().sum::<usize>(), PARTITIONS as usize, "seed {seed}");
        assert!(
            shares.len() == present.len() && shares[shares.len() - 1] - shares[0] <= 1,
            "seed {seed}: {shares:?}"
        );
        present.iter().for_each(|&worker| world.request_leave(worker));
        world.run(4 * SECOND);
        for worker in &mut world.workers {
            assert_eq!(worker.member.finish_leaving(false), Ok(()), "seed {seed}");
        }
        assert_eq!(world.done_twice(), 0, "seed {seed}");
        let committed: i64 = world.coordinator.committed.values().sum();
        assert!(committed > 100 && committed == world.done.len() as i64, "seed {seed}");
    }
}

#[test]
fn a_slow_record_holds_up_its_partition_and_nothing_else() {
    let mut world = group_of(2);
    for (_, index) in world.workers[0].member.partitions() {
        world.workers[0].take(world.now, index.get(), 100 * SECOND);
    }
    world.workers.iter_mut().for_each(|worker| worker.given_back.clear());
    let newcomer = world.start(false);
    for _ in 0..90 {
        let before = world.workers[1].done;
        world.run(SECOND);
        assert!(world.workers[1].done > before, "the quick one has stopped");
    }
    assert!(world.workers[0].given_back.is_empty());
    assert_eq!(world.workers[newcomer].member.pending().len(), 1);
    assert!(world.workers[newcomer].done > 0 && world.shares() == [1, 2, 2]);
    world.run(20 * SECOND);
    assert_eq!((world.shares(), world.done_twice()), (vec![2, 2, 2], 0));
    assert_eq!([0, 1].map(|worker| world.workers[worker].given_back.len()), [1, 1], "no more has moved");
}

#[test]
fn members_work_commit_and_leave_while_the_group_waits_for_one_that_died() {
    let mut world = group_of(3);
    (world.workers[0].is_cut_off, world.workers[0].takes) = (true, false);
    world.start(false);
    world.run(5 * SECOND);
    let committed = |world: &World| world.coordinator.committed.values().sum::<i64>();
    let before = committed(&world);
    world.run(20 * SECOND);
    assert!(committed(&world) > before + 100);
    assert_eq!(world.leave(1), Ok(()));
    assert!(!world.coordinator.is_stable(), "all that was during one rebalance");
    let of_the_dead = world.workers[0].member.partitions();
    world.workers[0].member.end(ClientError::Closed);
    world.run(30 * SECOND);
    assert_eq!(world.shares(), [3, 3]);
    let mut twice = world.done.iter().filter(|(_, times)| **times > 1).peekable();
    assert!(twice.peek().is_some() && twice.all(|(&(index, _), _)| of_the_dead.contains(&partition(index))));
}

#[test]
fn member_isolated_while_joining_stops_before_others_take_over() {
    let mut world = group_of(2);
    (world.workers[0].is_cut_off, world.workers[0].takes) = (true, false);
    world.start(false);
    world.run(5 * SECOND);
    assert!(world.workers[1].member.is_retaining());
    world.workers[1].is_cut_off = true;
    world.run(46 * SECOND);
    world.workers[1].member.poll_task(world.now);
    assert!(!world.workers[1].member.is_reading());
}

#[test]
fn a_group_turns_eager_and_back_with_its_members() {
    let mut world = group_of(2);
    let eager = world.start(true);
    world.run(10 * SECOND);
    assert_eq!((&world.coordinator.protocol[..], world.shares()), ("range", vec![2, 2, 2]));
    assert_eq!(world.leave(eager), Ok(()));
    world.run(10 * SECOND);
    assert_eq!((&world.coordinator.protocol[..], world.shares()), ("ringmain-cooperative", vec![3, 3]));
    assert_eq!(world.done_twice(), 0);
}

#[test]
fn a_member_with_transactions_stays_in_its_generation_while_it_works() {
    let mut world = idle_worker();
    world.workers[0].member.use_transactions();
    world.workers[0].take(world.now, 0, 20 * SECOND);
    let generation = world.coordinator.generation;
    world.start(false);
    world.run(19 * SECOND);
    assert_eq!(world.coordinator.generation, generation);
    world.run(5 * SECOND);
    assert_eq!(world.shares(), [3, 3]);
}

#[test]
fn returned_record_is_redelivered_and_no_commit_passes_it() {
    let mut world = idle_worker();
    for takes in [1, 900, 1] {
        world.workers[0].take(world.now, 0, takes * SECOND);
    }
    let (loan, _) = world.workers[0].jobs.remove(1);
    world.workers[0].member.settle(&loan, Some(record(0, 1)));
    world.run(10 * SECOND);
    assert_eq!(world.coordinator.committed[&0], 1);

    let member = &mut world.workers[0].member;
    member.set_paused(partition(0), true);
    assert_eq!(member.redeliver(world.now), None);
    member.set_paused(partition(0), false);
    let (again, loan) = member.redeliver(world.now).unwrap();
    assert_eq!((again, member.redeliver(world.now)), (record(0, 1), None));
    // A transaction marker follows.
    member.skip_between_leases(&partition(0), Offset(3)..Offset(4));
    world.done.insert((0, 3), 1);
    world.workers[0].jobs.push((loan, world.now));
    world.run(10 * SECOND);
    assert_eq!(world.coordinator.committed[&0], 4);
}

#[test]
fn a_record_that_takes_too_long_goes_to_others_and_its_member_stays_out_until_it_is_back() {
    let mut world = idle_worker();
    world.workers[0].take(world.now, 0, 400 * SECOND);
    world.run(301 * SECOND);
    assert_eq!(world.workers[0].member.status(&world.workers[0].jobs[0].0), LoanStatus::Stale);
    world.run(90 * SECOND);
    assert_eq!(world.shares(), [0]);
    world.run(20 * SECOND);
    assert_eq!(
        (world.shares(), world.coordinator.committed[&0]),
        (vec![6], 0),
        "it is done too late to count"
    );
}

#[test]
fn leaving_member_commits_what_finishes_in_time_and_reports_the_rest() {
    let mut world = idle_worker();
    for (index, takes) in [(0, 2), (0, 60), (0, 1), (1, 2)] {
        world.workers[0].take(world.now, index, takes * SECOND);
    }
    let error = world.leave(0).unwrap_err();
    let (topic, partition) = partition(0);
    assert_eq!(error.uncommitted, [Uncommitted { topic, partition, offsets: Offset(1)..Offset(3) }]);
    assert_eq!((error.cause, world.coordinator.committed[&0], world.coordinator.committed[&1]), (None, 1, 1));
}

#[test]
fn leaving_without_a_broker_is_reported() {
    let mut world = idle_worker();
    world.workers[0].take(world.now, 4, SECOND);
    world.workers[0].is_cut_off = true;
    let error = world.leave(0).unwrap_err();
    assert_eq!(
        error.to_string(),
        "leaving group \"billing\": timed out waiting for the group's coordinator; not committed, so the next members get them again: \
         orders/4 offsets 0 to 0"
    );
    assert!(
        matches!(error.into(), ClientError::TimedOut { waited_for, .. } if waited_for.contains("orders/4"))
    );
}
