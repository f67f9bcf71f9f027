//! Who can log in.

use ringmain_wire::ids::TopicId;
use ringmain_wire::native::messages::ProduceResponse;
use ringmain_wire::native::users::{AlterUserRequest, UserDescription, UsersResponse};
use ringmain_wire::native::vouching::{CheckPasswordRequest, CheckPasswordResponse};

use super::Client;
use crate::core::Inquiry;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout. A broker of a release without users refuses them with
/// [`ErrorCode::UnsupportedVersion`](crate::ErrorCode::UnsupportedVersion).
impl Client {
    /// Changes a user, or makes or deletes one. Asking twice does the same as asking once.
    ///
    /// # Errors
    /// As above.
    pub async fn alter_user(&self, request: AlterUserRequest) -> Result<(), ClientError> {
        self.inquire(Inquiry::AlterUser(request)).await
    }

    /// All users by name, without what is kept of their passwords.
    ///
    /// # Errors
    /// As above.
    pub async fn list_users(&self) -> Result<Vec<UserDescription>, ClientError> {
        let answer: UsersResponse = self.inquire(Inquiry::Users).await?;
        Ok(answer.users)
    }

    /// Whether somebody knows a password, for the gateway of a node, which nobody else is told that.
    ///
    /// # Errors
    /// As above, and [`ErrorCode::InvalidRequest`](crate::ErrorCode::InvalidRequest) when it is a wrong one.
    #[doc(hidden)]
    pub async fn check_password(
        &self,
        request: CheckPasswordRequest,
    ) -> Result<CheckPasswordResponse, ClientError> {
        self.inquire(Inquiry::CheckPassword(request)).await
    }

    /// Checks that this client may write to a topic, and writes nothing. For the gateway of a node.
    ///
    /// # Errors
    /// As above, and the refusal that a record for this topic would get.
    #[doc(hidden)]
    pub async fn check_write(&self, topic: TopicId) -> Result<(), ClientError> {
        self.inquire::<ProduceResponse>(Inquiry::CheckWrite(topic)).await.map(drop)
    }
}
