//! The table of broker settings, with the name, flag, unit, default and parser of each.

pub(in crate::cli) mod deployment;
pub(in crate::cli) mod location;
mod metadata;
pub(in crate::cli) mod security;
pub(in crate::cli) mod tier;
pub(in crate::cli) mod traces;
pub(in crate::cli) mod transactions;

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_access::certificates::UserRules;
use ringmain_access::login::Demand;
use ringmain_commands::number::parse_number;
use ringmain_commands::size::{parse_byte_rate, parse_size};
use ringmain_commands::time::parse_duration;
use ringmain_metadata::controller::PARTITIONS_MAX;
use ringmain_server::serve::Driver;

use super::addresses::{check_address, check_address_or_off, parse_advertised};
use super::peers::{parse_join, parse_peers};
use super::periods::{parse_lifetime, parse_period};

/// A setting.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) struct Key {
    /// Section and name, as in `storage.log_size`.
    pub(in crate::cli) name: &'static str,
    /// The flag of `serve` that sets it.
    pub(in crate::cli) flag: &'static str,
    /// The unit or format of the value.
    pub(in crate::cli) unit: &'static str,
    /// The value used if the setting is not set.
    pub(in crate::cli) default: &'static str,
    /// A short description.
    pub(in crate::cli) what: &'static str,
    /// Validates a value of this setting.
    pub(in crate::cli) check: fn(&str) -> Result<(), String>,
}

/// All settings, ordered by section.
pub(in crate::cli) const KEYS: &[Key] = &[
    deployment::NODE_ID,
    Key {
        name: "node.data_dir",
        flag: "--data-dir",
        unit: "path",
        default: "./ringmain-data",
        what: "the data directory (log.dirs)",
        check: |text| parse_path(text).map(drop),
    },
    Key {
        name: "node.shards",
        flag: "--shards",
        unit: "threads or auto",
        default: "auto",
        what: "number of shards; auto is one for each core within the CPU set and quota, or fewer if memory is short",
        check: |text| parse_auto(text, parse_shards).map(drop),
    },
    Key {
        name: "node.pin",
        flag: "--no-pin",
        unit: "true or false",
        default: "true",
        what: "whether each shard is pinned to a core; the flag sets it to false",
        check: |text| parse_bool(text).map(drop),
    },
    Key {
        name: "node.spin",
        flag: "--spin",
        unit: "microseconds or off",
        default: "off",
        what: "how long a shard polls for work before it sleeps, which lowers latency but keeps the core busy",
        check: |text| parse_spin(text).map(drop),
    },
    Key {
        name: "node.driver",
        flag: "--driver",
        unit: "uring, epoll or auto",
        default: "auto",
        what: "IO driver; auto is io_uring if available, else epoll; with uring, the start fails if it is unavailable",
        check: |text| parse_auto(text, parse_driver).map(drop),
    },
    Key {
        name: "node.peers",
        flag: "--peers",
        unit: "ID@ADDR,…",
        default: "",
        what: "initial nodes of the cluster with their addresses; may include this node",
        check: |text| parse_peers(text).map(drop),
    },
    Key {
        name: "node.join",
        flag: "--join",
        unit: "ADDR,…",
        default: "",
        what: "RPC addresses of an existing cluster, which a node with an empty data directory joins; members look up nodes there",
        check: |text| parse_join(text).map(drop),
    },
    location::RACK,
    location::HOST,
    location::CORES,
    Key {
        name: "listen.native",
        flag: "--native",
        unit: "address",
        default: "127.0.0.1:7092",
        what: "where the command line and the Rust client connect",
        check: check_address,
    },
    Key {
        name: "listen.native_shards",
        flag: "--native-shards",
        unit: "port, 0 or auto",
        default: "auto",
        what: "shard i also listens on this port plus i; 0 takes any free ports; auto is 7100 if listen.native has port 7092, else 0",
        check: |text| parse_auto(text, parse_number::<u16>).map(drop),
    },
    Key {
        name: "listen.kafka",
        flag: "--kafka",
        unit: "address or off",
        default: "127.0.0.1:9092",
        what: "where Kafka clients connect without TLS (listeners)",
        check: check_address_or_off,
    },
    Key {
        name: "listen.advertise",
        flag: "--advertise",
        unit: "host or host:port",
        default: "",
        what: "address advertised to Kafka clients, instead of the one that they connected to (advertised.listeners)",
        check: |text| parse_advertised(text).map(drop),
    },
    deployment::ADVERTISE_TLS,
    deployment::ADVERTISE_PUBLISHED,
    Key {
        name: "listen.http",
        flag: "--http",
        unit: "address or off",
        default: "127.0.0.1:8080",
        what: "where HTTP clients, browsers and Prometheus connect",
        check: check_address_or_off,
    },
    Key {
        name: "listen.http_names",
        flag: "--http-names",
        unit: "names with commas between them",
        default: "",
        what: "host names, besides this host's own, that browsers may use to reach this node",
        check: |_| Ok(()),
    },
    Key {
        name: "listen.http_rate",
        flag: "--http-rate",
        unit: "requests a second or off",
        default: "off",
        what: "how many requests for records, topics and groups each address may send over HTTP",
        check: |text| parse_rate(text).map(drop),
    },
    Key {
        name: "listen.schema_registry",
        flag: "--schema-registry",
        unit: "address or off",
        default: "off",
        what: "where clients of the schema registry connect",
        check: check_address_or_off,
    },
    Key {
        name: "listen.connections_max",
        flag: "--connections-max",
        unit: "connections or off",
        default: "off",
        what: "how many connections native and Kafka clients may have to this node (max.connections)",
        check: |text| parse_rate(text).map(drop),
    },
    Key {
        name: "listen.connections_per_address",
        flag: "--connections-per-address",
        unit: "connections or off",
        default: "off",
        what: "how many client connections may come from one address (max.connections.per.ip)",
        check: |text| parse_rate(text).map(drop),
    },
    Key {
        name: "listen.rpc",
        flag: "--rpc",
        unit: "address or off",
        default: "",
        what: "where other nodes connect; unless it is set, at the address that node.peers has for this node, else on loopback",
        check: |text| if text.is_empty() { Ok(()) } else { check_address_or_off(text) },
    },
    location::RPC_SHARDS,
    Key {
        name: "listen.kafka_tls",
        flag: "--kafka-tls",
        unit: "address or off",
        default: "127.0.0.1:9093",
        what: "where Kafka clients connect with TLS, if there is a certificate",
        check: check_address_or_off,
    },
    Key {
        name: "listen.tls",
        flag: "--tls",
        unit: "optional or required",
        default: "optional",
        what: "whether the ports for native clients, HTTP and other nodes accept only TLS, if there is a certificate",
        check: |text| parse_tls(text).map(drop),
    },
    Key {
        name: "listen.tls_cert",
        flag: "--tls-cert",
        unit: "path",
        default: "",
        what: "this node's certificate followed by its chain, as PEM, or PKCS12 with the key",
        check: check_path,
    },
    Key {
        name: "listen.tls_key",
        flag: "--tls-key",
        unit: "path",
        default: "",
        what: "private key of the certificate",
        check: check_path,
    },
    Key {
        name: "listen.tls_password_file",
        flag: "--tls-password-file",
        unit: "path",
        default: "",
        what: "file whose first line is the password of the key",
        check: check_path,
    },
    Key {
        name: "listen.tls_client_ca",
        flag: "--tls-client-ca",
        unit: "path",
        default: "",
        what: "certificate authorities from which clients must present a certificate",
        check: check_path,
    },
    Key {
        name: "listen.tls_node_ca",
        flag: "--tls-node-ca",
        unit: "path",
        default: "",
        what: "certificate authorities for node certificates; if set, nodes connect to each other with TLS",
        check: check_path,
    },
    security::TLS_CRL,
    Key {
        name: "listen.auth",
        flag: "--auth",
        unit: "off, optional or required",
        default: "off",
        what: "whether clients may or must authenticate; a cluster enforces the strictest mode of its nodes",
        check: |text| parse_demand(text).map(drop),
    },
    deployment::SUPER_USER,
    deployment::SUPER_USER_PASSWORD_FILE,
    Key {
        name: "listen.login_lifetime",
        flag: "--login-lifetime",
        unit: "time or off",
        default: "off",
        what: "time after which Kafka clients must reauthenticate; at least 1m (connections.max.reauth.ms)",
        check: |text| parse_lifetime(text).map(drop),
    },
    Key {
        name: "listen.tls_user_rules",
        flag: "--tls-user-rules",
        unit: "rules",
        default: "DEFAULT",
        what: "rules that map a client certificate to a user (ssl.principal.mapping.rules)",
        check: |text| UserRules::parse(text).map(drop),
    },
    Key {
        name: "cluster.catch_up_rate",
        flag: "--catch-up-rate",
        unit: "bytes a second",
        default: "32MiB",
        what: "how fast each shard reads old records for replicas that are catching up; adapts to producers and to a slow disk",
        check: |text| parse_byte_rate(text).map(drop),
    },
    Key {
        name: "topics.auto_create",
        flag: "--auto-create-topics",
        unit: "true or false",
        default: "true",
        what: "whether a topic is created when a Kafka client asks for one that does not exist (auto.create.topics.enable)",
        check: |text| parse_bool(text).map(drop),
    },
    metadata::TRASH,
    Key {
        name: "topics.partitions",
        flag: "--topic-partitions",
        unit: "number",
        default: "1",
        what: "number of partitions of a new topic if the Kafka client does not specify one (num.partitions)",
        check: |text| parse_partitions(text).map(drop),
    },
    Key {
        name: "group.rebalance_delay",
        flag: "--group-rebalance-delay",
        unit: "time",
        default: "3s",
        what: "how long a new consumer group waits for further consumers (group.initial.rebalance.delay.ms)",
        check: |text| parse_span(text).map(drop),
    },
    Key {
        name: "group.session_timeout_min",
        flag: "--group-session-timeout-min",
        unit: "time",
        default: "6s",
        what: "shortest session timeout that a consumer may ask for (group.min.session.timeout.ms)",
        check: |text| parse_span(text).map(drop),
    },
    Key {
        name: "group.session_timeout_max",
        flag: "--group-session-timeout-max",
        unit: "time",
        default: "30m",
        what: "longest session timeout that a consumer may ask for (group.max.session.timeout.ms)",
        check: |text| parse_span(text).map(drop),
    },
    Key {
        name: "group.consumer_heartbeat_interval",
        flag: "--group-consumer-heartbeat-interval",
        unit: "time",
        default: "5s",
        what: "heartbeat interval of consumers with group.protocol=consumer; at least 100ms (group.consumer.heartbeat.interval.ms)",
        check: |text| parse_heartbeat_interval(text).map(drop),
    },
    Key {
        name: "group.consumer_session_timeout",
        flag: "--group-consumer-session-timeout",
        unit: "time",
        default: "45s",
        what: "time without a heartbeat after which such a consumer's partitions are reassigned (group.consumer.session.timeout.ms)",
        check: |text| parse_span(text).map(drop),
    },
    Key {
        name: "group.size_max",
        flag: "--group-size-max",
        unit: "number",
        default: "10000",
        what: "largest number of consumers in a group (group.max.size)",
        check: |text| parse_members(text).map(drop),
    },
    Key {
        name: "group.offsets_retention",
        flag: "--group-offsets-retention",
        unit: "time",
        default: "7d",
        what: "how long unused committed offsets are retained (offsets.retention.minutes)",
        check: |text| parse_span(text).map(drop),
    },
    transactions::TIMEOUT_MAX,
    Key {
        name: "storage.memory",
        flag: "--memory",
        unit: "bytes or auto",
        default: "auto",
        what: "memory of each shard for records; auto divides a quarter of the free memory, or of a lower cgroup limit, among them",
        check: |text| parse_auto(text, parse_size).map(drop),
    },
    Key {
        name: "storage.log_size",
        flag: "--log-size",
        unit: "bytes",
        default: "1GiB",
        what: "size of each shard's write-ahead log; producers wait while it is full",
        check: |text| parse_size(text).map(drop),
    },
    Key {
        name: "storage.groups_in_flight",
        flag: "--groups-in-flight",
        unit: "groups or auto",
        default: "auto",
        what: "concurrent writes to each shard's log, from 1 to 64; auto is what `tune disk` found, else 4",
        check: |text| parse_auto(text, parse_groups_in_flight).map(drop),
    },
    Key {
        name: "storage.group_size",
        flag: "--group-size",
        unit: "bytes or auto",
        default: "auto",
        what: "maximum size of a log write, from 64KiB to 1MiB; auto is what `tune disk` found, else 1MiB",
        check: |text| parse_auto(text, parse_group_size).map(drop),
    },
    security::MASTER_KEY_FILE,
    Key {
        name: "storage.write_once",
        flag: "--write-once",
        unit: "true or false",
        default: "true",
        what: "whether log files full of large batches stay as segments, instead of being copied",
        check: |text| parse_bool(text).map(drop),
    },
    Key {
        name: "storage.hot_share",
        flag: "--hot-share",
        unit: "percent",
        default: "auto",
        what: "throttle a hot partition that shares its shard down to this percentage of its rate; auto only bounds its queue, 100 does neither",
        check: |text| parse_auto(text, ringmain_commands::number::within(1..=100_u8)).map(drop),
    },
    metadata::KEY_INDEX_MEMORY,
    metadata::SNAPSHOT_BYTES,
    Key {
        name: "storage.scrub_rate",
        flag: "--scrub-rate",
        unit: "bytes a second",
        default: "16MiB",
        what: "how fast each shard reads its segments to detect corruption",
        check: |text| parse_byte_rate(text).map(drop),
    },
    Key {
        name: "storage.scrub_every",
        flag: "--scrub-every",
        unit: "time or off",
        default: "1d",
        what: "how often each shard reads all of its segments; at least 1m",
        check: |text| parse_period(text).map(drop),
    },
    tier::URL,
    tier::CREDENTIALS,
    tier::CLEANUP_INTERVAL,
    tier::BACKUP_INTERVAL,
    tier::BACKUP_KEEP,
    traces::URL,
    traces::HEADERS_FILE,
    traces::CA,
    traces::RATE,
    security::OIDC_ISSUER,
    security::OIDC_AUDIENCE,
    security::OIDC_JWKS,
    security::OIDC_CA,
    security::OIDC_USER_CLAIM,
    security::OIDC_ROLES_CLAIM,
    security::OIDC_ROLES_DELIMITER,
    security::OIDC_ACCEPT,
    security::OIDC_TOKEN_FILE,
    security::OIDC_CLIENT_ID,
    security::OIDC_CLIENT_SECRET_FILE,
];

impl Key {
    /// Returns the name of the environment variable for this setting.
    pub(in crate::cli) fn variable(&self) -> String {
        format!("RINGMAIN_{}", self.name.replace('.', "__").to_uppercase())
    }
}

/// Returns the setting with the given name.
pub(in crate::cli) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// Parses `off` or a number of microseconds.
pub(in crate::cli) fn parse_spin(text: &str) -> Result<Duration, String> {
    /// With a higher value the core would never sleep.
    const MICROSECONDS_MAX: u64 = 1_000_000;
    if text == "off" {
        return Ok(Duration::ZERO);
    }
    match text.parse() {
        Ok(microseconds @ 0..=MICROSECONDS_MAX) => Ok(Duration::from_micros(microseconds)),
        _ => Err(format!("expected off, or microseconds up to {MICROSECONDS_MAX}")),
    }
}

/// Parses `off` or a rate per second.
pub(in crate::cli) fn parse_rate(text: &str) -> Result<Option<NonZeroU32>, String> {
    /// Higher than any host can serve.
    const PER_SECOND_MAX: u32 = 10_000_000;
    if text == "off" {
        return Ok(None);
    }
    match text.parse() {
        Ok(rate @ 1..=PER_SECOND_MAX) => Ok(NonZeroU32::new(rate)),
        _ => Err(format!("expected off, or a number from 1 to {PER_SECOND_MAX}")),
    }
}

/// Returns `None` for `auto` and parses any other value with `parse`.
pub(in crate::cli) fn parse_auto<T>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    match text {
        "auto" => Ok(None),
        _ => parse(text).map(Some).map_err(|problem| format!("{problem}, or auto")),
    }
}

/// Parses the name of an IO driver.
pub(in crate::cli) fn parse_driver(text: &str) -> Result<Driver, String> {
    let known = [Driver::Uring, Driver::Epoll].into_iter().find(|driver| driver.to_string() == text);
    known.ok_or_else(|| "expected uring or epoll".to_owned())
}

/// Parses the authentication mode.
pub(in crate::cli) fn parse_demand(text: &str) -> Result<Demand, String> {
    match text {
        "off" => Ok(Demand::Off),
        "optional" => Ok(Demand::Optional),
        "required" => Ok(Demand::Required),
        _ => Err("expected off, optional or required".to_owned()),
    }
}

/// Parses a number of shards.
pub(in crate::cli) fn parse_shards(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(shards @ 1..=1024) => Ok(shards),
        _ => Err("expected a number from 1 to 1024".to_owned()),
    }
}

/// Parses a number of partitions.
pub(in crate::cli) fn parse_partitions(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(partitions @ 1..=PARTITIONS_MAX) => Ok(partitions),
        _ => Err(format!("expected a number from 1 to {PARTITIONS_MAX}")),
    }
}

/// Parses a number of group members.
pub(in crate::cli) fn parse_members(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(members @ 1..=1_000_000) => Ok(members),
        _ => Err("expected a number from 1 to 1000000".to_owned()),
    }
}

/// Parses a duration of the kind that clients specify in milliseconds.
pub(in crate::cli) fn parse_span(text: &str) -> Result<Duration, String> {
    parse_duration(text)
}

/// Parses the consumer heartbeat interval.
pub(in crate::cli) fn parse_heartbeat_interval(text: &str) -> Result<Duration, String> {
    /// With a shorter interval, clients would do little but send heartbeats.
    const INTERVAL_MIN: Duration = Duration::from_millis(100);
    match parse_duration(text)? {
        interval if interval < INTERVAL_MIN => Err("expected 100ms or more".to_owned()),
        every => Ok(every),
    }
}

/// Parses the number of commit groups in flight.
pub(in crate::cli) fn parse_groups_in_flight(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(groups @ 1..=64) => Ok(groups),
        _ => Err("expected a number from 1 to 64".to_owned()),
    }
}

/// Parses the size of a commit group, which must be a whole number of blocks.
pub(in crate::cli) fn parse_group_size(text: &str) -> Result<usize, String> {
    match parse_size(text)? {
        bytes if bytes % 4096 == 0 && (64 << 10..=1 << 20).contains(&bytes) => Ok(bytes as usize),
        _ => Err("expected 64KiB to 1MiB, a multiple of 4KiB".to_owned()),
    }
}

/// Parses `true` or `false`.
pub(in crate::cli) fn parse_bool(text: &str) -> Result<bool, String> {
    text.parse().map_err(|_| "expected true or false".to_owned())
}

/// Validates an optional path. An empty value is accepted.
fn check_path(text: &str) -> Result<(), String> {
    if text.is_empty() { Ok(()) } else { parse_path(text).map(drop) }
}

/// Parses the TLS mode. Returns `true` if TLS is required.
pub(in crate::cli) fn parse_tls(text: &str) -> Result<bool, String> {
    match text {
        "optional" => Ok(false),
        "required" => Ok(true),
        _ => Err("expected optional or required".to_owned()),
    }
}

/// Parses a path. Rejects one that contains U+FFFD, because lossy UTF-8 conversion has altered it.
pub(in crate::cli) fn parse_path(text: &str) -> Result<PathBuf, String> {
    match text {
        "" => Err("expected a path, as in /var/lib/ringmain".to_owned()),
        text if text.contains(char::REPLACEMENT_CHARACTER) => Err("expected a path in UTF-8".to_owned()),
        text => Ok(PathBuf::from(text)),
    }
}

#[cfg(test)]
mod tests;
