//! Builds the response to a Metadata request.

use std::borrow::Cow;

use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::controller::Decision;
use ringmain_metadata::walk::TopicCursor;
use ringmain_node::cluster::metadata_freshness::MetadataFreshness;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::kafka_settings::KafkaSettings;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, TopicId};
use ringmain_wire::kafka::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ringmain_wire::kafka::{Elements, ErrorCode as KafkaError, Written};

use super::brokers::brokers;
use super::brokers::controller_id;
use super::brokers::fallback_brokers;
use super::brokers::placement_of;
use super::brokers::{Broker, Brokers};
use super::client_authorizer::client_authorizer;
use super::long_lists::{LongList, PARTITIONS_PER_STEP};
use super::metadata::missing_topic;
use super::settings::kafka_cluster_id;
use super::settings::kafka_node_id;
use super::topics::{DENIED, NO_TOPIC};

/// What a Metadata request asks for.
#[derive(Debug)]
pub(super) struct Wanted {
    /// The client that sent the request.
    pub(super) from: Requester,
    /// `None`: all topics.
    pub(super) topics: Option<Topics>,
    /// Further requested topics that the client is not authorized to describe or to create.
    pub(super) denied: Topics,
    pub(super) topic_operations: bool,
    pub(super) cluster_operations: bool,
    /// Names of topics that are being created.
    pub(super) created: Vec<String>,
}

/// A set of topics, each identified by name or by id as in the request.
#[derive(Debug, Default)]
pub(super) struct Topics {
    pub(super) names: SortedSet<String>,
    pub(super) ids: SortedSet<TopicId>,
}

impl Topics {
    /// Returns the entry for the next denied topic. It echoes the request and does not reveal whether the topic exists.
    fn pop_denied(&mut self) -> Option<MetadataResponseTopic<'static>> {
        let name = self.names.pop_first();
        let topic_id = if name.is_some() { NO_TOPIC } else { self.ids.pop_first()? };
        Some(MetadataResponseTopic {
            error_code: DENIED,
            name: name.map(Cow::Owned),
            topic_id,
            ..Default::default()
        })
    }
}

/// The state of a Metadata response that is built incrementally.
#[derive(Debug)]
pub(super) struct PartialResponse {
    /// The client that the response is for.
    from: Requester,
    left: Left,
    /// The denied topics, which are listed after the others.
    denied: Topics,
    topic_operations: bool,
    cluster_operations: bool,
    /// The reasons why topics could not be created.
    refused: SortedMap<String, Reason>,
    /// The brokers when the response was started. Only these are reported as leaders.
    brokers: Brokers,
    /// This node leads at least one of the requested partitions.
    leads_any: bool,
}

#[derive(Debug)]
enum Left {
    All(TopicCursor),
    Requested(Topics),
}

impl PartialResponse {
    /// Starts the response, once the missing topics have been created or their creation has failed.
    pub(super) fn new(
        state: &ShardState,
        kafka: &KafkaSettings,
        wanted: Wanted,
        decisions: Vec<Decision>,
    ) -> Self {
        let refused = wanted.created.into_iter().zip(decisions);
        Self {
            left: wanted.topics.map_or(Left::All(TopicCursor::new()), Left::Requested),
            topic_operations: wanted.topic_operations,
            cluster_operations: wanted.cluster_operations,
            refused: refused.filter_map(|(name, decision)| Some((name, decision.err()?.reason))).collect(),
            brokers: brokers(state, kafka, &wanted.from),
            denied: wanted.denied,
            from: wanted.from,
            leads_any: false,
        }
    }

    /// Returns the next topic. The inner `None` is a topic that is omitted from a full listing because the client may not describe it.
    fn next<'a>(&mut self, host: &'a ShardHost) -> Option<Option<MetadataResponseTopic<'a>>> {
        Some(match &mut self.left {
            Left::All(walk) => {
                let topic = walk.next(&host.state.catalog)?;
                let is_shown = client_authorizer(host.authorizer(), &self.from).is_topic_visible(&topic.name);
                is_shown.then(|| self.describe_named(host.authorizer(), topic))
            }
            Left::Requested(Topics { names, ids }) => Some(if let Some(name) = names.pop_first() {
                self.by_name(host, name)
            } else if let Some(id) = ids.pop_first() {
                self.by_id(host.authorizer(), id)
            } else {
                self.denied.pop_denied()?
            }),
        })
    }

    /// Returns the client's authorized operations on a topic, if it requested them.
    fn operations(&self, authorizer: Authorizer<'_>, name: &str) -> i32 {
        if self.topic_operations {
            client_authorizer(authorizer, &self.from).operations(Resource::topic(name))
        } else {
            i32::MIN
        }
    }

    fn encode_topic<'a>(
        &mut self,
        authorizer: Authorizer<'_>,
        topic: &'a Topic,
    ) -> MetadataResponseTopic<'a> {
        let partition = |id: PartitionId| {
            let placement = placement_of(authorizer.state, topic, id, &self.brokers);
            MetadataResponsePartition {
                error_code: placement.error(),
                partition_index: id.index.get().cast_signed(),
                leader_id: placement.leader_id,
                leader_epoch: placement.leader_epoch,
                replica_nodes: placement.replicas,
                isr_nodes: placement.in_sync,
                offline_replicas: placement.offline,
            }
        };
        let partitions: Vec<_> = topic.partition_ids().map(partition).collect();
        let this = kafka_node_id(authorizer.state);
        self.leads_any |= partitions.iter().any(|partition| partition.leader_id == this);
        MetadataResponseTopic {
            name: Some(Cow::Borrowed(&topic.name)),
            topic_id: topic.id,
            is_internal: topic.is_listed_as_internal(),
            partitions,
            topic_authorized_operations: self.operations(authorizer, &topic.name),
            ..Default::default()
        }
    }

    fn describe_named<'a>(
        &mut self,
        authorizer: Authorizer<'_>,
        topic: &'a Topic,
    ) -> MetadataResponseTopic<'a> {
        let reported = self.encode_topic(authorizer, topic);
        match authorizer.state.knowledge() {
            MetadataFreshness::Recent => reported,
            knowledge => without_id(reported, knowledge, matches!(self.left, Left::All(_))),
        }
    }

    fn by_name<'a>(&mut self, host: &'a ShardHost, name: String) -> MetadataResponseTopic<'a> {
        if let Some(topic) = host.state.topic_named(&name) {
            return self.describe_named(host.authorizer(), topic);
        }
        self.note_undescribed(&host.state, host.state.catalog.by_name(&name));
        MetadataResponseTopic {
            error_code: missing_topic(host, &name, self.refused.get(&name).copied()),
            topic_authorized_operations: self.operations(host.authorizer(), &name),
            name: Some(Cow::Owned(name)),
            topic_id: NO_TOPIC,
            ..Default::default()
        }
    }

    fn by_id<'a>(&mut self, authorizer: Authorizer<'a>, id: TopicId) -> MetadataResponseTopic<'a> {
        let topic = authorizer.state.catalog.visible(id);
        if let Some(topic) = topic.filter(|_| !authorizer.state.knowledge().is_stale()) {
            return self.encode_topic(authorizer, topic);
        }
        self.note_undescribed(authorizer.state, topic);
        let unknown = if authorizer.state.may_lack_topics() {
            KafkaError::LeaderNotAvailable
        } else {
            KafkaError::UnknownTopicId
        };
        MetadataResponseTopic { error_code: unknown, topic_id: id, ..Default::default() }
    }

    /// Updates `leads_any` for a topic that is not described because it may have been deleted.
    fn note_undescribed(&mut self, state: &ShardState, topic: Option<&Topic>) {
        let here = Some(state.identity.node);
        let mut partitions = topic.into_iter().flat_map(Topic::partition_ids);
        self.leads_any = self.leads_any || partitions.any(|id| state.known_leader(id).0 == here);
    }
}

impl LongList for PartialResponse {
    type Response<'a> = MetadataResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, reported: &mut Written, left: &mut Allowance) -> bool {
        let Some(topic) = self.next(host) else { return false };
        left.spend(1);
        if let Some(topic) = topic {
            left.spend(topic.partitions.len() / PARTITIONS_PER_STEP);
            reported.push(&topic);
        }
        true
    }

    fn response<'a>(&self, host: &'a ShardHost, reported: Written) -> MetadataResponse<'a> {
        let broker = |broker: &Broker| MetadataResponseBroker {
            node_id: broker.id,
            host: broker.host.clone(),
            port: broker.port,
            rack: broker.rack.clone(),
        };
        let others = if reported.count() > 0 {
            fallback_brokers(&host.state, &host.kafka, &self.from).filter(|_| !self.leads_any)
        } else {
            // This node may still learn of topics from the other nodes. Given an empty list, a consumer that subscribes by pattern would
            // read nothing for minutes. Clients discard a response without brokers and retry. A client that is only looking for a broker
            // can use this one.
            let is_for_all = matches!(self.left, Left::All(_));
            (is_for_all && host.state.may_lack_topics()).then(Brokers::default)
        };
        MetadataResponse {
            brokers: others.as_ref().unwrap_or(&self.brokers).iter().map(broker).collect(),
            cluster_id: Some(kafka_cluster_id(&host.state).into()),
            controller_id: if others.is_some() { -1 } else { controller_id(&host.state, &self.brokers) },
            topics: Elements::Written(reported),
            cluster_authorized_operations: if self.cluster_operations {
                client_authorizer(host.authorizer(), &self.from).cluster_operations()
            } else {
                i32::MIN
            },
            ..Default::default()
        }
    }
}

/// Removes the topic id while other nodes may have a different topic of the same name: some clients keep the first id they see until they
/// exit. Leaders are reported only if there is no other node left for the client to query.
fn without_id(
    mut reported: MetadataResponseTopic<'_>,
    knowledge: MetadataFreshness,
    is_listed: bool,
) -> MetadataResponseTopic<'_> {
    reported.topic_id = NO_TOPIC;
    if knowledge != MetadataFreshness::Alone {
        for partition in &mut reported.partitions {
            (partition.error_code, partition.leader_id) = (KafkaError::LeaderNotAvailable, -1);
        }
    }
    let has_leader = reported.partitions.iter().any(|partition| partition.leader_id >= 0);
    // A consumer that subscribes by pattern would drop a listed topic that has an error.
    if !has_leader && !is_listed {
        reported.error_code = KafkaError::LeaderNotAvailable;
    }
    reported
}
