//! Handles requests that look up offsets in partitions, such as their ends. A request may name very many partitions, so they are resolved
//! over several event loop iterations before any shard is queried.
//!
//! Meanwhile the frame stays in the receive buffer and later requests on the connection wait, as with [chunked produce
//! requests](super::chunked_produce).

use std::vec;

use ringmain_coordinators::groups::Allowance;
use ringmain_node::data::{OffsetLookup, Position};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_scheduling::turns::is_large;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_wire::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::brokers::remote_leader_lookup;
use super::response_context::SavedRequest;
use super::topics::requested_topic;
use super::topics::{NO_TOPIC, Seen, Topics};
use super::{Closing, IncomingRequest};

/// The cost, in steps, of resolving a topic and a partition.
const TOPIC_STEPS: usize = 3;
const PARTITION_STEPS: usize = 2;

/// The offset that a client looks up in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionLookup {
    pub(super) partition: i32,
    /// The leader epoch that the client knows; -1 if none.
    pub(super) leader_epoch: i32,
    pub(super) position: Position,
}

/// A request whose partitions are being resolved.
#[derive(Debug)]
pub(super) struct Sought {
    /// The remaining topics, by name.
    left: vec::IntoIter<(String, Vec<PartitionLookup>)>,
    /// The current topic and its remaining partitions.
    topic: TopicId,
    lookups: vec::IntoIter<PartitionLookup>,
    topics: Topics,
    wanted: Vec<OffsetLookup>,
    /// The partitions seen so far, for rejecting duplicates. `None` if duplicates are allowed.
    seen: Option<Seen>,
    pub(super) isolation: Isolation,
}

impl Sought {
    /// Creates a lookup for the partitions of a request, in request order, optionally rejecting duplicates.
    pub(super) fn new(topics: Vec<(String, Vec<PartitionLookup>)>, refuses_duplicates: bool) -> Self {
        Self {
            left: topics.into_iter(),
            topic: NO_TOPIC,
            lookups: Vec::new().into_iter(),
            topics: Topics::default(),
            wanted: Vec::new(),
            seen: refuses_duplicates.then(Seen::default),
            isolation: Isolation::Uncommitted,
        }
    }

    /// Resolves the next partitions as far as the allowance permits. Returns whether all are resolved.
    fn go_on(
        &mut self,
        authorizer: Authorizer<'_>,
        context: &IncomingRequest<'_>,
        left: &mut Allowance,
    ) -> bool {
        let remote_leader_lookup = remote_leader_lookup(authorizer.state);
        while left.is_left() {
            if let Some(PartitionLookup { partition: index, leader_epoch, position }) = self.lookups.next() {
                left.spend(PARTITION_STEPS);
                let (location, partition) =
                    (self.wanted.len(), PartitionId::new(self.topic, PartitionIndex(index.cast_unsigned())));
                self.wanted.push(OffsetLookup {
                    partition,
                    leader_epoch: LeaderEpoch(leader_epoch),
                    position,
                    isolation: self.isolation,
                });
                if remote_leader_lookup(partition).is_some() {
                    // The client contacts the leader itself.
                    self.topics.refuse(location, KafkaError::NotLeaderOrFollower);
                }
                if let Some(first) = self.seen.as_mut().and_then(|seen| seen.note(index, location)) {
                    self.topics.refuse(first, KafkaError::InvalidRequest);
                    self.topics.refuse(location, KafkaError::InvalidRequest);
                }
            } else if let Some((name, lookups)) = self.left.next() {
                left.spend(TOPIC_STEPS);
                let indexes = lookups.iter().map(|location| location.partition).collect();
                let topic = requested_topic(authorizer, context, name, indexes);
                if let Some(seen) = &mut self.seen {
                    seen.begin(&topic);
                }
                self.topic = topic.id;
                self.topics.push(topic);
                self.lookups = lookups.into_iter();
            } else {
                return true;
            }
        }
        false
    }
}

/// Looks up the offsets that `read` decodes from a request, or resumes the lookup suspended in an earlier iteration. `keep` creates the
/// response context.
pub(super) fn look_up_offsets(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    read: impl FnOnce(&IncomingRequest<'_>) -> Result<Sought, Closing>,
    keep: fn(Topics) -> SavedRequest,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let begun = host.clients.take_partial_request(context.from.connection);
    let mut lookup = begun.map_or_else(|| read(context), Ok)?;
    // Small requests are never suspended.
    let mut left =
        if is_large(context.body.len()) { host.clients.turns.left() } else { Allowance::new(usize::MAX) };
    let is_whole = lookup.go_on(host.authorizer(), context, &mut left);
    if is_large(context.body.len()) {
        host.clients.turns.set_budget(left);
    }
    if !is_whole {
        host.clients.save_partial_request(context.from.connection, lookup);
        host.clients.turns.postpone(context.from.connection);
        return Ok(Flow::Wait);
    }
    let Sought { topics, wanted, .. } = lookup;
    let wanted = topics.accepted(wanted.into_iter());
    let response_context = context.keep(keep(topics));
    Ok(host.list_offsets(context.from, response_context, wanted, effects))
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_metadata::catalog::Record;
    use ringmain_shard::event::{ConnectionId, Listener};
    use ringmain_wire::kafka::list_offsets::{
        ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
    };

    use super::*;
    use crate::kafka::testing::Client;

    const VERSION: i16 = 7;
    const TOPICS: u32 = 1_000;

    fn request<'a>(names: impl Iterator<Item = &'a str>) -> ListOffsetsRequest<'a> {
        let end = || ListOffsetsPartition { partition_index: 0, current_leader_epoch: -1, timestamp: -1 };
        let topics = names.map(|name| ListOffsetsTopic { name, partitions: vec![end()] });
        ListOffsetsRequest { topics: topics.collect(), ..Default::default() }
    }

    fn codes(client: &mut Client, connection: ConnectionId) -> Option<Vec<KafkaError>> {
        let reply = client.response(connection, VERSION)?;
        let response: ListOffsetsResponse<'_> = reply.read();
        Some(response.topics.iter().map(|topic| topic.partitions[0].error_code).collect())
    }

    #[test]
    fn very_many_topics_are_looked_up_turn_by_turn_while_others_are_served() {
        let mut client = Client::new(1);
        let mut names: Vec<String> = (0..TOPICS).map(|number| format!("topic-{number:05}")).collect();
        for (number, name) in (1..).zip(&names) {
            client.node.apply(&Record::CreateTopic {
                id: TopicId(u128::to_be_bytes(number)),
                name: name.clone(),
                partitions: 1,
                replication_factor: 1,
                configs: Vec::new(),
                assignment: None,
            });
        }
        names.extend(["topic-00007", "missing"].map(str::to_owned));
        let [patient, other] = [0, 1].map(|_| client.node.connect(0, Listener::Kafka));
        client.send(patient, VERSION, &request(names.iter().map(String::as_str)));
        client.send(patient, VERSION, &request(["missing"].into_iter()));
        client.send(other, VERSION, &request(["topic-00007"].into_iter()));
        assert_eq!(
            (codes(&mut client, patient), codes(&mut client, other)),
            (None, Some(vec![KafkaError::None]))
        );

        client.node.pass(Duration::ZERO);
        let reported = codes(&mut client, patient).unwrap();
        let of = |code| (0..reported.len()).filter(|&index| reported[index] == code).collect::<Vec<_>>();
        assert_eq!(reported.len(), names.len());
        assert_eq!(of(KafkaError::InvalidRequest), [7, names.len() - 2], "it stands there twice");
        assert_eq!(of(KafkaError::UnknownTopicOrPartition), [names.len() - 1]);
        assert_eq!(
            codes(&mut client, patient),
            Some(vec![KafkaError::UnknownTopicOrPartition]),
            "what came behind"
        );
    }
}
