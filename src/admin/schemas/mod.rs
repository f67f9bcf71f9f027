//! A client of the schema registry, and the decoding of records.

mod decoder;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ringmain_client::{Client, ClientError, ErrorCode};
use ringmain_schemas::registry::Error;
pub use ringmain_schemas::registry::REQUEST_BYTES_MAX;
use ringmain_wire::native::schemas::RegistryRequest;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::decoder::{Decoded, DecodedPart, Decoder};

/// Encodes a subject for a path.
pub fn encode(subject: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(subject, RESERVED).to_string()
}

/// Sends a request of the REST API, and returns the registry's response.
///
/// # Errors
/// Returns an error if there is none.
pub async fn send<T: DeserializeOwned>(
    client: &Client,
    method: &str,
    target: String,
    body: &Value,
) -> Result<Result<T, Error>, ClientError> {
    let response = client
        .schema_registry(RegistryRequest { method: method.to_owned(), target, body: body.to_string().into() })
        .await?;
    let parsed = if response.status == 200 {
        serde_json::from_str(&response.body).map(Ok)
    } else {
        serde_json::from_str(&response.body).map(Err)
    };
    parsed.map_err(|error| {
        ClientError::refused(
            ErrorCode::Unsupported,
            format!("the registry's response cannot be read: {error}"),
        )
    })
}
