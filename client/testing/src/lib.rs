//! A real broker that runs inside a test's process, on free ports of 127.0.0.1 and with its data in a temporary directory.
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
//! Each test starts its own broker, and they may run concurrently. The broker needs Linux, and uses epoll where io_uring is not permitted,
//! as in containers. It has its own threads, so tests may be synchronous or use any async runtime.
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

/// A single-node broker. Dropping it stops the node and deletes its data, so keep it in a variable until the test ends.
///
/// Starting and stopping briefly block the calling thread.
#[derive(Debug)]
#[must_use = "a broker that is dropped stops"]
pub struct TestBroker {
    /// `None` while the broker is stopped. Declared before `directory`, so that the node has stopped when that is deleted.
    node: Option<Beside>,
    setup: Setup,
    address: String,
    kafka_address: String,
    http_address: String,
    /// Keeps the ports reserved from other tests, even while the broker is stopped.
    _ports: LoopbackPorts,
    directory: TempDir,
}

impl TestBroker {
    /// Starts a broker without topics and waits until it is serving.
    ///
    /// # Errors
    /// Returns an error, with advice on how to fix it, if the broker cannot start.
    pub fn start() -> Result<Self, TestBrokerError> {
        Self::builder().start()
    }

    /// Returns a builder for a broker with topics or other settings.
    pub fn builder() -> TestBrokerBuilder {
        TestBrokerBuilder::default()
    }

    /// Returns the address for native clients, as `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the address for Kafka clients: their `bootstrap.servers`.
    pub fn kafka_address(&self) -> &str {
        &self.kafka_address
    }

    /// Returns the address for HTTP clients.
    pub fn http_address(&self) -> &str {
        &self.http_address
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> &Path {
        self.directory.path()
    }

    /// Connects a new client with the default settings, on the caller's tokio runtime.
    ///
    /// # Errors
    /// Returns an error while the broker is stopped.
    pub async fn client(&self) -> Result<Client, ClientError> {
        Client::connect(&self.address, ClientConfig::default()).await
    }

    /// Connects a new blocking client with the default settings, for tests that are not async.
    ///
    /// # Errors
    /// Returns an error while the broker is stopped.
    pub fn blocking_client(&self) -> Result<blocking::Client, ClientError> {
        blocking::Client::connect(&self.address, ClientConfig::default())
    }

    /// Stops the broker gracefully, if it is running. Connections are refused until [`TestBroker::restart`].
    ///
    /// # Errors
    /// Returns an error if the broker had already failed or could not stop gracefully.
    pub fn stop(&mut self) -> Result<(), TestBrokerError> {
        self.node.take().map_or(Ok(()), Beside::stop).map_err(TestBrokerError::Broker)
    }

    /// Stops the broker if it is running, and starts it with the same addresses and data. Clients reconnect automatically.
    ///
    /// # Errors
    /// Those of [`TestBroker::stop`] and [`TestBroker::start`].
    pub fn restart(&mut self) -> Result<(), TestBrokerError> {
        self.stop()?;
        self.node = Some(self.setup.clone().start().map_err(TestBrokerError::Broker)?);
        Ok(())
    }
}
