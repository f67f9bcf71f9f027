//! Handles empty batches with which compaction has replaced several batches. A replica may already have some of those, so it is sent, and
//! accepts, an empty batch for the remaining offsets.

use bytes::Bytes;
use ringmain_wire::batch::{BatchHeader, HEADER_BYTES, blank};
use ringmain_wire::ids::Offset;

/// Returns the part of an empty batch that a replica with everything below `from` lacks. Returns `None` for any other batch, or one that
/// does not span `from`.
pub(super) fn empty_batch_suffix(header: &BatchHeader, from: Offset) -> Option<[u8; HEADER_BYTES]> {
    let is_emptied = header.records == 0 && !header.is_idempotent();
    let is_across = header.base_offset < from && from < header.next_offset();
    (is_emptied && is_across).then(|| blank(from, header.next_offset(), header.leader_epoch))
}

/// Clips a batch, given with its base and next offsets, for a replica that has everything below `from`.
pub(super) fn clipped(batch: (Offset, Offset, Bytes), from: Offset) -> (Offset, Offset, Bytes) {
    let (base_offset, next_offset, bytes) = &batch;
    if !(*base_offset < from && from < *next_offset) {
        return batch;
    }
    let rest = BatchHeader::parse(bytes).ok().and_then(|header| empty_batch_suffix(&header, from));
    match rest {
        Some(rest) => (from, *next_offset, Bytes::copy_from_slice(&rest)),
        None => batch,
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::LeaderEpoch;

    use super::*;

    #[test]
    fn a_replica_gets_the_rest_of_a_batch_that_took_the_place_of_several() {
        let whole = Bytes::copy_from_slice(&blank(Offset(5), Offset(20), LeaderEpoch(3)));
        let batch = (Offset(5), Offset(20), whole);
        for from in [5, 20] {
            assert_eq!(clipped(batch.clone(), Offset(from)), batch);
        }
        let (base, next, rest) = clipped(batch, Offset(9));
        let header = BatchHeader::parse(&rest).unwrap();
        assert_eq!((base, next), (Offset(9), Offset(20)));
        assert_eq!(
            (header.base_offset, header.next_offset(), header.leader_epoch),
            (base, next, LeaderEpoch(3))
        );
    }
}
