//! Writes a share partition's failed records to the group's dead-letter topic, or else to their topic's default one. A record stays
//! unfinished until its letter is committed, so a letter is never lost, but may be written twice.

use std::sync::Arc;
use std::time::Duration;

use ringmain_base::time::Mono;
use ringmain_metadata::share_settings::LETTERS_REFUSED;
use ringmain_wire::batch::{BatchBuilder, Codec, Record, RecordReader};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::conditions::headers_of_copy;
use ringmain_wire::ids::Offset;
use ringmain_wire::native::queues::dead_letter;
use ringmain_wire::peer::queues::{DeadLetterCause, ShareReply};

use crate::cache::{Cache, Content, DECOMPRESSED_BYTES_MAX, SMALL_READ_BYTES};
use crate::context::{Context, Effect, Handle, Key};
use crate::deliveries::Deliveries;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The delay between two letters that are tried alone.
const SINGLE_RETRY_DELAY: Duration = Duration::from_millis(10);
/// The time that a new topic gets to reach this node and to elect its leader.
const CREATION_DELAY: Duration = Duration::from_millis(100);
/// The size beyond which no letter is added to a batch.
const BATCH_BYTES_MAX: usize = 64 << 10;
/// An upper bound for the length prefixes of a header, and for a record's other fields.
const FIELD_OVERHEAD_BYTES: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct DeadLetters {
    /// The offsets whose letters are being appended.
    in_flight: Vec<Offset>,
    /// How many of those lack a record that they should have.
    incomplete: u64,
    is_creating_topic: bool,
    /// Where the next batch begins. It advances after a failure too, so that a letter which is too large does not block the others.
    cursor: Offset,
    retry_at: Option<Mono>,
    /// The last letter of a batch that was refused. Those up to it are tried alone, because the refusal may concern only one.
    alone_until: Option<Offset>,
    /// Why the last attempt has failed.
    pub(crate) problem: Option<String>,
}

impl DeadLetters {
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    /// Starts the next append, or the read that it needs.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        handle: &Handle,
        deliveries: &mut Deliveries,
        cache: &mut Cache,
    ) {
        let first_from = |from| deliveries.failed_from(from).next().map(|(offset, ..)| offset);
        let Some(first) = first_from(self.cursor).or_else(|| first_from(Offset::ZERO)) else { return };
        if !self.in_flight.is_empty()
            || self.is_creating_topic
            || self.retry_at.is_some_and(|due| cx.now.mono < due)
        {
            return;
        }
        if !cx.log.is_metadata_current {
            // The group's dead-letter topic may have changed.
            self.retry_at = Some(cx.now.mono + RETRY_DELAY);
            return;
        }
        let topic = cx.settings.dead_letter_topic.as_deref();
        let (target, bytes_max) = match cx.environment.dead_letter_target(handle.key.partition, topic) {
            Ok(Some(target)) => target,
            Ok(None) => {
                self.is_creating_topic = true;
                return cx.effects.push_back(Effect::CreateDeadLetterTopic(handle.clone()));
            }
            Err(problem) => return self.retry_later(cx, problem),
        };
        if cx.settings.copies_record && cache.get(first).is_none() {
            return cache.read(cx, handle, first, SMALL_READ_BYTES);
        }
        let letters_max = if self.alone_until >= Some(first) { 1 } else { usize::MAX };
        // The record may only have fitted into its own topic because it was compressed. Every Kafka client reads gzip.
        let (builder, bytes_max) = (BatchBuilder::new(Codec::Gzip), bytes_max.min(BATCH_BYTES_MAX));
        let mut batch = LetterBatch {
            builder,
            bytes_max,
            offsets: Vec::new(),
            incomplete: 0,
            errors: &deliveries.errors,
        };
        batch.fill(cx, &handle.key, cache, deliveries.failed_from(first).take(letters_max));
        self.cursor = batch.offsets.last().unwrap_or(&first).plus(1);
        match batch.builder.finish_smallest() {
            Ok(bytes) => {
                (self.in_flight, self.incomplete) = (batch.offsets, batch.incomplete);
                cx.effects.push_back(Effect::Append(handle.clone(), target, bytes));
            }
            Err(error) => self.retry_later(cx, format!("they cannot be encoded: {error}")),
        }
    }

    pub(crate) fn handle_created(&mut self, cx: &Context<'_>, result: Result<(), String>) {
        self.is_creating_topic = false;
        match result {
            Ok(()) => (self.problem, self.retry_at) = (None, Some(cx.now.mono + CREATION_DELAY)),
            Err(problem) => self.retry_later(cx, problem),
        }
    }

    pub(crate) fn handle_appended(
        &mut self,
        cx: &mut Context<'_>,
        deliveries: &mut Deliveries,
        reply: ShareReply,
    ) {
        let offsets = core::mem::take(&mut self.in_flight);
        match reply {
            ShareReply::Done => {
                cx.counters.dead_letters += offsets.len() as u64;
                cx.counters.dropped += self.incomplete;
                offsets.into_iter().for_each(|offset| deliveries.finish(offset));
                self.problem = None;
            }
            ShareReply::Refused(why) => {
                self.retry_later(cx, format!("{LETTERS_REFUSED}: {why}"));
                self.alone_until = self.alone_until.max(offsets.last().copied());
                if deliveries.failed_from(self.cursor).next().is_some() {
                    self.retry_at = Some(cx.now.mono + SINGLE_RETRY_DELAY);
                }
            }
            _ => self.retry_later(
                cx,
                "the leader of the dead-letter topic's partition cannot be reached".to_owned(),
            ),
        }
    }

    fn retry_later(&mut self, cx: &Context<'_>, problem: String) {
        (self.problem, self.retry_at) = (Some(problem), Some(cx.now.mono + RETRY_DELAY));
    }
}

/// A failed record's offset and delivery count, and why it has failed.
type Failure = (Offset, u16, DeadLetterCause);

struct LetterBatch<'a> {
    errors: &'a SortedMap<Offset, Arc<str>>,
    builder: BatchBuilder,
    bytes_max: usize,
    offsets: Vec<Offset>,
    incomplete: u64,
}

impl LetterBatch<'_> {
    /// Adds letters until the batch is full or a record is not cached.
    fn fill(&mut self, cx: &Context<'_>, key: &Key, cache: &Cache, failures: impl Iterator<Item = Failure>) {
        let mut failures = failures.peekable();
        while let Some(&(first, ..)) = failures.peek() {
            let (end, omitted) = match cache.get(first) {
                _ if !cx.settings.copies_record => {
                    (first.plus(1), "errors.deadletterqueue.copy.record.enable is false")
                }
                None => return,
                Some((end, Content::Expired)) => (end, "retention has removed the record"),
                Some((end, Content::Gap | Content::Compacted)) => (end, "compaction has removed the record"),
                Some((end, Content::Records { batch, .. })) => {
                    let reader = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX);
                    for record in reader.iter().flat_map(RecordReader::records).map_while(Result::ok) {
                        if let Some(failure) = failures.next_if(|&(offset, ..)| offset == record.offset)
                            && !self.add(cx, key, failure, Ok(record))
                        {
                            return;
                        }
                    }
                    (end, "the record cannot be decoded")
                }
            };
            while let Some(failure) = failures.next_if(|&(offset, ..)| offset < end) {
                if !self.add(cx, key, failure, Err(omitted)) {
                    return;
                }
            }
        }
    }

    /// Adds a letter with its record, or with the reason for omitting that. Returns whether it fits; the first always does.
    fn add(
        &mut self,
        cx: &Context<'_>,
        source: &Key,
        (offset, count, cause): Failure,
        record: Result<Record<'_>, &str>,
    ) -> bool {
        let is_incomplete = record.is_err() && cx.settings.copies_record;
        let (key, value, mut headers) = match record {
            Ok(Record { key, value, headers, .. }) => {
                // A record that was a dead letter before gets only the new description.
                (
                    key,
                    value,
                    headers_of_copy(
                        headers.filter(|(name, _)| !name.starts_with(dead_letter::PREFIX.as_bytes())),
                    ),
                )
            }
            Err(why) => (None, None, vec![(dead_letter::OMITTED.as_bytes(), Some(why.as_bytes()))]),
        };
        let message = match cause {
            DeadLetterCause::Rejected => "a worker rejected the record",
            DeadLetterCause::Exhausted => "the record reached the delivery limit",
        };
        let numbers = [source.partition.index.to_string(), offset.to_string(), count.to_string()];
        let description: [(&str, &str); 6] = [
            (dead_letter::TOPIC, cx.log.topic),
            (dead_letter::PARTITION, &numbers[0]),
            (dead_letter::OFFSET, &numbers[1]),
            (dead_letter::GROUP, &source.group),
            (dead_letter::DELIVERY_COUNT, &numbers[2]),
            (dead_letter::MESSAGE, message),
        ];
        // The topic may be another by the time the letter is sent back.
        let id = source.partition.topic.to_string();
        let optional = [
            // It may quote the record, and a topic of letters without records inherits no ACLs.
            (
                dead_letter::WORKER_ERROR,
                self.errors.get(&offset).filter(|_| cx.settings.copies_record).map(|error| &**error),
            ),
            (dead_letter::TOPIC_ID, Some(&*id)),
            (dead_letter::INHERITED, cx.log.originals),
            (dead_letter::ENCRYPTED, cx.log.is_encrypted.then_some("on")),
        ];
        let optional = optional.into_iter().filter_map(|(name, text)| Some((name, text?)));
        headers.extend(
            description
                .into_iter()
                .chain(optional)
                .map(|(name, text)| (name.as_bytes(), Some(text.as_bytes()))),
        );
        let fields = headers.iter().copied().chain([(key.unwrap_or_default(), value)]);
        let bytes: usize = fields
            .map(|(name, value)| name.len() + value.map_or(0, <[u8]>::len) + FIELD_OVERHEAD_BYTES)
            .sum();
        let fits = self.builder.is_empty() || self.builder.size_estimate_bytes() + bytes <= self.bytes_max;
        if fits {
            // With the record's own timestamp, retention could remove the letter at once.
            self.builder.append(cx.now.wall, key, value, &headers);
            self.offsets.push(offset);
            self.incomplete += u64::from(is_incomplete);
        }
        fits
    }
}
