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
//! [`ClientError::fault`] says who has to act: retry, operator or caller. [`Client::metrics`] counts what was done.
//!
//! # What it costs
//!
//! Heap allocations in steady state, those of the connections included: at most 1.1 for ten records that are produced in full
//! batches of 16 KiB, and 1.5 for a hundred that are consumed. `client/src/driver/allocations.rs` holds them to that.
//! Processor time beside the load generator: `cargo siege native`.
//!
//! Must never import: anything that exists on Linux only, any member of this workspace but `wire`.

pub mod blocking;
pub mod core;
pub mod driver;
mod error;
#[cfg(test)]
mod fake_broker;
#[doc(hidden)]
pub mod scram;
mod security;

pub use self::core::group::{LeaveError, Provenance, Uncommitted};
pub use self::core::{
    Acks, AppendError, CircuitBreaker, CircuitState, ClientConfig, ClientMetrics, ConsumerConfig, Endpoint,
    Fetched, PartitionEnds, Position, ProduceRecord, ProducerConfig, ProducerIdentity, Record, Topic,
};
pub use self::driver::{Chunk, Committer, DeadLetters, Job, Jobs, PoolError, WorkerPool};
pub use self::driver::{
    Client, Consumer, Delivered, GroupConfig, GroupConsumer, PendingDelivery, Producer, Rebalance,
    RebalanceKind, Records, Start, Transaction, TransactionalProducer, assigned_partitions,
    subscribed_topics,
};
pub use self::error::{ClientError, Fault};
#[doc(hidden)]
pub use self::security::text_of;
pub use self::security::{Login, Security, Tls, TlsProblem};
pub use ringmain_wire::batch::Codec;
pub use ringmain_wire::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId};
pub use ringmain_wire::native::cluster::{
    ClusterDescription, NodeDescription, NodeDriver, PartitionReplicas, ReplicaStatus, TopicReplicas,
};
pub use ringmain_wire::native::errors::ErrorCode;
pub use ringmain_wire::native::groups::{
    DescribeGroupResponse, GroupErrorCode, GroupListing, GroupMemberDescription, GroupOffset, GroupPartition,
    GroupRebalance,
};
pub use ringmain_wire::native::messages::{
    AlterTopicRequest, ConfigEntry, CreateTopicRequest, TopicDescription, TopicSummary,
};
pub use ringmain_wire::native::transactions::{
    Incarnation, TransactionDescription, TransactionErrorCode, TransactionTopic,
};
