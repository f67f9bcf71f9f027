//! Partitions that are still to be as their topic says: to come into being, or to be kept by other settings. A topic may have very many, so
//! a shard adjusts them turn by turn. Who asks for one that is new does not wait for that.

use core::ops::Range;
use std::collections::VecDeque;

use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::{Change, Topic};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId, TopicId};

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// What it costs to adjust one.
const PARTITION_STEPS: usize = 3;
/// Partitions between two looks at what is left of an allowance. Most of them may be other shards'.
const AT_ONCE: u32 = 16;

/// Partitions of one topic, by index.
#[derive(Debug)]
struct Part {
    topic: TopicId,
    partitions: Range<u32>,
    are_new: bool,
}

/// Those that are left, in the order in which that was decided.
#[derive(Debug, Default)]
pub(crate) struct Adjusting {
    left: VecDeque<Part>,
    /// The controller waits until there are none.
    is_awaited: bool,
}

impl Adjusting {
    /// At once, if there is one.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.left.is_empty()).then_some(Mono(0))
    }

    fn push(&mut self, topic: TopicId, partitions: Range<u32>, are_new: bool) {
        if !partitions.is_empty() {
            self.left.push_back(Part { topic, partitions, are_new });
        }
    }

    /// Takes out the next ones.
    fn take_next(&mut self) -> Option<Part> {
        let part = self.left.front_mut()?;
        let (from, end) = (part.partitions.start, part.partitions.end);
        let next = Part { partitions: from..end.min(from + AT_ONCE), ..*part };
        part.partitions.start = next.partitions.end;
        if part.partitions.is_empty() {
            self.left.pop_front();
        }
        Some(next)
    }

    /// Takes out one that is new, if it is among them.
    fn take(&mut self, id: PartitionId) -> bool {
        let index = id.index.get();
        let has = |part: &Part| part.are_new && part.topic == id.topic && part.partitions.contains(&index);
        let Some(place) = self.left.iter().position(has) else { return false };
        let Some(Part { partitions, .. }) = self.left.remove(place) else { return false };
        for rest in [index + 1..partitions.end, partitions.start..index] {
            if !rest.is_empty() {
                self.left.insert(place, Part { topic: id.topic, partitions: rest, are_new: true });
            }
        }
        true
    }
}

impl ShardHost {
    /// The catalog has followed a change, by which these partitions have come. They are adjusted in this turn, as far as it has time for
    /// that.
    pub(super) fn adjust_partitions(&mut self, change: &Change, created: &[PartitionId]) {
        match change {
            Change::AlterTopic { id, .. } => {
                let partitions = self.state.catalog.by_id(*id).map_or(0, |topic| topic.partitions);
                self.metadata_work.adjusting.push(*id, 0..partitions, false);
            }
            Change::DeleteTopic { id } => self.metadata_work.adjusting.left.retain(|part| part.topic != *id),
            _ => {}
        }
        if let [first, .., last] | [first @ last] = created {
            self.metadata_work.adjusting.push(first.topic, first.index.get()..last.index.get() + 1, true);
        }
        let mut left = self.clients.turns.left();
        self.go_on_adjusting(&mut left);
        self.clients.turns.set_left(left);
    }

    /// Goes on with those that are left.
    pub(crate) fn poll_adjusting(&mut self, effects: &mut Effects<Mail>) {
        self.go_on_adjusting(&mut Allowance::new(self.clients.turns.steps()));
        if self.metadata_work.adjusting.left.is_empty()
            && core::mem::take(&mut self.metadata_work.adjusting.is_awaited)
        {
            self.tell_applied(effects);
        }
    }

    /// Tells the controller that this shard has made the change in hand; it has not before all partitions are adjusted.
    pub(super) fn tell_applied(&mut self, effects: &mut Effects<Mail>) {
        if !self.metadata_work.adjusting.left.is_empty() {
            self.metadata_work.adjusting.is_awaited = true;
        } else if self.state.identity.shard == ShardId(0) {
            self.handle_applied(effects);
        } else {
            effects.push(Effect::Mail { to: ShardId(0), mail: Mail::Applied });
        }
    }

    /// Somebody asks for these partitions of this shard: those that are new do not wait for their turn.
    pub(crate) fn adjust_first(&mut self, asked: impl IntoIterator<Item = PartitionId>) {
        if self.metadata_work.adjusting.left.is_empty() {
            return;
        }
        for id in asked {
            if self.metadata_work.adjusting.take(id) {
                let index = id.index.get();
                self.adjust(&Part { topic: id.topic, partitions: index..index + 1, are_new: true });
            }
        }
    }

    fn go_on_adjusting(&mut self, left: &mut Allowance) {
        while left.is_left()
            && let Some(part) = self.metadata_work.adjusting.take_next()
        {
            left.spend(1 + PARTITION_STEPS * self.adjust(&part));
        }
    }

    /// Gives how many of them are this shard's.
    fn adjust(&mut self, part: &Part) -> usize {
        // This node may have given up all topics since.
        if self.state.catalog.by_id(part.topic).is_none() {
            return 0;
        }
        let ids = part.partitions.clone().map(|index| PartitionId::new(part.topic, PartitionIndex(index)));
        let here: Vec<PartitionId> =
            ids.filter(|&id| self.state.owner(id) == self.state.identity.shard).collect();
        if part.are_new {
            here.iter().for_each(|&id| self.take_up(id));
        }
        self.state.set_limits_of(part.topic, &here);
        here.len()
    }
}

impl ShardState {
    /// Keeps this shard's partitions of a topic as its settings say.
    pub(crate) fn set_limits(&mut self, topic: TopicId) {
        let partitions = self.catalog.by_id(topic).into_iter().flat_map(Topic::partition_ids);
        let here: Vec<PartitionId> = partitions.filter(|&id| self.owner(id) == self.identity.shard).collect();
        self.set_limits_of(topic, &here);
    }

    pub(crate) fn set_limits_of(&mut self, topic: TopicId, partitions: &[PartitionId]) {
        let Some(topic) = self.catalog.by_id(topic) else { return };
        let limits = topic.settings_in_force().limits();
        let in_sync_min = topic.min_insync_replicas();
        for &id in partitions {
            self.store.set_limits(id, limits);
            if let Some(cluster) = &mut self.cluster {
                cluster.replicas.set_in_sync_min(id, in_sync_min, &mut self.store);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_wire::native::frame::Api;
    use ringmain_wire::native::messages::{
        CreateTopicRequest, ListOffsetsPart, ListOffsetsRequest, TIMESTAMP_END,
    };

    use super::*;
    use crate::host::testing::{TestNode, request};

    const PARTITIONS: u32 = 5_000;

    fn partitions(node: &TestNode) -> usize {
        (0..2).map(|shard| node.shard(shard).store().partitions().count()).sum()
    }

    #[test]
    fn a_wide_topic_comes_turn_by_turn_and_who_asks_for_a_partition_does_not_wait() {
        let mut node = TestNode::new(2, |host| host);
        let before = partitions(&node);
        let [maker, reader] = [0, 1].map(|shard| node.greet(shard));
        for client in [maker, reader] {
            node.take_sent(client);
        }
        let create =
            CreateTopicRequest { name: "wide".to_owned(), partitions: PARTITIONS, ..Default::default() };
        node.send(maker, &request(Api::CreateTopic, &create, &[]));
        assert!((1..PARTITIONS as usize / 2).contains(&(partitions(&node) - before)));
        assert!(node.take_sent(maker).is_empty(), "whoever creates it may use all of it when that is said");

        let topic = node.shard(1).catalog().by_name("wide").map(|topic| topic.id).unwrap();
        for partition in [PARTITIONS - 2, PARTITIONS - 1].map(PartitionIndex) {
            let id = PartitionId::new(topic, partition);
            let has_it =
                |node: &TestNode| (0..2).any(|shard| node.shard(shard).store().partition(id).is_some());
            assert!(!has_it(&node));
            let part = ListOffsetsPart { topic, partition, timestamp: TIMESTAMP_END };
            node.send(reader, &request(Api::ListOffsets, &ListOffsetsRequest { parts: vec![part] }, &[]));
            assert!(has_it(&node) && !node.take_sent(reader).is_empty());
        }
        node.pass(Duration::ZERO);
        assert_eq!(partitions(&node) - before, PARTITIONS as usize);
        assert!(!node.take_sent(maker).is_empty());
    }
}
