//! `failover`: injects leader failures and other faults into a three-node cluster, and checks what clients observe.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ringmain_test_programs::failover::{
    self, ChaosOptions, FailoverError, FailoverOptions, FailoverReport, GroupsReport, Loss, Network,
    OwnNetwork, obstacle,
};
use ringmain_test_programs::siege::goals::{Format, Reporting};
use ringmain_tests::skip::skip;

/// Repeatedly fails the leader of a three-node cluster under load, and verifies everything that clients observed.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// Number of leader failures.
    #[arg(long, default_value_t = 5)]
    times: usize,
    /// How the leader fails.
    #[arg(long, value_enum, default_value_t = Loss::Killed)]
    loss: Loss,
    /// Instead, injects process, network and disk faults for this many seconds. Some faults need root.
    #[arg(long, value_name = "SECONDS", group = "instead")]
    chaos: Option<u64>,
    /// Instead, queries every node about consumer groups, and kills a coordinator.
    #[arg(long, group = "instead")]
    groups: bool,
    /// Instead, runs the client's example worker to bill orders, while workers join, leave and crash, and a node is killed.
    #[arg(long, group = "instead")]
    workers: bool,
    /// Instead, runs 200 workers of a queue for this many seconds, while workers and nodes are killed.
    #[arg(long, value_name = "SECONDS", group = "instead")]
    queues: Option<u64>,
    /// Instead, increments a key and schedules records while leaders are killed, paused and, as root, cut off.
    #[arg(long, group = "instead")]
    keys: bool,
    /// Instead, breaks the link between two nodes, and writes and reads through each. Needs root.
    #[arg(long, group = "instead")]
    links: bool,
    /// Instead, pauses a follower for 10 s, then gives it an empty disk, and compares latencies.
    #[arg(long, group = "instead")]
    follower: bool,
    /// Instead, leaves the nodes idle and measures their CPU and memory usage.
    #[arg(long, group = "instead")]
    idle: bool,
    /// Instead, creates this many partitions and kills a node that leads some of them.
    #[arg(long, value_name = "NUMBER", group = "instead", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    partitions: Option<u32>,
    /// Instead, causes problems that need an operator to fix, and checks what the nodes report.
    #[arg(long, group = "instead")]
    mishaps: bool,
    /// Instead, runs without faults on busy cores for this many seconds, and checks for elections.
    #[arg(long, value_name = "SECONDS", group = "instead")]
    steady: Option<u64>,
    /// Instead, performs a rolling upgrade from OLD, the previous release of `ringmain`, rolls all nodes back, and upgrades them for good.
    /// Without OLD, each node is only restarted, to end its `--hold-upgrade`.
    #[arg(long, value_name = "OLD", group = "instead", num_args = 0..=1)]
    upgrade: Option<Option<PathBuf>>,
    /// Instead, switches plaintext nodes to TLS one at a time, and then makes them reject plaintext.
    #[arg(long, group = "instead")]
    secure: bool,
    /// Instead, grows one node into a cluster and moves partitions between the nodes.
    #[arg(long, group = "instead")]
    growth: bool,
    /// Fail if a goal is missed. Use on an otherwise idle machine.
    #[arg(long)]
    strict: bool,
    /// Seed for the faults and their timing.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Records a second.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// The network that this process was started in.
    #[arg(long, hide = true)]
    network: Option<String>,
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    if arguments.keys
        && let Err(error) = failover::install_checker()
    {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    let wants_network =
        arguments.chaos.is_some() || arguments.keys || arguments.links || arguments.loss == Loss::Cut;
    if arguments.network.is_none() && wants_network {
        match obstacle() {
            None => return within_network(),
            Some(why) if arguments.chaos.is_none() && !arguments.keys => {
                skip("failover", &why);
                return ExitCode::SUCCESS;
            }
            Some(why) => skip("failover, cut networks", &why),
        }
    }
    match run(arguments) {
        Ok(is_sound) if is_sound => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Reruns this program inside its own network, because clients must share the network of their nodes.
fn within_network() -> ExitCode {
    let ended = OwnNetwork::make().and_then(|network| network.run_within(std::env::args_os().skip(1)));
    match ended {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("no network can be made: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<bool, FailoverError> {
    let Arguments { times, loss, chaos, groups, follower, idle, partitions, mishaps, .. } = arguments;
    let Arguments { steady, upgrade, secure, growth, strict, seed, rate, network, .. } = arguments;
    let reporting = Reporting { format: Format::Text, strict };
    if follower {
        return failover::run_follower(rate, reporting).map(|()| true);
    }
    if arguments.workers {
        return failover::run_workers(reporting).map(|()| true);
    }
    if let Some(seconds) = arguments.queues {
        return failover::run_queues(Duration::from_secs(seconds)).map(|()| true);
    }
    if idle {
        return failover::run_idle(reporting).map(|()| true);
    }
    if let Some(partitions) = partitions {
        return failover::run_partitions(partitions, reporting).map(|()| true);
    }
    if let Some(seconds) = steady {
        return failover::run_steady(Duration::from_secs(seconds), rate, reporting).map(|()| true);
    }
    if let Some(old) = upgrade {
        return failover::run_upgrade(old.as_deref(), rate, reporting).map(|()| true);
    }
    if growth {
        return failover::run_growth(rate, reporting).map(|()| true);
    }
    if secure {
        return failover::run_secure(rate, reporting).map(|()| true);
    }
    if mishaps {
        return failover::run_mishaps(rate).map(|()| true);
    }
    if groups {
        let GroupsReport { until_commit, until_read } = failover::run_groups()?;
        println!("every node works for every group");
        println!("coordinator killed: commits go on after {} ms", until_commit.as_millis());
        println!("members have read on after {} ms", until_read.as_millis());
        return Ok(true);
    }
    let network = network.map(Network::named);
    if let Some(network) = network.as_ref().filter(|_| arguments.links) {
        return failover::run_links(network).map(|()| true);
    }
    if arguments.keys {
        return failover::run_keys(times, network.as_ref()).map(|()| true);
    }
    let report = match chaos {
        Some(seconds) => {
            println!("seed {seed}");
            let lasts = Duration::from_secs(seconds);
            let ended = failover::run_chaos(ChaosOptions { lasts, seed, rate }, network);
            if !ended.as_ref().is_ok_and(FailoverReport::is_sound) {
                eprintln!("the same goes wrong again with --seed {seed}");
            }
            ended?
        }
        None => failover::run(FailoverOptions { times, loss, rate }, network)?,
    };
    println!("{report}");
    Ok(report.is_sound() && (!strict || report.meets_goals()))
}
