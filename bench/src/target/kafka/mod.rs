//! The `kafka://` target: Apache Kafka or any broker that speaks its protocol.

mod fetch;
mod frames;
mod produce;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use ringmain_wire::batch::Codec;
use ringmain_wire::ids::{ProducerEpoch, ProducerId};

use super::dialling::{self, Dialler};
use super::numbering::Numbering;
use super::url::resolve;
use super::{
    Acknowledgement, Acks, Broker, Consumer, Durability, Link, Partition, ProduceOptions, Producer, StatedBy,
    Target, TargetError, TargetUrl,
};
use crate::clock::Stopwatch;
use fetch::KafkaConsumer;
use produce::KafkaProducer;
use session::{Leader, Session};

const PORT_DEFAULT: u16 = 9092;
/// How long to wait for a new topic's partitions to be served, and for a broker to be ready for producers.
const READY_MAX: Duration = Duration::from_secs(30);

/// A Kafka cluster.
#[derive(Debug)]
pub(super) struct KafkaTarget {
    dialler: Dialler,
    /// The bootstrap broker. Each operation opens a new connection, because the broker closes idle ones.
    address: SocketAddr,
    /// The brokers listed in the URL and those reported by the cluster.
    brokers: BTreeSet<SocketAddr>,
    broker: Broker,
    /// Whether the broker is Ringmain, which syncs by default.
    is_ringmain: bool,
    acks: Acks,
    codec: Codec,
    /// Settings of the run's topics.
    settings: Vec<(String, String)>,
    /// Names of the created topics, in creation order.
    topics: Vec<String>,
    /// The requested replication factor.
    replicas_wanted: Option<u16>,
    /// The actual replication factor.
    replicas: usize,
}

impl KafkaTarget {
    /// Connects and performs the handshake.
    ///
    /// # Errors
    /// Fails if the URL has unsupported parameters, no broker is reachable, or the broker is older than Kafka 2.4.
    pub(super) fn open(mut url: TargetUrl, options: ProduceOptions) -> Result<Self, TargetError> {
        let acks = url.take("acks")?.unwrap_or(options.acks);
        let settings = options.topic_settings(&mut url);
        let mut dialler = Dialler::new(&mut url)?;
        url.finish(&format!(
            "acks, a topic's settings, such as flush.messages, and {}",
            dialling::PARAMETERS
        ))?;
        let listed = url.resolve_all(PORT_DEFAULT)?;
        let (address, mut session) = connect_any(&dialler, &listed)?;
        let version = session.greet()?.map(|level| format!("metadata.version {level}")).unwrap_or_default();
        let ringmain = session.ringmain_version()?;
        // Unresolvable hosts are skipped: they are not local, and these addresses only serve to find local processes.
        let advertised = session.brokers()?;
        for (host, _) in &advertised {
            dialler.name(host);
        }
        let advertised = advertised.into_iter().filter_map(|(host, port)| resolve(&host, port).ok());
        Ok(Self {
            dialler,
            address,
            brokers: listed.into_iter().chain(advertised).collect(),
            is_ringmain: ringmain.is_some(),
            broker: match ringmain {
                Some(version) => Broker { product: "Ringmain".to_owned(), version },
                None => Broker { product: "Apache Kafka".to_owned(), version },
            },
            acks,
            codec: options.codec,
            settings,
            topics: Vec::new(),
            replicas_wanted: options.replicas,
            replicas: 1,
        })
    }
}

/// Connects to the first reachable address.
fn connect_any(dialler: &Dialler, addresses: &[SocketAddr]) -> Result<(SocketAddr, Session), TargetError> {
    let mut failed = None;
    for &address in addresses {
        match Session::connect(dialler, address) {
            Ok(session) => return Ok((address, session)),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
    Err(failed.expect("a URL has one node at least"))
}

impl Target for KafkaTarget {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.brokers.iter().copied().collect()
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn create_topic(&mut self, name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError> {
        let mut session = Session::connect(&self.dialler, self.address)?;
        let created = session.create_topic(name, partitions, self.replicas_wanted, &self.settings);
        // Unless creation was rejected, the topic may exist and must be deleted.
        if !matches!(created, Err(TargetError::Refused { .. })) {
            self.topics.push(name.to_owned());
        }
        created?;
        let leaders = wait_for_leaders(&mut session, name, partitions)?;
        self.replicas = leaders.iter().map(|leader| leader.replicas).min().unwrap_or(1);
        let mut by_leader = BTreeMap::<(&str, u16), Vec<u32>>::new();
        for (leader, index) in leaders.iter().zip(0..) {
            by_leader.entry((&leader.host, leader.port)).or_default().push(index);
        }
        let mut addresses = BTreeMap::new();
        for ((host, port), partitions) in by_leader {
            let address = resolve(host, port)?;
            wait_until_served(&self.dialler, address, name, &partitions)?;
            addresses.extend(partitions.into_iter().map(|index| (index, address)));
        }
        Ok(addresses.into_values().collect())
    }

    fn delete_topic(&mut self, name: &str) -> Result<(), TargetError> {
        if !self.topics.iter().any(|topic| topic == name) {
            return Ok(());
        }
        Session::connect(&self.dialler, self.address)?.delete_topic(name)
    }

    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError> {
        let topic = self.topics.first().expect("a topic is created before it is asked about");
        let settings = Session::connect(&self.dialler, self.address)?.topic_settings(topic)?;
        Ok(evaluate(self.is_ringmain, self.acks, self.replicas, &settings))
    }

    fn connect_producer(&mut self, address: SocketAddr) -> Result<Link<dyn Producer>, TargetError> {
        let mut session = Session::connect(&self.dialler, address)?;
        // Like Kafka's own producer, use idempotence only with `acks=all`.
        let numbering = match self.acks {
            Acks::All => Some(Numbering::new(wait_for_producer(&mut session)?)),
            Acks::Leader => None,
        };
        let protocol = KafkaProducer::new(self.topics.as_slice().into(), self.acks, self.codec, numbering);
        Ok(Link { socket: session.into_socket(), protocol: Box::new(protocol) })
    }

    fn connect_consumer(
        &mut self,
        address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError> {
        let socket = Session::connect(&self.dialler, address)?.into_socket();
        let protocol = KafkaConsumer::new(self.topics.as_slice().into(), partitions);
        Ok(Link { socket, protocol: Box::new(protocol) })
    }
}

/// Waits until every partition of a new topic has a leader, and returns the leaders.
fn wait_for_leaders(session: &mut Session, topic: &str, partitions: u32) -> Result<Vec<Leader>, TargetError> {
    let began = Stopwatch::start();
    loop {
        let missing = match session.leaders(topic)? {
            Ok(leaders) if leaders.len() == partitions as usize => return Ok(leaders),
            Ok(leaders) => format!("{} of {partitions} partitions have a leader", leaders.len()),
            Err(code) => code.name().to_owned(),
        };
        check_ready_timeout(began, &format!("topic {topic}"), &missing)?;
    }
}

/// Waits until the leader serves `partitions`. Metadata names a leader before it has opened them, and it rejects requests until then.
fn wait_until_served(
    dialler: &Dialler,
    address: SocketAddr,
    topic: &str,
    partitions: &[u32],
) -> Result<(), TargetError> {
    let mut session = Session::connect(dialler, address)?;
    let began = Stopwatch::start();
    while let Some(code) = session.unserved(topic, partitions)? {
        check_ready_timeout(began, &format!("topic {topic}"), code.name())?;
    }
    Ok(())
}

fn wait_for_producer(session: &mut Session) -> Result<(ProducerId, ProducerEpoch), TargetError> {
    let began = Stopwatch::start();
    loop {
        match session.init_producer()? {
            Some(identity) => return Ok(identity),
            None => check_ready_timeout(began, "a producer id", "the broker is still starting")?,
        }
    }
}

/// Returns an error if the wait for `awaited` has timed out.
fn check_ready_timeout(began: Stopwatch, awaited: &str, missing: &str) -> Result<(), TargetError> {
    if began.elapsed() < READY_MAX {
        return Ok(());
    }
    let message = format!("not there after {} s: {missing}", READY_MAX.as_secs());
    Err(TargetError::Refused { request: awaited.to_owned(), message })
}

/// Derives what an acknowledgement guarantees from the topic's settings.
fn evaluate(
    is_ringmain: bool,
    acks: Acks,
    replicas: usize,
    settings: &BTreeMap<String, String>,
) -> Acknowledgement {
    let setting = |key: &str| settings.get(key).map_or("", String::as_str);
    let flush_messages = setting("flush.messages");
    let in_sync_min = setting("min.insync.replicas").parse().unwrap_or(1);
    let is_said = |value: &str| !matches!(value, "9223372036854775807" | "");
    let flush_ms = setting("flush.ms");
    let is_late = is_ringmain && flush_ms != "0" && is_said(flush_ms);
    let is_unset = !is_late && !is_said(flush_messages);
    let durability = if flush_messages == "1" || is_ringmain && is_unset {
        Durability::Synced
    } else if acks == Acks::All && replicas.min(in_sync_min) > 1 {
        Durability::Replicated
    } else {
        Durability::Written
    };
    let flush = match flush_messages {
        _ if is_ringmain && is_unset => "synced before acknowledged".to_owned(),
        _ if is_unset => "never synced by the broker".to_owned(),
        records if is_said(records) => format!("flush.messages={records}"),
        _ => format!("flush.ms={flush_ms}"),
    };
    let message = format!("acks={acks}, {flush}, replicas={replicas}, min.insync.replicas={in_sync_min}");
    Acknowledgement { durability, words: message, stated_by: StatedBy::Broker }
}

#[cfg(test)]
mod tests;
