//! Copies the settings of groups, such as the retries and the dead-letter topic of a queue.

use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_metadata::config::DEAD_LETTER_TOPIC;
use ringmain_metadata::controller::{AlterTopic, Command};
use ringmain_metadata::group_settings::{GroupSetting, stored_key};
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::Api;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use ringmain_wire::kafka::list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::queues::{QueueAction, QueueError, QueueGroupResponse};

use crate::admin::some_of;
use crate::connection::check;
use crate::controller::Session;
use crate::host::Committed;
use crate::service::local_name;
use crate::source::{Client, Metadata};
use crate::{Result, Service};

/// Kafka's codes for the resource type of groups, and for a value that is set on the group itself.
const GROUP_RESOURCE: i8 = 32;
const SET_ON_GROUP: i8 = 8;
/// From this version on, ListConfigResources lists groups.
const LISTS_GROUPS: i16 = 1;
const GROUPS_PER_REQUEST: usize = 100;

impl Service<'_> {
    /// Returns the commands that bring the settings of the mirror's groups up to date, and adds `notes` on what is left out.
    pub(crate) async fn plan_group_settings(
        &self,
        session: &Session,
        client: &mut Client,
        (mirror, metadata): (&Mirror, &Metadata),
        notes: &mut Vec<String>,
    ) -> Result<Vec<Command>> {
        let version = client.connection(self.host, &metadata.origin).await?.version(Api::ListConfigResources);
        if mirror.scratch.is_some() || !version.is_ok_and(|version| version >= LISTS_GROUPS) {
            return Ok(Vec::new());
        }
        let mut names: SortedSet<String> = session.report.borrow().queues.clone();
        names.extend(self.host.catalog().groups_with_settings().into_iter().map(str::to_owned));
        let (mut configured, filter) = (SortedSet::new(), Filter::of_groups(mirror)?);
        // The list needs the same permission as the quotas.
        if mirror.spec.copies_access {
            let request = ListConfigResourcesRequest { resource_types: vec![GROUP_RESOURCE] };
            let reply = client.send(self.host, &metadata.origin, &request).await?;
            let listed = reply.decode::<ListConfigResourcesResponse<'_>>()?.config_resources;
            configured.extend(listed.into_iter().map(|it| it.resource_name.into_owned()));
        }
        names.extend(configured.iter().cloned());
        let is_copied = |name: &String| match session.report.borrow().groups.get(name) {
            Some(result) => *result == Committed::Done,
            // It has not read anything yet.
            None => configured.contains(name) && mirror.options.is_for_all_topics(&mirror.spec.topics),
        };
        // With a prefix, a consumer group of the same name is likely to run here.
        let is_wanted =
            |name: &String| mirror.options.prefix.is_empty() || session.report.borrow().queues.contains(name);
        let names: Vec<String> = names
            .into_iter()
            .filter(|name| filter.matches(name) && is_copied(name) && is_wanted(name))
            .collect();
        let (mut commands, mut left_out) = (Vec::new(), Vec::new());
        for page in names.chunks(GROUPS_PER_REQUEST) {
            let resources = page.iter().map(|name| DescribeConfigsResource {
                resource_type: GROUP_RESOURCE,
                resource_name: name,
                configuration_keys: None,
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            let reply = client.send(self.host, &metadata.origin, &request).await?;
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            for result in
                results.iter().filter(|result| page.iter().any(|name| *name == result.resource_name))
            {
                match check(result.error_code, &format!("the settings of {:?}", result.resource_name)) {
                    Ok(()) => match self.alter_group(mirror, result, &mut left_out) {
                        Some(_) if self.is_own_queue(&result.resource_name).await? => {
                            left_out.push(format!(
                                "{:?} is a queue of this cluster's own topics",
                                result.resource_name
                            ));
                        }
                        command => commands.extend(command),
                    },
                    Err(error) => left_out.push(error),
                }
            }
        }
        notes.extend(
            (!left_out.is_empty())
                .then(|| format!("settings of groups are not copied: {}", some_of(&left_out))),
        );
        Ok(commands)
    }

    async fn is_own_queue(&self, group: &str) -> Result<bool> {
        if self.host.catalog().by_name(OFFSETS_TOPIC).is_none() {
            return Ok(false);
        }
        match self.host.call_queue(group, QueueAction::Describe).await.0 {
            QueueGroupResponse::Described(queue) => {
                let is_own = |topic| self.host.catalog().mirrors().unpromoted(topic).is_none();
                Ok(queue.partitions.iter().any(|it| is_own(it.partition.topic)))
            }
            QueueGroupResponse::Failed(
                QueueError::NotLeader | QueueError::Loading | QueueError::Unavailable,
            ) => Err(format!("the coordinator of group {group:?} is not ready")),
            _ => Ok(false),
        }
    }

    /// Returns the command that gives a group the settings that it has at the source, unless it has them.
    fn alter_group(
        &self,
        mirror: &Mirror,
        source: &DescribeConfigsResult<'_>,
        left_out: &mut Vec<String>,
    ) -> Option<Command> {
        let (catalog, group) = (self.host.catalog(), &*source.resource_name);
        // The source must not have letters written to one of this cluster's own topics.
        let is_mirrored =
            |name: &str| catalog.topics_of_mirror(&mirror.spec.name).any(|(topic, _)| topic.name == name);
        let mut alter = AlterTopic { name: OFFSETS_TOPIC.to_owned(), ..AlterTopic::default() };
        for setting in GroupSetting::all() {
            let described =
                source.configs.iter().find(|it| it.name == setting.key && it.config_source == SET_ON_GROUP);
            let (key, value) = (stored_key(setting.key, group), described.and_then(|it| it.value.as_deref()));
            let value = value.filter(|value| !value.is_empty()).map(|value| match setting.key {
                DEAD_LETTER_TOPIC => local_name(mirror, value),
                _ => value.to_owned(),
            });
            let local = catalog.group_setting(group, setting);
            match value.as_deref() {
                value if value == local => {}
                // With a prefix, the group may be meant for topics of this cluster or of other sources too.
                _ if local.is_some() && !mirror.options.prefix.is_empty() => {
                    left_out.push(format!("{group:?} has another {} here", setting.key));
                }
                // The source lacks that topic, also if it has been promoted from a mirror of this cluster.
                None if setting.key == DEAD_LETTER_TOPIC && local.is_some_and(|it| !is_mirrored(it)) => {}
                None => alter.unset.push(key),
                Some(value) if setting.key == DEAD_LETTER_TOPIC && !is_mirrored(value) => {
                    left_out.push(format!("the dead-letter topic {value:?} of {group:?} is not mirrored"));
                }
                Some(value) => match setting.check(value) {
                    Ok(()) => alter.set.push(ConfigEntry { key, value: value.to_owned() }),
                    Err(problem) => left_out.push(format!("{problem}, in {group:?}")),
                },
            }
        }
        (alter.set.len() + alter.unset.len() > 0).then_some(Command::Alter(alter))
    }
}
