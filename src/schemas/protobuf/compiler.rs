//! Runs `protox`. It recurses without a limit, so the nesting is checked first.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::{DecodeError, Message};
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use crate::definition::Imports;

/// The file name of a schema, as in Confluent's registry.
const NAME: &str = "default";
const META: &str = "confluent/meta.proto";
const BUILT_IN: &str = include_str!("built_in.txt");
/// The limit of `protoc`.
const DEPTH_MAX: usize = 32;
/// Each name within a scope has a copy of that scope's name.
const WORD_BYTES_MAX: usize = 256;

struct Files(BTreeMap<String, File>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        let built_in = || BUILT_IN.split("//: ").find_map(|file| file.strip_prefix(name)?.strip_prefix('\n'));
        // The compiler relies on its own `descriptor.proto`, so no reference replaces Google's files.
        GoogleFileResolver::new().open_file(name).or_else(|error| match self.0.get(name) {
            Some(file) => Ok(file.clone()),
            None => File::from_source(name, &["syntax = \"proto3\";", built_in().ok_or(error)?].concat()),
        })
    }
}

pub(super) fn compile(text: &str, imports: &Imports<'_>) -> Result<FileDescriptor, String> {
    let files = imports
        .iter()
        .copied()
        .chain([(NAME, text)])
        .map(|(name, text)| Ok((name.to_owned(), parse(name, text)?)));
    let mut compiler = Compiler::with_file_resolver(Files(files.collect::<Result<_, String>>()?));
    compiler.open_file(NAME).map_err(|error| describe(&error))?;
    Ok(compiler.descriptor_pool().get_file_by_name(NAME).expect("it has been opened"))
}

/// Every statement has a semicolon or a brace, and base64 has neither.
pub(super) fn is_descriptor(text: &str) -> bool {
    !text.contains([';', '{'])
}

/// Unlike `FileDescriptorProto`, the result keeps custom options.
pub(super) fn decode_descriptor(bytes: &[u8]) -> Result<DynamicMessage, DecodeError> {
    DynamicMessage::decode(FileDescriptorProto::default().descriptor(), bytes)
}

fn parse(name: &str, text: &str) -> Result<File, String> {
    if !is_descriptor(text) {
        check_nesting(text)?;
        // Confluent's registry resolves no options, so its schemas may lack this import.
        let lacks_import = text.contains("(confluent.") && !text.contains(META) && name != META;
        let import = if lacks_import { format!("\nimport {META:?};") } else { String::new() };
        return File::from_source(name, &[text, &import].concat()).map_err(|error| describe(&error));
    }
    let bytes = BASE64_STANDARD.decode(text.trim()).ok().filter(|bytes| !bytes.is_empty());
    let descriptor = bytes.and_then(|bytes| decode_descriptor(&bytes).ok()).filter(is_compiled);
    let mut descriptor = descriptor.ok_or("it is neither .proto text nor a compiled descriptor in base64")?;
    descriptor.set_field_by_name("name", Value::String(name.to_owned()));
    descriptor.clear_field_by_name("source_code_info");
    let file = File::decode_file_descriptor_proto(&*descriptor.encode_to_vec())
        .map_err(|error| error.to_string())?;
    match file.file_descriptor_proto().syntax() {
        "" | "proto2" | "proto3" => Ok(file),
        other => Err(format!("the syntax {other:?} is not supported; use proto2 or proto3")),
    }
}

/// Returns whether a part of a descriptor is as `protoc` writes it. Uninterpreted options would be parsed as text.
fn is_compiled(message: &DynamicMessage) -> bool {
    let is_field = message.descriptor().name() == "FieldDescriptorProto";
    (!is_field || message.has_field_by_name("type") || message.has_field_by_name("type_name"))
        && message.fields().all(|(field, value)| match value {
            Value::Message(message) => is_compiled(message),
            Value::List(items) => {
                field.name() != "uninterpreted_option"
                    && items.iter().filter_map(Value::as_message).all(is_compiled)
            }
            Value::String(text) => {
                !["name", "package"].contains(&field.name()) || text.len() <= WORD_BYTES_MAX
            }
            _ => true,
        })
}

/// Unlike `Display`, `Debug` has the line.
fn describe(error: &Error) -> String {
    let text = format!("{error:?}");
    match text.strip_prefix(NAME).and_then(|rest| rest.strip_prefix(':')) {
        Some(rest) if rest.starts_with(' ') => rest.trim().to_owned(),
        Some(rest) => format!("line {rest}"),
        None => text,
    }
}

/// Refuses whatever could hide the depth from this check. Each dot in an option's name is a level too.
fn check_nesting(text: &str) -> Result<(), String> {
    let (mut rest, mut open, mut dots, mut word) = (text.as_bytes(), Vec::new(), 0, 0);
    let skip_past = |rest: &mut &[u8], end: &[u8]| {
        *rest =
            &rest[rest.windows(end.len()).position(|it| it == end).map_or(rest.len(), |at| at + end.len())..];
    };
    while let Some(&byte) = rest.split_off_first() {
        let mut is_expected = true;
        word = if byte == b'_' || byte.is_ascii_alphanumeric() { word + 1 } else { 0 };
        match byte {
            b'/' if rest.starts_with(b"/") => skip_past(&mut rest, b"\n"),
            b'/' if let Some(comment) = rest.strip_prefix(b"*") => {
                rest = comment;
                skip_past(&mut rest, b"*/");
            }
            b'"' | b'\'' => is_expected = skip_string(&mut rest, byte),
            b'{' | b'[' | b'<' => open.push(byte + 2),
            b'}' | b']' | b'>' => is_expected = open.pop() == Some(byte),
            b'#' => is_expected = false,
            b'.' => dots += 1,
            b';' | b'=' | b',' | b':' => dots = 0,
            _ => {}
        }
        let problem = if !is_expected {
            format!("unmatched or unexpected {}", char::from(byte))
        } else if open.len().max(dots) > DEPTH_MAX {
            format!("it is nested more than {DEPTH_MAX} levels deep")
        } else if word > WORD_BYTES_MAX {
            format!("a name has more than {WORD_BYTES_MAX} bytes")
        } else {
            continue;
        };
        let line = text.as_bytes()[..text.len() - rest.len()].split(|&byte| byte == b'\n').count();
        return Err(format!("line {line}: {problem}"));
    }
    Ok(())
}

/// Returns whether the string ends within its line.
fn skip_string(rest: &mut &[u8], quote: u8) -> bool {
    let mut is_escaped = false;
    while let [byte, later @ ..] = *rest
        && *byte != b'\n'
    {
        *rest = later;
        if *byte == quote && !is_escaped {
            return true;
        }
        is_escaped = *byte == b'\\' && !is_escaped;
    }
    false
}
