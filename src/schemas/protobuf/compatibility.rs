//! Compares messages by their names and fields by their numbers, also in imported files.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Schema;

pub(crate) fn check_reads(reader: &Schema, writer: &Schema) -> Result<(), String> {
    let (read, written) = (reader.file.package_name(), writer.file.package_name());
    if read != written {
        return Err(format!("package: it is {written:?} for the writer, and {read:?} for the reader"));
    }
    let mut pairs = Vec::new();
    for message in writer
        .messages
        .iter()
        .rev()
        .map(|it| &it.descriptor)
        .filter(|it| it.parent_file() == writer.file && !it.is_map_entry())
    {
        let found = reader.file.parent_pool().get_message_by_name(message.full_name());
        pairs.push((
            found.ok_or_else(|| format!("{}: the reader lacks this message", message.full_name()))?,
            message.clone(),
        ));
    }
    let mut compared = BTreeSet::new();
    while let Some((reader, writer)) = pairs.pop() {
        if compared.insert([reader.full_name(), writer.full_name()].join(" ")) {
            compare(&reader, &writer, &mut pairs)?;
        }
    }
    Ok(())
}

/// Adds the messages of the fields to `pairs`.
fn compare(
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    pairs: &mut Vec<(MessageDescriptor, MessageDescriptor)>,
) -> Result<(), String> {
    let fail = |field: &FieldDescriptor, problem: &str| {
        Err(format!("{} (field {}): {problem}", field.full_name(), field.number()))
    };
    for (own, other) in [(reader, writer), (writer, reader)] {
        if let Some(field) =
            own.fields().find(|it| it.is_required() && other.get_field(it.number()).is_none())
        {
            return fail(&field, "a required field can be neither added nor removed");
        }
    }
    let reader_oneofs = BTreeSet::from_iter(reader.fields().filter_map(|it| oneof(&it)));
    // Those of the writer that the reader has, under any name.
    let in_oneofs = reader.fields().filter(|it| oneof(it).is_some());
    let kept = BTreeSet::from_iter(in_oneofs.filter_map(|it| oneof(&writer.get_field(it.number())?)));
    // For each of the reader's oneofs, where the writer has its fields.
    let mut origins = BTreeMap::new();
    for written in writer.fields() {
        let read = reader.get_field(written.number());
        let (from, to) = (oneof(&written), read.as_ref().and_then(oneof));
        if from != to
            && from
                .as_ref()
                .is_some_and(|name| reader_oneofs.contains(name) || to.is_none() && kept.contains(name))
        {
            return fail(&written, "the reader's oneof lacks this field");
        }
        let Some(read) = read else { continue };
        let origin = from.ok_or(written.number());
        if to.is_some_and(|name| *origins.entry(name).or_insert_with(|| origin.clone()) != origin) {
            return fail(&read, "the reader has it in a oneof with a field that the writer may set too");
        }
        if read.is_required() && !written.is_required() {
            return fail(&read, "only the reader requires it");
        }
        let (read_kind, written_kind) = (read.kind(), written.kind());
        let is_readable = match (&read_kind, &written_kind) {
            (Kind::Message(reader), Kind::Message(writer)) => {
                pairs.push((reader.clone(), writer.clone()));
                read.is_group() == written.is_group()
                    && (reader.full_name() == writer.full_name() || read.is_map() && written.is_map())
            }
            (Kind::Enum(reader), Kind::Enum(writer)) => reader.full_name() == writer.full_name(),
            (reader, writer) => class(reader) == class(writer),
        };
        if !is_readable {
            return fail(
                &read,
                &format!("it is written as {written_kind:?}, which cannot be read as {read_kind:?}"),
            );
        }
        if read.is_list() != written.is_list() && !matches!(class(&read_kind), Kind::Bytes | Kind::Message(_))
        {
            return fail(&read, "a number is encoded differently if it is repeated");
        }
    }
    Ok(())
}

fn oneof(field: &FieldDescriptor) -> Option<String> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic()).map(|oneof| oneof.name().to_owned())
}

/// Returns one type for all that have the same encoding.
fn class(kind: &Kind) -> &Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => &Kind::Int64,
        Kind::Sint32 => &Kind::Sint64,
        Kind::Sfixed32 => &Kind::Fixed32,
        Kind::Sfixed64 => &Kind::Fixed64,
        Kind::String => &Kind::Bytes,
        other => other,
    }
}
