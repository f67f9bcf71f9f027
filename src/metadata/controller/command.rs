//! The requests that the controller decides on.

use ringmain_access::internal_topics::is_internal;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_base::reason::Reason;
use ringmain_wire::ids::{PartitionId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::users::DeleteUserRequest;
use ringmain_wire::peer::ListChange;

use crate::decision::Refusal;
use crate::keys::KeyChange;
use crate::layout::LayoutChange;
use crate::layout::assignment::Assignment;
use crate::log_starts::LogStart;
use crate::mirror_updates::MirrorUpdate;
use crate::restores::RestoreChange;
use crate::runtime_settings::Update;
use crate::snapshot::Part;
use crate::storage::StorageChange;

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
    /// Delete a user and revoke the rights of its name.
    DeleteUser(DeleteUserRequest),
    /// Change ACLs.
    AlterAcls(AlterAcls),
    /// Change quotas.
    AlterQuota(AlterQuota),
    /// Change the nodes or the placement of partitions.
    Layout(LayoutChange),
    /// Change the trash, the tier, a restore or a mirror.
    Storage(StorageChange),
    /// Override broker settings.
    Settings(Vec<Update>),
    /// Change a gap, a retention hold or a resuming partition.
    Restore(RestoreChange),
    /// Change a mirror in a way that [`StorageChange::Mirror`] lacks.
    Mirror(Box<MirrorUpdate>),
    /// Record a fact about keys and conditions.
    Keys(KeyChange),
    /// Reports where partitions begin.
    LogStarts(Vec<(PartitionId, LogStart)>),
    /// Reports that jobs were redriven into these partitions.
    Redriven(Vec<PartitionId>),
    /// Logs a part of a snapshot that this node has taken.
    Snapshot(Part),
}

impl Command {
    /// Returns whether the command is idempotent: repeating it has the same effect and gives the same response.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Alter(_)
            | Self::ProducerIds { .. }
            | Self::DeleteUser(_)
            | Self::AlterAcls(_)
            | Self::AlterQuota(_)
            | Self::Layout(_)
            | Self::Storage(_)
            | Self::Restore(_)
            | Self::LogStarts(_)
            | Self::Redriven(_)
            | Self::Mirror(_)
            | Self::Keys(_)
            | Self::Settings(_) => true,
            Self::AlterUser(alter) => !alter.must_exist,
            Self::Create(create) => create.validate_only,
            Self::AddPartitions(_) | Self::Delete(_) | Self::Snapshot(_) => false,
        }
    }

    /// Returns an error if clients must not issue this command because it changes an internal topic.
    pub fn reject_if_internal(&self) -> Option<Refusal> {
        let name = match self {
            Self::Create(create) => create.name.as_str(),
            Self::Alter(alter) if alter.changes_only_groups() => return None,
            Self::Alter(alter) => &alter.name,
            Self::AddPartitions(add) => &add.name,
            Self::Delete(delete) => &delete.name,
            _ => return None,
        };
        let message = format!("topic {name:?} is the broker's own; it can be read and not changed");
        is_internal(name).then_some(Refusal { reason: Reason::InvalidTopicName, message })
    }
}

/// A topic to be created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopic {
    /// The topic's name: 1 to 249 characters from `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas per partition. 0 means the number of nodes, up to
    /// [`REPLICATION_FACTOR_DEFAULT`](super::REPLICATION_FACTOR_DEFAULT).
    pub replication_factor: u16,
    /// Settings that differ from the defaults.
    pub configs: Vec<ConfigEntry>,
    /// The nodes of each partition, unless they are chosen automatically.
    pub assignment: Option<Assignment>,
    /// Only validate the request, without creating the topic.
    pub validate_only: bool,
}

/// Settings of a topic to be changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterTopic {
    /// The topic's name.
    pub name: String,
    /// The settings to set.
    pub set: Vec<ConfigEntry>,
    /// The keys to reset to their defaults.
    pub unset: Vec<String>,
    /// Changes to list-valued settings.
    pub lists: Vec<ListChange>,
    /// Whether settings that are not named are reset to their defaults.
    pub replaces_all: bool,
}

/// A request to increase a topic's number of partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddPartitions {
    /// The topic's name.
    pub name: String,
    /// The new total number of partitions.
    pub partitions: u32,
    /// The nodes of each new partition, unless they are chosen automatically.
    pub assignment: Option<Assignment>,
}

/// A topic to be deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteTopic {
    /// The topic's name.
    pub name: String,
    /// The expected topic id, if only that topic may be deleted: the name may belong to a different topic by now.
    pub id: Option<TopicId>,
}
