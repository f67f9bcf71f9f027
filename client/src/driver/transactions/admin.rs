//! Transaction requests from clients other than the transaction's producer.

use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::transactions::{
    AbortTarget, AbortTransactionRequest, ListTransactionsRequest, ListTransactionsResponse,
    TransactionDescription, TransactionErrorCode, TransactionResponse,
};

use super::line::{Attempts, check};
use crate::core::Call;
use crate::driver::Client;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout, including for a coordinator that is still reading its log, unless the
/// client has [a shorter limit](Client::with_group_patience). Errors are the coordinator's error ([`ClientError::Transaction`]) or
/// [`ClientError::TimedOut`].
impl Client {
    /// Lists all transactional IDs in order. With `only_open`, lists only those whose transactions have not ended in all partitions.
    ///
    /// # Errors
    /// As above.
    pub async fn list_transactions(
        &self,
        only_open: bool,
    ) -> Result<Vec<TransactionDescription>, ClientError> {
        self.transactions(ListTransactionsRequest { id: None, only_open }).await
    }

    /// Describes a transactional ID and its last transaction.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        let request = ListTransactionsRequest { id: Some(id.to_owned()), only_open: false };
        let described = self.transactions(request).await?.pop();
        described.ok_or(ClientError::Protocol { violation: "a description of no transaction" })
    }

    /// Aborts another producer's open transaction. That producer is fenced, so a new one has to take the ID. Only the transaction that is
    /// open at the time of the call is aborted, even if the request has to be repeated.
    ///
    /// # Errors
    /// As above; [`InvalidState`](crate::TransactionErrorCode::InvalidState) if no transaction is open or it has ended in the meantime.
    pub async fn abort_transaction(&self, id: &str) -> Result<(), ClientError> {
        let mut attempts = self.admin_attempts();
        let Some(target) = AbortTarget::of(&self.describe_transaction(id).await?) else {
            return check(id, TransactionErrorCode::InvalidState.number(), None);
        };
        loop {
            match self.abort_once(id, target).await {
                Ok(()) => return Ok(()),
                Err(error) => attempts.after(error).await?,
            }
        }
    }

    async fn abort_once(&self, id: &str, target: AbortTarget) -> Result<(), ClientError> {
        let call = Call::coordinator(Api::AbortTransaction, AbortTransactionRequest { id: id.to_owned() });
        let response =
            self.call(call.with_payload(Some(target.encode().into())), self.shared().request_timeout).await?;
        let TransactionResponse { error, message, .. } = frame::decode(&response.body)?;
        check(id, error, message)
    }

    async fn transactions(
        &self,
        request: ListTransactionsRequest,
    ) -> Result<Vec<TransactionDescription>, ClientError> {
        let id = request.id.as_deref().unwrap_or_default();
        let mut attempts = self.admin_attempts();
        loop {
            let call = Call::coordinator(Api::ListTransactions, request.clone());
            let response = self.call(call, self.shared().request_timeout).await;
            let response =
                response.and_then(|response| Ok(frame::decode::<ListTransactionsResponse>(&response.body)?));
            match response
                .and_then(|response| check(id, response.error, None).map(|()| response.transactions))
            {
                Ok(transactions) => return Ok(transactions),
                Err(error) => attempts.after(error).await?,
            }
        }
    }

    fn admin_attempts(&self) -> Attempts<'_> {
        Attempts::within(self, self.group_retry_timeout.min(self.shared().request_timeout))
    }
}
