//! File tokens for the operations on the disk of a [`Node`](super::node::Node).

use crate::effect::FileToken;
use crate::inspection::InspectionKind;
use crate::store::token::StoreToken;

/// The bits set in the file ids of inspections.
pub(super) const INSPECTED_FILES: u32 = 7 << 28;

/// Returns whether a token is that of a step in preparing a log file.
pub(super) fn prepares(token: FileToken) -> bool {
    [StoreToken::Prepare, StoreToken::ZeroFill].map(StoreToken::encode).contains(&token)
}

/// Returns the token for the steps of an inspection.
pub(super) fn token_of(kind: InspectionKind) -> FileToken {
    FileToken(14 << 60 | kind as u64)
}

/// The token for the steps of a compaction.
pub(super) const COMPACTION: FileToken = FileToken(14 << 60 | 2);

pub(super) fn kind_of(token: FileToken) -> Option<InspectionKind> {
    [InspectionKind::Seal, InspectionKind::Scrub].into_iter().find(|&kind| token == token_of(kind))
}
