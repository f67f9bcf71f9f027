//! `cluster info`.

use std::collections::BTreeMap;

use clap::Args;
use ringmain_admin::documents::{InfoDocument, LayoutDocument};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, NodeDescription, NodeDriver};
use ringmain_wire::native::layout::LayoutResponse;
use ringmain_wire::native::messages::StatsResponse;
use ringmain_wire::plural::size;

use super::stages;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::{if_supported, with_client};
use crate::time::format_time;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  ringmain cluster info --format json\n  ringmain cluster info --stages")]
pub struct InfoArguments {
    /// Add how long produce requests have spent in each of their stages since the node started.
    #[arg(long)]
    stages: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints the cluster's nodes, and the memory and counters of the responding node's shards.
pub(super) fn run(arguments: &InfoArguments, format: Format) -> Result<(), Failure> {
    let (stats, cluster, drivers, latencies, layout) = with_client(&arguments.broker, async |client| {
        let stats = client.stats().await?;
        let latencies = if arguments.stages { Some(client.stages().await?.of_all_shards()) } else { None };
        let cluster = if_supported(client.describe_cluster().await)?;
        let layout = if_supported(client.layout(false).await)?
            .filter(|layout| layout.nodes.len() + layout.former_nodes.len() > 1);
        Ok((stats, cluster, if_supported(client.drivers().await)?.unwrap_or_default(), latencies, layout))
    })?;
    match format {
        Format::Json => {
            let info = InfoDocument::new(&stats, latencies.as_deref(), cluster.as_ref(), &drivers);
            write_document(&InfoDocument { layout: layout.as_ref().map(LayoutDocument::new), ..info })
        }
        Format::Text => {
            let latencies =
                latencies.map_or(String::new(), |latencies| format!("\n{}", stages::text(&latencies)));
            let history = layout.as_ref().map(history).unwrap_or_default();
            write_text(&(text(&stats, cluster.as_ref(), &drivers) + &latencies + &history))
        }
    }
}

/// Renders the cluster's nodes and the problems between them. Empty for a single node.
fn nodes(cluster: &ClusterDescription, drivers: &[NodeDriver]) -> String {
    if cluster.nodes.len() < 2 {
        return String::new();
    }
    let mut table = Table::new(&[">NODE", "ADDRESS", "KAFKA", "VERSION", ">SHARDS", "DRIVER", "STATE"]);
    for NodeDescription { node, address, broker_version, shards, reachable, kafka_address } in &cluster.nodes
    {
        let state = if *node == cluster.node {
            "answers"
        } else if *reachable {
            "connected"
        } else {
            "cannot be reached"
        };
        let role = if *node == cluster.controller { ", controller" } else { "" };
        let known = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
        table.row(vec![
            node.to_string(),
            known(address),
            known(kafka_address),
            known(broker_version),
            if *shards == 0 { "-".to_owned() } else { shards.to_string() },
            known(driver_of(drivers, *node)),
            format!("{state}{role}"),
        ]);
    }
    let problems: String = cluster.problems.iter().map(|problem| format!("problem: {problem}\n")).collect();
    format!("{}{problems}\n", table.render())
}

/// Renders racks, membership changes and operations in progress, one per line after a blank line.
fn history(layout: &LayoutResponse) -> String {
    let members = layout.nodes.iter().filter_map(|member| {
        let rack = member.rack.as_ref().map(|rack| format!("is in rack {rack}"));
        let joined = member.joined.map(|at| format!("joined at {}", format_time(at)));
        let learns = (!member.votes).then(|| "has no vote on the metadata".to_owned());
        let facts: Vec<String> = [rack, joined, learns].into_iter().flatten().collect();
        (!facts.is_empty()).then(|| format!("node {} {}\n", member.node, facts.join(", ")))
    });
    let former = layout.former_nodes.iter().map(|node| format!("node {node} has been decommissioned\n"));
    let recoveries = layout.recoveries.iter().map(|recovery| {
        format!("at {} node {} went on without lost disks\n", format_time(recovery.at), recovery.node)
    });
    let under_way = layout.under_way.iter().map(|message| format!("under way: {message}\n"));
    let lines: String = members.chain(former).chain(recoveries).chain(under_way).collect();
    if lines.is_empty() { lines } else { format!("\n{lines}") }
}

/// Returns a node's IO driver, or an empty string if it is unknown.
fn driver_of(drivers: &[NodeDriver], node: NodeId) -> &str {
    drivers.iter().find(|driver| driver.node == node).map_or("", |driver| &driver.driver)
}

/// Renders a line for each node without io_uring: why, and what would enable it.
fn without_uring(drivers: &[NodeDriver]) -> String {
    let without = drivers.iter().filter(|driver| !driver.reason.is_empty());
    let line = |NodeDriver { node, driver, reason }: &NodeDriver| {
        format!("node {node} runs on {driver} instead of io_uring: {reason}\n")
    };
    without.map(line).collect()
}

/// Renders a line about the node, the cluster's nodes, and a table of all counters with one column per shard.
fn text(stats: &StatsResponse, cluster: Option<&ClusterDescription>, drivers: &[NodeDriver]) -> String {
    let mut head = vec!["".to_owned()];
    head.extend(stats.shards.iter().map(|stats| format!(">SHARD {}", stats.shard)));
    let mut table = Table::new(&head.iter().map(String::as_str).collect::<Vec<_>>());
    for (name, cells) in rows(stats) {
        let cells =
            stats.shards.iter().map(|shard| cells.get(&shard.shard.get()).cloned().unwrap_or_default());
        table.row([name].into_iter().chain(cells).collect());
    }
    let cluster_id = uuid::Uuid::from_bytes(stats.cluster_id);
    let driver = Some(driver_of(drivers, stats.node)).filter(|driver| !driver.is_empty());
    format!(
        "cluster {cluster_id}\nnode {}, version {}{}\n{}\n{}{}",
        stats.node,
        stats.broker_version,
        driver.map_or(String::new(), |driver| format!(", driver {driver}")),
        without_uring(drivers),
        cluster.map(|cluster| nodes(cluster, drivers)).unwrap_or_default(),
        table.render()
    )
}

/// Returns each shard's values by name, in the order in which the first shard reports them.
fn rows(stats: &StatsResponse) -> Vec<(String, BTreeMap<u16, String>)> {
    let mut rows: Vec<(String, BTreeMap<u16, String>)> = Vec::new();
    let mut put =
        |name: String, shard: u16, cell: String| match rows.iter_mut().find(|(known, _)| *known == name) {
            Some((_, cells)) => drop(cells.insert(shard, cell)),
            None => rows.push((name, BTreeMap::from([(shard, cell)]))),
        };
    for stats in &stats.shards {
        let shard = stats.shard.get();
        for held in &stats.memory {
            let limit = held.bytes_max.map_or(String::new(), |bytes| format!(" of {}", size(bytes)));
            put(format!("memory of {}", held.owner), shard, format!("{}{limit}", size(held.bytes)));
        }
        for counter in &stats.counters {
            let is_size = counter.name.contains("bytes");
            let cell = if is_size { size(counter.value) } else { counter.value.to_string() };
            put(counter.name.trim_end_matches("_total").replace('_', " "), shard, cell);
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::ShardId;
    use ringmain_wire::native::messages::{Counter, MemoryUse, ShardStats};

    use super::*;

    fn stats() -> StatsResponse {
        let shard = |shard, bytes| ShardStats {
            shard: ShardId(shard),
            memory: vec![
                MemoryUse { owner: "tails".to_owned(), bytes, bytes_max: Some(64 << 20) },
                MemoryUse { owner: "connections".to_owned(), bytes: 0, bytes_max: None },
            ],
            counters: vec![
                Counter { name: "partitions".to_owned(), value: 3 },
                Counter { name: "settled_bytes_total".to_owned(), value: bytes * 10 },
            ],
        };
        StatsResponse {
            cluster_id: [1; 16],
            node: NodeId(1),
            broker_version: "0.1.0".to_owned(),
            shards: vec![shard(0, 1023), shard(1, 5 << 20)],
        }
    }

    /// Returns the nodes' drivers. Node 3 reports none, because it runs an older version.
    fn drivers() -> Vec<NodeDriver> {
        let of = |node, driver: &str, reason: &str| NodeDriver {
            node: NodeId(node),
            driver: driver.to_owned(),
            reason: reason.to_owned(),
        };
        vec![of(1, "uring", ""), of(2, "epoll", "nobody has it; build it")]
    }

    #[test]
    fn older_broker_reports_no_drivers() {
        assert!(text(&stats(), None, &[]).contains("node 1, version 0.1.0\n\n"));
    }

    #[test]
    fn the_document_names_every_owner_and_counter() {
        let mut stats = stats();
        stats.shards.pop();
        assert_eq!(
            serde_json::to_string(&InfoDocument::new(&stats, None, None, &[])).expect("written"),
            "{\"cluster_id\":\"01010101-0101-0101-0101-010101010101\",\"nodes\":[{\"node\":1,\"version\":\"0.1.0\",\
             \"shards\":[{\"shard\":0,\"memory\":[{\"owner\":\"tails\",\"bytes\":1023,\"bytes_max\":67108864},\
             {\"owner\":\"connections\",\"bytes\":0,\"bytes_max\":null}],\
             \"counters\":{\"partitions\":3,\"settled_bytes_total\":10230}}],\"address\":\"\",\"reachable\":true,\
             \"kafka_address\":\"\",\"driver\":null,\"driver_reason\":null}],\"controller\":null}"
        );
    }

    #[test]
    fn cluster_nodes_are_printed_first() {
        let node = |node, address: &str, reachable| NodeDescription {
            node: NodeId(node),
            address: address.to_owned(),
            broker_version: if reachable { "0.1.0".to_owned() } else { String::new() },
            shards: u16::from(reachable),
            reachable,
            kafka_address: if node == 3 { String::new() } else { format!("{node}:9092") },
        };
        let mut cluster = ClusterDescription {
            node: NodeId(1),
            controller: NodeId(2),
            nodes: vec![node(1, "", true), node(2, "b:33092", true), node(3, "c:33092", false)],
            problems: vec!["node 3 (c:33092) cannot be reached".to_owned()],
            ..ClusterDescription::default()
        };
        assert_eq!(
            nodes(&cluster, &drivers()),
            "NODE  ADDRESS  KAFKA   VERSION  SHARDS  DRIVER  STATE\n\
             \u{20}  1  -        1:9092  0.1.0         1  uring   answers\n\
             \u{20}  2  b:33092  2:9092  0.1.0         1  epoll   connected, controller\n\
             \u{20}  3  c:33092  -       -             -  -       cannot be reached\n\
             problem: node 3 (c:33092) cannot be reached\n\n"
        );
        cluster.nodes.truncate(1);
        assert_eq!(nodes(&cluster, &drivers()), "");
    }

    #[test]
    fn the_table_has_a_column_for_each_shard() {
        assert_eq!(
            text(&stats(), None, &drivers()),
            "cluster 01010101-0101-0101-0101-010101010101\nnode 1, version 0.1.0, driver uring\n\
             node 2 runs on epoll instead of io_uring: nobody has it; build it\n\n\
             \u{20}                                 SHARD 0              SHARD 1\n\
             memory of tails        1023 B of 64.0 MiB  5.0 MiB of 64.0 MiB\n\
             memory of connections                 0 B                  0 B\n\
             partitions                              3                    3\n\
             settled bytes                     9.9 KiB             50.0 MiB\n"
        );
    }
}
