//! Injects process, network and disk faults in a seeded order, one or two at a time, and repairs them again.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::skip::skip;
use ringmain_tests::wait::wait_until;

use super::commits::Commits;
use super::load::Load;
use super::network::{Host, Network};
use super::nodes::Nodes;
use super::report::{FailoverError, FailoverReport};
use super::{NODES, TOPIC, WHOLE_WITHIN, create_topic};
use crate::crash::dice::Dice;
use crate::fulldisk::image::{Filesystem, Mounted, make_ext4, obstacle};
use crate::siege::error::SiegeError;

/// Disk space for the logs of all shards and for the segments they flush.
const DISK_BYTES: u64 = 1 << 30;
/// Additional disk space for each record that a run may write: its maximum size, including its part of the batch overhead.
const RECORD_BYTES: u64 = 100;
/// The space left on a full disk: less than one log file.
const ROOM_BYTES: u64 = 1 << 20;
const PARTITIONS: u32 = 4;
/// A node that was asked to stop is killed after this time.
const STOPPED_WITHIN: Duration = Duration::from_secs(15);
/// A partition with an acknowledgement this recent counts as available. No fault lasts less than this.
const SERVED: Duration = Duration::from_millis(200);
/// The upper bound for the time without an acknowledgement when one node is lost.
const GOAL: Duration = Duration::from_secs(2);

/// The options of a chaos run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosOptions {
    /// How long faults are injected.
    pub lasts: Duration,
    /// Determines the faults and their timing.
    pub seed: u64,
    /// Records per second.
    pub rate: u32,
}

/// A fault that affects one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Killed,
    AllKilled,
    Stopped,
    CutOff,
    CutOneWay,
    CutFromClients,
    DiskFull,
    OtherShards,
}

impl Fault {
    /// All faults: first those that work on every machine, then those that need a private network, then those that need filesystems.
    const ALL: [Self; 8] = [
        Self::Killed,
        Self::AllKilled,
        Self::Stopped,
        Self::OtherShards,
        Self::CutOff,
        Self::CutOneWay,
        Self::CutFromClients,
        Self::DiskFull,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Killed => "nodes killed",
            Self::AllKilled => "all nodes killed",
            Self::Stopped => "nodes stopped",
            Self::CutOff => "nodes cut off",
            Self::CutOneWay => "cuts one way",
            Self::CutFromClients => "nodes cut from clients",
            Self::DiskFull => "disks full",
            Self::OtherShards => "restarts with another shard count",
        }
    }
}

/// Returns the second fault, adjusted so that it has an effect: it spares a node that is already dead, and no node gets the same fault
/// twice.
fn beside((first, hit): (Fault, usize), (second, node): (Fault, usize)) -> Option<(Fault, usize)> {
    let is_cut = first == Fault::CutOff && matches!(second, Fault::CutOneWay | Fault::CutFromClients);
    match first {
        Fault::AllKilled => None,
        _ if node == hit && (first == Fault::Killed || first == second || is_cut) => {
            Some((second, (node + 1) % NODES))
        }
        _ => Some((second, node)),
    }
}

struct Chaos {
    nodes: Nodes,
    network: Option<Network>,
    dice: Dice,
    done: BTreeMap<&'static str, u32>,
    /// The longest time without an acknowledgement, for each fault that occurred on its own.
    gaps: BTreeMap<&'static str, Vec<Duration>>,
}

/// Injects faults for the requested time, and checks what clients saw.
///
/// # Errors
/// Returns an error if the cluster does not start or does not recover.
pub fn run(options: ChaosOptions, network: Option<Network>) -> Result<FailoverReport, FailoverError> {
    let nodes = Nodes::new(network.clone())?;
    let dice = Dice::new(options.seed, 0);
    let mut chaos = Chaos { nodes, network, dice, done: BTreeMap::new(), gaps: BTreeMap::new() };
    let ended = chaos.run(options);
    chaos.nodes.explain(ended, FailoverReport::is_sound)
}

/// Gives each node its own disk of `bytes` bytes.
fn mount_disks(nodes: &mut Nodes, bytes: u64) -> Result<(), FailoverError> {
    if let Some(why) = obstacle() {
        skip("failover, full disks", &why);
        return Ok(());
    }
    for node in 0..NODES {
        let image = nodes.scratch().join(format!("disk-{}.img", node + 1));
        make_ext4(&image, bytes).map_err(reported)?;
        let point = nodes.scratch().join(format!("disk-{}", node + 1));
        let disk = Mounted::image(&image, point, Filesystem::Ext4).map_err(reported)?;
        nodes.set_data(node, disk.path().join("data"));
        nodes.disks.push(disk);
    }
    Ok(())
}

fn reported(error: SiegeError) -> FailoverError {
    std::io::Error::other(error.to_string()).into()
}

impl Chaos {
    fn run(&mut self, options: ChaosOptions) -> Result<FailoverReport, FailoverError> {
        // Outside the private network's namespaces, the disks would stay mounted if this process were killed.
        if self.network.is_some() {
            let records = u64::from(options.rate) * options.lasts.as_secs();
            mount_disks(&mut self.nodes, DISK_BYTES + records * RECORD_BYTES)?;
        }
        self.nodes.start_all()?;
        create_topic(&self.nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
        let load = Load::start(&self.nodes, &self.nodes.brokers(), options.rate, PARTITIONS)?;
        let commits = Commits::start(self.nodes.brokers())?;
        self.go_on(options, &load)?;
        let mut history = load.finish(&self.nodes)?;
        commits.finish(&self.nodes.brokers(), &mut history)?;
        let lost = [Fault::Killed, Fault::Stopped, Fault::CutOff].map(Fault::name);
        Ok(FailoverReport {
            done: core::mem::take(&mut self.done),
            gaps: lost.iter().filter_map(|name| self.gaps.get(name)).flatten().copied().collect(),
            longest: self.gaps.iter().filter_map(|(name, gaps)| Some((*name, *gaps.iter().max()?))).collect(),
            goals: Some([GOAL; 2]),
            history,
        })
    }

    fn go_on(&mut self, options: ChaosOptions, load: &Load) -> Result<(), FailoverError> {
        // At low rates, each partition gets a record less often than that.
        let served = SERVED + 2 * Duration::from_secs(PARTITIONS.into()) / options.rate;
        let watch = Stopwatch::start();
        while watch.left_of(options.lasts).is_some() {
            let client = self.nodes.wait_until_healthy(WHOLE_WITHIN)?;
            load.wait(self.dice.milliseconds(200, 3_000));
            load.look_at_ends(&client);
            // Choose both faults before injecting either, because finding the leader takes long afterwards.
            let (fault, node) = self.choose();
            let second = self.dice.once_in(3).then(|| self.choose());
            let second = second.and_then(|second| beside((fault, node), second));
            load.begin_gap();
            self.begin(fault, node)?;
            if let Some((fault, node)) = second {
                load.wait(self.dice.milliseconds(0, 800));
                self.begin(fault, node)?;
            }
            load.wait(self.dice.milliseconds(300, 5_000));
            self.put_right()?;
            if !wait_until(WHOLE_WITHIN, || load.open_gap() < served) {
                let message = "records are not taken again, though nothing is wrong any more";
                return Err(FailoverError::NotHealthy(message.to_owned()));
            }
            if second.is_none() {
                self.gaps.entry(fault.name()).or_default().push(load.longest_gap());
            }
        }
        Ok(())
    }

    fn choose(&mut self) -> (Fault, usize) {
        let kinds = match (&self.network, self.nodes.disks.is_empty()) {
            (None, _) => 4,
            (Some(_), true) => 7,
            (Some(_), false) => 8,
        };
        let fault = Fault::ALL[self.dice.between(0, kinds - 1) as usize];
        let partition = self.dice.between(0, u64::from(PARTITIONS) - 1) as usize;
        let any = self.dice.between(0, NODES as u64 - 1) as usize;
        // Prefer the leader as the target, if it can be determined.
        let leader = self.dice.once_in(2).then(|| self.nodes.leader(TOPIC, partition, Duration::ZERO));
        (fault, leader.and_then(Result::ok).unwrap_or(any))
    }

    fn begin(&mut self, fault: Fault, node: usize) -> Result<(), FailoverError> {
        // A node that has crashed must not be mistaken for one that was killed.
        self.look_for_fallen()?;
        *self.done.entry(fault.name()).or_default() += 1;
        println!("{} ({})", fault.name(), node + 1);
        let other = (node + self.dice.between(1, NODES as u64 - 1) as usize) % NODES;
        match (fault, &self.network) {
            (Fault::Killed, _) => self.nodes.kill(node)?,
            (Fault::AllKilled, _) => (0..NODES).try_for_each(|node| self.nodes.kill(node))?,
            (Fault::Stopped, _) => self.nodes.stop(node)?,
            (Fault::OtherShards, _) => {
                // A paused node handles the stop request only once it is resumed.
                self.nodes.go_on(node)?;
                if !self.nodes.end(node, STOPPED_WITHIN)? {
                    *self.done.entry("nodes that did not stop when asked to").or_default() += 1;
                }
                self.nodes.shards[node] = 3 - self.nodes.shards[node];
                self.nodes.start(node)?;
            }
            (Fault::DiskFull, _) => self.nodes.disks[node].leave(ROOM_BYTES).map_err(reported)?,
            (Fault::CutOff, Some(network)) => network.isolate(node)?,
            (Fault::CutOneWay, Some(network)) => network.cut(Host::Node(node), other)?,
            (Fault::CutFromClients, Some(network)) => network.cut(Host::Clients, node)?,
            (Fault::CutOff | Fault::CutOneWay | Fault::CutFromClients, None) => {}
        }
        Ok(())
    }

    fn put_right(&mut self) -> Result<(), FailoverError> {
        self.network.iter().try_for_each(Network::heal)?;
        self.nodes.disks.iter().try_for_each(Mounted::clear).map_err(reported)?;
        for node in 0..NODES {
            self.nodes.go_on(node)?;
        }
        self.look_for_fallen()?;
        for node in 0..NODES {
            if !self.nodes.is_running(node) {
                self.nodes.start(node)?;
            }
        }
        Ok(())
    }

    fn look_for_fallen(&mut self) -> Result<(), FailoverError> {
        let fallen = (0..NODES).find(|&node| self.nodes.has_ended(node));
        fallen.map_or(Ok(()), |node| Err(FailoverError::Ended(node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_fault_always_has_an_effect() {
        assert_eq!(beside((Fault::Killed, 2), (Fault::Stopped, 2)), Some((Fault::Stopped, 0)));
        assert_eq!(beside((Fault::Killed, 2), (Fault::Stopped, 1)), Some((Fault::Stopped, 1)));
        // Recreating the node's ballast file would free the space briefly, or permanently.
        assert_eq!(beside((Fault::DiskFull, 0), (Fault::DiskFull, 0)), Some((Fault::DiskFull, 1)));
        assert_eq!(beside((Fault::Stopped, 1), (Fault::Killed, 1)), Some((Fault::Killed, 1)));
        assert_eq!(beside((Fault::CutOff, 1), (Fault::CutFromClients, 1)), Some((Fault::CutFromClients, 2)));
        for (second, node) in Fault::ALL.into_iter().zip((0..NODES).cycle()) {
            assert_eq!(beside((Fault::AllKilled, 0), (second, node)), None);
        }
    }
}
