//! Native message bodies for consumer groups. These are the same groups that Kafka clients join.
//!
//! Group errors are reported in the body as a [`GroupErrorCode`], which members act on. An error in the frame header means that the request
//! itself was invalid.

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs};

bodies! {
    /// Identifies the sender of a group request.
    pub struct GroupCaller {
        /// The group.
        pub group: String,
        /// The member ID assigned by the coordinator; empty for a non-member.
        pub member: String,
        /// The ID that a static member keeps across restarts.
        pub instance: Option<String>,
        /// The generation known to the member; -1 for a non-member.
        pub generation: i32,
    }

    /// Joins a group or its next generation. The [`JoinGroupResponse`] is sent when that generation begins.
    pub struct JoinGroupRequest {
        /// The group.
        pub group: String,
        /// The member's id; empty if it has none yet.
        pub member: String,
        /// The ID that a static member keeps across restarts.
        pub instance: Option<String>,
        /// The client's name.
        pub client: String,
        /// The type of group, such as `consumer`.
        pub protocol_type: String,
        /// The assignment protocols that the member supports, in order of preference.
        pub protocols: Vec<GroupProtocol>,
        /// The member is removed if it is silent for this long.
        pub session_timeout_ms: u32,
        /// How long the member may take to rejoin during a rebalance.
        pub rebalance_timeout_ms: u32,
        /// A human-readable reason for joining.
        pub reason: Option<String>,
    }
    /// An assignment protocol.
    pub struct GroupProtocol {
        /// The strategy's name, such as `range`.
        pub name: String,
        /// The member's metadata for this protocol, which is passed to the leader.
        pub metadata: Vec<u8>,
    }
    /// Response to [`JoinGroupRequest`].
    pub struct JoinGroupResponse {
        /// [`GroupErrorCode`] number.
        pub error: u16,
        /// The new generation.
        pub generation: i32,
        /// The selected protocol, which all members support.
        pub protocol: Option<String>,
        /// The member ID of the leader, which computes the assignment.
        pub leader: String,
        /// The requester's member ID. With [`GroupErrorCode::MemberIdRequired`], the ID to join with.
        pub member: String,
        /// Whether the member is the leader but must keep the existing assignment.
        pub skip_assignment: bool,
        /// All members; sent only to the leader.
        pub members: Vec<JoinedGroupMember>,
    }
    /// A member, as the leader sees it.
    pub struct JoinedGroupMember {
        /// Its id.
        pub member: String,
        /// Its static instance ID, which it keeps across restarts.
        pub instance: Option<String>,
        /// Its metadata for the selected protocol.
        pub metadata: Vec<u8>,
    }

    /// Requests the member's assignment. The [`SyncGroupResponse`] is sent once the assignment is durable.
    pub struct SyncGroupRequest {
        /// The sender.
        pub from: GroupCaller,
        /// One assignment per member; sent only by the leader.
        pub assignments: Vec<GroupAssignment>,
    }
    /// The assignment of one member.
    pub struct GroupAssignment {
        /// The member's ID.
        pub member: String,
        /// The assignment, encoded as the protocol defines.
        pub assignment: Vec<u8>,
    }
    /// Response to [`SyncGroupRequest`].
    pub struct SyncGroupResponse {
        /// [`GroupErrorCode`] number.
        pub error: u16,
        /// The member's assignment.
        pub assignment: Vec<u8>,
    }

    /// Reports that a member is alive. The response is a [`GroupResponse`].
    pub struct GroupHeartbeatRequest {
        /// The sender.
        pub from: GroupCaller,
    }
    /// A response that carries only an error code.
    pub struct GroupResponse {
        /// [`GroupErrorCode`] number.
        pub error: u16,
    }

    /// Removes members from a group. The response is [`GroupResults`], with one result per member.
    pub struct LeaveGroupRequest {
        /// The group.
        pub group: String,
        /// The members to remove.
        pub members: Vec<LeavingGroupMember>,
    }
    /// A member to remove.
    pub struct LeavingGroupMember {
        /// Its member ID; empty if the instance ID identifies it.
        pub member: String,
        /// Its static instance ID, which it keeps across restarts.
        pub instance: Option<String>,
    }
    /// A response with one result for each part of the request.
    pub struct GroupResults {
        /// [`GroupErrorCode`] number; the rest is empty unless 0.
        pub error: u16,
        /// The error code for each part of the request, in request order.
        pub results: Vec<u16>,
    }

    /// Commits offsets. Once they are durable, the response is [`GroupResults`], with one result per offset.
    pub struct CommitOffsetsRequest {
        /// The sender.
        pub from: GroupCaller,
        /// The offsets to commit.
        pub offsets: Vec<GroupOffset>,
    }
    /// A group's committed offset in one partition.
    pub struct GroupOffset {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: PartitionIndex,
        /// The offset of the next record to read; -1 if none was committed.
        pub offset: Offset,
        /// The epoch of the last record read; -1 if unknown.
        pub leader_epoch: LeaderEpoch,
        /// The client's metadata for the commit.
        pub metadata: String,
        /// The commit time by the broker's clock. A value in a request is ignored.
        pub committed_at: TimestampMs,
    }
    /// Requests committed offsets. The response is a [`CommittedOffsetsResponse`].
    pub struct CommittedOffsetsRequest {
        /// The group.
        pub group: String,
        /// The partitions to return; `None` requests all.
        pub partitions: Option<Vec<GroupPartition>>,
    }
    /// A partition identified by topic name and index.
    pub struct GroupPartition {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: PartitionIndex,
    }
    /// Response to [`CommittedOffsetsRequest`].
    pub struct CommittedOffsetsResponse {
        /// [`GroupErrorCode`] number.
        pub error: u16,
        /// In the order of the request, or by topic and partition.
        pub offsets: Vec<GroupOffset>,
    }
    /// Deletes committed offsets. The response is [`GroupResults`], with one result per partition.
    pub struct DeleteOffsetsRequest {
        /// The group.
        pub group: String,
        /// The partitions whose offsets to delete.
        pub partitions: Vec<GroupPartition>,
    }

    /// Lists groups: [`ListGroupsResponse`].
    pub struct ListGroupsRequest {
        /// Lists only groups whose names start with this prefix.
        pub prefix: String,
    }
    /// Response to [`ListGroupsRequest`].
    pub struct ListGroupsResponse {
        /// [`GroupErrorCode`] number.
        pub error: u16,
        /// The groups, ordered by name.
        pub groups: Vec<GroupListing>,
    }
    /// A group in a list.
    pub struct GroupListing {
        /// The group's name.
        pub group: String,
        /// The state, named as in Kafka: `Empty`, `PreparingRebalance`, `CompletingRebalance` or `Stable`. Groups with coordinator-side
        /// assignment use `Assigning` and `Reconciling` instead of the middle two.
        pub state: String,
        /// The type of group; `None` if it was only ever used to commit offsets.
        pub protocol_type: Option<String>,
        /// The number of members.
        pub members: u32,
    }

    /// Describes one group: [`DescribeGroupResponse`].
    pub struct DescribeGroupRequest {
        /// The group.
        pub group: String,
    }
    /// Response to [`DescribeGroupRequest`].
    pub struct DescribeGroupResponse {
        /// [`GroupErrorCode`] number; the rest is empty unless 0.
        pub error: u16,
        /// As in [`GroupListing`].
        pub state: String,
        /// When the group entered this state.
        pub since: TimestampMs,
        /// Its generation.
        pub generation: i32,
        /// The type of group.
        pub protocol_type: Option<String>,
        /// The selected protocol.
        pub protocol: Option<String>,
        /// The member ID of the leader, which computes the assignment.
        pub leader: Option<String>,
        /// Its members, ordered by ID.
        pub members: Vec<GroupMemberDescription>,
        /// The number of pending members, which were given an ID but have not yet joined with it.
        pub newcomers: u32,
        /// Its most recent rebalances, oldest first.
        pub rebalances: Vec<GroupRebalance>,
    }
    /// A member.
    pub struct GroupMemberDescription {
        /// Its id.
        pub member: String,
        /// Its static instance ID, which it keeps across restarts.
        pub instance: Option<String>,
        /// The client's name.
        pub client: String,
        /// The client's host; empty if unknown.
        pub host: String,
        /// The member is removed if it is silent for this long.
        pub session_timeout_ms: u32,
        /// How long the member may take to rejoin during a rebalance.
        pub rebalance_timeout_ms: u32,
        /// The member's rebalance step: `to_join`, `joined`, `to_sync`, `synced` or `assigned`. With coordinator-side assignment,
        /// `to_release` while it must release partitions and `awaits_release` while other members must.
        pub step: String,
        /// Milliseconds since the last contact with the member.
        pub silent_ms: u64,
        /// Its metadata for the selected protocol.
        pub metadata: Vec<u8>,
        /// Its assignment.
        pub assignment: Vec<u8>,
    }
    /// A past rebalance.
    pub struct GroupRebalance {
        /// When the rebalance began.
        pub at: TimestampMs,
        /// When every member had an assignment; `None` if that has not happened.
        pub ended: Option<TimestampMs>,
        /// The member that triggered it.
        pub member: String,
        /// How the member triggered it, as a clause to print after the member's name.
        pub cause: String,
        /// The reason that the member gave.
        pub reason: Option<String>,
    }

    /// The response of [`Api::GroupLosses`](super::frame::Api::GroupLosses), whose request is a [`DescribeGroupRequest`].
    pub struct GroupLossesResponse {
        /// [`GroupErrorCode`] number.
        pub error: u16,
        /// The partitions in which the group has lost records, is below the start, or has yet to commit. Empty if there is no such group.
        pub losses: Vec<GroupLoss>,
    }
    /// What retention or `DeleteRecords` has taken from a group or queue in one partition.
    pub struct GroupLoss {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: PartitionIndex,
        /// The records that were deleted before the group had committed them, since the last acknowledgement. Like lag, it counts offsets.
        pub records: u64,
        /// The partition's first offset, as far as the coordinator knows.
        pub log_start: Offset,
        /// The offset after the last deleted record. From there to `log_start` were only markers and aborted records.
        pub records_end: Offset,
        /// Set if the group has not committed here, but in another partition of the topic: the first record that has arrived since.
        pub owed_from: Option<Offset>,
    }
    /// Clears a group's losses, and moves it to the start of the partitions in which it is below that. Once that is durable, the response
    /// is [`GroupResults`], with one result per partition.
    pub struct AcknowledgeLossesRequest {
        /// The group or queue.
        pub group: String,
        /// The partitions.
        pub partitions: Vec<GroupPartition>,
    }

    /// Deletes a group that has no members, along with its offsets. The response is a [`GroupResponse`].
    pub struct DeleteGroupRequest {
        /// The group.
        pub group: String,
    }
}

/// Declares each code with its number, its stable name and its description.
macro_rules! codes {
    ($($(#[$doc:meta])* $code:ident = $number:literal, $name:literal, $meaning:literal;)*) => {
        /// An error of a group request. The numbers match Kafka's protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum GroupErrorCode {
            $($(#[$doc])* $code = $number,)*
        }

        impl GroupErrorCode {
            /// Every code, for tables and tests.
            pub const ALL: &'static [Self] = &[$(Self::$code,)*];

            /// A stable lower-case name, as `--format json` prints it.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            /// Returns a human-readable description, including what to do.
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$code => $meaning,)* }
            }
        }
    };
}

codes! {
    /// No such topic or partition.
    UnknownPartition = 3, "unknown_partition", "there is no such topic or partition";
    /// The metadata of a committed offset is too long.
    MetadataTooLarge = 12, "metadata_too_large", "the metadata of a committed offset is too long";
    /// The coordinator is reading its log.
    Loading = 14, "loading", "the group's coordinator is still reading its log; try again";
    /// Nothing can be made durable at the moment.
    Unavailable = 15, "unavailable", "the group's coordinator is not accepting writes at the moment; see `ringmain cluster health`, and try again";
    /// Another node or shard coordinates the group.
    NotCoordinator = 16, "not_coordinator", "no node that coordinates the group can be reached; see `ringmain cluster health`";
    /// The member's generation is stale.
    StaleGeneration = 22, "stale_generation", "the group has moved to a new generation; join again";
    /// No protocol is common to all members.
    InconsistentProtocol = 23, "inconsistent_protocol", "the group's members have no protocol in common with this one";
    /// The group name is empty or too long.
    InvalidName = 24, "invalid_name", "a group has a name of 1 to 32767 bytes";
    /// The group has no such member.
    UnknownMember = 25, "unknown_member", "the group has no such member, or has members and takes offsets only from them";
    /// The session timeout is out of bounds.
    InvalidSessionTimeout = 26, "invalid_session_timeout", "the session timeout is out of the broker's bounds";
    /// The group is rebalancing; members must rejoin.
    Rebalancing = 27, "rebalancing", "the group is rebalancing; join again";
    /// The request, or the resulting group, does not fit in one log entry.
    TooLarge = 28, "too_large", "the group would not fit into one entry of its log; ask for less, or use several groups";
    /// The coordinator's log is damaged, and has no other replica.
    Damaged = 56, "damaged", "a partition of __consumer_offsets is damaged, so its groups and queues are unavailable; restore its files, or give up what cannot be read with `ringmain cluster recover`";
    /// The group has members.
    NotEmpty = 68, "not_empty", "the group has members; stop its consumers first";
    /// There is no such group.
    UnknownGroup = 69, "unknown_group", "there is no such group, or the name belongs to a queue";
    /// Join again with the member ID in the response.
    MemberIdRequired = 79, "member_id_required", "join again with the member id in the response";
    /// There is no capacity for more members, groups or offsets.
    Full = 81, "full", "the group's coordinator has no capacity for more members, groups or offsets";
    /// Another member has taken over the instance id.
    FencedInstance = 82, "fenced_instance", "another member has taken over this instance id";
    /// A member still reads the topic.
    Subscribed = 86, "subscribed", "a member of the group still reads this topic";
}

impl GroupErrorCode {
    /// Returns the wire encoding; 0 means success.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the code for a wire number, or `None` for success or an unknown number from a newer broker.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.number() == number)
    }
}

impl fmt::Display for GroupErrorCode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.meaning())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_survives_the_wire_and_has_a_name_of_its_own() {
        let mut names = std::collections::BTreeSet::new();
        for &code in GroupErrorCode::ALL {
            assert_eq!(GroupErrorCode::from_number(code.number()), Some(code));
            assert!(names.insert(code.name()), "{code} named twice");
        }
        assert_eq!(GroupErrorCode::from_number(0), None);
    }
}
