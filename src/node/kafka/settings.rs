//! What Kafka clients are told about this broker, and what they may cause.

use ringmain_shard::event::Listener;

use super::brokers::broker_id;
use super::disk_room::DiskRoom;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::requester::Requester;

/// Settings of the Kafka listener.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KafkaSettings {
    /// The port that all shards share; 0 where no Kafka clients are served.
    pub port: u16,
    /// The host that clients are told to use; by default the address that they have dialled.
    pub advertised_host: Option<String>,
    /// The port that they are told to use; by default the one that the shards share.
    pub advertised_port: Option<u16>,
    /// Where the data lives, as clients are told.
    pub data_dir: String,
    /// Whether a topic comes into being when a client asks for it (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// Partitions of a topic for which nobody says how many (`num.partitions`).
    pub partitions: u32,
    /// The one address of its host at which it listens, if it does at one only.
    pub bound_host: Option<String>,
    /// What is known of the disk that the data lies on.
    pub disk: DiskRoom,
    /// Where those connect that encrypt, if they are served: port, advertised host and advertised port.
    pub tls: Option<Box<Self>>,
}

impl Default for KafkaSettings {
    fn default() -> Self {
        Self {
            port: 9092,
            advertised_host: None,
            advertised_port: None,
            data_dir: String::new(),
            auto_create_topics: true,
            partitions: 1,
            bound_host: None,
            disk: DiskRoom::default(),
            tls: None,
        }
    }
}

impl KafkaSettings {
    /// The host at which alone a listener is reached.
    pub(crate) fn bound_at(&self, listener: Listener) -> Option<&str> {
        if listener == Listener::KafkaTls { self.tls.as_deref()? } else { self }.bound_host.as_deref()
    }

    /// Where clients of a listener are told to connect: a host, if that is not the one which they have dialled, and a port, which is 0
    /// where none are served.
    pub(crate) fn told_at(&self, listener: Listener) -> (Option<&str>, u16) {
        let found = if listener == Listener::KafkaTls { self.tls.as_deref() } else { Some(self) };
        let Some(Self { port, advertised_host, advertised_port, .. }) = found else { return (None, 0) };
        (advertised_host.as_deref(), if *port == 0 { 0 } else { advertised_port.unwrap_or(*port) })
    }
}

impl ShardHost {
    /// Serves Kafka clients with these settings, instead of the defaults.
    #[must_use]
    pub fn with_kafka(mut self, settings: KafkaSettings) -> Self {
        self.kafka = settings;
        self
    }
}

/// Names this cluster, as Kafka writes it.
pub(super) fn kafka_cluster_id(state: &ShardState) -> String {
    // A node has the id of a cluster that it has joined from that one's metadata.
    uuid(&state.catalog.cluster().unwrap_or(state.identity.cluster_id))
}

/// This node, as Kafka numbers it.
pub(super) fn kafka_node_id(state: &ShardState) -> i32 {
    broker_id(state.identity.node)
}

/// From where a client speaks, as Kafka tells it of members of groups.
pub(super) fn client_host(from: &Requester) -> String {
    from.address().map_or_else(String::new, |address| format!("/{address}"))
}

/// 16 bytes in 22 characters of URL-safe Base64: Kafka's form of a UUID.
pub(super) fn uuid(id: &[u8; 16]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let number = u128::from_be_bytes(*id);
    // 21 digits of 6 bits, and the last 2 bits in front of 4 zeroes.
    let digits = (0..21).map(|place| number >> (122 - 6 * place)).chain([number << 4]);
    digits.map(|digit| char::from(DIGITS[(digit & 63) as usize])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_written_as_kafka_writes_them() {
        let id = 0x4a30_a35e_2f52_4f9c_ba61_3589_26ae_8354_u128.to_be_bytes();
        assert_eq!(uuid(&id), "SjCjXi9ST5y6YTWJJq6DVA");
        assert_eq!(uuid(&[0; 16]), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(uuid(&[0xff; 16]), "_____________________w");
    }
}
