//! The operator's choice for a cluster that is [behind its bucket](crate::history): the bucket's history, or its own.

use core::time::Duration;

use futures_util::lock::Mutex;
use ringmain_metadata::adoption::{REPLACING, RESUMING};
use ringmain_metadata::audit_text::Description;
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_metadata::restores::{RestoreChange, Resume};
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, ProducerId, TopicId};

use crate::lineage::Backups;
use crate::object::TOPICS;
use crate::remote::{Error, Partitions, Result};
use crate::resume::Bucket;
use crate::service::Service;
use crate::{cut_reader, fill, history, ownership, restore};

/// How long a forced claim waits for the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Held while a choice is carried out.
pub(crate) type State = Mutex<()>;

/// On the controller: takes the metadata of the latest backup, unless the cluster's is more recent. The partitions then resume.
pub(crate) async fn adopt(service: &Service, bucket: &Bucket) -> Result<()> {
    let (_choosing, position) = (service.choice.lock().await, history::position(service).await);
    let backups = Backups::of_prefix(service.tier()?).await?;
    let later = match backups.last_own() {
        Some(last) => {
            Some(cut_reader::read_metadata(service.tier()?, &backups.load(&last.key).await?).await?)
        }
        None => None,
    };
    let own = service.node.catalog().clone();
    let (chosen_at, later_choice) =
        (own.restores().adopted_at, later.as_ref().and_then(|it| it.restores().adopted_at));
    let has_diverged = !bucket.is_ahead() && !backups.unknown_tokens(&own).is_empty();
    if position.closure.is_none() {
        return Ok(());
    } else if chosen_at != Some(REPLACING) && (has_diverged || chosen_at > later_choice) {
        return Err(Error::Invalid("each has a history of its own".to_owned()));
    } else if !fill::restoring(service).is_empty() {
        return Err(Error::Invalid("a topic is being restored".to_owned()));
    }
    let is_later = |later: &Catalog| {
        let has_other_tokens = later.storage().tokens.iter().any(|it| !own.storage().tokens.contains(it));
        chosen_at == Some(REPLACING) || has_other_tokens || history::has_later_metadata(bucket, &position)
    };
    if let Some(later) = later.filter(is_later) {
        if later.is_upgrade_final() && !own.is_upgrade_final() {
            return Err(Error::Retry("it needs the upgrade to be final; remove --hold-upgrade".to_owned()));
        }
        restore::check_access(service, &later).await.map_err(|error| Error::Retry(error.to_string()))?;
        service.submit_restore(RestoreChange::SetAdopted(REPLACING)).await?;
        let id = TopicId::from_random([service.node.runtime.random(), service.node.runtime.random()]);
        for record in own.adoption_records(&later, service.node.runtime.now().wall, id) {
            log(service, &record).await?;
        }
        restore::audit_access(&later, "(adoption)", bucket.latest_at.unwrap_or_default());
        allow_for_lost_changes(service, &later).await?;
    } else {
        allow_for_lost_changes(service, &own).await?;
    }
    tracing::warn!(
        "the cluster continues the history in its bucket; repeat the changes since its latest backup"
    );
    service.submit_restore(RestoreChange::SetAdopted(RESUMING)).await
}

/// On the controller: claims the prefix once all partitions have their later records.
pub(crate) async fn finish_adoption(service: &Service) -> Result<()> {
    let ends = ends(service).await;
    let is_open = |id: PartitionId| ends.get(&id).is_some_and(|&(_, is_closed)| !is_closed);
    let is_complete = user_partitions(&service.node.catalog()).into_iter().all(is_open);
    if is_complete { claim(service).await } else { Ok(()) }
}

/// On the controller: keeps the cluster's history, and takes the prefix from all others.
pub(crate) async fn claim(service: &Service) -> Result<()> {
    let (_choosing, position) = (service.choice.lock().await, history::position(service).await);
    let (backups, own) = (Backups::of_prefix(service.tier()?).await?, service.node.catalog().clone());
    if check_may_claim(&own)? || position.closure.is_some() || service.history.is_forced.get() {
        reserve_offsets(service, &backups).await?;
    }
    if position.closure.is_some() {
        allow_for_lost_changes(service, &own).await?;
    }
    ownership::take_over(service).await?;
    let at = backups.last().map(|last| last.at).unwrap_or_default().max(service.node.runtime.now().wall);
    service.submit_restore(RestoreChange::SetAdopted(at)).await?;
    history::set_closure(service, &position, None).await;
    // A restore would pass over the backups of the other history, or take them for this one's.
    service.backup.is_due_after_resume.set(backups.last().is_some());
    Ok(())
}

/// Like [`claim`]. If the store fails, the cluster opens without it.
pub(crate) async fn force_claim(service: &Service) -> Result<()> {
    let has_failed = service.tier()?.failure().is_some();
    if !has_failed && service.node.within(STORE_TIMEOUT, claim(service)).await.is_some_and(|it| it.is_ok()) {
        return Ok(());
    }
    if check_may_claim(&service.node.catalog())? {
        return Err(Error::Invalid("partitions still need their later records from the store".to_owned()));
    }
    if history::position(service).await.closure.is_some() {
        let own = service.node.catalog().clone();
        allow_for_lost_changes(service, &own).await?;
    }
    service.submit_restore(RestoreChange::SetAdopted(service.node.runtime.now().wall)).await?;
    rpc::call_all::<()>(&service.node, &Rpc::Open, rpc::TIMEOUT).await;
    Ok(())
}

/// Fails if a claim would leave parts of two histories. Returns whether it ends an adoption.
fn check_may_claim(catalog: &Catalog) -> Result<bool> {
    let (state, is_resuming) = (catalog.restores().adopted_at, !catalog.restores().resuming.is_empty());
    if state == Some(REPLACING) || state == Some(RESUMING) && is_resuming {
        let problem = "the cluster is adopting its later history, and then claims the prefix by itself";
        return Err(Error::Invalid(format!("{problem}; see `ringmain tier status`")));
    }
    Ok(state == Some(RESUMING))
}

/// Has partitions continue after the records that a claim gives up, because consumers may have read those.
async fn reserve_offsets(service: &Service, backups: &Backups<'_>) -> Result<()> {
    let (ends, own) = (ends(service).await, service.node.catalog().clone());
    let (tokens, mut partitions) = (backups.unknown_tokens(&own), Partitions::new(service.tier()?, TOPICS));
    while let Some((partition, objects)) = partitions.next().await? {
        let local = ends.get(&partition).map(|&(end, _)| end);
        let end = objects.iter().filter(|it| tokens.contains(&it.token)).map(|it| it.offsets.end).max();
        let is_known = own.topic_of(partition).is_some_and(|topic| !topic.is_internal());
        let Some(end) = end.filter(|_| is_known && end > local) else { continue };
        service.submit_restore(RestoreChange::ReserveOffsets { partition, end }).await?;
        if local.is_some() && !own.restores().resuming.contains_key(&partition) {
            let (plan, at) = (Resume { end, stays_in_tier: false }, service.node.runtime.now().wall);
            service.submit_restore(RestoreChange::BeginResume { partition, plan, at }).await?;
        }
    }
    Ok(())
}

/// Skips producer ids, spares old records for a while, and pauses the mirrors. Later producers, a longer retention or a promotion may be
/// among the changes that `chosen` lacks.
async fn allow_for_lost_changes(service: &Service, chosen: &Catalog) -> Result<()> {
    let next = ProducerId(chosen.producer_next().get() + restore::PRODUCER_ID_GAP);
    log(service, &Record::ProducerIds { next }).await?;
    let catalog = service.node.catalog().clone();
    for (name, _) in catalog.mirrors().by_name.iter().filter(|(_, it)| !it.is_paused && !it.is_promoted) {
        service.submit_command(MirrorUpdate::Pause(name.clone()).into_command()).await?;
    }
    let topics = Vec::from_iter(catalog.topics().filter(|it| !it.is_internal()).map(|it| it.id));
    restore::hold_retention(service, &topics).await
}

/// Closes a topic that is about to get records whose ACLs are unknown, if ACLs decide who reads it.
pub(crate) async fn close_topic(service: &Service, id: TopicId) -> Result<()> {
    let closing = {
        let catalog = service.node.catalog();
        let topic = catalog.by_id(id).filter(|_| catalog.permissions().count() > 0);
        topic.and_then(|topic| Some((topic.name.clone(), catalog.closing_record(topic)?)))
    };
    let Some((name, record)) = closing else { return Ok(()) };
    log(service, &record).await?;
    Description::new(format!("topic {name:?} closed")).log_as("(adoption)", "changed");
    tracing::warn!(
        "topic {name:?} is closed, because it gets records back whose ACLs are unknown; repeat later revocations, then run `ringmain topic open {name}`"
    );
    Ok(())
}

async fn log(service: &Service, record: &Record) -> Result<()> {
    service.submit_restore(RestoreChange::Adopt(record.encode())).await
}

fn user_partitions(catalog: &Catalog) -> Vec<PartitionId> {
    catalog.stored_topics().filter(|it| !it.is_internal()).flat_map(|it| it.partition_ids()).collect()
}

/// Responds to [`Rpc::Ends`].
pub(crate) async fn local_ends(service: &Service) -> Vec<(PartitionId, (Offset, bool))> {
    let partitions = user_partitions(&service.node.catalog());
    let statuses = service.node.all_statuses(&partitions).await;
    statuses.into_iter().map(|it| (it.partition, (it.end, it.awaits_resume))).collect()
}

async fn ends(service: &Service) -> SortedMap<PartitionId, (Offset, bool)> {
    let nodes = rpc::call_all::<Vec<(PartitionId, (Offset, bool))>>(&service.node, &Rpc::Ends, rpc::TIMEOUT);
    nodes.await.into_values().flatten().collect()
}
