//! Requests for the per-node quotas of users, clients and addresses.

use ringmain_wire::native::frame::Api;
use ringmain_wire::native::quotas::{QuotaEntry, QuotasResponse};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout.
impl Client {
    /// Changes the quotas in the request atomically. The request is idempotent.
    ///
    /// # Errors
    /// As above.
    pub async fn alter_quota(&self, request: QuotaEntry) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::AlterQuota, request)).await
    }

    /// Returns all quotas.
    ///
    /// # Errors
    /// As above.
    pub async fn list_quotas(&self) -> Result<QuotasResponse, ClientError> {
        self.send_admin(Call::query(Api::ListQuotas, ())).await
    }
}
