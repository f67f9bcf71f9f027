//! The released API, at its released paths and under its released names. Nothing in the broker uses this module.
//!
//! An item is in one of two states. While the broker has no need to change it, it is re-exported from its crate by name. Otherwise its released
//! definition is here, with conversions to and from the internal one. `tests/tests/node/released_api/` stops compiling when an item has to go
//! from the first state to the second.

pub mod boot;
pub mod host;
pub mod metadata;
pub mod peer;

/// Users, authentication, ACLs and quotas.
pub mod access {
    /// Maps client certificates to users.
    pub mod certificates {
        pub use ringmain_access::certificates::UserRules;
    }

    /// Whether clients have to authenticate.
    pub mod login {
        pub use ringmain_access::login::Demand;
    }

    /// ACLs.
    pub mod permissions {
        pub use ringmain_access::permissions::{
            ANONYMOUS, ANY, Acl, AclFilter, AlterAcls, CLUSTER, Caller, Force, Kind, NamedBy, Operation,
            Permissions, ROLE, Resource, USER,
        };
    }

    /// SASL/PLAIN.
    pub mod plain {
        pub use ringmain_access::plain::PlainLogin;
    }

    /// Client quotas.
    pub mod quotas {
        pub use ringmain_access::quotas::{AlterQuota, Entity, Key, Limits, Name, Quotas, Rate, Subject};
    }

    /// The broker's side of SASL/SCRAM.
    pub mod scram {
        pub use ringmain_access::scram::{
            Challenge, Credentials, ITERATIONS_DEFAULT, ITERATIONS_MAX, Opening, Refusal, SALT_BYTES_MAX,
            SALT_SEED_BYTES, salt,
        };
    }

    /// Users and their credentials.
    pub mod users {
        pub use ringmain_access::users::{ANONYMOUS, ANY, AlterUser, Secret, User, Users, kept_of};
    }
}

/// The group coordinator.
pub mod groups {
    pub use ringmain_coordinators::groups::{
        Allowance, Append, AppendNumber, BATCH_BYTES_MAX, Caller, Cause, ClassicMember, CommitOffset,
        CommitOffsets, Committed, ConsumerGroupDescription, ConsumerHeard, ConsumerHeartbeat,
        ConsumerMemberDescription, Coordinator, DeleteOffsets, Enrolment, FetchOffsets, GROUP_BYTES_MAX,
        GroupDescription, GroupError, GroupReply as Answer, GroupSettings, GroupState, GroupSummary,
        GroupType, JoinGroup, Joined, JoinedMember, LeaveGroup, Leaving, ListGroups, Loading,
        MemberDescription, MemberStep, Name, OFFSETS_TOPIC, OwnTimes, Passed, Protocol, Rebalance, Request,
        SyncGroup, Synced, Ticket, TopicChange, TopicOffsets, TopicShape, TopicShare, Topics, partition_of,
    };
    pub use ringmain_node::groups::GroupPost;
}

/// Settings of the Kafka listener.
pub mod kafka {
    pub use ringmain_node::host::KafkaSettings;
}

/// Starts and stops a broker.
pub mod serve {
    pub use ringmain_server::serve::{
        Beside, Driver, GroupLimits, LoopbackPorts, ServeError, ServeOptions, Setup, TraceSettings, serve,
    };
}

/// Certificates and TLS configurations.
pub mod tls {
    pub use ringmain_tls::{NodeTls, Tls, TlsError, TlsSettings, certified_node, node_of};
}

/// The transaction coordinator.
pub mod transactions {
    pub use ringmain_coordinators::transactions::{TRANSACTIONS_TOPIC, partition_of};
    pub use ringmain_node::transactions::{LeaderRequest as Errand, Sender, TransactionPost};
}
