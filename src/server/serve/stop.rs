//! Who asks a broker to stop: signals of its process, or what else runs in it.

use std::io;

use ringmain_tuning::live::signals::ignores_hang_up;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::info;

/// A request.
#[derive(Clone, Copy, Debug)]
pub(super) enum StopRequest {
    /// Finish what was accepted.
    Terminate,
    /// The same; a second one is from somebody who does not want to wait for it.
    Interrupt,
}

/// Where they come from.
pub(super) enum StopRequests {
    /// SIGTERM, SIGINT, and SIGHUP unless the process ignores it.
    Signals { terminate: Signal, interrupt: Signal, hang_up: Option<Signal> },
    /// Whoever holds the other end.
    Channel(UnboundedReceiver<StopRequest>),
}

impl StopRequests {
    /// Catches the signals from now on; must be called within a runtime.
    pub(super) fn signals() -> io::Result<Self> {
        Ok(Self::Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: (!ignores_hang_up()).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Waits for the next request.
    pub(super) async fn next(&mut self) -> StopRequest {
        match self {
            Self::Signals { terminate, interrupt, hang_up } => tokio::select! {
                _ = terminate.recv() => StopRequest::Terminate,
                _ = interrupt.recv() => StopRequest::Interrupt,
                Some(()) = async { hang_up.as_mut()?.recv().await } => {
                    info!("SIGHUP stops the broker, as SIGTERM does: settings are read only at a start");
                    StopRequest::Terminate
                }
            },
            Self::Channel(requests) => match requests.recv().await {
                Some(request) => request,
                // Nobody is left who could have another one.
                None => std::future::pending().await,
            },
        }
    }
}
