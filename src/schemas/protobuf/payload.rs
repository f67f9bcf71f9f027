//! Checks Protobuf's binary encoding without building values, and converts it to JSON.

use std::collections::BTreeMap;
use std::io;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{DynamicMessage, FileDescriptor, Kind, MessageDescriptor, SerializeOptions, Syntax};
use serde_json::ser::Formatter;

use super::Schema;
use crate::framing::{Payload, TOO_DEEP, TRUNCATED, check_utf_8, read_bytes, read_varint, read_zigzag};
use crate::{DECODED_BYTES_MAX, Malformed, PAYLOAD_DEPTH_MAX};

/// An index into [`Schema::messages`].
type MessageId = usize;

#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) descriptor: MessageDescriptor,
    nested: Vec<MessageId>,
    /// Sorted by number.
    fields: Vec<Field>,
    /// A bit for each of the first 64 required fields.
    required: u64,
}

#[derive(Debug)]
struct Field {
    number: u32,
    wire_type: WireType,
    content: Content,
    required: u64,
}

#[derive(Clone, Copy, Debug)]
enum Content {
    Opaque,
    Text,
    PackedVarints,
    PackedFixed(usize),
    Message(MessageId),
}

impl Message {
    pub(super) fn all_of(file: &FileDescriptor) -> Vec<Self> {
        let (mut descriptors, mut messages) = (Vec::from_iter(file.messages()), Vec::new());
        let mut ids = BTreeMap::from_iter(descriptors.iter().map(|it| it.full_name().to_owned()).zip(0..));
        while let Some(descriptor) = descriptors.get(messages.len()).cloned() {
            let mut id_of = |message: MessageDescriptor| {
                *ids.entry(message.full_name().to_owned()).or_insert_with(|| {
                    descriptors.push(message);
                    descriptors.len() - 1
                })
            };
            let (nested, mut fields, mut required) =
                (descriptor.child_messages().map(&mut id_of).collect(), Vec::new(), 0_u64);
            for field in descriptor.fields() {
                let (wire_type, content) = match (field.kind().wire_type(), field.kind()) {
                    (_, Kind::Message(message)) if field.is_group() => {
                        (WireType::StartGroup, Content::Message(id_of(message)))
                    }
                    (wire_type, Kind::Message(message)) => (wire_type, Content::Message(id_of(message))),
                    (wire_type, Kind::String) if field.parent_file().syntax() == Syntax::Proto3 => {
                        (wire_type, Content::Text)
                    }
                    (WireType::Varint, _) if field.is_list() => {
                        (WireType::LengthDelimited, Content::PackedVarints)
                    }
                    (WireType::ThirtyTwoBit, _) if field.is_list() => {
                        (WireType::LengthDelimited, Content::PackedFixed(4))
                    }
                    (WireType::SixtyFourBit, _) if field.is_list() => {
                        (WireType::LengthDelimited, Content::PackedFixed(8))
                    }
                    (wire_type, _) => (wire_type, Content::Opaque),
                };
                let bit = if field.is_required() { required.wrapping_add(1) } else { 0 };
                required |= bit;
                fields.push(Field { number: field.number(), wire_type, content, required: bit });
            }
            messages.push(Self { descriptor, nested, fields, required });
        }
        messages
    }

    /// A field with another wire type counts as unknown.
    #[inline]
    fn field(&self, number: u32, wire_type: u32) -> Option<&Field> {
        let dense = self.fields.get(number as usize - 1).filter(|it| it.number == number);
        let found = dense
            .or_else(|| self.fields.get(self.fields.binary_search_by_key(&number, |it| it.number).ok()?));
        found.filter(|it| it.wire_type as u32 == wire_type)
    }
}

impl Schema {
    /// Returns the message whose position a payload gives, and its bytes.
    pub(crate) fn select<'a>(
        &self,
        Payload { mut header, mut bytes }: Payload<'a>,
    ) -> Result<(&Message, &'a [u8]), Malformed> {
        const UNKNOWN: Malformed = "it names a message that the schema lacks";
        let position = header.as_mut().unwrap_or(&mut bytes);
        let length = read_zigzag(position)?;
        let mut id = if length == 0 { 0 } else { read_zigzag(position)? as usize };
        if length < 0 || id >= self.file.file_descriptor_proto().message_type.len() {
            return Err(UNKNOWN);
        }
        for _ in 1..length {
            let (nested, index) = (&self.messages[id].nested, read_zigzag(position)? as usize);
            // No record is a map's entry, so a client that names one does not count them.
            let is_declared = |id: &&MessageId| !self.messages[**id].descriptor.is_map_entry();
            id = *nested
                .get(index)
                .filter(is_declared)
                .or_else(|| nested.iter().filter(is_declared).nth(index))
                .ok_or(UNKNOWN)?;
        }
        Ok((&self.messages[id], bytes))
    }

    pub(crate) fn check(&self, payload: Payload<'_>) -> Result<(), Malformed> {
        let (message, bytes) = self.select(payload)?;
        self.check_fields(Some(message), bytes, None, 0).map(drop)
    }

    /// Reads to the end of the input, or of the `group` with this number. Returns the rest.
    fn check_fields<'a>(
        &self,
        message: Option<&Message>,
        mut input: &'a [u8],
        mut group: Option<u32>,
        depth: usize,
    ) -> Result<&'a [u8], Malformed> {
        const INVALID_TAG: Malformed = "a field has an invalid number or wire type";
        let mut missing = message.map_or(0, |it| it.required);
        if depth > PAYLOAD_DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        while !input.is_empty() {
            let tag = read_u32(&mut input)?;
            let (number @ 1.., wire_type) = (tag >> 3, tag & 7) else { return Err(INVALID_TAG) };
            let field = message.and_then(|it| it.field(number, wire_type));
            missing &= !field.map_or(0, |it| it.required);
            let content = field.map_or(Content::Opaque, |it| it.content);
            match wire_type {
                0 => drop(read_varint(&mut input)?),
                1 | 5 => drop(read_bytes(&mut input, if wire_type == 1 { 8 } else { 4 })?),
                2 => {
                    let length = read_u32(&mut input)?;
                    self.check_delimited(content, read_bytes(&mut input, length.into())?, depth)?;
                }
                3 => {
                    let inner =
                        if let Content::Message(id) = content { Some(&self.messages[id]) } else { None };
                    input = self.check_fields(inner, input, Some(number), depth + 1)?;
                }
                4 if group.take() == Some(number) => break,
                _ => return Err(INVALID_TAG),
            }
        }
        match (group, missing) {
            (Some(_), _) => Err(TRUNCATED),
            (None, 0) => Ok(input),
            (None, _) => Err("a required field is missing"),
        }
    }

    #[inline]
    fn check_delimited(&self, content: Content, mut bytes: &[u8], depth: usize) -> Result<(), Malformed> {
        match content {
            Content::Opaque => Ok(()),
            Content::Text => check_utf_8(bytes),
            Content::PackedFixed(size) => bytes.len().is_multiple_of(size).then_some(()).ok_or(TRUNCATED),
            Content::Message(id) => {
                self.check_fields(Some(&self.messages[id]), bytes, None, depth + 1).map(drop)
            }
            Content::PackedVarints => {
                while !bytes.is_empty() {
                    read_varint(&mut bytes)?;
                }
                Ok(())
            }
        }
    }

    /// Returns Protobuf's JSON mapping, with the schema's field names.
    pub(crate) fn decode(&self, payload: Payload<'_>) -> Result<Vec<u8>, Malformed> {
        self.check(payload)?;
        let (message, bytes) = self.select(payload)?;
        let message = DynamicMessage::decode(message.descriptor.clone(), bytes)
            .map_err(|_| "a field has another type than in the schema")?;
        let mut json = serde_json::Serializer::with_formatter(Vec::new(), Limits::default());
        let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
        message
            .serialize_with_options(&mut json, &options)
            .map_err(|_| "it is too large to show, or has an invalid time or an Any of an unknown type")?;
        Ok(json.into_inner())
    }
}

/// Reads a tag or a length.
#[inline]
fn read_u32(input: &mut &[u8]) -> Result<u32, Malformed> {
    let before = input.len();
    u32::try_from(read_varint(input)?)
        .ok()
        .filter(|_| before - input.len() <= 5)
        .ok_or("a number is out of range")
}

/// Limits the JSON text. Each `Any` is decoded as it is printed, so the decoder's own limit on the depth does not suffice.
#[derive(Default)]
struct Limits {
    depth: usize,
    bytes: usize,
}

impl Formatter for Limits {
    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        if self.depth > PAYLOAD_DEPTH_MAX {
            Err(io::ErrorKind::InvalidData.into())
        } else {
            out.write_all(b"{")
        }
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        out.write_all(b"}")
    }

    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        self.bytes += fragment.len() + r#""":0,"#.len();
        if self.bytes > DECODED_BYTES_MAX {
            Err(io::ErrorKind::InvalidData.into())
        } else {
            out.write_all(fragment.as_bytes())
        }
    }
}
