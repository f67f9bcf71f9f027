//! The stamp in the first bytes of every record's value: its origin, its sequence number, and when it was due.

/// The size of a stamp, which is also the smallest record size that allows measuring consumers.
pub(crate) const STAMP_BYTES: usize = 32;

/// The first bytes of a record's value, all little-endian in the order of the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// The run that wrote the record.
    pub(crate) run: u64,
    /// The record's stream: one producer's records for one partition.
    pub(crate) stream: u32,
    /// Bytes of the whole value.
    pub(crate) value_bytes: u32,
    /// The record's index in the stream, from 0.
    pub(crate) sequence: u64,
    /// When the record was due, in nanoseconds since the run began.
    pub(crate) due: u64,
}

impl Stamp {
    pub(crate) fn to_bytes(self) -> [u8; STAMP_BYTES] {
        let mut bytes = [0; STAMP_BYTES];
        bytes[0..8].copy_from_slice(&self.run.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.stream.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.value_bytes.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.due.to_le_bytes());
        bytes
    }

    /// Reads the stamp of a value. Returns `None` if there is none, or if the value's length differs from the stamp's.
    pub(crate) fn read(value: &[u8]) -> Option<Self> {
        let bytes = value.first_chunk::<STAMP_BYTES>()?;
        let (message, _) = bytes.as_chunks::<8>();
        let [run, position, sequence, due] = [0, 1, 2, 3].map(|word| u64::from_le_bytes(message[word]));
        let (stream, value_bytes) = (position as u32, (position >> 32) as u32);
        (value_bytes as usize == value.len()).then_some(Self { run, stream, value_bytes, sequence, due })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_read_as_it_was_written_and_only_from_a_whole_value() {
        let stamp = Stamp { run: u64::MAX - 1, stream: 7, value_bytes: 40, sequence: 1 << 40, due: 5 };
        let value = [&stamp.to_bytes()[..], &[9; 8]].concat();
        assert_eq!(Stamp::read(&value), Some(stamp));
        assert_eq!(Stamp::read(&value[..39]), None);
        assert_eq!(Stamp::read(&value[..8]), None);
    }
}
