//! `ringmain txn …`.

use clap::{Args, Subcommand};
use ringmain_admin::transactions;
use ringmain_base::units::format_duration;

use super::failure::Failure;
use super::output::{Table, write_document, write_text};
use super::session::with_client;
use crate::common::{BrokerArguments, Format};

/// The subcommands of `ringmain txn`.
#[derive(Debug, Subcommand)]
pub enum TxnVerb {
    /// List the transactional ids and the state of their last transactions.
    #[command(after_help = "\
Examples:
  ringmain txn list
  ringmain txn list --open   # those that hold readers back")]
    List(ListArguments),
    /// Show a transactional id: its producer, and the partitions of its open transaction.
    #[command(after_help = "\
Examples:
  ringmain txn describe billing-1
  ringmain txn describe billing-1 --format json")]
    Describe(IdArguments),
    /// Abort an open transaction, and fence its producer.
    #[command(after_help = "\
Example:
  ringmain txn abort billing-1

Nobody who reads committed records gets any of it. Its producer has to be started again.")]
    Abort(IdArguments),
}

/// The arguments of `ringmain txn list`.
#[derive(Debug, Args)]
pub struct ListArguments {
    /// Only ids whose transactions have not ended in all partitions.
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// The arguments of the subcommands that take one transactional ID.
#[derive(Debug, Args)]
pub struct IdArguments {
    /// The transactional id.
    id: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Runs a `txn` subcommand.
pub fn run(verb: &TxnVerb, format: Format) -> Result<(), Failure> {
    match verb {
        TxnVerb::List(arguments) => list(arguments, format),
        TxnVerb::Describe(arguments) => describe(arguments, format),
        TxnVerb::Abort(arguments) => abort(arguments, format),
    }
}

fn list(ListArguments { open, broker }: &ListArguments, format: Format) -> Result<(), Failure> {
    let document = with_client(broker, async |client| Ok(transactions::list(&client, *open).await?))?;
    if format == Format::Json {
        return write_document(&document);
    }
    let mut table = Table::new(&["ID", "STATE", ">PRODUCER", ">EPOCH", ">PARTITIONS", ">OPEN"]);
    for transaction in &document.transactions {
        table.row(vec![
            printable(&transaction.transactional_id),
            transaction.state.clone(),
            transaction.producer_id.to_string(),
            transaction.producer_epoch.to_string(),
            transaction.partitions.len().to_string(),
            transaction.open_for().unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    write_text(&table.render())
}

fn describe(IdArguments { id, broker }: &IdArguments, format: Format) -> Result<(), Failure> {
    let transaction = with_client(broker, async |client| Ok(transactions::describe(&client, id).await?))?;
    if format == Format::Json {
        return write_document(&transaction);
    }
    let mut table = Table::new(&["id", &printable(id)]);
    let mut row = |name: &str, value: String| table.row(vec![name.to_owned(), value]);
    row("state", transaction.state.clone());
    row("producer", format!("{}, epoch {}", transaction.producer_id, transaction.producer_epoch));
    row("time-out", format_duration(transaction.timeout_ms.into()));
    if let Some(open_for) = transaction.open_for() {
        row("open for", open_for);
        row("partitions", transaction.describe_partitions(usize::MAX));
    }
    write_text(&table.render())
}

fn abort(IdArguments { id, broker }: &IdArguments, format: Format) -> Result<(), Failure> {
    let aborted = with_client(broker, async |client| Ok(transactions::abort(&client, id).await?))?;
    match format {
        Format::Json => write_document(&aborted),
        Format::Text => write_text(&format!("aborted the transaction of {}\n", printable(id))),
    }
}

/// Escapes a client-chosen id that contains terminal control characters.
fn printable(id: &str) -> String {
    if id.contains(char::is_control) || id.starts_with('>') { format!("{id:?}") } else { id.to_owned() }
}
