//! How much users, clients and addresses may take of each node.

use ringmain_wire::native::quotas::{QuotaEntry, QuotasResponse};

use super::Client;
use crate::core::Inquiry;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout. A broker of a release without quotas refuses them with
/// [`ErrorCode::UnsupportedVersion`](crate::ErrorCode::UnsupportedVersion).
impl Client {
    /// Changes the quotas that the request names, all of them at once. Asking twice does the same as asking once.
    ///
    /// # Errors
    /// As above.
    pub async fn alter_quota(&self, request: QuotaEntry) -> Result<(), ClientError> {
        self.inquire(Inquiry::AlterQuota(request)).await
    }

    /// All quotas.
    ///
    /// # Errors
    /// As above.
    pub async fn list_quotas(&self) -> Result<QuotasResponse, ClientError> {
        self.inquire(Inquiry::Quotas).await
    }
}
