//! Property tests: under any member, log and coordinator failures, no partition has two readers and no offset is lost.

use std::time::Duration;

use proptest::prelude::*;
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_wire::collections::SortedMap;

use super::client::{Client, PARTITIONS};
use super::world::{World, nobody};
use crate::groups::GroupError;

const CLIENTS: usize = 5;

#[derive(Clone, Debug)]
enum Step {
    Start(usize),
    Stop(usize),
    Crash(usize),
    /// Number of rounds in which all clients act, and the time that passes after each, in ms.
    Turns(u8, u16),
    Commit(usize, u32),
    /// The log completes this many batches, and optionally rejects the next one.
    Write(u8, bool),
    /// Sets whether log writes are delayed.
    Slow(bool),
    /// The coordinator moves.
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let client = 0..CLIENTS;
    prop_oneof![
        3 => client.clone().prop_map(Step::Start),
        1 => client.clone().prop_map(Step::Stop),
        1 => client.clone().prop_map(Step::Crash),
        6 => (1..6_u8, prop_oneof![1..200_u16, 1..20_000_u16]).prop_map(|(turns, ms)| Step::Turns(turns, ms)),
        6 => (client, 0..PARTITIONS).prop_map(|(client, partition)| Step::Commit(client, partition)),
        3 => (0..4_u8, prop::bool::weighted(0.2)).prop_map(|(batches, fails)| Step::Write(batches, fails)),
        1 => any::<bool>().prop_map(Step::Slow),
        1 => Just(Step::Restart),
    ]
}

/// The offsets of one partition. They only increase, so each value identifies its commit.
#[derive(Debug, Default)]
struct Offsets {
    next: i64,
    acknowledged: Option<i64>,
}

struct Run {
    world: World,
    clients: Vec<Client>,
    offsets: SortedMap<u32, Offsets>,
}

impl Run {
    fn new() -> Self {
        let settings =
            GroupSettings { initial_rebalance_delay: Duration::from_secs(1), ..GroupSettings::default() };
        // The last two clients are static members.
        let client = |index: usize| Client::new("app", (index >= 3).then(|| format!("i{index}")).as_deref());
        Self {
            world: World::new(settings),
            clients: (0..CLIENTS).map(client).collect(),
            offsets: SortedMap::new(),
        }
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Start(client) => self.clients[client].start(),
            Step::Stop(client) => self.clients[client].stop(&mut self.world),
            Step::Crash(client) => self.clients[client].crash(),
            Step::Turns(turns, ms) => {
                for _ in 0..turns {
                    self.turn();
                    self.world.wait(Duration::from_millis(ms.into()));
                }
            }
            Step::Commit(client, position) => {
                let next = self.offsets.values().map(|offsets| offsets.next).max().unwrap_or(0) + 1;
                if let Some(partition) = self.clients[client].commit(&mut self.world, position, next) {
                    self.offsets.entry(partition).or_default().next = next;
                }
            }
            Step::Write(batches, fails) => self.world.write_some(batches, fails),
            Step::Slow(is_slow) => self.world.set_slow(is_slow),
            Step::Restart => self.world.restart(),
        }
        self.check();
    }

    fn turn(&mut self) {
        for client in &mut self.clients {
            client.turn(&mut self.world);
            for (partition, offset) in client.acknowledged.drain(..) {
                let acknowledged = &mut self.offsets.entry(partition).or_default().acknowledged;
                *acknowledged = (*acknowledged).max(Some(offset));
            }
        }
    }

    fn check(&mut self) {
        let mut owners: SortedMap<(i32, u32), usize> = SortedMap::new();
        for (index, client) in self.clients.iter().enumerate() {
            for (generation, partition) in client
                .reads()
                .into_iter()
                .flat_map(|(generation, has)| has.into_iter().map(move |partition| (generation, partition)))
            {
                let other = owners.insert((generation, partition), index);
                assert_eq!(other, None, "two read partition {partition} in generation {generation}");
            }
        }
        for (&partition, offsets) in &self.offsets {
            let committed = self.world.committed(partition);
            assert!(committed >= offsets.acknowledged, "{partition}: {committed:?} after {offsets:?}");
            assert!(committed <= Some(offsets.next), "{partition}: {committed:?} was never committed");
        }
    }

    /// Ends all faults, then checks that every running client soon reads its assignment and that the log matches the coordinator's state.
    fn heal(&mut self) {
        self.world.is_slow = false;
        self.world.poll();
        self.clients[0].start();
        let mut shares = Vec::new();
        for _ in 0..1_000 {
            self.turn();
            self.check();
            let reads: Vec<_> = self.clients.iter().filter_map(Client::reads).collect();
            shares = reads.iter().map(|(_, partitions)| partitions.len()).collect();
            let running = self.clients.iter().filter(|client| client.is_running()).count();
            let same = reads.windows(2).all(|pair| pair[0].0 == pair[1].0);
            if same && reads.len() == running && shares.iter().sum::<usize>() == PARTITIONS as usize {
                self.world.restart();
                self.check();
                return;
            }
            self.world.wait(Duration::from_millis(500));
        }
        panic!("after 500 s without faults members still have {shares:?}: {:?}", self.clients);
    }
}

#[test]
fn recreated_group_takes_no_assignments_from_its_predecessor() {
    let mut run = Run::new();
    // The first member leaves before the log has stored its assignments, and the group is removed with it.
    let join = [Step::Slow(true), Step::Start(1), Step::Turns(2, 1), Step::Turns(2, 1_000)];
    let follow = [Step::Start(0), Step::Stop(1), Step::Turns(2, 1), Step::Turns(2, 1_000)];
    join.iter().chain(&follow).for_each(|step| run.take(step));
    run.heal();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn nobody_reads_what_another_reads_and_acknowledged_offsets_stay(
        steps in prop::collection::vec(step(), 1..80)
    ) {
        let mut run = Run::new();
        steps.iter().for_each(|step| run.take(step));
        run.heal();
        prop_assert_eq!(run.world.commit(nobody(), 0, 1), Err(GroupError::UnknownMember));
    }
}
