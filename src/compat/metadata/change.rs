//! Metadata records as programs see them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::{Secret, User};
use ringmain_metadata::codec::TopicRecord;
use ringmain_metadata::layout::LayoutChange;
use ringmain_metadata::level::Level;
use ringmain_metadata::record::{Record, UnreadableChange};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, ProducerId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

/// The topic id under which a record without a variant appears. Its one setting has the record in base64.
const OTHER_RECORD: TopicId = TopicId([0xfa; 16]);
/// The key of that setting. It is empty for a storage record, which appears without [`STORAGE_HEADER`].
const WHOLE_RECORD: &str = "record";
const STORAGE_HEADER: [u8; 3] = [3, 10, 1];

/// A metadata change that the controller has decided on. One without a variant appears as `AlterTopic`, with an id that no topic has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates a topic.
    CreateTopic {
        /// The topic's id.
        id: TopicId,
        /// The topic's name.
        name: String,
        /// The number of partitions.
        partitions: u32,
        /// The number of replicas per partition.
        replication_factor: u16,
        /// Settings that differ from the defaults.
        configs: Vec<ConfigEntry>,
    },
    /// Replaces a topic's settings.
    AlterTopic {
        /// The topic.
        id: TopicId,
        /// All settings that differ from the defaults.
        configs: Vec<ConfigEntry>,
    },
    /// Sets the given consumer group settings and leaves all others unchanged.
    AlterGroups {
        /// The settings, under their keys in the offsets topic. An empty value resets a setting to the default for all groups.
        configs: Vec<ConfigEntry>,
        /// [`Level::GROUPS`] if all nodes can read this kind of record, otherwise [`Level::FIRST`].
        level: Level,
    },
    /// Creates, replaces or deletes a user.
    SetUser {
        /// The user's name.
        name: String,
        /// The user's complete state. A user that is gone is deleted.
        user: User,
        /// The secret that goes with it.
        secret: Secret,
    },
    /// Changes ACLs.
    AlterAcls(AlterAcls),
    /// Changes the quotas of an entity.
    AlterQuota(AlterQuota),
    /// Changes the nodes or the placement of partitions.
    Layout(LayoutChange),
    /// Increases a topic's number of partitions.
    AddPartitions {
        /// The topic.
        id: TopicId,
        /// The new total number of partitions.
        partitions: u32,
    },
    /// Deletes a topic. Its id is never reused.
    DeleteTopic {
        /// The topic.
        id: TopicId,
    },
    /// Allocates all producer ids below `next`.
    ProducerIds {
        /// The first unallocated producer id.
        next: ProducerId,
    },
    /// Sets the members of the cluster.
    Members {
        /// The permanent id of the cluster.
        cluster: [u8; 16],
        /// The node that holds the topics without an explicit placement.
        founder: NodeId,
        /// The nodes, each with the id of the replica on its disk.
        members: Vec<ReplicaId>,
    },
}

impl Change {
    /// Returns the lowest level of the metadata log that supports this record.
    pub fn level(&self) -> Level {
        match self {
            Self::AlterGroups { level, .. } => *level,
            _ => self.to_record().level(),
        }
    }

    /// Encodes the change as a record value.
    pub fn encode(&self) -> Vec<u8> {
        self.to_record().encode()
    }

    /// The inverse of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Returns an error if the value is malformed or comes from a later release.
    pub fn decode(value: &[u8]) -> Result<Self, UnreadableChange> {
        Record::decode(value).map(Self::of)
    }

    pub(crate) fn of(record: Record) -> Self {
        let stored = match record {
            Record::AlterGroups { configs, level } => return Self::AlterGroups { configs, level },
            Record::SetUser { name, user, secret } => return Self::SetUser { name, user, secret },
            Record::AlterAcls(alter) => return Self::AlterAcls(alter),
            Record::AlterQuota(alter) => return Self::AlterQuota(alter),
            Record::Layout(change) => return Self::Layout(change),
            Record::Members { cluster, founder, members } => {
                return Self::Members { cluster, founder, members };
            }
            other => TopicRecord::try_from(other),
        };
        match stored {
            Ok(TopicRecord::CreateTopic { id, name, partitions, replication_factor, configs }) => {
                Self::CreateTopic { id, name, partitions, replication_factor, configs }
            }
            Ok(TopicRecord::AlterTopic { id, configs }) => Self::AlterTopic { id, configs },
            Ok(TopicRecord::AddPartitions { id, partitions }) => Self::AddPartitions { id, partitions },
            Ok(TopicRecord::DeleteTopic { id }) => Self::DeleteTopic { id },
            Ok(TopicRecord::ProducerIds { next }) => Self::ProducerIds { next },
            Err(other) => Self::AlterTopic { id: OTHER_RECORD, configs: vec![wrap(&other)] },
        }
    }

    pub(crate) fn to_record(&self) -> Record {
        match self.clone() {
            Self::CreateTopic { id, name, partitions, replication_factor, configs } => {
                TopicRecord::CreateTopic { id, name, partitions, replication_factor, configs }.into()
            }
            Self::AlterTopic { id: OTHER_RECORD, configs }
                if let Some(record) = configs.first().and_then(unwrap) =>
            {
                record
            }
            Self::AlterTopic { id, configs } => TopicRecord::AlterTopic { id, configs }.into(),
            Self::AlterGroups { configs, level } => Record::AlterGroups { configs, level },
            Self::SetUser { name, user, secret } => Record::SetUser { name, user, secret },
            Self::AlterAcls(alter) => Record::AlterAcls(alter),
            Self::AlterQuota(alter) => Record::AlterQuota(alter),
            Self::Layout(change) => Record::Layout(change),
            Self::AddPartitions { id, partitions } => Record::AddPartitions { id, partitions },
            Self::DeleteTopic { id } => Record::DeleteTopic { id },
            Self::ProducerIds { next } => Record::ProducerIds { next },
            Self::Members { cluster, founder, members } => Record::Members { cluster, founder, members },
        }
    }
}

fn wrap(record: &Record) -> ConfigEntry {
    let (key, skipped) =
        if matches!(record, Record::Storage(_)) { ("", STORAGE_HEADER.len()) } else { (WHOLE_RECORD, 0) };
    ConfigEntry { key: key.to_owned(), value: BASE64_STANDARD.encode(&record.encode()[skipped..]) }
}

fn unwrap(ConfigEntry { key, value }: &ConfigEntry) -> Option<Record> {
    let header: &[u8] = if key == WHOLE_RECORD { &[] } else { &STORAGE_HEADER };
    Record::decode(&[header, &BASE64_STANDARD.decode(value).ok()?].concat()).ok()
}
