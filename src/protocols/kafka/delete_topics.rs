//! DeleteTopics: deletes topics by name or by ID.

use std::borrow::Cow;

use ringmain_access::permissions::{Kind, Operation, Resource};
use ringmain_metadata::controller::{Command, Decision, DeleteTopic};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse};

use super::client_authorizer::client_authorizer;
use super::errors::admit_topic;
use super::errors::map_unknown_topic;
use super::errors::{Refused, code_of_decision};
use super::needs::is_topic_permitted;
use super::response_context::SavedRequest;
use super::topics::{NO_TOPIC, duplicates};
use super::{Closing, IncomingRequest};

/// From this version on, clients understand the error for an exceeded quota (KIP-599).
const VERSION_OF_QUOTAS: i16 = 5;

/// The topics being deleted, in request order.
#[derive(Debug)]
pub(super) struct Deleting(Vec<Named>);

/// A topic to delete, with its name and ID as far as they are known.
#[derive(Debug)]
struct Named {
    name: Option<String>,
    id: TopicId,
    /// The command for the controller, or why the topic was rejected.
    wanted: Result<DeleteTopic, Refused>,
}

pub(super) fn kafka_delete_topics(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DeleteTopicsRequest<'_> = incoming.decode()?;
    let names = request.topic_names.iter().map(|&name| (Some(name), NO_TOPIC));
    let states = request.topics.iter().map(|topic| (topic.name, topic.topic_id));
    let topics: Vec<_> = names.chain(states).collect();
    let twice = duplicates(topics.iter().copied().filter(has_name_xor_id));
    // A topic that is listed twice gets one response entry.
    let mut seen = SortedSet::new();
    let topics = topics.iter().filter(|topic| !has_name_xor_id(topic) || seen.insert(*topic));
    let wanted =
        topics.map(|topic| topic_to_delete(host.authorizer(), incoming, topic, twice.contains(topic)));
    let mut deleting = Deleting(wanted.collect());
    let mut mutations =
        host.mutations(incoming.now.mono, incoming.from, incoming.header.version >= VERSION_OF_QUOTAS);
    let wanted = deleting.0.iter_mut().map(|topic| &mut topic.wanted);
    let commands = wanted
        .filter_map(|wanted| admit_topic(&host.state, &mut mutations, wanted, Command::Delete))
        .collect();
    let context = incoming.keep(SavedRequest::DeleteTopics(deleting));
    Ok(host.submit_mutations(incoming.from, context, commands, &mutations, effects))
}

fn topic_to_delete(
    authorizer: Authorizer<'_>,
    incoming: &IncomingRequest<'_>,
    &(name, id): &(Option<&str>, TopicId),
    is_twice: bool,
) -> Named {
    let refuse = |code, message: &str| Named {
        name: name.map(str::to_owned),
        id,
        wanted: Err(map_unknown_topic(authorizer.state, Refused::new(code, message))),
    };
    if is_twice {
        let message = if name.is_some() { "Duplicate topic name." } else { "Duplicate topic id." };
        return refuse(KafkaError::InvalidRequest, message);
    }
    let (topic, unknown) = match name {
        Some(_) if id != NO_TOPIC => {
            return refuse(KafkaError::InvalidRequest, "You may not specify both topic name and topic id.");
        }
        None if id == NO_TOPIC => {
            return refuse(KafkaError::InvalidRequest, "Neither topic name nor id were specified.");
        }
        Some(name) => (authorizer.state.catalog.by_name(name), KafkaError::UnknownTopicOrPartition),
        None => (authorizer.state.catalog.visible(id), KafkaError::UnknownTopicId),
    };
    if let Some(known) = name.or_else(|| topic.map(|topic| topic.name.as_str())) {
        let may_delete = is_topic_permitted(authorizer, incoming, known);
        let is_seen = authorizer.evaluator().allows(incoming.from, Operation::Delete, Resource::CLUSTER)
            || client_authorizer(authorizer, incoming.from).is_topic_visible(known);
        if !is_seen || topic.is_some() && !may_delete {
            let name = name.or_else(|| is_seen.then_some(known)).map(str::to_owned);
            return Named { name, id, wanted: Err(Refused::denied(Kind::Topic)) };
        }
    }
    match topic {
        Some(topic) => {
            let meant = name.is_none().then_some(topic.id);
            let wanted = Ok(DeleteTopic { name: topic.name.clone(), id: meant });
            Named { name: Some(topic.name.clone()), id: topic.id, wanted }
        }
        None if unknown == KafkaError::UnknownTopicId => {
            refuse(unknown, "This server does not host this topic ID.")
        }
        None => refuse(unknown, "This server does not host this topic-partition."),
    }
}

/// Whether a topic is identified by exactly one of name and ID, as required.
fn has_name_xor_id(&(name, id): &(Option<&str>, TopicId)) -> bool {
    name.is_some() != (id != NO_TOPIC)
}

impl Deleting {
    pub(super) fn response(&self, decisions: Vec<Decision>) -> DeleteTopicsResponse<'_> {
        let mut decisions = decisions.into_iter();
        let result = |Named { name, id, wanted }: &'_ Named| {
            let refused = match wanted {
                Err(refused) => Some((refused.code, refused.message.clone())),
                Ok(wanted) => {
                    let decision = decisions.next().expect("each command gets a decision");
                    decision.err().map(|refusal| match refusal.reason {
                        Reason::UnknownTopicOrPartition if wanted.id.is_some() => {
                            (KafkaError::UnknownTopicId, refusal.message)
                        }
                        code => (code_of_decision(code), refusal.message),
                    })
                }
            };
            let (error_code, message) = refused.unzip();
            DeletableTopicResult {
                name: name.clone().map(Cow::Owned),
                topic_id: *id,
                error_code: error_code.unwrap_or_default(),
                error_message: message.map(Cow::Owned),
            }
        };
        DeleteTopicsResponse { responses: self.0.iter().map(result).collect(), ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::delete_topics::DeleteTopicState;

    use super::*;
    use crate::kafka::testing::Client;

    #[test]
    fn topics_go_by_name_and_by_id() {
        let mut client = Client::new(2);
        for name in ["a", "b", "c"] {
            client.create(name, 2);
        }
        let id = client.node.shard(0).catalog().by_name("b").unwrap().id;
        let by = |name, topic_id| DeleteTopicState { name, topic_id };
        let topics = vec![
            by(Some("a"), NO_TOPIC),
            by(None, id),
            by(Some("x"), NO_TOPIC),
            by(None, TopicId([9; 16])),
            by(Some("c"), id),
        ];
        let mut codes = |version, request: &DeleteTopicsRequest<'_>| -> Vec<KafkaError> {
            let reply = client.query_shard(1, version, request);
            let response: DeleteTopicsResponse<'_> = reply.read();
            response.responses.iter().map(|topic| topic.error_code).collect()
        };
        let expected = [
            KafkaError::None,
            KafkaError::None,
            KafkaError::UnknownTopicOrPartition,
            KafkaError::UnknownTopicId,
            KafkaError::InvalidRequest,
        ];
        assert_eq!(codes(6, &DeleteTopicsRequest { topics, ..Default::default() }), expected);
        let by_name = DeleteTopicsRequest { topic_names: vec!["c"], ..Default::default() };
        assert_eq!(codes(1, &by_name), [KafkaError::None]);
        assert_eq!(client.node.shard(0).catalog().topics().count(), 0);
    }

    #[test]
    fn a_topic_that_stands_twice_stays() {
        let mut client = Client::new(2);
        ["a", "b", "c"].into_iter().for_each(|name| client.create(name, 1));
        let id = client.node.shard(0).catalog().by_name("b").unwrap().id;
        let by = |name, topic_id| DeleteTopicState { name, topic_id };
        let named = [by(Some("a"), NO_TOPIC), by(None, id), by(Some("c"), NO_TOPIC)];
        let topics = named.iter().chain(&named[..2]).cloned().collect();
        let reply = client.send_request(&DeleteTopicsRequest { topics, ..Default::default() });
        let response: DeleteTopicsResponse<'_> = reply.read();
        let refused = KafkaError::InvalidRequest;
        let reported = response.responses.iter().map(|topic| topic.error_code);
        assert!(reported.eq([refused, refused, KafkaError::None]));
        let left = client.node.shard(0).catalog().topics().map(|topic| topic.name.as_str());
        assert!(left.eq(["a", "b"]));
    }
}
