//! Filters responses by a client's ACLs and computes its authorized operations.

use ringmain_access::permissions::{Kind, Operation, Resource};
use ringmain_node::host::permissions::AclEvaluator;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
use ringmain_wire::ids::TopicId;

/// The authorizer as it applies to one client.
#[derive(Clone, Copy)]
pub(crate) struct ClientAuthorizer<'a> {
    evaluator: AclEvaluator<'a>,
    from: &'a Requester,
}

impl<'a> ClientAuthorizer<'a> {
    pub(crate) fn new(evaluator: AclEvaluator<'a>, from: &'a Requester) -> Self {
        Self { evaluator, from }
    }

    /// Returns whether the client may see a topic.
    pub(super) fn is_topic_visible(self, name: &str) -> bool {
        self.evaluator.shows(self.from, Resource::topic(name))
    }

    /// Returns the id of a topic, if this node knows the topic.
    pub(super) fn topic_id(self, name: &str) -> Option<TopicId> {
        self.evaluator.catalog().by_name(name).map(|topic| topic.id)
    }

    /// Returns the client's authorized operations on a resource, as a bit field indexed by Kafka's operation codes.
    pub(super) fn operations(self, resource: Resource<'_>) -> i32 {
        let permitted = operations(resource.kind).iter();
        let permitted = permitted.filter(|&&operation| self.evaluator.grants(self.from, operation, resource));
        permitted.fold(0, |bits, operation| bits | 1 << operation.number())
    }

    /// Returns the client's authorized operations on the cluster: none if it may not describe the cluster.
    pub(super) fn cluster_operations(self) -> i32 {
        if self.evaluator.shows(self.from, Resource::CLUSTER) {
            self.operations(Resource::CLUSTER)
        } else {
            0
        }
    }
}

/// Returns the authorizer as it applies to the client `from`.
pub(super) fn client_authorizer<'a>(authorizer: Authorizer<'a>, from: &'a Requester) -> ClientAuthorizer<'a> {
    ClientAuthorizer::new(authorizer.evaluator(), from)
}

/// Returns the operations that Kafka clients know for resources of `kind`.
const fn operations(kind: Kind) -> &'static [Operation] {
    use Operation::{
        Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
        Write,
    };
    match kind {
        Kind::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        Kind::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        Kind::Cluster => {
            &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
        }
        Kind::TransactionalId | Kind::DelegationToken | Kind::User => &[],
    }
}
