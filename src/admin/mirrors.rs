//! Requests about mirrors.

use ringmain_client::{Client, ClientError};
use ringmain_wire::native::mirror::MirrorRequest;

use crate::documents::mirror::{MirrorDocument, MirrorsDocument, printable};

/// Returns the status of one mirror, or of all.
///
/// # Errors
/// Returns the broker's error, with control characters escaped.
pub async fn status(client: &Client, name: Option<String>) -> Result<MirrorsDocument, ClientError> {
    let mirrors = client.mirror(MirrorRequest::Status(name)).await.map_err(escaped)?;
    Ok(MirrorsDocument { mirrors: mirrors.iter().map(MirrorDocument::new).collect() })
}

/// Escapes the broker's message, which may quote the source.
pub fn escaped(error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { code, message, progress } => {
            ClientError::Refused { code, message: printable(&message), progress }
        }
        other => other,
    }
}
