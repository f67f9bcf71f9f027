//! Opens the connections of a run and assigns the partitions that each one writes or reads.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::client_loop::{Begins, Cast, ConsumerLink, ReaderRole};
use crate::clock::nanoseconds;
use crate::scenario::{Keys, Scenario};
use crate::target::{Link, Partition, Producer, Target, TargetError};
use crate::traffic::Route;

/// Time allowed for reading everything back after the last record.
pub(super) const READ_BACK_MAX: Duration = Duration::from_secs(8);

/// A partition and the address of its owner.
type Destination = (Partition, SocketAddr);

/// Connects all producers and consumers, and returns them with the producers' routes. `owners` holds the address of each partition's owner,
/// by topic.
pub(super) fn assemble(
    target: &mut dyn Target,
    scenario: &Scenario,
    owners: &[Vec<SocketAddr>],
    run: u64,
    verify: bool,
) -> Result<(Cast, Vec<Vec<Route>>), TargetError> {
    let destinations: Vec<Destination> =
        owners.iter().zip(0..).flat_map(|(owners, topic)| destinations(topic, owners)).collect();
    let mut producers = Vec::new();
    let mut routes = Vec::with_capacity(scenario.producers as usize);
    for producer in 0..scenario.producers as usize {
        let destinations = partitions_of_producer(scenario, &destinations, producer);
        routes.push(connect_producer(target, &destinations, &mut producers)?);
    }
    for idle in 0..scenario.idle_connections as usize {
        let (_, address) = destinations[idle % destinations.len()];
        producers.push(target.connect_producer(address)?);
    }
    let parts = reader_parts(scenario, verify);
    let mut consumers = Vec::new();
    for (reader, &(_, count)) in parts.iter().enumerate() {
        for consumer in 0..count {
            let destinations = destinations.iter().skip(consumer).step_by(count);
            connect_consumer(target, destinations, reader, &mut consumers)?;
        }
    }
    let readers = parts.into_iter().map(|(part, _)| part).collect();
    Ok((Cast { run, producers, consumers, readers, leaders: target.leaders() }, routes))
}

fn destinations(topic: u32, owners: &[SocketAddr]) -> impl Iterator<Item = Destination> {
    owners.iter().zip(0..).map(move |(&owner, index)| (Partition { topic, index }, owner))
}

/// Returns a producer's partitions. With keys, that is all of them; without, they are assigned round-robin, at least one per producer.
fn partitions_of_producer(
    scenario: &Scenario,
    destinations: &[Destination],
    producer: usize,
) -> Vec<Destination> {
    if scenario.keys != Keys::None {
        return destinations.to_vec();
    }
    let step = (scenario.producers as usize).min(destinations.len());
    destinations.iter().skip(producer % destinations.len()).step_by(step).copied().collect()
}

/// Opens one connection per distinct address, and returns the route to each partition.
fn connect_producer(
    target: &mut dyn Target,
    destinations: &[Destination],
    producers: &mut Vec<Link<dyn Producer>>,
) -> Result<Vec<Route>, TargetError> {
    let mut links = BTreeMap::new();
    let mut routes = Vec::with_capacity(destinations.len());
    for &(partition, address) in destinations {
        let link = match links.get(&address) {
            Some(&link) => link,
            None => {
                producers.push(target.connect_producer(address)?);
                links.insert(address, producers.len() - 1);
                producers.len() - 1
            }
        };
        routes.push(Route { partition, link });
    }
    Ok(routes)
}

/// Returns each reader and the number of consumers among which it splits the partitions.
fn reader_parts(scenario: &Scenario, verify: bool) -> Vec<(ReaderRole, usize)> {
    let mut parts = Vec::new();
    if scenario.consumers > 0 {
        let live = ReaderRole { begins: Begins::At(0), measured: true, awaited: true };
        parts.extend((0..scenario.fan_out).map(|_| (live, scenario.consumers as usize)));
    } else if verify {
        parts.push((ReaderRole { begins: Begins::AfterTraffic, measured: false, awaited: true }, 1));
    }
    let load = scenario.load();
    // Spread the start times over the measured window, so that each reader has a larger backlog than the previous one.
    let step = load.measured / (scenario.catch_up_readers + 1);
    parts.extend((1..=scenario.catch_up_readers).map(|reader| {
        let begins = Begins::At(nanoseconds(load.warm_up + step * reader));
        (ReaderRole { begins, measured: false, awaited: false }, 1)
    }));
    parts
}

fn connect_consumer<'a>(
    target: &mut dyn Target,
    destinations: impl Iterator<Item = &'a Destination>,
    reader: usize,
    consumers: &mut Vec<ConsumerLink>,
) -> Result<(), TargetError> {
    let mut by_address: BTreeMap<SocketAddr, Vec<Partition>> = BTreeMap::new();
    for &(partition, address) in destinations {
        by_address.entry(address).or_default().push(partition);
    }
    let consumer = consumers.len();
    for (address, partitions) in by_address {
        let link = target.connect_consumer(address, &partitions)?;
        consumers.push(ConsumerLink { link, partitions, reader, consumer });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dealt(producers: u32, partitions: u32) -> Vec<Vec<u32>> {
        let scenario = Scenario { producers, ..Scenario::default() };
        let destinations: Vec<Destination> =
            destinations(0, &vec!["127.0.0.1:1".parse().unwrap(); partitions as usize]).collect();
        let of_producer = |producer| {
            let destinations = partitions_of_producer(&scenario, &destinations, producer);
            destinations.iter().map(|(partition, _)| partition.index).collect()
        };
        (0..producers as usize).map(of_producer).collect()
    }

    #[test]
    fn partitions_are_dealt_out_to_producers() {
        assert_eq!(dealt(2, 5), [vec![0, 2, 4], vec![1, 3]]);
        assert_eq!(dealt(1, 3), [[0, 1, 2]]);
        assert_eq!(dealt(5, 2), [[0], [1], [0], [1], [0]]);
        assert_eq!(dealt(3, 3), [[0], [1], [2]]);
    }

    #[test]
    fn consumers_read_live_or_at_the_end_or_from_the_middle() {
        let live = Scenario { consumers: 3, fan_out: 2, ..Scenario::default() };
        let parts = reader_parts(&live, true);
        assert_eq!(parts.len(), 2);
        assert!(parts.iter().all(|(part, count)| part.measured && *count == 3));
        assert_eq!(reader_parts(&Scenario::default(), false), []);
        assert_eq!(reader_parts(&Scenario::default(), true)[0].0.begins, Begins::AfterTraffic);
        let late = Scenario { catch_up_readers: 1, ..Scenario::default() };
        assert_eq!(reader_parts(&late, false)[0].0.begins, Begins::At(7_000_000_000));
    }
}
