//! Tests authentication in a cluster: the mode applies to all nodes, and a node without current metadata admits no client.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_access::login::Demand;
use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ClientError, ErrorCode, Login, ProduceRecord, ProducerConfig, Security};
use ringmain_peer::PeerAddress;
use ringmain_server::serve::{Beside, LoopbackPorts, ServeOptions, Setup};
use ringmain_tests::http_client::Http;
use ringmain_tests::users::{change, user};
use ringmain_wire::ids::{NodeId, PartitionIndex};
use ringmain_wire::native::cluster::NO_NODE;

use super::cluster::{create, wait};
use super::directory;

struct Cluster {
    peers: Vec<PeerAddress>,
    nodes: [Option<Beside>; 3],
    directories: [tempfile::TempDir; 3],
    _ports: LoopbackPorts,
}

impl Cluster {
    /// Starts three nodes with optional authentication and the super users `ann` and `bob`.
    fn start() -> Self {
        let ports = LoopbackPorts::reserve(3).unwrap();
        let peer = |(node, address): (u32, SocketAddr)| PeerAddress {
            node: NodeId(node),
            host: address.ip().to_string(),
            port: address.port(),
        };
        let peers = (1..).zip(ports.addresses()).map(peer).collect();
        let directories = core::array::from_fn(|_| directory());
        let mut cluster = Self { peers, nodes: [None, None, None], directories, _ports: ports };
        (0..3).for_each(|node| cluster.restart(node, Demand::Optional));
        (0..3).for_each(|node| wait_until_healthy(&cluster.client(node, None)));
        let users = ["ann", "bob"].map(|name| user(name, Some("pencil")));
        change(cluster.native(0), &Security::default(), users).unwrap();
        cluster
    }

    fn stop(&mut self, node: usize) {
        self.nodes[node].take().into_iter().for_each(|running| running.stop().unwrap());
    }

    fn restart(&mut self, node: usize, auth: Demand) {
        self.stop(node);
        let (peer, loopback) = (&self.peers[node], |port| SocketAddr::from(([127, 0, 0, 1], port)));
        let options = ServeOptions {
            node: peer.node,
            ..ServeOptions::small(self.directories[node].path().to_owned(), 2)
        };
        let setup = Setup::new(options).with_http(loopback(0)).with_logins(auth);
        self.nodes[node] = Some(setup.with_peers(loopback(peer.port), self.peers.clone()).start().unwrap());
    }

    fn native(&self, node: usize) -> SocketAddr {
        self.nodes[node].as_ref().unwrap().native()
    }

    fn client(&self, node: usize, user: Option<&str>) -> Client {
        self.connect(node, user, ClientConfig::default().request_timeout).unwrap()
    }

    fn connect(
        &self,
        node: usize,
        user: Option<&str>,
        request_timeout: Duration,
    ) -> Result<Client, ClientError> {
        let config = ClientConfig { request_timeout, ..ClientConfig::default() };
        let client = Client::connect_with(&self.native(node).to_string(), config, security(user))?;
        Ok(client.through_one_node())
    }

    /// Returns the HTTP status with which a node responds to a request for its topics.
    fn status(&self, node: usize, user: Option<&str>) -> u16 {
        let http = Http::at(self.nodes[node].as_ref().unwrap().http().unwrap());
        let login = user.map(|user| format!("Basic {}", STANDARD.encode(format!("{user}:pencil"))));
        let headers: Vec<_> = login.iter().map(|login| ("authorization", login.as_str())).collect();
        http.send("GET", "/v1/topics", &headers, b"").status
    }
}

fn security(user: Option<&str>) -> Security {
    user.map_or_else(Security::default, |user| Security::default().with_login(Login::new(user, "pencil")))
}

fn wait_until_healthy(client: &Client) {
    wait(
        || client.describe_cluster().unwrap(),
        |cluster| cluster.problems.is_empty() && cluster.controller != NO_NODE,
    );
}

#[test]
fn logins_are_required_on_every_node_from_the_first_strict_one_to_the_last() {
    let mut cluster = Cluster::start();
    let anonymous = cluster.client(1, None);
    cluster.restart(0, Demand::Required);
    wait(
        || anonymous.list_topics(false).err().map(|error| error.code()),
        |code| *code == Some(ErrorCode::Unsupported),
    );

    for node in [1, 2] {
        cluster.restart(node, Demand::Off);
        // Authentication works only once the node knows its cluster's mode, which may be shortly after its start.
        wait(|| cluster.status(node, Some("ann")), |status| *status == 200);
        assert_eq!(cluster.status(node, None), 401);
        let refused = cluster.client(node, None).list_topics(false).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::Unsupported, "{refused}");
        wait_until_healthy(&cluster.client(node, Some("ann")));
    }

    // The mode is persisted, so it does not depend on reaching the node that set it.
    (0..3).for_each(|node| cluster.stop(node));
    (1..3).for_each(|node| cluster.restart(node, Demand::Off));
    assert_eq!([cluster.status(1, None), cluster.status(2, None)], [401; 2]);

    cluster.restart(0, Demand::Off);
    for node in 0..3 {
        wait(|| cluster.status(node, None), |status| *status == 200);
    }
}

#[test]
fn a_node_that_was_down_serves_no_user_before_it_has_caught_up_and_can_still_be_diagnosed() {
    let mut cluster = Cluster::start();
    let ann = cluster.client(2, Some("ann"));
    create(&ann, "solo", 3, 1);
    wait_until_healthy(&ann);
    drop(ann);
    cluster.stop(2);
    change(cluster.native(0), &security(Some("ann")), [user("bob", None)]).unwrap();
    (0..2).for_each(|node| cluster.stop(node));

    cluster.restart(2, Demand::Optional);
    // On a busy host the login or the request may time out first. No attempt may succeed.
    let refusal = || {
        let bob = cluster.connect(2, Some("bob"), Duration::from_secs(1));
        bob.and_then(|bob| bob.describe_topic("solo")).unwrap_err().to_string()
    };
    wait(refusal, |refusal| refusal.contains("current users and permissions"));
    let ann = cluster.client(2, Some("ann"));
    assert!(ann.describe_cluster().unwrap().problems.iter().any(|problem| problem.starts_with("no quorum")));

    // A client that was connected all along gets through without an error.
    let producer = ann.producer(ProducerConfig::default());
    (0..2).for_each(|node| cluster.restart(node, Demand::Optional));
    for index in 0..3 {
        let record = ProduceRecord::new("salary").partition(PartitionIndex(index));
        producer.send("solo", &record).unwrap().wait().unwrap();
    }
    assert_eq!([cluster.status(2, Some("ann")), cluster.status(2, Some("bob"))], [200, 401]);
}
