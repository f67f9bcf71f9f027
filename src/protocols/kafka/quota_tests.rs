//! Tests of quotas as Kafka clients see them, on nodes with simulated time.

use core::time::Duration;

use ringmain_access::quotas::testing::change;
use ringmain_metadata::catalog::Record;
use ringmain_shard::event::{ConnectionId, Ends, Listener};
use ringmain_wire::kafka::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlteredEntry, EntityData, OpData,
};
use ringmain_wire::kafka::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use ringmain_wire::kafka::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::testing::{Client, batch};

const STEP: Duration = Duration::from_millis(50);

fn set(client: &mut Client, entity: &str, key: &str, value: Option<f64>) {
    client.node.apply(&Record::AlterQuota(change(entity, key, value).unwrap()));
}

fn produce(batch: &[u8]) -> ProduceRequest<'_> {
    let part = PartitionProduceData { index: 0, records: Records::Within(batch) };
    let topic = TopicProduceData { name: "orders", partition_data: part.into(), ..Default::default() };
    ProduceRequest { acks: -1, topic_data: topic.into(), ..Default::default() }
}

fn fetch() -> FetchRequest<'static> {
    let part = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "orders", partitions: vec![part], ..Default::default() };
    FetchRequest { max_bytes: 1 << 20, topics: vec![topic], ..Default::default() }
}

/// Returns a client of a two-shard node with one topic, and a batch of about 10,000 bytes.
fn node() -> (Client, Vec<u8>) {
    let mut client = Client::new(2);
    client.create("orders", 1);
    (client, batch(5, &[&"x".repeat(9_850)]))
}

/// For 20 s, four connections on two shards send a new request as soon as they get a response. Returns how often each was served.
fn served(
    client: &mut Client,
    mut request: impl FnMut(&mut Client, ConnectionId, bool) -> Option<bool>,
) -> [u32; 4] {
    let connections = [0, 1, 0, 1].map(|shard| client.node.connect(shard, Listener::Kafka));
    let (mut served, mut has_response) = ([0; 4], [true; 4]);
    for _ in 0..400 {
        for (index, &connection) in connections.iter().enumerate() {
            let response = request(client, connection, has_response[index]);
            has_response[index] = response.is_some();
            served[index] += u32::from(response == Some(true));
        }
        client.node.pass(STEP);
    }
    served
}

/// Asserts a fairly shared rate of 5 per second, allowing for the initial burst and each connection's last request.
fn assert_shared(served: [u32; 4]) {
    assert!((100..=110).contains(&served.iter().sum::<u32>()), "{served:?}");
    assert!(served.iter().all(|&served| served >= 20), "each has its turn: {served:?}");
}

#[test]
fn producers_on_all_shards_share_one_quota() {
    let (mut client, batch) = node();
    set(&mut client, "client-id=test", "producer_byte_rate", Some(50_000.0));
    assert_shared(served(&mut client, |client, connection, has_response| {
        if has_response {
            client.send(connection, 11, &produce(&batch));
        }
        client.response(connection, 11).map(|_| true)
    }));
}

#[test]
fn consumers_on_all_shards_share_one_quota() {
    let (mut client, batch) = node();
    client.produce("orders", 0, &batch);
    set(&mut client, "user", "consumer_byte_rate", Some(50_000.0));
    assert_shared(served(&mut client, |client, connection, has_response| {
        if has_response {
            client.send(connection, 12, &fetch());
        }
        let reply = client.response(connection, 12)?;
        let response: FetchResponse<'_> = reply.read();
        assert_eq!(response.responses.is_empty(), response.throttle_time_ms > 0);
        Some(!response.responses.is_empty())
    }));
}

#[test]
fn producer_gets_its_throttle_time_and_is_not_read_until_it_ends_or_the_quota_is_removed() {
    let (mut client, batch) = node();
    set(&mut client, "client-id=other", "producer_byte_rate", Some(1.0));
    let wait = |client: &mut Client| {
        client.send_request(&produce(&batch)).read::<ProduceResponse<'_>>().throttle_time_ms
    };
    assert_eq!(wait(&mut client), 0);
    set(&mut client, "client-id", "producer_byte_rate", Some(1_000.0));
    let wait = u64::try_from(wait(&mut client)).unwrap();
    assert!((8_900..9_100).contains(&wait), "{wait}");
    let connection = client.connection(0);
    client.send(connection, 11, &produce(&batch));
    client.node.pass(Duration::from_millis(wait - 2));
    assert!(client.response(connection, 11).is_none());
    client.node.pass(Duration::from_millis(2));
    assert!(client.response(connection, 11).is_some());
    client.send(connection, 11, &produce(&batch));
    assert!(client.response(connection, 11).is_none());
    set(&mut client, "client-id", "producer_byte_rate", None);
    client.node.pass(Duration::ZERO);
    assert_eq!(client.response(connection, 11).unwrap().read::<ProduceResponse<'_>>().throttle_time_ms, 0);
    assert_eq!(client.node.shard(0).throttling.throttled(), 2);
}

#[test]
fn too_many_partitions_are_refused_to_new_clients_and_make_old_ones_wait() {
    let mut client = Client::new(2);
    set(&mut client, "user", "controller_mutation_rate", Some(1.0));
    let mut create = |shard, version, names: &[&'static str]| {
        let topic =
            |&name| CreatableTopic { name, num_partitions: 12, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: names.iter().map(topic).collect(), ..Default::default() };
        let reply = client.query_shard(shard, version, &request);
        client.node.pass(Duration::from_millis(500));
        let response: CreateTopicsResponse<'_> = reply.read();
        (response.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), response.throttle_time_ms)
    };
    let (done, refused) = (ErrorCode::None, ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(create(0, 7, &["a", "b"]), (vec![done, refused], 1_000));
    assert_eq!(create(1, 5, &["b"]), (vec![done], 12_500));
    assert_eq!(create(0, 7, &["c"]), (vec![refused], 12_000));
}

#[test]
fn connections_of_an_address_wait_a_second_at_most_and_further_ones_are_closed() {
    let (mut client, _) = node();
    set(&mut client, "ip", "connection_creation_rate", Some(2.0));
    let mut connect = |remote: &str| {
        let ends = Ends { local: "10.0.0.9:9092".parse().unwrap(), remote: remote.parse().unwrap() };
        let connection = client.node.accept_at(0, Listener::Kafka, ends, None);
        let is_closed = client.node.is_closed(connection);
        if !is_closed {
            client.send(connection, 12, &fetch());
        }
        (client.response(connection, 12).is_some(), is_closed)
    };
    let (served, waits, closed) = ((true, false), (false, false), (false, true));
    assert_eq!(["10.0.0.1:1"; 5].map(&mut connect), [served, served, waits, waits, closed]);
    assert_eq!(connect("10.0.0.2:1"), served);
    for (local, remote, is_closed) in [
        ("10.0.0.9:1", "10.0.0.9:1", false),
        ("127.0.0.2:1", "127.0.0.1:1", false),
        ("10.0.0.9:1", "10.0.0.3:1", true),
    ] {
        let ends = Ends { local: local.parse().unwrap(), remote: remote.parse().unwrap() };
        let [.., last] = [(); 5].map(|()| client.node.accept_at(0, Listener::Native, ends, None));
        assert_eq!(client.node.is_closed(last), is_closed, "the gateway is not counted: {remote}");
    }
}

#[test]
fn quotas_are_changed_one_by_one_and_described_by_filters() {
    let mut client = Client::new(2);
    let entry = |parts: &[(&'static str, Option<&'static str>)], key| AlteredEntry {
        entity: parts
            .iter()
            .map(|&(entity_type, entity_name)| EntityData { entity_type, entity_name })
            .collect(),
        ops: vec![OpData { key, value: 5.0, remove: false }],
    };
    let (ann, rate) = (("user", Some("ann")), "producer_byte_rate");
    let entries = vec![
        entry(&[ann], rate),
        entry(&[("client-id", Some("app"))], "request_percentage"),
        entry(&[ann, ("client-id", None)], rate),
        entry(&[ann], "consumer_byte_rate"),
        entry(&[("user", None)], rate),
    ];
    let count = |client: &mut Client, strict, filter: &[(&str, i8, Option<&str>)]| {
        let component =
            |&(entity_type, match_type, r#match)| ComponentData { entity_type, match_type, r#match };
        let request =
            DescribeClientQuotasRequest { components: filter.iter().map(component).collect(), strict };
        let reply = client.query_shard(1, 1, &request);
        let response: DescribeClientQuotasResponse<'_> = reply.read();
        if response.error_code == ErrorCode::None {
            Ok(response.entries.unwrap().len())
        } else {
            Err(response.error_code)
        }
    };
    let (done, invalid) = (ErrorCode::None, ErrorCode::InvalidRequest);
    for (validate_only, made) in [(true, 0), (false, 4)] {
        let reply =
            client.send_request(&AlterClientQuotasRequest { entries: entries.clone(), validate_only });
        let response: AlterClientQuotasResponse<'_> = reply.read();
        let codes: Vec<_> = response.entries.iter().map(|entry| entry.error_code).collect();
        assert_eq!(codes, [done, done, done, invalid, done]);
        assert_eq!(count(&mut client, false, &[]), Ok(made));
    }
    assert_eq!(count(&mut client, false, &[("user", 0, Some("ann"))]), Ok(2));
    assert_eq!(count(&mut client, true, &[("user", 0, Some("ann"))]), Ok(1));
    assert_eq!(count(&mut client, true, &[("user", 2, None)]), Ok(2));
    assert_eq!(count(&mut client, false, &[("client-id", 1, None)]), Ok(1));
    assert_eq!(count(&mut client, false, &[("user", 2, None), ("ip", 2, None)]), Err(invalid));
    assert_eq!(count(&mut client, false, &[("group", 2, None)]), Err(ErrorCode::UnsupportedVersion));
}
