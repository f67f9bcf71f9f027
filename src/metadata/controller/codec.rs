//! Commands as they are forwarded to the controller of another node. An older controller rejects the later ones as an unknown topic or
//! setting.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_base::reason::Reason;
use ringmain_wire::native::frame::{self, Body};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::ControllerOperation;

use super::{AddPartitions, AlterTopic, Command, CreateTopic, DeleteTopic, Refusal, unknown_topic};
use crate::codec::{self, archive, decode_update, encode_update};
use crate::layout::LayoutChange;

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
}

/// Encodes a command.
///
/// # Errors
/// Refuses, as a controller on this node would, a command whose name or settings would be decoded as something else. A client could
/// otherwise send a command that it has no permission for.
pub fn encode(command: Command) -> Result<Forwarded, Refusal> {
    let alter = |name: &str, set, replaces_all| ControllerOperation::Alter {
        name: name.to_owned(),
        set,
        unset: Vec::new(),
        lists: Vec::new(),
        replaces_all,
    };
    Ok(Forwarded::Topics(match command {
        Command::Snapshot(_) => return Err(crate::snapshot::deposed()),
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
