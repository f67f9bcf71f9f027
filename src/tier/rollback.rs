//! Finds the unreplicated partitions that have fewer records than the bucket, because the node was started on an older copy of its disk.
//!
//! Other nodes notice that only if one of them has kept running. The partitions are closed during the check, and those that it finds then
//! [resume](crate::resume).

use core::cell::RefCell;
use core::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};

use crate::lineage::Backups;
use crate::port::Request;
use crate::remote::{Error, Result};
use crate::resume::{self, Bucket};
use crate::service::Service;
use crate::verify::CONCURRENT_PARTITIONS;

/// How long the check waits for the current metadata, which has the tokens of the latest objects.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the store may keep the partitions closed.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the check, unless it has run since the node's start.
pub(crate) async fn check(service: &Service) {
    if service.resume.has_checked_disk.replace(true) || service.tier().is_err() {
        return;
    }
    let has_metadata = async || {
        while service.node.role().await.controller.is_none() {
            service.node.sleep(METADATA_POLL_INTERVAL).await;
        }
    };
    let has_claim = service.node.catalog().storage().claim.is_some();
    if has_claim && service.node.within(METADATA_TIMEOUT, has_metadata()).await.is_none() {
        // The partitions serve without a quorum. Those that take no records until there is one can still get theirs back.
        compare(service).await;
        has_metadata().await;
    }
    compare(service).await;
}

/// Tells the shards which partitions are behind.
async fn compare(service: &Service) {
    let behind = RefCell::default();
    if service.node.catalog().storage().claim.is_some() {
        let found = service.node.within(STORE_TIMEOUT, find_behind(service, &behind)).await;
        if let Err(error) = found.unwrap_or_else(|| Err(Error::Retry("the store is too slow".to_owned()))) {
            tracing::warn!(
                "partitions with one replica open without having been compared with the bucket: {error}"
            );
        }
    }
    for shard in service.node.shard_ids() {
        service.call(shard, |reply| Request::SetBehind(behind.borrow().clone(), reply)).await;
    }
}

async fn find_behind(service: &Service, behind: &RefCell<SortedSet<PartitionId>>) -> Result<()> {
    let node = service.node.role().await.node;
    let partitions: Vec<PartitionId> = {
        let catalog = service.node.catalog();
        let all = catalog
            .stored_topics()
            .filter(|topic| !topic.is_internal())
            .flat_map(|topic| topic.partition_ids());
        all.filter(|&id| !catalog.is_replicated(id) && catalog.replicas(id).iter().all(|&it| it == node))
            .collect()
    };
    if partitions.is_empty() {
        return Ok(());
    }
    if let Some(failure) = service.tier()?.failure() {
        return Err(Error::Retry(failure));
    }
    let bucket = Bucket::read(service, &Backups::of_cluster(service).await?).await?;
    let statuses = service.node.all_statuses(&partitions).await;
    let statuses: SortedMap<_, _> = statuses.into_iter().map(|status| (status.partition, status)).collect();
    let compare = async |id: PartitionId| {
        let backed_up = bucket.latest.as_ref().and_then(|cut| cut.entry(id));
        let needs_listing = {
            let catalog = service.node.catalog();
            bucket.is_ahead()
                || catalog.storage().starts.contains_key(&id)
                || catalog.restores().reserved_end(id) > Offset::ZERO
        };
        let listed = if needs_listing { Some(resume::find(service, &bucket, id).await?.0) } else { None };
        let status = statuses.get(&id);
        let end = status.map_or(Offset::ZERO, |status| status.end);
        let Some(entry) = listed.as_ref().or(backed_up).filter(|entry| entry.end > end) else {
            return Ok(());
        };
        // Records of a later epoch have been written in place of those in the bucket already.
        let last = match status {
            Some(status) => service.epochs(id, status.epoch).await?.at(Offset(end.get() - 1)),
            None => None,
        };
        if last <= Some(entry.epoch) {
            behind.borrow_mut().insert(id);
        }
        Ok(())
    };
    futures_util::stream::iter(partitions)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_PARTITIONS, compare)
        .await
}
