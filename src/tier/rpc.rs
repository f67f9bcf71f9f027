//! Requests between the tier services of a cluster's nodes. These types are part of the inter-node protocol: add variants at the end, under
//! a new protocol version.

use core::cell::{Cell, RefCell};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::join_all;
use ringmain_wire::ids::{NodeId, PartitionId, ShardId, TimestampMs, TopicId};
use ringmain_wire::native::frame::{self, Body};
use ringmain_wire::native::storage::StorageRequest;
use rkyv::{Archive, Deserialize, Serialize};

use crate::port::{Request, Role};
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::{admin, backup, fill, freeze, leader};

/// How long a node may take to respond, unless the caller knows better.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// A request, with the type of its response.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Rpc {
    /// `u64`, which changes whenever one of the node's partitions does.
    Fingerprint,
    /// `()`, once all shards are frozen.
    Freeze(u64),
    /// `Option<Vec<Snapshot>>`.
    Thaw(u64),
    /// `Vec<Uploaded>`, for the partitions that the node leads.
    Upload { targets: Vec<leader::Target>, is_urgent: bool },
    /// `()`. The latest backup was current at this time.
    BackedUp(TimestampMs),
    /// `Vec<Filled>`.
    RestoreProgress,
    /// `NodeTier`.
    Status,
    /// `Vec<PartitionTier>`.
    DescribeTopic(TopicId),
    /// `Result<StorageResponse, String>`, from the controller.
    Admin(StorageRequest),
    /// `bool`: whether the caller's request with this number is still being worked on.
    IsRunning(u64),
    /// `Vec<Progress>`, for the mirrored partitions that the node leads.
    MirrorProgress,
    /// `Vec<(String, Committed)>`, for the groups that the node coordinates.
    Commit(Vec<ringmain_mirror::host::GroupOffsets>),
}

#[derive(Archive, Serialize, Deserialize)]
enum Message {
    /// Holds an archived [`Rpc`], so that its variants can grow without changing this type.
    Request(u64, Vec<u8>),
    Response(u64, Vec<u8>),
}

pub(crate) struct State {
    /// Starts at a random number, so that a response to an earlier run matches nothing.
    next: Cell<u64>,
    awaited: RefCell<BTreeMap<u64, oneshot::Sender<Vec<u8>>>>,
    running: RefCell<BTreeSet<(NodeId, u64)>>,
}

impl State {
    pub(crate) fn new(random: u64) -> Self {
        Self { next: Cell::new(random / 2), awaited: RefCell::default(), running: RefCell::default() }
    }
}

pub(crate) fn encode<T: Body>(value: &T) -> Vec<u8> {
    rkyv::api::high::to_bytes_in(value, Vec::new()).expect("messages are plain data")
}

fn send(service: &Service, node: NodeId, message: &Message) {
    service.send(ShardId(0), Request::Send(node, Bytes::from(encode(message))));
}

fn start(service: &Service, node: NodeId, rpc: &Rpc) -> (u64, oneshot::Receiver<Vec<u8>>) {
    let (number, (reply, response)) = (service.rpc.next.get(), oneshot::channel());
    service.rpc.next.set(number + 1);
    let mut awaited = service.rpc.awaited.borrow_mut();
    awaited.retain(|_, reply| !reply.is_canceled());
    awaited.insert(number, reply);
    send(service, node, &Message::Request(number, encode(rpc)));
    (number, response)
}

/// Sends a request to `nodes`, which may include this one. Returns the responses that arrive within `timeout`.
pub(crate) async fn call<T: Body>(
    service: &Service,
    role: &Role,
    nodes: &[NodeId],
    rpc: &Rpc,
    timeout: Duration,
) -> BTreeMap<NodeId, T> {
    let one = async |node: NodeId| {
        let response = if node == role.node {
            // Boxed, because serving a request may make further ones.
            service.within(timeout, serve(service, node, rpc.clone()).boxed_local()).await?
        } else {
            service.within(timeout, start(service, node, rpc).1).await?.ok()?
        };
        Some((node, frame::decode(&response).ok()?))
    };
    join_all(nodes.iter().copied().map(one)).await.into_iter().flatten().collect()
}

/// Like [`call`], for all connected nodes.
pub(crate) async fn call_all<T: Body>(
    service: &Service,
    rpc: &Rpc,
    timeout: Duration,
) -> BTreeMap<NodeId, T> {
    let role = service.role().await;
    call(service, &role, &[&role.peers[..], &[role.node]].concat(), rpc, timeout).await
}

/// Sends a request to another node, and waits for as long as that works on it.
pub(crate) async fn call_long<T: Body>(service: &Service, role: &Role, node: NodeId, rpc: &Rpc) -> Result<T> {
    let (number, mut response) = start(service, node, rpc);
    let mut is_running = true;
    loop {
        if let Some(Ok(response)) = service.within(Duration::from_secs(1), &mut response).await
            && let Ok(response) = frame::decode(&response)
        {
            return Ok(response);
        }
        if !is_running {
            return Err(Error::Retry(format!(
                "the controller, node {node}, has stopped responding or runs an older release; the request may have been carried out"
            )));
        }
        is_running =
            call(service, role, &[node], &Rpc::IsRunning(number), TIMEOUT).await.remove(&node) == Some(true);
    }
}

/// Handles a message from another node.
pub(crate) async fn handle(service: &Service, from: NodeId, message: &[u8]) {
    match frame::decode(message) {
        Ok(Message::Request(number, rpc)) => {
            let Ok(rpc) = frame::decode(&rpc) else { return };
            service.rpc.running.borrow_mut().insert((from, number));
            let response = serve(service, from, rpc).await;
            service.rpc.running.borrow_mut().remove(&(from, number));
            send(service, from, &Message::Response(number, response));
        }
        Ok(Message::Response(number, response)) => {
            if let Some(reply) = service.rpc.awaited.borrow_mut().remove(&number) {
                // The caller may have given up.
                let _ = reply.send(response);
            }
        }
        Err(error) => tracing::debug!("a message from the tier service of node {from} is ignored: {error}"),
    }
}

async fn serve(service: &Service, from: NodeId, rpc: Rpc) -> Vec<u8> {
    match rpc {
        Rpc::Fingerprint => encode(&freeze::fingerprint(service).await),
        Rpc::Freeze(cut) => {
            freeze::freeze(service, cut).await;
            encode(&())
        }
        Rpc::Thaw(cut) => encode(&freeze::thaw(service, cut).await),
        Rpc::Upload { targets, is_urgent } => encode(&leader::set_targets(service, targets, is_urgent).await),
        Rpc::BackedUp(time) => {
            backup::handle_backed_up(service, time);
            encode(&())
        }
        Rpc::RestoreProgress => encode(&fill::progress(service).await),
        Rpc::Status => encode(&admin::status(service).await),
        Rpc::DescribeTopic(topic) => {
            let partitions: Vec<PartitionId> =
                service.catalog().by_id(topic).into_iter().flat_map(|topic| topic.partition_ids()).collect();
            encode(&admin::describe(service, &partitions).await)
        }
        Rpc::Admin(request) => {
            encode(&admin::carry_out(service, request).await.map_err(|error| error.to_string()))
        }
        Rpc::MirrorProgress => encode(&service.mirrors().progress().await),
        Rpc::Commit(groups) => encode(&crate::mirrors::commit_here(service, groups).await),
        Rpc::IsRunning(number) => encode(&service.rpc.running.borrow().contains(&(from, number))),
    }
}
