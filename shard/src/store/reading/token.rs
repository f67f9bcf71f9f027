//! Tokens that identify which file operation of a segment read a result belongs to.

use super::descriptors::FileNumber;
use super::index_files::LoadNumber;
use super::operations::ReadChunkId;
use crate::effect::FileToken;
use crate::store::token::StoreToken;

/// A file operation of a segment read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum ReadToken {
    /// Opening a segment file.
    Open(FileNumber),
    /// Reading a chunk of a segment. A chunk of a linked file takes several operations, which are numbered.
    Read(ReadChunkId, u16),
    /// Closing a segment file.
    Close(FileNumber),
    /// A step of reading an index file.
    Index(LoadNumber),
}

const KIND_SHIFT: u32 = 54;
/// Number of distinct chunk IDs.
pub(super) const CHUNK_IDS: u64 = 1 << (KIND_SHIFT - u16::BITS);

impl ReadToken {
    /// Encodes the token in 56 bits.
    pub(in crate::store) fn encode(self) -> u64 {
        let (kind, value) = match self {
            Self::Open(file) => (0, u64::from(file.0)),
            Self::Read(piece, number) => (1, piece.0 << u16::BITS | u64::from(number)),
            Self::Close(file) => (2, u64::from(file.0)),
            Self::Index(load) => (3, u64::from(load.0)),
        };
        assert!(value < 1 << KIND_SHIFT, "{value} does not fit a token");
        kind << KIND_SHIFT | value
    }

    /// The inverse of [`encode`](Self::encode).
    ///
    /// # Panics
    /// Panics on a value that `encode` did not produce.
    pub(in crate::store) fn decode(token: u64) -> Self {
        let value = token & ((1 << KIND_SHIFT) - 1);
        let number = || u32::try_from(value).expect("files and loads are numbered with 32 bits");
        let file = || FileNumber(number());
        match token >> KIND_SHIFT {
            0 => Self::Open(file()),
            1 => Self::Read(ReadChunkId(value >> u16::BITS), value as u16),
            2 => Self::Close(file()),
            3 => Self::Index(LoadNumber(number())),
            kind => unreachable!("reading never made a token of kind {kind}"),
        }
    }
}

/// The token under which the store starts the operation.
pub(super) fn token(token: ReadToken) -> FileToken {
    StoreToken::Read(token.encode()).encode()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_come_back_as_they_were_and_fit_56_bits() {
        for token in [
            ReadToken::Open(FileNumber(0)),
            ReadToken::Open(FileNumber(u32::MAX)),
            ReadToken::Read(ReadChunkId(0), 0),
            ReadToken::Read(ReadChunkId(CHUNK_IDS - 1), u16::MAX),
            ReadToken::Close(FileNumber(7)),
            ReadToken::Index(LoadNumber(u32::MAX)),
        ] {
            assert!(token.encode() < 1 << 56);
            assert_eq!(ReadToken::decode(token.encode()), token);
        }
    }
}
