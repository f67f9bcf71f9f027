//! Produces to JetStream: one acknowledged message per record, or a request's records as an atomic batch (ADR-50) that is synced and
//! acknowledged once.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::io::Write as _;
use std::sync::Arc;

use serde::Deserialize;

use super::super::{Parsed, Partition, Producer, ProtocolError, Records, Response};
use super::message::{Delivery, Message, PONG};
use super::stream_name;

/// The header that has a record's key.
const KEY_HEADER: &str = "Key";
/// Maximum records per atomic batch: the server's default limit.
const BATCH_RECORDS_MAX: usize = 1_000;

/// A producer connection.
#[derive(Debug)]
pub(super) struct NatsProducer {
    topics: Arc<[String]>,
    /// Prefix of the reply subject for acknowledgements; the request number is appended.
    inbox: String,
    /// Whether the streams accept atomic batches.
    atomic: bool,
    /// Outstanding requests, by number.
    waiting: BTreeMap<u32, Waiting>,
}

#[derive(Debug)]
struct Waiting {
    acknowledgements: usize,
    refused: Option<String>,
}

impl NatsProducer {
    pub(super) fn new(topics: Arc<[String]>, inbox: String, atomic: bool) -> Self {
        Self { topics, inbox, atomic, waiting: BTreeMap::new() }
    }

    /// Handles an acknowledgement. Returns the response if it was the last one for its request.
    fn take_acknowledgement(&mut self, delivery: &Delivery<'_>) -> Result<Option<Response>, ProtocolError> {
        let unsolicited =
            || ProtocolError::new(format!("a message to {} without a request", delivery.subject));
        let request = delivery.subject.strip_prefix(&self.inbox).and_then(|number| number.parse().ok());
        let request = request.ok_or_else(unsolicited)?;
        let waiting = self.waiting.get_mut(&request).ok_or_else(unsolicited)?;
        if let Some(refused) = refusal(delivery)? {
            waiting.refused.get_or_insert(refused);
        }
        waiting.acknowledgements -= 1;
        if waiting.acknowledgements > 0 {
            return Ok(None);
        }
        Ok(self.waiting.remove(&request).map(|Waiting { refused, .. }| Response { request, refused }))
    }
}

impl Producer for NatsProducer {
    fn encode(&mut self, request: u32, partition: Partition, records: &Records, out: &mut Vec<u8>) {
        let subject = stream_name(&self.topics[partition.topic as usize], partition.index);
        let reply = format!("{}{request}", self.inbox);
        let with_reply = format!("{subject} {reply}");
        let is_batched = self.atomic && records.len() > 1;
        let mut acknowledgements = 0;
        let mut headers = String::new();
        for (index, record) in records.iter().enumerate() {
            headers.clear();
            if let Some(key) = record.key {
                put_header(&mut headers, KEY_HEADER, key.escape_ascii());
            }
            let mut addresses = &with_reply;
            if is_batched {
                let (batch, sequence) = (index / BATCH_RECORDS_MAX, index % BATCH_RECORDS_MAX + 1);
                put_header(&mut headers, "Nats-Batch-Id", format_args!("{reply}.{batch}"));
                put_header(&mut headers, "Nats-Batch-Sequence", sequence);
                if sequence == BATCH_RECORDS_MAX || index + 1 == records.len() {
                    put_header(&mut headers, "Nats-Batch-Commit", 1);
                } else {
                    addresses = &subject;
                }
            }
            acknowledgements += usize::from(addresses == &with_reply);
            put_message(out, addresses, &headers, record.value);
        }
        self.waiting.insert(request, Waiting { acknowledgements, refused: None });
    }

    fn parse(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        let mut rest = bytes;
        let mut response = None;
        while response.is_none() {
            match Message::take(&mut rest)? {
                None => break,
                Some(Message::Delivery(delivery)) => response = self.take_acknowledgement(&delivery)?,
                Some(Message::Ping) => out.extend_from_slice(PONG),
                Some(Message::Info(_)) => {}
                Some(other) => return Err(other.unexpected()),
            }
        }
        Ok(Parsed { length: bytes.len() - rest.len(), response })
    }
}

fn put_header(headers: &mut String, name: &str, value: impl Display) {
    write!(headers, "{name}: {value}\r\n").expect("memory takes everything");
}

/// Appends a message. `addresses` is the subject, followed by the reply subject if an acknowledgement is wanted.
fn put_message(out: &mut Vec<u8>, addresses: &str, headers: &str, value: &[u8]) {
    const FIRST: &str = "NATS/1.0\r\n";
    const LAST: &str = "\r\n";
    let written = if headers.is_empty() {
        write!(out, "PUB {addresses} {}\r\n", value.len())
    } else {
        let header_bytes = FIRST.len() + headers.len() + LAST.len();
        let bytes = header_bytes + value.len();
        write!(out, "HPUB {addresses} {header_bytes} {bytes}\r\n{FIRST}{headers}{LAST}")
    };
    written.expect("memory takes everything");
    out.extend_from_slice(value);
    out.extend_from_slice(b"\r\n");
}

/// Returns the reason that JetStream did not store a message, as a name for counting errors.
fn refusal(delivery: &Delivery<'_>) -> Result<Option<String>, ProtocolError> {
    #[derive(Deserialize)]
    struct Acknowledgement {
        error: Option<Refusal>,
    }
    #[derive(Deserialize)]
    struct Refusal {
        description: String,
    }
    if let Some(status) = delivery.status() {
        return Ok(Some(format!("status {status}")));
    }
    let acknowledgement: Acknowledgement = serde_json::from_slice(delivery.payload)
        .map_err(|error| ProtocolError::new(format!("an acknowledgement: {error}")))?;
    Ok(acknowledgement.error.map(|error| error.description))
}
