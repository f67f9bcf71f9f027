//! Has the copies that no longer get settings from the source follow their originals when those get other names or originals there.
//! Such a copy is or was in the trash here, or the source has deleted its topic, perhaps before a reversal, or it was made here of a
//! mirrored topic that has been purged since.

use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::config::originals::is_qualified;
use ringmain_metadata::config::{ACL_INHERIT_FROM, DEAD_LETTERS};
use ringmain_metadata::controller::Command;
use ringmain_metadata::inherited_acls::{HAS_TOPIC_ID_RESOURCE, TOPIC_ID_RESOURCE};
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use ringmain_wire::native::mirror::TopicState;

use crate::service::{local_name, source_name};
use crate::source::{Client, Metadata};
use crate::topics::{Plan, TOPICS_PER_REQUEST, inherited, value_of};
use crate::{Result, Service};

/// Returns those copies, with the ids of their topics at the source. A reversed mirror knows none for those that its predecessor has not had.
fn detached<'a>(
    catalog: &'a Catalog,
    mirror: &Mirror,
    metadata: &Metadata,
    filter: &Filter,
) -> Vec<(&'a Topic, Option<TopicId>)> {
    let mirrors = catalog.mirrors();
    let is_later = |topic: &Topic| {
        mirrors.by_name.get(&mirror.spec.name).is_some_and(|it| it.later_topics.contains(&topic.id))
    };
    let purged = mirrors.purged.iter().filter(|it| it.mirror == mirror.spec.name);
    let purged: SortedSet<&str> = purged
        .flat_map(|it| &it.names)
        .map(|it| &**it)
        .filter(|name| catalog.by_name(name).is_none())
        .collect();
    let source_of = |topic: &Topic| {
        let current = metadata.topics.get(source_name(mirror, &topic.name)).map(|it| it.id);
        match (mirrors.topics.get(&topic.id), mirrors.detached.get(&topic.id)) {
            (Some(it), _) => {
                let is_followed = it.mirror == mirror.spec.name && it.state == TopicState::Mirroring;
                (is_followed && current != Some(it.source)).then_some(Some(it.source))
            }
            (_, Some((name, source))) => (*name == mirror.spec.name).then_some(Some(*source)),
            _ => {
                let is_reversed = mirror.options.adopts_acls && !topic.is_internal() && !is_later(topic);
                // A topic that is still stored here passes its new names on by itself.
                let is_own_copy = topic.originals().any(|name| purged.contains(name));
                (is_reversed && current.is_none() && filter.matches(&topic.name) || is_own_copy)
                    .then_some(None)
            }
        }
    };
    let copies = catalog.stored_topics().filter_map(|topic| Some((topic, source_of(topic)?)));
    copies.filter(|(_, source)| *source != Some(TopicId::default())).collect()
}

/// Returns the names by which alone a copy's originals are known.
fn original_names<'a>(
    &(copy, source): &(&'a Topic, Option<TopicId>),
) -> impl Iterator<Item = &'a str> + use<'a> {
    copy.originals().chain(source.is_none().then_some(&*copy.name))
}

/// A topic of the source that inherits from a name. It may have had that name, or be a copy, which looks the same.
struct Heir {
    name: String,
    accepts_dead_letters: bool,
}

impl Service<'_> {
    /// Returns the source's topics by the names that they inherit from. Leaves out the names of topics that are known to have kept theirs.
    async fn find_heirs(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
    ) -> Result<SortedMap<String, Vec<Heir>>> {
        let is_followed = |name: &String| {
            let catalog = self.host.catalog();
            let mirrored = catalog.by_name(name).and_then(|topic| catalog.mirrors().topics.get(&topic.id));
            mirrored
                .zip(metadata.topics.get(source_name(mirror, name)))
                .is_some_and(|(it, source)| it.source == source.id)
        };
        let (topics, mut heirs) = (Vec::from_iter(metadata.topics.keys()), SortedMap::<_, Vec<_>>::new());
        for reply in
            self.describe_topics(client, metadata, &topics, Some(&[ACL_INHERIT_FROM, DEAD_LETTERS])).await?
        {
            for topic in reply.decode::<DescribeConfigsResponse<'_>>()?.results {
                let accepts_dead_letters = value_of(&topic.configs, DEAD_LETTERS) == Some("true");
                // A list that is too long is a problem only of a topic that is copied.
                for former in inherited(mirror, |_| true, &topic.configs)
                    .into_iter()
                    .flatten()
                    .filter(|it| !is_followed(it))
                {
                    heirs
                        .entry(former)
                        .or_default()
                        .push(Heir { name: local_name(mirror, &topic.resource_name), accepts_dead_letters });
                }
            }
        }
        Ok(heirs)
    }

    /// Returns the names that protect each of these topics at the source, as far as it knows and tells.
    async fn find_protecting_names(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        ids: &[TopicId],
    ) -> Result<SortedMap<String, Vec<String>>> {
        // Kafka would log every such request as an error.
        let any = Vec::from_iter(metadata.topics.keys().take(ids.len().min(1)));
        for reply in self.describe_topics(client, metadata, &any, Some(&[HAS_TOPIC_ID_RESOURCE])).await? {
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            if results.iter().any(|topic| topic.error_code == ErrorCode::None && topic.configs.is_empty()) {
                return Ok(SortedMap::new());
            }
        }
        let mut names = SortedMap::new();
        for page in Vec::from_iter(ids.iter().map(TopicId::to_string)).chunks(TOPICS_PER_REQUEST) {
            let resources = page.iter().map(|id| DescribeConfigsResource {
                resource_type: TOPIC_ID_RESOURCE,
                resource_name: id,
                configuration_keys: None,
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            let reply = client.send(self.host, &metadata.origin, &request).await?;
            for topic in reply.decode::<DescribeConfigsResponse<'_>>()?.results {
                names.insert(
                    topic.resource_name.to_string(),
                    inherited(mirror, |_| true, &topic.configs).unwrap_or_default(),
                );
            }
        }
        Ok(names)
    }

    pub(crate) async fn plan_renames(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        plan: &mut Plan,
    ) -> Result<()> {
        let filter = Filter::of_topics(mirror)?;
        let needs_heirs = detached(&self.host.catalog(), mirror, metadata, &filter)
            .iter()
            .flat_map(original_names)
            .next()
            .is_some();
        let heirs =
            if needs_heirs { self.find_heirs(client, mirror, metadata).await? } else { SortedMap::new() };
        let ids = Vec::from_iter(
            detached(&self.host.catalog(), mirror, metadata, &filter).iter().filter_map(|(_, id)| *id),
        );
        let protecting = self.find_protecting_names(client, mirror, metadata, &ids).await?;
        let by_id: SortedMap<_, _> = metadata.topics.iter().map(|(name, topic)| (topic.id, name)).collect();
        let catalog = self.host.catalog();
        for purged in catalog.mirrors().purged.iter().filter(|it| it.mirror == mirror.spec.name) {
            let current = by_id.get(&purged.source).filter(|_| purged.source != TopicId::default());
            let new =
                current.map(|name| local_name(mirror, name)).filter(|name| !purged.names.contains(name));
            for name in purged.names.iter().skip(1).chain(&new) {
                plan.originals.entry(name.clone()).or_default();
            }
            let inherit = |name| MirrorUpdate::Inherit { topic: purged.id, name }.into_command();
            plan.renames.extend(current.zip(new).map(|(&topic, name)| (topic.clone(), inherit(name))));
        }
        for it @ (copy, source) in detached(&catalog, mirror, metadata, &filter) {
            let mut names = SortedSet::from_iter(
                source.and_then(|id| by_id.get(&id)).map(|name| local_name(mirror, name)),
            );
            names.extend(
                source
                    .and_then(|id| protecting.get(&id.to_string()))
                    .into_iter()
                    .flatten()
                    .filter(|it| **it != copy.name)
                    .cloned(),
            );
            for former in original_names(&it) {
                // Any other dead-letter topic only has letters from there.
                let may_be_renamed = |heir: &&Heir| {
                    !heir.accepts_dead_letters || former == copy.name && copy.accepts_dead_letters()
                };
                names.extend(
                    heirs
                        .get(former)
                        .into_iter()
                        .flatten()
                        .filter(may_be_renamed)
                        .map(|heir| heir.name.clone()),
                );
            }
            if source.is_some() {
                // The source knows nothing of the names that were given here.
                let own = (!catalog.was_renamed(copy.id)).then_some(&*copy.name);
                let all = names
                    .iter()
                    .map(|it| &**it)
                    .chain(copy.originals())
                    .chain(own)
                    .filter(|it| !is_qualified(it));
                let is_unshared = |name: &&str| catalog.by_name(name).is_none_or(|it| it.id == copy.id);
                plan.detached.extend(all.filter(is_unshared).map(str::to_owned));
            }
            for name in names {
                if name != copy.name && copy.originals().all(|it| it != name) {
                    let command = match catalog.trashed_at(copy.id) {
                        Some(_) => {
                            MirrorUpdate::Inherit { topic: copy.id, name: name.clone() }.into_command()
                        }
                        None => Command::Alter(copy.inherit(name.clone())),
                    };
                    plan.renames.push((source_name(mirror, &copy.name).into(), command));
                }
                plan.originals.entry(name).or_default();
            }
        }
        Ok(())
    }
}
