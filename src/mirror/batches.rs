//! Converts fetched batches for the local log.
//!
//! Only committed records are kept, as plain batches without a producer. A mirrored partition therefore has no open transaction and no
//! producer state, and can be promoted at any moment.

use ringmain_wire::batch::{self, BatchHeader, Batches, Codec, Marker, RecordReader, blanks, strip_producer};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{LeaderEpoch, Offset};
use ringmain_wire::kafka::fetch::AbortedTransaction;
use ringmain_wire::native::queues::dead_letter;

/// Batches that continue a local log.
#[derive(Debug, Default)]
pub(crate) struct Converted {
    pub(crate) batches: Vec<u8>,
    /// The offset after them.
    pub(crate) end: Offset,
    /// Their length and end without the aborted batches that come last.
    pub(crate) before_aborted: (usize, Offset),
    /// Compaction has removed records among them.
    pub(crate) has_gaps: bool,
    /// The batch that holds the last offset of the local log, as it would have been stored.
    pub(crate) overlap: Option<BatchHeader>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The first batch cannot be parsed, or any has a wrong checksum.
    Corrupt(String),
    /// A batch has records on both sides of the local end.
    Diverged,
}

fn is_whole(header: &BatchHeader) -> bool {
    header.records == header.offsets() && header.delete_horizon().is_none()
}

/// Returns whether the source's batch is the local one, as far as that can be told.
pub(crate) fn matches(local: &BatchHeader, source: Option<&BatchHeader>, is_compacted: bool) -> bool {
    match source {
        Some(source) if is_whole(source) && is_whole(local) => {
            (source.base_offset, source.crc) == (local.base_offset, local.crc)
        }
        // Either side may have compacted it. Without compaction, a batch has all its records or was aborted.
        _ => is_compacted || local.records == source.map_or(0, |source| source.records),
    }
}

/// Returns whether a broker may have written one of these batches as dead letters. It decompresses none.
pub(crate) fn may_have_letters(fetched: &[u8]) -> bool {
    let begins_with_letter = |batch| {
        let reader = RecordReader::new(batch, 0).ok()?;
        let mut headers = reader.records().next()?.ok()?.headers;
        Some(headers.any(|(name, _)| name.starts_with(dead_letter::PREFIX.as_bytes())))
    };
    Batches::new(fetched).map_while(Result::ok).filter(|(header, _)| !header.is_idempotent()).any(
        |(header, batch)| match header.codec() {
            Ok(Codec::None) => begins_with_letter(batch) == Some(true),
            codec => codec == Ok(Codec::Gzip),
        },
    )
}

/// Converts the batches of a fetch response for a log that ends at `end`.
pub(crate) fn convert(
    fetched: &[u8],
    mut aborted: Vec<AbortedTransaction>,
    end: Offset,
) -> Result<Converted, Error> {
    let batches = Vec::with_capacity(fetched.len());
    let mut out = Converted { batches, end, before_aborted: (0, end), ..Converted::default() };
    aborted.sort_by_key(|transaction| core::cmp::Reverse(transaction.first_offset));
    let mut aborting = SortedSet::new();
    for (index, parsed) in Batches::new(fetched).enumerate() {
        let (header, batch) = match parsed {
            Ok(parsed) => parsed,
            // Kafka cuts the last batch of a response short. A corrupt one is the first of the next response.
            Err(_) if index > 0 => break,
            Err(error) => return Err(Error::Corrupt(error.to_string())),
        };
        batch::check(batch)
            .map_err(|error| Error::Corrupt(format!("at offset {}: {error}", header.base_offset)))?;
        while let Some(begun) = aborted.pop_if(|next| next.first_offset <= header.last_offset().get()) {
            aborting.insert(begun.producer_id);
        }
        if header.is_control() && Marker::decode(batch).is_some_and(|marker| !marker.commits) {
            aborting.remove(&header.producer.get());
        }
        let is_aborted =
            header.is_transactional() && !header.is_control() && aborting.contains(&header.producer.get());
        let has_records = header.records > 0 && !is_aborted;
        if header.base_offset >= out.end {
            // A source leaves out aborted batches if it reads them from a tier, but compacted topics have none.
            out.has_gaps |= header.base_offset > out.end && out.end > Offset::ZERO || !is_whole(&header);
            out.batches.extend(blanks(out.end..header.base_offset));
            out.end = header.base_offset;
        } else if has_records {
            if header.next_offset() > out.end {
                return Err(Error::Diverged);
            } else if header.next_offset() == end {
                let mut stored = Vec::new();
                append(&header, batch, &mut stored);
                out.overlap = BatchHeader::parse(&stored).ok();
            }
            continue;
        }
        if has_records {
            append(&header, batch, &mut out.batches);
        } else {
            out.batches.extend(blanks(out.end..header.next_offset()));
        }
        out.end = out.end.max(header.next_offset());
        if !is_aborted {
            out.before_aborted = (out.batches.len(), out.end);
        }
    }
    Ok(out)
}

fn append(header: &BatchHeader, batch: &[u8], out: &mut Vec<u8>) {
    let position = out.len();
    if header.is_control() {
        // Unlike an empty batch, a marker lets consumers reach the end of the partition.
        out.extend_from_slice(&Marker::OF_NO_TRANSACTION.encode(header.max_timestamp));
        batch::stamp(&mut out[position..], header.last_offset(), LeaderEpoch(0));
    } else {
        out.extend_from_slice(batch);
        if header.is_idempotent() {
            strip_producer(&mut out[position..]);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

    use super::*;

    fn at(offset: i64, batch: &[u8]) -> Vec<u8> {
        let mut batch = batch.to_vec();
        batch::stamp(&mut batch, Offset(offset), LeaderEpoch(3));
        batch
    }

    /// Returns two records of a transaction.
    fn data(offset: i64, producer: i64, value: &str) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), ProducerSequence(0));
        builder.set_transactional();
        for _ in 0..2 {
            builder.append(TimestampMs(5), None, Some(value.as_bytes()), &[]);
        }
        at(offset, &builder.finish().unwrap())
    }

    fn marker(offset: i64, producer: i64, commits: bool) -> Vec<u8> {
        at(
            offset,
            &Marker { producer: ProducerId(producer), commits, ..Marker::OF_NO_TRANSACTION }
                .encode(TimestampMs(6)),
        )
    }

    fn headers(batches: &[u8]) -> Vec<BatchHeader> {
        Batches::new(batches).map(|parsed| batch::check(parsed.unwrap().1).unwrap()).collect()
    }

    #[test]
    fn only_committed_records_remain_at_their_offsets() {
        let fetched =
            [data(3, 1, "a"), data(5, 2, "b"), marker(7, 1, false), data(8, 1, "c"), marker(12, 1, true)]
                .concat();
        let aborted = vec![AbortedTransaction { producer_id: 1, first_offset: 3 }];
        let cut_short = [&fetched[..], &data(13, 2, "d")[..70]].concat();
        let out = convert(&cut_short, aborted, Offset(0)).unwrap();
        let layout: Vec<_> = headers(&out.batches)
            .iter()
            .map(|it| (it.base_offset.get(), it.records, it.is_transactional()))
            .collect();
        let expected = [
            (0, 0, false),
            (3, 0, false),
            (5, 2, false),
            (7, 1, true),
            (8, 2, false),
            (10, 0, false),
            (12, 1, true),
        ];
        assert_eq!((&layout[..], out.end, out.has_gaps), (&expected[..], Offset(13), true));
        assert_eq!(
            convert(&out.batches, Vec::new(), Offset(0)).unwrap().batches,
            out.batches,
            "a mirror of a mirror"
        );
    }

    #[test]
    fn another_batch_at_the_local_end_is_noticed() {
        let local = headers(&convert(&data(0, 1, "a"), Vec::new(), Offset(0)).unwrap().batches)[0];
        let check = |fetched: &[u8], is_compacted| {
            convert(fetched, Vec::new(), Offset(2))
                .map(|out| matches(&local, out.overlap.as_ref(), is_compacted))
        };
        assert_eq!([check(&data(0, 9, "a"), false), check(&data(0, 1, "b"), true)], [Ok(true), Ok(false)]);
        assert_eq!([check(&data(4, 1, "a"), true), check(&data(4, 1, "a"), false)], [Ok(true), Ok(false)]);
        assert_eq!(check(&data(1, 1, "a"), true), Err(Error::Diverged));
        let mut corrupt = data(2, 1, "a");
        *corrupt.last_mut().unwrap() ^= 1;
        assert!(matches!(check(&corrupt, false), Err(Error::Corrupt(_))));
    }
}
