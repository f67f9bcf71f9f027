//! The error of operations that check more than the broker does.

use ringmain_client::ClientError;

/// Why an operation failed.
#[derive(Debug)]
pub enum AdminError {
    /// A request to the broker failed.
    Client(ClientError),
    /// The subject of the operation does not exist.
    NotFound {
        /// The error's stable name in JSON output.
        code: &'static str,
        /// What is missing.
        message: String,
        /// The command that shows what exists.
        hint: &'static str,
    },
}

impl From<ClientError> for AdminError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}
