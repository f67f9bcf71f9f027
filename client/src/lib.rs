//! Native client of the Ringmain broker: a producer and a consumer that connect straight to the core that owns a
//! partition, keep order over every retry, and store each record once.
//!
//! Three layers, one behaviour: [`core`] is all logic, without sockets or clocks; [`driver`] carries it under tokio;
//! [`blocking`] wraps that for programs without an executor.
//!
//! With tokio, from `client/examples/orders.rs`:
//!
//! ```no_run
//! # use ringmain_client::*;
//! # async fn run() -> Result<(), ClientError> {
//! let client = Client::connect("127.0.0.1:7092", ClientConfig::default()).await?;
//! let producer = client.producer(ProducerConfig::default());
//! for number in 0..1000 {
//!     let order = format!("order {number}");
//!     producer.post("orders", &ProduceRecord::new(&order).key("customer-7")).await?;
//! }
//! producer.close().await?; // Every order is on stable storage, or this is an error.
//!
//! let consumer = client.consumer(ConsumerConfig::default());
//! consumer.assign_topic("orders", Start::Beginning).await?;
//! let mut records = consumer.records();
//! while let Some(record) = records.next().await.transpose()? {
//!     println!("{}/{}: {:?}", record.partition, record.offset, record.value);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Without an executor, from `client/examples/orders_blocking.rs`:
//!
//! ```no_run
//! # use ringmain_client::{blocking::Client, *};
//! # fn main() -> Result<(), ClientError> {
//! let client = Client::connect("127.0.0.1:7092", ClientConfig::default())?;
//! let producer = client.producer(ProducerConfig::default());
//! for number in 0..1000 {
//!     let order = format!("order {number}");
//!     producer.post("orders", &ProduceRecord::new(&order).key("customer-7"))?;
//! }
//! producer.close()?; // Every order is on stable storage, or this is an error.
//!
//! let consumer = client.consumer(ConsumerConfig::default());
//! consumer.assign_topic("orders", Start::Beginning)?;
//! for record in consumer.records() {
//!     let record = record?;
//!     println!("{}/{}: {:?}", record.partition, record.offset, record.value);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Producer::send`] instead of `post` gives the outcome of each record, with its offset. Every future is cancel-safe.
//! [`ClientError::fault`] says who has to act: retry, operator or caller; [`ClientError::may_have_happened`] whether a retry could do
//! something twice. [`Client::metrics`] counts what was done. For tests, the crate `ringmain-testing` runs a broker in the process.
//!
//! # What it costs
//!
//! Heap allocations in steady state, those of the connections included: at most 1.1 for ten records that are produced in full
//! batches of 16 KiB, and 1.5 for a hundred that are consumed. `client/src/driver/allocations.rs` holds them to that.
//! Processor time beside the load generator: `cargo siege native`.
//!
//! Must never import: anything that exists on Linux only, any member of this workspace but `wire`.

#![warn(unnameable_types)]

pub mod blocking;
pub mod core;
pub mod driver;
mod error;
#[cfg(test)]
mod fake_broker;
mod progress;
pub mod protocol;
#[doc(hidden)]
pub mod scram;
mod security;

// Inline, or the first page of the documentation lists them without their summaries.
#[doc(inline)]
pub use self::core::group::{LeaveError, Provenance, Uncommitted};
#[doc(inline)]
pub use self::core::{
    Acks, AppendError, CircuitBreaker, CircuitState, ClientConfig, ClientMetrics, ConsumerConfig, Endpoint,
    Fetched, PartitionEnds, Position, ProduceRecord, ProducerConfig, ProducerIdentity, Record, Topic,
};
#[doc(inline)]
pub use self::core::{Latencies, Metric, MetricValue};
#[doc(inline)]
pub use self::driver::PartitionLag;
#[doc(inline)]
pub use self::driver::{Chunk, Committer, DeadLetters, Job, Jobs, PoolError, WorkerPool};
#[doc(inline)]
pub use self::driver::{
    Client, Consumer, Delivered, GroupConfig, GroupConsumer, PendingDelivery, Producer, Rebalance,
    RebalanceKind, Records, Start, Transaction, TransactionalProducer, assigned_partitions,
    subscribed_topics,
};
pub use self::error::{ClientError, Fault};
pub use self::progress::Progress;
#[doc(hidden)]
pub use self::security::text_of;
pub use self::security::{Login, Security, Tls, TlsProblem};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use ringmain_wire::batch::{BatchError, Codec, UnknownCodec};
pub use ringmain_wire::ids::{
    LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, ShardId,
    TimestampMs, TopicId,
};
pub use ringmain_wire::native::cluster::{
    ClusterDescription, NodeDescription, NodeDriver, PartitionReplicas, ReplicaStatus, TopicReplicas,
};
pub use ringmain_wire::native::errors::ErrorCode;
pub use ringmain_wire::native::frame::FrameError;
pub use ringmain_wire::native::groups::{
    DescribeGroupResponse, GroupErrorCode, GroupListing, GroupMemberDescription, GroupOffset, GroupPartition,
    GroupRebalance,
};
pub use ringmain_wire::native::messages::{
    AlterTopicRequest, ConfigEntry, CreateTopicRequest, ListedOffset, PartitionMetadata, TopicDescription,
    TopicMetadata, TopicSummary,
};
pub use ringmain_wire::native::transactions::{
    Incarnation, TransactionDescription, TransactionErrorCode, TransactionTopic,
};
#[doc(no_inline)]
pub use rustls::ClientConfig as RustlsConfig;
