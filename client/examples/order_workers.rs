//! Workers that divide the orders of a topic among themselves, with tokio: run it twice, then stop one. First run `ringmain serve` and
//! `ringmain topic create orders --partitions 4`, and produce some orders.

use ringmain_client::{Client, ClientConfig, ClientError, GroupConfig, RebalanceKind};

/// Processes `count` orders from the broker at `address` as a member of the group `billing`.
pub(crate) async fn run(address: &str, count: usize) -> Result<(), ClientError> {
    let client = Client::connect(address, ClientConfig::default()).await?;
    let config = GroupConfig::default().on_rebalance(|rebalance| {
        if rebalance.kind() == RebalanceKind::Assigned {
            println!("this worker has {} partitions now", rebalance.partitions().len());
        }
    });
    let mut orders = client.subscribe("billing", &["orders"], config).await?;
    for _ in 0..count {
        let order = orders.next_record().await?;
        println!("{}/{}: {:?}", order.partition, order.offset, order.value);
    }
    // Commits and leaves, so that other members can take over immediately.
    orders.leave().await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    run("127.0.0.1:7092", usize::MAX).await
}
