//! Validates the records of a produced batch: consumers must be able to read every one, and each must follow its topic's rules.

use ringmain_hot::keys::Sample;
use ringmain_keys::{Invalid, Scan, find_ignored};
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_schemas::validation::{Check, LOADING, Subscription, Validator, Violation};
use ringmain_shard::compaction::DECOMPRESSED_BYTES_MAX;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::{Mono, Now};
use ringmain_traces::SampleCollector;
use ringmain_wire::batch::{
    BatchError, BatchHeader, HEADER_BYTES, Record, RecordCheck, RecordFacts, refusal_message,
};
use ringmain_wire::ids::{PartitionId, TimestampMs};

use super::{PartError, RefusedRecord};
use crate::host::components::{DataPath, ShardState};
use crate::keys::rules_of;
use ringmain_metadata::timestamps::{TimestampLimits, WrongTime};

/// Maximum number of rejected records listed individually; more are only counted. Keeps the error no larger than a small batch.
const LISTED_REJECTIONS_MAX: usize = 1_000;
/// At most one record is listed per this many bytes of the batch: a request may have a hundred thousand small batches with hundreds of
/// records.
const BYTES_PER_LISTED_REJECTION: usize = 32;
/// Records rarely compress better than this ratio.
const TYPICAL_COMPRESSION_RATIO: usize = 16;
/// Bytes beyond that ratio to which all batches that arrive together may decompress. Without this limit, a small request with hostile
/// batches could stall a shard for seconds.
const SPARE_BYTES: usize = 16 << 20;

/// A topic's requirements for each record.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordRules<'a> {
    /// The topic is compacted, so every record needs a key.
    pub(super) needs_keys: bool,
    /// `None` if the broker assigns the timestamps.
    pub(super) times: Option<TimestampLimits>,
    /// What decides on the headers of conditions and schedules.
    pub(super) topic: Option<(&'a Catalog, &'a Topic)>,
}

/// The checks that only some topics have.
pub(super) struct FurtherChecks<'a> {
    keys: Option<&'a mut Scan>,
    schemas: Option<Check<'a>>,
}

/// Validates the records of one batch at a time.
#[derive(Debug, Default)]
pub(crate) struct RecordValidator {
    check: RecordCheck,
    sample: Sample,
    /// Set if the node has the service of the schema registry.
    pub(crate) schemas: Option<Box<Validator>>,
    /// When the last batch arrived, and how much of [`SPARE_BYTES`] the batches of that instant have left.
    spare: Option<(Mono, usize)>,
    /// Selects the records whose traces are recorded.
    pub(super) trace_sampler: SampleCollector,
}

/// Why a readable record is invalid.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The offset delta is wrong; consumers skip records whose offset they have already seen.
    Position {
        offset_delta: u32,
    },
    Key,
    Time(WrongTime),
    Keyed(Invalid),
    Schema(Violation),
}

/// The readable but rejected records of a batch.
#[derive(Debug)]
struct RejectedRecords {
    listed: Vec<RefusedRecord>,
    listed_max: usize,
    count: usize,
    /// At least one was rejected for its timestamp.
    by_time: bool,
}

impl RecordValidator {
    /// Returns a sample of the keys of the last validated batch.
    pub(crate) fn sample(&self) -> &Sample {
        &self.sample
    }

    /// Returns the size that the last validated batch has without compression, if it is compressed.
    pub(super) fn uncompressed_bytes(&self) -> Option<usize> {
        Some(self.check.decompressed_bytes()).filter(|&bytes| bytes > 0).map(|bytes| HEADER_BYTES + bytes)
    }

    /// Validates the records of a batch that arrived at `now` and whose header and checksum are valid. Returns their largest timestamp.
    ///
    /// # Errors
    /// Returns an error if the records do not match the header, cannot be read, or break the rules; the error lists those that break the
    /// rules.
    pub(super) fn evaluate(
        &mut self,
        now: Mono,
        batch: &[u8],
        rules: &RecordRules<'_>,
        mut further: Option<&mut FurtherChecks<'_>>,
    ) -> Result<TimestampMs, PartError> {
        let spare_bytes = self.spare.filter(|(since, _)| *since == now).map_or(SPARE_BYTES, |(_, left)| left);
        let usual_bytes = batch.len().saturating_mul(TYPICAL_COMPRESSION_RATIO);
        let bytes_max = (usual_bytes + spare_bytes).min(DECOMPRESSED_BYTES_MAX);
        let mut refused = RejectedRecords::of(batch);
        self.sample.begin(BatchHeader::parse(batch).map_or(0, |header| header.records));
        let newest = self.check.check_whole(batch, bytes_max, |record, whole| {
            self.sample.offer(record.position, whole.key, whole.value);
            if whole.headers.len() > 0 {
                self.trace_sampler.look(record.position, &whole.headers);
                if whole.headers.has_reserved()
                    && let Some(invalid) = rules.find_ignored_header(whole.clone())
                {
                    return refused.add(record.position, Fault::Keyed(invalid));
                }
            }
            if let Some(fault) = rules.find_fault(record) {
                refused.add(record.position, fault);
            } else if let Some(Err(fault)) = further.as_mut().map(|it| it.add(record.position, whole)) {
                refused.add(record.position, fault);
            }
        });
        let is_too_large = matches!(newest, Err(BatchError::Decompressed { .. }));
        let taken_bytes = if is_too_large { bytes_max } else { self.check.decompressed_bytes() };
        self.spare = Some((now, spare_bytes - taken_bytes.saturating_sub(usual_bytes).min(spare_bytes)));
        match newest {
            Ok(newest) => refused.into_error().map_or(Ok(newest), Err),
            // The batch may be accepted when it arrives alone.
            Err(_) if is_too_large && spare_bytes < SPARE_BYTES => Err(Reason::OverBudget.into()),
            Err(error) => Err(refuse_batch(error)),
        }
    }
}

impl DataPath {
    /// Lets topics validate their records against the schema registry.
    pub fn subscribe_to_schemas(&mut self, subscription: Subscription) {
        self.record_validator.schemas = Some(Box::new(Validator::new(subscription)));
    }

    /// Like [`RecordValidator::evaluate`], for a topic with conditions, a key index or schemas.
    #[inline(never)]
    pub(super) fn evaluate_further(
        &mut self,
        now: Now,
        (state, topic, id): (&ShardState, &Topic, PartitionId),
        batch: &[u8],
        rules: &RecordRules<'_>,
    ) -> Result<TimestampMs, PartError> {
        let mut schemas = self.record_validator.schemas.take();
        // The leader validates a batch that is forwarded to it.
        let mut validator = schemas.as_mut().filter(|_| state.remote_leader(id) == Ok(None));
        let mut checks = FurtherChecks {
            keys: topic
                .settings_in_force()
                .keys
                .is_used()
                .then(|| self.keys.scan.begin(rules_of(state, topic, id))),
            schemas: validator.as_mut().and_then(|it| it.begin(&state.catalog, topic)),
        };
        let result = self.record_validator.evaluate(now.mono, batch, rules, Some(&mut checks));
        let findings = checks.schemas.map(|check| check.findings);
        let is_certain = validator
            .zip(findings)
            .is_none_or(|(it, findings)| it.finish(now.wall, &state.catalog, id, findings));
        self.record_validator.schemas = schemas;
        if is_certain { result } else { Err(PartError::because(Reason::OverBudget, LOADING.to_owned())) }
    }
}

impl FurtherChecks<'_> {
    #[inline(never)]
    fn add(&mut self, position: u32, record: &Record<'_>) -> Result<(), Fault> {
        self.keys.as_mut().map_or(Ok(()), |scan| scan.add(position, record)).map_err(Fault::Keyed)?;
        self.schemas.as_mut().map_or(Ok(()), |check| check.add(record)).map_err(Fault::Schema)
    }
}

impl RecordRules<'_> {
    #[inline(never)]
    #[expect(
        clippy::needless_pass_by_value,
        reason = "a reference would keep every record in memory instead of registers"
    )]
    fn find_ignored_header(&self, record: Record<'_>) -> Option<Invalid> {
        let (catalog, topic) = self.topic?;
        find_ignored(topic.settings_in_force().keys, &record)
            .filter(|_| !catalog.may_predate_upgrade(record.timestamp))
    }

    #[inline]
    fn find_fault(&self, record: RecordFacts) -> Option<Fault> {
        let RecordFacts { position, offset_delta, timestamp, has_key } = record;
        if offset_delta != position {
            return Some(Fault::Position { offset_delta });
        }
        if self.needs_keys && !has_key {
            return Some(Fault::Key);
        }
        self.times.as_ref()?.refuse(timestamp).map(Fault::Time)
    }
}

impl Fault {
    fn explain(self, record: u32) -> String {
        match self {
            Self::Position { offset_delta } => {
                format!("record {record} of the batch says that it is record {offset_delta}")
            }
            Self::Key => BatchError::KeyMissing { record }.to_string(),
            Self::Keyed(invalid) => format!("record {record} of the batch {invalid}"),
            Self::Schema(violation) => format!("record {record} of the batch {violation}"),
            Self::Time(time) => time.to_string(),
        }
    }
}

impl RejectedRecords {
    fn of(batch: &[u8]) -> Self {
        let listed_max = (batch.len() / BYTES_PER_LISTED_REJECTION).clamp(1, LISTED_REJECTIONS_MAX);
        Self { listed: Vec::new(), listed_max, count: 0, by_time: false }
    }

    #[cold]
    fn add(&mut self, position: u32, fault: Fault) {
        self.count += 1;
        self.by_time |= matches!(fault, Fault::Time(_));
        if self.listed.len() < self.listed_max {
            self.listed.push(RefusedRecord { position, reason: fault.explain(position) });
        }
    }

    fn into_error(self) -> Option<PartError> {
        let message = refusal_message(&self.listed.first()?.reason, self.count);
        let code = if self.by_time { Reason::InvalidTimestamp } else { Reason::InvalidBatch };
        Some(PartError { records: self.listed, ..PartError::because(code, message) })
    }
}

/// Converts a batch format error into the error reported to clients.
pub(super) fn refuse_batch(error: BatchError) -> PartError {
    let code = match error {
        BatchError::Crc { .. } => Reason::CorruptBatch,
        // The Java producer then resends its records in smaller batches.
        BatchError::TooLarge { .. } | BatchError::Decompressed { .. } => Reason::MessageTooLarge,

        _ => Reason::InvalidBatch,
    };
    PartError::because(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::config::TopicSettings;
    use ringmain_wire::batch::{BatchBuilder, Codec};

    use super::*;

    const NOW: i64 = 1_000_000;
    const TAKES_ALL: RecordRules<'static> = RecordRules { needs_keys: false, times: None, topic: None };

    /// Builds a batch of records with the given timestamps. `has_key` selects the records that have a key.
    fn batch(codec: Codec, times: &[i64], has_key: impl Fn(usize) -> bool) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        for (index, &time) in times.iter().enumerate() {
            let key = has_key(index).then_some(&b"k"[..]);
            builder.append(TimestampMs(time), key, Some(b"v"), &[]);
        }
        builder.finish().unwrap().to_vec()
    }

    fn positions(error: &PartError) -> Vec<u32> {
        error.records.iter().map(|record| record.position).collect()
    }

    #[test]
    fn the_newest_time_is_that_of_the_records() {
        for codec in Codec::ALL {
            let batch = batch(codec, &[5, 9, -1, 7], |_| false);
            assert_eq!(
                RecordValidator::default().evaluate(Mono(1), &batch, &TAKES_ALL, None),
                Ok(TimestampMs(9)),
                "{codec}"
            );
        }
    }

    #[test]
    fn every_record_that_is_refused_is_named() {
        let settings = TopicSettings { timestamp_after_max_ms: 100, ..TopicSettings::default() };
        let times = TimestampLimits::of(&settings, TimestampMs(NOW));
        let mut evaluator = RecordValidator::default();
        let mut refused = |rules: RecordRules<'_>, times: &[i64]| {
            evaluator
                .evaluate(Mono(1), &batch(Codec::Lz4, times, |position| position != 1), &rules, None)
                .unwrap_err()
        };
        let keyless = refused(RecordRules { needs_keys: true, times, topic: None }, &[0, 0, 0]);
        assert_eq!((keyless.reason, positions(&keyless)), (Reason::InvalidBatch, vec![1]));
        assert_eq!(keyless.message.as_ref(), Some(&keyless.records[0].reason));
        let both = refused(RecordRules { needs_keys: true, times, topic: None }, &[0, NOW, NOW + 101]);
        assert_eq!((both.reason, positions(&both)), (Reason::InvalidTimestamp, vec![1, 2]));
    }

    #[test]
    fn reported_record_errors_are_limited_to_fit_a_response() {
        let rules = RecordRules { needs_keys: true, ..TAKES_ALL };
        let refused = |codec| {
            let batch = batch(codec, &vec![0; 5 * LISTED_REJECTIONS_MAX], |_| false);
            let error = RecordValidator::default().evaluate(Mono(1), &batch, &rules, None).unwrap_err();
            let message = error.message.unwrap();
            assert!(message.ends_with("; 4999 more are refused"), "{message}");
            (error.records.len(), batch.len())
        };
        assert_eq!(refused(Codec::None).0, LISTED_REJECTIONS_MAX);
        let (listed, batch_bytes) = refused(Codec::Zstd);
        assert!(
            (1..=batch_bytes / BYTES_PER_LISTED_REJECTION).contains(&listed),
            "{listed} of {batch_bytes} bytes"
        );
    }

    #[test]
    fn decompression_of_batches_arriving_together_is_limited_by_the_shard_budget() {
        let bomb = |value_bytes| {
            let mut builder = BatchBuilder::new(Codec::Zstd);
            builder.append(TimestampMs(0), None, Some(&vec![0; value_bytes]), &[]);
            builder.finish().unwrap()
        };
        let (large, larger) = (bomb(SPARE_BYTES / 2), bomb(SPARE_BYTES + (1 << 20)));
        let mut evaluator = RecordValidator::default();
        let mut code = |now, batch: &[u8]| {
            evaluator.evaluate(Mono(now), batch, &TAKES_ALL, None).err().map(|error| error.reason)
        };
        assert_eq!(code(1, &larger), Some(Reason::MessageTooLarge));
        assert_eq!(code(2, &large), None);
        assert_eq!(code(2, &large), None, "less than is spare, with what is usual");
        assert_eq!(code(2, &large), Some(Reason::OverBudget), "it is sent again");
        assert_eq!(code(3, &large), None);
        let mut builder = BatchBuilder::new(Codec::Lz4);
        (0..40_000_u32).for_each(|number| {
            builder.append(TimestampMs(0), None, Some(&number.wrapping_mul(0x9e37_79b9).to_le_bytes()), &[]);
        });
        let usual = builder.finish().unwrap();
        assert_eq!(code(4, &larger), Some(Reason::MessageTooLarge));
        assert_eq!(code(4, &usual), None, "others do not suffer from that");
    }
}
