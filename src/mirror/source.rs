//! A client for a source cluster: finds leaders, and looks up offsets.

use std::rc::Rc;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_metadata::mirror::Mirror;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, TopicId};
use ringmain_wire::kafka::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataResponse};
use ringmain_wire::kafka::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ringmain_wire::kafka::{ErrorCode, Request};

use crate::Result;
use crate::connection::{Connection, Reply, Settings, check};
use crate::host::Host;

/// A partition of the source: its topic's name, and its index.
pub(crate) type Name = (Rc<str>, i32);

/// A partition's leader at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) address: Rc<str>,
    pub(crate) epoch: i32,
}

/// The brokers of the source, and the topics that the mirror may describe.
#[derive(Debug)]
pub(crate) struct Metadata {
    pub(crate) cluster: String,
    /// The broker that has responded.
    pub(crate) origin: Rc<str>,
    pub(crate) brokers: Vec<Rc<str>>,
    pub(crate) topics: SortedMap<Rc<str>, SourceTopic>,
}

#[derive(Debug)]
pub(crate) struct SourceTopic {
    pub(crate) id: TopicId,
    /// By partition.
    pub(crate) leaders: Vec<Option<Leader>>,
}

/// An offset of a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Position {
    Start,
    /// The first record at or after this time; -1 if there is none.
    Time(i64),
    StableEnd,
    HighWatermark,
    /// The end including records that are not committed yet.
    LogEnd,
}

pub(crate) struct Client {
    pub(crate) settings: Settings,
    connections: SortedMap<Rc<str>, Connection>,
    /// The brokers of the last metadata, in case those of the source's settings are gone.
    known: Vec<Rc<str>>,
}

/// Groups items that are ordered by topic.
pub(crate) fn by_topic<'a, T>(
    items: impl IntoIterator<Item = (&'a str, T)>,
) -> impl Iterator<Item = (&'a str, Vec<T>)> {
    let mut topics: Vec<(&str, Vec<T>)> = Vec::new();
    for (name, item) in items {
        match topics.last_mut().filter(|(last, _)| *last == name) {
            Some((_, items)) => items.push(item),
            None => topics.push((name, vec![item])),
        }
    }
    topics.into_iter()
}

impl Metadata {
    pub(crate) fn partitions(&self, topic: &Rc<str>) -> impl Iterator<Item = Name> {
        (0..)
            .take(self.topics.get(topic).map_or(0, |topic| topic.leaders.len()))
            .map(|index| (Rc::clone(topic), index))
    }

    /// Returns whether a broker is known to coordinate no group.
    pub(crate) fn coordinates_nothing(&self, broker: &str) -> bool {
        let is_other = |leader: &Option<Leader>| leader.as_ref().is_some_and(|it| *it.address != *broker);
        self.topics
            .get(OFFSETS_TOPIC)
            .is_some_and(|topic| !topic.leaders.is_empty() && topic.leaders.iter().all(is_other))
    }

    pub(crate) fn leader(&self, (topic, index): &Name) -> Result<&Leader> {
        let topic = self.topics.get(topic).ok_or(
            "the source has no such topic, or hides it from this user; if it was deleted, delete or promote it here, or else allow the user `read`",
        )?;
        let leader = usize::try_from(*index).ok().and_then(|index| topic.leaders.get(index)?.as_ref());
        leader.ok_or_else(|| "the partition has no leader at the source".to_owned())
    }
}

impl Client {
    pub(crate) fn new(mirror: &Mirror) -> Self {
        Self { settings: Settings::of(mirror), connections: SortedMap::new(), known: Vec::new() }
    }

    /// Returns a client that asks this broker for the metadata before any other.
    pub(crate) fn through(mirror: &Mirror, address: &str) -> Self {
        let mut client = Self::new(mirror);
        client.settings.source.brokers = vec![address.to_owned()];
        client
    }

    pub(crate) fn is_connected(&self) -> bool {
        !self.connections.is_empty()
    }

    async fn take_connection(&mut self, host: &Host, address: &str) -> Result<Connection> {
        match self
            .connections
            .remove(address)
            .filter(|it| it.replace_at.is_none_or(|at| host.now().mono < at))
        {
            Some(connection) => Ok(connection),
            None => Connection::open(host, &self.settings, address).await,
        }
    }

    /// Returns the connection that the next request to a broker will use.
    pub(crate) async fn connection(&mut self, host: &Host, address: &Rc<str>) -> Result<&mut Connection> {
        let connection = self.take_connection(host, address).await?;
        Ok(self.connections.entry(Rc::clone(address)).or_insert(connection))
    }

    /// Sends a request to a broker. The connection is kept only if that completes.
    pub(crate) async fn send<'a, R: Request<'a>>(
        &mut self,
        host: &Host,
        address: &Rc<str>,
        request: &R,
    ) -> Result<Reply> {
        let mut connection = self.take_connection(host, address).await?;
        let hint = if self.settings.source.login.is_none() {
            "; the source may need a user and password"
        } else {
            ""
        };
        let reply = connection.send(host, request).await;
        let reply = reply.map_err(|error| format!("{} to {address} has failed: {error}{hint}", R::API))?;
        self.connections.insert(Rc::clone(address), connection);
        Ok(reply)
    }

    /// Returns the metadata from the first broker that responds for the cluster `expected`.
    pub(crate) async fn metadata(&mut self, host: &Host, expected: Option<&str>) -> Result<Metadata> {
        let mut addresses: Vec<Rc<str>> =
            self.settings.source.brokers.iter().map(|address| address.as_str().into()).collect();
        let others: Vec<_> = self.known.iter().filter(|known| !addresses.contains(known)).cloned().collect();
        addresses.extend(others);
        addresses.sort_by_key(|address| !self.connections.contains_key(address));
        let mut first_error = None;
        for address in addresses {
            match self
                .send(host, &address, &all_topics())
                .await
                .and_then(|reply| parse_metadata(&reply, &address))
            {
                Ok(metadata) if expected.is_none_or(|cluster| cluster == metadata.cluster) => {
                    self.known.clone_from(&metadata.brokers);
                    return Ok(metadata);
                }
                Ok(Metadata { cluster, .. }) => {
                    self.connections.remove(&address);
                    first_error.get_or_insert(format!("{address} now belongs to another cluster, {cluster}; if that is the source, restored from a backup, run `ringmain mirror create` again"));
                }
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| "the source has no address".to_owned()))
    }

    /// Looks up an offset in each of `partitions`, at their leaders. All have a result.
    pub(crate) async fn offsets(
        &mut self,
        host: &Host,
        partitions: &[(Name, Leader)],
        position: Position,
    ) -> SortedMap<Name, Result<Offset>> {
        let mut by_broker: SortedMap<&Rc<str>, SortedMap<&Name, i32>> = SortedMap::new();
        for (name, Leader { address, epoch }) in partitions {
            by_broker.entry(address).or_default().insert(name, *epoch);
        }
        let mut offsets = SortedMap::new();
        for (address, mut epochs) in by_broker {
            // Only its own node knows the epoch of a partition with one replica.
            if matches!(position, Position::LogEnd) && epochs.values().any(|&epoch| epoch < 0) {
                let reply = self.send(host, address, &all_topics()).await;
                let metadata = reply.and_then(|reply| parse_metadata(&reply, address)).ok();
                for (name, epoch) in epochs.iter_mut().filter(|(_, epoch)| **epoch < 0) {
                    *epoch = metadata
                        .as_ref()
                        .and_then(|it| it.leader(name).ok())
                        .map_or(*epoch, |leader| leader.epoch);
                }
            }
            let found = self.offsets_at(host, address, &epochs, position).await;
            for name in epochs.into_keys() {
                let offset = found.as_ref().map_err(Clone::clone).and_then(|found| {
                    let &(code, offset) =
                        found.get(name).ok_or("the source has left the partition out of a response")?;
                    check(code, "the partition's offsets")?;
                    let is_known = offset >= 0 || matches!(position, Position::Time(_));
                    is_known
                        .then_some(Offset(offset))
                        .ok_or_else(|| "the source's leader is not ready".to_owned())
                });
                offsets.insert(name.clone(), offset);
            }
        }
        offsets
    }

    async fn offsets_at(
        &mut self,
        host: &Host,
        address: &Rc<str>,
        epochs: &SortedMap<&Name, i32>,
        position: Position,
    ) -> Result<SortedMap<Name, (ErrorCode, i64)>> {
        let topics = by_topic(epochs.iter().map(|((topic, index), &epoch)| (&**topic, (*index, epoch))));
        let mut found = SortedMap::new();
        let (timestamp, isolation_level) = match position {
            Position::Start => (-2, 0),
            Position::Time(time) => (time, 0),
            Position::StableEnd => (-1, 1),
            Position::HighWatermark => (-1, 0),
            // The current epoch ends at the log end.
            Position::LogEnd => {
                let partition = |(partition, epoch)| OffsetForLeaderPartition {
                    partition,
                    current_leader_epoch: epoch,
                    leader_epoch: epoch,
                };
                let topics = topics.map(|(topic, all)| OffsetForLeaderTopic {
                    topic,
                    partitions: all.into_iter().map(partition).collect(),
                });
                let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
                let reply = self.send(host, address, &request).await?;
                for topic in reply.decode::<OffsetForLeaderEpochResponse<'_>>()?.topics {
                    let name: Rc<str> = topic.topic.into();
                    found.extend(
                        topic
                            .partitions
                            .iter()
                            .map(|it| ((Rc::clone(&name), it.partition), (it.error_code, it.end_offset))),
                    );
                }
                return Ok(found);
            }
        };
        let partition = |(partition_index, current_leader_epoch)| ListOffsetsPartition {
            partition_index,
            current_leader_epoch,
            timestamp,
        };
        let topics = topics.map(|(name, all)| ListOffsetsTopic {
            name,
            partitions: all.into_iter().map(partition).collect(),
        });
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level,
            topics: topics.collect(),
            timeout_ms: 20_000,
        };
        let reply = self.send(host, address, &request).await?;
        for topic in reply.decode::<ListOffsetsResponse<'_>>()?.topics {
            let name: Rc<str> = topic.name.into();
            found.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| ((Rc::clone(&name), it.partition_index), (it.error_code, it.offset))),
            );
        }
        Ok(found)
    }
}

fn all_topics() -> MetadataRequest<'static> {
    MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() }
}

fn parse_metadata(reply: &Reply, origin: &Rc<str>) -> Result<Metadata> {
    let response: MetadataResponse<'_> = reply.decode()?;
    check(response.error_code, "its metadata")?;
    let address = |host: &str, port| {
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    };
    let brokers: SortedMap<i32, Rc<str>> = response
        .brokers
        .iter()
        .map(|broker| (broker.node_id, address(&broker.host, broker.port).into()))
        .collect();
    let mut topics = SortedMap::new();
    for topic in response.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let mut leaders = vec![None; topic.partitions.len()];
        for partition in &topic.partitions {
            if let Some(leader) =
                usize::try_from(partition.partition_index).ok().and_then(|index| leaders.get_mut(index))
            {
                let address = brokers.get(&partition.leader_id).cloned();
                *leader = address.map(|address| Leader { address, epoch: partition.leader_epoch });
            }
        }
        topics.extend(topic.name.map(|name| (name.into(), SourceTopic { id: topic.topic_id, leaders })));
    }
    let cluster = response.cluster_id.unwrap_or_default().into_owned();
    Ok(Metadata { cluster, origin: Rc::clone(origin), brokers: brokers.into_values().collect(), topics })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_coordinates_nothing_only_if_all_offsets_have_other_leaders() {
        let is_idle = |topic: &str, leaders: &[Option<&str>]| {
            let leaders = leaders
                .iter()
                .map(|it| it.map(|address| Leader { address: address.into(), epoch: 0 }))
                .collect();
            let topics =
                SortedMap::from_iter([(topic.into(), SourceTopic { id: TopicId::default(), leaders })]);
            Metadata { cluster: String::new(), origin: "a".into(), brokers: Vec::new(), topics }
                .coordinates_nothing("b")
        };
        assert!(is_idle(OFFSETS_TOPIC, &[Some("a"), Some("c")]));
        assert!(
            !is_idle(OFFSETS_TOPIC, &[Some("a"), Some("b")]) && !is_idle(OFFSETS_TOPIC, &[Some("a"), None])
        );
        assert!(!is_idle("orders", &[Some("a")]));
    }
}
