//! Metadata changes and their encoding in the metadata log.

use crate::layout::assignment::{self, ADD_ASSIGNED};
use crate::storage::{self, STORAGE_CHANGE, StorageChange};
use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::scram::Credentials;
use ringmain_access::users::{Secret, User, credentials_from_wire, kept_of, mechanism_of, number_of};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, ProducerId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::permissions::AlterAclsRequest;
use ringmain_wire::native::quotas::QuotaEntry;
use ringmain_wire::native::users::LoginChange;
use rkyv::rancor::Error as ArchiveError;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::auth::AUTH_SETTINGS;
use super::config::{has_empty_policy, has_encryption};
use super::layout::LayoutChange;
use super::layout::availability::UNAVAILABLE;
use super::level::Level;

/// A metadata change that the controller has decided on.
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
        /// The user's complete state. A user that [is gone](User::is_gone) is deleted.
        user: User,
        /// The [secret](ringmain_access::users::Users) that goes with it.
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

/// A change as stored in records of format 1. An archived enum is as large as its largest variant, so this type must never change.
#[derive(Archive, Serialize, Deserialize)]
enum TopicChange {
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

/// The members as stored in records of format 2.
#[derive(Archive, Serialize, Deserialize)]
struct MembersChange {
    cluster: [u8; 16],
    founder: NodeId,
    members: Vec<(NodeId, u64)>,
}

/// Settings of consumer groups: version 1 of kind [`KIND_GROUPS`].
#[derive(Archive, Serialize, Deserialize)]
struct GroupsChange {
    configs: Vec<ConfigEntry>,
}

/// A user: version 1 of kind [`KIND_USER`].
#[derive(Archive, Serialize, Deserialize)]
struct UserChange {
    name: String,
    is_super: bool,
    logins: Vec<LoginChange>,
    secret: Vec<u8>,
}

/// A reserved topic id: in format 1, its settings are those of consumer groups. Releases that do not know the id ignore the record.
const GROUP_SETTINGS_TOPIC_ID: TopicId = TopicId([0xfe; 16]);

/// The first byte of a record in the metadata log is its format. Format 1 holds changes to topics and producer ids.
const FORMAT_TOPICS: u8 = 1;
/// Format 2 holds the members of the cluster.
const FORMAT_MEMBERS: u8 = 2;
/// Format 3 holds all later changes: a kind byte, a version byte, then a struct specific to both. To extend a kind, add a new version with
/// a new struct, both under a new [`Level`].
const FORMAT_KINDS: u8 = 3;

const KIND_GROUPS: u8 = 1;
const KIND_USER: u8 = 2;
const KIND_ACLS: u8 = 3;
const KIND_QUOTA: u8 = 4;
const KIND_LAYOUT: u8 = 5;
/// The creation of the transactions topic. Encoded as in format 1, under a kind at which releases without transactions stop reading.
const KIND_TRANSACTIONS: u8 = 6;
/// The `--auth` of each node. Encoded as in format 1, under a kind that is rejected by releases that would not enforce it.
const KIND_AUTH: u8 = 7;
/// The nodes that new partitions avoid. Encoded as in format 1, under a kind that is rejected by releases that would not avoid them.
const KIND_UNAVAILABLE: u8 = 8;
/// A topic with an empty `cleanup.policy`. Encoded as in format 1, under a kind that is rejected by releases that would delete its records.
const KIND_EMPTY_POLICY: u8 = 9;
/// A [`StorageChange`].
const KIND_STORAGE: u8 = 10;
/// The creation of an encrypted topic. Encoded as in format 1, under a kind that is rejected by releases that would not encrypt it.
const KIND_ENCRYPTED: u8 = 11;
/// Partitions with a manual assignment. Encoded as in format 1, under a kind that is rejected by releases that would place them elsewhere.
const KIND_ASSIGNED: u8 = 12;

/// A record of the metadata log that this release cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnreadableChange {
    /// The record has a format from a later release.
    Form(u8),
    /// The record has a kind, or a version of a kind, from a later release.
    Kind {
        /// The number of the kind.
        kind: u8,
        /// The version of the kind.
        version: u8,
    },
    /// The record is not a valid change.
    Malformed,
}

impl core::fmt::Display for UnreadableChange {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Form(form) => {
                write!(out, "a metadata record of form {form}, which only a later release reads")
            }
            Self::Kind { kind, version } => {
                write!(
                    out,
                    "a metadata record of kind {kind}, version {version}, which only a later release reads"
                )
            }
            Self::Malformed => out.write_str("a malformed metadata record"),
        }
    }
}

impl core::error::Error for UnreadableChange {}

impl Change {
    /// Returns the lowest level of the metadata log that supports this record.
    pub fn level(&self) -> Level {
        match self {
            Self::AlterGroups { level, .. } => *level,
            Self::CreateTopic { configs, .. } if assignment::is_in(configs) => Level::ASSIGNMENTS,
            Self::AlterTopic { id: ADD_ASSIGNED, .. } => Level::ASSIGNMENTS,
            Self::AlterAcls(alter) if alter.adds_member() => Level::SECURITY,
            Self::SetUser { .. } | Self::AlterAcls(_) => Level::USERS,
            Self::AlterQuota(alter) if alter.names_percentage() => Level::SAFEGUARDS,
            Self::AlterQuota(_) => Level::QUOTAS,
            Self::CreateTopic { configs, .. } if has_encryption(configs) => Level::SECURITY,
            Self::CreateTopic { configs, .. } | Self::AlterTopic { configs, .. }
                if has_empty_policy(configs) =>
            {
                Level::SAFEGUARDS
            }
            Self::Layout(_) => Level::LAYOUT,
            Self::AlterTopic { id: STORAGE_CHANGE, .. } => match StorageChange::of_change(self) {
                Some(change) if change.creates_encrypted_topic() => Level::SECURITY,
                _ => Level::STORAGE,
            },
            Self::AlterTopic { id: AUTH_SETTINGS | UNAVAILABLE, .. } => Level::SAFEGUARDS,
            Self::CreateTopic { name, .. } if name == TRANSACTIONS_TOPIC => Level::TRANSACTIONS,
            Self::CreateTopic { .. }
            | Self::AlterTopic { .. }
            | Self::AddPartitions { .. }
            | Self::DeleteTopic { .. }
            | Self::ProducerIds { .. }
            | Self::Members { .. } => Level::FIRST,
        }
    }

    /// Encodes the change as a record value.
    pub fn encode(&self) -> Vec<u8> {
        match self.clone() {
            Self::AlterTopic { id: STORAGE_CHANGE, configs } => {
                // Version 2 has the same layout, and creates an encrypted topic.
                let version = if self.level() == Level::SECURITY { 2 } else { 1 };
                [vec![FORMAT_KINDS, KIND_STORAGE, version], storage::payload(&configs)].concat()
            }
            Self::AlterTopic { id, configs } if has_empty_policy(&configs) => record(
                &[FORMAT_KINDS, KIND_EMPTY_POLICY, 1],
                rkyv::to_bytes(&TopicChange::AlterTopic { id, configs }),
            ),
            Self::CreateTopic { id, name, partitions, replication_factor, configs } => {
                let head: &[u8] = if assignment::is_in(&configs) {
                    &[FORMAT_KINDS, KIND_ASSIGNED, 1]
                } else if has_encryption(&configs) {
                    &[FORMAT_KINDS, KIND_ENCRYPTED, 1]
                } else if has_empty_policy(&configs) {
                    &[FORMAT_KINDS, KIND_EMPTY_POLICY, 1]
                } else if name == TRANSACTIONS_TOPIC {
                    &[FORMAT_KINDS, KIND_TRANSACTIONS, 1]
                } else {
                    &[FORMAT_TOPICS]
                };
                let create = TopicChange::CreateTopic { id, name, partitions, replication_factor, configs };
                record(head, rkyv::to_bytes(&create))
            }
            Self::AlterTopic { id, configs } => {
                let head: &[u8] = match id {
                    AUTH_SETTINGS => &[FORMAT_KINDS, KIND_AUTH, 1],
                    UNAVAILABLE => &[FORMAT_KINDS, KIND_UNAVAILABLE, 1],
                    ADD_ASSIGNED => &[FORMAT_KINDS, KIND_ASSIGNED, 1],
                    _ => &[FORMAT_TOPICS],
                };
                record(head, rkyv::to_bytes(&TopicChange::AlterTopic { id, configs }))
            }
            Self::AlterGroups { configs, level: Level::FIRST } => {
                let alter = TopicChange::AlterTopic { id: GROUP_SETTINGS_TOPIC_ID, configs };
                record(&[FORMAT_TOPICS], rkyv::to_bytes(&alter))
            }
            Self::AlterGroups { configs, .. } => {
                record(&[FORMAT_KINDS, KIND_GROUPS, 1], rkyv::to_bytes(&GroupsChange { configs }))
            }
            Self::SetUser { name, user: User { is_super, logins }, secret } => {
                let login = |(mechanism, kept): (_, Credentials)| LoginChange {
                    mechanism: number_of(mechanism),
                    kept: Some(kept_of(&kept)),
                };
                let logins = logins.into_iter().map(login).collect();
                let user = UserChange { name, is_super, logins, secret: secret.0 };
                record(&[FORMAT_KINDS, KIND_USER, 1], rkyv::to_bytes(&user))
            }
            Self::AlterAcls(alter) => {
                // Version 2 has the same layout. It is rejected by releases that would ignore what is denied to a role.
                let version = if alter.adds_member() { 2 } else { 1 };
                record(&[FORMAT_KINDS, KIND_ACLS, version], rkyv::to_bytes(&alter.request()))
            }
            Self::Layout(change) => record(&[FORMAT_KINDS, KIND_LAYOUT, 1], rkyv::to_bytes(&change)),
            Self::AlterQuota(alter) => {
                // Version 2 has the same layout, and may name `request_percentage`.
                let version = if alter.names_percentage() { 2 } else { 1 };
                record(&[FORMAT_KINDS, KIND_QUOTA, version], rkyv::to_bytes(&alter.request()))
            }
            Self::AddPartitions { id, partitions } => {
                record(&[FORMAT_TOPICS], rkyv::to_bytes(&TopicChange::AddPartitions { id, partitions }))
            }
            Self::DeleteTopic { id } => {
                record(&[FORMAT_TOPICS], rkyv::to_bytes(&TopicChange::DeleteTopic { id }))
            }
            Self::ProducerIds { next } => {
                record(&[FORMAT_TOPICS], rkyv::to_bytes(&TopicChange::ProducerIds { next }))
            }
            Self::Members { cluster, founder, members } => {
                let members = members.iter().map(|member| (member.node, member.copy)).collect();
                let members = MembersChange { cluster, founder, members };
                record(&[FORMAT_MEMBERS], rkyv::to_bytes(&members))
            }
        }
    }

    /// The inverse of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Returns an error if the value is malformed or comes from a later release.
    pub fn decode(value: &[u8]) -> Result<Self, UnreadableChange> {
        let malformed = |_: ArchiveError| UnreadableChange::Malformed;
        match value {
            [FORMAT_TOPICS, body @ ..]
            | [
                FORMAT_KINDS,
                KIND_TRANSACTIONS | KIND_AUTH | KIND_UNAVAILABLE | KIND_EMPTY_POLICY | KIND_ENCRYPTED
                | KIND_ASSIGNED,
                1,
                body @ ..,
            ] => rkyv::from_bytes::<TopicChange, _>(body).map(Self::from).map_err(malformed),
            [FORMAT_MEMBERS, body @ ..] => {
                rkyv::from_bytes::<MembersChange, _>(body).map(Self::from).map_err(malformed)
            }
            [FORMAT_KINDS, KIND_GROUPS, 1, body @ ..] => {
                let GroupsChange { configs } = rkyv::from_bytes(body).map_err(malformed)?;
                Ok(Self::AlterGroups { configs, level: Level::GROUPS })
            }
            [FORMAT_KINDS, KIND_USER, 1, body @ ..] => {
                rkyv::from_bytes::<UserChange, _>(body).map_err(malformed)?.try_into()
            }
            [FORMAT_KINDS, KIND_ACLS, 1 | 2, body @ ..] => {
                let request = rkyv::from_bytes::<AlterAclsRequest, _>(body).map_err(malformed)?;
                AlterAcls::parse(request).map(Self::AlterAcls).map_err(|_| UnreadableChange::Malformed)
            }
            [FORMAT_KINDS, KIND_LAYOUT, 1, body @ ..] => {
                rkyv::from_bytes(body).map(Self::Layout).map_err(malformed)
            }
            [FORMAT_KINDS, KIND_QUOTA, 1 | 2, body @ ..] => {
                let request = rkyv::from_bytes::<QuotaEntry, _>(body).map_err(malformed)?;
                AlterQuota::parse(&request).map(Self::AlterQuota).map_err(|_| UnreadableChange::Malformed)
            }
            [FORMAT_KINDS, KIND_STORAGE, 1 | 2, body @ ..] => {
                rkyv::from_bytes(body).map(StorageChange::into_change).map_err(malformed)
            }
            &[FORMAT_KINDS, kind, version, ..] => Err(UnreadableChange::Kind { kind, version }),
            [] | [FORMAT_KINDS, ..] => Err(UnreadableChange::Malformed),
            &[form, ..] => Err(UnreadableChange::Form(form)),
        }
    }
}

/// Builds a record value from the header bytes that identify its format and the body.
fn record(head: &[u8], body: Result<AlignedVec, ArchiveError>) -> Vec<u8> {
    let body = body.expect("a change is plain data and memory is there");
    [head, &body].concat()
}

impl From<TopicChange> for Change {
    fn from(stored: TopicChange) -> Self {
        match stored {
            TopicChange::CreateTopic { id, name, partitions, replication_factor, configs } => {
                Self::CreateTopic { id, name, partitions, replication_factor, configs }
            }
            TopicChange::AlterTopic { id, configs } if id == GROUP_SETTINGS_TOPIC_ID => {
                Self::AlterGroups { configs, level: Level::FIRST }
            }
            TopicChange::AlterTopic { id, configs } => Self::AlterTopic { id, configs },
            TopicChange::AddPartitions { id, partitions } => Self::AddPartitions { id, partitions },
            TopicChange::DeleteTopic { id } => Self::DeleteTopic { id },
            TopicChange::ProducerIds { next } => Self::ProducerIds { next },
        }
    }
}

impl TryFrom<UserChange> for Change {
    type Error = UnreadableChange;

    fn try_from(stored: UserChange) -> Result<Self, UnreadableChange> {
        let UserChange { name, is_super, logins, secret } = stored;
        let login = |LoginChange { mechanism, kept }| {
            let mechanism = mechanism_of(mechanism)?;
            Some((mechanism, credentials_from_wire(mechanism, kept?)?))
        };
        let logins = logins.into_iter().map(login).collect::<Option<_>>();
        let logins = logins.ok_or(UnreadableChange::Malformed)?;
        Ok(Self::SetUser { name, user: User { is_super, logins }, secret: Secret(secret) })
    }
}

impl From<MembersChange> for Change {
    fn from(stored: MembersChange) -> Self {
        let MembersChange { cluster, founder, members } = stored;
        let members = members.into_iter().map(|(node, copy)| ReplicaId { node, copy }).collect();
        Self::Members { cluster, founder, members }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::scram::Mechanism;

    use super::*;

    fn of_groups(level: Level) -> Change {
        let configs = vec![ConfigEntry { key: "a:b".into(), value: String::new() }];
        Change::AlterGroups { configs, level }
    }

    fn of_user() -> Change {
        let mechanism = Mechanism::Sha256;
        let credentials = Credentials::of_password(mechanism, "pencil", b"salt".to_vec(), 4_096).unwrap();
        let user = User { is_super: true, logins: [(mechanism, credentials)].into() };
        Change::SetUser { name: "ann".to_owned(), user, secret: Secret(vec![7; 32]) }
    }

    #[test]
    fn changes_survive_the_log_and_damage_is_told() {
        for change in [
            Change::CreateTopic {
                id: TopicId([1; 16]),
                name: "orders".to_owned(),
                partitions: 3,
                replication_factor: 1,
                configs: vec![ConfigEntry { key: "max.message.bytes".into(), value: "2000".into() }],
            },
            of_groups(Level::FIRST),
            of_groups(Level::GROUPS),
            of_user(),
            Change::AddPartitions { id: TopicId([1; 16]), partitions: 5 },
            Change::DeleteTopic { id: TopicId([1; 16]) },
            Change::ProducerIds { next: ProducerId(2_000) },
            Change::Members {
                cluster: [4; 16],
                founder: NodeId(2),
                members: vec![ReplicaId { node: NodeId(2), copy: 1 << 40 }],
            },
        ] {
            let value = change.encode();
            assert_eq!(Change::decode(&value), Ok(change));
            assert_eq!(Change::decode(&value[..value.len() - 1]), Err(UnreadableChange::Malformed));
        }
        assert_eq!(of_groups(Level::FIRST).encode()[0], FORMAT_TOPICS, "every release reads it");
        assert_eq!(Change::decode(&[9, 1]), Err(UnreadableChange::Form(9)));
        let newer = UnreadableChange::Kind { kind: KIND_GROUPS, version: 2 };
        assert_eq!(Change::decode(&[FORMAT_KINDS, KIND_GROUPS, 2, 0]), Err(newer));
        for cut_short in [&[][..], &[FORMAT_KINDS], &[FORMAT_KINDS, KIND_GROUPS]] {
            assert_eq!(Change::decode(cut_short), Err(UnreadableChange::Malformed));
        }
    }
}
