//! Memory usage by owner.

/// Memory of one owner within a shard's budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryOwner {
    /// The owner's name.
    pub name: &'static str,
    /// Current usage, in bytes.
    pub bytes: usize,
    /// The usage at which backpressure applies, in bytes. `None` if each of many holders has its own limit.
    pub bytes_max: Option<usize>,
}
