//! Settings for Kafka clients: what this broker advertises and whether topics are auto-created.

use ringmain_access::published::Published;
use ringmain_shard::event::Listener;
use ringmain_wire::ids::NodeId;

use super::ShardHost;
use super::requester::Requester;
use ringmain_shard::disk_space::DiskSpaceGauge;

/// Settings of the Kafka listener.
#[derive(Clone, Debug)]
pub struct KafkaSettings {
    /// The port that all shards share, or 0 if Kafka clients are not served.
    pub port: u16,
    /// The host advertised to clients. Defaults to the address that they connected to.
    pub advertised_host: Option<String>,
    /// The port advertised to clients. Defaults to the port that the shards share.
    pub advertised_port: Option<u16>,
    /// The data directory, as reported to clients.
    pub data_dir: String,
    /// Whether a topic is created when a client requests its metadata (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// The default number of partitions of a topic (`num.partitions`).
    pub partitions: u32,
    /// The address that the listener is bound to, if it is bound to a single one.
    pub bound_host: Option<String>,
    /// The address advertised to clients that come through a container's published port.
    pub published: Option<Published>,
    /// The total and free space of the data disk.
    pub disk: DiskSpaceGauge,
    /// The TLS listener, if enabled: its port, advertised host and advertised port.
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
            published: None,
            disk: DiskSpaceGauge::default(),
            tls: None,
        }
    }
}

impl KafkaSettings {
    /// Returns the address that a listener is bound to, if it is bound to a single one.
    pub(crate) fn bound_host_of(&self, listener: Listener) -> Option<&str> {
        if listener == Listener::KafkaTls { self.tls.as_deref()? } else { self }.bound_host.as_deref()
    }

    /// Returns the published address of a node, if the client comes through a published port and one is configured for that node.
    pub fn published_endpoint(&self, from: &Requester, node: NodeId, is_this: bool) -> Option<(&str, u16)> {
        let listener = if from.listener == Listener::KafkaTls { self.tls.as_deref()? } else { self };
        let (published, client, broker) =
            (listener.published.as_ref()?, from.address()?, from.broker_address()?);
        let port = published.port_of(node, is_this.then(|| self.advertised_endpoint(from.listener)))?;
        published.is_used_by(client, broker).then_some((&published.host, port))
    }

    /// Returns the advertised host and port of a listener. The host is `None` if clients should keep the one they connected to. The port is
    /// 0 if the listener is disabled.
    pub fn advertised_endpoint(&self, listener: Listener) -> (Option<&str>, u16) {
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
