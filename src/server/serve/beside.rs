//! A broker beside what else a process does, on threads of its own.

use std::io;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::sync::mpsc;
use std::thread::{Builder, JoinHandle};

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::ports::Addresses;
use super::stop::{StopRequest, StopRequests};
use super::{Driver, ServeError, ServeOptions, Setup, logins, run};

/// A broker that serves. Dropped, it is stopped and waited for.
#[derive(Debug)]
pub struct Beside {
    addresses: Addresses,
    driver: Driver,
    stop: UnboundedSender<StopRequest>,
    /// For a gateway without a port.
    pub voucher: ringmain_access::vouching::Voucher,
    /// None once it has been waited for.
    thread: Option<JoinHandle<Result<(), ServeError>>>,
}

impl Beside {
    /// Starts a broker, and waits until it serves.
    ///
    /// # Errors
    /// When it cannot start; each says what to do about it.
    pub fn start(options: ServeOptions) -> Result<Self, ServeError> {
        Self::start_setup(Setup::new(options))
    }

    pub(super) fn start_setup(setup: Setup) -> Result<Self, ServeError> {
        let (stop, requests) = unbounded_channel();
        let (sender, listening) = mpsc::channel();
        let voucher = logins::draw_voucher()?;
        let shared = voucher.clone();
        let serve = move || {
            run(
                &setup,
                &voucher,
                || Ok(StopRequests::Channel(requests)),
                |addresses, driver| {
                    // The other end waits for it.
                    let _ = sender.send((addresses, driver.driver));
                },
            )
        };
        let thread = Builder::new().name("ringmain-node".to_owned()).spawn(serve);
        let thread = thread.map_err(ServeError::Runtime)?;
        match listening.recv() {
            Ok((addresses, driver)) => {
                Ok(Self { addresses, driver, stop, voucher: shared, thread: Some(thread) })
            }
            Err(mpsc::RecvError) => match thread.join() {
                Ok(Err(error)) => Err(error),
                Ok(Ok(())) => Err(ServeError::Runtime(io::Error::other("it stopped without being told to"))),
                Err(panic) => resume_unwind(panic),
            },
        }
    }

    /// Where native clients connect.
    #[must_use]
    pub fn native(&self) -> SocketAddr {
        self.addresses.native
    }

    /// Its number, which a cluster may have given it.
    #[must_use]
    pub fn node(&self) -> ringmain_wire::ids::NodeId {
        self.addresses.node
    }

    /// Where other nodes connect; none where it listens for none.
    #[must_use]
    pub fn rpc(&self) -> Option<SocketAddr> {
        self.addresses.rpc
    }

    /// Where HTTP is served, if it is.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.addresses.http
    }

    /// Where Kafka clients connect; none where they are not served.
    #[must_use]
    pub fn kafka(&self) -> Option<SocketAddr> {
        self.addresses.kafka
    }

    /// Where those connect that encrypt; none where they are not served.
    #[must_use]
    pub fn kafka_tls(&self) -> Option<SocketAddr> {
        self.addresses.kafka_tls
    }

    /// What it runs on.
    #[must_use]
    pub fn driver(&self) -> Driver {
        self.driver
    }

    /// Whether it has ended by itself; [`stop`](Self::stop) says why.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Stops it in order.
    ///
    /// # Errors
    /// Why it had ended, or could not do so in order.
    pub fn stop(mut self) -> Result<(), ServeError> {
        self.end().map_or(Ok(()), |outcome| outcome.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    fn end(&mut self) -> Option<std::thread::Result<Result<(), ServeError>>> {
        // One that has ended hears nothing any more.
        let _ = self.stop.send(StopRequest::Terminate);
        self.thread.take().map(JoinHandle::join)
    }
}

impl Drop for Beside {
    fn drop(&mut self) {
        // There is nobody to tell.
        let _ = self.end();
    }
}
