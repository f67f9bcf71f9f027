//! The identity of a connection.

/// Identifies a connection by slot and generation, so that a late completion is never applied to a later connection in the same slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// The slot index. Indexes are small and are reused.
    pub slot: u32,
    /// Incremented each time the slot is reused.
    pub generation: u32,
}
