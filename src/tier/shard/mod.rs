//! A shard's side of the tier: carries out the service's requests on the store, and holds what the service has read for it.

mod cache;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use bytes::Bytes;
use futures_channel::mpsc::UnboundedSender;
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::storage::ClusterRestore;
use ringmain_shard::partition::{Isolation, Partition};
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{PartitionLimits, ProduceOutcome, Store, keyring, trusted_time};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId};

pub use self::cache::{Cache, Cached};
use crate::cut::Snapshot;
use crate::port::{Call, CatalogUpdate, Event, LocalRecords, Progress, Request, Status};
use crate::stats::{Metric, Stats};

/// A shard resumes writing after this time even if the controller does not tell it to, which voids the cut.
const FREEZE_MAX: Duration = Duration::from_millis(100);

/// A shard's connection to its node's tier service.
#[derive(Debug)]
pub struct ShardPort {
    pub(crate) shard: ShardId,
    pub(crate) requests: Receiver<Request>,
    pub(crate) events: UnboundedSender<Event>,
    /// Set on shard 0.
    pub(crate) catalog: Option<std::sync::mpsc::Sender<CatalogUpdate>>,
    pub(crate) stats: Arc<Stats>,
    /// The node was started to restore a cluster.
    pub(crate) restores: bool,
    /// The node was started with `--tier`.
    pub(crate) has_tier: bool,
    pub(crate) progress: BTreeMap<PartitionId, Progress>,
    pub(crate) frozen: Option<Frozen>,
    /// Records that were read from the tier.
    pub cache: Cache,
}

#[derive(Debug)]
pub(crate) struct Frozen {
    cut: u64,
    until: Mono,
    snapshot: Vec<Snapshot>,
}

impl ShardPort {
    /// Returns the next request of the service.
    pub fn poll_request(&self) -> Option<Request> {
        self.requests.try_recv().ok()
    }

    /// Sends a message to the service. It is dropped if the service has stopped, in which case the node is stopping too.
    pub fn send(&self, event: Event) {
        let _ = self.events.unbounded_send(event);
    }

    /// Calls the service, which responds under `number`.
    pub fn call(&self, number: u64, call: Call) {
        self.send(Event::Call(self.shard, number, call));
    }

    /// On shard 0: keeps the service's copy of the catalog current.
    pub fn update_catalog(&self, update: impl FnOnce() -> CatalogUpdate) {
        if let Some(catalog) = &self.catalog {
            let _ = catalog.send(update());
            self.send(Event::CatalogChanged);
        }
    }

    /// Returns whether the node was started with a tier, or to restore a backup.
    pub fn has_bucket(&self) -> bool {
        self.has_tier || self.restores
    }

    /// Returns the counters of those parts of the service that are in use.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let mirrors =
            ringmain_mirror::host::COUNTERS.into_iter().zip(self.stats.mirrors.iter().map(Metric::get));
        let tier = self.stats.values().into_iter().filter(|_| self.has_bucket());
        tier.chain(mirrors.filter(|_| self.stats.has_mirrors.get() > 0))
    }

    /// Records how far a partition is uploaded. Its [`limits`] have to be set again.
    pub fn set_progress(&mut self, id: PartitionId, progress: Progress) {
        if progress == Progress::default() {
            self.progress.remove(&id);
        } else {
            self.progress.insert(id, progress);
        }
    }

    /// Returns the first offset of a partition that is not in the bucket, if it is known.
    pub fn uploaded_end(&self, id: PartitionId) -> Option<Offset> {
        self.progress.get(&id)?.uploaded_end
    }

    /// See [`Request::Freeze`].
    pub fn freeze(&mut self, now: Mono, cut: u64, store: &Store, catalog: &Catalog) {
        let snapshot = store.partitions().map(|partition| Snapshot::of(partition, catalog)).collect();
        self.frozen = Some(Frozen { cut, until: now + FREEZE_MAX, snapshot });
    }

    /// See [`Request::Thaw`].
    pub fn thaw(&mut self, cut: u64) -> Option<Vec<Snapshot>> {
        self.frozen.take_if(|frozen| frozen.cut == cut).map(|frozen| frozen.snapshot)
    }

    /// Ends a freeze that has lasted too long.
    pub fn expire_freeze(&mut self, now: Mono) {
        self.frozen.take_if(|frozen| frozen.until <= now);
    }

    /// Returns until when the shard must not start writes, if it is frozen.
    pub fn frozen_until(&self) -> Option<Mono> {
        self.frozen.as_ref().map(|frozen| frozen.until)
    }
}

/// Returns whether clients are turned away because the cluster is being restored.
pub fn is_restoring(port: Option<&ShardPort>, catalog: &Catalog) -> bool {
    match catalog.storage().restore {
        ClusterRestore::None => port.is_some_and(|port| port.restores),
        ClusterRestore::Running(_) => true,
        ClusterRestore::Done => false,
    }
}

/// Returns whether a topic's records stay on this node until they are in the tier.
fn keeps_records(port: Option<&ShardPort>, catalog: &Catalog, topic: &Topic) -> bool {
    let settings = topic.settings_in_force();
    // Not `is_tiered`: an earlier leader may have uploaded records after a first claim that this node has not applied yet.
    let has_tier = port.is_some_and(|port| port.has_tier) || catalog.storage().has_starts(topic.id);
    has_tier && settings.tier.is_enabled && !settings.is_compacted() && !settings.tier.is_copy_disabled
}

/// Returns whether the records below a partition's log start may be in the tier under a start that this node has not applied yet.
pub fn awaits_start(port: Option<&ShardPort>, catalog: &Catalog, id: PartitionId) -> bool {
    !catalog.storage().starts.contains_key(&id)
        && catalog.topic_of(id).is_some_and(|topic| keeps_records(port, catalog, topic))
}

/// Returns the limits for a partition's local records. A tiered partition keeps them all until the service says otherwise.
pub fn limits(
    port: Option<&ShardPort>,
    catalog: &Catalog,
    topic: &Topic,
    id: PartitionId,
) -> PartitionLimits {
    let settings = topic.settings_in_force();
    let pin = port.and_then(|port| port.progress.get(&id)?.pin);
    if keeps_records(port, catalog, topic) {
        // Until there is a start, a pin is left over from backups, and clients cannot read the uploaded records.
        let pin = pin.filter(|_| catalog.storage().starts.contains_key(&id));
        PartitionLimits {
            pin: Some(pin.unwrap_or_default()),
            ..settings.tier.local_limits(settings.limits())
        }
    } else {
        PartitionLimits { pin, ..settings.limits() }
    }
}

/// Returns a partition if this shard leads it in `epoch`.
pub fn led(store: &Store, id: PartitionId, epoch: LeaderEpoch) -> Option<&Partition> {
    store.partition(id).filter(|partition| partition.is_led_here() && partition.leader_epoch() == epoch)
}

/// See [`Request::Status`].
pub fn status(store: &Store, id: PartitionId, now: Now) -> Option<Status> {
    let partition = store.partition(id).filter(|partition| partition.is_led_here())?;
    let (segments, flushed_end, end) = (partition.segments(), partition.flushed_end(), partition.end());
    // The tail also caches flushed records.
    let in_memory = end.get().abs_diff(partition.in_memory_from().get()).max(1);
    let unflushed = partition.tail().charged_bytes() as u64
        * end.get().abs_diff(flushed_end.get()).min(in_memory)
        / in_memory;
    Some(Status {
        partition: id,
        epoch: partition.leader_epoch(),
        log_start: partition.log_start(),
        expired_upto: partition.expired_upto.min(end),
        closed_end: segments
            .open()
            .map(|open| open.base)
            .or(segments.extents().last().map(|last| last.end))
            .unwrap_or_default(),
        stable_end: partition.stable_end(),
        high_watermark: partition.high_watermark(),
        end,
        bytes: segments.bytes() + unflushed,
        trusted_time: trusted_time(store, now),
    })
}

/// See [`Request::Fingerprint`].
pub fn fingerprint(store: &Store) -> u64 {
    let offsets = store.partitions().flat_map(|partition| [partition.log_start(), partition.end()]);
    offsets.fold(0, |hash: u64, offset| (hash ^ offset.get().cast_unsigned()).wrapping_mul(0x100_0000_01b3))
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
