//! Sends many expensive requests to one shard at once; its event loop must serve other clients in between. For each kind of crowd, reports
//! how many loop iterations took too long.

use core::ops::Range;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::kafka::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use ringmain_wire::kafka::delete_groups::DeleteGroupsRequest;
use ringmain_wire::kafka::describe_groups::DescribeGroupsRequest;
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse};
use ringmain_wire::kafka::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ringmain_wire::kafka::metadata::MetadataRequest;
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use ringmain_wire::kafka::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ringmain_wire::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use ringmain_wire::kafka::{DecodeError, ErrorCode, Request, Response};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::groups as native_groups;
use ringmain_wire::native::messages::{DeleteTopicRequest, DeleteTopicResponse, StatsRequest, StatsResponse};
use ringmain_wire::native::trash::PurgeTopicRequest;

use super::client::create_topic;
use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::latencies::milliseconds;
use super::run::{Workspace, pause};
use crate::crash::session::Session;

/// The number of iterations longer than 10 ms must be below this.
const LONG_TURNS: f64 = 1.0;
const COMMAND_RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const COORDINATED_WITHIN: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long to keep measuring after a topic is deleted.
const AFTERMATH: Duration = Duration::from_secs(3);
const REBALANCE_MS: i32 = 60_000;
const CLIENT_ID: &str = "siege";
/// The API versions used for requests.
const COMMIT: i16 = 8;
const DELETE: i16 = 2;
const DESCRIBE: i16 = 5;
const HEARTBEAT: i16 = 1;
const LIST: i16 = 4;
const LIST_OFFSETS: i16 = 7;
const METADATA: i16 = 12;
const OFFSET_DELETE: i16 = 0;
const OFFSET_FETCH: i16 = 8;
/// The timestamp that requests the end offset of a partition.
const TIMESTAMP_END: i64 = -1;
/// Number of requests sent before the first response is read.
const IN_FLIGHT: usize = 200;
/// The topic with many partitions. All others have one each.
const WIDE: &str = "wide";
/// Number of consumers that subscribe to all topics by pattern, and of clients that request all metadata.
const BY_PATTERN: usize = 30;

/// Options for a run.
#[derive(Clone, Debug)]
pub struct CrowdsOptions {
    /// Number of topics, and also the number of partitions of one additional wide topic.
    pub topics: u32,
    /// Number of consumers of the wide topic.
    pub members: usize,
    /// Number of groups with a committed offset for the wide topic.
    pub groups: usize,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a request was rejected, a goal was missed, or the run could not continue.
pub fn run(options: &CrowdsOptions) -> Result<(), SiegeError> {
    let CrowdsOptions { topics, members, groups, .. } = *options;
    let mut workspace = Workspace::make(options.directory.as_deref(), "crowds")?;
    workspace.options.kafka = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    workspace.options.shards = 1;
    let broker = workspace.start()?;
    let (mut session, _) = Session::connect(workspace.options.native)?;
    create_topic(&mut session, WIDE, topics)?;
    for number in 0..topics {
        create_topic(&mut session, &format!("topic-{number}"), 1)?;
    }
    broker.stop()?;

    let mut figures =
        Figures::of(format!("{topics} topics, {members} consumers of {topics} partitions, {groups} groups"));
    let native = workspace.options.native;
    let mut starts = Vec::new();
    let mut measure = |name: &'static str, crowd: &dyn Fn(&mut Crowd) -> Result<(), SiegeError>| {
        // Restart the node for each crowd, so that leftover work from the previous one is not measured.
        let broker = workspace.start()?;
        let mut connection = Crowd::connect(broker.kafka_address())?;
        connection.commit("first", 0..1)?;
        connection.list()?;
        let (longest_before, long_before) = turns(native)?;
        let begun = Stopwatch::start();
        crowd(&mut connection)?;
        let took = begun.elapsed();
        let (longest, long) = turns(native)?;
        figures.add(name, (long - long_before) as f64, "turns above 10 ms", Goal::Below(LONG_TURNS));
        // The longest iteration is reported only if it exceeds the longest one during startup.
        if longest > longest_before {
            figures.add("  the longest took", longest as f64, "ms", Goal::Reported);
        }
        figures.add("  all were served in", milliseconds(took), "ms", Goal::Reported);
        broker.stop()?;
        starts.push((long_before, longest_before));
        Ok::<_, SiegeError>(())
    };
    measure("metadata of all topics", &|crowd| {
        let all = || MetadataRequest { topics: None, ..MetadataRequest::default() };
        crowd.query_all((0..BY_PATTERN).map(|_| all()), METADATA).map(drop)
    })?;
    measure("ends of all topics", &|crowd| {
        let names: Vec<String> = (0..topics).map(|number| format!("topic-{number}")).collect();
        let end = || ListOffsetsPartition {
            partition_index: 0,
            current_leader_epoch: -1,
            timestamp: TIMESTAMP_END,
        };
        let topics = names.iter().map(|name| ListOffsetsTopic { name, partitions: vec![end()] });
        let request = ListOffsetsRequest { topics: topics.collect(), ..Default::default() };
        crowd.query_all([request], LIST_OFFSETS).map(drop)
    })?;
    measure("consumers of all topics by a pattern", &|crowd| {
        let subscribed_topic_regex = Some("topic-.*");
        let reads = ConsumerGroupHeartbeatRequest { subscribed_topic_regex, ..Default::default() };
        crowd.join("by-pattern", BY_PATTERN, topics as usize, &reads)
    })?;
    measure("consumers of very many partitions", &|crowd| {
        let subscribed_topic_names = Some(vec![WIDE]);
        let reads = ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..Default::default() };
        crowd.join("wide", members, topics as usize, &reads)
    })?;
    measure("offsets of very many partitions", &|crowd| {
        crowd.commit("many", 0..topics.cast_signed())?;
        let group = OffsetFetchRequestGroup { group_id: "many", ..OffsetFetchRequestGroup::default() };
        let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
        crowd.query_all([request], OFFSET_FETCH).map(drop)
    })?;
    measure("offsets of very many partitions go", &|crowd| {
        let partitions =
            (0..topics.cast_signed()).map(|partition_index| OffsetDeleteRequestPartition { partition_index });
        let wide = OffsetDeleteRequestTopic { name: WIDE, partitions: partitions.collect() };
        let request = OffsetDeleteRequest { group_id: "many", topics: vec![wide] };
        crowd.query_all([request], OFFSET_DELETE).map(drop)
    })?;
    let names: Vec<String> = (0..groups).map(|number| format!("group-{number}")).collect();
    let all = || names.iter().map(String::as_str);
    measure("offsets of many groups", &|crowd| {
        crowd.query_all(all().map(|name| commit(name, 0..1)), COMMIT).map(drop)
    })?;
    measure("a list of them", &Crowd::list)?;
    measure("the same natively", &|_| {
        let (mut session, _) = Session::connect(native)?;
        let request = native_groups::ListGroupsRequest::default();
        let _: (native_groups::ListGroupsResponse, _) = session.request(Api::ListGroups, &request)?;
        Ok(())
    })?;
    measure("descriptions of all of them", &|crowd| {
        let request = DescribeGroupsRequest { groups: all().collect(), ..DescribeGroupsRequest::default() };
        crowd.query_all([request], DESCRIBE).map(drop)
    })?;
    measure("offsets of all of them", &|crowd| {
        let group = |group_id| OffsetFetchRequestGroup { group_id, ..OffsetFetchRequestGroup::default() };
        let request =
            OffsetFetchRequest { groups: all().map(group).collect(), ..OffsetFetchRequest::default() };
        crowd.query_all([request], OFFSET_FETCH).map(drop)
    })?;
    measure("half of them go", &|crowd| {
        let groups_names = all().take(groups / 2).collect();
        crowd.query_all([DeleteGroupsRequest { groups_names }], DELETE).map(drop)
    })?;
    measure("a topic of very many partitions comes", &|_| {
        let (mut session, _) = Session::connect(native)?;
        create_topic(&mut session, "also-wide", topics)?;
        Ok(())
    })?;
    for (name, topic) in [("a topic goes that none of them reads", "topic-0"), ("theirs goes", WIDE)] {
        measure(name, &|_| {
            let (mut session, _) = Session::connect(native)?;
            let request = DeleteTopicRequest { name: topic.to_owned() };
            let (DeleteTopicResponse { id }, _) = session.request(Api::DeleteTopic, &request)?;
            let _: (DeleteTopicResponse, _) = session.request(Api::PurgeTopic, &PurgeTopicRequest { id })?;
            // The committed offsets are deleted with the topic, but no request waits for that.
            pause(AFTERMATH);
            Ok(())
        })?;
    }
    let (long, longest) = starts.into_iter().max().unwrap_or_default();
    figures.add("starts, at most", long as f64, "turns above 10 ms", Goal::Below(LONG_TURNS));
    figures.add("  the longest of that took", longest as f64, "ms", Goal::Reported);
    figures.finish(options.reporting)?;
    workspace.remove()
}

/// Returns the longest loop iteration of a newly started node in milliseconds, and the number of iterations above 10 ms.
fn turns(native: SocketAddr) -> Result<(u64, u64), SiegeError> {
    let (mut session, _) = Session::connect(native)?;
    let (stats, _): (StatsResponse, _) = session.request(Api::Stats, &StatsRequest { shards: None })?;
    let reported = |name: &str| {
        let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
        let reported = counters.filter(|counter| counter.name == name).map(|counter| counter.value).max();
        reported.ok_or_else(|| SiegeError::broken(format!("a node tells {name}")))
    };
    Ok((reported("turn_longest_ms")?, reported("turns_long_total")?))
}

/// Simulates many concurrent clients on one connection.
struct Crowd {
    socket: TcpStream,
    requested: i32,
}

impl Crowd {
    fn connect(broker: SocketAddr) -> Result<Self, SiegeError> {
        let connect = || {
            let socket = TcpStream::connect_timeout(&broker, COMMAND_RESPONSE_TIMEOUT)?;
            socket.set_nodelay(true)?;
            socket.set_read_timeout(Some(COMMAND_RESPONSE_TIMEOUT))?;
            Ok(Self { socket, requested: 0 })
        };
        connect().map_err(SiegeError::io("connecting a crowd"))
    }

    /// Sends all requests pipelined, reading responses once many are in flight. Returns the responses in order.
    fn query_all<'a, R: Request<'a>>(
        &mut self,
        requests: impl IntoIterator<Item = R>,
        version: i16,
    ) -> Result<Vec<Vec<u8>>, SiegeError> {
        let operation = || {
            let (mut responses, mut sent) = (Vec::new(), 0);
            for request in requests {
                if sent - responses.len() == IN_FLIGHT {
                    responses.push(self.response()?);
                }
                self.requested += 1;
                self.socket.write_all(&request.encode(self.requested, CLIENT_ID, version).into_bytes())?;
                sent += 1;
            }
            while responses.len() < sent {
                responses.push(self.response()?);
            }
            Ok(responses)
        };
        operation().map_err(SiegeError::io("asking what a crowd does"))
    }

    fn response(&mut self) -> io::Result<Vec<u8>> {
        let mut size = [0; 4];
        self.socket.read_exact(&mut size)?;
        let mut response = vec![0; usize::try_from(i32::from_be_bytes(size)).map_err(io::Error::other)?];
        self.socket.read_exact(&mut response)?;
        Ok(response)
    }

    /// Commits an offset for each of `partitions`, once the group has a coordinator.
    fn commit(&mut self, group: &str, partitions: Range<i32>) -> Result<(), SiegeError> {
        let started = Stopwatch::start();
        loop {
            let responses = self.query_all([commit(group, partitions.clone())], COMMIT)?;
            let (_, response) = OffsetCommitResponse::decode(&responses[0], COMMIT).map_err(unreadable)?;
            let errors = response.topics.iter().flat_map(|topic| &topic.partitions);
            match errors.map(|partition| partition.error_code).find(|&error| error != ErrorCode::None) {
                None => return Ok(()),
                Some(_) if started.left_of(COORDINATED_WITHIN).is_some() => pause(RETRY_PAUSE),
                Some(error) => {
                    return Err(SiegeError::broken(format!(
                        "offsets are kept: {group} was refused with {error:?}"
                    )));
                }
            }
        }
    }

    /// Lists all groups, once their coordinators have loaded them.
    fn list(&mut self) -> Result<(), SiegeError> {
        let started = Stopwatch::start();
        loop {
            let responses = self.query_all([ListGroupsRequest::default()], LIST)?;
            let (_, response) = ListGroupsResponse::decode(&responses[0], LIST).map_err(unreadable)?;
            match response.error_code {
                ErrorCode::None => return Ok(()),
                _ if started.left_of(COORDINATED_WITHIN).is_some() => pause(RETRY_PAUSE),
                error => return Err(SiegeError::broken(format!("groups are listed: {error:?}"))),
            }
        }
    }

    /// Has all members join at once and heartbeat until every partition is assigned.
    fn join(
        &mut self,
        group: &str,
        members: usize,
        partitions: usize,
        reads: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<(), SiegeError> {
        let ids: Vec<String> = (0..members).map(|number| format!("{group}-{number}")).collect();
        let mut connection: Vec<(i32, Vec<TopicPartitions>)> = vec![(0, Vec::new()); members];
        let started = Stopwatch::start();
        while started.left_of(COMMAND_RESPONSE_TIMEOUT).is_some() {
            let beats =
                ids.iter().zip(&connection).map(|(id, connection)| beat(group, id, connection, reads));
            let responses = self.query_all(beats, HEARTBEAT)?;
            for ((epoch, has), response) in connection.iter_mut().zip(&responses) {
                let (_, heard) =
                    ConsumerGroupHeartbeatResponse::decode(response, HEARTBEAT).map_err(unreadable)?;
                if heard.error_code != ErrorCode::None {
                    let error = heard.error_code;
                    return Err(SiegeError::broken(format!(
                        "members are heard: one of {group} met {error:?}"
                    )));
                }
                *epoch = heard.member_epoch;
                if let Some(assignment) = heard.assignment {
                    *has = assignment.topic_partitions;
                }
            }
            let has = connection.iter().flat_map(|(_, has)| has).map(|topic| topic.partitions.len());
            if has.sum::<usize>() == partitions {
                return Ok(());
            }
        }
        Err(SiegeError::broken(format!("in the end each partition has a reader: not all in group {group}")))
    }
}

fn unreadable(error: DecodeError) -> SiegeError {
    SiegeError::broken(format!("answers can be read: {error}"))
}

/// Builds a member's heartbeat: all fields when it joins, and afterwards what it last received.
fn beat<'a>(
    group: &'a str,
    member: &'a str,
    (epoch, has): &(i32, Vec<TopicPartitions>),
    reads: &ConsumerGroupHeartbeatRequest<'a>,
) -> ConsumerGroupHeartbeatRequest<'a> {
    let beat = ConsumerGroupHeartbeatRequest {
        group_id: group,
        member_id: member,
        member_epoch: *epoch,
        topic_partitions: Some(has.clone()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    if *epoch > 0 {
        return beat;
    }
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: REBALANCE_MS,
        subscribed_topic_names: Some(reads.subscribed_topic_names.clone().unwrap_or_default()),
        subscribed_topic_regex: reads.subscribed_topic_regex,
        ..beat
    }
}

fn commit(group: &str, partitions: Range<i32>) -> OffsetCommitRequest<'_> {
    let offset = |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: WIDE,
        partitions: partitions.map(offset).collect(),
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: group,
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_server::serve::{KafkaSetup, Setup};

    use super::*;

    #[test]
    fn members_of_a_crowd_share_all_partitions() {
        // Avoid the system's temporary directory, which may be in memory.
        let directory = tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")).unwrap();
        let setup = Setup::small(directory.path().to_owned(), 1);
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let node = Setup { kafka: Some(KafkaSetup::at(any_port)), ..setup }.start().unwrap();
        let (mut session, _) = Session::connect(node.native()).unwrap();
        create_topic(&mut session, WIDE, 50).unwrap();
        let mut crowd = Crowd::connect(node.kafka().unwrap()).unwrap();
        crowd.commit("first", 0..50).unwrap();
        let subscribed_topic_names = Some(vec![WIDE]);
        let reads = ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..Default::default() };
        crowd.join("wide", 20, 50, &reads).unwrap();
        node.stop().unwrap();
    }
}
