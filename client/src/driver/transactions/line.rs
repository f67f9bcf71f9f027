//! The requests of one transactional producer, which use a dedicated connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::frame::{self, Api, Body};
use ringmain_wire::native::groups::{CommitOffsetsRequest, GroupErrorCode, GroupResults};
use ringmain_wire::native::transactions::{
    CommitInTransactionRequest, EndTransactionRequest, Incarnation, InitTransactionsRequest,
    ProduceInTransactionRequest, TransactionErrorCode, TransactionResponse,
};

use crate::core::{Call, ConsumerConfig};
use crate::driver::{Client, Consumer};
use crate::error::ClientError;

/// The delay between the first two attempts; it doubles after each.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// The backoff and deadline of a retried request.
pub(super) struct Attempts<'a> {
    client: &'a Client,
    deadline: Duration,
    pause: Duration,
}

impl<'a> Attempts<'a> {
    pub(super) fn within(client: &'a Client, retry_timeout: Duration) -> Self {
        Self { client, deadline: client.shared().now().saturating_add(retry_timeout), pause: BACKOFF_MIN }
    }

    /// Returns the timeout of the next attempt.
    pub(super) fn timeout(&self) -> Duration {
        let shared = self.client.shared();
        self.deadline.saturating_sub(shared.now()).max(BACKOFF_MAX).min(shared.request_timeout)
    }

    /// Waits before the next attempt, or returns the error if it is not worth retrying.
    pub(super) async fn after(&mut self, error: ClientError) -> Result<(), ClientError> {
        if !error.may_pass() || self.client.shared().now() + self.pause >= self.deadline {
            return Err(error);
        }
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(BACKOFF_MAX);
        Ok(())
    }
}

/// Sends the requests of one transactional ID to the broker, which routes them to the coordinator and the partition leaders.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) client: Client,
    pub(super) id: Arc<str>,
    /// Reads nothing. It provides a dedicated connection, as for a group member, so that other requests do not wait behind batches.
    owner: Consumer,
    retry_timeout: Duration,
}

impl Line {
    pub(super) fn new(client: &Client, id: &str, retry_timeout: Duration) -> Self {
        Self {
            client: client.clone(),
            id: id.into(),
            owner: client.consumer(ConsumerConfig::default()),
            retry_timeout,
        }
    }

    pub(super) fn attempts(&self) -> Attempts<'_> {
        Attempts::within(&self.client, self.retry_timeout)
    }

    /// Takes over the transactional ID.
    pub(super) async fn init(&self, timeout: Duration) -> Result<Incarnation, ClientError> {
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let request = InitTransactionsRequest { id: self.id.to_string(), timeout_ms };
        self.request_with_retries(Api::InitTransactions, request, None).await
    }

    pub(super) async fn produce(&self, partition: PartitionId, batch: Bytes) -> Result<(), ClientError> {
        let request = ProduceInTransactionRequest { id: self.id.to_string(), partition };
        self.request_with_retries(Api::ProduceInTransaction, request, Some(batch)).await.map(drop)
    }

    pub(super) async fn abort(&self, holder: Incarnation) -> Result<Incarnation, ClientError> {
        let request = EndTransactionRequest { id: self.id.to_string(), holder, commits: false };
        self.request_with_retries(Api::EndTransaction, request, None).await
    }

    /// Sends the request once, even if the connection is lost, because the meaning of a rejection depends on whether it was sent before.
    pub(super) async fn end(
        &self,
        holder: Incarnation,
        commits: bool,
        timeout: Duration,
    ) -> Result<Incarnation, ClientError> {
        let request = EndTransactionRequest { id: self.id.to_string(), holder, commits };
        self.request_once(Api::EndTransaction, request, None, timeout).await
    }

    pub(super) async fn commit_offsets(
        &self,
        holder: Incarnation,
        commit: CommitOffsetsRequest,
    ) -> Result<(), ClientError> {
        let request = CommitInTransactionRequest { id: self.id.to_string(), holder, commit };
        let mut attempts = self.attempts();
        loop {
            match self.offer_offsets(&request, attempts.timeout()).await {
                Ok(()) => return Ok(()),
                // Do not retry: the rebalance waits for the member, which waits for this request.
                Err(error @ ClientError::Group { code: GroupErrorCode::Rebalancing, .. }) => {
                    return Err(error);
                }
                Err(error) => attempts.after(error).await?,
            }
        }
    }

    async fn offer_offsets(
        &self,
        request: &CommitInTransactionRequest,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        let call = Call::coordinator(Api::CommitInTransaction, request.clone());
        let response = self.client.call(call.on_connection_of(self.owner.key()), timeout).await?;
        let GroupResults { error, results } = frame::decode(&response.body)?;
        let number = std::iter::once(error).chain(results).find(|&number| number != 0).unwrap_or(0);
        match GroupErrorCode::from_number(number) {
            Some(code) => Err(ClientError::Group { group: request.commit.from.group.clone(), code }),
            None => check(&self.id, number, None),
        }
    }

    async fn request_with_retries<Q>(
        &self,
        api: Api,
        request: Q,
        batch: Option<Bytes>,
    ) -> Result<Incarnation, ClientError>
    where
        Q: Body + Clone + Send + 'static,
    {
        let mut attempts = self.attempts();
        loop {
            match self.request_once(api, request.clone(), batch.clone(), attempts.timeout()).await {
                Ok(holder) => return Ok(holder),
                Err(error) => attempts.after(error).await?,
            }
        }
    }

    async fn request_once<Q>(
        &self,
        api: Api,
        body: Q,
        payload: Option<Bytes>,
        timeout: Duration,
    ) -> Result<Incarnation, ClientError>
    where
        Q: Body + Send + 'static,
    {
        let call = Call::coordinator(api, body).with_payload(payload);
        let response = self.client.call(call.on_connection_of(self.owner.key()), timeout).await?;
        let TransactionResponse { error, message, holder, .. } = frame::decode(&response.body)?;
        check(&self.id, error, message).map(|()| holder)
    }
}

/// Converts a response's error number into a result.
pub(super) fn check(id: &str, number: u16, message: Option<String>) -> Result<(), ClientError> {
    match TransactionErrorCode::from_number(number) {
        Some(code) => Err(ClientError::Transaction { id: id.to_owned(), code, message }),
        None if number == 0 => Ok(()),
        None => Err(ClientError::Protocol { violation: "an error that this client does not know" }),
    }
}
