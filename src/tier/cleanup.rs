//! Deletes expired backups, and the objects that neither the tier nor a backup needs. Runs on the controller.

use core::cell::Cell;
use core::convert::Infallible;
use core::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use ringmain_metadata::catalog::Catalog;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, TimestampMs};

use crate::bucket::{BucketError, ErrorKind};
use crate::cut::{self, Cut};
use crate::leader::{self, BACKUP_LEASE};
use crate::object::{ObjectName, TOPICS};
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::{backup, fill, ownership};

/// The bucket is listed at least this often, for objects that arrived after their topic was deleted.
const SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// How far the clocks of two nodes may differ.
const CLOCK_SKEW_MS: i64 = 60 * 60 * 1_000;
/// How soon a cleanup is repeated that an unavailable store or an election has interrupted.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const CONCURRENT_DELETES: usize = 8;
/// The number of objects that are deleted on the strength of one check of the ownership.
const ROUND_OBJECTS: usize = 100_000;

pub(crate) async fn run(service: &Service) -> Infallible {
    // When the bucket was last listed, and the catalog's version and the oldest cut at the time.
    let mut swept = None;
    let mut interval = service.settings.cleanup_interval;
    loop {
        service.node.sleep(interval).await;
        interval = service.settings.cleanup_interval;
        if !service.node.role().await.is_controller()
            || service.ownership.token().is_err()
            || !fill::restoring(service).is_empty()
        {
            continue;
        }
        let cleaned = async {
            let keep_from = keep_from(service).await?;
            let oldest = expire_cuts(service, keep_from).await?;
            drop(service.node.catalog());
            let state = (service.node.catalog_version(), oldest.as_ref().map(|cut| cut.at));
            if swept.is_none_or(|(at, before)| before != state || service.node.now() >= at + SWEEP_INTERVAL)
                && sweep(service, oldest.as_ref(), keep_from).await?
            {
                swept = Some((service.node.now(), state));
            }
            Ok(())
        };
        let result: Result<()> = cleaned.await;
        service.backup.is_blocked.set(false);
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

/// Deletes the cuts that have expired, and returns the oldest that is left.
async fn expire_cuts(service: &Service, keep_from: TimestampMs) -> Result<Option<Cut>> {
    let tier = service.tier()?;
    let cuts = cut::list(tier).await?;
    let (mut own, foreign): (Vec<_>, Vec<_>) =
        cuts.into_iter().partition(|cut| service.node.catalog().storage().tokens.contains(&cut.token));
    // The last cut before the limit shows the cluster as it was at the limit.
    let count = own.partition_point(|cut| cut.at <= keep_from).saturating_sub(1);
    let expired: Vec<_> =
        own.drain(..count).chain(foreign.into_iter().filter(|cut| cut.at < keep_from)).collect();
    if !expired.is_empty() {
        ownership::confirm(service).await?;
    }
    // Oldest first, because the objects that are kept depend on the oldest cut.
    for cut in expired {
        tier.delete(&cut.key).await?;
    }
    match own.first() {
        Some(oldest) => cut::load(tier, &oldest.key).await.map(Some),
        None => Ok(None),
    }
}

/// Deletes the objects that are not needed. Returns false if it has to wait for the first backup.
async fn sweep(service: &Service, oldest: Option<&Cut>, keep_from: TimestampMs) -> Result<bool> {
    let tier = service.tier()?;
    // Leaders count on what they have uploaded for a backup until their lease ends.
    let is_active = leader::backs_up(service)
        || service.backup.active_at.get().is_some_and(|at| service.node.now() < at + 2 * BACKUP_LEASE);
    if is_active && oldest.is_none() {
        return Ok(false);
    }
    service.backup.is_blocked.set(!is_active);
    let last_key = async || Ok(backup::own_cuts(service).await?.pop().map(|cut| cut.key));
    // While no backups are made, nothing needs the records after the last one.
    let last_key_before = if is_active { None } else { last_key().await? };
    let last = match &last_key_before {
        Some(_) if oldest.is_none() => return Ok(false),
        Some(key) => Some(cut::load(tier, key).await?),
        None => None,
    };
    let is_needed = |object: &ObjectName| {
        let oldest = oldest.filter(|_| last.as_ref().is_none_or(|last| !is_after_cut(object, last)));
        is_needed(object, &service.node.catalog(), oldest, keep_from)
    };
    let (mut after, mut unneeded, rejection) = (None, Vec::new(), Cell::new(None));
    loop {
        let mut page = tier.list_page(TOPICS, after.as_deref()).await?;
        unneeded.extend(
            page.keys.iter().filter_map(|key| ObjectName::parse(key)).filter(|object| !is_needed(object)),
        );
        after = page.keys.pop().filter(|_| page.is_truncated);
        if unneeded.len() >= ROUND_OBJECTS || after.is_none() && !unneeded.is_empty() {
            // The catalog may have been older than the listing. After this it is not.
            ownership::confirm(service).await?;
            if !is_active && last_key().await? != last_key_before {
                return Ok(false);
            }
            let keys: SortedSet<String> =
                unneeded.drain(..).filter(|object| !is_needed(object)).map(|object| object.key()).collect();
            let delete = async |key: &String| {
                service.ownership.token()?;
                match tier.delete(key).await {
                    // An object under a legal hold, for example, must not keep the others.
                    Err(error @ Error::Store(BucketError { kind: ErrorKind::Rejected, .. })) => {
                        rejection.set(Some(error));
                    }
                    deleted => deleted?,
                }
                Ok(())
            };
            futures_util::stream::iter(&keys)
                .map(Ok)
                .try_for_each_concurrent(CONCURRENT_DELETES, delete)
                .await?;
            tracing::debug!("deleted {} objects that are no longer needed", keys.len());
        }
        if after.is_none() {
            return rejection.take().map_or(Ok(true), Err);
        }
    }
}

/// Returns whether an object has only records that were written after a cut.
fn is_after_cut(object: &ObjectName, cut: &Cut) -> bool {
    object.uploaded.get() > cut.at.get() + CLOCK_SKEW_MS
        && cut.entry(object.partition).is_none_or(|entry| object.offsets.start >= entry.end)
}

/// Decides on an object, given the oldest cut that is kept. Starts and chains only advance, so later cuts need nothing that lies before it.
fn is_needed(object: &ObjectName, catalog: &Catalog, oldest: Option<&Cut>, keep_from: TimestampMs) -> bool {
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
            is_after(CLOCK_SKEW_MS) || topic.is_some_and(|topic| !topic.settings_in_force().is_compacted())
        }
    }
}
