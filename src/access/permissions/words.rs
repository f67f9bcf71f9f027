//! What permissions speak of: things, and what may be done with them. Numbers and names are Kafka's.

use core::fmt;

/// Words with a number and a name each.
macro_rules! words {
    ($(#[$about:meta])* $type:ident: $($(#[$of:meta])* $word:ident = $number:literal $name:literal,)*) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type {
            $($(#[$of])* $word = $number,)*
        }

        impl $type {
            /// All of them, by number.
            pub const ALL: &'static [Self] = &[$(Self::$word),*];

            /// Kafka's number.
            pub const fn number(self) -> u8 {
                self as u8
            }

            /// The inverse; none for another number.
            pub fn of_number(number: u8) -> Option<Self> {
                Self::ALL.iter().copied().find(|word| word.number() == number)
            }

            /// As the command line and the log have it.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$word => $name,)*
                }
            }

            /// The inverse, also of Kafka's own way to write it (`DescribeConfigs`, `DESCRIBE_CONFIGS`).
            pub fn of_name(name: &str) -> Option<Self> {
                let letters = |name: &str| -> String {
                    name.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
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

words! {
    /// A kind of thing that somebody may do something with.
    Kind:
    /// A topic, by name.
    Topic = 2 "topic",
    /// A consumer group, by its id.
    Group = 3 "group",
    /// The whole cluster, under the name [`CLUSTER`].
    Cluster = 4 "cluster",
    /// What a producer with transactions calls itself.
    TransactionalId = 5 "transactional-id",
    /// Kafka's tools know these. There are none here.
    DelegationToken = 6 "delegation-token",
    /// A user, for delegation tokens alone.
    User = 7 "user",
}

words! {
    /// Something that may be done.
    Operation:
    /// Everything.
    All = 2 "all",
    /// Of a topic its records, of a group its offsets and its membership.
    Read = 3 "read",
    /// Records.
    Write = 4 "write",
    /// Topics.
    Create = 5 "create",
    /// Topics, records, groups and offsets.
    Delete = 6 "delete",
    /// Partitions of topics; of the cluster users and permissions.
    Alter = 7 "alter",
    /// To see that it is there, and how it stands.
    Describe = 8 "describe",
    /// What only brokers do.
    ClusterAction = 9 "cluster-action",
    /// To see settings.
    DescribeConfigs = 10 "describe-configs",
    /// To change them.
    AlterConfigs = 11 "alter-configs",
    /// To produce each record once: whoever may write anywhere may do so.
    IdempotentWrite = 12 "idempotent-write",
    /// Kafka's tools know these.
    CreateTokens = 13 "create-tokens",
    /// Kafka's tools know these.
    DescribeTokens = 14 "describe-tokens",
    /// To let somebody else decide on a transaction.
    TwoPhaseCommit = 15 "two-phase-commit",
}

impl Operation {
    /// Whether it creates, alters or deletes something. A request that needs such a permission has to be audited.
    pub const fn is_administrative(self) -> bool {
        matches!(self, Self::Create | Self::Delete | Self::Alter | Self::AlterConfigs)
    }
}

impl Kind {
    /// Whether there is something of this kind that one could do that with.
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

/// The one name of the cluster.
pub const CLUSTER: &str = "kafka-cluster";

/// A single thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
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
