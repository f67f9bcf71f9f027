//! Fetch: checks the request, and hands it to the data path.

use core::time::Duration;

use ringmain_node::data::{FetchPart, FetchRequest};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_wire::ids::{LeaderEpoch, Offset};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest as KafkaRequest, FetchResponse, FetchTopic};

use super::brokers::refuse_led_elsewhere_unless;
use super::fetch_session::{self, SessionUse};
use super::follower_fetch::ServingReplica;
use super::follower_fetch::choose_replicas;
use super::follower_fetch::serves_rack;
use super::respond;
use super::response_context::SavedRequest;
use super::topics::requested_topic;
use super::topics::requested_topic_by_id;
use super::topics::{Topic, Topics};
use super::{Closing, IncomingRequest};

/// From this version on topics are named by id.
pub(super) const VERSION_WITH_IDS: i16 = 13;

/// Converts Kafka's numeric isolation level.
pub(super) const fn isolation(level: i8) -> Isolation {
    if level == 1 { Isolation::Stable } else { Isolation::Uncommitted }
}

pub(super) fn kafka_fetch(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    if !host.clients.can_fetch(context.from.connection) {
        return Ok(Flow::Wait);
    }
    let request: KafkaRequest<'_> = context.decode()?;
    let of = |topic: &FetchTopic<'_>| {
        let partitions = topic.partitions.iter().map(|part| part.partition).collect();
        if context.header.version >= VERSION_WITH_IDS {
            requested_topic_by_id(host.authorizer(), context, topic.topic_id, partitions)
        } else {
            requested_topic(host.authorizer(), context, topic.topic, partitions)
        }
    };
    let mut topics = Topics::new(request.topics.iter().map(of));
    let mut parts = Vec::new();
    let session = if fetch_session::apply_implicit(host, context, &request, &topics) {
        Ok(SessionUse::Implicit)
    } else {
        refuse_led_elsewhere_unless(&host.state, &host.kafka, context.from, &mut topics, |id| {
            serves_rack(&host.state, id, request.rack_id)
        });
        let convert = part_converter(context, &request);
        parts = Vec::with_capacity(topics.partitions());
        for (topic, wanted) in topics.iter().zip(&request.topics) {
            parts.extend(wanted.partitions.iter().map(|part| convert(topic, part)));
        }
        if topics.has_refused() {
            parts = topics.accepted(parts.into_iter());
        }
        topics.servers = choose_replicas(&host.state, context.from, request.rack_id, &mut parts);
        fetch_session::apply(host, context, &request, (&topics, &parts))
    };
    let session = match session {
        Ok(session) => session,
        Err(error_code) => {
            return Ok(respond(
                &mut host.clients,
                context,
                &FetchResponse { error_code, ..Default::default() },
            ));
        }
    };
    let (session_id, is_incremental) = (session.id(), !matches!(session, SessionUse::Full(_)));
    let Some(quota_bytes) = host.admit_fetch(context.now.mono, context.from.connection) else {
        let throttle_time_ms = host.throttle_time_ms(context.from.connection);
        return Ok(respond(
            &mut host.clients,
            context,
            &FetchResponse { throttle_time_ms, session_id, ..Default::default() },
        ));
    };
    // Errors and redirects to another broker are returned immediately.
    let is_redirected = topics.servers.iter().any(|server| matches!(server, ServingReplica::Other(_)));
    let is_empty = parts.is_empty() && !is_incremental;
    let wait_max = if is_empty || topics.has_refused() || is_redirected { 0 } else { request.max_wait_ms };
    let wanted = FetchRequest {
        wait_max: Duration::from_millis(u64::try_from(wait_max).unwrap_or(0)),
        bytes_min: usize::try_from(request.min_bytes).unwrap_or(0),
        bytes_max: usize::try_from(request.max_bytes).unwrap_or(0).min(quota_bytes),
        parts,
        is_incremental,
    };
    let committed_only = isolation(request.isolation_level) == Isolation::Stable;
    let response_context = context.keep(SavedRequest::Fetch { topics, committed_only, session });
    Ok(host.fetch(context.now.mono, context.from, response_context, wanted, effects))
}

/// Returns the function that converts the partitions of a request.
pub(super) fn part_converter(
    context: &IncomingRequest<'_>,
    request: &KafkaRequest<'_>,
) -> impl Fn(&Topic, &FetchPartition) -> FetchPart + use<> {
    // Like a native client, a mirror needs the empty batches at the end of a compacted partition.
    let from_leader = context.header.client_id != ringmain_metadata::mirror::CLIENT_ID;
    let isolation = isolation(request.isolation_level);
    move |topic, part| FetchPart {
        partition: topic.partition(part.partition),
        offset: Offset(part.fetch_offset),
        bytes_max: u32::try_from(part.partition_max_bytes).unwrap_or(0),
        leader_epoch: LeaderEpoch(part.current_leader_epoch),
        from_leader,
        isolation,
    }
}

#[cfg(test)]
mod tests {
    use ringmain_shard::event::{ConnectionId, Listener};
    use ringmain_wire::batch::Batches;
    use ringmain_wire::ids::TopicId;
    use ringmain_wire::kafka::fetch::PartitionData;
    use ringmain_wire::kafka::{ErrorCode as KafkaError, Records};

    use super::*;
    use crate::kafka::testing::{Client, batch};
    use crate::kafka::topics::NO_TOPIC;

    fn request<'a>(name: &'a str, topic_id: TopicId, parts: &[(i32, i64)]) -> KafkaRequest<'a> {
        let part = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic = FetchTopic { topic: name, topic_id, partitions: parts.iter().map(part).collect() };
        KafkaRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..Default::default() }
    }

    /// Returns the error, high watermark and base offsets of each partition.
    fn fetched(response: &FetchResponse<'_>) -> Vec<(KafkaError, i64, Vec<i64>)> {
        let parts = response.responses.iter().flat_map(|topic| &topic.partitions);
        let reported = |part: &PartitionData<'_>| {
            let Records::Within(records) = part.records else { panic!("{part:?}") };
            let bases = Batches::new(records).map(|batch| batch.unwrap().0.base_offset.get());
            (part.error_code, part.high_watermark, bases.collect())
        };
        parts.map(reported).collect()
    }

    #[test]
    fn batches_come_whole_from_every_shard_and_in_every_version() {
        let mut client = Client::new(3);
        client.create("orders", 3);
        for partition in 0..3 {
            for _ in 0..=partition {
                client.produce("orders", partition, &batch(5, &["a", "b"]));
            }
        }
        let id = client.node.shard(0).catalog().by_name("orders").unwrap().id;
        for version in 4..=18 {
            let (name, id) = if version < VERSION_WITH_IDS { ("orders", NO_TOPIC) } else { ("", id) };
            let response = client.query_shard(1, version, &request(name, id, &[(2, 3), (0, 0), (1, 4)]));
            let expected = [
                (KafkaError::None, 6, vec![2, 4]),
                (KafkaError::None, 2, vec![0]),
                (KafkaError::None, 4, vec![]),
            ];
            assert_eq!(fetched(&response.read()), expected, "version {version}");
        }
    }

    #[test]
    fn a_fetch_waits_for_records_and_not_for_ever() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        let connection = client.connection(0);
        let wanted = request("orders", NO_TOPIC, &[(0, 0), (1, 0)]);
        client.send(connection, 12, &wanted);
        assert!(client.response(connection, 12).is_none());
        client.produce("orders", 1, &batch(5, &["a"]));
        let response = client.response(connection, 12).expect("there is something");
        assert_eq!(fetched(&response.read())[1], (KafkaError::None, 1, vec![0]));
        client.send(connection, 12, &request("orders", NO_TOPIC, &[(0, 0)]));
        client.node.pass(Duration::from_millis(499));
        assert!(client.response(connection, 12).is_none());
        client.node.pass(Duration::from_millis(1));
        let response = client.response(connection, 12).expect("its time is over");
        assert_eq!(fetched(&response.read()), [(KafkaError::None, 0, vec![])]);
    }

    #[test]
    fn fetch_min_bytes_may_be_spread_over_all_shards() {
        let mut client = Client::new(4);
        client.create("orders", 8);
        let (value, connection) = ("x".repeat(1_000), client.connection(0));
        let sent = batch(5, &[&value]);
        let parts: Vec<(i32, i64)> = (0..8).map(|index| (index, 0)).collect();
        let wanted = KafkaRequest {
            min_bytes: i32::try_from(8 * sent.len()).unwrap(),
            max_bytes: i32::MAX,
            ..request("orders", NO_TOPIC, &parts)
        };
        client.send(connection, 12, &wanted);
        for index in 0..8 {
            assert!(client.response(connection, 12).is_none(), "{index} batches of 8");
            client.produce("orders", index, &sent);
        }
        let response = client.response(connection, 12).expect("all of it is there");
        assert!(fetched(&response.read()).iter().all(|(.., bases)| *bases == [0]));
    }

    #[test]
    fn response_respects_max_bytes_however_many_shards_have_records() {
        let mut client = Client::new(4);
        client.create("orders", 8);
        let value = "x".repeat(1_000);
        (0..8).for_each(|index| client.produce("orders", index, &batch(5, &[&value])));
        let parts: Vec<(i32, i64)> = (0..8).map(|index| (index, 0)).collect();
        let mut batches = |max_bytes| {
            let wanted = KafkaRequest { max_bytes, ..request("orders", NO_TOPIC, &parts) };
            let response = client.query_shard(0, 12, &wanted);
            fetched(&response.read()).iter().map(|(.., bases)| bases.len()).collect::<Vec<_>>()
        };
        assert_eq!(batches(4_000), [1, 1, 1, 0, 0, 0, 0, 0]);
        assert_eq!(batches(10), [0, 0, 0, 1, 0, 0, 0, 0], "the next one has its turn");
        assert_eq!(batches(i32::MAX), [1; 8]);
    }

    #[test]
    fn partition_gets_the_unused_budget_of_empty_ones() {
        let mut client = Client::new(4);
        client.create("orders", 8);
        let sent = batch(5, &[&"x".repeat(100_000)]);
        (0..30).for_each(|_| client.produce("orders", 3, &sent));
        let parts: Vec<(i32, i64)> = (0..8).map(|index| (index, 0)).collect();
        let mut wanted = request("orders", NO_TOPIC, &parts);
        wanted.max_bytes = 2_000_000;
        wanted.topics[0].partitions.iter_mut().for_each(|part| part.partition_max_bytes = i32::MAX);
        // A new connection starts with small responses.
        let responses = (0..6).map(|_| fetched(&client.query_shard(0, 12, &wanted).read())[3].2.len());
        let batches: Vec<usize> = responses.collect();
        assert_eq!(batches.last(), Some(&19), "{batches:?}");
    }

    #[test]
    fn every_waiting_fetch_gets_the_next_record() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        let wanted = request("orders", NO_TOPIC, &[(0, 0), (1, 0)]);
        let mut begin = || {
            let connection = client.node.connect(0, Listener::Kafka);
            client.send(connection, 12, &wanted);
            connection
        };
        let waiting: Vec<ConnectionId> = (0..600).map(|_| begin()).collect();
        client.node.pass(Duration::from_millis(499));
        assert!(waiting.iter().all(|&connection| client.response(connection, 12).is_none()));
        client.produce("orders", 1, &batch(5, &["a"]));
        for connection in waiting {
            let response = client.response(connection, 12).expect("there is something");
            assert_eq!(fetched(&response.read())[1], (KafkaError::None, 1, vec![0]));
        }
    }

    #[test]
    fn a_consumer_of_very_many_partitions_reads_them_at_once() {
        let partitions = 20_000;
        let mut client = Client::new(2);
        client.create("orders", partitions);
        client.produce("orders", partitions - 1, &batch(5, &["a"]));
        let parts: Vec<(i32, i64)> = (0..partitions).map(|index| (index, 0)).collect();
        let response = client.query_shard(0, 12, &request("orders", NO_TOPIC, &parts));
        let reported = fetched(&response.read());
        assert_eq!(reported.len(), parts.len());
        assert_eq!(reported.last(), Some(&(KafkaError::None, 1, vec![0])));
    }

    #[test]
    fn a_consumer_is_not_told_to_reset_before_the_coordinators_know_of_the_deletion() {
        use ringmain_metadata::catalog::Record;
        use ringmain_metadata::log_starts::LogStart;
        use ringmain_shard::store::ReservedSpace;
        use ringmain_wire::ids::{PartitionId, PartitionIndex};
        use ringmain_wire::kafka::delete_records::{
            DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
        };

        let mut client = Client::new(1);
        client.create("orders", 1);
        client.produce("orders", 0, &batch(5, &["a", "b"]));
        client.node.apply(&Record::Finalize);
        client.node.apply(&Record::CreateTopic {
            id: TopicId([9; 16]),
            name: ringmain_access::internal_topics::OFFSETS_TOPIC.to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 2 }];
        let topics = vec![DeleteRecordsTopic { name: "orders", partitions }];
        client.send_request(&DeleteRecordsRequest { topics, ..Default::default() });
        let code = |client: &mut Client, offset| {
            fetched(&client.query_shard(0, 12, &request("orders", NO_TOPIC, &[(0, offset)])).read())[0].0
        };
        assert_eq!(code(&mut client, 0), KafkaError::OffsetOutOfRange);

        // The controller refuses the report while its disk has no space at all.
        client.produce("orders", 0, &batch(5, &["c"]));
        let now = client.node.now.mono;
        let store = &mut client.node.shard_mut(0).state.store;
        store.set_reserved_space(ReservedSpace { has_reserve_file: true, first_log_file: None });
        store.note_reserve_released(now);
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 3 }];
        let topics = vec![DeleteRecordsTopic { name: "orders", partitions }];
        client.send_request(&DeleteRecordsRequest { topics, ..Default::default() });
        assert_eq!(code(&mut client, 2), KafkaError::NotLeaderOrFollower);
        client.node.pass(Duration::from_secs(60));
        assert_eq!(code(&mut client, 2), KafkaError::OffsetOutOfRange);

        // As if the leader's report had failed.
        let id = PartitionId::new(client.topic_id("orders"), PartitionIndex(0));
        client.node.apply(&Record::LogStarts(vec![(id, LogStart::default())]));
        assert_eq!(code(&mut client, 0), KafkaError::NotLeaderOrFollower);
        client.node.pass(Duration::from_secs(60));
        assert_eq!(code(&mut client, 0), KafkaError::OffsetOutOfRange);
    }

    #[test]
    fn unknown_topics_and_partitions_are_reported_as_the_client_named_them() {
        let mut client = Client::new(2);
        client.create("orders", 1);
        let id = client.node.shard(0).catalog().by_name("orders").unwrap().id;
        let mut code = |version, name, id, part| {
            fetched(&client.query_shard(0, version, &request(name, id, &[part])).read())[0].0
        };
        assert_eq!(code(12, "none", NO_TOPIC, (0, 0)), KafkaError::UnknownTopicOrPartition);
        assert_eq!(code(13, "", TopicId([9; 16]), (0, 0)), KafkaError::UnknownTopicId);
        assert_eq!(code(13, "", id, (7, 0)), KafkaError::UnknownTopicOrPartition);
        assert_eq!(code(13, "", id, (0, 1)), KafkaError::OffsetOutOfRange);
        let session = KafkaRequest { session_id: 5, session_epoch: 1, ..request("", id, &[(0, 0)]) };
        let response = client.send_request(&session);
        assert_eq!(response.read::<FetchResponse<'_>>().error_code, KafkaError::FetchSessionIdNotFound);
    }
}
