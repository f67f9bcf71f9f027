//! Tests of messages against the `kafka-protocol` crate, which is generated from Kafka's own schemas, and of hostile messages.

mod compared;
mod hostile;
pub(in crate::kafka) mod random;
mod recorded;
mod special;
mod tree;
