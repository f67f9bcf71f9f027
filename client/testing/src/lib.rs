//! A real broker for tests, in their own process: on free ports of 127.0.0.1, with its data in a temporary directory.
//!
//! ```
//! use ringmain_client::{ProduceRecord, ProducerConfig};
//! use ringmain_testing::TestBroker;
//!
//! #[tokio::test]
//! async fn an_order_is_stored() -> Result<(), Box<dyn std::error::Error>> {
//!     let broker = TestBroker::builder().topic("orders", 4).start()?;
//!     let producer = broker.client().await?.producer(ProducerConfig::default());
//!     producer.send("orders", &ProduceRecord::new("two coffees")).await?.await?;
//!     Ok(())
//! }
//! ```
//!
//! Each test starts its own, and they may run at the same time. It needs Linux, and runs on epoll where io_uring is refused, as in
//! containers. It has threads of its own, so tests may be async, on any runtime, or not.
//!
//! Must never import: any member of this workspace but the broker and the client.
#![warn(unnameable_types)]

mod builder;
mod error;

use std::path::Path;

use ringmain_client::{Client, ClientConfig, ClientError, blocking};
use ringmain_server::serve::{Beside, LoopbackPorts, Setup};
use tempfile::TempDir;

pub use self::builder::TestBrokerBuilder;
pub use self::error::TestBrokerError;
pub use ringmain_server::serve::ServeError;

/// One node. Dropped, it stops and its data is deleted: keep it in a variable until the test ends.
///
/// To start and to stop block the calling thread for a moment.
#[derive(Debug)]
#[must_use = "a broker that is dropped stops"]
pub struct TestBroker {
    /// None while it is stopped. Before the directory: it has ended when that goes.
    node: Option<Beside>,
    setup: Setup,
    address: String,
    kafka_address: String,
    http_address: String,
    /// Other tests keep off them while it is stopped, too.
    _ports: LoopbackPorts,
    directory: TempDir,
}

impl TestBroker {
    /// Starts one without topics, and waits until it serves.
    ///
    /// # Errors
    /// When it cannot start; each says what to do about it.
    pub fn start() -> Result<Self, TestBrokerError> {
        Self::builder().start()
    }

    /// For one with topics, or otherwise different.
    pub fn builder() -> TestBrokerBuilder {
        TestBrokerBuilder::default()
    }

    /// Where native clients connect, as `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The same for Kafka clients: their `bootstrap.servers`.
    pub fn kafka_address(&self) -> &str {
        &self.kafka_address
    }

    /// The same for HTTP.
    pub fn http_address(&self) -> &str {
        &self.http_address
    }

    /// Where its data lives.
    pub fn data_dir(&self) -> &Path {
        self.directory.path()
    }

    /// A new client with the default settings, on the tokio runtime of the caller.
    ///
    /// # Errors
    /// While the broker is stopped.
    pub async fn client(&self) -> Result<Client, ClientError> {
        Client::connect(&self.address, ClientConfig::default()).await
    }

    /// The same for tests that are not async.
    ///
    /// # Errors
    /// While the broker is stopped.
    pub fn blocking_client(&self) -> Result<blocking::Client, ClientError> {
        blocking::Client::connect(&self.address, ClientConfig::default())
    }

    /// Stops it in order, if it runs. Connections are refused until [`TestBroker::restart`].
    ///
    /// # Errors
    /// Why it had ended before, or could not stop in order.
    pub fn stop(&mut self) -> Result<(), TestBrokerError> {
        self.node.take().map_or(Ok(()), Beside::stop).map_err(TestBrokerError::Broker)
    }

    /// Stops it if it runs, and starts it at the same addresses with the same data. Clients find it again by themselves.
    ///
    /// # Errors
    /// Those of [`TestBroker::stop`] and [`TestBroker::start`].
    pub fn restart(&mut self) -> Result<(), TestBrokerError> {
        self.stop()?;
        self.node = Some(self.setup.clone().start().map_err(TestBrokerError::Broker)?);
        Ok(())
    }
}
