//! Requests that change and list ACLs.

use ringmain_wire::native::frame::Api;
use ringmain_wire::native::permissions::{
    AclsResponse, AlterAclsRequest, AuthorizedOperationsRequest, AuthorizedOperationsResponse,
};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout.
impl Client {
    /// Changes ACLs atomically. The request is idempotent.
    ///
    /// # Errors
    /// As above.
    pub async fn alter_acls(&self, request: AlterAclsRequest) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::AlterAcls, request)).await
    }

    /// Returns all ACLs and how the node enforces them.
    ///
    /// # Errors
    /// As above.
    pub async fn list_acls(&self) -> Result<AclsResponse, ClientError> {
        self.send_admin(Call::query(Api::ListAcls, ())).await
    }

    /// Returns the operations that this client may perform.
    ///
    /// # Errors
    /// As above.
    #[doc(hidden)]
    pub async fn authorized_operations(
        &self,
        request: AuthorizedOperationsRequest,
    ) -> Result<AuthorizedOperationsResponse, ClientError> {
        self.send_admin(Call::query(Api::AuthorizedOperations, request)).await
    }
}
