//! Zstandard frames, RFC 8878.

use core::cell::RefCell;
use core::ops::RangeInclusive;

use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall;
use zstd::zstd_safe::{self, CLEVEL_DEFAULT, DCtx, compress_bound, get_frame_content_size, is_error_kind};

use super::{BoundedOutput, Fault};

/// Bounds of [`Decoder::expansion`].
const EXPANSION: RangeInclusive<usize> = 4..=64;
/// Bounds of the initial output space. A frame's declared size is trusted up to the upper bound; beyond it, the space grows only with
/// actual output.
const FIRST_SPACE_BYTES: RangeInclusive<usize> = 4 * 1024..=1024 * 1024;

thread_local! {
    static DECODER: RefCell<Decoder> = RefCell::new(Decoder { context: DCtx::create(), expansion: *EXPANSION.start() });
}

pub(super) fn compress(input: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + compress_bound(input.len()), 0);
    let compressed_bytes = zstd_safe::compress(&mut out[start..], input, CLEVEL_DEFAULT)
        .expect("the space fits any input of this length");
    out.truncate(start + compressed_bytes);
}

pub(super) fn decompress(input: &[u8], output: &mut BoundedOutput<'_>) -> Result<(), Fault> {
    DECODER.with_borrow_mut(|decoder| decoder.decompress(input, output))
}

/// What a thread keeps from one frame to the next. It affects only the cost.
struct Decoder {
    context: DCtx<'static>,
    /// Output space for a frame that does not declare its size, as a multiple of the input size. It follows the recent frames.
    expansion: usize,
}

impl Decoder {
    /// Decompresses in one shot, so that the output is its own window. A frame that declares a window of gigabytes then costs nothing, and
    /// the highest levels are read within the same bound as any other. A frame that does not declare its size is retried with doubling
    /// space, which costs at most three times its decoding.
    fn decompress(&mut self, input: &[u8], output: &mut BoundedOutput<'_>) -> Result<(), Fault> {
        let claimed_bytes = get_frame_content_size(input).map_err(|_| Fault::Malformed)?;
        let wanted_bytes = match claimed_bytes {
            Some(bytes) => usize::try_from(bytes).unwrap_or(usize::MAX),
            None => input.len().saturating_mul(self.expansion),
        };
        let mut space_bytes =
            wanted_bytes.clamp(*FIRST_SPACE_BYTES.start(), *FIRST_SPACE_BYTES.end()).min(output.room());
        let start = output.bytes.len();
        while let Err(code) =
            output.append_with(space_bytes, |_, space| self.context.decompress(space, input))
        {
            if !is_error_kind(code, ZSTD_error_dstSize_tooSmall) {
                return Err(Fault::Malformed);
            } else if space_bytes == output.room() {
                return Err(Fault::TooLarge);
            }
            space_bytes = space_bytes.saturating_mul(2).min(output.room());
        }
        if claimed_bytes.is_none() {
            // Spare space only has to be zeroed, which costs far less than decoding again.
            let ample = 2 * (output.bytes.len() - start).div_ceil(input.len().max(1));
            self.expansion = ample.max(self.expansion * 7 / 8).clamp(*EXPANSION.start(), *EXPANSION.end());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use zstd::stream::write::Encoder;
    use zstd::zstd_safe::CParameter;

    use super::super::Codec;
    use super::{BoundedOutput, DCtx, Decoder, EXPANSION};
    use crate::batch::BatchError;

    /// Compresses as Java clients do: streamed, so that the frame does not declare its size.
    fn streamed(input: &[u8], parameter: CParameter) -> Vec<u8> {
        let mut encoder = Encoder::new(Vec::new(), 3).expect("a context");
        encoder.set_parameter(parameter).expect("a valid parameter");
        encoder.write_all(input).expect("a Vec takes every write");
        encoder.finish().expect("a Vec takes every write")
    }

    #[test]
    fn frames_that_do_not_say_their_size_are_read() {
        for length in [0, 1, 5_000, 3_000_000] {
            let input = b"some words, some words".repeat(length / 22 + 1);
            let frame = streamed(&input, CParameter::ChecksumFlag(true));
            assert_eq!(super::get_frame_content_size(&frame).ok(), Some(None));
            let mut out = Vec::new();
            assert_eq!(Codec::Zstd.decompress(&frame, input.len(), &mut out), Ok(()));
            assert!(out == input);
        }
    }

    #[test]
    fn declared_size_is_not_allocated_before_bytes_arrive() {
        // A frame of one segment that claims 256 MiB, and one raw block that holds one byte.
        let mut frame = b"\x28\xb5\x2f\xfd\xe0".to_vec();
        frame.extend_from_slice(&(256_u64 << 20).to_le_bytes());
        frame.extend_from_slice(b"\x09\0\0x");
        assert_eq!(super::get_frame_content_size(&frame).ok(), Some(Some(256 << 20)));
        let mut out = Vec::new();
        assert_eq!(
            Codec::Zstd.decompress(&frame, 512 << 20, &mut out),
            Err(BatchError::Compressed { codec: Codec::Zstd }),
        );
        assert!(out.capacity() <= *super::FIRST_SPACE_BYTES.end());
    }

    #[test]
    fn a_window_larger_than_the_limit_is_read_within_the_limit() {
        let frame = streamed(b"short", CParameter::WindowLog(27));
        let mut out = Vec::new();
        assert_eq!(Codec::Zstd.decompress(&frame, 5, &mut out), Ok(()));
        assert_eq!(out, b"short");
        assert!(out.capacity() < 100);
    }

    #[test]
    fn a_streamed_frame_gets_the_space_that_those_before_it_have_needed() {
        let text = String::from_iter(
            (0..2_000_u64)
                .map(|it| it.pow(3) % 999_983)
                .map(|it| format!(r#"{{"order":{it},"state":"paid"}}"#)),
        );
        let frame = streamed(text.as_bytes(), CParameter::ChecksumFlag(false));
        assert!(text.len() > EXPANSION.start() * frame.len());
        let mut decoder = Decoder { context: DCtx::create(), expansion: *EXPANSION.start() };
        // A failure leaves the context usable.
        for input in [&frame[..], &frame[..frame.len() - 1], &frame[..]] {
            let mut bytes = Vec::new();
            let decoded =
                decoder.decompress(input, &mut BoundedOutput { bytes: &mut bytes, end_max: 1 << 20 });
            assert_eq!(decoded.is_ok() && bytes == text.as_bytes(), input == frame);
            assert!(decoder.expansion * frame.len() >= text.len());
        }
    }
}
