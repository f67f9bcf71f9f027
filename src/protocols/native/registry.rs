//! Declares the permission that each native API requires, and whether it is audited. An API without a row does not compile.

use ringmain_access::permissions::Operation;
use ringmain_node::host::audit::Impact;
use ringmain_wire::native::frame::Api;

/// The permission that an API needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequiredPermission {
    /// No permission.
    Nothing,
    /// This operation on the cluster.
    Cluster(Operation),
    /// Depends on the resources that the request names; the handler checks it.
    Named,
}

pub(super) const fn row(api: Api) -> (RequiredPermission, Impact) {
    use Impact::{Audited, ReadOnly, Traffic};
    match api {
        Api::Hello | Api::Login | Api::Vouch | Api::CheckPassword | Api::AuthorizedOperations => {
            (RequiredPermission::Nothing, ReadOnly)
        }
        Api::Stats
        | Api::Stages
        | Api::Drivers
        | Api::DescribeCluster
        | Api::ClusterStatus
        | Api::ListUsers
        | Api::ListAcls
        | Api::DescribeStorage
        | Api::Layout => (RequiredPermission::Cluster(Operation::Describe), ReadOnly),
        Api::AlterUser
        | Api::AlterAcls
        | Api::Reassign
        | Api::Decommission
        | Api::Recover
        | Api::Drain
        | Api::UndeleteTopic
        | Api::AlterStorage => (RequiredPermission::Cluster(Operation::Alter), Audited),
        Api::ListQuotas | Api::DescribeSettings => {
            (RequiredPermission::Cluster(Operation::DescribeConfigs), ReadOnly)
        }
        Api::AlterQuota | Api::AlterSettings => {
            (RequiredPermission::Cluster(Operation::AlterConfigs), Audited)
        }
        Api::Metadata
        | Api::Leaders
        | Api::ListTopics
        | Api::ListDeletedTopics
        | Api::DescribeTopic
        | Api::DescribeReplicas
        | Api::Fetch
        | Api::ListOffsets
        | Api::CommittedOffsets
        | Api::ListGroups
        | Api::DescribeGroup
        | Api::ListTransactions
        | Api::HotPartitions
        | Api::TopicSizes => (RequiredPermission::Named, ReadOnly),
        Api::InitProducer
        | Api::Produce
        | Api::ProduceToLeader
        | Api::ProduceInTransaction
        | Api::EndTransaction
        | Api::QueueFetch
        | Api::JoinGroup
        | Api::SyncGroup
        | Api::GroupHeartbeat => (RequiredPermission::Named, Traffic),
        Api::CreateTopic
        | Api::CreateTopicWithReplicas
        | Api::AlterTopic
        | Api::AddPartitions
        | Api::DeleteTopic
        | Api::PurgeTopic
        | Api::LeaveGroup
        | Api::CommitOffsets
        | Api::DeleteOffsets
        | Api::DeleteGroup
        | Api::QueueGroup
        | Api::InitTransactions
        | Api::CommitInTransaction
        | Api::AbortTransaction => (RequiredPermission::Named, Audited),
    }
}

// An API that needs a permission to change the cluster does not compile unless it is audited.
const _: () = {
    let mut index = 0;
    while index < Api::ALL.len() {
        if let (RequiredPermission::Cluster(operation), impact) = row(Api::ALL[index]) {
            assert!(!operation.is_administrative() || matches!(impact, Impact::Audited));
        }
        index += 1;
    }
};

#[cfg(test)]
mod tests;
