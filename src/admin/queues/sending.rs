//! Writes a redrive's letters and their entries in the journal, in transactions, and counts what becomes of each.

use std::time::Duration;

use ringmain_client::{
    Bytes, Client, ClientError, Codec, ErrorCode, Fault, ProduceRecord, ProducerConfig, Provenance, Record,
    TransactionalProducer,
};
use ringmain_wire::native::queues::dead_letter;
use ringmain_wire::plural::counted;

use super::destination::{Destination, Destinations, detour};
use super::journal::{ALL_BELOW, DISCARDED, LetterId, id};
use super::redrive::{Redrive, Targets, original_headers};
use crate::documents::{RedriveDocument, SkippedLetterDocument};

/// A transaction ends at this many letters or bytes.
const TRANSACTION_LETTERS_MAX: usize = 500;
const TRANSACTION_BYTES_MAX: usize = 4 << 20;
/// The size of a batch. A larger letter gets a transaction of its own.
const BATCH_BYTES_MAX: usize = 64 << 10;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of skipped letters that are listed. All are counted.
const SKIPPED_LISTED_MAX: usize = 20;

/// Sends the letters of one dead-letter topic.
pub(super) struct Sender<'a> {
    request: &'a Redrive<'a>,
    journal: &'a str,
    targets: &'a Targets,
    destinations: &'a Destinations,
    /// `None` in a dry run.
    producer: Option<TransactionalProducer>,
    batch_bytes: usize,
    /// The letters of the next transaction, which are already counted as sent.
    pending: Vec<(Record, Provenance)>,
    pending_bytes: usize,
    discarded: Vec<LetterId>,
}

impl<'a> Sender<'a> {
    /// Takes the journal's transactional id, unless this is a dry run. That ends any other run.
    pub(super) async fn open(
        client: &Client,
        request: &'a Redrive<'a>,
        journal: &'a str,
        (targets, destinations): (&'a Targets, &'a Destinations),
    ) -> Result<Self, ClientError> {
        let batch_bytes =
            destinations.values().map(Destination::safe_batch_bytes).fold(BATCH_BYTES_MAX, usize::min);
        let mut producer = None;
        if !request.dry_run {
            let defaults = ProducerConfig::default();
            let record_bytes_max = defaults.buffer_bytes_max / 2;
            // A record may fit into its topic only when it is compressed. Every Kafka client reads gzip.
            let config = ProducerConfig {
                codec: Codec::Gzip,
                batch_bytes,
                record_bytes_max,
                delivery_timeout: request.timeout,
                ..defaults
            };
            producer = Some(client.transactional_producer(journal, TRANSACTION_TIMEOUT, config).await?);
        }
        let (pending, discarded) = (Vec::new(), Vec::new());
        Ok(Self {
            request,
            journal,
            targets,
            destinations,
            producer,
            batch_bytes,
            pending,
            pending_bytes: 0,
            discarded,
        })
    }

    /// Sends a letter of one of the targets, now or with later ones, or skips it if its destination cannot take it.
    pub(super) async fn add(
        &mut self,
        report: &mut RedriveDocument,
        letter: Record,
        origin: Provenance,
    ) -> Result<(), ClientError> {
        let (request, destinations) = (self.request, self.destinations);
        let destination = &destinations[request.to.unwrap_or(&origin.topic)];
        if let Some(why) =
            destination.obstacle(&letter, (&origin.topic, &self.targets[&origin.topic]), request)
        {
            self.skip(report, &letter, &origin, why);
            return Ok(());
        }
        let fields = letter.headers.iter().map(|(_, value)| value).chain([&letter.key, &letter.value]);
        let size = fields.flatten().map(Bytes::len).sum::<usize>();
        report.sent += 1;
        if request.dry_run {
            report.unchecked += u64::from(destination.may_refuse(size));
            return Ok(());
        }
        // A queue may read aborted records, so a letter that its topic may find too large must not follow others in a transaction.
        let size = if size > self.batch_bytes { TRANSACTION_BYTES_MAX } else { size };
        let is_full = self.pending.len() >= TRANSACTION_LETTERS_MAX
            || self.pending_bytes + size > TRANSACTION_BYTES_MAX;
        if self.pending.last().is_some_and(|(_, last)| is_full || last.topic != origin.topic) {
            self.flush(report).await?;
        }
        self.pending_bytes += size;
        self.pending.push((letter.detach(), origin));
        if report.sent >= request.count {
            // A refused letter leaves room for another.
            self.flush(report).await?;
        }
        Ok(())
    }

    /// Handles a letter that cannot be sent.
    pub(super) fn skip(
        &mut self,
        report: &mut RedriveDocument,
        letter: &Record,
        origin: &Provenance,
        why: String,
    ) {
        if self.request.discard_skipped {
            report.discarded += 1;
            self.discarded.push(id(letter));
            return;
        }
        report.skipped += 1;
        if report.skipped_letters.len() < SKIPPED_LISTED_MAX {
            let (topic, partition, offset) =
                (origin.topic.clone(), origin.partition.get(), origin.offset.get());
            report.skipped_letters.push(SkippedLetterDocument { topic, partition, offset, why });
        }
    }

    /// Handles that a partition of the dead-letter `topic` has lost `count` letters below its `start` that no run has dealt with.
    pub(super) fn skip_deleted(
        &mut self,
        report: &mut RedriveDocument,
        topic: &str,
        (partition, start): (u32, i64),
        count: u64,
    ) {
        if self.request.discard_skipped {
            report.discarded += count;
            self.discarded.push((partition, start, ALL_BELOW));
            return;
        }
        report.skipped += count;
        if report.skipped_letters.len() < SKIPPED_LISTED_MAX {
            let why = format!(
                "retention or DeleteRecords has removed {} up to there, of any queue, before a redrive; restore them from a backup",
                counted(count, "letter")
            );
            let (topic, offset) = (topic.to_owned(), start - 1);
            report.skipped_letters.push(SkippedLetterDocument { topic, partition, offset, why });
        }
    }

    /// Sends the remaining letters, and lists the discarded ones in the journal.
    pub(super) async fn finish(mut self, report: &mut RedriveDocument) -> Result<(), ClientError> {
        self.flush(report).await?;
        let Some(producer) = &mut self.producer else { return Ok(()) };
        for ids in self.discarded.chunks(TRANSACTION_LETTERS_MAX) {
            let mut transaction = producer.begin().await?;
            let ids = serde_json::json!(ids).to_string();
            transaction.send(self.journal, &ProduceRecord::new(&ids).key(DISCARDED)).await?;
            transaction.commit().await?;
        }
        Ok(())
    }

    async fn flush(&mut self, report: &mut RedriveDocument) -> Result<(), ClientError> {
        let letters = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        if letters.len() > 1 && self.send(&letters).await?.is_none() {
            return Ok(());
        }
        // A refusal does not say which letter it is about, and must not hold back the others.
        for alone in letters.chunks(1) {
            let Some(refusal) = self.send(alone).await? else { continue };
            let (letter, origin) = &alone[0];
            let detour = detour(&origin.topic, &self.targets[&origin.topic]);
            report.sent -= 1;
            self.skip(
                report,
                letter,
                origin,
                format!("the broker refuses it ({refusal}); remove the cause, or else {detour}"),
            );
        }
        Ok(())
    }

    /// Sends letters of one topic in one transaction. Returns the reason if their destination refuses any, and none is sent.
    async fn send(&mut self, letters: &[(Record, Provenance)]) -> Result<Option<String>, ClientError> {
        let Self { request, journal, destinations, .. } = *self;
        let (Some(producer), Some((_, first))) = (&mut self.producer, letters.first()) else {
            return Ok(None);
        };
        let name = request.to.unwrap_or(&first.topic);
        let only = request.only_this_queue.then(|| format!("{name}/{}", request.group));
        let mut transaction = producer.begin().await?;
        let mut is_listed = false;
        let written = async {
            // A queue may read aborted records, so no job is written until the journal has proved writable.
            let ids: Vec<LetterId> = letters.iter().map(|(letter, _)| id(letter)).collect();
            transaction.send(journal, &ProduceRecord::new(&serde_json::json!(ids).to_string())).await?;
            transaction.flush().await?;
            is_listed = true;
            for (letter, origin) in letters {
                let topic = transaction.resolve_topic(name).await?;
                if destinations[name].topic.id != topic.id.to_string() {
                    let message =
                        format!("topic {name:?} was created again during the redrive; run that again");
                    return Err(ClientError::refused(ErrorCode::InvalidRequest, message));
                }
                let mut headers = original_headers(letter);
                headers.extend(
                    only.as_ref().map(|only| (dead_letter::ONLY_GROUP.as_bytes(), Some(only.as_bytes()))),
                );
                let record = ProduceRecord {
                    partition: Some(origin.partition)
                        .filter(|index| name == origin.topic && index.get() < topic.partitions()),
                    timestamp: None,
                    key: letter.key.as_deref(),
                    value: letter.value.as_deref(),
                    headers: &headers,
                };
                transaction.send(name, &record).await?;
            }
            Ok::<(), ClientError>(())
        };
        let result = match written.await {
            Ok(()) => transaction.commit().await,
            // Abort before the process exits, or readers would wait for the timeout.
            failed => failed.and(transaction.abort().await),
        };
        let Err(error) = result else { return Ok(None) };
        if is_listed && matches!(error.code(), ErrorCode::InvalidBatch | ErrorCode::MessageTooLarge) {
            return Ok(Some(match error {
                ClientError::Transaction { message: Some(message), .. } => message,
                error => error.to_string(),
            }));
        }
        let (Provenance { topic, partition, offset, .. }, others) = (first, letters.len() - 1);
        let others = if others > 0 { format!(" and {others} after it") } else { String::new() };
        let message = format!("{error} (at the letter of offset {offset} of {topic}/{partition}{others})");
        Err(if error.fault() == Fault::Retriable || error.is_not_permitted() {
            error
        } else {
            ClientError::refused(error.code(), message)
        })
    }
}
