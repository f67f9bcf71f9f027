//! Samples of the messages that nodes exchange after the handshake: all replication messages, forwarded requests, and controller requests.

use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::{
    ControllerOperation, Decide, DecidedOn, FindOn, FoundOn, LogPosition, MembershipStatus, Outcome,
    ProduceOn, ProducedOn, ReadOn, RecordsOn, Replication, ReplicationEntry, ReplicationMessage,
    ReplicationPart, Sought,
};

use super::bodies::Sample;

const PARTITION: PartitionId = PartitionId { topic: TopicId([1; 16]), index: PartitionIndex(3) };

impl Sample for Replication {
    fn sample() -> Self {
        let position = LogPosition { epoch: LeaderEpoch(4), offset: Offset(1_000) };
        let voters = (1..=3).map(|node| (NodeId(node), u64::from(node) << 40)).collect();
        let append = ReplicationMessage::Append {
            round: 2,
            previous: position,
            entries: vec![
                ReplicationEntry::EpochStart { epoch: LeaderEpoch(5), voters },
                ReplicationEntry::Batch { length: 300 },
                ReplicationEntry::EpochStart { epoch: LeaderEpoch(7), voters: Vec::new() },
            ],
            high_watermark: Offset(990),
            log_start: Offset(10),
            forgotten_upto: Offset(5),
        };
        let words = [
            append,
            ReplicationMessage::Durable { round: 3, position },
            ReplicationMessage::Lacks { round: 3, position },
            ReplicationMessage::Outdated { round: 3 },
            ReplicationMessage::RequestVote { position, is_real: true },
            ReplicationMessage::Voted { granted: true, is_real: false },
        ];
        let part = |word| ReplicationPart { partition: PARTITION, epoch: LeaderEpoch(7), copy: 9, word };
        Self { parts: words.map(part).to_vec() }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for MembershipStatus {
    fn sample() -> Self {
        let nodes = vec![NodeId(1), NodeId(2), NodeId(3)];
        Self { cluster: Some([3; 16]), nodes, copy: 9, has_data: true }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for ProduceOn {
    fn sample() -> Self {
        Self { request: 8, partition: PARTITION, leader_only: true }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for ProducedOn {
    fn sample() -> Self {
        Self {
            request: 8,
            error: ErrorCode::NotLeader.number(),
            message: Some("another node leads it".to_owned()),
            base_offset: Offset(1_000),
            log_start: Offset(10),
            duplicate: true,
            append_time: TimestampMs(1_700_000_000_000),
            ..Self::default()
        }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for FindOn {
    fn sample() -> Self {
        let sought = Sought::Time(TimestampMs(1_700_000_000_000));
        Self { request: 8, partition: PARTITION, leader_epoch: LeaderEpoch(7), sought }
    }

    fn least() -> Self {
        let partition = PartitionId::default();
        Self { request: 0, partition, leader_epoch: LeaderEpoch(-1), sought: Sought::End }
    }
}

impl Sample for FoundOn {
    fn sample() -> Self {
        let timestamp = TimestampMs(1_700_000_000_000);
        Self { request: 8, error: 0, offset: Offset(1_000), timestamp, leader_epoch: LeaderEpoch(7) }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for ReadOn {
    fn sample() -> Self {
        Self {
            request: 8,
            partition: PARTITION,
            offset: Offset(1_000),
            bytes_max: 1 << 20,
            leader_epoch: LeaderEpoch(7),
            wait_ms: 500,
        }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for RecordsOn {
    fn sample() -> Self {
        Self { request: 8, error: 0, high_watermark: Offset(1_000), log_start: Offset(10) }
    }

    fn least() -> Self {
        Self::default()
    }
}

impl Sample for Decide {
    fn sample() -> Self {
        let entry = |key: &str, value: &str| ConfigEntry { key: key.to_owned(), value: value.to_owned() };
        let operation = ControllerOperation::Create {
            name: "payments-of-last-year".to_owned(),
            partitions: 12,
            replication_factor: 3,
            configs: vec![entry("retention.ms", "1000"), entry("x", "")],
            validate_only: true,
        };
        Self { request: 8, operation }
    }

    fn least() -> Self {
        Self { request: 0, operation: ControllerOperation::ProducerIds { count: 0 } }
    }
}

impl Sample for DecidedOn {
    fn sample() -> Self {
        let message = "no topic of that name".to_owned();
        let outcome = Outcome::Refused { code: ErrorCode::UnknownTopicOrPartition.number(), message };
        Self { request: 8, metadata: Offset(70), outcome }
    }

    fn least() -> Self {
        Self { request: 0, metadata: Offset(0), outcome: Outcome::Valid }
    }
}
