//! The configuration of a broker.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_access::certificates::UserRules;
use ringmain_access::connection_permits::ConnectionLimits;
use ringmain_access::login::Demand;
use ringmain_access::safeguards::NodeSafeguards;
use ringmain_access::users::AlterUser;
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_node::host::{KafkaSettings, LogControl};
use ringmain_peer::{PeerAddress, host_of};
use ringmain_shard::encryption::MasterKeys;
use ringmain_shard::replica::CATCH_UP_RATE_DEFAULT;
use ringmain_shard::store::UpkeepConfig;
use ringmain_tls::TlsSettings;
use ringmain_wire::ids::NodeId;

use super::announce::notify_service_manager;
use super::ports::Addresses;
use super::stop::StopRequests;
use super::{Beside, Driver, GroupLimits, ServeError, TraceSettings, announce, logins, now, run};

/// The complete configuration of a broker. `ringmain serve` fills it from its settings; other programs begin with [`Setup::small`].
#[derive(Clone, Debug)]
pub struct Setup {
    /// The data directory, created if it does not exist.
    pub data_dir: PathBuf,
    /// The node's id in the cluster.
    pub node: NodeId,
    /// Whether the id instead comes from the data directory, or is assigned by the cluster that the node joins.
    pub has_auto_id: bool,
    /// Shards, one thread each.
    pub shards: u16,
    /// How long a shard polls before it sleeps.
    pub spin: Duration,
    /// Whether each shard is pinned to a core.
    pub pin_cores: bool,
    /// The IO driver. If `None`, io_uring is used where available, and epoll otherwise.
    pub driver: Option<Driver>,
    /// The failure domain. The replicas of a partition are placed in different racks.
    pub rack: Option<String>,
    /// The failure domain below the rack: the machine that the node shares with others.
    pub host: Option<String>,

    /// Where native clients connect.
    pub native: SocketAddr,
    /// Shard *i* also listens on this port plus *i*; `None` takes any free ports.
    pub native_shards: Option<u16>,
    /// Set if the node listens for other nodes.
    pub cluster: Option<ClusterSetup>,
    /// Where Kafka clients connect.
    pub kafka: Option<KafkaSetup>,
    /// Where Kafka clients connect with TLS. Has no effect without `tls`.
    pub kafka_tls: Option<KafkaSetup>,
    /// Where HTTP is served.
    pub http: Option<HttpSetup>,
    /// Host names that browsers may use, besides those of this host.
    pub http_names: Vec<String>,
    /// Where the schema registry's REST API is served.
    pub schema_registry: Option<SocketAddr>,
    /// Limits on native and Kafka client connections. Other nodes and HTTP are not counted.
    pub connection_limits: ConnectionLimits,

    /// Enables TLS, including on the ports for native clients, HTTP and other nodes.
    pub tls: Option<TlsSettings>,
    /// An explicit `--tls optional`, which lowers the need for client certificates that is stored with the data.
    pub is_tls_optional_by_choice: bool,
    /// Whether clients can or must authenticate. With [`Demand::Off`], the mode that is stored with the data applies.
    pub logins: Demand,
    /// An explicit `--auth off`, which lowers that mode.
    pub is_open_by_choice: bool,
    /// The further settings whose use is stored with the data.
    pub safeguards: NodeSafeguards,
    /// `--auth-bypass`. Whoever sets it has checked that clients can connect on loopback only.
    pub bypasses_auth: bool,
    /// After this time Kafka clients have to reauthenticate. Below a minute, some clients do so constantly.
    pub login_lifetime: Option<Duration>,
    /// Maps client certificates to users, if `tls` has client authorities.
    pub user_rules: UserRules,
    /// The user to create if the cluster has none.
    pub first_user: Option<AlterUser>,
    /// The identity provider whose tokens are accepted.
    pub oidc: Option<ringmain_oidc::Settings>,
    /// The keys for encrypted topics.
    pub master_keys: MasterKeys,

    /// How consumer groups are coordinated.
    pub groups: GroupSettings,
    /// The longest transaction timeout that a producer may request.
    pub transaction_timeout_max: Duration,
    /// How long a deleted topic can be undeleted. With zero, topics are deleted for good.
    pub trash: Duration,
    /// After how many bytes of changes this node, as the controller, takes a snapshot of the metadata. With zero it takes none.
    pub metadata_snapshot_bytes: u64,
    /// Whether this node keeps the upgrade from becoming final, so that the previous release can still read the data.
    pub holds_upgrade: bool,

    /// Memory per shard, in bytes, for records not yet in a segment and for records that readers are likely to request. `None` uses what
    /// the host can spare.
    pub memory_bytes: Option<usize>,
    /// The memory of each shard's key indexes and schedules, in bytes, beyond which new keys are rejected.
    pub key_index_memory: usize,
    /// Maximum size of each shard's log, in bytes.
    pub log_bytes_max: u64,
    /// Whether log files full of large batches are kept as segments.
    pub writes_once: bool,
    /// How each shard's log is written.
    pub group_limits: GroupLimits,
    /// Throttles a hot partition that shares its shard, to no less than this percentage of its unhindered rate: 1 to 100. If `None`, only
    /// its queue is bounded.
    pub hot_share: Option<u8>,
    /// How fast and how often segments are inspected and deleted.
    pub upkeep: UpkeepConfig,
    /// Whether segments are indexed, scrubbed and compacted only in idle CPU time, of which a busy host may have none for minutes.
    pub is_upkeep_idle: bool,
    /// A tier, a backup to restore, or both.
    pub tier: Option<ringmain_tier::settings::Settings>,

    /// Exports spans of sampled records to a collector.
    pub traces: Option<TraceSettings>,
    /// Lets the runtime setting `log.level` replace the level of the process.
    pub log: Option<LogControl>,
    /// Print the ready line as JSON.
    pub json: bool,
    /// Additional warnings to log at startup.
    pub warnings: Vec<String>,
}

/// A node's cluster settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSetup {
    /// The address at which the first shard listens for other nodes. Nodes exchange the ports of their other shards.
    pub rpc: SocketAddr,
    /// Whether another port may be used: the one that the cluster knows, or any if that is taken.
    pub or_any_port: bool,
    /// Each shard but the first listens for other nodes on this port plus its number.
    pub rpc_shards: Option<u16>,
    /// The host at which other nodes reach this one, if known.
    pub rpc_host: Option<String>,
    /// A DNS name that replaces that host once other nodes have reached this one by it.
    pub rpc_name: Option<String>,
    /// The addresses of the other nodes. An entry for the node itself is ignored, so all nodes can use the same list.
    pub peers: Vec<PeerAddress>,
    /// Hosts and ports of nodes of the cluster that a new data directory joins.
    pub join: Vec<(String, u16)>,
    /// The rate at which each shard reads old records for other nodes, in bytes per second.
    pub catch_up_rate: u64,
    /// The host that other nodes advertise to native clients for this node, if it differs from the listen address.
    pub native_host: Option<String>,
    /// Whether the node continues with its own data if all other nodes have lost their disks.
    pub accepts_loss: bool,
}

impl ClusterSetup {
    /// Listens for other nodes at `rpc`, and finds them at `peers`. Without peers, the node runs alone until another joins it.
    #[must_use]
    pub fn new(rpc: SocketAddr, peers: Vec<PeerAddress>) -> Self {
        Self {
            rpc,
            or_any_port: false,
            rpc_shards: None,
            rpc_host: (!rpc.ip().is_unspecified()).then(|| host_of(rpc.ip())),
            rpc_name: None,
            peers,
            join: Vec::new(),
            catch_up_rate: CATCH_UP_RATE_DEFAULT,
            native_host: None,
            accepts_loss: false,
        }
    }
}

/// Where HTTP is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpSetup {
    /// The listen address.
    pub address: SocketAddr,
    /// Whether to use any free port if this one is taken.
    pub or_any_port: bool,
    /// Maximum requests per second from each address. Unlimited if `None`.
    pub rate: Option<NonZeroU32>,
}

impl HttpSetup {
    /// Listens at exactly this address, without a rate limit.
    #[must_use]
    pub const fn at(address: SocketAddr) -> Self {
        Self { address, or_any_port: false, rate: None }
    }
}

/// Where Kafka clients connect.
#[derive(Clone, Debug)]
pub struct KafkaSetup {
    /// The listen address.
    pub address: SocketAddr,
    /// Whether to use any free port if this one is taken.
    pub or_any_port: bool,
    /// The settings advertised to clients. The port is replaced by the one that is actually bound.
    pub settings: KafkaSettings,
}

impl KafkaSetup {
    /// Listens at exactly this address, with the default settings.
    #[must_use]
    pub fn at(address: SocketAddr) -> Self {
        Self { address, or_any_port: false, settings: KafkaSettings::default() }
    }
}

impl Setup {
    /// Returns the setup of a single node that shares a machine with its clients: it listens for native clients on free loopback ports,
    /// sleeps when idle, is not pinned to cores, and has 64 MiB of memory and 256 MiB of log per shard.
    #[must_use]
    pub fn small(data_dir: PathBuf, shards: u16) -> Self {
        Self {
            data_dir,
            node: NodeId(1),
            has_auto_id: false,
            shards,
            spin: Duration::ZERO,
            pin_cores: false,
            driver: None,
            rack: None,
            host: None,
            native: SocketAddr::from(([127, 0, 0, 1], 0)),
            native_shards: None,
            cluster: None,
            kafka: None,
            kafka_tls: None,
            http: None,
            http_names: Vec::new(),
            schema_registry: None,
            connection_limits: ConnectionLimits { of_node: None, of_address: None },
            tls: None,
            logins: Demand::Off,
            is_open_by_choice: false,
            safeguards: NodeSafeguards::default(),
            is_tls_optional_by_choice: false,
            bypasses_auth: false,
            login_lifetime: None,
            user_rules: UserRules::default(),
            first_user: None,
            oidc: None,
            master_keys: MasterKeys::NONE,
            groups: GroupSettings::default(),
            transaction_timeout_max: ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT,
            trash: ringmain_metadata::trash::KEEP_DEFAULT,
            metadata_snapshot_bytes: ringmain_metadata::snapshot_schedule::BYTES_DEFAULT,
            holds_upgrade: false,
            memory_bytes: Some(64 << 20),
            key_index_memory: ringmain_node::keys::MEMORY_DEFAULT,
            log_bytes_max: 256 << 20,
            writes_once: true,
            group_limits: GroupLimits::default(),
            hot_share: None,
            upkeep: UpkeepConfig::default(),
            is_upkeep_idle: true,
            tier: None,
            traces: None,
            log: None,
            json: false,
            warnings: Vec::new(),
        }
    }

    /// Returns the settings advertised to Kafka clients, once the ports are bound.
    pub(super) fn kafka_settings(&self, addresses: &Addresses) -> KafkaSettings {
        let port = |address: Option<SocketAddr>| address.map_or(0, |address| address.port());
        let tls = self.kafka_tls.as_ref().filter(|_| addresses.kafka_tls.is_some());
        // The settings common to both listeners can be taken from either.
        let advertised = self.kafka.as_ref().or(tls).map(|kafka| kafka.settings.clone()).unwrap_or_default();
        let listening = |address: Option<SocketAddr>, mut settings: KafkaSettings| {
            let bound_host = address
                .map(|address| address.ip())
                .filter(|ip| !ip.is_unspecified())
                .map(|ip| ip.to_string());
            (settings.port, settings.bound_host) = (port(address), bound_host);
            settings
        };
        let tls = tls.map(|tls| Box::new(listening(addresses.kafka_tls, tls.settings.clone())));
        let mut settings = listening(addresses.kafka, advertised);
        settings.tls = tls;
        settings
    }

    /// Runs the broker until a signal stops it.
    ///
    /// # Errors
    /// Returns an error, including a remedy, if the broker cannot start or continue.
    pub fn serve(&self) -> Result<(), ServeError> {
        let started = now();
        run(self, &logins::generate_gateway_auth()?, StopRequests::signals, |addresses, driver| {
            announce(self, addresses, driver, started);
            notify_service_manager();
        })
    }

    /// Starts the broker embedded in this process, and waits until it serves.
    ///
    /// # Errors
    /// Returns an error, including a remedy, if the broker cannot start.
    pub fn start(self) -> Result<Beside, ServeError> {
        Beside::start(self)
    }
}
