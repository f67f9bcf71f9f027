//! AlterConfigs: replaces all settings of a topic. Settings that the request does not name revert to their defaults.

use ringmain_access::permissions::Resource;
use ringmain_metadata::controller::Decision;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterConfigsResponse};

use super::config_changes::{Change, Changing, Wanted};
use super::errors::map_unknown_topic;
use super::needs::is_permitted;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_alter_configs(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: AlterConfigsRequest<'_> = incoming.decode()?;
    let requested_changes = request.resources.iter().map(requested_changes);
    let may = |resource: Resource<'_>| is_permitted(host.authorizer(), incoming, resource);
    let changing = Changing::of(&host.state.catalog, requested_changes, may, request.validate_only)
        .map_errors(|refused| map_unknown_topic(&host.state, refused));
    let commands = changing.commands();
    let context = incoming.keep(SavedRequest::AlterConfigs(changing));
    Ok(host.submit_to_controller(incoming.from, context, commands, effects))
}

fn requested_changes<'a>(resource: &AlterConfigsResource<'a>) -> Wanted<'a> {
    let changes = resource.configs.iter().map(|config| {
        let change = Change::Set(config.value.unwrap_or_default());
        (config.name, if config.value.is_none() { change.without_value() } else { change })
    });
    Wanted {
        kind: resource.resource_type,
        name: resource.resource_name,
        changes: changes.collect(),
        replaces_all: true,
    }
}

pub(super) fn response(changing: &Changing, decisions: Vec<Decision>) -> AlterConfigsResponse<'static> {
    AlterConfigsResponse { responses: changing.responses(decisions), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::ErrorCode as KafkaError;
    use ringmain_wire::kafka::alter_configs::AlterableConfig;

    use super::*;
    use crate::kafka::describe_configs::TOPIC;
    use crate::kafka::testing::Client;

    #[test]
    fn what_is_not_named_goes_back_to_its_default() {
        let mut client = Client::new(2);
        client.create("orders", 1);
        for (name, value, set) in [("retention.ms", "5", "retention.ms"), ("segment.ms", "6", "segment.ms")] {
            let configs = vec![AlterableConfig { name, value: Some(value) }];
            let resources =
                vec![AlterConfigsResource { resource_type: TOPIC, resource_name: "orders", configs }];
            let reply = client.send_request(&AlterConfigsRequest { resources, validate_only: false });
            let response: AlterConfigsResponse<'_> = reply.read();
            assert_eq!(response.responses[0].error_code, KafkaError::None);
            let topic = client.node.shard(1).catalog().by_name("orders").unwrap();
            assert_eq!(topic.configs.keys().collect::<Vec<_>>(), [set]);
        }
    }
}
