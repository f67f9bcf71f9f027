//! Record batches within a message.

use super::{DecodeError, Field, Reader, Writer};

/// The concatenated record batches of a partition. Null is read as empty and is never written, because librdkafka fails on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Records<'a> {
    /// Batches held in the message. Decoded messages always use this variant.
    Within(&'a [u8]),
    /// A placeholder for this many bytes, which are sent without copying between slices of the message. See
    /// [`Encoded::weave`](super::Encoded::weave).
    Apart(u32),
}

impl Default for Records<'_> {
    fn default() -> Self {
        Self::Within(&[])
    }
}

impl<'a> Field<'a> for Records<'a> {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self::Within(reader.bytes()?.unwrap_or_default()))
    }

    fn write(&self, writer: &mut Writer) {
        match *self {
            Self::Within(bytes) => bytes.write(writer),
            Self::Apart(length) => {
                writer.length(Some(length as usize));
                writer.apart(length as usize);
            }
        }
    }
}
