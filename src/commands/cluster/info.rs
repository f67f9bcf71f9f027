//! `cluster info`.

use std::collections::BTreeMap;

use clap::Args;
use ringmain_admin::documents::{ClusterStatusDocument, InfoDocument, LayoutDocument};
use ringmain_base::units::format_size;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::NodeDriver;
use ringmain_wire::native::layout::LayoutResponse;
use ringmain_wire::native::messages::StatsResponse;
use serde::Serialize;

use super::stages;
use super::upgrade::UpgradeDocument;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::time::format_time;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster info
  ringmain cluster info --counters --stages

A star marks the controller. STORED is the size of a node's records; DISK USED and DISK FREE are those of its file system.")]
pub struct InfoArguments {
    /// Add the memory use and counters of the responding node's shards. JSON always has them.
    #[arg(long)]
    counters: bool,
    /// Add how long produce requests have spent in each of their stages since the node started.
    #[arg(long)]
    stages: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Fields may only be added: programs read them.
#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    info: InfoDocument,
    status: ClusterStatusDocument,
    upgrade: UpgradeDocument,
}

/// Prints the cluster's nodes and, on request, the counters and latencies of the responding one.
pub(super) fn run(arguments: &InfoArguments, format: Format) -> Result<(), Failure> {
    with_client(&arguments.broker, async |client| {
        let stats = client.stats().await?;
        let latencies = if arguments.stages { Some(client.stages().await?.of_all_shards()) } else { None };
        let cluster = client.describe_cluster().await?;
        let layout = client.layout(false).await?;
        let drivers = client.drivers().await?;
        let status = client.cluster_status(false).await?;
        let hosts = client.hosts().await?;
        let status = ClusterStatusDocument::new(&cluster, &layout, &hosts, &status);
        let layout = Some(layout).filter(|layout| layout.nodes.len() + layout.former_nodes.len() > 1);
        if format == Format::Json {
            let info = InfoDocument::new(&stats, latencies.as_deref(), Some(&cluster), &drivers);
            let info = InfoDocument { layout: layout.as_ref().map(LayoutDocument::new), ..info };
            return write_document(&Document { info, status, upgrade: UpgradeDocument::new(&stats) });
        }
        let sections = [
            Some(heading(&stats, &drivers)),
            Some(nodes(&status, &arguments.broker.broker)),
            Some(summary(&status, &stats)),
            layout.as_ref().map(history).filter(|lines| !lines.is_empty()),
            arguments.counters.then(|| counters(&stats)),
            latencies.map(|latencies| stages::text(&latencies)),
        ];
        write_text(&sections.into_iter().flatten().collect::<Vec<_>>().join("\n"))
    })
}

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
}

/// Renders the cluster's nodes. A node that runs alone has no address for other nodes, and shows `broker` instead.
fn nodes(status: &ClusterStatusDocument, broker: &str) -> String {
    let mut head = vec![
        "NODE",
        "ADDRESS",
        "KAFKA",
        "RACK",
        "VERSION",
        "STATE",
        ">LEADERS",
        ">REPLICAS",
        ">STORED",
        ">DISK USED",
        ">DISK FREE",
    ];
    let has_hosts = status.nodes.iter().any(|node| node.host.is_some());
    head.extend(has_hosts.then_some("HOST"));
    let mut table = Table::new(&head);
    for node in &status.nodes {
        let mut row = vec![
            format!("{}{}", node.node, if status.controller == Some(node.node) { "*" } else { "" }),
            or_unknown(node.address.as_deref().or((status.nodes.len() == 1).then_some(broker))),
            node.kafka_address.as_deref().unwrap_or("-").to_owned(),
            node.rack.as_deref().unwrap_or("-").to_owned(),
            or_unknown(node.version.as_ref()),
            node.state.to_owned(),
            or_unknown(node.leaders),
            or_unknown(node.replicas),
            or_unknown(node.stored_bytes.map(format_size)),
            or_unknown(node.disk_used_bytes.map(format_size)),
            or_unknown(node.disk_free_bytes.map(format_size)),
        ];
        row.extend(has_hosts.then(|| node.host.as_deref().unwrap_or("-").to_owned()));
        table.row(row);
    }
    table.render()
}

/// Renders the controller, the state of the partitions, the nodes that hold an upgrade back, and the problems between nodes.
fn summary(status: &ClusterStatusDocument, stats: &StatsResponse) -> String {
    let controller = status.controller.map_or_else(|| "none".to_owned(), |node| format!("node {node}"));
    let ClusterStatusDocument { partitions, under_replicated, leaderless, unreported, .. } = status;
    let unknown = if *unreported > 0 { format!(", {unreported} in an unknown state") } else { String::new() };
    let mut lines = vec![
        format!("controller: {controller}"),
        format!(
            "partitions: {partitions}, {under_replicated} under-replicated, {leaderless} without a leader{unknown}"
        ),
    ];
    let level = stats.shards.iter().flat_map(|shard| &shard.counters).find(|it| it.name == "metadata_level");
    lines.extend(level.map(|level| format!("metadata level: {}", level.value)));
    lines.extend(UpgradeDocument::new(stats).lines());
    lines.extend(status.problems.iter().map(|problem| format!("problem: {problem}")));
    lines.join("\n") + "\n"
}

/// Renders membership changes and operations in progress, one per line.
fn history(layout: &LayoutResponse) -> String {
    let members = layout.nodes.iter().filter_map(|member| {
        let joined = member.joined.map(|at| format!("joined at {}", format_time(at)));
        let learns = (!member.votes).then(|| "has no vote on the metadata".to_owned());
        let facts: Vec<String> = [joined, learns].into_iter().flatten().collect();
        (!facts.is_empty()).then(|| format!("node {} {}\n", member.node, facts.join(", ")))
    });
    let former = layout.former_nodes.iter().map(|node| format!("node {node} has been decommissioned\n"));
    let recoveries = layout.recoveries.iter().map(|recovery| {
        format!("at {} node {} went on without lost disks\n", format_time(recovery.at), recovery.node)
    });
    let under_way = layout.under_way.iter().map(|message| format!("under way: {message}\n"));
    members.chain(former).chain(recoveries).chain(under_way).collect()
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

/// Renders the cluster's id and a line about the responding node.
fn heading(stats: &StatsResponse, drivers: &[NodeDriver]) -> String {
    let cluster_id = uuid::Uuid::from_bytes(stats.cluster_id);
    let driver = Some(driver_of(drivers, stats.node)).filter(|driver| !driver.is_empty());
    format!(
        "cluster {cluster_id}\nnode {}, version {}{}\n{}",
        stats.node,
        stats.broker_version,
        driver.map_or(String::new(), |driver| format!(", driver {driver}")),
        without_uring(drivers),
    )
}

/// Renders a table of all counters with one column per shard.
fn counters(stats: &StatsResponse) -> String {
    let mut head = vec!["".to_owned()];
    head.extend(stats.shards.iter().map(|stats| format!(">SHARD {}", stats.shard)));
    let mut table = Table::new(&head.iter().map(String::as_str).collect::<Vec<_>>());
    for (name, cells) in rows(stats) {
        let cells =
            stats.shards.iter().map(|shard| cells.get(&shard.shard.get()).cloned().unwrap_or_default());
        table.row([name].into_iter().chain(cells).collect());
    }
    table.render()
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
            let limit = held.bytes_max.map_or(String::new(), |bytes| format!(" of {}", format_size(bytes)));
            put(format!("memory of {}", held.owner), shard, format!("{}{limit}", format_size(held.bytes)));
        }
        for counter in &stats.counters {
            let is_size = counter.name.contains("bytes");
            let cell = if is_size { format_size(counter.value) } else { counter.value.to_string() };
            put(counter.name.trim_end_matches("_total").replace('_', " "), shard, cell);
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::ShardId;
    use ringmain_wire::native::cluster::{ClusterDescription, NodeDescription};
    use ringmain_wire::native::layout::HostsResponse;
    use ringmain_wire::native::messages::{Counter, MemoryUse, ShardStats};
    use ringmain_wire::native::status::{ClusterStatusResponse, DiskUsage, NodeStatus};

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
            broker_version: "0.4.0".to_owned(),
            shards: vec![shard(0, 1023), shard(1, 5 << 20)],
        }
    }

    /// Returns the nodes' drivers. Node 3 reports none, because it is down.
    fn drivers() -> Vec<NodeDriver> {
        let of = |node, driver: &str, reason: &str| NodeDriver {
            node: NodeId(node),
            driver: driver.to_owned(),
            reason: reason.to_owned(),
        };
        vec![of(1, "uring", ""), of(2, "epoll", "nobody has it; build it")]
    }

    #[test]
    fn the_document_names_every_owner_and_counter() {
        let mut stats = stats();
        stats.shards.pop();
        assert_eq!(
            serde_json::to_string(&InfoDocument::new(&stats, None, None, &[])).expect("written"),
            "{\"cluster_id\":\"01010101-0101-0101-0101-010101010101\",\"nodes\":[{\"node\":1,\"version\":\"0.4.0\",\
             \"shards\":[{\"shard\":0,\"memory\":[{\"owner\":\"tails\",\"bytes\":1023,\"bytes_max\":67108864},\
             {\"owner\":\"connections\",\"bytes\":0,\"bytes_max\":null}],\
             \"counters\":{\"partitions\":3,\"settled_bytes_total\":10230}}],\"address\":\"\",\"reachable\":true,\
             \"kafka_address\":\"\",\"driver\":null,\"driver_reason\":null}],\"controller\":null}"
        );
    }

    #[test]
    fn figures_of_silent_and_unreachable_nodes_are_unknown() {
        let node = |node, address: &str, reachable| NodeDescription {
            node: NodeId(node),
            address: address.to_owned(),
            broker_version: if reachable { "0.4.0".to_owned() } else { String::new() },
            shards: u16::from(reachable),
            reachable,
            kafka_address: if node == 3 { String::new() } else { format!("{node}:9092") },
        };
        let cluster = ClusterDescription {
            node: NodeId(1),
            controller: NodeId(2),
            nodes: vec![node(1, "", true), node(2, "b:33092", true), node(3, "c:33092", false)],
            problems: vec!["node 3 (c:33092) cannot be reached".to_owned()],
            ..ClusterDescription::default()
        };
        let silent = |node| NodeStatus { node: NodeId(node), replicas: 2, ..NodeStatus::default() };
        let disk = Some(DiskUsage { total: 900, used: 300, free: 500 });
        let reported = ClusterStatusResponse {
            address: Some("a:33092".to_owned()),
            nodes: vec![
                NodeStatus { is_drained: true, stored_bytes: Some(100), disk, ..silent(1) },
                NodeStatus { leaders: 2, ..silent(2) },
                silent(3),
            ],
            partitions: 2,
            unreported: 2,
            ..ClusterStatusResponse::default()
        };
        let (layout, no_hosts) = (LayoutResponse::default(), HostsResponse::default());
        let hosts = HostsResponse { hosts: vec![(NodeId(2), "db-7".to_owned())] };
        let text = nodes(&ClusterStatusDocument::new(&cluster, &layout, &hosts, &reported), "");
        let last_column: Vec<_> = text.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(last_column, ["HOST", "-", "db-7", "-"]);
        let status = ClusterStatusDocument::new(&cluster, &layout, &no_hosts, &reported);
        assert_eq!(
            nodes(&status, ""),
            "NODE  ADDRESS  KAFKA   RACK  VERSION  STATE    LEADERS  REPLICAS   STORED  DISK USED  DISK FREE\n\
             1     a:33092  1:9092  -     0.4.0    drained        0         2    100 B      300 B      500 B\n\
             2*    b:33092  2:9092  -     0.4.0    up             2         2  unknown    unknown    unknown\n\
             3     c:33092  -       -     unknown  down           0         2  unknown    unknown    unknown\n"
        );
        assert_eq!(
            summary(&status, &stats()),
            "controller: node 2\npartitions: 2, 0 under-replicated, 0 without a leader, 2 in an unknown state\n\
             upgrade: unknown; ask a node that runs this release and reaches the controller\n\
             problem: node 3 (c:33092) cannot be reached\n"
        );
    }

    #[test]
    fn the_table_has_a_column_for_each_shard() {
        assert_eq!(
            heading(&stats(), &drivers()) + "\n" + &counters(&stats()),
            "cluster 01010101-0101-0101-0101-010101010101\nnode 1, version 0.4.0, driver uring\n\
             node 2 runs on epoll instead of io_uring: nobody has it; build it\n\n\
             \u{20}                                 SHARD 0              SHARD 1\n\
             memory of tails        1023 B of 64.0 MiB  5.0 MiB of 64.0 MiB\n\
             memory of connections                 0 B                  0 B\n\
             partitions                              3                    3\n\
             settled bytes                    10.0 KiB             50.0 MiB\n"
        );
    }
}
