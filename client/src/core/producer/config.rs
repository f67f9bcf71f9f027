//! The settings of a producer.

use core::time::Duration;

use ringmain_wire::batch::Codec;

/// When a produce is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// Never: a record is complete once it is written to the socket. Later losses go unnoticed, offsets are unknown, and nothing is
    /// retried: a connection that breaks earlier fails the records on it. In a cluster, all records go through one node, which preserves
    /// their order.
    None,
    /// When the leader has it on stable storage.
    Leader,
    /// When every in-sync replica has it on stable storage.
    #[default]
    All,
}

/// How a producer batches, retries and waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerConfig {
    /// When a produce is acknowledged. Default: [`Acks::All`].
    pub acks: Acks,
    /// How batches are compressed. Default: [`Codec::None`].
    pub codec: Codec,
    /// How long a batch that could be sent waits for more records. Default: zero.
    pub linger: Duration,
    /// A batch is closed when the next record would take it above this size, before compression. A single larger record forms its own
    /// batch. Default: 128 KiB.
    pub batch_bytes: usize,
    /// The maximum size of a record: key, value and headers together. Default: 1 MiB.
    pub record_bytes_max: usize,
    /// The maximum memory for all records without an outcome. Beyond it, appends return [`AppendError::Full`](super::AppendError::Full)
    /// until a quarter of it is free again. Default: 32 MiB.
    pub buffer_bytes_max: usize,
    /// Whether the broker deduplicates retries, so that each record is stored once. If not, only one batch per partition is in flight, to
    /// preserve order. Always off with [`Acks::None`]. Default: true.
    pub idempotent: bool,
    /// How long a record may wait for its outcome, including retries. Before that, it may wait equally long for buffer space. Default: 2
    /// minutes.
    pub delivery_timeout: Duration,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            codec: Codec::None,
            linger: Duration::ZERO,
            batch_bytes: 128 * 1024,
            record_bytes_max: 1024 * 1024,
            buffer_bytes_max: 32 * 1024 * 1024,
            idempotent: true,
            delivery_timeout: Duration::from_secs(120),
        }
    }
}
