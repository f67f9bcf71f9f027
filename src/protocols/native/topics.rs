//! The native topic APIs. Reads are served from this shard's catalog; changes go to the controller.

use bytes::Bytes;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_access::permissions::{Kind, Operation, Resource};
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::codec;
use ringmain_metadata::controller::{
    AddPartitions, AlterTopic, Command, CreateTopic, Decided, Decision, DeleteTopic, Refusal,
    default_replication_factor, invalid_assignment,
};
use ringmain_metadata::group_settings::group_of_key;
use ringmain_metadata::layout::assignment::Assignment;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::permissions::internal_topics::is_setting_visible;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::{Authorizer, RequestContext};
use ringmain_node::metadata::assignment::validate;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};
use ringmain_wire::native::frame::{Api, Frame};
use ringmain_wire::native::messages::{
    AddPartitionsRequest, AlterTopicRequest, ConfigEntry, CreateTopicRequest, DeleteTopicRequest,
    DeleteTopicResponse, DescribeTopicRequest, PartitionMetadata, TopicDescription, TopicMetadata,
};

use super::NativeHeader;
use super::decode;
use super::permissions::may;
use super::permissions::may_create;
use super::refuse;
use super::registry::apis;
use super::reply;
use super::response::response_context;

apis! {
    DescribeTopic => Named, ReadOnly, |host, call| native_describe_topic(&mut host.context(), call.from, call.frame);
    CreateTopic => Named, Audited, |host, call| native_create_topic(host, call.now.mono, call.from, call.frame, call.effects);
    CreateTopicWithReplicas => Named, Audited, |host, call| native_create_topic(host, call.now.mono, call.from, call.frame, call.effects);
    AlterTopic => Named, Audited, |host, call| native_alter_topic(host, call.from, call.frame, call.effects);
    AddPartitions => Named, Audited, |host, call| native_add_partitions(host, call.now.mono, call.from, call.frame, call.effects);
    DeleteTopic => Named, Audited, |host, call| native_delete_topic(host, call.now.mono, call.from, call.frame, call.effects);
}

/// The leader ID in the description of a partition that currently has no leader.
const NO_LEADER: NodeId = NodeId(u32::MAX);

/// Whether this node may not know all topics yet. If so, tells the client to retry.
pub(super) fn is_topic_list_incomplete(
    context: &mut RequestContext<'_>,
    from: &Requester,
    frame: &Frame<'_>,
) -> bool {
    let refusal = context.state.refuse_to_list();
    if let Some(Refusal { reason, message }) = &refusal {
        refuse(context.clients, from, frame.header.api, frame.header.correlation, code_of(*reason), message);
    }
    refusal.is_some()
}

fn native_describe_topic(context: &mut RequestContext<'_>, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(request) = decode::<DescribeTopicRequest>(context.clients, from, frame) else {
        return Flow::Next;
    };
    // The settings of groups are read through the offsets topic, which needs no ACL of its own for that.
    let is_for_groups = is_hidden_offsets_topic(context.authorizer(), from, &request.name)
        && context.authorizer().permits_anywhere(
            from,
            &Api::DescribeTopic,
            Operation::DescribeConfigs,
            Kind::Group,
        );
    if !is_for_groups && !may(context, from, frame, Operation::Describe, Resource::topic(&request.name)) {
        return Flow::Next;
    }
    match context.state.topic_named(&request.name) {
        Some(topic) => {
            let description = description(context.authorizer(), from, topic);
            reply(context.clients, from, frame, &description)
        }
        None => {
            let Refusal { reason, message } = context.state.refuse_unknown_topic(&request.name);
            refuse(
                context.clients,
                from,
                frame.header.api,
                frame.header.correlation,
                code_of(reason),
                &message,
            );
            Flow::Next
        }
    }
}

fn native_create_topic(
    host: &mut ShardHost,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(mut request) = decode::<CreateTopicRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if !may_create(&mut host.context(), from, frame, &request.name) {
        return Flow::Next;
    }
    let assignment = match take_assignment(&host.state, &mut request) {
        Ok(assignment) => assignment,
        Err(refusal) => return reject(&mut host.clients, from, frame, &refusal),
    };
    // Clients that predate clusters send 1 when no replication factor was specified, so it means the cluster's default.
    let is_default =
        request.replication_factor == 1 && frame.header.api != Api::CreateTopicWithReplicas.number();
    let command = Command::Create(CreateTopic {
        name: request.name,
        partitions: request.partitions,
        replication_factor: if is_default { 0 } else { request.replication_factor },
        configs: request.configs,
        assignment,
        validate_only: request.validate_only,
    });
    change_partitions(host, now, from, frame, command, effects)
}

fn take_assignment(
    state: &ShardState,
    request: &mut CreateTopicRequest,
) -> Result<Option<Assignment>, Refusal> {
    let Some(assignment) = codec::take_assignment(&mut request.configs).map_err(invalid_assignment)? else {
        return Ok(None);
    };
    validate(state, assignment, None, request.partitions)
        .map_err(|error| state.refuse_if_metadata_stale().unwrap_or_else(|| error.into()))
}

fn reject(clients: &mut Clients, from: &Requester, frame: &Frame<'_>, refusal: &Refusal) -> Flow {
    clients.respond_immediately(from.connection, super::encode_refusal(NativeHeader::of(frame), refusal));
    Flow::Next
}

fn native_alter_topic(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<AlterTopicRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let AlterTopicRequest { name, set, unset } = request;
    let alter = AlterTopic { name, set, unset, ..AlterTopic::default() };
    // The ACLs of groups are checked when the command is submitted.
    if !alter.changes_only_groups()
        && !may(&mut host.context(), from, frame, Operation::AlterConfigs, Resource::topic(&alter.name))
    {
        return Flow::Next;
    }
    let command = Command::Alter(alter);
    host.submit_to_controller(from, response_context(NativeHeader::of(frame)), [command].into(), effects)
}

fn native_add_partitions(
    host: &mut ShardHost,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<AddPartitionsRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if !may(&mut host.context(), from, frame, Operation::Alter, Resource::topic(&request.name)) {
        return Flow::Next;
    }
    let add = AddPartitions { name: request.name, partitions: request.partitions, assignment: None };
    change_partitions(host, now, from, frame, Command::AddPartitions(add), effects)
}

fn native_delete_topic(
    host: &mut ShardHost,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<DeleteTopicRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if !may(&mut host.context(), from, frame, Operation::Delete, Resource::topic(&request.name)) {
        return Flow::Next;
    }
    let command = Command::Delete(DeleteTopic { name: request.name, id: None });
    change_partitions(host, now, from, frame, command, effects)
}

/// Submits a command to the controller if the client's mutation quota allows it.
fn change_partitions(
    host: &mut ShardHost,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
    command: Command,
    effects: &mut Effects<Mail>,
) -> Flow {
    let mut mutations = host.mutations(now, from, true);
    if mutations.admit(&host.state.catalog, &command) {
        return host.submit_mutations(
            from,
            response_context(NativeHeader::of(frame)),
            [command].into(),
            &mutations,
            effects,
        );
    }
    host.throttling.note_refused();
    let problem = "the quota for creating and deleting partitions is used up; try again later, and see `ringmain quota list`";
    refuse(
        &mut host.clients,
        from,
        frame.header.api,
        frame.header.correlation,
        code_of(Reason::OverBudget),
        problem,
    );
    Flow::Next
}

/// Encodes the response to a controller request. Every native request has exactly one decision.
pub(crate) fn native_decision(
    authorizer: Authorizer<'_>,
    from: &Requester,
    header: NativeHeader,
    decisions: Vec<Decision>,
) -> Bytes {
    match decisions.into_iter().next().expect("one was asked for") {
        Ok(Decided::Topic(topic)) => match authorizer.state.catalog.visible(topic) {
            Some(topic) => header.encode(&description(authorizer, from, topic)),
            None => {
                let message = "the topic was deleted meanwhile".to_owned();
                super::encode_refusal(header, &Refusal { reason: Reason::UnknownTopicOrPartition, message })
            }
        },
        Ok(Decided::Deleted(id)) => header.encode(&DeleteTopicResponse { id }),
        // The client already knows the result, so the response is empty.
        Ok(Decided::Valid)
            if [
                Api::AlterUser,
                Api::DeleteUser,
                Api::AlterAcls,
                Api::AlterQuota,
                Api::AlterSettings,
                Api::Reassign,
                Api::Decommission,
            ]
            .map(Api::number)
            .contains(&header.api) =>
        {
            header.encode(&())
        }
        Ok(Decided::Valid) => header.encode(&TopicDescription {
            replication_factor: default_replication_factor(&authorizer.state.catalog),
            ..TopicDescription::default()
        }),
        Ok(Decided::ProducerIds(_)) => unreachable!("producer ids are asked for by the shard itself"),
        Err(refusal) => super::encode_refusal(header, &refusal),
    }
}

pub(super) fn topic_metadata(state: &ShardState, topic: &Topic) -> TopicMetadata {
    TopicMetadata {
        error: 0,
        name: topic.name.clone(),
        id: topic.id,
        partitions: partition_metadata(state, topic),
    }
}

fn is_hidden_offsets_topic(authorizer: Authorizer<'_>, from: &Requester, name: &str) -> bool {
    name == OFFSETS_TOPIC && !authorizer.evaluator().shows(from, Resource::topic(name))
}

/// Describes a topic, with the settings that the client may see.
fn description(authorizer: Authorizer<'_>, from: &Requester, topic: &Topic) -> TopicDescription {
    let configs = authorizer.state.catalog.reported_settings(topic);
    let shown = configs.iter().filter(|(key, _)| match group_of_key(&topic.name, key) {
        Some(group) => {
            authorizer.evaluator().grants(from, Operation::DescribeConfigs, Resource::group(group))
        }
        None => is_setting_visible(authorizer.evaluator(), from, &topic.name, key),
    });
    let is_hidden = is_hidden_offsets_topic(authorizer, from, &topic.name);
    let config = |(key, value): (&String, &String)| ConfigEntry { key: key.clone(), value: value.clone() };
    TopicDescription {
        name: topic.name.clone(),
        id: topic.id,
        replication_factor: topic.replication_factor,
        partitions: partition_metadata(authorizer.state, topic)
            .into_iter()
            .filter(|_| !is_hidden)
            .map(|part| with_leader(authorizer.state, topic, part))
            .collect(),
        configs: shown.map(config).collect(),
    }
}

/// Fills in the actual leader, which operators want to see; clients only need a node that accepts their requests.
fn with_leader(state: &ShardState, topic: &Topic, part: PartitionMetadata) -> PartitionMetadata {
    match state.leader_among(PartitionId::new(topic.id, part.index), &topic.replicas(part.index)) {
        (Some(leader), leader_epoch) => PartitionMetadata { leader, leader_epoch, ..part },
        (None, _) => PartitionMetadata { leader: NO_LEADER, leader_epoch: LeaderEpoch(-1), ..part },
    }
}

fn partition_metadata(state: &ShardState, topic: &Topic) -> Vec<PartitionMetadata> {
    let partition = |id: PartitionId| {
        let replicas = topic.replicas(id.index);
        PartitionMetadata {
            index: id.index,
            leader: state.identity.node,
            shard: state.owner(id),
            // The epoch of this node's shard, which forwards requests for partitions that another node leads.
            leader_epoch: match replicas.as_slice() {
                [] => state.leader_epoch,
                [only] if *only == state.identity.node && !topic.placements.is_replicated(id.index) => {
                    state.leader_epoch
                }
                _ => LeaderEpoch(-1),
            },
            // With several replicas, the leader's is intact and the others are repaired from it.
            damaged: replicas.len() <= 1 && state.damaged.contains(&id),
        }
    };
    topic.partition_ids().map(partition).collect()
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_metadata::catalog::Record;
    use ringmain_node::cluster::Cluster;
    use ringmain_node::cluster::testing::grant_lease;
    use ringmain_node::host::testing::TestNode;
    use ringmain_peer::Introduction;
    use ringmain_shard::event::{ConnectionId, Listener};
    use ringmain_shard::replica::LeaderChange;
    use ringmain_wal::state::ReplicaId;
    use ringmain_wire::ids::TopicId;
    use ringmain_wire::native::errors::ErrorCode;
    use ringmain_wire::native::frame::{self, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
    use ringmain_wire::native::messages::{HelloRequest, ListTopicsRequest, MetadataRequest};

    use super::*;

    /// Connects a client that has completed the hello.
    fn greet(node: &mut TestNode) -> ConnectionId {
        let connection = node.connect(0, Listener::Native);
        let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
        let hello = HelloRequest { version_min, version_max, ..HelloRequest::default() };
        node.send(connection, &frame::encode(Api::Hello.number(), false, 0, 1, &hello, 0));
        node.take_sent(connection);
        connection
    }

    /// Sends a request and returns the error code of the response.
    fn send_request<T: Body>(
        node: &mut TestNode,
        connection: ConnectionId,
        api: Api,
        body: &T,
    ) -> Option<ErrorCode> {
        node.send(connection, &frame::encode(api.number(), false, 0, 2, body, 0));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        ErrorCode::from_number(response.header.error)
    }

    /// Creates a node in the given state: whether it has joined its cluster, which controller it is in contact with, and whether it has
    /// caught up.
    fn node_with(has_joined: bool, controller: Option<NodeId>, is_current: bool) -> TestNode {
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let mut node = crate::testing::node(1, |host| {
            let mut cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
            let (partition, epoch) = (PartitionId::METADATA, LeaderEpoch(4));
            cluster.leaders.note(&LeaderChange { partition, epoch, leader: controller });
            if is_current {
                cluster.leaders.note_current();
            }
            host.in_cluster(cluster)
        });
        grant_lease(node.shard_mut(0));
        if has_joined {
            let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
            node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        }
        node
    }

    /// Returns the errors with which a node in the given state responds to requests for an unknown topic.
    fn responses(has_joined: bool, controller: Option<NodeId>, is_current: bool) -> [Option<ErrorCode>; 2] {
        let mut node = node_with(has_joined, controller, is_current);
        let connection = greet(&mut node);
        let body = DescribeTopicRequest { name: "orders".to_owned() };
        [Api::DescribeTopic, Api::DescribeReplicas].map(|api| send_request(&mut node, connection, api, &body))
    }

    #[test]
    fn topic_is_reported_missing_only_by_a_node_with_current_metadata() {
        let prompt_leader_resend = [Some(ErrorCode::NotLeader); 2];
        assert_eq!(responses(false, None, false), prompt_leader_resend);
        assert_eq!(
            responses(true, None, false),
            prompt_leader_resend,
            "it may have been created while this node was away"
        );
        assert_eq!(
            responses(true, Some(NodeId(2)), false),
            prompt_leader_resend,
            "what was created is still to come"
        );
        assert_eq!(responses(true, Some(NodeId(2)), true), [Some(ErrorCode::UnknownTopicOrPartition); 2]);
    }

    #[test]
    fn paused_node_does_not_deny_topics_created_during_the_pause() {
        let mut node = node_with(true, Some(NodeId(2)), true);
        let connection = greet(&mut node);
        let reported = [0, 1_000, 400, 400].map(|millis| {
            node.now.mono = node.now.mono + Duration::from_millis(millis);
            let body = DescribeTopicRequest { name: "orders".to_owned() };
            send_request(&mut node, connection, Api::DescribeTopic, &body)
        });
        let (unknown, prompt_leader_resend) = (ErrorCode::UnknownTopicOrPartition, ErrorCode::NotLeader);
        assert_eq!(reported, [unknown, prompt_leader_resend, prompt_leader_resend, unknown].map(Some));
    }

    #[test]
    fn topics_are_listed_only_by_a_node_that_knows_all_of_them() {
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let mut node = crate::testing::node(1, |host| {
            let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
            host.in_cluster(cluster)
        });
        let connection = greet(&mut node);
        // Requests all topics, and then only the topics that the node knows.
        let reported = |node: &mut TestNode| {
            let all = MetadataRequest { topics: None };
            [
                send_request(node, connection, Api::ListTopics, &ListTopicsRequest { internal: false }),
                send_request(node, connection, Api::Metadata, &all),
                send_request(node, connection, Api::Leaders, &all),
            ]
        };
        let hear = |node: &mut TestNode, leader| {
            let (partition, epoch) = (PartitionId::METADATA, LeaderEpoch(4));
            node.shard_mut(0).note_leaders(&[LeaderChange { partition, epoch, leader }]);
        };
        let prompt_leader_resend = [ErrorCode::NotLeader, ErrorCode::NotLeader, ErrorCode::None].map(Some);
        let listed = [Some(ErrorCode::None); 3];
        assert_eq!(reported(&mut node), prompt_leader_resend, "its peers may have topics");
        node.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        grant_lease(node.shard_mut(0));
        assert_eq!(
            reported(&mut node),
            listed,
            "it has them from running alone, and its peers are still to come"
        );
        hear(&mut node, Some(NodeId(2)));
        assert_eq!(reported(&mut node), prompt_leader_resend, "others are in a cluster already");
        let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
        node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        assert_eq!(reported(&mut node), prompt_leader_resend, "what was created is still to come");
        node.shard_mut(0).note_current(&mut Vec::new());
        assert_eq!(reported(&mut node), listed);
        hear(&mut node, None);
        assert_eq!(reported(&mut node), listed, "nobody is heard who has decided anything since");
        hear(&mut node, Some(NodeId(2)));
        assert_eq!(reported(&mut node), prompt_leader_resend, "somebody is who may have");
    }

    #[test]
    fn validate_only_reports_the_default_replication_factor() {
        let members = [1, 2, 3, 4].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
        let members = Record::Members { cluster: [1; 16], founder: NodeId(1), members };
        let mut node = crate::testing::node(1, |mut host| {
            host.state.catalog.apply(&members);
            host
        });
        let connection = greet(&mut node);
        let action = CreateTopicRequest {
            replication_factor: 0,
            validate_only: true,
            ..CreateTopicRequest::new("orders", 1)
        };
        let api = Api::CreateTopicWithReplicas.number();
        node.send(connection, &frame::encode(api, false, 0, 2, &action, 0));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        let reported: TopicDescription = frame::decode(response.body).unwrap();
        assert_eq!((reported.replication_factor, node.shard(0).catalog().topics().count()), (3, 0));
    }
}
