//! What the APIs need permission for, as their rows say. Who lacks it is answered as by Kafka, before anybody else hears of the request.

use ringmain_access::internal_topics::GrantedBy;
use ringmain_access::permissions::{Kind, Operation, Resource};
use ringmain_wire::kafka::alter_partition_reassignments::AlterPartitionReassignmentsResponse;
use ringmain_wire::kafka::describe_acls::DescribeAclsResponse;
use ringmain_wire::kafka::describe_client_quotas::DescribeClientQuotasResponse;
use ringmain_wire::kafka::describe_log_dirs::DescribeLogDirsResponse;
use ringmain_wire::kafka::describe_quorum::DescribeQuorumResponse;
use ringmain_wire::kafka::describe_user_scram_credentials::DescribeUserScramCredentialsResponse;
use ringmain_wire::kafka::list_config_resources::ListConfigResourcesResponse;
use ringmain_wire::kafka::list_partition_reassignments::ListPartitionReassignmentsResponse;
use ringmain_wire::kafka::{Api, ErrorCode as KafkaError};

use super::respond;
use super::{Asked, Closing};
use crate::host::ShardHost;
use crate::host::dispatch::Flow;
use crate::host::requester::Requester;

/// Answers who lacks permission for all of an API.
pub(super) type Refuse = fn(&mut ShardHost, &Asked<'_>) -> Result<Flow, Closing>;

/// What an API needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Needs {
    /// Everybody may ask.
    Nothing,
    /// This of the cluster: without it, no handler hears of a request.
    Cluster(Operation, Refuse),
    /// This of each topic.
    Topics(Operation),
    /// The same, or the second one of the cluster.
    TopicsOrCluster(Operation, Operation),
    /// This of each group.
    Groups(Operation),
    /// This of the group, and the second one of each topic.
    GroupsAndTopics(Operation, Operation),
    /// Write of its transactional id, and this of groups and topics.
    Transaction(Operation),
    /// This of whatever a request names.
    Each(Operation),
}

impl Needs {
    /// Whether it is a permission to create, alter or delete something.
    pub(super) const fn is_to_change(self) -> bool {
        match self {
            Self::Nothing => false,
            Self::Cluster(operation, _)
            | Self::Topics(operation)
            | Self::TopicsOrCluster(operation, _)
            | Self::Groups(operation)
            | Self::GroupsAndTopics(operation, _)
            | Self::Transaction(operation)
            | Self::Each(operation) => operation.is_administrative(),
        }
    }

    /// What it needs of things of a kind; nothing is said of kinds that it has nothing to do with.
    const fn of(self, kind: Kind) -> Option<Operation> {
        match (self, kind) {
            (Self::Cluster(operation, _), Kind::Cluster)
            | (Self::Topics(operation) | Self::TopicsOrCluster(operation, _), Kind::Topic)
            | (Self::Groups(operation) | Self::GroupsAndTopics(operation, _), Kind::Group)
            | (Self::GroupsAndTopics(_, operation), Kind::Topic)
            | (Self::Transaction(operation), Kind::Group | Kind::Topic)
            | (Self::Each(operation), _) => Some(operation),
            _ => None,
        }
    }
}

/// Whether a client may do with that what it has asked for.
pub(super) fn is_permitted(host: &ShardHost, asked: &Asked<'_>, resource: Resource<'_>) -> bool {
    has_needed(host, asked.needs, asked.from, &asked.header.api, resource)
}

/// The same where it was asked before.
pub(super) fn has_needed(
    host: &ShardHost,
    needs: Needs,
    from: &Requester,
    api: &Api,
    resource: Resource<'_>,
) -> bool {
    let judge = host.judge();
    if judge.is_open() {
        return true;
    }
    if let Needs::TopicsOrCluster(of_topic, operation) = needs
        && GrantedBy::of(of_topic, resource) == GrantedBy::Any
        && judge.allows(from, operation, Resource::CLUSTER)
    {
        return true;
    }
    needs.of(resource.kind).is_some_and(|operation| host.permits(from, api, operation, resource))
}

/// The same of a topic.
pub(super) fn is_topic_permitted(host: &ShardHost, asked: &Asked<'_>, name: &str) -> bool {
    is_permitted(host, asked, Resource::topic(name))
}

/// Functions that answer with an error and nothing else.
macro_rules! refuse_with {
    ($($refuse:ident: $response:ident,)+) => {
        $(
            pub(super) fn $refuse(host: &mut ShardHost, asked: &Asked<'_>) -> Result<Flow, Closing> {
                let error_code = KafkaError::ClusterAuthorizationFailed;
                Ok(respond(&mut host.clients, asked, &$response { error_code, ..Default::default() }))
            }
        )+
    };
}

refuse_with! {
    refuse_acls: DescribeAclsResponse,
    refuse_config_resources: ListConfigResourcesResponse,
    refuse_log_dirs: DescribeLogDirsResponse,
    refuse_moves: AlterPartitionReassignmentsResponse,
    refuse_quorum: DescribeQuorumResponse,
    refuse_quotas: DescribeClientQuotasResponse,
    refuse_reassignments: ListPartitionReassignmentsResponse,
    refuse_users: DescribeUserScramCredentialsResponse,
}

#[cfg(test)]
mod questions;
#[cfg(test)]
mod tests;
