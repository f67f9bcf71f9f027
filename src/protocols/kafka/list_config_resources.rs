//! ListConfigResources: lists the resources that have settings.

use std::borrow::Cow;
use std::vec;

use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::walk::TopicCursor;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use ringmain_wire::kafka::{Elements, ErrorCode as KafkaError, Written};

use super::brokers::brokers;
use super::describe_configs::{BROKER, GROUP, TOPIC};
use super::long_lists::LongList;
use super::long_lists::respond_with_list;
use super::respond;
use super::{Closing, IncomingRequest};

/// Kafka's other resource types. None of them has settings here.
const OTHER_RESOURCE_TYPES: &[i8] = &[8, 16];
/// From this version on, a request names its resource types. Earlier versions always list client metrics.
const VERSION_OF_RESOURCE_TYPES: i16 = 1;

pub(super) fn kafka_list_config_resources(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ListConfigResourcesRequest = context.decode()?;
    let kinds = request.resource_types;
    let is_known = |kind: &i8| matches!(*kind, TOPIC | BROKER | GROUP) || OTHER_RESOURCE_TYPES.contains(kind);
    if !kinds.iter().all(is_known) {
        let error_code = KafkaError::UnsupportedVersion;
        return Ok(respond(
            &mut host.clients,
            context,
            &ListConfigResourcesResponse { error_code, ..Default::default() },
        ));
    }
    let is_wanted = |kind| {
        context.header.version >= VERSION_OF_RESOURCE_TYPES && (kinds.is_empty() || kinds.contains(&kind))
    };
    if is_wanted(TOPIC) && host.state.must_wait_for_topics(context.now.mono, context.from.connection) {
        return Ok(Flow::Wait);
    }
    let mut others = Vec::new();
    if is_wanted(BROKER) {
        let brokers = brokers(&host.state, &host.kafka, context.from);
        others.extend(brokers.iter().map(|broker| resource(broker.id.to_string().into(), BROKER)));
    }
    if is_wanted(GROUP) {
        let groups = host.state.catalog.groups_with_settings();
        others.extend(groups.into_iter().map(|group| resource(group.to_owned().into(), GROUP)));
    }
    let reported =
        ResponseBuilder { topics: is_wanted(TOPIC).then(TopicCursor::new), others: others.into_iter() };
    Ok(respond_with_list(host, context, reported))
}

/// The state of a response that is built incrementally.
#[derive(Debug)]
struct ResponseBuilder {
    /// Iterates over the topics, if they were requested.
    topics: Option<TopicCursor>,
    /// The resources listed after the topics.
    others: vec::IntoIter<ConfigResource<'static>>,
}

impl LongList for ResponseBuilder {
    type Response<'a> = ListConfigResourcesResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, reported: &mut Written, left: &mut Allowance) -> bool {
        left.spend(1);
        let topic = self.topics.as_mut().and_then(|topics| topics.next(&host.state.catalog));
        let topic = topic.map(|topic| resource(topic.name.as_str().into(), TOPIC));
        let next = topic.or_else(|| self.others.next());
        next.map(|next| reported.push(&next)).is_some()
    }

    fn response<'a>(&self, _host: &'a ShardHost, reported: Written) -> ListConfigResourcesResponse<'a> {
        ListConfigResourcesResponse { config_resources: Elements::Written(reported), ..Default::default() }
    }
}

fn resource(resource_name: Cow<'_, str>, resource_type: i8) -> ConfigResource<'_> {
    ConfigResource { resource_name, resource_type }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::testing::Client;

    #[test]
    fn topics_and_brokers_have_settings() {
        let mut client = Client::new(1);
        client.create("orders", 1);
        let mut operation = |version, kinds: &[i8]| {
            let request = ListConfigResourcesRequest { resource_types: kinds.to_vec() };
            let reply = client.query_shard(0, version, &request);
            let response: ListConfigResourcesResponse<'_> = reply.read();
            let reported =
                response.config_resources.iter().map(|resource| resource.resource_name.to_string());
            (response.error_code, reported.collect::<Vec<_>>().join(" "))
        };
        assert_eq!(operation(1, &[]), (KafkaError::None, "orders 1".to_owned()));
        assert_eq!(operation(1, &[BROKER, 16]), (KafkaError::None, "1".to_owned()));
        assert_eq!(operation(0, &[]), (KafkaError::None, String::new()));
        assert_eq!(operation(1, &[3]), (KafkaError::UnsupportedVersion, String::new()));
    }
}
