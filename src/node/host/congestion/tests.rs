use ringmain_peer::{Introduction, Kind, LinkEvent, Links, Loss, PeerAddress, encode};
use ringmain_shard::event::{Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_wire::ids::{NodeId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::peer::{Hello, VERSION, VERSION_MIN};

use super::*;
use crate::data::Order;
use crate::host::mail::{ShardQuery, ShardReport};
use crate::host::testing::config;

const NOW: Mono = Mono(0);

fn connection(slot: u32) -> ConnectionId {
    ConnectionId { slot, generation: 0 }
}

fn demand(bytes: usize) -> Demand {
    Demand { bytes, priority: Priority::Normal }
}

fn peer(node: u32) -> Peer {
    Peer { node: NodeId(node), shard: ShardId(0) }
}

/// Queues a batch that another node has forwarded.
fn hold(congestion: &mut Congestion, node: u32, request: u64, bytes: usize) {
    let (partition, acks, batch) = (PartitionId::METADATA, Acks::All, Bytes::from(vec![0; bytes]));
    let sent_on = ForwardedProduce::Peer { peer: peer(node), request, partition, acks, batch };
    congestion.hold(NOW, sent_on, demand(bytes));
}

/// Admits the next waiter and returns its connection slot, or its request number if another node forwarded it.
fn admit(congestion: &mut Congestion, now: Mono, fits: impl FnOnce(Demand) -> bool) -> Option<u32> {
    congestion.admit(now, |_| false, fits).map(number)
}

fn number(source: RequestSource) -> u32 {
    match source {
        RequestSource::Connection(connection) => connection.slot,
        RequestSource::ForwardedProduce(ForwardedProduce::Peer { request, .. }) => request as u32,
        RequestSource::ForwardedProduce(sent_on) => panic!("{sent_on:?}"),
    }
}

#[test]
fn waiters_are_served_in_arrival_order() {
    let mut congestion = Congestion::default();
    assert!(!congestion.must_wait(NOW, connection(0), demand(10), |_| true));
    for slot in 0..3 {
        assert!(congestion.must_wait(NOW, connection(slot), demand(10), |_| slot > 0));
        assert!(
            congestion.must_wait(NOW, connection(slot), demand(10), |_| true),
            "asked again, it still waits"
        );
    }
    assert_eq!(admit(&mut congestion, NOW, |_| false), None);
    for slot in 0..3 {
        assert_eq!(admit(&mut congestion, NOW, |first| first.bytes == 10), Some(slot));
        assert!(!congestion.must_wait(NOW, connection(slot), demand(10), |_| false));
        assert!(
            congestion.must_wait(NOW, connection(slot), demand(20), |_| true),
            "its next request, behind the others"
        );
    }
    assert_eq!(congestion.waits(), 6);
}

#[test]
fn no_waiter_waits_forever() {
    let mut congestion = Congestion::default();
    assert!(congestion.must_wait(NOW, connection(0), demand(10), |_| false));
    assert_eq!(congestion.deadline(), Some(NOW + TIMEOUT));
    assert_eq!(admit(&mut congestion, Mono(1), |_| false), None);
    assert_eq!(admit(&mut congestion, NOW + TIMEOUT, |_| false), Some(0));
    for _ in 0..2 {
        assert!(
            !congestion.must_wait(NOW + TIMEOUT, connection(0), demand(10), |_| false),
            "the store refuses it"
        );
    }
    assert_eq!(congestion.deadline(), None);
}

#[test]
fn disconnected_waiter_blocks_no_others() {
    let mut congestion = Congestion::default();
    for slot in 0..2 {
        assert!(congestion.must_wait(NOW, connection(slot), demand(10 - slot as usize), |_| false));
    }
    congestion.forget(connection(0));
    assert_eq!(admit(&mut congestion, NOW, |first| first.bytes == 9), Some(1));
}

#[test]
fn waiter_that_needs_no_more_capacity_requeues_with_its_next_request() {
    let mut host = ShardHost::new(config(ShardId(0), 1));
    let later = NOW + Duration::from_secs(4);
    assert!(host.data.congestion.must_wait(NOW, connection(0), demand(10), |_| false));
    assert!(
        !host.must_wait_for_capacity(later, connection(0), demand(0)),
        "another node leads its partition by now"
    );
    assert!(host.data.congestion.must_wait(later, connection(0), demand(20), |_| false));
    assert_eq!(host.data.congestion.deadline(), Some(later + TIMEOUT));
    assert_eq!(admit(&mut host.data.congestion, later, |first| first.bytes == 20), Some(0));
    assert!(!host.must_wait_for_capacity(later, connection(0), demand(0)));
    assert!(
        host.data.congestion.must_wait(later, connection(0), demand(30), |_| false),
        "its turn was that of another one"
    );
}

#[test]
fn forwarded_batches_wait_in_the_same_queue() {
    let mut congestion = Congestion::default();
    assert!(!congestion.must_queue(demand(10), |_| true));
    assert!(congestion.must_queue(demand(10), |_| false));
    hold(&mut congestion, 1, 7, 10);
    assert!(congestion.must_wait(NOW, connection(0), demand(10), |_| true), "it has come later");
    assert!(congestion.must_queue(demand(10), |_| true), "so have these");
    hold(&mut congestion, 2, 8, 20);
    hold(&mut congestion, 1, 9, FORWARDED_BYTES_MAX - 30);
    congestion.forget_peer(peer(2));
    assert!(congestion.must_queue(demand(20), |_| false));
    assert_eq!(admit(&mut congestion, NOW, |first| first.bytes == 10), Some(7));
    assert_eq!(admit(&mut congestion, NOW, |_| true), Some(0));
    assert_eq!(admit(&mut congestion, NOW, |_| false), None);
    assert_eq!(admit(&mut congestion, NOW + TIMEOUT, |_| false), Some(9));
    assert_eq!(congestion.forwarded_bytes, 0);
}

#[test]
fn forwarded_batches_wait_until_the_senders_own_connection_closes() {
    let of = |node| Introduction { node: NodeId(node), ports: vec![1], ..Introduction::default() };
    let address = PeerAddress { node: NodeId(2), host: "node-2".to_owned(), port: 1 };
    let mut host = ShardHost::new(config(ShardId(0), 1)).linked(Links::new(of(1), vec![address]));
    let (now, mut effects) = (Now { mono: Mono(1_000_000_000), wall: TimestampMs(0) }, Vec::new());
    let theirs = connection(0);
    let accepted =
        Event::Accepted { connection: theirs, listener: Listener::Peer, ends: None, encryption: None };
    host.handle(now, accepted, &mut effects);
    let (version_min, version_max) = (VERSION_MIN, VERSION);
    let hello = Hello { version_min, version_max, node: NodeId(1), shard: ShardId(0), from: of(2) };
    let hello = encode(Kind::Hello, &hello, []).concat();
    host.handle(now, Event::Received { connection: theirs, data: Received::Lent(&hello) }, &mut effects);
    hold(&mut host.data.congestion, 2, 7, 10);

    // The peer is silent for a while, and this node's connection to it is lost. The peer still waits for responses.
    host.abandon_peer_requests(now.mono, peer(2), &mut effects);
    let lost = LinkEvent::Lost { peer: peer(2), loss: Loss::Closed };
    host.handle_link_event(now.mono, lost, &mut effects);
    host.poll_links(now.mono, &mut effects);
    assert_eq!(host.data.congestion.forwarded_bytes, 10);
    host.handle(now, Event::Received { connection: theirs, data: Received::Lent(&[]) }, &mut effects);
    assert_eq!(host.data.congestion.forwarded_bytes, 0);
}

#[test]
fn forwarding_overflow_offers_the_oldest_batch_to_the_store_first() {
    let mut congestion = Congestion::default();
    assert!(congestion.must_wait(NOW, connection(0), demand(10), |_| false));
    for request in 1..=3 {
        assert!(
            congestion.must_queue(demand(FORWARDED_BYTES_MAX / 2), |_| true),
            "{request} overtakes nobody"
        );
        hold(&mut congestion, 1, request, FORWARDED_BYTES_MAX / 2);
    }
    assert_eq!(congestion.take_excess().map(RequestSource::ForwardedProduce).map(number), Some(1));
    assert!(congestion.take_excess().is_none());
}

#[test]
fn batch_that_needs_no_capacity_keeps_its_partition_order() {
    let mut host = ShardHost::new(config(ShardId(0), 2));
    hold(&mut host.data.congestion, 2, 7, 10);
    let now = Now { mono: NOW, wall: TimestampMs(0) };
    let other = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
    for (partition, waiting) in [(other, 1), (PartitionId::METADATA, 3)] {
        // An empty batch needs as little store capacity as a batch whose partition another node leads.
        let batches = vec![ForwardedBatch {
            position: 0,
            partition,
            order: Order::ByClient,
            sender: None,
            batch: Bytes::new(),
            arrived: NOW,
        }];
        host.handle_forwarded_by_shard(now, (ShardId(1), 8), Acks::All, batches, &mut Vec::new());
        host.handle_forwarded_by_peer(now, (peer(2), 8), partition, Acks::All, &[], &mut Vec::new());
        assert_eq!(host.data.congestion.waiting.len(), waiting);
    }
    assert!(host.data.congestion.admit(NOW, |_| false, |_| true).is_some());
    assert!(
        host.data.congestion.admit(NOW, |_| false, |_| false).is_some(),
        "they need no room and follow at once"
    );
}

#[test]
fn all_waiting_work_is_reported_and_bounded() {
    let mut host = ShardHost::new(config(ShardId(0), 2));
    let now = Now { mono: NOW, wall: TimestampMs(0) };
    let half = Bytes::from(vec![0; FORWARDED_BYTES_MAX / 2]);
    let mut effects = Vec::new();
    for (request, responses) in [(1, 0), (2, 1), (3, 2)] {
        let batch = |position| ForwardedBatch {
            position,
            partition: PartitionId::METADATA,
            order: Order::ByClient,
            sender: None,
            batch: half.clone(),
            arrived: NOW,
        };
        let batches = vec![batch(0), batch(1)];
        // Another node leads one of the partitions, so the store needs no capacity for it.
        host.hold(
            now,
            ForwardedProduce::Shard { shard: ShardId(1), request, acks: Acks::All, batches },
            demand(half.len()),
            &mut effects,
        );
        assert_eq!(effects.len(), responses, "what came first is answered");
        let ShardReport::Stats(stats) = host.report(ShardQuery::Stats) else { panic!("asked for them") };
        let reported = stats.memory.into_iter().find(|held| held.owner == "waiting_batches").unwrap();
        assert_eq!(
            (reported.bytes, reported.bytes_max),
            (2 * half.len() as u64, Some(FORWARDED_BYTES_MAX as u64))
        );
    }
}

#[test]
fn a_full_window_holds_back_only_its_own_partition() {
    let [full, open] =
        [0, 1].map(|index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() });
    let mut congestion = Congestion::default();
    let requests = [(full, Priority::Bulk(full)), (full, Priority::Normal), (open, Priority::Bulk(open))];
    for (request, (partition, priority)) in (0..).zip(requests) {
        let peer = Peer { node: NodeId(2), shard: ShardId(0) };
        let forwarded =
            ForwardedProduce::Peer { peer, request, partition, acks: Acks::All, batch: Bytes::new() };
        congestion.hold(Mono(0), forwarded, Demand { bytes: 1, priority });
    }
    let admitted = [true, true, false, false].map(|is_full| {
        match congestion.admit(Mono(0), |id| is_full && id == full, |_| true)? {
            RequestSource::ForwardedProduce(ForwardedProduce::Peer { request, .. }) => Some(request),
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(admitted, [Some(2), None, Some(0), Some(1)]);
}
