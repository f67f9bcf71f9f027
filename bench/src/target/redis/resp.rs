//! Redis' serialization protocol (RESP2): commands and the elements of replies.

use std::io::Write;

use super::super::{ProtocolError, line};

/// Appends a command with its arguments.
pub(super) fn put_command(out: &mut Vec<u8>, arguments: &[&[u8]]) {
    put_number(out, b'*', arguments.len());
    for argument in arguments {
        put_bulk(out, argument);
    }
}

/// Appends an argument.
pub(super) fn put_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, b'$', bytes.len());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

/// Appends the prefix for `number` arguments (`*`) or bytes (`$`).
pub(super) fn put_number(out: &mut Vec<u8>, kind: u8, number: usize) {
    out.push(kind);
    write!(out, "{number}\r\n").expect("memory takes everything");
}

/// An element of a reply. An array's elements follow it as separate elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Element<'a> {
    /// A word such as `OK`.
    Simple(&'a str),
    /// An error message, whose first word is a code.
    Error(&'a str),
    Integer(i64),
    /// Bytes; null is empty.
    Bulk(&'a [u8]),
    /// The number of elements that follow; null is read as 0.
    Array(usize),
}

impl<'a> Element<'a> {
    /// Consumes an element from the front of `bytes`. Leaves `bytes` unchanged if the element is incomplete.
    pub(super) fn take(bytes: &mut &'a [u8]) -> Result<Option<Self>, ProtocolError> {
        let Some((line, rest)) = line::split(bytes)? else { return Ok(None) };
        let not_redis = || ProtocolError::new(format!("{line:?} begins no reply, is this Redis?"));
        let (kind, text) = line.split_at_checked(1).ok_or_else(not_redis)?;
        let number = || text.parse::<i64>().map_err(|_| not_redis());
        let element = match kind {
            "+" => Self::Simple(text),
            "-" => Self::Error(text),
            ":" => Self::Integer(number()?),
            "*" => Self::Array(usize::try_from(number()?).unwrap_or(0)),
            "$" => match usize::try_from(number()?) {
                Err(_) => Self::Bulk(&[]),
                Ok(length) => {
                    let Some((bulk, rest)) = line::split_block(rest, length)? else { return Ok(None) };
                    *bytes = rest;
                    return Ok(Some(Self::Bulk(bulk)));
                }
            },
            _ => return Err(not_redis()),
        };
        *bytes = rest;
        Ok(Some(element))
    }
}
