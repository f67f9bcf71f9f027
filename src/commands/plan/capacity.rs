//! `plan capacity`: prints the disk, network and partitions that a load needs.

use clap::Args;
use ringmain_wire::plural::counted;
use serde::Serialize;

use super::load::{LoadArguments, heading, no_load};
use super::measure::Measured;
use super::sizing::{Load, NODES_MAX, NodeLoad};
use super::units::{bytes, decimals, hundredths, parse_capacity_bytes, rate, whole};
use crate::common::Format;
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain plan capacity --write 100MB/s --retention 7d --nodes 10 --groups 5
  ringmain plan capacity --from-cluster
  ringmain plan capacity --from-cluster --retention 30d --disk 2TB")]
pub struct CapacityArguments {
    /// Disk size of each node: shows how full it gets and how many such nodes are needed.
    #[arg(long, value_name = "SIZE", value_parser = parse_capacity_bytes)]
    disk: Option<f64>,
    #[command(flatten)]
    load: LoadArguments,
}

/// The JSON output. Programs parse it, so fields may only be added, here and in the types below.
#[derive(Debug, Serialize)]
struct CapacityDocument<'a> {
    load: LoadDocument,
    partitions: u64,
    each_node: ShareDocument,
    /// Null if records are not replicated.
    each_node_after_loss: Option<ShareDocument>,
    disk_needed_bytes: u128,
    /// Null without `--disk`.
    disk: Option<DiskDocument>,
    measured: Option<&'a Measured>,
}

/// The load that a plan is based on.
#[derive(Debug, Serialize)]
pub(super) struct LoadDocument {
    write_bytes_per_second: u128,
    compression: f64,
    retention_seconds: f64,
    replication_factor: f64,
    nodes: u32,
    groups: u32,
    partition_bytes_per_second: u128,
    consumers: u32,
    shards: u32,
    log_bytes: u128,
}

#[derive(Debug, Serialize)]
struct ShareDocument {
    storage_bytes: u128,
    inbound_bytes_per_second: u128,
    received_bytes_per_second: u128,
    outbound_bytes_per_second: u128,
    log_bytes: u128,
    segment_bytes: u128,
    disk_bytes: u128,
}

#[derive(Debug, Serialize)]
struct DiskDocument {
    bytes: u128,
    full_percent: f64,
    /// Null if no number of nodes is enough.
    nodes_needed: Option<u32>,
}

/// Prints what each node receives, sends and stores.
pub(super) fn run(arguments: &CapacityArguments, format: Format) -> Result<(), Failure> {
    let (load, measured) = arguments.load.find(format)?.ok_or_else(no_load)?;
    let disk = arguments.disk.map(|size| DiskDocument {
        bytes: whole(size),
        full_percent: hundredths(load.share().used_bytes() / size * 100.0),
        nodes_needed: load.nodes_for(size),
    });
    match format {
        Format::Text => write_text(&(heading(&load, measured.as_ref()) + &text(&load, disk.as_ref()))),
        Format::Json => write_document(&CapacityDocument {
            load: LoadDocument::new(&load),
            partitions: load.partitions(),
            each_node: ShareDocument::new(load.share()),
            each_node_after_loss: load.node_load_after_loss().map(ShareDocument::new),
            disk_needed_bytes: whole(load.disk_bytes()),
            disk,
            measured: measured.as_ref(),
        }),
    }
}

fn text(load: &Load, disk: Option<&DiskDocument>) -> String {
    type Cell = fn(&NodeLoad) -> String;
    let rows: [(&str, Cell); 7] = [
        ("in from producers", |share| rate(share.inbound)),
        ("in + replication", |share| rate(share.received)),
        ("out", |share| rate(share.outbound)),
        ("records", |share| bytes(share.record_bytes)),
        ("logs of shards", |share| bytes(share.log_bytes)),
        ("room for segments", |share| bytes(share.segment_bytes)),
        ("disk, 80 % full", |share| bytes(share.disk_bytes())),
    ];
    let (share, after_loss) = (load.share(), load.node_load_after_loss());
    let mut table = Table::new(&["EACH NODE", ">ALL THERE", ">ONE LOST"]);
    for (name, cell) in rows {
        table.row(vec![
            name.to_owned(),
            cell(&share),
            after_loss.as_ref().map_or_else(|| "-".to_owned(), cell),
        ]);
    }
    let mut lines = vec![
        format!(
            "partitions: {}, for {} each and {}",
            load.partitions(),
            rate(load.partition_throughput),
            counted(load.consumers, "consumer")
        ),
        format!("each node needs a disk of {}", bytes(load.disk_bytes())),
    ];
    if let Some(disk) = disk {
        let needed = match disk.nodes_needed {
            Some(nodes) => format!("the load needs {} with such a disk", counted(nodes, "node")),
            None => format!("not even {NODES_MAX} nodes with such a disk are enough"),
        };
        let full = decimals(disk.full_percent, 1);
        lines.push(format!("a disk of {} would be {full} % full: {needed}", bytes(disk.bytes as f64)));
    }
    if load.replication_factor < 3.0 {
        lines.push("with fewer than 3 replicas, a lost node stops its partitions".to_owned());
    }
    format!("{}\n{}\n", table.render(), lines.join("\n"))
}

impl LoadDocument {
    pub(super) fn new(load: &Load) -> Self {
        Self {
            write_bytes_per_second: whole(load.write),
            compression: load.compression,
            retention_seconds: load.retention_seconds,
            replication_factor: load.replication_factor,
            nodes: load.nodes,
            groups: load.groups,
            partition_bytes_per_second: whole(load.partition_throughput),
            consumers: load.consumers,
            shards: load.shards,
            log_bytes: whole(load.log_bytes),
        }
    }
}

impl ShareDocument {
    fn new(share: NodeLoad) -> Self {
        Self {
            storage_bytes: whole(share.record_bytes),
            inbound_bytes_per_second: whole(share.inbound),
            received_bytes_per_second: whole(share.received),
            outbound_bytes_per_second: whole(share.outbound),
            log_bytes: whole(share.log_bytes),
            segment_bytes: whole(share.segment_bytes),
            disk_bytes: whole(share.disk_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::sizing::tests::EXAMPLE;

    #[test]
    fn the_manual_shows_what_is_printed() {
        let printed = heading(&EXAMPLE, None) + &text(&EXAMPLE, None);
        assert!(include_str!("../../../docs/planning.md").contains(&printed), "{printed}");
    }
}
