//! Implements `Idempotency-Key`: a repeated request is executed once, even across restarts and across the nodes of a cluster.
//!
//! Before a request's records are sent, their producer id is recorded. A retry with the same key sends them under that id and in the same
//! batches, and the broker reports what it has already stored.

mod journal;
mod ledger;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use ringmain_client::{
    Client, ClientError, Delivered, ErrorCode, Offset, ProducerConfig, ProducerIdentity, Topic,
};
use ringmain_wire::partitioner::partition_for_key;

use self::journal::{Journal, RecordPosition};
use self::ledger::{Begun, Claim, Key, Ledger};
use super::parsing::NewRecord;
use super::producers::{self, Outcomes};
use crate::clock::now_ms;
use crate::problem::Problem;

/// The retry delay for a request whose key is in progress.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The idempotency keys of requests, and their outcomes.
#[derive(Debug, Default)]
pub(crate) struct IdempotencyKeys {
    /// Opened when the first key arrives. Reset to `None` after its topic is deleted.
    journal: tokio::sync::Mutex<Option<Arc<Journal>>>,
    ledger: Mutex<Ledger>,
    /// Reusable producer ids, with no records in flight.
    identities: Mutex<Vec<ProducerIdentity>>,
}

/// The state of a request with a key before its records are sent.
#[derive(Debug)]
enum KeyState {
    /// The records will use a producer id that this node has chosen.
    Ours(Begun),
    /// The records may already have been sent under this id, by another node or before a restart.
    Begun(Begun),
    /// The records are stored; this journal line has their positions.
    Done(Offset),
}

/// The outcome of a request.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The records were sent now.
    Now(Outcomes),
    /// The records were stored earlier, at these positions.
    Replayed(Vec<RecordPosition>),
}

/// The clients for the node's and the caller's identities.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clients<'a> {
    /// For the journal, which belongs to the node.
    pub(super) node: &'a Client,
    /// For the records.
    pub(super) caller: &'a Client,
}

/// Returns the internal name of a key. Keys of different users cannot collide: the user name follows a space, which no key contains.
pub(super) fn name_of(key: String, user: Option<&str>) -> String {
    match user {
        Some(user) => format!("{key} {user}"),
        None => key,
    }
}

impl IdempotencyKeys {
    /// Produces records, unless a request with this key has already done so.
    pub(super) async fn produce(
        &self,
        clients: Clients<'_>,
        topic: &str,
        name: &str,
        fingerprint: u64,
        records: &mut [NewRecord],
    ) -> Result<Outcome, Problem> {
        // The topic id is part of the key, and the topic may have been recreated.
        let known = clients.caller.refreshed_topic(topic).await?;
        // The journal is written with the node's rights, so the caller's are checked first: refused requests must not fill it.
        clients.caller.check_write(known.id).await?;
        let open = match self.journal(clients.node).await {
            Ok(open) => open,
            Err(problem) => return Err(self.map_journal_error(problem).await),
        };
        let journal = &*open;
        let key = self.ledger().canonical_key(Key { topic: known.id, name: name.into() });
        let claim = self.ledger().claim(now_ms(), &key, fingerprint);
        match claim {
            Claim::Done(line) => before(clients.node, journal, &key, Some(line)).await,
            Claim::InProgress | Claim::Reused | Claim::Full(_) => Err(refusal(&claim)),
            Claim::New | Claim::Retry(_) => {
                let is_new = claim == Claim::New;
                match self.begin(clients.node, journal, &key, &known, (fingerprint, is_new)).await {
                    Ok(state) => self.send(clients, journal, topic, &key, state, records).await,
                    Err(problem) => {
                        self.ledger().release(&key, None);
                        Err(self.map_journal_error(problem).await)
                    }
                }
            }
        }
    }

    /// Sends the records of a key claimed by this node, unless they are already stored, and releases the key.
    async fn send(
        &self,
        Clients { node, caller }: Clients<'_>,
        journal: &Journal,
        topic: &str,
        key: &Key,
        state: KeyState,
        records: &mut [NewRecord],
    ) -> Result<Outcome, Problem> {
        let (begun, is_ours) = match state {
            KeyState::Ours(begun) => (begun, true),
            KeyState::Begun(begun) => (begun, false),
            KeyState::Done(line) => {
                self.ledger().release(key, None);
                return before(node, journal, key, Some(line)).await;
            }
        };
        place(records, &begun, &key.name);
        let config = ProducerConfig {
            // Only size may end a batch, so that every attempt produces the same batches.
            linger: Duration::from_hours(1),
            ..producers::config()
        };
        let producer = caller.resume_producer(config, begun.identity);
        let outcomes = producers::produce(&producer, topic, records).await;
        if outcomes.iter().any(is_fenced) {
            // The request that began with this key has finished meanwhile, and its producer id is used for another key.
            let read = self.read_all(node, journal).await;
            let known = self.ledger().known(key);
            self.ledger().release(key, None);
            read?;
            return before(node, journal, key, known.and_then(|(_, line)| line)).await;
        }
        let positions: Option<Vec<RecordPosition>> = outcomes.iter().map(position_of).collect();
        let mut line = None;
        if let Some(positions) = positions {
            match journal.write(key, &begun, Some(&positions)).await {
                Ok(written) => {
                    line = written;
                    if is_ours {
                        self.recycle_identity(begun.identity);
                    }
                }
                // A retry recovers the positions by sending under the same producer id, which is therefore not reused.
                Err(error) => {
                    tracing::debug!(%error, "cannot record the positions of an idempotency key's records");
                }
            }
        }
        self.ledger().release(key, line);
        Ok(Outcome::Now(outcomes))
    }

    /// Returns the journal, opening and loading it if needed.
    async fn journal(&self, client: &Client) -> Result<Arc<Journal>, Problem> {
        let mut open = self.journal.lock().await;
        if let Some(journal) = &*open {
            return Ok(Arc::clone(journal));
        }
        let journal = Arc::new(Journal::open(client).await?);
        self.ledger().handle_opened(journal.topic());
        self.read_all(client, &journal).await?;
        *open = Some(Arc::clone(&journal));
        Ok(journal)
    }

    /// Maps a journal failure to the error for the client. If the journal's topic was deleted, the next request recreates it; if it was
    /// just created, not all nodes know it yet. Neither is the client's fault.
    async fn map_journal_error(&self, problem: Problem) -> Problem {
        if !problem.is(ErrorCode::UnknownTopicOrPartition) {
            return problem;
        }
        *self.journal.lock().await = None;
        Problem::unavailable("the topic that keeps the keys of requests is being made; send it again")
    }

    /// Loads the journal lines that this node has not read yet.
    async fn read_all(&self, client: &Client, journal: &Journal) -> Result<(), Problem> {
        journal
            .read_all(client, |key, begun, line| self.ledger().apply_entry(now_ms(), key, begun, line))
            .await
    }

    /// Records the producer id for a new key, and checks whether another node claimed the key first. For a key that was begun earlier,
    /// checks its progress.
    async fn begin(
        &self,
        client: &Client,
        journal: &Journal,
        key: &Key,
        topic: &Topic,
        (fingerprint, is_new): (u64, bool),
    ) -> Result<KeyState, Problem> {
        let mut ours = None;
        if is_new {
            let idle = self.identities.lock().unwrap_or_else(PoisonError::into_inner).pop();
            let identity = match idle {
                Some(identity) => identity,
                None => client.producer(producers::config()).identity().await?,
            };
            let begun = Begun { fingerprint, at_ms: now_ms(), identity, partitions: topic.partitions() };
            ours = Some(identity);
            match journal.write(key, &begun, None).await? {
                Some(line) => {
                    let apply_entry =
                        |key, begun, line| self.ledger().apply_entry(now_ms(), key, begun, line);
                    journal.read_upto(client, line.plus(1), apply_entry).await?;
                }
                None => self.read_all(client, journal).await?,
            }
        } else {
            self.read_all(client, journal).await?;
        }
        let known = self.ledger().known(key);
        let Some((begun, line)) = known else {
            // The written line was not read back: another node has recreated the topic, and this node's reader is still on the previous
            // one.
            *self.journal.lock().await = None;
            return Err(Problem::unavailable("keys of requests cannot be read now"));
        };
        if ours == Some(begun.identity) {
            return Ok(KeyState::Ours(begun));
        }
        if let Some(unused) = ours {
            self.recycle_identity(unused);
        }
        if begun.fingerprint != fingerprint {
            return Err(refusal(&Claim::Reused));
        }
        Ok(line.map_or(KeyState::Begun(begun), KeyState::Done))
    }

    /// Keeps a producer id for another request, with a new epoch that fences any earlier sender.
    fn recycle_identity(&self, identity: ProducerIdentity) {
        self.identities.lock().unwrap_or_else(PoisonError::into_inner).extend(identity.next());
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether the broker has accepted records from a later producer with the same id.
fn is_fenced(outcome: &Result<Delivered, ClientError>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::ProducerFenced)
}

/// Returns a record's position, if it was stored.
fn position_of(outcome: &Result<Delivered, ClientError>) -> Option<RecordPosition> {
    let delivered = outcome.as_ref().ok()?;
    Some((delivered.partition.get(), delivered.offset.map(|offset| offset.get())))
}

/// Replays the earlier response: the positions in a journal line.
///
/// # Errors
/// Returns an error if the positions cannot be read or are no longer known.
async fn before(
    client: &Client,
    journal: &Journal,
    key: &Key,
    line: Option<Offset>,
) -> Result<Outcome, Problem> {
    let positions = match line {
        Some(line) => journal.positions(client, key, line).await?,
        None => None,
    };
    positions.map(Outcome::Replayed).ok_or_else(|| {
        let detail = "a request with this Idempotency-Key was carried out, all of it or in part, and where its records are is \
                      not known any more: look which of them are in the topic, and send those that are missing with a new key";
        Problem::new(StatusCode::CONFLICT, "places_unknown", detail)
    })
}

/// Gives each record the partition and timestamp that it had, or would have had, on the first attempt.
fn place(records: &mut [NewRecord], begun: &Begun, name: &str) {
    let together = partition_for_key(name.as_bytes(), begun.partitions);
    for record in records {
        let by_key = record.key.as_deref().map(|key| partition_for_key(key, begun.partitions));
        record.partition.get_or_insert(by_key.unwrap_or(together).get());
        record.timestamp_ms.get_or_insert(begun.at_ms);
    }
}

fn refusal(claim: &Claim) -> Problem {
    match claim {
        Claim::InProgress => {
            let detail = "a request with this Idempotency-Key is under way; its answer is there in a moment";
            Problem::new(StatusCode::CONFLICT, "under_way", detail).retry_after(RETRY_DELAY)
        }
        Claim::Full(retry_in) => {
            let detail = "too many requests had an Idempotency-Key within the last hour";
            Problem::new(StatusCode::TOO_MANY_REQUESTS, "over_budget", detail).retry_after(*retry_in)
        }
        _ => {
            let detail = "this Idempotency-Key was used for another request; use a new one for each";
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "idempotency_key_reused", detail)
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::{PartitionIndex, ProduceRecord, ProducerEpoch, ProducerId, Start};

    use super::*;
    use crate::testing::{Stand, TOPIC};

    #[test]
    fn records_go_where_they_went_before() {
        let identity = ProducerIdentity { id: ProducerId(1), epoch: ProducerEpoch(0) };
        let begun = Begun { fingerprint: 0, at_ms: 5, identity, partitions: 10 };
        let keyed = NewRecord { key: Some(b"order_123".to_vec()), ..NewRecord::default() };
        let reported = NewRecord { partition: Some(4), timestamp_ms: Some(7), ..keyed.clone() };
        let mut records = [keyed, reported, NewRecord::default(), NewRecord::default()];
        place(&mut records, &begun, "k");
        let placed = records.map(|record| (record.partition, record.timestamp_ms));
        assert_eq!(placed[..2], [(Some(9), Some(5)), (Some(4), Some(7))]);
        assert_eq!(placed[2], placed[3], "records without a key keep their order");
    }

    #[test]
    fn late_request_with_a_key_gets_the_location_of_the_records() {
        let stand = Stand::start();
        stand.runtime.block_on(async {
            let client = stand.app.node.broker.client().await.unwrap();
            let topic = client.topic(TOPIC).await.unwrap();
            let key = Key { topic: topic.id, name: "key".into() };
            // Another node starts a request with the key.
            let there = Journal::open(client).await.unwrap();
            let identity = client.producer(producers::config()).identity().await.unwrap();
            let begun = Begun { fingerprint: 7, at_ms: now_ms(), identity, partitions: 1 };
            there.write(&key, &begun, None).await.unwrap();
            // This node reads that journal entry.
            let here = IdempotencyKeys::default();
            let journal = here.journal(client).await.unwrap();
            assert_eq!(here.ledger().claim(now_ms(), &key, 7), Claim::Retry(begun));
            let state = here.begin(client, &journal, &key, &topic, (7, false)).await.unwrap();
            assert!(matches!(state, KeyState::Begun(_)), "{state:?}");
            // The other node finishes and reuses the producer id.
            there.write(&key, &begun, Some(&[(0, Some(5))])).await.unwrap();
            let later = client.resume_producer(producers::config(), identity.next().unwrap());
            later.send(TOPIC, &ProduceRecord::new("of another key")).await.unwrap().await.unwrap();

            let mut records = [NewRecord { value: Some(b"tea".to_vec()), ..NewRecord::default() }];
            let clients = Clients { node: client, caller: client };
            let responded = here.send(clients, &journal, TOPIC, &key, state, &mut records).await.unwrap();
            assert!(
                matches!(&responded, Outcome::Replayed(positions) if *positions == [(0, Some(5))]),
                "{responded:?}"
            );
            let end = client.offset_of(TOPIC, PartitionIndex(0), Start::End).await.unwrap();
            assert_eq!(end, Offset(1), "its record is not stored a second time");
        });
    }

    #[test]
    fn the_keys_of_two_users_are_different_ones() {
        let names = [None, Some("ann"), Some("b"), Some("a b")].map(|user| name_of("a".to_owned(), user));
        assert_eq!(names[0], "a", "stored keys have this form");
        let distinct: std::collections::BTreeSet<_> = names.iter().collect();
        assert_eq!(distinct.len(), names.len());
    }
}
