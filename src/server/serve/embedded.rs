//! Runs a broker embedded in another process, on its own threads.

use std::io;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::sync::mpsc;
use std::thread::{Builder, JoinHandle};

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::ports::Addresses;
use super::stop::{StopRequest, StopRequests};
use super::{Driver, ServeError, Setup, logins, run};

/// A running embedded broker. Dropping it stops the broker and waits for it.
#[derive(Debug)]
pub struct Beside {
    addresses: Addresses,
    driver: Driver,
    stop: UnboundedSender<StopRequest>,
    /// For a gateway without a port.
    pub impersonation: ringmain_access::gateway_auth::ImpersonationAuth,
    /// `None` once the thread has been joined.
    thread: Option<JoinHandle<Result<(), ServeError>>>,
}

impl Beside {
    /// Starts a broker and waits until it serves.
    ///
    /// # Errors
    /// Returns an error, including a remedy, if the broker cannot start.
    pub fn start(setup: Setup) -> Result<Self, ServeError> {
        let (stop, requests) = unbounded_channel();
        let (sender, listening) = mpsc::channel();
        let impersonation = logins::generate_gateway_auth()?;
        let shared = impersonation.clone();
        let serve = move || {
            run(
                &setup,
                &impersonation,
                || Ok(StopRequests::Channel(requests)),
                |addresses, driver| {
                    // The receiver is waiting for this.
                    let _ = sender.send((addresses, driver.driver));
                },
            )
        };
        let thread = Builder::new().name("ringmain-node".to_owned()).spawn(serve);
        let thread = thread.map_err(ServeError::Runtime)?;
        match listening.recv() {
            Ok((addresses, driver)) => {
                Ok(Self { addresses, driver, stop, impersonation: shared, thread: Some(thread) })
            }
            Err(mpsc::RecvError) => match thread.join() {
                Ok(Err(error)) => Err(error),
                Ok(Ok(())) => Err(ServeError::Runtime(io::Error::other("it stopped without being told to"))),
                Err(panic) => resume_unwind(panic),
            },
        }
    }

    /// Returns the address for native clients.
    #[must_use]
    pub fn native(&self) -> SocketAddr {
        self.addresses.native
    }

    /// Returns the node id, which a cluster may have assigned.
    #[must_use]
    pub fn node(&self) -> ringmain_wire::ids::NodeId {
        self.addresses.node
    }

    /// Returns the address for other nodes, or `None` if the broker does not listen for them.
    #[must_use]
    pub fn rpc(&self) -> Option<SocketAddr> {
        self.addresses.rpc
    }

    /// Returns the HTTP address, if HTTP is served.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.addresses.http
    }

    /// Returns the address for Kafka clients, if they are served.
    #[must_use]
    pub fn kafka(&self) -> Option<SocketAddr> {
        self.addresses.kafka
    }

    /// Returns the address for Kafka clients that use TLS, if they are served.
    #[must_use]
    pub fn kafka_tls(&self) -> Option<SocketAddr> {
        self.addresses.kafka_tls
    }

    /// Returns the IO driver in use.
    #[must_use]
    pub fn driver(&self) -> Driver {
        self.driver
    }

    /// Returns whether the broker has exited on its own; [`stop`](Self::stop) returns why.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Stops the broker gracefully.
    ///
    /// # Errors
    /// Returns why the broker had exited, or why it could not stop gracefully.
    pub fn stop(mut self) -> Result<(), ServeError> {
        self.end().map_or(Ok(()), |outcome| outcome.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    fn end(&mut self) -> Option<std::thread::Result<Result<(), ServeError>>> {
        // The send fails if the broker has already exited.
        let _ = self.stop.send(StopRequest::Terminate);
        self.thread.take().map(JoinHandle::join)
    }
}

impl Drop for Beside {
    fn drop(&mut self) {
        // There is no caller to return an error to.
        let _ = self.end();
    }
}
