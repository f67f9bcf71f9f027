//! Determines the newest record timestamp of a stored batch, regardless of its header.

use super::varint::{read_i32, read_i64};
use super::{BatchHeader, Codec, HEADER_BYTES, RecordCheck, TimestampType};

impl BatchHeader {
    /// Returns whether the maximum timestamp is unset (-1 or 0), as some producers leave it. Brokers correct that before they accept a
    /// batch, but older versions did not.
    #[inline]
    pub const fn lacks_max_timestamp(&self) -> bool {
        self.records > 0
            && self.max_timestamp.get() <= 0
            && matches!(self.timestamp_type(), TimestampType::CreateTime)
    }

    /// Returns this header of `batch` with the maximum timestamp taken from its records, as a broker that corrects headers would have
    /// written it. Compressed records are examined only if the maximum is unset. If they are unreadable or decompress to more than
    /// `decompressed_bytes_max`, the header is unchanged.
    #[must_use]
    pub fn with_newest_time(self, batch: &[u8], decompressed_bytes_max: usize) -> Self {
        let is_plain = self.codec() == Ok(Codec::None);
        let is_reported = self.records == 0 || self.timestamp_type() == TimestampType::LogAppendTime;
        if is_reported || !is_plain && !self.lacks_max_timestamp() {
            return self;
        }
        let is_stated =
            |delta: i64| self.base_timestamp.get().checked_add(delta) == Some(self.max_timestamp.get());
        if is_plain && newest_delta(batch).is_some_and(is_stated) {
            return self;
        }
        let newest = RecordCheck::default().check(batch, decompressed_bytes_max, |_| {});
        newest.map_or(self, |max_timestamp| Self { max_timestamp, ..self })
    }
}

/// Returns the highest timestamp delta in an uncompressed batch, without reading the other fields of its records.
fn newest_delta(batch: &[u8]) -> Option<i64> {
    let (mut rest, mut newest) = (batch.get(HEADER_BYTES..)?, None);
    while !rest.is_empty() {
        let length = usize::try_from(read_i32(&mut rest).ok()?).ok()?;
        let (_attributes, mut fields) = rest.split_off(..length)?.split_first()?;
        newest = newest.max(Some(read_i64(&mut fields).ok()?));
    }
    newest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, check, stamp_append_time, stamp_max_timestamp};
    use crate::ids::TimestampMs;

    fn batch(codec: Codec, times: &[i64], reported: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        times.iter().for_each(|&time| builder.append(TimestampMs(time), None, Some(b"v"), &[]));
        let mut batch = builder.finish().unwrap().to_vec();
        stamp_max_timestamp(&mut batch, TimestampMs(reported));
        batch
    }

    fn newest(batch: &[u8]) -> i64 {
        check(batch).unwrap().with_newest_time(batch, 1 << 20).max_timestamp.get()
    }

    #[test]
    fn a_header_that_leaves_the_time_open_gets_that_of_the_records() {
        for codec in Codec::ALL {
            for reported in [-1, 0] {
                assert_eq!(newest(&batch(codec, &[7, 9, 8], reported)), 9, "{codec} {reported}");
                assert_eq!(newest(&batch(codec, &[-1, -1], reported)), -1, "{codec}: there is none");
            }
        }
        assert_eq!(newest(&batch(Codec::None, &[7, 9, 8], 8)), 9);
        assert_eq!(newest(&batch(Codec::Zstd, &[7, 9, 8], 8)), 8, "not worth decompressing it");
    }

    #[test]
    fn the_time_of_an_append_holds_for_all_records() {
        let mut batch = batch(Codec::None, &[7, 9], -1);
        stamp_append_time(&mut batch, TimestampMs(5));
        assert_eq!(newest(&batch), 5);
    }

    #[test]
    fn records_that_cannot_be_read_change_nothing() {
        let mut batch = batch(Codec::Lz4, &[7], -1);
        let end = batch.len();
        batch[end - 8..].fill(0xff);
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(header.with_newest_time(&batch, 1 << 20), header);
    }
}
