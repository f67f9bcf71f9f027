//! Appends fields to a message, and keeps the places where record batches belong that are sent from where they are.

use bytes::Bytes;

use super::reader::cut;
use crate::kafka::frame::SIZE_BYTES;

/// Room for most answers, so that they are encoded with one allocation.
const CAPACITY: usize = 256;

/// A frame in the making.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::kafka) struct Writer {
    bytes: Vec<u8>,
    version: i16,
    flexible: bool,
    places: Vec<usize>,
    /// With their places.
    pieces: Vec<(usize, Bytes)>,
    bytes_apart: usize,
}

impl Writer {
    /// Begins a frame with room for its size.
    pub(in crate::kafka) fn new(version: i16) -> Self {
        let mut bytes = Vec::with_capacity(CAPACITY);
        bytes.extend([0; SIZE_BYTES]);
        Self { bytes, version, flexible: false, places: Vec::new(), pieces: Vec::new(), bytes_apart: 0 }
    }

    /// Whether what follows is written as flexible versions do.
    pub(in crate::kafka) fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    pub(in crate::kafka) fn version(&self) -> i16 {
        self.version
    }

    pub(in crate::kafka) fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(in crate::kafka) fn varint(&mut self, value: u32) {
        let mut rest = value;
        while rest >= 0x80 {
            self.bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.bytes.push(rest as u8);
    }

    /// A text; what is too long for the wire is cut.
    pub(in crate::kafka) fn text(&mut self, text: Option<&str>) {
        let text = text.map(cut);
        match text {
            _ if self.flexible => self.length(text.map(str::len)),
            Some(text) => self.put(&(text.len() as i16).to_be_bytes()),
            None => self.put(&(-1_i16).to_be_bytes()),
        }
        self.put(text.unwrap_or_default().as_bytes());
    }

    /// The length of bytes or an array.
    ///
    /// # Panics
    /// When it does not fit 31 bits: no message comes near.
    pub(in crate::kafka) fn length(&mut self, length: Option<usize>) {
        let length =
            length.map(|length| i32::try_from(length).expect("messages are bounded far below 2 GiB"));
        if self.flexible {
            self.varint(length.map_or(0, |length| length.unsigned_abs() + 1));
        } else {
            self.put(&length.unwrap_or(-1).to_be_bytes());
        }
    }

    /// Keeps the place for so many bytes that are sent from where they are.
    pub(in crate::kafka) fn apart(&mut self, length: usize) {
        self.places.push(self.bytes.len());
        self.bytes_apart += length;
    }

    /// Appends bytes that are sent from where they are.
    pub(in crate::kafka) fn piece(&mut self, piece: Bytes) {
        self.bytes_apart += piece.len();
        self.pieces.push((self.bytes.len(), piece));
    }

    /// Begins the tagged fields that end every structure of a flexible version; gives the place of their count.
    pub(in crate::kafka) fn begin_tagged_fields(&mut self) -> Option<usize> {
        self.flexible.then(|| {
            self.bytes.push(0);
            self.bytes.len() - 1
        })
    }

    /// Appends a tagged field. No structure has as many as 128, so the count at `count_at` stays one byte.
    pub(in crate::kafka) fn tagged_field(
        &mut self,
        count_at: usize,
        tag: u32,
        write: impl FnOnce(&mut Self),
    ) {
        self.bytes[count_at] += 1;
        self.varint(tag);
        let size_at = self.bytes.len();
        write(self);
        let value = self.bytes.split_off(size_at);
        self.varint(u32::try_from(value.len()).expect("messages are bounded far below 2 GiB"));
        self.put(&value);
    }

    /// What was written so far, behind the room for the size.
    pub(in crate::kafka) fn written(&self) -> &[u8] {
        &self.bytes[SIZE_BYTES..]
    }

    /// The same as a piece of another message.
    pub(in crate::kafka) fn into_written(self) -> Bytes {
        Bytes::from(self.bytes).slice(SIZE_BYTES..)
    }

    /// Ends the frame.
    ///
    /// # Panics
    /// When it would have 2 GiB: no message comes near.
    pub(in crate::kafka) fn finish(mut self) -> Encoded {
        let size = self.written().len() + self.bytes_apart;
        let size = i32::try_from(size).expect("messages are bounded far below 2 GiB");
        self.bytes[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
        Encoded { bytes: Bytes::from(self.bytes), places: self.places, pieces: self.pieces }
    }
}

/// A frame, from its size on, but for record batches that were declared as [`Records::Apart`](super::Records::Apart).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Encoded {
    bytes: Bytes,
    places: Vec<usize>,
    /// What else belongs into it, with its places.
    pieces: Vec<(usize, Bytes)>,
}

impl Encoded {
    /// The whole frame of a message without records apart.
    ///
    /// # Panics
    /// When there are some.
    pub fn into_bytes(self) -> Bytes {
        if !self.pieces.is_empty() {
            return self.into_pieces().concat().into();
        }
        assert!(self.places.is_empty(), "records that are sent apart belong into this frame");
        self.bytes
    }

    /// The same as pieces to be sent one after the other: long arrays are not copied that were written before.
    ///
    /// # Panics
    /// As [`into_bytes`](Self::into_bytes).
    pub fn into_pieces(self) -> Vec<Bytes> {
        assert!(self.places.is_empty(), "records that are sent apart belong into this frame");
        let mut pieces = Vec::with_capacity(2 * self.pieces.len() + 1);
        let mut sent = 0;
        for (place, piece) in self.pieces {
            if sent < place {
                pieces.push(self.bytes.slice(sent..place));
                sent = place;
            }
            pieces.push(piece);
        }
        if sent < self.bytes.len() {
            pieces.push(self.bytes.slice(sent..));
        }
        pieces
    }

    /// The frame as pieces to be sent one after the other. `records` gives, for each [`Records::Apart`](super::Records::Apart)
    /// in the order in which the message has them, the pieces that belong there: as many bytes as were declared.
    pub fn weave<P>(
        self,
        records: impl IntoIterator<Item = impl IntoIterator<Item = P>>,
        piece: impl Fn(Bytes) -> P,
    ) -> Vec<P> {
        assert!(self.pieces.is_empty(), "no message has records and a long array");
        let mut pieces = Vec::with_capacity(2 * self.places.len() + 1);
        let mut sent = 0;
        for (&place, records) in self.places.iter().zip(records) {
            let mut records = records.into_iter().peekable();
            if records.peek().is_some() {
                pieces.push(piece(self.bytes.slice(sent..place)));
                pieces.extend(records);
                sent = place;
            }
        }
        if sent < self.bytes.len() {
            pieces.push(piece(self.bytes.slice(sent..)));
        }
        pieces
    }
}
