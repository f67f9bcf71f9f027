//! Connects a shard to its node's tier service ([`ringmain_tier`]): carries out the service's requests, and calls it for clients.

pub(crate) mod calls;
pub(crate) mod reads;

use std::collections::BTreeMap;

use ringmain_metadata::catalog::Change;
use ringmain_metadata::storage::StorageChange;
use ringmain_peer::{Kind, Peer, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, Read};
use ringmain_shard::time::{Mono, Now};
use ringmain_tier::port::{CatalogUpdate, LocalRecords, Request, Role, Sender};
use ringmain_tier::shard::{self, ShardPort};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId, TopicId};

pub(crate) use self::calls::{PendingCall, call};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::requests::{Waiting, ticket};

/// The size of one read for an upload. It is small, so that it delays no write of the log for long.
const READ_BYTES: usize = 512 << 10;

/// A shard's state for the tier.
#[derive(Debug)]
pub(crate) struct Tier {
    pub(crate) port: ShardPort,
    calls: BTreeMap<u64, PendingCall>,
    calls_made: u64,
}

/// A read from a segment for an upload.
#[derive(Debug)]
pub(crate) struct UploadRead {
    partition: PartitionId,
    epoch: LeaderEpoch,
    /// If this changes, the result may have records that are no longer known to be aborted.
    last_forgotten: Option<Offset>,
    reply: Sender<Result<LocalRecords, Reason>>,
}

/// Connects a shard that has not begun to serve.
pub fn attach(host: &mut ShardHost, port: ShardPort) {
    port.update_catalog(|| CatalogUpdate::Replace(Box::new(host.state.catalog.clone())));
    host.state.tier = Some(Box::new(Tier { port, calls: BTreeMap::new(), calls_made: 0 }));
    reset_limits(&mut host.state);
}

fn reset_limits(state: &mut ShardState) {
    let tiered = state.catalog.stored_topics().filter(|topic| topic.settings_in_force().tier.is_enabled);
    tiered
        .map(|topic| topic.id)
        .collect::<Vec<TopicId>>()
        .into_iter()
        .for_each(|topic| state.set_limits(topic));
}

impl ShardState {
    pub(crate) fn service_port(&self) -> Option<&ShardPort> {
        self.tier.as_ref().map(|tier| &tier.port)
    }

    /// Returns the connection to the service, if the node has a bucket.
    pub(crate) fn tier_port(&self) -> Option<&ShardPort> {
        self.service_port().filter(|port| port.has_bucket())
    }

    /// Returns until when the shard starts no write, because a backup takes a cut.
    pub(crate) fn frozen_until(&self) -> Option<Mono> {
        self.service_port()?.frozen_until()
    }
}

/// Handles a change that the catalog has applied.
pub(crate) fn handle_change(state: &mut ShardState, change: &Change) {
    state.service_port().inspect(|port| port.update_catalog(|| CatalogUpdate::Apply(change.clone())));
    // A node that was started without a tier must not delete what the tier lacks.
    if state.tier_port().is_none()
        && matches!(StorageChange::of_change(change), Some(StorageChange::SetStarts(_)))
    {
        reset_limits(state);
    }
}

/// Carries out the service's requests. A stopping shard drops them, and fails the calls that wait for the service.
pub(crate) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let Some(tier) = &mut host.state.tier else { return };
    tier.port.expire_freeze(if host.life.is_serving() { now.mono } else { Mono(u64::MAX) });
    while let Some(request) = host.state.service_port().and_then(ShardPort::poll_request) {
        if host.life.is_serving() {
            handle_request(host, now, request, effects);
        }
    }
    if !host.life.is_serving() {
        calls::fail_all(host, now.mono, effects);
    }
}

/// The service may have stopped waiting.
fn respond<T>(reply: Sender<T>, response: T) {
    let _ = reply.send(response);
}

fn handle_request(host: &mut ShardHost, now: Now, request: Request, effects: &mut Effects<Mail>) {
    let ShardState { tier: Some(tier), store, catalog, links, .. } = &mut host.state else { return };
    match request {
        Request::Role(reply) => respond(reply, role(&host.state)),
        Request::Submit(command, reply) => {
            let number = host.requests.insert(Waiting::TierDecision(reply));
            host.send_command(number, command, effects);
        }
        Request::Send(node, message) => {
            if let Some(links) = links.as_mut().filter(|links| links.version(node) >= Kind::Tier.since()) {
                // The service repeats a request that gets no response.
                let _ = links.send(Peer { node, shard: ShardId(0) }, encode(Kind::Tier, &(), [message]));
            }
        }
        Request::Status(ids, reply) => {
            tier.port.cache.expire(now.mono);
            respond(reply, ids.into_iter().filter_map(|id| shard::status(store, id, now)).collect());
        }
        Request::Epochs(id, epoch, reply) => {
            respond(reply, shard::led(store, id, epoch).map(|led| led.epochs().clone()));
        }
        Request::Read { partition, epoch, offset, reply } => {
            read(host, (partition, epoch), offset, reply, effects);
        }
        Request::SetProgress(all, reply) => {
            all.iter().for_each(|&(id, progress)| tier.port.set_progress(id, progress));
            all.iter().for_each(|&(id, _)| host.state.set_limits_of(id.topic, &[id]));
            respond(reply, ());
        }
        Request::Keyring(reply) => respond(reply, ringmain_shard::store::keyring(store).clone()),
        Request::Fingerprint(reply) => respond(reply, shard::fingerprint(store)),
        Request::Freeze(cut, reply) => {
            tier.port.freeze(now.mono, cut, store, catalog);
            respond(reply, ());
        }
        Request::Thaw(cut, reply) => respond(reply, tier.port.thaw(cut)),
        Request::Append { partition, batches, reply } => {
            respond(reply, shard::append(store, catalog, partition, &batches));
        }
        // The service repeats this until it sees the result.
        Request::MoveLogStart(id, offset) => drop(store.move_log_start(id, offset, None)),
        Request::Commit(commit, reply) => crate::groups::commit_for_mirror(host, now, commit, reply, effects),
        Request::Respond(number, result) => calls::complete(host, now.mono, number, result, effects),
    }
}

fn role(state: &ShardState) -> Role {
    let node = state.identity.node;
    let leader =
        state.cluster.as_ref().map_or(Some(node), |cluster| cluster.leaders.of(PartitionId::METADATA));
    let peers = state.links.iter().flat_map(|links| {
        let connected =
            links.connected().into_iter().filter(|peer| peer.shard == ShardId(0)).map(|peer| peer.node);
        connected.filter(|&node| links.version(node) >= Kind::Tier.since() && state.catalog.is_member(node))
    });
    Role {
        node,
        cluster: (!state.is_outside_cluster()).then(|| state.cluster_id()),
        controller: leader.filter(|_| !state.may_lack_topics()),
        peers: peers.collect(),
        level: state.metadata_level(),
    }
}

fn read(
    host: &mut ShardHost,
    (id, epoch): (PartitionId, LeaderEpoch),
    offset: Offset,
    reply: Sender<Result<LocalRecords, Reason>>,
    effects: &mut Effects<Mail>,
) {
    let Some(partition) = shard::led(&host.state.store, id, epoch) else {
        return respond(reply, Err(Reason::NotLeader));
    };
    let mut pieces = Vec::new();
    match host.state.store.read(id, offset, READ_BYTES, true, &mut pieces) {
        Ok(Read::InSegment) => {
            let last_forgotten = partition.transactions().last_forgotten();
            let number = host.requests.insert(Waiting::UploadRead(UploadRead {
                partition: id,
                epoch,
                last_forgotten,
                reply,
            }));
            if let Err(reason) =
                host.state.store.read_segment_in_chunks(ticket(number, 0), id, offset, READ_BYTES, effects)
            {
                handle_read(host, number, Err(reason));
            }
        }
        read => respond(reply, read.map(|_| shard::stable_records(partition, pieces))),
    }
}

/// Handles a completed read for an upload.
pub(crate) fn handle_read(host: &mut ShardHost, number: u64, result: Result<Found, Reason>) {
    let Some(Waiting::UploadRead(read)) = host.requests.remove(number) else { return };
    let partition = shard::led(&host.state.store, read.partition, read.epoch).ok_or(Reason::NotLeader);
    let records = partition.and_then(|partition| match result? {
        Found::Batches(batches) if partition.transactions().last_forgotten() == read.last_forgotten => {
            Ok(shard::stable_records(partition, vec![batches]))
        }
        _ => Ok(LocalRecords::default()),
    });
    respond(read.reply, records);
}
