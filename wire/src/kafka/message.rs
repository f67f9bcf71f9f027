//! Encodes and decodes requests and responses as whole frames: header and body.

use super::codec::{ELEMENTS_MAX, Field, Reader, Writer};
use super::{Api, DecodeError, Encoded, RepairedTexts, RequestHeader};

/// The body of a request.
pub trait Request<'a>: Sized {
    /// The API that this request belongs to.
    const API: Api;

    /// Decodes the body that follows the header. Like Kafka, ignores bytes after the last field.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid request or it has too many elements. Allocation is bounded by a small multiple of the
    /// input size.
    fn decode(body: &'a [u8], version: i16) -> Result<Self, DecodeError>;

    /// Like `decode`, but decodes invalid UTF-8 strings lossily, as Kafka does, and stores them in `repaired`.
    ///
    /// # Errors
    /// As [`Request::decode`], except for [`DecodeError::Text`].
    fn decode_repaired(
        body: &'a [u8],
        version: i16,
        repaired: &'a RepairedTexts,
    ) -> Result<Self, DecodeError>;

    /// Encodes the request as a client sends it. Fields that `version` does not have are omitted.
    ///
    /// # Panics
    /// Panics if the API has no such version.
    fn encode(&self, correlation_id: i32, client_id: &str, version: i16) -> Encoded;
}

/// The body of a response.
pub trait Response<'a>: Sized {
    /// The API that this response belongs to.
    const API: Api;

    /// Decodes a frame without its size prefix. Returns the correlation ID and the response.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid response.
    fn decode(frame: &'a [u8], version: i16) -> Result<(i32, Self), DecodeError>;

    /// Encodes the response to a request of `version`. Fields that the version does not have are omitted.
    ///
    /// # Panics
    /// Panics if the API has no such version.
    fn encode(&self, correlation_id: i32, version: i16) -> Encoded;
}

pub(super) fn decode_request<'a, T: Field<'a>>(
    api: Api,
    body: &'a [u8],
    version: i16,
) -> Result<T, DecodeError> {
    T::read(&mut reader(api, body, version, ELEMENTS_MAX)?)
}

pub(super) fn decode_repaired<'a, T: Field<'a>>(
    api: Api,
    body: &'a [u8],
    version: i16,
    repaired: &'a RepairedTexts,
) -> Result<T, DecodeError> {
    T::read(&mut reader(api, body, version, ELEMENTS_MAX)?.repairing(repaired))
}

pub(super) fn encode_request<'a, T: Field<'a>>(
    api: Api,
    correlation_id: i32,
    client_id: &str,
    version: i16,
    body: &T,
) -> Encoded {
    let mut writer = begin_request(api, correlation_id, client_id, version);
    body.write(&mut writer);
    writer.finish()
}

fn begin_request(api: Api, correlation_id: i32, client_id: &str, version: i16) -> Writer {
    let mut writer = writer(Vec::new(), api, version);
    let header = RequestHeader { api, version, correlation_id, client_id: client_id.into() };
    header.write(&mut writer);
    writer
}

pub(super) fn decode_response<'a, T: Field<'a>>(
    api: Api,
    frame: &'a [u8],
    version: i16,
) -> Result<(i32, T), DecodeError> {
    let (correlation_id, mut body) = split_response(api, frame, version)?;
    Ok((correlation_id, T::read(&mut body)?))
}

fn split_response(api: Api, frame: &[u8], version: i16) -> Result<(i32, Reader<'_>), DecodeError> {
    let mut header = Reader::new(frame, version, has_tagged_header(api, version), u32::MAX);
    let correlation_id = i32::read(&mut header)?;
    header.skip_tagged_fields()?;
    Ok((correlation_id, reader(api, header.rest(), version, u32::MAX)?))
}

pub(super) fn encode_response<'a, T: Field<'a>>(
    api: Api,
    correlation_id: i32,
    version: i16,
    body: &T,
) -> Encoded {
    let mut writer = begin_response(Vec::new(), api, correlation_id, version);
    body.write(&mut writer);
    writer.finish()
}

#[inline(always)]
pub(super) fn begin_response(buffer: Vec<u8>, api: Api, correlation_id: i32, version: i16) -> Writer {
    let mut writer = writer(buffer, api, version);
    correlation_id.write(&mut writer);
    writer.set_flexible(has_tagged_header(api, version));
    writer.begin_tagged_fields();
    writer.set_flexible(api.is_flexible(version));
    writer
}

/// Returns whether the response header ends with tagged fields. The ApiVersions header never does, because the client does not yet know
/// which version the broker chose.
fn has_tagged_header(api: Api, version: i16) -> bool {
    api.is_flexible(version) && api != Api::ApiVersions
}

fn reader(api: Api, body: &[u8], version: i16, elements_max: u32) -> Result<Reader<'_>, DecodeError> {
    if !api.versions().contains(&version) {
        return Err(DecodeError::UnsupportedVersion { api, version });
    }
    Ok(Reader::new(body, version, api.is_flexible(version), elements_max))
}

fn writer(buffer: Vec<u8>, api: Api, version: i16) -> Writer {
    assert!(api.versions().contains(&version), "{api} has no version {version}");
    Writer::in_buffer(buffer, version)
}
