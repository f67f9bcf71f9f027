//! CreatePartitions: adds partitions to existing topics.

use std::borrow::Cow;

use ringmain_access::permissions::Kind;
use ringmain_metadata::controller::{AddPartitions, Command, Decision, PARTITIONS_MAX};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::metadata::assignment::validate;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};

use super::assignment;
use super::errors::admit_topic;
use super::errors::map_unknown_topic;
use super::errors::{Refused, code_of_decision};
use super::needs::is_topic_permitted;
use super::response_context::SavedRequest;
use super::topics::duplicates;
use super::{Closing, IncomingRequest};

/// From this version on, clients understand the error for an exceeded quota (KIP-599).
const VERSION_OF_QUOTAS: i16 = 3;

/// The topics that are to get more partitions, in request order.
#[derive(Debug)]
pub(super) struct PartitionIncreases {
    topics: Vec<(String, Result<AddPartitions, Refused>)>,
    /// The request is only validated, so there are no decisions.
    validate_only: bool,
}

pub(super) fn kafka_create_partitions(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: CreatePartitionsRequest<'_> = incoming.decode()?;
    let twice = duplicates(request.topics.iter().map(|topic| topic.name));
    let wanted = |topic: &CreatePartitionsTopic<'_>| {
        let wanted = if twice.contains(topic.name) {
            Err(Refused::new(KafkaError::InvalidRequest, "Duplicate topic name."))
        } else if !is_topic_permitted(host.authorizer(), incoming, topic.name) {
            Err(Refused::denied(Kind::Topic))
        } else {
            requested_partitions(&host.state, topic)
        };
        (topic.name.to_owned(), wanted.map_err(|refused| map_unknown_topic(&host.state, refused)))
    };
    let validate_only = request.validate_only;
    // A topic that is listed twice gets one response entry.
    let mut seen = SortedSet::new();
    let topics = request.topics.iter().filter(|topic| seen.insert(topic.name));
    let mut raising = PartitionIncreases { topics: topics.map(wanted).collect(), validate_only };
    let mut mutations =
        host.mutations(incoming.now.mono, incoming.from, incoming.header.version >= VERSION_OF_QUOTAS);
    let command = |(_, wanted): &mut (String, Result<AddPartitions, _>)| {
        admit_topic(&host.state, &mut mutations, wanted, Command::AddPartitions)
    };
    let commands = raising.topics.iter_mut().filter(|_| !validate_only).filter_map(command).collect();
    let context = incoming.keep(SavedRequest::CreatePartitions(raising));
    Ok(host.submit_mutations(incoming.from, context, commands, &mutations, effects))
}

fn requested_partitions(
    state: &ShardState,
    topic: &CreatePartitionsTopic<'_>,
) -> Result<AddPartitions, Refused> {
    let Some(known) = state.catalog.by_name(topic.name) else {
        let message = "This server does not host this topic-partition.";
        return Err(Refused::new(KafkaError::UnknownTopicOrPartition, message));
    };
    let wanted = u32::try_from(topic.count).unwrap_or(0);
    if wanted == known.partitions {
        let message = format!("Topic already has {wanted} partition(s).");
        return Err(Refused::new(KafkaError::InvalidPartitions, message));
    }
    if wanted < known.partitions {
        let message = format!(
            "The topic {} currently has {} partition(s); {} would not be an increase.",
            topic.name, known.partitions, topic.count
        );
        return Err(Refused::new(KafkaError::InvalidPartitions, message));
    }
    if wanted > PARTITIONS_MAX {
        let message = format!("A topic has at most {PARTITIONS_MAX} partitions.");
        return Err(Refused::new(KafkaError::InvalidPartitions, message));
    }
    let Some(assignments) = &topic.assignments else {
        return Ok(AddPartitions { name: topic.name.to_owned(), partitions: wanted, assignment: None });
    };
    let assigned = assignment::of_brokers(assignments.iter().map(|assigned| &assigned.broker_ids));
    let assigned =
        validate(state, assigned, Some(known), wanted).map_err(|error| assignment::refuse(state, error))?;
    Ok(AddPartitions { name: topic.name.to_owned(), partitions: wanted, assignment: assigned })
}

impl PartitionIncreases {
    pub(super) fn response(&self, decisions: Vec<Decision>) -> CreatePartitionsResponse<'_> {
        let mut decisions = decisions.into_iter();
        let result = |(name, wanted): &'_ (String, Result<AddPartitions, Refused>)| {
            let refused = match wanted {
                Err(refused) => Some((refused.code, refused.message.clone())),
                Ok(_) if self.validate_only => None,
                Ok(_) => {
                    let decision = decisions.next().expect("each command gets a decision");
                    decision.err().map(|refusal| (code_of_decision(refusal.reason), refusal.message))
                }
            };
            let (error_code, message) = refused.unzip();
            CreatePartitionsTopicResult {
                name: Cow::Owned(name.clone()),
                error_code: error_code.unwrap_or_default(),
                error_message: message.map(Cow::Owned),
            }
        };
        CreatePartitionsResponse { results: self.topics.iter().map(result).collect(), ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::testing::Client;

    #[test]
    fn partitions_are_only_added() {
        let mut client = Client::new(2);
        client.create("a", 2);
        let mut request = |name, count, validate_only| {
            let topics = vec![CreatePartitionsTopic { name, count, assignments: None }];
            let reply =
                client.send_request(&CreatePartitionsRequest { topics, validate_only, ..Default::default() });
            let response: CreatePartitionsResponse<'_> = reply.read();
            let partitions = client.node.shard(1).catalog().by_name("a").unwrap().partitions;
            (response.results[0].error_code, partitions)
        };
        assert_eq!(request("a", 5, true), (KafkaError::None, 2));
        assert_eq!(request("a", 5, false), (KafkaError::None, 5));
        for count in [5, 4, -1, i32::MAX] {
            assert_eq!(request("a", count, false), (KafkaError::InvalidPartitions, 5), "{count}");
        }
        assert_eq!(request("b", 5, false), (KafkaError::UnknownTopicOrPartition, 5));
        let topics = vec![CreatePartitionsTopic { name: "a", count: 4, assignments: None }];
        let reply = client.send_request(&CreatePartitionsRequest { topics, ..Default::default() });
        let response: CreatePartitionsResponse<'_> = reply.read();
        let message = response.results[0].error_message.as_deref().unwrap();
        assert_eq!(message, "The topic a currently has 5 partition(s); 4 would not be an increase.");
    }

    #[test]
    fn a_topic_that_stands_twice_keeps_the_partitions_that_it_has() {
        let mut client = Client::new(2);
        client.create("a", 2);
        client.create("b", 2);
        let topic = |name, count| CreatePartitionsTopic { name, count, assignments: None };
        let topics = vec![topic("a", 3), topic("b", 3), topic("a", 4)];
        let reply = client.send_request(&CreatePartitionsRequest { topics, ..Default::default() });
        let response: CreatePartitionsResponse<'_> = reply.read();
        let reported = response.results.iter().map(|result| (&*result.name, result.error_code));
        assert!(reported.eq([("a", KafkaError::InvalidRequest), ("b", KafkaError::None)]));
        assert_eq!(client.node.shard(1).catalog().by_name("a").unwrap().partitions, 2);
    }
}
