//! Protocol Buffers. Some clients send and expect `.proto` text, and others descriptors. The text is stored.

mod compatibility;
mod compiler;
mod payload;
mod printer;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message as _;
use prost_reflect::{DynamicMessage, FileDescriptor};

pub(crate) use self::compatibility::check_reads;
use self::compiler::{compile, decode_descriptor};
use self::payload::Message;
use crate::definition::Imports;

#[derive(Debug)]
pub(crate) struct Schema {
    file: FileDescriptor,
    /// The file's top-level messages in their order, and then all that those contain or use.
    messages: Vec<Message>,
    pub(crate) text: String,
}

impl Schema {
    pub(crate) fn parse(text: &str, imports: &Imports<'_>) -> Result<Self, String> {
        let (mut file, mut text) = (compile(text, imports)?, text.to_owned());
        if compiler::is_descriptor(&text) {
            text = printer::print(&file, false);
            file = compile(&text, imports)
                .map_err(|problem| format!("the descriptor has no equivalent text: {problem}"))?;
        }
        Ok(Self { messages: Message::all_of(&file), file, text })
    }

    pub(crate) fn normalized(&self) -> String {
        printer::print(&self.file, true)
    }

    pub(crate) fn serialized(&self) -> String {
        let mut descriptor: DynamicMessage =
            decode_descriptor(&self.file.encode_to_vec()).expect("its nesting is limited");
        descriptor.clear_field_by_name("source_code_info");
        BASE64_STANDARD.encode(descriptor.encode_to_vec())
    }
}
