//! Tests of applications that switch protocols while reading in one group, under random application, log and coordinator failures.

use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedMap;

use super::assigned_client::AssignedClient;
use super::client::{Client, PARTITIONS};
use super::consumers::world;
use super::world::{TOPIC, World, commit};
use crate::groups::{Caller, GroupReply, Ticket};

const PROGRAMS: usize = 5;

#[derive(Clone, Debug)]
enum Step {
    /// Starts an application with the consumer protocol (`true`) or the classic one, stopping it first if it is running.
    Start(usize, bool),
    Stop(usize),
    Crash(usize),
    /// Number of rounds in which all applications act, and the time that passes after each, in ms.
    Turns(u8, u16),
    /// An application commits an offset for one of the partitions that it reads.
    Commit(usize, usize),
    /// The log completes this many batches, and optionally rejects the next one.
    Write(u8, bool),
    /// Sets whether log writes are delayed.
    Slow(bool),
    /// The coordinator moves.
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let program = 0..PROGRAMS;
    prop_oneof![
        5 => (program.clone(), any::<bool>()).prop_map(|(program, assigned)| Step::Start(program, assigned)),
        1 => program.clone().prop_map(Step::Stop),
        1 => program.clone().prop_map(Step::Crash),
        9 => (1..8_u8, prop_oneof![1..900_u16, 1..9_000_u16]).prop_map(|(turns, ms)| Step::Turns(turns, ms)),
        3 => (program, 0..PARTITIONS as usize).prop_map(|(program, position)| Step::Commit(program, position)),
        3 => (0..4_u8, prop::bool::weighted(0.3)).prop_map(|(batches, fails)| Step::Write(batches, fails)),
        1 => any::<bool>().prop_map(Step::Slow),
        1 => Just(Step::Restart),
    ]
}

/// An application that uses one of the two protocols at a time.
#[derive(Debug)]
struct Program {
    classic: Client,
    assigned: AssignedClient,
}

impl Program {
    /// Creates application `number`. With the classic protocol, the first two are cooperative. The last two are static members with either
    /// protocol.
    fn new(number: usize) -> Self {
        let classic = match number {
            0 | 1 => Client::cooperative("app"),
            2 => Client::new("app", None),
            _ => Client::new("app", Some(&format!("i{number}"))),
        };
        Self { classic, assigned: AssignedClient::new(number) }
    }

    fn is_running(&self) -> bool {
        self.classic.is_running() || self.assigned.is_running
    }

    fn start(&mut self, world: &mut World, is_assigned: bool) {
        self.stop(world);
        if is_assigned {
            self.assigned.begin();
        } else {
            self.classic.start();
        }
    }

    fn stop(&mut self, world: &mut World) {
        self.classic.stop(world);
        self.assigned.stop(world);
    }

    fn crash(&mut self) {
        self.classic.crash();
        self.assigned.end();
    }

    fn turn(&mut self, world: &mut World) {
        self.classic.turn(world);
        self.assigned.turn(world);
    }

    fn reads(&self, now: Mono) -> Vec<u32> {
        let assigned = self.assigned.reads(now).map(|partition| partition.index.get());
        self.classic.holds(now).chain(assigned).collect()
    }

    fn caller(&self) -> Option<Caller> {
        self.classic.caller().or_else(|| self.assigned.caller())
    }
}

struct Run {
    world: World,
    programs: Vec<Program>,
    /// Offsets increase across all partitions, so each value identifies its commit.
    offset: i64,
    commits: Vec<(Ticket, u32, i64)>,
    acknowledged: SortedMap<u32, i64>,
}

impl Run {
    fn new() -> Self {
        Self {
            world: world(&[(TOPIC, PARTITIONS)]),
            programs: (0..PROGRAMS).map(Program::new).collect(),
            offset: 0,
            commits: Vec::new(),
            acknowledged: SortedMap::new(),
        }
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Start(program, is_assigned) => self.programs[program].start(&mut self.world, is_assigned),
            Step::Stop(program) => self.programs[program].stop(&mut self.world),
            Step::Crash(program) => self.programs[program].crash(),
            Step::Turns(turns, ms) => {
                for _ in 0..turns {
                    self.turn();
                    self.world.wait(Duration::from_millis(ms.into()));
                }
            }
            Step::Commit(program, position) => self.commit(program, position),
            Step::Write(batches, fails) => self.world.write_some(batches, fails),
            Step::Slow(is_slow) => self.world.set_slow(is_slow),
            Step::Restart => self.world.restart(),
        }
        self.check();
        self.check_offsets();
    }

    fn turn(&mut self) {
        for program in 0..PROGRAMS {
            self.programs[program].turn(&mut self.world);
            self.check();
        }
    }

    fn commit(&mut self, program: usize, index: usize) {
        let program = &self.programs[program];
        let reads = program.reads(self.world.now.mono);
        let (Some(from), Some(&partition)) = (program.caller(), reads.get(index % reads.len().max(1))) else {
            return;
        };
        self.offset += 1;
        let ticket = self.world.send_request(commit(from, partition, self.offset));
        self.commits.push((ticket, partition, self.offset));
    }

    /// Checks that no partition has two readers, and returns how many partitions are being read.
    fn check(&self) -> usize {
        let mut readers: SortedMap<u32, usize> = SortedMap::new();
        for (index, program) in self.programs.iter().enumerate() {
            for partition in program.reads(self.world.now.mono) {
                let other = readers.insert(partition, index);
                assert_eq!(other, None, "two read partition {partition}: {:?}", self.programs);
            }
        }
        readers.len()
    }

    fn check_offsets(&mut self) {
        for (ticket, partition, offset) in core::mem::take(&mut self.commits) {
            match self.world.take(ticket) {
                None => self.commits.push((ticket, partition, offset)),
                Some(GroupReply::Commit(Ok(results))) => {
                    assert_eq!(results, [Ok(())]);
                    self.acknowledged.insert(partition, offset);
                }
                Some(_) => {}
            }
        }
        for (&partition, &offset) in &self.acknowledged {
            let committed = self.world.committed(partition);
            assert!(committed >= Some(offset), "{partition}: {committed:?} after {offset}");
        }
    }

    /// Runs the applications undisturbed for `seconds`, then checks that every partition is being read.
    fn rest(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.turn();
            self.world.wait(Duration::from_secs(1));
        }
        self.check_offsets();
        assert_eq!(self.check(), PARTITIONS as usize, "after {seconds} quiet seconds: {:?}", self.programs);
    }
}

proptest! {
    // A fixed seed gives the same steps on every run. Set PROPTEST_RNG_SEED for others.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(848), ..ProptestConfig::with_cases(400) })]

    #[test]
    fn no_partition_has_two_readers_and_each_has_one_in_the_end_whichever_protocol_they_speak(
        steps in prop::collection::vec(step(), 1..80),
        // Steps of long-running work done at a time.
        pace in prop_oneof![Just(usize::MAX), 1..60_usize],
    ) {
        let mut run = Run::new();
        run.world.steps = pace;
        steps.iter().for_each(|step| run.take(step));
        run.world.is_slow = false;
        run.world.steps = usize::MAX;
        run.world.poll();
        if !run.programs.iter().any(Program::is_running) {
            run.programs[0].start(&mut run.world, false);
        }
        run.rest(300);
        // The log matches the coordinator's state.
        run.world.restart();
        run.rest(60);
    }
}
