//! Holds results back until they are certain. An index includes uncommitted records, and its leader may have been replaced.

use core::time::Duration;

use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::native::queues::QueueError;

use super::SlotId;
use super::lookups::{self, Lookup};
use crate::cluster::leader_confirmation::{AwaitingConfirmation, Released};
use crate::data::PartError;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Acknowledgements and completed writes have the results checked. This is for their timeouts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Further lookups wait for the next iteration.
const READ_BYTES_MAX: usize = 2 << 20;

/// What waits.
#[derive(Debug)]
pub(super) enum Then {
    /// The error for a batch.
    Conflict(Ticket, PartError),
    /// A lookup that has yet to query the index.
    Search(Lookup),
    /// A lookup that has, with the key's offset.
    Found(Lookup, Option<Offset>),
    /// A round of due schedules.
    Deliver(SlotId),
}

#[derive(Debug)]
pub(super) struct Held {
    pub(super) partition: PartitionId,
    epoch: Option<LeaderEpoch>,
    /// The records below this offset must be committed. For a search, they must be indexed.
    end: Offset,
    since: Mono,
    then: Then,
}

#[derive(Debug, Default)]
pub(super) struct HeldResults {
    unconfirmed: AwaitingConfirmation<Held>,
    uncommitted: Vec<Released<Held>>,
    /// The bytes that lookups have read in this iteration.
    pub(super) read_bytes: usize,
}

impl HeldResults {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.unconfirmed.is_empty() && self.uncommitted.is_empty()
    }

    /// Holds a result until most replicas have confirmed this leader, and the log has reached `end`.
    pub(super) fn hold(
        &mut self,
        now: Mono,
        state: &mut ShardState,
        partition: PartitionId,
        end: Offset,
        then: Then,
    ) {
        let epoch = state.store.partition(partition).map(|log| log.leader_epoch());
        let held = Held { partition, epoch, end, since: now, then };
        let released = self.unconfirmed.hold(now, state.cluster.as_mut(), &state.store, partition, held);
        state.timers.schedule(Task::Keys, if released.is_some() { now } else { now + POLL_INTERVAL });
        self.uncommitted.extend(released);
    }

    pub(super) fn set_timer(&self, now: Mono, timers: &Timers) {
        if !self.is_empty() {
            timers.schedule(Task::Keys, now + POLL_INTERVAL);
        }
    }
}

pub(super) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let (held, is_serving) = (&mut host.data.keys.held, host.life.is_serving());
    held.read_bytes = 0;
    let confirmed =
        held.unconfirmed.release(now.mono, host.state.cluster.as_ref(), &host.state.store, !is_serving);
    for Released { response, holds } in core::mem::take(&mut held.uncommitted).into_iter().chain(confirmed) {
        let waiting = advance(host, now.mono, response, holds && is_serving, effects);
        host.data.keys.held.uncommitted.extend(waiting.map(|response| Released { response, holds }));
    }
}

/// Acts on a result, or returns it if it still has to wait.
fn advance(
    host: &mut ShardHost,
    now: Mono,
    held: Held,
    is_confirmed: bool,
    effects: &mut Effects<Mail>,
) -> Option<Held> {
    let Held { partition, epoch, end, since, .. } = held;
    let log = host.state.store.partition(partition);
    let log = log.filter(|log| is_confirmed && log.is_led_here() && Some(log.leader_epoch()) == epoch);
    let is_certain = log.is_some_and(|log| log.high_watermark() >= end);
    match held.then {
        Then::Search(lookup) if log.is_some() => {
            match lookups::search(&mut host.data.keys, &host.state, &lookup, end, now.since(since)) {
                Ok(Some((offset, end))) => {
                    return advance(
                        host,
                        now,
                        Held { end, then: Then::Found(lookup, offset), ..held },
                        true,
                        effects,
                    );
                }
                Ok(None) => return Some(Held { then: Then::Search(lookup), ..held }),
                Err(reply) => host.data.queues.respond(lookup.ticket, reply),
            }
        }
        _ if !is_certain && log.is_some() && now < since + TIMEOUT => return Some(held),
        Then::Found(_, Some(_)) if is_certain && host.data.keys.held.read_bytes > READ_BYTES_MAX => {
            host.state.timers.schedule(Task::Keys, Mono(now.0 + 1));
            return Some(held);
        }
        Then::Found(lookup, offset) if is_certain => lookups::read(host, now, lookup, offset, effects),
        Then::Search(lookup) | Then::Found(lookup, _) => {
            host.data.queues.respond(lookup.ticket, QueueError::NotLeader);
        }
        Then::Conflict(ticket, error) => {
            host.complete(
                now,
                ticket,
                Err(if is_certain { error } else { Reason::NotLeader.into() }),
                effects,
            );
        }
        Then::Deliver(slot) => {
            host.data.keys.slots.resume(&host.state, slot)?.0.scheduler.handle_confirmed(now, is_certain);
        }
    }
    None
}
