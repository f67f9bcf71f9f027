//! Finds the open transactions that block readers of committed records.

use std::time::Duration;

use ringmain_client::{Client, TransactionDescription};

/// How long to wait for the transaction coordinators.
const LIST_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the open transactions, or an empty list if they cannot be listed immediately: for this user, or while
/// coordinators are loading.
pub async fn open_transactions(client: &Client) -> Vec<TransactionDescription> {
    let client = client.clone().with_group_patience(Duration::ZERO);
    let listed = tokio::time::timeout(LIST_TIMEOUT, client.list_transactions(true)).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}
