//! The HTTP gateway: serves metrics, the REST API and the console on a thread of its own.
//!
//! It reaches the shards like any other program, through the native client over loopback, and impersonates each caller; it has no other
//! path to the data. Must never import: anything of this crate that serves, boots or hosts.

mod admin;
mod body;
mod broker;
mod callers;
mod clock;
mod cluster;
mod coding;
mod connections;
mod console;
mod exchange;
mod groups;
mod guard;
mod health;
mod link;
mod live;
mod logins;
mod messages;
mod metrics;
mod middleware;
mod openapi;
mod parameters;
mod passwords;
mod permissions;
mod port;
mod problem;
mod protocol_detection;
mod queues;
mod rate;
mod registry;
mod response;
mod response_budget;
mod routes;
mod server;
mod sizes;
mod socket;
mod streams;
#[cfg(test)]
mod testing;
mod topics;
mod traffic;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};

use tokio::sync::{mpsc, watch};

use self::body::BodyBudget;
pub use self::broker::Broker;
use self::callers::{Caller, Callers, ShardConnector};
use self::guard::HostNames;
use self::logins::Logins;
use self::messages::{IdempotencyKeys, KnownUpgrade};
use self::metrics::Scrapes;
pub use self::port::Port;
use self::protocol_detection::Acceptor;
use ringmain_access::certificates::UserRules;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::wrong_port::{ClientPorts, WrongPorts};
use ringmain_oidc::Provider;
use ringmain_tls::Tls;

use self::rate::Rate;
use self::response_budget::ResponseBudget;
use self::sizes::Sizes;
use self::streams::Streams;
use self::traffic::Traffic;

/// Memory budget for records in request bodies, across all requests.
const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Memory budget for responses and events that clients have not read yet.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The options for starting the gateway.
#[derive(Debug)]
pub struct GatewayOptions {
    /// Where native clients connect.
    pub native: SocketAddr,
    /// The node's data directory, for disk metrics.
    pub data_dir: PathBuf,
    /// Host names that browsers may use, besides those of this host.
    pub names: Vec<String>,
    /// Maximum requests per second from each address. Unlimited if `None`.
    pub rate: Option<NonZeroU32>,
    /// Maximum number of concurrent connections.
    pub connections_max: usize,
    /// The ports to point out to clients that speak another protocol.
    pub ports: ClientPorts,
    /// The TLS configuration, if HTTP and native clients may use TLS.
    pub tls: Option<Arc<Tls>>,
    /// Maps client certificates to users. `None` if clients are not asked for one.
    pub user_rules: Option<UserRules>,
    /// Proves to the shards that the gateway may impersonate callers.
    pub impersonation: ImpersonationAuth,
    /// Whether the node runs with `--auth-bypass`.
    pub bypasses_auth: bool,
    /// Set if callers may authenticate with tokens.
    pub provider: Option<Arc<Provider>>,
}

/// The node's handle to the gateway's thread.
#[derive(Debug)]
pub struct Gateway {
    closing: watch::Sender<bool>,
    /// Closes when the thread ends.
    ended: mpsc::Receiver<()>,
    thread: Option<JoinHandle<()>>,
}

/// The state shared by all requests.
#[derive(Debug)]
struct App {
    /// The caller for the node's own requests.
    node: Caller,
    /// A separate node caller for authentication. Responses arrive in request order, and a login must not wait behind requests that involve
    /// other nodes.
    auth_caller: Caller,
    callers: Callers,
    logins: Logins,
    traffic: Traffic,
    scrapes: Scrapes,
    sizes: Sizes,
    body_budget: BodyBudget,
    response_budget: ResponseBudget,
    once: IdempotencyKeys,
    upgrade: KnownUpgrade,
    streams: Arc<Streams>,
    names: HostNames,
    rate: Option<Mutex<Rate>>,
    data_dir: PathBuf,
    /// Becomes true when the node stops, which ends all waits for records.
    closing: watch::Receiver<bool>,
}

impl App {
    fn new(options: GatewayOptions, closing: watch::Receiver<bool>) -> Self {
        let GatewayOptions {
            native,
            data_dir,
            names,
            rate,
            connections_max,
            tls,
            user_rules,
            impersonation,
            bypasses_auth,
            provider,
            ..
        } = options;
        let door = shard_connector(native, tls.as_deref(), &impersonation);
        Self {
            node: door.open_for_node(),
            auth_caller: door.open_for_node(),
            callers: Callers::new(door),
            logins: Logins::new(user_rules.is_some(), bypasses_auth, impersonation, provider),
            traffic: Traffic::default(),
            scrapes: Scrapes::default(),
            sizes: Sizes::default(),
            body_budget: BodyBudget::of(BODY_BYTES_MAX),
            response_budget: ResponseBudget::of(RESPONSE_BYTES_MAX),
            once: IdempotencyKeys::default(),
            upgrade: KnownUpgrade::default(),
            streams: Streams::new(connections_max),
            names: HostNames::for_local_host(names),
            rate: rate.map(|rate| Mutex::new(Rate::of(rate))),
            data_dir,
            closing,
        }
    }
}

impl Gateway {
    /// Starts serving on `port` and returns the bound address. The first request connects to the broker.
    ///
    /// # Errors
    /// Returns an error if the operating system refuses the port, a thread or descriptors.
    pub fn start(port: Port, options: GatewayOptions) -> io::Result<(Self, SocketAddr)> {
        Self::start_with(port, options, routes::router)
    }

    /// Like [`Self::start`], but serves only the schema registry.
    ///
    /// # Errors
    /// As for that.
    pub fn start_registry(port: Port, options: GatewayOptions) -> io::Result<(Self, SocketAddr)> {
        Self::start_with(port, options, registry::router)
    }

    fn start_with(
        port: Port,
        options: GatewayOptions,
        router: fn(Arc<App>) -> axum::Router,
    ) -> io::Result<(Self, SocketAddr)> {
        let connections_max = options.connections_max;
        let entrance = Acceptor::new(WrongPorts::new(options.ports), options.tls.clone())
            .with_user_rules(options.user_rules.clone());
        let listener = port.listen()?;
        let address = listener.local_addr()?;
        let (closing, is_closing) = watch::channel(false);
        let (sender, ended) = mpsc::channel(1);
        let (refused, is_refused) = std::sync::mpsc::channel();
        let app = Arc::new(App::new(options, is_closing.clone()));
        let serve = move || {
            // Dropped last, even on a panic, so that the node learns of the exit.
            let _ended = sender;
            // Build the runtime here, so that no failure drops it inside the node's runtime, which would panic.
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(refused.send(error)),
            };
            drop(refused);
            let router = router(Arc::clone(&app));
            runtime.block_on(async {
                tokio::select! {
                    () = server::serve(listener, router, is_closing, connections_max, entrance) => {}
                    never = app.callers.close_idle() => match never {},
                }
            });
            // Do not wait for broker responses that are no longer needed.
            runtime.shutdown_background();
        };
        let thread = Builder::new().name("http".to_owned()).spawn(serve)?;
        match is_refused.recv() {
            Ok(error) => Err(error),
            Err(std::sync::mpsc::RecvError) => Ok((Self { closing, ended, thread: Some(thread) }, address)),
        }
    }

    /// Stops accepting connections and lets running requests finish.
    pub fn close(&self) {
        self.closing.send_replace(true);
    }

    /// Waits until the thread has ended.
    pub async fn ended(&mut self) {
        // Nothing is ever sent.
        let _ = self.ended.recv().await;
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("HTTP stopped because of a bug; the broker goes on without it");
        }
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.close();
    }
}

/// Returns a handle with which another part of the node reaches the shards in the node's own name.
pub fn node_broker(native: SocketAddr, tls: Option<&Tls>, impersonation: &ImpersonationAuth) -> Broker {
    shard_connector(native, tls, impersonation).open_for_node().broker
}

fn shard_connector(
    native: SocketAddr,
    tls: Option<&Tls>,
    impersonation: &ImpersonationAuth,
) -> ShardConnector {
    let tls = tls.filter(|tls| tls.is_required()).map(|tls| ringmain_client::Tls::from_rustls(tls.itself()));
    ShardConnector { native: reachable(native), tls, impersonation: impersonation.clone() }
}

/// Returns the address at which this host can reach a listener bound to `address`.
fn reachable(address: SocketAddr) -> SocketAddr {
    let host = match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        host => host,
    };
    SocketAddr::new(host, address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_on_all_addresses_is_reached_over_loopback() {
        let reached = |address: &str| reachable(address.parse().unwrap()).to_string();
        assert_eq!(reached("0.0.0.0:7092"), "127.0.0.1:7092");
        assert_eq!(reached("[::]:7092"), "[::1]:7092");
        assert_eq!(reached("10.0.0.1:7092"), "10.0.0.1:7092");
    }

    #[test]
    fn a_port_that_another_listener_has_is_an_error_within_the_runtime_of_a_node() {
        let first = Port::bind(SocketAddr::from(([127, 0, 0, 1], 0)), false).unwrap();
        let second = Port::bind(first.address(), false).unwrap();
        let _listener = first.listen().unwrap();
        let options = GatewayOptions {
            native: second.address(),
            data_dir: PathBuf::new(),
            names: Vec::new(),
            rate: None,
            connections_max: 1,
            ports: ClientPorts::default(),
            tls: None,
            user_rules: None,
            provider: None,
            impersonation: ImpersonationAuth::new([0; 32]),
            bypasses_auth: false,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let error = runtime.block_on(async { Gateway::start(second, options).unwrap_err() });
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
