//! Tests the number of heap allocations per record, which machine noise does not affect. The ceilings may only be lowered.

use std::time::Duration;

use tokio::runtime::Builder;

use super::tests::Elsewhere;
use super::{Client, Start};
use crate::core::{ClientConfig, ConsumerConfig, Fetched, ProduceRecord, ProducerConfig};

const TOPIC: &str = "orders";
const RECORDS: u64 = 20_000;
/// The ceiling for [`RECORDS`] records of 100 bytes in batches of 16 KiB, including the connection tasks.
const PRODUCED_MAX: u64 = 2_200;
const CONSUMED_MAX: u64 = 300;

#[test]
fn allocations_are_by_the_batch_and_not_by_the_record() {
    let broker = Elsewhere::start(1);
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let client = runtime.block_on(Client::connect(&broker.address, ClientConfig::default())).unwrap();
    let producer = client.producer(ProducerConfig {
        batch_bytes: 16 * 1024,
        // Only full batches are sent.
        linger: Duration::from_secs(60),
        ..ProducerConfig::default()
    });
    let produce = || {
        runtime.block_on(async {
            for _ in 0..RECORDS {
                producer.post(TOPIC, &ProduceRecord::new(&[7; 100])).await.unwrap();
            }
            producer.flush().await.unwrap();
        });
    };
    // Warm up, so that all buffers reach their steady-state size.
    produce();
    hold("producing", allocation_counter::measure(produce).count_total, PRODUCED_MAX);

    let consumer = client.consumer(ConsumerConfig::default());
    runtime.block_on(consumer.assign_topic(TOPIC, Start::Beginning)).unwrap();
    let consume = || {
        runtime.block_on(async {
            let mut left = RECORDS;
            while left > 0 {
                let Fetched::Records { records, .. } = consumer.next().await.unwrap() else {
                    panic!("failed")
                };
                left = left.saturating_sub(records.len() as u64);
            }
        });
    };
    hold("consuming", allocation_counter::measure(consume).count_total, CONSUMED_MAX);
}

fn hold(what: &str, allocations: u64, ceiling: u64) {
    println!("{what} {RECORDS} records: {allocations} allocations");
    assert!(allocations <= ceiling, "{what}: {allocations} allocations, at most {ceiling} are allowed");
    // The number of batches per request depends on timing.
    assert!(allocations * 3 > ceiling, "{what}: {allocations} allocations: lower the ceiling of {ceiling}");
}
