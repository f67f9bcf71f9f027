//! Tests consumer groups on a whole node: over sockets, on files, with several shards, and across restarts.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    ClientConfig, ClientError, CreateTopicRequest, ErrorCode, ProduceRecord, ProducerConfig,
};
use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::native::frame::{self, Api, Body, HEADER_BYTES};
use ringmain_wire::native::groups::*;
use ringmain_wire::native::messages::{HelloRequest, HelloResponse};

use super::cluster::wait;
use super::{directory, start_node};

/// A connection for synchronous requests.
struct Wire {
    stream: TcpStream,
    correlation: u32,
}

impl Wire {
    fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let mut wire = Self { stream, correlation: 0 };
        let hello = HelloRequest { version_min: 1, version_max: 1, ..HelloRequest::default() };
        wire.send_request::<_, HelloResponse>(Api::Hello, &hello);
        wire
    }

    fn send<T: Body>(&mut self, api: Api, request: &T) {
        self.correlation += 1;
        let bytes = frame::encode(api.number(), false, 0, self.correlation, request, 0);
        self.stream.write_all(&bytes).unwrap();
    }

    fn receive<T: Body>(&mut self) -> T {
        let mut bytes = vec![0; HEADER_BYTES];
        self.stream.read_exact(&mut bytes).unwrap();
        let body = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) as usize;
        bytes.resize(HEADER_BYTES + body, 0);
        self.stream.read_exact(&mut bytes[HEADER_BYTES..]).unwrap();
        let (frame, _) = frame::split(&bytes, u32::MAX).unwrap().unwrap();
        assert_eq!(frame.header.error, 0);
        frame::decode(frame.body).unwrap()
    }

    fn send_request<T: Body, U: Body>(&mut self, api: Api, request: &T) -> U {
        self.send(api, request);
        self.receive()
    }

    fn commit(&mut self, group: &str, partition: u32, offset: i64) -> GroupResults {
        self.commit_all(group, vec![(partition, offset, String::new())])
    }

    fn commit_all(&mut self, group: &str, offsets: Vec<(u32, i64, String)>) -> GroupResults {
        let offset = |(partition, offset, metadata)| GroupOffset {
            topic: "orders".into(),
            partition: PartitionIndex(partition),
            offset: Offset(offset),
            metadata,
            ..GroupOffset::default()
        };
        let from = GroupCaller { group: group.into(), generation: -1, ..GroupCaller::default() };
        let offsets = offsets.into_iter().map(offset).collect();
        self.send_request(Api::CommitOffsets, &CommitOffsetsRequest { from, offsets })
    }

    fn committed(&mut self, group: &str) -> Vec<(u32, i64)> {
        let request = CommittedOffsetsRequest { group: group.into(), partitions: None };
        let committed: CommittedOffsetsResponse = self.send_request(Api::CommittedOffsets, &request);
        assert_eq!(committed.error, 0);
        committed.offsets.iter().map(|offset| (offset.partition.get(), offset.offset.get())).collect()
    }

    fn list(&mut self) -> ListGroupsResponse {
        self.send_request(Api::ListGroups, &ListGroupsRequest::default())
    }
}

fn join(group: &str, member: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group: group.into(),
        member: member.into(),
        client: "test".into(),
        protocol_type: "consumer".into(),
        protocols: vec![GroupProtocol { name: "range".into(), metadata: Vec::new() }],
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 60_000,
        ..JoinGroupRequest::default()
    }
}

#[test]
fn offsets_survive_restarts_with_fewer_and_more_shards_out_of_memory_and_out_of_segments() {
    let directory = directory();
    let groups: Vec<String> = (0..12).map(|number| format!("group-{number:02}")).collect();
    for (round, shards) in (1..).zip([2, 1, 3]) {
        let node = start_node(directory.path(), shards);
        let client = Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap();
        let mut wire = Wire::connect(node.native());
        if round == 1 {
            assert_eq!(wire.list(), ListGroupsResponse::default());
            assert_eq!(client.list_topics(true).unwrap(), [], "asking creates nothing");
            client.create_topic(CreateTopicRequest::new("orders", 4)).unwrap();
            // Write more than the log retains, so that the next start finds some of it only in segments.
            for group in groups.iter().cycle().take(60) {
                let offsets = (0..200).map(|offset| (1, offset, "x".repeat(4_000)));
                assert_eq!(wire.commit_all(group, offsets.collect()).results, [0; 200]);
            }
            let segments = || {
                let stats = client.stats().unwrap();
                let counters = stats.shards.into_iter().flat_map(|shard| shard.counters);
                counters
                    .filter(|counter| counter.name == "segments")
                    .map(|counter| counter.value)
                    .sum::<u64>()
            };
            while segments() == 0 {}
        } else {
            while wire.list().error == GroupErrorCode::Loading.number() {}
            for group in &groups {
                assert_eq!(wire.committed(group)[0], (0, round - 1));
            }
        }
        for group in &groups {
            assert_eq!(wire.commit(group, 0, round).results, [0]);
            assert_eq!(wire.committed(group).len(), 2);
        }
        let names: Vec<String> = wire.list().groups.into_iter().map(|group| group.group).collect();
        assert_eq!(names, groups);
        drop((wire, client));
        node.stop().unwrap();
    }
}

#[test]
fn members_join_from_any_shard_and_a_waiting_member_does_not_block_shutdown() {
    let directory = directory();
    let node = start_node(directory.path(), 3);
    let mut wires: Vec<Wire> = (0..6).map(|_| Wire::connect(node.native())).collect();
    let mut members = Vec::new();
    for wire in &mut wires {
        let joined: JoinGroupResponse = wire.send_request(Api::JoinGroup, &join("readers", ""));
        assert_eq!(joined.error, GroupErrorCode::MemberIdRequired.number());
        wire.send(Api::JoinGroup, &join("readers", &joined.member));
        members.push(joined.member);
    }
    let joined: Vec<JoinGroupResponse> = wires.iter_mut().map(Wire::receive).collect();
    assert!(joined.iter().all(|joined| (joined.error, joined.generation) == (0, 1)));
    let leader = joined.iter().find(|joined| joined.leader == joined.member).unwrap();
    assert_eq!(leader.members.len(), 6);
    for (wire, joined) in wires.iter_mut().zip(&joined) {
        let from = GroupCaller {
            group: "readers".into(),
            member: joined.member.clone(),
            generation: 1,
            instance: None,
        };
        let assignment =
            |member: &String| GroupAssignment { member: member.clone(), assignment: member[..].into() };
        let is_leader = joined.leader == joined.member;
        let assignments = members.iter().filter(|_| is_leader).map(assignment).collect();
        wire.send(Api::SyncGroup, &SyncGroupRequest { from, assignments });
    }
    for (wire, member) in wires.iter_mut().zip(&members) {
        assert_eq!(wire.receive::<SyncGroupResponse>().assignment, member.as_bytes());
    }
    let description: DescribeGroupResponse =
        wires[0].send_request(Api::DescribeGroup, &DescribeGroupRequest { group: "readers".into() });
    assert_eq!((&description.state[..], description.members.len()), ("Stable", 6));

    // One member rejoins and waits for the others.
    wires[0].send(Api::JoinGroup, &join("readers", &leader.leader));
    // A node that stops closes its connections without reading further requests.
    let request = DescribeGroupRequest { group: "readers".into() };
    let state = || wires[1].send_request::<_, DescribeGroupResponse>(Api::DescribeGroup, &request).state;
    wait(state, |state| state == "PreparingRebalance");
    let stopping = std::thread::spawn(move || node.stop().unwrap());
    assert_ne!(wires[0].receive::<JoinGroupResponse>().error, 0);
    drop(wires);
    stopping.join().unwrap();
}

#[test]
fn the_topic_of_groups_is_hidden_and_the_brokers_own() {
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let client = Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap();
    client.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    assert_eq!(Wire::connect(node.native()).commit("readers", 0, 1).results, [0]);
    let names = |internal| -> Vec<String> {
        client.list_topics(internal).unwrap().into_iter().map(|topic| topic.name).collect()
    };
    assert_eq!(
        (names(false), names(true)),
        (vec!["orders".into()], vec![OFFSETS_TOPIC.into(), "orders".to_owned()])
    );
    let refused = |result: Result<(), ClientError>| result.unwrap_err().code() == ErrorCode::InvalidTopicName;
    assert!(refused(client.delete_topic(OFFSETS_TOPIC).map(drop)));
    assert!(refused(client.add_partitions(OFFSETS_TOPIC, 60).map(drop)));
    let producer = client.producer(ProducerConfig::default());
    let delivery = producer.send(OFFSETS_TOPIC, &ProduceRecord::new("forged")).unwrap();
    assert!(refused(delivery.wait().map(drop)));
    drop((producer, client));
    node.stop().unwrap();
}
