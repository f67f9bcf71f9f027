//! OffsetFetch: returns the committed offsets of groups.

use ringmain_coordinators::groups::{Committed, FetchOffsets, GroupError, Request, TopicOffsets};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionIndex, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};

use super::client_authorizer::ClientAuthorizer;
use super::groups::kafka_forward_to_group;
use super::groups::{Named, NamedTopic, code_of};
use super::multi_group::GroupOperation;
use super::multi_group::kafka_query_groups;
use super::response_context::SavedRequest;
use super::topics::{DENIED, NO_TOPIC};
use super::{Closing, IncomingRequest};

/// From this version on, the response has an error code for the whole group.
const VERSION_OF_ERRORS: i16 = 2;
/// From this version on, a request may name several groups.
const VERSION_OF_BATCHING: i16 = 8;
/// From this version on, topics are identified by id (KIP-848).
const VERSION_OF_TOPIC_IDS: i16 = 10;

pub(super) fn kafka_offset_fetch(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: OffsetFetchRequest<'_> = context.decode()?;
    let wants_stable = request.require_stable;
    if context.header.version < VERSION_OF_BATCHING {
        let topics = request
            .topics
            .as_ref()
            .map(|topics| once(topics.iter().map(|topic| (topic.name, &topic.partition_indexes[..]))));
        let fetch = FetchOffsets { group: request.group_id.to_owned(), topics, member: None, wants_stable };
        let names_topics = request.topics.is_some();
        let mut named = Named::default();
        for topic in request.topics.iter().flatten().filter(|_| context.header.version < VERSION_OF_ERRORS) {
            named.push(topic.name, NO_TOPIC, topic.partition_indexes.iter().map(|&index| (index, None)));
        }
        let saved = SavedRequest::OffsetFetch { named, names_topics };
        return kafka_forward_to_group(host, context, saved, Request::FetchOffsets(fetch), effects);
    }
    let fetch = |group: &OffsetFetchRequestGroup<'_>| {
        let mut ids = RequestedIds::default();
        let topics = group.topics.as_ref().map(|topics| {
            once(topics.iter().filter_map(|topic| {
                let is_by_id = context.header.version >= VERSION_OF_TOPIC_IDS;
                let name = if is_by_id { ids.resolve(host.authorizer(), topic)? } else { topic.name };
                Some((name, &topic.partition_indexes[..]))
            }))
        });
        let member = group.member_id.filter(|_| group.member_epoch >= 0);
        let member = member.map(|member| (member.to_owned(), group.member_epoch));
        (FetchOffsets { group: group.group_id.to_owned(), topics, member, wants_stable }, ids)
    };
    // Tools request all offsets of thousands of groups, so keep details only for the groups that specify any.
    let says_which = |group: &OffsetFetchRequestGroup<'_>| {
        wants_stable || group.topics.is_some() || group.member_id.is_some()
    };
    let which = request.groups.iter().enumerate().filter(|(_, group)| says_which(group));
    let action =
        GroupOperation::FetchOffsets(which.map(|(position, group)| (position, fetch(group))).collect());
    let groups = request.groups.iter().map(|group| group.group_id.to_owned());
    kafka_query_groups(host, context, action, false, groups, effects)
}

/// Collects the partitions by topic, without duplicates.
fn once<'a>(topics: impl Iterator<Item = (&'a str, &'a [i32])>) -> Vec<(String, Vec<PartitionIndex>)> {
    let mut seen = SortedSet::new();
    let of = |(name, indexes): (&'a str, &'a [i32])| {
        let indexes = indexes.iter().filter(|&&index| seen.insert((name, index)));
        (name.to_owned(), indexes.map(|index| PartitionIndex(index.cast_unsigned())).collect())
    };
    topics.map(of).collect()
}

/// The topics that a request identifies by id for one group. The coordinator knows them by name.
#[derive(Debug, Default)]
pub(super) struct RequestedIds {
    known: SortedMap<String, TopicId>,
    /// The ids that no topic has, with their partitions.
    unknown: SortedMap<TopicId, SortedSet<i32>>,
    /// One of those topics may exist without this node knowing it yet.
    is_uncertain: bool,
}

impl RequestedIds {
    /// Records a topic, and returns its name if it exists.
    fn resolve<'a>(
        &mut self,
        authorizer: Authorizer<'a>,
        topic: &OffsetFetchRequestTopics<'_>,
    ) -> Option<&'a str> {
        let Some(known) = authorizer.state.catalog.visible(topic.topic_id) else {
            self.unknown.entry(topic.topic_id).or_default().extend(topic.partition_indexes.iter().copied());
            self.is_uncertain = authorizer.state.may_lack_topics();
            return None;
        };
        self.known.insert(known.name.clone(), known.id);
        Some(&known.name)
    }

    /// Builds the response entries of the ids that no topic has.
    fn refused<'a>(&self) -> impl Iterator<Item = OffsetFetchResponseTopics<'a>> {
        let partition = |&partition_index: &i32| OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: -1,
            committed_leader_epoch: -1,
            metadata: Some("".into()),
            error_code: KafkaError::UnknownTopicId,
        };
        self.unknown.iter().map(move |(&topic_id, indexes)| OffsetFetchResponseTopics {
            topic_id,
            partitions: indexes.iter().map(partition).collect(),
            ..Default::default()
        })
    }
}

/// Determines which of a group's topics a client gets to see.
#[derive(Clone, Copy)]
pub(super) struct Seen<'a> {
    pub(super) authorizer: ClientAuthorizer<'a>,
    /// The request lists its topics, so each denied topic gets an error. A request for all topics omits the denied ones.
    pub(super) names_topics: bool,
}

impl Seen<'_> {
    /// Returns the topics to report, each with whether it is denied.
    fn topics(self, topics: &[TopicOffsets]) -> impl Iterator<Item = (&TopicOffsets, bool)> {
        let seen = topics.iter().map(move |topic| (topic, !self.authorizer.is_topic_visible(&topic.topic)));
        seen.filter(move |(_, is_hidden)| self.names_topics || !is_hidden)
    }
}

/// Builds the response to a request for a single group.
pub(super) fn response<'a>(
    named: &'a Named,
    topics: Result<&'a Vec<TopicOffsets>, &GroupError>,
    seen: Seen<'_>,
) -> OffsetFetchResponse<'a> {
    match topics {
        Ok(topics) => {
            OffsetFetchResponse { topics: seen.topics(topics).map(topic).collect(), ..Default::default() }
        }
        Err(error) => OffsetFetchResponse {
            error_code: fetch_code(error),
            topics: named.topics.iter().map(|named| refused(named, fetch_code(error))).collect(),
            ..Default::default()
        },
    }
}

/// Returns the error code for OffsetFetch. Java consumers before 3.9 throw to the application if this response says that the coordinator is
/// not available. If it says "not coordinator", they look for the coordinator and retry.
fn fetch_code(error: &GroupError) -> KafkaError {
    match error {
        GroupError::Unavailable | GroupError::Damaged => KafkaError::NotCoordinator,
        error => code_of(error),
    }
}

fn refused((name, _, partitions): &NamedTopic, error_code: KafkaError) -> OffsetFetchResponseTopic<'_> {
    let partition = |&partition_index: &i32| OffsetFetchResponsePartition {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some("".into()),
        error_code,
    };
    OffsetFetchResponseTopic {
        name: name.as_str().into(),
        partitions: partitions.iter().map(partition).collect(),
    }
}

fn topic<'a>((offsets, is_hidden): (&'a TopicOffsets, bool)) -> OffsetFetchResponseTopic<'a> {
    let partition = |(index, committed): &'a (PartitionIndex, Option<Committed>)| {
        let ((committed_offset, committed_leader_epoch, metadata), error_code) =
            offset_fields(committed.as_ref(), refusal(offsets, *index, is_hidden));
        OffsetFetchResponsePartition {
            partition_index: index.0.cast_signed(),
            committed_offset,
            committed_leader_epoch,
            metadata: Some(metadata.into()),
            error_code,
        }
    };
    OffsetFetchResponseTopic {
        name: offsets.topic.as_str().into(),
        partitions: offsets.partitions.iter().map(partition).collect(),
    }
}

/// Builds the response entry for one of several groups.
pub(super) fn group<'a>(
    version: i16,
    name: &'a str,
    result: Result<&'a Vec<TopicOffsets>, &GroupError>,
    seen: Seen<'_>,
    ids: &RequestedIds,
) -> OffsetFetchResponseGroup<'a> {
    // Consumers fail permanently if they are told that a topic does not exist.
    let result = if ids.is_uncertain { result.and(Err(&GroupError::Loading)) } else { result };
    let partition =
        |(index, committed): &'a (PartitionIndex, Option<Committed>), offsets: &TopicOffsets, is_hidden| {
            let ((committed_offset, committed_leader_epoch, metadata), error_code) =
                offset_fields(committed.as_ref(), refusal(offsets, *index, is_hidden));
            OffsetFetchResponsePartitions {
                partition_index: index.0.cast_signed(),
                committed_offset,
                committed_leader_epoch,
                metadata: Some(metadata.into()),
                error_code,
            }
        };
    let topic = |(offsets, is_hidden): (&'a TopicOffsets, bool)| {
        // A request for all topics omits those that have been deleted, which have no id.
        let topic_id = if version < VERSION_OF_TOPIC_IDS {
            NO_TOPIC
        } else {
            ids.known.get(&offsets.topic).copied().or_else(|| seen.authorizer.topic_id(&offsets.topic))?
        };
        let partitions = offsets.partitions.iter().map(|committed| partition(committed, offsets, is_hidden));
        Some(OffsetFetchResponseTopics {
            name: offsets.topic.as_str().into(),
            topic_id,
            partitions: partitions.collect(),
        })
    };
    OffsetFetchResponseGroup {
        group_id: name.into(),
        error_code: result.err().map_or(KafkaError::None, fetch_code),
        topics: result
            .map(|topics| seen.topics(topics).filter_map(topic).chain(ids.refused()).collect())
            .unwrap_or_default(),
    }
}

/// Returns the error that replaces an offset in the response, if any.
fn refusal(offsets: &TopicOffsets, index: PartitionIndex, is_hidden: bool) -> Option<KafkaError> {
    if is_hidden {
        Some(DENIED)
    } else {
        offsets.unstable.contains(&index).then_some(KafkaError::UnstableOffsetCommit)
    }
}

/// Returns the offset, leader epoch and metadata (-1 if nothing was committed), and the error code.
fn offset_fields(
    committed: Option<&Committed>,
    refusal: Option<KafkaError>,
) -> ((i64, i32, &str), KafkaError) {
    match committed.filter(|_| refusal.is_none()) {
        None => ((-1, -1, ""), refusal.unwrap_or(KafkaError::None)),
        Some(committed) => {
            let offset = (committed.offset.get(), committed.visible_epoch().get(), &*committed.metadata);
            (offset, KafkaError::None)
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_access::login::Demand;
    use ringmain_metadata::catalog::Catalog;
    use ringmain_node::host::permissions::AclEvaluator;
    use ringmain_node::host::requester::Requester;
    use ringmain_shard::event::{ConnectionId, Listener};

    use super::*;

    #[test]
    fn a_consumer_looks_for_another_coordinator_where_this_one_cannot_read_its_log() {
        let mut named = Named::default();
        named.push("orders", NO_TOPIC, [(0, None)].into_iter());
        let (catalog, connection) = (Catalog::default(), ConnectionId { slot: 0, generation: 0 });
        let from = Requester {
            connection,
            listener: Listener::Kafka,
            ends: None,
            encryption: None,
            user: None,
            roles: None,
            is_node_itself: false,
        };
        let authorizer = ClientAuthorizer::new(AclEvaluator::new(&catalog, Demand::Off), &from);
        let (seen, refusal) = (Seen { authorizer, names_topics: true }, GroupError::Unavailable);
        let ids = RequestedIds { is_uncertain: true, ..RequestedIds::default() };
        assert_eq!(group(10, "billing", Err(&refusal), seen, &ids).error_code, KafkaError::NotCoordinator);
        assert_eq!(
            group(10, "billing", Ok(&Vec::new()), seen, &ids).error_code,
            KafkaError::CoordinatorLoadInProgress
        );
        let response = response(&named, Err(&refusal), seen);
        assert_eq!(response.error_code, KafkaError::NotCoordinator);
        assert_eq!(response.topics[0].partitions[0].error_code, KafkaError::NotCoordinator);
    }
}
