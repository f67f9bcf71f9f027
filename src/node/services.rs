//! Connects a shard to its node's background services ([`ringmain_service`]), and carries out their requests.

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::config::CopyLag;
use ringmain_metadata::controller::Refusal;
use ringmain_peer::{Kind, Peer, encode};
use ringmain_scheduling::control_plane::Input;
use ringmain_service::port::{
    AdminRequest, AdminResponse, CatalogUpdate, Event, LocalRecords, Request, Role, Sender,
};
use ringmain_service::shard::{self, ShardPort};
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, Read};
use ringmain_shard::time::Now;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId};
use ringmain_wire::native::frame::{self, NativeHeader};

use crate::host::ShardHost;
use crate::host::audit::{Outcome, PendingChange};
use crate::host::components::ShardState;
use crate::host::connection::ResponseKey;
use crate::host::error_codes::code_of;
use crate::host::mail::Mail;
use crate::host::requests::{Waiting, ticket};
use crate::queues;
use crate::tier::{self, Tier};

/// The size of one read for an upload. It is small, so that it delays no write of the log for long.
const READ_BYTES: usize = 512 << 10;

/// A shard's connections to all services, and to the tier.
pub type Ports = (ShardPort, ringmain_tier::shard::ShardPort);

/// A shard's state for the services.
#[derive(Debug)]
pub struct Services {
    pub(crate) port: ShardPort,
    pub(crate) tier: Tier,
    /// The administrative requests that the services are carrying out.
    admin_requests: SortedMap<u64, (ResponseKey, NativeHeader, PendingChange)>,
    admin_requests_sent: u64,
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
pub fn attach(host: &mut ShardHost, (port, tier): Ports) {
    port.update_catalog(|| CatalogUpdate::Replace(Box::new(host.state.catalog.clone())));
    let services =
        Services { port, tier: Tier::new(tier), admin_requests: SortedMap::new(), admin_requests_sent: 0 };
    host.state.services = Some(Box::new(services));
    tier::reset_limits(&mut host.state);
}

impl ShardState {
    pub(crate) fn service_port(&self) -> Option<&ShardPort> {
        self.services.as_ref().map(|services| &services.port)
    }
}

impl Services {
    /// Passes a client's administrative request from `shard` to the services.
    pub fn submit(
        &mut self,
        shard: ShardId,
        request: AdminRequest,
        pending: (ResponseKey, NativeHeader, PendingChange),
    ) {
        self.admin_requests_sent += 1;
        self.admin_requests.insert(self.admin_requests_sent, pending);
        self.port.send(Event::Admin(shard, self.admin_requests_sent, request));
    }

    /// Returns the counters of the services that are in use.
    pub(crate) fn counters(&self, catalog: &Catalog) -> impl Iterator<Item = (&'static str, u64)> {
        let restores = catalog.restores();
        let gaps =
            (!restores.gaps.is_empty()).then(|| ("restore_gaps", restores.unacknowledged_gaps() as u64));
        self.tier.port.counters().chain(self.port.counters()).chain(gaps)
    }
}

/// Handles a change that the catalog has applied.
pub(crate) fn handle_change(state: &mut ShardState, change: &Record) {
    state.service_port().inspect(|port| port.update_catalog(|| CatalogUpdate::Apply(change.clone())));
    tier::handle_change(state, change);
}

/// Carries out the services' requests. A stopping shard drops them, and fails the requests that wait for a service.
pub(crate) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    host.state.service_port().inspect(|port| port.clear_wake());
    while let Some(request) = host.state.service_port().and_then(ShardPort::poll_request) {
        host.clients.turns.control.note(Input::Control);
        if host.life.is_serving() {
            handle_request(host, now, request, effects);
        }
    }
    tier::poll(host, now.mono, effects);
    if !host.life.is_serving() {
        fail_admin_requests(host);
    }
}

/// Fails the administrative requests that the services are still carrying out.
pub fn fail_admin_requests(host: &mut ShardHost) {
    while let Some(&number) = host.state.services.as_ref().and_then(|it| it.admin_requests.keys().next()) {
        complete_admin_request(host, number, Err(stopping()));
    }
}

/// Returns the error for a request that a service was working on when the shard stopped.
pub(crate) fn stopping() -> Refusal {
    let message = "the node is stopping; the request may have been carried out".to_owned();
    Refusal { reason: Reason::ShuttingDown, message }
}

fn complete_admin_request(host: &mut ShardHost, number: u64, result: Result<AdminResponse, Refusal>) {
    let Some(services) = &mut host.state.services else { return };
    let Some((key, header, change)) = services.admin_requests.remove(&number) else { return };
    let outcome = match &result {
        Ok(AdminResponse::Schemas(response)) if response.status >= 500 => Outcome::Unknown,
        Ok(AdminResponse::Schemas(response)) if !response.has_changed => Outcome::Rejected,
        result => Outcome::of(result.as_ref().err().map(|refusal| refusal.reason)),
    };
    host.access.audit.finish(change, outcome);
    let frame = match result {
        Ok(AdminResponse::Storage(response)) => header.encode(&response),
        Ok(AdminResponse::Schemas(response)) => header.encode(&response),
        Ok(AdminResponse::Backup(response)) => header.encode(&response),
        Err(Refusal { reason, message }) => {
            frame::encode_error(header.api, header.correlation, code_of(reason), &message)
        }
    };
    host.clients.respond_owned(key, frame);
}

/// The service may have stopped waiting.
pub(crate) fn respond<T>(reply: Sender<T>, response: T) {
    let _ = reply.send(response);
}

fn handle_request(host: &mut ShardHost, now: Now, request: Request, effects: &mut Effects<Mail>) {
    let ShardState { services: Some(services), store, catalog, links, .. } = &mut host.state else { return };
    match request {
        Request::Role(reply) => {
            let accepts_tokens = host.access.login_manager.logins.tokens.is_some();
            respond(reply, role(host, accepts_tokens));
        }
        Request::Submit(command, reply) => {
            let number = host.requests.insert(Waiting::ServiceDecision(reply));
            host.send_command(number, command, effects);
        }
        Request::Send(node, message) => {
            if let Some(links) = links {
                // The service repeats a request that gets no response.
                let _ = links.send(Peer { node, shard: ShardId(0) }, encode(Kind::Tier, &(), [message]));
            }
        }
        Request::Status(ids, reply) => {
            services.tier.port.cache.expire(now.mono);
            let awaits_resume =
                |it: &_| ringmain_tier::shard::awaits_resume(Some(&services.tier.port), catalog, it);
            let copy_lag = |id| catalog.topic_of(id).and_then(|topic| CopyLag::of(&topic.configs));
            let status = |id| shard::status(store, id, now, copy_lag(id), awaits_resume);
            respond(reply, ids.into_iter().filter_map(status).collect());
        }
        Request::Epochs(id, epoch, reply) => {
            respond(reply, shard::led(store, id, epoch).map(|led| led.epochs().clone()));
        }
        Request::Read { partition, epoch, offset, reply } => {
            read(host, (partition, epoch), offset, reply, effects);
        }
        Request::Keyring(reply) => respond(reply, ringmain_shard::store::keyring(store).clone()),
        Request::Append { partition, batches, reply } => {
            respond(reply, shard::append(store, catalog, partition, &batches));
        }
        // The service repeats this until it sees the result.
        Request::MoveLogStart(id, offset) => drop(store.move_log_start(id, offset, None)),
        Request::Group(request, reply) => {
            crate::groups::submit_for_mirror(host, now, *request, reply, effects);
        }
        Request::Queue(group, operation, reply) => {
            queues::send_to_coordinator(host, queues::Origin::Service(reply), group.into(), operation, true);
        }
        Request::Respond(number, result) => complete_admin_request(host, number, result),
    }
}

fn role(host: &ShardHost, accepts_tokens: bool) -> Role {
    let state = &host.state;
    let node = state.identity.node;
    let leader =
        state.cluster.as_ref().map_or(Some(node), |cluster| cluster.leaders.of(PartitionId::METADATA));
    let peers = state.links.iter().flat_map(|links| {
        let connected =
            links.connected().into_iter().filter(|peer| peer.shard == ShardId(0)).map(|peer| peer.node);
        connected.filter(|&node| state.catalog.is_member(node))
    });
    Role {
        node,
        cluster: (!state.is_outside_cluster()).then(|| state.cluster_id()),
        controller: leader.filter(|_| !state.may_lack_decisions()),
        is_closed: state.closure().is_some(),
        peers: peers.collect(),
        enforces_acls: host.authorizer().evaluator().is_strict(),
        takes_protected_records: host.takes_protected_records(),
        safeguards: state.safeguards.settings,
        accepts_tokens,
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
