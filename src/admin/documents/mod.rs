//! The JSON documents that both the CLI and the HTTP API return. Programs read them, so fields may only be added.

mod acl;
mod backup;
mod bytes;
mod cluster;
mod group;
mod group_health;
mod health;
mod hot;
mod keys;
mod layout;
pub mod mirror;
mod mirror_health;
mod node;
mod queue;
mod quota;
mod record;
mod schema;
mod tier;
mod topic;
mod transaction;
mod user;

pub use self::acl::{AclDocument, AclsDocument, TrialDocument};
pub use self::backup::{BackupReportDocument, BackupsDocument};
pub use self::bytes::JsonBytes;
pub use self::cluster::{ClusterStatusDocument, NodeStatusDocument};
pub use self::group::{
    AcknowledgedDocument, DeletedGroupsDocument, ExplanationDocument, GroupDocument, GroupsDocument,
    SeekDocument,
};
pub use self::health::HealthDocument;
pub use self::hot::{BusyDocument, HotDocument};
pub use self::keys::KeyIndexDocument;
pub use self::layout::{LayoutDocument, LossDocument};
pub use self::node::{InfoDocument, StageDocument};
pub use self::queue::{GroupSettingsDocument, JobDocument, RedriveDocument, SkippedLetterDocument};
pub use self::quota::{DEFAULT as QUOTA_DEFAULT, QuotaDocument, QuotasDocument};
pub use self::record::RecordDocument;
pub use self::schema::{Schema, requests, responses};
pub use self::tier::GapDocument;
pub use self::tier::TierDocument;
pub(crate) use self::tier::counter;
pub use self::topic::{
    DeletedDocument, Ends, PartitionDocument, ReplicaDocument, TopicDocument, TopicsDocument, TrashDocument,
    durability,
};
pub use self::transaction::{AbortedDocument, TransactionDocument, TransactionsDocument};
pub use self::user::{DeletedUsersDocument, RoleDocument, RolesDocument, UserDocument, UsersDocument};
