//! OTLP's binary encoding. The field numbers are those of `trace_service.proto` and the files that it imports.

use super::{Any, Attribute, NAME, OtlpSpan, VERSION};

// The wire types of Protocol Buffers.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// A message under construction.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn varint(mut self, mut value: u64) -> Self {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.raw(&[value as u8])
    }

    fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    fn tag(self, field: u64, wire_type: u64) -> Self {
        self.varint(field << 3 | wire_type)
    }

    fn number(self, field: u64, value: u64) -> Self {
        self.tag(field, VARINT).varint(value)
    }

    fn time(self, field: u64, nanos: u64) -> Self {
        self.tag(field, FIXED_64).raw(&nanos.to_le_bytes())
    }

    fn bytes(self, field: u64, bytes: impl AsRef<[u8]>) -> Self {
        self.tag(field, DELIMITED).varint(bytes.as_ref().len() as u64).raw(bytes.as_ref())
    }

    fn nested(self, field: u64, messages: impl IntoIterator<Item = Self>) -> Self {
        messages.into_iter().fold(self, |outer, inner| outer.bytes(field, inner.0))
    }
}

/// Encodes an `ExportTraceServiceRequest`.
pub(super) fn request(resource: &[Attribute], spans: &[OtlpSpan]) -> Vec<u8> {
    let resource = Message::default().nested(1, resource.iter().map(attribute));
    let scope = Message::default().bytes(1, NAME).bytes(2, VERSION);
    let scope_spans = Message::default().nested(1, [scope]).nested(2, spans.iter().map(span));
    let resource_spans = Message::default().nested(1, [resource]).nested(2, [scope_spans]);
    Message::default().nested(1, [resource_spans]).0
}

fn span(span: &OtlpSpan) -> Message {
    let events = span
        .events
        .iter()
        .map(|event| Message::default().time(1, event.time_unix_nano.0).bytes(2, event.name));
    let status = span.status.as_ref().map(|status| {
        Message::default().bytes(2, status.message.0.to_string()).number(3, status.code.into())
    });
    Message::default()
        .bytes(1, span.trace_id.0)
        .bytes(2, span.span_id.0)
        .bytes(4, span.parent_span_id.0)
        .bytes(5, span.name)
        .number(6, span.kind.into())
        .time(7, span.start_time_unix_nano.0)
        .time(8, span.end_time_unix_nano.0)
        .nested(9, span.attributes.iter().map(attribute))
        .nested(11, events)
        .nested(15, status)
        .tag(16, FIXED_32)
        .raw(&span.flags.to_le_bytes())
}

fn attribute(attribute: &Attribute) -> Message {
    let value = match &attribute.value {
        Any::Text(text) => Message::default().bytes(1, text),
        Any::Flag(flag) => Message::default().number(2, u64::from(*flag)),
        Any::Number(number) => Message::default().number(3, number.0 as u64),
    };
    Message::default().bytes(1, attribute.key.as_bytes()).nested(2, [value])
}

/// Returns `partial_success.rejected_spans` of an `ExportTraceServiceResponse`, or `None` if it is malformed.
pub(super) fn rejected(response: &[u8]) -> Option<u64> {
    let (_, partial_success) = field_one(response, DELIMITED)?;
    Some(field_one(partial_success, VARINT)?.0)
}

/// Returns the value of field 1 as a number or as bytes, with the default if it is absent. Returns `None` if the message is malformed.
fn field_one(mut message: &[u8], wire_type: u64) -> Option<(u64, &[u8])> {
    let mut found = (0, &message[..0]);
    while !message.is_empty() {
        let tag = take_varint(&mut message)?;
        let (number, length) = match tag & 7 {
            VARINT => (take_varint(&mut message)?, 0),
            DELIMITED => (0, usize::try_from(take_varint(&mut message)?).ok()?),
            FIXED_64 => (0, 8),
            FIXED_32 => (0, 4),
            _ => return None,
        };
        let bytes = message.split_off(..length)?;
        match tag >> 3 {
            1 if tag & 7 == wire_type => found = (number, bytes),
            0 | 1 => return None,
            _ => {}
        }
    }
    Some(found)
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|&byte| byte < 0x80)?;
    Some(bytes.split_off(..=last)?.iter().rfold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::super::{Event, Id, Quoted, Reason, Status, number, text};
    use super::*;

    #[test]
    fn a_span_is_encoded_as_the_reference_library_does() {
        let flag = Attribute { key: "b".into(), value: Any::Flag(true) };
        let example = OtlpSpan {
            trace_id: Id([1; 16]),
            span_id: Id([2; 8]),
            parent_span_id: Id([3; 8]),
            flags: 0x301,
            name: "n",
            kind: 1,
            start_time_unix_nano: Quoted(4),
            end_time_unix_nano: Quoted(5),
            attributes: vec![text("t", "ä"), number("i", -1), flag],
            events: vec![Event { name: "e", time_unix_nano: Quoted(6) }],
            status: Some(Status { code: 2, message: Quoted(Reason::TopicExists) }),
        };
        // Serialized by the Python package opentelemetry-proto 1.46.2.
        let expected = "0a100101010101010101010101010101010112080202020202020202220803030303030303032a01\
                        6e30013904000000000000004105000000000000004a090a017412040a02c3a44a100a0169120b18\
                        ffffffffffffffffff014a070a0162120210015a0c0906000000000000001201657a141210746865\
                        20746f706963206578697374731802850101030000";
        let encoded: Vec<_> = span(&example).0.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(encoded.concat(), expected);
    }
}
