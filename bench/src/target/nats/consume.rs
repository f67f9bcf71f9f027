//! Consumes from JetStream with one pull consumer per stream, which always has messages requested.

use std::collections::BTreeMap;

use super::super::{Consumer, Partition, ProtocolError};
use super::message::{Delivery, Message, PONG, put_publish};

/// Maximum outstanding bytes per connection, estimated from the largest message so far. Well below the 64 MiB at which a server disconnects
/// a slow consumer.
const PULL_BYTES_MAX: usize = 16 * 1024 * 1024;
const PULL_MESSAGES_MAX: usize = 8192;
/// Assumed message size until the first one arrives: the server's default maximum.
const MESSAGE_BYTES_FIRST: usize = 1024 * 1024;
/// Approximate overhead of a message beyond its payload.
const MESSAGE_HEAD_BYTES: usize = 128;

/// A consumer connection.
#[derive(Debug)]
pub(super) struct NatsConsumer {
    inbox: String,
    /// By the name of the stream.
    pulls: BTreeMap<String, Pull>,
    message_bytes_largest: Option<usize>,
}

/// The pull state of one stream.
#[derive(Debug)]
pub(super) struct Pull {
    partition: Partition,
    /// The subject for pull requests.
    next: String,
    /// Messages requested but not yet received.
    owed: usize,
}

impl NatsConsumer {
    pub(super) fn new(inbox: String, pulls: BTreeMap<String, Pull>) -> Self {
        Self { inbox, pulls, message_bytes_largest: None }
    }

    /// Returns the maximum number of outstanding messages per stream.
    fn outstanding_pulls_max(&self) -> usize {
        let message_bytes = self.message_bytes_largest.unwrap_or(MESSAGE_BYTES_FIRST);
        (PULL_BYTES_MAX / message_bytes / self.pulls.len()).clamp(1, PULL_MESSAGES_MAX)
    }

    fn take_record(
        &mut self,
        delivery: &Delivery<'_>,
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<(), ProtocolError> {
        if let Some(status) = delivery.status() {
            return Err(ProtocolError::new(format!("status {status} instead of records")));
        }
        let message_bytes = MESSAGE_HEAD_BYTES + delivery.payload.len();
        self.message_bytes_largest = self.message_bytes_largest.max(Some(message_bytes));
        let outstanding_pulls_max = self.outstanding_pulls_max();
        let pull = self.pulls.get_mut(delivery.subject);
        let pull = pull.ok_or_else(|| ProtocolError::new(format!("a message of {}", delivery.subject)))?;
        take(pull.partition, delivery.payload);
        pull.owed = pull.owed.saturating_sub(1);
        if pull.owed <= outstanding_pulls_max / 2 {
            pull.send_request(&self.inbox, outstanding_pulls_max, out);
        }
        Ok(())
    }
}

impl Pull {
    /// Creates the state for a stream. `next` is the subject for its pull requests.
    pub(super) fn new(partition: Partition, next: String) -> Self {
        Self { partition, next, owed: 0 }
    }

    /// Requests enough messages to have `owed` outstanding. The server keeps the request until all are delivered.
    fn send_request(&mut self, inbox: &str, owed: usize, out: &mut Vec<u8>) {
        let request = format!("{{\"batch\":{}}}", owed - self.owed);
        put_publish(out, &self.next, &format!("{inbox}next"), request.as_bytes());
        self.owed = owed;
    }
}

impl Consumer for NatsConsumer {
    fn start(&mut self, out: &mut Vec<u8>) {
        let outstanding_pulls_max = self.outstanding_pulls_max();
        self.pulls.values_mut().for_each(|pull| pull.send_request(&self.inbox, outstanding_pulls_max, out));
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let mut rest = bytes;
        match Message::take(&mut rest)? {
            None | Some(Message::Info(_)) => {}
            Some(Message::Delivery(delivery)) => self.take_record(&delivery, out, take)?,
            Some(Message::Ping) => out.extend_from_slice(PONG),
            Some(other) => return Err(other.unexpected()),
        }
        Ok(bytes.len() - rest.len())
    }
}
