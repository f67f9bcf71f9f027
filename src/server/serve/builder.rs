//! Methods with which tests set the fields of [`Setup`].
#![expect(missing_docs, reason = "each method sets the field of its name")]

use std::net::SocketAddr;

use ringmain_node::host::KafkaSettings;

use super::{ClusterSetup, HttpSetup, KafkaSetup, Setup};

pub type ServeOptions = Setup;

impl Setup {
    pub const fn new(options: Self) -> Self {
        options
    }

    pub fn with_tier(self, settings: ringmain_tier::settings::Settings) -> Self {
        Self { tier: Some(settings), ..self }
    }

    pub fn with_peers(self, rpc: SocketAddr, peers: Vec<ringmain_peer::PeerAddress>) -> Self {
        Self { cluster: Some(ClusterSetup::new(rpc, peers)), ..self }
    }

    pub fn with_join(self, join: Vec<(String, u16)>) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { join, ..cluster }), ..self }
    }

    pub fn with_rpc_name(self, rpc_name: Option<String>) -> Self {
        Self { cluster: self.cluster.map(|cluster| ClusterSetup { rpc_name, ..cluster }), ..self }
    }

    pub fn with_any_id(self, has_auto_id: bool) -> Self {
        Self { has_auto_id, ..self }
    }

    pub fn with_rack(self, rack: Option<String>) -> Self {
        Self { rack, ..self }
    }

    pub fn with_host(self, host: Option<String>) -> Self {
        Self { host, ..self }
    }

    pub fn with_http(self, address: SocketAddr) -> Self {
        Self { http: Some(HttpSetup::at(address)), ..self }
    }

    pub fn with_http_rate(self, rate: std::num::NonZeroU32) -> Self {
        Self { http: self.http.map(|http| HttpSetup { rate: Some(rate), ..http }), ..self }
    }

    pub fn with_schema_registry(self, schema_registry: Option<SocketAddr>) -> Self {
        Self { schema_registry, ..self }
    }

    pub fn with_kafka(self, address: SocketAddr, settings: KafkaSettings) -> Self {
        Self { kafka: Some(KafkaSetup { address, or_any_port: false, settings }), ..self }
    }

    pub fn with_kafka_tls(self, address: SocketAddr, or_any_port: bool, settings: KafkaSettings) -> Self {
        Self { kafka_tls: Some(KafkaSetup { address, or_any_port, settings }), ..self }
    }

    pub fn with_groups(self, groups: ringmain_metadata::coordinator_settings::GroupSettings) -> Self {
        Self { groups, ..self }
    }

    pub fn with_trash(self, trash: std::time::Duration) -> Self {
        Self { trash, ..self }
    }

    pub fn with_metadata_snapshots(self, metadata_snapshot_bytes: u64) -> Self {
        Self { metadata_snapshot_bytes, ..self }
    }

    pub fn with_upkeep_at_normal_priority(self) -> Self {
        Self { is_upkeep_idle: false, ..self }
    }

    pub fn with_driver(self, driver: Option<super::Driver>) -> Self {
        Self { driver, ..self }
    }

    pub fn with_tls(self, settings: ringmain_tls::TlsSettings) -> Self {
        Self { tls: Some(settings), ..self }
    }

    pub fn with_traces(self, settings: super::TraceSettings) -> Self {
        Self { traces: Some(settings), ..self }
    }

    pub fn with_logins(self, logins: ringmain_access::login::Demand) -> Self {
        Self { logins, ..self }
    }

    pub fn with_oidc(self, oidc: Option<ringmain_oidc::Settings>) -> Self {
        Self { oidc, ..self }
    }

    pub fn with_master_keys(self, master_keys: ringmain_shard::encryption::MasterKeys) -> Self {
        Self { master_keys, ..self }
    }

    pub fn with_first_user(self, first_user: Option<ringmain_access::users::AlterUser>) -> Self {
        Self { first_user, ..self }
    }
}
