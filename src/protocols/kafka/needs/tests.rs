use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_access::login::{Demand, Logins};
use ringmain_access::permissions::AlterAcls;
use ringmain_metadata::catalog::Record;
use ringmain_node::host::testing::TestNode;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::{
    create_topics, delete_topics, describe_configs, frame, incremental_alter_configs, metadata,
};
use ringmain_wire::native::messages::ConfigEntry;

use super::acl_matrix::{self, Broker};
use super::*;
use crate::kafka::describe_configs::TOPIC;
use crate::kafka::testing::Client;

struct Node {
    node: TestNode,
    connection: ConnectionId,
}

impl Broker for Node {
    fn send_request(&mut self, is_admin: bool, request: &[u8]) -> Vec<u8> {
        // In trial mode, denied requests are carried out anyway.
        let trial = AlterAcls { trial: Some(is_admin), ..AlterAcls::default() };
        self.node.apply(&Record::AlterAcls(trial));
        self.node.send(self.connection, request);
        self.node.pass(core::time::Duration::ZERO);
        let sent = self.node.take_sent(self.connection);
        let (response, _) = frame::split(&sent, u32::MAX).unwrap().expect("an answer that needs no time");
        response.to_vec()
    }
}

#[test]
fn every_api_responds_like_kafka_with_and_without_each_permission() {
    let logins = || Logins::new(Demand::Optional, &[7; 32]);
    let mut node = crate::testing::node(2, |host| host.with_logins(logins()));
    let connection = node.connect(0, Listener::Kafka);
    let reported = acl_matrix::responses(&mut Node { node, connection });
    assert_eq!(acl_matrix::difference(&reported), None);
}

#[test]
fn operations_not_listed_in_a_row_are_denied_to_everyone() {
    let needs = RequiredAcls::GroupsAndTopics(Operation::Read, Operation::Describe);
    assert_eq!(needs.of(Kind::Group), Some(Operation::Read));
    assert_eq!(needs.of(Kind::Topic), Some(Operation::Describe));
    assert_eq!(needs.of(Kind::Cluster), None);
    assert_eq!(RequiredAcls::Nothing.of(Kind::Topic), None);
    assert_eq!(RequiredAcls::Each(Operation::Alter).of(Kind::TransactionalId), Some(Operation::Alter));
}

fn add_topic(client: &mut Client, name: &str, configs: Vec<ConfigEntry>) {
    let (id, name) = (TopicId([1; 16]), name.to_owned());
    client.node.apply(&Record::CreateTopic {
        id,
        name,
        partitions: 1,
        replication_factor: 1,
        configs,
        assignment: None,
    });
}

#[test]
fn rights_on_the_cluster_neither_create_nor_delete_the_idempotency_keys() {
    let all = [(Operation::All, Resource::CLUSTER), (Operation::All, Resource::topic(KEYS_TOPIC))];
    let mut client = Client::permitted(1, &all);
    let topic = create_topics::CreatableTopic {
        name: KEYS_TOPIC,
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    client.send_request(&create_topics::CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    let topics = Some(vec![metadata::MetadataRequestTopic { name: Some(KEYS_TOPIC), ..Default::default() }]);
    client.send_request(&metadata::MetadataRequest {
        topics,
        allow_auto_topic_creation: true,
        ..Default::default()
    });
    assert!(client.node.shard(0).catalog().by_name(KEYS_TOPIC).is_none());
    add_topic(&mut client, KEYS_TOPIC, Vec::new());
    for (name, topic_id) in [(Some(KEYS_TOPIC), TopicId::default()), (None, TopicId([1; 16]))] {
        let topics = vec![delete_topics::DeleteTopicState { name, topic_id }];
        client.send_request(&delete_topics::DeleteTopicsRequest { topics, ..Default::default() });
        assert!(client.node.shard(0).catalog().by_name(KEYS_TOPIC).is_some(), "{name:?}");
    }
}

#[test]
fn rights_on_the_offsets_topic_neither_show_nor_change_the_settings_of_groups() {
    let (key, resource_name) = ("consumer.session.timeout.ms:billing", OFFSETS_TOPIC);
    let mut client = Client::permitted(1, &[(Operation::All, Resource::topic(OFFSETS_TOPIC))]);
    add_topic(
        &mut client,
        OFFSETS_TOPIC,
        vec![ConfigEntry { key: key.to_owned(), value: "50000".to_owned() }],
    );
    let resource = describe_configs::DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name,
        configuration_keys: None,
    };
    let described = client.send_request(&describe_configs::DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    });
    let described = format!("{:?}", described.read::<describe_configs::DescribeConfigsResponse<'_>>());
    assert!(described.contains("retention.ms") && !described.contains("billing"), "{described}");
    let configs = vec![incremental_alter_configs::AlterableConfig {
        name: key,
        value: Some("60000"),
        ..Default::default()
    }];
    let resources = vec![incremental_alter_configs::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name,
        configs,
    }];
    client.send_request(&incremental_alter_configs::IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    });
    assert_eq!(client.node.shard(0).catalog().by_name(OFFSETS_TOPIC).unwrap().configs[key], "50000");
}
