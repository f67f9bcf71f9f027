//! `topic hot`: shows the busiest partitions.

use clap::Args;
use ringmain_admin::documents::{BusyDocument, HotDocument};
use ringmain_base::units::format_size;
use ringmain_wire::native::hot::{HOT_KEY_LIMIT, HotRequest};
use ringmain_wire::plural::grouped;

use super::unknown;
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

/// The maximum number of table rows, unless more partitions are hot.
const LISTED_MAX: usize = 10;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain topic hot
  ringmain topic hot orders --format json

Lists the partitions of the whole cluster that have taken a tenth of a shard's writing or more in the last seconds. One is hot if it \
gets as much as its shard can take, or 50,000 records a second mostly with one key. Keys are shown to users who may read the topic.")]
pub struct HotArguments {
    /// Only partitions of this topic.
    topic: Option<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints the busiest partitions, and remedies for the hot ones.
pub(super) fn run(arguments: &HotArguments, format: Format) -> Result<(), Failure> {
    let response = with_client(&arguments.broker, async |client| {
        if let Some(name) = &arguments.topic
            && let Err(error) = client.topic(name).await
        {
            return Err(unknown::explain(&client, name, error).await);
        }
        Ok(client.hot_partitions(HotRequest::default()).await?)
    })?;
    let mut document = HotDocument::new(response);
    document.partitions.retain(|busy| arguments.topic.as_ref().is_none_or(|name| *name == busy.topic));
    if format == Format::Json {
        return write_document(&document);
    }
    for node in &document.unheard_nodes {
        let message = format!("node {node} has not answered: what it leads is missing");
        note(format, "node_unheard", &message);
    }
    write_text(&text(&document))
}

/// Renders the table, followed by the remedies for each hot partition.
pub fn text(document: &HotDocument) -> String {
    if document.partitions.is_empty() {
        return "no partition that you may see is hot, or takes a tenth of what its shard writes\n"
            .to_owned();
    }
    let head =
        ["TOPIC", ">PARTITION", ">NODE", ">SHARD", ">RECORDS/S", ">BYTES/S", ">WRITE SHARE", "STATE", "KEYS"];
    let mut table = Table::new(&head);
    let is_listed = |(rank, busy): &(usize, &BusyDocument)| busy.hot || *rank < LISTED_MAX;
    let listed: Vec<_> = document.partitions.iter().enumerate().filter(is_listed).collect();
    for (_, busy) in &listed {
        let state = match (busy.hot, busy.pushed_back) {
            (true, true) if busy.is_sent_on() => "hot to send on, pushed back",
            (true, false) if busy.is_sent_on() => "hot to send on",
            (true, _) if busy.limit.as_deref() == Some(HOT_KEY_LIMIT) => "hot key",
            (true, true) => "hot, pushed back",
            (true, false) => "hot",
            (false, _) => "keeps up",
        };
        let keys = match busy.keys.as_deref() {
            None => "(not permitted)".to_owned(),
            Some([]) => "-".to_owned(),
            Some(keys) => {
                let keys = keys.iter().take(3).map(|key| format!("{} {:.0} %", key.words, key.share * 1e2));
                keys.collect::<Vec<_>>().join(", ")
            }
        };
        table.row(vec![
            busy.topic.clone(),
            busy.partition.to_string(),
            busy.node.to_string(),
            busy.shard.to_string(),
            grouped(busy.records_per_second),
            format_size(busy.bytes_per_second),
            format!("{:.0} %", busy.share_of_shard * 1e2),
            state.to_owned(),
            keys,
        ]);
    }
    let mut text = table.render();
    if let more @ 1.. = document.partitions.len() - listed.len() {
        text.push_str(&format!("and {more} more with fewer bytes; --format json lists all\n"));
    }
    if listed.iter().any(|(_, busy)| !busy.hot) {
        text.push_str("\nWRITE SHARE compares a partition with the others on its shard. It is not utilization: only \"hot\" means at capacity.\n");
    }
    for busy in &document.partitions {
        text.extend(busy.words.iter().map(|message| format!("\n{message}\n")));
        text.extend(busy.remedies.iter().map(|remedy| format!("  - {}\n", remedy.words)));
    }
    text
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::PartitionIndex;
    use ringmain_wire::native::hot::{BusyPartition, Heat, HotResponse, ShardHeat};

    use super::*;

    #[test]
    fn a_hot_key_does_not_read_as_a_saturated_shard() {
        let heat = Some(Heat { limit: HOT_KEY_LIMIT.to_owned(), ..Heat::default() });
        let partitions = vec![BusyPartition { heat, ..BusyPartition::default() }];
        let shards = vec![ShardHeat { partitions, ..ShardHeat::default() }];
        let printed = text(&HotDocument::new(HotResponse { shards, unheard: Vec::new() }));
        for part in ["%  hot key", "has a hot key: node 0, shard 0 keeps up", "Salt the key"] {
            assert!(printed.contains(part), "{printed}");
        }
    }

    #[test]
    fn the_share_of_a_quiet_shard_does_not_read_as_utilization() {
        let busy = BusyPartition {
            topic: "orders".to_owned(),
            index: PartitionIndex(0),
            partitions: 2,
            records_per_second: 37,
            batches_per_second: 37,
            bytes_per_second: 3700,
            share: 580,
            heat: None,
            keys: None,
        };
        let shards = vec![ShardHeat { partitions: vec![busy], ..ShardHeat::default() }];
        let printed = text(&HotDocument::new(HotResponse { shards, unheard: Vec::new() }));
        for part in ["WRITE SHARE  STATE", "58 %  keeps up", "not utilization"] {
            assert!(printed.contains(part), "{printed}");
        }
    }
}
