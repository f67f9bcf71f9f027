//! Produces orders and reads them back, with tokio. First: `ringmain serve` and `ringmain topic create orders`.

use ringmain_client::{
    Client, ClientConfig, ClientError, ConsumerConfig, ProduceRecord, ProducerConfig, Start,
};

/// Sends `count` orders to the broker at `address`, then reads the same number.
pub(crate) async fn run(address: &str, count: usize) -> Result<(), ClientError> {
    let client = Client::connect(address, ClientConfig::default()).await?;
    let producer = client.producer(ProducerConfig::default());
    for number in 0..count {
        let order = format!("order {number}");
        producer.post("orders", &ProduceRecord::new(&order).key("customer-7")).await?;
    }
    producer.close().await?;

    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic("orders", Start::Beginning).await?;
    let mut records = consumer.records();
    for _ in 0..count {
        let Some(record) = records.next().await.transpose()? else { break };
        println!("{}/{}: {:?}", record.partition, record.offset, record.value);
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    run("127.0.0.1:7092", 1000).await
}
