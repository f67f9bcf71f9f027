//! The messages that the shards of a node exchange.

use ringmain_hot::ThrottleRate;
use ringmain_node::host::mail as internal;
use ringmain_node::host::mail::{
    Acks, ForwardedBatch, OffsetFound, OffsetLookup, PartitionTask, ProducedPart, TaskResult,
};
pub use ringmain_node::host::mail::{MetadataLog, PRODUCES_MAX, QUEUE_ROOM, REQUESTS_MAX, RequestNumber};
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, PartitionId, TopicId};
use ringmain_wire::native::cluster::{ClusterDescription, DriversResponse, PartitionReplicas};
use ringmain_wire::native::drain::DrainResponse;
use ringmain_wire::native::hot::ShardHeat;
use ringmain_wire::native::layout::{LayoutResponse, RecoverResponse};
use ringmain_wire::native::messages::{ShardStages, ShardStats};
use ringmain_wire::peer::ShardStatus;

use self::envelope::Envelope;
use crate::compat::metadata::controller::Command;

mod envelope {
    /// Messages that programs pass on without looking inside.
    #[derive(Debug)]
    pub struct Envelope(pub(super) super::internal::Mail);
}

/// A query for a shard's own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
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
    /// The partitions without a leader.
    Loss,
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
}

/// A shard's response to a query about its state.
#[derive(Debug)]
pub enum ShardReport {
    /// The response to [`Question::Stats`].
    Stats(ShardStats),
    /// The response to [`Question::Stages`].
    Stages(ShardStages),
    /// The response to [`Question::Replicas`], for the partitions that the shard leads.
    Replicas(Vec<PartitionReplicas>),
    /// The response to [`Question::Cluster`].
    Cluster(ClusterDescription),
    /// The response to [`Question::Drivers`].
    Drivers(DriversResponse),
    /// The response to [`Question::Sizes`], in bytes of batches.
    Sizes(Vec<(PartitionId, u64)>),
    /// The response to [`Question::Quorum`].
    Quorum(MetadataLog),
    /// The response to [`Question::Layout`].
    Layout(Box<LayoutResponse>),
    /// The response to [`Question::Loss`] for the shard's replicas, and whether it is the first shard, which supplies the remaining fields.
    Loss(Box<RecoverResponse>, bool),
    /// The response to [`Question::Drain`] for the shard's replicas, and whether it is the first shard, which supplies the remaining fields.
    Drain(Box<DrainResponse>, bool),
    /// The response to [`Question::Heat`]; `None` for a shard of another node that did not respond.
    Heat(Option<ShardHeat>),
    /// The response to [`Question::Status`]; `None` for a shard of another node that did not respond.
    Status(Option<Box<ShardStatus>>),
}

/// A message from one shard to another. One without a variant travels in `Fetches`.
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
        letter: Envelope,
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
    AskStats {
        /// The sender's request.
        request: RequestNumber,
        /// What to report.
        question: Question,
    },
    /// The response to `AskStats`.
    Stats {
        /// The request.
        request: RequestNumber,
        /// The report.
        report: ShardReport,
    },
    /// Submits a command to the controller. The response is a message in `Metadata`.
    Command {
        /// The sender's request.
        request: RequestNumber,
        /// The command.
        command: Command,
    },
    /// Controller decisions and leadership changes.
    Metadata {
        /// The envelope with the messages.
        letter: Envelope,
    },
    /// Acknowledges a controller change that was delivered by `Metadata`.
    Applied,
    /// Requests to the receiver's group coordinators, and responses to its requests.
    Groups {
        /// The envelope with the messages.
        letter: Envelope,
    },
    /// Transaction requests and responses.
    Transactions {
        /// The envelope with the messages.
        letter: Envelope,
    },
    /// The sender's quota usage.
    Quotas {
        /// The envelope with the messages.
        letter: Envelope,
    },
    /// Notifies shard 0 that the sender no longer depends on the logs of previous runs. Sent once.
    FormerLogsSettled,
    /// The sender is stopping and will send no more requests.
    Drained,
}

/// Converts between two enums that both have these variants.
macro_rules! convert {
    ($value:expr, $from:ty => $to:ty: $($variant:ident $({ $($field:ident),* })? $(($($item:ident),*))?),* $(; $($other:tt)*)?) => {{
        type From = $from;
        type To = $to;
        match $value {
            $(From::$variant $({ $($field),* })? $(($($item),*))? => To::$variant $({ $($field),* })? $(($($item),*))?,)*
            $($($other)*)?
        }
    }};
}

macro_rules! convert_question {
    ($value:expr, $from:ty => $to:ty $(; $($other:tt)*)?) => {
        convert!($value, $from => $to: Stats, Stages, Replicas(topic), Cluster, Drivers, Sizes, Quorum, Layout { with_topics }, Loss,
            Drain { node, is_drained }, Heat { this_node_only }, Status { all_sizes } $(; $($other)*)?)
    };
}

macro_rules! convert_report {
    ($value:expr, $from:ty => $to:ty $(; $($other:tt)*)?) => {
        convert!($value, $from => $to: Stats(it), Stages(it), Replicas(it), Cluster(it), Drivers(it), Sizes(it), Quorum(it), Layout(it),
            Loss(it, is_first), Drain(it, is_first), Heat(it), Status(it) $(; $($other)*)?)
    };
}

macro_rules! convert_mail {
    ($value:expr, $from:ty => $to:ty; $($other:tt)*) => {
        convert!($value, $from => $to: Produce { request, acks, batches, sent }, Produced { request, parts, paces, sent },
            ListOffsets { request, parts }, ListedOffsets { request, parts }, Tasks { request, tasks }, TasksDone { request, parts },
            Applied, FormerLogsSettled, Drained; $($other)*)
    };
}

impl Mail {
    pub(super) fn of(mail: internal::Mail) -> Self {
        convert_mail! { mail, internal::Mail => Mail;
            internal::Mail::StatsRequest { request, query } => {
                let question = convert_question!(query, internal::ShardQuery => Question;
                    internal::ShardQuery::Traffic { .. } => return Self::Fetches { letter: Envelope(mail) });
                Self::AskStats { request, question }
            }
            internal::Mail::Stats { request, report } => {
                let report = convert_report!(*report, internal::ShardReport => ShardReport;
                    report @ internal::ShardReport::Traffic(_) => {
                        return Self::Fetches { letter: Envelope(internal::Mail::Stats { request, report: Box::new(report) }) };
                    });
                Self::Stats { request, report }
            }
            internal::Mail::Command { request, ref command } if let Some(command) = Command::of((**command).clone()) => {
                Self::Command { request, command }
            }
            mail @ internal::Mail::Metadata { .. } => Self::Metadata { letter: Envelope(mail) },
            mail @ internal::Mail::Groups { .. } => Self::Groups { letter: Envelope(mail) },
            mail @ internal::Mail::Transactions { .. } => Self::Transactions { letter: Envelope(mail) },
            mail @ internal::Mail::Quotas { .. } => Self::Quotas { letter: Envelope(mail) },
            mail => Self::Fetches { letter: Envelope(mail) },
        }
    }

    pub(super) fn into_internal(self) -> internal::Mail {
        convert_mail! { self, Mail => internal::Mail;
            Self::AskStats { request, question } => {
                internal::Mail::StatsRequest { request, query: convert_question!(question, Question => internal::ShardQuery) }
            }
            Self::Stats { request, report } => {
                internal::Mail::Stats { request, report: Box::new(convert_report!(report, ShardReport => internal::ShardReport)) }
            }
            Self::Command { request, command } => internal::Mail::Command { request, command: Box::new(command.into_internal()) },
            Self::Fetches { letter } | Self::Metadata { letter } | Self::Groups { letter } | Self::Transactions { letter }
            | Self::Quotas { letter } => letter.0,
        }
    }
}
