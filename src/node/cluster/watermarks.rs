//! Queries leaders for the high watermark as soon as a fetch waits for a local follower's next record. A leader otherwise sends it only
//! with the next append or periodic check, which is late for local readers.

use core::time::Duration;

use ringmain_peer::{Kind, encode};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::peer::ReadOn;

use super::remote::RemoteRequest;
use crate::data::FetchedPart;
use crate::host::components::ShardState;

/// How long a leader waits for progress before it responds that there is none.
const WAIT_MS: u32 = 5_000;
/// A fetch that begins to wait this long after a query sends a new one, because the old one may end before the fetch does.
const RENEWED_AFTER: Duration = Duration::from_secs(4);
/// The timeout of a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// This shard's last query for each partition, with its request number. A query is remembered until it times out, even after its response
/// has arrived.
#[derive(Debug, Default)]
pub(crate) struct Watermarks {
    queries: SortedMap<PartitionId, (u64, WatermarkQuery)>,
}

/// A query for whether more of a partition is committed than this replica knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct WatermarkQuery {
    /// The leader's epoch.
    epoch: LeaderEpoch,
    /// Records below this offset are known to be committed.
    offset: Offset,
    requested_at: Mono,
}

impl Watermarks {
    /// Whether the same query was sent recently. If it already has a response, this replica lacks the records, and repeating it would not
    /// help.
    fn has_requested(&self, partition: PartitionId, request: &WatermarkQuery) -> bool {
        self.queries.get(&partition).is_some_and(|(_, last)| {
            (last.epoch, last.offset) == (request.epoch, request.offset)
                && request.requested_at < last.requested_at + RENEWED_AFTER
        })
    }

    /// Forgets a query that has ended.
    pub(super) fn forget(&mut self, partition: PartitionId, request: u64) {
        if self.queries.get(&partition).is_some_and(|(last, _)| *last == request) {
            self.queries.remove(&partition);
        }
    }
}

impl ShardState {
    /// For each partition that a sub-fetch waits on and that has a local follower, asks the leader to report when more is committed.
    pub(crate) fn query_watermarks(&mut self, positions: &[(PartitionId, Offset)]) {
        for &(partition, _) in positions {
            let Some(cluster) = &self.cluster else { return };
            let replica = self.store.partition(partition).filter(|replica| !replica.is_led_here());
            let Some((replica, epoch)) = replica.zip(cluster.replicas.epoch(partition)) else { continue };
            let offset = replica.high_watermark();
            let query = WatermarkQuery { epoch, offset, requested_at: cluster.now };
            if cluster.watermarks.has_requested(partition, &query) {
                continue;
            }
            let Ok(Some(leader)) = self.remote_leader(partition) else { continue };
            let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else { return };
            let request = cluster.remote.next_number();
            let (bytes_max, leader_epoch, wait_ms) = (0, epoch, WAIT_MS);
            let body = ReadOn { request, partition, offset, bytes_max, leader_epoch, wait_ms };
            // A leader that cannot be queried now still notifies its followers later.
            if links.send(leader, encode(Kind::Read, &body, [])).is_ok() {
                if let Some((last, _)) = cluster.watermarks.queries.insert(partition, (request, query)) {
                    cluster.remote.respond(last, |_| true);
                }
                let due = cluster.now + QUERY_TIMEOUT;
                cluster.remote.insert(request, leader, due, RemoteRequest::Watermark(partition));
            }
        }
    }

    /// Handles a leader's response. Returns false if the request was for records, or has been superseded.
    pub(super) fn handle_watermark(&mut self, request: u64, fetched: &FetchedPart) -> bool {
        let Some(cluster) = &mut self.cluster else { return false };
        let Some(&RemoteRequest::Watermark(partition)) = cluster.remote.get(request) else { return false };
        let Some(&(_, query)) = cluster.watermarks.queries.get(&partition) else { return false };
        let WatermarkQuery { epoch, offset, requested_at } = query;
        if fetched.error.is_none() && fetched.high_watermark > offset {
            cluster.replicas.handle_committed(partition, epoch, fetched.high_watermark, &mut self.store);
        } else if cluster.now >= requested_at + RENEWED_AFTER && self.store.is_watched(partition) {
            // Nothing was committed for the whole wait, and some fetches are still waiting.
            self.query_watermarks(&[(partition, offset)]);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_peer::{Introduction, Links, PeerAddress, Proof};
    use ringmain_shard::effect::{Effect, Effects};
    use ringmain_shard::event::{ConnectionId, Received};
    use ringmain_shard::replica::message::Entry;
    use ringmain_shard::replica::position::Position;
    use ringmain_wire::ids::{NodeId, PartitionIndex, TopicId};
    use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
    use ringmain_wire::native::messages::{FetchPart, FetchRequest};
    use ringmain_wire::peer::{VERSION, Welcome};

    use super::*;
    use crate::cluster::testing::{append, follower, grant_lease, orders_entry, report};
    use crate::host::mail::Mail;
    use crate::host::testing::{TestNode, request};

    const ID: PartitionId = PartitionId::new(TopicId([2; 16]), PartitionIndex(0));
    /// The connection to the only shard of node 2.
    const LINK: ConnectionId = ConnectionId { slot: u32::MAX, generation: 0 };

    /// Connects the first shard of node 1 with node 2.
    fn connect(node: &mut TestNode) {
        let of = |node| Introduction { node: NodeId(node), ports: vec![1], ..Introduction::default() };
        let address = PeerAddress { node: NodeId(2), host: "broker".to_owned(), port: 1 };
        let (now, mut links) = (node.now.mono, Links::new(of(1), vec![address]));
        let mut effects: Effects<Mail> = Vec::new();
        links.poll(now, &mut effects);
        let dial = effects.drain(..).find_map(|effect| match effect {
            Effect::Connect { dial, .. } => Some(dial),
            _ => None,
        });
        links.handle_connected(now, dial.unwrap(), LINK, Proof::Plain, &mut effects);
        links.handle_sent(LINK, Vec::new());
        let welcome = encode(Kind::Welcome, &Welcome { version: VERSION, from: of(2) }, []).concat();
        assert!(links.handle_received(now, LINK, Received::Lent(&welcome), &mut effects).is_none());
        node.shard_mut(0).state.links = Some(links);
    }

    /// Returns the requests sent to node 2 since the last call.
    fn read_requests(node: &mut TestNode) -> Vec<ReadOn> {
        let (sent, mut consumed, mut reads) = (node.take_sent(LINK), 0, Vec::new());
        while let Some((found, length)) = frame::split(&sent[consumed..], FRAME_BYTES_MAX_DEFAULT).unwrap() {
            if found.header.api == Kind::Read.number() {
                reads.push(frame::decode(found.body).unwrap());
            }
            consumed += length;
        }
        reads
    }

    /// Creates node 1, whose replica has a record that is not known to be committed.
    fn follower_of_a_record() -> TestNode {
        let (mut node, voters) = follower();
        connect(&mut node);
        (0..2).for_each(|shard| grant_lease(node.shard_mut(shard)));
        node.apply(&Record::CreateTopic {
            id: ID.topic,
            name: "sales".to_owned(),
            partitions: 1,
            replication_factor: 2,
            configs: Vec::new(),
            assignment: None,
        });
        let begun = Entry::EpochStart { epoch: LeaderEpoch(4), voters };
        let record = append(Position::default(), vec![begun, orders_entry()], Offset::ZERO);
        report(&mut node, ID, 4, record);
        node
    }

    /// Starts a fetch that waits for records from `offset` on.
    fn fetch(node: &mut TestNode, offset: i64, bytes_min: u32) -> ConnectionId {
        let client = node.greet(0);
        node.take_sent(client);
        let part = FetchPart {
            topic: ID.topic,
            partition: ID.index,
            offset: Offset(offset),
            bytes_max: 1_000,
            leader_epoch: LeaderEpoch(-1),
        };
        let fetch = FetchRequest { wait_ms_max: 500, bytes_min, bytes_max: 1_000, parts: vec![part] };
        node.send(client, &request(Api::Fetch, &fetch, &[]));
        client
    }

    /// Delivers node 2's response to a request.
    fn respond(node: &mut TestNode, request: &ReadOn, high_watermark: i64) {
        let fetched = FetchedPart { high_watermark: Offset(high_watermark), ..FetchedPart::PENDING };
        assert!(node.shard_mut(0).state.handle_watermark(request.request, &fetched));
        // Triggers another iteration without advancing time.
        node.greet(0);
    }

    #[test]
    fn reader_at_the_end_of_a_replica_gets_a_record_once_the_leader_reports_it_committed() {
        let mut node = follower_of_a_record();
        let client = fetch(&mut node, 0, 1);
        assert!(node.take_sent(client).is_empty(), "its record may not be committed");
        let queries = read_requests(&mut node);
        let wanted =
            queries.iter().map(|read| (read.partition, read.offset, read.bytes_max, read.leader_epoch));
        assert_eq!(wanted.collect::<Vec<_>>(), [(ID, Offset::ZERO, 0, LeaderEpoch(4))]);

        respond(&mut node, &queries[0], 1);
        assert!(!node.take_sent(client).is_empty());
    }

    #[test]
    fn leader_is_not_queried_again_for_records_the_replica_lacks_or_for_each_record() {
        let mut node = follower_of_a_record();
        fetch(&mut node, 0, 1_000);
        let queries = read_requests(&mut node);
        respond(&mut node, &queries[0], 1);
        assert!(read_requests(&mut node).is_empty(), "one record is not enough for who waits");

        fetch(&mut node, 1, 1);
        let queries = read_requests(&mut node);
        assert_eq!(queries.len(), 1);
        respond(&mut node, &queries[0], 9);
        fetch(&mut node, 1, 1);
        assert!(read_requests(&mut node).is_empty(), "the copy is behind");
    }

    #[test]
    fn leader_is_queried_again_when_a_reader_waits_longer_than_the_leader() {
        let mut node = follower_of_a_record();
        fetch(&mut node, 0, 1);
        let queries = read_requests(&mut node);
        respond(&mut node, &queries[0], 0);
        assert!(read_requests(&mut node).is_empty(), "it answers at once while it stops");
        let cluster = node.shard_mut(0).state.cluster.as_mut().unwrap();
        cluster.now = cluster.now + RENEWED_AFTER;
        respond(&mut node, &queries[0], 0);
        assert_eq!(read_requests(&mut node).len(), 1);
    }

    #[test]
    fn leader_is_queried_once_until_something_changes_or_the_request_is_stale() {
        let at = |seconds| Mono(0) + Duration::from_secs(seconds);
        let request = WatermarkQuery { epoch: LeaderEpoch(4), offset: Offset(7), requested_at: at(1) };
        let mut watermarks = Watermarks::default();
        assert!(!watermarks.has_requested(ID, &request));
        watermarks.queries.insert(ID, (1, request));
        assert!(watermarks.has_requested(ID, &WatermarkQuery { requested_at: at(4), ..request }));
        let others = [
            WatermarkQuery { epoch: LeaderEpoch(5), ..request },
            // The response may already be in flight and cover only the earlier offset.
            WatermarkQuery { offset: Offset(8), ..request },
            WatermarkQuery { requested_at: at(5), ..request },
        ];
        assert!(others.iter().all(|other| !watermarks.has_requested(ID, other)));

        watermarks.queries.insert(ID, (2, others[1]));
        watermarks.forget(ID, 1);
        assert!(watermarks.has_requested(ID, &others[1]), "what was asked before matters no more");
        watermarks.forget(ID, 2);
        assert!(watermarks.queries.is_empty());
    }
}
