//! A shard's side of the tier: carries out the service's requests on the store, and holds what the service has read for it.

mod cache;

use core::time::Duration;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use futures_channel::mpsc::UnboundedSender;
use ringmain_metadata::adoption::RESUMING;
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::health::CLOSED;
use ringmain_metadata::storage::{ClusterRestore, Hidden};
use ringmain_shard::partition::Partition;
use ringmain_shard::store::Pin;
use ringmain_shard::store::{PartitionLimits, Store};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId};

pub use self::cache::{Cache, Cached};
use crate::cut::Snapshot;
use crate::port::{Call, Progress, Request};
use crate::stats::Stats;

/// A shard resumes writing after this time even if the controller does not tell it to, which voids the cut.
const FREEZE_MAX: Duration = Duration::from_millis(100);

/// A shard's connection to its node's tier service.
#[derive(Debug)]
pub struct ShardPort {
    pub(crate) shard: ShardId,
    pub(crate) requests: Receiver<Request>,
    pub(crate) calls: UnboundedSender<(ShardId, u64, Call)>,
    pub(crate) stats: Arc<Stats>,
    /// The node was started to restore a cluster.
    pub restores: bool,
    /// The node was started with `--tier`.
    pub(crate) has_tier: bool,
    pub(crate) progress: SortedMap<PartitionId, Progress>,
    /// The epochs in which partitions were found to have all that the bucket has.
    pub(crate) resumed: SortedMap<PartitionId, LeaderEpoch>,
    /// See [`Request::SetBehind`]. `None` until they are known.
    pub(crate) behind: Option<SortedSet<PartitionId>>,
    /// Why the shard serves no clients, if so.
    pub(crate) closure: Option<String>,
    /// How often the metadata has been recovered.
    pub(crate) generation: i32,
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

    /// Calls the service, which responds under `number`. The call is dropped if the service has stopped, as the node then does too.
    pub fn call(&self, number: u64, call: Call) {
        let _ = self.calls.unbounded_send((self.shard, number, call));
    }

    /// Returns whether the node was started with a tier, or to restore a backup.
    pub fn has_bucket(&self) -> bool {
        self.has_tier || self.restores
    }

    /// Returns whether the cluster may have records in a prefix. Its metadata may be from before the first claim.
    fn is_used(&self, catalog: &Catalog) -> bool {
        self.has_tier || catalog.storage().claim.is_some()
    }

    /// Returns the tier's counters, if the node has a bucket.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.stats.values().into_iter().filter(|_| self.has_bucket())
    }

    /// Records how far a partition is uploaded. Its [`limits`] have to be set again.
    pub fn set_progress(&mut self, id: PartitionId, progress: Progress) {
        if progress == Progress::default() {
            self.progress.remove(&id);
        } else {
            self.progress.insert(id, progress);
        }
    }

    /// Returns whether a backup may still need records of a partition below `offset`.
    pub fn is_pinned_below(&self, id: PartitionId, offset: Offset) -> bool {
        self.progress.get(&id).and_then(|progress| progress.pin).is_some_and(|pin| pin.offset < offset)
    }

    /// Returns why the shard serves no clients, while the bucket may have a later history than its metadata.
    #[inline]
    pub fn closure(&self) -> Option<&str> {
        self.closure.as_deref()
    }

    /// Returns how often the metadata has been recovered.
    pub const fn generation(&self) -> i32 {
        self.generation
    }

    /// Closes the shard if an epoch of the metadata log shows a further recovery.
    pub fn handle_metadata_epoch(&mut self, epoch: LeaderEpoch) {
        if epoch.recovery_generation() > self.generation {
            self.generation = epoch.recovery_generation();
            self.closure = self.has_tier.then(uncompared);
            self.resumed.clear();
        }
    }

    /// See [`Request::SetClosure`].
    pub fn set_closure(&mut self, generation: i32, closure: Option<String>) {
        self.handle_metadata_epoch(LeaderEpoch(generation * LeaderEpoch::PER_RECOVERY));
        if generation == self.generation && self.closure.is_some() {
            self.closure = closure;
        }
    }

    /// Returns the first offset of a partition that is not in the bucket, if it is known.
    pub fn uploaded_end(&self, id: PartitionId) -> Option<Offset> {
        self.progress.get(&id)?.uploaded_end
    }

    /// See [`Request::Resumed`].
    pub fn set_resumed(&mut self, id: PartitionId, epoch: LeaderEpoch) {
        self.resumed.insert(id, epoch);
        if let Some(behind) = &mut self.behind {
            behind.remove(&id);
        }
    }

    /// See [`Request::SetBehind`].
    pub fn set_behind(&mut self, partitions: SortedSet<PartitionId>) {
        self.behind.get_or_insert_default().extend(partitions);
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
    #[inline]
    pub fn frozen_until(&self) -> Option<Mono> {
        self.frozen.as_ref().map(|frozen| frozen.until)
    }
}

/// Returns the closure of a node that has not heard from its bucket yet.
pub(crate) fn uncompared() -> String {
    format!("{CLOSED} until its bucket shows that its metadata is current; {}", crate::history::FORCE)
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
    has_tier && settings.tier.is_enabled && !settings.is_compacted() && !catalog.is_copy_disabled(topic)
}

/// Returns whether the records below a partition's log start may be in the tier under a start that this node has not applied yet.
pub fn awaits_start(port: Option<&ShardPort>, catalog: &Catalog, id: PartitionId) -> bool {
    !catalog.storage().starts.contains_key(&id)
        && catalog.topic_of(id).is_some_and(|topic| keeps_records(port, catalog, topic))
}

/// Returns whether clients are turned away from a partition, because it may have lost records that the bucket has. New records must not get
/// their offsets.
pub fn awaits_resume(port: Option<&ShardPort>, catalog: &Catalog, partition: &Partition) -> bool {
    // A node that lacks the tier may only have been started without the flag.
    let Some(port) = port.filter(|port| port.is_used(catalog)) else { return false };
    let (id, epoch, end) = (partition.id(), partition.leader_epoch(), partition.end());
    let last = || partition.epochs().at(Offset(end.get() - 1)).unwrap_or_default();
    let is_recovered = partition.is_replicated()
        && epoch.recovery_generation() > 0
        && last().recovery_generation() < epoch.recovery_generation();
    let may_be_behind = port.closure.is_some()
        || catalog.restores().adopted_at == Some(RESUMING)
        || !partition.is_replicated() && port.behind.as_ref().is_none_or(|it| it.contains(&id));
    let follows_loss =
        (is_recovered || may_be_behind || end == Offset::ZERO && catalog.has_lost_sole_disk(id))
            && partition.is_led_here();
    // Coordinators and restores write to their partitions without asking.
    let may_resume = || {
        catalog.topic_of(id).is_some_and(|topic| !topic.is_internal())
            && !matches!(catalog.storage().hidden.get(&id.topic), Some(Hidden::Restoring(_)))
    };
    catalog.restores().resuming.contains_key(&id)
        || follows_loss && port.resumed.get(&id) != Some(&epoch) && may_resume()
}

/// Like [`awaits_resume`], for a partition that the shard may not have.
pub fn is_closed(port: Option<&ShardPort>, catalog: &Catalog, store: &Store, id: PartitionId) -> bool {
    port.is_some_and(|port| port.is_used(catalog))
        && store.partition(id).is_some_and(|partition| awaits_resume(port, catalog, partition))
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
    let limits = PartitionLimits { epoch_base: catalog.restores().epoch_base(id), ..settings.limits() };
    if keeps_records(port, catalog, topic) {
        // Until there is a start, a pin is left over from backups, and clients cannot read the uploaded records.
        let pin = pin.filter(|_| catalog.storage().starts.contains_key(&id));
        PartitionLimits { pin: Some(pin.unwrap_or_default()), ..settings.tier.local_limits(limits) }
    } else {
        let pin = if port.is_some_and(|port| port.closure.is_some()) { Some(Pin::default()) } else { pin };
        let (retention_from, retention_bytes) =
            (catalog.retention_from(topic.id), catalog.retention_bytes(topic));
        PartitionLimits { pin, retention_from, retention_bytes, ..limits }
    }
}

/// See [`Request::Fingerprint`].
pub fn fingerprint(store: &Store) -> u64 {
    let offsets = store.partitions().flat_map(|partition| [partition.log_start(), partition.end()]);
    offsets.fold(0, |hash: u64, offset| (hash ^ offset.get().cast_unsigned()).wrapping_mul(0x100_0000_01b3))
}
