//! `Idempotency-Key`: a request that is sent again is carried out once, also over a restart, and by whichever node of a cluster.
//!
//! Before its records leave, it is written down under which producer id they do. Whoever comes again with the key sends them
//! under the same one, in the same batches, and the broker itself tells what it has stored already.

mod journal;
mod ledger;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use ringmain_client::{
    Client, ClientError, Delivered, ErrorCode, Offset, ProducerConfig, ProducerIdentity, Topic,
};
use ringmain_wire::partitioner::partition_for_key;

use self::journal::{Journal, Place};
use self::ledger::{Begun, Claim, Key, Ledger};
use super::form::NewRecord;
use super::producers::{self, Outcomes};
use crate::clock::now_ms;
use crate::problem::Problem;

/// Longest key.
const KEY_BYTES_MAX: usize = 255;
/// When to come again for the answer to a request that is under way.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Keys of requests, and what became of them.
#[derive(Debug, Default)]
pub(crate) struct Once {
    /// Read when the first key comes; none, too, after its topic was deleted.
    journal: tokio::sync::Mutex<Option<Arc<Journal>>>,
    ledger: Mutex<Ledger>,
    /// Producer ids whose records all have their outcome.
    identities: Mutex<Vec<ProducerIdentity>>,
}

/// How a request with a key stands before its records are sent.
#[derive(Debug)]
enum Standing {
    /// They go under a producer id that this node has chosen.
    Ours(Begun),
    /// They may have been sent under this one, by another node or before a restart.
    Begun(Begun),
    /// They are there; this line of the journal says where.
    Done(Offset),
}

/// What became of a request.
#[derive(Debug)]
pub(super) enum Answered {
    /// Its records were sent.
    Now(Outcomes),
    /// They had been, and lie there.
    Before(Vec<Place>),
}

/// As whom the broker is asked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clients<'a> {
    /// For the journal, which is the node's own.
    pub(super) node: &'a Client,
    /// For the records.
    pub(super) caller: &'a Client,
}

/// What a key is known by. Users do not meet each other's: no key has the space behind which a name follows.
pub(super) fn name_of(key: String, user: Option<&str>) -> String {
    match user {
        Some(user) => format!("{key} {user}"),
        None => key,
    }
}

/// A key is visible ASCII, as other headers are.
pub(super) fn check_key(key: &str) -> Result<(), Problem> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    Err(Problem::invalid(format!("an Idempotency-Key has 1 to {KEY_BYTES_MAX} visible characters")))
}

impl Once {
    /// Produces records, unless a request with this key has done so.
    pub(super) async fn produce(
        &self,
        clients: Clients<'_>,
        topic: &str,
        name: &str,
        fingerprint: u64,
        records: &mut [NewRecord],
    ) -> Result<Answered, Problem> {
        // Its id is part of the key, and somebody may have made it anew.
        let known = clients.caller.refreshed_topic(topic).await?;
        // The journal is written with the node's rights, so the caller's are checked first: refused requests must not fill it.
        clients.caller.check_write(known.id).await?;
        let open = match self.journal(clients.node).await {
            Ok(open) => open,
            Err(problem) => return Err(self.reconsider(problem).await),
        };
        let journal = &*open;
        let key = self.ledger().as_known(Key { topic: known.id, name: name.into() });
        let claim = self.ledger().claim(now_ms(), &key, fingerprint);
        match claim {
            Claim::Done(line) => before(clients.node, journal, &key, Some(line)).await,
            Claim::UnderWay | Claim::Reused | Claim::Full(_) => Err(refusal(&claim)),
            Claim::New | Claim::Again(_) => {
                let is_new = claim == Claim::New;
                match self.begin(clients.node, journal, &key, &known, (fingerprint, is_new)).await {
                    Ok(standing) => self.send(clients, journal, topic, &key, standing, records).await,
                    Err(problem) => {
                        self.ledger().release(&key, None);
                        Err(self.reconsider(problem).await)
                    }
                }
            }
        }
    }

    /// Sends the records of a key that is claimed here, unless they are there, and releases it.
    async fn send(
        &self,
        Clients { node, caller }: Clients<'_>,
        journal: &Journal,
        topic: &str,
        key: &Key,
        standing: Standing,
        records: &mut [NewRecord],
    ) -> Result<Answered, Problem> {
        let (begun, is_ours) = match standing {
            Standing::Ours(begun) => (begun, true),
            Standing::Begun(begun) => (begun, false),
            Standing::Done(line) => {
                self.ledger().release(key, None);
                return before(node, journal, key, Some(line)).await;
            }
        };
        place(records, &begun, &key.name);
        let config = ProducerConfig {
            // The size of batches alone decides where one ends, so that they are the same each time.
            linger: Duration::from_hours(1),
            ..producers::config()
        };
        let producer = caller.resume_producer(config, begun.identity);
        let outcomes = producers::produce(&producer, topic, records).await;
        if outcomes.iter().any(is_fenced) {
            // Whoever began with the key has finished meanwhile, and uses the producer id for another one.
            let read = self.read_all(node, journal).await;
            let known = self.ledger().known(key);
            self.ledger().release(key, None);
            read?;
            return before(node, journal, key, known.and_then(|(_, line)| line)).await;
        }
        let places: Option<Vec<Place>> = outcomes.iter().map(place_of).collect();
        let mut line = None;
        if let Some(places) = places {
            match journal.write(key, &begun, Some(&places)).await {
                Ok(written) => {
                    line = written;
                    if is_ours {
                        self.reuse(begun.identity);
                    }
                }
                // It is found out again by sending under the same producer id, which is used for nothing else then.
                Err(error) => tracing::debug!(%error, "where records of a key are was not written down"),
            }
        }
        self.ledger().release(key, line);
        Ok(Answered::Now(outcomes))
    }

    /// The journal, with all that it says learnt.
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

    /// Why a request could not be looked after. Where its journal is gone, as after somebody has deleted all topics, the next one
    /// makes another; where that has just been made, not all nodes know it yet. Neither is the fault of who asks.
    async fn reconsider(&self, problem: Problem) -> Problem {
        if !problem.is(ErrorCode::UnknownTopicOrPartition) {
            return problem;
        }
        *self.journal.lock().await = None;
        Problem::unavailable("the topic that keeps the keys of requests is being made; send it again")
    }

    /// Learns what the journal says that nobody here has read.
    async fn read_all(&self, client: &Client, journal: &Journal) -> Result<(), Problem> {
        journal.read_all(client, |key, begun, line| self.ledger().learn(now_ms(), key, begun, line)).await
    }

    /// Writes down under which producer id the records of a new key will be sent, and looks whether another node was faster.
    /// Of a key that was begun before it looks how far that has come.
    async fn begin(
        &self,
        client: &Client,
        journal: &Journal,
        key: &Key,
        topic: &Topic,
        (fingerprint, is_new): (u64, bool),
    ) -> Result<Standing, Problem> {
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
                    let learn = |key, begun, line| self.ledger().learn(now_ms(), key, begun, line);
                    journal.read_upto(client, line.plus(1), learn).await?;
                }
                None => self.read_all(client, journal).await?,
            }
        } else {
            self.read_all(client, journal).await?;
        }
        let known = self.ledger().known(key);
        let Some((begun, line)) = known else {
            // What was written is not read: another node has made the topic anew, and this one's reader stands in the former.
            *self.journal.lock().await = None;
            return Err(Problem::unavailable("keys of requests cannot be read now"));
        };
        if ours == Some(begun.identity) {
            return Ok(Standing::Ours(begun));
        }
        if let Some(unused) = ours {
            self.reuse(unused);
        }
        if begun.fingerprint != fingerprint {
            return Err(refusal(&Claim::Reused));
        }
        Ok(line.map_or(Standing::Begun(begun), Standing::Done))
    }

    /// Keeps a producer id for another request. Whoever still sends as it did before is refused from then on.
    fn reuse(&self, identity: ProducerIdentity) {
        self.identities.lock().unwrap_or_else(PoisonError::into_inner).extend(identity.next());
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the broker has taken records of a later producer with the same id.
fn is_fenced(outcome: &Result<Delivered, ClientError>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::ProducerFenced)
}

/// Where a record is, if it was stored.
fn place_of(outcome: &Result<Delivered, ClientError>) -> Option<Place> {
    let delivered = outcome.as_ref().ok()?;
    Some((delivered.partition.get(), delivered.offset.map(|offset| offset.get())))
}

/// Answers what was answered before: the places that a line of the journal has.
///
/// # Errors
/// When they cannot be read, or are not known any more.
async fn before(
    client: &Client,
    journal: &Journal,
    key: &Key,
    line: Option<Offset>,
) -> Result<Answered, Problem> {
    let places = match line {
        Some(line) => journal.places(client, key, line).await?,
        None => None,
    };
    places.map(Answered::Before).ok_or_else(|| {
        let detail = "a request with this Idempotency-Key was carried out, all of it or in part, and where its records are is \
                      not known any more: look which of them are in the topic, and send those that are missing with a new key";
        Problem::new(StatusCode::CONFLICT, "places_unknown", detail)
    })
}

/// Gives each record the partition and the time that it had, or would have had, the first time.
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
        Claim::UnderWay => {
            let detail = "a request with this Idempotency-Key is under way; its answer is there in a moment";
            Problem::new(StatusCode::CONFLICT, "under_way", detail).retry_after(AGAIN_AFTER)
        }
        Claim::Full(room_in) => {
            let detail = "too many requests had an Idempotency-Key within the last hour";
            Problem::new(StatusCode::TOO_MANY_REQUESTS, "over_budget", detail).retry_after(*room_in)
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
        let told = NewRecord { partition: Some(4), timestamp_ms: Some(7), ..keyed.clone() };
        let mut records = [keyed, told, NewRecord::default(), NewRecord::default()];
        place(&mut records, &begun, "k");
        let placed = records.map(|record| (record.partition, record.timestamp_ms));
        assert_eq!(placed[..2], [(Some(9), Some(5)), (Some(4), Some(7))]);
        assert_eq!(placed[2], placed[3], "records without a key keep their order");
    }

    #[test]
    fn who_is_late_with_a_key_is_told_where_the_records_are() {
        let stand = Stand::start();
        stand.runtime.block_on(async {
            let client = stand.app.node.broker.client().await.unwrap();
            let topic = client.topic(TOPIC).await.unwrap();
            let key = Key { topic: topic.id, name: "key".into() };
            // Another node begins with the key,
            let there = Journal::open(client).await.unwrap();
            let identity = client.producer(producers::config()).identity().await.unwrap();
            let begun = Begun { fingerprint: 7, at_ms: now_ms(), identity, partitions: 1 };
            there.write(&key, &begun, None).await.unwrap();
            // this one reads that,
            let here = Once::default();
            let journal = here.journal(client).await.unwrap();
            assert_eq!(here.ledger().claim(now_ms(), &key, 7), Claim::Again(begun));
            let standing = here.begin(client, &journal, &key, &topic, (7, false)).await.unwrap();
            assert!(matches!(standing, Standing::Begun(_)), "{standing:?}");
            // and the other one finishes, and uses the producer id again.
            there.write(&key, &begun, Some(&[(0, Some(5))])).await.unwrap();
            let later = client.resume_producer(producers::config(), identity.next().unwrap());
            later.send(TOPIC, &ProduceRecord::new("of another key")).await.unwrap().await.unwrap();

            let mut records = [NewRecord { value: Some(b"tea".to_vec()), ..NewRecord::default() }];
            let clients = Clients { node: client, caller: client };
            let answered = here.send(clients, &journal, TOPIC, &key, standing, &mut records).await.unwrap();
            assert!(
                matches!(&answered, Answered::Before(places) if *places == [(0, Some(5))]),
                "{answered:?}"
            );
            let end = client.offset_of(TOPIC, PartitionIndex(0), Start::End).await.unwrap();
            assert_eq!(end, Offset(1), "its record is not stored a second time");
        });
    }

    #[test]
    fn the_keys_of_two_users_are_different_ones() {
        let names = [None, Some("ann"), Some("b"), Some("a b")].map(|user| name_of("a".to_owned(), user));
        assert_eq!(names[0], "a", "older nodes know it so");
        let distinct: std::collections::BTreeSet<_> = names.iter().collect();
        assert_eq!(distinct.len(), names.len());
    }

    #[test]
    fn keys_are_visible_and_short() {
        assert!(check_key("8e03978e-40d5-43e8-bc93-6894a57f9324").is_ok());
        assert!(check_key("").is_err() && check_key("a b").is_err() && check_key(&"a".repeat(256)).is_err());
    }
}
