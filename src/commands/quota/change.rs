//! `quota set` and `quota remove`.

use clap::{ArgGroup, Args};
use ringmain_access::quotas::{Key, REQUEST_PERCENTAGE};
use ringmain_admin::quotas;

use super::EntityArguments;
use super::list::print;
use crate::acl::AdminBrokerArguments;
use crate::common::Format;
use crate::failure::Failure;
use crate::output::write_text;
use crate::session::with_client;
use crate::size::parse_byte_rate;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("whom").required(true).multiple(true).args(["user", "client_id", "ip"]))]
#[command(group = ArgGroup::new("what").required(true).multiple(true).args(["produce", "consume", "partitions", "connections", "request_percentage"]))]
#[command(after_help = "\
Each quota is per second and per node. Quotas that are not given stay unchanged.

Examples:
  ringmain quota set --user billing --produce 10MiB --consume 20MiB
  ringmain quota set --user '*' --produce 1MiB --partitions 5
  ringmain quota set --user billing --client-id backfill --consume 512KiB
  ringmain quota set --ip '*' --connections 50")]
pub struct SetArguments {
    #[command(flatten)]
    whom: EntityArguments,
    /// Bytes that may be produced (producer_byte_rate), as in 10MiB.
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, conflicts_with = "ip")]
    produce: Option<f64>,
    /// Bytes that may be consumed (consumer_byte_rate).
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, conflicts_with = "ip")]
    consume: Option<f64>,
    /// Partitions that may be created or deleted (controller_mutation_rate), as in 0.5.
    #[arg(long, value_name = "NUMBER", conflicts_with = "ip")]
    partitions: Option<f64>,
    /// Connections that an address may open (connection_creation_rate).
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["user", "client_id"])]
    connections: Option<u32>,
    /// Kafka's quota on thread time (request_percentage). It is stored and shown, but not enforced.
    #[arg(long, value_name = "NUMBER", conflicts_with = "ip")]
    request_percentage: Option<f64>,
    #[command(flatten)]
    broker: AdminBrokerArguments,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("whom").required(true).multiple(true).args(["user", "client_id", "ip"]))]
#[command(after_help = "\
Examples:
  ringmain quota remove --user billing
  ringmain quota remove --user '*' --produce")]
pub struct RemoveArguments {
    #[command(flatten)]
    whom: EntityArguments,
    /// Remove only the produce quota; without any of these flags, all quotas are removed.
    #[arg(long, conflicts_with = "ip")]
    produce: bool,
    /// Remove only the consume quota.
    #[arg(long, conflicts_with = "ip")]
    consume: bool,
    /// Remove only the quota on creating and deleting partitions.
    #[arg(long, conflicts_with = "ip")]
    partitions: bool,
    /// Remove only request_percentage.
    #[arg(long, conflicts_with = "ip")]
    request_percentage: bool,
    #[command(flatten)]
    broker: AdminBrokerArguments,
}

#[expect(clippy::cast_precision_loss, reason = "exact up to 8 PiB a second")]
fn parse_bytes(text: &str) -> Result<f64, String> {
    parse_byte_rate(text).map(|bytes| bytes as f64)
}

/// Sets quotas and prints them.
pub(super) fn set(arguments: &SetArguments, format: Format) -> Result<(), Failure> {
    let SetArguments { whom, produce, consume, partitions, connections, request_percentage, broker } =
        arguments;
    let rates = [*produce, *consume, *partitions, connections.map(f64::from)];
    // Validate here, before the user has to log in.
    let request = quotas::set_request(whom.entity()?, rates, *request_percentage).map_err(Failure::usage)?;
    with_client(&broker.broker(), async |client| Ok(client.alter_quota(request.clone()).await?))?;
    print(&[request], format)
}

/// Removes quotas and prints which were removed.
pub(super) fn remove(arguments: &RemoveArguments, format: Format) -> Result<(), Failure> {
    let RemoveArguments { whom, produce, consume, partitions, request_percentage, broker } = arguments;
    let named = Key::ALL.into_iter().zip([*produce, *consume, *partitions]).filter(|(_, is_named)| *is_named);
    let named: Vec<&str> =
        named.map(|(key, _)| key.word()).chain(request_percentage.then_some(REQUEST_PERCENTAGE)).collect();
    let entity = whom.entity()?;
    let removed =
        with_client(&broker.broker(), async |client| Ok(quotas::remove(&client, &entity, &named).await?))?;
    match format {
        Format::Json => print(&[removed], format),
        Format::Text => {
            let keys: Vec<&str> = removed.limits.iter().map(|limit| limit.key.as_str()).collect();
            write_text(&format!("removed of {entity}: {}\n", keys.join(", ")))
        }
    }
}
