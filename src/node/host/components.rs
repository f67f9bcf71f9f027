//! The parts of a [`ShardHost`](super::ShardHost). Code that needs only one of them is a method of that part, and cannot reach the others.

use std::collections::{BTreeSet, VecDeque};

use crate::metadata::first_user::FirstUser;
use crate::metadata::upgrade::Upgrade;
use ringmain_access::wrong_port::WrongPorts;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Controller;
use ringmain_metadata::trash::Purger;
use ringmain_peer::Links;
use ringmain_scheduling::timers::Timers;
use ringmain_scheduling::turns::Iterations;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::store::Store;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, PartitionId, TopicId};

use super::audit::Audit;
use super::congestion::Congestion;
use super::connection::Connection;
use super::incremental_responses::IncrementalResponses;
use super::lending::BorrowedMemory;
use super::logins::LoginManager;
use super::node_info::EncryptionStats;
use super::protocol::Protocols;
use super::reply::PendingResponse;
use super::slow_clients::SlowClients;
use super::{Identity, Truncated};
use crate::cluster::Cluster;
use crate::cluster::drivers::Drivers;
use crate::cluster::growth::Growth;
use crate::cluster::safeguards::OwnSafeguards;
use crate::data::FetchPart;
use crate::data::chunks::ChunkedProduces;
use crate::data::fetch_session::Watcher;
use crate::data::list_offsets::PendingOffsetLookups;
use crate::data::order::Refusals;
use crate::data::records::RecordValidator;
use crate::host::frame_budget::FrameBudget;
use crate::keys::Keys;
use crate::metadata::partition_removal::Leaving;
use crate::metadata::partition_updates::PendingAdjustments;
use crate::metadata::producer_ids::ProducerIds;
use crate::metadata::runtime_settings::RuntimeSettings;
use crate::queues::Queues;

/// What a shard stores and knows: its partitions, the metadata, and its view of the cluster. It knows nothing of clients or their requests.
#[derive(Debug)]
pub struct ShardState {
    /// Identifies the shard, its node and its cluster.
    pub identity: Identity,
    /// The shard's partitions and WAL.
    pub store: Store,
    /// The metadata, as far as this shard has applied it.
    pub catalog: Catalog,
    /// The start-up settings on which protection depends.
    pub(crate) safeguards: OwnSafeguards,
    /// Partitions of the whole node that were found damaged.
    pub damaged: BTreeSet<PartitionId>,
    /// The epoch in which this run leads its unreplicated partitions.
    pub leader_epoch: LeaderEpoch,
    /// Connections to other nodes.
    pub links: Option<Links>,
    /// Set if the node has peers.
    pub cluster: Option<Cluster>,
    /// Joins and reassignments in progress.
    pub growth: Growth,
    pub(crate) drivers: Drivers,
    /// The master keys that other nodes have reported.
    pub(crate) peer_keys: ringmain_metadata::master_keys::Reports,
    /// The broker settings that can change at runtime.
    pub settings: RuntimeSettings,
    /// Set on shard 0 only.
    pub(crate) controller: Option<Controller>,
    pub(crate) truncated: VecDeque<Truncated>,
    /// Set if background services run beside the shard.
    pub services: Option<Box<crate::services::Services>>,
    pub(crate) timers: Timers,
    /// The topics whose [former names](crate::metadata::renames) clients may still have cached.
    pub(crate) renamed: Vec<TopicId>,
}

/// The client connections of a shard, and the limits on the memory and time that they may take.
#[derive(Debug)]
pub struct Clients {
    pub(crate) protocols: Protocols,
    /// The open connections.
    pub connections: SortedMap<ConnectionId, Connection>,
    /// Connections that may have a send, receive or close to start.
    pub(crate) touched: Vec<ConnectionId>,
    /// Connections whose next frame is no longer blocked.
    pub(crate) resumed: Vec<ConnectionId>,
    /// The work budget of the current iteration.
    pub turns: Iterations,
    pub(crate) frame_memory_budget: FrameBudget,
    /// Clients that do not read their responses.
    pub slow_clients: SlowClients,
    /// Clients that spoke another port's protocol.
    pub wrong_ports: WrongPorts,
    /// Responses that are built over several iterations.
    pub incremental_responses: IncrementalResponses,
    /// Requests that wait for the leader elections they have asked for.
    pub pending_elections: Vec<Box<dyn PendingResponse>>,
}

/// Authentication, and the audit log.
#[derive(Debug)]
pub struct AccessControl {
    /// Authentication in progress.
    pub login_manager: LoginManager,
    /// The audit log.
    pub audit: Audit,
    pub(crate) encryption: Option<EncryptionStats>,
}

/// The state of produce, fetch and offset requests between iterations of the event loop.
#[derive(Debug)]
pub struct DataPath {
    /// Produce requests that wait for capacity.
    pub congestion: Congestion,
    /// Large produce requests, which are handled in chunks.
    pub chunked_produces: ChunkedProduces,
    pub(crate) record_validator: RecordValidator,
    /// Refused batches, which later ones must not overtake.
    pub refusals: Refusals,
    /// The memory that responses have borrowed from the store.
    pub lending: BorrowedMemory,
    /// Where the next push begins, for each subscription of another shard's session.
    pub(crate) subscribers: SortedMap<Watcher, FetchPart>,
    pub(crate) offset_lookups: PendingOffsetLookups,
    pub(crate) queues: Queues,
    pub(crate) keys: Keys,
}

impl DataPath {
    /// Records that partitions may have been changed or deleted, or may have other leaders.
    pub(crate) fn note_moved(&mut self) {
        self.queues.note_moved();
        self.keys.slots.note_moved();
    }
}

/// Work that follows from metadata changes, and producer ids.
#[derive(Debug)]
pub(crate) struct MetadataWork {
    pub(crate) producer_ids: ProducerIds,
    pub(crate) adjustments: PendingAdjustments,
    pub(crate) leaving: Leaving,
    pub(crate) purger: Purger,
    pub(crate) first_user: Option<Box<FirstUser>>,
    pub(crate) upgrade: Upgrade,
    pub(crate) start_reports: crate::metadata::log_starts::StartReports,
    pub(crate) redrive_reports: crate::metadata::redrives::RedriveReports,
}
