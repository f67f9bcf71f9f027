//! The `nats://` target: NATS JetStream. Each partition maps to a stream, since both are ordered and written independently.

mod consume;
mod message;
mod produce;
mod session;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ringmain_wire::batch::Codec;
use serde_json::json;

use super::{
    Acknowledgement, Broker, Consumer, Durability, Link, Partition, ProduceOptions, Producer, StatedBy,
    Target, TargetError, TargetUrl,
};
use consume::{NatsConsumer, Pull};
use produce::NatsProducer;
use session::Session;

const PORT_DEFAULT: u16 = 4222;
/// How long the server keeps an inactive consumer. Longer than any run, because some consumers start at the end. It is deleted with its
/// stream.
const CONSUMER_INACTIVE_THRESHOLD_NS: u64 = 48 * 3_600 * 1_000_000_000;

/// One NATS server with JetStream.
#[derive(Debug)]
pub(super) struct NatsTarget {
    address: SocketAddr,
    broker: Broker,
    /// Whether the server syncs each message. Taken from the URL, because clients cannot query it.
    synced: bool,
    /// Whether a multi-record request is sent as an atomic batch. A batch is synced once, even on a server that otherwise does not sync, so
    /// each mode is the faster one for its kind of server.
    atomic: bool,
    /// Name and partition count of each created topic, in creation order.
    topics: Vec<(String, u32)>,
}

impl NatsTarget {
    /// Connects and performs the handshake.
    ///
    /// # Errors
    /// Fails if the URL or scenario requires something that NATS lacks, the server is unreachable, or JetStream is disabled.
    pub(super) fn open(mut url: TargetUrl, options: ProduceOptions) -> Result<Self, TargetError> {
        let synced = url.take("synced")?.unwrap_or(false);
        let atomic = url.take("atomic")?.unwrap_or(synced);
        url.finish("synced=true, for a server with sync_interval: always, and atomic=true|false")?;
        options.check_single_replica("NATS")?;
        if options.codec != Codec::None {
            let message = "NATS clients do not compress: choose the codec none".to_owned();
            return Err(TargetError::Unsupported { message });
        }
        let address = url.resolve(PORT_DEFAULT)?;
        let version = Session::connect(address)?.version().to_owned();
        let broker = Broker { product: "NATS JetStream".to_owned(), version };
        Ok(Self { address, broker, synced, atomic, topics: Vec::new() })
    }

    fn topic_names(&self) -> Arc<[String]> {
        self.topics.iter().map(|(name, _)| name.clone()).collect()
    }
}

impl Target for NatsTarget {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address]
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn create_topic(&mut self, name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError> {
        let mut session = Session::connect(self.address)?;
        self.topics.push((name.to_owned(), 0));
        for index in 0..partitions {
            let stream = stream_name(name, index);
            let request = format!("STREAM.CREATE.{stream}");
            let settings = json!({ "name": stream, "subjects": [stream], "storage": "file", "allow_atomic": self.atomic });
            let created = session.request(&request, &settings).and_then(|created| {
                // The server reports no error if the stream already exists with the same settings.
                let is_new = created["did_create"] == json!(true);
                let message = "a stream of that name is there".to_owned();
                let request = request.clone();
                if is_new { Ok(created) } else { Err(TargetError::Refused { request, message }) }
            });
            // Unless creation was rejected, the stream may exist and must be deleted.
            if !matches!(created, Err(TargetError::Refused { .. })) {
                self.topics.last_mut().expect("it was just added").1 += 1;
            }
            let created = created?;
            if self.atomic && created["config"]["allow_atomic"] != json!(true) {
                let message = "servers before 2.12 know no batches: add atomic=false to the URL".to_owned();
                return Err(TargetError::Refused { request, message });
            }
        }
        Ok(vec![self.address; partitions as usize])
    }

    fn delete_topic(&mut self, name: &str) -> Result<(), TargetError> {
        let topic = self.topics.iter().find(|(topic, _)| topic == name);
        let Some(&(_, partitions)) = topic else { return Ok(()) };
        let mut session = Session::connect(self.address)?;
        for index in 0..partitions {
            let request = format!("STREAM.DELETE.{}", stream_name(name, index));
            match session.request(&request, &json!({})) {
                Err(TargetError::Refused { message, .. }) if message == "stream not found" => {}
                deleted => drop(deleted?),
            }
        }
        Ok(())
    }

    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError> {
        let (durability, message) = match self.synced {
            true => (Durability::Synced, "storage file, sync_interval always"),
            false => (Durability::Written, "storage file, sync_interval not always"),
        };
        Ok(Acknowledgement { durability, words: message.to_owned(), stated_by: StatedBy::Url })
    }

    fn connect_producer(&mut self, address: SocketAddr) -> Result<Link<dyn Producer>, TargetError> {
        let session = Session::connect(address)?;
        let protocol = NatsProducer::new(self.topic_names(), session.inbox(), self.atomic);
        Ok(Link { socket: session.into_socket(), protocol: Box::new(protocol) })
    }

    fn connect_consumer(
        &mut self,
        address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError> {
        let mut session = Session::connect(address)?;
        let mut pulls = BTreeMap::new();
        for &partition in partitions {
            let stream = stream_name(&self.topics[partition.topic as usize].0, partition.index);
            let settings = json!({
                "deliver_policy": "all",
                "ack_policy": "none",
                "mem_storage": true,
                "inactive_threshold": CONSUMER_INACTIVE_THRESHOLD_NS,
            });
            let consumer = json!({ "stream_name": stream, "config": settings });
            let created = session.request(&format!("CONSUMER.CREATE.{stream}"), &consumer)?;
            let name = created["name"].as_str().unwrap_or_default();
            let next = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}");
            pulls.insert(stream, Pull::new(partition, next));
        }
        let protocol = NatsConsumer::new(session.inbox(), pulls);
        Ok(Link { socket: session.into_socket(), protocol: Box::new(protocol) })
    }
}

/// Returns the name of a partition's stream, which is also its only subject.
fn stream_name(topic: &str, index: u32) -> String {
    format!("{topic}-{index}")
}

#[cfg(test)]
mod tests;
