//! Encodes requests and decodes responses with `ringmain_wire::kafka`, in the one version of each API that the benchmark uses.

use bytes::Bytes;
use ringmain_wire::kafka::{Api, Request, Response, frame};

use super::super::ProtocolError;

/// A response that declares a larger size is treated as malformed.
const RESPONSE_BYTES_MAX: u32 = 256 * 1024 * 1024 + frame::SIZE_BYTES as u32;
pub(super) const CLIENT_ID: &str = "ringmain-bench";

/// The APIs that every target must support; SASL is optional.
pub(super) const APIS: [Api; 9] = [
    Api::Produce,
    Api::Fetch,
    Api::ListOffsets,
    Api::Metadata,
    Api::ApiVersions,
    Api::CreateTopics,
    Api::DeleteTopics,
    Api::InitProducerId,
    Api::DescribeConfigs,
];

/// Except for `ApiVersions`, these are the last versions before the compact encoding (KIP-482), and Kafka 2.4 and later supports them.
pub(super) fn version(api: Api) -> i16 {
    match api {
        Api::Fetch => 11,
        Api::Produce | Api::Metadata => 8,
        Api::ListOffsets => 5,
        Api::CreateTopics => 4,
        Api::ApiVersions | Api::DeleteTopics | Api::DescribeConfigs => 3,
        Api::InitProducerId | Api::SaslHandshake | Api::SaslAuthenticate => 1,
        _ => unreachable!("the benchmark does not send {api}"),
    }
}

/// Appends a request. `batch` fills its `Records::Apart`, if it has one, and is copied only into `out`.
pub(super) fn encode<'a, T: Request<'a>>(
    request: &T,
    correlation: u32,
    batch: Option<Bytes>,
    out: &mut Vec<u8>,
) {
    let encoded = request.encode(correlation.cast_signed(), CLIENT_ID, version(T::API));
    for piece in encoded.weave([batch], |piece| piece) {
        out.extend_from_slice(&piece);
    }
}

/// Returns the frame at the front of `bytes` and its total size, or `None` if it is incomplete.
pub(super) fn split(bytes: &[u8]) -> Result<Option<(&[u8], usize)>, ProtocolError> {
    frame::split(bytes, RESPONSE_BYTES_MAX)
        .map_err(|_| ProtocolError::new(format!("an answer begins with {:?}, is this Kafka?", &bytes[..4])))
}

/// Returns the correlation ID and the response, which borrows its record batches from `frame`.
pub(super) fn decode<'a, T: Response<'a>>(frame: &'a [u8]) -> Result<(u32, T), ProtocolError> {
    let (correlation, response) = T::decode(frame, version(T::API))
        .map_err(|error| ProtocolError::new(format!("a {} response: {error}", T::API)))?;
    Ok((correlation.cast_unsigned(), response))
}

/// Returns the element of an array that must have exactly one.
pub(super) fn only<T>(elements: &[T]) -> Result<&T, ProtocolError> {
    match elements {
        [element] => Ok(element),
        _ => Err(ProtocolError::new(format!("one thing was asked for, the answer has {}", elements.len()))),
    }
}
