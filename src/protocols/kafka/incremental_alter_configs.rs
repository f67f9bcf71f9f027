//! IncrementalAlterConfigs: changes individual settings of topics and consumer groups.

use ringmain_access::permissions::Resource;
use ringmain_metadata::controller::Decision;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::config_changes::{Change, Changing, Wanted};
use super::errors::map_unknown_topic;
use super::needs::is_permitted;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_incremental_alter_configs(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: IncrementalAlterConfigsRequest<'_> = context.decode()?;
    let requested_changes = request.resources.iter().map(requested_changes);
    let is_authorized = |resource: Resource<'_>| is_permitted(host.authorizer(), context, resource);
    let changing = Changing::of(&host.state.catalog, requested_changes, is_authorized, request.validate_only)
        .map_errors(|refused| map_unknown_topic(&host.state, refused));
    let commands = changing.commands();
    let response_context = context.keep(SavedRequest::IncrementalAlterConfigs(changing));
    Ok(host.submit_to_controller(context.from, response_context, commands, effects))
}

fn requested_changes<'a>(resource: &AlterConfigsResource<'a>) -> Wanted<'a> {
    let change = |config: &AlterableConfig<'a>| {
        let value = config.value.unwrap_or_default();
        let change = match config.config_operation {
            0 => Change::Set(value),
            1 => Change::Unset,
            2 => Change::Append(value),
            3 => Change::Subtract(value),
            operation => Change::Unknown(operation),
        };
        (config.name, if config.value.is_none() { change.without_value() } else { change })
    };
    Wanted {
        kind: resource.resource_type,
        name: resource.resource_name,
        changes: resource.configs.iter().map(change).collect(),
        replaces_all: false,
    }
}

pub(super) fn response(
    changing: &Changing,
    decisions: Vec<Decision>,
) -> IncrementalAlterConfigsResponse<'static> {
    IncrementalAlterConfigsResponse { responses: changing.responses(decisions), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::ErrorCode as KafkaError;
    use ringmain_wire::kafka::consumer_group_heartbeat::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    };
    use ringmain_wire::kafka::describe_configs::{
        DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
    };

    use super::*;
    use crate::kafka::describe_configs::{BROKER, GROUP, TOPIC};
    use crate::kafka::testing::Client;

    #[test]
    fn settings_change_one_by_one_or_not_at_all() {
        let mut client = Client::new(2);
        client.create("orders", 1);
        let mut alter = |kind, name, changes: &[(&'static str, i8, Option<&'static str>)], validate_only| {
            let config = |&(name, config_operation, value)| AlterableConfig { name, config_operation, value };
            let configs = changes.iter().map(config).collect();
            let resources = vec![AlterConfigsResource { resource_type: kind, resource_name: name, configs }];
            let reply = client.send_request(&IncrementalAlterConfigsRequest { resources, validate_only });
            let response: IncrementalAlterConfigsResponse<'_> = reply.read();
            let topic = client.node.shard(1).catalog().by_name("orders").unwrap();
            let set = topic.configs.iter().map(|(key, value)| format!("{key}={value}"));
            (response.responses[0].error_code, set.collect::<Vec<_>>().join(" "))
        };
        let both = "retention.ms=5 segment.ms=6";
        let done = |set: &str| (KafkaError::None, set.to_owned());
        let refused = |code, set: &str| (code, set.to_owned());
        let change = [("retention.ms", 0, Some("5")), ("segment.ms", 0, Some("6"))];
        assert_eq!(alter(TOPIC, "orders", &change, true), done(""));
        assert_eq!(alter(TOPIC, "orders", &change, false), done(both));
        let change = [("retention.ms", 0, Some("7")), ("segment.ms", 0, Some("soon"))];
        for validate_only in [true, false] {
            let outcome = alter(TOPIC, "orders", &change, validate_only);
            assert_eq!(outcome, refused(KafkaError::InvalidConfig, both));
        }
        let invalid = refused(KafkaError::InvalidConfig, both);
        assert_eq!(alter(TOPIC, "orders", &[("retention.ms", 2, Some("7"))], false), invalid);
        assert_eq!(alter(TOPIC, "orders", &[("retention.ms", 0, None)], false), invalid);
        assert_eq!(alter(TOPIC, "orders", &[("moon.phase", 1, None)], false), invalid);
        let twice = [("retention.ms", 0, Some("7")), ("retention.ms", 1, None)];
        assert_eq!(alter(TOPIC, "orders", &twice, false), refused(KafkaError::InvalidRequest, both));
        assert_eq!(alter(TOPIC, "orders", &[("preallocate", 1, None)], false), done(both));
        const UNCLEAN: &str = "unclean.leader.election.enable";
        let with_unclean = format!("{both} {UNCLEAN}=false");
        assert_eq!(alter(TOPIC, "orders", &[(UNCLEAN, 0, Some("false"))], false), done(&with_unclean));
        let outcome = alter(TOPIC, "orders", &[(UNCLEAN, 0, Some("true"))], false);
        assert_eq!(outcome, done(&format!("{both} {UNCLEAN}=true")));
        assert_eq!(alter(TOPIC, "orders", &[(UNCLEAN, 1, None)], false), done(both));
        assert_eq!(
            alter(TOPIC, "orders", &[("cleanup.policy", 2, Some("delete"))], false).0,
            KafkaError::None
        );
        let outcome = alter(TOPIC, "orders", &[("cleanup.policy", 3, Some("delete"))], false);
        assert_eq!(outcome, done(&format!("cleanup.policy= {both}")));
        let unset = [("retention.ms", 1, None), ("cleanup.policy", 1, None)];
        assert_eq!(alter(TOPIC, "orders", &unset, false), done("segment.ms=6"));
        assert_eq!(alter(TOPIC, "none", &unset, false).0, KafkaError::UnknownTopicOrPartition);
        assert_eq!(alter(BROKER, "1", &unset, false).0, KafkaError::InvalidRequest);
    }

    #[test]
    fn setting_with_a_different_effect_is_shown_as_set_with_a_note() {
        let mut client = Client::new(1);
        client.create("orders", 1);
        let set = [
            ("compression.type", "lz4"),
            ("max.message.bytes", "104857600"),
            ("internal.segment.bytes", "9"),
        ];
        let configs =
            set.map(|(name, value)| AlterableConfig { name, config_operation: 0, value: Some(value) }).into();
        let resources = vec![AlterConfigsResource { resource_type: TOPIC, resource_name: "orders", configs }];
        let reply = client.send_request(&IncrementalAlterConfigsRequest { resources, validate_only: false });
        assert_eq!(
            reply.read::<IncrementalAlterConfigsResponse<'_>>().responses[0].error_code,
            KafkaError::None
        );
        let resources = vec![DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: "orders",
            configuration_keys: None,
        }];
        let reply = client.send_request(&DescribeConfigsRequest {
            resources,
            include_documentation: true,
            ..Default::default()
        });
        let response: DescribeConfigsResponse<'_> = reply.read();
        let differing = response.results[0]
            .configs
            .iter()
            .filter(|config| config.documentation.as_deref().unwrap().contains("In Ringmain"));
        let shown: Vec<_> =
            differing.map(|config| (&*config.name, config.value.as_deref().unwrap())).collect();
        assert_eq!(shown, set);
    }

    /// Changes a setting of a group.
    fn alter(client: &mut Client, key: &str, operation: i8, value: Option<&str>) -> (KafkaError, String) {
        let configs = vec![AlterableConfig { name: key, config_operation: operation, value }];
        let resources =
            vec![AlterConfigsResource { resource_type: GROUP, resource_name: "billing", configs }];
        let reply = client.send_request(&IncrementalAlterConfigsRequest { resources, validate_only: false });
        let response: IncrementalAlterConfigsResponse<'_> = reply.read();
        let [altered] = &response.responses[..] else { panic!("{response:?}") };
        (altered.error_code, altered.error_message.as_deref().unwrap_or_default().to_owned())
    }

    /// Returns the values of the group's consumer settings and their sources.
    fn described(client: &mut Client) -> Vec<(String, i8)> {
        let billing = DescribeConfigsResource {
            resource_type: GROUP,
            resource_name: "billing",
            configuration_keys: None,
        };
        let reply =
            client.send_request(&DescribeConfigsRequest { resources: vec![billing], ..Default::default() });
        let response: DescribeConfigsResponse<'_> = reply.read();
        let configs =
            response.results[0].configs.iter().filter(|config| config.name.starts_with("consumer."));
        configs.map(|config| (config.value.as_deref().unwrap().to_owned(), config.config_source)).collect()
    }

    #[test]
    fn group_can_have_its_own_timeouts_before_its_first_member() {
        const INTERVAL: &str = "consumer.heartbeat.interval.ms";
        let mut client = Client::new(2);
        client.create("orders", 1);
        let reported = |interval: &str, source| vec![(interval.to_owned(), source), ("45000".to_owned(), 5)];
        assert_eq!(described(&mut client), reported("5000", 5));
        assert_eq!(alter(&mut client, INTERVAL, 1, None).0, KafkaError::None, "there is nothing to unset");
        assert_eq!(alter(&mut client, INTERVAL, 0, Some("10000")), (KafkaError::None, String::new()));
        assert_eq!(described(&mut client), reported("10000", 8));
        let join = ConsumerGroupHeartbeatRequest {
            group_id: "billing",
            member_id: "m-1",
            rebalance_timeout_ms: 300_000,
            subscribed_topic_names: Some(vec!["orders"]),
            topic_partitions: Some(vec![]),
            ..Default::default()
        };
        let reply = client.send_request(&join);
        let response: ConsumerGroupHeartbeatResponse<'_> = reply.read();
        assert_eq!((response.error_code, response.heartbeat_interval_ms), (KafkaError::None, 10_000));

        for (key, operation, value, problem) in [
            (
                INTERVAL,
                0,
                "1",
                "consumer.heartbeat.interval.ms must be greater than or equal to group.consumer.min.heartbeat.interval.ms",
            ),
            (
                INTERVAL,
                0,
                "soon",
                "Invalid value soon for configuration consumer.heartbeat.interval.ms: Not a number of type INT",
            ),
            (
                INTERVAL,
                2,
                "1",
                "Can't APPEND to key consumer.heartbeat.interval.ms because its type is not LIST.",
            ),
            ("retention.ms", 0, "1", "Unknown group config name: retention.ms"),
        ] {
            let refused = (KafkaError::InvalidConfig, problem.to_owned());
            assert_eq!(alter(&mut client, key, operation, Some(value)), refused);
        }
        assert_eq!(alter(&mut client, INTERVAL, 1, None).0, KafkaError::None);
        assert_eq!(described(&mut client), reported("5000", 5));
    }
}
