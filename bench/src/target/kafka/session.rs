//! Unmeasured requests to a Kafka broker, sent one at a time.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ringmain_wire::ids::{ProducerEpoch, ProducerId};
use ringmain_wire::kafka::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use ringmain_wire::kafka::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use ringmain_wire::kafka::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use ringmain_wire::kafka::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use ringmain_wire::kafka::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ringmain_wire::kafka::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use ringmain_wire::kafka::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use ringmain_wire::kafka::{Api, ErrorCode, Request, Response};

use super::super::dialling::Dialler;
use super::super::login::{Login, MECHANISM};
use super::super::{Control, ProtocolError, Socket, TargetError};
use super::frames::{self, APIS, CLIENT_ID, only};

/// How long the broker may take to create or delete a topic.
const TIMEOUT_MS: i32 = 10_000;
/// The `DescribeConfigs` resource type of a topic.
const TOPIC_RESOURCE: i8 = 2;
/// The `DescribeConfigs` resource type of a broker.
const BROKER_RESOURCE: i8 = 4;
/// A setting that only Ringmain has.
const RINGMAIN_VERSION: &str = "ringmain.version";
/// Leaves the number of replicas to the broker (KIP-464).
const REPLICAS_DEFAULT: i16 = -1;

/// A connection with no request in flight.
#[derive(Debug)]
pub(super) struct Session {
    control: Control,
    requests: u32,
    /// The frame of the latest response, which the decoded response borrows from.
    frame: Vec<u8>,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) host: String,
    pub(super) port: u16,
    /// Number of replicas, including the leader.
    pub(super) replicas: usize,
}

impl Session {
    pub(super) fn connect(dialler: &Dialler, address: SocketAddr) -> Result<Self, TargetError> {
        let mut session = Self { control: dialler.connect(address)?, requests: 0, frame: Vec::new() };
        if let Some(login) = dialler.login() {
            session.log_in(login)?;
        }
        Ok(session)
    }

    fn log_in(&mut self, login: &Login) -> Result<(), TargetError> {
        let response: SaslHandshakeResponse<'_> =
            self.request(&SaslHandshakeRequest { mechanism: MECHANISM.name() })?;
        refuse(Api::SaslHandshake, response.error_code, None)?;
        login.carry_out(|message| {
            let response: SaslAuthenticateResponse<'_> =
                self.request(&SaslAuthenticateRequest { auth_bytes: message.as_ref() })?;
            refuse(Api::SaslAuthenticate, response.error_code, response.error_message.as_deref())?;
            Ok(response.auth_bytes.to_vec())
        })
    }

    /// Checks that the broker supports the required API versions. Returns its `metadata.version` level, which rises with every Kafka
    /// release and is the only version information available; other products may lack it.
    pub(super) fn greet(&mut self) -> Result<Option<i16>, TargetError> {
        let response: ApiVersionsResponse<'_> = self.request(&ApiVersionsRequest {
            client_software_name: CLIENT_ID,
            client_software_version: env!("CARGO_PKG_VERSION"),
            ..Default::default()
        })?;
        refuse(Api::ApiVersions, response.error_code, None)?;
        for api in APIS {
            let version = frames::version(api);
            let supported = response.api_keys.iter().find(|supported| supported.api_key == api.key());
            if !supported.is_some_and(|range| (range.min_version..=range.max_version).contains(&version)) {
                let message = format!("the broker has no version {version} of it; Kafka 2.4 or newer has");
                return Err(TargetError::Refused { request: api.name().to_owned(), message });
            }
        }
        let feature = response.finalized_features.iter().find(|feature| feature.name == "metadata.version");
        Ok(feature.map(|feature| feature.max_version_level))
    }

    /// Creates a topic. After any error other than a rejection, the topic may still be created.
    pub(super) fn create_topic(
        &mut self,
        name: &str,
        partitions: u32,
        replicas: Option<u16>,
        settings: &[(String, String)],
    ) -> Result<(), TargetError> {
        let configs = settings.iter().map(|(name, value)| CreatableTopicConfig { name, value: Some(value) });
        let topics = vec![CreatableTopic {
            name,
            num_partitions: partitions.cast_signed(),
            replication_factor: replicas.map_or(REPLICAS_DEFAULT, u16::cast_signed),
            assignments: Vec::new(),
            configs: configs.collect(),
        }];
        let response: CreateTopicsResponse<'_> =
            self.request(&CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false })?;
        let result = only(&response.topics)?;
        if result.error_code == ErrorCode::RequestTimedOut {
            let error = std::io::ErrorKind::TimedOut.into();
            return Err(TargetError::Io { during: "waiting for the broker to create a topic", error });
        }
        refuse(Api::CreateTopics, result.error_code, result.error_message.as_deref())
    }

    /// Deletes a topic, if there is one of that name.
    pub(super) fn delete_topic(&mut self, name: &str) -> Result<(), TargetError> {
        let request =
            DeleteTopicsRequest { topics: Vec::new(), topic_names: vec![name], timeout_ms: TIMEOUT_MS };
        let response: DeleteTopicsResponse<'_> = self.request(&request)?;
        match only(&response.responses)?.error_code {
            ErrorCode::UnknownTopicOrPartition => Ok(()),
            code => refuse(Api::DeleteTopics, code, None),
        }
    }

    /// Host and port of every broker of the cluster.
    pub(super) fn brokers(&mut self) -> Result<Vec<(String, u16)>, TargetError> {
        let response = self.metadata(None)?;
        Ok(read_brokers(&response)?.into_values().map(|(host, port)| (host.to_owned(), port)).collect())
    }

    /// Returns the leaders of all partitions of a topic, or the broker's error code.
    pub(super) fn leaders(&mut self, topic: &str) -> Result<Result<Vec<Leader>, ErrorCode>, TargetError> {
        Ok(read_leaders(&self.metadata(Some(topic))?)?)
    }

    fn metadata(&mut self, topic: Option<&str>) -> Result<MetadataResponse<'_>, TargetError> {
        let topic = topic.map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() });
        let topics = Some(topic.into_iter().collect());
        self.request(&MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() })
    }

    /// Returns the error code of the first of `partitions` that the broker does not serve, if any.
    pub(super) fn unserved(
        &mut self,
        topic: &str,
        partitions: &[u32],
    ) -> Result<Option<ErrorCode>, TargetError> {
        const END: i64 = -1;
        let partition = |index: &u32| ListOffsetsPartition {
            partition_index: index.cast_signed(),
            timestamp: END,
            ..Default::default()
        };
        let topics =
            vec![ListOffsetsTopic { name: topic, partitions: partitions.iter().map(partition).collect() }];
        let response: ListOffsetsResponse<'_> =
            self.request(&ListOffsetsRequest { replica_id: -1, topics, ..Default::default() })?;
        let mut codes = only(&response.topics)?.partitions.iter().map(|partition| partition.error_code);
        Ok(codes.find(|&code| code != ErrorCode::None))
    }

    /// Requests an idempotent producer ID. Returns `None` shortly after startup, while the broker has none to assign.
    pub(super) fn init_producer(&mut self) -> Result<Option<(ProducerId, ProducerEpoch)>, TargetError> {
        let request = InitProducerIdRequest { transaction_timeout_ms: TIMEOUT_MS, ..Default::default() };
        let response: InitProducerIdResponse = self.request(&request)?;
        if response.error_code == ErrorCode::CoordinatorLoadInProgress {
            return Ok(None);
        }
        refuse(Api::InitProducerId, response.error_code, None)?;
        Ok(Some((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch))))
    }

    /// Returns a topic's effective settings, including those inherited from the broker.
    pub(super) fn topic_settings(&mut self, topic: &str) -> Result<BTreeMap<String, String>, TargetError> {
        let (code, message, settings) = self.settings(TOPIC_RESOURCE, topic)?;
        refuse(Api::DescribeConfigs, code, message.as_deref())?;
        Ok(settings)
    }

    /// Returns the broker's version if it identifies as Ringmain, otherwise `None`.
    pub(super) fn ringmain_version(&mut self) -> Result<Option<String>, TargetError> {
        let nodes: Vec<i32> = read_brokers(&self.metadata(None)?)?.into_keys().collect();
        for node in nodes {
            // A broker only describes its own settings.
            let (code, _, mut settings) = self.settings(BROKER_RESOURCE, &node.to_string())?;
            if code == ErrorCode::None {
                return Ok(settings.remove(RINGMAIN_VERSION));
            }
        }
        Ok(None)
    }

    fn settings(&mut self, resource_type: i8, resource_name: &str) -> Result<Settings, TargetError> {
        let resources =
            vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys: None }];
        let response: DescribeConfigsResponse<'_> =
            self.request(&DescribeConfigsRequest { resources, ..Default::default() })?;
        let result = only(&response.results)?;
        let settings = result
            .configs
            .iter()
            .map(|config| (config.name.to_string(), config.value.as_deref().unwrap_or_default().to_owned()));
        Ok((result.error_code, result.error_message.as_deref().map(str::to_owned), settings.collect()))
    }

    /// Returns the underlying socket, for the client loop.
    pub(super) fn into_socket(self) -> Socket {
        self.control.into_socket()
    }

    fn request<'s, 'a, T: Response<'s>>(&'s mut self, request: &impl Request<'a>) -> Result<T, TargetError> {
        self.requests += 1;
        let mut out = Vec::new();
        frames::encode(request, self.requests, None, &mut out);
        self.control.send(&out)?;
        self.frame = self.control.receive(|bytes| {
            let Some((frame, length)) = frames::split(bytes)? else { return Ok(None) };
            if !frame.starts_with(&self.requests.to_be_bytes()) {
                return Err(ProtocolError::new(format!(
                    "an answer to another request than {}",
                    T::API.name()
                )));
            }
            Ok(Some((frame.to_vec(), length)))
        })?;
        Ok(frames::decode(&self.frame)?.1)
    }
}

fn refuse(api: Api, code: ErrorCode, message: Option<&str>) -> Result<(), TargetError> {
    if code == ErrorCode::None {
        return Ok(());
    }
    let message = message.map_or_else(|| code.to_string(), |message| format!("{code}: {message}"));
    Err(TargetError::Refused { request: api.name().to_owned(), message })
}

/// Returns the host and port of each broker, keyed by node ID.
fn read_brokers<'a>(
    response: &'a MetadataResponse<'_>,
) -> Result<BTreeMap<i32, (&'a str, u16)>, ProtocolError> {
    let brokers = response.brokers.iter().map(|broker| {
        let port = u16::try_from(broker.port)
            .map_err(|_| ProtocolError::new(format!("{} is not a port", broker.port)))?;
        Ok((broker.node_id, (&*broker.host, port)))
    });
    brokers.collect()
}

fn read_leaders(response: &MetadataResponse<'_>) -> Result<Result<Vec<Leader>, ErrorCode>, ProtocolError> {
    let brokers = read_brokers(response)?;
    let topic = only(&response.topics)?;
    if topic.error_code != ErrorCode::None {
        return Ok(Err(topic.error_code));
    }
    let mut leaders = BTreeMap::new();
    for partition in &topic.partitions {
        if partition.error_code != ErrorCode::None {
            return Ok(Err(partition.error_code));
        }
        let index = partition.partition_index;
        let &(host, port) = brokers
            .get(&partition.leader_id)
            .ok_or_else(|| ProtocolError::new(format!("partition {index} is led by an unknown broker")))?;
        leaders
            .insert(index, Leader { host: host.to_owned(), port, replicas: partition.replica_nodes.len() });
    }
    Ok(Ok(leaders.into_values().collect()))
}

type Settings = (ErrorCode, Option<String>, BTreeMap<String, String>);
