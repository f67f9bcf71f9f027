//! Reads the bucket's objects a few at a time, and marks the corrupt and unreadable ones, which then count as missing. Runs on the controller.
//!
//! ```text
//! damaged/KEY: empty; KEY is that of the corrupt object
//! ```

use core::cell::{Cell, RefCell};
use core::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;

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

#[derive(Default)]
pub(crate) struct State {
    /// The last key that the current pass has read.
    after: RefCell<Option<String>>,
    /// When the last pass ended.
    ended_at: Cell<Option<Mono>>,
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
