//! An exhaustive check that the stream leaves to messages whatever elects, truncates or catches up.
//!
//! It runs the replicas themselves through every schedule that has at most two faults at any points of a fixed exchange of records. Each
//! schedule runs twice: once the receivers take what they can from the stream, and once they handle every frame as a message. Both runs
//! must be in the same state, and keep what they have acknowledged.

use bytes::Bytes;
use ringmain_wire::peer::{AppendHeader, LogPosition, ReplicaPosition};

use super::*;
use crate::replica::message::{Append, AppendResult, Body, Entry};
use crate::replica::position::Position;
use crate::replica::stream::{AppendStream, StreamFrame};

/// Which ends of the connections use the stream.
#[derive(Debug, Default)]
pub(super) struct Streaming {
    pub(super) sends: bool,
    pub(super) receives: bool,
    /// How many frames receivers have handled, and how many they have left to messages.
    taken: usize,
    declined: usize,
}

impl Streaming {
    /// Offers a message to its receiver as a frame of the stream, if it has one. Returns whether that has handled it.
    pub(super) fn try_receive(&mut self, now: Mono, from: usize, message: &Message, to: &mut Member) -> bool {
        let at = |round, Position { epoch, offset }| {
            let (partition, replica, position) =
                (message.partition, message.from.copy, LogPosition { epoch, offset });
            ReplicaPosition { partition, epoch: message.epoch, replica, round, position }
        };
        let mut batches = Vec::new();
        let frame = match message.body {
            _ if !self.receives => return false,
            Body::Append(ref append) => {
                for entry in &append.entries {
                    let Entry::Batch(batch) = entry else { return false };
                    batches.extend_from_slice(batch);
                }
                let header = AppendHeader {
                    previous: at(append.round, append.previous),
                    high_watermark: append.high_watermark,
                    log_start: append.log_start,
                    forgotten_upto: append.forgotten_upto,
                };
                StreamFrame::Append(header, &batches)
            }
            Body::Appended { round, response: AppendResult::Durable(position) } => {
                StreamFrame::Durable(at(round, position))
            }
            _ => return false,
        };
        let is_taken = to.replicas.handle_stream(now, peer(from), &frame, &mut to.store).is_some();
        *(if is_taken { &mut self.taken } else { &mut self.declined }) += 1;
        is_taken
    }
}

/// Puts a node's frames among the messages in flight, if it uses the stream.
pub(super) struct Frames<'a> {
    pub(super) from: usize,
    pub(super) under_way: Option<&'a mut Vec<(usize, usize, Message)>>,
}

impl Frames<'_> {
    fn send(&mut self, to: NodeId, frame: StreamFrame<'_>) -> bool {
        let message = frame.to_message(peer(self.from).node).unwrap().map(Bytes::copy_from_slice);
        self.under_way
            .as_mut()
            .map(|under_way| under_way.push((self.from, to.get() as usize, message)))
            .is_some()
    }
}

impl AppendStream for Frames<'_> {
    fn try_append(&mut self, to: NodeId, header: &AppendHeader, _: usize, batches: &[&[u8]]) -> bool {
        self.send(to, StreamFrame::Append(*header, &batches.concat()))
    }

    fn try_acknowledge(&mut self, to: NodeId, durable: &ReplicaPosition) -> bool {
        self.send(to, StreamFrame::Durable(*durable))
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Every node that considers itself the leader gets a record.
    Produce,
    /// The two oldest messages arrive.
    Deliver,
    /// Every disk completes its operations.
    Write,
    /// The oldest message is lost.
    Lose,
    /// The oldest message arrives, and again after the others.
    Repeat,
    /// The oldest append arrives with a further batch that its follower cannot append.
    Extend,
    /// The leader asks its followers to confirm it.
    Confirm,
    /// The leader begins to hand over its leadership.
    Leave,
    /// The first follower's connection is opened again, which begins a new round.
    Reconnect,
    /// That follower loses power.
    Crash,
    /// That follower finds its data damaged.
    Damage,
    /// The leader deletes the committed records.
    Delete,
    /// The followers elect one of them, while the leader is cut off and the messages in flight are delayed.
    Elect,
}

const EXCHANGE: [Step; 8] = {
    use Step::{Deliver, Produce, Write};
    [Produce, Deliver, Write, Produce, Deliver, Deliver, Write, Deliver]
};
const FAULTS: [Step; 10] = {
    use Step::{Confirm, Crash, Damage, Delete, Elect, Extend, Leave, Lose, Reconnect, Repeat};
    [Lose, Repeat, Extend, Confirm, Leave, Reconnect, Crash, Damage, Delete, Elect]
};

impl Cluster {
    fn take_step(&mut self, step: Step) {
        let now = self.now.mono;
        let leaders: Vec<_> = (0..NODES).filter(|&node| self.members[node].replicas.leads(ID)).collect();
        match step {
            Step::Produce => leaders.into_iter().for_each(|node| self.produce(node)),
            Step::Deliver => (0..2).for_each(|_| self.deliver_oldest()),
            Step::Write => (0..NODES).for_each(|node| while self.step(node) {}),
            Step::Lose => drop(self.under_way.drain(..self.under_way.len().min(1))),
            Step::Repeat => {
                self.under_way.extend(self.under_way.first().cloned());
                self.deliver_oldest();
            }
            Step::Extend => {
                if let Some((.., Message { body: Body::Append(append), .. })) = self.under_way.first_mut()
                    && let Some(last @ Entry::Batch(_)) = append.entries.last().cloned()
                {
                    append.entries.push(last);
                }
                self.deliver_oldest();
            }
            Step::Confirm => {
                self.members[0].replicas.start_leadership_check(ID);
                self.turn(0);
            }
            Step::Leave => self.leave(0),
            Step::Reconnect => {
                self.members[0].replicas.handle_connected(peer(1));
                self.turn(0);
            }
            Step::Crash => self.crash(1, true),
            Step::Damage => {
                self.members[1].replicas.handle_damage(ID);
                self.turn(1);
            }
            Step::Delete => {
                for node in leaders {
                    let store = &mut self.members[node].store;
                    let offset = store.partition(ID).unwrap().high_watermark();
                    store.move_log_start(ID, offset, None).unwrap();
                    while self.step(node) {}
                    self.turn(node);
                }
            }
            Step::Elect => {
                let delayed = core::mem::take(&mut self.under_way);
                self.members[0].is_cut_off = true;
                for member in &mut self.members[1..] {
                    member.replicas.handle_lost(now, peer(0), &mut member.store);
                }
                self.pass(1);
                self.settle();
                self.members[0].is_cut_off = false;
                self.members[1..]
                    .iter_mut()
                    .for_each(|it| it.replicas.handle_peer_activity(self.now.mono, peer(0)));
                self.under_way.extend(delayed);
            }
        }
    }

    fn deliver_oldest(&mut self) {
        if !self.under_way.is_empty() {
            let (from, to, message) = self.under_way.remove(0);
            self.hear(from, to, message);
        }
    }

    /// Describes all that the replicas know, store and have sent.
    fn describe(&self) -> String {
        let members = self.members.iter().map(|member| {
            let it = member.store.partition(ID).unwrap();
            let log = (
                it.shape().end_position(),
                it.durable(),
                it.high_watermark(),
                it.log_start_logged(),
                it.vote(),
            );
            (log, &member.replicas)
        });
        let in_flight = self.under_way.iter().map(|(_, to, message)| (to, message.map(<[u8]>::len)));
        format!("{:?}", (Vec::from_iter(members), Vec::from_iter(in_flight), &self.sent, &self.failed))
    }
}

/// Runs a schedule on a cluster whose first node leads and has streamed a record.
fn run_schedule(steps: &[Step], receives: bool) -> Cluster {
    let mut cluster = Cluster::new(1, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.settle();
    cluster.streaming = Streaming { sends: true, receives, ..Streaming::default() };
    steps.iter().for_each(|&step| cluster.take_step(step));
    cluster
}

#[test]
fn replicas_that_keep_up_need_no_messages() {
    let cluster = run_schedule(&[&EXCHANGE[..], &[Step::Deliver]].concat(), true);
    assert_eq!((cluster.streaming.taken, cluster.streaming.declined), (8, 0));
    assert_eq!(cluster.sent.values().flatten().count(), 3);
}

#[test]
fn frames_of_a_former_leader_are_left_to_messages() {
    let cluster = run_schedule(&[Step::Produce, Step::Elect], true);
    assert!(cluster.members[1..].iter().any(|member| member.replicas.leads(ID)));
    let later = run_schedule(&[Step::Produce, Step::Elect, Step::Deliver], true);
    assert_eq!(later.streaming.declined, cluster.streaming.declined + 2);
}

#[test]
fn the_high_watermark_waits_for_the_next_records_only_while_they_flow() {
    let mut cluster = run_schedule(&[], true);
    let known = |cluster: &Cluster| cluster.members[1].store.partition(ID).unwrap().high_watermark().get();
    for records in 2..40 {
        cluster.produce(0);
        cluster.settle();
        cluster.pass(10);
        cluster.settle();
        assert_eq!(known(&cluster), records - 1);
    }
    for _ in 0..12 {
        cluster.pass(10);
        cluster.settle();
    }
    assert_eq!(known(&cluster), 39);
}

#[test]
fn frames_of_another_round_are_left_to_messages() {
    for (steps, is_append) in [(&EXCHANGE[..1], true), (&EXCHANGE[..3], false)] {
        let mut cluster = run_schedule(steps, true);
        let (Body::Append(Append { round, .. }) | Body::Appended { round, .. }) =
            &mut cluster.under_way[0].2.body
        else {
            panic!("neither an append nor its response")
        };
        *round += 1;
        assert_eq!(matches!(cluster.under_way[0].2.body, Body::Append(_)), is_append);
        cluster.deliver_oldest();
        assert_eq!(cluster.streaming.declined, 1);
    }
}

#[test]
fn the_stream_does_what_messages_do_while_a_damaged_replica_is_refilled() {
    let mut clusters = [true, false].map(|receives| {
        let mut cluster = run_schedule(&[], receives);
        let store = &mut cluster.members[1].store;
        resident(&mut store.partition_entries, store.slots[&ID]).partition.mark_damaged();
        cluster.take_step(Step::Damage);
        cluster
    });
    for _ in 0..40 {
        for step in EXCHANGE.into_iter().chain([Step::Deliver; 2]) {
            clusters.iter_mut().for_each(|cluster| cluster.take_step(step));
            assert_eq!(clusters[0].describe(), clusters[1].describe(), "{step:?}");
        }
        clusters.iter_mut().for_each(|cluster| cluster.pass(100));
    }
    assert_eq!(clusters[0].members[1].replicas.poll_refilled(), Some(ID));
}

#[test]
fn the_stream_does_what_messages_do_whatever_two_faults_happen() {
    let faults: Vec<_> = (0..EXCHANGE.len()).flat_map(|at| FAULTS.map(|fault| (at, fault))).collect();
    let pairs = faults.iter().flat_map(|first| {
        faults.iter().filter(|second| first.0 <= second.0).map(move |second| vec![first, second])
    });
    let (mut taken, mut declined) = (0, 0);
    for faults in faults.iter().map(|only| vec![only]).chain(pairs) {
        let mut steps = EXCHANGE.to_vec();
        faults.into_iter().rev().for_each(|&(at, fault)| steps.insert(at, fault));
        let [mut streamed, sent] = [true, false].map(|receives| run_schedule(&steps, receives));
        assert_eq!(streamed.describe(), sent.describe(), "{steps:?}");
        (taken, declined) = (taken + streamed.streaming.taken, declined + streamed.streaming.declined);
        streamed.heal();
        streamed.check_acknowledged();
    }
    assert!(taken > 1_000 && declined > 1_000, "{taken} frames taken, {declined} declined");
}
