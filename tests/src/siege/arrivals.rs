//! Reconnects many clients at once, as after a restart. Each does a TLS handshake and authenticates, which must not delay other clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use ringmain_access::scram::Credentials;
use ringmain_access::users::kept_of;
use ringmain_client::driver::Client;
use ringmain_client::{ClientConfig, ClientError, Login, Security, Tls};
use ringmain_tests::clock::Stopwatch;
use ringmain_wire::native::users::{AlterUserRequest, LoginChange};
use ringmain_wire::scram::Mechanism;
use tokio::runtime::{Builder, Runtime};

use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::run::{Workspace, raise_open_files, run_at_idle_priority};
use crate::broker::BrokerOptions;

const USER: &str = "ann";
const PASSWORD: &str = "correct horse";
const SCRAM_SHA_256: u8 = 1;
const ROUNDS: u32 = 4_096;
/// Goal for the longest event loop iteration of a shard, in milliseconds.
const TURN_GOAL: Goal = Goal::BelowWhenQuiet(5.0);
/// A client that waits longer than this counts as never served.
const ARRIVED_WITHIN: Duration = Duration::from_secs(120);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct ArrivalsOptions {
    /// Number of clients.
    pub clients: usize,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a client was rejected, a goal was missed, or the run could not continue.
pub fn run(options: &ArrivalsOptions) -> Result<(), SiegeError> {
    raise_open_files()?;
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(SiegeError::io("making a runtime for clients"))?;
    let mut workspace = Workspace::make(options.directory.as_deref(), "arrivals")?;
    let broker = workspace.start()?;
    let native = workspace.options.native.to_string();
    runtime.block_on(make_user(&native)).map_err(refused)?;
    broker.stop()?;
    let certificates = workspace.options.data_dir.with_file_name("certificates");
    write_certificates(&certificates).map_err(SiegeError::io("writing certificates"))?;
    workspace.options.certificates = Some(certificates.clone());
    let broker = workspace.start()?;
    let tls = Tls::trusting_file(certificates.join(BrokerOptions::AUTHORITY)).map_err(refused)?;
    let security = Security::from(tls).with_login(Login::new(USER, PASSWORD));
    // Real clients run on their own machines, and they do most of the work.
    run_at_idle_priority()?;
    let before = runtime.block_on(longest_turn(&native, &security)).map_err(refused)?;
    let began = Stopwatch::start();
    let clients = arrive(&runtime, options.clients, &native, &security)?;
    let took = began.elapsed();
    let turn = runtime.block_on(longest_turn(&native, &security)).map_err(refused)?;
    drop(clients);
    let mut figures = Figures::of(format!("{} clients log in over TLS at once", options.clients));
    figures.add("until the last was let in", took.as_secs_f64() * 1e3, "ms", Goal::Reported);
    figures.add("longest turn of a shard before", before, "ms", Goal::Reported);
    figures.add("longest turn of a shard with them", turn, "ms", TURN_GOAL);
    figures.finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

fn refused(error: ClientError) -> SiegeError {
    SiegeError::broken(format!("a client is served: {error}"))
}

async fn make_user(broker: &str) -> Result<(), ClientError> {
    let salt = b"salt of a proof".to_vec();
    let kept = Credentials::of_password(Mechanism::Sha256, PASSWORD, salt, ROUNDS).expect("enough rounds");
    let login = LoginChange { mechanism: SCRAM_SHA_256, kept: Some(kept_of(&kept)) };
    let client = Client::connect(broker, ClientConfig::default()).await?;
    let (name, logins) = (USER.to_owned(), vec![login]);
    client.alter_user(AlterUserRequest { name, is_super: Some(true), logins, ..Default::default() }).await
}

/// Writes a CA and a broker certificate issued by it.
fn write_certificates(directory: &Path) -> std::io::Result<()> {
    let broken = std::io::Error::other::<rcgen::Error>;
    let (authority_key, key) = (KeyPair::generate().map_err(broken)?, KeyPair::generate().map_err(broken)?);
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = authority.self_signed(&authority_key).map_err(broken)?;
    let issuer = Issuer::new(authority, authority_key);
    let own = CertificateParams::new(vec!["127.0.0.1".to_owned()]).map_err(broken)?;
    let own = own.signed_by(&key, &issuer).map_err(broken)?;
    fs::create_dir_all(directory)?;
    fs::write(directory.join(BrokerOptions::AUTHORITY), root.pem())?;
    fs::write(directory.join(BrokerOptions::CERTIFICATE), own.pem() + &key.serialize_pem())
}

/// Connects all clients concurrently and keeps them open.
fn arrive(
    runtime: &Runtime,
    clients: usize,
    broker: &str,
    security: &Security,
) -> Result<Vec<Client>, SiegeError> {
    let config = || ClientConfig { connect_timeout: ARRIVED_WITHIN, ..ClientConfig::default() };
    let connect = |_| {
        let (broker, security) = (broker.to_owned(), security.clone());
        runtime.spawn(async move { Client::connect_with(&broker, config(), security).await })
    };
    let connecting: Vec<_> = (0..clients).map(connect).collect();
    let mut connected = Vec::with_capacity(clients);
    for client in connecting {
        let client = runtime.block_on(client).expect("clients do not panic");
        connected.push(client.map_err(refused)?);
    }
    Ok(connected)
}

/// Returns the longest event loop iteration of the last one or two minutes, in milliseconds.
async fn longest_turn(broker: &str, security: &Security) -> Result<f64, ClientError> {
    let client = Client::connect_with(broker, ClientConfig::default(), security.clone()).await?;
    let stats = client.stats().await?;
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    let turns = counters.filter(|counter| counter.name == "turn_longest_ms").map(|counter| counter.value);
    Ok(turns.max().unwrap_or_default() as f64)
}
