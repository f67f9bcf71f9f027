//! Kafka's error codes, with their numbers and names.

use core::fmt;

/// Declares the codes with their numbers and names.
macro_rules! errors {
    ($( $(#[$about:meta])* $code:ident = $number:literal, $name:literal; )+) => {
        /// The error code of a response.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $( $(#[$about])* $code = $number, )+
        }

        impl ErrorCode {
            /// Every code, for tables and tests.
            pub const ALL: &'static [Self] = &[$( Self::$code ),+];

            /// Returns the code for a number. An unknown number from a newer broker maps to `UnknownServerError`, as in clients.
            pub const fn from_number(number: i16) -> Self {
                match number {
                    $( $number => Self::$code, )+
                    _ => Self::UnknownServerError,
                }
            }

            /// Returns the name used by Kafka's tools and documentation.
            pub const fn name(self) -> &'static str {
                match self {
                    $( Self::$code => $name, )+
                }
            }
        }
    };
}

errors! {
    /// An unexpected error. The message or the log has details.
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR";
    /// No error.
    #[default]
    None = 0, "NONE";
    /// The offset is below the log start or above the end.
    OffsetOutOfRange = 1, "OFFSET_OUT_OF_RANGE";
    /// A batch whose checksum is wrong, or that breaks the rules of its format.
    CorruptMessage = 2, "CORRUPT_MESSAGE";
    /// This node has no such topic or partition.
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION";
    /// The fetch size is invalid.
    InvalidFetchSize = 4, "INVALID_FETCH_SIZE";
    /// The partition has no known leader.
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE";
    /// This node does not lead the partition.
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER";
    /// The request timed out.
    RequestTimedOut = 7, "REQUEST_TIMED_OUT";
    /// The broker is not available.
    BrokerNotAvailable = 8, "BROKER_NOT_AVAILABLE";
    /// The replica is not available.
    ReplicaNotAvailable = 9, "REPLICA_NOT_AVAILABLE";
    /// The batch exceeds the topic's maximum size.
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE";
    /// Another controller has taken over.
    StaleControllerEpoch = 11, "STALE_CONTROLLER_EPOCH";
    /// The metadata of a committed offset is too long.
    OffsetMetadataTooLarge = 12, "OFFSET_METADATA_TOO_LARGE";
    /// The connection closed before the response arrived. Only clients report this.
    NetworkException = 13, "NETWORK_EXCEPTION";
    /// The coordinator is still reading its log.
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS";
    /// The group or transaction has no coordinator yet.
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE";
    /// Another node coordinates the group or transaction.
    NotCoordinator = 16, "NOT_COORDINATOR";
    /// The topic name is invalid, or the topic is internal.
    InvalidTopic = 17, "INVALID_TOPIC_EXCEPTION";
    /// The batch exceeds the segment size.
    RecordListTooLarge = 18, "RECORD_LIST_TOO_LARGE";
    /// Fewer replicas are in sync than the topic requires; nothing was stored.
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS";
    /// Fewer replicas are in sync than the topic requires; the batch was stored.
    NotEnoughReplicasAfterAppend = 20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND";
    /// `acks` is none of -1, 0 and 1.
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS";
    /// The generation is not the group's current one.
    IllegalGeneration = 22, "ILLEGAL_GENERATION";
    /// The member has no protocol in common with the group's other members.
    InconsistentGroupProtocol = 23, "INCONSISTENT_GROUP_PROTOCOL";
    /// A group id that is not allowed.
    InvalidGroupId = 24, "INVALID_GROUP_ID";
    /// The group has no such member.
    UnknownMemberId = 25, "UNKNOWN_MEMBER_ID";
    /// A session timeout outside what the broker allows.
    InvalidSessionTimeout = 26, "INVALID_SESSION_TIMEOUT";
    /// The group is rebalancing, so the member must rejoin.
    RebalanceInProgress = 27, "REBALANCE_IN_PROGRESS";
    /// The commit has too many offsets.
    InvalidCommitOffsetSize = 28, "INVALID_COMMIT_OFFSET_SIZE";
    /// The client is not authorized for this topic.
    TopicAuthorizationFailed = 29, "TOPIC_AUTHORIZATION_FAILED";
    /// The client is not authorized for this group.
    GroupAuthorizationFailed = 30, "GROUP_AUTHORIZATION_FAILED";
    /// The client is not authorized for this cluster operation.
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED";
    /// A timestamp outside the window that the topic allows.
    InvalidTimestamp = 32, "INVALID_TIMESTAMP";
    /// This listener does not support the SASL mechanism.
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM";
    /// The request is not valid in the current authentication state.
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE";
    /// This version of the API is not supported.
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION";
    /// A topic of this name exists.
    TopicAlreadyExists = 36, "TOPIC_ALREADY_EXISTS";
    /// A number of partitions that is not allowed.
    InvalidPartitions = 37, "INVALID_PARTITIONS";
    /// A replication factor below 1 or above the number of nodes.
    InvalidReplicationFactor = 38, "INVALID_REPLICATION_FACTOR";
    /// The replica assignment is invalid.
    InvalidReplicaAssignment = 39, "INVALID_REPLICA_ASSIGNMENT";
    /// A setting that does not exist, or with a value that is not allowed.
    InvalidConfig = 40, "INVALID_CONFIG";
    /// Another node is the controller.
    NotController = 41, "NOT_CONTROLLER";
    /// A request that contradicts itself or the protocol.
    InvalidRequest = 42, "INVALID_REQUEST";
    /// The record format does not support the request.
    UnsupportedForMessageFormat = 43, "UNSUPPORTED_FOR_MESSAGE_FORMAT";
    /// The request violates a policy of the cluster.
    PolicyViolation = 44, "POLICY_VIOLATION";
    /// The producer's sequence leaves a gap.
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER";
    /// The batch duplicates one older than those remembered, and is already stored.
    DuplicateSequenceNumber = 46, "DUPLICATE_SEQUENCE_NUMBER";
    /// The producer has a newer epoch.
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH";
    /// The operation is not valid in the transaction's current state.
    InvalidTxnState = 48, "INVALID_TXN_STATE";
    /// The transactional id has another producer id.
    InvalidProducerIdMapping = 49, "INVALID_PRODUCER_ID_MAPPING";
    /// A transaction timeout above what the broker allows.
    InvalidTransactionTimeout = 50, "INVALID_TRANSACTION_TIMEOUT";
    /// The transaction is being changed: try again.
    ConcurrentTransactions = 51, "CONCURRENT_TRANSACTIONS";
    /// Another coordinator has taken over the transaction.
    TransactionCoordinatorFenced = 52, "TRANSACTION_COORDINATOR_FENCED";
    /// The client is not authorized for this transactional id.
    TransactionalIdAuthorizationFailed = 53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";
    /// Security features are disabled on this listener.
    SecurityDisabled = 54, "SECURITY_DISABLED";
    /// Not tried, because another part of the request failed.
    OperationNotAttempted = 55, "OPERATION_NOT_ATTEMPTED";
    /// The disk failed.
    KafkaStorageError = 56, "KAFKA_STORAGE_ERROR";
    /// The broker has no such log directory.
    LogDirNotFound = 57, "LOG_DIR_NOT_FOUND";
    /// Wrong credentials.
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED";
    /// Nothing is known of this producer on this partition.
    UnknownProducerId = 59, "UNKNOWN_PRODUCER_ID";
    /// The partition is being moved.
    ReassignmentInProgress = 60, "REASSIGNMENT_IN_PROGRESS";
    /// Delegation tokens are not enabled.
    DelegationTokenAuthDisabled = 61, "DELEGATION_TOKEN_AUTH_DISABLED";
    /// There is no such delegation token.
    DelegationTokenNotFound = 62, "DELEGATION_TOKEN_NOT_FOUND";
    /// The delegation token has another owner.
    DelegationTokenOwnerMismatch = 63, "DELEGATION_TOKEN_OWNER_MISMATCH";
    /// Delegation token requests are not allowed on this connection.
    DelegationTokenRequestNotAllowed = 64, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED";
    /// The client is not authorized for this delegation token.
    DelegationTokenAuthorizationFailed = 65, "DELEGATION_TOKEN_AUTHORIZATION_FAILED";
    /// The delegation token has expired.
    DelegationTokenExpired = 66, "DELEGATION_TOKEN_EXPIRED";
    /// The principal type is not supported.
    InvalidPrincipalType = 67, "INVALID_PRINCIPAL_TYPE";
    /// The group has members.
    NonEmptyGroup = 68, "NON_EMPTY_GROUP";
    /// There is no such group.
    GroupIdNotFound = 69, "GROUP_ID_NOT_FOUND";
    /// There is no such fetch session.
    FetchSessionIdNotFound = 70, "FETCH_SESSION_ID_NOT_FOUND";
    /// The epoch is not the fetch session's next one.
    InvalidFetchSessionEpoch = 71, "INVALID_FETCH_SESSION_EPOCH";
    /// The leader has no listener of this name.
    ListenerNotFound = 72, "LISTENER_NOT_FOUND";
    /// Topics cannot be deleted here.
    TopicDeletionDisabled = 73, "TOPIC_DELETION_DISABLED";
    /// The client's leader epoch is outdated.
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH";
    /// The client knows a newer leader epoch than this node.
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH";
    /// This version of the request does not support the codec.
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE";
    /// The broker has registered again.
    StaleBrokerEpoch = 77, "STALE_BROKER_EPOCH";
    /// A new leader does not know its high watermark yet.
    OffsetNotAvailable = 78, "OFFSET_NOT_AVAILABLE";
    /// The member must rejoin with the member id in this response.
    MemberIdRequired = 79, "MEMBER_ID_REQUIRED";
    /// The preferred replica cannot lead.
    PreferredLeaderNotAvailable = 80, "PREFERRED_LEADER_NOT_AVAILABLE";
    /// The group has reached its maximum size.
    GroupMaxSizeReached = 81, "GROUP_MAX_SIZE_REACHED";
    /// Another member has taken over this instance id.
    FencedInstanceId = 82, "FENCED_INSTANCE_ID";
    /// No replica can lead.
    EligibleLeadersNotAvailable = 83, "ELIGIBLE_LEADERS_NOT_AVAILABLE";
    /// No election is needed, because the right replica already leads.
    ElectionNotNeeded = 84, "ELECTION_NOT_NEEDED";
    /// The partition is not being moved.
    NoReassignmentInProgress = 85, "NO_REASSIGNMENT_IN_PROGRESS";
    /// The group is still subscribed to the topic.
    GroupSubscribedToTopic = 86, "GROUP_SUBSCRIBED_TO_TOPIC";
    /// The topic rejects a record.
    InvalidRecord = 87, "INVALID_RECORD";
    /// A transaction with offsets of this group is open.
    UnstableOffsetCommit = 88, "UNSTABLE_OFFSET_COMMIT";
    /// A quota is used up.
    ThrottlingQuotaExceeded = 89, "THROTTLING_QUOTA_EXCEEDED";
    /// A newer producer has the same transactional id.
    ProducerFenced = 90, "PRODUCER_FENCED";
    /// The requested resource does not exist.
    ResourceNotFound = 91, "RESOURCE_NOT_FOUND";
    /// The request names the same resource twice.
    DuplicateResource = 92, "DUPLICATE_RESOURCE";
    /// A credential that is not allowed.
    UnacceptableCredential = 93, "UNACCEPTABLE_CREDENTIAL";
    /// The sender or the receiver is not a voter.
    InconsistentVoterSet = 94, "INCONSISTENT_VOTER_SET";
    /// The update version is invalid.
    InvalidUpdateVersion = 95, "INVALID_UPDATE_VERSION";
    /// The features could not be updated.
    FeatureUpdateFailed = 96, "FEATURE_UPDATE_FAILED";
    /// The principal of a forwarded request cannot be read.
    PrincipalDeserializationFailure = 97, "PRINCIPAL_DESERIALIZATION_FAILURE";
    /// There is no such snapshot.
    SnapshotNotFound = 98, "SNAPSHOT_NOT_FOUND";
    /// The position lies outside the snapshot.
    PositionOutOfRange = 99, "POSITION_OUT_OF_RANGE";
    /// This node has no topic with this id.
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID";
    /// A broker with this id is already registered.
    DuplicateBrokerRegistration = 101, "DUPLICATE_BROKER_REGISTRATION";
    /// There is no broker with this id.
    BrokerIdNotRegistered = 102, "BROKER_ID_NOT_REGISTERED";
    /// The topic has another id.
    InconsistentTopicId = 103, "INCONSISTENT_TOPIC_ID";
    /// The request is for another cluster.
    InconsistentClusterId = 104, "INCONSISTENT_CLUSTER_ID";
    /// There is no such transactional id.
    TransactionalIdNotFound = 105, "TRANSACTIONAL_ID_NOT_FOUND";
    /// The fetch session mixes topic names and ids.
    FetchSessionTopicIdError = 106, "FETCH_SESSION_TOPIC_ID_ERROR";
    /// The replica is not eligible to join the ISR.
    IneligibleReplica = 107, "INELIGIBLE_REPLICA";
    /// The request succeeded, and another replica now leads.
    NewLeaderElected = 108, "NEW_LEADER_ELECTED";
    /// The offset lies in remote storage.
    OffsetMovedToTieredStorage = 109, "OFFSET_MOVED_TO_TIERED_STORAGE";
    /// The member's epoch is fenced. It must release all partitions and rejoin.
    FencedMemberEpoch = 110, "FENCED_MEMBER_EPOCH";
    /// Another member still has this instance id.
    UnreleasedInstanceId = 111, "UNRELEASED_INSTANCE_ID";
    /// The group has no such assignor.
    UnsupportedAssignor = 112, "UNSUPPORTED_ASSIGNOR";
    /// The member has a newer epoch.
    StaleMemberEpoch = 113, "STALE_MEMBER_EPOCH";
    /// Sent to a broker instead of a controller, or the other way round.
    MismatchedEndpointType = 114, "MISMATCHED_ENDPOINT_TYPE";
    /// The endpoint type is not supported.
    UnsupportedEndpointType = 115, "UNSUPPORTED_ENDPOINT_TYPE";
    /// There is no such controller.
    UnknownControllerId = 116, "UNKNOWN_CONTROLLER_ID";
    /// There is no such subscription to telemetry.
    UnknownSubscriptionId = 117, "UNKNOWN_SUBSCRIPTION_ID";
    /// The telemetry data exceeds the broker's size limit.
    TelemetryTooLarge = 118, "TELEMETRY_TOO_LARGE";
    /// The registration contradicts itself.
    InvalidRegistration = 119, "INVALID_REGISTRATION";
    /// The transaction must be aborted, after which the producer can continue.
    TransactionAbortable = 120, "TRANSACTION_ABORTABLE";
    /// The record cannot be acknowledged any more.
    InvalidRecordState = 121, "INVALID_RECORD_STATE";
    /// There is no such share session.
    ShareSessionNotFound = 122, "SHARE_SESSION_NOT_FOUND";
    /// The epoch is not the share session's next one.
    InvalidShareSessionEpoch = 123, "INVALID_SHARE_SESSION_EPOCH";
    /// The share state has a newer epoch.
    FencedStateEpoch = 124, "FENCED_STATE_EPOCH";
    /// The voter has another key.
    InvalidVoterKey = 125, "INVALID_VOTER_KEY";
    /// The voter already exists.
    DuplicateVoter = 126, "DUPLICATE_VOTER";
    /// There is no such voter.
    VoterNotFound = 127, "VOTER_NOT_FOUND";
    /// The regular expression is invalid.
    InvalidRegularExpression = 128, "INVALID_REGULAR_EXPRESSION";
    /// The client intended another cluster or node, and must start again from its bootstrap addresses.
    RebootstrapRequired = 129, "REBOOTSTRAP_REQUIRED";
    /// The broker has too many share sessions.
    ShareSessionLimitReached = 133, "SHARE_SESSION_LIMIT_REACHED";
}

impl ErrorCode {
    /// The number on the wire.
    pub const fn number(self) -> i16 {
        self as i16
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_survives_the_wire() {
        for &code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), code);
        }
        assert_eq!(ErrorCode::from_number(9999), ErrorCode::UnknownServerError);
    }
}
