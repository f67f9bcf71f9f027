//! The format of SCRAM messages: `a=value,b=value`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// Returns the value of a message's next attribute, if that attribute is `name`.
pub fn attribute<'message>(
    parts: &mut impl Iterator<Item = &'message str>,
    name: char,
) -> Option<&'message str> {
    parts.next()?.strip_prefix(name)?.strip_prefix('=')
}

/// Encodes bytes as Base64.
pub fn encode(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Decodes Base64.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text).ok()
}

/// Escapes a user name for use in a message.
pub fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Unescapes a user name. Returns `None` if the escaping is invalid.
pub fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (envelope, rest) = if let Some(rest) = part.strip_prefix("2C") {
            (',', rest)
        } else {
            ('=', part.strip_prefix("3D")?)
        };
        name.push(envelope);
        name.push_str(rest);
    }
    Some(name)
}
