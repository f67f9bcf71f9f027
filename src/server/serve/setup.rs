//! A broker to be started: its options, and what has joined them since programs write those out in full.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use ringmain_access::certificates::UserRules;
use ringmain_access::login::Demand;
use ringmain_access::seats::ConnectionLimits;
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_node::kafka::KafkaSettings;
use ringmain_node::peer::{PeerAddress, host_of};
use ringmain_shard::replica::CATCH_UP_RATE_DEFAULT;
use ringmain_tls::TlsSettings;

use super::ports::Addresses;
use super::stop::StopRequests;
use super::{Beside, Driver, ServeError, ServeOptions, TraceSettings, announce, logins, now, run};

/// Everything that a broker is started with.
#[derive(Clone, Debug)]
pub struct Setup {
    pub(super) options: ServeOptions,
    pub(super) cluster: Option<ClusterSetup>,
    pub(super) kafka: Option<KafkaSetup>,
    pub(super) http: Option<HttpSetup>,
    pub(super) groups: Option<GroupSettings>,
    pub(super) transaction_timeout_max: Duration,
    /// Takes io_uring where it can be had without one.
    pub(super) driver: Option<Driver>,
    pub(super) tls: Option<TlsSettings>,
    pub(super) logins: Demand,
    pub(super) bypasses_auth: bool,
    /// After this time Kafka clients have to log in again.
    pub(super) login_lifetime: Option<Duration>,
    /// Who clients are by their certificates; who those name, without it.
    pub(super) user_rules: Option<UserRules>,
    /// For Kafka clients with TLS.
    pub(super) kafka_tls: Option<KafkaSetup>,
    pub(super) rack: Option<String>,
    pub(super) hot_share: Option<u8>,
    pub(super) connection_limits: ConnectionLimits,
    /// Its number is the one that its data directory has, or that a cluster gives it.
    pub(super) takes_any_id: bool,
    pub(super) traces: Option<TraceSettings>,
}

/// How a node works with others.
#[derive(Clone, Debug)]
pub(super) struct ClusterSetup {
    /// Where the first shard listens for them; nodes tell each other the ports of the others.
    pub(super) rpc: SocketAddr,
    /// Whether another port will do: the one that its cluster knows, or any where that one is taken.
    pub(super) or_any_port: bool,
    /// At which they find it, if that is known.
    pub(super) rpc_host: Option<String>,
    /// A DNS name that replaces that host once they have reached it there.
    pub(super) rpc_name: Option<String>,
    /// Where they are found.
    pub(super) peers: Vec<PeerAddress>,
    /// Hosts and ports of nodes of the cluster that it is to join.
    pub(super) join: Vec<(String, u16)>,
    /// How fast each shard reads old records for them, in bytes a second.
    pub(super) catch_up_rate: u64,
    /// The host at which native clients of other nodes look for this one, if that is another than where it listens.
    pub(super) native_host: Option<String>,
    /// Whether it goes on with what it has if all of them have lost their disks.
    pub(super) accepts_loss: bool,
}

/// Where HTTP is served.
#[derive(Clone, Debug)]
pub(super) struct HttpSetup {
    pub(super) address: SocketAddr,
    /// Whether any free port will do where this one is taken.
    pub(super) or_any_port: bool,
    /// Names besides those of this host under which browsers may ask for it.
    pub(super) names: Vec<String>,
    /// Requests a second that each address may send; any number without it.
    pub(super) rate: Option<NonZeroU32>,
}

/// Where Kafka clients connect.
#[derive(Clone, Debug)]
pub(super) struct KafkaSetup {
    pub(super) address: SocketAddr,
    /// Whether any free port will do where this one is taken.
    pub(super) or_any_port: bool,
    /// What they are told, but for the port, which is the one that it listens on in the end.
    pub(super) settings: KafkaSettings,
}

impl Setup {
    /// A node alone.
    #[must_use]
    pub const fn new(options: ServeOptions) -> Self {
        Self {
            options,
            cluster: None,
            kafka: None,
            http: None,
            groups: None,
            transaction_timeout_max: ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT,
            driver: None,
            tls: None,
            logins: Demand::Off,
            bypasses_auth: false,
            login_lifetime: None,
            user_rules: None,
            kafka_tls: None,
            rack: None,
            hot_share: None,
            connection_limits: ConnectionLimits { of_node: None, of_address: None },
            takes_any_id: false,
            traces: None,
        }
    }

    /// The same as one of several: it listens for the others at `rpc`, and finds them where `peers` says. An entry for the node
    /// itself is passed over, so that all nodes may have the same list. Without others it is alone until one joins it.
    #[must_use]
    pub fn with_peers(self, rpc: SocketAddr, peers: Vec<PeerAddress>) -> Self {
        let cluster = ClusterSetup {
            rpc,
            or_any_port: false,
            rpc_host: (!rpc.ip().is_unspecified()).then(|| host_of(rpc.ip())),
            rpc_name: None,
            peers,
            join: Vec::new(),
            catch_up_rate: CATCH_UP_RATE_DEFAULT,
            native_host: None,
            accepts_loss: false,
        };
        Self { cluster: Some(cluster), ..self }
    }

    /// The same; on a new data directory it joins the cluster of the nodes that listen for others at these hosts and ports. Without
    /// [`with_peers`](Self::with_peers) that says nothing.
    #[must_use]
    pub fn with_join(self, join: Vec<(String, u16)>) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { join, ..cluster }), ..self }
    }

    /// The same; other nodes find it at this host, if one is given. Without other nodes that says nothing.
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

    /// The same; if so, it listens for other nodes at the port that its cluster knows, or at any where the one that it was given is taken.
    #[must_use]
    pub fn with_any_rpc_port(self, or_any_port: bool) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { or_any_port, ..cluster }), ..self }
    }

    /// The same; if so, its number is the one that its data directory has, or that the cluster gives it which it joins.
    #[must_use]
    pub fn with_any_id(self, takes_any_id: bool) -> Self {
        Self { takes_any_id, ..self }
    }

    /// The same in a rack: copies of a partition go to different ones.
    #[must_use]
    pub fn with_rack(self, rack: Option<String>) -> Self {
        Self { rack, ..self }
    }

    /// The same; native clients of other nodes are told to look for this one at `host`. Without other nodes that says nothing.
    #[must_use]
    pub fn with_native_host(self, host: Option<String>) -> Self {
        let native_host = host;
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { native_host, ..cluster }), ..self }
    }

    /// The same; each shard reads old records for other nodes that lack them at so many bytes a second. Without other nodes that
    /// says nothing.
    #[must_use]
    pub fn with_catch_up_rate(self, bytes_per_second: u64) -> Self {
        let catch_up_rate = bytes_per_second;
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { catch_up_rate, ..cluster }), ..self }
    }

    /// The same; if all other nodes have lost their disks, this one goes on with what it has. Without other nodes that says nothing.
    #[must_use]
    pub fn with_loss_accepted(self, accepts_loss: bool) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { accepts_loss, ..cluster }), ..self }
    }

    /// The same, serving HTTP at `address`.
    #[must_use]
    pub fn with_http(self, address: SocketAddr) -> Self {
        Self { http: Some(HttpSetup { address, or_any_port: false, names: Vec::new(), rate: None }), ..self }
    }

    /// The same, serving HTTP at `address`, or at any free port of the same host where that one is taken.
    #[must_use]
    pub fn with_http_preferably(self, address: SocketAddr) -> Self {
        Self { http: Some(HttpSetup { address, or_any_port: true, names: Vec::new(), rate: None }), ..self }
    }

    /// The same; browsers may ask for its HTTP under these names, too, besides that of this host.
    #[must_use]
    pub fn with_http_names(self, names: Vec<String>) -> Self {
        Self { http: self.http.map(|http| HttpSetup { names, ..http }), ..self }
    }

    /// The same; each address may send so many requests a second over HTTP.
    #[must_use]
    pub fn with_http_rate(self, per_second: NonZeroU32) -> Self {
        Self { http: self.http.map(|http| HttpSetup { rate: Some(per_second), ..http }), ..self }
    }

    /// The same; native and Kafka clients may have so many connections in all, and so many from one address. Other nodes and HTTP are
    /// not counted.
    #[must_use]
    pub fn with_connection_limits(self, of_node: Option<NonZeroU32>, of_address: Option<NonZeroU32>) -> Self {
        Self { connection_limits: ConnectionLimits { of_node, of_address }, ..self }
    }

    /// The same, serving Kafka clients at `address`.
    #[must_use]
    pub fn with_kafka(self, address: SocketAddr, settings: KafkaSettings) -> Self {
        Self { kafka: Some(KafkaSetup { address, or_any_port: false, settings }), ..self }
    }

    /// The same, serving them at `address`, or at any free port of the same host where that one is taken.
    #[must_use]
    pub fn with_kafka_preferably(self, address: SocketAddr, settings: KafkaSettings) -> Self {
        Self { kafka: Some(KafkaSetup { address, or_any_port: true, settings }), ..self }
    }

    /// The same, coordinating consumer groups by these settings instead of the defaults.
    #[must_use]
    pub fn with_groups(self, settings: GroupSettings) -> Self {
        Self { groups: Some(settings), ..self }
    }

    /// Lets producers ask for transaction timeouts up to this one instead of 15 minutes (`transaction.max.timeout.ms`).
    #[must_use]
    pub fn with_transaction_timeout_max(self, transaction_timeout_max: Duration) -> Self {
        Self { transaction_timeout_max, ..self }
    }

    /// The same on that driver. Without one it runs on io_uring where that can be had, and else on epoll.
    #[must_use]
    pub fn with_driver(self, driver: Option<Driver>) -> Self {
        Self { driver, ..self }
    }

    /// The same with TLS: its ports for native clients, HTTP and other nodes take it, too.
    #[must_use]
    pub fn with_tls(self, settings: TlsSettings) -> Self {
        Self { tls: Some(settings), ..self }
    }

    /// The same; it sends spans of sampled records to that collector.
    #[must_use]
    pub fn with_traces(self, settings: TraceSettings) -> Self {
        Self { traces: Some(settings), ..self }
    }

    /// The same; its clients can log in, or have to.
    #[must_use]
    pub fn with_logins(self, logins: Demand) -> Self {
        Self { logins, ..self }
    }

    /// With `--auth-bypass` set to `bypasses_auth`. The caller has checked that clients can connect on loopback only.
    #[must_use]
    pub fn with_auth_bypass(self, bypasses_auth: bool) -> Self {
        Self { bypasses_auth, ..self }
    }

    /// The same; Kafka clients have to log in again after this time, if there is one. Some try all the time where it is shorter than a
    /// minute.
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

    /// The same; who shows a certificate is the user that these rules make of its name. Clients show one where [`TlsSettings`] have
    /// authorities for them, and need no other login then.
    #[must_use]
    pub fn with_user_rules(self, user_rules: UserRules) -> Self {
        Self { user_rules: Some(user_rules), ..self }
    }

    /// The same, serving Kafka clients with TLS at `address`, or at any free port of the same host where that one is taken and
    /// `or_any_port`. Without [`with_tls`](Self::with_tls) that says nothing.
    #[must_use]
    pub fn with_kafka_tls(self, address: SocketAddr, or_any_port: bool, settings: KafkaSettings) -> Self {
        Self { kafka_tls: Some(KafkaSetup { address, or_any_port, settings }), ..self }
    }

    /// What Kafka clients are told, once it is known where they connect.
    pub(super) fn kafka_settings(&self, addresses: &Addresses) -> KafkaSettings {
        let port = |address: Option<SocketAddr>| address.map_or(0, |address| address.port());
        let tls = self.kafka_tls.as_ref().filter(|_| addresses.kafka_tls.is_some());
        // What is the same for both stands with either of them.
        let told = self.kafka.as_ref().or(tls).map(|kafka| kafka.settings.clone()).unwrap_or_default();
        let listening = |address: Option<SocketAddr>, mut settings: KafkaSettings| {
            let bound_host = address
                .map(|address| address.ip())
                .filter(|ip| !ip.is_unspecified())
                .map(|ip| ip.to_string());
            (settings.port, settings.bound_host) = (port(address), bound_host);
            settings
        };
        let tls = tls.map(|tls| Box::new(listening(addresses.kafka_tls, tls.settings.clone())));
        let mut settings = listening(addresses.kafka, told);
        settings.tls = tls;
        settings
    }

    /// Runs the broker until a signal tells it to stop.
    ///
    /// # Errors
    /// When it cannot start or go on; each says what to do about it.
    pub fn serve(&self) -> Result<(), ServeError> {
        let started = now();
        run(self, &logins::draw_voucher()?, StopRequests::signals, |addresses, driver| {
            announce(&self.options, addresses, driver, started);
        })
    }

    /// Starts the broker beside what else this process does, and waits until it serves.
    ///
    /// # Errors
    /// When it cannot start; each says what to do about it.
    pub fn start(self) -> Result<Beside, ServeError> {
        Beside::start_setup(self)
    }
}
