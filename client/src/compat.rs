//! Released definitions that the client no longer uses itself. They never change.

use core::fmt;

use ringmain_wire::native::frame;

macro_rules! released_apis {
    ($($api:ident),*) => {
        /// The type of a request. It lists those of release 0.3.0, and does not grow with the protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u16)]
        pub enum Api {
            $(
                #[doc = concat!("The request `", stringify!($api), "`.")]
                $api,
            )*
        }

        impl Api {
            /// Every API, for tables and tests.
            pub const ALL: &'static [Self] = &[$(Self::$api),*];
        }
    };
}

released_apis! {
    Hello, Metadata, CreateTopic, ListTopics, DescribeTopic, AlterTopic, AddPartitions, DeleteTopic, InitProducer, Produce, Fetch,
    ListOffsets, Stats, Stages, JoinGroup, SyncGroup, GroupHeartbeat, LeaveGroup, CommitOffsets, CommittedOffsets, DeleteOffsets,
    ListGroups, DescribeGroup, DeleteGroup, DescribeCluster, DescribeReplicas, CreateTopicWithReplicas, Leaders, ProduceToLeader,
    Drivers, AlterUser, ListUsers, Login, AlterAcls, ListAcls, Vouch, CheckPassword, TopicSizes, AlterQuota, ListQuotas, Layout,
    Reassign, Decommission, Recover, InitTransactions, ProduceInTransaction, CommitInTransaction, EndTransaction, AbortTransaction,
    ListTransactions, HotPartitions, DescribeStorage, AlterStorage, ListDeletedTopics, UndeleteTopic, PurgeTopic, Drain, QueueFetch,
    QueueGroup, DescribeSettings, AlterSettings, ClusterStatus, AuthorizedOperations
}

impl Api {
    /// Returns the wire encoding.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the API for a wire number, or `None` for an API of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }

    /// A stable lower-case name, for logs and metrics.
    pub const fn name(self) -> &'static str {
        frame::Api::ALL[self as usize].name()
    }
}

impl fmt::Display for Api {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

impl crate::core::Request {
    /// Returns the request's API.
    pub const fn api(&self) -> Api {
        Api::ALL[self.wire_api() as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_apis_keep_their_numbers_and_names() {
        for api in Api::ALL {
            assert_eq!(format!("{api:?}").to_lowercase(), api.name().replace('_', ""));
        }
        assert_eq!(Api::from_number(63), None);
    }
}
