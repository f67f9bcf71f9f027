//! Creates the transactions topic when the first producer needs it.

use core::time::Duration;

use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
use ringmain_metadata::controller::{Command, CreateTopic, Decision};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::TransactionReply;

use crate::host::ShardHost;
use crate::host::mail::Mail;
use crate::host::requests::Waiting;

/// The number of partitions, as in Kafka.
const PARTITIONS: u32 = 50;
/// The segment size. The newest segment is not compacted, and every new coordinator reads it.
const SEGMENT_BYTES: u64 = 16 << 20;
/// The minimum interval between log lines that explain why the topic cannot be created.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The rate-limited warning that the topic cannot be created.
#[derive(Debug, Default)]
pub(super) struct TopicCreation {
    /// The reason for the last rejection, until it is logged, and the earliest time to log another.
    unreported: Option<String>,
    next_warning_at: Mono,
}

impl ShardHost {
    /// Requests the creation of the missing topic for a producer. Returns the response that the producer gets meanwhile.
    pub fn request_transactions_topic(&mut self) -> TransactionReply {
        self.transactions.slots.is_topic_wanted = true;
        Code::Loading.into()
    }

    /// Requests the creation of the topic from the controller if it is needed.
    pub(super) fn poll_transactions_topic(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let (topic, slots) = (&mut self.transactions.topic, &mut self.transactions.slots);
        if let Some(problem) = topic.unreported.take().filter(|_| topic.next_warning_at <= now) {
            topic.next_warning_at = now + WARNING_INTERVAL;
            tracing::warn!(
                "transactions are unavailable, because {TRANSACTIONS_TOPIC} cannot be created: {problem}"
            );
        }
        // If the request is dropped here, the producer retries.
        let is_wanted = core::mem::take(&mut slots.is_topic_wanted) && !self.transactions.is_closing;
        if is_wanted && slots.begin_topic_creation(&self.state, &self.peers) {
            let number = self.requests.insert(Waiting::TransactionsTopic);
            self.send_command(number, Command::Create(transactions_topic()), effects);
        }
    }

    /// Handles the controller's decision on creating the topic.
    pub(crate) fn handle_transactions_topic(&mut self, decision: &Decision) {
        self.transactions.topic.unreported =
            self.transactions.slots.end_topic_creation(&self.state, decision);
    }
}

fn transactions_topic() -> CreateTopic {
    let config = |key: &str, value: String| ConfigEntry { key: key.to_owned(), value };
    CreateTopic {
        name: TRANSACTIONS_TOPIC.to_owned(),
        partitions: PARTITIONS,
        // The number of nodes, up to the default.
        replication_factor: 0,
        configs: vec![
            config("cleanup.policy", "compact".to_owned()),
            config("segment.bytes", SEGMENT_BYTES.to_string()),
        ],
        validate_only: false,
        assignment: None,
    }
}
