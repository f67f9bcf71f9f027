//! The Ringmain broker as a library: its command line, and the released parts of the crates that make up a node.
//!
//! The crates under `src/` are internal. What this one re-exports stays where it is: `tests/tests/node/released_api/` names every path.
//! Items marked `#[doc(hidden)]` are public only for the sake of those crates, and may change in any release.

pub mod cli;

/// Users, authentication, ACLs and quotas.
pub mod access {
    pub use ringmain_access::{certificates, login, permissions, plain, quotas, scram, users};
}

/// Recovers a data directory.
pub mod boot {
    pub use ringmain_server::boot::{
        BootError, BootOptions, BootReport, Booted, Entropy, LogName, boot, directory, disk, is_new,
        name_disk, owner, verify,
    };
}

/// The group coordinator.
pub mod groups {
    pub use ringmain_coordinators::groups::{
        Allowance, Answer, Append, AppendNumber, BATCH_BYTES_MAX, Caller, Cause, ClassicMember, CommitOffset,
        CommitOffsets, Committed, ConsumerGroupDescription, ConsumerHeard, ConsumerHeartbeat,
        ConsumerMemberDescription, Coordinator, DeleteOffsets, Enrolment, FetchOffsets, GROUP_BYTES_MAX,
        GroupDescription, GroupError, GroupSettings, GroupState, GroupSummary, GroupType, JoinGroup, Joined,
        JoinedMember, LeaveGroup, Leaving, ListGroups, Loading, MemberDescription, MemberStep, Name,
        OFFSETS_TOPIC, OwnTimes, Passed, Protocol, Rebalance, Request, SyncGroup, Synced, Ticket,
        TopicChange, TopicOffsets, TopicShape, TopicShare, Topics, partition_of,
    };
    pub use ringmain_node::groups::GroupPost;
}

/// The logic of one shard.
pub mod host {
    pub use ringmain_metadata::{catalog, config, controller, layout, level, placement};
    pub use ringmain_node::host::{
        FormerLogs, HostConfig, Identity, LENT_BYTES_MAX_DEFAULT, ShardHost, Truncated, connection, mail,
    };
}

/// Settings of the Kafka listener.
pub mod kafka {
    pub use ringmain_node::kafka::KafkaSettings;
}

/// The catalog of a cluster, and its controller.
pub mod metadata {
    pub use ringmain_metadata::{catalog, config, controller, layout, level, placement};
}

/// Connections between nodes.
pub mod peer {
    pub use ringmain_peer::{
        Applicant, Arrived, Introduction, Kind, LinkEvent, Links, Loss, Peer, PeerAddress, PeerFrame,
        PeerStatus, Proof, QUEUE_BYTES_MAX, Sender, Unsent, copy_of, encode, host_of,
    };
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
    pub use ringmain_node::transactions::{Errand, Sender, TransactionPost};
}
