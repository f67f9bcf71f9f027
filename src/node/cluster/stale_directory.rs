//! Handles a node that is started on a data directory which its cluster has continued without. Nothing in it is served, and it takes no
//! part in replication or elections. Operators can still salvage data from it.
//!
//! Shard 0 detects this from the metadata. Data replicas on any shard may hear from their leaders earlier; until the outcome is known, they
//! discard no records for them.

use ringmain_metadata::catalog::Catalog;
use ringmain_scheduling::timers::Task;
use ringmain_service::port::CatalogUpdate;
use ringmain_shard::partition::Partition;
use ringmain_shard::replica::message::{Body, Message};
use ringmain_wire::ids::{PartitionId, ShardId};
use tracing::error;

use super::{Cluster, Leaders};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::metadata::messages::MetadataMessage;

/// The message for operators.
const ABANDONED_MESSAGE: &str = "the cluster has gone on without the data directory of this node, as after `cluster recover`, so nothing \
                        of it is served; stop this node, move that directory away, and start the node with an empty one";

impl ShardHost {
    /// Describes for operators why the cluster has continued without this node's data, if it has.
    pub(super) fn abandonment_problem(&self) -> Option<String> {
        self.rollback_problem().or_else(|| self.state.out_of_service_reason())
    }

    /// On shard 0: abandons this node's data if the controller's log lacks changes that were committed, and so are applied here. Returns
    /// whether it did.
    pub(super) fn abandons_data_for(&mut self, message: &Message<&[u8]>) -> bool {
        let has_diverged = message.partition == PartitionId::METADATA
            && self.state.cluster.as_ref().is_some_and(|cluster| {
                cluster.replicas.first_truncated_commit(message, &self.state.store).is_some()
            });
        if has_diverged {
            error!("{ABANDONED_MESSAGE}");
            for shard in 1..self.state.identity.shards {
                self.peers.metadata_outbox.push(ShardId(shard), MetadataMessage::AbandonData);
            }
            self.abandon_local_replicas();
        }
        has_diverged
    }

    /// Stops serving this shard's replicas. Their data stays on the disk.
    pub(crate) fn abandon_local_replicas(&mut self) {
        // Otherwise the leader changes that the replicas have learned of would be published after this.
        self.poll_leaders();
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.is_given_up = true;
        cluster.backlog.queues.clear();
        cluster.leaders = Leaders::default();
        for id in self.state.store.partitions().map(Partition::id).collect::<Vec<_>>() {
            cluster.replicas.remove(id);
            self.state.store.step_down(id);
        }
        self.state.catalog = Catalog::default();
        self.state
            .service_port()
            .inspect(|port| port.update_catalog(|| CatalogUpdate::Replace(Box::default())));
        self.state.timers.wake(Task::Unmute);
        self.groups.note_moved();
        self.transactions.note_moved();
        self.data.note_moved();
    }
}

impl ShardState {
    /// Returns why this node has discarded its metadata for good, if it has. That is more useful to a client than what the node lacks.
    pub fn out_of_service_reason(&self) -> Option<String> {
        self.dismissed_problem().or_else(|| self.is_given_up().then(|| ABANDONED_MESSAGE.to_owned()))
    }

    /// Whether the cluster has continued without this node's data.
    pub(crate) fn is_given_up(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_given_up)
    }

    /// Whether a data replica ignores a leader's message because it would lose records, and this node does not know yet whether its cluster
    /// has continued without it. Once that is known, the leader is asked to resend.
    pub(super) fn ignores_leader_message(&mut self, message: &Message<&[u8]>) -> bool {
        let Some(Cluster { held_back: Some(held_back), replicas, .. }) = &mut self.cluster else {
            return false;
        };
        let id = message.partition;
        if id == PartitionId::METADATA || !matches!(message.body, Body::Append(_) | Body::Restart(_)) {
            return false;
        }
        // Also ignore the later messages: the replica would report the gap, and be sent everything again immediately.
        let is_held = held_back.contains_key(&id) || replicas.would_lose_records(message, &self.store);
        if is_held {
            held_back.insert(id, message.from.node);
        }
        is_held
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::reason::Reason;
    use ringmain_shard::replica::message::{Entry, Restart};
    use ringmain_shard::replica::position::Position;
    use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};

    use super::*;
    use crate::cluster::testing::{append, follower, grant_lease, hear, orders, orders_entry, report};
    use crate::host::testing::TestNode;

    fn at(epoch: i32, offset: i64) -> Position {
        Position { epoch: LeaderEpoch(epoch), offset: Offset(offset) }
    }

    /// Gives the node a topic with one record on each shard, from a leader whose epoch starts with `begun`.
    fn write_records(node: &mut TestNode, begun: &Entry) -> [PartitionId; 2] {
        let topic = TopicId([2; 16]);
        node.apply(&Record::CreateTopic {
            id: topic,
            name: "sales".to_owned(),
            partitions: 2,
            replication_factor: 2,
            configs: Vec::new(),
            assignment: None,
        });
        let partitions = [0, 1].map(|index| PartitionId::new(topic, PartitionIndex(index)));
        for id in partitions {
            let record = append(Position::default(), vec![begun.clone(), orders_entry()], Offset::ZERO);
            report(node, id, 4, record);
        }
        partitions
    }

    #[test]
    fn no_records_are_discarded_before_the_metadata_is_known_to_continue() {
        let (mut node, voters) = follower();
        let begun = |epoch| Entry::EpochStart { epoch: LeaderEpoch(epoch), voters: voters.clone() };
        let [first, second] = write_records(&mut node, &begun(4));
        let ends = |node: &TestNode| {
            [(0, first), (1, second)]
                .map(|(shard, id)| node.shard(shard).store().partition(id).map(Partition::end))
        };
        assert_eq!(ends(&node), [Some(Offset(1)); 2]);

        // Both replicas hear from new leaders before the controller: one whose log starts after theirs ends, and one that continued from an
        // earlier position.
        let beginning = node.shard(0).store().partition(first).unwrap().beginning(Offset(9)).1;
        let state = Bytes::from(beginning.encode());
        let restart = Body::Restart(Restart { round: 1, state, replaces: false });
        let without_it = append(at(4, 0), vec![begun(100_005)], Offset::ZERO);
        report(&mut node, first, 100_005, restart.clone());
        report(&mut node, second, 100_005, without_it.clone());
        assert_eq!(ends(&node), [Some(Offset(1)); 2]);

        // The controller has everything that this node knows to be committed, so the replicas follow their leaders.
        hear(&mut node, 4, Position::default(), vec![begun(4)], Offset::ZERO);
        report(&mut node, first, 100_005, restart);
        report(&mut node, second, 100_005, without_it);
        assert_eq!(ends(&node), [Some(Offset(9)), Some(Offset::ZERO)]);
    }

    #[test]
    fn leaders_are_asked_for_skipped_messages_once_the_metadata_is_known() {
        let (mut node, voters) = follower();
        let begun = |epoch| Entry::EpochStart { epoch: LeaderEpoch(epoch), voters: voters.clone() };
        let [_, second] = write_records(&mut node, &begun(4));
        report(&mut node, second, 5, append(at(4, 0), vec![begun(5)], Offset::ZERO));
        let host = node.shard_mut(1);
        host.note_current(&mut Vec::new());
        let cluster = host.state.cluster.as_mut().unwrap();
        let (to, Message { partition, body, .. }) = cluster.replicas.poll_message(&host.state.store).unwrap();
        assert_eq!((to, partition), (NodeId(2), second));
        assert!(matches!(body, Body::RequestVote { is_real: false, .. }), "{body:?}");
        assert!(
            cluster.replicas.poll_message(&host.state.store).is_none(),
            "it has passed over nothing else"
        );
    }

    #[test]
    fn retention_needs_a_controller_as_well_as_a_lease() {
        let (mut node, voters) = follower();
        let begun = Entry::EpochStart { epoch: LeaderEpoch(4), voters };
        grant_lease(node.shard_mut(0));
        write_records(&mut node, &begun);
        assert!(node.shard(0).store().retention.is_paused);
        hear(&mut node, 4, Position::default(), vec![begun], Offset::ZERO);
        assert!(!node.shard(0).store().retention.is_paused);
    }

    #[test]
    fn node_whose_cluster_continued_without_its_topics_reports_it_and_shows_none() {
        let (mut node, voters) = follower();
        (0..2).for_each(|shard| grant_lease(node.shard_mut(shard)));
        let begun = |epoch| Entry::EpochStart { epoch: LeaderEpoch(epoch), voters: voters.clone() };
        // Whether each shard knows the topic, and the error it returns for an unknown topic.
        let reported = |node: &TestNode| {
            [0, 1].map(|shard| {
                let host = node.shard(shard);
                (host.catalog().by_name("orders").is_some(), host.state.unknown_topic_error())
            })
        };
        let is_reported = |node: &TestNode| {
            let problems = node.shard(0).describe_cluster().problems;
            problems.iter().any(|problem| problem == ABANDONED_MESSAGE)
        };
        hear(&mut node, 4, Position::default(), vec![begun(4), orders_entry()], Offset::ZERO);
        hear(&mut node, 4, at(4, 1), Vec::new(), Offset(1));
        assert_eq!(reported(&node), [(true, Reason::UnknownTopicOrPartition); 2]);

        // The next controller has the topic, too.
        hear(&mut node, 5, at(4, 1), vec![begun(5)], Offset(1));
        assert_eq!(
            (reported(&node), is_reported(&node)),
            ([(true, Reason::UnknownTopicOrPartition); 2], false)
        );

        // A controller that was the last surviving node continued from a position before the topic was created.
        hear(&mut node, 100_005, at(4, 0), vec![begun(100_005)], Offset::ZERO);
        assert_eq!((reported(&node), is_reported(&node)), ([(false, Reason::NotLeader); 2], true));
        let log = node.shard(0).store().partition(PartitionId::METADATA).unwrap();
        assert_eq!(
            (log.end(), node.shard(0).state.leaderless()),
            (Offset(1), 0),
            "its directory is left alone"
        );

        assert!(node.shard(0).store().retention.is_paused);

        // No later metadata change brings any part of the old metadata back.
        node.apply(&orders());
        assert_eq!(reported(&node), [(false, Reason::NotLeader); 2]);
    }
}
