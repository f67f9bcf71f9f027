//! Questions about transactions by whoever is not their producer.

use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::transactions::{
    AbortTarget, AbortTransactionRequest, ListTransactionsRequest, ListTransactionsResponse,
    TransactionDescription, TransactionErrorCode, TransactionResponse,
};

use super::line::{Attempts, check};
use crate::core::group::{Asked, Loaded};
use crate::driver::Client;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout, also for a coordinator that is still reading its log, unless the client
/// has [less patience](Client::with_group_patience). Errors are what the coordinator answered ([`ClientError::Transaction`]), or
/// [`ClientError::TimedOut`]. A broker of a release without transactions refuses them with
/// [`ErrorCode::UnsupportedVersion`].
impl Client {
    /// All transactional ids in order; `only_open`: those whose transactions have not ended everywhere.
    ///
    /// # Errors
    /// As above.
    pub async fn list_transactions(
        &self,
        only_open: bool,
    ) -> Result<Vec<TransactionDescription>, ClientError> {
        self.transactions(ListTransactionsRequest { id: None, only_open }).await
    }

    /// A transactional id, and its last transaction.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        let request = ListTransactionsRequest { id: Some(id.to_owned()), only_open: false };
        let described = self.transactions(request).await?.pop();
        described.ok_or(ClientError::Protocol { violation: "a description of no transaction" })
    }

    /// Aborts the open transaction of somebody else. Its producer is fenced: another one has to take the id. Only the transaction that is
    /// open when this is called is aborted, also if the request has to be repeated.
    ///
    /// # Errors
    /// As above; [`InvalidState`](crate::TransactionErrorCode::InvalidState) when none is open, or when it has ended meanwhile.
    pub async fn abort_transaction(&self, id: &str) -> Result<(), ClientError> {
        let mut attempts = self.attempts_to_ask();
        let Some(target) = AbortTarget::of(&self.describe_transaction(id).await?) else {
            return check(id, TransactionErrorCode::InvalidState.number(), None);
        };
        loop {
            match self.abort_once(id, Some(target)).await {
                Ok(()) => return Ok(()),
                // An older broker or coordinator takes no target. Without one, a second attempt could abort the next transaction.
                Err(
                    ClientError::Refused { code: ErrorCode::MalformedRequest, .. }
                    | ClientError::Transaction { code: TransactionErrorCode::InvalidRequest, .. },
                ) => {
                    return self.abort_once(id, None).await;
                }
                Err(error) => attempts.after(error).await?,
            }
        }
    }

    async fn abort_once(&self, id: &str, target: Option<AbortTarget>) -> Result<(), ClientError> {
        let (body, payload) =
            (AbortTransactionRequest { id: id.to_owned() }, target.map(|it| it.encode().into()));
        let question = Box::new(Loaded { api: Api::AbortTransaction, body, payload });
        let answer = self.wait_for_answer(None, question, self.shared().request_timeout).await?;
        let TransactionResponse { error, message, .. } = frame::decode(&answer)?;
        check(id, error, message)
    }

    async fn transactions(
        &self,
        request: ListTransactionsRequest,
    ) -> Result<Vec<TransactionDescription>, ClientError> {
        let id = request.id.as_deref().unwrap_or_default();
        let mut attempts = self.attempts_to_ask();
        loop {
            let question = Box::new(Asked { api: Api::ListTransactions, body: request.clone() });
            let answer = self.wait_for_answer(None, question, self.shared().request_timeout).await;
            let answer = answer.and_then(|answer| Ok(frame::decode::<ListTransactionsResponse>(&answer)?));
            match answer.and_then(|answer| check(id, answer.error, None).map(|()| answer.transactions)) {
                Ok(transactions) => return Ok(transactions),
                Err(error) => attempts.after(error).await?,
            }
        }
    }

    fn attempts_to_ask(&self) -> Attempts<'_> {
        Attempts::within(self, self.group_patience.min(self.shared().request_timeout))
    }
}
