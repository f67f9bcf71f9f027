//! What can be measured: a broker behind a URL, its wire protocol without IO, and what an acknowledgement means there.
//!
//! Every broker is driven by the same client loop, which speaks its protocol through the traits here, so that two
//! brokers are compared and not two client libraries. What is not measured (greeting, topics) happens on blocking
//! connections of a target's own; what is measured owns no socket: it turns records into bytes and bytes into answers.

mod acks;
mod control;
mod dialling;
mod error;
mod kafka;
mod line;
mod login;
mod nats;
mod null;
mod numbering;
mod records;
mod redis;
#[cfg(test)]
mod replay;
mod ringmain;
mod url;

use std::net::SocketAddr;

use ringmain_wire::batch::Codec;
use ringmain_wire::native::messages::StageLatency;

pub use crate::result::{Acknowledgement, Durability, StatedBy};
pub use crate::socket::Socket;
pub use acks::Acks;
pub use control::Control;
pub use error::{ProtocolError, TargetError};
pub use records::{Record, Records};
pub use url::TargetUrl;

/// Opens the target that `url` names; `options` hold where the URL does not say otherwise.
///
/// # Errors
/// An unknown scheme or parameter, nobody who answers there, options that the target does not have.
pub fn open(url: TargetUrl, options: &ProduceOptions) -> Result<Box<dyn Target>, TargetError> {
    match url.scheme() {
        "ringmain" => Ok(Box::new(ringmain::Ringmain::open(url, options)?)),
        "kafka" => Ok(Box::new(kafka::KafkaTarget::open(url, *options)?)),
        "nats" => Ok(Box::new(nats::NatsTarget::open(url, *options)?)),
        "redis" => Ok(Box::new(redis::RedisTarget::open(&url, *options)?)),
        "null" => Ok(Box::new(null::Null::open(url, options)?)),
        scheme => {
            Err(url.wrong(format!("{scheme}:// cannot be measured in this version; there are {SCHEMES}")))
        }
    }
}

/// The setting of a topic that says how many copies have to keep up.
const IN_SYNC_MIN: &str = "min.insync.replicas";

/// A consumer of more partitions than this asks for a fetch session, as the Rust client does.
const FULL_FETCH_PARTITIONS_MAX: usize = 8;

/// Those that [`open`] knows, for messages.
const SCHEMES: &str = "ringmain, kafka, nats and redis with ://HOST:PORT, and null:";

/// A broker that can be measured. Its requests may block; none of them is part of what is measured.
pub trait Target {
    /// Where its nodes listen, to find their processes by; none where it is no process of its own.
    fn addresses(&self) -> Vec<SocketAddr>;

    /// Product and version, as the broker itself tells them where it can be asked.
    fn broker(&self) -> &Broker;

    /// Creates a topic of the run's own and waits until it can be used. Topics are numbered in the order of their
    /// creation, from 0. For each partition: the address at which the node or core listens that owns it.
    ///
    /// # Errors
    /// The broker refuses or cannot be understood; a topic of that name is there.
    fn create_topic(&mut self, name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError>;

    /// Deletes a topic as far as [`create_topic`](Self::create_topic) created it; one that it did not is left alone.
    ///
    /// # Errors
    /// The broker refuses or cannot be understood.
    fn delete_topic(&mut self, name: &str) -> Result<(), TargetError>;

    /// What an acknowledgement means for the topics created, asked of the broker where it can be asked.
    ///
    /// # Errors
    /// The broker refuses or cannot be understood.
    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError>;

    /// A connection to produce on, with no request in flight. It may be asked to write to every partition that
    /// [`create_topic`](Self::create_topic) placed at this address.
    ///
    /// # Errors
    /// The broker refuses or cannot be understood.
    fn connect_producer(&mut self, address: SocketAddr) -> Result<Link<dyn Producer>, TargetError>;

    /// A connection that reads these partitions, all placed at this address, from their first record and then on as
    /// records come. Everybody who reads a partition gets all of its records.
    ///
    /// # Errors
    /// The broker refuses or cannot be understood, or the target keeps no records.
    fn connect_consumer(
        &mut self,
        address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError>;

    /// Who finds the topics created so far again when a node is lost; `None` where a lost connection ends the run.
    fn leaders(&self) -> Option<Box<dyn Leaders>> {
        None
    }

    /// What a reader of its figures should know besides.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// How to ask the broker for its stages while it is measured.
    ///
    /// # Errors
    /// The broker does not count them.
    fn stage_counts(&mut self) -> Result<StageCounts, TargetError> {
        let message = format!(
            "{} does not tell where requests spend their time: --stages is for ringmain://",
            self.broker().product
        );
        Err(TargetError::Unsupported { message })
    }
}

/// Finds out who serves partitions after a node was lost; from any thread, as its requests block. On the connections that it
/// makes, requests without an answer are sent again, byte for byte, and a [`Consumer`] starts again.
pub trait Leaders: Send {
    /// Asks who leads now; whether each partition has a leader that takes records.
    fn find(&mut self) -> bool;

    /// A greeted socket to whoever led most of these partitions when that was asked; `None` where nobody answers.
    fn connect(&mut self, partitions: &[Partition]) -> Option<Socket>;
}

/// Asks a broker how long its produce requests have spent in each of their stages since it started; from any thread.
pub type StageCounts = Box<dyn FnMut() -> Result<Vec<StageLatency>, TargetError> + Send>;

/// Who is measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Name of the product, such as `Apache Kafka`.
    pub product: String,
    /// Its version; empty where it cannot be asked.
    pub version: String,
}

impl std::fmt::Display for Broker {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} {}", self.product, self.version)
    }
}

/// A partition of one of the run's topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Partition {
    /// Which topic, in the order of their creation, from 0.
    pub topic: u32,
    /// Which of its partitions, from 0.
    pub index: u32,
}

/// A connected socket, greeted and with nothing in flight, and the protocol to speak on it.
pub struct Link<P: ?Sized> {
    /// Blocking or not: the client loop sets what it needs.
    pub socket: Socket,
    /// What has to be sent and what was received.
    pub protocol: Box<P>,
}

/// The producing side of one connection, without IO.
pub trait Producer {
    /// Appends a request that writes `records`, at least one, to `partition`. `request` counts up on this connection
    /// and names the request in its [`Response`].
    fn encode(&mut self, request: u32, partition: Partition, records: &Records, out: &mut Vec<u8>);

    /// Takes one whole message from the front of `bytes`; what the protocol wants to be sent in return, such as the
    /// answer to a ping, is appended to `out`. Called again with the rest until nothing is taken.
    ///
    /// # Errors
    /// The bytes cannot be understood; the run ends.
    fn parse(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<Parsed, ProtocolError>;
}

/// What [`Producer::parse`] took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parsed {
    /// Bytes taken; 0 while no whole message is there.
    pub length: usize,
    /// The request that is answered with this message; `None` for anything else, such as the first of several
    /// acknowledgements that make up the answer to one request.
    pub response: Option<Response>,
}

/// What became of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The number that [`Producer::encode`] was given.
    pub request: u32,
    /// Why not all of its records were acknowledged, as a short name to count by; `None` where they were.
    pub refused: Option<String>,
}

/// The consuming side of one connection, without IO. It asks for more by itself.
pub trait Consumer {
    /// Appends what has to be sent first. Called again when another connection takes the place of a lost one: it then goes on
    /// where it was.
    fn start(&mut self, out: &mut Vec<u8>);

    /// Takes one whole message from the front of `bytes` and hands each record in it to `take`, in order: its partition
    /// and its value. What has to be sent next, such as the request for more, is appended to `out`. Bytes taken; 0
    /// while no whole message is there. Checksums are checked where the protocol has them, as clients do.
    ///
    /// # Errors
    /// The bytes cannot be understood, or the broker refuses to go on; the run ends.
    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError>;
}

/// How a scenario wants records to be written, where the target's URL does not say otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceOptions {
    /// Which acknowledgement is waited for; `?acks=` goes before it.
    pub acks: Acks,
    /// How batches are compressed by the client. A target whose protocol knows no compression refuses all but none.
    pub codec: Codec,
    /// Copies of each record, on as many nodes; `None`: as many as the broker keeps by itself.
    pub replicas: Option<u16>,
}

impl ProduceOptions {
    /// The settings of the run's topics: those of the URL, and where several copies are asked for, that more than half of them have
    /// to keep up.
    fn topic_settings(&self, url: &mut TargetUrl) -> Vec<(String, String)> {
        let mut settings = url.take_topic_settings();
        let is_given = settings.iter().any(|(key, _)| key == IN_SYNC_MIN);
        if let Some(replicas @ 2..) = self.replicas.filter(|_| !is_given) {
            settings.push((IN_SYNC_MIN.to_owned(), (replicas / 2 + 1).to_string()));
        }
        settings
    }

    /// Refuses several copies for a target that is measured with one.
    fn check_single_replica(&self, product: &str) -> Result<(), TargetError> {
        match self.replicas {
            Some(2..) => {
                let message =
                    format!("{product} is measured with one replica of each record: leave replicas out");
                Err(TargetError::Unsupported { message })
            }
            _ => Ok(()),
        }
    }
}
