//! `interop`: tests popular Kafka clients against a real broker.

use std::error::Error;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use ringmain_test_programs::failover::Network;
use ringmain_test_programs::interop::{self, CLIENTS, Client, Programs, Subject};

/// Tests popular Kafka clients, installed from their registries, against a real broker.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// Trials to run; all of them if none is named.
    #[arg(value_enum)]
    trials: Vec<Trial>,
    /// Only these clients.
    #[arg(long, value_parser = client, value_delimiter = ',')]
    clients: Vec<&'static Client>,
    /// Test an already running broker instead. Running against Kafka validates the trials themselves.
    #[arg(long, value_name = "ADDRESS")]
    broker: Option<SocketAddr>,
    /// How often the broker is killed under producers.
    #[arg(long, default_value_t = 3)]
    kills: usize,
    /// Duration of fault injection in the transactions trial, in seconds.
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
    /// Single-client consumer groups with cooperative rebalancing.
    Cooperation,
    /// Consumer groups with broker-side assignment.
    ConsumerProtocol,
    /// Share groups behave as with Kafka, on one node and on three.
    Queues,
    /// Share consumers get each key in order while leaders are killed.
    KeyOrder,
    /// Topics and groups through the clients' admin APIs.
    Administration,
    /// Java's own tools print the same as with Kafka.
    Tools,
    /// Java's tools and admin client move partitions among three nodes as they do with Kafka.
    Moves,
    /// Kafka still gives clients with and without ACLs the same responses as Ringmain.
    Permissions,
    /// Kafka Connect copies a file.
    Connect,
    /// Kafka Streams counts words.
    Streams,
    /// Idempotent producers across broker kills.
    Restart,
    /// Idempotent producers across deletion and recreation of a topic.
    Recreation,
    /// Idempotent producers across a temporarily full disk.
    FullDisk,
    /// Clients of three nodes that are killed one after another.
    Cluster,
    /// Clients copy topics exactly once while they and their three nodes are killed, and nodes are paused and partitioned.
    Transactions,
    /// Clients authenticate, and reauthenticate while they work.
    Logins,
    /// Clients authenticate with tokens, while their provider rotates its keys and goes down.
    Tokens,
    /// Tokens and console logins with Keycloak as the identity provider.
    Keycloak,
    /// Clients produce and consume above their quotas.
    Quotas,
    /// Every HTTP path, as `/openapi.json` describes it.
    Http,
    /// One order is one trace, from a Java producer through the broker to the Rust consumer.
    Traces,
}

fn client(name: &str) -> Result<&'static Client, String> {
    let names = || CLIENTS.iter().map(|client| client.name).collect::<Vec<_>>().join(", ");
    CLIENTS.iter().find(|client| client.name == name).ok_or_else(|| format!("there are {}", names()))
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    match run(arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the trials and returns whether all passed.
fn run(
    Arguments { trials, clients, broker, kills, seconds, network }: Arguments,
) -> Result<bool, Box<dyn Error>> {
    let trials = if trials.is_empty() { Trial::value_variants().to_vec() } else { trials };
    // These trials need none of these clients.
    let are_needed =
        trials.iter().any(|trial| !matches!(trial, Trial::Http | Trial::Keycloak | Trial::Traces));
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
            Trial::Queues => interop::queues(&programs),
            Trial::KeyOrder => interop::key_order(&programs, kills),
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
            Trial::Keycloak => interop::keycloak(),
            Trial::Tokens => interop::tokens(&programs),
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
