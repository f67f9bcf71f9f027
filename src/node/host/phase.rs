//! The phases of a client connection.

/// The phase of a connection, which determines the requests that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Waits for hello, and accepts nothing else.
    Greeting,
    /// Has to log in before it is served anything else.
    LoggingIn,
    /// Serves requests.
    Serving,
    /// Sends the pending responses, reads nothing more, then closes.
    Closing,
}
