//! Checks the ACLs that each API requires according to its registry row. Unauthorized requests get the same response as from Kafka and are
//! never forwarded.

use ringmain_access::internal_topics::GrantedBy;
use ringmain_access::permissions::{Kind, Operation, Resource};
use ringmain_node::host::components::Clients;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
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
use super::{Closing, IncomingRequest};

/// Responds to a client that is not authorized to use an API at all.
pub(super) type DenialHandler = fn(&mut Clients, &IncomingRequest<'_>) -> Result<Flow, Closing>;

/// The ACLs that an API requires.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequiredAcls {
    /// No ACL is required.
    Nothing,
    /// This operation on the cluster. Without it, the request never reaches its handler.
    Cluster(Operation, DenialHandler),
    /// This operation on each topic.
    Topics(Operation),
    /// The first operation on each topic, or the second one on the cluster.
    TopicsOrCluster(Operation, Operation),
    /// This operation on each group.
    Groups(Operation),
    /// The first operation on the group and the second one on each topic.
    GroupsAndTopics(Operation, Operation),
    /// Write on the transactional id, and this operation on groups and topics.
    Transaction(Operation),
    /// This operation on every resource that the request names.
    Each(Operation),
}

impl RequiredAcls {
    /// Returns whether the required operation creates, alters or deletes something.
    pub(super) const fn is_mutating(self) -> bool {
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

    /// Returns the operation required on resources of `kind`, or `None` if the API does not involve that kind.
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

/// Returns whether the client is authorized to make this request on `resource`.
pub(super) fn is_permitted(
    authorizer: Authorizer<'_>,
    context: &IncomingRequest<'_>,
    resource: Resource<'_>,
) -> bool {
    has_required_acls(authorizer, context.needs, context.from, &context.header.api, resource)
}

/// Like `is_permitted`, for a request that was received earlier.
pub(super) fn has_required_acls(
    authorizer: Authorizer<'_>,
    needs: RequiredAcls,
    from: &Requester,
    api: &Api,
    resource: Resource<'_>,
) -> bool {
    let evaluator = authorizer.evaluator();
    if evaluator.is_open() {
        return true;
    }
    if let RequiredAcls::TopicsOrCluster(of_topic, operation) = needs
        && GrantedBy::of(of_topic, resource) == GrantedBy::Any
        && evaluator.allows(from, operation, Resource::CLUSTER)
    {
        return true;
    }
    needs.of(resource.kind).is_some_and(|operation| authorizer.permits(from, api, operation, resource))
}

/// Returns whether the client is authorized to make this request on the topic `name`.
pub(super) fn is_topic_permitted(
    authorizer: Authorizer<'_>,
    context: &IncomingRequest<'_>,
    name: &str,
) -> bool {
    is_permitted(authorizer, context, Resource::topic(name))
}

/// Defines functions that respond with nothing but an authorization error.
macro_rules! refuse_with {
    ($($refuse:ident: $response:ident,)+) => {
        $(
            pub(super) fn $refuse(clients: &mut Clients, incoming: &IncomingRequest<'_>) -> Result<Flow, Closing> {
                let error_code = KafkaError::ClusterAuthorizationFailed;
                Ok(respond(clients, incoming, &$response { error_code, ..Default::default() }))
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
mod acl_matrix;
#[cfg(test)]
mod tests;
