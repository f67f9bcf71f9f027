//! What shards tell each other.

use ringmain_access::quotas::meters::Used;
use ringmain_metadata::controller::Command;
pub use ringmain_metadata::controller::RequestNumber;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::cluster::{ClusterDescription, DriversResponse, PartitionReplicas};
use ringmain_wire::native::hot::ShardHeat;
use ringmain_wire::native::layout::{LayoutResponse, RecoverResponse};
use ringmain_wire::native::messages::{ShardStages, ShardStats};

use super::post::{LETTERS_MAX, Letter};
use crate::data::fetch_post::FetchPost;
use crate::data::partition_tasks::{PartitionTask, TaskResult};
use crate::data::{Acks, ForwardedBatch, OffsetFound, OffsetWanted, ProducedPart};
use crate::groups::GroupPost;
use crate::hot::Pace;
use crate::metadata::post::MetadataPost;
use crate::transactions::TransactionPost;

/// Produce requests one shard may have with another at a time. They may wait there until its store has room. At the limit the
/// connection that has the next one waits.
pub const PRODUCES_MAX: usize = 256;
/// The same of requests that need no room, fetches apart: batches that wait do not hold them up.
pub const REQUESTS_MAX: usize = 128;

/// Kinds of letters: about fetches, groups, transactions, metadata and quotas.
const LETTER_KINDS: usize = 5;
/// Messages of which one is on its way at a time: `Applied`, `FormerLogsSettled` and `Drained`.
const SINGLE_KINDS: usize = 3;

/// Room in each direction between two shards. Whoever sends has counted, so a queue never fills: a request and its answer
/// once for either side; letters, and of each kind two that only say what was taken; and what is said once.
pub const QUEUE_ROOM: usize =
    2 * (PRODUCES_MAX + REQUESTS_MAX) + LETTER_KINDS * (LETTERS_MAX + 2) + SINGLE_KINDS;

/// What a shard may be asked about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// What it holds and has done.
    Stats,
    /// How long produce requests spend in each of their stages.
    Stages,
    /// How the replicas of a topic stand.
    Replicas(TopicId),
    /// Which nodes there are, and what is wrong between them.
    Cluster,
    /// What carries out the IO of each node.
    Drivers,
    /// How much it keeps of each partition.
    Sizes,
    /// How the metadata log stands.
    Quorum,
    /// Where partitions are, and what moves.
    Layout {
        /// All of them are wanted.
        with_topics: bool,
    },
    /// What has no leader.
    Loss,
    /// Which partitions take most of its work.
    Heat {
        /// Other nodes are not asked.
        this_node_only: bool,
    },
}

/// What a shard says about itself.
#[derive(Debug)]
pub enum ShardReport {
    /// Answers [`Question::Stats`].
    Stats(ShardStats),
    /// Answers [`Question::Stages`].
    Stages(ShardStages),
    /// Answers [`Question::Replicas`], for partitions that are led there.
    Replicas(Vec<PartitionReplicas>),
    /// Answers [`Question::Cluster`].
    Cluster(ClusterDescription),
    /// Answers [`Question::Drivers`].
    Drivers(DriversResponse),
    /// Answers [`Question::Sizes`]: bytes of batches.
    Sizes(Vec<(PartitionId, u64)>),
    /// Answers [`Question::Quorum`].
    Quorum(MetadataLog),
    /// Answers [`Question::Layout`].
    Layout(Box<LayoutResponse>),
    /// Answers [`Question::Loss`], for the copies that it has; whether it is the first shard, which knows the rest.
    Loss(Box<RecoverResponse>, bool),
    /// Answers [`Question::Heat`]; none for a shard of another node that has not.
    Heat(Option<ShardHeat>),
}

/// How the metadata log stands.
#[derive(Clone, Debug, Default)]
pub struct MetadataLog {
    /// Its end on this node.
    pub end: Offset,
    /// Up to where this node knows it to be committed.
    pub high_watermark: Offset,
    /// Its copies, as whoever leads it has told.
    pub replicas: Vec<PartitionReplicas>,
}

/// One message.
#[derive(Debug)]
pub enum Mail {
    /// Append batches to partitions you own. Answered with `Produced`.
    Produce {
        /// The sender's request.
        request: RequestNumber,
        /// When they are settled.
        acks: Acks,
        /// One at least.
        batches: Vec<ForwardedBatch>,
        /// When.
        sent: Mono,
    },
    /// Answers `Produce` when all its batches are settled.
    Produced {
        /// The request.
        request: RequestNumber,
        /// What became of them, with their places in the request.
        parts: Vec<(u32, ProducedPart)>,
        /// What you may let through for my hot partitions, while they are pushed back here or by their leaders.
        paces: Vec<Pace>,
        /// When.
        sent: Mono,
    },
    /// What is to be said about fetches of your clients and of mine.
    Fetches {
        /// All of it.
        letter: Letter<FetchPost>,
    },
    /// Find offsets in partitions you own. Answered with `ListedOffsets`.
    ListOffsets {
        /// The sender's request.
        request: RequestNumber,
        /// What to find, with its place in the request.
        parts: Vec<(u32, OffsetWanted)>,
    },
    /// Answers `ListOffsets`.
    ListedOffsets {
        /// The request.
        request: RequestNumber,
        /// What was found, with its place in the request.
        parts: Vec<(u32, Result<OffsetFound, Reason>)>,
    },
    /// Do this with partitions you own. Answered with `TasksDone`.
    Tasks {
        /// The sender's request.
        request: RequestNumber,
        /// What to do, with its place in the request.
        tasks: Vec<(u32, PartitionId, PartitionTask)>,
    },
    /// Answers `Tasks` when all are done.
    TasksDone {
        /// The request.
        request: RequestNumber,
        /// What came of them, with their places in the request.
        parts: Vec<(u32, TaskResult)>,
    },
    /// Say what you hold and have done, or how long it took. Answered with `Stats`.
    AskStats {
        /// The sender's request.
        request: RequestNumber,
        /// Which of both.
        question: Question,
    },
    /// Answers `AskStats`.
    Stats {
        /// The request.
        request: RequestNumber,
        /// The answer.
        report: ShardReport,
    },
    /// To the controller: decide on this. Answered with a line of `Metadata`.
    Command {
        /// The sender's request.
        request: RequestNumber,
        /// What to decide on.
        command: Command,
    },
    /// What was decided, and who leads.
    Metadata {
        /// All of it.
        letter: Letter<MetadataPost>,
    },
    /// Answers a change from the controller that `Metadata` has brought.
    Applied,
    /// Questions to your coordinators, and answers to yours.
    Groups {
        /// All of them.
        letter: Letter<GroupPost>,
    },
    /// Questions about transactions, and answers.
    Transactions {
        /// All of them.
        letter: Letter<TransactionPost>,
    },
    /// What I have served of quotas.
    Quotas {
        /// All of it.
        letter: Letter<Used>,
    },
    /// To shard 0: nothing here rests on logs of former starts any more. Sent once.
    FormerLogsSettled,
    /// I will ask nothing more: stopping.
    Drained,
}
