//! The NATS text protocol: encodes client commands and parses server messages.

use std::io::Write;

use super::super::{ProtocolError, line};

/// Appends a message to `subject`, with `reply` as its reply subject.
pub(super) fn put_publish(out: &mut Vec<u8>, subject: &str, reply: &str, payload: &[u8]) {
    write!(out, "PUB {subject} {reply} {}\r\n", payload.len()).expect("memory takes everything");
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

/// Appends a subscription, which `number` identifies in deliveries.
pub(super) fn put_subscribe(out: &mut Vec<u8>, subject: &str, number: usize) {
    write!(out, "SUB {subject} {number}\r\n").expect("memory takes everything");
}

/// A message from the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Message<'a> {
    /// Server information, as JSON.
    Info(&'a str),
    /// Requires a [`PONG`] in response.
    Ping,
    /// The response to a [`PING`].
    Pong,
    /// Success.
    Ok,
    /// An error, after which the server may close the connection.
    Error(&'a str),
    /// A published message.
    Delivery(Delivery<'a>),
}

/// A published message delivered to a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delivery<'a> {
    pub(super) subject: &'a str,
    /// The subscription that it is delivered for.
    pub(super) subscription: usize,
    /// The headers, including the status line; empty if there are none.
    pub(super) headers: &'a [u8],
    pub(super) payload: &'a [u8],
}

pub(super) const PING: &[u8] = b"PING\r\n";
pub(super) const PONG: &[u8] = b"PONG\r\n";

impl<'a> Message<'a> {
    /// Consumes a message from the front of `bytes`. Leaves `bytes` unchanged if the message is incomplete.
    pub(super) fn take(bytes: &mut &'a [u8]) -> Result<Option<Self>, ProtocolError> {
        let Some((line, rest)) = line::split(bytes)? else { return Ok(None) };
        let (kind, text) = line.split_once(' ').unwrap_or((line, ""));
        let message = match kind {
            "MSG" | "HMSG" => {
                let Some((delivery, rest)) = take_delivery(kind == "HMSG", text, rest)? else {
                    return Ok(None);
                };
                *bytes = rest;
                return Ok(Some(Self::Delivery(delivery)));
            }
            "INFO" => Self::Info(text),
            "PING" => Self::Ping,
            "PONG" => Self::Pong,
            "+OK" => Self::Ok,
            "-ERR" => Self::Error(text),
            _ => return Err(ProtocolError::new(format!("{line:?} begins no message, is this NATS?"))),
        };
        *bytes = rest;
        Ok(Some(message))
    }

    /// Returns the error for receiving this message unexpectedly.
    pub(super) fn unexpected(&self) -> ProtocolError {
        match self {
            Self::Error(text) => ProtocolError::new(format!("it says {text}")),
            other => ProtocolError::new(format!("{other:?} was not expected")),
        }
    }
}

/// Parses a delivery. `arguments` are the subject, subscription, optional reply subject, header length (if there are headers) and total
/// length.
fn take_delivery<'a>(
    with_headers: bool,
    arguments: &'a str,
    rest: &'a [u8],
) -> Result<line::Split<'a, Delivery<'a>>, ProtocolError> {
    let malformed = || ProtocolError::new(format!("a delivery with {arguments:?}"));
    let mut words = arguments.split_ascii_whitespace();
    let subject = words.next().ok_or_else(malformed)?;
    let subscription = words.next().and_then(|word| word.parse().ok()).ok_or_else(malformed)?;
    let mut length = || words.next_back().and_then(|word| word.parse::<usize>().ok()).ok_or_else(malformed);
    let total = length()?;
    let headers = if with_headers { length()? } else { 0 };
    let Some((block, rest)) = line::split_block(rest, total)? else { return Ok(None) };
    let (headers, payload) = block.split_at_checked(headers).ok_or_else(malformed)?;
    Ok(Some((Delivery { subject, subscription, headers, payload }, rest)))
}

impl<'a> Delivery<'a> {
    /// Returns the status code, such as `503`, and its description from the first header line.
    pub(super) fn status(&self) -> Option<&'a str> {
        let (first, _) = line::split(self.headers).ok()??;
        first.strip_prefix("NATS/1.0").map(str::trim).filter(|status| !status.is_empty())
    }
}
