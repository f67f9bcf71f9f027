//! Three nodes as processes, mostly under load. The leader is lost again and again: how long nobody gets an answer. Or processes,
//! network and disks go wrong as a seed has it. Or one of them stands still, is empty, is told nonsense, or has nothing to do. Or
//! all are upgraded, one after the other. Or nothing goes wrong, and no leader may change. Wherever records are written, the
//! [history](crate::history) of all that clients saw is judged.

mod chaos;
mod commits;
mod follower;
mod groups;
mod growth;
mod idle;
mod load;
mod mishaps;
mod network;
mod node;
mod nodes;
mod partitions;
mod report;
mod secure;
mod steady;
mod sweeper;
mod upgrade;
mod workers;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use ringmain_client::CreateTopicRequest;
use ringmain_client::blocking::Client;

use crate::crash::clock::Stopwatch;
use load::Load;

pub use chaos::{ChaosOptions, run as run_chaos};
pub use follower::run as run_follower;
pub use groups::{GroupsReport, run as run_groups};
pub use growth::run as run_growth;
pub use idle::run as run_idle;
pub use mishaps::run as run_mishaps;
pub use network::{Network, OwnNetwork, obstacle};
pub use node::be_node;
pub(crate) use nodes::Nodes;
pub use partitions::run as run_partitions;
pub use report::{FailoverError, FailoverReport};
pub use secure::run as run_secure;
pub use steady::run as run_steady;
pub use upgrade::run as run_upgrade;
pub use workers::{run as run_workers, run_if_worker};

/// The name under which a proof's own binary is the command line.
const PROGRAM: &str = "ringmain";
/// In the environment of a process that is called so: the path of another build, which takes its place.
const OTHER_BUILD: &str = "FAILOVER_OTHER_BUILD";
const NODES: usize = 3;
const TOPIC: &str = "orders";
/// How long a cluster may take to be whole again.
pub(crate) const WHOLE_WITHIN: Duration = Duration::from_secs(30);
/// How long records are sent before a node is lost, and behind it.
const AROUND: Duration = Duration::from_millis(1_500);

/// How a node is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Loss {
    /// Its process ends (SIGKILL) and is started again.
    Killed,
    /// It stands still (SIGSTOP) and goes on later.
    Stopped,
    /// Nothing reaches it or comes from it; needs root.
    Cut,
}

impl Loss {
    const fn name(self) -> &'static str {
        match self {
            Self::Killed => "leaders killed",
            Self::Stopped => "leaders stopped",
            Self::Cut => "leaders cut off",
        }
    }

    /// Below what the time without an acknowledgement is to be, at the median and at most.
    const fn goals(self) -> [Duration; 2] {
        let median = match self {
            // Its host tells the others at once.
            Self::Killed => Duration::from_millis(500),
            Self::Stopped | Self::Cut => Duration::from_secs(1),
        };
        [median, Duration::from_secs(2)]
    }
}

/// What to do.
#[derive(Clone, Copy, Debug)]
pub struct FailoverOptions {
    /// How often the leader is lost.
    pub times: usize,
    /// How.
    pub loss: Loss,
    /// Records a second.
    pub rate: u32,
}

/// Loses the leader as often as asked for, and looks at what clients saw.
///
/// # Errors
/// When the cluster does not come up, or not again.
pub fn run(options: FailoverOptions, network: Option<Network>) -> Result<FailoverReport, FailoverError> {
    let mut nodes = Nodes::new(network.clone())?;
    let lost = lose(&mut nodes, options, network.as_ref());
    nodes.explain(lost, FailoverReport::is_sound)
}

fn lose(
    nodes: &mut Nodes,
    options: FailoverOptions,
    network: Option<&Network>,
) -> Result<FailoverReport, FailoverError> {
    nodes.start_all()?;
    // One partition: the nodes that are not hit must not answer for the one that is.
    create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, 1)?;
    let load = Load::start(nodes, &nodes.brokers(), options.rate, 1)?;
    let mut gaps = Vec::new();
    for _ in 0..options.times {
        nodes.wait_until_healthy(WHOLE_WITHIN)?;
        load.wait(AROUND);
        let leader = nodes.leader(TOPIC, 0, WHOLE_WITHIN)?;
        load.begin_gap();
        match (options.loss, network) {
            (Loss::Killed, _) => nodes.kill(leader)?,
            (Loss::Stopped, _) => nodes.stop(leader)?,
            (Loss::Cut, Some(network)) => network.isolate(leader)?,
            (Loss::Cut, None) => {
                return Err(std::io::Error::other("cutting needs a network of its own").into());
            }
        }
        load.wait(2 * AROUND);
        // Before the lost one is back, which could go on itself.
        if !wait_for(WHOLE_WITHIN, || load.open_gap() < AROUND) {
            return Err(FailoverError::NotHealthy(
                "nobody takes the place of the leader that is lost".to_owned(),
            ));
        }
        gaps.push(load.longest_gap());
        match (options.loss, network) {
            (Loss::Killed, _) => nodes.start(leader)?,
            (Loss::Stopped, _) => nodes.go_on(leader)?,
            (Loss::Cut, network) => network.into_iter().try_for_each(Network::heal)?,
        }
    }
    let history = load.finish(nodes)?;
    let done = BTreeMap::from([(options.loss.name(), options.times as u32)]);
    let goals = Some(options.loss.goals());
    Ok(FailoverReport { done, gaps, longest: BTreeMap::new(), goals, history })
}

fn create_topic(client: &Client, partitions: u32) -> Result<(), FailoverError> {
    client.create_topic(CreateTopicRequest {
        name: TOPIC.to_owned(),
        partitions,
        replication_factor: 3,
        ..CreateTopicRequest::default()
    })?;
    Ok(())
}

/// Waits for something that comes true by itself.
pub(crate) fn wait_for(limit: Duration, mut is_true: impl FnMut() -> bool) -> bool {
    let watch = Stopwatch::start();
    while !is_true() {
        if watch.left_of(limit).is_none() {
            return false;
        }
        std::thread::park_timeout(Duration::from_millis(20));
    }
    true
}
