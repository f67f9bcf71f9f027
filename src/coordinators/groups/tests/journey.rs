//! Scenario test: 3 consumers share 10 partitions, and a fourth joins.

use std::time::Duration;

use ringmain_metadata::coordinator_settings::GroupSettings;

use super::client::{Client, PARTITIONS};
use super::world::World;

const TURN: Duration = Duration::from_millis(100);

/// Runs all clients until the running ones read in the same generation. Returns how long that took and each one's partition count.
fn settle(world: &mut World, clients: &mut [Client]) -> (Duration, Vec<usize>) {
    let began = world.now.mono;
    loop {
        clients.iter_mut().for_each(|client| client.turn(world));
        let reads: Vec<_> = clients.iter().filter(|client| client.is_running()).map(Client::reads).collect();
        let generations = reads.iter().map(|reads| reads.as_ref().map(|(generation, _)| *generation));
        let mut generations: Vec<_> = generations.collect();
        generations.dedup();
        if let [Some(_)] = generations[..] {
            let mut owned = [0; PARTITIONS as usize];
            reads
                .iter()
                .flatten()
                .flat_map(|(_, partitions)| partitions.clone())
                .for_each(|it| owned[it as usize] += 1);
            if owned == [1; PARTITIONS as usize] {
                let mut shares: Vec<usize> =
                    reads.iter().flatten().map(|(_, partitions)| partitions.len()).collect();
                shares.sort_unstable_by(|a, b| b.cmp(a));
                return (world.now.mono.since(began), shares);
            }
        }
        world.wait(TURN);
        assert!(world.now.mono.since(began) < Duration::from_secs(60), "{clients:?}");
    }
}

#[test]
fn fourth_consumer_gets_its_assignment_within_five_seconds_and_no_commit_is_lost() {
    let mut world = World::new(GroupSettings::default());
    let mut clients: Vec<Client> = ["c1", "c2", "c3", "c4"].map(|name| Client::new(name, None)).into();
    clients[..3].iter_mut().for_each(Client::start);
    let (_, shares) = settle(&mut world, &mut clients);
    assert_eq!(shares, [4, 3, 3]);
    for client in &mut clients[..3] {
        for position in 0..4 {
            client.commit(&mut world, position, 1_000 + i64::from(position));
            client.turn(&mut world);
        }
    }
    let before: Vec<_> = (0..PARTITIONS).map(|partition| world.committed(partition)).collect();
    assert!(before.iter().all(Option::is_some), "{before:?}");

    clients[3].start();
    let (took, shares) = settle(&mut world, &mut clients);
    assert_eq!(shares, [3, 3, 2, 2]);
    assert!(took <= Duration::from_secs(5), "{took:?}");
    let after: Vec<_> = (0..PARTITIONS).map(|partition| world.committed(partition)).collect();
    assert_eq!(after, before);

    clients[0].crash();
    let (took, shares) = settle(&mut world, &mut clients);
    assert_eq!(shares, [4, 3, 3]);
    assert!(took < Duration::from_secs(50), "a session timeout and a rebalance, not {took:?}");
}
