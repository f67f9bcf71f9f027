//! CreateTopics: creates topics one after another, each with its own result.

use std::borrow::Cow;
use std::vec;

use ringmain_access::permissions::{Operation, Resource};
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::config_descriptions::{DescribedSetting, describe_topic, is_known, read_value};
use ringmain_metadata::controller::{
    Command, CreateTopic, Decided, Decision, NAME_BYTES_MAX, REPLICATION_FACTOR_DEFAULT, check_name,
};
use ringmain_metadata::layout::assignment::Assignment;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::kafka_settings::KafkaSettings;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::metadata::assignment::validate;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::create_topics::{
    CreatableTopic, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use ringmain_wire::kafka::{Elements, ErrorCode as KafkaError, Written};
use ringmain_wire::native::messages::ConfigEntry;

use super::assignment;
use super::errors::admit_topic;
use super::errors::{Refused, code_of_decision};
use super::long_lists::LongList;
use super::needs::is_topic_permitted;
use super::response_context::SavedRequest;
use super::topics::{NO_TOPIC, duplicates};
use super::{Closing, IncomingRequest};

/// Maximum number of topics per request, since each result lists all of the topic's settings.
const TOPICS_MAX: usize = 10_000;
/// The cost in steps of encoding one topic's settings.
const TOPIC_STEPS: usize = 8;

/// From this version on, clients understand the error for an exceeded quota (KIP-599).
const VERSION_OF_QUOTAS: i16 = 6;

/// The topics being created, in request order.
#[derive(Debug)]
pub(super) struct Creating {
    /// The requesting client.
    from: Requester,
    topics: Vec<(String, Result<CreateTopic, Refused>)>,
}

pub(super) fn kafka_create_topics(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: CreateTopicsRequest<'_> = incoming.decode()?;
    let names = || request.topics.iter().map(|topic| topic.name);
    let twice = duplicates(names());
    let is_too_much = names().collect::<SortedSet<_>>().len() > TOPICS_MAX;
    let wanted = |topic: &CreatableTopic<'_>| {
        let wanted = if is_too_much {
            let message = format!("One request creates at most {TOPICS_MAX} topics.");
            Err(Refused::new(KafkaError::PolicyViolation, message))
        } else if twice.contains(topic.name) {
            Err(Refused::new(KafkaError::InvalidRequest, "Duplicate topic name."))
        } else if !is_topic_permitted(host.authorizer(), incoming, topic.name) {
            Err(Refused::new(KafkaError::TopicAuthorizationFailed, "Authorization failed."))
        } else {
            requested_topic(&host.state, &host.kafka, topic, request.validate_only)
        };
        (topic.name.to_owned(), wanted)
    };
    // A topic that is listed twice gets one response entry.
    let mut seen = SortedSet::new();
    let topics = request.topics.iter().filter(|topic| seen.insert(topic.name));
    let mut creating = Creating { from: incoming.from.clone(), topics: topics.map(wanted).collect() };
    let mut mutations =
        host.mutations(incoming.now.mono, incoming.from, incoming.header.version >= VERSION_OF_QUOTAS);
    let wanted = creating.topics.iter_mut().map(|(_, wanted)| wanted);
    let commands = wanted
        .filter_map(|wanted| admit_topic(&host.state, &mut mutations, wanted, Command::Create))
        .collect();
    let context = incoming.keep(SavedRequest::CreateTopics(creating));
    Ok(host.submit_mutations(incoming.from, context, commands, &mutations, effects))
}

fn requested_topic(
    state: &ShardState,
    kafka: &KafkaSettings,
    topic: &CreatableTopic<'_>,
    validate_only: bool,
) -> Result<CreateTopic, Refused> {
    if check_name(topic.name).is_err() {
        return Err(Refused::new(KafkaError::InvalidTopic, invalid_name(topic.name)));
    }
    let nodes = i16::try_from(state.catalog.staying().count()).unwrap_or(i16::MAX).max(1);
    let (partitions, replication_factor, assigned) = if topic.assignments.is_empty() {
        let partitions = match topic.num_partitions {
            -1 => kafka.partitions,
            partitions => u32::try_from(partitions).unwrap_or(0),
        };
        let default = nodes.min(REPLICATION_FACTOR_DEFAULT.cast_signed());
        let replication_factor = Some(topic.replication_factor).filter(|&factor| factor != -1);
        (partitions, replication_factor.unwrap_or(default), None)
    } else {
        let assigned = requested_assignment(topic)?;
        let (partitions, replicas) = (assigned.partitions(), assigned.replication_factor().cast_signed());
        let assigned =
            validate(state, assigned, None, partitions).map_err(|error| assignment::refuse(state, error))?;
        (partitions, replicas, assigned)
    };
    if partitions == 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(Refused::new(KafkaError::InvalidPartitions, message));
    }
    if replication_factor <= 0 {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(Refused::new(KafkaError::InvalidReplicationFactor, message));
    }
    if replication_factor > nodes {
        let message = format!(
            "Unable to replicate the partition {replication_factor} time(s): The target replication factor of \
             {replication_factor} cannot be reached because only {nodes} broker(s) are registered or some \
             brokers have all their log directories cordoned."
        );
        return Err(Refused::new(KafkaError::InvalidReplicationFactor, message));
    }
    let mut configs = SortedMap::new();
    for config in &topic.configs {
        if !is_known(config.name) {
            let message = format!("Unknown topic config name: {}", config.name);
            return Err(Refused::new(KafkaError::InvalidConfig, message));
        }
        let Some(value) = config.value else {
            let message = format!("Null value not supported for topic configs: {}", config.name);
            return Err(Refused::new(KafkaError::InvalidConfig, message));
        };
        configs.insert(config.name, read_value(config.name, value).map_err(Refused::invalid_config)?);
    }
    let config =
        |(key, value): (&str, Cow<'_, str>)| ConfigEntry { key: key.to_owned(), value: value.into_owned() };
    Ok(CreateTopic {
        name: topic.name.to_owned(),
        partitions,
        replication_factor: replication_factor.cast_unsigned(),
        configs: configs.into_iter().map(config).collect(),
        assignment: assigned,
        validate_only,
    })
}

/// Returns a topic's manual assignment, ordered by partition.
fn requested_assignment(topic: &CreatableTopic<'_>) -> Result<Assignment, Refused> {
    let refuse = |message: &str| Err(Refused::new(KafkaError::InvalidReplicaAssignment, message));
    if topic.num_partitions != -1 || topic.replication_factor != -1 {
        let field = if topic.replication_factor == -1 { "numPartitions" } else { "replication factor" };
        let message = format!("A manual partition assignment was specified, but {field} was not set to -1.");
        return Err(Refused::new(KafkaError::InvalidRequest, message));
    }
    let mut partitions = SortedMap::new();
    for assigned in &topic.assignments {
        let index = assigned.partition_index;
        if partitions.insert(index, &assigned.broker_ids).is_some() {
            return refuse(&format!("Found multiple manual partition assignments for partition {index}"));
        }
    }
    if partitions.keys().zip(0..).any(|(&index, expected)| index != expected) {
        return refuse("partitions should be a consecutive 0-based integer sequence");
    }
    Ok(assignment::of_brokers(partitions.into_values()))
}

/// Returns Kafka's error message for an invalid topic name.
fn invalid_name(name: &str) -> String {
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." | ".." => format!("'{name}' is not allowed"),
        _ if name.len() > NAME_BYTES_MAX => {
            let reported: String = name.chars().take(NAME_BYTES_MAX).collect();
            format!("the length of '{reported}…' is longer than the max allowed length {NAME_BYTES_MAX}")
        }
        _ => format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ),
    };
    format!("Topic name is invalid: {reason}")
}

/// The topics that remain to be encoded, and the decisions for those that were not rejected earlier.
#[derive(Debug)]
pub(super) struct PartialResponse {
    from: Requester,
    left: vec::IntoIter<(String, Result<CreateTopic, Refused>)>,
    decisions: vec::IntoIter<Decision>,
}

impl Creating {
    /// Returns the response builder, once the controller has decided on all topics that were not rejected earlier.
    pub(super) fn response_builder(self, decisions: Vec<Decision>) -> PartialResponse {
        PartialResponse { from: self.from, left: self.topics.into_iter(), decisions: decisions.into_iter() }
    }
}

impl LongList for PartialResponse {
    type Response<'a> = CreateTopicsResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, reported: &mut Written, left: &mut Allowance) -> bool {
        let Some((name, wanted)) = self.left.next() else { return false };
        left.spend(TOPIC_STEPS);
        reported.push(&match wanted {
            Ok(wanted) => {
                let decision = self.decisions.next().expect("each command gets a decision");
                let resource = Resource::topic(&name);
                let shows_settings =
                    host.authorizer().evaluator().grants(&self.from, Operation::DescribeConfigs, resource);
                decided(name, wanted, decision, shows_settings)
            }
            Err(refused) => failed(name, refused.code, refused.message),
        });
        true
    }

    fn response<'a>(&self, host: &'a ShardHost, reported: Written) -> CreateTopicsResponse<'a> {
        let throttle_time_ms = host.throttle_time_ms(self.from.connection);
        CreateTopicsResponse { topics: Elements::Written(reported), throttle_time_ms }
    }
}

fn decided(
    name: String,
    wanted: CreateTopic,
    decision: Decision,
    shows_settings: bool,
) -> CreatableTopicResult<'static> {
    match decision {
        Ok(decided) => {
            let id = if let Decided::Topic(id) = decided { id } else { NO_TOPIC };
            if shows_settings { created(name, id, wanted) } else { created_without_configs(name, id) }
        }
        Err(refusal) if refusal.reason == Reason::TopicExists => {
            let message = format!("Topic '{name}' already exists.");
            failed(name, KafkaError::TopicAlreadyExists, message)
        }
        Err(refusal) => failed(name, code_of_decision(refusal.reason), refusal.message),
    }
}

fn created(name: String, topic_id: TopicId, wanted: CreateTopic) -> CreatableTopicResult<'static> {
    let configs = wanted.configs.into_iter().map(|entry| (entry.key, entry.value)).collect();
    let configs = describe_topic(&configs).into_iter().map(DescribedSetting::created);
    CreatableTopicResult {
        name: Cow::Owned(name),
        topic_id,
        num_partitions: wanted.partitions.cast_signed(),
        replication_factor: wanted.replication_factor.cast_signed(),
        configs: Some(configs.collect()),
        ..Default::default()
    }
}

/// Builds the result for a client that may create the topic but not see its settings.
fn created_without_configs(name: String, topic_id: TopicId) -> CreatableTopicResult<'static> {
    CreatableTopicResult {
        name: Cow::Owned(name),
        topic_id,
        topic_config_error_code: KafkaError::TopicAuthorizationFailed,
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn failed(name: String, error_code: KafkaError, message: String) -> CreatableTopicResult<'static> {
    CreatableTopicResult {
        name: Cow::Owned(name),
        error_code,
        error_message: Some(message.into()),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::create_topics::{CreatableReplicaAssignment, CreatableTopicConfig};

    use super::*;
    use crate::kafka::testing::Client;

    fn send_request(
        client: &mut Client,
        topics: Vec<CreatableTopic<'_>>,
        validate_only: bool,
    ) -> Vec<(KafkaError, i32)> {
        let reply = client.send_request(&CreateTopicsRequest { topics, validate_only, ..Default::default() });
        let response: CreateTopicsResponse<'_> = reply.read();
        response.topics.iter().map(|topic| (topic.error_code, topic.num_partitions)).collect()
    }

    fn topic(name: &str, num_partitions: i32, replication_factor: i16) -> CreatableTopic<'_> {
        CreatableTopic { name, num_partitions, replication_factor, ..Default::default() }
    }

    #[test]
    fn each_topic_has_an_outcome_of_its_own() {
        let mut client = Client::new(2);
        assert_eq!(send_request(&mut client, vec![topic("a", 3, -1)], true), [(KafkaError::None, 3)]);
        assert_eq!(
            client.node.shard(1).catalog().topics().count(),
            0,
            "it was only asked whether it would do"
        );
        let placed = |broker| CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![broker] };
        let setting = |name, value| CreatableTopicConfig { name, value: Some(value) };
        let topics = vec![
            topic("a", -1, -1),
            topic("b", 0, 1),
            topic("c", 1, 3),
            topic("d", 1, 1),
            topic("d", 1, 1),
            CreatableTopic { assignments: vec![placed(1)], ..topic("e", -1, -1) },
            CreatableTopic { assignments: vec![placed(2)], ..topic("f", -1, -1) },
            CreatableTopic { configs: vec![setting("retention.ms", "soon")], ..topic("g", 1, 1) },
            topic("a/b", 1, 1),
        ];
        let expected = [
            (KafkaError::None, 1),
            (KafkaError::InvalidPartitions, -1),
            (KafkaError::InvalidReplicationFactor, -1),
            (KafkaError::InvalidRequest, -1),
            (KafkaError::None, 1),
            (KafkaError::InvalidReplicaAssignment, -1),
            (KafkaError::InvalidConfig, -1),
            (KafkaError::InvalidTopic, -1),
        ];
        assert_eq!(send_request(&mut client, topics, false), expected);
        assert_eq!(
            send_request(&mut client, vec![topic("a", 1, 1)], false),
            [(KafkaError::TopicAlreadyExists, -1)]
        );
        assert_eq!(client.node.shard(1).catalog().topics().count(), 2, "every shard knows");
    }

    #[test]
    fn invalid_assignments_get_kafkas_messages() {
        let mut client = Client::new(1);
        for (partition_index, broker_ids, ending) in [
            (1, vec![], "includes an empty replica list."),
            (1, vec![1, 1], "includes the broker 1 more than once."),
            (1, vec![-1], "includes broker -1, but no such broker is registered."),
            (0, vec![1], "assignments for partition 0"),
            (2, vec![1], "0-based integer sequence"),
        ] {
            let first = CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![1] };
            let assignments = vec![first, CreatableReplicaAssignment { partition_index, broker_ids }];
            let topics = vec![CreatableTopic { assignments, ..topic("a", -1, -1) }];
            let reply = client.send_request(&CreateTopicsRequest { topics, ..Default::default() });
            let response: CreateTopicsResponse<'_> = reply.read();
            let result = response.topics.iter().next().unwrap();
            assert_eq!(result.error_code, KafkaError::InvalidReplicaAssignment);
            assert!(result.error_message.as_ref().unwrap().ends_with(ending), "{result:?}");
        }
    }

    #[test]
    fn names_and_values_are_refused_in_the_words_that_tools_print() {
        let mut client = Client::new(1);
        let configs = vec![CreatableTopicConfig { name: "retention.ms", value: Some("soon") }];
        let long = "a".repeat(250);
        let topics = vec![
            topic("a b", 1, 1),
            topic("..", 1, 1),
            topic(&long, 1, 1),
            CreatableTopic { configs, ..topic("c", 1, 1) },
        ];
        let reply = client.send_request(&CreateTopicsRequest { topics, ..Default::default() });
        let response: CreateTopicsResponse<'_> = reply.read();
        let reported: Vec<&str> =
            response.topics.iter().filter_map(|topic| topic.error_message.as_deref()).collect();
        assert_eq!(
            reported[0],
            "Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        );
        assert_eq!(reported[1], "Topic name is invalid: '..' is not allowed");
        assert!(reported[2].ends_with("is longer than the max allowed length 249"), "{}", reported[2]);
        assert_eq!(
            reported[3],
            "Invalid value soon for configuration retention.ms: Not a number of type LONG"
        );
    }

    #[test]
    fn an_answer_reports_all_settings() {
        let mut client = Client::new(1);
        let configs = vec![CreatableTopicConfig { name: "retention.ms", value: Some("-1") }];
        let topics = vec![CreatableTopic { configs, ..topic("a", 1, 1) }];
        let reply = client.send_request(&CreateTopicsRequest { topics, ..Default::default() });
        let response: CreateTopicsResponse<'_> = reply.read();
        let configs = response.topics[0].configs.as_ref().unwrap();
        let set: Vec<_> = configs.iter().filter(|config| config.config_source == 1).collect();
        assert_eq!((set.len(), &*set[0].name, set[0].value.as_deref()), (1, "retention.ms", Some("-1")));
        assert!(configs.len() > 30);
    }
}
