//! The `ringmain://HOST:PORT` target: the native protocol, with each connection made directly to the shard that leads its partitions.

mod consumer;
mod evaluation;
mod leaders;
mod nodes;
mod producer;

use std::net::SocketAddr;
use std::time::Duration;

use ringmain_wire::ids::{ProducerEpoch, ProducerId, TopicId};
use ringmain_wire::native::errors::{Blame, ErrorCode};
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, Frame, PROTOCOL_VERSION};
use ringmain_wire::native::messages::{
    ConfigEntry, CreateTopicRequest, DeleteTopicRequest, DeleteTopicResponse, ErrorBody, HelloRequest,
    HelloResponse, InitProducerRequest, InitProducerResponse, StagesResponse, StatsRequest, TopicDescription,
};
use ringmain_wire::native::trash::PurgeTopicRequest;
use ringmain_wire::native::users::{LoginRequest, LoginResponse};

use super::dialling::{self, Dialler};
use super::login::Login;
use super::numbering::Numbering;
use super::{
    Acknowledgement, Acks, Broker, Consumer, Control, Leaders, Link, Partition, ProduceOptions, Producer,
    ProtocolError, Socket, StageCounts, Target, TargetError, TargetUrl,
};
use crate::clock::Stopwatch;
use consumer::FetchConsumer;
use evaluation::evaluate;
use leaders::LeaderSearch;
use nodes::{Node, Owners, View};
use producer::ProduceRequests;

const PORT_DEFAULT: u16 = 7092;
/// The protocol's number for the authentication mechanism in use.
const MECHANISM_NUMBER: u8 = 1;
/// How long to wait for each partition of a new topic to have a leader and in-sync followers.
const READY_MAX: Duration = Duration::from_secs(30);
const PARAMETERS: &str = "acks=1|all, idempotent=true|false, topic settings such as flush.messages=1000";

/// A Ringmain node, or several nodes of one cluster.
pub(super) struct Ringmain {
    dialler: Dialler,
    /// The reachable nodes. Requests that any node can serve go to the first.
    nodes: Vec<Node>,
    /// Listed nodes that were unreachable.
    silent: Vec<SocketAddr>,
    broker: Broker,
    options: ProduceOptions,
    idempotent: bool,
    settings: Vec<(String, String)>,
    /// IDs of the created topics, in creation order.
    topics: Vec<TopicId>,
    /// Names of topics that the run created, or may have created.
    created: Vec<String>,
    /// The actual replication factor.
    replicas: u16,
    /// Number of partitions whose leader is not listed in the URL.
    sent_on: usize,
}

impl Ringmain {
    pub(super) fn open(mut url: TargetUrl, options: &ProduceOptions) -> Result<Self, TargetError> {
        let acks = url.take::<Acks>("acks")?.unwrap_or(options.acks);
        // Idempotent by default with `acks=all`, like the Ringmain and Kafka clients.
        let idempotent = url.take("idempotent")?.unwrap_or(acks == Acks::All);
        let settings = options.topic_settings(&mut url);
        let dialler = Dialler::new(&mut url)?;
        url.finish(&format!("{PARAMETERS} and {}", dialling::PARAMETERS))?;
        let (nodes, silent) = Node::greet_all(&dialler, &url, &url.resolve_all(PORT_DEFAULT)?)?;
        let version = nodes[0].hello.broker_version.clone();
        let broker = Broker { product: "Ringmain".to_owned(), version };
        let options = ProduceOptions { acks, ..*options };
        let (topics, created) = (Vec::new(), Vec::new());
        Ok(Self {
            dialler,
            nodes,
            silent,
            broker,
            options,
            idempotent,
            settings,
            topics,
            created,
            replicas: 1,
            sent_on: 0,
        })
    }

    /// Waits until each partition of a new topic has a leader. `created` is the first node's description of the topic.
    fn wait_for_owners(&mut self, name: &str, created: TopicDescription) -> Result<Owners, TargetError> {
        let began = Stopwatch::start();
        let mut described = vec![Some(created)];
        loop {
            described.resize(self.nodes.len(), None);
            let views = self.nodes.iter().zip(&described).map(|(Node { address, hello, .. }, topic)| View {
                address: *address,
                hello,
                topic: topic.as_ref(),
            });
            if let Some(owners) = Owners::find(&views.collect::<Vec<_>>())? {
                return Ok(owners);
            }
            check_ready_timeout(began, name, "not each partition has a leader")?;
            described = self.nodes.iter_mut().map(|node| node.describe(name)).collect::<Result<_, _>>()?;
        }
    }

    /// Returns whether another node is available if one fails.
    fn is_cluster(&self) -> bool {
        self.nodes.len() > 1
    }

    /// Waits for enough in-sync replicas; a new leader rejects records until then.
    fn wait_for_in_sync_replicas(&mut self, name: &str) -> Result<(), TargetError> {
        let began = Stopwatch::start();
        while !self.nodes[0].has_majority_in_sync(name)? {
            check_ready_timeout(began, name, "too few replicas are in sync")?;
        }
        Ok(())
    }
}

/// Deletes a topic for good, so that the next run has its disk space. Succeeds if it no longer exists.
fn delete_at(dialler: &Dialler, address: SocketAddr, name: &str) -> Result<(), TargetError> {
    // Use a new connection: the existing one may still have a late response pending.
    let (mut session, _) = Session::greet(dialler, address)?;
    let request = DeleteTopicRequest { name: name.to_owned() };
    let deleted = session.request::<_, DeleteTopicResponse>(Api::DeleteTopic, &request);
    if is_refused_with(&deleted, ErrorCode::UnknownTopicOrPartition) {
        return Ok(());
    }
    let request = PurgeTopicRequest { id: deleted?.id };
    session.request::<_, DeleteTopicResponse>(Api::PurgeTopic, &request).map(|_| ())
}

fn is_refused_with<T>(response: &Result<T, TargetError>, code: ErrorCode) -> bool {
    matches!(response, Err(TargetError::Refused { message, .. }) if message.starts_with(code.name()))
}

/// Returns an error if the wait for a topic has timed out.
fn check_ready_timeout(began: Stopwatch, topic: &str, missing: &str) -> Result<(), TargetError> {
    if began.elapsed() < READY_MAX {
        return Ok(());
    }
    let message = format!("{missing} after {} s", READY_MAX.as_secs());
    Err(TargetError::Refused { request: format!("topic {topic}"), message })
}

impl Target for Ringmain {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.address).collect()
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn create_topic(&mut self, name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError> {
        let configs = self.settings.iter().cloned().map(|(key, value)| ConfigEntry { key, value }).collect();
        let request = CreateTopicRequest {
            name: name.to_owned(),
            partitions,
            // 0 selects the broker's default.
            replication_factor: self.options.replicas.unwrap_or(0),
            configs,
            validate_only: false,
        };
        let topic = self.nodes[0].session.create_topic(request);
        // Unless the request itself was rejected, the topic may exist and must be deleted.
        let mut permanent_errors = ErrorCode::ALL.iter().filter(|code| code.blame() == Blame::Caller);
        if !permanent_errors.any(|&code| is_refused_with(&topic, code)) {
            self.created.push(name.to_owned());
        }
        let topic = topic?;
        self.topics.push(topic.id);
        self.replicas = topic.replication_factor;
        if let Some(replicas) = self.options.replicas.filter(|&replicas| replicas != self.replicas) {
            let message = format!("replicas = {replicas} was asked for, the topic has {}", self.replicas);
            return Err(TargetError::Refused { request: Api::CreateTopic.to_string(), message });
        }
        let owners = self.wait_for_owners(name, topic)?;
        self.sent_on += owners.sent_on;
        if self.replicas > 1 {
            self.wait_for_in_sync_replicas(name)?;
        }
        Ok(owners.addresses)
    }

    fn delete_topic(&mut self, name: &str) -> Result<(), TargetError> {
        let mut deleted = Ok(());
        if self.created.iter().any(|topic| topic == name) {
            // Try every node, because the first may have failed.
            for node in &self.nodes {
                deleted = delete_at(&self.dialler, node.address, name);
                if deleted.is_ok() {
                    break;
                }
            }
        }
        deleted
    }

    /// Derives the guarantee from the requested settings: topics are synced before an acknowledgement by default, and the broker rejects
    /// settings that it does not honour.
    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError> {
        Ok(evaluate(self.options.acks, self.replicas, &self.settings))
    }

    fn notes(&self) -> Vec<String> {
        let silent = self.silent.iter().map(|address| format!("{address} did not answer and took no part"));
        let sent_on = (self.sent_on > 0).then(|| {
            let partitions = self.sent_on;
            format!("requests for {partitions} partitions were sent on: the URL does not list the nodes that lead them")
        });
        silent.chain(sent_on).collect()
    }

    fn connect_producer(&mut self, address: SocketAddr) -> Result<Link<dyn Producer>, TargetError> {
        let (mut session, _) = Session::greet(&self.dialler, address)?;
        let identity = if self.idempotent { Some(session.init_producer()?) } else { None };
        let (topics, numbering) = (self.topics.clone(), identity.map(Numbering::new));
        let protocol = Box::new(ProduceRequests::new(self.options, topics, numbering, self.is_cluster()));
        Ok(Link { socket: session.into_socket(), protocol })
    }

    fn connect_consumer(
        &mut self,
        address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError> {
        let (session, _) = Session::greet(&self.dialler, address)?;
        let protocol = Box::new(FetchConsumer::new(&self.topics, partitions));
        Ok(Link { socket: session.into_socket(), protocol })
    }

    fn leaders(&self) -> Option<Box<dyn Leaders>> {
        if !self.is_cluster() {
            return None;
        }
        let nodes = self.nodes.iter().map(|node| (node.address, node.hello.clone())).collect();
        Some(Box::new(LeaderSearch::new(self.dialler.clone(), nodes, self.created.clone())))
    }

    fn stage_counts(&mut self) -> Result<StageCounts, TargetError> {
        let (dialler, addresses) = (self.dialler.clone(), self.addresses());
        // Connect for each query, because the connections would otherwise sit idle for the whole run.
        let request = move || {
            let mut all = StagesResponse::default();
            for &address in &addresses {
                let (mut session, _) = Session::greet(&dialler, address)?;
                let counted: StagesResponse = session.request(Api::Stages, &StatsRequest { shards: None })?;
                all.shards.extend(counted.shards);
            }
            Ok(all.of_all_shards())
        };
        // Query once now, so that a broker without stages fails before the run starts.
        request()?;
        Ok(Box::new(request))
    }
}

/// A connection, past its handshake, for unmeasured requests.
struct Session {
    control: Control,
    correlation: u32,
}

impl Session {
    fn greet(dialler: &Dialler, address: SocketAddr) -> Result<(Self, HelloResponse), TargetError> {
        Self::greet_on(dialler.connect(address)?, dialler.login())
    }

    fn greet_on(control: Control, login: Option<&Login>) -> Result<(Self, HelloResponse), TargetError> {
        let mut session = Self { control, correlation: 0 };
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            client_name: "ringmain-bench".to_owned(),
            client_version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let greeting = session.request(Api::Hello, &hello)?;
        if let Some(login) = login {
            login.carry_out(|message| {
                let request = LoginRequest { mechanism: MECHANISM_NUMBER, message };
                session.request::<_, LoginResponse>(Api::Login, &request).map(|response| response.message)
            })?;
        }
        Ok((session, greeting))
    }

    fn request<Q: Body, A: Body>(&mut self, api: Api, body: &Q) -> Result<A, TargetError> {
        self.correlation += 1;
        let correlation = self.correlation;
        self.control.send(&frame::encode(api.number(), false, 0, correlation, body, 0))?;
        self.control.receive(|bytes| {
            let Some((response, length)) = take_response(bytes, api)? else { return Ok(None) };
            if response.header.correlation != correlation {
                return Err(ProtocolError::new(format!("{api} is answered out of turn")));
            }
            let responded = match refusal(&response) {
                Some(message) => Err(TargetError::Refused { request: api.to_string(), message }),
                None => Ok(frame::decode::<A>(response.body).map_err(damaged)?),
            };
            Ok(Some((responded, length)))
        })?
    }

    /// Creates a topic with exactly the requested replication factor, even if it is 1.
    fn create_topic(&mut self, request: CreateTopicRequest) -> Result<TopicDescription, TargetError> {
        self.request(Api::CreateTopicWithReplicas, &request)
    }

    fn init_producer(&mut self) -> Result<(ProducerId, ProducerEpoch), TargetError> {
        let request = InitProducerRequest { transactional_id: None };
        let identity: InitProducerResponse = self.request(Api::InitProducer, &request)?;
        Ok((identity.producer, identity.epoch))
    }

    fn into_socket(self) -> Socket {
        self.control.into_socket()
    }
}

/// Returns the response to an `api` request at the front of `bytes`, and its length.
fn take_response(bytes: &[u8], api: Api) -> Result<Option<(Frame<'_>, usize)>, ProtocolError> {
    let response = frame::split(bytes, FRAME_BYTES_MAX_DEFAULT).map_err(damaged)?;
    match &response {
        Some((frame, _)) if !frame.header.is_response || frame.header.api != api.number() => {
            Err(ProtocolError::new(format!("{api} was asked, API {} answers", frame.header.api)))
        }
        _ => Ok(response),
    }
}

/// Returns the error message if the whole request was rejected.
fn refusal(response: &Frame<'_>) -> Option<String> {
    (response.header.error != 0).then(|| {
        let name = error_name(response.header.error);
        match frame::decode::<ErrorBody>(response.body) {
            Ok(body) if !body.message.is_empty() => format!("{name}: {}", body.message),
            _ => name,
        }
    })
}

/// Returns whether `error` means that another node serves the request, or soon will.
fn has_moved(error: u16) -> bool {
    let moved = [ErrorCode::NotLeader, ErrorCode::ShuttingDown, ErrorCode::StorageFailed];
    moved.iter().any(|code| code.number() == error)
}

/// Returns the name of an error code, or its number if it comes from a newer broker.
fn error_name(code: u16) -> String {
    ErrorCode::from_number(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
}

fn damaged(error: impl std::fmt::Display) -> ProtocolError {
    ProtocolError::new(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Creates a topic on a test broker. Returns the API and replication factor of each request that the broker received.
    fn create(replication_factor: u16) -> Vec<(u16, u16)> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let broker = thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let (mut received, mut requested, mut chunk) = (Vec::new(), Vec::new(), [0; 4096]);
            loop {
                let length = socket.read(&mut chunk).unwrap();
                if length == 0 {
                    return requested;
                }
                received.extend_from_slice(&chunk[..length]);
                let Some((request, bytes)) = frame::split(&received, FRAME_BYTES_MAX_DEFAULT).unwrap() else {
                    continue;
                };
                let (api, correlation) = (request.header.api, request.header.correlation);
                let response = if api == Api::Hello.number() {
                    frame::encode(api, true, 0, correlation, &HelloResponse::default(), 0)
                } else {
                    let request: CreateTopicRequest = frame::decode(request.body).unwrap();
                    requested.push((api, request.replication_factor));
                    frame::encode(api, true, 0, correlation, &TopicDescription::default(), 0)
                };
                received.drain(..bytes);
                socket.write_all(&response).unwrap();
            }
        });
        let (mut session, _) = Session::greet(&Dialler::default(), address).unwrap();
        session.create_topic(CreateTopicRequest { replication_factor, ..Default::default() }).unwrap();
        drop(session);
        broker.join().unwrap()
    }

    #[test]
    fn one_replica_is_not_taken_for_the_default_of_a_cluster() {
        let exact = Api::CreateTopicWithReplicas.number();
        assert_eq!(create(1), [(exact, 1)]);
        assert_eq!(create(0), [(exact, 0)]);
    }
}
