//! `ringmain serve`.

mod affinity;
mod cluster;
mod connections;
mod groups;
mod kafka;
mod listeners;
mod logins;
mod made_directories;
mod master_keys;
mod oidc;
mod tier;
mod tls;
pub(super) mod traces;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use ringmain_access::login::Demand;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::number::{parse_number, within};
use ringmain_commands::session::check_descriptors;
use ringmain_commands::size::{parse_byte_rate, parse_size};
use ringmain_server::serve::{
    GroupLimits, SHARD_BYTES_MIN, ServeError, ServeOptions, Setup, shards_fitting_memory,
};
use ringmain_shard::store::UpkeepConfig;
use ringmain_wire::plural::counted;
use rustix::process::{Signal, getppid, set_parent_process_death_signal};

use self::cluster::ClusterArguments;
use self::groups::GroupArguments;
use self::kafka::kafka;
use self::logins::LoginArguments;
use self::made_directories::CreatedDirectories;
use self::tls::{CertificateRequirements, TlsArguments};
use super::config::addresses::{parse_address, parse_address_or_off};
use super::config::keys::{
    find, parse_auto, parse_bool, parse_demand, parse_driver, parse_group_size, parse_groups_in_flight,
    parse_path, parse_rate, parse_shards, parse_spin,
};
use super::config::periods::parse_period;
use super::config::{self, Values};
use crate::cli::config::keys::deployment::{ADVERTISE_PUBLISHED, ADVERTISE_TLS};
use crate::cli::config::keys::location::CORES;
use crate::cli::config::keys::security::MASTER_KEY_FILE;
use crate::cli::config::keys::transactions::{TIMEOUT_MAX, parse_timeout_max};

pub(super) const NATIVE_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7092);
pub(super) const NATIVE_SHARDS_DEFAULT: u16 = 7100;
/// Maximum number of shards per core. More would only wait for each other.
const SHARDS_PER_CORE_MAX: usize = 2;

#[derive(Debug, Args)]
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
    /// The data directory; created if it does not exist [default: ./ringmain-data].
    #[arg(long, value_name = "DIR", value_parser = checked("node.data_dir"))]
    data_dir: Option<String>,
    /// Id of this node in its cluster [default: from the data directory, or assigned by --join, else 1]; hostname takes the number that ends the host name.
    #[arg(long, value_name = "N|hostname", value_parser = checked("node.id"))]
    node_id: Option<String>,
    /// Shards, one thread and one log each [default: as many as there are cores].
    #[arg(long, value_name = "N", value_parser = checked("node.shards"))]
    shards: Option<String>,
    /// The only cores to run on, as in 0-3,8; for nodes that share a host [default: all that the process may use].
    #[arg(long, value_name = "LIST", value_parser = checked(CORES.name))]
    cores: Option<String>,
    /// Where native clients connect; port 0 picks a free one [default: 127.0.0.1:7092].
    #[arg(long, value_name = "ADDR", value_parser = checked("listen.native"))]
    native: Option<String>,
    /// Shard i also listens on BASE+i, or on any free port if that is taken; 0 picks free ports [default: 7100, any where --native is not
    /// the default].
    #[arg(long, value_name = "BASE", value_parser = checked("listen.native_shards"))]
    native_shards: Option<String>,
    /// Where Kafka clients connect [default: 127.0.0.1:9092, or any port where that is taken].
    #[arg(long, value_name = "ADDR|off", value_parser = checked("listen.kafka"))]
    kafka: Option<String>,
    /// The address advertised to Kafka clients [default: the one they connected to].
    #[arg(long, value_name = "HOST[:PORT]", value_parser = checked("listen.advertise"))]
    advertise: Option<String>,
    /// The address advertised to Kafka clients with TLS [default: that of --advertise].
    #[arg(long, value_name = "HOST[:PORT]", value_parser = checked(ADVERTISE_TLS.name))]
    advertise_tls: Option<String>,
    /// In a container: the address advertised to Kafka clients that come through a published port; +id adds each node's id to the port.
    #[arg(long, value_name = "HOST[:PORT[+id]]", value_parser = checked(ADVERTISE_PUBLISHED.name))]
    advertise_published: Option<String>,
    /// Whether to create a topic when a Kafka client requests one that does not exist [default: true].
    #[arg(long, value_name = "true|false", value_parser = checked("topics.auto_create"))]
    auto_create_topics: Option<String>,
    /// How long a deleted topic can be undeleted; 0 deletes topics for good [default: 1d].
    #[arg(long, value_name = "TIME", value_parser = checked("topics.trash"))]
    trash: Option<String>,
    /// Number of partitions for a topic if a Kafka client does not specify it [default: 1].
    #[arg(long, value_name = "N", value_parser = checked("topics.partitions"))]
    topic_partitions: Option<String>,
    /// Maximum transaction timeout that a producer may request [default: 15m].
    #[arg(long, value_name = "TIME", value_parser = checked(TIMEOUT_MAX.name))]
    transaction_timeout_max: Option<String>,
    /// Where HTTP clients, browsers and Prometheus connect [default: 127.0.0.1:8080, or any port where that is taken].
    #[arg(long, value_name = "ADDR|off", value_parser = checked("listen.http"))]
    http: Option<String>,
    /// Host names that browsers may use besides this host's own, for example behind a proxy.
    #[arg(long, value_name = "NAME,…")]
    http_names: Option<String>,
    /// Maximum HTTP requests per second from each address [default: off, any number].
    #[arg(long, value_name = "N|off", value_parser = checked("listen.http_rate"))]
    http_rate: Option<String>,
    /// Where clients of the schema registry connect, usually on port 8081 [default: off].
    #[arg(long, value_name = "ADDR|off", value_parser = checked("listen.schema_registry"))]
    schema_registry: Option<String>,

    /// How long a shard polls for work before it sleeps, in microseconds; trades idle CPU for latency [default: off].
    #[arg(long, value_name = "MICROS|off", value_parser = checked("node.spin"))]
    spin: Option<String>,
    /// The IO driver: io_uring, or epoll and threads for hosts that block or lack it [default: auto, io_uring where available].
    #[arg(long, value_name = "auto|uring|epoll", value_parser = checked("node.driver"))]
    driver: Option<String>,
    /// Memory per shard for records: those that are only in the log, and the newest ones that readers are likely to request [default: a
    /// quarter of what is free, shared by all].
    #[arg(long, value_name = "SIZE", value_parser = checked("storage.memory"))]
    memory: Option<String>,
    /// Maximum size of each shard's log; at the limit, producers wait until records are flushed to segments [default: 1GiB].
    #[arg(long, value_name = "SIZE", value_parser = checked("storage.log_size"))]
    log_size: Option<String>,
    /// Concurrent writes to each shard's log [default: what `tune disk` found, else 4].
    #[arg(long, value_name = "N|auto", value_parser = checked("storage.groups_in_flight"))]
    groups_in_flight: Option<String>,
    /// Maximum size of one log write, 64KiB to 1MiB [default: what `tune disk` found, else 1MiB].
    #[arg(long, value_name = "SIZE|auto", value_parser = checked("storage.group_size"))]
    group_size: Option<String>,
    /// Whether log files full of large batches are kept as segments instead of being copied [default: true].
    #[arg(long, value_name = "true|false", value_parser = checked("storage.write_once"))]
    write_once: Option<String>,
    /// Size of the metadata changes after which a snapshot replaces them; 0 takes none [default: 256KiB].
    #[arg(long, value_name = "SIZE", value_parser = checked("storage.metadata_snapshot_bytes"))]
    metadata_snapshot_bytes: Option<String>,
    /// The keys for topics with encryption=on, one per line, as `openssl rand -base64 32` prints them; the first encrypts.
    #[arg(long, value_name = "FILE", value_parser = checked(MASTER_KEY_FILE.name))]
    master_key_file: Option<String>,
    /// Throttle a hot partition that shares its shard down to this percentage of its rate; auto only bounds its queue, 100 does neither [default: auto].
    #[arg(long, value_name = "PERCENT|auto", value_parser = checked("storage.hot_share"))]
    hot_share: Option<String>,
    /// Memory of each shard's key indexes and schedules, beyond which new keys are rejected [default: 256MiB].
    #[arg(long, value_name = "SIZE", value_parser = checked("storage.key_index_memory"))]
    key_index_memory: Option<String>,
    /// How fast each shard reads old records for replicas on other nodes that lack them, in bytes per second [default: 32MiB].
    #[arg(long, value_name = "SIZE", value_parser = checked("cluster.catch_up_rate"))]
    catch_up_rate: Option<String>,
    /// How fast each shard scrubs its segments to find corruption, in bytes per second [default: 16MiB].
    #[arg(long, value_name = "SIZE", value_parser = checked("storage.scrub_rate"))]
    scrub_rate: Option<String>,
    /// How often each shard scrubs all of its segments; with off, only readers find corruption [default: 1d].
    #[arg(long, value_name = "TIME|off", value_parser = checked("storage.scrub_every"))]
    scrub_every: Option<String>,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    groups: GroupArguments,
    #[command(flatten)]
    tls: TlsArguments,
    #[command(flatten)]
    logins: LoginArguments,
    #[command(flatten)]
    oidc: oidc::OidcArguments,
    #[command(flatten)]
    connections: connections::ConnectionArguments,
    #[command(flatten)]
    traces: traces::TraceArguments,
    #[command(flatten)]
    tier: tier::TierArguments,
    /// Let the kernel choose the core of each shard.
    #[arg(long)]
    no_pin: bool,
    /// The parent process; this process exits when it does.
    #[arg(long, value_name = "PID", hide = true)]
    ends_with: Option<i32>,
}

/// Returns a parser that accepts a flag's text if it is a valid value of the setting `name`.
pub(super) fn checked(name: &'static str) -> impl Fn(&str) -> Result<String, String> + Clone {
    let key = find(name).expect("flags are of settings");
    move |text: &str| (key.check)(text).map(|()| text.to_owned())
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
    let values = cluster::choose_role(config::resolve(&arguments.flags(), arguments.config.as_deref())?)?;
    affinity::restrict(&values)?;
    let options = options(&values, cores(), format)?;
    check_descriptors()?;
    let made = CreatedDirectories::expect(&options.data_dir);
    let mut setup = arguments.cluster.setup(options, &values)?;
    if let Some(http) = http(&values)? {
        let Http { address, or_any_port } = http;
        setup = if or_any_port { setup.with_http_preferably(address) } else { setup.with_http(address) };
        if let Some(rate) = values.get("listen.http_rate", parse_rate)? {
            setup = setup.with_http_rate(rate);
        }
    }
    setup = setup
        .with_http_names(http_names(&values))
        .with_schema_registry(values.get("listen.schema_registry", parse_address_or_off)?);
    if let Some(settings) = tls::of(&values)? {
        setup = setup.with_tls(settings);
    }
    setup = setup.with_logins(auth_mode(&values)?).with_user_rules(logins::user_rules(&values)?);
    setup = setup.with_log_level(log_level.to_owned(), super::tracing_setup::set_level);
    setup = setup.with_first_user(logins::first_user(&values)?);
    setup = setup.with_oidc(oidc::of(&values)?).with_master_keys(master_keys::of(&values)?);
    setup = setup.with_auth_bypass(arguments.logins.bypass(&values)?);
    setup = setup.with_login_lifetime(arguments.logins.lifetime(&values)?);
    setup = traces::export(connections::limit(setup, &values)?, &values)?;
    if let Some(settings) = arguments.tier.settings(&values)? {
        setup = setup.with_tier(settings);
    }
    if let Some(percent) = values.get("storage.hot_share", |text| parse_auto(text, within(1..=100_u8)))? {
        setup = setup.with_hot_share(percent);
    }
    setup = setup.with_key_index_memory(values.get("storage.key_index_memory", parse_size)?);
    let driver = values.get("node.driver", |text| parse_auto(text, parse_driver))?;
    setup = setup.with_transaction_timeout_max(values.get(TIMEOUT_MAX.name, parse_timeout_max)?);
    setup = setup.with_trash(values.get("topics.trash", ringmain_commands::time::parse_duration)?);
    setup = setup.with_metadata_snapshots(values.get("storage.metadata_snapshot_bytes", parse_size)?);
    kafka(setup.with_driver(driver).with_groups(groups::of(&values)?), &values)?.serve().map_err(|error| {
        made.remove_unused();
        failure_of(&error)
    })
}

/// Returns the authentication mode.
fn auth_mode(values: &Values) -> Result<Demand, Failure> {
    let auth_mode = values.get("listen.auth", parse_demand)?;
    let has_others = ["node.peers", "node.join"].iter().any(|name| values.text(name).is_some());
    if auth_mode == Demand::Required && has_others && !CertificateRequirements::of(values)?.nodes {
        let message = format!(
            "{} required: other nodes could connect without saying who they are",
            values.spoken("listen.auth")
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
    let options = options(values, cores(), Format::Text)?;
    http(values)?;
    cluster::of(values, options.node)?;
    tls::check(values, options.node)?;
    groups::of(values)?;
    auth_mode(values)?;
    logins::user_rules(values)?;
    logins::lifetime(values)?;
    logins::first_user(values)?;
    oidc::of(values)?;
    master_keys::of(values)?;
    traces::of(values)?;
    tier::TierArguments::default().settings(values)?;
    kafka(Setup::new(options), values).map(drop)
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

impl ServeArguments {
    /// Returns the given flags by setting name.
    fn flags(&self) -> BTreeMap<&'static str, String> {
        let given = [
            ("node.id", &self.node_id),
            ("node.data_dir", &self.data_dir),
            ("node.shards", &self.shards),
            (CORES.name, &self.cores),
            ("node.spin", &self.spin),
            ("node.driver", &self.driver),
            ("listen.native", &self.native),
            ("listen.native_shards", &self.native_shards),
            ("listen.kafka", &self.kafka),
            ("listen.advertise", &self.advertise),
            (ADVERTISE_TLS.name, &self.advertise_tls),
            (ADVERTISE_PUBLISHED.name, &self.advertise_published),
            ("topics.auto_create", &self.auto_create_topics),
            ("topics.trash", &self.trash),
            ("topics.partitions", &self.topic_partitions),
            (TIMEOUT_MAX.name, &self.transaction_timeout_max),
            ("listen.http", &self.http),
            ("listen.http_names", &self.http_names),
            ("listen.http_rate", &self.http_rate),
            ("listen.schema_registry", &self.schema_registry),
            ("cluster.catch_up_rate", &self.catch_up_rate),
            ("storage.memory", &self.memory),
            ("storage.log_size", &self.log_size),
            ("storage.groups_in_flight", &self.groups_in_flight),
            ("storage.group_size", &self.group_size),
            (MASTER_KEY_FILE.name, &self.master_key_file),
            ("storage.write_once", &self.write_once),
            ("storage.metadata_snapshot_bytes", &self.metadata_snapshot_bytes),
            ("storage.hot_share", &self.hot_share),
            ("storage.key_index_memory", &self.key_index_memory),
            ("storage.scrub_rate", &self.scrub_rate),
            ("storage.scrub_every", &self.scrub_every),
        ];
        let given = given
            .into_iter()
            .chain(self.cluster.flags())
            .chain(self.groups.flags())
            .chain(self.tls.flags())
            .chain(self.logins.flags())
            .chain(self.oidc.flags())
            .chain(self.connections.flags())
            .chain(self.traces.flags())
            .chain(self.tier.flags())
            .filter_map(|(name, text)| Some((name, text.clone()?)));
        given.chain(self.no_pin.then(|| ("node.pin", false.to_string()))).collect()
    }
}

/// Builds the broker's options from the settings, for a host with `cores` cores.
fn options(values: &Values, cores: usize, format: Format) -> Result<ServeOptions, Failure> {
    let requested = values.get("node.shards", |text| parse_auto(text, parse_shards))?;
    let shards = requested.unwrap_or_else(|| {
        u16::try_from(cores).unwrap_or(u16::MAX).clamp(1, 1024).min(shards_fitting_memory())
    });
    if usize::from(shards) > SHARDS_PER_CORE_MAX * cores {
        let spoken = values.spoken("node.shards");
        return Err(Failure::usage(format!("{spoken} {shards}: this host has {}", counted(cores, "core")))
            .hint(format!("use at most {}, or leave --shards out", SHARDS_PER_CORE_MAX * cores)));
    }
    let native = values.get("listen.native", parse_address)?;
    let native_shards = match values.get("listen.native_shards", |text| parse_auto(text, parse_number))? {
        Some(base) => Some(base).filter(|&base| base != 0),
        None => (native.port() == NATIVE_DEFAULT.port()).then_some(NATIVE_SHARDS_DEFAULT),
    };
    if let Some(base) = native_shards {
        check_ports(&values.spoken("listen.native_shards"), base, shards)?;
    }
    let memory = values.get("storage.memory", |text| parse_auto(text, parse_size))?;
    let log_size = values.get("storage.log_size", parse_size)?;
    let scrub_rate = values.get("storage.scrub_rate", parse_byte_rate)?;
    check_sizes(values, memory, log_size, scrub_rate)?;
    let node = tls::node(values)?;
    listeners::check(values, node, shards, native, native_shards)?;
    // Several nodes on one host would all pin their first shard to the first core and compete for it, unless each has its own cores.
    let has_cores = usize::from(shards) <= cores
        && (values.text(CORES.name).is_some() || !cluster::shares_host(values, node)?);
    let mut warnings = warnings(values, CertificateRequirements::of(values)?, native, shards, cores);
    warnings.extend(cluster::warnings(values, node)?);
    warnings.extend(tls::warning(values)?);
    warnings.extend(tls::password_warning(values)?);
    Ok(ServeOptions {
        data_dir: values.get("node.data_dir", parse_path)?,
        node,
        shards,
        native,
        native_shards,
        spin: values.get("node.spin", parse_spin)?,
        pin_cores: values.get("node.pin", parse_bool)? && has_cores,
        memory_bytes: memory.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
        log_bytes_max: log_size,
        writes_once: values.get("storage.write_once", parse_bool)?,
        groups: GroupLimits {
            in_flight: values
                .get("storage.groups_in_flight", |text| parse_auto(text, parse_groups_in_flight))?,
            bytes_max: values.get("storage.group_size", |text| parse_auto(text, parse_group_size))?,
        },
        upkeep: UpkeepConfig {
            scrub_bytes_per_second: scrub_rate,
            scrub_every: values.get("storage.scrub_every", parse_period)?,
            ..UpkeepConfig::default()
        },
        json: format == Format::Json,
        warnings,
    })
}

/// The HTTP address. If the port was not configured, another is used when it is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Http {
    address: SocketAddr,
    or_any_port: bool,
}

fn http(values: &Values) -> Result<Option<Http>, Failure> {
    let address = values.get("listen.http", parse_address_or_off)?;
    Ok(address.map(|address| Http { address, or_any_port: !values.is_set("listen.http") }))
}

fn http_names(values: &Values) -> Vec<String> {
    let names = values.text("listen.http_names").unwrap_or_default().split(',').map(str::trim);
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

fn check_sizes(values: &Values, memory: Option<u64>, log_size: u64, scrub_rate: u64) -> Result<(), Failure> {
    if let Some(bytes) = memory.filter(|&bytes| bytes < SHARD_BYTES_MIN as u64) {
        let spoken = values.spoken("storage.memory");
        return Err(Failure::usage(format!(
            "{spoken} {bytes}: a shard needs at least {SHARD_BYTES_MIN} bytes"
        ))
        .hint("use --memory 32MiB or more"));
    }
    if log_size < LOG_SIZE_MIN {
        let spoken = values.spoken("storage.log_size");
        return Err(Failure::usage(format!(
            "{spoken} {log_size}: a log needs at least {LOG_SIZE_MIN} bytes"
        ))
        .hint("use --log-size 64MiB or more"));
    }
    if scrub_rate < SCRUB_RATE_MIN {
        let spoken = values.spoken("storage.scrub_rate");
        return Err(Failure::usage(format!(
            "{spoken} {scrub_rate}: segments are read at {SCRUB_RATE_MIN} bytes a second or more"
        ))
        .hint("use --scrub-rate 64KiB or more, or --scrub-every off"));
    }
    Ok(())
}

fn warnings(
    values: &Values,
    guarded: CertificateRequirements,
    native: SocketAddr,
    shards: u16,
    cores: usize,
) -> Vec<String> {
    let address = |name| values.get(name, parse_address_or_off).ok().flatten();
    let listening = [
        ("listen.native", Some(native).filter(|_| !guarded.clients)),
        ("listen.kafka", address("listen.kafka")),
        ("listen.kafka_tls", address("listen.kafka_tls").filter(|_| !guarded.kafka_tls)),
        ("listen.http", address("listen.http").filter(|_| !guarded.clients)),
        ("listen.schema_registry", address("listen.schema_registry").filter(|_| !guarded.clients)),
    ];
    let needs_login =
        values.get("listen.auth", parse_demand).is_ok_and(|auth_mode| auth_mode == Demand::Required);
    let wide = listening.into_iter().filter(|_| !needs_login).filter_map(|(name, address)| {
        let (spoken, address) = (values.spoken(name), address.filter(|address| !address.ip().is_loopback())?);
        Some(format!(
            "{spoken} {address}: whoever reaches that address may read, write and delete everything"
        ))
    });
    let crowded = (usize::from(shards) > cores).then(|| {
        let spoken = values.spoken("node.shards");
        format!("{spoken} {shards}: this host has {}, the shards take turns on them", counted(cores, "core"))
    });
    wide.chain(crowded).collect()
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
