//! The `redis://` target: Redis Streams, with one stream per partition.

mod consume;
mod produce;
mod resp;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ringmain_wire::batch::Codec;

use super::{
    Acknowledgement, Broker, Consumer, Control, Durability, Link, Partition, ProduceOptions, Producer,
    ProtocolError, StatedBy, Target, TargetError, TargetUrl,
};
use consume::RedisConsumer;
use produce::RedisProducer;
use resp::{Element, put_command};

const PORT_DEFAULT: u16 = 6379;
/// Fields of an entry; the value comes last.
const KEY_FIELD: &[u8] = b"k";
const VALUE_FIELD: &[u8] = b"v";

/// One Redis server.
#[derive(Debug)]
pub(super) struct RedisTarget {
    address: SocketAddr,
    broker: Broker,
    /// Name and partition count of each created topic, in creation order.
    topics: Vec<(String, u32)>,
}

impl RedisTarget {
    /// Connects to the server.
    ///
    /// # Errors
    /// Fails if the URL or scenario requires something that Redis lacks, or the server is unreachable.
    pub(super) fn open(url: &TargetUrl, options: ProduceOptions) -> Result<Self, TargetError> {
        url.finish("none")?;
        options.check_single_replica("Redis")?;
        if options.codec != Codec::None {
            let message = "Redis streams know no compression: choose the codec none".to_owned();
            return Err(TargetError::Unsupported { message });
        }
        let address = url.resolve(PORT_DEFAULT)?;
        let info = send_request(address, &["INFO", "server"])?;
        let version =
            info.concat().lines().find_map(|line| Some(line.strip_prefix("redis_version:")?.to_owned()));
        let broker = Broker { product: "Redis".to_owned(), version: version.unwrap_or_default() };
        Ok(Self { address, broker, topics: Vec::new() })
    }

    fn topic_names(&self) -> Arc<[String]> {
        self.topics.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Runs one command with all streams of a topic as its arguments.
    fn query(&self, command: &str, name: &str, partitions: u32) -> Result<Vec<String>, TargetError> {
        let streams = (0..partitions).map(|index| format!("{name}:{index}"));
        let arguments: Vec<String> = std::iter::once(command.to_owned()).chain(streams).collect();
        send_request(self.address, &arguments)
    }
}

impl Target for RedisTarget {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address]
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    /// Only checks that the streams do not exist yet: Redis creates a stream with its first entry.
    fn create_topic(&mut self, name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError> {
        if self.query("EXISTS", name, partitions)? != ["0"] {
            let message = format!("there are keys that begin with {name}:");
            return Err(TargetError::Refused { request: "a new topic".to_owned(), message });
        }
        self.topics.push((name.to_owned(), partitions));
        Ok(vec![self.address; partitions as usize])
    }

    fn delete_topic(&mut self, name: &str) -> Result<(), TargetError> {
        let topic = self.topics.iter().find(|(topic, _)| topic == name);
        let Some(&(_, partitions)) = topic else { return Ok(()) };
        self.query("DEL", name, partitions)?;
        Ok(())
    }

    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError> {
        let response = send_request(self.address, &["CONFIG", "GET", "append*"])?;
        let settings = response.chunks_exact(2).map(|pair| (pair[0].as_str(), pair[1].as_str())).collect();
        Ok(evaluate(&settings))
    }

    fn connect_producer(&mut self, address: SocketAddr) -> Result<Link<dyn Producer>, TargetError> {
        let socket = Control::connect(address)?.into_socket();
        Ok(Link { socket, protocol: Box::new(RedisProducer::new(self.topic_names())) })
    }

    fn connect_consumer(
        &mut self,
        address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError> {
        let socket = Control::connect(address)?.into_socket();
        Ok(Link { socket, protocol: Box::new(RedisConsumer::new(&self.topic_names(), partitions)) })
    }
}

fn stream_name(topics: &[String], partition: Partition) -> String {
    format!("{}:{}", topics[partition.topic as usize], partition.index)
}

/// Derives what an acknowledgement guarantees from the server's settings.
fn evaluate(settings: &BTreeMap<&str, &str>) -> Acknowledgement {
    let setting = |key: &str| settings.get(key).copied().unwrap_or("unknown");
    let (append_only, sync) = (setting("appendonly"), setting("appendfsync"));
    let durability = match (append_only, sync) {
        ("yes", "always") => Durability::Synced,
        ("yes", _) => Durability::Written,
        _ => Durability::Memory,
    };
    let message = format!("appendonly {append_only}, appendfsync {sync}");
    Acknowledgement { durability, words: message, stated_by: StatedBy::Broker }
}

/// Sends one command on a new connection and returns its reply, flattened into strings.
fn send_request(address: SocketAddr, arguments: &[impl AsRef<str>]) -> Result<Vec<String>, TargetError> {
    let mut command = Vec::new();
    let arguments: Vec<&[u8]> = arguments.iter().map(|argument| argument.as_ref().as_bytes()).collect();
    put_command(&mut command, &arguments);
    let mut control = Control::connect(address)?;
    control.send(&command)?;
    let reply = control.receive(|bytes| {
        let mut rest = bytes;
        Ok(take_reply(&mut rest)?.map(|reply| (reply, bytes.len() - rest.len())))
    })?;
    reply.map_err(|message| {
        let request = String::from_utf8_lossy(arguments[0]).into_owned();
        TargetError::Refused { request, message }
    })
}

/// Parses a reply. Returns `None` if it is incomplete; the inner error is one returned by the server.
fn take_reply(rest: &mut &[u8]) -> Result<Option<Result<Vec<String>, String>>, ProtocolError> {
    let mut texts = Vec::new();
    let mut left = 1;
    while left > 0 {
        let Some(element) = Element::take(rest)? else { return Ok(None) };
        left -= 1;
        match element {
            Element::Array(elements) => left = elements.saturating_add(left),
            Element::Error(message) => return Ok(Some(Err(message.to_owned()))),
            Element::Simple(text) => texts.push(text.to_owned()),
            Element::Integer(number) => texts.push(number.to_string()),
            Element::Bulk(bytes) => texts.push(String::from_utf8_lossy(bytes).into_owned()),
        }
    }
    Ok(Some(Ok(texts)))
}

#[cfg(test)]
mod tests;
