//! Checks that existing topics in the data directory come from an earlier demo. Only then may the demo write there.

use std::collections::BTreeSet;

use ringmain_client::{Client, ConsumerConfig, Fetched, Start};
use ringmain_commands::failure::Failure;
use ringmain_wire::ids::PartitionIndex;

use super::TOPIC;
use super::data_dir::DataDir;
use super::orders::Order;

/// Keeps the demo from mixing synthetic orders with a user's own data.
///
/// # Errors
/// Returns an error if only other topics exist, if a partition's first record is not a demo order, or if a partition cannot be read.
pub(super) async fn reject_foreign_records(client: &Client, data_dir: &DataDir) -> Result<(), Failure> {
    let topics = client.list_topics(false).await?;
    if topics.is_empty() {
        return Ok(());
    }
    if topics.iter().all(|topic| topic.name != TOPIC) {
        let message = format!("{} holds topics that are not of a demo", data_dir.directory().display());
        return Err(refusal(message));
    }
    let topic = client.topic(TOPIC).await?;
    let mut unseen = BTreeSet::new();
    for partition in (0..topic.partitions()).map(PartitionIndex) {
        let start = client.offset_of(TOPIC, partition, Start::Beginning).await?;
        if start < client.offset_of(TOPIC, partition, Start::End).await? {
            unseen.insert(partition);
        }
    }
    let consumer = client.consumer(ConsumerConfig::default());
    let assigned: Vec<_> = unseen.iter().map(|&partition| (partition, Start::Beginning)).collect();
    consumer.assign_all(TOPIC, &assigned).await?;
    while !unseen.is_empty() {
        match consumer.next().await? {
            Fetched::Records { records, .. } => {
                for record in records {
                    let is_first = unseen.remove(&record.partition);
                    if is_first && !Order::is_order(record.value.as_deref().unwrap_or_default()) {
                        let directory = data_dir.directory().display();
                        return Err(refusal(format!(
                            "the topic {TOPIC} in {directory} holds records that are not of a demo"
                        )));
                    }
                }
            }
            Fetched::Failed { error, .. } => return Err(error.into()),
        }
    }
    Ok(())
}

fn refusal(message: String) -> Failure {
    Failure::failed("demo_failed", message)
        .hint("use --data-dir with a directory that is empty or not there yet")
}
