//! Keeps conditions and delivery times from being ignored. A topic that lacks their setting rejects them, so the leader that has enforced
//! them stores them in a form that clients can forward to any topic.

use bytes::Bytes;
use ringmain_metadata::config::MAX_MESSAGE_BYTES_LIMIT;
use ringmain_metadata::config::keyed::{Conditions, KeySettings};
use ringmain_wire::batch::{
    BatchBuilder, BatchError, BatchHeader, DECOMPRESSED_BYTES_MAX, Record, RecordReader,
};
use ringmain_wire::conditions::{PASSED, is_condition, is_new_schedule, is_passed, mark_schedule};

use crate::scan::Invalid;

/// Returns why a topic with these settings would ignore a header of a record.
pub fn find_ignored(settings: KeySettings, record: &Record<'_>) -> Option<Invalid> {
    if settings.conditions == Conditions::Off && record.headers.clone().any(|(name, _)| is_condition(name)) {
        Some(Invalid::ConditionsOff)
    } else if !settings.has_schedules && is_new_schedule(record.headers.clone()) {
        Some(Invalid::SchedulesOff)
    } else {
        None
    }
}

/// Returns a valid produced batch as a topic with these settings stores it: its conditions are renamed, and its schedules marked.
///
/// # Errors
/// Returns an error if that makes it too large for any topic.
pub fn to_stored(settings: KeySettings, batch: &[u8]) -> Result<(BatchHeader, Bytes), BatchError> {
    let reader = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX)?;
    let header = reader.header();
    let (mut builder, mut headers) = (BatchBuilder::new(header.codec()?), Vec::new());
    builder.set_producer(header.producer, header.producer_epoch, header.base_sequence);
    if header.is_transactional() {
        builder.set_transactional();
    }
    for record in reader.records() {
        let record = record?;
        headers.clear();
        headers.extend(record.headers.clone());
        if settings.conditions != Conditions::Off && headers.iter().any(|it| is_condition(it.0)) {
            headers.retain(|it| !is_passed(it.0));
            for (name, _) in &mut headers {
                if let Some(&(_, passed)) = PASSED.iter().find(|it| it.0.as_bytes() == *name) {
                    *name = passed.as_bytes();
                }
            }
        }
        if settings.has_schedules {
            mark_schedule(&mut headers);
        }
        builder.append(record.timestamp, record.key, record.value, &headers);
    }
    let too_large = |bytes: usize, bytes_max: usize| {
        let size = |bytes| u32::try_from(bytes).unwrap_or(u32::MAX);
        let error = BatchError::TooLarge { batch_bytes: size(bytes), batch_bytes_max: size(bytes_max) };
        if bytes > bytes_max { Err(error) } else { Ok(()) }
    };
    too_large(builder.size_estimate_bytes(), DECOMPRESSED_BYTES_MAX)?;
    let batch = builder.finish()?;
    too_large(batch.len(), MAX_MESSAGE_BYTES_LIMIT as usize)?;
    Ok((BatchHeader::parse(&batch)?, batch))
}
