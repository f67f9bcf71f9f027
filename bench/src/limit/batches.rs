//! Measures the cost of validating a produced batch: its header, its checksum, and its records, which consumers must be able to read.

use std::hint::black_box;
use std::time::Duration;

use ringmain_wire::batch::{BatchBuilder, Codec, ProduceLimits, RecordCheck, check_produced};
use ringmain_wire::ids::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::clock::Stopwatch;
use crate::figures::rounded;

/// Bytes of a batch before it is compressed.
const BATCH_BYTES: usize = 64 * 1024;
/// Record value size in bytes and codec of each measured batch.
const BATCHES: [(usize, Codec); 6] = [
    (1024, Codec::None),
    (100, Codec::None),
    (100, Codec::Lz4),
    (100, Codec::Snappy),
    (100, Codec::Zstd),
    (100, Codec::Gzip),
];

/// The time needed to check one batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BatchCheckReport {
    /// The compression codec.
    pub codec: String,
    /// Number of records; they total 64 KiB uncompressed.
    pub records: u32,
    /// Time to check the header and checksum, in microseconds.
    pub header_us: f64,
    /// Time to check the records, in microseconds.
    pub records_us: f64,
}

/// Measures every kind of batch, taking `duration` in total.
pub(super) fn measure(duration: Duration) -> Vec<BatchCheckReport> {
    let part = duration / (2 * BATCHES.len() as u32);
    let measure_one = |(value_bytes, codec): (usize, Codec)| {
        let (batch, records) = batch(value_bytes, codec);
        let limits = ProduceLimits { batch_bytes_max: u32::MAX };
        let mut check = RecordCheck::default();
        BatchCheckReport {
            codec: codec.name().to_owned(),
            records,
            header_us: microseconds(part, || {
                black_box(check_produced(black_box(&batch), limits))
                    .expect("the builder's own output is sound");
            }),
            records_us: microseconds(part, || {
                let newest = check.check(black_box(&batch), 2 * BATCH_BYTES, |record| {
                    black_box(record);
                });
                black_box(newest).expect("the builder's own output is sound");
            }),
        }
    };
    BATCHES.map(measure_one).into()
}

/// Builds a batch of realistic values: repeated words mixed with unique numbers.
fn batch(value_bytes: usize, codec: Codec) -> (Vec<u8>, u32) {
    let mut builder = BatchBuilder::new(codec);
    let mut number = 1_u64;
    while builder.size_estimate_bytes() < BATCH_BYTES {
        let mut value = String::new();
        while value.len() < value_bytes {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            value.push_str(&format!("{{\"order\":{},\"state\":\"paid\"}}", number >> 40));
        }
        value.truncate(value_bytes);
        builder.append(TimestampMs(1_700_000_000_000), Some(b"customer"), Some(value.as_bytes()), &[]);
    }
    let records = builder.records();
    (builder.finish().expect("the batch is small").to_vec(), records)
}

fn microseconds(duration: Duration, mut work: impl FnMut()) -> f64 {
    // The first iteration pays for page faults and cold caches.
    work();
    let began = Stopwatch::start();
    let mut iterations = 0;
    while iterations == 0 || began.elapsed() < duration {
        work();
        iterations += 1;
    }
    rounded(began.seconds() * 1e6 / f64::from(iterations))
}
