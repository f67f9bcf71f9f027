//! Rewrites a batch for compaction, keeping some of its records at their original offsets.

use super::Record;
use super::attributes::CODEC_MASK;
use super::stamp::stamp_crc;
use super::varint::{read_i32, read_i64, write_i64};
use super::{
    Attributes, BatchError, BatchHeader, Codec, HEADER_BYTES, NO_PRODUCER_EPOCH, NO_PRODUCER_ID,
    NO_PRODUCER_SEQUENCE, RecordReader, TimestampType,
};
use crate::ids::{LeaderEpoch, Offset, TimestampMs};

/// The timestamp of a batch without records.
const NO_TIMESTAMP: TimestampMs = TimestampMs(-1);

/// Returns the batch that `reader` has opened, without compression.
///
/// # Panics
/// Panics if that has 4 GiB or more.
pub fn decompressed(reader: &RecordReader<'_>) -> Vec<u8> {
    let mut batch = [&[0; HEADER_BYTES][..], reader.body()].concat();
    let length = u32::try_from(batch.len()).expect("readers have a lower limit");
    let attributes = Attributes(reader.header().attributes.0 & !CODEC_MASK);
    BatchHeader { length, attributes, ..*reader.header() }.write(&mut batch);
    stamp_crc(&mut batch);
    batch
}

/// Appends to `out` the batch that `reader` has opened, with only the records for which `stays` is true, in order. Offsets, timestamps,
/// codec and producer are preserved, and so is the offset after the batch, even if no record is kept.
///
/// With a `delete_horizon`, the new batch records when its tombstones may be removed (KIP-534).
///
/// # Errors
/// Returns the errors of [`Records`](super::Records) for malformed records. `out` is then unchanged.
///
/// # Panics
/// Panics if `stays` has fewer elements than the batch has records.
pub fn retain(
    reader: &RecordReader<'_>,
    stays: &[bool],
    delete_horizon: Option<TimestampMs>,
    out: &mut Vec<u8>,
) -> Result<(), BatchError> {
    let before = *reader.header();
    let base_timestamp = delete_horizon.unwrap_or(before.base_timestamp);
    let mut header = BatchHeader {
        base_timestamp,
        max_timestamp: NO_TIMESTAMP,
        records: 0,
        attributes: match delete_horizon {
            Some(_) => before.attributes.with_delete_horizon(),
            None => before.attributes,
        },
        ..before
    };
    let shift = before.base_timestamp.get().wrapping_sub(base_timestamp.get());
    let mut kept = Vec::new();
    let mut rest = reader.body();
    for &stays in &stays[..before.records as usize] {
        let (whole, fields) = take_record(&mut rest)?;
        if !stays {
            continue;
        }
        let (&attributes, mut fields) = fields.split_first().ok_or(BatchError::RecordTruncated)?;
        let delta = read_i64(&mut fields)?;
        header.records += 1;
        let timestamp = before.base_timestamp.get().wrapping_add(delta);
        header.max_timestamp = header.max_timestamp.max(TimestampMs(timestamp));
        if shift == 0 {
            kept.extend_from_slice(whole);
        } else {
            put_record(attributes, delta.wrapping_add(shift), fields, &mut kept);
        }
    }
    if before.timestamp_type() == TimestampType::LogAppendTime {
        header.max_timestamp = before.max_timestamp;
    }
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    match header.codec()? {
        Codec::None => out.append(&mut kept),
        _ if kept.is_empty() => {}
        codec => codec.compress(&kept, out),
    }
    let batch = &mut out[start..];
    header.length = u32::try_from(batch.len()).expect("a batch that compaction reads is far below 2 GiB");
    header.write(batch);
    stamp_crc(batch);
    Ok(())
}

/// Returns a batch without records or producer that spans the offsets from `base` to `end`, so that a log has no gap where compaction has
/// removed all batches.
///
/// # Panics
/// Panics unless it spans 1 to 2^31 offsets.
#[must_use]
pub fn blank(base: Offset, end: Offset, leader_epoch: LeaderEpoch) -> [u8; HEADER_BYTES] {
    let last_offset_delta = i32::try_from(end.get() - base.get() - 1).ok().filter(|delta| *delta >= 0);
    emptied(&BatchHeader {
        base_offset: base,
        length: HEADER_BYTES as u32,
        leader_epoch,
        crc: 0,
        attributes: Attributes::with_codec(Codec::None),
        last_offset_delta: last_offset_delta.expect("a blank takes as many offsets as a batch can"),
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_PRODUCER_SEQUENCE,
        records: 0,
    })
}

/// Returns a batch with no records left: the header with its offsets and producer, and a new checksum.
#[must_use]
pub fn emptied(header: &BatchHeader) -> [u8; HEADER_BYTES] {
    let mut batch = [0; HEADER_BYTES];
    let length = HEADER_BYTES as u32;
    // Clear the codec, or readers would try to decompress a missing stream.
    let attributes = Attributes(header.attributes.0 & !CODEC_MASK);
    BatchHeader { length, attributes, max_timestamp: NO_TIMESTAMP, records: 0, ..*header }.write(&mut batch);
    stamp_crc(&mut batch);
    batch
}

/// Consumes the next record. Returns it with and without its length prefix.
fn take_record<'a>(rest: &mut &'a [u8]) -> Result<(&'a [u8], &'a [u8]), BatchError> {
    let whole = *rest;
    let length = read_i32(rest)?;
    let split = usize::try_from(length).ok().and_then(|length| rest.split_at_checked(length));
    let (fields, behind) = split.ok_or(BatchError::FieldLength { length, remaining_bytes: rest.len() })?;
    *rest = behind;
    Ok((&whole[..whole.len() - behind.len()], fields))
}

/// Writes a record with a new timestamp delta, followed by its remaining fields.
fn put_record(attributes: u8, timestamp_delta: i64, behind: &[u8], out: &mut Vec<u8>) {
    let mut delta = Vec::with_capacity(10);
    write_i64(&mut delta, timestamp_delta);
    write_i64(out, (1 + delta.len() + behind.len()) as i64);
    out.push(attributes);
    out.extend_from_slice(&delta);
    out.extend_from_slice(behind);
}

/// Returns the batch that `reader` has opened, uncompressed, after `edit` has changed the values of its records in place. `edit` gets the
/// key and the value of each record that has both.
///
/// # Errors
/// Returns the errors of [`Records`](super::Records) for malformed records.
pub fn edit_values(
    reader: &RecordReader<'_>,
    mut edit: impl FnMut(TimestampMs, &[u8], &mut [u8]),
) -> Result<Vec<u8>, BatchError> {
    let body = reader.body();
    let mut batch = [&[0; HEADER_BYTES][..], body].concat();
    for record in reader.records() {
        if let Record { key: Some(key), value: Some(value), timestamp, .. } = record? {
            let position = HEADER_BYTES + value.as_ptr().addr() - body.as_ptr().addr();
            edit(timestamp, key, &mut batch[position..position + value.len()]);
        }
    }
    let attributes = Attributes(reader.header().attributes.0 & !CODEC_MASK);
    BatchHeader { length: batch.len() as u32, attributes, ..*reader.header() }.write(&mut batch);
    stamp_crc(&mut batch);
    Ok(batch)
}

/// Returns as many [`blank`] batches as it takes to span `offsets`; none if there are none.
#[must_use]
pub fn blanks(offsets: core::ops::Range<Offset>) -> Vec<u8> {
    const OFFSETS_MAX: u32 = i32::MAX as u32;
    let bases = (offsets.start.get()..offsets.end.get()).step_by(OFFSETS_MAX as usize).map(Offset);
    bases.flat_map(|base| blank(base, base.plus(OFFSETS_MAX).min(offsets.end), LeaderEpoch(0))).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::tests::generated::seeded;
    use crate::batch::{BatchBuilder, check, stamp, stamp_append_time};
    use crate::ids::{ProducerEpoch, ProducerId, ProducerSequence};

    type Seen = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>, usize);

    fn records(batch: &[u8]) -> Vec<Seen> {
        let reader = RecordReader::new(batch, 1 << 20).unwrap();
        let seen = reader.records().map(|record| {
            let record = record.unwrap();
            let (key, value) = (record.key.map(Vec::from), record.value.map(Vec::from));
            (record.offset.get(), record.timestamp.get(), key, value, record.headers.len())
        });
        seen.collect()
    }

    proptest! {
        #![proptest_config(seeded(300))]

        #[test]
        fn what_stays_is_as_it_was_and_so_is_what_follows(
            records_in in prop::collection::vec((any::<i64>(), any::<Option<[u8; 3]>>(), any::<Option<[u8; 9]>>(), any::<bool>()), 1..20),
            codec in prop::sample::select(Codec::ALL.to_vec()),
            horizon in any::<Option<i64>>(),
            append_time in any::<Option<i64>>(),
        ) {
            let mut builder = BatchBuilder::new(codec);
            for (timestamp, key, value, stays) in &records_in {
                let headers: &[(&[u8], Option<&[u8]>)] = if *stays { &[(b"h", None)] } else { &[] };
                let [key, value] = [key.as_ref().map(|key| &key[..]), value.as_ref().map(|value| &value[..])];
                builder.append(TimestampMs(*timestamp), key, value, headers);
            }
            builder.set_producer(ProducerId(7), ProducerEpoch(1), ProducerSequence(40));
            let mut batch = builder.finish().unwrap().to_vec();
            stamp(&mut batch, Offset(1000), LeaderEpoch(3));
            if let Some(append_time) = append_time {
                stamp_append_time(&mut batch, TimestampMs(append_time));
            }
            let stays: Vec<bool> = records_in.iter().map(|record| record.3).collect();
            let reader = RecordReader::new(&batch, 1 << 20).unwrap();
            let mut out = b"before".to_vec();
            retain(&reader, &stays, horizon.map(TimestampMs), &mut out).unwrap();
            let left = &out[6..];

            let (was, is) = (*reader.header(), check(left).unwrap());
            prop_assert_eq!(is.next_offset(), was.next_offset());
            prop_assert_eq!((is.producer, is.base_sequence, is.leader_epoch), (was.producer, was.base_sequence, was.leader_epoch));
            prop_assert_eq!(is.delete_horizon(), horizon.map(TimestampMs));
            let all = records(&batch);
            let wanted: Vec<Seen> =
                all.into_iter().zip(&stays).filter(|(_, stays)| **stays).map(|(record, _)| record).collect();
            let newest = wanted.iter().map(|record| record.1).max();
            if append_time.is_none() {
                prop_assert_eq!(is.max_timestamp.get(), newest.unwrap_or(-1).max(-1));
            }
            prop_assert_eq!(records(left), wanted);
        }
    }

    #[test]
    fn a_blank_takes_offsets_and_has_no_records() {
        for (base, end) in [(5, 6), (0, 1 << 31)] {
            let batch = blank(Offset(base), Offset(end), LeaderEpoch(2));
            let header = check(&batch).unwrap();
            assert_eq!((header.base_offset, header.next_offset()), (Offset(base), Offset(end)));
            assert!(!header.is_idempotent() && records(&batch).is_empty());
        }
    }
}
