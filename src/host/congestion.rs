//! Producers whose batches find no room before more has been settled: they wait for a while instead of being refused, and
//! what a connection has sent behind such a batch stays in its socket. What other shards and nodes have sent on waits here.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{PartitionId, ShardId};

use super::ShardHost;
use super::mail::{Mail, RequestNumber};
use crate::data::produce::is_too_large;
use crate::data::{Acks, ForwardedBatch};
use crate::peer::Peer;

/// How long a request waits before it is refused: far longer than settling takes, far shorter than clients wait.
const TIMEOUT: Duration = Duration::from_secs(5);
/// What was sent on may take so much memory while it waits. Beyond that, what has waited longest goes to the store, which takes or
/// refuses it: if the newest did, it would overtake what its producer has sent before.
const SENT_ON_BYTES_MAX: usize = 16 << 20;

/// Who waits for room in the store of one shard.
#[derive(Debug, Default)]
pub(crate) struct Congestion {
    /// In the order of their coming.
    waiting: VecDeque<Waiting>,
    /// Was the first to wait, and is looked at again.
    admitted: Option<Admitted>,
    /// Were the first to wait, and then had to wait for another shard.
    passed: BTreeSet<ConnectionId>,
    /// Bytes of what was sent on and waits.
    sent_on_bytes: usize,
    /// Requests that have waited so far.
    waits: u64,
}

/// Batches that came to another shard or node first.
#[derive(Debug)]
pub(crate) enum SentOn {
    /// To another shard of this node, as a part of that request.
    Shard {
        /// Which one.
        shard: ShardId,
        /// Its number there.
        request: RequestNumber,
        /// What its producer waits for.
        acks: Acks,
        /// Those for partitions of this shard.
        batches: Vec<ForwardedBatch>,
    },
    /// To another node.
    Peer {
        /// Its shard.
        peer: Peer,
        /// Its number there.
        request: u64,
        /// Where it goes.
        partition: PartitionId,
        /// What its producer waits for.
        acks: Acks,
        /// As its producer has sent it.
        batch: Bytes,
    },
}

/// Who waits.
#[derive(Debug)]
enum Who {
    Connection(ConnectionId),
    SentOn(SentOn),
}

#[derive(Clone, Copy, Debug)]
struct Admitted {
    connection: ConnectionId,
    /// It has waited for too long: nothing that it has sent waits any longer, or its client would hear of the refusal only
    /// after as long again for each request behind it.
    is_overdue: bool,
}

#[derive(Debug)]
struct Waiting {
    who: Who,
    /// What the store needs room for.
    bytes: usize,
    /// When it is refused, if there is no room then.
    due: Mono,
}

impl Congestion {
    /// When the first to wait is looked at again, whether there is room or not.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.waiting.front().map(|first| first.due)
    }

    /// How many requests have had to wait.
    pub(crate) const fn waits(&self) -> u64 {
        self.waits
    }

    /// What was sent on and waits, with the batches in it that the store needs no room for. Those of connections are in their frames.
    pub(crate) const fn memory(&self) -> MemoryOwner {
        MemoryOwner { name: "waiting_batches", bytes: self.sent_on_bytes, bytes_max: Some(SENT_ON_BYTES_MAX) }
    }

    /// Whether the next request of `connection`, with batches of `bytes`, has to wait; [`Congestion::admit`] tells when it
    /// no longer has to. Nobody is served before those who came first.
    fn must_wait(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        bytes: usize,
        has_room: impl FnOnce(usize) -> bool,
    ) -> bool {
        if self.passed.remove(&connection) {
            return false;
        }
        if let Some(admitted) = self.admitted.filter(|admitted| admitted.connection == connection) {
            self.admitted = Some(admitted).filter(|admitted| admitted.is_overdue);
            return false;
        }
        if self.waiting.is_empty() && has_room(bytes) {
            return false;
        }
        if !self.waiting.iter().any(|waiting| waiting.is_of(connection)) {
            self.push(now, Who::Connection(connection), bytes);
        }
        true
    }

    /// The next request of `connection` has to wait for another shard. If it was its turn here, it does not wait here again: while both
    /// are busy, it would go from one queue to the other for ever.
    pub(crate) fn keep_turn(&mut self, connection: ConnectionId) {
        if self.admitted.take_if(|admitted| admitted.connection == connection).is_some() {
            self.passed.insert(connection);
        }
    }

    /// Whether `bytes` that were sent on have to wait.
    fn must_hold(&self, bytes: usize, has_room: impl FnOnce(usize) -> bool) -> bool {
        bytes > 0 && !(self.waiting.is_empty() && has_room(bytes))
    }

    /// Whether something that was sent on for `partition` waits. What comes later must not overtake it, even if another node leads the
    /// partition and it needs no room.
    fn holds(&self, partition: PartitionId) -> bool {
        self.waiting.iter().any(|waiting| waiting.who.has_sent_on(partition))
    }

    /// They wait.
    fn hold(&mut self, now: Mono, sent_on: SentOn, bytes: usize) {
        let who = Who::SentOn(sent_on);
        self.sent_on_bytes += who.held_bytes();
        self.push(now, who, bytes);
    }

    fn push(&mut self, now: Mono, who: Who, bytes: usize) {
        self.waiting.push_back(Waiting { who, bytes, due: now + TIMEOUT });
        self.waits += 1;
    }

    /// The first to wait, if there is room for its batches now, or it has waited for too long.
    fn admit(&mut self, now: Mono, has_room: impl FnOnce(usize) -> bool) -> Option<Who> {
        let Waiting { who, due, .. } = self
            .waiting
            .pop_front_if(|first| first.due <= now || first.bytes == 0 || has_room(first.bytes))?;
        if let Who::Connection(connection) = who {
            self.admitted = Some(Admitted { connection, is_overdue: due <= now });
        }
        self.sent_on_bytes -= who.held_bytes();
        Some(who)
    }

    /// What was sent on first, if too much of that waits.
    fn take_excess(&mut self) -> Option<Who> {
        if self.sent_on_bytes <= SENT_ON_BYTES_MAX {
            return None;
        }
        let first = self.waiting.iter().position(|waiting| matches!(waiting.who, Who::SentOn(_)))?;
        let Waiting { who, .. } = self.waiting.remove(first)?;
        self.sent_on_bytes -= who.held_bytes();
        Some(who)
    }

    /// `connection` has closed, or the request that it may have waited with needs no room any more: what it sends next has a turn of its
    /// own.
    pub(crate) fn forget(&mut self, connection: ConnectionId) {
        self.waiting.retain(|waiting| !waiting.is_of(connection));
        self.passed.remove(&connection);
        self.admitted =
            self.admitted.filter(|admitted| admitted.connection != connection || admitted.is_overdue);
    }

    /// The connection on which `lost` asks has ended: it has given up what it had sent on, and its clients ask again. While that stands
    /// it waits for answers, even if it is silent or this node's connection to it is lost.
    pub(crate) fn forget_peer(&mut self, lost: Peer) {
        self.waiting.retain(|Waiting { who, .. }| {
            let is_lost = matches!(who, Who::SentOn(SentOn::Peer { peer, .. }) if *peer == lost);
            self.sent_on_bytes -= if is_lost { who.held_bytes() } else { 0 };
            !is_lost
        });
    }
}

impl Who {
    /// Memory of the batches that wait here.
    fn held_bytes(&self) -> usize {
        match self {
            Self::Connection(_) => 0,
            Self::SentOn(SentOn::Shard { batches, .. }) => batches.iter().map(|sent| sent.batch.len()).sum(),
            Self::SentOn(SentOn::Peer { batch, .. }) => batch.len(),
        }
    }

    /// Whether a batch for `partition` is among what was sent on.
    fn has_sent_on(&self, partition: PartitionId) -> bool {
        match self {
            Self::Connection(_) => false,
            Self::SentOn(SentOn::Shard { batches, .. }) => {
                batches.iter().any(|sent| sent.partition == partition)
            }
            Self::SentOn(SentOn::Peer { partition: waiting, .. }) => *waiting == partition,
        }
    }
}

impl Waiting {
    fn is_of(&self, connection: ConnectionId) -> bool {
        matches!(self.who, Who::Connection(waiting) if waiting == connection)
    }
}

impl ShardHost {
    /// Whether a produce request with `bytes` for partitions of this shard has to wait for room.
    pub(crate) fn must_wait_for_room(&mut self, now: Mono, connection: ConnectionId, bytes: usize) -> bool {
        if bytes == 0 {
            // Another node may lead its partitions since it began to wait.
            self.congestion.forget(connection);
            return false;
        }
        self.congestion.must_wait(now, connection, bytes, |bytes| self.store.has_room_for(bytes))
    }

    /// Looks again at the requests that there is room for now.
    pub(crate) fn resume_producers(&mut self, now: Now, effects: &mut Effects<Mail>) {
        while let Some(who) = self.congestion.admit(now.mono, |bytes| self.store.has_room_for(bytes)) {
            self.resume_producer(now, who, effects);
        }
    }

    fn resume_producer(&mut self, now: Now, who: Who, effects: &mut Effects<Mail>) {
        match who {
            Who::Connection(id) => {
                self.resume_connection(now, id, effects);
                // It may have gone, or have too many answers due to be read.
                self.congestion.admitted = None;
            }
            Who::SentOn(SentOn::Shard { shard, request, acks, batches }) => {
                self.produce_for(now, shard, request, acks, &batches, effects);
            }
            Who::SentOn(SentOn::Peer { peer, request, partition, acks, batch }) => {
                self.produce_for_peer(now, peer, request, partition, acks, &batch);
            }
        }
    }

    /// `sent_on` waits until there are `bytes` of room.
    fn hold(&mut self, now: Now, sent_on: SentOn, bytes: usize, effects: &mut Effects<Mail>) {
        self.congestion.hold(now.mono, sent_on, bytes);
        while let Some(who) = self.congestion.take_excess() {
            self.resume_producer(now, who, effects);
        }
    }

    /// Another shard has sent batches on that its clients sent it.
    pub(super) fn handle_sent_by_shard(
        &mut self,
        now: Now,
        (shard, request): (ShardId, RequestNumber),
        acks: Acks,
        batches: Vec<ForwardedBatch>,
        effects: &mut Effects<Mail>,
    ) {
        let bytes = batches.iter().map(|sent| self.bytes_for_store(sent.partition, &sent.batch)).sum();
        if self.congestion.must_hold(bytes, |bytes| self.store.has_room_for(bytes))
            || batches.iter().any(|sent| self.congestion.holds(sent.partition))
        {
            self.hold(now, SentOn::Shard { shard, request, acks, batches }, bytes, effects);
        } else {
            self.produce_for(now, shard, request, acks, &batches, effects);
        }
    }

    /// Another node has sent a batch on.
    pub(crate) fn handle_sent_by_peer(
        &mut self,
        now: Now,
        (peer, request): (Peer, u64),
        partition: PartitionId,
        acks: Acks,
        batch: &[u8],
        effects: &mut Effects<Mail>,
    ) {
        let bytes = self.bytes_for_store(partition, batch);
        if self.congestion.must_hold(bytes, |bytes| self.store.has_room_for(bytes))
            || self.congestion.holds(partition)
        {
            let batch = Bytes::copy_from_slice(batch);
            self.hold(now, SentOn::Peer { peer, request, partition, acks, batch }, bytes, effects);
        } else {
            self.produce_for_peer(now, peer, request, partition, acks, batch);
        }
    }

    /// What a batch takes of this shard's store: nothing where another node leads its partition, or where no topic takes it.
    pub(crate) fn bytes_for_store(&self, partition: PartitionId, batch: &[u8]) -> usize {
        if is_too_large(batch) || self.is_left_to_others(partition) { 0 } else { batch.len() }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_shard::effect::Effect;
    use ringmain_shard::event::{Event, Listener, Received};
    use ringmain_shard::host::Host;
    use ringmain_wire::ids::{NodeId, PartitionIndex, TimestampMs, TopicId};
    use ringmain_wire::native::frame::Api;
    use ringmain_wire::native::messages::{ProducePart, ProduceRequest};
    use ringmain_wire::peer::{Hello, VERSION, VERSION_MIN};

    use super::*;
    use crate::data::Order;
    use crate::host::mail::{PRODUCES_MAX, Question, ShardReport};
    use crate::host::peers::Asking;
    use crate::host::testing::{TestNode, config, request};
    use crate::peer::{Introduction, Kind, LinkEvent, Links, Loss, PeerAddress, encode};

    const NOW: Mono = Mono(0);

    fn connection(slot: u32) -> ConnectionId {
        ConnectionId { slot, generation: 0 }
    }

    fn peer(node: u32) -> Peer {
        Peer { node: NodeId(node), shard: ShardId(0) }
    }

    /// A batch that another node has sent on waits.
    fn hold(congestion: &mut Congestion, node: u32, request: u64, bytes: usize) {
        let (partition, acks, batch) = (PartitionId::METADATA, Acks::All, Bytes::from(vec![0; bytes]));
        let sent_on = SentOn::Peer { peer: peer(node), request, partition, acks, batch };
        congestion.hold(NOW, sent_on, bytes);
    }

    /// The connection that may go on, or the request of another node.
    fn admit(congestion: &mut Congestion, now: Mono, has_room: impl FnOnce(usize) -> bool) -> Option<u32> {
        congestion.admit(now, has_room).map(number)
    }

    fn number(who: Who) -> u32 {
        match who {
            Who::Connection(connection) => connection.slot,
            Who::SentOn(SentOn::Peer { request, .. }) => request as u32,
            Who::SentOn(sent_on) => panic!("{sent_on:?}"),
        }
    }

    #[test]
    fn those_who_wait_are_served_in_the_order_of_their_coming() {
        let mut congestion = Congestion::default();
        assert!(!congestion.must_wait(NOW, connection(0), 10, |_| true));
        for slot in 0..3 {
            assert!(congestion.must_wait(NOW, connection(slot), 10, |_| slot > 0));
            assert!(congestion.must_wait(NOW, connection(slot), 10, |_| true), "asked again, it still waits");
        }
        assert_eq!(admit(&mut congestion, NOW, |_| false), None);
        for slot in 0..3 {
            assert_eq!(admit(&mut congestion, NOW, |bytes| bytes == 10), Some(slot));
            assert!(!congestion.must_wait(NOW, connection(slot), 10, |_| false));
            assert!(
                congestion.must_wait(NOW, connection(slot), 20, |_| true),
                "its next request, behind the others"
            );
        }
        assert_eq!(congestion.waits(), 6);
    }

    #[test]
    fn nobody_waits_for_ever() {
        let mut congestion = Congestion::default();
        assert!(congestion.must_wait(NOW, connection(0), 10, |_| false));
        assert_eq!(congestion.deadline(), Some(NOW + TIMEOUT));
        assert_eq!(admit(&mut congestion, Mono(1), |_| false), None);
        assert_eq!(admit(&mut congestion, NOW + TIMEOUT, |_| false), Some(0));
        for _ in 0..2 {
            assert!(
                !congestion.must_wait(NOW + TIMEOUT, connection(0), 10, |_| false),
                "the store refuses it"
            );
        }
        assert_eq!(congestion.deadline(), None);
    }

    #[test]
    fn who_has_gone_holds_nobody_up() {
        let mut congestion = Congestion::default();
        for slot in 0..2 {
            assert!(congestion.must_wait(NOW, connection(slot), 10 - slot as usize, |_| false));
        }
        congestion.forget(connection(0));
        assert_eq!(admit(&mut congestion, NOW, |bytes| bytes == 9), Some(1));
    }

    #[test]
    fn who_needs_no_room_any_more_waits_anew_with_what_it_sends_next() {
        let mut host = ShardHost::new(config(ShardId(0), 1));
        let later = NOW + Duration::from_secs(4);
        assert!(host.congestion.must_wait(NOW, connection(0), 10, |_| false));
        assert!(!host.must_wait_for_room(later, connection(0), 0), "another node leads its partition by now");
        assert!(host.congestion.must_wait(later, connection(0), 20, |_| false));
        assert_eq!(host.congestion.deadline(), Some(later + TIMEOUT));
        assert_eq!(admit(&mut host.congestion, later, |bytes| bytes == 20), Some(0));
        assert!(!host.must_wait_for_room(later, connection(0), 0));
        assert!(
            host.congestion.must_wait(later, connection(0), 30, |_| false),
            "its turn was that of another one"
        );
    }

    #[test]
    fn what_other_nodes_have_sent_on_waits_among_the_others() {
        let mut congestion = Congestion::default();
        assert!(!congestion.must_hold(10, |_| true));
        assert!(congestion.must_hold(10, |_| false));
        hold(&mut congestion, 1, 7, 10);
        assert!(congestion.must_wait(NOW, connection(0), 10, |_| true), "it has come later");
        assert!(congestion.must_hold(10, |_| true), "so have these");
        hold(&mut congestion, 2, 8, 20);
        hold(&mut congestion, 1, 9, SENT_ON_BYTES_MAX - 30);
        congestion.forget_peer(peer(2));
        assert!(congestion.must_hold(20, |_| false));
        assert_eq!(admit(&mut congestion, NOW, |bytes| bytes == 10), Some(7));
        assert_eq!(admit(&mut congestion, NOW, |_| true), Some(0));
        assert_eq!(admit(&mut congestion, NOW, |_| false), None);
        assert_eq!(admit(&mut congestion, NOW + TIMEOUT, |_| false), Some(9));
        assert_eq!(congestion.sent_on_bytes, 0);
    }

    #[test]
    fn what_a_node_has_sent_on_waits_until_its_own_connection_ends() {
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
        hold(&mut host.congestion, 2, 7, 10);

        // It is silent for a while, and this node's connection to it is lost. It still waits for answers.
        host.give_up_peer(now.mono, peer(2), &mut effects);
        let lost = LinkEvent::Lost { peer: peer(2), loss: Loss::Closed };
        host.handle_link_event(now.mono, lost, &mut effects);
        host.poll_links(now.mono, &mut effects);
        assert_eq!(host.congestion.sent_on_bytes, 10);
        host.handle(now, Event::Received { connection: theirs, data: Received::Lent(&[]) }, &mut effects);
        assert_eq!(host.congestion.sent_on_bytes, 0);
    }

    #[test]
    fn where_too_much_was_sent_on_the_store_is_asked_first_about_what_came_first() {
        let mut congestion = Congestion::default();
        assert!(congestion.must_wait(NOW, connection(0), 10, |_| false));
        for request in 1..=3 {
            assert!(congestion.must_hold(SENT_ON_BYTES_MAX / 2, |_| true), "{request} overtakes nobody");
            hold(&mut congestion, 1, request, SENT_ON_BYTES_MAX / 2);
        }
        assert_eq!(congestion.take_excess().map(number), Some(1));
        assert!(congestion.take_excess().is_none());
    }

    #[test]
    fn what_needs_no_room_overtakes_nothing_for_its_partition() {
        let mut host = ShardHost::new(config(ShardId(0), 2));
        hold(&mut host.congestion, 2, 7, 10);
        let now = Now { mono: NOW, wall: TimestampMs(0) };
        let other = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        for (partition, waiting) in [(other, 1), (PartitionId::METADATA, 3)] {
            // An empty batch takes as little of the store as one whose partition another node leads.
            let batches = vec![ForwardedBatch {
                place: 0,
                partition,
                order: Order::ByClient,
                sender: None,
                batch: Bytes::new(),
                arrived: NOW,
            }];
            host.handle_sent_by_shard(now, (ShardId(1), 8), Acks::All, batches, &mut Vec::new());
            host.handle_sent_by_peer(now, (peer(2), 8), partition, Acks::All, &[], &mut Vec::new());
            assert_eq!(host.congestion.waiting.len(), waiting);
        }
        assert!(host.congestion.admit(NOW, |_| true).is_some());
        assert!(host.congestion.admit(NOW, |_| false).is_some(), "they need no room and follow at once");
    }

    #[test]
    fn who_waits_here_and_for_another_shard_does_so_once() {
        let mut node = TestNode::new(2, |host| host);
        let client = node.greet(0);
        // Of two partitions in a row each shard has one.
        let part =
            |index| ProducePart { topic: TopicId([1; 16]), partition: PartitionIndex(index), length: 1 };
        let parts = vec![part(0), part(1)];
        let produce = request(Api::Produce, &ProduceRequest { acks: -1, timeout_ms: 30_000, parts }, &[0; 2]);
        let (now, mut effects) = (node.now, Vec::new());
        let host = node.shard_mut(0);
        let is_busy =
            |host: &mut ShardHost| host.congestion.must_wait(now.mono, connection(99), 10, |_| false);

        assert!(is_busy(host));
        let received = Event::Received { connection: client, data: Received::Lent(&produce) };
        host.handle(now, received, &mut effects);
        assert_eq!(host.congestion.waiting.len(), 2, "it waits here");
        (0..PRODUCES_MAX).for_each(|_| host.peers.handle_asked(ShardId(1), Asking::Produce));
        host.resume_producers(now, &mut effects);
        assert!(host.congestion.waiting.is_empty(), "it waits for the other shard");
        assert!(is_busy(host));
        host.peers.handle_over(ShardId(1), Asking::Produce);
        host.resume_connections(now, &mut effects);
        let is_sent_on =
            |effect: &Effect<Mail>| matches!(effect, Effect::Mail { mail: Mail::Produce { .. }, .. });
        assert!(effects.iter().any(is_sent_on), "{effects:?}");
    }

    #[test]
    fn all_that_waits_is_told_and_keeps_to_its_bound() {
        let mut host = ShardHost::new(config(ShardId(0), 2));
        let now = Now { mono: NOW, wall: TimestampMs(0) };
        let half = Bytes::from(vec![0; SENT_ON_BYTES_MAX / 2]);
        let mut effects = Vec::new();
        for (request, answers) in [(1, 0), (2, 1), (3, 2)] {
            let batch = |place| ForwardedBatch {
                place,
                partition: PartitionId::METADATA,
                order: Order::ByClient,
                sender: None,
                batch: half.clone(),
                arrived: NOW,
            };
            let batches = vec![batch(0), batch(1)];
            // Another node leads one of the partitions: the store needs no room for that.
            host.hold(
                now,
                SentOn::Shard { shard: ShardId(1), request, acks: Acks::All, batches },
                half.len(),
                &mut effects,
            );
            assert_eq!(effects.len(), answers, "what came first is answered");
            let ShardReport::Stats(stats) = host.report(Question::Stats) else { panic!("asked for them") };
            let told = stats.memory.into_iter().find(|held| held.owner == "waiting_batches").unwrap();
            assert_eq!((told.bytes, told.bytes_max), (2 * half.len() as u64, Some(SENT_ON_BYTES_MAX as u64)));
        }
    }
}
