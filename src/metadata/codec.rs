//! The body of the records of format 1. It has no room for later records, some of which are therefore stored as the settings of a reserved topic
//! id. Releases that do not know such an id ignore the record. Only this module and the [codec of commands](crate::controller::codec) know that.

#![expect(missing_docs, reason = "the variants and fields are those of `Record`")]

use ringmain_access::login::Demand;
use ringmain_wire::ids::{NodeId, ProducerId, TopicId};
use ringmain_wire::native::frame::Body;
use ringmain_wire::native::messages::ConfigEntry;
use rkyv::{Archive, Deserialize, Serialize};

use crate::auth::AuthSettings;
use crate::layout::assignment::Assignment;
use crate::level::Level;
use crate::record::Record;
use crate::runtime_settings::Update;

/// The setting that holds a new topic's replica assignment, in the syntax of `kafka-topics`. An assignment has that form in native requests and
/// forwarded commands too.
pub const ASSIGNMENT_KEY: &str = "replica.assignment";

/// One setting for each update; see [`encode_update`].
const SETTINGS: TopicId = TopicId([0xf0; 16]);
/// One setting, with a topic's name as the key and the assignment of the added partitions as the value.
const ADD_ASSIGNED: TopicId = TopicId([0xf9; 16]);
/// The authentication mode of each node.
const AUTH: TopicId = TopicId([0xfb; 16]);
/// The protocol version of each node.
const PROTOCOLS: TopicId = TopicId([0xfc; 16]);
/// An empty value for each node.
const UNAVAILABLE: TopicId = TopicId([0xfd; 16]);
/// The settings of consumer groups.
const GROUPS: TopicId = TopicId([0xfe; 16]);

/// A record as it is stored. An archived enum is as large as its largest variant, so this type must never change.
#[derive(Archive, Serialize, Deserialize)]
pub enum TopicRecord {
    CreateTopic {
        id: TopicId,
        name: String,
        partitions: u32,
        replication_factor: u16,
        configs: Vec<ConfigEntry>,
    },
    AlterTopic {
        id: TopicId,
        configs: Vec<ConfigEntry>,
    },
    AddPartitions {
        id: TopicId,
        partitions: u32,
    },
    DeleteTopic {
        id: TopicId,
    },
    ProducerIds {
        next: ProducerId,
    },
}

impl TryFrom<Record> for TopicRecord {
    /// The record, if it has another body.
    type Error = Record;

    fn try_from(record: Record) -> Result<Self, Record> {
        let (id, configs) = match record {
            Record::CreateTopic { id, name, partitions, replication_factor, mut configs, assignment } => {
                configs.extend(assignment.as_ref().map(assignment_setting));
                return Ok(Self::CreateTopic { id, name, partitions, replication_factor, configs });
            }
            Record::AddPartitions { id, partitions } => return Ok(Self::AddPartitions { id, partitions }),
            Record::DeleteTopic { id } => return Ok(Self::DeleteTopic { id }),
            Record::ProducerIds { next } => return Ok(Self::ProducerIds { next }),
            Record::AlterTopic { id, configs } => (id, configs),
            Record::AlterGroups { configs, level: Level::FIRST } => (GROUPS, configs),
            Record::AddAssignedPartitions { topic, assignment } => {
                (ADD_ASSIGNED, vec![entry(topic, assignment)])
            }
            Record::Auth(auth) => {
                (AUTH, auth.0.iter().map(|(node, mode)| entry(node, mode.name())).collect())
            }
            Record::Unavailable(nodes) => (UNAVAILABLE, nodes.iter().map(|node| entry(node, "")).collect()),
            Record::Protocols(all) => {
                (PROTOCOLS, all.iter().map(|(node, version)| entry(node, version)).collect())
            }
            Record::Settings(updates) => (SETTINGS, updates.iter().map(encode_update).collect()),
            other => return Err(other),
        };
        Ok(Self::AlterTopic { id, configs })
    }
}

impl From<TopicRecord> for Record {
    fn from(stored: TopicRecord) -> Self {
        match stored {
            TopicRecord::CreateTopic { id, name, partitions, replication_factor, mut configs } => {
                let assignment = take_assignment(&mut configs).unwrap_or_default();
                Self::CreateTopic { id, name, partitions, replication_factor, configs, assignment }
            }
            TopicRecord::AlterTopic { id, configs } => decode_settings(id, configs),
            TopicRecord::AddPartitions { id, partitions } => Self::AddPartitions { id, partitions },
            TopicRecord::DeleteTopic { id } => Self::DeleteTopic { id },
            TopicRecord::ProducerIds { next } => Self::ProducerIds { next },
        }
    }
}

fn decode_settings(id: TopicId, configs: Vec<ConfigEntry>) -> Record {
    let by_node =
        configs.iter().filter_map(|entry| Some((NodeId(entry.key.parse().ok()?), entry.value.as_str())));
    match id {
        GROUPS => Record::AlterGroups { configs, level: Level::FIRST },
        SETTINGS => Record::Settings(configs.iter().filter_map(decode_update).collect()),
        UNAVAILABLE => Record::Unavailable(by_node.map(|(node, _)| node).collect()),
        PROTOCOLS => Record::Protocols(
            by_node.filter_map(|(node, version)| Some((node, version.parse().ok()?))).collect(),
        ),
        AUTH => {
            // A mode that this release does not know counts as the strictest.
            let mode =
                |name| if name == Demand::Optional.name() { Demand::Optional } else { Demand::Required };
            Record::Auth(AuthSettings(by_node.map(|(node, name)| (node, mode(name))).collect()))
        }
        ADD_ASSIGNED
            if let Some(ConfigEntry { key, value }) = configs.first()
                && let Ok(assignment) = value.parse() =>
        {
            Record::AddAssignedPartitions { topic: key.clone(), assignment }
        }
        _ => Record::AlterTopic { id, configs },
    }
}

fn entry(key: impl ToString, value: impl ToString) -> ConfigEntry {
    ConfigEntry { key: key.to_string(), value: value.to_string() }
}

/// Encodes an update under `KEY` or `KEY:NODE`, with an empty value for a removal.
pub(crate) fn encode_update(Update { setting, node, value }: &Update) -> ConfigEntry {
    let key = setting.key();
    entry(
        node.map_or_else(|| key.to_owned(), |node| format!("{key}:{node}")),
        value.as_deref().unwrap_or_default(),
    )
}

/// Returns `None` for a key or value of a later release.
pub(crate) fn decode_update(ConfigEntry { key, value }: &ConfigEntry) -> Option<Update> {
    let (key, node) = match key.split_once(':') {
        Some((key, node)) => (key, Some(NodeId(node.parse().ok()?))),
        None => (key.as_str(), None),
    };
    Update::new(node, key, Some(value.as_str()).filter(|value| !value.is_empty())).ok()
}

/// Returns the setting that gives a new topic this assignment.
pub fn assignment_setting(assignment: &Assignment) -> ConfigEntry {
    ConfigEntry { key: ASSIGNMENT_KEY.to_owned(), value: assignment.to_string() }
}

/// Removes the assignment from the settings of a new topic.
///
/// # Errors
/// Returns what is wrong, and removes nothing, if it is malformed.
pub fn take_assignment(configs: &mut Vec<ConfigEntry>) -> Result<Option<Assignment>, &'static str> {
    let Some(entry) = configs.iter().rfind(|entry| entry.key == ASSIGNMENT_KEY) else { return Ok(None) };
    let assignment = entry.value.parse()?;
    configs.retain(|entry| entry.key != ASSIGNMENT_KEY);
    Ok(Some(assignment))
}

pub(crate) fn archive<T: Body>(body: &T) -> Vec<u8> {
    rkyv::api::high::to_bytes_in(body, Vec::new()).expect("metadata is plain data")
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
