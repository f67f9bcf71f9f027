//! Receives requests to stop a broker, from signals or from other code in the process.

use std::io;

use ringmain_shard::background::raise_idle_threads;
use ringmain_tuning::live::signals::ignores_hang_up;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::{debug, info};

/// A request to stop.
#[derive(Clone, Copy, Debug)]
pub(super) enum StopRequest {
    /// Finish the accepted requests, then stop.
    Terminate,
    /// Like `Terminate`, but a second interrupt stops without waiting.
    Interrupt,
}

/// The source of stop requests.
pub(super) enum StopRequests {
    /// SIGTERM, SIGINT, and SIGHUP unless the process ignores it.
    Signals { terminate: Signal, interrupt: Signal, hang_up: Option<Signal> },
    /// A channel from the embedding code.
    Channel(UnboundedReceiver<StopRequest>),
}

impl StopRequests {
    /// Installs the signal handlers. Must be called within a runtime.
    pub(super) fn signals() -> io::Result<Self> {
        Ok(Self::Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: (!ignores_hang_up()).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Waits for the next request.
    pub(super) async fn next(&mut self) -> StopRequest {
        let request = match self {
            Self::Signals { terminate, interrupt, hang_up } => tokio::select! {
                _ = terminate.recv() => StopRequest::Terminate,
                _ = interrupt.recv() => StopRequest::Interrupt,
                Some(()) = async { hang_up.as_mut()?.recv().await } => {
                    info!("SIGHUP stops the broker, as SIGTERM does: to change a running one, see `cluster config`");
                    StopRequest::Terminate
                }
            },
            Self::Channel(requests) => match requests.recv().await {
                Some(request) => request,
                // No sender is left, so no request can arrive.
                None => std::future::pending().await,
            },
        };
        self.prepare_exit();
        request
    }

    /// Keeps background threads from delaying the exit of the process. An embedded broker does not own its process.
    fn prepare_exit(&self) {
        if let Self::Signals { .. } = self
            && let Err(error) = raise_idle_threads()
        {
            debug!(%error, "cannot raise the priority of background threads; they may delay the exit on a busy host");
        }
    }
}

impl Drop for StopRequests {
    /// Covers an exit after a failure, and threads that have started since the request.
    fn drop(&mut self) {
        self.prepare_exit();
    }
}
