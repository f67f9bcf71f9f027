//! Blocking requests about the trash.

use ringmain_wire::ids::TopicId;
use ringmain_wire::native::messages::TopicDescription;
use ringmain_wire::native::trash::DeletedTopic;

use super::Client;
use crate::error::ClientError;

impl Client {
    /// See [`crate::Client::list_deleted_topics`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn list_deleted_topics(&self) -> Result<Vec<DeletedTopic>, ClientError> {
        self.io_thread.wait(self.client.list_deleted_topics())
    }

    /// See [`crate::Client::undelete_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn undelete_topic(&self, id: TopicId, name: &str) -> Result<TopicDescription, ClientError> {
        self.io_thread.wait(self.client.undelete_topic(id, name))
    }

    /// See [`crate::Client::purge_topic`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn purge_topic(&self, id: TopicId) -> Result<(), ClientError> {
        self.io_thread.wait(self.client.purge_topic(id))
    }
}
