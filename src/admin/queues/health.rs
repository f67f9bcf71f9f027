//! Adds to a node's health the dead letters that were deleted before a redrive.

use std::time::Duration;

use ringmain_client::{Client, ClientError};
use ringmain_wire::native::messages::StatsResponse;
use ringmain_wire::plural::counted;

use super::journal::count_lost_letters;
use crate::documents::{HealthDocument, counter};

/// How long the journals of all topics may take to read.
const TIMEOUT: Duration = Duration::from_secs(5);

impl HealthDocument {
    /// Adds the dead-letter topics that have lost letters which nobody has sent back or discarded.
    pub async fn with_lost_letters(mut self, client: &Client, stats: &StatsResponse) -> Self {
        if counter(stats, "dead_letters_deleted") > Some(0) {
            let added = tokio::time::timeout(TIMEOUT, self.add_lost_letters(client)).await;
            if let Err(error) = added.unwrap_or_else(|_| Err(ClientError::timed_out("the redrive journals")))
            {
                self.warnings.push(unknown("dead letters", &error));
            }
        }
        Self { healthy: self.problems.is_empty(), ..self }
    }

    async fn add_lost_letters(&mut self, client: &Client) -> Result<(), ClientError> {
        let deleted = client.deleted_letters().await?.partitions;
        let topics = Vec::from_iter(deleted.chunk_by(|one, next| one.topic == next.topic));
        for partitions in topics {
            let topic = &partitions[0].topic;
            match count_lost_letters(client, topic, partitions, TIMEOUT).await {
                Ok(0) => {}
                Ok(lost) => self.problems.push(format!(
                    "{topic} has lost {} before a redrive; restore from a backup, or accept the loss with \
                     `ringmain group redrive QUEUE --dead-letter-topic {topic} --discard-skipped`, which sends the other letters",
                    counted(lost, "dead letter")
                )),
                Err(error) => self.warnings.push(unknown(&format!("letters of {topic}"), &error)),
            }
        }
        Ok(())
    }
}

fn unknown(letters: &str, error: &ClientError) -> String {
    format!("{letters} were deleted, and whether they had been redriven is unknown: {error}")
}
