//! Exposes the bare durable echo as a regular target, showing what a load costs when the only work is writing it. With several replicas it
//! is the bare replicated echo.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;

use super::echo::{EchoServer, EchoSettings, EchoStats, RESPONSE_BYTES};
use super::error::LimitError;
use super::probe_file::ProbeFile;
use super::{CONNECTIONS_MAX, LimitOptions, replicated};
use crate::scenario::{RecordBytes, Scenario};
use crate::target::{
    Acknowledgement, Broker, Consumer, Durability, Link, Parsed, Partition, Producer, ProtocolError, Records,
    Response, StatedBy, Target, TargetError,
};

/// Length of the longest request.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Each replica needs a thread and a file.
const REPLICAS_MAX: u16 = 5;

/// A running echo with a connection for each producer of a scenario.
pub(crate) struct EchoTarget {
    broker: Broker,
    payload_bytes: usize,
    leaders: Vec<Leader>,
    /// The leaders, then the followers, which exit when their leader does.
    servers: Vec<EchoServer>,
    /// Partitions created so far. They are assigned to the leaders round-robin.
    partitions: usize,
}

/// The client sockets of an echo.
struct Leader {
    /// Connections not yet assigned to a producer.
    sockets: Vec<TcpStream>,
    /// The reader's connection, until the consumer takes it.
    reader: Option<TcpStream>,
}

impl EchoTarget {
    /// Reduces a scenario to what the echo supports. It gets one consumer if the scenario has any, and its records have a rate and a fixed
    /// size: the echo's requests have no framing, and it would buffer without limit for a reader that falls behind. Each leader then has at
    /// most one partition.
    pub(crate) fn supported(scenario: &Scenario, leader_per_node: bool) -> Scenario {
        let unread = Scenario {
            consumers: 0,
            fan_out: 1,
            catch_up_readers: 0,
            idle_connections: 0,
            ..scenario.clone()
        };
        let is_fixed =
            matches!(scenario.record_bytes, RecordBytes::Fixed(bytes) if bytes as usize >= RESPONSE_BYTES);
        if scenario.consumers > 0 && scenario.rate.is_some() && is_fixed {
            let leaders = scenario.replicas.filter(|_| leader_per_node).unwrap_or(1);
            let partitions = scenario.partitions.saturating_mul(scenario.topics).min(leaders.into());
            Scenario { consumers: 1, consumer_rate: None, topics: 1, partitions, ..unread }
        } else {
            unread
        }
    }

    /// Rejects invalid options and scenarios that the echo does not support.
    ///
    /// # Errors
    /// [`LimitError::Option`].
    pub(crate) fn check(options: &LimitOptions, scenario: &Scenario) -> Result<(), LimitError> {
        let checks = [
            (
                payload_bytes(scenario) <= REQUEST_BYTES_MAX,
                "batch_records times record_bytes",
                "at most 1 MiB for the bare durable echo",
            ),
            (
                settings(options, scenario).file_bytes_min() <= options.file_bytes,
                "file bytes",
                "room for all groups in flight and one more",
            ),
            (
                (1..=CONNECTIONS_MAX).contains(&scenario.producers),
                "producers",
                "from 1 to 2,048 for the bare durable echo",
            ),
            (
                scenario.replicas.is_none_or(|replica_count| replica_count <= REPLICAS_MAX),
                "replicas",
                "at most 5 for the bare replicated echo",
            ),
            (
                scenario.rate.is_none() || scenario.batch_records == 1,
                "batch_records",
                "1 with a rate for the bare durable echo: its requests are always full",
            ),
        ];
        options.check()?;
        match checks.into_iter().find(|(holds, ..)| !holds) {
            Some((_, name, wanted)) => Err(LimitError::Option { name, wanted }),
            None => Ok(()),
        }
    }

    /// Starts one echo per replica on the disk of the directory in `options`. The request size is the mean size of a full request in
    /// `scenario`.
    ///
    /// # Errors
    /// Fails if the filesystem lacks direct IO or durability, or if [`check`](Self::check) fails.
    pub(crate) fn start(
        options: &LimitOptions,
        scenario: &Scenario,
        leader_per_node: bool,
    ) -> Result<Self, LimitError> {
        Self::check(options, scenario)?;
        let replica_count = scenario.replicas.unwrap_or(1);
        let files = (0..replica_count).map(|_| ProbeFile::create(&options.directory, options.file_bytes));
        let settings = settings(options, scenario);
        match &files.collect::<Result<Vec<_>, LimitError>>()?[..] {
            [only] => Self::start_on(only.try_clone()?, settings),
            files => replicated::start(files, EchoSettings { leader_per_node, ..settings }),
        }
    }

    pub(super) fn start_on(file: ProbeFile, settings: EchoSettings) -> Result<Self, LimitError> {
        let started = EchoServer::start(settings, file)?;
        Ok(Self::of(vec![started], Vec::new(), settings))
    }

    /// Wraps running leaders, their client sockets and their followers.
    pub(super) fn of(
        leading: Vec<(EchoServer, Vec<TcpStream>)>,
        following: Vec<EchoServer>,
        settings: EchoSettings,
    ) -> Self {
        let (mut servers, mut leaders) = (Vec::new(), Vec::new());
        for (server, mut sockets) in leading {
            servers.push(server);
            leaders.push(Leader { reader: settings.has_reader.then(|| sockets.remove(0)), sockets });
        }
        servers.extend(following);
        let product = if servers.len() == 1 { "bare durable echo" } else { "bare replicated echo" };
        let broker = Broker { product: product.to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() };
        Self { broker, payload_bytes: settings.payload_bytes, leaders, servers, partitions: 0 }
    }

    /// Takes an unused producer connection to a leader.
    pub(super) fn take_producer(&mut self, leader: u16) -> Option<Link<dyn Producer>> {
        let protocol: Box<dyn Producer> =
            Box::new(EchoProducer { payload_bytes: self.payload_bytes, waiting: VecDeque::new() });
        self.leaders[usize::from(leader)].sockets.pop().map(|socket| Link { socket: socket.into(), protocol })
    }

    /// Waits for the servers to exit, which happens when all connections are closed. Returns the first leader's counters.
    pub(super) fn join(&mut self) -> Result<EchoStats, LimitError> {
        self.leaders.clear();
        // A leader's error comes first: it explains the followers' errors.
        let results = self.servers.drain(..).map(EchoServer::join);
        results
            .reduce(|first, next| first.and_then(|served| next.map(|_| served)))
            .unwrap_or(Ok(EchoStats::default()))
    }

    /// Returns the URL that identifies the echo in a result.
    pub(crate) fn url(directory: &Path) -> String {
        format!("echo:{}", directory.display())
    }
}

fn settings(options: &LimitOptions, scenario: &Scenario) -> EchoSettings {
    EchoSettings {
        driver: options.driver,
        connections: scenario.producers as usize + usize::from(scenario.consumers > 0),
        has_reader: scenario.consumers > 0,
        leader_per_node: false,
        payload_bytes: payload_bytes(scenario),
        groups_in_flight: options.groups_in_flight,
        spin: options.spin,
        cpu: options.cpu,
    }
}

/// Returns the mean size of a full request, but at least the size of a response, which repeats the request's start.
fn payload_bytes(scenario: &Scenario) -> usize {
    let request_bytes = scenario.record_bytes.mean() * f64::from(scenario.batch_records);
    (request_bytes.round() as usize).max(RESPONSE_BYTES)
}

impl Target for EchoTarget {
    fn addresses(&self) -> Vec<SocketAddr> {
        Vec::new()
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn create_topic(&mut self, _name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError> {
        // The connections already exist; the port of a placeholder address is the leader's index.
        let leaders = (0..).take(self.leaders.len()).cycle().skip(self.partitions);
        self.partitions += partitions as usize;
        Ok(leaders
            .take(partitions as usize)
            .map(|leader| SocketAddr::from((Ipv4Addr::LOCALHOST, leader)))
            .collect())
    }

    fn delete_topic(&mut self, _name: &str) -> Result<(), TargetError> {
        let served = self.join();
        served.map(|_| ()).map_err(|error| TargetError::Unsupported { message: error.to_string() })
    }

    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError> {
        let mut message = "written with O_DIRECT and RWF_DSYNC into a zero-written file".to_owned();
        let replica_count = self.servers.len();
        if replica_count > 1 {
            message.push_str(&format!(", by {} of {replica_count}", replica_count / 2 + 1));
        }
        Ok(Acknowledgement { durability: Durability::Synced, words: message, stated_by: StatedBy::Broker })
    }

    fn connect_producer(&mut self, address: SocketAddr) -> Result<Link<dyn Producer>, TargetError> {
        self.take_producer(address.port()).ok_or_else(|| TargetError::Unsupported {
            message: "the bare durable echo has one connection for each producer and none to idle".to_owned(),
        })
    }

    fn connect_consumer(
        &mut self,
        address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError> {
        let reader = self.leaders[usize::from(address.port())].reader.take();
        let (Some(socket), &[partition]) = (reader, partitions) else {
            let message = "the bare durable echo has at most one partition and one consumer".to_owned();
            return Err(TargetError::Unsupported { message });
        };
        let protocol = Box::new(EchoConsumer { partition, payload_bytes: self.payload_bytes });
        Ok(Link { socket: socket.into(), protocol })
    }
}

/// Receives the acknowledged requests, each of which is one record.
struct EchoConsumer {
    partition: Partition,
    payload_bytes: usize,
}

impl Consumer for EchoConsumer {
    fn start(&mut self, _out: &mut Vec<u8>) {}

    fn parse(
        &mut self,
        bytes: &[u8],
        _out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let Some(value) = bytes.get(..self.payload_bytes) else { return Ok(0) };
        take(self.partition, value);
        Ok(value.len())
    }
}

/// Sends fixed-length requests and expects 64-byte responses that repeat their start.
struct EchoProducer {
    payload_bytes: usize,
    /// Number and first bytes of each outstanding request, oldest first.
    waiting: VecDeque<(u32, [u8; RESPONSE_BYTES])>,
}

impl Producer for EchoProducer {
    fn encode(&mut self, request: u32, _partition: Partition, records: &Records, out: &mut Vec<u8>) {
        let start = out.len();
        for record in records.iter() {
            out.extend_from_slice(record.value);
        }
        out.resize(start + self.payload_bytes, b'.');
        let beginning = out[start..].first_chunk().expect("an answer repeats the start of its request");
        self.waiting.push_back((request, *beginning));
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        let Some(response) = bytes.first_chunk::<RESPONSE_BYTES>() else {
            return Ok(Parsed { length: 0, response: None });
        };
        match self.waiting.pop_front() {
            Some((request, beginning)) if beginning == *response => {
                Ok(Parsed { length: RESPONSE_BYTES, response: Some(Response { request, refused: None }) })
            }
            _ => Err(ProtocolError::new("an answer that does not repeat the oldest request")),
        }
    }
}
