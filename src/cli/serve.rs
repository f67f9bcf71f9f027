//! `ringmain serve`.

mod affinity;
mod cluster;
mod groups;
mod kafka;
mod listeners;
mod logins;
mod made_directories;
mod master_keys;
mod oidc;
mod safeguards;
mod tier;
mod tls;
pub(super) mod traces;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ringmain_access::connection_permits::ConnectionLimits;
use ringmain_access::login::Demand;
use ringmain_access::safeguards::{NodeSafeguards, Safeguard};
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::session::check_descriptors;
use ringmain_node::host::LogControl;
use ringmain_server::serve::{
    GroupLimits, HttpSetup, SHARD_BYTES_MIN, ServeError, Setup, shards_fitting_memory,
};
use ringmain_shard::store::UpkeepConfig;
use ringmain_wire::plural::counted;
use rustix::process::{Signal, getppid, set_parent_process_death_signal};

use self::made_directories::CreatedDirectories;
use self::tier::RestoreArguments;
use self::tls::CertificateRequirements;
use super::config::{self, SettingFlags, Values, keys};

pub(super) const NATIVE_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7092);
pub(super) const NATIVE_SHARDS_DEFAULT: u16 = 7100;
/// Maximum number of shards per core. More would only wait for each other.
const SHARDS_PER_CORE_MAX: usize = 2;

#[derive(Debug, Default, Args)]
#[command(after_help = "\
Examples:
  ringmain serve
  ringmain serve --data-dir /srv/ringmain --shards 4
  ringmain serve --join broker-1 --rpc 0.0.0.0:33092   # a further node
  ringmain serve --native 127.0.0.1:0 --format json   # any free port

Every record is synced before it is acknowledged. When the broker can be used it prints one line:
  ready node=1 shards=4 native=127.0.0.1:7092 kafka=127.0.0.1:9092 …
SIGTERM, SIGHUP or Ctrl-C stops it.")]
pub(super) struct ServeArguments {
    /// Configuration file [default: /etc/ringmain/ringmain.toml if it is there]; `config print` lists its settings.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: SettingFlags,
    // The flags below are no settings, so that no file or variable can leave them on.
    /// Like `cluster recover`, for this node and this run only: continue without data directories that are permanently lost.
    #[arg(long, help_heading = "Cluster")]
    accept_loss: bool,
    /// Serve clients without authentication or ACLs, whatever the cluster requires, so that a locked-out operator can regain access. All
    /// client ports must be on loopback.
    #[arg(long, help_heading = "Authentication")]
    auth_bypass: bool,
    /// Do without settings that have protected the records so far, such as tier or tls-user-rules.
    #[arg(long, value_name = "FLAG,…", value_delimiter = ',', value_parser = safeguards::parse, help_heading = "Authentication")]
    give_up: Vec<Safeguard>,
    /// The login lifetime for tests, which cannot wait for minutes.
    #[arg(long, value_name = "SECONDS", hide = true)]
    login_seconds: Option<u64>,
    /// The parent process; this process exits when it does.
    #[arg(long, value_name = "PID", hide = true)]
    ends_with: Option<i32>,
    #[command(flatten)]
    restore: RestoreArguments,
}

/// Smallest `--log-size`: a first file and three more.
const LOG_SIZE_MIN: u64 = 64 << 20;
/// Smallest `--scrub-rate`.
const SCRUB_RATE_MIN: u64 = ringmain_metadata::runtime_settings::RATE_MIN;

/// Runs a broker until a stop is requested.
pub(super) fn run(arguments: &ServeArguments, format: Format, log_level: &str) -> Result<(), Failure> {
    if let Some(parent) = arguments.ends_with {
        exit_with_parent(parent)?;
    }
    let values = cluster::choose_role(config::resolve(&arguments.settings.0, arguments.config.as_deref())?)?;
    logins::check_chosen(&values)?;
    affinity::restrict(&values)?;
    check_descriptors()?;
    let made = CreatedDirectories::expect(&values.get(keys::DATA_DIR)?);
    let setup = Setup {
        json: format == Format::Json,
        log: Some(LogControl { startup: log_level.to_owned(), set: super::tracing_setup::set_level }),
        ..setup(arguments, &values, cores())?
    };
    setup.traces.iter().for_each(|settings| traces::announce(settings, &values));
    setup.serve().map_err(|error| {
        made.remove_unused();
        failure_of(&error)
    })
}

/// Returns the authentication mode.
fn auth_mode(values: &Values) -> Result<Demand, Failure> {
    let auth_mode = values.get(keys::AUTH)?;
    let has_others = cluster::names_nodes(values);
    if auth_mode == Demand::Required && has_others && !CertificateRequirements::of(values)?.nodes {
        let message = format!(
            "{} required: other nodes could connect without saying who they are",
            values.spoken(keys::AUTH.name)
        );
        return Err(Failure::usage(message).hint("let them prove it, with --tls required and --tls-node-ca"));
    }
    Ok(auth_mode)
}

/// Arranges for this process to be killed when its parent exits for any reason.
fn exit_with_parent(parent: i32) -> Result<(), Failure> {
    let failed = |reason: String| {
        Failure::failed("environment", format!("cannot be bound to process {parent}: {reason}"))
    };
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(|error| failed(error.to_string()))?;
    // The parent may have exited before the signal was set.
    if getppid().is_some_and(|found| found.as_raw_nonzero().get() == parent) {
        Ok(())
    } else {
        Err(failed("it is not the parent, or has ended".to_owned()))
    }
}

/// Checks that a broker can start with these settings on this host.
///
/// # Errors
/// Returns what is wrong with the settings.
pub(super) fn check(values: &Values) -> Result<(), Failure> {
    let values = &cluster::choose_role(values.clone())?;
    tls::check(values, setup(&ServeArguments::default(), values, cores())?.node)
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Converts the error of a broker that failed to start or to keep running.
pub(super) fn failure_of(error: &ServeError) -> Failure {
    let (exit, code, message) = (error.exit_code(), "serve_failed", error.to_string());
    match error.hint() {
        // The error's own message already says how to enable io_uring.
        Some(hint) if error.is_without_uring() => Failure::from_message(exit, code, &message).hint(hint),
        Some(hint) => Failure::with_exit(exit, code, message).hint(hint),
        None => Failure::from_message(exit, code, &message),
    }
}

/// Builds the broker's setup from its settings and the other flags, for a host with `cores` cores.
fn setup(arguments: &ServeArguments, values: &Values, cores: usize) -> Result<Setup, Failure> {
    let requested = values.get(keys::SHARDS)?;
    let shards = requested.unwrap_or_else(|| {
        u16::try_from(cores).unwrap_or(u16::MAX).clamp(1, 1024).min(shards_fitting_memory())
    });
    if usize::from(shards) > SHARDS_PER_CORE_MAX * cores {
        let spoken = values.spoken(keys::SHARDS.name);
        return Err(Failure::usage(format!("{spoken} {shards}: this host has {}", counted(cores, "core")))
            .hint(format!("use at most {}, or leave --shards out", SHARDS_PER_CORE_MAX * cores)));
    }
    let native = values.get(keys::NATIVE)?;
    let native_shards = match values.get(keys::NATIVE_SHARDS)? {
        Some(base) => Some(base).filter(|&base| base != 0),
        None => (native.port() == NATIVE_DEFAULT.port()).then_some(NATIVE_SHARDS_DEFAULT),
    };
    if let Some(base) = native_shards {
        check_ports(&values.spoken(keys::NATIVE_SHARDS.name), base, shards)?;
    }
    let memory = values.get(keys::MEMORY)?;
    let log_size = values.get(keys::LOG_SIZE)?;
    let scrub_rate = values.get(keys::SCRUB_RATE)?;
    check_sizes(values, memory, log_size, scrub_rate)?;
    let node = tls::node(values)?;
    listeners::check(values, node, shards, native, native_shards)?;
    // Several nodes on one host would all pin their first shard to the first core and compete for it, unless each has its own cores.
    let has_cores = usize::from(shards) <= cores
        && (values.text(keys::CORES.name).is_some() || !cluster::shares_host(values, node)?);
    let mut warnings = warnings(values, shards, cores)?;
    warnings.extend(cluster::warnings(values, node)?);
    warnings.extend(tls::warning(values)?);
    warnings.extend(tls::password_warning(values)?);
    let cluster = cluster::setup(values, node, arguments.accept_loss)?;
    if arguments.auth_bypass {
        logins::check_loopback(values)?;
    }
    let (kafka, kafka_tls) = kafka::listeners(values)?;
    Ok(Setup {
        data_dir: values.get(keys::DATA_DIR)?,
        node,
        has_auto_id: !values.is_set(keys::NODE_ID.name) && values.text(keys::PEERS.name).is_none(),
        shards,
        spin: values.get(keys::SPIN)?,
        pin_cores: values.get(keys::PIN)? && has_cores,
        driver: values.get(keys::DRIVER)?,
        rack: values.get(keys::RACK)?,
        host: values.get(keys::HOST)?,
        native,
        native_shards,
        cluster,
        kafka,
        kafka_tls,
        http: http(values)?,
        http_names: values.get(keys::HTTP_NAMES)?,
        schema_registry: values.get(keys::SCHEMA_REGISTRY)?,
        connection_limits: ConnectionLimits {
            of_node: values.get(keys::CONNECTIONS_MAX)?,
            of_address: values.get(keys::CONNECTIONS_PER_ADDRESS)?,
        },
        tls: tls::of(values)?,
        is_tls_optional_by_choice: values.get(keys::TLS)? == Some(false),
        logins: auth_mode(values)?,
        is_open_by_choice: values.text(keys::AUTH.name) == Some(Demand::Off.name()),
        safeguards: if arguments.auth_bypass {
            NodeSafeguards::default()
        } else {
            safeguards::of(values, &arguments.give_up)?
        },
        user_rules: logins::user_rules(values)?,
        first_user: logins::first_user(values)?,
        oidc: oidc::of(values)?,
        master_keys: master_keys::of(values)?,
        bypasses_auth: arguments.auth_bypass,
        login_lifetime: arguments.login_seconds.map(Duration::from_secs).or(logins::lifetime(values)?),
        groups: groups::of(values)?,
        transaction_timeout_max: values.get(keys::TRANSACTION_TIMEOUT_MAX)?,
        trash: values.get(keys::TRASH)?,
        metadata_snapshot_bytes: values.get(keys::METADATA_SNAPSHOT_BYTES)?,
        holds_upgrade: values.get(keys::HOLD_UPGRADE)?,
        memory_bytes: memory.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
        key_index_memory: usize::try_from(values.get(keys::KEY_INDEX_MEMORY)?).unwrap_or(usize::MAX),
        log_bytes_max: log_size,
        writes_once: values.get(keys::WRITE_ONCE)?,
        group_limits: GroupLimits {
            in_flight: values.get(keys::GROUPS_IN_FLIGHT)?,
            bytes_max: values.get(keys::GROUP_SIZE)?,
        },
        hot_share: values.get(keys::HOT_SHARE)?,
        upkeep: UpkeepConfig {
            scrub_bytes_per_second: scrub_rate,
            scrub_every: values.get(keys::SCRUB_EVERY)?,
            ..UpkeepConfig::default()
        },
        is_upkeep_idle: true,
        traces: traces::of(values)?,
        tier: arguments.restore.settings(values)?,
        log: None,
        json: false,
        warnings,
    })
}

/// Returns the HTTP listener. If its port was not configured, another is used when it is taken.
fn http(values: &Values) -> Result<Option<HttpSetup>, Failure> {
    let (or_any_port, rate) = (!values.is_set(keys::HTTP.name), values.get(keys::HTTP_RATE)?);
    Ok(values.get(keys::HTTP)?.map(|address| HttpSetup { address, or_any_port, rate }))
}

fn check_sizes(values: &Values, memory: Option<u64>, log_size: u64, scrub_rate: u64) -> Result<(), Failure> {
    if let Some(bytes) = memory.filter(|&bytes| bytes < SHARD_BYTES_MIN as u64) {
        let spoken = values.spoken(keys::MEMORY.name);
        return Err(Failure::usage(format!(
            "{spoken} {bytes}: a shard needs at least {SHARD_BYTES_MIN} bytes"
        ))
        .hint("use --memory 32MiB or more"));
    }
    if log_size < LOG_SIZE_MIN {
        let spoken = values.spoken(keys::LOG_SIZE.name);
        return Err(Failure::usage(format!(
            "{spoken} {log_size}: a log needs at least {LOG_SIZE_MIN} bytes"
        ))
        .hint("use --log-size 64MiB or more"));
    }
    if scrub_rate < SCRUB_RATE_MIN {
        let spoken = values.spoken(keys::SCRUB_RATE.name);
        return Err(Failure::usage(format!(
            "{spoken} {scrub_rate}: segments are read at {SCRUB_RATE_MIN} bytes a second or more"
        ))
        .hint("use --scrub-rate 64KiB or more, or --scrub-every off"));
    }
    Ok(())
}

fn warnings(values: &Values, shards: u16, cores: usize) -> Result<Vec<String>, Failure> {
    let wide = logins::open_listeners(values)?.into_iter().map(|listener| {
        format!("{listener}: whoever reaches that address may read, write and delete everything")
    });
    let crowded = (usize::from(shards) > cores).then(|| {
        let spoken = values.spoken(keys::SHARDS.name);
        format!("{spoken} {shards}: this host has {}, the shards take turns on them", counted(cores, "core"))
    });
    Ok(wide.chain(crowded).collect())
}

/// Checks that every shard's port is within range.
fn check_ports(spoken: &str, base: u16, shards: u16) -> Result<(), Failure> {
    let last = u32::from(base) + u32::from(shards) - 1;
    if last > u32::from(u16::MAX) {
        return Err(Failure::usage(format!("{spoken} {base}: {shards} ports from there on end at {last}"))
            .hint("ports end at 65535; use a lower BASE, or 0 for any free ports"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
