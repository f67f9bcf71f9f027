//! The resources and operations that ACLs refer to. Codes and names are Kafka's.

use core::fmt;

/// Defines an enum whose variants each have a code and a name.
macro_rules! message {
    ($(#[$about:meta])* $type:ident: $($(#[$of:meta])* $word:ident = $number:literal $name:literal,)*) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type {
            $($(#[$of])* $word = $number,)*
        }

        impl $type {
            /// All variants, in code order.
            pub const ALL: &'static [Self] = &[$(Self::$word),*];

            /// Returns Kafka's code.
            pub const fn number(self) -> u8 {
                self as u8
            }

            /// Returns the variant for a code, or `None` if the code is unknown.
            pub fn of_number(number: u8) -> Option<Self> {
                Self::ALL.iter().copied().find(|word| word.number() == number)
            }

            /// Returns the name used on the command line and in the log.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$word => $name,)*
                }
            }

            /// Parses a name. Also accepts Kafka's spellings (`DescribeConfigs`, `DESCRIBE_CONFIGS`).
            pub fn of_name(name: &str) -> Option<Self> {
                let letters = |name: &str| -> String {
                    name.chars().filter(char::is_ascii_alphanumeric).map(|envelope| envelope.to_ascii_lowercase()).collect()
                };
                Self::ALL.iter().copied().find(|word| letters(word.name()) == letters(name))
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(self.name())
            }
        }
    };
}

message! {
    /// A resource type.
    Kind:
    /// A topic, by name.
    Topic = 2 "topic",
    /// A consumer group, by its id.
    Group = 3 "group",
    /// The whole cluster, under the name [`CLUSTER`].
    Cluster = 4 "cluster",
    /// The id of a transactional producer.
    TransactionalId = 5 "transactional-id",
    /// Accepted for Kafka's tools. Delegation tokens are not supported.
    DelegationToken = 6 "delegation-token",
    /// A user. Applies only to delegation tokens.
    User = 7 "user",
}

message! {
    /// An operation on a resource.
    Operation:
    /// All operations.
    All = 2 "all",
    /// Read a topic's records, or use a group's offsets and membership.
    Read = 3 "read",
    /// Write records.
    Write = 4 "write",
    /// Create topics.
    Create = 5 "create",
    /// Delete topics, records, groups and offsets.
    Delete = 6 "delete",
    /// Alter a topic's partitions, or the cluster's users and ACLs.
    Alter = 7 "alter",
    /// See that a resource exists, and its state.
    Describe = 8 "describe",
    /// Broker-only operations.
    ClusterAction = 9 "cluster-action",
    /// Read settings.
    DescribeConfigs = 10 "describe-configs",
    /// Change settings.
    AlterConfigs = 11 "alter-configs",
    /// Produce idempotently. Implied by the right to write to any topic.
    IdempotentWrite = 12 "idempotent-write",
    /// Accepted for Kafka's tools.
    CreateTokens = 13 "create-tokens",
    /// Accepted for Kafka's tools.
    DescribeTokens = 14 "describe-tokens",
    /// Let an external coordinator decide a transaction.
    TwoPhaseCommit = 15 "two-phase-commit",
}

impl Operation {
    /// Whether it creates, alters or deletes something. A request that needs such a permission has to be audited.
    pub const fn is_administrative(self) -> bool {
        matches!(self, Self::Create | Self::Delete | Self::Alter | Self::AlterConfigs)
    }
}

impl Kind {
    /// Returns whether the operation applies to this resource type.
    pub fn has(self, operation: Operation) -> bool {
        use Operation::{
            All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
            IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        let known: &[Operation] = match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken | Self::User => return true,
        };
        operation == All || known.contains(&operation)
    }
}

/// The fixed resource name of the cluster.
pub const CLUSTER: &str = "kafka-cluster";

/// A single resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// The resource type.
    pub kind: Kind,
    /// The resource name.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster.
    pub const CLUSTER: Resource<'static> = Resource { kind: Kind::Cluster, name: CLUSTER };

    /// A topic.
    pub const fn topic(name: &'a str) -> Self {
        Self { kind: Kind::Topic, name }
    }

    /// A consumer group.
    pub const fn group(name: &'a str) -> Self {
        Self { kind: Kind::Group, name }
    }

    /// A transactional id.
    pub const fn transactional_id(name: &'a str) -> Self {
        Self { kind: Kind::TransactionalId, name }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Cluster => out.write_str("the cluster"),
            kind => write!(out, "{kind} {:?}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_kafka_writes_them_too() {
        for (name, operation) in [
            ("describe-configs", Operation::DescribeConfigs),
            ("DescribeConfigs", Operation::DescribeConfigs),
            ("DESCRIBE_CONFIGS", Operation::DescribeConfigs),
            ("all", Operation::All),
        ] {
            assert_eq!(Operation::of_name(name), Some(operation));
        }
        assert_eq!(Operation::of_name("any"), None);
        for word in Operation::ALL {
            assert_eq!(
                (Operation::of_name(word.name()), Operation::of_number(word.number())),
                (Some(*word), Some(*word))
            );
        }
        assert_eq!((Kind::of_number(1), Operation::of_number(1)), (None, None), "that is: any");
    }
}
