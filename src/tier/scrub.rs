//! Reads the bucket's objects a few at a time, and marks the corrupt and unreadable ones, which then count as missing. Runs on the controller.
//! Any node marks those that its readers could not read.
//!
//! ```text
//! damaged/KEY: empty; KEY is that of the corrupt object
//! ```

use core::cell::{Cell, RefCell};
use core::convert::Infallible;
use core::time::Duration;
use std::rc::Rc;

use futures_util::{StreamExt, TryStreamExt};
use ringmain_service::Notify;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionId;

use crate::check;
use crate::object::{ObjectName, TOPICS};
use crate::remote::{Remote, Result};
use crate::service::Service;

const DAMAGED: &str = "damaged/";
/// The size of the objects that one step reads.
const STEP_BYTES: u64 = 64 << 20;
/// The size with which a smaller object counts, which bounds the number of requests.
const OBJECT_BYTES_MIN: u64 = 1 << 20;
const CONCURRENT_OBJECTS: usize = 4;
/// The number of marked objects that one check reads again.
const REREAD_MAX: usize = 4;
/// The number of failed reads that wait to be reported, and that are remembered as reported.
const FAILED_READS_MAX: usize = 256;

/// A partition whose records could not be read, and the last object that the read has used.
type FailedRead = (PartitionId, Option<Rc<ObjectName>>);

#[derive(Default)]
pub(crate) struct State {
    /// The last key that the current pass has read.
    after: RefCell<Option<String>>,
    /// When the last pass ended.
    ended_at: Cell<Option<Mono>>,
    failed_reads: RefCell<Vec<FailedRead>>,
    wake: Notify,
}

impl State {
    /// Handles a read that has found records missing or corrupt.
    pub(crate) fn handle_failed_read(&self, read: FailedRead) {
        let mut reads = self.failed_reads.borrow_mut();
        if reads.len() < FAILED_READS_MAX && !reads.contains(&read) {
            reads.push(read);
            self.wake.notify();
        }
    }
}

/// Marks the objects of failed reads and has the controller check the bucket, so that the finding outlasts this node's run. A reader that
/// retries causes one check in each cleanup interval.
pub(crate) async fn report_failed_reads(service: &Service) -> Infallible {
    let mut reported: Vec<(FailedRead, Mono)> = Vec::new();
    loop {
        service.scrub.wake.notified().await;
        let (now, mut reads) = (service.node.now(), service.scrub.failed_reads.take());
        reported.retain(|(_, at)| now < *at + service.settings.cleanup_interval);
        reads.retain(|read| reported.iter().all(|(known, _)| known != read));
        if reads.is_empty() {
            continue;
        }
        if let Err(error) = mark_unreadable(service, &reads).await {
            tracing::debug!("an object that cannot be read is marked at its next read: {error}");
            continue;
        }
        check::report_suspicion(service).await;
        reported.splice(..0, reads.into_iter().map(|read| (read, now)));
        reported.truncate(FAILED_READS_MAX);
    }
}

async fn mark_unreadable(service: &Service, reads: &[FailedRead]) -> Result<()> {
    service.ownership.token()?;
    let tier = service.tier()?;
    for object in reads.iter().filter_map(|(_, object)| object.as_deref()) {
        if !tier.is_intact(object).await? {
            mark(tier, core::slice::from_ref(object)).await?;
        }
    }
    Ok(())
}

/// Reads the next objects, unless the last pass has ended less than `pause` ago. Returns whether one was corrupt.
pub(crate) async fn step(service: &Service, pause: Duration) -> Result<bool> {
    let (state, tier) = (&service.scrub, service.tier()?);
    let after = state.after.borrow().clone();
    if after.is_none() && state.ended_at.get().is_some_and(|at| service.node.now() < at + pause) {
        return Ok(false);
    }
    let page = tier.list_page(TOPICS, after.as_deref()).await?;
    let (mut objects, mut bytes, mut count) = (Vec::new(), 0, 0);
    while let Some(key) = page.keys.get(count).filter(|_| bytes < STEP_BYTES) {
        let is_own = |object: &ObjectName| service.node.catalog().storage().tokens.contains(&object.token);
        if let Some(object) = ObjectName::parse(key).filter(is_own) {
            bytes += object.bytes.max(OBJECT_BYTES_MIN);
            objects.push(object);
        }
        count += 1;
    }
    let read = async |object: ObjectName| Ok((!tier.is_intact(&object).await?).then_some(object));
    let read = futures_util::stream::iter(objects).map(read).buffered(CONCURRENT_OBJECTS);
    let corrupt: Vec<ObjectName> = read.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();
    mark(tier, &corrupt).await?;
    let is_last = count == page.keys.len() && !page.is_truncated;
    state.after.replace(page.keys[..count].last().filter(|_| !is_last).cloned());
    state.ended_at.set(Some(service.node.now()));
    Ok(!corrupt.is_empty())
}

/// Marks objects that could not be read.
pub(crate) async fn mark(tier: &Remote, objects: &[ObjectName]) -> Result<()> {
    for object in objects {
        tier.put(&format!("{DAMAGED}{}", object.key()), Vec::new()).await?;
    }
    Ok(())
}

/// Returns the keys of the marked objects.
pub(crate) async fn marked(tier: &Remote) -> Result<SortedSet<String>> {
    Ok(tier
        .list(DAMAGED)
        .await?
        .iter()
        .filter_map(|key| key.strip_prefix(DAMAGED))
        .map(str::to_owned)
        .collect())
}

/// Like [`marked`], after removing the marks of a few objects that have been deleted or put back since.
pub(crate) async fn damaged(tier: &Remote) -> Result<SortedSet<String>> {
    let mut keys = marked(tier).await?;
    let skipped = tier.runtime.random() as usize % keys.len().max(1);
    let sample: Vec<ObjectName> = keys
        .iter()
        .cycle()
        .skip(skipped)
        .take(REREAD_MAX.min(keys.len()))
        .filter_map(|key| ObjectName::parse(key))
        .collect();
    for object in sample {
        if tier.is_intact(&object).await? || matches!(tier.has(&object.key()).await, Ok(false)) {
            tier.delete(&format!("{DAMAGED}{}", object.key())).await?;
            keys.remove(&object.key());
        }
    }
    Ok(keys)
}
