//! Requests about what retention spares, and what it has deleted.

use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::DescribeTopicRequest;
use ringmain_wire::native::retention::{DeletedLettersResponse, RetentionHoldResponse};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

impl Client {
    /// Returns until when retention spares a restored or promoted topic.
    ///
    /// # Errors
    /// Returns an error if the broker rejects the request or does not respond in time.
    #[doc(hidden)]
    pub async fn retention_hold(&self, topic: &str) -> Result<RetentionHoldResponse, ClientError> {
        self.send_admin(Call::query(Api::RetentionHold, DescribeTopicRequest { name: topic.to_owned() }))
            .await
    }

    /// Lists the partitions of dead-letter topics that have lost their first records.
    ///
    /// # Errors
    /// As above.
    #[doc(hidden)]
    pub async fn deleted_letters(&self) -> Result<DeletedLettersResponse, ClientError> {
        self.send_admin(Call::query(Api::DeletedLetters, ())).await
    }
}
