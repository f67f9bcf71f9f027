//! Builds a scenario from a file, from flags, or from both. Flags override the file.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ringmain_bench::scenario::{Arrivals, Keys, RecordBytes, Scenario};
use ringmain_bench::target::Acks;
use ringmain_commands::failure::Failure;
use ringmain_commands::time::parse_duration;
use ringmain_wire::batch::Codec;

#[derive(Debug, Args)]
pub(super) struct LoadArguments {
    /// A scenario file: TOML, whose keys are the flags below with _ for -, times as duration_seconds, warm_up_seconds and
    /// linger_ms.
    #[arg(value_name = "SCENARIO")]
    file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) flags: LoadFlags,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Load")]
pub(super) struct LoadFlags {
    /// Records per second, on a schedule that slow responses do not delay (open loop) [default: as soon as the previous request completes].
    #[arg(long, value_name = "N")]
    rate: Option<f64>,
    /// Space the records of the schedule like those of many independent users, not evenly.
    #[arg(long, requires = "rate")]
    poisson: bool,
    /// Send as much as the target accepts (maximum throughput).
    #[arg(long, conflicts_with_all = ["rate", "in_flight"])]
    saturate: bool,
    /// Maximum outstanding requests per producer [default: 1, and 4096 with --rate].
    #[arg(long, value_name = "N")]
    in_flight: Option<u32>,
    /// Length of the values: 1024, a range as 100-2000, or weights as 100:9,10000:1 [default: 1024].
    #[arg(long, value_name = "BYTES")]
    record_bytes: Option<RecordBytes>,
    /// Keys of the records: none, uniform:COUNT, zipf:COUNT[:EXPONENT], hot, item (hot, as text) or salted-item [default: none].
    #[arg(long, value_name = "KEYS")]
    keys: Option<Keys>,
    /// Records per request; a maximum with --rate [default: 1].
    #[arg(long, value_name = "N")]
    batch_records: Option<u32>,
    /// How long a scheduled record waits for others to share its request, such as 5ms [default: 0].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    linger: Option<Duration>,
    /// Compression of the batches: none, gzip, snappy, lz4 or zstd [default: none].
    #[arg(long, short = 'z', value_name = "CODEC")]
    compression: Option<Codec>,
    /// Give every record a traceparent header, and mark this percentage as sampled; Ringmain and Kafka only [default: no headers].
    #[arg(long, value_name = "PERCENT")]
    sampled_percent: Option<f64>,
    /// The acknowledgement to wait for, 1 or all; ?acks= in a target's URL overrides it [default: all].
    #[arg(long, value_name = "ACKS")]
    acks: Option<Acks>,
    /// Topics created for the run and deleted at its end [default: 1].
    #[arg(long, value_name = "N")]
    topics: Option<u32>,
    /// Partitions of each topic [default: 1].
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// The replication factor [default: the broker's].
    #[arg(long, value_name = "N")]
    replicas: Option<u16>,
    /// Producers, each with connections of its own [default: 1].
    #[arg(long, visible_alias = "connections", value_name = "N")]
    producers: Option<u32>,
    /// Consumers that share the partitions between them [default: 0].
    #[arg(long, value_name = "N")]
    consumers: Option<u32>,
    /// Records per second that each consumer processes before it fetches more [default: unlimited].
    #[arg(long, value_name = "N")]
    consumer_rate: Option<f64>,
    /// Number of consumer sets; each set reads everything [default: 1].
    #[arg(long, value_name = "N", requires = "consumers")]
    fan_out: Option<u32>,
    /// Consumers that read from the beginning, starting in the middle of the run, beside live traffic [default: 0].
    #[arg(long, value_name = "N")]
    catch_up_readers: Option<u32>,
    /// Connections that are opened and not used [default: 0].
    #[arg(long, value_name = "N")]
    idle_connections: Option<u32>,
    /// How long to measure, in seconds or with a unit [default: 10].
    #[arg(long, value_name = "SECONDS", value_parser = parse_duration)]
    duration: Option<Duration>,
    /// How long to warm up before measuring [default: 2].
    #[arg(long, value_name = "SECONDS", value_parser = parse_duration)]
    warm_up: Option<Duration>,
    /// Seed of sizes, keys and random arrivals, for a repeatable load [default: 1].
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
}

impl LoadArguments {
    /// Returns the scenario to run.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or the scenario is invalid.
    pub(super) fn scenario(&self) -> Result<Scenario, Failure> {
        let scenario = match &self.file {
            None => Scenario::default(),
            Some(path) => {
                let unreadable = |error: &dyn std::fmt::Display| {
                    Failure::usage(format!("the scenario {}: {error}", path.display()))
                };
                let text = fs::read(path)
                    .and_then(ringmain_wire::text::decode)
                    .map_err(|error| unreadable(&error))?;
                Scenario::parse(&text).map_err(|error| unreadable(&error))?
            }
        };
        let scenario = self.flags.apply_to(scenario);
        scenario.check().map_err(|error| Failure::usage(error.to_string()))?;
        Ok(scenario)
    }
}

impl LoadFlags {
    /// Returns `scenario` with the flags applied.
    pub(super) fn apply_to(&self, mut scenario: Scenario) -> Scenario {
        fn set<T: Clone>(field: &mut T, given: &Option<T>) {
            if let Some(given) = given {
                field.clone_from(given);
            }
        }
        // A rate flag replaces the file's pacing.
        if self.rate.is_some() {
            (scenario.rate, scenario.saturate) = (self.rate, false);
        }
        if self.saturate {
            (scenario.rate, scenario.in_flight, scenario.saturate) = (None, None, true);
        }
        if self.poisson {
            scenario.arrivals = Arrivals::Poisson;
        }
        if self.in_flight.is_some() {
            scenario.in_flight = self.in_flight;
        }
        set(&mut scenario.record_bytes, &self.record_bytes);
        set(&mut scenario.keys, &self.keys);
        set(&mut scenario.batch_records, &self.batch_records);
        set(&mut scenario.linger_ms, &self.linger.map(|linger| linger.as_secs_f64() * 1e3));
        set(&mut scenario.compression, &self.compression);
        scenario.sampled_percent = self.sampled_percent.or(scenario.sampled_percent);
        set(&mut scenario.acks, &self.acks);
        if self.replicas.is_some() {
            scenario.replicas = self.replicas;
        }
        set(&mut scenario.topics, &self.topics);
        set(&mut scenario.partitions, &self.partitions);
        set(&mut scenario.producers, &self.producers);
        set(&mut scenario.consumers, &self.consumers);
        scenario.consumer_rate = self.consumer_rate.or(scenario.consumer_rate);
        set(&mut scenario.fan_out, &self.fan_out);
        set(&mut scenario.catch_up_readers, &self.catch_up_readers);
        set(&mut scenario.idle_connections, &self.idle_connections);
        set(&mut scenario.duration_seconds, &self.duration.map(|duration| duration.as_secs_f64()));
        set(&mut scenario.warm_up_seconds, &self.warm_up.map(|warm_up| warm_up.as_secs_f64()));
        set(&mut scenario.seed, &self.seed);
        scenario
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        load: LoadArguments,
    }

    fn scenario(arguments: &[&str]) -> Result<Scenario, Failure> {
        let line = Line::try_parse_from([&["run"], arguments].concat()).expect("arguments");
        line.load.scenario()
    }

    #[test]
    fn a_rate_makes_the_loop_open() {
        let open = scenario(&["--rate", "500", "--poisson"]).expect("scenario");
        assert_eq!((open.rate, open.arrivals, open.mode()), (Some(500.0), Arrivals::Poisson, "open loop"));
        let closed = scenario(&["--in-flight", "3", "--acks", "1", "--connections", "5"]).expect("scenario");
        assert_eq!((closed.in_flight, closed.acks, closed.producers), (Some(3), Acks::Leader, 5));
        assert!(scenario(&["--rate", "0"]).is_err());
        assert!(Line::try_parse_from(["run", "--acks", "0"]).is_err());
        assert!(Line::try_parse_from(["run", "--saturate", "--rate", "5"]).is_err());
    }

    #[test]
    fn a_flag_goes_before_the_file() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("orders.toml");
        fs::write(&path, "rate = 100\npartitions = 3\nduration_seconds = 4\nreplicas = 3").expect("written");
        let path = path.to_str().expect("a path of text");
        let given = scenario(&[path, "--partitions", "7"]).expect("scenario");
        let copies = |arguments: &[&str]| scenario(arguments).expect("scenario").replicas;
        assert_eq!((given.replicas, copies(&[path, "--replicas", "1"])), (Some(3), Some(1)));
        assert_eq!((given.rate, given.partitions, given.duration_seconds), (Some(100.0), 7, 4.0));
        assert_eq!(scenario(&[path, "--saturate"]).expect("scenario").mode(), "maximum throughput");
        fs::write(path, "partition = 3").expect("written");
        let refused = format!("{:?}", scenario(&[path]).expect_err("refused"));
        assert!(refused.contains("did you mean partitions?"), "{refused}");
    }
}
