//! Distinguishable test records. Each has a unique tag, from which its key and value are derived.

use ringmain_client::core::RecordTag;

/// Largest value, in bytes.
pub(super) const VALUE_BYTES_MAX: usize = 40 * 1024;

/// The buffer of which every value is a slice.
#[derive(Debug)]
pub(super) struct Values {
    bytes: Vec<u8>,
}

impl Values {
    /// Creates the buffer, which is identical for every seed.
    pub(super) fn new() -> Self {
        let mut state = 0x1234_5678_9abc_def0_u64;
        let words = (0..VALUE_BYTES_MAX / 4).flat_map(|_| {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            (state >> 16).to_le_bytes()
        });
        Self { bytes: words.collect() }
    }

    /// Returns a record's value of `length` bytes, at most [`VALUE_BYTES_MAX`].
    pub(super) fn of(&self, tag: RecordTag, length: usize) -> &[u8] {
        let from = (tag.0 as usize).wrapping_mul(37) % (self.bytes.len() - length + 1);
        &self.bytes[from..from + length]
    }
}

/// Returns the key of a record.
pub(super) fn key_of(tag: RecordTag) -> [u8; 8] {
    tag.0.to_be_bytes()
}

/// Returns the tag of the record with this key and value, and the value without any embedded tag.
pub(super) fn tag_of<'a>(
    key: Option<&[u8]>,
    value: Option<&'a [u8]>,
) -> Option<(RecordTag, Option<&'a [u8]>)> {
    let tag = |bytes: &[u8]| Some(RecordTag(u64::from_be_bytes(bytes.try_into().ok()?)));
    if key?.len() == size_of::<RecordTag>() {
        return Some((tag(key?)?, value));
    }
    let (named, rest) = value?.split_at_checked(size_of::<RecordTag>())?;
    let named = tag(named)?;
    (key? == [slot_of(named)]).then_some((named, Some(rest)))
}

/// Returns the key and value of a record that shares its key with others. The tag is prepended to the value.
pub(super) fn shared_key_of(tag: RecordTag, value: &[u8]) -> (Vec<u8>, Vec<u8>) {
    (vec![slot_of(tag)], [&key_of(tag)[..], value].concat())
}

/// Returns which of the shared keys a record has.
pub(super) fn slot_of(tag: RecordTag) -> u8 {
    (tag.0 % 5) as u8
}
