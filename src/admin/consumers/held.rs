//! What holds readers of committed records back.

use std::time::Duration;

use ringmain_client::{Client, TransactionDescription};

/// So long the coordinators of transactions are waited for.
const LISTED_WITHIN: Duration = Duration::from_millis(500);

/// None where they cannot be listed at once: by an older broker, for this user, or while coordinators are loading.
pub async fn open_transactions(client: &Client) -> Vec<TransactionDescription> {
    let client = client.clone().with_group_patience(Duration::ZERO);
    let listed = tokio::time::timeout(LISTED_WITHIN, client.list_transactions(true)).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}
