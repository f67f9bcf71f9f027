//! Share groups on the Kafka port of a test node. Names like KAFKA-19950 refer to the bugs that Kafka has had.

mod groups;
mod permissions;
mod sessions;

use core::time::Duration;

use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use ringmain_wire::kafka::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest, ShareFetchResponse,
};
use ringmain_wire::kafka::share_group_describe::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use ringmain_wire::kafka::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ringmain_wire::kafka::{
    ErrorCode, alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    describe_share_group_offsets as describe, incremental_alter_configs as configs,
};

use crate::kafka::testing::{Client, ResponseFrame, batch};

const GROUP: &str = "mailers";
const TOPIC: &str = "jobs";
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// A day before the test node's clock, and so within the retention time.
const PRODUCED_AT: i64 = 1_800_000_000_000 - 86_400_000;
const WAIT: Duration = Duration::from_millis(500);

/// First offset, last offset and types.
type Acks<'a> = &'a [(i64, i64, &'a [i8])];
/// The first error of a response, or else its ranges with their delivery counts.
type Acquired = Result<Vec<(i64, i64, i16)>, ErrorCode>;

/// A node with six records in one batch, and a group that begins at the first.
struct Queue {
    client: Client,
    topic: TopicId,
}

/// A member's connection and session.
struct Worker {
    name: &'static str,
    connection: ConnectionId,
    epoch: i32,
}

fn first_error(codes: impl IntoIterator<Item = ErrorCode>) -> Result<(), ErrorCode> {
    codes.into_iter().find(|&code| code != ErrorCode::None).map_or(Ok(()), Err)
}

fn acquired(reply: &ResponseFrame) -> Acquired {
    let response: ShareFetchResponse<'_> = reply.read();
    let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
    first_error(
        partitions().flat_map(|it| [it.acknowledge_error_code, it.error_code]).chain([response.error_code]),
    )?;
    Ok(partitions()
        .flat_map(|it| &it.acquired_records)
        .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
        .collect())
}

impl Queue {
    fn new() -> Self {
        Self::on(Client::new(2))
    }

    fn on(mut client: Client) -> Self {
        client.create(TOPIC, 1);
        client.produce(TOPIC, 0, &batch(PRODUCED_AT, &["job"; 6]));
        let topic = client.node.shard(0).catalog().by_name(TOPIC).unwrap().id;
        let mut queue = Self { client, topic };
        queue.set("share.release.backoff.mode", "off");
        queue
    }

    fn set(&mut self, name: &str, value: &str) {
        let configs = vec![configs::AlterableConfig { name, value: Some(value), ..Default::default() }];
        let resource_type = crate::kafka::describe_configs::GROUP;
        let resources = vec![configs::AlterConfigsResource { resource_type, resource_name: GROUP, configs }];
        let response = self
            .client
            .send_request(&configs::IncrementalAlterConfigsRequest { resources, validate_only: false });
        assert_eq!(
            response.read::<configs::IncrementalAlterConfigsResponse<'_>>().responses[0].error_code,
            ErrorCode::None
        );
    }

    fn worker(&mut self, name: &'static str, shard: usize) -> Worker {
        Worker { name, connection: self.client.node.connect(shard, Listener::Kafka), epoch: 0 }
    }

    /// Builds a worker's next fetch, which names the partition only when a real client would.
    fn request(&self, worker: &mut Worker, max_records: i32, acks: Acks<'_>) -> ShareFetchRequest<'static> {
        let batches = acks.iter().map(|&(first_offset, last_offset, types)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        });
        let partitions =
            vec![FetchPartition { partition_index: 0, acknowledgement_batches: batches.collect() }];
        let topic = (worker.epoch == 0 || !acks.is_empty())
            .then_some(FetchTopic { topic_id: self.topic, partitions });
        worker.epoch += 1;
        ShareFetchRequest {
            group_id: Some(GROUP),
            member_id: Some(worker.name),
            share_session_epoch: worker.epoch - 1,
            max_wait_ms: WAIT.as_millis() as i32,
            max_records,
            share_acquire_mode: 1,
            topics: topic.into_iter().collect(),
            ..Default::default()
        }
    }

    fn send(&mut self, worker: &Worker, version: i16, request: &ShareFetchRequest<'_>) -> ResponseFrame {
        self.client.send(worker.connection, version, request);
        self.client.node.pass(WAIT);
        self.client.response(worker.connection, version).expect("a response")
    }

    fn fetch(&mut self, worker: &mut Worker, max_records: i32, acks: Acks<'_>) -> Acquired {
        let request = self.request(worker, max_records, acks);
        acquired(&self.send(worker, 2, &request))
    }

    fn acknowledge(&mut self, worker: &mut Worker, acks: Acks<'_>) -> Result<(), ErrorCode> {
        let ShareFetchRequest { group_id, member_id, share_session_epoch, topics, .. } =
            self.request(worker, 0, acks);
        let is_renew_ack = acks.iter().any(|(_, _, types)| types.contains(&RENEW));
        self.client.send(
            worker.connection,
            2,
            &ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics },
        );
        self.client.node.pass(Duration::ZERO);
        let reply = self.client.response(worker.connection, 2).expect("a response");
        let response: ShareAcknowledgeResponse<'_> = reply.read();
        first_error([response.error_code])?;
        first_error(acks.first().map(|_| response.responses[0].partitions[0].error_code))
    }

    /// Returns the member's next epoch, and the number of its partitions if they have changed.
    fn heartbeat(&mut self, member_id: &str, member_epoch: i32) -> Result<(i32, Option<usize>), ErrorCode> {
        let subscribed_topic_names = (member_epoch == 0).then(|| vec![TOPIC]);
        let reply = self.client.send_request(&ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id,
            member_epoch,
            rack_id: None,
            subscribed_topic_names,
        });
        let response: ShareGroupHeartbeatResponse<'_> = reply.read();
        first_error([response.error_code])?;
        Ok((
            response.member_epoch,
            response
                .assignment
                .map(|it| it.topic_partitions.iter().map(|topic| topic.partitions.len()).sum()),
        ))
    }

    fn members(&mut self) -> Result<usize, ErrorCode> {
        let response = self
            .client
            .send_request(&ShareGroupDescribeRequest { group_ids: vec![GROUP], ..Default::default() });
        let group = &response.read::<ShareGroupDescribeResponse<'_>>().groups[0];
        first_error([group.error_code]).map(|()| group.members.len())
    }

    /// Returns start offsets and lags.
    fn offsets(&mut self, topic: Option<&str>) -> Result<Vec<(i64, i64)>, ErrorCode> {
        let topics = topic.map(|topic_name| vec![describe::RequestTopic { topic_name, partitions: vec![0] }]);
        let groups = vec![describe::RequestGroup { group_id: GROUP, topics }];
        let response = self.client.send_request(&describe::DescribeShareGroupOffsetsRequest { groups });
        let group = &response.read::<describe::DescribeShareGroupOffsetsResponse<'_>>().groups[0];
        let partitions = || group.topics.iter().flat_map(|topic| &topic.partitions);
        first_error(partitions().map(|it| it.error_code).chain([group.error_code]))?;
        Ok(partitions().map(|it| (it.start_offset, it.lag)).collect())
    }

    fn alter(&mut self, offsets: &[(i32, i64)]) -> Result<(), ErrorCode> {
        let partitions = offsets.iter().map(|&(partition_index, start_offset)| alter::RequestPartition {
            partition_index,
            start_offset,
        });
        let topics = vec![alter::RequestTopic { topic_name: TOPIC, partitions: partitions.collect() }];
        let reply =
            self.client.send_request(&alter::AlterShareGroupOffsetsRequest { group_id: GROUP, topics });
        let response: alter::AlterShareGroupOffsetsResponse<'_> = reply.read();
        first_error([response.error_code])?;
        first_error(response.responses[0].partitions.iter().map(|it| it.error_code))
    }

    fn delete_offsets(&mut self) -> Result<(), ErrorCode> {
        let topics = vec![delete::RequestTopic { topic_name: TOPIC }];
        let reply =
            self.client.send_request(&delete::DeleteShareGroupOffsetsRequest { group_id: GROUP, topics });
        let response: delete::DeleteShareGroupOffsetsResponse<'_> = reply.read();
        first_error([response.error_code])?;
        first_error([response.responses[0].error_code])
    }
}
