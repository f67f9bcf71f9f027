//! Has each client write every kind of record with every codec, then read what all clients wrote and compare it byte for byte.

use std::collections::BTreeMap;

use ringmain_tests::clock::now_ms;
use ringmain_tests::interop::error::InteropError;
use ringmain_wire::batch::Codec;
use serde_json::json;

use super::program::{Program, Programs};
use super::records::{PARTITIONS, Record, read, samples};
use super::{Findings, Subject, raw};

const CODECS: &[(&str, Codec)] = &[
    ("none", Codec::None),
    ("gzip", Codec::Gzip),
    ("snappy", Codec::Snappy),
    ("lz4", Codec::Lz4),
    ("zstd", Codec::Zstd),
];

/// What was written, by topic.
type Written = BTreeMap<String, Vec<Record>>;

/// Has every client write and read.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    let Some(mut running) = findings.take(programs.start(broker.address())) else { return findings };
    let mut written = Written::new();
    for index in 0..running.len() {
        for &(name, codec) in CODECS {
            let client = running[index].client;
            let topic = format!("{}-{name}", client.name);
            let records = samples(client, now_ms());
            // The first client creates topics for clients that cannot.
            let creator = if client.is_library { index } else { 0 };
            let create = json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}});
            // The first codec is tested with a non-idempotent producer.
            let produce = json!({"do": "produce", "topic": topic, "codec": name, "idempotent": codec != Codec::None, "records": records});
            let requested =
                running[creator].send_request(&create).and_then(|_| running[index].send_request(&produce));
            if findings.take(requested).is_some() {
                findings.take(check_codec(broker, &topic, &records, codec));
                written.insert(topic, records);
            }
        }
    }
    for reader in &mut running {
        let name = reader.client.name;
        let all: usize = written.values().map(Vec::len).sum();
        match read_all(reader, &written) {
            Ok(wrong) if wrong.is_empty() => {
                findings
                    .facts
                    .push(format!("exchange: {name} read all {all} records of {} topics", written.len()));
            }
            Ok(wrong) => findings.complaints.extend(wrong),
            Err(error) => findings.complaints.push(error.to_string()),
        }
    }
    findings
}

/// Checks that batches are stored with the producer's codec. Clients leave small batches uncompressed, but do compress the large record.
fn check_codec(broker: &Subject, topic: &str, records: &[Record], codec: Codec) -> Result<(), InteropError> {
    let bytes = |record: &&Record| record.value.as_ref().map_or(0, String::len);
    let partition = records.iter().max_by_key(bytes).map_or(0, |record| record.partition);
    let stored = raw::codecs(broker.address(), topic, partition as i32)?;
    if stored.contains(&codec) {
        return Ok(());
    }
    Err(InteropError::Wrong(format!("{topic}: stored with {stored:?} instead of {codec:?}")))
}

/// Returns the differences between what one client reads and what was written.
fn read_all(reader: &mut Program, written: &Written) -> Result<Vec<String>, InteropError> {
    let topics: Vec<&String> = written.keys().collect();
    let count: usize = written.values().map(Vec::len).sum();
    let mut found = read(&reader.send_request(&json!({"do": "read", "topics": topics, "count": count}))?)?;
    found.sort_by(|one, other| {
        (&one.topic, one.partition, one.offset).cmp(&(&other.topic, other.partition, other.offset))
    });
    let mut complaints = Vec::new();
    for (topic, sent) in written {
        let found: Vec<&Record> = found.iter().filter(|record| record.topic == *topic).collect();
        let mut sent: Vec<&Record> = sent.iter().collect();
        // The sort is stable, so records within a partition stay in send order.
        sent.sort_by_key(|record| record.partition);
        if found.len() != sent.len() {
            complaints.push(format!(
                "{} read {} records of {topic} instead of {}",
                reader.client.name,
                found.len(),
                sent.len()
            ));
        }
        for (found, sent) in found.iter().zip(sent) {
            if let Some(difference) = found.difference(sent) {
                complaints.push(format!("{} reads {topic}: {difference}", reader.client.name));
            }
        }
    }
    Ok(complaints)
}
