//! Determines what a shard can read for a part of a fetch.

use crate::tier::reads;
use bytes::Bytes;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::config::SettingsInForce;
use ringmain_shard::partition::{Located, Partition};
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Store, keyring};
use ringmain_wire::ids::Offset;
use ringmain_wire::ids::{LeaderEpoch, PartitionId};

use crate::data::list_offsets::check_epoch;
use crate::data::{FetchPart, FetchedPart};
use crate::host::components::ShardState;
use crate::host::requests::LocalFetch;
use crate::metadata::log_starts;

impl ShardState {
    /// Returns the bytes available to a sub-fetch, counting no further than its minimum. An error counts as the minimum, so that it is
    /// reported immediately.
    pub(super) fn sub_fetch_bytes_available(&self, here: &LocalFetch) -> usize {
        let mut readable = 0;
        for (_, part) in &here.parts {
            if self.is_remote_part(here, part.partition) {
                match self.remote_cached_bytes(part) {
                    Ok(bytes) => readable += bytes,
                    Err(_) => return here.bytes_min,
                }
                continue;
            }
            match self.readable(part) {
                Ok(_) if reads::is_ready(self, part) => return here.bytes_min,
                Ok(partition) => {
                    readable += part.bytes_in(partition, here.bytes_min - readable.min(here.bytes_min));
                }
                Err(_) => return here.bytes_min,
            }
        }
        readable
    }

    pub(super) fn fetch_error(&self, id: PartitionId, code: Reason) -> FetchedPart {
        match self.store.partition(id) {
            Some(partition) => FetchedPart {
                high_watermark: partition.high_watermark(),
                stable_end: partition.stable_end(),
                log_start: self.start_of(partition),
                ..FetchedPart::failed(code)
            },
            None => FetchedPart::failed(code),
        }
    }

    /// Returns the partition if the client may read it at the requested offset (KIP-320).
    pub(crate) fn readable(&self, part: &FetchPart) -> Result<&Partition, Reason> {
        let id = part.partition;
        self.catalog.visible_topic_of(id).ok_or_else(|| self.unknown_topic_error())?;
        if self.awaits_founder() {
            return Err(Reason::NotLeader);
        }
        let partition = self.store.partition(id).ok_or_else(|| self.missing_partition_error(id))?;
        // A client that specifies an epoch wants to read from its leader.
        let is_for_leader = part.from_leader || part.leader_epoch >= LeaderEpoch(0);
        // A client would wait here for records that only other nodes get.
        let is_cut_off = || {
            self.cluster.as_ref().is_some_and(|it| it.is_cut_off(id))
                && part.offset >= partition.end_for(part.isolation)
        };
        if !partition.is_led_here() && (is_for_leader || is_cut_off() || self.diverged_at(id).is_some())
            || self.may_lack_disk_of(partition)
            || ringmain_tier::shard::awaits_resume(
                self.services.as_deref().map(crate::services::Services::tier_port),
                &self.catalog,
                partition,
            )
        {
            return Err(Reason::NotLeader);
        }
        let is_behind = partition.is_replicated() && part.offset > partition.high_watermark();
        if is_behind && !is_beyond_log_end(part, partition) {
            // Another replica served these records before this one learned that they are committed.
            return Ok(partition);
        }
        check_epoch(partition, part.leader_epoch)?;
        if part.offset < partition.log_start() {
            return match self.tier_port() {
                // The client retries, instead of skipping records that the tier has.
                _ if part.offset >= Offset::ZERO
                    && ringmain_tier::shard::awaits_start(self.tier_port(), &self.catalog, id) =>
                {
                    Err(Reason::NotLeader)
                }
                // A Kafka consumer would reset and commit, and its coordinator would not know what it has passed over.
                _ if part.from_leader
                    && part.offset < self.start_of(partition)
                    && log_starts::awaits_report(self, partition, part.offset) =>
                {
                    Err(Reason::NotLeader)
                }
                _ if part.offset < self.start_of(partition) => Err(Reason::OffsetOutOfRange),
                // The records are in a tier that this node was not given.
                None => Err(Reason::PartitionDamaged),
                Some(_) => Ok(partition),
            };
        }
        if part.offset > partition.high_watermark() {
            // The client may have read records that are lost, and must not start over.
            return Err(if partition.is_unproven() {
                Reason::PartitionDamaged
            } else {
                Reason::OffsetOutOfRange
            });
        }
        Ok(partition)
    }

    /// Reads a part from memory into `batches`, within a `budget` unless that would leave out `one_at_least`. Returns `None` if the records
    /// are only in a segment, or reading fails; a sub-fetch deals with both.
    #[inline]
    pub(super) fn fetch_memory(
        &self,
        part: &FetchPart,
        partition: &Partition,
        (budget, one_at_least): (usize, bool),
        batches: &mut Vec<Bytes>,
    ) -> Option<FetchedPart> {
        part.read_memory(partition, budget, one_at_least, batches).ok()??;
        let fetched = part.fetched(partition, batches);
        decrypt(&self.catalog, &self.store, part.partition, batches).ok()?;
        let (log_start, bytes) = (self.start_of(partition), batches.iter().map(Bytes::len).sum());
        Some(FetchedPart { log_start, bytes, ..fetched })
    }

    /// Returns whether this node is not known to lead a partition.
    pub(super) fn is_led_elsewhere(&self, id: PartitionId) -> bool {
        self.cluster.is_some()
            && (self.knowledge().is_stale() || self.known_leader(id).0 != Some(self.identity.node))
    }

    /// Returns the first offset that clients can read, locally or from the tier.
    pub(crate) fn start_of(&self, partition: &Partition) -> Offset {
        self.catalog.storage().start(partition.id(), partition.log_start())
    }
}

impl FetchPart {
    /// Whether this shard leads the partition, and the client has all its records.
    pub(super) fn is_caught_up(&self, partition: &Partition) -> bool {
        partition.is_led_here() && self.offset >= partition.end_for(self.isolation)
    }

    /// Reads the records that are in memory, and returns their size. Returns `None` if the next ones are only in a segment.
    pub(super) fn read_memory(
        &self,
        partition: &Partition,
        budget: usize,
        one_at_least: bool,
        batches: &mut Vec<Bytes>,
    ) -> Result<Option<usize>, Reason> {
        if self.offset >= partition.end_for(self.isolation) {
            return Ok(Some(0));
        }
        match partition.locate(self.offset)? {
            Located::Tail => partition.read_records(self.offset, budget, one_at_least, batches).map(Some),
            Located::Segment(_) => Ok(None),
        }
    }
}

/// Decrypts what was read from a partition, if its topic is encrypted.
pub(super) fn decrypt(
    catalog: &Catalog,
    store: &Store,
    id: PartitionId,
    batches: &mut Vec<Bytes>,
) -> Result<(), Reason> {
    // A new leader may not know yet that a schedule topic has come to be encrypted.
    let may_be_encrypted = |settings: SettingsInForce| settings.is_encrypted || settings.keys.has_schedules;
    if !batches.is_empty()
        && catalog.topic_of(id).is_some_and(|topic| may_be_encrypted(topic.settings_in_force()))
    {
        keyring(store).decrypt_pieces(batches)?;
    }
    Ok(())
}

/// Whether no replica can have served records up to the requested offset, because this replica is the leader and has all that was ever
/// committed. A client that also reads from followers may come from one that follows a newer leader.
fn is_beyond_log_end(part: &FetchPart, partition: &Partition) -> bool {
    let names_none = part.leader_epoch < LeaderEpoch(0);
    let is_of_epoch = part.leader_epoch == partition.leader_epoch() || names_none;
    partition.is_leading() && part.from_leader && is_of_epoch && part.offset > partition.end()
}
