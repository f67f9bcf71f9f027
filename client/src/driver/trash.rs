//! Requests about the trash, which holds deleted topics.

use ringmain_wire::ids::TopicId;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{DeleteTopicResponse, TopicDescription};
use ringmain_wire::native::trash::{
    DeletedTopic, DeletedTopicsResponse, PurgeTopicRequest, UndeleteTopicRequest,
};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

/// Every method is idempotent and waits for at most the client's request timeout.
impl Client {
    /// Returns the deleted topics that can be undeleted, oldest deletion first.
    ///
    /// # Errors
    /// As above.
    pub async fn list_deleted_topics(&self) -> Result<Vec<DeletedTopic>, ClientError> {
        let response: DeletedTopicsResponse =
            self.send_admin(Call::query(Api::ListDeletedTopics, ())).await?;
        Ok(response.topics)
    }

    /// Takes a topic out of the trash and gives it `name`, which need not be its former one.
    ///
    /// # Errors
    /// As above, and if the topic is not in the trash or the name is taken.
    pub async fn undelete_topic(&self, id: TopicId, name: &str) -> Result<TopicDescription, ClientError> {
        let topic = self
            .send_admin(Call::change(Api::UndeleteTopic, UndeleteTopicRequest { id, name: name.to_owned() }))
            .await?;
        self.shared().command(|state, _| state.core.handle_undeleted(name));
        Ok(topic)
    }

    /// Deletes a topic in the trash for good. Succeeds if no topic has that ID.
    ///
    /// # Errors
    /// As above, and if the topic exists outside the trash.
    pub async fn purge_topic(&self, id: TopicId) -> Result<(), ClientError> {
        self.send_admin::<DeleteTopicResponse>(Call::change(Api::PurgeTopic, PurgeTopicRequest { id }))
            .await
            .map(drop)
    }
}
