//! Consumer groups: who reads which partitions, and how far they are. Logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads, or the messages of any protocol.
//!
//! A [`Coordinator`] answers for the groups of one partition of the topic `__consumer_offsets` and lives where that
//! partition is led. What it promises stands there before it says so: it hands out an [`Append`] and answers when it is
//! told that this is durable. [`Loading`] makes a coordinator of what the partition holds.
//!
//! Reading order: `request` (what is asked and answered), `coordinator`, `members` (who comes, speaks and goes), `group`, `membership`
//! (the classic protocol), `consumer` (the one in which the coordinator assigns), `offsets`, `commits`, `pending` (those of transactions),
//! `journal` (what is on its way into the log), `record` (how it stands there), `settled` (what follows), `work` (what is done in pieces),
//! `host` (a shard and its coordinators).

mod allowance;
mod commits;
mod consumer;
mod context;
mod coordinator;
mod doubts;
mod error;
mod group;
mod journal;
mod loading;
pub mod member_ids;
mod members;
mod membership;
mod offsets;
mod pending;
pub mod record;
mod request;
mod retention;
mod settled;
mod timers;
mod topic_log;
mod topics;
mod walks;
mod work;

use std::sync::Arc;

pub use allowance::Allowance;
pub use consumer::{ConsumerGroupDescription, ConsumerMemberDescription, TopicShare};
pub use coordinator::Coordinator;
pub use error::GroupError;
pub use journal::{Append, AppendNumber, BATCH_BYTES_MAX};
pub use loading::{Loading, Passed};
pub use membership::{Cause, GroupState, GroupType, MemberStep, Rebalance};
pub use request::{
    Answer, Caller, ClassicMember, CommitOffset, CommitOffsets, Committed, ConsumerHeard, ConsumerHeartbeat,
    DeleteOffsets, Enrolment, FetchOffsets, GroupDescription, GroupSummary, JoinGroup, Joined, JoinedMember,
    LeaveGroup, Leaving, ListGroups, MemberDescription, Protocol, Request, SyncGroup, Synced, Ticket,
    TopicOffsets,
};
pub use ringmain_access::internal_topics::OFFSETS_TOPIC;
pub use ringmain_metadata::coordinator_settings::{GroupSettings, OwnTimes};
pub use topics::{TopicChange, TopicShape, Topics};

/// The name of a group, or the id of a member.
pub type Name = Arc<str>;

/// Most that one group may take of the log, in bytes: its members, and what it has committed. One batch holds all of it.
pub const GROUP_BYTES_MAX: usize = 12 * 1024 * 1024;

const _: () =
    assert!(GROUP_BYTES_MAX < BATCH_BYTES_MAX, "a group is written down, and forgotten, in one batch");

/// Which of the topic's `partitions` keeps a group, as Kafka has it: by the hash of a Java string.
///
/// # Panics
/// When `partitions` is 0.
pub fn partition_of(group: &str, partitions: u32) -> u32 {
    let hash = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    let hash = group.encode_utf16().fold(0, hash);
    (hash.cast_unsigned() & i32::MAX.cast_unsigned()) % partitions
}

#[cfg(test)]
mod tests;
