//! Requests that manage users and verify their credentials.

use ringmain_wire::ids::{PartitionIndex, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::impersonation::{CheckPasswordRequest, CheckPasswordResponse};
use ringmain_wire::native::messages::{ACKS_CHECK_ONLY, ProducePart, ProduceRequest, ProduceResponse};
use ringmain_wire::native::users::{AlterUserRequest, DeleteUserRequest, UserDescription, UsersResponse};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout.
impl Client {
    /// Creates, changes or deletes a user. The request is idempotent.
    ///
    /// # Errors
    /// As above.
    pub async fn alter_user(&self, request: AlterUserRequest) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::AlterUser, request)).await
    }

    /// Deletes a user together with its grants and roles. The request is idempotent.
    ///
    /// # Errors
    /// As above, and [`ErrorCode::Unsupported`](crate::ErrorCode::Unsupported) until the cluster's upgrade is final.
    pub async fn delete_user(&self, request: DeleteUserRequest) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::DeleteUser, request)).await
    }

    /// Returns all users, ordered by name and without their stored credentials.
    ///
    /// # Errors
    /// As above.
    pub async fn list_users(&self) -> Result<Vec<UserDescription>, ClientError> {
        let response: UsersResponse = self.send_admin(Call::query(Api::ListUsers, ())).await?;
        Ok(response.users)
    }

    /// Verifies a user's password. Only a node's own gateway may call this.
    ///
    /// # Errors
    /// As above, and [`ErrorCode::InvalidRequest`](crate::ErrorCode::InvalidRequest) if the password is wrong.
    #[doc(hidden)]
    pub async fn check_password(
        &self,
        request: CheckPasswordRequest,
    ) -> Result<CheckPasswordResponse, ClientError> {
        self.send_admin(Call::query(Api::CheckPassword, request)).await
    }

    /// Checks that this client may write to a topic, and writes nothing. For the gateway of a node.
    ///
    /// # Errors
    /// As above, and the refusal that a record for this topic would get.
    #[doc(hidden)]
    pub async fn check_write(&self, topic: TopicId) -> Result<(), ClientError> {
        let parts = vec![ProducePart { topic, partition: PartitionIndex(0), length: 0 }];
        let request = ProduceRequest { acks: ACKS_CHECK_ONLY, timeout_ms: 0, parts };
        self.send_admin::<ProduceResponse>(Call::query(Api::Produce, request)).await.map(drop)
    }
}
