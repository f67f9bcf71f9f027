//! Reads single stored records.

use bytes::Bytes;
use ringmain_base::units::parse_rfc3339_ns;
use ringmain_wire::batch::{
    BatchBuilder, BatchError, Batches, Codec, DECOMPRESSED_BYTES_MAX, Record, RecordReader, stamp,
};
use ringmain_wire::conditions::DELIVER_AT;
use ringmain_wire::ids::{Offset, TimestampMs};

/// From 2001 to the year 10000. Smaller numbers are meant as seconds or as delays, and larger ones as microseconds or nanoseconds.
const PLAUSIBLE_MS: core::ops::Range<i64> = 1_000_000_000_000..253_402_300_800_000;
/// A larger record stays compressed, or it might not fit into a response.
const UNCOMPRESSED_BYTES_MAX: usize = 1 << 20;

/// Returns when a schedule is due, or `None` if it has no valid time. The last header counts.
pub fn due_time(record: &Record<'_>) -> Option<TimestampMs> {
    let (_, value) = record.headers.clone().filter(|(name, _)| *name == DELIVER_AT.as_bytes()).last()?;
    let text = str::from_utf8(value?).ok()?;
    if let Ok(ms) = text.parse() {
        return (ms == 0 || PLAUSIBLE_MS.contains(&ms)).then_some(TimestampMs(ms));
    }
    // Rounded up, so that no record is delivered early.
    (parse_rfc3339_ns(text)? + 999_999).div_euclid(1_000_000).try_into().ok().map(TimestampMs)
}

/// Returns a batch with only the record at `offset`, or `None` if the first of `batches` does not have it. Adds the bytes that it has
/// read and decompressed to `cost`.
///
/// # Errors
/// Returns an error if that batch cannot be read.
pub fn extract(batches: &[u8], offset: Offset, cost: &mut usize) -> Result<Option<Bytes>, BatchError> {
    let Some((_, batch)) = Batches::new(batches).next().transpose()? else { return Ok(None) };
    let mut decompressed = Vec::new();
    let record = RecordReader::in_buffer(batch, DECOMPRESSED_BYTES_MAX, &mut decompressed)
        .and_then(|it| copy_record(&it, offset));
    *cost += batch.len() + decompressed.len();
    record
}

fn copy_record(reader: &RecordReader<'_>, offset: Offset) -> Result<Option<Bytes>, BatchError> {
    let header = reader.header();
    let found = reader.records().find(|record| !record.as_ref().is_ok_and(|it| it.offset != offset));
    let Some(Record { timestamp, key, value, headers, .. }) = found.transpose()? else { return Ok(None) };
    let headers = Vec::from_iter(headers);
    let bytes: usize = headers.iter().map(|it| it.1).chain([value]).flatten().map(<[u8]>::len).sum();
    let mut builder =
        BatchBuilder::new(if bytes > UNCOMPRESSED_BYTES_MAX { header.codec()? } else { Codec::None });
    builder.append(timestamp, key, value, &headers);
    let mut batch = Vec::from(builder.finish()?);
    stamp(&mut batch, offset, header.leader_epoch);
    Ok(Some(batch.into()))
}
