//! The demo's broker: either in this process, or a cluster with one process per node.

use ringmain_bench::latency::LatencySummary;
use ringmain_bench::limit::LimitError;
use ringmain_commands::failure::Failure;
use ringmain_server::serve::{Beside, Setup};
use ringmain_wire::plural::counted;
use serde_json::{Value, json};

use super::TOPIC;
use super::data_dir::{DataDir, free_ports};
use super::display::percentiles;
use super::nodes::Nodes;
use crate::cli::config::parsers::{parse_auto, parse_driver};
use crate::cli::serve::{NATIVE_DEFAULT, failure_of};

/// The description of durability on a real disk.
const SYNCED: &str = "synced before acknowledged";

/// The broker or cluster that receives the orders.
pub(super) enum Broker {
    /// A single in-process broker and its number of shards.
    Single(Box<Beside>, u16),
    /// A cluster of child processes.
    Nodes(Nodes),
}

impl Broker {
    /// Starts the broker or cluster.
    ///
    /// # Errors
    /// Returns an error if it cannot be started.
    pub(super) fn start(index: &DataDir, nodes: u32, driver: &str) -> Result<Self, Failure> {
        if nodes > 1 {
            return Nodes::start(index.directory(), nodes, driver).map(Self::Nodes);
        }
        let (native, native_shards) = free_ports();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let shards = u16::try_from(cores).unwrap_or(u16::MAX).clamp(1, 16);
        let small = Setup::small(index.directory().to_owned(), shards);
        let driver = parse_auto(driver, parse_driver).map_err(Failure::usage)?;
        let started = Setup { native, native_shards, driver, ..small }.start();
        started.map(|broker| Self::Single(Box::new(broker), shards)).map_err(|error| failure_of(&error))
    }

    /// Returns the addresses that clients connect to.
    pub(super) fn address(&self) -> String {
        match self {
            Self::Single(broker, _) => broker.native().to_string(),
            Self::Nodes(nodes) => nodes.brokers(),
        }
    }

    /// Returns whether the broker or cluster has stopped serving.
    pub(super) fn has_ended(&mut self) -> bool {
        match self {
            Self::Single(broker, _) => broker.has_ended(),
            Self::Nodes(nodes) => nodes.has_lost_majority(),
        }
    }

    /// Shuts down gracefully.
    ///
    /// # Errors
    /// Returns the cause if the broker or cluster had already failed.
    pub(super) fn stop(self) -> Result<(), Failure> {
        match self {
            Self::Single(broker, _) => broker.stop().map_err(|error| failure_of(&error)),
            Self::Nodes(nodes) => nodes.stop(),
        }
    }

    /// Returns the welcome message as text and JSON: what is running, its durability, and commands to try.
    pub(super) fn welcome(
        &self,
        data_dir: &DataDir,
        floor: &Result<LatencySummary, LimitError>,
    ) -> (String, Value) {
        let directory = data_dir.directory().display().to_string();
        let removed = if data_dir.is_kept() { "" } else { ", removed in the end" };
        let program = std::env::args().next().unwrap_or_else(|| "ringmain".to_owned());
        let broker_option = broker_option(&self.address());
        let (durability, latency_text) = match floor {
            Ok(latencies) => {
                (SYNCED, format!("one synced 4 KiB write takes {} here", percentiles(latencies)))
            }
            Err(LimitError::NotDurable { filesystem, .. }) => {
                ("kept in memory", format!("but {filesystem} is in memory, and a loss of power loses it all"))
            }
            Err(error) => (SYNCED, format!("how long this disk takes is not known: {error}")),
        };
        let mut document = json!({
            "event": "ready",
            "native": self.address(),
            "data_dir": directory,
            "durability": durability,
            "disk_synced_write_4k": floor.as_ref().ok(),
        });
        let (who, when, more) = match self {
            Self::Single(broker, shards) => {
                document["shards"] = json!(shards);
                let who = format!("A broker with {} at {}", counted(*shards, "shard"), broker.native());
                (who, "it is synced to disk".to_owned(), format!("{program} cluster info{broker_option}"))
            }
            Self::Nodes(nodes) => {
                let known = |node: &super::nodes::Node| json!({ "node": node.id.get(), "native": node.native.to_string(), "process": node.process_id() });
                document["nodes"] = nodes.all().iter().map(known).collect();
                let of = |node: &super::nodes::Node| {
                    format!(
                        "  node {} at {}, process {}",
                        node.id,
                        node.native,
                        node.process_id().unwrap_or_default()
                    )
                };
                let list = nodes.all().iter().map(of).collect::<Vec<_>>().join("\n");
                let (count, majority) = (nodes.all().len(), nodes.all().len().min(3) / 2 + 1);
                let last = nodes.all().last().and_then(super::nodes::Node::process_id).unwrap_or_default();
                let copies = count.min(3);
                (
                    format!("A cluster of {count} nodes:\n{list}\nTheir data lies"),
                    format!("{majority} of its {copies} replicas are synced to disk"),
                    format!("kill -9 {last}   # the others go on\n  {program} cluster health{broker_option}"),
                )
            }
        };
        let joint = if matches!(self, Self::Single(..)) { "; data in" } else { " in" };
        let message = format!(
            "{who}{joint} {directory}{removed}.\n\
             An order is acknowledged when {when}, and not before; {latency_text}.\n\
             Ctrl-C ends it. Meanwhile, in another terminal:\n\
             \x20 {program} topic consume {TOPIC}{broker_option} --from end -f '%k %v\\n'\n\
             \x20 {program} topic describe {TOPIC}{broker_option}\n\
             \x20 {more}\n\n"
        );
        (message, document)
    }
}

/// Returns the `--broker` option needed to reach `address`, or an empty string for the default address.
fn broker_option(address: &str) -> String {
    if address.parse() == Ok(NATIVE_DEFAULT) { String::new() } else { format!(" --broker {address}") }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn commands_name_a_broker_that_is_not_where_they_look_for_one() {
        assert_eq!(broker_option("127.0.0.1:7092"), "");
        let other = SocketAddr::from(([127, 0, 0, 1], 4000)).to_string();
        assert_eq!(broker_option(&other), " --broker 127.0.0.1:4000");
    }
}
