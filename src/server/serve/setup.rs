//! The builder for a broker. It holds the options, plus the settings that were added after programs began to construct those options field
//! by field.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use ringmain_access::certificates::UserRules;
use ringmain_access::connection_permits::ConnectionLimits;
use ringmain_access::login::Demand;
use ringmain_access::users::AlterUser;
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_node::host::KafkaSettings;
use ringmain_node::host::LogControl;
use ringmain_peer::{PeerAddress, host_of};
use ringmain_shard::encryption::MasterKeys;
use ringmain_shard::replica::CATCH_UP_RATE_DEFAULT;
use ringmain_tls::TlsSettings;

use super::announce::notify_service_manager;
use super::ports::Addresses;
use super::stop::StopRequests;
use super::{Beside, Driver, ServeError, ServeOptions, TraceSettings, announce, logins, now, run};

/// The complete configuration of a broker.
#[derive(Clone, Debug)]
pub struct Setup {
    pub(super) options: ServeOptions,
    pub(super) cluster: Option<ClusterSetup>,
    pub(super) kafka: Option<KafkaSetup>,
    pub(super) http: Option<HttpSetup>,
    /// Host names that browsers may use, besides those of this host.
    pub(super) http_names: Vec<String>,
    pub(super) schema_registry: Option<SocketAddr>,
    pub(super) groups: Option<GroupSettings>,
    pub(super) transaction_timeout_max: Duration,
    pub(super) trash: Duration,
    pub(super) metadata_snapshot_bytes: u64,
    /// Whether segments are indexed, scrubbed and compacted at idle priority.
    pub(super) is_upkeep_idle: bool,
    pub(super) log: Option<LogControl>,
    /// The user to create if the cluster has none.
    pub(super) first_user: Option<AlterUser>,
    /// If `None`, io_uring is used where available.
    pub(super) driver: Option<Driver>,
    pub(super) tls: Option<TlsSettings>,
    pub(super) logins: Demand,
    pub(super) bypasses_auth: bool,
    pub(super) oidc: Option<ringmain_oidc::Settings>,
    pub(super) master_keys: MasterKeys,
    /// After this time Kafka clients have to reauthenticate.
    pub(super) login_lifetime: Option<Duration>,
    /// Maps client certificates to users. If `None`, the user is the name in the certificate.
    pub(super) user_rules: Option<UserRules>,
    /// For Kafka clients with TLS.
    pub(super) kafka_tls: Option<KafkaSetup>,
    pub(super) rack: Option<String>,
    /// The failure domain below the rack.
    pub(super) host: Option<String>,
    pub(super) hot_share: Option<u8>,
    pub(super) key_index_memory: usize,
    pub(super) connection_limits: ConnectionLimits,
    /// Whether the node id comes from the data directory or is assigned by a cluster.
    pub(super) has_auto_id: bool,
    pub(super) traces: Option<TraceSettings>,
    pub(super) tier: Option<ringmain_tier::settings::Settings>,
}

/// A node's cluster settings.
#[derive(Clone, Debug)]
pub(super) struct ClusterSetup {
    /// The address at which the first shard listens for other nodes. Nodes exchange the ports of their other shards.
    pub(super) rpc: SocketAddr,
    /// Whether another port may be used: the one that the cluster knows, or any if that is taken.
    pub(super) or_any_port: bool,
    /// Each shard but the first listens for other nodes on this port plus its number.
    pub(super) rpc_shards: Option<u16>,
    /// The host at which other nodes reach this one, if known.
    pub(super) rpc_host: Option<String>,
    /// A DNS name that replaces that host once other nodes have reached this one by it.
    pub(super) rpc_name: Option<String>,
    /// The addresses of the other nodes.
    pub(super) peers: Vec<PeerAddress>,
    /// Hosts and ports of nodes of the cluster to join.
    pub(super) join: Vec<(String, u16)>,
    /// The rate at which each shard reads old records for other nodes, in bytes per second.
    pub(super) catch_up_rate: u64,
    /// The host that other nodes advertise to native clients for this node, if it differs from the listen address.
    pub(super) native_host: Option<String>,
    /// Whether the node continues with its own data if all other nodes have lost their disks.
    pub(super) accepts_loss: bool,
}

/// Where HTTP is served.
#[derive(Clone, Debug)]
pub(super) struct HttpSetup {
    pub(super) address: SocketAddr,
    /// Whether to use any free port if this one is taken.
    pub(super) or_any_port: bool,
    /// Maximum requests per second from each address. Unlimited if `None`.
    pub(super) rate: Option<NonZeroU32>,
}

/// Where Kafka clients connect.
#[derive(Clone, Debug)]
pub(super) struct KafkaSetup {
    pub(super) address: SocketAddr,
    /// Whether to use any free port if this one is taken.
    pub(super) or_any_port: bool,
    /// The settings advertised to clients. The port is replaced by the one that is actually bound.
    pub(super) settings: KafkaSettings,
}

impl Setup {
    /// Creates the setup of a single node.
    #[must_use]
    pub const fn new(options: ServeOptions) -> Self {
        Self {
            options,
            cluster: None,
            kafka: None,
            http: None,
            http_names: Vec::new(),
            schema_registry: None,
            groups: None,
            transaction_timeout_max: ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT,
            trash: ringmain_metadata::trash::KEEP_DEFAULT,
            metadata_snapshot_bytes: ringmain_metadata::snapshot_schedule::BYTES_DEFAULT,
            is_upkeep_idle: true,
            log: None,
            driver: None,
            tls: None,
            logins: Demand::Off,
            bypasses_auth: false,
            login_lifetime: None,
            first_user: None,
            oidc: None,
            master_keys: MasterKeys::NONE,
            user_rules: None,
            kafka_tls: None,
            rack: None,
            host: None,
            hot_share: None,
            key_index_memory: ringmain_node::keys::MEMORY_DEFAULT,
            connection_limits: ConnectionLimits { of_node: None, of_address: None },
            has_auto_id: false,
            traces: None,
            tier: None,
        }
    }

    /// Gives the node a tier, a backup to restore, or both.
    #[must_use]
    pub fn with_tier(self, settings: ringmain_tier::settings::Settings) -> Self {
        Self { tier: Some(settings), ..self }
    }

    /// Makes the node part of a cluster: it listens for other nodes at `rpc` and finds them at `peers`. An entry for the node itself is
    /// ignored, so all nodes can use the same list. Without peers, it runs alone until a node joins it.
    #[must_use]
    pub fn with_peers(self, rpc: SocketAddr, peers: Vec<PeerAddress>) -> Self {
        let cluster = ClusterSetup {
            rpc,
            or_any_port: false,
            rpc_host: (!rpc.ip().is_unspecified()).then(|| host_of(rpc.ip())),
            rpc_shards: None,
            rpc_name: None,
            peers,
            join: Vec::new(),
            catch_up_rate: CATCH_UP_RATE_DEFAULT,
            native_host: None,
            accepts_loss: false,
        };
        Self { cluster: Some(cluster), ..self }
    }

    /// On a new data directory, joins the cluster of the nodes at these RPC hosts and ports. Has no effect without
    /// [`with_peers`](Self::with_peers).
    #[must_use]
    pub fn with_join(self, join: Vec<(String, u16)>) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { join, ..cluster }), ..self }
    }

    /// Sets the host at which other nodes reach this one, if given. Has no effect without other nodes.
    #[must_use]
    pub fn with_rpc_host(mut self, host: Option<String>) -> Self {
        if let Some(cluster) = self.cluster.as_mut().filter(|_| host.is_some()) {
            cluster.rpc_host = host;
        }
        self
    }

    /// Sets the DNS name by which other nodes know this one, provided that they reach it there. It has no effect without other nodes.
    #[must_use]
    pub fn with_rpc_name(self, rpc_name: Option<String>) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { rpc_name, ..cluster }), ..self }
    }

    /// Sets whether the node listens for other nodes on the port that its cluster knows, or on any port if the configured one is taken.
    #[must_use]
    pub fn with_any_rpc_port(self, or_any_port: bool) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { or_any_port, ..cluster }), ..self }
    }

    /// Makes each shard but the first listen for other nodes on this port plus its number. Has no effect without other nodes.
    #[must_use]
    pub fn with_rpc_shards(self, rpc_shards: Option<u16>) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { rpc_shards, ..cluster }), ..self }
    }

    /// Sets whether the node id comes from the data directory or is assigned by the cluster that the node joins.
    #[must_use]
    pub fn with_any_id(self, has_auto_id: bool) -> Self {
        Self { has_auto_id, ..self }
    }

    /// Sets the node's rack. The replicas of a partition are placed in different racks.
    #[must_use]
    pub fn with_rack(self, rack: Option<String>) -> Self {
        Self { rack, ..self }
    }

    /// Sets the name of the machine that the node shares with others. The replicas of a partition are placed on different hosts.
    #[must_use]
    pub fn with_host(self, host: Option<String>) -> Self {
        Self { host, ..self }
    }

    /// Sets the `host` that other nodes advertise to native clients for this node. Has no effect without other nodes.
    #[must_use]
    pub fn with_native_host(self, host: Option<String>) -> Self {
        let native_host = host;
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { native_host, ..cluster }), ..self }
    }

    /// Sets the rate at which each shard reads old records for nodes that lack them, in bytes per second. Has no effect without other
    /// nodes.
    #[must_use]
    pub fn with_catch_up_rate(self, bytes_per_second: u64) -> Self {
        let catch_up_rate = bytes_per_second;
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { catch_up_rate, ..cluster }), ..self }
    }

    /// Sets whether this node continues with its own data if all other nodes have lost their disks. Has no effect without other nodes.
    #[must_use]
    pub fn with_loss_accepted(self, accepts_loss: bool) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { accepts_loss, ..cluster }), ..self }
    }

    /// Serves HTTP at `address`.
    #[must_use]
    pub fn with_http(self, address: SocketAddr) -> Self {
        Self { http: Some(HttpSetup { address, or_any_port: false, rate: None }), ..self }
    }

    /// Serves HTTP at `address`, or on any free port of the same host if that one is taken.
    #[must_use]
    pub fn with_http_preferably(self, address: SocketAddr) -> Self {
        Self { http: Some(HttpSetup { address, or_any_port: true, rate: None }), ..self }
    }

    /// Allows browsers to use these host names for HTTP, besides the name of this host.
    #[must_use]
    pub fn with_http_names(self, names: Vec<String>) -> Self {
        Self { http_names: names, ..self }
    }

    /// Serves the schema registry's REST API at `address`, if there is one.
    #[must_use]
    pub fn with_schema_registry(self, address: Option<SocketAddr>) -> Self {
        Self { schema_registry: address, ..self }
    }

    /// Limits the HTTP requests per second from each address.
    #[must_use]
    pub fn with_http_rate(self, per_second: NonZeroU32) -> Self {
        Self { http: self.http.map(|http| HttpSetup { rate: Some(per_second), ..http }), ..self }
    }

    /// Limits the native and Kafka client connections, in total and for each address. Other nodes and HTTP are not counted.
    #[must_use]
    pub fn with_connection_limits(self, of_node: Option<NonZeroU32>, of_address: Option<NonZeroU32>) -> Self {
        Self { connection_limits: ConnectionLimits { of_node, of_address }, ..self }
    }

    /// Serves Kafka clients at `address`.
    #[must_use]
    pub fn with_kafka(self, address: SocketAddr, settings: KafkaSettings) -> Self {
        Self { kafka: Some(KafkaSetup { address, or_any_port: false, settings }), ..self }
    }

    /// Serves Kafka clients at `address`, or on any free port of the same host if that one is taken.
    #[must_use]
    pub fn with_kafka_preferably(self, address: SocketAddr, settings: KafkaSettings) -> Self {
        Self { kafka: Some(KafkaSetup { address, or_any_port: true, settings }), ..self }
    }

    /// Coordinates consumer groups with these settings instead of the defaults.
    #[must_use]
    pub fn with_groups(self, settings: GroupSettings) -> Self {
        Self { groups: Some(settings), ..self }
    }

    /// Lets producers request transaction timeouts up to this one instead of 15 minutes (`transaction.max.timeout.ms`).
    #[must_use]
    pub fn with_transaction_timeout_max(self, transaction_timeout_max: Duration) -> Self {
        Self { transaction_timeout_max, ..self }
    }

    /// Sets how long a deleted topic can be undeleted. The default is a day; with zero, topics are deleted for good.
    #[must_use]
    pub fn with_trash(self, trash: Duration) -> Self {
        Self { trash, ..self }
    }

    /// Sets after how many bytes of changes this node, as the controller, takes a snapshot of the metadata. With zero it takes none.
    #[must_use]
    pub fn with_metadata_snapshots(self, metadata_snapshot_bytes: u64) -> Self {
        Self { metadata_snapshot_bytes, ..self }
    }

    /// Indexes, scrubs and compacts segments at normal priority. By default that work gets only idle CPU time, of which a busy host may
    /// have none for minutes.
    #[must_use]
    pub fn with_upkeep_at_normal_priority(self) -> Self {
        Self { is_upkeep_idle: false, ..self }
    }

    /// Sets the IO driver. By default the node uses io_uring where available, and epoll otherwise.
    #[must_use]
    pub fn with_driver(self, driver: Option<Driver>) -> Self {
        Self { driver, ..self }
    }

    /// Enables TLS, including on the ports for native clients, HTTP and other nodes.
    #[must_use]
    pub fn with_tls(self, settings: TlsSettings) -> Self {
        Self { tls: Some(settings), ..self }
    }

    /// Exports spans of sampled records to a collector.
    #[must_use]
    pub fn with_traces(self, settings: TraceSettings) -> Self {
        Self { traces: Some(settings), ..self }
    }

    /// Sets whether clients can or must authenticate.
    #[must_use]
    pub fn with_logins(self, logins: Demand) -> Self {
        Self { logins, ..self }
    }

    /// Sets `--auth-bypass`. The caller has checked that clients can connect on loopback only.
    #[must_use]
    pub fn with_auth_bypass(self, bypasses_auth: bool) -> Self {
        Self { bypasses_auth, ..self }
    }

    /// Accepts the tokens of this identity provider.
    #[must_use]
    pub fn with_oidc(self, oidc: Option<ringmain_oidc::Settings>) -> Self {
        Self { oidc, ..self }
    }

    /// Sets the keys for encrypted topics.
    #[must_use]
    pub fn with_master_keys(self, master_keys: MasterKeys) -> Self {
        Self { master_keys, ..self }
    }

    /// Creates this user if the cluster has none.
    #[must_use]
    pub fn with_first_user(self, first_user: Option<AlterUser>) -> Self {
        Self { first_user, ..self }
    }

    /// Lets the runtime setting `log.level` replace the `startup` level of the process, by calling `set`.
    #[must_use]
    pub fn with_log_level(self, startup: String, set: fn(&str)) -> Self {
        Self { log: Some(LogControl { startup, set }), ..self }
    }

    /// Makes Kafka clients reauthenticate after this time, if set. Below a minute, some clients reauthenticate constantly.
    #[must_use]
    pub fn with_login_lifetime(self, login_lifetime: Option<Duration>) -> Self {
        Self { login_lifetime, ..self }
    }

    /// Throttles a hot partition that shares its shard, to no less than this percentage of its unhindered rate: 1 to 100. By default only
    /// its queue is bounded.
    #[must_use]
    pub fn with_hot_share(self, hot_share: u8) -> Self {
        Self { hot_share: Some(hot_share), ..self }
    }

    /// Sets the memory of each shard's key indexes and schedules, beyond which new keys are rejected.
    #[must_use]
    pub fn with_key_index_memory(self, bytes: u64) -> Self {
        Self { key_index_memory: bytes as usize, ..self }
    }

    /// Sets the rules that map a client certificate's name to a user. Clients present a certificate if [`TlsSettings`] has client
    /// authorities, and then need no other login.
    #[must_use]
    pub fn with_user_rules(self, user_rules: UserRules) -> Self {
        Self { user_rules: Some(user_rules), ..self }
    }

    /// Serves Kafka clients with TLS at `address`, or, with `or_any_port`, on any free port of the same host if that one is taken. Has no
    /// effect without [`with_tls`](Self::with_tls).
    #[must_use]
    pub fn with_kafka_tls(self, address: SocketAddr, or_any_port: bool, settings: KafkaSettings) -> Self {
        Self { kafka_tls: Some(KafkaSetup { address, or_any_port, settings }), ..self }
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
            announce(&self.options, addresses, driver, started);
            notify_service_manager();
        })
    }

    /// Starts the broker embedded in this process, and waits until it serves.
    ///
    /// # Errors
    /// Returns an error, including a remedy, if the broker cannot start.
    pub fn start(self) -> Result<Beside, ServeError> {
        Beside::start_setup(self)
    }
}
