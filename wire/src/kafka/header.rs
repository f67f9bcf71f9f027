//! The header that precedes every request.

use std::borrow::Cow;

use super::codec::{Field, Reader, Writer, as_text};
use super::{Api, DecodeError};

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader<'a> {
    /// The requested API.
    pub api: Api,
    /// The version of the request body and of its response. Not validated here: an unknown version of [`Api::ApiVersions`] gets a response
    /// ([`ApiVersionsResponse::unsupported`](super::api_versions::ApiVersionsResponse::unsupported)); an unknown version of any other API
    /// closes the connection.
    pub version: i16,
    /// Chosen by the client and echoed in the response.
    pub correlation_id: i32,
    /// The name the client gives itself; empty if it sends none.
    pub client_id: Cow<'a, str>,
}

impl<'a> RequestHeader<'a> {
    /// Splits a frame (without its size prefix) into header and body.
    ///
    /// # Errors
    /// Returns an error if the frame is truncated or the API key is unknown. Kafka closes the connection in that case.
    pub fn split(frame: &'a [u8]) -> Result<(Self, &'a [u8]), DecodeError> {
        // The client ID uses the non-compact string encoding even in flexible versions.
        let mut reader = Reader::new(frame, 0, false, 0);
        let key = i16::read(&mut reader)?;
        let version = i16::read(&mut reader)?;
        let api = Api::from_key(key).ok_or(DecodeError::UnknownApi { key })?;
        let correlation_id = i32::read(&mut reader)?;
        let client_id = match i16::read(&mut reader)? {
            -1 => &[],
            length => {
                let length =
                    usize::try_from(length).map_err(|_| DecodeError::Length { length: length.into() })?;
                reader.take(length)?
            }
        };
        let mut reader = Reader::new(reader.rest(), version, api.is_flexible(version), 0);
        reader.skip_tagged_fields()?;
        let client_id = as_text(client_id).map_or_else(|| String::from_utf8_lossy(client_id), Cow::Borrowed);
        Ok((Self { api, version, correlation_id, client_id }, reader.rest()))
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        self.api.key().write(writer);
        self.version.write(writer);
        self.correlation_id.write(writer);
        writer.text(Some(&self.client_id));
        writer.set_flexible(self.api.is_flexible(self.version));
        writer.begin_tagged_fields();
    }
}
