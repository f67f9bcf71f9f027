//! Connects key indexes ([`ringmain_keys`]) and schedules ([`ringmain_schedules`]) to a shard.
//!
//! Reading order: `slots` (the partitions that have an index here), `appends` (conditions), `lookups`, `held` (results that wait until they
//! are certain), `background` (loads and deliveries), `surveys` (misplaced keys). Requests reach other shards and nodes as those of
//! [queues](crate::queues) do.

mod appends;
mod background;
mod held;
mod lookups;
mod slots;
mod surveys;

use ringmain_keys::Scan;
use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::Now;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;

pub(crate) use self::appends::{Verdict, hide_current_offset};
pub(crate) use self::background::{Read, handle_delivered, handle_read};
use self::held::HeldResults;
pub use self::lookups::request;
pub(crate) use self::lookups::{handle_lookup, respond};
use self::slots::Slots;
pub(crate) use self::slots::{SlotId, rules_of};
use self::surveys::Surveys;
pub(crate) use self::surveys::{PLACEMENT, SurveyRequest, describe_placement, handle_placement};
use crate::host::ShardHost;
use crate::host::mail::Mail;
use crate::host::reply::Reply;

/// The default of `--key-index-memory`.
pub const MEMORY_DEFAULT: usize = 256 << 20;

/// Identifies the request of a client on its shard.
pub(crate) type RequestId = (ConnectionId, u64);

/// The key indexes and schedules of one shard.
#[derive(Debug)]
pub(crate) struct Keys {
    /// The batch that is being produced.
    pub(crate) scan: Scan,
    pub(crate) slots: Slots,
    pub(crate) surveys: Surveys,
    held: HeldResults,
    /// The requests of this shard's clients.
    requests: SortedMap<RequestId, (Reply, PartitionId)>,
    last_request: u64,
    conflicts: u64,
    lookups: u64,
    delivered: u64,
}

impl Keys {
    pub(crate) fn new(timers: Timers) -> Self {
        Self {
            scan: Scan::default(),
            slots: Slots::new(timers),
            surveys: Surveys::default(),
            held: HeldResults::default(),
            requests: SortedMap::new(),
            last_request: 0,
            conflicts: 0,
            lookups: 0,
            delivered: 0,
        }
    }

    /// Returns whether a result waits for other replicas or for the log.
    #[inline]
    pub(crate) fn is_waiting(&self) -> bool {
        !self.held.is_empty()
    }

    fn requests_of(&self, connection: ConnectionId) -> usize {
        self.requests.range((connection, 0)..(connection, u64::MAX)).count()
    }

    pub(crate) fn memory(&self) -> MemoryOwner {
        MemoryOwner { name: "key_indexes", bytes: self.slots.bytes, bytes_max: Some(self.slots.bytes_max) }
    }

    pub(crate) fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let totals = [
            ("append_conflicts_total", self.conflicts),
            ("key_lookups_total", self.lookups),
            ("schedules_delivered_total", self.delivered),
        ];
        totals.into_iter().chain(self.slots.counters())
    }
}

/// Sets the memory beyond which a shard's key indexes take no new keys.
pub fn set_memory_limit(host: &mut ShardHost, bytes: usize) {
    host.data.keys.slots.bytes_max = bytes;
}

/// Does the work of an iteration of the control plane.
pub(crate) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let is_due = host.state.timers.take_due(Task::Keys, now.mono);
    if host.data.keys.is_waiting() {
        held::poll(host, now, effects);
    }
    if is_due && host.life.is_serving() {
        background::poll(host, now, effects);
        surveys::poll(host, now, effects);
    }
    host.data.keys.held.set_timer(now.mono, &host.state.timers);
}
