//! ElectLeaders: moves leadership to the preferred (first) replicas now. This also happens automatically once they have been in sync for a
//! few seconds.

use core::time::Duration;
use std::borrow::Cow;

use ringmain_access::audit::Description;
use ringmain_access::permissions::Kind;
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::{Outcome, PendingChange};
use ringmain_node::host::components::{Clients, ShardState};
use ringmain_node::host::connection::ResponseKey;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::reply::PendingResponse;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

use super::errors::Refused;
use super::errors::map_unknown_topic;
use super::respond;
use super::response_context::{ResponseContext, SavedRequest};
use super::{Closing, IncomingRequest};

/// The preferred election type. The other type, an unclean election, would choose a replica that lacks records.
const PREFERRED: i8 = 0;
/// An eligible replica becomes leader within this time.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// A request that is waiting for leadership to move.
#[derive(Debug)]
struct PendingElection {
    key: ResponseKey,
    context: ResponseContext,
    outcomes: Outcomes,
    change: PendingChange,
    until: Mono,
}

/// By topic: each partition that is to get a new leader, or the error to return for it.
type Outcomes = SortedMap<String, Vec<(i32, Result<PartitionId, Refused>)>>;

fn awaited(outcomes: &Outcomes) -> impl Iterator<Item = PartitionId> {
    outcomes.values().flatten().filter_map(|(_, outcome)| outcome.as_ref().ok().copied())
}

/// Rejects an unauthorized request with an error for each partition, because version 0 has no top-level error code.
pub(super) fn refuse(clients: &mut Clients, incoming: &IncomingRequest<'_>) -> Result<Flow, Closing> {
    let request: ElectLeadersRequest<'_> = incoming.decode()?;
    let Refused { code, message } = Refused::denied(Kind::Cluster);
    let refused = |&partition_id: &i32| PartitionResult {
        partition_id,
        error_code: code,
        error_message: Some(Cow::Borrowed(&message)),
    };
    let topics = request.topic_partitions.iter().flatten();
    let results = topics.map(|topic| ReplicaElectionResult {
        topic: topic.topic.into(),
        partition_result: topic.partitions.iter().map(refused).collect(),
    });
    let replica_election_results = results.collect();
    let response = ElectLeadersResponse { error_code: code, replica_election_results, ..Default::default() };
    Ok(respond(clients, incoming, &response))
}

pub(super) fn kafka_elect_leaders(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ElectLeadersRequest<'_> = incoming.decode()?;
    let election = |topic: &str, index| (index, election(&host.state, topic, index, request.election_type));
    let mut outcomes = Outcomes::new();
    match &request.topic_partitions {
        Some(topics) => {
            for topic in topics {
                let incoming = topic.partitions.iter().map(|&index| election(topic.topic, index));
                outcomes.entry(topic.topic.to_owned()).or_default().extend(incoming);
            }
        }
        // If the request covers all partitions, report only those that needed an election.
        None => {
            for topic in host.state.catalog.topics() {
                let mut all: Vec<_> =
                    (0..topic.partitions.cast_signed()).map(|index| election(&topic.name, index)).collect();
                all.retain(|(_, outcome)| {
                    !outcome.as_ref().is_err_and(|refused| refused.code == KafkaError::ElectionNotNeeded)
                });
                if !all.is_empty() {
                    outcomes.insert(topic.name.clone(), all);
                }
            }
        }
    }
    let partitions: Vec<PartitionId> = awaited(&outcomes).collect();
    if partitions.is_empty() {
        return Ok(respond(&mut host.clients, incoming, &elect_leaders_response(&host.state, outcomes)));
    }
    let Some(connection) = host.clients.connections.get_mut(&incoming.from.connection) else {
        return Ok(Flow::Next);
    };
    let (key, context) = (connection.reserve_response(), incoming.context(SavedRequest::Nothing));
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let change = PendingChange::begin(host, incoming.from, || {
        let names = partitions.iter().map(|&id| host.state.catalog.name_of(id));
        Some(Description::list("preferred leaders elected".to_owned(), names))
    });
    host.clients.pending_elections.push(Box::new(PendingElection {
        key,
        context,
        outcomes,
        change,
        until: incoming.now.mono + timeout.min(ELECTION_TIMEOUT),
    }));
    host.request_preferred_leaders(&partitions);
    Ok(Flow::Next)
}

impl PendingResponse for PendingElection {
    fn is_ready(&self, state: &ShardState, now: Mono) -> bool {
        now >= self.until || awaited(&self.outcomes).all(|id| is_led_by_preferred(state, id))
    }

    fn respond(self: Box<Self>, host: &mut ShardHost) {
        // A leader that has not handed over yet may still do so.
        let outcome =
            |id| if is_led_by_preferred(&host.state, id) { Outcome::Done } else { Outcome::Unknown };
        let elected: Vec<Outcome> = awaited(&self.outcomes).map(outcome).collect();
        host.access.audit.finish_each(self.change, elected);
        let bytes = self.context.encode(&elect_leaders_response(&host.state, self.outcomes));
        host.clients.respond_owned(self.key, bytes);
    }
}

fn is_led_by_preferred(state: &ShardState, id: PartitionId) -> bool {
    let first = state.catalog.target(id).first().copied().unwrap_or(state.identity.node);
    state.known_leader(id).0 == Some(first)
}

fn election(state: &ShardState, topic: &str, partition_id: i32, kind: i8) -> Result<PartitionId, Refused> {
    let known = state.catalog.by_name(topic);
    let id = known.map(|topic| PartitionId::new(topic.id, PartitionIndex(partition_id.cast_unsigned())));
    let Some(id) = id.filter(|&id| state.catalog.topic_of(id).is_some()) else {
        // Omit the topic name: it can be 32 KiB long and would be repeated for up to 100,000 partitions.
        let message = "This server does not host this topic-partition.";
        return Err(map_unknown_topic(state, Refused::new(KafkaError::UnknownTopicOrPartition, message)));
    };
    if is_led_by_preferred(state, id) || kind != PREFERRED && state.known_leader(id).0.is_some() {
        return Err(Refused::new(
            KafkaError::ElectionNotNeeded,
            "Leader election not needed for topic partition.",
        ));
    }
    if kind != PREFERRED {
        let message =
            "A partition that has lost a majority of its replicas requires `ringmain cluster recover`.";
        return Err(Refused::new(KafkaError::EligibleLeadersNotAvailable, message));
    }
    Ok(id)
}

fn elect_leaders_response(state: &ShardState, outcomes: Outcomes) -> ElectLeadersResponse<'static> {
    let partition = |(partition_id, outcome): (i32, Result<PartitionId, Refused>)| {
        let refused = match outcome {
            Ok(id) if is_led_by_preferred(state, id) => None,
            Ok(_) => Some(Refused::new(
                KafkaError::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            )),
            Err(refused) => Some(refused),
        };
        let (code, error_message) =
            refused.map(|Refused { code, message }| (code, Cow::Owned(message))).unzip();
        PartitionResult { partition_id, error_code: code.unwrap_or_default(), error_message }
    };
    let topic = |(topic, partitions): (String, Vec<_>)| ReplicaElectionResult {
        topic: Cow::Owned(topic),
        partition_result: partitions.into_iter().map(partition).collect(),
    };
    ElectLeadersResponse {
        replica_election_results: outcomes.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::elect_leaders::TopicPartitions;

    use super::*;
    use crate::kafka::testing::Client;

    #[test]
    fn a_broker_alone_leads_everything_already() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        let mut request = |topic_partitions| {
            let reply = client.send_request(&ElectLeadersRequest { topic_partitions, ..Default::default() });
            let response: ElectLeadersResponse<'_> = reply.read();
            let results = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
            results.map(|part| (part.partition_id, part.error_code)).collect::<Vec<_>>()
        };
        let wanted = vec![TopicPartitions { topic: "orders", partitions: vec![1, 2] }];
        let expected = [(1, KafkaError::ElectionNotNeeded), (2, KafkaError::UnknownTopicOrPartition)];
        assert_eq!(request(Some(wanted)), expected);
        assert_eq!(request(None), []);
    }

    #[test]
    fn a_long_name_is_not_repeated_for_each_of_its_partitions() {
        let mut client = Client::new(1);
        let name = "a".repeat(30_000);
        let topic = TopicPartitions { topic: &name, partitions: vec![0; 100] };
        let request = ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() };
        let reply = client.send_request(&request);
        let response: ElectLeadersResponse<'_> = reply.read();
        let results = response.replica_election_results[0].partition_result.iter();
        let reported = results.filter_map(|part| part.error_message.as_deref());
        assert!(reported.map(str::len).sum::<usize>() < name.len());
    }
}
