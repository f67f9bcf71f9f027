//! ConsumerGroupHeartbeat: the only request of members in the consumer protocol (KIP-848).

use core::time::Duration;

use ringmain_coordinators::groups::{ConsumerHeard, ConsumerHeartbeat, GroupError, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};

use super::groups::code_of;
use super::groups::kafka_forward_unless_refused;
use super::groups::refuse_group;
use super::needs::is_topic_permitted;
use super::response_context::SavedRequest;
use super::settings::client_host;
use super::{Closing, IncomingRequest};

/// From this version on, members choose their own IDs.
const VERSION_OF_CLIENT_MEMBER_IDS: i16 = 1;

pub(super) fn kafka_consumer_group_heartbeat(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ConsumerGroupHeartbeatRequest<'_> = incoming.decode()?;
    let refusal = refuse_group(host.authorizer(), incoming, request.group_id).or_else(|| {
        let mut topics = request.subscribed_topic_names.iter().flatten();
        topics
            .any(|topic| !is_topic_permitted(host.authorizer(), incoming, topic))
            .then_some(GroupError::HiddenTopic)
    });
    let owned = |text: Option<&str>| text.map(str::to_owned);
    let mut member = request.member_id.to_owned();
    if incoming.header.version < VERSION_OF_CLIENT_MEMBER_IDS
        && member.is_empty()
        && request.member_epoch == 0
    {
        member = host.generate_member_id(incoming.header.client_id.as_ref());
    }
    let partitions = request.topic_partitions.map(|topics| {
        let partition =
            |topic: TopicId, index: i32| PartitionId::new(topic, PartitionIndex(index.cast_unsigned()));
        let topics = topics.into_iter();
        topics
            .flat_map(|topic| topic.partitions.into_iter().map(move |index| partition(topic.topic_id, index)))
            .collect()
    });
    let topics = request.subscribed_topic_names;
    let beat = ConsumerHeartbeat {
        group: request.group_id.to_owned(),
        member,
        epoch: request.member_epoch,
        instance: owned(request.instance_id),
        rack: owned(request.rack_id),
        client_id: incoming.header.client_id.to_string(),
        client_host: client_host(incoming.from),
        user: incoming.from.user_and_roles(),
        rebalance_timeout: u64::try_from(request.rebalance_timeout_ms).ok().map(Duration::from_millis),
        topics: topics.map(|topics| topics.into_iter().map(str::to_owned).collect()),
        pattern: owned(request.subscribed_topic_regex),
        assignor: owned(request.server_assignor),
        partitions,
        classic: None,
    };
    kafka_forward_unless_refused(
        host,
        refusal,
        incoming,
        SavedRequest::Member,
        Request::ConsumerHeartbeat(beat),
        effects,
    )
}

pub(super) fn response(heard: &Result<ConsumerHeard, GroupError>) -> ConsumerGroupHeartbeatResponse<'_> {
    match heard {
        Ok(heard) => ConsumerGroupHeartbeatResponse {
            error_code: KafkaError::None,
            member_id: Some((&*heard.member).into()),
            member_epoch: heard.epoch,
            heartbeat_interval_ms: i32::try_from(heard.heartbeat_every.as_millis()).unwrap_or(i32::MAX),
            assignment: heard.assignment.as_ref().map(|partitions| {
                let partitions: Vec<PartitionId> = partitions.iter().copied().collect();
                let topics = partitions.chunk_by(|one, other| one.topic == other.topic);
                let topic = |partitions: &[PartitionId]| TopicPartitions {
                    topic_id: partitions[0].topic,
                    partitions: partitions.iter().map(|part| part.index.get().cast_signed()).collect(),
                };
                Assignment { topic_partitions: topics.map(topic).collect() }
            }),
            ..Default::default()
        },
        Err(error) => ConsumerGroupHeartbeatResponse {
            error_code: code_of(error),
            error_message: match error {
                // No message, as in Kafka, whose clients have their own for these errors.
                GroupError::NotPermitted | GroupError::HiddenTopic => None,
                error => Some(error.to_string().into()),
            },
            ..Default::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use ringmain_access::permissions::{Operation, Resource};
    use ringmain_wire::kafka::consumer_group_describe::{
        ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
    };
    use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse};

    use super::*;
    use crate::kafka::testing::Client;

    fn join<'a>() -> ConsumerGroupHeartbeatRequest<'a> {
        ConsumerGroupHeartbeatRequest {
            group_id: "billing",
            member_id: "m-1",
            rebalance_timeout_ms: 300_000,
            subscribed_topic_names: Some(vec!["orders"]),
            topic_partitions: Some(vec![]),
            ..Default::default()
        }
    }

    #[test]
    fn a_member_gets_all_partitions_and_is_described_with_them() {
        let mut client = Client::new(2);
        client.create("orders", 3);
        let reply = client.send_request(&join());
        let response: ConsumerGroupHeartbeatResponse<'_> = reply.read();
        assert_eq!((response.error_code, response.member_epoch), (KafkaError::None, 1), "{response:?}");
        let topics = response.assignment.expect("who joins is told").topic_partitions;
        assert_eq!(topics[0].partitions, [0, 1, 2]);

        let beat =
            ConsumerGroupHeartbeatRequest { group_id: "billing", member_id: "m-1", ..Default::default() };
        let reply = client.send_request(&ConsumerGroupHeartbeatRequest { member_epoch: 1, ..beat.clone() });
        let response: ConsumerGroupHeartbeatResponse<'_> = reply.read();
        assert_eq!((response.error_code, response.assignment), (KafkaError::None, None));
        let reply = client.send_request(&ConsumerGroupHeartbeatRequest { member_epoch: 2, ..beat });
        let response: ConsumerGroupHeartbeatResponse<'_> = reply.read();
        assert_eq!(response.error_code, KafkaError::FencedMemberEpoch);

        let request =
            ConsumerGroupDescribeRequest { group_ids: vec!["billing", "none"], ..Default::default() };
        let reply = client.send_request(&request);
        let response: ConsumerGroupDescribeResponse<'_> = reply.read();
        let [billing, none] = &response.groups[..] else { panic!("{response:?}") };
        assert_eq!((&*billing.group_state, &*billing.assignor_name), ("Stable", "uniform"));
        assert_eq!(billing.members[0].assignment.topic_partitions[0].topic_name, "orders");
        assert_eq!(none.error_code, KafkaError::GroupIdNotFound);

        let reply =
            client.send_request(&ListGroupsRequest { types_filter: vec!["Consumer"], ..Default::default() });
        let response: ListGroupsResponse<'_> = reply.read();
        assert_eq!(response.groups[0].group_type, "consumer");
    }

    #[test]
    fn a_pattern_finds_the_topics_that_may_be_seen_and_follows_what_is_permitted() {
        let (orders, secrets) = (Resource::topic("orders"), Resource::topic("secrets"));
        let (group, describe) = (Resource::group("billing"), Operation::Describe);
        let mut client = Client::permitted(2, &[(Operation::Read, group), (describe, orders)]);
        client.permit(&[], Some(true));
        ["orders", "secrets"].into_iter().for_each(|name| client.create(name, 1));
        client.permit(&[], Some(false));
        let named = |client: &Client, name: &str| client.node.shard(0).catalog().by_name(name).unwrap().id;
        let ids = ["orders", "secrets"].map(|name| named(&client, name));
        let beat = |client: &mut Client, request: &ConsumerGroupHeartbeatRequest<'_>| {
            let reply = client.send_request(request);
            let response: ConsumerGroupHeartbeatResponse<'_> = reply.read();
            assert_eq!(response.error_code, KafkaError::None);
            let topics = response.assignment.map(|reported| reported.topic_partitions).unwrap_or_default();
            (response.member_epoch, topics.iter().map(|topic| topic.topic_id).collect::<Vec<_>>())
        };
        let pattern = ConsumerGroupHeartbeatRequest {
            subscribed_topic_names: None,
            subscribed_topic_regex: Some(".*"),
            ..join()
        };
        assert_eq!(beat(&mut client, &pattern), (1, vec![ids[0]]));

        client.permit(&[(describe, secrets)], None);
        let still_there = ConsumerGroupHeartbeatRequest {
            group_id: "billing",
            member_id: "m-1",
            member_epoch: 1,
            ..Default::default()
        };
        let (epoch, mut topics) = beat(&mut client, &still_there);
        topics.sort_unstable();
        let mut all = ids.to_vec();
        all.sort_unstable();
        assert_eq!((epoch, topics), (2, all));
    }

    #[test]
    fn a_group_that_reads_a_hidden_topic_is_not_described() {
        let group = Resource::group("billing");
        let mut client = Client::permitted(2, &[(Operation::Describe, group)]);
        client.permit(&[], Some(true));
        client.create("orders", 1);
        client.send_request(&join());
        client.permit(&[], Some(false));
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec!["billing"], include_authorized_operations: true };
        let reported = |client: &mut Client| {
            let reply = client.send_request(&request);
            let response: ConsumerGroupDescribeResponse<'_> = reply.read();
            let group = response.groups.iter().next().unwrap();
            (group.error_code, group.members.len(), group.authorized_operations)
        };
        assert_eq!(reported(&mut client), (KafkaError::TopicAuthorizationFailed, 0, i32::MIN));
        client.permit(&[(Operation::Read, Resource::topic("orders"))], None);
        assert_eq!(reported(&mut client), (KafkaError::None, 1, 1 << Operation::Describe.number()));
    }

    #[test]
    fn what_cannot_be_is_refused_with_words() {
        let mut client = Client::new(1);
        client.create("orders", 1);
        for (request, code) in [
            (ConsumerGroupHeartbeatRequest { member_id: "", ..join() }, KafkaError::InvalidRequest),
            (ConsumerGroupHeartbeatRequest { member_epoch: -3, ..join() }, KafkaError::InvalidRequest),
            (
                ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join() },
                KafkaError::InvalidRequest,
            ),
            (
                ConsumerGroupHeartbeatRequest { server_assignor: Some("sticky"), ..join() },
                KafkaError::UnsupportedAssignor,
            ),
            (
                ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("("), ..join() },
                KafkaError::InvalidRegularExpression,
            ),
            (ConsumerGroupHeartbeatRequest { member_epoch: 4, ..join() }, KafkaError::GroupIdNotFound),
        ] {
            let reply = client.send_request(&request);
            let response: ConsumerGroupHeartbeatResponse<'_> = reply.read();
            assert_eq!(response.error_code, code, "{request:?}");
            assert!(response.error_message.is_some_and(|message| !message.is_empty()));
        }
    }
}
