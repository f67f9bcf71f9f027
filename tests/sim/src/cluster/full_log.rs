//! A node restarts with more records of a partition without a majority than its log holds. Its other partitions have to go on.
//!
//! After a crash a node does not know how far its log was committed, so it cannot flush any of those records to segments until their
//! partition has a leader again.

use ringmain_client::core::Request;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::messages::CreateTopicRequest;

use super::clients::{Client, TOPIC};
use super::faults::Ending;
use super::plan::{Fault, MEMORY_BYTES, Plan};
use super::topics::{Fate, OPERATOR, name_of};
use super::{NODES, World, evaluation};
use crate::history::Partition;
use crate::random::Random;
use crate::{MICROSECOND, MILLISECOND, SECOND};

/// The smallest log that a plan has, and one that holds a whole load without flushing.
const SMALL_LOG_BYTES: u64 = 2 << 20;
const LARGE_LOG_BYTES: u64 = 64 << 20;
/// The size of one load: 1.5 times what the small log holds.
const RECORDS: usize = 200;
const VALUE_BYTES: usize = 15 << 10;

impl Plan {
    /// Adds the fault to one plan in ten. The choice uses a separate random stream, so that the runs of other seeds are unchanged.
    pub(super) fn draw_full_log(&mut self, seed: u64) {
        self.faults.extend(Random::new(seed, 0xf011_0109).chance(100).then_some(Fault::FullLog));
    }
}

impl World {
    /// Injects the fault: `node` and `other` crash, and from now on nodes start with the smallest log. `other` stays down for `time`.
    pub(super) fn restart_with_full_log(&mut self, node: usize, other: usize, time: u64) {
        self.plan.log_bytes_max = self.plan.log_bytes_max.min(SMALL_LOG_BYTES);
        self.end(other, Ending::Process, time);
        self.end(node, Ending::Process, 20 * MILLISECOND);
    }

    /// Restarts all nodes with one shard and a large log, and adds a client for the loads.
    pub(super) fn enlarge_logs(&mut self) {
        let plan = &mut self.plan;
        (plan.shards, plan.shards_vary, plan.has_transient_topics) = ([1; NODES], false, false);
        (plan.delay_max, plan.disk_latency_max) = (500 * MICROSECOND, 300 * MICROSECOND);
        (plan.log_bytes_max, plan.settle) =
            (LARGE_LOG_BYTES, SegmentFlushConfig::within(MEMORY_BYTES, LARGE_LOG_BYTES));
        // The other clients write too little to start a flush.
        plan.action_gap_max = 200 * MILLISECOND;
        if self.clients.len() == OPERATOR {
            self.clients.push(Client::new(OPERATOR, self.random.number()));
        }
        self.strike(Fault::KillAll, 0, 0, 20 * MILLISECOND);
    }

    /// Creates a topic with two replicas: it has no majority while one of them is down.
    pub(super) fn create_pair(&mut self) {
        let request = CreateTopicRequest::new(name_of(self.topics.len()), 1);
        let requested = self.send_request(
            OPERATOR,
            Request::CreateTopic(CreateTopicRequest { replication_factor: 2, ..request }),
        );
        self.topics.push(Fate::Requested(requested));
        self.wake_client(OPERATOR, 0);
    }

    /// Lets the client for the loads fetch the metadata of both topics.
    pub(super) fn look_up_topics(&mut self) {
        for topic in [TOPIC, &name_of(self.topics.len() - 1)] {
            assert!(self.clients[OPERATOR].core.topic(topic).is_ok(), "{topic} is asked for");
        }
        self.wake_client(OPERATOR, 0);
    }

    /// Writes a load to the topic with two replicas.
    pub(super) fn load_pair(&mut self) {
        self.load(self.pair().0);
    }

    /// Injects the fault at the two replicas, and writes a load to the main topic, which needs the restarted node for its majority.
    pub(super) fn strand_pair(&mut self) {
        assert!(self.clients[OPERATOR].is_drained(), "the first load is acknowledged");
        let replicas: Vec<usize> =
            evaluation::replica_statuses(&self.nodes, self.pair().1).map(|(node, _)| node).collect();
        let first = self.random.below(2) as usize;
        self.plan.settle = SegmentFlushConfig::within(MEMORY_BYTES, SMALL_LOG_BYTES);
        self.strike(Fault::FullLog, replicas[first], replicas[1 - first], 3_600 * SECOND);
        self.load(0);
    }

    /// Checks that the restarted node has accepted the second load, although the first one still fills its log.
    pub(super) fn check_beside_pair(&mut self) {
        let (node, replica) =
            evaluation::replica_statuses(&self.nodes, self.pair().1).next().expect("one replica runs");
        let uncommitted = replica.tail().from(replica.high_watermark());
        let stranded_bytes: usize = uncommitted.map(|batch| batch.bytes.len()).sum();
        assert!(stranded_bytes as u64 > SMALL_LOG_BYTES, "{stranded_bytes} bytes do not fill the log");
        let taken_bytes = self.nodes[node].shards[0].host.inner().store().counters().batch_bytes;
        assert!(
            taken_bytes >= (RECORDS * VALUE_BYTES) as u64 && self.clients[OPERATOR].is_drained(),
            "node {} has taken only {taken_bytes} bytes of other partitions since it restarted",
            node + 1
        );
    }

    /// Returns the partition of the topic with two replicas, with its number in the history.
    fn pair(&self) -> (Partition, PartitionId) {
        self.live_topic_partitions().last().expect("the topic with two replicas is created")
    }

    fn load(&mut self, partition: Partition) {
        for _ in 0..RECORDS {
            assert!(self.write_of(OPERATOR, partition, VALUE_BYTES), "the client buffers a load");
        }
        self.wake_client(OPERATOR, 0);
    }
}
