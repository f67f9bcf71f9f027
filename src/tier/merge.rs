//! Keeps the number of objects of a slow partition logarithmic in the number of its uploads.
//!
//! A small upload repeats the records of the last objects, like a carry in a counter. The cleanup deletes those afterwards.

use core::time::Duration;

use ringmain_wire::ids::{Offset, TimestampMs};

use crate::leader::Led;
use crate::object::{CHUNK_BYTES, ObjectName};
use crate::remote::{Error, Result};
use crate::service::Service;

/// The number of objects of one level that make one of the next.
const FAN_IN: usize = 8;
/// An object is deleted whole, so it spans at most the time for which its records are kept, divided by this.
const LIFETIME_PARTS: u32 = 8;

/// A small object that this leader has uploaded.
pub(crate) struct Recent {
    name: ObjectName,
    /// How often its first records have been merged.
    level: usize,
    /// When they were first uploaded.
    since: TimestampMs,
}

/// The earlier records with which an upload begins.
#[derive(Default)]
pub(crate) struct Merge {
    pub(crate) batches: Vec<u8>,
    /// The token of the first object, which every cut with these records knows.
    pub(crate) token: Option<u64>,
    /// The number of levels whose objects are merged.
    levels: usize,
}

/// Reads the objects that the upload from `offset` on replaces.
pub(crate) async fn begin(service: &Service, led: &Led, offset: Offset) -> Result<Merge> {
    let (id, bytes_max) =
        (led.status.get().partition, (service.settings.object_bytes / 8).min(CHUNK_BYTES / 2) as u64);
    let retention_ms =
        service.node.catalog().topic_of(id).and_then(|it| it.settings_in_force().limits().retention_ms);
    let lifetime =
        retention_ms.map_or(Duration::MAX, Duration::from_millis).min(service.settings.backup_keep);
    let start = service.node.catalog().storage().start(id, led.status.get().log_start);
    let (mut bytes, mut next) = (led.backlog_bytes(), offset);
    let is_merged = |&(level, group): &(usize, &[Recent])| {
        group.iter().rev().all(|recent| {
            bytes += recent.name.record_bytes;
            let precedes =
                core::mem::replace(&mut next, recent.name.offsets.start) == recent.name.offsets.end;
            let is_young = next >= start && service.age_of(recent.since) < lifetime / LIFETIME_PARTS;
            recent.level == level && bytes <= bytes_max && precedes && is_young
        })
    };
    let levels = led.recent.borrow().rchunks_exact(FAN_IN - 1).enumerate().take_while(is_merged).count();
    let names: Vec<ObjectName> =
        led.recent.borrow().iter().rev().take(levels * (FAN_IN - 1)).map(|it| it.name.clone()).collect();
    let tier = service.tier()?;
    match futures_util::future::try_join_all(names.iter().rev().map(|name| tier.batches(name))).await {
        Ok(parts) => {
            Ok(Merge { batches: parts.concat(), token: names.last().map(|first| first.token), levels })
        }
        // The controller's check has it repaired.
        Err(Error::Damaged(_)) => {
            led.recent.take();
            Ok(Merge::default())
        }
        Err(error) => Err(error),
    }
}

impl Merge {
    /// Records that the upload has become the object `name`.
    pub(crate) fn finish(self, led: &Led, name: &ObjectName) {
        let mut recent = led.recent.borrow_mut();
        let kept = recent.len().saturating_sub(self.levels * (FAN_IN - 1));
        let since = recent.drain(kept..).next().map_or(name.uploaded, |first| first.since);
        // A full level that could not be merged never will be.
        if recent.rchunks_exact(FAN_IN - 1).next().is_some_and(|group| group[0].level == self.levels) {
            recent.clear();
        }
        recent.push(Recent { name: name.clone(), level: self.levels, since });
    }
}
