//! CRC-32C, with less overhead for the short inputs of frames and small batches than the `crc32c` crate has.

/// Returns the checksum of `bytes`.
#[inline]
pub fn checksum(bytes: &[u8]) -> u32 {
    append(0, bytes)
}

/// Returns the checksum of some bytes whose checksum is `crc`, followed by `bytes`.
#[inline]
#[cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "a function that needs a feature of the CPU")
)]
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() <= serial::BYTES_MAX && is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU has the feature.
        return unsafe { serial::append(crc, bytes) };
    }
    crc32c::crc32c_append(crc, bytes)
}

/// Returns the checksum of `first`, followed by `second`.
#[inline(always)]
#[cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "a function that needs a feature of the CPU")
)]
pub(crate) fn checksum_of_two<const N: usize>(first: &[u8; N], second: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if second.len() <= serial::BYTES_MAX && is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU has the feature.
        return unsafe { serial::checksum_of_two(first, second) };
    }
    crc32c::crc32c_append(crc32c::crc32c(first), second)
}

#[cfg(target_arch = "x86_64")]
mod serial {
    use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u16, _mm_crc32_u32, _mm_crc32_u64};

    /// Beyond this size, the crate's three interleaved checksums are faster.
    pub(super) const BYTES_MAX: usize = 2048;

    #[target_feature(enable = "sse4.2")]
    pub(super) fn checksum_of_two<const N: usize>(first: &[u8; N], second: &[u8]) -> u32 {
        let (words, []) = first.as_chunks() else { unreachable!("a header has whole words") };
        append(!words.iter().fold(!0, |crc, &word| _mm_crc32_u32(crc, u32::from_le_bytes(word))), second)
    }

    /// Takes the bytes in chunks of decreasing size, each of which is unrolled.
    #[inline]
    #[target_feature(enable = "sse4.2")]
    pub(super) fn append(crc: u32, mut bytes: &[u8]) -> u32 {
        let mut crc = u64::from(!crc);
        while take::<128>(&mut crc, &mut bytes) {}
        take::<64>(&mut crc, &mut bytes);
        take::<32>(&mut crc, &mut bytes);
        take::<16>(&mut crc, &mut bytes);
        take::<8>(&mut crc, &mut bytes);
        let mut crc = crc as u32;
        if let Some((&word, rest)) = bytes.split_first_chunk() {
            (crc, bytes) = (_mm_crc32_u32(crc, u32::from_le_bytes(word)), rest);
        }
        if let Some((&word, rest)) = bytes.split_first_chunk() {
            (crc, bytes) = (_mm_crc32_u16(crc, u16::from_le_bytes(word)), rest);
        }
        !bytes.first().map_or(crc, |&byte| _mm_crc32_u8(crc, byte))
    }

    /// Adds the first `N` bytes to `crc`, and returns whether there were as many.
    #[inline]
    #[target_feature(enable = "sse4.2")]
    fn take<const N: usize>(crc: &mut u64, bytes: &mut &[u8]) -> bool {
        let Some((chunk, rest)) = bytes.split_first_chunk::<N>() else { return false };
        for &word in chunk.as_chunks().0 {
            *crc = _mm_crc32_u64(*crc, u64::from_le_bytes(word));
        }
        *bytes = rest;
        true
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_length_and_alignment_has_the_crates_checksum() {
        let bytes: Vec<u8> = (0..2_100_u32).map(|index| (index * 31 + index / 7) as u8).collect();
        for (start, end) in (0..8).flat_map(|start| (start..bytes.len()).map(move |end| (start, end))) {
            assert_eq!(super::append(7, &bytes[start..end]), crc32c::crc32c_append(7, &bytes[start..end]));
        }
    }
}
