//! The client's errors, and who has to act on them.

use core::fmt;
use core::time::Duration;

use ringmain_wire::batch::BatchError;
use ringmain_wire::conditions::ABSENT;
use ringmain_wire::ids::Offset;
use ringmain_wire::native::errors::{Blame, ErrorCode, NOT_PERMITTED};
use ringmain_wire::native::frame::FrameError;
use ringmain_wire::native::groups::GroupErrorCode;
use ringmain_wire::native::queues::QueueError;
use ringmain_wire::native::transactions::TransactionErrorCode;

use crate::core::Endpoint;
use crate::progress::{Progress, implies_no_effect};
use crate::security::TlsProblem;

/// Who has to act on an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The call may succeed if it is repeated later. The client has already retried for as long as it was allowed to. A group member that has [lost
    /// partitions](ClientError::is_partition_lost) only has to keep reading.
    Retriable,
    /// The broker or the network needs an operator's attention.
    Fatal,
    /// The call itself is wrong and will fail again if repeated unchanged.
    Caller,
}

/// Why a call, a delivery or a fetch failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientError {
    /// No broker could be reached on the initial connection.
    Connect {
        /// The last address that was tried.
        endpoint: Endpoint,
        /// The error reported by the operating system or the remote side.
        reason: String,
    },
    /// A broker was reached on the initial connection, but TLS could not be established.
    Tls {
        /// The last address that was tried.
        endpoint: Endpoint,
        /// The cause of the failure.
        problem: TlsProblem,
    },
    /// The connection broke after the request was sent: it may or may not have been carried out.
    ConnectionLost {
        /// The name of the request.
        request: &'static str,
    },
    /// The operation timed out.
    TimedOut {
        /// What the client was waiting for, with the last error if there was one.
        waited_for: String,
        /// Whether the buffer was full, nothing was sent, every attempt was rejected, or no response arrived.
        progress: Progress,
    },
    /// The broker responded with an error.
    Refused {
        /// The error code.
        code: ErrorCode,
        /// What was wrong, which input, and what to do about it.
        message: String,
        /// Whether this attempt or an earlier one may have taken effect.
        progress: Progress,
    },
    /// The other side sent bytes that are not the native protocol.
    Frame(FrameError),
    /// The broker sent a response that does not match its request.
    Protocol {
        /// A description of the mismatch.
        violation: &'static str,
    },
    /// A batch cannot be built or read.
    Batch {
        /// The partition, if the batch was being read.
        partition: Option<String>,
        /// What is wrong with it.
        error: BatchError,
    },
    /// The coordinator of a consumer group responded with an error.
    Group {
        /// The group.
        group: String,
        /// What is wrong.
        code: GroupErrorCode,
    },
    /// An earlier batch of the same partition failed, which broke the sequence for this one. This record may or may not have been stored.
    OrderBroken,
    /// The operating system denied a resource that the client needs.
    Environment {
        /// The operating system's error.
        reason: String,
    },
    /// The client was already closed.
    Closed,
    /// A transaction request was rejected.
    Transaction {
        /// The transactional ID; empty if all IDs were requested.
        id: String,
        /// What is wrong.
        code: TransactionErrorCode,
        /// Further details from the broker.
        message: Option<String>,
    },
    /// The outcome of a commit is unknown. [`TransactionalProducer::resolve`](crate::TransactionalProducer::resolve) queries it again.
    CommitUnknown {
        /// The transactional id.
        id: String,
        /// The error that left the outcome unknown.
        cause: Box<ClientError>,
    },
    /// The [circuit breaker](crate::CircuitBreaker) is open: the record was not accepted and is not stored.
    CircuitOpen {
        /// Time until the next trial record is allowed; zero while one is in flight.
        retry_in: Duration,
        /// The failure that opened the breaker.
        cause: Box<ClientError>,
    },
    /// The consumer has returned all records of its [range](crate::Consumer::assign_range). This is not a failure.
    EndOfRange,
    /// A queue request was rejected.
    Queue {
        /// The queue's group.
        group: String,
        /// What is wrong.
        code: QueueError,
    },
    /// The condition of [`Client::append_if`](crate::Client::append_if) does not hold. None of its records is stored.
    Conflict {
        /// The partition's end, or the key's offset, which is -1 if it is absent. `None` if the user may not read the topic.
        current: Option<Offset>,
    },
}

impl ClientError {
    /// Creates the error for an operation that ran out of time while it waited for something, and may still take effect.
    pub fn timed_out(waited_for: impl Into<String>) -> Self {
        Self::TimedOut { waited_for: waited_for.into(), progress: Progress::Unknown }
    }

    /// Creates the error for an operation whose only attempt was rejected with `code`.
    pub fn refused(code: ErrorCode, message: impl Into<String>) -> Self {
        let progress = if implies_no_effect(code) { Progress::Refused } else { Progress::Unknown };
        Self::Refused { code, message: message.into(), progress }
    }

    /// Returns who has to act on this error.
    pub fn fault(&self) -> Fault {
        match self {
            Self::Connect { .. }
            | Self::ConnectionLost { .. }
            | Self::TimedOut { .. }
            | Self::CircuitOpen { .. }
            | Self::OrderBroken => Fault::Retriable,
            Self::Tls { problem, .. } => problem.fault(),
            Self::Transaction { code, .. } if code.may_pass() => Fault::Retriable,
            Self::Transaction { .. } => Fault::Caller,
            Self::Queue { code, .. } if code.is_retriable() => Fault::Retriable,
            // A new cluster reports this until all its nodes have registered.
            Self::Queue { code: QueueError::UpgradeIncomplete, .. } => Fault::Retriable,
            Self::Queue { code: QueueError::Unreadable | QueueError::Full, .. } => Fault::Fatal,
            Self::Queue { .. } | Self::Conflict { .. } => Fault::Caller,
            Self::CommitUnknown { cause, .. } => cause.fault(),
            Self::Group { code, .. } => match code {
                GroupErrorCode::Loading
                | GroupErrorCode::Unavailable
                | GroupErrorCode::NotCoordinator
                | GroupErrorCode::Rebalancing
                | GroupErrorCode::StaleGeneration => Fault::Retriable,
                GroupErrorCode::Damaged => Fault::Fatal,
                _ => Fault::Caller,
            },
            Self::Refused { code, .. } => match code.blame() {
                Blame::Caller => Fault::Caller,
                Blame::Retry => Fault::Retriable,
                Blame::Broker => Fault::Fatal,
            },
            Self::Frame(_) | Self::Protocol { .. } | Self::Environment { .. } => Fault::Fatal,
            Self::Batch { partition: Some(_), .. } => Fault::Fatal,
            Self::Batch { partition: None, .. } | Self::Closed | Self::EndOfRange => Fault::Caller,
        }
    }

    /// Returns the closest native error code, for programs that print or compare codes.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Refused { code, .. } => *code,
            Self::Group { code: GroupErrorCode::UnknownPartition, .. } => ErrorCode::UnknownTopicOrPartition,
            Self::Group { .. } if self.fault() == Fault::Retriable => ErrorCode::NotLeader,
            Self::Group { .. } => ErrorCode::InvalidRequest,
            Self::Transaction { code, .. } => match code {
                TransactionErrorCode::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
                TransactionErrorCode::BatchRefused => ErrorCode::InvalidBatch,
                _ if code.may_pass() => ErrorCode::NotLeader,
                _ => ErrorCode::InvalidRequest,
            },
            Self::Queue { code, .. } => match code {
                QueueError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
                QueueError::Unreadable => ErrorCode::Internal,
                QueueError::Full => ErrorCode::OverBudget,
                QueueError::GroupNotPermitted
                | QueueError::TopicNotPermitted
                | QueueError::UpgradeIncomplete => ErrorCode::Unsupported,
                _ if code.is_retriable() => ErrorCode::NotLeader,
                _ => ErrorCode::InvalidRequest,
            },
            Self::CommitUnknown { .. } => ErrorCode::TimedOut,
            Self::CircuitOpen { .. } => ErrorCode::OverBudget,
            Self::TimedOut { .. } | Self::ConnectionLost { .. } | Self::OrderBroken => ErrorCode::TimedOut,
            Self::Tls { problem: TlsProblem::HungUp, .. } | Self::Connect { .. } | Self::Closed => {
                ErrorCode::ShuttingDown
            }
            Self::Tls { .. } => ErrorCode::Unsupported,
            Self::EndOfRange => ErrorCode::OffsetOutOfRange,
            Self::Environment { .. } => ErrorCode::Internal,
            Self::Frame(error) => error.code(),
            Self::Protocol { .. } => ErrorCode::MalformedRequest,
            Self::Batch { partition: Some(_), .. } => ErrorCode::CorruptBatch,
            Self::Batch { partition: None, .. } | Self::Conflict { .. } => ErrorCode::InvalidBatch,
        }
    }

    /// Adds the topic's name to an unknown-topic error, for requests that used an ID that the broker no longer knows.
    pub(crate) fn with_topic_name(self, topic: &str) -> Self {
        match self {
            Self::Refused { code: code @ ErrorCode::UnknownTopicOrPartition, message, progress }
                if !message.contains(topic) =>
            {
                let message = format!("topic {topic:?} is gone, or another one has its name now");
                Self::Refused { code, message, progress }
            }
            other => other,
        }
    }

    /// Returns whether a group member failed to commit because its partitions were reassigned. This is normal in a group: the new owners
    /// reread the uncommitted records, and the member rejoins automatically.
    pub const fn is_partition_lost(&self) -> bool {
        matches!(self, Self::Group { code: GroupErrorCode::StaleGeneration, .. })
    }

    /// Returns whether the identical request may succeed later. A request from a stale generation never does.
    pub(crate) fn may_pass(&self) -> bool {
        self.fault() == Fault::Retriable && !self.is_partition_lost()
    }

    /// Converts the error for a group member: a member that the group no longer knows has lost its partitions.
    pub(crate) fn for_member(self) -> Self {
        match self {
            Self::Group { group, code: GroupErrorCode::UnknownMember | GroupErrorCode::UnknownGroup } => {
                Self::Group { group, code: GroupErrorCode::StaleGeneration }
            }
            other => other,
        }
    }

    /// Returns whether the broker denied the operation to this user.
    pub fn is_not_permitted(&self) -> bool {
        matches!(self, Self::Refused { code: ErrorCode::Unsupported, message, .. } if message.contains(NOT_PERMITTED))
            || matches!(
                self,
                Self::Queue { code: QueueError::GroupNotPermitted | QueueError::TopicNotPermitted, .. }
            )
    }

    pub(crate) fn queue(group: &str, code: QueueError) -> Self {
        Self::Queue { group: group.to_owned(), code }
    }

    /// Builds an error from a response's error number and message. An unknown number from a newer broker becomes [`ErrorCode::Internal`].
    pub(crate) fn from_response(number: u16, message: impl Into<String>) -> Self {
        let message = message.into();
        match ErrorCode::from_number(number) {
            Some(code) => Self::refused(code, if message.is_empty() { message_of(code) } else { message }),
            None => Self::refused(
                ErrorCode::Internal,
                format!("error {number}, unknown to this client: {message}"),
            ),
        }
    }
}

/// Returns the default message for a code that the broker sent without one.
pub(crate) fn message_of(code: ErrorCode) -> String {
    match code {
        // The client has already searched for the leader for as long as it was allowed to.
        ErrorCode::NotLeader | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => {
            "no leader can be reached; `ringmain cluster health` says which nodes are missing".to_owned()
        }
        // For a single topic or partition, this code can only mean an authorization failure.
        ErrorCode::Unsupported => format!(
            "{NOT_PERMITTED}this user may not read that topic, or one that its acl.inherit.from names"
        ),
        _ => code.name().replace('_', " "),
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connect { endpoint, reason } => write!(
                out,
                "cannot connect to {endpoint}: {reason}; is a broker running there? start one with: ringmain serve"
            ),
            Self::Tls { endpoint, problem } => {
                write!(out, "no encrypted connection to {endpoint}: {problem}; {}", problem.remedy())
            }
            Self::ConnectionLost { request } => {
                write!(out, "connection lost during {request}: it may or may not have been carried out")
            }
            Self::TimedOut { waited_for, .. } => write!(out, "timed out waiting for {waited_for}"),
            Self::Refused { message, .. } => out.write_str(message),
            Self::Frame(error) => write!(out, "answer is not of the native protocol: {error}"),
            Self::Protocol { violation } => write!(out, "broker broke the protocol: {violation}"),
            Self::Batch { partition: Some(partition), error } => write!(out, "batch of {partition}: {error}"),
            Self::Batch { partition: None, error } => write!(out, "batch: {error}"),
            Self::Group { group, code: GroupErrorCode::InconsistentProtocol } => write!(
                out,
                "group {group:?} has members that use other assignment strategies than this client, which supports range and \
                 roundrobin; set their partition.assignment.strategy to one of these, or use another group"
            ),
            Self::Group { group, code: GroupErrorCode::StaleGeneration } => write!(
                out,
                "group {group:?} has reassigned its partitions, and records that this member had not committed are read again; \
                 it rejoins automatically on its next read"
            ),
            // Only listing all groups has no group name, and several nodes may coordinate them.
            Self::Group { group, .. } if group.is_empty() && self.fault() == Fault::Retriable => out.write_str(
                "groups cannot be listed now, because a node that coordinates some of them does not answer; \
                 `ringmain cluster health` says which nodes are missing",
            ),
            Self::Group { group, code: code @ GroupErrorCode::Damaged } if group.is_empty() => {
                write!(out, "not all groups can be listed: {code}")
            }
            Self::Queue { group, code } => write!(out, "queue {group:?}: {code}"),
            Self::Group { group, code } => write!(out, "group {group:?}: {code}"),
            Self::Transaction { id, code, .. } if id.is_empty() && code.may_pass() => out.write_str(
                "transactions cannot be listed now, because a node that coordinates some of them does not answer; \
                 `ringmain cluster health` says which nodes are missing",
            ),
            Self::Transaction { id, code, message: None } => write!(out, "transactional id {id:?}: {code}"),
            Self::Transaction { id, message: Some(message), .. } => write!(out, "transactional id {id:?}: {message}"),
            Self::CommitUnknown { id, cause } => {
                write!(out, "the transaction of {id:?} may or may not be committed: {cause}")
            }
            Self::CircuitOpen { retry_in, cause } if retry_in.is_zero() => {
                write!(out, "the circuit breaker is open while another record tries; it opened after: {cause}")
            }
            Self::CircuitOpen { retry_in, cause } => {
                write!(out, "the circuit breaker is open for {} ms more; it opened after: {cause}", retry_in.as_millis())
            }
            Self::OrderBroken => {
                out.write_str("an earlier batch of this partition failed; may or may not have been stored")
            }
            Self::Environment { reason } => write!(out, "the client cannot run: {reason}"),
            Self::Conflict { current } => {
                out.write_str("conflict: nothing was stored, because the condition does not hold")?;
                match *current {
                    Some(ABSENT) => out.write_str(" (the key is absent)"),
                    Some(current) => write!(out, " (the current offset is {current})"),
                    None => Ok(()),
                }
            }
            Self::Closed => out.write_str("the client is closed"),
            Self::EndOfRange => out.write_str("the consumer has come to the end of its range"),
        }
    }
}

impl std::error::Error for ClientError {}

impl From<FrameError> for ClientError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_partition_is_not_the_callers_fault_and_its_commit_is_not_tried_again() {
        let group = |code| ClientError::Group { group: "billing".to_owned(), code };
        for lost in
            [group(GroupErrorCode::StaleGeneration), group(GroupErrorCode::UnknownMember).for_member()]
        {
            assert_eq!(
                (lost.fault(), lost.is_partition_lost(), lost.may_pass()),
                (Fault::Retriable, true, false)
            );
        }
        // As seen by a tool that commits for a group that has members.
        assert_eq!(group(GroupErrorCode::UnknownMember).fault(), Fault::Caller);
        assert_eq!(group(GroupErrorCode::FencedInstance).for_member().fault(), Fault::Caller);
    }

    #[test]
    fn missing_leader_error_points_to_cluster_health() {
        let group = |group: &str, code| ClientError::Group { group: group.to_owned(), code };
        for (error, begins) in [
            (ClientError::from_response(ErrorCode::NotLeader.number(), ""), "no leader can be reached; "),
            (group("", GroupErrorCode::NotCoordinator), "groups cannot be listed now, "),
            (group("billing", GroupErrorCode::NotCoordinator), "group \"billing\": no node "),
        ] {
            let message = error.to_string();
            assert!(
                message.starts_with(begins) && message.contains("`ringmain cluster health`"),
                "{message}"
            );
        }
        let nameless = group("", GroupErrorCode::InvalidName).to_string();
        assert_eq!(nameless, "group \"\": a group has a name of 1 to 32767 bytes");
    }
}
