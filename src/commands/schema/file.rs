//! Reads a schema from a file.

use std::path::{Path, PathBuf};

use clap::Args;
use ringmain_schemas::{Definition, Format, Reference, SCHEMA_BYTES_MAX};

use crate::common::BrokerArguments;
use crate::failure::Failure;
use crate::text_file;

/// A subject and a schema.
#[derive(Debug, Args)]
pub struct FileArguments {
    /// The subject, usually TOPIC-value or TOPIC-key.
    pub(super) subject: String,
    /// The schema; - reads stdin.
    file: PathBuf,
    /// avro, protobuf or json [default: by the file's ending, .avsc, .proto or .json].
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    kind: Option<Format>,
    /// A registered schema that it uses under NAME: an Avro full name, an import path or a $ref. The version defaults to the latest.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<Reference>,
    #[command(flatten)]
    pub(super) broker: BrokerArguments,
}

impl FileArguments {
    pub(super) fn read(&self) -> Result<Definition, Failure> {
        Ok(Definition { references: self.references.clone(), ..read(&self.file, self.kind)? })
    }
}

pub(crate) fn read(path: &Path, format: Option<Format>) -> Result<Definition, Failure> {
    let by_ending = [("avsc", Format::Avro), ("proto", Format::Protobuf), ("json", Format::Json)];
    let by_ending = by_ending
        .into_iter()
        .find(|(ending, _)| path.extension().is_some_and(|it| it.eq_ignore_ascii_case(ending)));
    let unknown = || {
        Failure::usage(format!("the name {} does not show the schema's type", path.display()))
            .hint("give the type avro, protobuf or json")
    };
    let format = format.or(by_ending.map(|it| it.1)).ok_or_else(unknown)?;
    Ok(Definition { format, text: text_file::read(path, SCHEMA_BYTES_MAX as u64)?, ..Definition::default() })
}

fn parse_type(text: &str) -> Result<Format, &'static str> {
    serde_json::from_value(text.to_uppercase().into()).map_err(|_| "expected avro, protobuf or json")
}

fn parse_reference(text: &str) -> Result<Reference, &'static str> {
    let (name, rest) = text.rsplit_once('=').ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let (subject, version) = rest
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, version.parse().ok()?)))
        .unwrap_or((rest, -1));
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}
