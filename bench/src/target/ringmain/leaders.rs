//! Rediscovers the leaders of the run's partitions after a cluster node fails.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use ringmain_wire::native::messages::HelloResponse;

use super::Session;
use super::nodes::{Node, Owners, View};
use crate::target::dialling::Dialler;
use crate::target::{Leaders, Partition, Socket};

/// Timeout for each response; longer than a node's own timeout for its peers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Queries the nodes listed in a URL, on dedicated connections.
pub(super) struct LeaderSearch {
    dialler: Dialler,
    /// Each node's address and its handshake response from before the failure.
    nodes: Vec<(SocketAddr, HelloResponse)>,
    /// Topic names, in creation order.
    topics: Vec<String>,
    /// The most recently found leader addresses, by topic and partition.
    owners: Vec<Vec<SocketAddr>>,
}

impl LeaderSearch {
    pub(super) fn new(
        dialler: Dialler,
        nodes: Vec<(SocketAddr, HelloResponse)>,
        topics: Vec<String>,
    ) -> Self {
        Self { dialler, nodes, topics, owners: Vec::new() }
    }
}

impl Leaders for LeaderSearch {
    fn find(&mut self) -> bool {
        let greeted = self.nodes.iter().filter_map(|&(address, _)| greet(&self.dialler, address));
        let mut reachable: Vec<Node> = greeted.collect();
        let mut owners = Vec::with_capacity(self.topics.len());
        for topic in &self.topics {
            let described: Vec<_> =
                reachable.iter_mut().map(|node| node.describe(topic).ok().flatten()).collect();
            let reported = reachable.iter().zip(&described).map(|(node, topic)| View {
                address: node.address,
                hello: &node.hello,
                topic: topic.as_ref(),
            });
            // A partition led by an unreachable node counts as having no leader yet.
            let listed =
                self.nodes.iter().map(|(address, hello)| View { address: *address, hello, topic: None });
            let Ok(Some(found)) = Owners::find(&reported.chain(listed).collect::<Vec<_>>()) else {
                return false;
            };
            // A new leader rejects records until enough replicas are in sync.
            if !matches!(reachable[0].has_majority_in_sync(topic), Ok(true)) {
                return false;
            }
            owners.push(found.addresses);
        }
        self.owners = owners;
        true
    }

    fn connect(&mut self, partitions: &[Partition]) -> Option<Socket> {
        let mut led = BTreeMap::<SocketAddr, usize>::new();
        for partition in partitions {
            let owner = self.owners[partition.topic as usize][partition.index as usize];
            *led.entry(owner).or_default() += 1;
        }
        let most = led.into_iter().max_by_key(|&(_, partitions)| partitions);
        // An idle connection has no partitions and may go to any node.
        let address = most.map(|(owner, _)| owner).or_else(|| self.owners.first()?.first().copied())?;
        greet(&self.dialler, address).map(|node| node.session.into_socket())
    }
}

fn greet(dialler: &Dialler, address: SocketAddr) -> Option<Node> {
    let control = dialler.connect_within(address, RESPONSE_TIMEOUT).ok()?;
    let (session, hello) = Session::greet_on(control, dialler.login()).ok()?;
    Some(Node { address, hello, session })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use ringmain_wire::ids::{NodeId, ShardId};
    use ringmain_wire::native::cluster::TopicReplicas;
    use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
    use ringmain_wire::native::messages::{PartitionMetadata, ShardEndpoint, TopicDescription};

    use super::*;

    /// Starts a node that describes every topic as having one partition, led by `leader`.
    fn node(id: u32, leader: &Arc<AtomicU32>) -> (SocketAddr, HelloResponse) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let shards = vec![ShardEndpoint { shard: ShardId(0), port: address.port() }];
        let hello = HelloResponse { node: NodeId(id), shards, ..HelloResponse::default() };
        let (greeting, leader) = (hello.clone(), Arc::clone(leader));
        // The thread blocks in accept and ends with the test process.
        std::thread::spawn(move || {
            while let Ok((socket, _)) = listener.accept() {
                serve(socket, &greeting, &leader);
            }
        });
        (address, hello)
    }

    fn serve(mut socket: TcpStream, greeting: &HelloResponse, leader: &AtomicU32) {
        let (mut received, mut chunk) = (Vec::new(), [0; 4096]);
        while let Ok(length @ 1..) = socket.read(&mut chunk) {
            received.extend_from_slice(&chunk[..length]);
            let Some((request, bytes)) = frame::split(&received, FRAME_BYTES_MAX_DEFAULT).unwrap() else {
                continue;
            };
            let (api, correlation) = (request.header.api, request.header.correlation);
            let response = if api == Api::Hello.number() {
                frame::encode(api, true, 0, correlation, greeting, 0)
            } else if api == Api::DescribeReplicas.number() {
                frame::encode(api, true, 0, correlation, &TopicReplicas::default(), 0)
            } else {
                let leader = NodeId(leader.load(Ordering::Relaxed));
                let partitions = vec![PartitionMetadata { leader, ..PartitionMetadata::default() }];
                let topic = TopicDescription { partitions, ..TopicDescription::default() };
                frame::encode(api, true, 0, correlation, &topic, 0)
            };
            received.drain(..bytes);
            socket.write_all(&response).unwrap();
        }
    }

    #[test]
    fn a_partition_is_found_again_once_another_node_leads_it() {
        let leader = Arc::new(AtomicU32::new(1));
        // The listener is dropped, so this address is unreachable.
        let lost = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let lost = (lost, HelloResponse { node: NodeId(1), ..HelloResponse::default() });
        let other = node(2, &leader);
        let address = other.0;
        let mut search = LeaderSearch::new(Dialler::default(), vec![lost, other], vec!["one".to_owned()]);
        assert!(!search.find(), "its leader does not answer");
        leader.store(2, Ordering::Relaxed);
        assert!(search.find());
        let socket = search.connect(&[Partition { topic: 0, index: 0 }]).unwrap();
        assert_eq!(socket.tcp().peer_addr().unwrap(), address);
    }
}
