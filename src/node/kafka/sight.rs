//! What a client may see of an answer, and what it is told that it may do.

use ringmain_access::permissions::{Kind, Operation, Resource};

use crate::host::ShardHost;
use crate::host::permissions::Judge;
use crate::host::requester::Requester;

/// Through whose eyes an answer is looked at.
#[derive(Clone, Copy)]
pub(crate) struct Sight<'a> {
    judge: Judge<'a>,
    from: &'a Requester,
}

impl<'a> Sight<'a> {
    pub(crate) fn new(judge: Judge<'a>, from: &'a Requester) -> Self {
        Self { judge, from }
    }

    /// Whether the client is told of a topic.
    pub(super) fn shows_topic(self, name: &str) -> bool {
        self.judge.shows(self.from, Resource::topic(name))
    }

    /// What the client may do with something: a bit for each operation, by Kafka's number for it.
    pub(super) fn operations(self, resource: Resource<'_>) -> i32 {
        let permitted = operations(resource.kind).iter();
        let permitted = permitted.filter(|&&operation| self.judge.grants(self.from, operation, resource));
        permitted.fold(0, |bits, operation| bits | 1 << operation.number())
    }

    /// The same of the cluster: nothing, if the client may not see that.
    pub(super) fn cluster_operations(self) -> i32 {
        if self.judge.shows(self.from, Resource::CLUSTER) { self.operations(Resource::CLUSTER) } else { 0 }
    }
}

/// What `from` sees.
pub(super) fn sight<'a>(host: &'a ShardHost, from: &'a Requester) -> Sight<'a> {
    Sight::new(host.judge(), from)
}

/// What Kafka's clients know that can be done with things of a kind.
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
