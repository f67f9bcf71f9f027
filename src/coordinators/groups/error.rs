//! The errors of the group coordinator. Each protocol maps them to its own codes at its boundary.

use core::fmt;

use super::Name;

/// The reason why a request, or part of one, was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupError {
    /// The coordinator is still loading its groups; retry shortly.
    Loading,
    /// Nothing can be made durable at the moment; retry shortly.
    Unavailable,
    /// The group's log is damaged, and has no other replica.
    Damaged,
    /// Another node or shard coordinates this group.
    NotCoordinator,
    /// The group name is empty or too long.
    InvalidName,
    /// There is no such group.
    UnknownGroup,
    /// The operation requires a group without members.
    NotEmpty,
    /// The group has no such member: its session has expired, it has left, or it never joined.
    UnknownMember,
    /// Another member has taken over this instance id.
    FencedInstance,
    /// The member's generation is outdated.
    StaleGeneration,
    /// The group is rebalancing, and members must rejoin.
    Rebalancing,
    /// Join again with this id (KIP-394).
    MemberIdRequired(Name),
    /// There is no capacity for more members, groups or offsets.
    Full,
    /// No protocol is common to all members.
    InconsistentProtocol,
    /// The session timeout is out of bounds.
    InvalidSessionTimeout,
    /// The metadata of a committed offset is too long.
    MetadataTooLarge,
    /// The request, or the group after applying it, is larger than one log entry.
    TooLarge,
    /// A member is still subscribed to this topic.
    Subscribed,
    /// There is no such topic or partition.
    UnknownPartition,
    /// The group's members use a different protocol.
    OtherProtocol,
    /// The request is invalid for the given reason.
    InvalidRequest(&'static str),
    /// The member's epoch is not the one it was given. It must drop its partitions and rejoin.
    FencedMemberEpoch,
    /// A live member has this instance id.
    UnreleasedInstance,
    /// The member has requested an unknown assignor.
    UnknownAssignor,
    /// The member has been given a newer epoch in the meantime.
    StaleMemberEpoch,
    /// The topic pattern is invalid.
    InvalidPattern,
    /// The client is not authorized for this operation on the group.
    NotPermitted,
    /// The client is not authorized to describe a topic that the group subscribes, or would subscribe, to.
    HiddenTopic,
    /// The transaction was aborted, and its producer fenced.
    FencedProducer,
}

impl GroupError {
    /// Returns the error code in Kafka's protocol.
    pub const fn kafka_code(&self) -> i16 {
        match self {
            Self::UnknownPartition => 3,
            Self::MetadataTooLarge => 12,
            Self::Loading => 14,
            Self::Unavailable | Self::Damaged => 15,
            Self::NotCoordinator => 16,
            Self::StaleGeneration => 22,
            Self::InconsistentProtocol => 23,
            Self::InvalidName => 24,
            Self::UnknownMember => 25,
            Self::InvalidSessionTimeout => 26,
            Self::Rebalancing => 27,
            Self::TooLarge => 28,
            Self::NotEmpty => 68,
            Self::UnknownGroup => 69,
            Self::MemberIdRequired(_) => 79,
            Self::Full => 81,
            Self::FencedInstance => 82,
            Self::Subscribed => 86,
            // A client that requests such a group is told that it does not exist.
            Self::OtherProtocol => 69,
            Self::InvalidRequest(_) => 42,
            Self::FencedMemberEpoch => 110,
            Self::UnreleasedInstance => 111,
            Self::UnknownAssignor => 112,
            Self::StaleMemberEpoch => 113,
            Self::InvalidPattern => 128,
            Self::NotPermitted => 30,
            Self::HiddenTopic => 29,
            Self::FencedProducer => 47,
        }
    }
}

impl fmt::Display for GroupError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Loading => "the group's coordinator is still reading its log; try again",
            Self::Unavailable => "the group's log accepts no writes at the moment; try again",
            Self::Damaged => "the group's log is damaged; see `ringmain cluster recover`",
            Self::NotCoordinator => "another node or shard coordinates this group",
            Self::InvalidName => "a group has a name of 1 to 32767 bytes",
            Self::UnknownGroup => "there is no such group",
            Self::NotEmpty => "the group has members; stop its consumers first",
            Self::UnknownMember => "the group does not know this member; join again",
            Self::FencedInstance => "another member has taken over this instance id",
            Self::StaleGeneration => "the group has gone on to another generation; join again",
            Self::Rebalancing => "the group is rebalancing; join again",
            Self::MemberIdRequired(member) => {
                return write!(out, "join again as member {member}");
            }
            Self::Full => "the group's coordinator has no capacity for more members, groups or offsets",
            Self::InconsistentProtocol => "the group's members have no protocol in common with this one",
            Self::InvalidSessionTimeout => "the session timeout is out of the broker's bounds",
            Self::MetadataTooLarge => "the metadata of a committed offset is too long",
            Self::TooLarge => {
                "the group would not fit into one entry of its log; ask for less, or use several groups"
            }
            Self::Subscribed => "a member of the group still reads this topic",
            Self::UnknownPartition => "there is no such topic or partition",
            Self::OtherProtocol => "the group's members speak another protocol",
            Self::InvalidRequest(why) => why,
            Self::FencedMemberEpoch => {
                "the member's epoch is not its current one; it has to drop its partitions and join again"
            }
            Self::UnreleasedInstance => "another member has this instance id and has not left",
            Self::UnknownAssignor => "the broker has the assignors uniform and range",
            Self::StaleMemberEpoch => "the member has gone on to another epoch",
            Self::InvalidPattern => {
                "the topic pattern is not a valid RE2 regular expression, or is too large"
            }
            Self::NotPermitted => "that is not permitted with this group",
            Self::FencedProducer => "the transaction was aborted, and its producer fenced",
            // Kafka's wording, which its tools print.
            Self::HiddenTopic => {
                "The group has described topic(s) that the client is not authorized to describe."
            }
        })
    }
}

impl core::error::Error for GroupError {}
