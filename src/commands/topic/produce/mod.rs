//! `topic produce`: sends input lines as records and waits until each is acknowledged.

mod arguments;
mod conditional;
mod exported;
mod input;
mod limits;
mod outstanding;
mod record;
mod repartition;
mod report;
mod splitter;
mod tally;
mod transaction;
mod typed;

use std::io::{IsTerminal, stdin, stdout};
use std::time::Duration;

use ringmain_client::{
    Acks, AppendError, Client, ClientError, Codec, Delivered, PendingDelivery, ProduceRecord, Producer,
    ProducerConfig, Transaction,
};
use ringmain_metadata::config::SettingsInForce;
use ringmain_wire::batch::refused_records;
use ringmain_wire::conditions::{headers_of_copy, is_condition};
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::keys::KeyFeatures;
use ringmain_wire::native::messages::TopicDescription;
use tokio::time::Interval;

pub(crate) use self::arguments::ProduceArguments;
use ringmain_wire::plural::counted;

use self::conditional::ConditionalBatch;
use self::exported::{ImportedRecord, Lines, is_exported};
use self::input::{Input, InputEvent};
use self::limits::{BatchLimit, record_bytes};
use self::outstanding::Outstanding;
use self::record::{BorrowedHeaders, RecordRules};
use self::repartition::Repartitioner;
use self::report::Report;
use self::splitter::{Splitter, TooLong};
use self::tally::Tally;
use self::typed::looks_like_record;
use super::unknown::explain;
use crate::clock;
use crate::common::Format;
use crate::failure::{EXIT_FAILED, Failure, note};
use crate::output::{PROGRESS_INTERVAL, Progress, bar, stdout_closed};
use crate::session::{Interrupts, reporting_silence, with_client};

/// The default delivery timeout of a record, including retries across broker restarts.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(120);
/// How long an interrupted command waits for in-flight records.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Short enough for interactive input, long enough to fill batches from a pipe.
const LINGER: Duration = Duration::from_millis(5);
/// The largest record, and so the longest line.
const RECORD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The number of lines checked for JSON records that would be sent as plain values. A number or a comment may precede them.
const JSON_DETECTION_LINES: u32 = 1_000;
/// The longest line that may be an exported record. Some characters take six bytes in JSON, and each header adds field names.
const EXPORTED_BYTES_MAX: usize = 8 * RECORD_BYTES_MAX;
/// The memory limit for in-flight records.
const BUFFER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The number of records that may be in flight at first. Each acknowledgement adds one, so that little of a faulty input is sent.
const WINDOW_RECORDS_MIN: u64 = 1_000;

/// Produces all input.
pub(super) fn run(arguments: &ProduceArguments, format: Format) -> Result<(), Failure> {
    if arguments.report && arguments.acks() == Acks::None {
        return Err(Failure::usage(
            "--report prints what was acknowledged, but --acks 0 asks for no acknowledgement",
        ));
    }
    if arguments.transactional_id.is_some() && arguments.acks() != Acks::All {
        return Err(Failure::usage("--transactional-id goes with --acks all only"));
    }
    if arguments.expect().is_some() && arguments.acks() != Acks::All {
        return Err(Failure::usage("a condition goes with --acks all only"));
    }
    let report = if arguments.report { Some(Report::new(format)?) } else { None };
    let rules = arguments.rules();
    let headers = rules.borrow_headers();
    with_client(&arguments.broker, async |client| {
        let mut pieces = input::open(&arguments.files)?;
        let described = describe(&client, arguments).await?;
        let limit = BatchLimit::of(&described);
        let settings =
            SettingsInForce::of(&described.configs.into_iter().map(|it| (it.key, it.value)).collect());
        client
            .require_features(&arguments.topic, &KeyFeatures::needed_by(headers.iter().map(|it| it.0)))
            .await?;
        let mut holder = None;
        let mut transaction = None;
        if let Some(id) = &arguments.transactional_id {
            let timeout = arguments.transaction_timeout.unwrap_or(transaction::TIMEOUT_DEFAULT);
            let producer =
                client.transactional_producer(id, timeout, producer_config(arguments, limit)).await?;
            transaction = Some(holder.insert(producer).begin().await?);
        }
        let mut production = ProduceRun {
            transaction,
            conditional: arguments.expect().map(ConditionalBatch::new),
            repartitioner: settings.keys.has_index.then(Repartitioner::default),
            topic: &arguments.topic,
            limit,
            needs_keys: settings.is_compacted(),
            arguments,
            tally: Tally::default(),
            earliest_failure: None,
            producer: client.producer(producer_config(arguments, limit)),
            rules: &rules,
            headers: &headers,
            lines: arguments.lines(),
            detection_lines_left: if arguments.lines() == Lines::Undetected {
                JSON_DETECTION_LINES
            } else {
                0
            },
            line: 0,
            outstanding: Outstanding::new(),
            report,
            format,
            interrupts: Interrupts::listen()?,
            // Do not disturb interactive input or a report on the terminal.
            progress: Progress::new(!(stdin().is_terminal() || arguments.report && stdout().is_terminal())),
            progress_due: tokio::time::interval(PROGRESS_INTERVAL),
            input_bytes: input::known_bytes(&arguments.files),
            read_bytes: 0,
            accepted: 0,
            acked: 0,
        };
        Interrupts::exit_after_grace()?;
        let may_be_exported = match arguments.lines() {
            Lines::Records => true,
            lines => format == Format::Json && lines == Lines::Undetected,
        };
        let line_bytes_max = if may_be_exported { EXPORTED_BYTES_MAX } else { RECORD_BYTES_MAX };
        let splitter = Splitter::new(arguments.delimiter(), line_bytes_max);
        let work = async {
            let ending = match production.read(&mut pieces, splitter).await {
                Ok(()) => StopReason::InputDone,
                Err(ending) => ending,
            };
            if let (Some(batch), StopReason::InputDone) = (production.conditional.take(), &ending) {
                return production.append_if(&client, batch).await;
            }
            match production.transaction.take() {
                Some(transaction) => production.commit_or_abort(transaction, ending).await,
                None => production.complete(ending).await,
            }
        };
        reporting_silence(&client, format, work).await
    })
}

/// Looks up the topic. This happens before any input is read, so that a wrong name is reported immediately.
async fn describe(client: &Client, arguments: &ProduceArguments) -> Result<TopicDescription, Failure> {
    let described = match client.describe_topic(&arguments.topic).await {
        Ok(described) => described,
        Err(error) => return Err(explain(client, &arguments.topic, error).await),
    };
    if let Some(partition) = arguments.partition {
        client.topic(&arguments.topic).await?.partition(PartitionIndex(partition))?;
    }
    Ok(described)
}

fn producer_config(arguments: &ProduceArguments, limit: BatchLimit) -> ProducerConfig {
    ProducerConfig {
        acks: arguments.acks(),
        codec: arguments.codec(),
        linger: LINGER,
        batch_bytes: ProducerConfig::default().batch_bytes.min(limit.records_bytes_max()),
        record_bytes_max: RECORD_BYTES_MAX,
        buffer_bytes_max: BUFFER_BYTES_MAX,
        // With a transaction the ordinary producer is idle and needs no producer id.
        idempotent: arguments.transactional_id.is_none(),
        delivery_timeout: arguments.broker.timeout.unwrap_or(TIMEOUT_DEFAULT),
    }
}

/// The reason why reading the input stopped.
enum StopReason {
    InputDone,
    Interrupted,
    Failed(Failure),
}

/// The context kept for an in-flight record.
struct InFlightRecord {
    /// The record's line in the input, starting at 1.
    line: u64,
    /// The size of its key, value and headers.
    bytes: usize,
    /// Its value, if `--report` needs it.
    reported: Option<Option<Vec<u8>>>,
}

/// A record's outcome.
type Outcome = (Result<Delivered, ClientError>, InFlightRecord);

/// The state of one run of the command.
struct ProduceRun<'a> {
    topic: &'a str,
    limit: BatchLimit,
    /// Whether the topic is compacted.
    needs_keys: bool,
    arguments: &'a ProduceArguments,
    tally: Tally,
    /// The line, size and error of the earliest record that failed after it was sent. Partitions respond in any order.
    earliest_failure: Option<(u64, usize, ClientError)>,
    producer: Producer,
    /// If present, records are sent through this instead of the producer.
    transaction: Option<Transaction<'a>>,
    /// If present, records are collected in this instead.
    conditional: Option<ConditionalBatch>,
    /// Present if the topic has a key index.
    repartitioner: Option<Repartitioner>,
    rules: &'a RecordRules,
    headers: &'a BorrowedHeaders<'a>,
    lines: Lines,
    /// The number of lines still to be checked for unannounced JSON records.
    detection_lines_left: u32,
    /// The current line number, starting at 1.
    line: u64,
    outstanding: Outstanding<PendingDelivery, InFlightRecord>,
    report: Option<Report>,
    format: Format,
    interrupts: Interrupts,
    progress: Progress,
    progress_due: Interval,
    /// The total size of the input, if known.
    input_bytes: Option<u64>,
    read_bytes: u64,
    /// The number of records that the producer accepted.
    accepted: u64,
    /// The number of records that were acknowledged.
    acked: u64,
}

impl ProduceRun<'_> {
    /// Reads and sends the input until it ends or something fails.
    async fn read(&mut self, pieces: &mut Input, mut splitter: Splitter) -> Result<(), StopReason> {
        let mut stdout_closed = std::pin::pin!(stdout_closed());
        loop {
            tokio::select! {
                biased;
                () = self.interrupts.next() => return Err(StopReason::Interrupted),
                () = &mut stdout_closed, if self.report.is_some() => {
                    return Err(StopReason::Failed(Failure::StdoutClosed));
                }
                _ = self.progress_due.tick() => self.show_progress(),
                outcome = self.outstanding.next() => self.record_outcome(outcome)?,
                ending = transaction::failed(self.transaction.as_ref()) => return Err(ending),
                piece = pieces.recv() => match piece {
                    Some(InputEvent::Bytes(bytes)) => {
                        self.read_bytes += bytes.len() as u64;
                        splitter.push(&bytes);
                        while let Some(line) = splitter.next().map_err(|TooLong| self.too_long())? {
                            self.take(line).await?;
                        }
                    }
                    Some(InputEvent::EndOfFile) => {
                        if let Some(line) = splitter.finish() {
                            self.take(line).await?;
                        }
                    }
                    Some(InputEvent::Failed(failure)) => return Err(StopReason::Failed(failure)),
                    None => return Ok(()),
                },
            }
        }
    }

    /// Converts one line to a record and sends it.
    async fn take(&mut self, line: &[u8]) -> Result<(), StopReason> {
        self.line += 1;
        if self.lines == Lines::Undetected {
            self.lines = self.detect_line_format(line);
        }
        let record = match self.lines {
            Lines::Records => {
                match ImportedRecord::read(line).map_err(|problem| self.invalid_record_error(&problem))? {
                    None => return Ok(()),
                    record => record,
                }
            }
            Lines::Plain | Lines::Undetected => None,
        };
        if let Some(mut record) = record {
            if let Some(repartitioner) = &mut self.repartitioner {
                repartitioner.apply(&mut record, self.line).map_err(StopReason::Failed)?;
            }
            let mut headers = record.borrow_headers();
            if headers.iter().any(|(name, _)| name.starts_with(b"ringmain.")) && is_exported(line) {
                headers = headers_of_copy(headers.into_iter());
            } else if headers.iter().any(|(name, _)| is_condition(name)) {
                let problem = "it has a condition in its headers; use --expect-offset or --expect-key-offset";
                return Err(self.invalid_record_error(problem));
            }
            return self.send(&record.record(self.rules.partition, &headers, clock::now())).await;
        }
        if self.detection_lines_left > 0 {
            self.detection_lines_left -= 1;
            if looks_like_record(line) {
                self.detection_lines_left = 0;
                let message = "the input looks like records in JSON, and each line of it becomes a value as it is; --input json makes \
                             records of them, and --input lines says that this is meant";
                note(self.format, "input", message);
            }
        }
        let (rules, headers) = (self.rules, self.headers);
        self.send(&rules.record(line, headers, clock::now())).await
    }

    /// Determines the input format from the first line.
    fn detect_line_format(&self, line: &[u8]) -> Lines {
        if self.format == Format::Json && is_exported(line) { Lines::Records } else { Lines::Plain }
    }

    fn invalid_record_error(&self, problem: &str) -> StopReason {
        StopReason::Failed(Failure::failed("input", format!("line {} is no record: {problem}", self.line)))
    }

    /// Passes one record to the producer, handling outcomes while it waits.
    async fn send(&mut self, record: &ProduceRecord<'_>) -> Result<(), StopReason> {
        let (line, bytes) = (self.line, record_bytes(record));
        self.check(record, bytes).map_err(StopReason::Failed)?;
        if let Some(batch) = &mut self.conditional {
            return batch.push(record, bytes);
        }
        if self.transaction.is_some() {
            return self.send_in_transaction(record, bytes).await;
        }
        while self.outstanding.len() as u64 >= WINDOW_RECORDS_MIN + self.acked {
            tokio::select! {
                biased;
                () = self.interrupts.next() => return Err(StopReason::Interrupted),
                _ = self.progress_due.tick() => self.show_progress(),
                outcome = self.outstanding.next() => self.record_outcome(outcome)?,
            }
        }
        let pending = loop {
            match self.producer.try_send(self.topic, record) {
                Ok(pending) => break pending,
                Err(AppendError::Refused(error)) => return Err(self.refused(error, line, bytes)),
                Err(AppendError::Full | AppendError::AwaitingMetadata) => {}
            }
            tokio::select! {
                biased;
                () = self.interrupts.next() => return Err(StopReason::Interrupted),
                _ = self.progress_due.tick() => self.show_progress(),
                // A completed record frees buffer space.
                outcome = self.outstanding.next() => self.record_outcome(outcome)?,
                sent = self.producer.send(self.topic, record) => {
                    break sent.map_err(|error| self.refused(error, line, bytes))?;
                }
            }
        };
        let reported = self.report.is_some().then(|| record.value.map(<[u8]>::to_vec));
        self.accepted += 1;
        self.tally.handle_sent(line);
        self.outstanding.push(pending, InFlightRecord { line, bytes, reported });
        while let Some(outcome) = self.outstanding.take() {
            self.record_outcome(outcome)?;
        }
        Ok(())
    }

    /// Refuses what the broker is sure to refuse, so that no later line is sent.
    fn check(&self, record: &ProduceRecord<'_>, bytes: usize) -> Result<(), Failure> {
        if self.needs_keys && record.key.is_none() {
            let message =
                format!("line {} has no key, which the compacted topic {} needs", self.line, self.topic);
            return Err(Failure::failed(ErrorCode::InvalidBatch.name(), message));
        }
        if self.arguments.codec() == Codec::None && self.limit.is_exceeded_by(bytes) {
            return Err(self.limit.too_large(self.topic, self.line, bytes));
        }
        Ok(())
    }

    fn record_outcome(&mut self, (outcome, sent): Outcome) -> Result<(), StopReason> {
        let InFlightRecord { line, bytes, reported } = sent;
        if let Err(error) = &outcome {
            self.tally.handle_failed(line, error.may_have_happened());
            if self.earliest_failure.as_ref().is_none_or(|(earliest, ..)| line < *earliest) {
                self.earliest_failure = Some((line, bytes, error.clone()));
            }
        }
        let delivered = outcome.map_err(|error| self.refused(error, line, bytes))?;
        self.acked += 1;
        if let (Some(report), Some(value)) = (&mut self.report, reported)
            && let Err(failure) = report.write(&delivered, value.as_deref())
        {
            // Report the failure only once. In-flight records are still delivered.
            self.report = None;
            return Err(StopReason::Failed(failure));
        }
        Ok(())
    }

    fn refused(&self, error: ClientError, line: u64, bytes: usize) -> StopReason {
        StopReason::Failed(match error.code() {
            ErrorCode::MessageTooLarge => self.limit.too_large(self.topic, line, bytes),
            ErrorCode::InvalidBatch | ErrorCode::InvalidTimestamp => {
                // The user has never seen the batch that the broker's message refers to.
                let text = error.to_string();
                let with_count = refused_records(&text).and(text.rsplit_once("; "));
                let reason = with_count.map_or(text.as_str(), |(reason, _)| reason);
                let message = match reason.strip_prefix("record 0 of the batch") {
                    Some(fault) => format!("line {line}{fault}"),
                    None => format!("line {line} is refused: {reason}"),
                };
                Failure::from_message(EXIT_FAILED, error.code().name(), &message)
            }
            _ => error.into(),
        })
    }

    /// Waits for in-flight records and returns the command's result.
    async fn complete(mut self, mut ending: StopReason) -> Result<(), Failure> {
        let read_all = matches!(ending, StopReason::InputDone);
        if !matches!(ending, StopReason::Interrupted)
            && let Err(later) = self.collect().await
        {
            // Report the first failure. A closed stdout does not count as one.
            let has_failed =
                matches!(&ending, StopReason::Failed(failure) if *failure != Failure::StdoutClosed);
            if !has_failed || matches!(later, StopReason::Interrupted) {
                ending = later;
            }
        }
        if matches!(ending, StopReason::Interrupted) {
            // Ignore a timeout, second interrupt or failure: the tally shows the result.
            let _ = tokio::time::timeout(INTERRUPT_TIMEOUT, self.collect()).await;
        }
        if let (StopReason::Failed(_), Some((line, bytes, error))) = (&ending, self.earliest_failure.take()) {
            ending = self.refused(error, line, bytes);
        }
        let failure = match ending {
            StopReason::InputDone => return Ok(()),
            StopReason::Interrupted => Failure::failed("interrupted", "interrupted"),
            StopReason::Failed(Failure::StdoutClosed) if read_all && self.acked == self.accepted => {
                return Err(Failure::StdoutClosed);
            }
            // The report has no reader, but the records were still meant to be sent, so this is a failure.
            StopReason::Failed(Failure::StdoutClosed) => {
                Failure::failed("stdout_closed", "stdout was closed")
            }
            StopReason::Failed(failure) => failure,
        };
        self.outstanding.companions().for_each(|sent| self.tally.handle_failed(sent.line, true));
        let state = if self.arguments.acks() == Acks::None { "sent" } else { "stored" };
        let counting = if self.arguments.files.len() > 1 { " (counted across all files)" } else { "" };
        Err(failure.followed_by(&format!("; {}{counting}", self.tally.describe(state))))
    }

    /// Waits for all in-flight records. Returns the first failure at the end, or an interrupt immediately.
    async fn collect(&mut self) -> Result<(), StopReason> {
        let mut collected = Ok(());
        while self.outstanding.len() > 0 {
            tokio::select! {
                biased;
                () = self.interrupts.next() => return Err(StopReason::Interrupted),
                _ = self.progress_due.tick() => self.show_progress(),
                outcome = self.outstanding.next() => {
                    let handled = self.record_outcome(outcome);
                    if collected.is_ok() {
                        collected = handled;
                    }
                }
            }
        }
        collected
    }

    fn show_progress(&self) {
        let Self { topic, acked, accepted, .. } = self;
        let read = bar(self.read_bytes, self.input_bytes);
        let records = counted(*accepted, "record");
        if self.transaction.is_some() {
            return self.progress.show(&format!("{topic}: {records} in the transaction{read}"));
        }
        self.progress.show(&format!("{topic}: {acked} of {records} acknowledged{read}"));
    }

    fn too_long(&self) -> StopReason {
        let line = self.line + 1;
        StopReason::Failed(
            Failure::failed(
                "message_too_large",
                format!("line {line} is longer than {RECORD_BYTES_MAX} bytes"),
            )
            .hint("if its end was not recognised: -D names what ends a record"),
        )
    }
}
