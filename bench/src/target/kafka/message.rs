//! Encodes Kafka requests and decodes responses field by field. Integers are big-endian; variable-length fields are length-prefixed.

use super::super::ProtocolError;

/// A response that declares a larger size is treated as malformed.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;
const CLIENT_ID: &str = "ringmain-bench";

/// A request type and the single version of it that the benchmark uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Api {
    pub(super) name: &'static str,
    pub(super) key: i16,
    pub(super) version: i16,
}

pub(super) const PRODUCE: Api = Api { name: "Produce", key: 0, version: 8 };
pub(super) const FETCH: Api = Api { name: "Fetch", key: 1, version: 11 };
pub(super) const LIST_OFFSETS: Api = Api { name: "ListOffsets", key: 2, version: 5 };
pub(super) const METADATA: Api = Api { name: "Metadata", key: 3, version: 8 };
pub(super) const SASL_HANDSHAKE: Api = Api { name: "SaslHandshake", key: 17, version: 1 };
pub(super) const API_VERSIONS: Api = Api { name: "ApiVersions", key: 18, version: 3 };
pub(super) const CREATE_TOPICS: Api = Api { name: "CreateTopics", key: 19, version: 4 };
pub(super) const DELETE_TOPICS: Api = Api { name: "DeleteTopics", key: 20, version: 3 };
pub(super) const INIT_PRODUCER_ID: Api = Api { name: "InitProducerId", key: 22, version: 1 };
pub(super) const DESCRIBE_CONFIGS: Api = Api { name: "DescribeConfigs", key: 32, version: 3 };
pub(super) const SASL_AUTHENTICATE: Api = Api { name: "SaslAuthenticate", key: 36, version: 1 };

/// The APIs that every target must support; SASL is optional. Except for `ApiVersions`, these are the last versions before the compact
/// encoding (KIP-482), and Kafka 2.4 and later supports them.
pub(super) const APIS: [Api; 9] = [
    PRODUCE,
    FETCH,
    LIST_OFFSETS,
    METADATA,
    API_VERSIONS,
    CREATE_TOPICS,
    DELETE_TOPICS,
    INIT_PRODUCER_ID,
    DESCRIBE_CONFIGS,
];

/// Appends a request whose fields `body` writes.
pub(super) fn encode_request(api: Api, correlation: u32, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend([0; size_of::<i32>()]);
    out.extend(api.key.to_be_bytes());
    out.extend(api.version.to_be_bytes());
    out.extend(correlation.to_be_bytes());
    put_string(out, CLIENT_ID);
    body(out);
    let length = out.len() - start - size_of::<i32>();
    out[start..start + size_of::<i32>()].copy_from_slice(&to_length(length).to_be_bytes());
}

/// Appends a string.
pub(super) fn put_string(out: &mut Vec<u8>, text: &str) {
    let length = i16::try_from(text.len()).expect("names are shorter than 32 KiB");
    out.extend(length.to_be_bytes());
    out.extend(text.as_bytes());
}

/// Appends a null string.
pub(super) fn put_null_string(out: &mut Vec<u8>) {
    out.extend((-1_i16).to_be_bytes());
}

/// Appends a string in the compact encoding (KIP-482).
pub(super) fn put_compact_string(out: &mut Vec<u8>, text: &str) {
    let length = u8::try_from(text.len() + 1).ok().filter(|&length| length < 0x80);
    out.push(length.expect("only short names are written so"));
    out.extend(text.as_bytes());
}

/// Appends a length prefix: a number of elements or bytes.
pub(super) fn put_length(out: &mut Vec<u8>, length: usize) {
    out.extend(to_length(length).to_be_bytes());
}

/// Appends a null array.
pub(super) fn put_null_array(out: &mut Vec<u8>) {
    out.extend((-1_i32).to_be_bytes());
}

fn to_length(length: usize) -> i32 {
    i32::try_from(length).expect("requests are smaller than 2 GiB")
}

/// A response at the front of the receive buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answer<'a> {
    /// The request's correlation ID.
    pub(super) correlation: u32,
    /// The fields after the header.
    pub(super) fields: Fields<'a>,
    /// Total size of the response in bytes.
    pub(super) length: usize,
}

impl<'a> Answer<'a> {
    /// Parses the response at the front of `bytes`. Returns `None` if it is incomplete.
    pub(super) fn split(bytes: &'a [u8]) -> Result<Option<Self>, ProtocolError> {
        let Some((length, rest)) = bytes.split_first_chunk() else { return Ok(None) };
        let length = i32::from_be_bytes(*length);
        let length = usize::try_from(length).ok().filter(|&length| length <= RESPONSE_BYTES_MAX);
        let length = length.ok_or_else(|| {
            ProtocolError::new(format!("an answer begins with {:?}, is this Kafka?", &bytes[..4]))
        })?;
        let Some(message) = rest.get(..length) else { return Ok(None) };
        let mut fields = Fields { rest: message };
        let correlation = fields.i32()? as u32;
        Ok(Some(Self { correlation, fields, length: size_of::<i32>() + length }))
    }
}

/// Reads the fields of a response in order. Every length is checked against the remaining bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    pub(super) fn i8(&mut self) -> Result<i8, ProtocolError> {
        self.array().map(i8::from_be_bytes)
    }

    pub(super) fn bool(&mut self) -> Result<bool, ProtocolError> {
        Ok(self.i8()? != 0)
    }

    pub(super) fn i16(&mut self) -> Result<i16, ProtocolError> {
        self.array().map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32, ProtocolError> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64, ProtocolError> {
        self.array().map(i64::from_be_bytes)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, ProtocolError> {
        self.nullable_string()?.ok_or_else(|| ProtocolError::new("a name is null"))
    }

    pub(super) fn nullable_string(&mut self) -> Result<Option<&'a str>, ProtocolError> {
        match usize::try_from(self.i16()?) {
            Ok(length) => self.text(length).map(Some),
            Err(_) => Ok(None),
        }
    }

    /// Reads length-prefixed bytes; null is read as empty.
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], ProtocolError> {
        let length = usize::try_from(self.i32()?).unwrap_or(0);
        self.take(length)
    }

    /// Reads an array length; null is read as 0. The value is untrusted and must not be used to preallocate.
    pub(super) fn elements(&mut self) -> Result<usize, ProtocolError> {
        Ok(usize::try_from(self.i32()?).unwrap_or(0))
    }

    /// Reads the length of an array that must have exactly one element.
    pub(super) fn one_element(&mut self) -> Result<(), ProtocolError> {
        match self.elements()? {
            1 => Ok(()),
            elements => {
                Err(ProtocolError::new(format!("one thing was asked for, the answer has {elements}")))
            }
        }
    }

    /// Reads a string in the compact encoding.
    pub(super) fn compact_string(&mut self) -> Result<&'a str, ProtocolError> {
        let length = self.compact_elements()?;
        self.text(length)
    }

    /// Reads an array length in the compact encoding; null is read as 0.
    pub(super) fn compact_elements(&mut self) -> Result<usize, ProtocolError> {
        Ok((self.unsigned()? as usize).saturating_sub(1))
    }

    /// Reads the tagged fields and passes each tag and its bytes to `take`.
    pub(super) fn tagged(
        &mut self,
        mut take: impl FnMut(u32, Fields<'a>) -> Result<(), ProtocolError>,
    ) -> Result<(), ProtocolError> {
        for _ in 0..self.unsigned()? {
            let tag = self.unsigned()?;
            let length = self.unsigned()? as usize;
            take(tag, Fields { rest: self.take(length)? })?;
        }
        Ok(())
    }

    fn unsigned(&mut self) -> Result<u32, ProtocolError> {
        let mut value = 0;
        for shift in (0..u32::BITS).step_by(7) {
            let [byte] = self.array()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(ProtocolError::new("a number takes more than 5 bytes"))
    }

    fn text(&mut self, length: usize) -> Result<&'a str, ProtocolError> {
        std::str::from_utf8(self.take(length)?).map_err(|_| ProtocolError::new("a text is not UTF-8"))
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], ProtocolError> {
        let (field, rest) = self
            .rest
            .split_first_chunk()
            .ok_or_else(|| ProtocolError::new("an answer ends within a field"))?;
        self.rest = rest;
        Ok(*field)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], ProtocolError> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(|| {
            ProtocolError::new(format!("a field of {length} bytes, but {} are left", self.rest.len()))
        })?;
        self.rest = rest;
        Ok(taken)
    }
}
