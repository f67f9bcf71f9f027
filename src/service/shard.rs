//! A shard's side of the services: its connection to them, and their requests that concern only the store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_channel::mpsc::UnboundedSender;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::config::CopyLag;
use ringmain_shard::partition::{Isolation, Partition};
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{ProduceOutcome, Store, keyring, trusted_time};
use ringmain_shard::time::Now;
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};

use crate::port::{CatalogUpdate, Event, LocalRecords, Request, Status};

/// Counters by name. The lock is held only to replace or copy them.
pub(crate) type Counters = Arc<Mutex<Vec<(&'static str, u64)>>>;

/// A shard's connection to its node's services.
#[derive(Debug)]
pub struct ShardPort {
    pub(crate) requests: Receiver<Request>,
    pub(crate) is_woken: Arc<AtomicBool>,
    pub(crate) events: UnboundedSender<Event>,
    /// Set on shard 0.
    pub(crate) catalog: Option<Sender<CatalogUpdate>>,
    pub(crate) counters: Counters,
}

impl ShardPort {
    /// Returns whether a service has woken the shard since [`clear_wake`](Self::clear_wake), which is cheaper than looking for requests.
    #[inline]
    pub fn is_woken(&self) -> bool {
        self.is_woken.load(Ordering::Relaxed)
    }

    /// Call this before taking the requests of all services.
    pub fn clear_wake(&self) {
        self.is_woken.swap(false, Ordering::Acquire);
    }

    /// Returns the next request of a service.
    pub fn poll_request(&self) -> Option<Request> {
        self.requests.try_recv().ok()
    }

    /// Sends a message to the services. It is dropped if they have stopped, in which case the node is stopping too.
    pub fn send(&self, event: Event) {
        let _ = self.events.unbounded_send(event);
    }

    /// On shard 0: keeps the services' copy of the catalog current.
    pub fn update_catalog(&self, update: impl FnOnce() -> CatalogUpdate) {
        if let Some(catalog) = &self.catalog {
            let _ = catalog.send(update());
            self.send(Event::CatalogChanged);
        }
    }

    /// Returns the counters that were last [published](crate::Node::publish).
    pub fn counters(&self) -> Vec<(&'static str, u64)> {
        self.counters.lock().expect("nothing panics while it holds the lock").clone()
    }
}

/// Returns a partition if this shard leads it in `epoch`.
pub fn led(store: &Store, id: PartitionId, epoch: LeaderEpoch) -> Option<&Partition> {
    store.partition(id).filter(|partition| partition.is_led_here() && partition.leader_epoch() == epoch)
}

/// See [`Request::Status`].
pub fn status(
    store: &Store,
    id: PartitionId,
    now: Now,
    copy_lag: Option<CopyLag>,
    awaits_resume: impl Fn(&Partition) -> bool,
) -> Option<Status> {
    let partition = store.partition(id).filter(|partition| partition.is_led_here())?;
    let (segments, flushed_end, end) = (partition.segments(), partition.flushed_end(), partition.end());
    // The tail also caches flushed records.
    let in_memory = end.get().abs_diff(partition.in_memory_from().get()).max(1);
    let unflushed = partition.tail().charged_bytes() as u64
        * end.get().abs_diff(flushed_end.get()).min(in_memory)
        / in_memory;
    let (bytes, trusted_time) = (segments.bytes() + unflushed, trusted_time(store, now));
    Some(Status {
        partition: id,
        epoch: partition.leader_epoch(),
        log_start: partition.log_start(),
        expired_upto: partition.expired_upto.min(end),
        copy_lag_end: copy_lag.map(|lag| copy_lag_end(partition, lag, bytes, trusted_time)),
        // A replica that was copied from a compacted log has not compacted it itself.
        compacted_upto: segments.compacted_upto().max(partition.forgotten_upto()),
        closed_end: segments
            .open()
            .map(|open| open.base)
            .or(segments.extents().last().map(|last| last.end))
            .unwrap_or_default(),
        compactions: segments.extents().iter().filter(|extent| extent.revision > 0).fold(
            0,
            |hash: u64, extent| {
                (hash ^ extent.bytes ^ extent.end.get().cast_unsigned().rotate_left(32))
                    .wrapping_mul(0x100_0000_01b3)
            },
        ),
        stable_end: partition.stable_end(),
        high_watermark: partition.high_watermark(),
        end,
        bytes,
        trusted_time,
        awaits_resume: awaits_resume(partition),
    })
}

/// Returns the end of the leading closed segments whose delay is over, in a partition of `bytes`.
fn copy_lag_end(partition: &Partition, lag: CopyLag, mut bytes: u64, now: TimestampMs) -> Offset {
    let (extents, open) = (partition.segments().extents(), partition.segments().open());
    let due = extents[..extents.len() - usize::from(open.is_some())].iter().take_while(|extent| {
        let newest = if extent.max_timestamp.get() < 0 { extent.created } else { extent.max_timestamp };
        bytes -= extent.bytes;
        lag.is_over(now.get().saturating_sub(newest.get()), bytes)
    });
    due.last().map_or(Offset::ZERO, |extent| extent.end)
}

/// Limits batches that were just read from `partition` to the stable ones, and finds those that were aborted.
pub fn stable_records(partition: &Partition, mut pieces: Vec<Bytes>) -> LocalRecords {
    let aborted = partition.isolate(Isolation::Stable, &mut pieces).into_iter().collect();
    LocalRecords { pieces, aborted }
}

/// See [`Request::Append`].
///
/// # Errors
/// Returns why the first batch was not appended.
pub fn append(
    store: &mut Store,
    catalog: &Catalog,
    id: PartitionId,
    batches: &[u8],
) -> Result<usize, Reason> {
    let topic = catalog.topic_of(id).ok_or(Reason::UnknownTopicOrPartition)?;
    let keyring = topic.settings_in_force().is_encrypted.then(|| keyring(store).clone());
    let mut taken = 0;
    for (header, batch) in Batches::new(batches).map_while(Result::ok) {
        let outcome = match store.partition(id) {
            Some(partition) if partition.end() == header.base_offset => {
                match keyring
                    .as_ref()
                    .map_or(Ok((header, batch.into())), |keyring| keyring.encrypt(&header, batch))
                {
                    Ok((header, batch)) => store.produce(id, &header, &batch, None, None),
                    Err(error) => ProduceOutcome::Refused(error.into()),
                }
            }
            _ => ProduceOutcome::Refused(Reason::NotLeader),
        };
        match outcome {
            ProduceOutcome::Refused(reason) if taken == 0 => return Err(reason),
            ProduceOutcome::Refused(_) => break,
            _ => taken += batch.len(),
        }
    }
    Ok(taken)
}
