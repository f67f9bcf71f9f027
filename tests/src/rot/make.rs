//! Creates the data directory by starting and cleanly stopping a real broker a few times. Producers wait for every acknowledgement. A
//! reader then reads everything, so that sealed segments get index files.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ClientError, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::process::Broker;
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::messages::{ConfigEntry, CreateTopicRequest};

use super::error::CorruptionError;
use super::files::{FileKind, list};
use super::reader::Reader;
use super::served::read_partition;
use super::workload::{SETTINGS, STARTS, TOPICS, Written, WrittenPartition};
use crate::broker::{BrokerOptions, Upkeep};
use crate::crash::directory;

/// Number of shards in every run.
pub(super) const SHARDS: u16 = 2;
/// Small batches, so that there are many.
const BATCH_BYTES: usize = 8 * 1024;
const WRITTEN_WITHIN: Duration = Duration::from_secs(60);

/// Returns the options of every broker in a run.
pub(super) fn broker_options(data_dir: PathBuf, native: SocketAddr) -> BrokerOptions {
    BrokerOptions { upkeep: Upkeep::Awaited, ..BrokerOptions::hurried(data_dir, native, SHARDS) }
}

/// Creates the directory and returns what was acknowledged.
pub(super) fn make_directory(data_dir: &Path, log: &Path) -> Result<Written, CorruptionError> {
    let mut written = Written::default();
    for topic in TOPICS {
        let partition = |index| WrittenPartition { topic: *topic, index: PartitionIndex(index), records: 0 };
        written.partitions.extend((0..topic.partitions).map(partition));
    }
    for start in 0..STARTS {
        let native = directory::free_address()?;
        let options = broker_options(data_dir.to_owned(), native);
        let sealed = missing_indexes(data_dir)?;
        let broker = options.start(log)?;
        produce(&native.to_string(), start, &mut written)
            .map_err(|error| CorruptionError::Unsound(format!("a producer was told: {error}")))?;
        if start + 1 == STARTS {
            let mut reader = Reader::connect(native)?;
            for partition in &written.partitions {
                read_partition(&mut reader, partition)?;
            }
            let is_missing = |path: &&PathBuf| fs::metadata(path).map_or(0, |metadata| metadata.len()) == 0;
            await_files(&broker, || sealed.iter().find(is_missing).map(|path| path.display().to_string()))?;
        }
        broker.stop()?;
    }
    Ok(written)
}

/// Returns the paths of index files that are expected but missing. A segment from a previous run no longer grows, so it gets an index once
/// it is read from anywhere but its start, unless it is small.
fn missing_indexes(data_dir: &Path) -> Result<Vec<PathBuf>, CorruptionError> {
    const SMALL_BYTES: u64 = 300 << 10;
    if !data_dir.exists() {
        return Ok(Vec::new());
    }
    let files = list(data_dir).map_err(CorruptionError::io("listing the data directory"))?;
    let segments = files.into_iter().filter(|(_, kind)| *kind == FileKind::Segment);
    let segments = segments.map(|(path, _)| data_dir.join(path));
    let large = segments.filter(|path| fs::metadata(path).is_ok_and(|metadata| metadata.len() > SMALL_BYTES));
    Ok(large.map(|path| path.with_extension("index")).filter(|path| !path.exists()).collect())
}

/// Waits until `missing` reports no more missing files.
pub(super) fn await_files(
    broker: &Broker,
    missing: impl Fn() -> Option<String>,
) -> Result<(), CorruptionError> {
    const LOOK_EVERY: Duration = Duration::from_millis(20);
    let began = Stopwatch::start();
    while let Some(missing) = missing() {
        if began.left_of(WRITTEN_WITHIN).is_none() {
            return Err(CorruptionError::InsufficientCoverage(format!("{missing} is not written")));
        }
        broker.run_for(LOOK_EVERY)?;
    }
    Ok(())
}

fn produce(broker: &str, start: usize, written: &mut Written) -> Result<(), ClientError> {
    let client = Client::connect(broker, ClientConfig::default())?;
    if start == 0 {
        for topic in TOPICS {
            client.create_topic(CreateTopicRequest {
                name: topic.name.to_owned(),
                partitions: topic.partitions,
                replication_factor: 1,
                configs: SETTINGS
                    .iter()
                    .map(|(key, value)| ConfigEntry { key: (*key).to_owned(), value: (*value).to_owned() })
                    .collect(),
                ..CreateTopicRequest::default()
            })?;
        }
    }
    for partition in &mut written.partitions {
        let topic = partition.topic;
        let config =
            ProducerConfig { codec: topic.codec, batch_bytes: BATCH_BYTES, ..ProducerConfig::default() };
        let producer = client.producer(config);
        let first = partition.records;
        let mut deliveries = Vec::new();
        for number in first..first + topic.records[start] {
            let content = partition.content(number);
            let record = ProduceRecord {
                partition: Some(partition.index),
                timestamp: Some(content.timestamp),
                key: content.key.as_deref(),
                value: content.value.as_deref(),
                headers: &[],
            };
            deliveries.push((number, producer.send(topic.name, &record)?));
        }
        for (number, delivery) in deliveries {
            let offset = delivery.wait()?.offset.map(|offset| offset.get());
            assert_eq!(
                offset,
                i64::try_from(number).ok(),
                "{partition}: the only producer's records lie in order"
            );
            partition.records += 1;
        }
    }
    Ok(())
}
