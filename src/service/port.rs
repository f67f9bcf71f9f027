//! The messages between a node's services and its shards.

#![expect(missing_docs, reason = "the fields of a message are described with its variant")]

use bytes::Bytes;
pub use futures_channel::oneshot::Sender;
use ringmain_access::permissions::Operation;
use ringmain_access::safeguards::NodeSafeguards;
use ringmain_coordinators::groups::{self, GroupReply};
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::controller::{Command, Decision, Refusal};
use ringmain_shard::encryption::Keyring;
use ringmain_shard::partition::epochs::EpochTable;
use ringmain_shard::partition::transactions::AbortedSet;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::backups::{BackupRequest, BackupResponse};
use ringmain_wire::native::mirror::CreateMirrorRequest;
use ringmain_wire::native::schemas::{RegistryRequest, RegistryResponse};
use ringmain_wire::native::storage::{StorageRequest, StorageResponse};
use ringmain_wire::peer::queues::{CoordinatorOperation, ShareReply};

use crate::rpc::Rpc;

/// A message from a service to a shard.
#[derive(Debug)]
pub enum Request {
    /// To shard 0: asks for the node's role in the cluster.
    Role(Sender<Role>),
    /// To shard 0: submits a command to the controller.
    Submit(Command, Sender<Decision>),
    /// To shard 0: sends a message to the services of another node. It may be lost.
    Send(NodeId, Bytes),
    /// Asks for the state of those of these partitions that the shard leads.
    Status(Vec<PartitionId>, Sender<Vec<Status>>),
    /// Asks for a partition's leader epochs, if the shard leads it in this epoch.
    Epochs(PartitionId, LeaderEpoch, Sender<Option<EpochTable>>),
    /// Reads stable records of a partition that the shard leads in `epoch`.
    Read {
        partition: PartitionId,
        epoch: LeaderEpoch,
        offset: Offset,
        reply: Sender<Result<LocalRecords, Reason>>,
    },
    /// Asks for the keys of encrypted topics.
    Keyring(Sender<Keyring>),
    /// Appends restored or mirrored batches that begin at the partition's end, as far as there is capacity. Responds with the bytes taken.
    Append { partition: PartitionId, batches: Bytes, reply: Sender<Result<usize, Reason>> },
    /// Deletes a partition's local records below an offset.
    MoveLogStart(PartitionId, Offset),
    /// To shard 0: a request to a consumer group's coordinator, if that is on this node.
    Group(Box<groups::Request>, Sender<GroupReply>),
    /// To shard 0: a request to a share group's coordinator, on whichever node that is.
    Queue(String, CoordinatorOperation, Sender<ShareReply>),
    /// The response to the [`Event::Admin`] with this number.
    Respond(u64, Result<AdminResponse, Refusal>),
}

/// A message to the services.
#[derive(Debug)]
pub enum Event {
    /// A client's administrative request, which the shard has given this number.
    Admin(ShardId, u64, AdminRequest),
    /// A message from the services of another node.
    Peer(NodeId, Bytes),
    /// A request that a service has sent to its own node.
    Local(Rpc, Sender<Vec<u8>>),
    /// Shard 0 has sent a [`CatalogUpdate`].
    CatalogChanged,
}

/// A client's request, by the APIs that carry it.
#[derive(Debug)]
pub enum AdminRequest {
    Storage(StorageRequest),
    Backup(BackupRequest),
    CreateMirror(Box<CreateMirrorRequest>),
    /// With a filter if ACLs restrict its sender.
    Schemas(RegistryRequest, Option<SubjectFilter>),
}

/// A client's rights on subjects.
pub struct SubjectFilter {
    /// Says whether it may see a subject.
    pub shows: Box<SubjectPredicate>,
    /// Says whether an ACL denies it an operation on a topic.
    pub denies: Box<TopicPredicate>,
}

type SubjectPredicate = dyn Fn(&Catalog, &str) -> bool + Send;
type TopicPredicate = dyn Fn(&Catalog, Operation, &str) -> bool + Send;

impl core::fmt::Debug for SubjectFilter {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        out.write_str("SubjectFilter")
    }
}

/// The response to an [`AdminRequest`].
#[derive(Debug)]
pub enum AdminResponse {
    Storage(StorageResponse),
    Backup(BackupResponse),
    Schemas(RegistryResponse),
}

/// A change of the catalog, from shard 0.
#[derive(Debug)]
pub enum CatalogUpdate {
    Apply(Record),
    Replace(Box<Catalog>),
}

/// A node's role in its cluster.
#[derive(Clone, Debug)]
pub struct Role {
    pub node: NodeId,
    /// The cluster's id, once the node belongs to a cluster or runs alone.
    pub cluster: Option<[u8; 16]>,
    /// The controller, if it is known and this node has the current metadata.
    pub controller: Option<NodeId>,
    /// The other members that are connected and run services.
    pub peers: Vec<NodeId>,

    /// Whether this node serves no clients, because it omits a safeguard or its bucket may have a later history.
    pub is_closed: bool,
    /// Whether this node denies what the ACLs do not allow.
    pub enforces_acls: bool,
    /// Whether this node requires logins or certificates, or has an explicit `--auth off`.
    pub takes_protected_records: bool,
    /// The safeguards that it was started with.
    pub safeguards: NodeSafeguards,
    /// Whether its clients may log in with tokens, which can give them roles.
    pub accepts_tokens: bool,
}

impl Role {
    /// Returns whether this node is the controller.
    pub fn is_controller(&self) -> bool {
        self.controller == Some(self.node)
    }

    /// Checks that this cluster may take records that were protected at their `origin`, and audits it if no ACLs apply to them here.
    ///
    /// # Errors
    /// Returns the remedy, unless this cluster is protected too, or has an explicit `--auth off`.
    pub fn admit_protected_records(&self, origin: &str) -> Result<(), String> {
        if self.enforces_acls {
            return Ok(());
        }
        if !self.takes_protected_records {
            return Err(format!(
                "the records of {origin} are protected, and this cluster would serve them to anyone; start its nodes with --auth \
                 required or --tls-client-ca, or with --auth off if you want that"
            ));
        }
        tracing::warn!(target: "ringmain::audit", "the records of {origin} are protected, and are taken by a cluster that enforces no ACLs");
        Ok(())
    }
}

/// The state of a partition on its leader.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    pub partition: PartitionId,
    pub epoch: LeaderEpoch,
    pub log_start: Offset,
    /// Retention waits to delete the local records below this offset.
    pub expired_upto: Offset,
    /// If the topic delays its uploads to the tier: the end of the segments whose delay is over.
    pub copy_lag_end: Option<Offset>,
    /// Compaction has not used any record from this offset on.
    pub closed_end: Offset,
    /// Compaction has removed no record from this offset on.
    pub compacted_upto: Offset,
    /// Changes whenever compaction replaces a segment.
    pub compactions: u64,
    pub stable_end: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
    /// The approximate size of the local records.
    pub bytes: u64,
    /// The time by which things expire. It lags the wall clock for a while after that has jumped ahead.
    pub trusted_time: TimestampMs,
    /// The partition may have lost records that the bucket has, and is closed until it has them back.
    pub awaits_resume: bool,
}

/// Consecutive batches from a local log. There may be none, if the log changed during the read.
#[derive(Debug, Default)]
pub struct LocalRecords {
    pub pieces: Vec<Bytes>,
    /// The aborted transactions among them.
    pub aborted: AbortedSet,
}
