//! The messages that the shards of a node exchange.

use ringmain_access::quotas::meters::Usage;
use ringmain_hot::ThrottleRate;
use ringmain_metadata::controller::Command;
pub use ringmain_metadata::controller::RequestNumber;
use ringmain_scheduling::outbox::{ENVELOPES_MAX, MailEnvelope};
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, TopicId};
use ringmain_wire::native::cluster::{ClusterDescription, DriversResponse, PartitionReplicas};
use ringmain_wire::native::drain::DrainResponse;
use ringmain_wire::native::hot::ShardHeat;
use ringmain_wire::native::layout::LayoutResponse;
use ringmain_wire::native::messages::{ShardStages, ShardStats};
use ringmain_wire::native::traffic::Traffic;
use ringmain_wire::peer::ShardStatus;

pub use crate::cluster::growth::recovery::LossReport;
use crate::data::fetch_messages::FetchMail;
pub use crate::data::partition_tasks::{PartitionTask, TaskResult};
pub use crate::data::{Acks, ForwardedBatch, OffsetFound, OffsetLookup, ProducedPart};
use crate::groups::GroupPost;
use crate::metadata::messages::MetadataMessage;
use crate::queues::QueueMessage;
use crate::transactions::TransactionPost;

/// Maximum number of produce requests in flight from one shard to another, where they may wait for store capacity. At the limit, the
/// connection with the next request waits.
pub const PRODUCES_MAX: usize = 256;
/// Maximum number of other requests in flight, excluding fetches. These need no store capacity, so waiting batches do not block them.
pub const REQUESTS_MAX: usize = 128;

/// The number of envelope kinds: fetches, groups, queues, transactions, metadata and quotas.
const ENVELOPE_KINDS: usize = 6;
/// The number of message kinds of which at most one is in flight: `Applied`, `FormerLogsSettled` and `Drained`.
const SINGLE_KINDS: usize = 3;

/// Queue capacity in each direction between two shards. Senders respect the limits, so a queue never fills. It covers the requests and
/// responses of both sides, the envelopes plus two pure acknowledgements per kind, and the single messages.
pub const QUEUE_ROOM: usize =
    2 * (PRODUCES_MAX + REQUESTS_MAX) + ENVELOPE_KINDS * (ENVELOPES_MAX + 2) + SINGLE_KINDS;

/// A query for a shard's own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardQuery {
    /// The shard's statistics.
    Stats,
    /// How long produce requests spend in each of their stages.
    Stages,
    /// The state of a topic's replicas.
    Replicas(TopicId),
    /// The nodes of the cluster, and any problems between them.
    Cluster,
    /// The IO driver of each node.
    Drivers,
    /// The stored size of each partition.
    Sizes,
    /// The state of the metadata log.
    Quorum,
    /// The placement of partitions, and the moves in progress.
    Layout {
        /// Include all topics.
        with_topics: bool,
    },
    /// The partitions without a leader, and the coordinators' logs that are damaged.
    Loss {
        /// Give up the unreadable records of those logs.
        is_accepted: bool,
    },
    /// The partitions that depend on a node.
    Drain {
        /// The node.
        node: NodeId,
        /// Whether that node first starts or ends its drain.
        is_drained: Option<bool>,
    },
    /// The partitions that cause most of the shard's work.
    Heat {
        /// Do not query other nodes.
        this_node_only: bool,
    },
    /// What the shard stores and leads.
    Status {
        /// The client wants the sizes of all partitions.
        all_sizes: bool,
    },
    /// The requests and bytes that the shard has served.
    Traffic {
        /// Include APIs and topics, and do not query other nodes.
        this_node_only: bool,
    },
}

/// A shard's response to a query about its state.
#[derive(Debug)]
pub enum ShardReport {
    /// The response to [`ShardQuery::Stats`].
    Stats(ShardStats),
    /// The response to [`ShardQuery::Stages`].
    Stages(ShardStages),
    /// The response to [`ShardQuery::Replicas`], for the partitions that the shard leads.
    Replicas(Vec<PartitionReplicas>),
    /// The response to [`ShardQuery::Cluster`].
    Cluster(ClusterDescription),
    /// The response to [`ShardQuery::Drivers`].
    Drivers(DriversResponse),
    /// The response to [`ShardQuery::Sizes`], in bytes of batches.
    Sizes(Vec<(PartitionId, u64)>),
    /// The response to [`ShardQuery::Quorum`].
    Quorum(MetadataLog),
    /// The response to [`ShardQuery::Layout`].
    Layout(Box<LayoutResponse>),
    /// The response to [`ShardQuery::Loss`] for the shard's replicas, and whether it is the first shard, which supplies the remaining fields.
    Loss(Box<LossReport>, bool),
    /// The response to [`ShardQuery::Drain`] for the shard's replicas, and whether it is the first shard, which supplies the remaining fields.
    Drain(Box<DrainResponse>, bool),
    /// The response to [`ShardQuery::Heat`]; `None` for a shard of another node that did not respond.
    Heat(Option<ShardHeat>),
    /// The response to [`ShardQuery::Status`]; `None` for a shard of another node that did not respond to that or to [`ShardQuery::Traffic`].
    Status(Option<Box<ShardStatus>>),
    /// The response to [`ShardQuery::Traffic`].
    Traffic(Box<Traffic>),
}

/// The state of the metadata log.
#[derive(Clone, Debug, Default)]
pub struct MetadataLog {
    /// Its end offset on this node.
    pub end: Offset,
    /// The offset up to which this node knows it to be committed.
    pub high_watermark: Offset,
    /// Its replicas, as reported by its leader.
    pub replicas: Vec<PartitionReplicas>,
}

/// A message from one shard to another.
#[derive(Debug)]
pub enum Mail {
    /// Requests appending batches to the receiver's partitions. The response is `Produced`.
    Produce {
        /// The sender's request.
        request: RequestNumber,
        /// The acknowledgement level at which the batches complete.
        acks: Acks,
        /// At least one.
        batches: Vec<ForwardedBatch>,
        /// When the message was sent.
        sent: Mono,
    },
    /// The response to `Produce`, sent when all its batches have completed.
    Produced {
        /// The request.
        request: RequestNumber,
        /// The result of each batch, with its index in the request.
        parts: Vec<(u32, ProducedPart)>,
        /// The rates that the receiver may admit for the sender's hot partitions, while the sender or their leaders throttle them.
        paces: Vec<ThrottleRate>,
        /// When the message was sent.
        sent: Mono,
    },
    /// Messages about fetches of either shard's clients.
    Fetches {
        /// The envelope with the messages.
        letter: MailEnvelope<FetchMail>,
    },
    /// Requests offset lookups in the receiver's partitions. The response is `ListedOffsets`.
    ListOffsets {
        /// The sender's request.
        request: RequestNumber,
        /// The lookups, each with its index in the request.
        parts: Vec<(u32, OffsetLookup)>,
    },
    /// The response to `ListOffsets`.
    ListedOffsets {
        /// The request.
        request: RequestNumber,
        /// The results, each with its index in the request.
        parts: Vec<(u32, Result<OffsetFound, Reason>)>,
    },
    /// Requests running tasks on the receiver's partitions. The response is `TasksDone`.
    Tasks {
        /// The sender's request.
        request: RequestNumber,
        /// The tasks, each with its index in the request.
        tasks: Vec<(u32, PartitionId, PartitionTask)>,
    },
    /// The response to `Tasks`, sent when all are done.
    TasksDone {
        /// The request.
        request: RequestNumber,
        /// The results, each with its index in the request.
        parts: Vec<(u32, TaskResult)>,
    },
    /// Queries the receiver's state, such as statistics or latencies. The response is `Stats`.
    StatsRequest {
        /// The sender's request.
        request: RequestNumber,
        /// What to report.
        query: ShardQuery,
    },
    /// The response to `StatsRequest`.
    Stats {
        /// The request.
        request: RequestNumber,
        /// The report.
        report: Box<ShardReport>,
    },
    /// Submits a command to the controller. The response is a message in `Metadata`.
    Command {
        /// The sender's request.
        request: RequestNumber,
        /// The command.
        command: Box<Command>,
    },
    /// Controller decisions and leadership changes.
    Metadata {
        /// The envelope with the messages.
        letter: MailEnvelope<MetadataMessage>,
    },
    /// Acknowledges a controller change that was delivered by `Metadata`.
    Applied,
    /// Requests to the receiver's group coordinators, and responses to its requests.
    Groups {
        /// The envelope with the messages.
        letter: MailEnvelope<GroupPost>,
    },
    /// Requests to share groups, and their responses.
    Queues {
        /// The envelope with the messages.
        letter: MailEnvelope<QueueMessage>,
    },
    /// Transaction requests and responses.
    Transactions {
        /// The envelope with the messages.
        letter: MailEnvelope<TransactionPost>,
    },
    /// The sender's quota usage.
    Quotas {
        /// The envelope with the messages.
        letter: MailEnvelope<Usage>,
    },
    /// Notifies shard 0 that the sender no longer depends on the logs of previous runs. Sent once.
    FormerLogsSettled,
    /// The sender is stopping and will send no more requests.
    Drained,
}
