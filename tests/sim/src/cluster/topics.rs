//! Short-lived topics alongside the main one. An operator creates them, writes to them and deletes some, and occasionally changes how many
//! replicas of the main topic must be in sync.
//!
//! Acknowledged operations are checked at the end: a created topic exists with all its records, and a deleted one is gone. If a request got
//! no successful response, its topic may or may not exist. Names are never reused. Some deleted topics are undeleted, and must
//! then have all their records again.

use ringmain_client::ClientError;
use ringmain_client::core::{Answer, Request, RequestId};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    AlterTopicRequest, ConfigEntry, CreateTopicRequest, DeleteTopicRequest,
};
use ringmain_wire::native::trash::UndeleteTopicRequest;

use super::clients::TOPIC;
use super::probes::Purpose;
use super::{CLIENTS, World};
use crate::history::Partition;

/// Index of the operator's client. It follows the other clients.
pub(super) const OPERATOR: usize = CLIENTS;
/// The first history partition number for these topics, which have one partition each.
const FIRST: Partition = 1_000;
/// The prefix of these topics' names.
pub(super) const PREFIX: &str = "passing-";
/// Maximum number of such topics in a run.
const TOPICS_MAX: usize = 20;
/// Operator actions per thousand that change topics rather than write records.
const CHANGES: u64 = 200;

/// What is known of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// A request to create or delete the topic is pending.
    Requested(RequestId),
    /// The topic was created.
    There(TopicId),
    /// The topic was deleted.
    Gone(TopicId),
    /// The outcome of the request is unknown.
    Unknown,
}

pub(super) fn name_of(number: usize) -> String {
    format!("{PREFIX}{number}")
}

/// Returns the topic and index of the partition that has this number in the history.
pub(super) fn position_of(partition: Partition) -> (String, PartitionIndex) {
    match partition.checked_sub(FIRST) {
        None => (TOPIC.to_owned(), PartitionIndex(partition)),
        Some(number) => (name_of(number as usize), PartitionIndex(0)),
    }
}

/// Returns the history number of a topic's partition.
pub(super) fn partition_of(topic: &str, index: PartitionIndex) -> Partition {
    let number = topic.strip_prefix(PREFIX).and_then(|number| number.parse::<Partition>().ok());
    number.map_or(index.get(), |number| FIRST + number)
}

impl World {
    /// Performs an operator action.
    pub(super) fn administer(&mut self) {
        if !self.is_active() || !self.plan.has_transient_topics {
            return;
        }
        let there: Vec<(usize, TopicId)> = self.live_transient_topics().collect();
        let is_waiting = self.topics.iter().any(|fate| matches!(fate, Fate::Requested(_)));
        if !is_waiting && self.random.chance(CHANGES) {
            self.change_topics(&there);
        } else if !there.is_empty() {
            let (number, _) = *self.random.pick(&there);
            self.write(OPERATOR, FIRST + number as Partition);
        }
    }

    fn change_topics(&mut self, there: &[(usize, TopicId)]) {
        let may_create = self.topics.len() < TOPICS_MAX;
        let gone = self.topics.iter().enumerate().rev().find_map(|(number, fate)| match fate {
            Fate::Gone(id) if self.plan.has_trash => Some((number, *id)),
            _ => None,
        });
        if let Some((number, id)) = gone
            && self.random.chance(400)
        {
            let node = self.random.between(0, self.nodes.len() as u64 - 1) as usize;
            let request = UndeleteTopicRequest { id, name: name_of(number) };
            self.topics[number] = Fate::Unknown;
            self.probe(0, (node, None), (Api::UndeleteTopic, &request), Purpose::Undelete { number, id });
        } else if self.random.chance(250) && self.plan.keeps_three() {
            let value = self.random.between(1, 2).to_string();
            let set = vec![ConfigEntry { key: "min.insync.replicas".to_owned(), value }];
            let request = AlterTopicRequest { name: TOPIC.to_owned(), set, unset: Vec::new() };
            // Records are safe with either value.
            self.send_request(OPERATOR, Request::AlterTopic(request));
        } else if may_create && (there.is_empty() || self.random.chance(500)) {
            let request = CreateTopicRequest::new(name_of(self.topics.len()), 1);
            let requested = self.send_request(OPERATOR, Request::CreateTopic(request));
            self.topics.push(Fate::Requested(requested));
        } else if !there.is_empty() {
            let (number, id) = *self.random.pick(there);
            self.agreement.let_go(id);
            let requested = self
                .send_request(OPERATOR, Request::DeleteTopic(DeleteTopicRequest { name: name_of(number) }));
            self.topics[number] = Fate::Requested(requested);
        }
    }

    /// Handles the response to an operator request, or its timeout.
    pub(super) fn administered(&mut self, request: RequestId, outcome: &Result<Answer, ClientError>) {
        let Some(number) = self.topics.iter().position(|fate| *fate == Fate::Requested(request)) else {
            return;
        };
        let (fate, what) = match outcome {
            Ok(Answer::Topic(topic)) => (Fate::There(topic.id), "topic created"),
            Ok(Answer::Deleted(gone)) => (Fate::Gone(gone.id), "topic deleted"),
            _ => (Fate::Unknown, "topic in doubt"),
        };
        self.topics[number] = fate;
        self.report(what, [number as u64, 0, 0]);
    }

    /// Handles the response to an undelete. A topic that comes back after the final reads have begun is not checked.
    pub(super) fn handle_undeleted(&mut self, number: usize, id: TopicId, is_done: bool) {
        if is_done && self.is_active() {
            self.topics[number] = Fate::There(id);
            self.report("topic undeleted", [number as u64, 0, 0]);
        }
    }

    fn live_transient_topics(&self) -> impl Iterator<Item = (usize, TopicId)> {
        self.topics.iter().enumerate().filter_map(|(number, fate)| match fate {
            Fate::There(id) => Some((number, *id)),
            _ => None,
        })
    }

    /// Returns the partitions of topics that were created and not deleted, with their numbers in the history.
    pub(super) fn live_topic_partitions(&self) -> impl Iterator<Item = (Partition, PartitionId)> {
        let partition = |(number, id): (usize, TopicId)| {
            (FIRST + number as Partition, PartitionId::new(id, PartitionIndex(0)))
        };
        self.live_transient_topics().map(partition)
    }

    /// Returns whether a partition's acknowledged records must persist.
    pub(super) fn must_persist(&self, partition: Partition) -> bool {
        partition < FIRST || self.live_topic_partitions().any(|(there, _)| there == partition)
    }

    /// Describes any node whose topics lag behind what was acknowledged to the operator.
    pub(super) fn describe_topic_mismatch(&self) -> Option<String> {
        if let Some(number) = self.topics.iter().position(|fate| matches!(fate, Fate::Requested(_))) {
            return Some(format!("the operator has no answer about topic {number}"));
        }
        for (node, found) in self.nodes.iter().enumerate() {
            for shard in &found.shards {
                let (catalog, store) = (shard.host.inner().catalog(), shard.host.inner().store());
                let is_wrong = |fate: &Fate| match *fate {
                    Fate::There(id) => catalog.visible(id).is_none(),
                    Fate::Gone(id) if catalog.trashed_at(id).is_some() => false,
                    Fate::Gone(id) => {
                        catalog.by_id(id).is_some()
                            || store.partitions().any(|replica| replica.id().topic == id)
                    }
                    Fate::Requested(_) | Fate::Unknown => false,
                };
                if let Some(number) = self.topics.iter().position(is_wrong) {
                    let fate = self.topics[number];
                    return Some(format!("node {} has another topic {number} than {fate:?}", node + 1));
                }
            }
        }
        None
    }
}

#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
pub(super) mod checks {
    use super::*;
    use crate::cluster::plan::Fault;

    pub fn a_created_topic_that_is_missing_is_detected() {
        let mut world = World::new(0, None);
        world.plan.faults = vec![Fault::WallClockJump];
        // Remove the operator, so that no client touches the topic.
        world.clients.truncate(CLIENTS);
        world.topics.push(Fate::There(TopicId([7; 16])));
        let missed = world.run().expect_err("the topic is missing");
        assert!(missed.what.contains("has another topic 0"), "{missed:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_found_by_their_numbers() {
        for partition in [0, 2, FIRST, FIRST + 17] {
            let (topic, index) = position_of(partition);
            assert_eq!(partition_of(&topic, index), partition, "{topic}");
        }
    }
}
