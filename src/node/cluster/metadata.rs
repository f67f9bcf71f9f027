//! Applies the committed entries of the cluster's metadata log, in order, on every node.

use ringmain_metadata::catalog::Record;
use ringmain_metadata::controller::{Decision, Origin};
use ringmain_metadata::snapshot::Loader;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Partition;
use ringmain_shard::store::ProduceOutcome;
use ringmain_shard::time::Mono;
use ringmain_wal::state::Voters;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordReader};
use ringmain_wire::ids::{Offset, PartitionId, ShardId, TimestampMs};
use tracing::{info, warn};

use super::grants::is_revocation;
use super::lease::LEASE_DURATION;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::metadata::messages::MetadataMessage;
use crate::metadata::snapshots;

/// Changes are small and never compressed.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;

/// A decision of another node's controller.
#[derive(Debug)]
pub(super) struct Decided {
    pub(super) origin: Origin,
    pub(super) decision: Decision,
    /// The decision is delivered once the metadata is applied locally up to this offset.
    pub(super) metadata: Offset,
    /// The deadline for that.
    pub(super) due: Mono,
}

impl ShardHost {
    /// Initializes the replicas that this node had when it stopped.
    pub(super) fn initialize_replicas(&mut self) {
        let is_first = self.state.identity.shard == ShardId(0);
        let log = self.state.store.partition(PartitionId::METADATA);
        if let Some(cluster) = self.state.cluster.as_mut().filter(|cluster| cluster.lease.starts_valid) {
            cluster.lease.extend(cluster.now + LEASE_DURATION);
        }
        if let Some(cluster) = &mut self.state.cluster
            && is_first
            && let Some(log) = log
        {
            if self.state.catalog.loader.is_none() {
                (cluster.applied, cluster.logged) = (log.high_watermark(), log.high_watermark());
            }
            // Any change that was applied at startup may be a revocation. A node that has run alone has granted no lease before it.
            cluster.grants.revoked = cluster.applied;
            if !cluster.lease.starts_valid {
                cluster.grants.inherit(cluster.applied, cluster.now);
            }
            if log.is_replicated() {
                let id = PartitionId::METADATA;
                // A founder that stopped before its log recorded the voters is still the only voter.
                let founds = log.voters().is_none() && log.vote().candidate == Some(self.state.identity.node);
                let initial = if founds { Voters(vec![cluster.me]) } else { Voters::default() };
                cluster.replicas.add(cluster.now, &self.state.store, id, cluster.me, initial);
            }
        }
        self.state.apply_move_throttle();
        let topics: Vec<_> = self.state.catalog.stored_topics().map(|topic| topic.id).collect();
        for topic in topics {
            let partitions =
                self.state.catalog.by_id(topic).into_iter().flat_map(|topic| topic.partition_ids());
            partitions.collect::<Vec<_>>().into_iter().for_each(|id| self.set_up_partition(id));
            self.state.set_limits(topic);
        }
        self.state.update_desired_replicas();
        // No peer is connected yet, so there is nothing to close.
        self.state.guard_peer_port(self.access.login_manager.logins.demand, &mut Effects::new());
    }

    /// Sets up a partition on this shard: as a replica, as the only replica, or not at all.
    pub(crate) fn set_up_partition(&mut self, id: PartitionId) {
        if self.state.owner(id) != self.state.identity.shard {
            return;
        }
        if self.state.catalog.placed(id).is_some() {
            return self.set_up_moved_partition(id);
        }
        let replicas = self.state.catalog.replicas(id);
        let is_here = replicas.contains(&self.state.identity.node);
        let is_new = self.state.store.partition(id).is_none();
        if replicas.is_empty() || is_here && replicas.len() == 1 {
            self.state.store.create(id);
        } else {
            let Some(cluster) = self.state.cluster.as_mut().filter(|_| is_here) else { return };
            self.state.store.create_replica(id);
            cluster.replicas.add(
                cluster.now,
                &self.state.store,
                id,
                cluster.me,
                self.state.catalog.first_voters(id),
            );
            self.state.set_desired_replicas(id);
        }
        if is_new && is_here {
            // Otherwise a restart that finds an older log corrupt would assume that this partition lost all its data: the epoch in which a
            // cluster creates a partition is not a generation of this node.
            self.state.store.log_committed(id);
        }
    }

    /// On shard 0: applies the committed, unapplied changes below `upto`.
    pub(crate) fn apply_metadata(&mut self, upto: Offset, effects: &mut Effects<Mail>) {
        let Some(log) = self.state.store.partition(PartitionId::METADATA).filter(|log| log.is_replicated())
        else {
            return;
        };
        let Some(cluster) = &mut self.state.cluster else { return };
        let (loader, start) = (&mut self.state.catalog.loader, log.log_start());
        if cluster.applied < start && loader.as_ref().is_none_or(|loader| loader.start() != start) {
            *loader = Some(Loader::new(start));
        }
        let (from, upto) =
            (loader.as_ref().map_or(cluster.applied, Loader::next_offset), upto.min(log.high_watermark()));
        if from >= upto {
            return;
        }
        let (mut snapshot, mut changes) = (None, Vec::new());
        for batch in log.tail().from(from).take_while(|batch| batch.next_offset <= upto) {
            let mut records = RecordReader::new(&batch.bytes, DECOMPRESSED_BYTES_MAX);
            while let Some(Ok(record)) = records.as_mut().ok().and_then(RecordReader::next) {
                let change = Record::decode(record.value.unwrap_or_default());
                let read =
                    change.inspect_err(|_| loader.iter_mut().for_each(Loader::skip)).and_then(|change| {
                        let mut revokes = is_revocation(&change) && loader.is_none();
                        if let Some(loading) = loader {
                            snapshot =
                                loading.push(record.timestamp, change)?.map(|it| (it, record.timestamp));
                            revokes = snapshot.is_some();
                            changes.extend(
                                loader.take_if(|_| revokes).into_iter().flat_map(Loader::into_records),
                            );
                        } else {
                            changes.push((record.timestamp, change));
                        }
                        Ok(revokes)
                    });
                match read {
                    Ok(true) => cluster.grants.inherit(batch.next_offset, cluster.now),
                    Ok(false) => {}
                    Err(error) => warn!(
                        "skipped {error} in the metadata log: this node may lack topics or settings; run the release of the other nodes \
                         on it"
                    ),
                }
            }
            if loader.is_none() {
                cluster.applied = batch.next_offset;
            }
        }
        cluster.is_changing = false;
        let shards = (1..self.state.identity.shards).map(ShardId);
        if let Some((snapshot, at)) = snapshot {
            info!("loaded the snapshot of the cluster's metadata at offset {start}");
            for shard in shards.clone() {
                self.peers.metadata_outbox.push(shard, MetadataMessage::Install(snapshot.clone().into(), at));
            }
            snapshots::install(self, snapshot, at, effects);
        }
        changes.iter().for_each(|(at, change)| self.apply(change, Some(*at), effects));
        for shard in shards.filter(|_| !changes.is_empty()) {
            self.peers.metadata_outbox.push(shard, MetadataMessage::Follow { changes: changes.clone() });
        }
        self.poll_metadata_outbox(effects);
        self.deliver_remote_decisions(effects);
    }

    /// On shard 0: notifies all shards once the decisions from before the controller was heard are applied. They receive the notice after
    /// those changes.
    pub(super) fn poll_caught_up(&mut self, effects: &mut Effects<Mail>) {
        let Some(cluster) = self.state.cluster.as_ref().filter(|cluster| !cluster.leaders.are_current())
        else {
            return;
        };
        if cluster.leaders.of(PartitionId::METADATA).is_none() {
            return;
        }
        let decided = cluster.replicas.committed_by_leader(PartitionId::METADATA, &self.state.store);
        if decided.is_none_or(|decided| cluster.applied < decided) {
            return;
        }
        self.note_current(effects);
        for shard in 1..self.state.identity.shards {
            self.peers.metadata_outbox.push(ShardId(shard), MetadataMessage::Current);
        }
    }

    /// Handles that this shard has applied all that was decided before its node heard from the controller.
    pub fn note_current(&mut self, effects: &mut Effects<Mail>) {
        let ShardState { cluster: Some(cluster), store, catalog, .. } = &mut self.state else { return };
        cluster.leaders.note_current();
        for (id, leader) in cluster.held_back.take().into_iter().flatten() {
            cluster.replicas.prompt_leader_resend(id, leader);
        }
        if catalog.history().latest_snapshot().is_some() {
            // The WAL may have brought back partitions whose deletion is no longer in the metadata log.
            let is_deleted =
                |id: &PartitionId| *id != PartitionId::METADATA && catalog.by_id(id.topic).is_none();
            let deleted = store.partitions().map(Partition::id).filter(is_deleted).collect();
            self.queue_partition_removal(deleted, effects);
        }
    }

    /// Delivers the decisions of another node's controller whose metadata has been applied locally.
    pub(super) fn deliver_remote_decisions(&mut self, effects: &mut Effects<Mail>) {
        let Some(cluster) = &mut self.state.cluster else { return };
        let applied = cluster.applied;
        let due: Vec<Decided> =
            cluster.decided.extract_if(.., |decided| decided.metadata <= applied).collect();
        for Decided { origin, decision, .. } in due {
            self.send_decision(origin, decision, effects);
        }
    }
}

impl ShardState {
    /// Removes the local partitions of topics that predate the cluster, whose only replica is on the founder. A node that learned of such a
    /// topic before the founder has opened empty partitions, which would prevent reading them remotely.
    pub(crate) fn remove_founder_partitions(&mut self, effects: &mut Effects<Mail>) {
        let ids = self.store.partitions().map(Partition::id);
        let ids = ids.filter(|&id| {
            !self.catalog.has_replica(self.identity.node, id) && self.catalog.placed(id).is_none()
        });
        for id in ids.collect::<Vec<_>>() {
            self.store.remove(id, effects);
        }
    }

    /// Updates each partition's desired replicas from the members: a member whose disk was replaced has a new replica.
    pub(crate) fn update_desired_replicas(&mut self) {
        let here = self.store.partitions().filter(|partition| partition.is_replicated()).map(Partition::id);
        here.collect::<Vec<_>>().into_iter().for_each(|id| self.set_desired_replicas(id));
        if let (Some(links), Some(id)) = (&mut self.links, self.catalog.cluster()) {
            links.set_cluster(id);
        }
    }

    /// Sets the desired replicas of one of this shard's partitions.
    pub(super) fn set_desired_replicas(&mut self, id: PartitionId) {
        if let Some(cluster) = &mut self.cluster {
            let (wanted, mandate) = (Voters(self.catalog.wanted_replicas(id)), self.catalog.mandate(id));
            cluster.replicas.set_desired_voters(cluster.now, id, wanted, mandate, &self.store);
        }
    }

    /// Appends an automatic change to the metadata log. It is applied like any other once committed.
    pub(super) fn log_automatic_change(&mut self, change: &Record) {
        assert!(self.catalog.allows(change.level()), "the previous release must be able to read {change:?}");
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(0), None, Some(&change.encode()), &[]);
        let batch = builder.finish().expect("a change is small");
        let header = BatchHeader::parse(&batch).expect("the builder's own output parses");
        let outcome = self.store.produce(PartitionId::METADATA, &header, &batch, None, None);
        if let Some(cluster) = &mut self.cluster {
            cluster.is_changing = outcome == ProduceOutcome::Waiting;
        }
    }
}

#[cfg(test)]
mod tests {

    use ringmain_peer::Introduction;
    use ringmain_shard::reason::Reason;
    use ringmain_shard::replica::message::Entry;
    use ringmain_shard::replica::position::Position;
    use ringmain_wal::state::ReplicaId;
    use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId};

    use super::*;
    use crate::cluster::Cluster;
    use crate::cluster::testing::{follower, grant_lease, hear, orders_entry};
    use crate::host::testing::TestNode;

    #[test]
    fn no_shard_reports_a_topic_missing_before_its_node_has_caught_up() {
        let (mut node, voters) = follower();
        (0..2).for_each(|shard| grant_lease(node.shard_mut(shard)));
        let entries = vec![
            Entry::EpochStart { epoch: LeaderEpoch(4), voters },
            orders_entry(),
            Entry::EpochStart { epoch: LeaderEpoch(5), voters: Voters::default() },
        ];
        // Whether the topic is known, and the error returned for an unknown topic.
        let reported = |node: &TestNode| {
            [0, 1].map(|shard| {
                let host = node.shard(shard);
                let controller = host.state.cluster.as_ref().unwrap().leaders.of(PartitionId::METADATA);
                (controller, host.catalog().by_name("orders").is_some(), host.state.unknown_topic_error())
            })
        };
        // All nodes lost power, and the new controller does not know yet that the topic was committed.
        hear(&mut node, 5, Position::default(), entries, Offset::ZERO);
        assert_eq!(reported(&node), [(Some(NodeId(2)), false, Reason::NotLeader); 2]);
        // The node also counts as catching up: it may have been assigned replicas that it does not know about.
        let catching_up = |node: &TestNode| [0, 1].map(|shard| node.shard(shard).state.catching_up());
        assert_eq!(catching_up(&node), [1; 2]);
        let end = Position { epoch: LeaderEpoch(5), offset: Offset(1) };
        hear(&mut node, 5, end, Vec::new(), Offset(1));
        assert_eq!(reported(&node), [(Some(NodeId(2)), true, Reason::UnknownTopicOrPartition); 2]);
        assert_eq!(catching_up(&node), [0; 2]);
    }

    #[test]
    fn log_records_that_a_new_partition_exists_and_is_empty() {
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let mut node = TestNode::new(1, |host| {
            let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
            host.in_cluster(cluster)
        });
        let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
        node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        for replicas in [1, 2] {
            let id = TopicId([replicas; 16]);
            node.apply(&Record::CreateTopic {
                id,
                name: format!("topic-{replicas}"),
                partitions: 1,
                replication_factor: replicas.into(),
                configs: Vec::new(),
                assignment: None,
            });
            let partition = node.shard(0).store().partition(PartitionId::new(id, PartitionIndex(0)));
            assert!(
                partition.is_some_and(|partition| partition.state_position().is_some()),
                "{replicas} copies"
            );
        }
    }
}
