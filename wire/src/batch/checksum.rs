//! Combines the CRC-32C of two parts, so that the second need not be read again.

use super::header::{CHECKED_FROM, CRC};

/// Below this size, reading a batch again is faster than combining checksums.
const JOIN_BYTES_MIN: usize = if cfg!(target_arch = "x86_64") { 512 } else { 8 << 10 };

/// Returns the CRC-32C of all bytes of a batch, including those before the part that its own checksum covers. That checksum must be valid.
///
/// # Panics
/// Panics if `batch` is shorter than a header.
#[inline(always)]
pub fn whole_crc(batch: &[u8]) -> u32 {
    if batch.len() < JOIN_BYTES_MIN {
        return crate::crc::checksum(batch);
    }
    let own = u32::from_be_bytes(batch[CRC].try_into().expect("the field has four bytes"));
    let crc = join(crate::crc::checksum(&batch[..CHECKED_FROM]), own, batch.len() - CHECKED_FROM);
    debug_assert_eq!(crc, crc32c::crc32c(batch), "the batch's checksum is wrong");
    crc
}

/// Returns the checksum of two concatenated parts, from the checksum of each and the length of the second (the method of zlib's
/// `crc32_combine`).
#[cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "a function that needs a feature of the CPU")
)]
#[inline(always)]
pub(super) fn join(first: u32, second: u32, second_bytes: usize) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq") {
        // SAFETY: the CPU has the features.
        return second ^ unsafe { extend_carryless(first, second_bytes) };
    }
    second ^ extend(first, second_bytes, multiply)
}

/// Extends a checksum by this many zero `bytes`.
#[inline(always)]
fn extend(mut crc: u32, mut bytes: usize, multiply: impl Fn(u32, u32) -> u32) -> u32 {
    while bytes != 0 {
        crc = multiply(POWERS[bytes.trailing_zeros() as usize], crc);
        bytes &= bytes - 1;
    }
    crc
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn extend_carryless(crc: u32, bytes: usize) -> u32 {
    use core::arch::x86_64::{_mm_clmulepi64_si128, _mm_crc32_u32, _mm_cvtsi64_si128, _mm_cvtsi128_si64};
    extend(crc, bytes, |one, other| {
        let (one, other) = (_mm_cvtsi64_si128(one.into()), _mm_cvtsi64_si128(other.into()));
        let product = _mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(one, other)).cast_unsigned() << 1;
        // The low half has the powers from 32 on, which the CRC instruction reduces.
        _mm_crc32_u32(0, product as u32) ^ (product >> 32) as u32
    })
}

/// The factors that extend a checksum by 1, 2, 4, … zero bytes, up to more than a batch can have.
const POWERS: [u32; 32] = {
    // x^8: a polynomial's highest bit is its lowest power.
    let mut powers = [1 << 23; 32];
    let mut index = 1;
    while index < powers.len() {
        powers[index] = multiply(powers[index - 1], powers[index - 1]);
        index += 1;
    }
    powers
};

/// CRC-32C's polynomial, bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Returns the product of two polynomials, modulo the CRC polynomial.
const fn multiply(one: u32, other: u32) -> u32 {
    let (mut rest, mut shifted, mut product) = (one, other, 0);
    while rest != 0 {
        if rest >> 31 == 1 {
            product ^= shifted;
        }
        rest <<= 1;
        shifted = shifted >> 1 ^ if shifted & 1 == 1 { POLYNOMIAL } else { 0 };
    }
    product
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::tests::generated::seeded;
    use crate::batch::{BatchBuilder, Codec, stamp};
    use crate::ids::{LeaderEpoch, Offset, TimestampMs};

    proptest! {
        #![proptest_config(seeded(500))]

        #[test]
        fn every_cpu_joins_alike(first: u32, second: u32, bytes: u32) {
            let bytes = bytes as usize;
            prop_assert_eq!(join(first, second, bytes), second ^ extend(first, bytes, multiply));
        }

        #[test]
        fn the_whole_crc_covers_the_offset_and_the_epoch(offset: i64, bytes in 0..4 * JOIN_BYTES_MIN) {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.append(TimestampMs(1), None, Some(&vec![7; bytes]), &[]);
            let mut batch = builder.finish().unwrap().to_vec();
            stamp(&mut batch, Offset(offset), LeaderEpoch(3));
            prop_assert_eq!(whole_crc(&batch), crc32c::crc32c(&batch));
        }

        #[test]
        fn two_parts_have_the_checksum_of_the_whole(
            bytes in prop::collection::vec(any::<u8>(), 0..5_000),
            split in any::<prop::sample::Index>(),
        ) {
            let (first, second) = bytes.split_at(split.index(bytes.len() + 1));
            let joined = join(crc32c::crc32c(first), crc32c::crc32c(second), second.len());
            prop_assert_eq!(joined, crc32c::crc32c(&bytes));
        }
    }
}
