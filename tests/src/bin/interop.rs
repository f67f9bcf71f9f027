//! `interop`: Kafka clients that people use, against a real broker.

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use ringmain_tests::container;
use ringmain_tests::failover::Network;
use ringmain_tests::interop::{self, CLIENTS, Client, PROGRAM, Programs, Subject};
use rustix::process::{Signal, set_parent_process_death_signal};

/// Kafka clients that people use, installed from their registries, against a real broker.
#[derive(Debug, Parser)]
struct Arguments {
    /// What to try; all of it if nothing is named.
    #[arg(value_enum)]
    trials: Vec<Trial>,
    /// Only these clients.
    #[arg(long, value_parser = client, value_delimiter = ',')]
    clients: Vec<&'static Client>,
    /// Try another broker that runs already: a Kafka tells whether the trials are right.
    #[arg(long, value_name = "ADDRESS")]
    broker: Option<SocketAddr>,
    /// How often the broker is killed under producers.
    #[arg(long, default_value_t = 3)]
    kills: usize,
    /// For how long things go wrong under transactions.
    #[arg(long, default_value_t = 90)]
    seconds: u64,
    /// The network that this process was started in.
    #[arg(long, hide = true)]
    network: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Trial {
    /// Each client reads what every client has written.
    Exchange,
    /// Each client reads a compacted topic to its end.
    Compacted,
    /// Consumer groups of different clients.
    Groups,
    /// Consumer groups of one client each, whose members keep what need not move.
    Cooperation,
    /// Consumer groups whose members the broker tells what to read.
    ConsumerProtocol,
    /// Topics and groups through the clients' administration.
    Administration,
    /// Java's own tools print the same as with Kafka.
    Tools,
    /// Java's tools and its admin client move partitions among three nodes as among three of Kafka.
    Moves,
    /// Kafka still says to clients with and without permissions what ours say.
    Permissions,
    /// Kafka Connect copies a file.
    Connect,
    /// Kafka Streams counts words.
    Streams,
    /// Idempotent producers over kills of the broker.
    Restart,
    /// Idempotent producers over a topic that is deleted and made anew.
    Recreation,
    /// Idempotent producers over a disk that is full for a while.
    FullDisk,
    /// Clients of three nodes, of which one after the other is killed.
    Cluster,
    /// Clients copy topics exactly once, while they and their three nodes are killed, and nodes stopped and cut off.
    Transactions,
    /// Clients log in, and again while they work.
    Logins,
    /// Clients produce and consume above their quotas.
    Quotas,
    /// Every path of HTTP, as `/openapi.json` describes it.
    Http,
    /// One order is one trace, from a Java producer through the broker to the Rust consumer.
    Traces,
}

fn client(name: &str) -> Result<&'static Client, String> {
    let names = || CLIENTS.iter().map(|client| client.name).collect::<Vec<_>>().join(", ");
    CLIENTS.iter().find(|client| client.name == name).ok_or_else(|| format!("there are {}", names()))
}

fn main() -> ExitCode {
    let called = std::env::args_os().next().unwrap_or_default();
    if Path::new(&called).file_name().is_some_and(|name| name == PROGRAM) {
        if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
            eprintln!("cannot be bound to the run's life: {error}");
            return ExitCode::FAILURE;
        }
        if let Err(error) = container::enter_if_told() {
            eprintln!("cannot run as in a container: {error}");
            return ExitCode::FAILURE;
        }
        return ringmain::cli::run(std::env::args_os());
    }
    match run(Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Whether all went well.
fn run(
    Arguments { trials, clients, broker, kills, seconds, network }: Arguments,
) -> Result<bool, Box<dyn Error>> {
    let trials = if trials.is_empty() { Trial::value_variants().to_vec() } else { trials };
    // HTTP and traces need none of them.
    let are_needed = trials.iter().any(|trial| !matches!(trial, Trial::Http | Trial::Traces));
    let clients = if clients.is_empty() && are_needed { CLIENTS.iter().collect() } else { clients };
    let logs = tempfile::tempdir()?;
    let programs = Programs::install(clients, logs.path())?;
    let mut subject = broker.map_or_else(Subject::start, |address| Ok(Subject::Other(address)))?;
    let mut is_well = true;
    for trial in trials {
        let findings = match trial {
            Trial::Exchange => interop::exchange(&programs, &subject),
            Trial::Compacted => interop::compacted(&programs, &subject),
            Trial::Groups => interop::groups(&programs, &subject),
            Trial::Cooperation => interop::cooperation(&programs, &subject),
            Trial::ConsumerProtocol => interop::consumer_protocol(&programs, &subject),
            Trial::Administration => interop::administration(&programs, &subject),
            Trial::Tools => interop::tools(&programs),
            Trial::Moves => interop::moves(&programs),
            Trial::Permissions => interop::permissions(&programs),
            Trial::Connect => interop::connect(&programs, &subject),
            Trial::Streams => interop::streams(&programs, &subject),
            Trial::Restart => interop::restart(&programs, &mut subject, kills),
            Trial::Recreation => interop::recreation(&programs),
            Trial::FullDisk => interop::full_disk(&programs),
            Trial::Cluster => interop::cluster(&programs),
            Trial::Transactions => interop::transactions(
                &programs,
                Duration::from_secs(seconds),
                network.clone().map(Network::named),
            ),
            Trial::Logins => interop::logins(&programs),
            Trial::Quotas => interop::quotas(&programs),
            Trial::Http => interop::http(&programs),
            Trial::Traces => interop::traces(&programs),
        };
        findings.facts.iter().for_each(|fact| println!("{fact}"));
        findings.complaints.iter().for_each(|complaint| println!("WRONG {complaint}"));
        is_well &= findings.complaints.is_empty();
    }
    if !is_well {
        println!("what the clients logged: {}", logs.keep().display());
    }
    subject.stop()?;
    Ok(is_well)
}
