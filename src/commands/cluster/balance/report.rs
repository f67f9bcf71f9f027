//! What a plan does to each node, and what it leaves uneven.

use ringmain_base::units::format_size;
use ringmain_metadata::layout::spread::{Location, sharing};
use ringmain_wire::ids::NodeId;
use ringmain_wire::plural::counted;
use serde::Serialize;

use super::spreading::{BYTES_MIN, LOAD_MIN, Partition};
use crate::output::Table;

/// Nodes count as even while they differ by at most this percentage of the largest figure.
const UNEVEN_PERCENT: u64 = 15;

/// Fields may only be added: programs read them.
#[derive(Serialize)]
pub(super) struct Report {
    nodes: Vec<Node>,
    /// Why the cluster may not be called balanced after the moves, one sentence each.
    pub(super) caveats: Vec<String>,
}

#[derive(Serialize)]
struct Node {
    node: u32,
    rack: Option<String>,
    host: Option<String>,
    before: Totals,
    after: Totals,
}

#[derive(Serialize)]
struct Totals {
    replicas: u64,
    /// Partitions whose preferred leader the node is.
    leaders: u64,
    /// Null if the size of any partition is unknown.
    stored_bytes: Option<u64>,
    /// Records received during the measurement.
    records: u64,
}

impl Totals {
    fn of(node: NodeId, partitions: &[Partition], has_sizes: bool) -> Self {
        let here = || partitions.iter().filter(|partition| partition.nodes.contains(&node));
        Self {
            replicas: here().count() as u64,
            leaders: here().filter(|partition| partition.nodes[0] == node).count() as u64,
            stored_bytes: has_sizes.then(|| here().map(|partition| partition.bytes).sum()),
            records: here().map(|partition| partition.load).sum(),
        }
    }
}

impl Report {
    pub(super) fn new(
        nodes: &[Location<'_>],
        before: &[Partition],
        after: &[Partition],
        has_sizes: bool,
    ) -> Self {
        let shares_host = |partition: &&Partition| {
            let replicas: Vec<_> =
                nodes.iter().copied().filter(|it| partition.nodes.contains(&it.node)).collect();
            replicas.iter().any(|&replica| sharing(replica, &replicas).1 > 1)
        };
        let crowded = after.iter().filter(shares_host).count();
        let node = |&Location { node, rack, host }: &Location<'_>| Node {
            node: node.get(),
            rack: rack.map(str::to_owned),
            host: host.map(str::to_owned),
            before: Totals::of(node, before, has_sizes),
            after: Totals::of(node, after, has_sizes),
        };
        let nodes: Vec<Node> = nodes.iter().map(node).collect();
        let uneven = |name: &str, figure: fn(&Totals) -> u64, negligible: u64, show: fn(u64) -> String| {
            let figures = || nodes.iter().map(|node| (figure(&node.after), node.node));
            let ((least, low), (most, high)) = figures().min().zip(figures().max())?;
            (most - least > negligible.max(most.saturating_mul(UNEVEN_PERCENT) / 100)).then(|| {
                format!("{name} stay uneven: {} on node {high}, {} on node {low}", show(most), show(least))
            })
        };
        let number = |count: u64| count.to_string();
        let no_sizes = "stored bytes are not counted: a partition has no leader, or its leader is slow";
        let caveats = [
            (crowded > 0).then(|| format!("replicas share a host in {}", counted(crowded, "partition"))),
            uneven("replicas", |totals| totals.replicas, 1, number),
            uneven("leaders", |totals| totals.leaders, 1, number),
            uneven("stored bytes", |totals| totals.stored_bytes.unwrap_or(0), BYTES_MIN, format_size),
            uneven("incoming records", |totals| totals.records, LOAD_MIN, number),
            (!has_sizes).then(|| no_sizes.to_owned()),
        ];
        Self { nodes, caveats: caveats.into_iter().flatten().collect() }
    }

    /// Renders each node's figures before and after the moves, and the caveats.
    pub(super) fn text(&self) -> String {
        let mut head = vec![">NODE", "RACK", ">REPLICAS", ">LEADERS", ">STORED", ">OF THE LOAD"];
        let has_hosts = self.nodes.iter().any(|node| node.host.is_some());
        head.extend(has_hosts.then_some("HOST"));
        let mut table = Table::new(&head);
        let all: u64 = self.nodes.iter().map(|node| node.before.records).sum();
        let figures = |totals: &Totals| {
            [
                totals.replicas.to_string(),
                totals.leaders.to_string(),
                totals.stored_bytes.map_or_else(|| "unknown".to_owned(), format_size),
                (100 * totals.records)
                    .checked_div(all)
                    .map_or_else(|| "-".to_owned(), |percent| format!("{percent} %")),
            ]
        };
        for Node { node, rack, host, before, after } in &self.nodes {
            let cells = figures(before).into_iter().zip(figures(after));
            let cells = cells
                .map(|(before, after)| if before == after { after } else { format!("{before} -> {after}") });
            table.row(
                [node.to_string(), rack.as_deref().unwrap_or("-").to_owned()]
                    .into_iter()
                    .chain(cells)
                    .chain(has_hosts.then(|| host.as_deref().unwrap_or("-").to_owned()))
                    .collect(),
            );
        }
        self.caveats.iter().fold(table.render(), |text, caveat| text + caveat + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_host(host: Option<&str>) -> [Location<'_>; 2] {
        [1, 2].map(|node| Location { node: NodeId(node), rack: None, host })
    }

    #[test]
    fn hosts_and_replicas_that_share_one_are_reported() {
        let partitions = [Partition { topic: 0, nodes: vec![NodeId(1), NodeId(2)], bytes: 0, load: 0 }];
        let text = |host| Report::new(&on_host(host), &partitions, &partitions, true).text();
        assert!(!text(None).to_lowercase().contains("host"));
        let shared = text(Some("db-7"));
        assert!(
            shared.contains("  HOST\n") && shared.ends_with("  db-7\nreplicas share a host in 1 partition\n"),
            "{shared}"
        );
    }

    #[test]
    fn uneven_and_unknown_sizes_are_reported() {
        let caveats = |bytes, has_sizes| {
            let partitions = [Partition { topic: 0, nodes: vec![NodeId(1)], bytes, load: 0 }];
            Report::new(&on_host(None), &partitions, &partitions, has_sizes).caveats
        };
        assert!(caveats(1_000, true).is_empty());
        assert_eq!(caveats(5 << 20, true), ["stored bytes stay uneven: 5.0 MiB on node 1, 0 B on node 2"]);
        assert!(caveats(0, false)[0].starts_with("stored bytes are not counted"));
    }
}
