//! Runs a node: locks and boots its data directory, binds its ports, runs one thread per shard, and shuts them down gracefully.

mod announce;
mod boot_report;
mod cores;
mod descriptors;
mod driver;
mod embedded;
mod encryption;
mod error;
mod filesystem;
mod first_files;
mod gateways;
mod group_limits;
mod host_memory;
mod joining;
mod kept_logs;
mod log_sizes;
mod logins;
mod loopback;
mod membership;
mod mirror;
mod ports;
mod reserve;
mod secret_files;
mod service_thread;
mod setup;
mod shards;
mod stop;
mod traces;
mod wall_clock;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use self::announce::announce;
use ringmain_access::connection_permits::ConnectionPermits;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::wrong_port::ClientPorts;
use ringmain_gateway::{Gateway, Port, node_broker};
use ringmain_node::host::mail::QUEUE_ROOM;
use ringmain_node::host::{HostConfig, Identity, LENT_BYTES_MAX_DEFAULT};
use ringmain_oidc::Provider;
use ringmain_shard::disk_space::DiskSpaceGauge;
use ringmain_shard::encryption::Keyring;
use ringmain_shard::mailbox::mesh;
pub use ringmain_shard::ring::Driver;
use ringmain_shard::ring::{Doorbell, Rendezvous, probe_direct_io};
use ringmain_shard::store::{ReservedSpace, StoreConfig};
use ringmain_tls::Tls;
use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::{LogId, LogSalt};
use ringmain_wire::ids::{ShardId, TimestampMs};
use ringmain_wire::native::frame::FRAME_BYTES_MAX_DEFAULT;
use tokio::sync::oneshot;
use tokio::time::MissedTickBehavior;
use tracing::{info, warn};

use crate::boot::disk::DataDirectory;
use crate::boot::{BootOptions, Booted, Entropy};
use descriptors::FileBudget;
pub use descriptors::raise_limit;
use driver::DriverChoice;
pub use embedded::Beside;
pub use error::ServeError;
pub use group_limits::GroupLimits;
pub use host_memory::{SHARD_BYTES_MIN, shards_fitting_memory};
use kept_logs::KeptLogs;
use log_sizes::{flush_config, log_file_bytes};
pub use loopback::LoopbackPorts;
use membership::{InitialIdentity, Membership, record_claim};
use ports::Addresses;
pub use ports::{RPC_SHARDS_PORT, overlap};
use reserve::Reserves;

pub use service_thread::with_prefix;
pub use setup::{ClusterSetup, HttpSetup, KafkaSetup, Setup};
use shards::{Shard, ShardEvent, Shards};
use stop::{StopRequest, StopRequests};
use traces::Exporter;
pub use traces::{TraceSettings, TraceVariables};

/// Memory per shard for appends whose write has not started.
const BUFFERED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How often the disk's size and free space are sampled.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often the TLS files are checked for renewal.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// A shutdown that takes longer than this is a bug; the process exits anyway.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(9);

/// Runs a broker until a stop is requested. Calls `listening` with its addresses as soon as it listens.
fn run(
    setup: &Setup,
    impersonation: &ImpersonationAuth,
    stop: impl FnOnce() -> std::io::Result<StopRequests>,
    listening: impl FnOnce(Addresses, &DriverChoice),
) -> Result<(), ServeError> {
    for warning in &setup.warnings {
        warn!("{warning}");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build();
    let runtime = runtime.map_err(ServeError::Runtime)?;
    let result = runtime.block_on(async {
        // Do this first, so that no signal is missed or kills the process partway through startup.
        let mut stop = stop().map_err(ServeError::Runtime)?;
        let mut node = tokio::select! {
            started = start_on_thread(setup, impersonation) => started?,
            // Recovery is abandoned where it is, as in a crash.
            _ = stop.next() => return Ok(()),
        };
        match node.wait_until_listening(&mut stop).await? {
            StartOutcome::Listening => {
                let addresses = node.open_http(setup)?;
                listening(addresses, &node.driver);
            }
            // Nothing was accepted yet, so there is nothing to finish.
            StartOutcome::Stopped => return Ok(()),
        }
        node.run(&mut stop).await
    });
    // Do not wait for a name lookup that is no longer needed.
    runtime.shutdown_background();
    result
}

/// The outcome of startup.
#[derive(Debug, PartialEq, Eq)]
enum StartOutcome {
    /// The node is serving.
    Listening,
    /// A stop was requested before the node served.
    Stopped,
}

/// A node whose shards are running.
struct Node {
    addresses: Addresses,
    driver: DriverChoice,
    shards: Shards,
    /// The HTTP port, until the gateway takes it.
    http_port: Option<Port>,
    http: Option<Gateway>,
    /// Serves the port of the schema registry.
    registry: Option<Gateway>,
    /// Authenticates the gateway to the shards.
    impersonation: ImpersonationAuth,
    /// Reserved disk space, where reserving it helps.
    reserves: Option<Reserves>,
    /// The disk size and free space reported to Kafka clients.
    disk: DiskSpaceGauge,
    kept_logs: KeptLogs,
    /// Set if TLS is configured.
    tls: Option<Arc<Tls>>,
    /// Set if clients may authenticate with tokens.
    provider: Option<Arc<Provider>>,
    /// Exports spans until it is dropped.
    exporter: Option<Exporter>,
    services: service_thread::ServiceThread,
    /// Unlocked when the node is dropped.
    directory: DataDirectory,
}

/// Starts a node on its own thread, so that a stop request is still received during a long recovery.
async fn start_on_thread(setup: &Setup, impersonation: &ImpersonationAuth) -> Result<Node, ServeError> {
    let (sender, started) = oneshot::channel();
    let (setup, impersonation) = (setup.clone(), impersonation.clone());
    let starting = move || {
        // The receiver is gone if the process is about to exit.
        drop(sender.send(start(&setup, impersonation)));
    };
    let thread = std::thread::Builder::new().name("ringmain-start".to_owned()).spawn(starting);
    let thread = thread.map_err(ServeError::Runtime)?;
    match started.await {
        Ok(node) => node,
        Err(_) => match thread.join() {
            Ok(()) => unreachable!("it says what came of it before it ends"),
            Err(panic) => std::panic::resume_unwind(panic),
        },
    }
}

fn start(setup: &Setup, impersonation: ImpersonationAuth) -> Result<Node, ServeError> {
    let tls = setup.tls.as_ref().map(|settings| Tls::load(settings, setup.node, wall_clock()));
    let tls = tls.transpose().map_err(ServeError::Tls)?.map(Arc::new);
    let descriptors = raise_limit();
    descriptors::reserve_table(descriptors, setup.shards);

    // Choose the driver first, so that nothing is left behind if none is available.
    let driver = DriverChoice::make(setup.driver, setup.shards).map_err(ServeError::Ring)?;
    let mut directory =
        DataDirectory::lock(&setup.data_dir).map_err(|error| ServeError::locking(&setup.data_dir, error))?;
    filesystem::prepare(directory.root());
    let direct_io = probe_direct_io(directory.root())
        .map_err(|error| ServeError::DataDirectory { path: setup.data_dir.clone(), error })?;
    // Without direct IO, one commit group is written at a time, whatever is best for the disk.
    let groups = if direct_io {
        setup.group_limits.or_measured(directory.root())
    } else {
        GroupLimits { in_flight: Some(1), ..setup.group_limits }
    };
    let mut ports = ports::bind(setup)?;
    filesystem::warn_about_guarantees(directory.root(), direct_io);
    log_sizes::warn_if_disk_is_small(setup);
    // Determine the budget before replay fills memory.
    let tail_bytes_max = setup.memory_bytes.unwrap_or_else(|| host_memory::budget_bytes(setup.shards));
    let tier_memory = setup
        .tier
        .as_ref()
        .map(|settings| service_thread::TierMemory::of(settings, tail_bytes_max, setup.shards));
    let tail_bytes_max = tier_memory.as_ref().map_or(tail_bytes_max, |memory| memory.left_bytes);
    let (mut entropy, seed) = generate_entropy();
    let arrival = InitialIdentity::of(setup, &mut directory, &mut entropy.disk_id, &ports, tls.as_deref())?;
    let node = arrival.node;
    let boot_options = BootOptions {
        node,
        shards: setup.shards,
        tail_bytes_max: tail_bytes_max.saturating_mul(usize::from(setup.shards)) / 2,
        now: wall_clock(),
        entropy,
    };
    let last_seen = wall_clock::last_written(directory.root());
    let booted = reserve::boot_with_reserve(&mut directory, boot_options).map_err(ServeError::Boot)?;
    let history = crate::boot::record_start(&mut directory, &booted, seed);
    service_thread::check_flags(setup.tier.as_ref(), &booted.catalog)?;
    let setup = &logins::with_stored_mode(setup, &booted.catalog, &mut ports)?;
    driver.report(setup.driver);
    let mut reserves = Reserves::of(directory.root(), setup.shards);
    reserves.iter_mut().for_each(Reserves::keep);

    let membership = Membership::of(setup, arrival, &mut directory, &booted, &mut ports, tls.as_deref())?;
    let files = FileBudget::of(descriptors, setup.shards, membership.peers);
    files.warn_if_low(descriptors);
    let room = files.connections_max as u64 * u64::from(setup.shards);
    if let Some(limit) = setup.connection_limits.of_node.filter(|limit| u64::from(limit.get()) > room) {
        warn!("listen.connections_max is {limit}, but the shards have room for {room} connections");
    }
    let permits = Arc::new(ConnectionPermits::new(setup.connection_limits, room, seed));
    let addresses = ports.addresses;
    let http = ports.http.as_ref().map(Port::address);
    let needs_tls = tls.as_ref().is_some_and(|tls| tls.is_required());
    let client_ports = ClientPorts { needs_tls, ..Addresses { http, ..addresses }.client_ports() };
    let mut kafka = setup.kafka_settings(&addresses);
    let endpoints = ports.endpoints.clone();

    let user_rules = logins::user_rules(setup, tls.as_deref());
    if user_rules.is_none() {
        logins::warn_if_locked_out(setup, &booted.catalog);
    }
    if user_rules.is_some() || setup.logins != ringmain_access::login::Demand::Off {
        logins::warn_if_unaudited();
    }
    let provider = setup.oidc.clone().map(|settings| Arc::new(Provider::new(settings, &setup.data_dir)));
    let leader_epoch = booted.leader_epoch();
    let Booted { superblock, catalog, partitions, damaged, former_logs, .. } = booted;
    let mut former_logs = Some(former_logs);
    let rendezvous = Rendezvous::of(usize::from(setup.shards));
    let mailboxes = mesh(usize::from(setup.shards), QUEUE_ROOM);
    let data_path = std::path::absolute(directory.root())
        .map_err(|error| ServeError::DataDirectory { path: setup.data_dir.clone(), error })?;
    kafka.data_dir = data_path.display().to_string();
    let cores = cores::shard_cores(setup.shards, setup.pin_cores);
    let disk = kafka.disk.clone();
    let encryption = tls.as_deref().map(|tls| encryption::of(tls, logins::may_have_logins(setup, &catalog)));
    let exporter = setup.traces.as_ref().map(|settings| {
        Exporter::start(settings, (superblock.cluster_id, node), setup.shards, generate_entropy().1)
    });
    let exporter = exporter.transpose().map_err(ServeError::Runtime)?;
    let doorbells: Vec<_> = (0..setup.shards)
        .map(|_| Doorbell::create())
        .collect::<Result<_, _>>()
        .map_err(ServeError::Runtime)?;
    let settings = setup.tier.clone().unwrap_or_default();
    let (registry, schemas) =
        crate::registry::Service::new(node_broker(addresses.native, tls.as_deref(), &impersonation));
    let keyring = || logins::random_bytes().map(|salt| Keyring::new(setup.master_keys.clone(), salt));
    let (services, service_ports) = service_thread::ServiceThread::start(
        settings,
        &tier_memory.unwrap_or_default(),
        &doorbells,
        registry,
        secret_files::SecretsDirectory::new(&setup.data_dir, keyring()?),
    )
    .map_err(ServeError::Runtime)?;
    let mut service_ports = service_ports.into_iter();
    let commit = GroupCommitConfig {
        log_bytes_max: setup.log_bytes_max,
        file_bytes: log_file_bytes(setup.log_bytes_max),
        ..groups.apply(GroupCommitConfig::new(superblock.generation, LogId(0), superblock.log_salt))
    };
    let mut first_files = first_files::prepare(directory.root(), setup.shards, &commit).into_iter();
    let mut shards = Vec::new();
    for (((number, partitions), mailbox), sockets) in
        (0..setup.shards).zip(partitions).zip(mailboxes).zip(ports.sockets)
    {
        let commit = GroupCommitConfig { log: LogId(number), ..commit };
        let host = HostConfig {
            protocols: ringmain_protocols::PROTOCOLS,
            identity: Identity {
                cluster_id: superblock.cluster_id,
                node,
                shard: ShardId(number),
                shards: setup.shards,
                endpoints: endpoints.clone(),
                frame_bytes_max: FRAME_BYTES_MAX_DEFAULT,
                seed,
            },
            store: StoreConfig {
                commit,
                leader_epoch,
                tail_bytes_max,
                gathered_bytes_max: BUFFERED_BYTES_MAX.min(tail_bytes_max / 4),
                settle: flush_config(setup, tail_bytes_max, &disk),
                upkeep: setup.upkeep.clone(),
            },
            lent_bytes_max: LENT_BYTES_MAX_DEFAULT,
            catalog: catalog.clone(),
            partitions,
            damaged: damaged.clone(),
            former_logs: former_logs.take(),
        };
        let links = membership.links(ShardId(number));
        // With this descriptor, a shard that outlives the node keeps the directory locked against other brokers.
        let data_directory = directory
            .descriptor()
            .map_err(|error| ServeError::DataDirectory { path: setup.data_dir.clone(), error })?;
        shards.push(Shard {
            host,
            kafka: kafka.clone(),
            client_ports,
            groups: setup.groups.clone(),
            transaction_timeout_max: setup.transaction_timeout_max,
            trash: setup.trash,
            metadata_snapshot_bytes: setup.metadata_snapshot_bytes,
            holds_upgrade: setup.holds_upgrade,
            is_upkeep_idle: setup.is_upkeep_idle,
            log: setup.log.clone(),
            first_user: setup.first_user.clone(),
            keyring: keyring()?,
            links,
            among: membership.among.clone(),
            history: history.clone(),
            data_directory,
            encryption: encryption.clone(),
            logins: logins::shard_auth(setup.logins, &impersonation)?
                .with_open_by_choice(setup.is_open_by_choice)
                .with_certificates_required(logins::requires_certificates(setup))
                .with_certificates(user_rules.clone())
                .with_tokens(provider.as_ref().map(|provider| Arc::clone(provider.verifier())))
                .with_bypass(setup.bypasses_auth)
                .with_lifetime(setup.login_lifetime),
            safeguards: setup.safeguards,
            certificate: tls.as_ref().map(|tls| tls.status()),
            reserved_space: ReservedSpace {
                has_reserve_file: reserves.is_some(),
                first_log_file: first_files.next(),
            },
            hot_share: setup.hot_share,
            schemas: schemas.clone(),
            key_index_memory: setup.key_index_memory,
            data_path: data_path.clone(),
            driver: driver.clone(),
            direct_io,
            files,
            permits: Arc::clone(&permits),
            traces: exporter.as_ref().map(Exporter::outlet),
            last_seen,
            core: cores[usize::from(number)],
            spin: setup.spin,
            sockets,
            mailbox,
            services: service_ports.next(),
            doorbell: doorbells[usize::from(number)].clone(),
            rendezvous: rendezvous.clone(),
        });
    }
    let shards = Shards::spawn(shards)?;
    let http_port = ports.http;
    Ok(Node {
        addresses,
        driver,
        shards,
        http_port,
        http: None,
        registry: None,
        impersonation,
        reserves,
        disk,
        kept_logs: KeptLogs::new(directory.root(), superblock.generation, setup.upkeep.erasure.within),
        tls,
        provider,
        exporter,
        services,
        directory,
    })
}

impl Node {
    async fn wait_until_listening(&mut self, stop: &mut StopRequests) -> Result<StartOutcome, ServeError> {
        let (mut silent, mut are_services_ready) = (self.shards.count(), false);
        while silent > 0 || !are_services_ready {
            tokio::select! {
                ready = self.services.ready(), if !are_services_ready => match ready {
                    Ok(()) => are_services_ready = true,
                    Err(error) => {
                        if self.shards.stop().await {
                            self.directory.handle_descriptors_closed();
                        }
                        return Err(error);
                    }
                },
                event = self.shards.next_event() => match event {
                    ShardEvent::Listening => silent -= 1,
                    ShardEvent::Ended(shard) => {
                        let error = self.shards.exit_error(shard);
                        return Err(record_claim(error, &mut self.directory, self.addresses.node));
                    }
                },
                _ = stop.next() => return Ok(StartOutcome::Stopped),
            }
        }
        Ok(StartOutcome::Listening)
    }

    /// Runs until a shard fails or all shards have stopped on request.
    async fn run(mut self, stop: &mut StopRequests) -> Result<(), ServeError> {
        if let Some(provider) = self.provider.clone() {
            // It ends with the runtime.
            tokio::spawn(async move { provider.refresh_keys().await });
        }
        let mut running = self.shards.count();
        let mut deadline = None;
        let mut wall_clock = std::pin::pin!(wall_clock::log_clock_jumps());
        let mut disk_check = tokio::time::interval(DISK_CHECK_INTERVAL);
        disk_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut keeping = tokio::time::interval(reserve::CHECK_INTERVAL);
        keeping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut renewing = tokio::time::interval(CERTIFICATE_CHECK_INTERVAL);
        renewing.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while running > 0 {
            let too_late = async {
                match deadline {
                    Some(deadline) => tokio::time::sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                event = self.shards.next_event() => match event {
                    ShardEvent::Listening => {}
                    ShardEvent::Ended(shard) => {
                        let ended = self.shards.check_exit(shard);
                        ended.map_err(|error| record_claim(error, &mut self.directory, self.addresses.node))?;
                        running -= 1;
                    }
                },
                signal = stop.next() => {
                    if deadline.is_some() {
                        // A second Ctrl-C means that the user does not want to wait; a second SIGTERM only repeats the request.
                        match signal {
                            StopRequest::Interrupt => return Err(ServeError::Interrupted),
                            StopRequest::Terminate => continue,
                        }
                    }
                    info!("stopping: finishing the requests that were accepted");
                    self.registry.iter().for_each(Gateway::close);
                    match &self.http {
                        // Finish the HTTP requests first, because the shards have to serve them.
                        Some(http) => http.close(),
                        None => self.shards.request_shutdown(),
                    }
                    deadline = Some(tokio::time::Instant::now() + SHUTDOWN_TIMEOUT);
                }
                () = Self::wait_for_http_exit(&mut self.http) => if deadline.is_some() {
                    self.shards.request_shutdown();
                },
                error = self.services.failed() => return Err(error),
                () = too_late => return Err(ServeError::StopTookTooLong),
                never = &mut wall_clock => match never {},
                _ = disk_check.tick() => {
                    self.disk.set_kept_log_files(self.kept_logs.count_overdue());
                    if let Ok(found) = rustix::fs::statvfs(self.directory.root()) {
                        self.disk.report(found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize);
                        self.disk.set_reserved(found.f_bfree.saturating_sub(found.f_bavail) * found.f_frsize);
                    }
                }
                _ = renewing.tick(), if self.tls.is_some() => {
                    self.tls.iter().for_each(|tls| tls.look(self::wall_clock()));
                }
                _ = keeping.tick(), if self.reserves.is_some() => self.reserves.iter_mut().for_each(Reserves::keep),
            }
        }
        self.directory.handle_descriptors_closed();
        self.reserves.into_iter().for_each(Reserves::leave);
        drop(self.exporter);
        info!("stopped");
        Ok(())
    }
}

/// Returns random bytes for a new directory, and a seed for this run.
fn generate_entropy() -> (Entropy, u64) {
    let draw = || uuid::Uuid::new_v4().into_bytes();
    let number = || u64::from_le_bytes(core::array::from_fn(|index| draw()[index]));
    let entropy = Entropy { cluster_id: draw(), disk_id: draw(), salt: LogSalt(number()) };
    (entropy, number())
}

#[expect(clippy::disallowed_methods, reason = "the time since a start is measured here and nowhere else")]
fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "the age of segments made by replay")]
fn wall_clock() -> TimestampMs {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    TimestampMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}
