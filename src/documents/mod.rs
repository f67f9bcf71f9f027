//! JSON documents that programs read: the command line and HTTP give the same ones. Fields may only be added.

mod acl;
mod bytes;
mod group;
mod health;
mod hot;
mod layout;
mod node;
mod quota;
mod record;
mod schema;
mod topic;
mod transaction;
mod user;

pub(crate) use self::acl::{AclDocument, AclsDocument, TrialDocument};
pub(crate) use self::bytes::JsonBytes;
pub(crate) use self::group::{
    DeletedGroupsDocument, ExplanationDocument, GroupDocument, GroupsDocument, SeekDocument,
};
pub(crate) use self::health::HealthDocument;
pub(crate) use self::hot::{BusyDocument, HotDocument};
pub(crate) use self::layout::{LayoutDocument, LossDocument};
pub(crate) use self::node::{InfoDocument, StageDocument};
pub(crate) use self::quota::{DEFAULT as QUOTA_DEFAULT, QuotaDocument, QuotasDocument};
pub(crate) use self::record::RecordDocument;
pub(crate) use self::schema::{Field, Schema, answers, requests, schema_of};
pub(crate) use self::topic::{
    DeletedDocument, Ends, PartitionDocument, ReplicaDocument, TopicDocument, TopicsDocument, durability,
};
pub(crate) use self::transaction::{AbortedDocument, TransactionDocument, TransactionsDocument};
pub(crate) use self::user::{DeletedUsersDocument, UserDocument, UsersDocument};
