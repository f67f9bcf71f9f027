//! Guards against what a cluster has forgotten when it continues on older metadata than the prefix's owner had.

use core::cell::RefCell;
use core::convert::Infallible;
use core::ops::Range;
use core::time::Duration;

use ringmain_base::units::format_exact_time;
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_metadata::restores::RestoreChange;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, TopicId};

use crate::lineage::Backups;
use crate::object::TOPICS;
use crate::port::{MetadataAge, Request};
use crate::remote::{Partitions, Result};
use crate::resume::Bucket;
use crate::service::Service;
use crate::{adoption, cut, restore};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const UNKNOWN: &str = "the prefix has records of these partitions, which were created after this cluster's metadata; restore their topics from a backup, or add partitions with one replica again on nodes with --adopt-later-records, before `ringmain tier claim` gives them up";
const DIVERGED: &str = "the claim gives up what a copy of this cluster has uploaded, unless that has been adopted; `ringmain backup list --from` names its backups";

#[derive(Default)]
pub(crate) struct State {
    /// Names the partitions that only the later history has, until the cluster owns the prefix.
    pub(crate) problem: RefCell<Option<String>>,
}

/// Keeps the shards informed whether the metadata may be outdated, and examines the prefix once each time that the cluster turns out not to
/// own it.
pub(crate) async fn run(service: &Service) -> Infallible {
    let (mut is_examined, mut sent) = (false, MetadataAge::Unconfirmed);
    loop {
        let is_disputed = service.ownership.problem().is_some();
        let role = service.node.role().await;
        let age = match (service.may_be_outdated(), is_disputed && role.controller.is_some()) {
            (false, _) if service.settings.adopts_later_records && !service.ownership.is_current.get() => {
                MetadataAge::Expected
            }
            (false, _) => MetadataAge::Current,
            (true, false) => MetadataAge::Unconfirmed,
            (true, true) => MetadataAge::Outdated,
        };
        if core::mem::replace(&mut sent, age) != age {
            service.node.shard_ids().for_each(|shard| service.send(shard, Request::SetMetadataAge(age)));
        }
        if !is_disputed {
            service.outdated.problem.take();
            is_examined = false;
        } else if !is_examined && role.is_controller() {
            let examined = examine(service).await;
            is_examined = examined
                .inspect_err(|error| tracing::debug!("the prefix is examined later: {error}"))
                .is_ok();
        }
        service.node.sleep(POLL_INTERVAL).await;
    }
}

async fn examine(service: &Service) -> Result<()> {
    let bucket = Bucket::read(service, &Backups::of_cluster(service).await?).await?;
    if !bucket.is_ahead() {
        return Ok(());
    }
    // This comes first, because a new retention.ms ends a hold. If it fails, the records need their protection all the more.
    let adopted = adoption::adopt_changes(service, &bucket, false).await;
    if service.may_be_outdated()
        || service.settings.adopts_later_records
        || !service.node.catalog().layout().recoveries().is_empty()
    {
        let topics = service.node.catalog().topics().map(|topic| topic.id).collect();
        protect_records(service, topics).await?;
    }
    let (mut partitions, mut unknown) = (Partitions::new(service.tier()?, TOPICS), SortedSet::new());
    while let Some((id, objects)) = partitions.next().await? {
        let is_unknown = id != PartitionId::METADATA && service.node.catalog().topic_of(id).is_none();
        unknown.extend((is_unknown && objects.iter().any(|object| bucket.is_later(object))).then_some(id));
    }
    let problem = cut::warning(&service.node.catalog(), &unknown, UNKNOWN);
    problem.iter().for_each(|problem| tracing::error!("{problem}"));
    service.outdated.problem.replace(problem);
    adopted
}

/// Names the partitions with records that a claim may give up. If the owner's history does not continue this cluster's, those cannot be adopted,
/// and become gaps for an operator who has asked for later records.
pub(crate) async fn report_divergence(service: &Service) -> Result<()> {
    let owner = Backups::of_prefix(service.tier()?).await?;
    let tokens = owner.unknown_tokens(&service.node.catalog());
    if tokens.is_empty() {
        return Ok(());
    }
    let adds_gaps =
        service.settings.adopts_later_records && owner.tokens_after(&service.node.catalog()).is_empty();
    let (mut partitions, mut diverged) = (Partitions::new(service.tier()?, TOPICS), SortedSet::new());
    while let Some((partition, objects)) = partitions.next().await? {
        let offsets = objects.iter().filter(|it| tokens.contains(&it.token)).map(|it| it.offsets.clone());
        let offsets = offsets.reduce(|all, next| all.start.min(next.start)..all.end.max(next.end));
        let is_known = service.node.catalog().topic_of(partition).is_some_and(|topic| !topic.is_internal());
        let Some(Range { start, end }) = offsets.filter(|_| is_known) else { continue };
        diverged.insert(partition);
        if adds_gaps {
            service.submit_restore(RestoreChange::AddGap { partition, start, end }).await?;
        }
    }
    cut::warning(&service.node.catalog(), &diverged, DIVERGED).iter().for_each(|it| tracing::warn!("{it}"));
    Ok(())
}

/// Keeps outdated metadata from deleting records of `topics`.
pub(crate) async fn protect_records(service: &Service, topics: Vec<TopicId>) -> Result<()> {
    pause_mirrors(service, &topics).await?;
    hold_retention(service, topics).await
}

/// Pauses the mirrors of `topics`. One that had been promoted would otherwise follow its source's log start into the later records.
async fn pause_mirrors(service: &Service, topics: &[TopicId]) -> Result<()> {
    let running: SortedSet<String> = {
        let catalog = service.node.catalog();
        let mirrors = catalog.mirrors();
        let followed = topics.iter().filter(|&&id| mirrors.unpromoted(id).is_some());
        let names = followed.filter_map(|id| Some(&mirrors.topics.get(id)?.mirror));
        names.filter(|name| mirrors.by_name.get(*name).is_some_and(|it| !it.is_paused)).cloned().collect()
    };
    for name in running {
        service.submit_command(MirrorUpdate::Pause(name.clone()).into_command()).await?;
        tracing::warn!(
            "mirror {name:?} is paused, because it may have been promoted after this older metadata"
        );
    }
    Ok(())
}

/// Spares the records of `topics` for a while, because their retention may have been raised in the metadata that is lost.
async fn hold_retention(service: &Service, mut topics: Vec<TopicId>) -> Result<()> {
    let now = service.node.runtime.now().wall;
    topics.retain(|&id| {
        let catalog = service.node.catalog();
        let topic = catalog.by_id(id).filter(|topic| !topic.is_internal());
        catalog.restores().hold(id) < Some(now)
            && topic.is_some_and(|it| it.settings_in_force().limits().retention_ms.is_some())
    });
    restore::hold_retention(service, &topics).await?;
    let catalog = service.node.catalog();
    for (topic, until) in topics.iter().filter_map(|&id| catalog.by_id(id).zip(catalog.restores().hold(id))) {
        tracing::warn!(
            "topic {:?} may have had a longer retention.ms than in this older metadata, which deletes records from {} on; to keep them, raise it with `ringmain topic alter`",
            topic.name,
            format_exact_time(until)
        );
    }
    Ok(())
}
