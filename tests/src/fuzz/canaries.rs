//! Parsers with planted bugs of common kinds. A run that misses these bugs proves nothing about the real parsers.
//!
//! The format is a CRC-32C of the rest, a count, and records that each consist of a tag, a length and that many bytes. Each canary omits
//! one check, after the CRC check and for only one tag.

use core::hint::black_box;

use super::Verdict;

/// Combined size of the checksum and the count.
const HEADER_BYTES: usize = 8;
/// The tag whose records trigger the bugs.
const TAG: u8 = 3;

/// Trusts a record's length, so it reads out of bounds and panics.
pub(super) fn run_out_of_bounds(input: &[u8]) -> Verdict {
    walk(input, |_, rest| if rest[0] == TAG { Some(2 + usize::from(rest[1])) } else { checked_length(rest) })
}

/// Trusts the count, so it allocates for that many records before it has seen them.
pub(super) fn run_overallocating(input: &[u8]) -> Verdict {
    walk(input, |count, rest| {
        if rest[0] == TAG {
            let room: Vec<u64> = Vec::with_capacity(count as usize);
            black_box(&room);
        }
        checked_length(rest)
    })
}

/// Does not advance when a length is 255, so it loops forever.
pub(super) fn run_looping_forever(input: &[u8]) -> Verdict {
    walk(input, |_, rest| if rest[..2] == [TAG, 255] { Some(0) } else { checked_length(rest) })
}

/// Returns two valid inputs that have everything needed to trigger the bugs except the corruption.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let long = [&[1, 4][..], b"long", &[TAG, 6], b"enough", &[2, 0]].concat();
    [(1, vec![TAG, 1, b'x']), (3, long)]
        .into_iter()
        .map(|(count, records)| {
            let mut input = vec![0; 4];
            input.extend_from_slice(&u32::to_le_bytes(count));
            input.extend_from_slice(&records);
            seal(&mut input);
            input
        })
        .collect()
}

/// Writes the checksum.
pub(super) fn seal(input: &mut [u8]) {
    if let Some((crc, rest)) = input.split_first_chunk_mut::<4>() {
        *crc = crc32c::crc32c(rest).to_le_bytes();
    }
}

/// Iterates over the records. `length` returns the size of the next one.
fn walk(input: &[u8], length: impl Fn(u32, &[u8]) -> Option<usize>) -> Verdict {
    let Some((header, mut rest)) = input.split_first_chunk::<HEADER_BYTES>() else { return Verdict::Refused };
    let (crc, count) = header.split_at(4);
    if crc32c::crc32c(&input[4..]).to_le_bytes() != crc {
        return Verdict::Refused;
    }
    let count = count.iter().rev().fold(0, |count, &byte| count << 8 | u32::from(byte));
    while rest.len() >= 2 {
        let Some(length) = length(count, rest) else { return Verdict::Refused };
        rest = black_box(&rest[length..]);
    }
    if rest.is_empty() { Verdict::Accepted } else { Verdict::Refused }
}

fn checked_length(rest: &[u8]) -> Option<usize> {
    Some(2 + usize::from(rest[1])).filter(|&length| length <= rest.len())
}
