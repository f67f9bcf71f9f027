//! Guards for settings that decide who gets records, shared by all protocols. Consumer group settings are stored among those of
//! `__consumer_offsets`, and require the group's ACL however a client accesses them.

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::SCHEMAS_TOPIC;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::config::keyed::SCHEDULE_TARGET;
use ringmain_metadata::config::{ACL_CLOSED, ACL_INHERIT_FROM, REDRIVE_JOURNALS};
use ringmain_metadata::config::{DEAD_LETTER_TOPIC, READ_ONLY};
use ringmain_metadata::controller::{Command, Refusal};
use ringmain_metadata::group_settings::group_of_key;
use ringmain_metadata::runtime_settings::Update;
use ringmain_shard::reason::Reason;

use super::AclEvaluator;
use crate::host::requester::Requester;
use crate::host::views::Authorizer;

/// Returns why this client may not send a command to the controller even though it has the ACL that the API requires.
pub fn refuse_command(authorizer: Authorizer<'_>, from: &Requester, command: &Command) -> Option<Refusal> {
    if let Some(refusal) = command.reject_if_internal() {
        return Some(refusal);
    }
    let is_denied =
        |&(operation, resource): &_| !authorizer.permits(from, &"AlterConfigs", operation, resource);
    if let Some((operation, resource)) = further_permissions(&authorizer.state.catalog, command)
        .into_iter()
        .chain(schedule_permissions(command))
        .find(is_denied)
    {
        let message = authorizer.evaluator().explain(from, operation, resource);
        return Some(Refusal { reason: Reason::NotPermitted, message });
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
        Command::Create(create)
            if [KEYS_TOPIC, SCHEMAS_TOPIC].contains(&&*create.name) && !from.is_node_itself =>
        {
            Some(Refusal {
                reason: Reason::InvalidTopicName,
                message: format!(
                    "topic {:?} is internal and is created by the broker when needed; use another name",
                    create.name
                ),
            })
        }
        // Other settings could have retention delete schemas, or an id be given twice.
        Command::Alter(alter) if alter.name == SCHEMAS_TOPIC => {
            let mut keys = alter
                .set
                .iter()
                .map(|it| &it.key)
                .chain(&alter.unset)
                .chain(alter.lists.iter().map(|it| &it.key));
            let is_operational = keys.all(|key| key == READ_ONLY || key.ends_with(".throttled.replicas"));
            let message = format!("topic {SCHEMAS_TOPIC:?} is internal; only its {READ_ONLY} can be changed");
            (!is_operational || alter.replaces_all)
                .then_some(Refusal { reason: Reason::InvalidConfig, message })
        }
        _ => None,
    }
}

/// Returns the permissions that a change of settings needs besides that of its API.
fn further_permissions<'a>(catalog: &'a Catalog, command: &'a Command) -> Vec<(Operation, Resource<'a>)> {
    match command {
        Command::Settings(updates) if updates.iter().any(Update::changes_rights) => {
            vec![(Operation::Alter, Resource::CLUSTER)]
        }
        Command::Alter(alter) => {
            let keys = alter.set.iter().map(|entry| &entry.key).chain(&alter.unset);
            let groups = keys.filter_map(|key| group_of_key(&alter.name, key));
            let dead_letters = alter
                .set
                .iter()
                .filter(|entry| entry.key.starts_with(DEAD_LETTER_TOPIC) && catalog.inherits_acls());
            let dead_letters = dead_letters
                .map(|entry| entry.value.trim_matches(|it| it <= ' '))
                .filter(|name| !name.is_empty());
            (groups.map(|group| (Operation::AlterConfigs, Resource::group(group))))
                .chain(dead_letters.map(|name| (Operation::Write, Resource::topic(name))))
                .chain(alter.changes_originals().then_some((Operation::Alter, Resource::CLUSTER)))
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the permissions for having the broker copy a topic's records to its schedule target.
fn schedule_permissions(command: &Command) -> impl Iterator<Item = (Operation, Resource<'_>)> {
    let (name, set) = match command {
        Command::Create(create) => (&*create.name, &*create.configs),
        Command::Alter(alter) => (&*alter.name, &*alter.set),
        _ => ("", &[][..]),
    };
    let targets = set.iter().filter(|entry| entry.key == SCHEDULE_TARGET);
    let targets =
        targets.map(|entry| entry.value.trim_matches(|it| it <= ' ')).filter(|name| !name.is_empty());
    targets.flat_map(move |target| {
        [(Operation::Read, Resource::topic(name)), (Operation::Write, Resource::topic(target))]
    })
}

/// Whether a client may see one setting of a topic.
pub fn is_setting_visible(evaluator: AclEvaluator<'_>, from: &Requester, topic: &str, key: &str) -> bool {
    let may_see = |resource| evaluator.grants(from, Operation::DescribeConfigs, resource);
    may_see(Resource::topic(topic)) && group_of_key(topic, key).map(Resource::group).is_none_or(may_see)
    // A reader may read all that this names.
    || key == ACL_INHERIT_FROM && evaluator.grants(from, Operation::Read, Resource::topic(topic))
    || key == REDRIVE_JOURNALS && evaluator.grants(from, Operation::Read, Resource::topic(topic))
    || key == ACL_CLOSED && evaluator.shows(from, Resource::topic(topic))
}
