//! Lists, describes and aborts transactions.

use ringmain_client::{Client, ClientError, TransactionErrorCode};

use crate::documents::{AbortedDocument, TransactionDocument, TransactionsDocument};
use crate::error::AdminError;

/// Lists the transactional ids, or only those with an open transaction.
///
/// # Errors
/// Returns the broker's error.
pub async fn list(client: &Client, only_open: bool) -> Result<TransactionsDocument, ClientError> {
    let transactions = client.list_transactions(only_open).await?;
    Ok(TransactionsDocument {
        transactions: transactions.into_iter().map(TransactionDocument::new).collect(),
    })
}

/// Describes a transactional id.
///
/// # Errors
/// Returns an error if the id is unknown, or the broker's error.
pub async fn describe(client: &Client, id: &str) -> Result<TransactionDocument, AdminError> {
    client.describe_transaction(id).await.map(TransactionDocument::new).map_err(explain)
}

/// Aborts the open transaction of an id, and fences its producer.
///
/// # Errors
/// Returns an error if no transaction is open, or the broker's error.
pub async fn abort(client: &Client, id: &str) -> Result<AbortedDocument, AdminError> {
    client.abort_transaction(id).await.map_err(explain)?;
    Ok(AbortedDocument { transactional_id: id.to_owned() })
}

fn explain(error: ClientError) -> AdminError {
    match &error {
        ClientError::Transaction { code: TransactionErrorCode::UnknownId, .. } => AdminError::NotFound {
            code: "unknown_transactional_id",
            message: error.to_string(),
            hint: "see `ringmain txn list`",
        },
        ClientError::Transaction { id, code: TransactionErrorCode::InvalidState, .. } => {
            AdminError::NotFound {
                code: "no_open_transaction",
                message: format!("transactional id {id:?} has no open transaction"),
                hint: "`ringmain txn describe` says how its last one has ended",
            }
        }
        _ => error.into(),
    }
}
