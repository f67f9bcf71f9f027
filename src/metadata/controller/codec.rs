//! Commands as they are forwarded to the controller of another node.
//!
//! The previous release does not know [`TypedCommand`]. It sends and expects those commands as operations on topics with reserved names.

#![expect(missing_docs, reason = "the variants and fields of `TypedCommand` are those of `Command`")]

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_base::reason::Reason;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::frame::{self, Body};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::users::DeleteUserRequest;
use ringmain_wire::peer::{ControllerOperation, VERSION};
use rkyv::{Archive, Deserialize, Serialize};

use super::{AddPartitions, AlterTopic, Command, CreateTopic, DeleteTopic, Refusal, unknown_topic};
use crate::codec::{self, archive, decode_update, encode_update};
use crate::keys::KeyChange;
use crate::layout::LayoutChange;
use crate::layout::assignment::Assignment;
use crate::log_starts::LogStart;
use crate::mirror_updates::MirrorUpdate;
use crate::restores::RestoreChange;
use crate::runtime_settings::Update;
use crate::storage::StorageChange;

/// A topic name that marks a storage change. Its one setting has the archived change in base64.
const STORAGE: &str = "/storage";
/// A topic name that marks a change of restores, which is encoded in the same way.
const RESTORE: &str = "/restore";
/// A topic name that marks an update of a mirror, which is encoded in the same way.
const MIRROR: &str = "/mirror";
/// A topic name that marks updates of broker settings, if `replaces_all` is set too.
const SETTINGS: &str = "/settings";
/// Separates a topic's name from the assignment of its new partitions. No topic's name contains it.
const SEPARATOR: char = '/';

/// A command, by the kind of frame that carries it.
#[derive(Debug)]
pub enum Forwarded {
    /// The frame for topics and producer ids.
    Topics(ControllerOperation),
    /// The frame for users.
    User(AlterUser),
    /// The frame for ACLs.
    Acls(AlterAcls),
    /// The frame for quotas.
    Quota(AlterQuota),
    /// The frame for the layout.
    Layout(LayoutChange),
    /// The frame for all other commands.
    Typed(TypedCommand),
}

/// Body of [`Kind::DecideTyped`](ringmain_wire::peer::Kind::DecideTyped).
#[derive(Debug, Archive, Serialize, Deserialize)]
pub struct DecideTyped {
    /// The number that the response repeats.
    pub request: u64,
    /// The command.
    pub command: TypedCommand,
}

/// A command that [`ControllerOperation`] lacks. Like every body between nodes, it never changes.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub enum TypedCommand {
    CreateAssigned {
        name: String,
        partitions: u32,
        replication_factor: u16,
        configs: Vec<ConfigEntry>,
        assignment: Vec<Vec<NodeId>>,
        validate_only: bool,
    },
    AddAssignedPartitions {
        name: String,
        partitions: u32,
        assignment: Vec<Vec<NodeId>>,
    },
    /// The node, the key and the value of each update.
    Settings(Vec<(Option<NodeId>, String, Option<String>)>),
    Storage(StorageChange),
    Restore(RestoreChange),
    Mirror(Box<MirrorUpdate>),
    Keys(KeyChange),
    LogStarts(Vec<(PartitionId, LogStart)>),
    Redriven(Vec<PartitionId>),
    DeleteUser(DeleteUserRequest),
}

impl TypedCommand {
    /// Returns the command, or what is wrong with it.
    ///
    /// # Errors
    /// Returns an error for a setting that this release does not accept.
    pub fn into_command(self) -> Result<Command, String> {
        Ok(match self {
            Self::CreateAssigned {
                name,
                partitions,
                replication_factor,
                configs,
                assignment,
                validate_only,
            } => {
                let assignment = Some(Assignment(assignment));
                Command::Create(CreateTopic {
                    name,
                    partitions,
                    replication_factor,
                    configs,
                    assignment,
                    validate_only,
                })
            }
            Self::AddAssignedPartitions { name, partitions, assignment } => {
                Command::AddPartitions(AddPartitions {
                    name,
                    partitions,
                    assignment: Some(Assignment(assignment)),
                })
            }
            Self::Settings(updates) => {
                let updates =
                    updates.iter().map(|(node, key, value)| Update::new(*node, key, value.as_deref()));
                Command::Settings(updates.collect::<Result<_, _>>()?)
            }
            Self::Storage(change) => Command::Storage(change),
            Self::Restore(change) => Command::Restore(change),
            Self::Mirror(update) => Command::Mirror(update),
            Self::DeleteUser(deletion) => Command::DeleteUser(deletion),
            Self::Keys(change) => Command::Keys(change),
            Self::Redriven(partitions) => Command::Redriven(partitions),
            Self::LogStarts(starts) => Command::LogStarts(starts),
        })
    }
}

/// Encodes a command for a controller that speaks `version` of the protocol between nodes.
///
/// # Errors
/// Refuses, as a controller on this node would, a command whose name or settings would be decoded as something else. A client could
/// otherwise send a command that it has no permission for.
pub fn encode(command: Command, version: u16) -> Result<Forwarded, Refusal> {
    Ok(Forwarded::Typed(match command {
        command if version < VERSION => return encode_untyped(command),
        Command::Create(CreateTopic {
            name,
            partitions,
            replication_factor,
            configs,
            assignment: Some(Assignment(assignment)),
            validate_only,
        }) => TypedCommand::CreateAssigned {
            name,
            partitions,
            replication_factor,
            configs,
            assignment,
            validate_only,
        },
        Command::AddPartitions(AddPartitions {
            name,
            partitions,
            assignment: Some(Assignment(assignment)),
        }) => TypedCommand::AddAssignedPartitions { name, partitions, assignment },
        Command::Settings(updates) => {
            let fields = |Update { setting, node, value }| (node, setting.key().to_owned(), value);
            TypedCommand::Settings(updates.into_iter().map(fields).collect())
        }
        Command::Storage(change) => TypedCommand::Storage(change),
        Command::Restore(change) => TypedCommand::Restore(change),
        Command::Mirror(update) => TypedCommand::Mirror(update),
        Command::DeleteUser(deletion) => TypedCommand::DeleteUser(deletion),
        Command::Keys(change) => TypedCommand::Keys(change),
        Command::Redriven(partitions) => TypedCommand::Redriven(partitions),
        Command::LogStarts(starts) => TypedCommand::LogStarts(starts),
        command => return encode_untyped(command),
    }))
}

/// Encodes a command in the frames that the previous release has too.
fn encode_untyped(command: Command) -> Result<Forwarded, Refusal> {
    let alter = |name: &str, set, replaces_all| ControllerOperation::Alter {
        name: name.to_owned(),
        set,
        unset: Vec::new(),
        lists: Vec::new(),
        replaces_all,
    };
    Ok(Forwarded::Topics(match command {
        Command::Snapshot(_) => return Err(crate::snapshot::deposed()),
        Command::Keys(_) | Command::LogStarts(_) | Command::Redriven(_) | Command::DeleteUser(_) => {
            return Err(crate::upgrade::not_final());
        }
        Command::AlterUser(alter) => return Ok(Forwarded::User(alter)),
        Command::AlterAcls(alter) => return Ok(Forwarded::Acls(alter)),
        Command::AlterQuota(alter) => return Ok(Forwarded::Quota(alter)),
        Command::Layout(change) => return Ok(Forwarded::Layout(change)),
        Command::Alter(AlterTopic { name, .. }) | Command::AddPartitions(AddPartitions { name, .. })
            if name.contains(SEPARATOR) =>
        {
            return Err(unknown_topic(&name));
        }
        Command::Create(create) if create.configs.iter().any(|entry| entry.key == codec::ASSIGNMENT_KEY) => {
            let message = format!("{} is not a topic setting", codec::ASSIGNMENT_KEY);
            return Err(Refusal { reason: Reason::InvalidConfig, message });
        }
        Command::Create(CreateTopic {
            name,
            partitions,
            replication_factor,
            mut configs,
            assignment,
            validate_only,
        }) => {
            configs.extend(assignment.as_ref().map(codec::assignment_setting));
            ControllerOperation::Create { name, partitions, replication_factor, configs, validate_only }
        }
        Command::Alter(AlterTopic { name, set, unset, lists, replaces_all }) => {
            ControllerOperation::Alter { name, set, unset, lists, replaces_all }
        }
        Command::AddPartitions(AddPartitions { name, partitions, assignment: None }) => {
            ControllerOperation::AddPartitions { name, partitions }
        }
        Command::AddPartitions(AddPartitions { name, partitions, assignment: Some(assignment) }) => {
            ControllerOperation::AddPartitions { name: format!("{name}{SEPARATOR}{assignment}"), partitions }
        }
        Command::Delete(DeleteTopic { name, id: None }) => ControllerOperation::Delete { name },
        Command::Delete(DeleteTopic { name, id: Some(id) }) => ControllerOperation::DeleteById { name, id },
        Command::ProducerIds { count } => ControllerOperation::ProducerIds { count },
        Command::Settings(updates) => alter(SETTINGS, updates.iter().map(encode_update).collect(), true),
        Command::Storage(change) => alter(STORAGE, archived(&change), false),
        Command::Mirror(change) => alter(MIRROR, archived(&change), false),
        Command::Restore(change) => alter(RESTORE, archived(&change), false),
    }))
}

/// Decodes the frame for topics. A malformed later command stays a command about a topic, which the controller refuses.
pub fn decode(request: ControllerOperation) -> Command {
    match request {
        ControllerOperation::Create { name, partitions, replication_factor, mut configs, validate_only } => {
            let assignment = codec::take_assignment(&mut configs).unwrap_or_default();
            Command::Create(CreateTopic {
                name,
                partitions,
                replication_factor,
                configs,
                assignment,
                validate_only,
            })
        }
        ControllerOperation::Alter { name, set, unset, lists, replaces_all } => {
            let alter = AlterTopic { name, set, unset, lists, replaces_all };
            decode_reserved(&alter).unwrap_or(Command::Alter(alter))
        }
        ControllerOperation::AddPartitions { name, partitions } => {
            let assigned = name
                .split_once(SEPARATOR)
                .and_then(|(topic, text)| Some((topic.to_owned(), Some(text.parse().ok()?))));
            let (name, assignment) = assigned.unwrap_or((name, None));
            Command::AddPartitions(AddPartitions { name, partitions, assignment })
        }
        ControllerOperation::Delete { name } => Command::Delete(DeleteTopic { name, id: None }),
        ControllerOperation::DeleteById { name, id } => Command::Delete(DeleteTopic { name, id: Some(id) }),
        ControllerOperation::ProducerIds { count } => Command::ProducerIds { count },
    }
}

fn archived<T: Body>(change: &T) -> Vec<ConfigEntry> {
    vec![ConfigEntry { key: String::new(), value: BASE64_STANDARD.encode(archive(change)) }]
}

fn unarchived<T: Body>(alter: &AlterTopic) -> Option<T> {
    frame::decode(&BASE64_STANDARD.decode(&alter.set.first()?.value).ok()?).ok()
}

fn decode_reserved(alter: &AlterTopic) -> Option<Command> {
    match alter.name.as_str() {
        STORAGE => unarchived(alter).map(Command::Storage),
        MIRROR => unarchived(alter).map(Command::Mirror),
        RESTORE => unarchived(alter).map(Command::Restore),
        SETTINGS if alter.replaces_all => {
            alter.set.iter().map(decode_update).collect::<Option<_>>().map(Command::Settings)
        }
        _ => None,
    }
}
