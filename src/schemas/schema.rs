//! What the three formats have in common.

use serde::de::IgnoredAny;

use crate::framing::{NOT_UTF_8, Payload};
use crate::{Definition, Format, Malformed, Reference, SCHEMA_BYTES_MAX, avro, json, protobuf};

/// The most schemas that one may use, directly or not.
pub const REFERENCES_MAX: usize = 1_000;
const REFERENCE_DEPTH_MAX: usize = 64;
const REFERENCED_BYTES_MAX: usize = 8 * SCHEMA_BYTES_MAX;

/// A compiled schema.
#[derive(Debug)]
pub struct Schema(Compiled);

#[derive(Debug)]
enum Compiled {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json::Schema),
}

impl Schema {
    /// Compiles a schema with those that `find` returns for its references, and for theirs.
    ///
    /// # Errors
    /// Returns why it is invalid.
    pub fn compile<'a>(
        definition: &'a Definition,
        find: &dyn Fn(&Reference) -> Option<&'a Definition>,
    ) -> Result<Self, String> {
        let (text, mut imports) = (&*definition.text, Vec::new());
        collect_imports(definition, find, 0, &mut imports)?;
        if imports.iter().map(|(_, text)| text.len()).sum::<usize>() > REFERENCED_BYTES_MAX {
            return Err(format!("its references have more than {REFERENCED_BYTES_MAX} bytes"));
        }
        Ok(Self(match definition.format {
            Format::Avro => Compiled::Avro(avro::parse(text, &imports)?),
            Format::Protobuf => Compiled::Protobuf(protobuf::Schema::parse(text, &imports)?),
            Format::Json => Compiled::Json(json::Schema::parse(text, &imports)?),
        }))
    }

    /// Returns the text to store and serve.
    pub fn text(&self) -> &str {
        match &self.0 {
            Compiled::Avro(schema) => &schema.text,
            Compiled::Protobuf(schema) => &schema.text,
            Compiled::Json(schema) => &schema.text,
        }
    }

    /// Returns a text that is equal for schemas that differ only in their notation.
    pub fn normalized(&self) -> String {
        match &self.0 {
            Compiled::Avro(schema) => schema.text.clone(),
            Compiled::Protobuf(schema) => schema.normalized(),
            Compiled::Json(schema) => schema.root().to_string(),
        }
    }

    /// Returns a Protobuf schema's descriptor in base64.
    pub fn serialized(&self) -> Option<String> {
        if let Compiled::Protobuf(schema) = &self.0 { Some(schema.serialized()) } else { None }
    }

    /// Checks that this schema reads whatever `writer` writes. If `is_lenient`, JSON objects may gain and lose optional properties.
    ///
    /// # Errors
    /// Returns the first difference that prevents it, after its path.
    pub fn check_reads(&self, writer: &Self, is_lenient: bool) -> Result<(), String> {
        match (&self.0, &writer.0) {
            (Compiled::Avro(reader), Compiled::Avro(writer)) => avro::check_reads(reader, writer),
            (Compiled::Protobuf(reader), Compiled::Protobuf(writer)) => protobuf::check_reads(reader, writer),
            (Compiled::Json(reader), Compiled::Json(writer)) => json::check_reads(reader, writer, is_lenient),
            _ => Err("they have different formats".to_owned()),
        }
    }

    /// Returns the name of a payload's type, which subjects can be named after.
    pub(crate) fn record_name(&self, payload: Payload<'_>) -> Result<&str, Malformed> {
        let name = match &self.0 {
            Compiled::Avro(schema) => Some(schema.record_name()),
            Compiled::Protobuf(schema) => Some(schema.select(payload)?.0.descriptor.full_name()),
            Compiled::Json(schema) => schema.root()["title"].as_str(),
        };
        name.ok_or("the schema has no record name")
    }

    /// Checks that a payload decodes, in time linear in its size. Of JSON, only the syntax is checked.
    ///
    /// # Errors
    /// Returns why it does not.
    pub fn check(&self, payload: Payload<'_>) -> Result<(), Malformed> {
        match &self.0 {
            Compiled::Avro(schema) => avro::read::<false>(schema, payload.bytes).map(drop),
            Compiled::Protobuf(schema) => schema.check(payload),
            Compiled::Json(_) => json_text(payload.bytes).map(drop),
        }
    }

    /// Returns a payload as one line of JSON.
    ///
    /// # Errors
    /// Returns why it does not decode.
    pub fn decode(&self, payload: Payload<'_>) -> Result<Vec<u8>, Malformed> {
        match &self.0 {
            Compiled::Avro(schema) => avro::read::<true>(schema, payload.bytes),
            Compiled::Protobuf(schema) => schema.decode(payload),
            Compiled::Json(_) => json_text(payload.bytes).map(|text| json::without_spacing(text).into()),
        }
    }
}

fn json_text(bytes: &[u8]) -> Result<&str, Malformed> {
    let text = str::from_utf8(bytes).map_err(|_| NOT_UTF_8)?;
    serde_json::from_str(text).map(|IgnoredAny| text).map_err(|_| "it is not JSON")
}

/// Of several references with one name, the first counts.
fn collect_imports<'a>(
    definition: &'a Definition,
    find: &dyn Fn(&Reference) -> Option<&'a Definition>,
    depth: usize,
    imports: &mut Vec<(&'a str, &'a str)>,
) -> Result<(), String> {
    for reference @ Reference { name, subject, version } in &definition.references {
        if depth >= REFERENCE_DEPTH_MAX
            || imports.len() >= REFERENCES_MAX
            || definition.references.len() > REFERENCES_MAX
        {
            return Err(format!(
                "it has more than {REFERENCES_MAX} references, or more than {REFERENCE_DEPTH_MAX} levels of them"
            ));
        }
        if imports.iter().all(|(known, _)| known != name) {
            let found = find(reference).filter(|found| found.format == definition.format);
            let found = found.ok_or_else(|| {
                format!(
                    "version {version} of subject {subject:?} is no {} schema, or needs `describe`",
                    definition.format
                )
            })?;
            collect_imports(found, find, depth + 1, imports)?;
            imports.push((name, &found.text));
        }
    }
    Ok(())
}
