//! Produces orders and reads them back, without an executor. First: `ringmain serve` and `ringmain topic create orders`.

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ClientError, ConsumerConfig, ProduceRecord, ProducerConfig, Start};

/// Sends `count` orders to the broker at `address`, then reads the same number.
pub(crate) fn run(address: &str, count: usize) -> Result<(), ClientError> {
    let client = Client::connect(address, ClientConfig::default())?;
    let producer = client.producer(ProducerConfig::default());
    for number in 0..count {
        let order = format!("order {number}");
        producer.post("orders", &ProduceRecord::new(&order).key("customer-7"))?;
    }
    producer.close()?;

    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic("orders", Start::Beginning)?;
    for record in consumer.records().take(count) {
        let record = record?;
        println!("{}/{}: {:?}", record.partition, record.offset, record.value);
    }
    Ok(())
}

fn main() -> Result<(), ClientError> {
    run("127.0.0.1:7092", 1000)
}
