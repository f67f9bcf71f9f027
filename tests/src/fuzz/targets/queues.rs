//! Seeds for the messages of queues, from clients and from nodes.

use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::queues::*;
use ringmain_wire::peer::queues::*;

use super::bodies::Sample;

const PARTITION: PartitionId = PartitionId { topic: TopicId([1; 16]), index: PartitionIndex(3) };
const GROUP: &str = "mailers-of-last-year";

impl Sample for QueueFetchRequest {
    fn sample() -> Self {
        let range = Acknowledgement { first: Offset(7), last: Offset(9), kind: AcknowledgeType::Release };
        Self { group: GROUP.to_owned(), partitions: vec![(PARTITION, vec![range])], ..Self::default() }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for QueueFetchResponse {
    fn sample() -> Self {
        let result = QueueFetchResult {
            partition: PARTITION,
            acknowledge_error: Some(QueueError::LockNotHeld),
            fetch_error: None,
            acquired: vec![AcquiredRange { first: Offset(7), last: Offset(9), delivery_count: 2 }],
            length: 100,
        };
        Self { partitions: vec![result], ..Self::default() }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for QueueGroupRequest {
    fn sample() -> Self {
        Self { group: GROUP.to_owned(), action: QueueAction::Heartbeat(heartbeat()) }
    }

    fn least() -> Self {
        Self { group: String::new(), action: QueueAction::Describe }
    }
}

impl Sample for QueueGroupResponse {
    fn sample() -> Self {
        let members = vec![QueueMember { heartbeat: heartbeat(), assignment: vec![PARTITION] }];
        Self::Described(QueueDescription { members, ..QueueDescription::default() })
    }

    fn least() -> Self {
        Self::Done
    }
}

impl Sample for ShareRequest {
    fn sample() -> Self {
        let operation = ShareOperation::Leader(LeaderOperation::Describe(5, snapshot()));
        Self { request: 8, partition: PARTITION, group: GROUP.to_owned(), operation }
    }

    fn least() -> Self {
        Self { group: String::new(), operation: ShareOperation::Append, ..Self::sample() }
    }
}

impl Sample for ShareResponse {
    fn sample() -> Self {
        Self { request: 8, reply: ShareReply::Client(QueueGroupResponse::sample(), vec![(5, snapshot())]) }
    }

    fn least() -> Self {
        Self { request: 0, reply: ShareReply::Done }
    }
}

fn heartbeat() -> QueueHeartbeat {
    QueueHeartbeat {
        member: "the-first-worker".to_owned(),
        topics: Some(vec!["jobs".to_owned()]),
        ..QueueHeartbeat::default()
    }
}

fn snapshot() -> ShareSnapshot {
    let range = UnfinishedRange {
        first: Offset(7),
        records: 3,
        delivery_count: 2,
        dead_letter: Some(DeadLetterCause::Rejected),
    };
    ShareSnapshot { unfinished: vec![range], ..ShareSnapshot::starting_at(Offset(20)) }
}
