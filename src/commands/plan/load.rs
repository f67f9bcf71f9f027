//! Determines the load to plan for. Flags override measurements, which override the defaults.

use std::time::Duration;

use clap::Args;
use ringmain_wire::plural::counted;

use super::forecast::DiskOutlook;
use super::measure::{Measured, measure};
use super::sizing::{Load, NODES_MAX};
use super::units::{
    DAY, GIB, between, bytes, decimals, grouped, parse_capacity_bytes, parse_rate, rate, span,
};
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::number::within;
use crate::output::Table;
use crate::time::parse_duration;

const RETENTION_DEFAULT_SECONDS: f64 = 7.0 * DAY;
const MEASURE_DEFAULT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct LoadArguments {
    /// Total write rate of all producers before compression, as in 100MB/s.
    #[arg(long, value_name = "RATE", value_parser = parse_rate, allow_hyphen_values = true)]
    write: Option<f64>,
    /// How long records are kept, as in 12h [default: 7d].
    #[arg(long, value_name = "TIME", value_parser = parse_retention, allow_hyphen_values = true)]
    retention: Option<f64>,
    /// Replicas of each partition [default: 3, or the number of nodes if lower].
    #[arg(long, value_name = "N", value_parser = within(1..=NODES_MAX))]
    replication_factor: Option<u32>,
    /// Nodes of the cluster [default: 3].
    #[arg(long, visible_alias = "brokers", value_name = "N", value_parser = within(1..=NODES_MAX))]
    pub(super) nodes: Option<u32>,
    /// Consumer groups, each of which reads everything [default: 1].
    #[arg(long, value_name = "N", value_parser = within(0..=1_000_000_u32))]
    groups: Option<u32>,
    /// Maximum throughput of one partition [default: 10MB/s].
    #[arg(long, value_name = "RATE", value_parser = parse_rate, allow_hyphen_values = true)]
    partition_throughput: Option<f64>,
    /// Consumers of the largest group [default: 1].
    #[arg(long, value_name = "N", value_parser = within(0..=1_000_000_u32))]
    consumers: Option<u32>,
    /// Compression ratio of the producers [default: 1].
    #[arg(long, value_name = "RATIO", value_parser = between(1.0, 1000.0))]
    compression: Option<f64>,
    /// Shards of each node [default: 8].
    #[arg(long, value_name = "N", value_parser = within(1..=4096_u32))]
    shards: Option<u32>,
    /// Size of each shard's log, as given to `serve` [default: 1GiB].
    #[arg(long, value_name = "SIZE", value_parser = parse_capacity_bytes)]
    log_size: Option<f64>,
    /// Measure the load of a running cluster; other flags override the measurements.
    #[arg(long)]
    from_cluster: bool,
    /// How long to measure the cluster [default: 10s].
    #[arg(long, value_name = "SECONDS", value_parser = parse_measure)]
    measure: Option<Duration>,
    #[command(flatten)]
    broker: BrokerArguments,
}

pub(super) fn parse_retention(text: &str) -> Result<f64, String> {
    let length = parse_duration(text)?;
    // Require a unit: a bare number is unlikely to mean seconds.
    if length.is_zero() || !text.ends_with(|last: char| last.is_ascii_alphabetic()) {
        return Err("expected more than 0, with a unit, as in 12h or 7d".to_owned());
    }
    Ok(length.as_secs_f64())
}

fn parse_measure(text: &str) -> Result<Duration, String> {
    let length = parse_duration(text)?;
    if (0.1..=DAY).contains(&length.as_secs_f64()) {
        Ok(length)
    } else {
        Err("expected 100ms to 1d".to_owned())
    }
}

impl LoadArguments {
    /// Returns the load and any measurements behind it, or `None` if no load flag other than `--nodes` is given.
    ///
    /// # Errors
    /// Returns an error if the flags are inconsistent or the cluster does not respond.
    pub(super) fn find(&self, format: Format) -> Result<Option<(Load, Option<Measured>)>, Failure> {
        if self.measure.is_some() && !self.from_cluster {
            return Err(Failure::usage("--measure has nothing to watch").hint("add --from-cluster"));
        }
        if self.write.is_none() && !self.from_cluster {
            let counts = [self.replication_factor, self.groups, self.consumers, self.shards];
            let amounts = [self.retention, self.partition_throughput, self.compression, self.log_size];
            let is_begun = counts.iter().any(Option::is_some) || amounts.iter().any(Option::is_some);
            return if is_begun { Err(no_load()) } else { Ok(None) };
        }
        let length = self.measure.unwrap_or(MEASURE_DEFAULT);
        let measured =
            self.from_cluster.then(|| measure(&self.broker, length, RETENTION_DEFAULT_SECONDS, format));
        let measured = measured.transpose()?;
        if let Some(measured) = &measured {
            self.report_measurement_gaps(measured, format);
        }
        Ok(Some((self.load(measured.as_ref())?, measured)))
    }

    fn report_measurement_gaps(&self, measured: &Measured, format: Format) {
        if measured.sent_bytes_per_second == 0 && self.write.is_none() {
            note(
                format,
                "idle",
                "nothing was written while the cluster was measured: use a longer --measure, or --write",
            );
        }
        if let (Some(first), None) = (measured.unlimited_topics.first(), self.retention) {
            let topics = counted(measured.unlimited_topics.len(), "topic");
            let message = format!(
                "retention does not limit {topics}, first {first}: planned with 7 days; see --retention"
            );
            note(format, "no_retention", &message);
        }
    }

    fn load(&self, measured: Option<&Measured>) -> Result<Load, Failure> {
        let nodes = self.nodes.or(measured.map(|found| found.nodes)).unwrap_or(3);
        if let Some(replicas) = self.replication_factor.filter(|&replicas| replicas > nodes) {
            let message = format!("{replicas} replicas do not fit on {}", counted(nodes, "node"));
            return Err(Failure::usage(message).hint("raise --nodes, or lower --replication-factor"));
        }
        let replicas =
            self.replication_factor.map(f64::from).or(measured.and_then(|found| found.replication_factor));
        // Measured bytes are already compressed, at the measured ratio or else the one from the flag.
        let compression = measured.and_then(|found| found.compression).or(self.compression).unwrap_or(1.0);
        let written = measured.map_or(0.0, |found| found.sent_bytes_per_second as f64 * compression);
        let retention = self.retention.or(measured.and_then(|found| found.retention_seconds));
        Ok(Load {
            write: self.write.unwrap_or(written),
            compression: self.compression.unwrap_or(compression),
            retention_seconds: retention.unwrap_or(RETENTION_DEFAULT_SECONDS),
            replication_factor: replicas.unwrap_or(3.0).min(f64::from(nodes)),
            nodes,
            groups: self.groups.or(measured.and_then(|found| found.groups)).unwrap_or(1),
            partition_throughput: self.partition_throughput.unwrap_or(1e7),
            consumers: self.consumers.or(measured.and_then(|found| found.consumers)).unwrap_or(1),
            partitions_present: measured.map_or(0, |found| found.partitions),
            shards: self.shards.or(measured.map(|found| found.shards)).unwrap_or(8),
            log_bytes: self.log_size.or(measured.map(|found| found.log_bytes as f64)).unwrap_or(GIB),
        })
    }
}

/// Returns the error for a missing write rate.
pub(super) fn no_load() -> Failure {
    Failure::usage("the plan needs a load")
        .hint("give one as in --write 100MB/s, or measure it with --from-cluster")
}

/// Formats a one-line summary of the load, preceded by the measurements.
pub(super) fn heading(load: &Load, measured: Option<&Measured>) -> String {
    let compressed =
        if load.compression > 1.0 { format!(" ({} compressed)", rate(load.sent())) } else { String::new() };
    format!(
        "{}{}{compressed} kept for {}, replication factor {}, {}, {}\n\n",
        measured.map(measured_text).unwrap_or_default(),
        rate(load.write),
        span(load.retention_seconds),
        decimals(load.replication_factor, 2),
        counted(load.nodes, "node"),
        counted(load.groups, "consumer group"),
    )
}

fn measured_text(measured: &Measured) -> String {
    let mut table =
        Table::new(&[">NODE", ">RECEIVES", ">RECORDS", ">GROWS A DAY", ">FREE", ">DISK", "AT 80 %", "FULL"]);
    for disk in &measured.disks {
        let DiskOutlook { disk_bytes, free_bytes, .. } = *disk;
        let size = |amount: Option<u64>| amount.map_or_else(|| "?".to_owned(), |amount| bytes(amount as f64));
        let when = |seconds: Option<u128>| match seconds {
            _ if disk_bytes.is_none() => "?".to_owned(),
            None => "not at this rate".to_owned(),
            Some(0) => "now".to_owned(),
            Some(seconds) => format!("in {}", span(seconds as f64)),
        };
        table.row(vec![
            disk.node.to_string(),
            rate(disk.received_bytes_per_second as f64),
            bytes(disk.record_bytes as f64),
            bytes(disk.growth_bytes_per_day as f64),
            size(free_bytes),
            size(disk_bytes),
            when(disk.at_80_percent_in_seconds),
            when(disk.full_in_seconds),
        ]);
    }
    format!(
        "measured for {}: producers send {}{}, compression {}\n\n{}\n",
        span(measured.seconds),
        rate(measured.sent_bytes_per_second as f64),
        measured
            .records_per_second
            .map(|records| format!(" in {} records/s", grouped(records)))
            .unwrap_or_default(),
        measured
            .compression
            .map_or_else(|| "not known".to_owned(), |ratio| format!("{} x", decimals(ratio, 2))),
        table.render()
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::plan::sizing::tests::EXAMPLE;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        load: LoadArguments,
    }

    fn find(line: &str) -> Result<Option<Load>, Failure> {
        let line = Line::try_parse_from(["plan"].into_iter().chain(line.split_whitespace())).unwrap();
        Ok(line.load.find(Format::Text)?.map(|(load, _)| load))
    }

    #[test]
    fn the_flags_of_the_example_give_its_load() {
        let line = "--write 100MB/s --retention 7d --replication-factor 3 --nodes 10 --groups 5 \
                    --partition-throughput 10MB/s --consumers 50";
        assert_eq!(find(line), Ok(Some(EXAMPLE)));
    }

    #[test]
    fn flags_that_would_do_nothing_or_cannot_hold_are_refused() {
        assert_eq!((find("--nodes 4"), find("--retention 1d")), (Ok(None), Err(no_load())));
        assert!(find("--write 1MB/s --nodes 2 --replication-factor 3").is_err());
        assert!(find("--write 1MB/s --measure 5").is_err());
        assert_eq!(find("--write 1MB/s --nodes 1").unwrap().unwrap().replication_factor, 1.0);
        assert!(parse_retention("7").is_err() && parse_retention("0d").is_err());
    }

    #[test]
    fn a_measured_rate_is_not_compressed_twice() {
        let line = Line::try_parse_from(["plan", "--from-cluster", "--compression", "4"]).unwrap();
        let rates = |compression| {
            let measured = Measured {
                seconds: 10.0,
                nodes: 3,
                sent_bytes_per_second: 1000,
                records_per_second: None,
                compression,
                replication_factor: None,
                retention_seconds: None,
                unlimited_topics: Vec::new(),
                partitions: 1,
                groups: None,
                consumers: None,
                shards: 1,
                log_bytes: 0,
                disks: Vec::new(),
            };
            let load = line.load.load(Some(&measured)).unwrap();
            (load.write, load.sent())
        };
        assert_eq!((rates(None), rates(Some(2.0))), ((4000.0, 1000.0), (2000.0, 500.0)));
    }
}
