//! Queries the broker's stored data directly with our own codec, bypassing all clients.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_wire::batch::{BatchHeader, Batches, Codec};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ringmain_wire::kafka::{Records, Request, Response};

/// The last version that identifies topics by name.
const FETCH_VERSION: i16 = 12;
/// The last version that looks up a single group.
const COORDINATOR_VERSION: i16 = 3;
const METADATA_VERSION: i16 = 12;
const BYTES_MAX: i32 = 8 << 20;

/// Returns the codecs of a partition's batches, from its beginning.
pub(super) fn codecs(broker: SocketAddr, topic: &str, partition: i32) -> Result<Vec<Codec>, InteropError> {
    let batches = batches(broker, topic, partition, 0)?;
    Ok(batches.iter().filter_map(|header| header.codec().ok()).collect())
}

/// Returns the number of records in a partition.
pub(super) fn count(broker: SocketAddr, topic: &str, partition: i32) -> Result<u32, InteropError> {
    let (mut records, mut from) = (0, 0);
    loop {
        let batches = batches(broker, topic, partition, from)?;
        let Some(last) = batches.last() else { return Ok(records) };
        records += batches.iter().map(|header| header.records).sum::<u32>();
        from = last.next_offset().get();
    }
}

/// Returns the batches of one fetch from the given offset.
fn batches(
    broker: SocketAddr,
    topic: &str,
    partition: i32,
    fetch_offset: i64,
) -> Result<Vec<BatchHeader>, InteropError> {
    let partition = FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: BYTES_MAX,
        ..FetchPartition::default()
    };
    let topics = vec![FetchTopic { topic, partitions: vec![partition], ..FetchTopic::default() }];
    let request = FetchRequest { max_wait_ms: 100, max_bytes: BYTES_MAX, topics, ..FetchRequest::default() };
    let reply = exchange(broker, &request.encode(1, "raw", FETCH_VERSION).into_bytes())
        .map_err(InteropError::io("fetching past all clients"))?;
    let (_, response) = FetchResponse::decode(&reply, FETCH_VERSION)
        .map_err(|error| InteropError::client("raw", format!("fetched what cannot be read: {error}")))?;
    let partition = response.responses.first().and_then(|topic| topic.partitions.first());
    let Some(Records::Within(records)) = partition.map(|partition| partition.records) else {
        return Err(InteropError::client("raw", format!("fetched no partition: {response:?}")));
    };
    // The last batch may be truncated.
    Ok(Batches::new(records).map_while(Result::ok).map(|(header, _)| header).collect())
}

/// Returns the brokers that one lists in the metadata of a topic, if it responds.
pub(crate) fn listed_brokers(broker: SocketAddr, topic: &str) -> Option<Vec<i32>> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic), ..MetadataRequestTopic::default() }]);
    let request = MetadataRequest { topics, ..MetadataRequest::default() };
    let reply = exchange(broker, &request.encode(1, "raw", METADATA_VERSION).into_bytes()).ok()?;
    let (_, response) = MetadataResponse::decode(&reply, METADATA_VERSION).ok()?;
    Some(response.brokers.iter().map(|broker| broker.node_id).collect())
}

/// Asks the first of `brokers` for a group's coordinator. Returns `None` if there is none.
pub(super) fn coordinator(brokers: &str, group: &str) -> Result<Option<usize>, InteropError> {
    let first = brokers.split(',').next().and_then(|first| first.parse().ok());
    let Some(first) = first else { return Err(InteropError::Wrong(format!("no address: {brokers}"))) };
    let request = FindCoordinatorRequest { key: group, ..FindCoordinatorRequest::default() };
    let reply = exchange(first, &request.encode(1, "raw", COORDINATOR_VERSION).into_bytes())
        .map_err(InteropError::io("looking for a coordinator"))?;
    let (_, response) = FindCoordinatorResponse::decode(&reply, COORDINATOR_VERSION)
        .map_err(|error| InteropError::client("raw", format!("found what cannot be read: {error}")))?;
    Ok(usize::try_from(response.node_id).ok())
}

/// Sends a request and returns the response without its size prefix.
pub(crate) fn exchange(broker: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut connection = TcpStream::connect(broker)?;
    connection.set_read_timeout(Some(Duration::from_secs(10)))?;
    exchange_on(&mut connection, request)
}

/// Sends a request on an existing connection and returns the response without its size prefix.
pub(super) fn exchange_on(connection: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    connection.write_all(request)?;
    let mut size = [0; 4];
    connection.read_exact(&mut size)?;
    let mut response = vec![0; usize::try_from(i32::from_be_bytes(size)).map_err(io::Error::other)?];
    connection.read_exact(&mut response)?;
    Ok(response)
}
