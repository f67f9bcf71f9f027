//! The native APIs that list and change runtime settings.

use ringmain_metadata::controller::Command;
use ringmain_metadata::runtime_settings::{Setting, Update};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::effect::Effects;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::settings::{SettingOverride, SettingsResponse};

use super::registry::apis;
use super::response::response_context;
use super::{NativeHeader, decode, refuse, reply};

apis! {
    DescribeSettings => Cluster(DescribeConfigs), ReadOnly, |host, call| describe(&mut host.context(), call.from, call.frame);
    AlterSettings => Cluster(AlterConfigs), Audited, |host, call| alter(host, call.from, call.frame, call.effects);
}

pub(super) fn describe(context: &mut RequestContext<'_>, from: &Requester, frame: &Frame<'_>) -> Flow {
    let state = &context.state;
    let entry = |setting: Setting| {
        Some(ConfigEntry { key: setting.key().to_owned(), value: state.settings.startup(setting)? })
    };
    let response = SettingsResponse {
        node: state.identity.node,
        startup: Setting::ALL.into_iter().filter_map(entry).collect(),
        overrides: state.catalog.overrides().list(),
    };
    reply(context.clients, from, frame, &response)
}

pub(super) fn alter(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(SettingOverride { node, key, value }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    match Update::new(node, &key, value.as_deref()) {
        Ok(update) => host.submit_to_controller(
            from,
            response_context(NativeHeader::of(frame)),
            [Command::Settings(vec![update])].into(),
            effects,
        ),
        Err(problem) => {
            let header = frame.header;
            refuse(
                &mut host.clients,
                from,
                header.api,
                header.correlation,
                ErrorCode::InvalidConfig,
                &problem,
            );
            Flow::Next
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_node::host::testing::request;
    use ringmain_wire::native::frame::Api;
    use ringmain_wire::native::messages::{AlterTopicRequest, ConfigEntry};

    use super::*;

    #[test]
    fn the_api_for_topics_cannot_change_broker_settings() {
        let mut node = crate::testing::node(2, |host| host);
        let connection = node.greet(1);
        let set = vec![ConfigEntry { key: "log.level".to_owned(), value: "warn".to_owned() }];
        let as_topic = AlterTopicRequest { name: "/settings".to_owned(), set, unset: Vec::new() };
        node.send(connection, &request(Api::AlterTopic, &as_topic, &[]));
        assert_eq!(node.shard(1).catalog().overrides().list(), []);
        let level =
            SettingOverride { node: None, key: "log.level".to_owned(), value: Some("warn".to_owned()) };
        node.send(connection, &request(Api::AlterSettings, &level, &[]));
        assert_eq!(node.shard(1).catalog().overrides().list(), [level]);
    }
}
