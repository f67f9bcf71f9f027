//! The Kafka listeners of `ringmain serve`, and the addresses that they advertise.

use std::net::SocketAddr;

use ringmain_access::published::{Published, PublishedPort, default_gateway};
use ringmain_commands::failure::Failure;
use ringmain_node::host::KafkaSettings;
use ringmain_server::serve::Setup;

use super::{cluster, tls};
use crate::cli::config::Values;
use crate::cli::config::addresses::{parse_address_or_off, parse_advertised};
use crate::cli::config::keys::deployment::{ADVERTISE_PUBLISHED, ADVERTISE_TLS, parse_published};
use crate::cli::config::keys::{parse_bool, parse_partitions};

/// Adds the Kafka listeners to the setup. If a port was not configured, another is used when it is taken.
pub(super) fn kafka(mut setup: Setup, values: &Values) -> Result<Setup, Failure> {
    let plain = values.get("listen.kafka", parse_address_or_off)?;
    let advertised = match (values.get("listen.advertise", parse_advertised)?, plain) {
        (None, Some(address)) => default_address(values, address)?,
        (advertised, _) => advertised,
    };
    let published = published(values)?;
    if let Some(address) = tls::of(values)?.and(values.get("listen.kafka_tls", parse_address_or_off)?) {
        // Ports in the settings for both listeners belong to the plaintext one, if there is one.
        let shared = advertised.clone().map(|(host, port)| (host, port.filter(|_| plain.is_none())));
        let own = values.get(ADVERTISE_TLS.name, parse_advertised)?;
        let published = published.clone().filter(|it| plain.is_none() || it.port == PublishedPort::Unchanged);
        let settings = settings(values, own.or(shared).or(default_address(values, address)?), published)?;
        setup = setup.with_kafka_tls(address, !values.is_set("listen.kafka_tls"), settings);
    }
    let Some(address) = plain else { return Ok(setup) };
    let settings = settings(values, advertised, published)?;
    Ok(match values.is_set("listen.kafka") {
        true => setup.with_kafka(address, settings),
        false => setup.with_kafka_preferably(address, settings),
    })
}

/// Returns what a listener at `address` advertises unless that is configured.
fn default_address(values: &Values, address: SocketAddr) -> Result<Option<(String, Option<u16>)>, Failure> {
    Ok(cluster::kafka_host(values, tls::node(values)?, address)?.map(|host| (host, None)))
}

/// Returns the settings of one listener.
fn settings(
    values: &Values,
    advertised: Option<(String, Option<u16>)>,
    published: Option<Published>,
) -> Result<KafkaSettings, Failure> {
    let mut settings = KafkaSettings::default();
    (settings.advertised_host, settings.advertised_port) =
        advertised.map_or((None, None), |(host, port)| (Some(host), port));
    settings.published = published;
    settings.auto_create_topics = values.get("topics.auto_create", parse_bool)?;
    settings.partitions = values.get("topics.partitions", parse_partitions)?;
    Ok(settings)
}

fn published(values: &Values) -> Result<Option<Published>, Failure> {
    let Some((host, port)) = values.get(ADVERTISE_PUBLISHED.name, parse_published)? else { return Ok(None) };
    let spoken = values.spoken(ADVERTISE_PUBLISHED.name);
    let has_others = ["node.peers", "node.join"].iter().any(|name| values.text(name).is_some());
    match port {
        PublishedPort::Fixed(port) if has_others => {
            let message = format!("{spoken} {host}:{port}: the nodes of a cluster need a port each");
            Err(Failure::usage(message).hint(format!("give all of them one base port, as in {host}:9091+id")))
        }
        // A member that has joined advertises no host, but its address is not the same as that of the others.
        PublishedPort::Unchanged if has_others => Ok(None),
        _ => {
            let routes = std::fs::read_to_string("/proc/net/route").map_err(|error| {
                Failure::failed("environment", format!("{spoken}: cannot read /proc/net/route: {error}"))
            })?;
            Ok(Some(Published { host, port, gateway: default_gateway(&routes) }))
        }
    }
}
