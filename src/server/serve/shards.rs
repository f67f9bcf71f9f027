//! Spawns and supervises the shard threads from the main thread.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use ringmain_access::connection_permits::ConnectionPermits;
use ringmain_access::login::Logins;
use ringmain_access::safeguards::NodeSafeguards;
use ringmain_access::users::AlterUser;
use ringmain_access::wrong_port::ClientPorts;
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_node::host::KafkaSettings;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::node_info::EncryptionStats;
use ringmain_node::host::{HostConfig, ShardHost, StartHistory};
use ringmain_peer::Links;
use ringmain_schemas::validation::Subscription;
use ringmain_shard::background::{Background, BackgroundConfig};
use ringmain_shard::effect::StopReason;
use ringmain_shard::encryption::Keyring;
use ringmain_shard::mailbox::Mailbox;
use ringmain_shard::ring::{Doorbell, Ended, Rendezvous, RingConfig, RunError, ShardParts, Sockets, run};
use ringmain_shard::store::ReservedSpace;
use ringmain_shard_tls::{TlsConfig, TlsHost, TlsMemory};
use ringmain_tls::CertificateStatus;
use ringmain_traces::SpanSink;
use ringmain_wire::ids::TimestampMs;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::descriptors::FileBudget;
use super::driver::DriverChoice;
use super::membership::ClusterContext;
use super::{Driver, ServeError};

/// The inputs of one shard's thread.
pub(super) struct Shard {
    pub(super) host: HostConfig,
    pub(super) kafka: KafkaSettings,
    /// The ports to point out to clients that connect to the wrong one.
    pub(super) client_ports: ClientPorts,
    pub(super) groups: GroupSettings,
    pub(super) transaction_timeout_max: Duration,
    pub(super) trash: Duration,
    pub(super) metadata_snapshot_bytes: u64,
    pub(super) holds_upgrade: bool,
    pub(super) is_upkeep_idle: bool,
    pub(super) log: Option<ringmain_node::host::LogControl>,
    pub(super) first_user: Option<AlterUser>,
    pub(super) keyring: Keyring,
    /// The links to other nodes, if the node listens for any.
    pub(super) links: Option<Links>,
    pub(super) among: ClusterContext,
    /// The history of previous runs, including where their logs end.
    pub(super) history: StartHistory,
    pub(super) data_directory: OwnedFd,
    /// The TLS configuration, if any.
    pub(super) encryption: Option<TlsConfig>,
    /// The client authentication state.
    pub(super) logins: Logins,
    pub(super) safeguards: NodeSafeguards,
    /// The status of the TLS certificate, if there is one.
    pub(super) certificate: Option<CertificateStatus>,
    pub(super) reserved_space: ReservedSpace,
    pub(super) hot_share: Option<u8>,
    pub(super) key_index_memory: usize,
    pub(super) schemas: Subscription,
    /// The absolute path of the data directory.
    pub(super) data_path: PathBuf,
    pub(super) driver: DriverChoice,
    pub(super) direct_io: bool,
    pub(super) files: FileBudget,
    /// The client connection counts, shared by all shards.
    pub(super) permits: Arc<ConnectionPermits>,
    /// The destination of the shard's spans, if tracing is enabled.
    pub(super) traces: Option<SpanSink>,
    /// When the broker last wrote before this run.
    pub(super) last_seen: Option<TimestampMs>,
    pub(super) core: Option<usize>,
    pub(super) spin: Duration,
    pub(super) sockets: Sockets,
    pub(super) mailbox: Mailbox<Mail>,
    pub(super) services: Option<ringmain_node::services::Ports>,
    pub(super) doorbell: Doorbell,
    pub(super) rendezvous: Arc<Rendezvous>,
}

/// A lifecycle event of a shard.
#[derive(Clone, Copy, Debug)]
pub(super) enum ShardEvent {
    /// The shard is serving.
    Listening,
    /// The shard's thread has exited.
    Ended(usize),
}

type Outcome = Result<Ended, RunError<std::convert::Infallible>>;

/// The shard threads.
pub(super) struct Shards {
    threads: Vec<Option<JoinHandle<Outcome>>>,
    doorbells: Vec<Doorbell>,
    events: UnboundedReceiver<ShardEvent>,
}

impl Shards {
    pub(super) fn spawn(shards: Vec<Shard>) -> Result<Self, ServeError> {
        let (sender, events) = unbounded_channel();
        let doorbells = shards.iter().map(|shard| shard.doorbell.clone()).collect();
        let spawn = |(number, shard): (usize, Shard)| {
            let events = sender.clone();
            let thread = Builder::new().name(format!("shard-{number}")).spawn(move || {
                // Dropped last, even on a panic, so that the main thread learns of every exit.
                let end = ExitGuard { number, events };
                run_shard(shard, &end.events)
            });
            Ok(Some(thread.map_err(ServeError::Runtime)?))
        };
        let threads = shards.into_iter().enumerate().map(spawn).collect::<Result<_, ServeError>>()?;
        Ok(Self { threads, doorbells, events })
    }

    pub(super) fn count(&self) -> usize {
        self.threads.len()
    }

    pub(super) async fn next_event(&mut self) -> ShardEvent {
        // The channel closes only after every thread has reported its exit, and this is not called after that.
        self.events.recv().await.expect("a shard ends only once")
    }

    pub(super) fn request_shutdown(&self) {
        self.doorbells.iter().for_each(Doorbell::request_shutdown);
    }

    /// Stops the shards of a node that must not serve, so that a program which embeds it can use the data directory again. Returns whether
    /// all have exited.
    pub(super) async fn stop(&mut self) -> bool {
        const TIMEOUT: Duration = Duration::from_secs(5);
        self.request_shutdown();
        let ended = async {
            for _ in 0..self.count() {
                while !matches!(self.next_event().await, ShardEvent::Ended(_)) {}
            }
        };
        // A shard that takes longer ends with the process.
        tokio::time::timeout(TIMEOUT, ended).await.is_ok()
    }

    /// Checks that a shard that exited did so on request.
    pub(super) fn check_exit(&mut self, shard: usize) -> Result<(), ServeError> {
        match self.join(shard) {
            Some(Ok(Ended { reason: StopReason::Shutdown, counters })) => {
                tracing::debug!(shard, ?counters, "shard stopped");
                Ok(())
            }
            Some(Ok(Ended { reason: StopReason::StorageFailed { message }, .. })) => {
                Err(ServeError::Storage(message))
            }
            Some(Err(RunError::Ring(error))) => Err(ServeError::Ring(error)),
            Some(Err(RunError::Host(never))) => match never {},
            None => Err(ServeError::ShardPanicked(shard)),
        }
    }

    /// Returns why a shard exited before it served. Prefers the error of the shard that failed first to those of shards that exited because
    /// of it.
    pub(super) fn exit_error(&mut self, shard: usize) -> ServeError {
        let mut reason = self.check_exit(shard).err().unwrap_or(ServeError::ShardPanicked(shard));
        for other in 0..self.threads.len() {
            if reason.is_caused_by_another_shard()
                && let Err(error) = self.check_exit(other)
            {
                reason = error;
            }
        }
        reason
    }

    fn join(&mut self, shard: usize) -> Option<Outcome> {
        self.threads[shard].take()?.join().ok()
    }
}

struct ExitGuard {
    number: usize,
    events: UnboundedSender<ShardEvent>,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        // The receiver is gone if the process is exiting anyway.
        let _ = self.events.send(ShardEvent::Ended(self.number));
    }
}

fn run_shard(shard: Shard, events: &UnboundedSender<ShardEvent>) -> Outcome {
    let Shard {
        host,
        kafka,
        client_ports,
        groups,
        transaction_timeout_max,
        trash,
        metadata_snapshot_bytes,
        holds_upgrade,
        is_upkeep_idle: is_idle,
        log,
        first_user,
        keyring,
        links,
        among,
        history,
        data_directory,
        encryption,
        logins,
        safeguards,
        certificate,
        reserved_space,
        hot_share,
        key_index_memory,
        schemas,
        data_path,
        driver,
        direct_io,
        files: FileBudget { connections_max, segment_files_max },
        permits,
        traces,
        last_seen,
        core,
        spin,
        sockets,
        mailbox,
        services,
        doorbell,
        rendezvous,
    } = shard;
    let name = format!("upkeep-{}", host.identity.shard);
    let on_ring = driver.driver == Driver::Uring;
    let background = BackgroundConfig { data_directory: data_path, direct_io, is_idle, on_ring, name };
    let background = Some(Background::new(background, doorbell.clone()));
    let config = RingConfig {
        driver: driver.driver,
        core,
        spin,
        background,
        connections_max,
        ..RingConfig::of(data_directory, direct_io)
    };
    let parts = ShardParts { config, sockets, mailbox, doorbell, rendezvous };
    let listening = || {
        let _ = events.send(ShardEvent::Listening);
    };
    let handshakes = encryption.as_ref().map(|config| config.counters.clone());
    let tls_status = certificate.zip(handshakes);
    let memory = Arc::new(TlsMemory::default());
    let tls_status = tls_status.map(|(certificate, handshakes)| {
        let memory = Arc::clone(&memory);
        EncryptionStats { certificate, handshakes, memory }
    });
    let make = || {
        let mut host = ShardHost::new(host).with_kafka(kafka).with_logins(logins).with_safeguards(safeguards);
        host.set_segment_files_max(segment_files_max);
        host.set_client_ports(client_ports);
        host.set_connection_permits(permits, connections_max);
        host.set_driver(driver.description());
        host.set_encryption(tls_status);
        ringmain_node::keys::set_memory_limit(&mut host, key_index_memory);
        host.data.subscribe_to_schemas(schemas);
        if let Some(percent) = hot_share {
            host.set_hot_share(percent);
        }
        host.set_traces(traces);
        host.set_reserved_space(reserved_space);
        last_seen.into_iter().for_each(|time| host.set_last_seen(time));
        host.set_group_settings(groups);
        host.set_transaction_timeout_max(transaction_timeout_max);
        ringmain_node::host::set_metadata_retention(&mut host, trash, metadata_snapshot_bytes);
        ringmain_node::host::set_holds_upgrade(&mut host, holds_upgrade);
        ringmain_node::host::set_keyring(&mut host, keyring);
        if let Some(user) = first_user {
            ringmain_node::host::set_first_user(&mut host, user);
        }
        if let Some(port) = services {
            ringmain_node::services::attach(&mut host, port);
        }
        let mut host = among.link(host, links, history);
        ringmain_node::host::restore_runtime_settings(&mut host, log);
        Ok(host)
    };
    match encryption {
        Some(config) => {
            run(parts, || make().map(|host| TlsHost::new(host, config).reporting(memory)), listening)
        }
        None => run(parts, make, listening),
    }
}
