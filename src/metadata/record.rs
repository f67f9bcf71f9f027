//! The records of the metadata log, and their encoding.
//!
//! To add one: a variant of [`Record`] with its format and its arms in this file, its effect in [`catalog`](crate::catalog), and the level
//! [`Level::NEWEST`].

use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
use ringmain_access::permissions::{Acl, AlterAcls};
use ringmain_access::quotas::AlterQuota;
use ringmain_access::safeguards::Safeguards;
use ringmain_access::scram::Credentials;
use ringmain_access::users::{Secret, User, credentials_from_wire, kept_of, mechanism_of, number_of};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, PartitionId, ProducerId, TopicId};
use ringmain_wire::native::frame::{self, Body};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::users::{DeleteUserRequest, LoginChange};
use rkyv::{Archive, Deserialize, Serialize};

use crate::auth::AuthSettings;
use crate::codec::{TopicRecord, archive};
use crate::config::{has_empty_policy, has_encryption};
use crate::keys::KeyChange;
use crate::layout::LayoutChange;
use crate::layout::assignment::Assignment;
use crate::level::Level;
use crate::log_starts::LogStart;
use crate::master_keys::ClusterKeys;
use crate::mirror_updates::MirrorUpdate;
use crate::restores::RestoreChange;
use crate::runtime_settings::Update;
use crate::snapshot::Part;
use crate::storage::StorageChange;

/// A record of the metadata log: a change that the controller has decided on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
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
        /// The nodes of each partition, unless they are chosen automatically.
        assignment: Option<Assignment>,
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
        /// [`Level::GROUPS`], or [`Level::FIRST`] for a stored record in the earlier format.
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
    /// Deletes a user and revokes the rights of its name, as [`Catalog::user_deletion`](crate::catalog::Catalog::user_deletion) spells out.
    DeleteUser(DeleteUserRequest),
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
    /// Adds partitions on the given nodes.
    AddAssignedPartitions {
        /// The topic's name.
        topic: String,
        /// The nodes of each new partition.
        assignment: Assignment,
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
    /// Changes the trash, the tier, a restore or a mirror.
    Storage(StorageChange),
    /// Replaces the authentication settings of all nodes.
    Auth(AuthSettings),
    /// Sets whether the data needs client certificates.
    ClientCertificates(bool),
    /// Replaces the start-up settings that protect the data.
    Safeguards(Safeguards),
    /// Makes the partitions that are created from now on avoid these nodes.
    Unavailable(Vec<NodeId>),
    /// The peer protocol versions of these members. Only the previous release writes and uses it.
    Protocols(Vec<(NodeId, u16)>),
    /// Overrides broker settings.
    Settings(Vec<Update>),
    /// Changes a gap, a retention hold or a resuming partition.
    Restore(RestoreChange),
    /// Changes a mirror in a way that [`StorageChange::Mirror`] lacks.
    Mirror(Box<MirrorUpdate>),
    /// A part of a [snapshot](crate::snapshot).
    Snapshot(Part),
    /// Sets or removes the hosts of these members, and evens out the placement of later partitions within racks.
    Hosts(Vec<(NodeId, Option<String>)>),
    /// Records a fact about keys and conditions.
    Keys(KeyChange),
    /// Sets where these partitions begin.
    LogStarts(Vec<(PartitionId, LogStart)>),
    /// Tells the coordinators of queues that jobs were redriven into these partitions. It does not change the catalog.
    Redriven(Vec<PartitionId>),
    /// Replaces what is known of the members' master keys.
    MasterKeys(ClusterKeys),
    /// Makes the [upgrade](crate::upgrade) to this release final.
    Finalize,
}

/// The body of [`MEMBERS`].
#[derive(Archive, Serialize, Deserialize)]
struct MembersChange {
    cluster: [u8; 16],
    founder: NodeId,
    members: Vec<(NodeId, u64)>,
}

/// Settings of consumer groups: the body of [`GROUPS`].
#[derive(Archive, Serialize, Deserialize)]
struct GroupsChange {
    configs: Vec<ConfigEntry>,
}

/// A user: the body of [`USER`].
#[derive(Archive, Serialize, Deserialize)]
struct UserChange {
    name: String,
    is_super: bool,
    logins: Vec<LoginChange>,
    secret: Vec<u8>,
}

/// How a record is stored: the bytes before its archived body, and the lowest level that reads it.
///
/// The first byte is 1 for topics and producer ids, and 2 for members. All later records begin with [`KINDS`], a kind and a version. To
/// extend a kind, add a version with a new body, under a new [`Level`]. Some formats repeat the body of an earlier one, so that releases which
/// would misread it stop at it instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Format(&'static [u8], Level);

const KINDS: u8 = 3;

macro_rules! formats {
    ($($(#[$doc:meta])* $name:ident = $header:expr, $level:ident;)*) => {
        $($(#[$doc])* const $name: Format = Format(&$header, Level::$level);)*
        const FORMATS: &[Format] = &[$($name),*];
    };
}

formats! {
    TOPICS = [1], FIRST;
    MEMBERS = [2], FIRST;
    GROUPS = [KINDS, 1, 1], GROUPS;
    USER = [KINDS, 2, 1], USERS;
    ACLS = [KINDS, 3, 1], USERS;
    /// Older releases would ignore what is denied to a role.
    ACLS_WITH_MEMBERS = [KINDS, 3, 2], SECURITY;
    ACLS_WITH_SUBNETS = [KINDS, 3, 3], UPGRADES;
    QUOTA = [KINDS, 4, 1], QUOTAS;
    QUOTA_WITH_PERCENTAGE = [KINDS, 4, 2], SAFEGUARDS;
    LAYOUT = [KINDS, 5, 1], LAYOUT;
    TRANSACTIONS = [KINDS, 6, 1], TRANSACTIONS;
    /// Older releases would not enforce it.
    AUTH = [KINDS, 7, 1], SAFEGUARDS;
    /// Older releases would compute another placement.
    UNAVAILABLE = [KINDS, 8, 1], SAFEGUARDS;
    /// Older releases would delete the records of a topic whose `cleanup.policy` is empty.
    EMPTY_POLICY = [KINDS, 9, 1], SAFEGUARDS;
    STORAGE = [KINDS, 10, 1], STORAGE;
    STORAGE_WITH_ENCRYPTION = [KINDS, 10, 2], SECURITY;
    /// Older releases would send a reference as the password.
    STORAGE_WITH_SECRETS = [KINDS, 10, 3], UPGRADES;
    /// Older releases would not encrypt the topic.
    ENCRYPTED = [KINDS, 11, 1], SECURITY;
    /// Older releases would place the partitions elsewhere.
    ASSIGNED = [KINDS, 12, 1], ASSIGNMENTS;
    RESTORE = [KINDS, 13, 1], COPIES;
    MIRROR = [KINDS, 14, 1], COPIES;
    MIRROR_SKIPS = [KINDS, 14, 2], UPGRADES;
    MIRROR_WITH_SECRETS = [KINDS, 14, 3], UPGRADES;
    SNAPSHOT = [KINDS, 15, 1], COPIES;
    /// Stands for the [`FINALIZE`] record that the snapshot replaces.
    FINALIZED_SNAPSHOT = [KINDS, 15, 2], UPGRADES;
    HOSTS = [KINDS, 16, 1], COPIES;
    FINALIZE = [KINDS, 17, 1], UPGRADES;
    KEYS = [KINDS, 18, 1], UPGRADES;
    LOG_STARTS = [KINDS, 19, 1], UPGRADES;
    REDRIVEN = [KINDS, 20, 1], UPGRADES;
    MASTER_KEYS = [KINDS, 21, 1], UPGRADES;
    DELETE_USER = [KINDS, 22, 1], UPGRADES;
    CLIENT_CERTIFICATES = [KINDS, 23, 1], UPGRADES;
    STORED_SAFEGUARDS = [KINDS, 24, 1], UPGRADES;
}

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

impl Record {
    fn format(&self) -> Format {
        match self {
            Self::CreateTopic { assignment: Some(_), .. } | Self::AddAssignedPartitions { .. } => ASSIGNED,
            Self::CreateTopic { configs, .. } if has_encryption(configs) => ENCRYPTED,
            Self::CreateTopic { configs, .. } | Self::AlterTopic { configs, .. }
                if has_empty_policy(configs) =>
            {
                EMPTY_POLICY
            }
            Self::CreateTopic { name, .. } if name == TRANSACTIONS_TOPIC => TRANSACTIONS,
            Self::CreateTopic { .. }
            | Self::AlterTopic { .. }
            | Self::AlterGroups { level: Level::FIRST, .. }
            | Self::AddPartitions { .. }
            | Self::DeleteTopic { .. }
            | Self::ProducerIds { .. }
            | Self::Protocols(_)
            | Self::Settings(_) => TOPICS,
            Self::AlterGroups { .. } => GROUPS,
            Self::Members { .. } => MEMBERS,
            Self::SetUser { .. } => USER,
            Self::DeleteUser(_) => DELETE_USER,
            Self::AlterAcls(alter) if alter.add.iter().chain(&alter.remove).any(Acl::has_subnet) => {
                ACLS_WITH_SUBNETS
            }
            Self::AlterAcls(alter) if alter.adds_member() => ACLS_WITH_MEMBERS,
            Self::AlterAcls(_) => ACLS,
            Self::AlterQuota(alter) if alter.names_percentage() => QUOTA_WITH_PERCENTAGE,
            Self::AlterQuota(_) => QUOTA,
            Self::Layout(_) => LAYOUT,
            Self::Auth(_) => AUTH,
            Self::ClientCertificates(_) => CLIENT_CERTIFICATES,
            Self::Safeguards(_) => STORED_SAFEGUARDS,
            Self::Unavailable(_) => UNAVAILABLE,
            Self::Storage(change) if change.creates_encrypted_topic() => STORAGE_WITH_ENCRYPTION,
            Self::Storage(_) if self.refers_to_secrets() => STORAGE_WITH_SECRETS,
            Self::Mirror(_) if self.refers_to_secrets() => MIRROR_WITH_SECRETS,
            Self::Storage(_) => STORAGE,
            Self::Restore(_) => RESTORE,
            Self::Mirror(update)
                if matches!(
                    **update,
                    MirrorUpdate::Skip(_)
                        | MirrorUpdate::AcknowledgeSkips(_)
                        | MirrorUpdate::Begin(_)
                        | MirrorUpdate::Know(_)
                        | MirrorUpdate::ReplaceAcls(_)
                ) =>
            {
                MIRROR_SKIPS
            }
            Self::Mirror(_) => MIRROR,
            Self::Snapshot(part) if part.finalized == Level::UPGRADES => FINALIZED_SNAPSHOT,
            Self::Snapshot(_) => SNAPSHOT,
            Self::Hosts(_) => HOSTS,
            Self::Keys(_) => KEYS,
            Self::LogStarts(_) => LOG_STARTS,
            Self::Redriven(_) => REDRIVEN,
            Self::MasterKeys(_) => MASTER_KEYS,
            Self::Finalize => FINALIZE,
        }
    }

    /// Returns the lowest level of the metadata log that supports this record.
    pub fn level(&self) -> Level {
        self.format().1
    }

    /// Returns whether the command behind this record can be repeated if it is unknown whether the record was committed.
    pub(crate) const fn is_idempotent(&self) -> bool {
        !matches!(
            self,
            Self::CreateTopic { .. }
                | Self::AddPartitions { .. }
                | Self::AddAssignedPartitions { .. }
                | Self::DeleteTopic { .. }
                | Self::Storage(StorageChange::Trash { .. })
                | Self::Members { .. }
        )
    }

    /// Encodes the record as the value of a record in the metadata partition.
    pub fn encode(&self) -> Vec<u8> {
        let body = match self.clone() {
            Self::AlterGroups { configs, level } if level != Level::FIRST => {
                archive(&GroupsChange { configs })
            }
            Self::SetUser { name, user: User { is_super, logins }, secret } => {
                let login = |(mechanism, kept): (_, Credentials)| LoginChange {
                    mechanism: number_of(mechanism),
                    kept: Some(kept_of(&kept)),
                };
                let logins = logins.into_iter().map(login).collect();
                archive(&UserChange { name, is_super, logins, secret: secret.0 })
            }
            Self::DeleteUser(deletion) => archive(&deletion),
            Self::AlterAcls(alter) => archive(&alter.request()),
            Self::AlterQuota(alter) => archive(&alter.request()),
            Self::Layout(change) => archive(&change),
            Self::Storage(change) => archive(&change),
            Self::Restore(change) => archive(&change),
            Self::Mirror(change) => archive(&change),
            Self::Snapshot(part) => archive(&part),
            Self::Hosts(hosts) => archive(&hosts),
            Self::Keys(change) => archive(&change),
            Self::LogStarts(starts) => archive(&starts),
            Self::Redriven(partitions) => archive(&partitions),
            Self::MasterKeys(keys) => archive(&keys),
            Self::ClientCertificates(needed) => archive(&needed),
            Self::Safeguards(safeguards) => archive(&safeguards.0),
            Self::Finalize => Vec::new(),
            Self::Members { cluster, founder, members } => {
                let members = members.iter().map(|member| (member.node, member.copy)).collect();
                archive(&MembersChange { cluster, founder, members })
            }
            other => archive(&TopicRecord::try_from(other).expect("every other record has that body")),
        };
        [self.format().0, &body].concat()
    }

    /// The inverse of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Returns an error if the value is malformed or comes from a later release.
    pub fn decode(value: &[u8]) -> Result<Self, UnreadableChange> {
        let Some((&format, body)) =
            FORMATS.iter().find_map(|format| Some((format, value.strip_prefix(format.0)?)))
        else {
            return Err(match *value {
                [KINDS, kind, version, ..] => UnreadableChange::Kind { kind, version },
                [] | [KINDS, ..] => UnreadableChange::Malformed,
                [form, ..] => UnreadableChange::Form(form),
            });
        };
        let malformed = |_: String| UnreadableChange::Malformed;
        Ok(match format {
            MEMBERS => read::<MembersChange>(body)?.into(),
            GROUPS => {
                Self::AlterGroups { configs: read::<GroupsChange>(body)?.configs, level: Level::GROUPS }
            }
            USER => read::<UserChange>(body)?.try_into()?,
            DELETE_USER => Self::DeleteUser(read(body)?),
            ACLS | ACLS_WITH_MEMBERS | ACLS_WITH_SUBNETS => {
                Self::AlterAcls(AlterAcls::parse(read(body)?).map_err(malformed)?)
            }
            QUOTA | QUOTA_WITH_PERCENTAGE => {
                Self::AlterQuota(AlterQuota::parse(&read(body)?).map_err(malformed)?)
            }
            LAYOUT => Self::Layout(read(body)?),
            STORAGE | STORAGE_WITH_ENCRYPTION | STORAGE_WITH_SECRETS => Self::Storage(read(body)?),
            HOSTS => Self::Hosts(read(body)?),
            KEYS => Self::Keys(read(body)?),
            MASTER_KEYS => Self::MasterKeys(read(body)?),
            STORED_SAFEGUARDS => Self::Safeguards(Safeguards(read(body)?)),
            CLIENT_CERTIFICATES => Self::ClientCertificates(read(body)?),
            LOG_STARTS => Self::LogStarts(read(body)?),
            REDRIVEN => Self::Redriven(read(body)?),
            MIRROR | MIRROR_WITH_SECRETS | MIRROR_SKIPS => Self::Mirror(read(body)?),
            SNAPSHOT => Self::Snapshot(read(body)?),
            FINALIZED_SNAPSHOT => Self::Snapshot(Part { finalized: format.1, ..read(body)? }),
            FINALIZE if body.is_empty() => Self::Finalize,
            FINALIZE => return Err(UnreadableChange::Malformed),
            RESTORE => Self::Restore(read(body)?),
            _ => read::<TopicRecord>(body)?.into(),
        })
    }
}

fn read<T: Body>(body: &[u8]) -> Result<T, UnreadableChange> {
    frame::decode(body).map_err(|_| UnreadableChange::Malformed)
}

impl TryFrom<UserChange> for Record {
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

impl From<MembersChange> for Record {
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

    fn of_groups(level: Level) -> Record {
        let configs = vec![ConfigEntry { key: "a:b".into(), value: String::new() }];
        Record::AlterGroups { configs, level }
    }

    fn of_user() -> Record {
        let mechanism = Mechanism::Sha256;
        let credentials = Credentials::of_password(mechanism, "pencil", b"salt".to_vec(), 4_096).unwrap();
        let user = User { is_super: true, logins: [(mechanism, credentials)].into() };
        Record::SetUser { name: "ann".to_owned(), user, secret: Secret(vec![7; 32]) }
    }

    #[test]
    fn changes_survive_the_log_and_damage_is_reported() {
        for change in [
            Record::CreateTopic {
                id: TopicId([1; 16]),
                name: "orders".to_owned(),
                partitions: 3,
                replication_factor: 1,
                configs: vec![ConfigEntry { key: "max.message.bytes".into(), value: "2000".into() }],
                assignment: None,
            },
            of_groups(Level::FIRST),
            of_groups(Level::GROUPS),
            of_user(),
            Record::Finalize,
            Record::AddPartitions { id: TopicId([1; 16]), partitions: 5 },
            Record::DeleteTopic { id: TopicId([1; 16]) },
            Record::ProducerIds { next: ProducerId(2_000) },
            Record::Members {
                cluster: [4; 16],
                founder: NodeId(2),
                members: vec![ReplicaId { node: NodeId(2), copy: 1 << 40 }],
            },
        ] {
            let value = change.encode();
            assert_eq!(Record::decode(&value), Ok(change));
            assert_eq!(Record::decode(&value[..value.len() - 1]), Err(UnreadableChange::Malformed));
        }
        assert_eq!(of_groups(Level::FIRST).encode()[..1], *TOPICS.0, "every release reads it");
        assert_eq!(Record::decode(&[9, 1]), Err(UnreadableChange::Form(9)));
        let newer = UnreadableChange::Kind { kind: 1, version: 2 };
        assert_eq!(Record::decode(&[KINDS, 1, 2, 0]), Err(newer));
        for cut_short in [&[][..], &[KINDS], &[KINDS, 1]] {
            assert_eq!(Record::decode(cut_short), Err(UnreadableChange::Malformed));
        }
    }
}
