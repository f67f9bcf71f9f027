//! Reads from a broker without using any code of the client library.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;

use ringmain_wire::batch::{Batches, check};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, ShardId, TimestampMs, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    FetchPart, FetchRequest, FetchResponse, ListOffsetsPart, ListOffsetsRequest, ListOffsetsResponse,
    MetadataRequest, MetadataResponse, TIMESTAMP_END, TIMESTAMP_START, TopicMetadata,
};

use super::error::CorruptionError;
use super::stored::{Content, read_batch};
use crate::crash::session::{Session, SessionError};

const FETCH_BYTES: u32 = 1 << 20;

/// Connections to a broker's shards.
pub(crate) struct Reader {
    address: SocketAddr,
    ports: BTreeMap<ShardId, u16>,
    topics: Vec<TopicMetadata>,
    sessions: BTreeMap<ShardId, Session>,
}

impl Reader {
    /// Connects to the broker at `address`.
    pub(crate) fn connect(address: SocketAddr) -> Result<Self, CorruptionError> {
        let (mut session, greeting) = Session::connect(address)?;
        let (metadata, _): (MetadataResponse, _) =
            session.request(Api::Metadata, &MetadataRequest { topics: None })?;
        let ports = greeting.shards.iter().map(|endpoint| (endpoint.shard, endpoint.port)).collect();
        Ok(Self { address, ports, topics: metadata.topics, sessions: BTreeMap::new() })
    }

    /// Opens a reader for one partition, starting at offset 0.
    pub(crate) fn open(
        &mut self,
        topic: &str,
        index: PartitionIndex,
    ) -> Result<PartitionReader<'_>, CorruptionError> {
        let name = format!("{topic}-{index}");
        let found = self.topics.iter().find(|found| found.name == topic).and_then(|topic| {
            let partition = topic.partitions.iter().find(|partition| partition.index == index)?;
            Some((topic.id, partition.shard, partition.damaged))
        });
        let (topic, shard, damaged) =
            found.ok_or_else(|| CorruptionError::Unsound(format!("{name} is gone")))?;
        let session = match self.sessions.entry(shard) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let port = *self.ports.get(&shard).ok_or(SessionError::UnexpectedResponse)?;
                entry.insert(Session::connect(SocketAddr::new(self.address.ip(), port))?.0)
            }
        };
        Ok(PartitionReader { name, topic, index, session, next: Offset::ZERO, damaged })
    }
}

/// Reads one partition.
pub(crate) struct PartitionReader<'a> {
    name: String,
    topic: TopicId,
    index: PartitionIndex,
    session: &'a mut Session,
    /// The next offset to read.
    pub(crate) next: Offset,
    /// Whether the broker reports the partition as damaged.
    pub(crate) damaged: bool,
}

impl PartitionReader<'_> {
    /// Returns the partition's log start and end offsets.
    pub(crate) fn ends(&mut self) -> Result<(Offset, Offset), CorruptionError> {
        Ok((self.list(TIMESTAMP_START)?, self.list(TIMESTAMP_END)?))
    }

    fn list(&mut self, timestamp: TimestampMs) -> Result<Offset, CorruptionError> {
        let part = ListOffsetsPart { topic: self.topic, partition: self.index, timestamp };
        let request = ListOffsetsRequest { parts: vec![part] };
        let (listed, _): (ListOffsetsResponse, _) = self.session.request(Api::ListOffsets, &request)?;
        match listed.parts.first() {
            Some(part) if part.error == 0 => Ok(part.offset),
            _ => Err(SessionError::UnexpectedResponse.into()),
        }
    }

    /// Fetches once and passes on every record in the response. Returns whether the fetch was served. Batches arrive whole, so their first
    /// records may have been seen before.
    pub(crate) fn fetch(
        &mut self,
        take: &mut dyn FnMut(Offset, Content) -> Result<(), String>,
    ) -> Result<bool, CorruptionError> {
        let part = FetchPart {
            topic: self.topic,
            partition: self.index,
            offset: self.next,
            bytes_max: FETCH_BYTES,
            leader_epoch: LeaderEpoch(-1),
        };
        let request =
            FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max: FETCH_BYTES, parts: vec![part] };
        let (fetched, payload): (FetchResponse, _) = self.session.request(Api::Fetch, &request)?;
        if fetched.parts.first().ok_or(SessionError::UnexpectedResponse)?.error != 0 {
            return Ok(false);
        }
        let before = self.next;
        let unreadable =
            |error| CorruptionError::Unsound(format!("{} serves what cannot be read: {error}", self.name));
        for batch in Batches::new(&payload) {
            let (_, bytes) = batch.map_err(unreadable)?;
            check(bytes).map_err(unreadable)?;
            for (offset, content) in read_batch(bytes).map_err(unreadable)? {
                if offset == self.next {
                    self.next = offset.plus(1);
                }
                take(offset, content).map_err(CorruptionError::Unsound)?;
            }
        }
        if self.next == before {
            return Err(CorruptionError::Unsound(format!("{} gives nothing at {before}", self.name)));
        }
        Ok(true)
    }
}
