//! Why a coordinator refuses, in terms of groups. Protocols map it onto their own codes at their edge.

use core::fmt;

use super::Name;

/// Why a request was refused, or a part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupError {
    /// The groups of this coordinator are still being read; ask again soon.
    Loading,
    /// Nothing can be made durable at the moment; ask again soon.
    Unavailable,
    /// Another node or shard coordinates this group.
    NotCoordinator,
    /// A group has a name.
    InvalidName,
    /// There is no such group.
    UnknownGroup,
    /// The group has members, and this is possible only without.
    NotEmpty,
    /// The group has no such member: it has been silent for too long, has left, or never joined.
    UnknownMember,
    /// Another member has taken over this instance id.
    FencedInstance,
    /// The member speaks of a generation that is over.
    StaleGeneration,
    /// Members are to join again.
    Rebalancing,
    /// Join again with this id (KIP-394).
    MemberIdRequired(Name),
    /// No more members, groups or offsets fit.
    Full,
    /// No protocol is common to all members.
    InconsistentProtocol,
    /// The session timeout is out of bounds.
    InvalidSessionTimeout,
    /// What goes with a committed offset is too long.
    MetadataTooLarge,
    /// The request, or the group with it, is larger than one entry of the log.
    TooLarge,
    /// A member still reads this topic.
    Subscribed,
    /// There is no such topic or partition.
    UnknownPartition,
    /// The group's members speak another protocol.
    OtherProtocol,
    /// The request is none: why.
    InvalidRequest(&'static str),
    /// The member speaks of another epoch than it was told; it is to drop what it has and join again.
    FencedMemberEpoch,
    /// A member that lives has this instance id.
    UnreleasedInstance,
    /// The member asks for an assignor that is not known.
    UnknownAssignor,
    /// The member has been told of another epoch meanwhile.
    StaleMemberEpoch,
    /// The pattern of topics is none.
    InvalidPattern,
    /// Whoever asks may not do that with the group.
    NotPermitted,
    /// Whoever asks may not know of a topic that the group reads, or is to read.
    HiddenTopic,
    /// The transaction was aborted, and its producer fenced.
    FencedProducer,
}

impl GroupError {
    /// Its number in Kafka's protocol.
    pub const fn kafka_code(&self) -> i16 {
        match self {
            Self::UnknownPartition => 3,
            Self::MetadataTooLarge => 12,
            Self::Loading => 14,
            Self::Unavailable => 15,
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
            // Who asks for such a group is told that there is none.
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
            Self::Unavailable => "the group's log takes nothing at the moment; try again",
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
            Self::Full => "the group's coordinator has no room for more members, groups or offsets",
            Self::InconsistentProtocol => "the group's members have no protocol in common with this one",
            Self::InvalidSessionTimeout => "the session timeout is out of the broker's bounds",
            Self::MetadataTooLarge => "the metadata of a committed offset is too long",
            Self::TooLarge => "the group would not fit into one entry of its log; ask for less, or use several groups",
            Self::Subscribed => "a member of the group still reads this topic",
            Self::UnknownPartition => "there is no such topic or partition",
            Self::OtherProtocol => "the group's members speak another protocol",
            Self::InvalidRequest(why) => why,
            Self::FencedMemberEpoch => {
                "the member is not in the epoch that it speaks of; it has to drop its partitions and join again"
            }
            Self::UnreleasedInstance => "another member has this instance id and has not left",
            Self::UnknownAssignor => "the broker has the assignors uniform and range",
            Self::StaleMemberEpoch => "the member has gone on to another epoch",
            Self::InvalidPattern => "the pattern of topics is no regular expression of RE2, or too large",
            Self::NotPermitted => "that is not permitted with this group",
            Self::FencedProducer => "the transaction was aborted, and its producer fenced",
// In Kafka's words, which its tools print.
            Self::HiddenTopic => "The group has described topic(s) that the client is not authorized to describe.",
        })
    }
}

impl core::error::Error for GroupError {}
