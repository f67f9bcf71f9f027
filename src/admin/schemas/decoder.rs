//! Converts keys and values to JSON, with the schemas that the client may read.

use std::collections::BTreeMap;

use ringmain_client::{Client, ClientError, ErrorCode, Record};
use ringmain_schemas::{Definition, Part, REFERENCES_MAX, Reference, Schema, SchemaId};
use serde::Serialize;
use serde_json::Value;

use super::{encode, send};

const CACHED_MAX: usize = 1_024;

/// Decodes records, and keeps their schemas.
#[derive(Debug)]
pub struct Decoder {
    client: Client,
    /// See [`Self::decode_if_possible`].
    failure: Option<String>,
    schemas: BTreeMap<SchemaId, Result<Schema, String>>,
}

/// The parts of a record that name a schema.
#[derive(Debug, Default, Serialize)]
pub struct Decoded {
    /// The key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<DecodedPart>,
    /// The value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<DecodedPart>,
}

/// A key or a value that names a schema.
#[derive(Debug, Serialize)]
pub struct DecodedPart {
    /// The schema's id or GUID.
    pub schema: String,
    /// Its JSON, as text, which keeps the digits of large numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub json: Option<String>,
    /// Why it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Decoded {
    /// Returns the record with JSON in place of what has been decoded.
    pub fn apply_to(&self, record: &Record) -> Record {
        let json = |part: &Option<DecodedPart>| Some(part.as_ref()?.json.clone()?.into());
        let record = record.clone();
        Record { key: json(&self.key).or(record.key), value: json(&self.value).or(record.value), ..record }
    }
}

impl Decoder {
    /// Creates a decoder that has no schemas yet.
    pub const fn new(client: Client) -> Self {
        Self { client, failure: None, schemas: BTreeMap::new() }
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// Returns an error if the registry is unavailable.
    pub async fn decode(&mut self, record: &Record) -> Result<Decoded, ClientError> {
        let mut decoded = Decoded::default();
        for (part, bytes, out) in
            [(Part::Key, &record.key, &mut decoded.key), (Part::Value, &record.value, &mut decoded.value)]
        {
            let found = bytes.as_ref().and_then(|bytes| {
                part.split(bytes, record.headers.iter().map(|(name, value)| (&**name, value.as_deref())))
            });
            let Some((id, payload)) = found else { continue };
            if !self.schemas.contains_key(&id) {
                let schema = self.fetch(id).await?;
                if self.schemas.len() >= CACHED_MAX {
                    self.schemas.clear();
                }
                self.schemas.insert(id, schema);
            }
            let result =
                self.schemas[&id].as_ref().map_err(String::as_str).and_then(|schema| schema.decode(payload));
            let error = result.as_ref().err().map(ToString::to_string);
            *out = Some(DecodedPart {
                schema: id.to_string(),
                json: result.ok().and_then(|json| String::from_utf8(json).ok()),
                error,
            });
        }
        Ok(decoded)
    }

    /// Like [`Self::decode`], but reports an unavailable registry in the result, and does not wait for it again.
    pub async fn decode_if_possible(&mut self, record: &Record) -> Decoded {
        loop {
            match self.decode(record).await {
                Ok(decoded) => return decoded,
                Err(error) => self.failure = Some(error.to_string()),
            }
        }
    }

    /// Has the schemas requested again that were unavailable.
    pub fn forget_errors(&mut self) {
        self.failure = None;
        self.schemas.retain(|_, schema| schema.is_ok());
    }

    /// Has the other schemas requested again, which checks the right to read them.
    pub fn forget_schemas(&mut self) {
        self.schemas.retain(|_, schema| schema.is_err());
    }

    async fn fetch(&self, id: SchemaId) -> Result<Result<Schema, String>, ClientError> {
        if let Some(failure) = &self.failure {
            return Ok(Err(failure.clone()));
        }
        let path_of = |it: &Reference| {
            format!("/subjects/{}/versions/{}?deleted=true", encode(&it.subject), it.version)
        };
        let root = format!("/schemas/{}/{id}", if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" });
        let (mut definitions, mut pending) = (BTreeMap::<_, Definition>::new(), vec![root.clone()]);
        while let Some(path) = pending.pop().filter(|_| definitions.len() <= REFERENCES_MAX) {
            let definition: Definition = match send(&self.client, "GET", path.clone(), &Value::Null).await? {
                Ok(definition) => definition,
                Err(error) if matches!(error.status(), 403 | 404 | 422) => return Ok(Err(error.message)),
                Err(error) => {
                    return Err(ClientError::refused(ErrorCode::TimedOut, error.message));
                }
            };
            pending.extend(definition.references.iter().map(path_of));
            definitions.insert(path, definition);
            pending.retain(|path| !definitions.contains_key(path));
        }
        let compiled = tokio::task::spawn_blocking(move || {
            Schema::compile(&definitions[&root], &|it| definitions.get(&path_of(it)))
        });
        Ok(compiled.await.unwrap_or_else(|error| Err(error.to_string())))
    }
}
