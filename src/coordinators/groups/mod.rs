//! Consumer groups: partition assignment and committed offsets. Logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads, or the messages of any protocol.
//!
//! A [`Coordinator`] manages the groups of one partition of the topic `__consumer_offsets` and runs on that partition's leader. It stores
//! state there before acknowledging it: it emits an [`Append`] and responds once that is reported durable. [`Loading`] rebuilds a
//! coordinator from the partition's records.
//!
//! Reading order: `request` (requests and responses), `coordinator`, `members` (joins, heartbeats and departures), `group`, `membership`
//! (the classic protocol), `consumer` (the protocol in which the coordinator assigns), `offsets`, `commits`, `losses` (deleted records),
//! `uncommitted` (partitions without an offset), `pending` (offsets in transactions), `journal` (appends in flight), `record` (the record
//! format), `append_results` (what happens after an append), `work` (incremental work), `host` (a shard and its coordinators).

mod append_results;
mod commits;
mod consumer;
mod context;
mod coordinator;
mod displacement;
mod error;
mod group;
mod journal;
mod loading;
mod losses;
pub mod member_ids;
mod members;
mod membership;
pub mod native;
mod offsets;
mod pending;
pub mod record;
mod request;
mod retention;
mod share;
mod timers;
mod topic_log;
mod topics;
mod uncertain_offsets;
mod uncommitted;
mod walks;
mod work;

use std::sync::Arc;

pub use consumer::{ConsumerGroupDescription, ConsumerMemberDescription, TopicShare};
pub use coordinator::Coordinator;
pub use error::GroupError;
pub use journal::{Append, AppendNumber, BATCH_BYTES_MAX};
pub use loading::{Loading, Passed};
pub use losses::Loss;
pub use membership::{Cause, GroupState, GroupType, MemberStep, Rebalance};
pub use request::{
    AcknowledgeLosses, Caller, ClassicMember, CommitOffset, CommitOffsets, Committed, ConsumerHeard,
    ConsumerHeartbeat, DeleteOffsets, Enrolment, FetchOffsets, GroupDescription, GroupReply, GroupSummary,
    JoinGroup, Joined, JoinedMember, LeaveGroup, Leaving, ListGroups, MemberDescription, Protocol, Request,
    SyncGroup, Synced, Ticket, TopicOffsets,
};
pub use ringmain_access::internal_topics::OFFSETS_TOPIC;
pub use ringmain_metadata::coordinator_settings::{GroupSettings, OwnTimes};
pub use ringmain_scheduling::allowance::Allowance;
pub use share::ShareMetadata;
pub use topics::{TopicChange, TopicShape, Topics};

/// The name of a group, or the id of a member.
pub type Name = Arc<str>;

/// The maximum logged size of one group in bytes, counting its members and committed offsets. All of it fits into one batch.
pub const GROUP_BYTES_MAX: usize = 12 * 1024 * 1024;

const _: () =
    assert!(GROUP_BYTES_MAX < BATCH_BYTES_MAX, "a group is written down, and forgotten, in one batch");

/// Returns which of the offsets topic's `partitions` stores a group. As in Kafka, it is derived from the Java hash code of the name.
///
/// # Panics
/// Panics if `partitions` is 0.
pub fn partition_of(group: &str, partitions: u32) -> u32 {
    let hash = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    let hash = group.encode_utf16().fold(0, hash);
    (hash.cast_unsigned() & i32::MAX.cast_unsigned()) % partitions
}

#[cfg(test)]
mod tests;
