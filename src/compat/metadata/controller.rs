//! The controller, which decides on metadata changes such as topics and producer ids.

use delegate::delegate;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_metadata::controller as internal;
use ringmain_metadata::controller::codec::{self, Forwarded};
pub use ringmain_metadata::controller::{
    AlterTopic, Decided, Decision, DeleteTopic, Origin, PARTITIONS_MAX, REPLICATION_FACTOR_DEFAULT, Refusal,
    unknown_topic,
};
use ringmain_metadata::layout::LayoutChange;
use ringmain_metadata::level::Level;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::ControllerOperation;

use super::catalog::{Catalog, Change};

/// A request for the controller to decide on.
#[derive(Clone, Debug)]
pub enum Command {
    /// Create a topic.
    Create(CreateTopic),
    /// Change a topic's settings.
    Alter(AlterTopic),
    /// Increase a topic's number of partitions.
    AddPartitions(AddPartitions),
    /// Delete a topic.
    Delete(DeleteTopic),
    /// Reserve a block of producer ids for a shard.
    ProducerIds {
        /// The number of ids.
        count: u32,
    },
    /// Change a user.
    AlterUser(AlterUser),
    /// Change ACLs.
    AlterAcls(AlterAcls),
    /// Change quotas.
    AlterQuota(AlterQuota),
    /// Change the nodes or the placement of partitions.
    Layout(LayoutChange),
}

/// A topic to be created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopic {
    /// The topic's name: 1 to 249 characters from `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas per partition. 0 means the number of nodes, up to [`REPLICATION_FACTOR_DEFAULT`].
    pub replication_factor: u16,
    /// Settings that differ from the defaults.
    pub configs: Vec<ConfigEntry>,
    /// Only validate the request, without creating the topic.
    pub validate_only: bool,
}

/// A request to increase a topic's number of partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddPartitions {
    /// The topic's name.
    pub name: String,
    /// The new total number of partitions.
    pub partitions: u32,
}

/// The next action that the controller requests.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Append this change to the metadata log and report when it is durable.
    Log(Change),
    /// Send this decision to the requester.
    Answer(Origin, Decision),
}

/// The controller.
#[derive(Debug)]
pub struct Controller(internal::Controller);

impl Controller {
    /// Creates a controller that derives topic ids from `seed`, which must be unique to this run of the node.
    pub fn new(seed: u64) -> Self {
        Self(internal::Controller::new(seed))
    }

    /// Queues a command.
    pub fn handle_command(&mut self, origin: Origin, command: Command) {
        self.0.handle_command(origin, command.into_internal());
    }

    /// Returns the next action, or `None` while a change is in progress.
    pub fn poll(&mut self, catalog: &Catalog) -> Option<Step> {
        Some(match self.0.poll(&catalog.0)? {
            internal::Step::Log(record) => Step::Log(Change::of(record)),
            internal::Step::Respond(origin, decision) => Step::Answer(origin, decision),
        })
    }

    /// Records that the current change is durable and has to be applied on `shards` shards. Returns the change.
    ///
    /// # Panics
    /// Panics if no change is in progress.
    pub fn handle_logged(&mut self, shards: usize) -> Change {
        Change::of(self.0.handle_logged(shards))
    }

    delegate! {
        to self.0 {
            /// Returns whether no command is queued or in progress.
            pub fn is_idle(&self) -> bool;
            /// Returns when the next queued command can be decided: immediately, unless the controller is paused.
            pub fn deadline(&self) -> Option<Mono>;
            /// Sets the metadata log level that every node can read. Decisions must not exceed it.
            pub fn handle_level(&mut self, level: Level);
            /// Sets the nodes that have not reported that they can read layout changes.
            pub fn handle_outdated(&mut self, nodes: Vec<NodeId>);
            /// Records that one shard has applied the current change.
            pub fn handle_applied(&mut self);
            /// Returns the decision for the current change once all shards have applied it.
            pub fn finish_change(&mut self) -> Option<(Origin, Decision)>;
            /// Handles the loss of leadership before a majority had the current change. The next controller may or may not have it.
            pub fn handle_lead_lost(&mut self) -> Option<(Origin, Decision)>;
            /// Handles a failure to log the current change.
            pub fn handle_log_failed(&mut self, reason: Reason) -> Option<(Origin, Decision)>;
            /// Returns errors for all waiting requesters, after the disk has been too full for the metadata log for a long time. The current change
            /// is still applied once it is logged, and nothing else is decided before then.
            pub fn give_up_waiting(&mut self) -> Vec<(Origin, Decision)>;
        }
    }
}

/// A command without a variant appears as it is forwarded to another node.
impl Command {
    pub(crate) fn of(command: internal::Command) -> Option<Self> {
        Some(match codec::encode(command).ok()? {
            Forwarded::User(alter) => Self::AlterUser(alter),
            Forwarded::Acls(alter) => Self::AlterAcls(alter),
            Forwarded::Quota(alter) => Self::AlterQuota(alter),
            Forwarded::Layout(change) => Self::Layout(change),
            Forwarded::Topics(request) => match request {
                ControllerOperation::Create {
                    name,
                    partitions,
                    replication_factor,
                    configs,
                    validate_only,
                } => {
                    Self::Create(CreateTopic { name, partitions, replication_factor, configs, validate_only })
                }
                ControllerOperation::Alter { name, set, unset, lists, replaces_all } => {
                    Self::Alter(AlterTopic { name, set, unset, lists, replaces_all })
                }
                ControllerOperation::AddPartitions { name, partitions } => {
                    Self::AddPartitions(AddPartitions { name, partitions })
                }
                ControllerOperation::Delete { name } => Self::Delete(DeleteTopic { name, id: None }),
                ControllerOperation::DeleteById { name, id } => {
                    Self::Delete(DeleteTopic { name, id: Some(id) })
                }
                ControllerOperation::ProducerIds { count } => Self::ProducerIds { count },
            },
        })
    }

    pub(crate) fn into_internal(self) -> internal::Command {
        match self {
            Self::Create(CreateTopic { name, partitions, replication_factor, configs, validate_only }) => {
                codec::decode(ControllerOperation::Create {
                    name,
                    partitions,
                    replication_factor,
                    configs,
                    validate_only,
                })
            }
            Self::Alter(AlterTopic { name, set, unset, lists, replaces_all }) => {
                codec::decode(ControllerOperation::Alter { name, set, unset, lists, replaces_all })
            }
            Self::AddPartitions(AddPartitions { name, partitions }) => {
                codec::decode(ControllerOperation::AddPartitions { name, partitions })
            }
            Self::Delete(delete) => internal::Command::Delete(delete),
            Self::ProducerIds { count } => internal::Command::ProducerIds { count },
            Self::AlterUser(alter) => internal::Command::AlterUser(alter),
            Self::AlterAcls(alter) => internal::Command::AlterAcls(alter),
            Self::AlterQuota(alter) => internal::Command::AlterQuota(alter),
            Self::Layout(change) => internal::Command::Layout(change),
        }
    }
}
