//! The logic of one shard.

pub mod connection;
pub mod mail;

mod mapping;

use core::time::Duration;
use std::collections::BTreeSet;

use delegate::delegate;
use ringmain_coordinators::groups::GroupSettings;
use ringmain_node::host::{self as internal, StartHistory};
pub use ringmain_node::host::{FormerLogs, Identity, LENT_BYTES_MAX_DEFAULT, Truncated};
use ringmain_shard::effect::Effects;
use ringmain_shard::event::Event;
use ringmain_shard::host::Host;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{ReservedSpace, Store, StoreConfig};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use self::catalog::Catalog;
use self::mail::Mail;
use super::kafka::KafkaSettings;
pub use super::metadata::{catalog, config, controller, layout, level, placement};
use super::peer::Links;

/// The configuration and recovered state that a shard starts with.
#[derive(Debug)]
pub struct HostConfig {
    /// The shard's identity.
    pub identity: Identity,
    /// The configuration of its store.
    pub store: StoreConfig,
    /// Limit on the shard's memory held by responses that clients have not read yet, in bytes. May be exceeded by one batch.
    pub lent_bytes_max: usize,
    /// The topics, as the metadata log holds them.
    pub catalog: Catalog,
    /// The recovered partitions: all that the catalog assigns to this shard, plus the metadata log on shard 0.
    pub partitions: Vec<Partition>,
    /// Partitions of the whole node that were found damaged.
    pub damaged: BTreeSet<PartitionId>,
    /// The WAL files of previous runs. Set on shard 0 only.
    pub former_logs: Option<FormerLogs>,
}

/// One shard of a broker.
#[derive(Debug)]
pub struct ShardHost(internal::ShardHost);

impl ShardHost {
    /// Creates a shard that serves as soon as its log is ready; see [`is_ready`](Self::is_ready).
    pub fn new(config: HostConfig) -> Self {
        let HostConfig {
            identity,
            store,
            lent_bytes_max,
            catalog: Catalog(catalog),
            partitions,
            damaged,
            former_logs,
        } = config;
        Self(internal::ShardHost::new(internal::HostConfig {
            protocols: ringmain_protocols::PROTOCOLS,
            identity,
            store,
            lent_bytes_max,
            catalog,
            partitions,
            damaged,
            former_logs,
        }))
    }

    /// Returns the topic catalog.
    pub fn catalog(&self) -> &Catalog {
        Catalog::of(self.0.catalog())
    }

    /// Makes the shard part of a cluster, whose other nodes `links` reaches.
    #[must_use]
    pub fn linked(self, links: Links) -> Self {
        Self(self.0.linked(links.0))
    }

    /// Returns the shard's connections to other nodes.
    pub fn links(&self) -> Option<&Links> {
        self.0.links().map(Links::of)
    }

    /// Truncates a partition of this shard at `offset`, or at the start of the batch that contains it, and returns the new end. Returns
    /// `None` if that must be looked up first; `poll_truncated` then returns the result.
    ///
    /// # Errors
    /// Returns an error if the partition is unknown or the log accepts no more writes.
    pub fn truncate(
        &mut self,
        partition: PartitionId,
        offset: Offset,
        effects: &mut Effects<Mail>,
    ) -> Result<Option<Offset>, Reason> {
        self.converting(effects, |host, effects| host.truncate(partition, offset, effects))
    }

    delegate! {
        to self.0 {
            /// Whether this node serves nothing because its data directory is an older copy.
            pub fn is_on_older_copy(&self) -> bool;
            /// Sets the group settings to use from now on.
            pub fn set_group_settings(&mut self, settings: GroupSettings);
            /// Serves Kafka clients with these settings, instead of the defaults.
            #[must_use]
            #[expr(Self($))]
            pub fn with_kafka(self, settings: KafkaSettings) -> Self;
            /// Sets the `host` at which other nodes reach this one, if known, and the node's rack.
            #[must_use]
            #[expr(Self($))]
            pub fn with_site(self, host: Option<String>, rack: Option<String>) -> Self;
            /// Makes the node run standalone until another node asks to join it. Call this after all other cluster settings.
            #[must_use]
            #[expr(Self($))]
            pub fn alone_for_now(self) -> Self;
            /// Sets whether the data directory is still unused, so that a cluster which claims this node stops it.
            #[must_use]
            #[expr(Self($))]
            pub fn with_new_directory(self, is_new: bool) -> Self;
            /// Sets the rate, in bytes per second, at which old records are read for replicas on other nodes.
            #[must_use]
            #[expr(Self($))]
            pub fn with_catch_up_rate(self, bytes_per_second: u64) -> Self;
            /// Sets the `host` that other nodes advertise for this one to their native clients, instead of the address they use themselves.
            #[must_use]
            #[expr(Self($))]
            pub fn with_native_host(self, host: String) -> Self;
            /// Sets whether the node continues with the data it has when a majority of the disks is permanently lost.
            #[must_use]
            #[expr(Self($))]
            pub fn with_loss_accepted(self, is_accepted: bool) -> Self;
            /// Sets the previous runs on this data directory, which are compared with what other nodes remember of it.
            #[must_use]
            #[expr(Self($))]
            pub fn with_former_ends(self, history: impl Into<StartHistory>) -> Self;
            /// Returns how many sub-fetches have had to wait for borrowed memory to be returned.
            pub fn fetches_held_back(&self) -> u64;
            /// Returns how many produce requests have had to wait for capacity.
            pub fn produces_held_back(&self) -> u64;
            /// Returns the number of open connections.
            pub fn connections(&self) -> usize;
            /// Returns the next completed asynchronous truncation.
            pub fn poll_truncated(&mut self) -> Option<Truncated>;
            /// Whether records can be appended, which requires the first log file to exist.
            pub fn is_ready(&self) -> bool;
            /// Returns the shard's store, for tests and statistics.
            pub fn store(&self) -> &Store;
            /// Returns the number of storage faults since startup: corruption found and failed reads.
            pub fn storage_faults(&self) -> u64;
            /// Limits the number of segment files kept open for reading.
            pub fn set_segment_files_max(&mut self, files_max: usize);
            /// Sets the time of the broker's last write.
            pub fn set_last_seen(&mut self, time: TimestampMs);
            /// Throttles a hot partition that shares its shard, to no less than `percent` of its unthrottled rate, instead of bounding its queue.
            /// With 100, its producers never wait for the sake of other partitions.
            pub fn set_hot_share(&mut self, percent: u8);
            /// Advances the log start offset of one of this shard's partitions, so that records below `offset` can be deleted.
            ///
            /// # Errors
            /// See `Store::move_log_start`.
            pub fn move_log_start(&mut self, partition: PartitionId, offset: Offset) -> Result<(), Reason>;
        }
    }

    /// Records that free space is reserved in the data directory from now on.
    pub fn set_room_kept(&mut self) {
        self.0.set_reserved_space(ReservedSpace { has_reserve_file: true, first_log_file: None });
    }

    /// Runs `step`, and appends its effects to `effects`.
    fn converting<T>(
        &mut self,
        effects: &mut Effects<Mail>,
        step: impl FnOnce(&mut internal::ShardHost, &mut Effects<internal::mail::Mail>) -> T,
    ) -> T {
        let mut converted = Effects::new();
        let output = step(&mut self.0, &mut converted);
        effects.extend(converted.into_iter().map(|effect| mapping::map_effect(effect, Mail::of)));
        output
    }
}

impl Host for ShardHost {
    type Mail = Mail;

    fn handle(&mut self, now: Now, event: Event<'_, Mail>, effects: &mut Effects<Mail>) {
        self.converting(effects, |host, effects| {
            host.handle(now, mapping::map_event(event, Mail::into_internal), effects);
        });
    }

    fn poll_awaited(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.converting(effects, |host, effects| host.poll_awaited(now, effects));
    }

    fn finish_turn(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.converting(effects, |host, effects| host.finish_turn(now, effects));
    }

    delegate! {
        to self.0 {
            fn begin(&mut self, now: Now);
            fn handle_turn(&mut self, began: Mono, ended: Mono);
            fn handle_work(&mut self, took: Duration);
            fn deadline(&self) -> Option<Mono>;
        }
    }
}
