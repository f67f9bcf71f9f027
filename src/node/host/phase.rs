//! What a connection is good for by now.

/// How far a connection has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Waits for hello, and accepts nothing else.
    Greeting,
    /// Has to log in before it is served anything else.
    LoggingIn,
    /// Serves requests.
    Serving,
    /// Sends what is due, reads nothing more, then closes.
    Closing,
}
