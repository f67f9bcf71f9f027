//! Has the copies that no longer get settings from the source follow their originals when those are undeleted there under other names.
//! Such a copy is in the trash here, or the source has deleted its topic.

use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::config::DEAD_LETTERS;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::describe_configs::DescribeConfigsResponse;
use ringmain_wire::native::mirror::TopicState;

use crate::service::{local_name, source_name};
use crate::source::{Client, Metadata};
use crate::topics::{Plan, inherited, value_of};
use crate::{Result, Service};

/// Returns those copies, with the ids of their topics at the source.
fn detached<'a>(
    catalog: &'a Catalog,
    mirror: &'a Mirror,
    metadata: &'a Metadata,
) -> impl Iterator<Item = (&'a Topic, TopicId)> {
    let deleted = catalog.topics_of_mirror(&mirror.spec.name).filter(|(topic, it)| {
        let source = metadata.topics.get(source_name(mirror, &topic.name));
        it.state == TopicState::Mirroring && source.is_none_or(|source| source.id != it.source)
    });
    let trashed = catalog.mirrors().trashed.iter().filter(|(_, (name, _))| *name == mirror.spec.name);
    let trashed = trashed.filter_map(|(&id, &(_, source))| Some((catalog.by_id(id)?, source)));
    deleted.map(|(topic, it)| (topic, it.source)).chain(trashed).filter(|(_, id)| *id != TopicId::default())
}

impl Service<'_> {
    pub(crate) async fn plan_renames(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        plan: &mut Plan,
    ) -> Result<()> {
        // Originals are known only by name. A renamed topic inherits from its former one, and so does a restored copy, which counts too.
        let mut later_names = SortedMap::<String, Vec<String>>::new();
        if detached(&self.host.catalog(), mirror, metadata).any(|(copy, _)| copy.originals().next().is_some())
        {
            for reply in
                self.describe_topics(client, metadata, &Vec::from_iter(metadata.topics.keys())).await?
            {
                let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
                for topic in results.iter().filter(|it| value_of(&it.configs, DEAD_LETTERS) != Some("true")) {
                    for former in inherited(mirror, &topic.configs)? {
                        later_names.entry(former).or_default().push(local_name(mirror, &topic.resource_name));
                    }
                }
            }
        }
        let by_id: SortedMap<_, _> = metadata.topics.iter().map(|(name, topic)| (topic.id, name)).collect();
        let catalog = self.host.catalog();
        for (copy, source) in detached(&catalog, mirror, metadata) {
            let of_originals = copy.originals().filter_map(|name| later_names.get(name)).flatten().cloned();
            let own = by_id.get(&source).map(|name| local_name(mirror, name));
            for name in SortedSet::from_iter(of_originals.chain(own)) {
                if name != copy.name && copy.originals().all(|it| it != name) {
                    plan.renames.push(match catalog.trashed_at(copy.id) {
                        Some(_) => {
                            MirrorUpdate::Inherit { topic: copy.id, name: name.clone() }.into_command()
                        }
                        None => Command::Alter(copy.inherit(name.clone())),
                    });
                }
                plan.originals.insert(name);
            }
        }
        Ok(())
    }
}
