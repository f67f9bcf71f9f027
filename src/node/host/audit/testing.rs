//! Captures the audit log in tests.

use core::cell::RefCell;
use core::time::Duration;
use std::io;
use std::sync::Once;

use ringmain_access::login::{Demand, Logins};
use ringmain_metadata::catalog::Record;
use ringmain_shard::event::ConnectionId;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, TopicId};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use crate::host::testing::TestNode;

/// The id of the cluster that [`add_second_node`] founds.
pub const CLUSTER: [u8; 16] = [1; 16];

thread_local! {
    /// A [`TestNode`] runs on the thread of its test, so tests do not see each other's lines.
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct ThreadLog;

impl io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Creates a node that audits changes and allows everything.
pub fn node(shards: u16) -> TestNode {
    static CAPTURE: Once = Once::new();
    CAPTURE.call_once(|| {
        let lines = tracing_subscriber::fmt::layer().with_writer(|| ThreadLog).with_ansi(false);
        let lines = lines.without_time().with_level(false).with_target(false);
        let audit = Targets::new().with_target("ringmain::audit", LevelFilter::INFO);
        tracing::subscriber::set_global_default(tracing_subscriber::registry().with(audit).with(lines))
            .expect("no other test installs a subscriber");
        tracing::callsite::rebuild_interest_cache();
    });
    TestNode::new(shards, |host| host.with_logins(Logins::new(Demand::Optional, &[7; 32])))
}

/// Makes the node a member of a two-node cluster with the topic `shared`, which has one partition on each node.
pub fn add_second_node(node: &mut TestNode) {
    let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
    node.apply(&Record::Members { cluster: CLUSTER, founder: NodeId(1), members });
    let (id, name) = (TopicId([2; 16]), "shared".to_owned());
    node.apply(&Record::CreateTopic {
        id,
        name,
        partitions: 2,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    });
}

/// The audit lines that this thread has written since the last call.
pub fn take_lines() -> Vec<String> {
    String::from_utf8(LOG.take()).unwrap().lines().map(str::to_owned).collect()
}

/// Sends a request and resets the connection before any response can be sent. Returns the audit lines, without user and address.
pub fn lines_after_hanging_up(node: &mut TestNode, connection: ConnectionId, request: &[u8]) -> Vec<String> {
    node.shard_mut(connection.generation as usize)
        .clients
        .connections
        .get_mut(&connection)
        .unwrap()
        .log_in("ann".into());
    take_lines();
    node.send_and_reset(connection, request);
    node.pass(Duration::from_millis(10));
    let message = |line: String| line.strip_suffix(" user=\"ann\" client=127.0.0.1").expect(&line).to_owned();
    take_lines().into_iter().map(message).collect()
}
