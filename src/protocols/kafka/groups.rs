//! Code shared by all consumer group requests: routing to the coordinator and mapping of error codes.

use bytes::Bytes;
use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::{GroupError, GroupReply, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::client_authorizer::ClientAuthorizer;
use super::client_authorizer::client_authorizer;
use super::needs::{is_permitted, is_topic_permitted};
use super::response_context::{ResponseContext, SavedRequest};
use super::topics::DENIED;
use super::{
    Closing, IncomingRequest, consumer_group_heartbeat, heartbeat, join_group, leave_group, offset_fetch,
    sync_group,
};

/// A topic's name and id as a request gives them, and the indexes of its partitions.
pub(super) type NamedTopic = (String, TopicId, Vec<i32>);

/// The partitions named in a request, by topic, in request order.
#[derive(Debug, Default)]
pub(super) struct Named {
    pub(super) topics: Vec<NamedTopic>,
    /// Errors of the partitions that are not forwarded to the coordinator, by position among all partitions.
    refused: SortedMap<usize, KafkaError>,
    count: usize,
}

impl Named {
    /// Adds the next topic of the request. A partition that comes with an error is not forwarded to the coordinator.
    pub(super) fn push(
        &mut self,
        name: &str,
        id: TopicId,
        partitions: impl Iterator<Item = (i32, Option<KafkaError>)>,
    ) {
        let mut indexes = Vec::new();
        for (index, refused) in partitions {
            indexes.push(index);
            self.refused.extend(refused.map(|code| (self.count, code)));
            self.count += 1;
        }
        self.topics.push((name.to_owned(), id, indexes));
    }

    /// Returns whether all partitions were rejected, which leaves nothing to forward to the coordinator.
    pub(super) fn is_refused(&self) -> bool {
        self.count > 0 && self.refused.len() == self.count
    }

    /// Returns an error code for each partition, merging local rejections with the coordinator's `results`.
    pub(super) fn codes(&self, results: &Results) -> impl Iterator<Item = KafkaError> {
        let mut codes = codes(results);
        (0..).map(move |position| {
            let refused = self.refused.get(&position).copied();
            refused.unwrap_or_else(|| codes.next().expect("there is one for each"))
        })
    }

    /// Returns an error code for each partition, using `code` for all that were not rejected locally.
    pub(super) fn codes_or(&self, code: KafkaError) -> impl Iterator<Item = KafkaError> {
        (0..).map(move |position| self.refused.get(&position).copied().unwrap_or(code))
    }
}

/// The coordinator's result for each item of a request, or an error for the whole request.
pub(super) type Results = Result<Vec<Result<(), GroupError>>, GroupError>;

/// Forwards a request to the group coordinator. The client gets its response once the coordinator has responded.
pub(super) fn kafka_forward_to_group(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    saved: SavedRequest,
    request: Request,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let refusal = request.group().and_then(|group| refuse_group(host.authorizer(), context, group));
    kafka_forward_unless_refused(host, refusal, context, saved, request, effects)
}

/// Returns an error if the client is not authorized for the group.
pub(super) fn refuse_group(
    authorizer: Authorizer<'_>,
    context: &IncomingRequest<'_>,
    group: &str,
) -> Option<GroupError> {
    (!is_permitted(authorizer, context, Resource::group(group))).then_some(GroupError::NotPermitted)
}

/// Authorizes a topic of an offset commit and returns its name. `id` is given in the versions that identify topics by id.
pub(super) fn committed_topic<'a>(
    authorizer: Authorizer<'a>,
    context: &IncomingRequest<'_>,
    name: &'a str,
    id: Option<TopicId>,
) -> Result<&'a str, KafkaError> {
    let name = match id.map(|id| authorizer.state.catalog.visible(id)) {
        None => name,
        Some(Some(topic)) => &topic.name,
        // The topic may exist without this node knowing it yet.
        Some(None) if authorizer.state.may_lack_topics() => return Err(code_of(&GroupError::Loading)),
        Some(None) => return Err(KafkaError::UnknownTopicId),
    };
    if is_topic_permitted(authorizer, context, name) { Ok(name) } else { Err(DENIED) }
}

/// Forwards a request to a group, for a client whose authorization has already been decided.
pub(super) fn kafka_forward_unless_refused(
    host: &mut ShardHost,
    refusal: Option<GroupError>,
    context: &IncomingRequest<'_>,
    saved: SavedRequest,
    request: Request,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let Some(refusal) = refusal else {
        return Ok(host.send_group_request(
            context.now,
            context.from,
            context.keep(saved),
            request,
            None,
            effects,
        ));
    };
    let bytes = context
        .context(saved)
        .encode_group_response(request.refuse(refusal), client_authorizer(host.authorizer(), context.from));
    host.clients.respond_immediately(context.from.connection, bytes);
    Ok(Flow::Next)
}

impl ResponseContext {
    /// Encodes the coordinator's response, limited to what the client is authorized to see.
    pub(crate) fn encode_group_response(
        self,
        response: GroupReply,
        authorizer: ClientAuthorizer<'_>,
    ) -> Bytes {
        match (&self.saved, response) {
            (SavedRequest::Member, GroupReply::Join(joined)) => {
                self.encode(&join_group::response(self.version, joined.as_ref()))
            }
            (SavedRequest::Member, GroupReply::Sync(synced)) => {
                self.encode(&sync_group::response(synced.as_ref()))
            }
            (SavedRequest::Member, GroupReply::Heartbeat(result)) => {
                self.encode(&heartbeat::response(&result))
            }
            (SavedRequest::Member, GroupReply::ConsumerHeartbeat(heard)) => {
                self.encode(&consumer_group_heartbeat::response(&heard))
            }
            (SavedRequest::LeaveGroup(leaving), GroupReply::Leave(results)) => {
                self.encode(&leave_group::response(self.version, leaving, &results))
            }
            (SavedRequest::OffsetCommit(named), GroupReply::Commit(results)) => {
                self.encode(&named.committed(self.version, &results))
            }
            (SavedRequest::TxnOffsetCommit(named), GroupReply::Commit(results)) => {
                self.encode(&named.encode_txn_committed(self.version, &results))
            }
            (SavedRequest::OffsetDelete(named), GroupReply::DeleteOffsets(results)) => {
                self.encode(&named.deleted(&results))
            }
            (&SavedRequest::OffsetFetch { ref named, names_topics }, GroupReply::FetchOffsets(topics)) => {
                let seen = offset_fetch::Seen { authorizer, names_topics };
                self.encode(&offset_fetch::response(named, topics.as_ref(), seen))
            }
            (saved, response) => unreachable!("{response:?} is no answer to {saved:?}"),
        }
    }
}

/// Returns the Kafka error code for a result.
pub(super) fn code<T>(result: &Result<T, GroupError>) -> KafkaError {
    result.as_ref().err().map_or(KafkaError::None, code_of)
}

/// Returns the Kafka error code that makes a client react correctly to `error`.
pub(super) fn code_of(error: &GroupError) -> KafkaError {
    KafkaError::from_number(error.kafka_code())
}

/// Returns an error code for each item, in request order. If the whole request failed, every item gets that error.
pub(super) fn codes(results: &Results) -> impl Iterator<Item = KafkaError> {
    (0_usize..).map(move |position| match results {
        Ok(results) => code(&results[position]),
        Err(error) => code_of(error),
    })
}

#[cfg(test)]
mod tests;
