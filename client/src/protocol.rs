//! Request and response types for tools: those used by this crate's methods but not exported from the crate root.

pub use ringmain_wire::native::backups::{BackupList, FoundEnds, FoundRecords, MirrorDetails};
pub use ringmain_wire::native::cluster::NO_NODE;
#[doc(hidden)]
pub use ringmain_wire::native::drain::{DrainPartition, DrainRequest, DrainResponse};
pub use ringmain_wire::native::errors::Blame;
pub use ringmain_wire::native::hot::{BusyPartition, FrequentKey, Heat, HotRequest, HotResponse, ShardHeat};
pub use ringmain_wire::native::impersonation::{
    CheckPasswordRequest, CheckPasswordResponse, Hidden, ImpersonateRequest, ImpersonatedCaller,
};
#[doc(hidden)]
pub use ringmain_wire::native::keys::{KeyFeatures, KeyStatus};
#[doc(hidden)]
pub use ringmain_wire::native::layout::HostsResponse;
pub use ringmain_wire::native::layout::{
    DecommissionRequest, LayoutResponse, MoveProgress, NodeLayout, Orphan, PartitionMove, ReassignRequest,
    RecoverRequest, RecoverResponse, Recovery, TopicLayout,
};
pub use ringmain_wire::native::leaders::NodeEndpoints;
pub use ringmain_wire::native::messages::{
    AddPartitionsRequest, Counter, DeleteTopicRequest, DeleteTopicResponse, DescribeTopicRequest,
    LatencyBucket, ListTopicsRequest, ListTopicsResponse, MemoryUse, MetadataRequest, MetadataResponse,
    ShardStages, ShardStats, StageLatency, StagesResponse, StatsRequest, StatsResponse, TIMESTAMP_END,
    TIMESTAMP_KNOWN_END, TIMESTAMP_START, TopicSize,
};
#[doc(hidden)]
pub use ringmain_wire::native::mirror::{
    CreateMirrorRequest, MirrorOptions, MirrorRequest, MirrorSpec, MirrorStart, MirrorStatus,
    PartitionStatus, PromotedAccess, Scratch, Secret, Source, SourceLogin, SourceTls, SuspendedAccess,
    TokenEndpoint, TopicState, TopicStatus,
};
pub use ringmain_wire::native::permissions::{
    AclEntry, AclsResponse, AlterAclsRequest, AuthorizedOperationsRequest, AuthorizedOperationsResponse,
};
pub use ringmain_wire::native::quotas::{QuotaEntry, QuotaLimit, QuotaSubject, QuotasResponse};
#[doc(hidden)]
pub use ringmain_wire::native::retention::{DeletedLetters, DeletedLettersResponse, RetentionHoldResponse};
#[doc(hidden)]
pub use ringmain_wire::native::schemas::{RegistryRequest, RegistryResponse};
pub use ringmain_wire::native::settings::{SettingOverride, SettingsResponse};
#[doc(hidden)]
pub use ringmain_wire::native::status::{
    ClusterStatusResponse, DiskUsage, NodeStatus, PartitionSizes, UnhealthyPartition,
};
#[doc(hidden)]
pub use ringmain_wire::native::traffic::{ApiTraffic, Traffic, TrafficBytes, TrafficResponse};
pub use ringmain_wire::native::trash::DeletedTopic;
pub use ringmain_wire::native::users::{
    AlterUserRequest, DeleteUserRequest, KeptPassword, LoginChange, LoginDescription, UserDescription,
};
