//! Deletes expired backups, and the objects that neither the tier nor a backup needs. Runs on the controller.

use core::cell::Cell;
use core::cmp::Reverse;
use core::convert::Infallible;
use core::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use ringmain_metadata::catalog::Catalog;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::bucket::{BucketError, ErrorKind};
use crate::cut::{self, Cut};
use crate::leader::{self, BACKUP_LEASE};
use crate::lineage::Lineage;
use crate::object::{Chain, ObjectName, TOPICS};
use crate::remote::{Error, Partitions, Result};
use crate::service::Service;
use crate::{backup, fill, ownership, scrub};

/// The bucket is listed at least this often, for objects that arrived after their topic was deleted.
const SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// How far the clocks of two nodes are expected to differ at most.
pub(crate) const CLOCK_SKEW_MS: i64 = 60 * 60 * 1_000;
/// How long after a cut its records may be uploaded.
const UPLOAD_DELAY_MS: i64 = 7 * 24 * 60 * 60 * 1_000;
/// How soon a cleanup is repeated that an unavailable store or an election has interrupted.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const CONCURRENT_REQUESTS: usize = 8;
/// The number of objects that are deleted on the strength of one check of the ownership.
const ROUND_OBJECTS: usize = 100_000;

pub(crate) async fn run(service: &Service) -> Infallible {
    // When the bucket was last listed, and the catalog's version and the cuts at the time.
    let mut swept = None;
    let mut interval = service.settings.cleanup_interval;
    loop {
        service.node.sleep(interval).await;
        interval = service.settings.cleanup_interval;
        if !service.node.role().await.is_controller()
            || service.ownership.token().is_err()
            || !fill::restoring(service).is_empty()
            || !service.node.catalog().restores().resuming.is_empty()
        {
            continue;
        }
        let cleaned = async {
            let keep_from = keep_from(service).await?;
            let kept = expire_cuts(service, keep_from).await?;
            drop(service.node.catalog());
            let state = (
                service.node.catalog_version(),
                kept.count,
                kept.oldest.as_ref().map(|cut| cut.at),
                kept.last_foreign,
                service.backup.pending_topics.borrow().len(),
                is_backing_up(service),
            );
            if swept.is_none_or(|(at, before)| before != state || service.node.now() >= at + SWEEP_INTERVAL)
                && sweep(service, &kept, keep_from).await?
            {
                swept = Some((service.node.now(), state));
            }
            Ok(())
        };
        let result: Result<()> = cleaned.await;
        service.backup.is_blocked.set(false);
        let damage = result.as_ref().err().filter(|error| matches!(error, Error::Damaged(_)));
        let remedy = "nothing is deleted until that backup expires, or its object is put back or removed";
        service.backup.cleanup_problem.replace(damage.map(|error| format!("{error}; {remedy}")));
        if let Err(error) = result {
            tracing::warn!("unneeded objects are deleted later: {error}");
            if matches!(
                error,
                Error::Retry(_) | Error::Store(BucketError { kind: ErrorKind::Unavailable, .. })
            ) {
                interval = interval.min(RETRY_INTERVAL);
            }
        }
    }
}

/// Returns the time from which backups are kept.
async fn keep_from(service: &Service) -> Result<TimestampMs> {
    let status = service.node.statuses(&[PartitionId::METADATA]).await.pop();
    let now =
        status.ok_or_else(|| Error::Retry("this node is no longer the controller".to_owned()))?.trusted_time;
    let keep_ms = i64::try_from(service.settings.backup_keep.as_millis()).unwrap_or(i64::MAX);
    Ok(TimestampMs(now.get().saturating_sub(keep_ms)))
}

/// The cuts that have not expired.
struct Kept {
    /// The number of the cluster's own, the oldest of them, and the key of the latest.
    count: usize,
    oldest: Option<Cut>,
    latest: Option<String>,
    /// The time of the last of the others, which are from a copy of the cluster or from before a recovery.
    last_foreign: Option<TimestampMs>,
}

/// Deletes the cuts that have expired.
async fn expire_cuts(service: &Service, keep_from: TimestampMs) -> Result<Kept> {
    let tier = service.tier()?;
    let cuts = cut::list(tier).await?;
    let lineage = Lineage::of(&service.node.catalog());
    let latest = cuts.iter().rfind(|cut| lineage.has(cut)).map(|cut| cut.at);
    let (mut own, mut foreign): (Vec<_>, Vec<_>) =
        cuts.into_iter().partition(|cut| service.node.catalog().storage().tokens.contains(&cut.token));
    // The last cut before the limit shows the cluster as it was at the limit.
    let count = own.partition_point(|cut| cut.at <= keep_from).saturating_sub(1);
    let expired: Vec<_> = own
        .drain(..count)
        .chain(foreign.extract_if(.., |cut| cut.at < keep_from && Some(cut.at) != latest))
        .collect();
    if !expired.is_empty() {
        ownership::confirm(service).await?;
    }
    // Oldest first, because the objects that are kept depend on the oldest cut.
    for cut in expired {
        tier.delete(&cut.key).await?;
    }
    let oldest = match own.first() {
        Some(oldest) => Some(cut::load(tier, &oldest.key).await?),
        None => None,
    };
    Ok(Kept {
        count: own.len(),
        oldest,
        latest: own.pop().map(|cut| cut.key),
        last_foreign: foreign.last().map(|cut| cut.at),
    })
}

/// Returns whether leaders may count on what they have uploaded for a backup, as they do until their lease ends.
fn is_backing_up(service: &Service) -> bool {
    leader::backs_up(service)
        || service.backup.active_at.get().is_some_and(|at| service.node.now() < at + 2 * BACKUP_LEASE)
}

/// Returns the key of the cluster's last cut.
async fn last_key(service: &Service) -> Result<Option<String>> {
    Ok(backup::own_cuts(service).await?.pop().map(|cut| cut.key))
}

/// What a sweep decides by.
struct Horizon<'a> {
    service: &'a Service,
    kept: &'a Kept,
    keep_from: TimestampMs,
    is_backing_up: bool,
    /// The latest kept cut, unless it is damaged.
    latest: Option<Cut>,
    /// The last cut and its key while no backups are made. Nothing then needs the records after it.
    last: Option<(String, Cut)>,
}

impl<'a> Horizon<'a> {
    /// Returns `None` if the sweep has to wait for the first backup.
    async fn load(service: &'a Service, kept: &'a Kept, keep_from: TimestampMs) -> Result<Option<Self>> {
        let (tier, is_backing_up) = (service.tier()?, is_backing_up(service));
        if is_backing_up && kept.oldest.is_none() {
            return Ok(None);
        }
        service.backup.is_blocked.set(!is_backing_up);
        let last = match if is_backing_up { None } else { last_key(service).await? } {
            Some(_) if kept.oldest.is_none() => return Ok(None),
            Some(key) => Some((key.clone(), cut::load(tier, &key).await?)),
            None => None,
        };
        let latest = match &kept.latest {
            Some(key) => match cut::load(tier, key).await {
                Err(Error::Damaged(_)) => None,
                loaded => Some(loaded?),
            },
            None => None,
        };
        Ok(Some(Self { service, kept, keep_from, is_backing_up, latest, last }))
    }

    /// Returns the only cut. Objects must not have to wait for a further one: a full store takes none, and without an interval none may be
    /// made.
    fn only(&self) -> Option<&Cut> {
        self.kept.oldest.as_ref().filter(|_| self.kept.count == 1)
    }

    fn needs(&self, object: &ObjectName) -> bool {
        let (catalog, id) = (self.service.node.catalog(), object.partition);
        let is_purged = id != PartitionId::METADATA && catalog.by_id(id.topic).is_none();
        if is_purged && self.service.backup.pending_topics.borrow().contains(&id.topic) {
            return true;
        }
        let is_in_no_cut = (is_purged || !self.is_backing_up)
            && self.only().is_some_and(|only| is_beyond(object, only))
            || self.last.as_ref().is_some_and(|(_, last)| is_after_cut(object, last));
        let oldest = self.kept.oldest.as_ref().filter(|_| !is_in_no_cut);
        // A cut with an unknown token may need any object of its time, also of topics that this cluster does not know.
        let is_unknown = !catalog.storage().tokens.contains(&object.token) || oldest.is_none();
        is_unknown
            && self.kept.last_foreign.is_some_and(|at| object.uploaded.get() < at.get() + UPLOAD_DELAY_MS)
            || id == PartitionId::METADATA
                && oldest.is_some_and(|it| Some(it.at) < catalog.restores().rewound_at)
            || is_needed(object, &catalog, [oldest, self.latest.as_ref()], self.keep_from)
    }

    /// Removes the objects that a cut refers to. [`Self::needs`] reads only the oldest and the latest cut, and judges by dates where their
    /// offsets say nothing, but the uploader's clock may have been wrong. Only such objects cause the other cuts to be read. If that
    /// fails, they are all removed.
    async fn spare_referenced(&self, objects: &mut Vec<ObjectName>) -> Result<()> {
        let Some(oldest) = &self.kept.oldest else { return Ok(()) };
        let tokens = self.service.node.catalog().storage().tokens.clone();
        let mut doubtful = Vec::from_iter(objects.extract_if(.., |object| !is_before_cut(object, oldest)));
        if !doubtful.is_empty() {
            let (tier, names) = (self.service.tier()?, backup::own_cuts(self.service).await?);
            let mut cuts = futures_util::stream::iter(&names)
                .map(|name| cut::load(tier, &name.key))
                .buffered(CONCURRENT_REQUESTS);
            while !doubtful.is_empty()
                && let Some(loaded) = cuts.next().await
            {
                match loaded {
                    Err(Error::Damaged(_)) => {}
                    loaded => {
                        let cut = loaded?;
                        doubtful.retain(|object| !refers_to(&cut, object, &tokens));
                    }
                }
            }
        }
        objects.append(&mut doubtful);
        Ok(())
    }

    /// Returns whether a cut has been made that may need objects which [`Self::needs`] gives up.
    async fn is_outdated(&self) -> Result<bool> {
        if self.is_backing_up && self.only().is_none() {
            return Ok(false);
        }
        let key = last_key(self.service).await?;
        Ok(!self.is_backing_up && key.as_ref() != self.last.as_ref().map(|(key, _)| key)
            || self.only().is_some() && key != self.kept.latest)
    }
}

/// Deletes the objects that are not needed. Returns false if it has to wait for the first backup, or was overtaken by a new one.
async fn sweep(service: &Service, kept: &Kept, keep_from: TimestampMs) -> Result<bool> {
    let Some(horizon) = Horizon::load(service, kept, keep_from).await? else { return Ok(false) };
    let tier = service.tier()?;
    // Cuts with unknown tokens would not accept all objects that replace others.
    let may_replace = kept.last_foreign.is_none();
    let (mut partitions, damaged) = (Partitions::new(tier, TOPICS), scrub::marked(tier).await?);
    let (mut unneeded, mut replaced, mut rejection) = (Vec::new(), Vec::new(), None);
    loop {
        let partition = partitions.next().await?;
        let is_last = partition.is_none();
        if let Some((_, objects)) = partition {
            let (mut needed, others): (Vec<_>, Vec<_>) =
                objects.into_iter().partition(|object| horizon.needs(object));
            unneeded.extend(others);
            needed.retain(|object| {
                may_replace && service.node.catalog().storage().tokens.contains(&object.token)
            });
            replaced.extend(find_replaced(needed, &damaged));
        }
        let count = unneeded.len() + replaced.len();
        if count >= ROUND_OBJECTS || is_last && count > 0 {
            // The catalog may have been older than the listing. After this it is not.
            ownership::confirm(service).await?;

            unneeded.retain(|object| !horizon.needs(object));
            rejection = horizon.spare_referenced(&mut unneeded).await.err().or(rejection);
            let keys: SortedSet<String> =
                unneeded.drain(..).chain(replaced.drain(..)).map(|object| object.key()).collect();
            if horizon.is_outdated().await? {
                return Ok(false);
            }
            rejection = delete(service, &keys).await?.or(rejection);
        }
        if is_last {
            return rejection.map_or(Ok(true), Err);
        }
    }
}

/// Deletes objects. Returns the store's last rejection: an object under a legal hold, for example, must not keep the others.
async fn delete(service: &Service, keys: &SortedSet<String>) -> Result<Option<Error>> {
    let (tier, rejection) = (service.tier()?, Cell::new(None));
    let delete = async |key: &String| {
        service.ownership.token()?;
        match tier.delete(key).await {
            Err(error @ Error::Store(BucketError { kind: ErrorKind::Rejected, .. })) => {
                rejection.set(Some(error));
                Ok(())
            }
            deleted => deleted,
        }
    };
    futures_util::stream::iter(keys).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, delete).await?;
    tracing::debug!("deleted {} objects that are no longer needed", keys.len());
    Ok(rejection.take())
}

/// Returns those of a partition's objects whose records are all in later uploads, which every cut [accepts](Cut::accepts) in their place.
fn find_replaced(mut objects: Vec<ObjectName>, damaged: &SortedSet<String>) -> Vec<ObjectName> {
    objects.sort_by_key(|object| Reverse(object.precedence()));
    // For each chain, the objects that stay, by their ends.
    let mut kept = SortedMap::<(Option<Chain>, Offset), ObjectName>::new();
    let mut replaced = Vec::new();
    for object in objects {
        // A partition reuses offsets only in another recovery generation.
        let can_replace = |other: &ObjectName| {
            other.chain == object.chain
                && other.last_epoch <= object.last_epoch
                && other.leader_epoch.recovery_generation() == object.leader_epoch.recovery_generation()
        };
        let mut next = object.offsets.start;
        while let Some((_, other)) = kept.range((object.chain, next.plus(1))..).next()
            && next < object.offsets.end
            && other.offsets.start <= next
            && can_replace(other)
        {
            next = other.offsets.end;
        }
        if next >= object.offsets.end {
            replaced.push(object);
        } else if !damaged.contains(&object.key()) {
            kept.entry((object.chain, object.offsets.end)).or_insert(object);
        }
    }
    replaced
}

/// Returns whether an object has only records that were written after a cut, and after all earlier ones.
fn is_after_cut(object: &ObjectName, cut: &Cut) -> bool {
    object.uploaded.get() > cut.at.get() + CLOCK_SKEW_MS && is_beyond(object, cut)
}

/// Returns whether an object precedes a cut by its offsets or its chain, and so all later cuts too.
fn is_before_cut(object: &ObjectName, cut: &Cut) -> bool {
    cut.entry(object.partition).is_some_and(|entry| {
        match (object.chain, entry.location.and_then(|location| location.chain)) {
            // A later leader may have reused the offsets after a loss of records.
            (None, None) => object.offsets.end <= entry.start && object.last_epoch <= entry.epoch,
            (Some(chain), Some(current)) => chain < current,
            _ => false,
        }
    })
}

/// Returns whether a restore of a cut may read an object.
fn refers_to(cut: &Cut, object: &ObjectName, tokens: &SortedSet<u64>) -> bool {
    cut.entry(object.partition).is_some_and(|entry| {
        object.offsets.start < entry.end
            && entry.start < object.offsets.end
            && (cut.selects(entry, object) || cut.accepts(entry, object, tokens))
    })
}

/// Returns whether an object has none of a cut's offsets.
fn is_beyond(object: &ObjectName, cut: &Cut) -> bool {
    cut.entry(object.partition).is_none_or(|entry| object.offsets.start >= entry.end)
}

/// Decides on an object, given the oldest and the latest cut. Starts and chains only advance, so no cut needs what lies before the oldest.
fn is_needed(
    object: &ObjectName,
    catalog: &Catalog,
    [oldest, latest]: [Option<&Cut>; 2],
    keep_from: TimestampMs,
) -> bool {
    if !catalog.storage().tokens.contains(&object.token) {
        return object.uploaded >= keep_from;
    }
    let topic = catalog.topic_of(object.partition);
    let start = catalog.storage().starts.get(&object.partition);
    let is_tiered = topic.is_some_and(|topic| catalog.is_tiered(topic)) && object.chain.is_none();
    if is_tiered && start.is_none_or(|start| object.offsets.end > start.offset) {
        return true;
    }
    let Some(oldest) = oldest else { return false };
    let is_after = |skew_ms| object.uploaded.get() + skew_ms >= oldest.at.get();
    let Some(entry) = oldest.entry(object.partition) else {
        return topic.is_some() || is_after(CLOCK_SKEW_MS);
    };
    match (object.chain, entry.location.and_then(|location| location.chain)) {
        (None, None) => object.offsets.end > entry.start || is_after(0),
        (Some(chain), Some(oldest)) => chain >= oldest,
        // The cleanup policy has changed.
        (Some(_), None) => is_after(CLOCK_SKEW_MS),
        (None, Some(_)) => {
            let chain = latest.and_then(|cut| cut.entry(object.partition)?.location?.chain);
            is_after(CLOCK_SKEW_MS) || topic.is_some() && chain.is_none()
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_metadata::storage::StorageChange;
    use ringmain_wire::batch::Codec;
    use ringmain_wire::ids::LeaderEpoch;

    use super::*;
    use crate::cut::{Entry, Location};

    /// Takes each object's offsets, last epoch and leader epoch, in the order of their uploads. Returns the positions of the replaced ones.
    fn replaced(objects: &[(i64, i64, i32, i32)], damaged: Option<usize>) -> Vec<i64> {
        let name = |(&(base, end, last, leader), position): (&(i64, i64, i32, i32), i64)| ObjectName {
            last_epoch: LeaderEpoch(last),
            uploaded: TimestampMs(position),
            ..crate::object::tests::object(core::slice::from_ref(&(base..end)), leader, Codec::None).0
        };
        let objects: Vec<ObjectName> = objects.iter().zip(0..).map(name).collect();
        let damaged = damaged.iter().map(|&position| objects[position].key()).collect();
        find_replaced(objects, &damaged).iter().rev().map(|object| object.uploaded.get()).collect()
    }

    #[test]
    fn an_object_from_before_a_compaction_goes_once_all_cuts_have_chains_whatever_the_policy() {
        let (object, mut catalog) = (
            crate::object::tests::object(core::slice::from_ref(&(0..5)), 1, Codec::None).0,
            Catalog::default(),
        );
        let (id, name, configs) = (object.partition.topic, "people".to_owned(), Vec::new());
        let partitions = object.partition.index.get() + 1;
        catalog.apply(&Record::CreateTopic {
            id,
            name,
            partitions,
            replication_factor: 1,
            configs,
            assignment: None,
        });
        catalog.apply(&Record::Storage(StorageChange::Claim { token: object.token, url: String::new() }));
        let (at, epoch) = (TimestampMs(2 * CLOCK_SKEW_MS), LeaderEpoch(1));
        let [plain, chained] = [None, Some(Chain { epoch, started: at })].map(|chain| {
            let (partition, location) = (object.partition, Some(Location { chain, leader_epoch: epoch }));
            let entry =
                Entry { partition, start: Offset(0), end: Offset(5), epoch, open: Vec::new(), location };
            Cut { at, pause_us: 0, entries: vec![entry], tokens: Vec::new(), warnings: Vec::new() }
        });
        let is_needed = |latest| is_needed(&object, &catalog, [Some(&chained), latest], at);
        assert_eq!([Some(&chained), Some(&plain), None].map(is_needed), [false, true, true]);
    }

    #[test]
    fn an_object_is_replaced_only_by_intact_later_ones_that_its_cuts_accept() {
        let merged = [(0, 5, 1, 1), (5, 8, 1, 1), (0, 9, 1, 1), (9, 12, 1, 1)];
        assert_eq!((replaced(&merged, None), replaced(&merged, Some(2))), (vec![0, 1], vec![]));
        assert_eq!(replaced(&[(0, 9, 1, 1), (0, 4, 1, 2), (4, 9, 1, 2)], None), [0]);
        assert_eq!(replaced(&[(0, 9, 1, 1), (0, 4, 1, 2), (5, 9, 1, 2)], None), [0; 0]);
        assert_eq!(
            replaced(&[(0, 9, 1, 2), (0, 20, 2, 2)], None),
            [0; 0],
            "a cut of epoch 1 accepts only the first"
        );
        assert_eq!(
            replaced(&[(0, 9, 1, 1), (0, 9, 1, 1_000_000)], None),
            [0; 0],
            "a recovery may have changed the records"
        );
    }
}
