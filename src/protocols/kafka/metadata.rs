//! Metadata: reports the brokers and the leader of each partition. Requested topics may be auto-created.

use ringmain_access::internal_topics::{OFFSETS_TOPIC, is_internal};
use ringmain_access::permissions::{Operation, Resource};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{Command, CreateTopic, check_name};
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::topic_parts::TopicNames;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::metadata::MetadataRequest;

use super::errors::code_of;
use super::metadata_listing::{Topics, Wanted};
use super::needs::is_topic_permitted;
use super::response_context::SavedRequest;
use super::topics::NO_TOPIC;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_metadata(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: MetadataRequest<'_> = context.decode()?;
    let is_for_all = |topics: &Vec<_>| context.header.version == 0 && topics.is_empty();
    let mut wanted = Wanted {
        from: context.from.clone(),
        topics: None,
        denied: Topics::default(),
        topic_operations: request.include_topic_authorized_operations,
        cluster_operations: request.include_cluster_authorized_operations,
        created: Vec::new(),
    };
    if let Some(topics) = request.topics.filter(|topics| !is_for_all(topics)) {
        let mut by = Topics::default();
        for topic in topics {
            match topic.name {
                // The Java client leaves the name empty when it requests a topic by id.
                Some(name) if !name.is_empty() || topic.topic_id == NO_TOPIC => {
                    by.names.insert(name.to_owned());
                }
                _ => drop(by.ids.insert(topic.topic_id)),
            }
        }
        wanted.denied = take_denied(host.authorizer(), context, &mut by);
        if host.kafka.auto_create_topics
            && request.allow_auto_topic_creation
            && !host.authorizer().is_fenced()
        {
            wanted.denied.names.extend(take_creation_denied(host.authorizer(), context, &mut by));
            let missing = by.names.iter().filter(|name| host.state.catalog.by_name(name).is_none());
            let (own, others): (Vec<_>, Vec<_>) = missing.partition(|name| is_internal(name));
            // If this node may not know all topics yet, no topic was denied above, so check the ACLs here.
            let evaluator = host.authorizer().evaluator();
            let may_create =
                |resource: Resource<'_>| evaluator.grants(context.from, Operation::Create, resource);
            let may_create_any = may_create(Resource::CLUSTER);
            let is_creatable = |name: &&String| {
                check_name(name).is_ok()
                    && (may_create_any || may_create(Resource::topic(name)))
                    && !needs_explicit_creation(&host.state.catalog, name)
            };
            wanted.created = others.into_iter().filter(is_creatable).cloned().collect();
            if own.iter().any(|name| *name == OFFSETS_TOPIC) {
                host.groups.request_topic();
            }
        }
        wanted.topics = Some(by);
    }
    let must_wait = match &wanted.topics {
        None => host.state.must_wait_for_topics(context.now.mono, context.from.connection),
        // Consumers temporarily drop topics for which they get no metadata, which makes their groups rebalance.
        Some(Topics { names, .. }) => {
            names.iter().any(|name| host.state.catalog.by_name(name).is_some())
                && host.state.must_wait_for_names(context.now.mono, context.from.connection)
        }
    };
    if must_wait {
        return Ok(Flow::Wait);
    }
    let partitions = host.kafka.partitions;
    let mut mutations = host.mutations(context.now.mono, context.from, false);
    let create = |name: &String| {
        let configs = host.state.catalog.auto_created_settings(name);
        Command::Create(CreateTopic { name: name.clone(), partitions, configs, ..Default::default() })
    };
    let commands = wanted
        .created
        .iter()
        .map(create)
        .filter(|create| mutations.admit(&host.state.catalog, create))
        .collect();
    let response_context = context.keep(SavedRequest::Metadata(Box::new(wanted)));
    Ok(host.submit_mutations(context.from, response_context, commands, &mutations, effects))
}

/// Removes and returns the topics that the client is not authorized to describe.
fn take_denied(authorizer: Authorizer<'_>, context: &IncomingRequest<'_>, topics: &mut Topics) -> Topics {
    let is_hidden = |id: &TopicId| {
        authorizer
            .state
            .catalog
            .visible(*id)
            .is_some_and(|topic| !is_topic_permitted(authorizer, context, &topic.name))
    };
    Topics {
        names: topics.names.extract_if(.., |name| !is_topic_permitted(authorizer, context, name)).collect(),
        ids: topics.ids.extract_if(.., |id| is_hidden(id)).collect(),
    }
}

/// Removes and returns the missing topics that the client is not authorized to create.
fn take_creation_denied(
    authorizer: Authorizer<'_>,
    context: &IncomingRequest<'_>,
    topics: &mut Topics,
) -> SortedSet<String> {
    // Other nodes may know a topic that is missing here. The client will retry.
    if authorizer.state.may_lack_topics() {
        return SortedSet::new();
    }
    let is_refused = |name: &String| {
        let is_missing = authorizer.state.catalog.by_name(name).is_none();
        is_missing && !authorizer.permits_topic(context.from, &context.header.api, name)
    };
    topics.names.extract_if(.., |name| is_refused(name)).collect()
}

/// Returns the error code for a topic that is unknown to this node and was not created.
pub(super) fn missing_topic(host: &ShardHost, name: &str, refused: Option<Reason>) -> KafkaError {
    match refused {
        _ if check_name(name).is_err() => KafkaError::InvalidTopic,
        // Other nodes may know the topic, and no topic can be created without a controller.
        None if host.state.may_lack_topics() => KafkaError::LeaderNotAvailable,
        None if name == OFFSETS_TOPIC && host.groups.is_topic_wanted() => KafkaError::LeaderNotAvailable,
        // The topic may still be created, now or on the next attempt. librdkafka retries only after this code; after any other it fails all
        // records for the topic.
        Some(code) if code.may_pass() || code == Reason::StorageFailed => KafkaError::LeaderNotAvailable,
        // The topic was created by another client and has been deleted since.
        None | Some(Reason::TopicExists) => KafkaError::UnknownTopicOrPartition,
        Some(code) => code_of(code),
    }
}

/// Returns whether clients must not bring back a deleted topic: a mirror or a reversal is about to copy it again, or a new one would
/// ignore their conditions and delivery times.
fn needs_explicit_creation(catalog: &Catalog, name: &str) -> bool {
    let selects = |mirror: &Mirror| {
        let is_selected =
            |name| Filter::of_topics(mirror).is_ok_and(|it| it.selects(name, &TopicNames::default()));
        !mirror.is_promoted
            && mirror.scratch.is_none()
            && name.strip_prefix(&mirror.options.prefix).is_some_and(is_selected)
    };
    let deleted = catalog.trashed().filter(|(_, topic)| topic.name == name).max_by_key(|&(at, _)| at);
    deleted.is_some_and(|(_, topic)| {
        let settings = topic.settings_in_force();
        settings.is_read_only || settings.keys.is_used() || catalog.mirrors().by_name.values().any(selects)
    })
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::borrow::Cow;

    use ringmain_coordinators::groups::Allowance;
    use ringmain_metadata::catalog::Record;
    use ringmain_node::cluster::Cluster;
    use ringmain_node::cluster::testing::grant_lease;
    use ringmain_node::host::kafka_settings::KafkaSettings;
    use ringmain_node::host::requester::Requester;
    use ringmain_node::host::testing::config;
    use ringmain_peer::{Introduction, Links, PeerAddress};
    use ringmain_shard::event::{ConnectionId, Listener};
    use ringmain_shard::replica::LeaderChange;
    use ringmain_wal::state::ReplicaId;
    use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId, TopicId};
    use ringmain_wire::kafka::create_partitions::{
        CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    };
    use ringmain_wire::kafka::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
    use ringmain_wire::kafka::describe_configs::{
        DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
    };
    use ringmain_wire::kafka::describe_topic_partitions::{
        DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
    };
    use ringmain_wire::kafka::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, TopicPartitions};
    use ringmain_wire::kafka::incremental_alter_configs::{
        AlterConfigsResource, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    };
    use ringmain_wire::kafka::metadata::{MetadataRequestTopic, MetadataResponse, MetadataResponseTopic};
    use ringmain_wire::kafka::{Api, Written};

    use super::*;
    use crate::kafka::describe_configs::TOPIC;
    use crate::kafka::long_lists::LongList;
    use crate::kafka::metadata_listing::PartialResponse;
    use crate::kafka::testing::Client;

    /// Returns the error, name and partition count of each topic.
    fn topics(
        client: &mut Client,
        version: i16,
        request: &MetadataRequest<'_>,
    ) -> Vec<(KafkaError, String, usize)> {
        let reply = client.query_shard(1, version, request);
        let response: MetadataResponse<'_> = reply.read();
        assert_eq!(response.brokers[0].host, "127.0.0.1");
        assert_eq!(response.brokers[0].port, 9092);
        let reported = |topic: MetadataResponseTopic<'_>| {
            let name = topic.name.map(Cow::into_owned).unwrap_or_default();
            (topic.error_code, name, topic.partitions.len())
        };
        response.topics.into_iter().map(reported).collect()
    }

    fn request<'a>(names: &[&'a str], allow_auto_topic_creation: bool) -> MetadataRequest<'a> {
        let topic = |&name: &&'a str| MetadataRequestTopic { name: Some(name), ..Default::default() };
        let topics = Some(names.iter().map(topic).collect());
        MetadataRequest { topics, allow_auto_topic_creation, ..Default::default() }
    }

    #[test]
    fn topic_is_auto_created_when_the_client_may_create_it() {
        let mut client = Client::new(2);
        let unknown = |name: &str| (KafkaError::UnknownTopicOrPartition, name.to_owned(), 0);
        assert_eq!(topics(&mut client, 13, &request(&["b"], false)), [unknown("b")]);
        let found = topics(&mut client, 13, &request(&["b", "a/b", "b"], true));
        assert_eq!(found, [(KafkaError::InvalidTopic, "a/b".into(), 0), (KafkaError::None, "b".into(), 1)]);
        assert_eq!(
            topics(&mut client, 1, &request(&["c"], false)).len(),
            1,
            "older clients cannot say that they may not"
        );
        let all = MetadataRequest { topics: None, ..Default::default() };
        let names: Vec<String> = topics(&mut client, 9, &all).into_iter().map(|topic| topic.1).collect();
        assert_eq!(names, ["b", "c"]);
        assert_eq!(topics(&mut client, 1, &request(&[], true)), []);
        assert_eq!(topics(&mut client, 0, &request(&[], true)).len(), 2, "in version 0 none are all");

        let settings = KafkaSettings { auto_create_topics: false, ..KafkaSettings::default() };
        let mut client = Client::with(2, &settings);
        assert_eq!(topics(&mut client, 13, &request(&["b"], true)), [unknown("b")]);
    }

    #[test]
    fn records_are_not_abandoned_while_their_topic_cannot_be_created_yet() {
        let host = ShardHost::new(config(ShardId(0), 1));
        let reported = |refused| missing_topic(&host, "orders", Some(refused));
        for passing in [
            Reason::NotLeader,
            Reason::TimedOut,
            Reason::DiskFull,
            Reason::ShuttingDown,
            Reason::StorageFailed,
        ] {
            assert_eq!(reported(passing), KafkaError::LeaderNotAvailable, "{passing}");
        }
        assert_eq!(reported(Reason::InvalidPartitions), KafkaError::InvalidPartitions);
    }

    /// Returns a client of a node that has no contact with a controller.
    fn client_without_controller() -> Client {
        let mut client = Client::new(1);
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        client.node = crate::testing::node(1, |host| {
            let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
            host.in_cluster(cluster)
        });
        let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
        client.node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        client
    }

    #[test]
    fn node_without_a_controller_does_not_report_a_topic_missing() {
        let mut client = client_without_controller();
        let by_id = MetadataRequestTopic { topic_id: TopicId([1; 16]), ..Default::default() };
        let by_id = MetadataRequest { topics: Some(vec![by_id]), ..Default::default() };
        for request in [request(&["orders"], false), by_id] {
            let reply = client.send_request(&request);
            let response: MetadataResponse<'_> = reply.read();
            assert_eq!(response.topics[0].error_code, KafkaError::LeaderNotAvailable);
        }
    }

    #[test]
    fn admin_requests_do_not_report_a_topic_missing_that_other_nodes_may_know() {
        let mut client = client_without_controller();
        // A lease does not guarantee that the node knows all created topics.
        grant_lease(client.node.shard_mut(0));
        let topics = vec![TopicRequest { name: "orders" }];
        let reply = client.send_request(&DescribeTopicPartitionsRequest { topics, ..Default::default() });
        let response: DescribeTopicPartitionsResponse<'_> = reply.read();
        assert_eq!(response.topics[0].error_code, KafkaError::LeaderNotAvailable);

        let resource = DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: "orders",
            configuration_keys: None,
        };
        let reply =
            client.send_request(&DescribeConfigsRequest { resources: vec![resource], ..Default::default() });
        let response: DescribeConfigsResponse<'_> = reply.read();
        assert_eq!(response.results[0].error_code, KafkaError::LeaderNotAvailable);

        // A client that believed the topic deleted would leave it in place.
        let topics = vec![DeleteTopicState { name: Some("orders"), topic_id: NO_TOPIC }];
        let reply = client.send_request(&DeleteTopicsRequest { topics, ..Default::default() });
        let response: DeleteTopicsResponse<'_> = reply.read();
        assert_eq!(response.responses[0].error_code, KafkaError::NotController);

        let topics = vec![CreatePartitionsTopic { name: "orders", count: 5, assignments: None }];
        let reply = client.send_request(&CreatePartitionsRequest { topics, ..Default::default() });
        let response: CreatePartitionsResponse<'_> = reply.read();
        assert_eq!(response.results[0].error_code, KafkaError::NotController);

        let resource =
            AlterConfigsResource { resource_type: TOPIC, resource_name: "orders", configs: Vec::new() };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let reply = client.send_request(&request);
        let response: IncrementalAlterConfigsResponse<'_> = reply.read();
        assert_eq!(response.responses[0].error_code, KafkaError::NotController);

        let topic_partitions = Some(vec![TopicPartitions { topic: "orders", partitions: vec![0] }]);
        let reply = client.send_request(&ElectLeadersRequest { topic_partitions, ..Default::default() });
        let response: ElectLeadersResponse<'_> = reply.read();
        let result = &response.replica_election_results[0].partition_result[0];
        assert_eq!(result.error_code, KafkaError::NotController);
    }

    /// Creates a node configured for a cluster with two other nodes.
    fn one_of_three() -> ShardHost {
        let peer = |node| PeerAddress { node: NodeId(node), host: "broker".to_owned(), port: 1 };
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let links = Links::new(this, vec![peer(2), peer(3)]);
        ShardHost::new(config(ShardId(0), 1)).linked(links)
    }

    /// Returns the brokers listed in the response to a request for these topics, or for all topics.
    fn brokers_reported(host: &ShardHost, names: Option<&[&str]>) -> Vec<i32> {
        let topics = names.map(|names| Topics {
            names: names.iter().map(|&name| name.to_owned()).collect(),
            ..Topics::default()
        });
        let nobody = Requester {
            connection: ConnectionId { slot: 0, generation: 0 },
            listener: Listener::Kafka,
            ends: None,
            encryption: None,
            user: None,
            roles: None,
            is_node_itself: false,
        };
        let wanted = Wanted {
            from: nobody,
            topics,
            denied: Topics::default(),
            topic_operations: false,
            cluster_operations: false,
            created: Vec::new(),
        };
        let mut list = PartialResponse::new(&host.state, &host.kafka, wanted, Vec::new());
        let mut reported = Written::new(Api::Metadata, 12);
        while list.encode_next(host, &mut reported, &mut Allowance::new(1)) {}
        list.response(host, reported).brokers.iter().map(|broker| broker.node_id).collect()
    }

    #[test]
    fn a_node_that_has_not_joined_its_cluster_leaves_clients_to_the_others() {
        let mut host = one_of_three();
        assert_eq!(brokers_reported(&host, Some(&["orders"])), [1], "it knows no other");
        for node in [2, 3] {
            let cluster = host.state.cluster.as_mut().unwrap();
            cluster.note_kafka_address(NodeId(node), Listener::Kafka, "broker".to_owned(), 9092);
        }
        assert_eq!(brokers_reported(&host, Some(&["orders"])), [2, 3]);
        assert_eq!(brokers_reported(&host, None), [0; 0], "it does not know that there are no topics");
        host.state.catalog.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        assert_eq!(brokers_reported(&host, None), [1], "it has that from running alone");
    }

    #[test]
    fn all_topics_request_gets_no_empty_list_before_metadata_is_known() {
        let mut host = one_of_three();
        let members = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
        host.state.catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        grant_lease(&mut host);
        assert_eq!(brokers_reported(&host, None), [0; 0], "no controller is heard");
        let (partition, epoch) = (PartitionId::METADATA, LeaderEpoch(4));
        host.note_leaders(&[LeaderChange { partition, epoch, leader: Some(NodeId(2)) }]);
        assert_eq!(brokers_reported(&host, None), [0; 0], "what was created is still to come");
        host.note_current(&mut Vec::new());
        assert_eq!(brokers_reported(&host, None), [1]);
    }

    #[test]
    fn all_topics_request_waits_for_metadata_but_not_forever() {
        let mut client = Client::new(1);
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        client.node = crate::testing::node(1, |host| {
            let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
            // Messages to the other node are dropped.
            host.linked(Links::new(this.clone(), Vec::new())).in_cluster(cluster)
        });
        let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 0 }).to_vec();
        client.node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        let hear = |client: &mut Client, epoch, leader| {
            let change = LeaderChange { partition: PartitionId::METADATA, epoch: LeaderEpoch(epoch), leader };
            client.node.shard_mut(0).note_leaders(&[change]);
        };
        let all = MetadataRequest { topics: None, ..Default::default() };
        let connection = client.connection(0);
        client.send(connection, 12, &all);
        hear(&mut client, 4, Some(NodeId(2)));
        client.node.pass(Duration::from_secs(1));
        assert!(client.response(connection, 12).is_none(), "what was created is still to come");
        client.node.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        client.node.shard_mut(0).note_current(&mut Vec::new());
        ringmain_node::cluster::testing::pass_with_lease(&mut client.node, Duration::from_secs(1));
        let reply = client.response(connection, 12).expect("all topics are known");
        let response: MetadataResponse<'_> = reply.read();
        assert_eq!(response.topics.len(), 1);

        hear(&mut client, 4, None);
        client.send(connection, 12, &all);
        assert!(client.response(connection, 12).is_some(), "nobody is heard who has decided anything since");
        hear(&mut client, 5, Some(NodeId(2)));
        client.send(connection, 12, &all);
        client.node.pass(Duration::from_secs(4));
        assert!(!client.node.is_closed(connection));
        client.node.pass(Duration::from_secs(2));
        assert!(client.node.is_closed(connection), "another node may know them");
    }

    #[test]
    fn isolated_node_sends_clients_to_the_others() {
        let mut host = one_of_three();
        let members = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 0 }).to_vec();
        host.state.catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        let create = |id, name: &str, replication_factor| Record::CreateTopic {
            id: TopicId([id; 16]),
            name: name.to_owned(),
            partitions: 1,
            replication_factor,
            configs: Vec::new(),
            assignment: None,
        };
        host.state.catalog.apply(&create(1, "orders", 3));
        host.state.catalog.apply(&create(2, "only-here", 1));
        let reported = |host: &ShardHost, names: &[&str]| brokers_reported(host, Some(names));
        assert_eq!(reported(&host, &["orders"]), [1], "it knows no other");
        for node in [2, 3] {
            let cluster = host.state.cluster.as_mut().unwrap();
            cluster.note_kafka_address(NodeId(node), Listener::Kafka, "broker".to_owned(), 9092);
        }
        assert_eq!(reported(&host, &["orders"]), [2, 3]);
        assert_eq!(reported(&host, &["orders", "only-here"]), [1], "it leads one of them");
        assert_eq!(reported(&host, &[]), [1], "tools may ask it for what it knows");
    }

    #[test]
    fn a_topic_is_known_by_its_id_too() {
        let mut client = Client::new(2);
        client.create("orders", 3);
        let id = client.node.shard(0).catalog().by_name("orders").unwrap().id;
        let by_id = |topic_id, name| MetadataRequestTopic { topic_id, name };
        // The Java client sends an empty name; other clients send null.
        let topics_wanted = vec![by_id(id, Some("")), by_id(TopicId([9; 16]), None)];
        let wanted = MetadataRequest { topics: Some(topics_wanted), ..Default::default() };
        let mut found = topics(&mut client, 13, &wanted);
        found.sort();
        assert_eq!(
            found,
            [(KafkaError::None, "orders".into(), 3), (KafkaError::UnknownTopicId, String::new(), 0)]
        );
    }
}
