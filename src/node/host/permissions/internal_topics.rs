//! Guards for the settings of internal topics, shared by all protocols. Consumer group settings are stored among those of
//! `__consumer_offsets`, and require the group's ACL however a client accesses them.

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_metadata::controller::{Command, Refusal};
use ringmain_metadata::group_settings::group_of_key;
use ringmain_metadata::runtime_settings::Update;
use ringmain_shard::reason::Reason;

use super::{AclEvaluator, message};
use crate::host::requester::Requester;
use crate::host::views::Authorizer;

/// Returns why this client may not send a command to the controller even though it has the ACL that the API requires.
pub fn refuse_command(authorizer: Authorizer<'_>, from: &Requester, command: &Command) -> Option<Refusal> {
    if let Some(refusal) = command.reject_if_internal() {
        return Some(refusal);
    }
    if let Command::Settings(updates) = command {
        // The controller cannot check this: the catalog of a standalone node lists no members.
        let state = authorizer.state;
        let mut nodes = updates.iter().filter_map(Update::overridden_node);
        let unknown = nodes.find(|&node| node != state.identity.node && !state.catalog.is_member(node))?;
        let message = format!("the cluster has no node {unknown}; see `cluster info`");
        return state
            .refuse_if_metadata_stale()
            .or(Some(Refusal { reason: Reason::InvalidRequest, message }));
    }
    match command {
        Command::Create(create) if create.name == KEYS_TOPIC && !from.is_node_itself => Some(Refusal {
            reason: Reason::InvalidTopicName,
            message: format!(
                "topic {KEYS_TOPIC:?} is internal and is created by the broker when needed; use another name"
            ),
        }),
        Command::Alter(alter) => {
            let keys = alter.set.iter().map(|entry| &entry.key).chain(&alter.unset);
            let mut groups = keys.filter_map(|key| group_of_key(&alter.name, key)).map(Resource::group);
            let operation = Operation::AlterConfigs;
            let denied =
                groups.find(|&group| !authorizer.permits(from, &"AlterConfigs", operation, group))?;
            Some(Refusal { reason: Reason::NotPermitted, message: message(from, operation, denied) })
        }
        _ => None,
    }
}

/// Whether a client may see one setting of a topic.
pub fn is_setting_visible(evaluator: AclEvaluator<'_>, from: &Requester, topic: &str, key: &str) -> bool {
    let may_see = |resource| evaluator.grants(from, Operation::DescribeConfigs, resource);
    may_see(Resource::topic(topic)) && group_of_key(topic, key).map(Resource::group).is_none_or(may_see)
}
