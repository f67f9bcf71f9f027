//! `quota list`: lists client quotas.

use bytesize::Unit;
use clap::Args;
use ringmain_admin::documents::{QuotaDocument, QuotasDocument};
use ringmain_wire::native::quotas::QuotaEntry;

use super::EntityArguments;
use crate::acl::AdminBrokerArguments;
use crate::common::Format;
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::size::format_exact_size;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain quota list
  ringmain quota list --user billing --format json")]
pub struct ListArguments {
    #[command(flatten)]
    whom: EntityArguments,
    #[command(flatten)]
    broker: AdminBrokerArguments,
}

/// Prints all quotas, or those that match the given entity.
pub(super) fn run(arguments: &ListArguments, format: Format) -> Result<(), Failure> {
    let wanted = if arguments.whom.is_empty() { Vec::new() } else { arguments.whom.entity()?.subjects() };
    let mut response =
        with_client(&arguments.broker.broker(), async |client| Ok(client.list_quotas().await?))?;
    response.quotas.retain(|quota| wanted.iter().all(|part| quota.entity.contains(part)));
    print(&response.quotas, format)
}

pub(super) fn print(quotas: &[QuotaEntry], format: Format) -> Result<(), Failure> {
    let document = QuotasDocument::new(quotas);
    match format {
        Format::Json => write_document(&document),
        Format::Text => write_text(&table(&document.quotas).render()),
    }
}

fn table(quotas: &[QuotaDocument]) -> Table {
    let mut head = vec!["USER", "CLIENT-ID", "IP", "PRODUCE/S", "CONSUME/S", "PARTITIONS/S", "CONNECTIONS/S"];
    head.extend(
        quotas.iter().any(|quota| quota.request_percentage.is_some()).then_some("REQUEST-PERCENTAGE"),
    );
    let mut table = Table::new(&head);
    for quota in quotas {
        let cells = [
            quota.user.clone(),
            quota.client_id.clone(),
            quota.ip.clone(),
            quota.producer_byte_rate.map(size),
            quota.consumer_byte_rate.map(size),
            quota.controller_mutation_rate.map(|rate| rate.to_string()),
            quota.connection_creation_rate.map(|rate| rate.to_string()),
            quota.request_percentage.map(|percentage| format!("{percentage} (not enforced)")),
        ];
        table.row(
            cells.into_iter().take(head.len()).map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect(),
        );
    }
    table
}

/// Formats a size exactly, in the syntax that `quota set` accepts.
fn size(bytes: u64) -> String {
    format_exact_size(bytes, &[Unit::GibiByte, Unit::MebiByte, Unit::KibiByte])
}
