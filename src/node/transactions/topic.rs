//! The topic that transactional ids are kept in: created when the first producer wants one. From then on all nodes have transactions.

use core::time::Duration;

use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
use ringmain_metadata::controller::{Command, CreateTopic, Decision};
use ringmain_metadata::level::Level;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::TransactionAnswer as Answer;

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::peers::Asking;
use crate::host::requests::Waiting;

/// Its partitions, as many as Kafka's.
const PARTITIONS: u32 = 50;
/// What is written last is not compacted, and is read by every new coordinator.
const SEGMENT_BYTES: u64 = 16 << 20;
/// Between two lines of the log that say why there is no such topic.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// How far it is with the topic.
#[derive(Debug, Default)]
pub(super) struct TopicCreation {
    is_wanted: bool,
    /// The controller has yet to answer.
    is_asked: bool,
    /// Why it was refused last, until the log says so; and when that may say it again.
    untold: Option<String>,
    silent_until: Mono,
}

impl ShardHost {
    /// A producer needs the topic, which is not there. Gives what it is told meanwhile.
    pub(crate) fn want_transactions_topic(&mut self) -> Answer {
        if self.state.has_transactions() {
            self.transactions.topic.is_wanted = true;
            return Code::Loading.into();
        }
        let problem = Level::TRANSACTIONS_TOO_EARLY.to_owned();
        self.transactions.topic.untold = Some(problem.clone());
        Answer::Refused(Code::Unavailable, Some(problem))
    }

    /// Asks for the topic if somebody needs it.
    pub(super) fn poll_transactions_topic(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let creation = &mut self.transactions.topic;
        if let Some(problem) = creation.untold.take().filter(|_| creation.silent_until <= now) {
            creation.silent_until = now + TOLD_EVERY;
            tracing::warn!(
                "transactions are unavailable, because {TRANSACTIONS_TOPIC} cannot be created: {problem}"
            );
        }
        // Whoever is turned away here asks again.
        if !core::mem::take(&mut creation.is_wanted) || creation.is_asked || self.transactions.is_closing {
            return;
        }
        if self.state.identity.shard == ShardId(0) || self.peers.has_room(ShardId(0), Asking::Request) {
            creation.is_asked = true;
            let number = self.requests.insert(Waiting::TransactionsTopic);
            self.send_command(number, Command::Create(transactions_topic()), effects);
        }
    }

    /// The topic was created, or cannot be.
    pub(crate) fn handle_transactions_topic(&mut self, decision: Decision) {
        self.transactions.topic.is_asked = false;
        // Another shard or node may have asked for it at the same time.
        let is_missing = self.state.catalog.by_name(TRANSACTIONS_TOPIC).is_none();
        self.transactions.topic.untold = decision.err().filter(|_| is_missing).map(|refusal| refusal.message);
    }
}

impl ShardState {
    /// Whether all nodes have transactions.
    pub(crate) fn has_transactions(&self) -> bool {
        self.metadata_level() >= Level::TRANSACTIONS
    }
}

fn transactions_topic() -> CreateTopic {
    let config = |key: &str, value: String| ConfigEntry { key: key.to_owned(), value };
    CreateTopic {
        name: TRANSACTIONS_TOPIC.to_owned(),
        partitions: PARTITIONS,
        // As many as there are nodes, up to the default.
        replication_factor: 0,
        configs: vec![
            config("cleanup.policy", "compact".to_owned()),
            config("segment.bytes", SEGMENT_BYTES.to_string()),
        ],
        validate_only: false,
    }
}
