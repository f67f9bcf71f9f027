//! Copies topics, their numbers of partitions, and their settings.

use std::collections::BTreeMap;
use std::rc::Rc;

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::{SCHEMAS_TOPIC, is_internal};
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::closed_topics::has_setting;
use ringmain_metadata::config::originals;
use ringmain_metadata::config::{
    self, ACL_CLOSED, ACL_INHERIT_FROM, ENCRYPTION, IN_SYNC_MIN, READ_ONLY, SettingsInForce,
};
use ringmain_metadata::controller::{AlterTopic, Command, check_name, default_replication_factor};
use ringmain_metadata::mirror::{
    HAS_MIRRORED_ACLS, Mirror, MirrorChange, MirroredTopic, NewTopic, SOURCE_CLUSTER,
};
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::mirror_updates::{MirrorUpdate, StartKey};
use ringmain_metadata::share_settings::default_dead_letter_topics;
use ringmain_metadata::topic_parts::TopicNames;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, TopicId};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
    DescribeConfigsResult,
};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::mirror::{NAME_TAKEN, Scratch, TopicState};

use crate::connection::{Reply, check};
use crate::fetcher::{FIRST_COPY_TIME_MIN, tombstone_lifetime};
use crate::service::{local_name, source_name};
use crate::source::{Client, Metadata};
use crate::{Result, Service, record_checks};

/// The problem of a plaintext copy of an encrypted topic.
const NOT_ENCRYPTED: &str =
    "it is encrypted at the source, but not here; delete the topic here to copy it again";

/// The problem of a source's topic that has taken the name of a promoted one.
pub(crate) const RECREATED: &str = "the source has created it again since its promotion; delete it on one cluster, or leave it out with --exclude-topics";

const NO_SCHEMAS: &str = "schemas are copied only by a mirror without --prefix that has all topics, or names theirs in --topics; or use `ringmain schema import`";
const HAS_GAPS: &str = "it was restored without some of its records";
const UNMATCHED: &str = "the mirror's pattern no longer matches these topics; they are copied until they are promoted, or deleted here";
const RESERVED: &str =
    "topics whose names begin with two underscores are copied only if --topics spells them out";
const ABSENT: &str = "the source has no such topics, or hides them from the mirror's user";
const CYCLE: &str = "these topics are not copied, because they are copies of what this cluster has";
const LEFT_OUT: &str = "these topics are not copied, because they were deleted here after their promotion, have failed over since, or come from this cluster";
const LATE_PART: &str =
    "these dead letters and journals are not copied, because their topics are promoted or left out";
const CHAINED: &str = "these topics are closed, because the source mirrors them, and does not pass on their ACLs; copy them from their origin, or use --no-access and `ringmain topic open`";
const SHORT_TOMBSTONE_LIFETIME: &str = "a key that is deleted during the first copy can stay if that takes longer than delete.retention.ms; raise it at the source until then";

/// Kafka's codes for the resource type of topics, and for a value that is set on the topic itself.
pub(crate) const TOPIC_RESOURCE: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
pub(crate) const TOPICS_PER_REQUEST: usize = 500;

type Settings = BTreeMap<String, String>;

/// The changes that bring a mirror's topics up to date.
#[derive(Default)]
pub(crate) struct Plan {
    /// The source's topics that are copied, or will be.
    pub(crate) topics: Vec<Rc<str>>,
    /// Each with its topic at the source.
    pub(crate) commands: Vec<(Rc<str>, Command)>,
    /// Why topics of the source are not copied, or not in full.
    pub(crate) problems: Vec<(Rc<str>, String)>,
    /// The source's encrypted topics, including those whose names are in use here.
    pub(crate) encrypted: Vec<Rc<str>>,
    /// The source's compacted topics.
    pub(crate) compacted: SortedSet<Rc<str>>,
    /// Whether a topic inherits ACLs.
    pub(crate) has_copies: bool,
    /// The source's topics that are read-only.
    pub(crate) read_only: SortedSet<Rc<str>>,
    /// The mirrored topics that the source has deleted.
    pub(crate) deleted: SortedSet<Rc<str>>,
    /// The local names of the mirrored topics that may inherit less here than at the source.
    pub(crate) outdated: SortedSet<String>,
    /// The source's topics that are copies of this cluster's, and are left out.
    cycles: SortedSet<Rc<str>>,
    /// Those among them that the metadata does not have yet.
    pub(crate) left_out: Vec<StartKey>,
    /// The topics to which each note applies.
    notes: SortedMap<String, Vec<Rc<str>>>,
}

impl Plan {
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        self.notes.iter().map(|(note, topics)| format!("{note} ({})", crate::admin::some_of(topics)))
    }
}

/// Returns whether a setting is copied only when its topic is created. Each cluster decides on its own tier, and encryption cannot change.
fn is_copied_once(key: &str) -> bool {
    key == ENCRYPTION || config::is_for_tier(key)
}

/// Returns the local settings for a topic with `replicas` replicas, and notes on those that differ from the source's.
fn translate(described: &[DescribeConfigsResourceResult<'_>], replicas: u16) -> (Settings, Vec<String>) {
    let defaults: SortedMap<&str, String> = SettingsInForce::default().values().collect();
    let (mut settings, mut notes) = (Settings::new(), Vec::new());
    for setting in described {
        let (key, Some(value)) = (&*setting.name, setting.value.as_deref()) else { continue };
        let mut value = config::normalized(key, value).into_owned();
        // A value from the source's broker settings is copied if it makes a difference.
        let is_wanted = setting.config_source == SET_ON_TOPIC
            || defaults.get(key).is_some_and(|default| *default != value);
        if !is_wanted
            || [READ_ONLY, HAS_MIRRORED_ACLS].contains(&key)
            || config::is_for_access(key)
            || key.ends_with(".replication.throttled.replicas")
        {
            continue;
        }
        if key.starts_with("flush.") {
            notes.push(format!("{key} is not copied: it would acknowledge records before they are synced"));
            continue;
        }
        if key == IN_SYNC_MIN && value.parse().is_ok_and(|needed: u16| needed > replicas) {
            notes.push(format!("{key}={value} becomes {replicas}, the number of replicas here"));
            value = replicas.to_string();
        }
        let entry = ConfigEntry { key: key.to_owned(), value };
        if config::check(&entry).is_ok() {
            notes.extend(
                config::difference(key, &entry.value)
                    .map(|difference| format!("{key}={}: {difference}", entry.value)),
            );
            settings.insert(entry.key, entry.value);
        } else {
            notes.push(format!("{key}={} is not supported", entry.value));
        }
    }
    (settings, notes)
}

/// Returns the value of a described setting.
pub(crate) fn value_of<'a>(described: &'a [DescribeConfigsResourceResult<'_>], key: &str) -> Option<&'a str> {
    described.iter().find(|it| it.name == key)?.value.as_deref()
}

/// Returns the local names of the topics whose ACLs a topic of the source inherits, and whether its copy has to be closed.
fn protection(
    mirror: &Mirror,
    described: &[DescribeConfigsResourceResult<'_>],
) -> Result<(Vec<String>, bool)> {
    let names = value_of(described, ACL_INHERIT_FROM).map(str::to_owned);
    // It may have been cut to the longest string of Kafka's protocol.
    if names.as_ref().is_some_and(|names| names.len() >= i16::MAX as usize) {
        return Err(format!(
            "its setting {ACL_INHERIT_FROM} is too long to be copied; give its queues several dead-letter topics"
        ));
    }
    // That is how release 0.4.0 closes a topic.
    let (closing, names): (Vec<_>, Vec<_>) =
        originals::names(names.as_ref()).partition(|name| name.ends_with(originals::PURGED_SUFFIX));
    let is_closed = !closing.is_empty()
        || value_of(described, ACL_CLOSED) == Some("true")
        || is_chained(mirror, described);
    Ok((names.into_iter().map(|name| [&mirror.options.prefix, name].concat()).collect(), is_closed))
}

/// Returns whether the source has ACLs for a topic that the mirror would have to copy, and cannot see.
fn is_chained(mirror: &Mirror, described: &[DescribeConfigsResourceResult<'_>]) -> bool {
    mirror.follows_acls() && value_of(described, HAS_MIRRORED_ACLS).is_some()
}

fn entries(settings: Settings) -> Vec<ConfigEntry> {
    settings.into_iter().map(|(key, value)| ConfigEntry { key, value }).collect()
}

/// Returns the command that gives a topic these settings, unless it has them.
fn alter(topic: &Topic, mut settings: Settings) -> Option<Command> {
    let is_stale = |key: &&String| {
        !is_copied_once(key)
            && !config::is_for_access(key)
            && *key != config::REDRIVE_JOURNALS
            && !key.ends_with(".throttled.replicas")
            && !settings.contains_key(*key)
    };
    let unset: Vec<String> = topic.configs.keys().filter(is_stale).cloned().collect();
    settings.retain(|key, value| !is_copied_once(key) && topic.configs.get(key) != Some(value));
    // An empty list would otherwise open it.
    if settings.get(ACL_INHERIT_FROM).is_some_and(String::is_empty) {
        settings.insert(ACL_CLOSED.to_owned(), true.to_string());
    }
    let alter =
        AlterTopic { name: topic.name.clone(), set: entries(settings), unset, ..AlterTopic::default() };
    (alter.set.len() + alter.unset.len() > 0).then_some(Command::Alter(alter))
}

/// Returns the command that stops a partition, unless it is stopped.
fn stop(topic: &MirroredTopic, id: PartitionId, reason: &str) -> Option<Command> {
    (!topic.stopped.contains_key(&id.index)).then(|| MirrorChange::Stop(id, reason.to_owned()).into_command())
}

impl Service<'_> {
    /// Checks that topics inherit here all that they do at the source, where that changes just before dead letters arrive. Returns why the
    /// records of some have to wait.
    pub(crate) async fn check_originals(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
        topics: SortedMap<Rc<str>, TopicId>,
    ) -> SortedMap<Rc<str>, String> {
        if topics.is_empty() {
            return SortedMap::new();
        }
        let resources = topics.keys().map(|name| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name,
            configuration_keys: Some(vec![ACL_INHERIT_FROM, ACL_CLOSED, HAS_MIRRORED_ACLS]),
        });
        let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let reply = client.send(self.host, address, &request).await;
        let response =
            reply.as_ref().map_err(Clone::clone).and_then(Reply::decode::<DescribeConfigsResponse<'_>>);
        let results: Result<SortedMap<String, _>> =
            response.map(|it| it.results.into_iter().map(|it| (it.resource_name.to_string(), it)).collect());
        let check_topic = |name: &str, id: TopicId| {
            let result =
                results.as_ref().map_err(Clone::clone)?.get(name).ok_or("its settings are not described")?;
            check(result.error_code, "its settings")?;
            let ((names, is_closed), catalog) = (protection(mirror, &result.configs)?, self.host.catalog());
            let is_protected = |topic: &Topic| {
                names.iter().all(|name| topic.originals().any(|it| it == name))
                    && (!is_closed || !catalog.inherits_acls() || catalog.is_closed(topic))
            };
            if catalog.by_id(id).is_some_and(is_protected) {
                Ok(())
            } else {
                Err(format!(
                    "its records wait until the settings {ACL_INHERIT_FROM} and {ACL_CLOSED} are copied"
                ))
            }
        };
        topics
            .iter()
            .filter_map(|(name, &id)| Some((Rc::clone(name), check_topic(name, id).err()?)))
            .collect()
    }

    /// Returns whether a drill copies a topic. The source's ACLs reach only those that a real mirror follows.
    fn is_drilled(&self, mirror: &Mirror, name: &str) -> bool {
        let catalog = self.host.catalog();
        let original = catalog.by_name(&[&mirror.options.prefix, name].concat());
        original.is_some_and(|topic| catalog.mirrors().unpromoted(topic.id).is_some())
            && check_name(&local_name(mirror, name)).is_ok()
    }

    /// Returns whether a topic that this cluster lacks is not to be created.
    fn is_left_out(&self, mirror: &Mirror, key: &StartKey) -> bool {
        let catalog = self.host.catalog();
        let is_listed =
            catalog.mirrors().by_name.get(&mirror.spec.name).is_some_and(|it| it.left_out.contains(key));
        let local = catalog.by_name(&key.0).and_then(|topic| catalog.mirrors().topics.get(&topic.id));
        is_listed && local.is_none_or(|it| it.mirror != mirror.spec.name)
    }

    /// Returns whether a topic of the source is promoted or left out.
    fn has_moved(&self, mirror: &Mirror, metadata: &Metadata, name: &str) -> bool {
        let (catalog, local) = (self.host.catalog(), local_name(mirror, name));
        let copy = catalog.by_name(&local).and_then(|topic| catalog.mirrors().topics.get(&topic.id));
        copy.is_some_and(|it| it.mirror == mirror.spec.name && it.state != TopicState::Mirroring)
            || metadata.topics.get(name).is_some_and(|it| self.is_left_out(mirror, &(local, it.id)))
    }

    /// Returns the followed topics whose dead-letter topic the source has, and the mirror has yet to create.
    pub(crate) fn topics_without_letters(&self, mirror: &Mirror, metadata: &Metadata) -> SortedSet<TopicId> {
        let catalog = self.host.catalog();
        let lacks_letters = |topic: &Topic| {
            let [letters, _] = default_dead_letter_topics(source_name(mirror, &topic.name));
            metadata.topics.contains_key(&*letters)
                && catalog.by_name(&local_name(mirror, &letters)).is_none()
                && !self.has_moved(mirror, metadata, &letters)
        };
        let topics = catalog.topics_of_mirror(&mirror.spec.name).map(|(topic, _)| topic);
        topics.filter(|topic| lacks_letters(topic)).map(|topic| topic.id).collect()
    }

    /// Returns the source's names of the topics that a mirror has and has not promoted.
    fn followed_topics(&self, mirror: &Mirror) -> Vec<Rc<str>> {
        let catalog = self.host.catalog();
        let topics =
            catalog.topics_of_mirror(&mirror.spec.name).filter(|(_, it)| it.state == TopicState::Mirroring);
        topics.map(|(topic, _)| source_name(mirror, &topic.name).into()).collect()
    }

    /// Fails unless all brokers of the source agree that it has deleted `topics`. One that has just started may know of none.
    pub(crate) async fn confirm_deleted(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        topics: &[&Rc<str>],
    ) -> Result<()> {
        let resources = topics.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name,
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let mut is_confirmed = !metadata.brokers.is_empty();
        for broker in &metadata.brokers {
            let reply = client.send(self.host, broker, &request).await?;
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            is_confirmed &=
                results.iter().all(|result| result.error_code == ErrorCode::UnknownTopicOrPartition);
        }
        is_confirmed
            .then_some(())
            .ok_or_else(|| "the source's brokers disagree on which topics exist".to_owned())
    }

    /// Returns the source's responses with the settings of `topics`, or only some `keys`.
    pub(crate) async fn describe_topics(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        topics: &[&Rc<str>],
        keys: Option<&[&str]>,
    ) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        for page in topics.chunks(TOPICS_PER_REQUEST) {
            let resources = page.iter().map(|name| DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: name,
                configuration_keys: keys.map(<[_]>::to_vec),
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            replies.push(client.send(self.host, &metadata.origin, &request).await?);
        }
        Ok(replies)
    }

    pub(crate) async fn plan_topics(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
    ) -> Result<Plan> {
        let (filter, cluster) = (Filter::of_topics(mirror)?, self.host.cluster_id().await?);
        let (mut names, mut plan) = (SortedSet::<Rc<str>>::new(), Plan::default());
        let topics = TopicNames::from_iter(metadata.topics.keys());
        let is_spelled_out = |name: &str| filter.spells_out(name) || filter.spells_out(topics.whole_of(name));
        let is_late = |name: &str| {
            topics.owners_of(name).any(|owner| self.has_moved(mirror, metadata, owner))
                && !self.has_moved(mirror, metadata, name)
        };
        let followed = SortedSet::from_iter(self.followed_topics(mirror));
        let is_selected = |name: &str| {
            filter.selects(name, &topics) || topics.owners_of(name).any(|owner| followed.contains(owner))
        };
        for name in metadata
            .topics
            .keys()
            .filter(|name| is_selected(name) && !is_internal(name) && ***name != *KEYS_TOPIC)
        {
            if **name == *SCHEMAS_TOPIC {
                names.extend(record_checks::copies_schemas(mirror, &filter).then(|| Rc::clone(name)));
            } else if is_late(name) {
                // Its copy would keep the queues of the promoted topic from writing letters.
                plan.notes.entry(LATE_PART.to_owned()).or_default().push(Rc::clone(name));
            } else if name.starts_with("__") && !is_spelled_out(name) {
                plan.notes.entry(RESERVED.to_owned()).or_default().push(Rc::clone(name));
            } else if !Scratch::is_topic(name) || is_spelled_out(name) {
                names.insert(Rc::clone(name));
            }
        }
        for name in filter.topic_names().filter(|&name| !metadata.topics.contains_key(name)) {
            plan.notes.entry(ABSENT.to_owned()).or_default().push(name.into());
        }
        // A topic that was dropped would be neither complete nor writable.
        for name in followed {
            if !filter.selects(&name, &topics) {
                plan.notes.entry(UNMATCHED.to_owned()).or_default().push(Rc::clone(&name));
            }
            names.insert(name);
        }
        if metadata.topics.contains_key(SCHEMAS_TOPIC)
            && !names.contains(SCHEMAS_TOPIC)
            && mirror.scratch.is_none()
        {
            plan.notes.entry(NO_SCHEMAS.to_owned()).or_default().push(SCHEMAS_TOPIC.into());
        }
        let names: Vec<&Rc<str>> = names.iter().collect();
        let replies = self.describe_topics(client, metadata, &names, None).await?;
        let mut results = Vec::new();
        for reply in &replies {
            results.extend(reply.decode::<DescribeConfigsResponse<'_>>()?.results);
        }
        // Two clusters that mirror each other, or a ring of them, would add their prefixes without end.
        let prefix = &mirror.options.prefix;
        for DescribeConfigsResult { resource_name: name, configs, .. } in &results {
            let is_cycle = value_of(configs, SOURCE_CLUSTER)
                .is_some_and(|source| source == cluster || name.contains(prefix));
            if is_cycle
                && !prefix.is_empty()
                && self.host.catalog().by_name(&local_name(mirror, name)).is_none()
            {
                plan.cycles.insert(Rc::from(&**name));
            }
        }
        for result in &results {
            let found = names.binary_search_by(|name| (***name).cmp(&*result.resource_name));
            let Ok(name) = found.map(|index| names[index]) else { continue };
            let is_unreadable =
                ![ErrorCode::None, ErrorCode::UnknownTopicOrPartition].contains(&result.error_code);
            let local = is_unreadable.then(|| local_name(mirror, name));
            plan.outdated.extend(local.filter(|name| self.host.catalog().by_name(name).is_some()));
            if !metadata.topics.contains_key(name) {
                // It may also be hidden from the mirror's user. Its partitions report either.
                plan.deleted.extend(
                    (result.error_code == ErrorCode::UnknownTopicOrPartition).then(|| Rc::clone(name)),
                );
            } else if plan.cycles.contains(name) {
                plan.notes.entry(CYCLE.to_owned()).or_default().push(Rc::clone(name));
                // The source cannot tell once this cluster has been restored under another id.
                let key = (local_name(mirror, name), metadata.topics[name].id);
                plan.left_out.extend((!self.is_left_out(mirror, &key)).then_some(key));
            } else if self.is_left_out(mirror, &(local_name(mirror, name), metadata.topics[name].id)) {
                plan.notes.entry(LEFT_OUT.to_owned()).or_default().push(Rc::clone(name));
            } else if mirror.scratch.is_none() || self.is_drilled(mirror, name) {
                plan.read_only
                    .extend((value_of(&result.configs, READ_ONLY) == Some("true")).then(|| Rc::clone(name)));
                let planned = check(result.error_code, "its settings")
                    .and_then(|()| self.plan_topic(mirror, metadata, name, &result.configs, &mut plan));
                let local =
                    Some(local_name(mirror, name)).filter(|it| self.host.catalog().by_name(it).is_some());
                plan.outdated.extend(
                    local.filter(|_| {
                        planned.as_ref().is_err_and(|it| ![NAME_TAKEN, RECREATED].contains(&&**it))
                    }),
                );
                plan.problems.extend(planned.err().map(|problem| (Rc::clone(name), problem)));
            }
        }
        if mirror.follows_acls() {
            self.plan_deletions(client, (mirror, metadata), &mut plan).await;
        }
        Ok(plan)
    }

    /// Records which topics the source has deleted or undeleted. It may remove their ACLs, so they are closed.
    async fn plan_deletions(
        &self,
        client: &mut Client,
        (mirror, metadata): (&Mirror, &Metadata),
        plan: &mut Plan,
    ) {
        let mut changes = Vec::new();
        for (topic, mirrored) in self.host.catalog().topics_of_mirror(&mirror.spec.name) {
            let name: Rc<str> = source_name(mirror, &topic.name).into();
            let is_deleted = plan.deleted.contains(&name);
            if mirrored.state == TopicState::Mirroring && mirrored.is_deleted_at_source != is_deleted {
                changes.push((name, topic.id, is_deleted));
            }
        }
        let deleted = Vec::from_iter(changes.iter().filter(|it| it.2).map(|it| &it.0));
        // Until that is certain, they gain no readers.
        if deleted.is_empty() || self.confirm_deleted(client, metadata, &deleted).await.is_ok() {
            let update = |(name, id, is_deleted)| {
                (name, MirrorUpdate::SetDeletedAtSource(id, is_deleted).into_command())
            };
            plan.commands.extend(changes.into_iter().map(update));
        }
    }

    fn plan_topic(
        &self,
        mirror: &Mirror,
        metadata: &Metadata,
        name: &Rc<str>,
        described: &[DescribeConfigsResourceResult<'_>],
        plan: &mut Plan,
    ) -> Result<()> {
        let (catalog, source) = (self.host.catalog(), &metadata.topics[name]);
        let (local, partitions) = (catalog.by_name(&local_name(mirror, name)), source.leaders.len() as u32);
        let replication_factor =
            local.map_or_else(|| default_replication_factor(&catalog), |topic| topic.replication_factor);
        let (mut settings, mut notes) = translate(described, replication_factor);
        if let Some(journals) = settings.get_mut(config::REDRIVE_JOURNALS) {
            let local =
                originals::names(Some(&*journals)).map(|name| [&mirror.options.prefix, name].concat());
            *journals = Vec::from_iter(local).join(",");
        }
        let (inherited, is_closed) = protection(mirror, described)?;
        plan.has_copies |= !inherited.is_empty();
        if !inherited.is_empty() && catalog.inherits_acls() {
            notes.push(format!(
                "readers also need `read` on {}, whose records it has copies of",
                inherited.join(",")
            ));
        }
        notes.extend(is_chained(mirror, described).then(|| CHAINED.to_owned()));
        // Only an operator of this cluster opens a topic. One that is closed forgets the originals that it has on neither cluster.
        let is_marked = local.is_some_and(|it| has_setting(&it.configs));
        let (kept, gone): (Vec<_>, Vec<_>) = (local.into_iter().flat_map(Topic::originals))
            .partition(|&name| !is_marked || catalog.by_name(name).is_some());
        if !gone.is_empty() {
            settings.insert(ACL_INHERIT_FROM.to_owned(), String::new());
        }
        for original in kept.into_iter().chain(inherited.iter().map(String::as_str)) {
            originals::inherit(&mut settings, original);
        }
        if is_closed {
            catalog.close(&mut settings);
        }
        if mirror.scratch.is_some() {
            originals::inherit(&mut settings, &[&*mirror.options.prefix, name].concat());
        }
        record_checks::translate(&catalog, mirror, local, &mut settings, &mut notes)?;
        let in_force = SettingsInForce::of(&settings);
        let is_first_copy =
            local.is_none_or(|it| catalog.mirrors().topics.get(&it.id).is_some_and(|it| it.is_first_copy));
        if is_first_copy
            && tombstone_lifetime(&in_force).is_some_and(|lifetime| lifetime < FIRST_COPY_TIME_MIN)
        {
            notes.push(SHORT_TOMBSTONE_LIFETIME.to_owned());
        }
        plan.compacted.extend(in_force.is_compacted().then(|| Rc::clone(name)));
        let is_encrypted = in_force.is_encrypted;
        plan.encrypted.extend(is_encrypted.then(|| Rc::clone(name)));
        let mut commands = Vec::new();
        if let Some(topic) = local {
            let mirrored =
                catalog.mirrors().topics.get(&topic.id).filter(|topic| topic.mirror == mirror.spec.name);
            let mirrored = mirrored.ok_or(NAME_TAKEN)?;
            match (mirrored.state, [source.id, TopicId::default()].contains(&mirrored.source)) {
                (TopicState::Mirroring, true) => {}
                // The partitions' leaders report a mirrored topic that was created again.
                (TopicState::Mirroring, false) | (_, true) => return Ok(()),
                (_, false) => return Err(RECREATED.to_owned()),
            }
            commands.extend(
                (partitions > topic.partitions)
                    .then(|| MirrorChange::AddPartitions(topic.id, partitions).into_command()),
            );
            commands.extend(alter(topic, settings));
            let gaps = catalog.restores().gaps.iter().filter(|(id, _)| id.topic == topic.id);
            commands.extend(gaps.filter_map(|(&id, _)| stop(mirrored, id, HAS_GAPS)));
            match (is_encrypted, topic.settings_in_force().is_encrypted) {
                (true, false) => {
                    plan.problems.push((Rc::clone(name), NOT_ENCRYPTED.to_owned()));
                    commands.extend(topic.partition_ids().filter_map(|id| stop(mirrored, id, NOT_ENCRYPTED)));
                }
                (false, true) => notes.push("it is encrypted here, but not at the source".to_owned()),
                _ => {}
            }
        } else {
            // A reversal may replace an encrypted topic with one that a producer has created during the failover.
            let local_name = local_name(mirror, name);
            if catalog.encrypts_new_topics() && local_name != SCHEMAS_TOPIC
                || catalog.former_encrypted_names().any(|it| it == local_name)
            {
                settings.insert(ENCRYPTION.to_owned(), "on".to_owned());
            }
            let id = TopicId::from_random([self.host.random(), self.host.random()]);
            let new =
                NewTopic { name: local_name, partitions, replication_factor, configs: entries(settings) };
            let (mirror, at) = (mirror.spec.name.clone(), self.host.now().wall);
            commands.push(
                MirrorChange::Follow { mirror, id, source: source.id, at, new: Some(new) }.into_command(),
            );
        }
        plan.topics.push(Rc::clone(name));
        plan.commands.extend(commands.into_iter().map(|command| (Rc::clone(name), command)));
        notes.into_iter().for_each(|note| plan.notes.entry(note).or_default().push(Rc::clone(name)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::{Catalog, Record};

    use super::*;

    #[test]
    fn other_settings_are_copied_although_encryption_differs() {
        let one = |key: &str, value: &str| Settings::from([(key.to_owned(), value.to_owned())]);
        for (local, mut source) in
            [(one(ENCRYPTION, "on"), Settings::new()), (Settings::new(), one(ENCRYPTION, "on"))]
        {
            let (mut catalog, id, name) = (Catalog::default(), TopicId([1; 16]), "orders".to_owned());
            let configs = entries(local);
            catalog.apply(&Record::CreateTopic {
                id,
                name,
                partitions: 1,
                replication_factor: 1,
                configs,
                assignment: None,
            });
            source.extend(one("retention.ms", "7"));
            let Some(Command::Alter(change)) = alter(catalog.by_id(id).unwrap(), source) else {
                panic!("no change")
            };
            assert_eq!((change.set, change.unset.len()), (entries(one("retention.ms", "7")), 0));
        }
    }
}
