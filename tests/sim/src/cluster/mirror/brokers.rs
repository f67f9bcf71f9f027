//! Serves the `source` by Kafka's protocol, over connections that are slow and break.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use ringmain_mirror::host::Stream;
use ringmain_service::Runtime;
use ringmain_wire::ids::Offset;
use ringmain_wire::kafka::{
    Api, Encoded, ErrorCode, Records, Request, RequestHeader, Response, alter_configs, api_versions,
    describe_acls, describe_configs, describe_user_scram_credentials, fetch, incremental_alter_configs,
    list_config_resources, list_groups, list_offsets, metadata, offset_fetch,
    offset_for_leader_epoch as epochs,
};

use super::source::{BROKERS, GROUP, Partition, Source, Topic};

pub(super) const BROKEN: &str = "connection to the source broken";
pub(super) const CUT_SHORT: &str = "last fetched batch cut short";
pub(super) const FENCED: &str = "request to a former leader of the source";

const PORT: i32 = 9092;
/// The last versions in which a fetch names its topics, and an OffsetFetch has one group.
const FETCH_BY_NAME: i16 = 12;
const ONE_GROUP: i16 = 7;
/// How often a waiting fetch looks for records.
const POLL_MS: i32 = 50;

fn host(broker: u64) -> String {
    format!("source-{broker}.invalid")
}

pub(super) fn address(broker: u64) -> String {
    format!("{}:{PORT}", host(broker))
}

pub(super) struct Connection {
    source: Rc<RefCell<Source>>,
    runtime: Box<dyn Runtime>,
    broker: u64,
}

impl Connection {
    pub(super) fn new(source: Rc<RefCell<Source>>, runtime: Box<dyn Runtime>, to: &str) -> Self {
        let broker = (0..BROKERS).find(|&broker| address(broker) == to).expect("the source has named it");
        Self { source, runtime, broker }
    }

    /// Carries a request or a response.
    async fn transfer(&self) -> Result<(), String> {
        let (delay, breaks) = {
            let Source { random, failures, met, .. } = &mut *self.source.borrow_mut();
            let (is_late, breaks) = (random.chance(*failures / 2), random.chance(*failures / 2));
            met.extend(breaks.then_some(BROKEN));
            (random.between(1, if is_late { 1_000 } else { 10 }), breaks)
        };
        self.runtime.sleep(Duration::from_millis(delay)).await;
        if breaks { Err(BROKEN.to_owned()) } else { Ok(()) }
    }
}

impl Stream for Connection {
    fn exchange(&mut self, request: Bytes) -> LocalBoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move {
            self.transfer().await?;
            let mut waited_ms = 0;
            loop {
                let response = self.source.borrow_mut().respond(self.broker, &request[4..], waited_ms);
                if let Some(response) = response {
                    return self.transfer().await.map(|()| response.into_bytes().slice(4..));
                }
                self.runtime.sleep(Duration::from_millis(POLL_MS as u64)).await;
                waited_ms += POLL_MS;
            }
        })
    }
}

fn decode<'a, R: Request<'a>>(body: &'a [u8], version: i16) -> R {
    R::decode(body, version).expect("the mirror's requests are well-formed")
}

/// Responds like Kafka, which has no `read.only`.
fn refuse_settings(
    request: &incremental_alter_configs::IncrementalAlterConfigsRequest<'_>,
) -> incremental_alter_configs::IncrementalAlterConfigsResponse<'static> {
    let responses = request.resources.iter().map(|it| alter_configs::AlterConfigsResourceResponse {
        error_code: ErrorCode::InvalidConfig,
        error_message: None,
        resource_type: it.resource_type,
        resource_name: it.resource_name.to_owned().into(),
    });
    incremental_alter_configs::IncrementalAlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }
}

/// Returns a partition if `broker` leads it in `epoch`.
fn led(topic: Option<&Topic>, index: i32, broker: u64, epoch: i32) -> Result<&Partition, ErrorCode> {
    let partition = &topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.partitions[index as usize];
    if epoch != -1 && epoch != partition.epoch {
        Err(ErrorCode::FencedLeaderEpoch)
    } else if broker != partition.leader {
        Err(ErrorCode::NotLeaderOrFollower)
    } else {
        Ok(partition)
    }
}

impl Source {
    fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    /// Returns `None` for a fetch that waits for records.
    fn respond(&mut self, broker: u64, frame: &[u8], waited_ms: i32) -> Option<Encoded> {
        let (RequestHeader { api, version, correlation_id: id, .. }, body) =
            RequestHeader::split(frame).expect("the mirror's requests are well-formed");
        Some(match api {
            Api::ApiVersions => self.versions().encode(id, version),
            Api::Metadata => self.metadata().encode(id, version),
            Api::DescribeConfigs => self.configs().encode(id, version),
            Api::IncrementalAlterConfigs => refuse_settings(&decode(body, version)).encode(id, version),
            Api::ListOffsets => self.offsets(broker, &decode(body, version)).encode(id, version),
            Api::OffsetForLeaderEpoch => self.log_ends(broker, &decode(body, version)).encode(id, version),
            Api::ListConfigResources => {
                list_config_resources::ListConfigResourcesResponse::default().encode(id, version)
            }
            Api::DescribeAcls => {
                let error_code = ErrorCode::SecurityDisabled;
                describe_acls::DescribeAclsResponse { error_code, ..Default::default() }.encode(id, version)
            }
            Api::DescribeUserScramCredentials => {
                describe_user_scram_credentials::DescribeUserScramCredentialsResponse::default()
                    .encode(id, version)
            }
            Api::ListGroups => groups(broker).encode(id, version),
            Api::OffsetFetch => self.group_offsets().encode(id, version),
            Api::Fetch => self.fetch(broker, &decode(body, version), waited_ms, (id, version))?,
            _ => unreachable!("the source does not serve {api}"),
        })
    }

    fn versions(&self) -> api_versions::ApiVersionsResponse<'static> {
        let reported = |&api: &Api| {
            let last = match api {
                Api::Fetch if !self.fetches_by_id => FETCH_BY_NAME,
                Api::OffsetFetch => ONE_GROUP,
                _ => *api.versions().end(),
            };
            api_versions::ApiVersion::reported(api, &(*api.versions().start()..=last))
        };
        api_versions::ApiVersionsResponse {
            api_keys: Api::ALL.iter().map(reported).collect(),
            ..Default::default()
        }
    }

    fn metadata(&self) -> metadata::MetadataResponse<'static> {
        let brokers = (0..BROKERS).map(|broker| metadata::MetadataResponseBroker {
            node_id: broker as i32,
            host: host(broker).into(),
            port: PORT,
            rack: None,
        });
        let partition = |(partition_index, it): (i32, &Partition)| metadata::MetadataResponsePartition {
            partition_index,
            leader_id: it.leader as i32,
            leader_epoch: it.epoch,
            ..Default::default()
        };
        let topics = self.topics.iter().map(|topic| metadata::MetadataResponseTopic {
            name: Some(topic.name.into()),
            topic_id: topic.id,
            partitions: (0..).zip(&topic.partitions).map(partition).collect(),
            ..Default::default()
        });
        let (brokers, topics, cluster_id) = (brokers.collect(), topics.collect(), Some("source".into()));
        metadata::MetadataResponse { brokers, topics, cluster_id, ..Default::default() }
    }

    fn configs(&self) -> describe_configs::DescribeConfigsResponse<'static> {
        let results = self.topics.iter().map(|topic| describe_configs::DescribeConfigsResult {
            resource_name: topic.name.into(),
            configs: vec![describe_configs::DescribeConfigsResourceResult {
                name: "cleanup.policy".into(),
                value: Some(if topic.is_compacted { "compact" } else { "delete" }.into()),
                ..Default::default()
            }],
            ..Default::default()
        });
        describe_configs::DescribeConfigsResponse { results: results.collect(), ..Default::default() }
    }

    fn offsets(
        &self,
        broker: u64,
        request: &list_offsets::ListOffsetsRequest<'_>,
    ) -> list_offsets::ListOffsetsResponse<'static> {
        let partition = |name, wanted: &list_offsets::ListOffsetsPartition| {
            let found = led(self.topic(name), wanted.partition_index, broker, wanted.current_leader_epoch);
            let offset = found.and_then(|it| match (wanted.timestamp, request.isolation_level) {
                (-2, _) => Ok(it.history.start),
                _ if it.lagging_at.is_some() => Err(ErrorCode::LeaderNotAvailable),
                (-1, 0) => Ok(it.high_watermark()),
                (-1, _) => Ok(it.stable_end()),
                _ => unreachable!("only a drill searches by time"),
            });
            list_offsets::ListOffsetsPartitionResponse {
                partition_index: wanted.partition_index,
                error_code: offset.err().unwrap_or_default(),
                offset: offset.map_or(-1, Offset::get),
                ..Default::default()
            }
        };
        let topics = request.topics.iter().map(|topic| list_offsets::ListOffsetsTopicResponse {
            name: topic.name.to_owned().into(),
            partitions: topic.partitions.iter().map(|wanted| partition(topic.name, wanted)).collect(),
        });
        list_offsets::ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn log_ends(
        &self,
        broker: u64,
        request: &epochs::OffsetForLeaderEpochRequest<'_>,
    ) -> epochs::OffsetForLeaderEpochResponse<'static> {
        let partition = |name, wanted: &epochs::OffsetForLeaderPartition| {
            assert_eq!(wanted.leader_epoch, wanted.current_leader_epoch, "the model has no earlier epochs");
            let found = led(self.topic(name), wanted.partition, broker, wanted.current_leader_epoch);
            epochs::EpochEndOffset {
                error_code: found.err().unwrap_or_default(),
                partition: wanted.partition,
                leader_epoch: wanted.leader_epoch,
                end_offset: found.map_or(-1, |it| it.history.end().get()),
            }
        };
        let topics = request.topics.iter().map(|topic| epochs::OffsetForLeaderTopicResult {
            topic: topic.topic.to_owned().into(),
            partitions: topic.partitions.iter().map(|wanted| partition(topic.topic, wanted)).collect(),
        });
        epochs::OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
    }

    fn group_offsets(&self) -> offset_fetch::OffsetFetchResponse<'static> {
        let partition =
            |(partition_index, it): (i32, &Partition)| offset_fetch::OffsetFetchResponsePartition {
                partition_index,
                committed_offset: it.consumed.get(),
                ..Default::default()
            };
        let topics = self.topics.iter().map(|topic| offset_fetch::OffsetFetchResponseTopic {
            name: topic.name.into(),
            partitions: (0..).zip(&topic.partitions).map(partition).collect(),
        });
        offset_fetch::OffsetFetchResponse { topics: topics.collect(), ..Default::default() }
    }

    fn fetch(
        &mut self,
        broker: u64,
        request: &fetch::FetchRequest<'_>,
        waited_ms: i32,
        (id, version): (i32, i16),
    ) -> Option<Encoded> {
        let (batches_max, is_cut) = (*self.random.pick(&[1, 3, 100]), self.random.chance(300));
        let mut found = Vec::new();
        for topic in &request.topics {
            let known = self.topics.iter().find(|it| it.name == topic.topic || it.id == topic.topic_id);
            for wanted in &topic.partitions {
                let read = led(known, wanted.partition, broker, wanted.current_leader_epoch)
                    .and_then(|it| read(it, wanted, request.isolation_level, batches_max));
                let (mut data, mut bytes, next) = read.unwrap_or_else(|error_code| {
                    self.met.extend((error_code == ErrorCode::FencedLeaderEpoch).then_some(FENCED));
                    (fetch::PartitionData { error_code, ..Default::default() }, Vec::new(), None)
                });
                if let Some(next) = next.filter(|_| is_cut) {
                    bytes.extend_from_slice(&next[..self.random.below(next.len() as u64) as usize]);
                    self.met.push(CUT_SHORT);
                }
                data.partition_index = wanted.partition;
                found.push((topic, data, bytes));
            }
        }
        let is_empty =
            found.iter().all(|(_, data, bytes)| bytes.is_empty() && data.error_code == ErrorCode::None);
        if is_empty && waited_ms < request.max_wait_ms {
            return None;
        }
        let responses = found.iter().map(|(topic, data, bytes)| fetch::FetchableTopicResponse {
            topic: topic.topic.into(),
            topic_id: topic.topic_id,
            partitions: vec![fetch::PartitionData { records: Records::Within(bytes), ..data.clone() }],
        });
        Some(
            fetch::FetchResponse { responses: responses.collect(), ..Default::default() }.encode(id, version),
        )
    }
}

/// A partition's part of a response, its batches, and the batch after them.
type Read<'a> = (fetch::PartitionData<'static>, Vec<u8>, Option<&'a [u8]>);

fn read<'a>(
    partition: &'a Partition,
    wanted: &fetch::FetchPartition,
    isolation_level: i8,
    batches_max: usize,
) -> Result<Read<'a>, ErrorCode> {
    let (history, from) = (&partition.history, Offset(wanted.fetch_offset));
    if from < history.start || from > history.end() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let until = if isolation_level == 0 { partition.high_watermark() } else { partition.stable_end() };
    let mut batches = history.batches.iter().filter(|it| it.end > from && it.end <= until && !it.is_removed);
    let bytes = batches.by_ref().take(batches_max).flat_map(|batch| &batch.bytes).copied().collect();
    let aborted =
        history.transactions.iter().filter(|it| !it.commits && it.marker >= from && it.first < until);
    let aborted = aborted
        .map(|it| fetch::AbortedTransaction { producer_id: it.producer.get(), first_offset: it.first.get() });
    let data = fetch::PartitionData {
        high_watermark: partition.high_watermark().get(),
        last_stable_offset: partition.stable_end().get(),
        log_start_offset: history.start.get(),
        aborted_transactions: Some(aborted.collect()),
        ..Default::default()
    };
    Ok((data, bytes, batches.next().map(|batch| &batch.bytes[..])))
}

/// The first broker coordinates the group.
fn groups(broker: u64) -> list_groups::ListGroupsResponse<'static> {
    let group = list_groups::ListedGroup { group_id: GROUP.into(), ..Default::default() };
    list_groups::ListGroupsResponse {
        groups: (broker == 0).then_some(group).into_iter().collect(),
        ..Default::default()
    }
}
