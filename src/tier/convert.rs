//! Converts batches from the bucket for the log that they are restored into.
//!
//! Records keep their offsets. Transactions are resolved on the way: committed records become plain ones, and all else empty batches. The
//! restored partitions therefore know no producers, and no survivor of the old cluster can continue a transaction that lacks records.

use core::ops::Range;

use ringmain_coordinators::groups::record;
use ringmain_metadata::catalog::Catalog;
use ringmain_wire::batch::{Batches, Marker, blanks, check, stamp, strip_producer};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs};

use crate::cut::Cut;

/// Offsets whose records cannot be restored, and why.
pub(crate) type Loss = (Range<Offset>, String);

/// How one partition's batches are converted.
#[derive(Default)]
pub(crate) struct Conversion {
    /// The first offsets of the open transactions that were not committed.
    pub(crate) aborted: SortedMap<ProducerId, Offset>,
    /// For the offsets topic: the backup, and its metadata.
    pub(crate) offsets_cut: Option<(Cut, Catalog)>,
    /// Set for a log that has transactions already, and for a mirrored one, whose last batch is compared with the source's.
    pub(crate) keeps_markers: bool,
}

/// If `batches` end at `log_end` with an empty batch, turns the last offset into a marker of no transaction. Empty batches are hidden from
/// consumers, whose position would otherwise never reach the end of the partition.
pub(crate) fn with_final_marker(mut batches: Vec<u8>, log_end: Offset, time: TimestampMs) -> Vec<u8> {
    let last = Batches::new(&batches).map_while(Result::ok).last().map(|(header, _)| header);
    let Some(last) = last.filter(|last| last.records == 0 && last.next_offset() == log_end) else {
        return batches;
    };
    let (mut marker, offset) = (Marker::OF_NO_TRANSACTION.encode(time).to_vec(), Offset(log_end.get() - 1));
    stamp(&mut marker, offset, LeaderEpoch(0));
    batches.truncate(batches.len() - last.length as usize);
    [batches, blanks(last.base_offset..offset), marker].concat()
}

impl Conversion {
    /// Converts batches for a log that ends at `end`. Returns them with the new end, and the corrupt ones that it has left out.
    pub(crate) fn convert(&self, batches: &[u8], mut end: Offset) -> (Vec<u8>, Offset, Vec<Loss>) {
        let Self { aborted, offsets_cut, keeps_markers } = self;
        let (mut out, mut next, mut losses) = (Vec::with_capacity(batches.len()), end, Vec::new());
        for (header, batch) in Batches::new(batches).map_while(Result::ok) {
            next = next.max(header.next_offset());
            let is_aborted = header.is_transactional()
                && aborted.get(&header.producer).is_some_and(|&first| header.base_offset >= first);
            if header.records > 0 && header.base_offset < end && header.next_offset() > end {
                losses.push((
                    end..header.next_offset(),
                    "the log has other records at the start of their batch".to_owned(),
                ));
            }
            if header.records == 0
                || header.is_control() && !keeps_markers
                || is_aborted
                || header.base_offset < end
            {
                continue;
            }
            // The log relies on the checksum of every batch that is appended.
            if let Err(error) = check(batch) {
                losses.push((
                    header.base_offset..header.next_offset(),
                    format!("their batch is corrupt: {error}"),
                ));
                continue;
            }
            out.extend(blanks(end..header.base_offset));
            let position = out.len();
            let end_in = |cut: &Cut, id| cut.entry(id).map_or(Offset::ZERO, |entry| entry.end);
            match offsets_cut
                .as_ref()
                .and_then(|(cut, catalog)| record::for_restored_cluster(batch, catalog, |id| end_in(cut, id)))
            {
                Some(rewritten) => out.extend(rewritten),
                None => out.extend_from_slice(batch),
            }
            if header.is_idempotent() && !header.is_control() {
                strip_producer(&mut out[position..]);
            }
            end = header.next_offset();
        }
        out.extend(blanks(end..next));
        (out, next, losses)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{ProducerEpoch, ProducerSequence};

    use super::*;

    fn transactional(producer: i64, offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), ProducerSequence(0));
        builder.set_transactional();
        builder.append(TimestampMs(1), None, Some(b"x"), &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        stamp(&mut batch, Offset(offset), LeaderEpoch(3));
        batch
    }

    #[test]
    fn committed_records_become_plain_and_the_rest_leaves_no_gap() {
        let batches = [transactional(1, 5), transactional(2, 6), transactional(1, 7)].concat();
        let conversion = Conversion { aborted: [(ProducerId(1), Offset(7))].into(), ..Conversion::default() };
        let (out, end, _) = conversion.convert(&batches, Offset(0));
        let row = |(_, batch)| {
            let header = check(batch).unwrap();
            assert!(!header.is_transactional() && !header.is_idempotent());
            (header.base_offset.get(), header.next_offset().get(), header.records)
        };
        let rows: Vec<_> = Batches::new(&out).map(Result::unwrap).map(row).collect();
        assert_eq!((rows, end), (vec![(0, 5, 0), (5, 6, 1), (6, 7, 1), (7, 8, 0)], Offset(8)));
    }

    #[test]
    fn a_corrupt_batch_is_a_loss_and_markers_are_kept_on_request() {
        let mut marker = Marker::OF_NO_TRANSACTION.encode(TimestampMs(1)).to_vec();
        stamp(&mut marker, Offset(1), LeaderEpoch(3));
        let mut corrupt = transactional(1, 0);
        *corrupt.last_mut().unwrap() ^= 1;
        let conversion = Conversion { keeps_markers: true, ..Conversion::default() };
        let (out, _, losses) = conversion.convert(&[corrupt, marker.clone()].concat(), Offset(0));
        assert_eq!(out, [blanks(Offset(0)..Offset(1)), marker].concat());
        assert_eq!((losses.len(), &losses[0].0), (1, &(Offset(0)..Offset(1))));
    }

    #[test]
    fn a_log_that_would_end_with_an_empty_batch_ends_with_a_marker() {
        let rows = |batches, log_end| -> Vec<_> {
            let batches = with_final_marker(batches, Offset(log_end), TimestampMs(1));
            let headers = Batches::new(&batches).map(|batch| check(batch.unwrap().1).unwrap());
            headers
                .map(|header| (header.base_offset.get(), header.next_offset().get(), header.is_control()))
                .collect()
        };
        assert_eq!(rows(blanks(Offset(5)..Offset(8)), 8), [(5, 7, false), (7, 8, true)]);
        assert_eq!(rows(blanks(Offset(7)..Offset(8)), 8), [(7, 8, true)]);
        assert_eq!(rows(blanks(Offset(5)..Offset(8)), 9), [(5, 8, false)]);
        assert_eq!(rows(transactional(1, 7), 8), [(7, 8, false)]);
    }

    #[test]
    fn a_start_beyond_the_reach_of_one_batch_takes_several() {
        let ends: Vec<_> = Batches::new(&blanks(Offset(0)..Offset(5_000_000_000)))
            .map(|batch| batch.unwrap().0.next_offset())
            .collect();
        assert_eq!((ends.len(), ends.last()), (3, Some(&Offset(5_000_000_000))));
    }
}
