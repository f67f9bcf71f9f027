//! Programs that go over to the other protocol while they read, in one group, whatever they, the log and the coordinator go through.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ringmain_shard::time::Mono;

use super::assigned_client::AssignedClient;
use super::client::{Client, PARTITIONS};
use super::consumers::world;
use super::world::{TOPIC, World, commit};
use crate::groups::{Answer, Caller, Ticket};

const PROGRAMS: usize = 5;

#[derive(Clone, Debug)]
enum Step {
    /// Starts with the consumer protocol, or else the classic one; ends before, if it runs.
    Start(usize, bool),
    Stop(usize),
    Crash(usize),
    /// All programs act, then so much time passes, in ms.
    Turns(u8, u16),
    /// A program commits an offset of one of the partitions that it reads.
    Commit(usize, usize),
    /// The log is done with so many batches, and refuses the next one.
    Write(u8, bool),
    /// Whether the log takes its time from now on.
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
        3 => (program, 0..PARTITIONS as usize).prop_map(|(program, place)| Step::Commit(program, place)),
        3 => (0..4_u8, prop::bool::weighted(0.3)).prop_map(|(batches, fails)| Step::Write(batches, fails)),
        1 => any::<bool>().prop_map(Step::Slow),
        1 => Just(Step::Restart),
    ]
}

/// It speaks one of the protocols at a time.
#[derive(Debug)]
struct Program {
    classic: Client,
    assigned: AssignedClient,
}

impl Program {
    /// With the classic protocol the first two read on while they join. The last two have ids that they keep, with either protocol.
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
    /// Offsets only grow, over all partitions: each is known by its number.
    offset: i64,
    commits: Vec<(Ticket, u32, i64)>,
    acknowledged: BTreeMap<u32, i64>,
}

impl Run {
    fn new() -> Self {
        Self {
            world: world(&[(TOPIC, PARTITIONS)]),
            programs: (0..PROGRAMS).map(Program::new).collect(),
            offset: 0,
            commits: Vec::new(),
            acknowledged: BTreeMap::new(),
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
            Step::Commit(program, place) => self.commit(program, place),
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

    fn commit(&mut self, program: usize, place: usize) {
        let program = &self.programs[program];
        let reads = program.reads(self.world.now.mono);
        let (Some(from), Some(&partition)) = (program.caller(), reads.get(place % reads.len().max(1))) else {
            return;
        };
        self.offset += 1;
        let ticket = self.world.ask(commit(from, partition, self.offset));
        self.commits.push((ticket, partition, self.offset));
    }

    /// How many partitions are read.
    fn check(&self) -> usize {
        let mut readers: BTreeMap<u32, usize> = BTreeMap::new();
        for (place, program) in self.programs.iter().enumerate() {
            for partition in program.reads(self.world.now.mono) {
                let other = readers.insert(partition, place);
                assert_eq!(other, None, "two read partition {partition}: {:?}", self.programs);
            }
        }
        readers.len()
    }

    fn check_offsets(&mut self) {
        for (ticket, partition, offset) in core::mem::take(&mut self.commits) {
            match self.world.take(ticket) {
                None => self.commits.push((ticket, partition, offset)),
                Some(Answer::Commit(Ok(results))) => {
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

    /// Nothing happens for so many seconds but what programs do by themselves: then everything is read.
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
    // The same steps each time; PROPTEST_RNG_SEED makes others.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(848), ..ProptestConfig::with_cases(400) })]

    #[test]
    fn no_partition_has_two_readers_and_each_has_one_in_the_end_whichever_protocol_they_speak(
        steps in prop::collection::vec(step(), 1..80),
        // Done at once of what takes long.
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
        // What the log holds is what the coordinator knows.
        run.world.restart();
        run.rest(60);
    }
}
