//! Failover tests on three node processes, mostly under load. The scenarios are: repeated loss of the leader, measuring the time without
//! responses; seeded process, network and disk faults; one node that is paused, empty, misconfigured or idle; a rolling upgrade; and a
//! fault-free run in which no leader may change. Whenever records are written, the [history](ringmain_sim::history) of everything that clients saw
//! is checked.

mod chaos;
mod commits;
mod follower;
mod groups;
mod growth;
mod idle;
mod keys;
mod links;
mod load;
mod mishaps;
mod network;
mod node;
mod nodes;
mod partitions;
mod queues;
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
use ringmain_tests::wait::wait_until;

pub use chaos::{ChaosOptions, run as run_chaos};
pub use follower::run as run_follower;
pub use groups::{GroupsReport, run as run_groups};
pub use growth::run as run_growth;
pub use idle::run as run_idle;
pub use keys::{install_checker, run as run_keys};
pub use links::run as run_links;
pub(crate) use load::Load;
pub use mishaps::run as run_mishaps;
pub use network::{Network, OwnNetwork, obstacle};
pub use node::run_command_line;
pub(crate) use nodes::Nodes;
pub use partitions::run as run_partitions;
pub use queues::{run as run_queues, run_if_queue_workers};
pub(crate) use report::evaluate;
pub use report::{FailoverError, FailoverReport};
pub use secure::run as run_secure;
pub use steady::run as run_steady;
pub(crate) use sweeper::Sweeper;
pub use upgrade::run as run_upgrade;
pub use workers::{run as run_workers, run_if_worker};

/// The environment variable with the path of another build, which a process with that name executes instead.
const OTHER_BUILD: &str = "FAILOVER_OTHER_BUILD";
const NODES: usize = 3;
pub(crate) const TOPIC: &str = "orders";
/// How long a cluster may take to become healthy again.
pub(crate) const WHOLE_WITHIN: Duration = Duration::from_secs(30);
/// How long records are sent before and after a node is lost.
const AROUND: Duration = Duration::from_millis(1_500);

/// How a node is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Loss {
    /// The process is killed (SIGKILL) and restarted.
    Killed,
    /// The process is paused (SIGSTOP) and resumed later.
    Stopped,
    /// The node is isolated from the network; needs root.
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

    /// Returns the upper bounds for the median and the maximum time without an acknowledgement.
    const fn goals(self) -> [Duration; 2] {
        let median = match self {
            // The node's host notifies the other nodes immediately.
            Self::Killed => Duration::from_millis(500),
            Self::Stopped | Self::Cut => Duration::from_secs(1),
        };
        [median, Duration::from_secs(2)]
    }
}

/// The options of a failover run.
#[derive(Clone, Copy, Debug)]
pub struct FailoverOptions {
    /// How often the leader is lost.
    pub times: usize,
    /// How the leader is lost.
    pub loss: Loss,
    /// Records per second.
    pub rate: u32,
}

/// Loses the leader the requested number of times, and checks what clients saw.
///
/// # Errors
/// Returns an error if the cluster does not start or does not recover.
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
    // Use one partition, so that acknowledgements from unaffected nodes cannot mask the outage.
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
        // Wait before the lost node is back, because it could otherwise resume as leader itself.
        if !wait_until(WHOLE_WITHIN, || load.open_gap() < AROUND) {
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
