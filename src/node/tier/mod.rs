//! Connects a shard to its node's tier service ([`ringmain_tier`]): carries out the service's own requests, and calls it for clients.

pub(crate) mod calls;
pub(crate) mod reads;

use ringmain_metadata::catalog::Record;
use ringmain_metadata::mirror::MirrorChange;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::storage::StorageChange;
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Partition;
use ringmain_shard::replica::LeaderChange;
use ringmain_shard::time::Mono;
use ringmain_tier::port::{Position, Request};
use ringmain_tier::shard::{self, ShardPort};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, TopicId};

pub(crate) use self::calls::{PendingCall, call};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::services::{Services, respond};

/// A shard's state for the tier.
#[derive(Debug)]
pub(crate) struct Tier {
    pub(crate) port: ShardPort,
    calls: SortedMap<u64, PendingCall>,
    calls_made: u64,
}

impl Tier {
    pub(crate) const fn new(port: ShardPort) -> Self {
        Self { port, calls: SortedMap::new(), calls_made: 0 }
    }
}

impl Services {
    /// Returns the connection to the service, even if the node has no bucket.
    pub(crate) const fn tier_port(&self) -> &ShardPort {
        &self.tier.port
    }
}

impl ShardState {
    pub(crate) fn tier_mut(&mut self) -> Option<&mut Tier> {
        self.services.as_mut().map(|services| &mut services.tier)
    }

    /// Returns the connection to the service, if the node has a bucket.
    pub(crate) fn tier_port(&self) -> Option<&ShardPort> {
        self.services.as_deref().map(Services::tier_port).filter(|port| port.has_bucket())
    }

    /// Returns why the shard serves no clients: it omits a safeguard, or its bucket may have a later history than its metadata.
    #[inline]
    pub fn closure(&self) -> Option<&str> {
        self.safeguards.closure(&self.catalog).or_else(|| self.services.as_ref()?.tier.port.closure())
    }

    /// Closes the shard if these changes show that the metadata has been recovered.
    pub(crate) fn close_after_recovery(&mut self, changes: &[LeaderChange]) {
        for change in changes.iter().filter(|change| change.partition == PartitionId::METADATA) {
            self.tier_mut().into_iter().for_each(|tier| tier.port.handle_metadata_epoch(change.epoch));
        }
    }

    /// Returns until when the shard writes no commit group, because a backup takes a cut.
    #[inline(always)]
    pub(crate) fn frozen_until(&self) -> Option<Mono> {
        self.services.as_ref()?.tier.port.frozen_until()
    }
}

/// Sets the limits of all partitions again.
pub(crate) fn reset_limits(state: &mut ShardState) {
    let topics: Vec<TopicId> = state.catalog.stored_topics().map(|topic| topic.id).collect();
    topics.into_iter().for_each(|topic| state.set_limits(topic));
}

/// Handles a change that the catalog has applied.
pub(crate) fn handle_change(state: &mut ShardState, change: &Record) {
    // A node that was started without a tier must not delete what the tier lacks.
    if state.tier_port().is_none() && matches!(change, Record::Storage(StorageChange::SetStarts(_))) {
        reset_limits(state);
    }
    match change {
        Record::Restore(RestoreChange::HoldRetention(holds)) => {
            holds.iter().for_each(|&(id, _)| state.set_limits(id));
        }
        &Record::Storage(StorageChange::Reveal { id, .. }) => state.set_limits(id),
        Record::Storage(StorageChange::Mirror(change)) => match **change {
            MirrorChange::Follow { id, new: None, .. } | MirrorChange::Promote(id, _) => state.set_limits(id),
            MirrorChange::Delete(_) => {
                let topics: Vec<TopicId> = state.catalog.topics().map(|topic| topic.id).collect();
                topics.into_iter().for_each(|topic| state.set_limits(topic));
            }
            _ => {}
        },
        Record::Restore(RestoreChange::ReplaceDisk { .. }) => reset_limits(state),
        &Record::Restore(RestoreChange::EndResume { partition, .. }) => {
            state.set_limits_of(partition.topic, &[partition]);
        }
        _ => {}
    }
}

/// Carries out the service's requests. A stopping shard drops them, and fails the calls that wait for the service.
pub(crate) fn poll(host: &mut ShardHost, now: Mono, effects: &mut Effects<Mail>) {
    let is_serving = host.life.is_serving();
    let Some(tier) = host.state.tier_mut() else { return };
    tier.port.expire_freeze(if is_serving { now } else { Mono(u64::MAX) });
    while let Some(request) = host.state.tier_mut().and_then(|tier| tier.port.poll_request()) {
        host.clients.turns.control.note(Input::Control);
        if is_serving {
            handle_request(host, now, request, effects);
        }
    }
    if !is_serving {
        calls::fail_all(host, now, effects);
    }
}

fn handle_request(host: &mut ShardHost, now: Mono, request: Request, effects: &mut Effects<Mail>) {
    let ShardState { services: Some(services), store, catalog, cluster, .. } = &mut host.state else {
        return;
    };
    let tier = &mut services.tier;
    match request {
        Request::SetProgress(all, reply) => {
            all.iter().for_each(|&(id, progress)| tier.port.set_progress(id, progress));
            all.iter().for_each(|&(id, _)| host.state.set_limits_of(id.topic, &[id]));
            respond(reply, ());
        }
        Request::Fingerprint(reply) => respond(reply, shard::fingerprint(store)),
        Request::Freeze(cut, reply) => {
            tier.port.freeze(now, cut, store, catalog);
            respond(reply, ());
        }
        Request::Thaw(cut, reply) => respond(reply, tier.port.thaw(cut)),
        Request::SetBehind(partitions, reply) => {
            tier.port.set_behind(partitions);
            respond(reply, ());
        }
        Request::Position(reply) => {
            let log = store.partition(PartitionId::METADATA);
            let position = Position {
                closure: tier.port.closure().map(str::to_owned),
                generation: tier.port.generation(),
                end: log.map(Partition::high_watermark).unwrap_or_default(),
                epochs: log.map(|log| log.epochs().clone()).unwrap_or_default(),
                is_remembered: cluster.as_ref().is_some_and(|cluster| cluster.past.is_remembered),
            };
            respond(reply, position);
        }
        Request::SetClosure(generation, closure, reply) => {
            let is_opening = closure.is_none();
            tier.port.set_closure(generation, closure);
            if is_opening {
                reset_limits(&mut host.state);
                host.groups.note_moved();
                host.transactions.note_moved();
                host.data.note_moved();
            }
            respond(reply, ());
        }
        Request::AwaitingResume(reply) => {
            let state = &host.state;
            let port = state.services.as_deref().map(Services::tier_port);
            // New records would get the offsets of those that are only on the missing disk.
            let awaiting = state.store.partitions().filter(|it| {
                it.is_led_here()
                    && shard::awaits_resume(port, &state.catalog, it)
                    && !state.may_lack_disk_of(it)
            });
            respond(reply, awaiting.map(Partition::id).collect());
        }
        Request::Resumed(id, epoch) => tier.port.set_resumed(id, epoch),
        Request::StandAfter(id, epoch) => {
            cluster.iter_mut().for_each(|it| it.replicas.stand_after(now, id, epoch, None, store));
        }
        Request::Rewind(id, epoch, offset) => {
            let is_closed = |it: &&Partition| {
                it.is_led_here()
                    && it.leader_epoch() == epoch
                    && shard::awaits_resume(Some(&tier.port), catalog, it)
            };
            match (store.partition(id).filter(is_closed).map(Partition::is_replicated), cluster) {
                (Some(true), Some(cluster)) => {
                    cluster.replicas.stand_after(now, id, epoch, Some(offset), store);
                }
                // The service repeats this until it sees the result.
                (Some(false), _) => drop(store.truncate(id, offset, None, effects)),
                _ => {}
            }
        }
        Request::Respond(number, result) => calls::complete(host, now, number, result, effects),
    }
}
