//! The records of the registry, and what they add up to. Values are JSON, to which fields may only be added.
//!
//! | key | value |
//! |---|---|
//! | `id/ID` | [`Stored`] |
//! | `version/NUMBER/SUBJECT` | [`Version`] |
//! | `config/SUBJECT`, `mode/SUBJECT` | [`Config`], [`Mode`]. The subject is empty for the whole registry |
//! | `head` | [`Head`] |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use md5::{Digest, Md5};
use ring::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Error;
use super::map::SharedMap;
use super::settings::{Config, Mode};
use crate::{Definition, Reference, Schema, SchemaId};

/// The key of the last record of each batch.
pub const HEAD: &str = "head";
/// Beyond this size, only deletions are accepted.
const BYTES_MAX: usize = 256 << 20;
/// What each record counts for, besides its key and any schema.
const RECORD_BYTES: usize = 256;

/// A record. Without a value it is a tombstone.
#[derive(Clone, Debug)]
pub struct Write {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Option<Vec<u8>>,
}

/// The state after some records. Clones are cheap.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    pub(super) schemas: SharedMap<i32, Stored>,
    pub(super) subjects: SharedMap<String, BTreeMap<i32, Version>>,
    pub(super) configs: SharedMap<String, Config>,
    pub(super) modes: SharedMap<String, Mode>,
    /// The subjects and version numbers of each id, and whether these are soft-deleted.
    uses: SharedMap<i32, BTreeMap<String, BTreeMap<i32, bool>>>,
    /// The ids of each GUID and of each fingerprint. An import can make them several.
    ids: SharedMap<Uuid, BTreeSet<i32>>,
    /// The highest id that has ever been given.
    pub(super) last_id: i32,
    bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) definition: Definition,
    pub(super) guid: Uuid,
    /// Equal for definitions that differ only in their notation or their metadata.
    pub(super) fingerprint: Uuid,
    /// Set once a topic validates records with it.
    #[serde(skip)]
    compiled: OnceLock<Option<Box<Schema>>>,
    #[serde(skip)]
    title: OnceLock<Option<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) id: i32,
    pub(super) deleted: bool,
}

#[derive(Serialize, Deserialize)]
struct Head {
    last_id: i32,
    token: u64,
}

impl Stored {
    pub(super) fn new(definition: Definition, normalized: &str) -> Self {
        let mut guid = Md5::new_with_prefix(&definition.text);
        for Reference { name, subject, version } in &definition.references {
            guid.update([name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].concat());
        }
        if !definition.metadata.is_null() {
            guid.update(definition.metadata.to_string());
        }
        let identity =
            serde_json::json!([definition.format, normalized, BTreeSet::from_iter(&definition.references)])
                .to_string();
        let fingerprint = Uuid::from_bytes(
            *digest(&SHA256, identity.as_bytes()).as_ref().first_chunk().expect("it has 32 bytes"),
        );
        Self {
            definition,
            guid: Uuid::from_bytes(guid.finalize().into()),
            fingerprint,
            compiled: OnceLock::new(),
            title: OnceLock::new(),
        }
    }

    fn bytes(&self) -> usize {
        serde_json::to_vec(&self.definition).map_or(0, |json| json.len())
    }
}

impl Write {
    pub(super) fn head(last_id: i32, token: u64) -> Self {
        Self::new(HEAD.to_owned(), Some(Head { last_id, token }))
    }

    pub(super) fn new(key: String, value: Option<impl Serialize>) -> Self {
        Self { key, value: value.map(|value| serde_json::to_vec(&value).expect("all keys are text")) }
    }

    pub(super) fn schema(id: i32, stored: Option<&Stored>) -> Self {
        Self::new(format!("id/{id}"), stored)
    }

    pub(super) fn version(subject: &str, number: i32, version: Option<Version>) -> Self {
        Self::new(format!("version/{number}/{subject}"), version)
    }
}

impl Registry {
    /// Applies a record, and returns `None` if it is not one of the registry's. It checks no rule, since compaction may have removed the
    /// records that made it hold.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        fn parse<T: DeserializeOwned>(value: Option<&[u8]>) -> Option<Option<T>> {
            value.map(serde_json::from_slice).transpose().ok()
        }
        let key = str::from_utf8(key).ok()?;
        if key == HEAD {
            self.last_id = self.last_id.max(parse::<Head>(value)??.last_id);
            return Some(());
        }
        let existed = match key.split_once('/')? {
            ("config", subject) => self.configs.replace(subject.to_owned(), parse(value)?).is_some(),
            ("mode", subject) => self.modes.replace(subject.to_owned(), parse(value)?).is_some(),
            ("id", id) => self.apply_schema(id.parse().ok()?, parse(value)?),
            ("version", rest) => {
                let (number, subject) = rest.split_once('/')?;
                self.apply_version(subject, number.parse().ok()?, parse(value)?)
            }
            _ => return None,
        };
        let bytes = RECORD_BYTES + key.len();
        self.bytes =
            (self.bytes + bytes * usize::from(value.is_some())).saturating_sub(bytes * usize::from(existed));
        Some(())
    }

    fn apply_schema(&mut self, id: i32, stored: Option<Stored>) -> bool {
        let previous = self.schemas.replace(id, stored);
        for (stored, is_added) in [(previous.as_deref(), false), (self.schemas.get(&id), true)] {
            let Some(stored) = stored else { continue };
            self.bytes = if is_added {
                self.bytes + stored.bytes()
            } else {
                self.bytes.saturating_sub(stored.bytes())
            };
            for hash in [stored.guid, stored.fingerprint] {
                self.ids.update(hash, |ids| if is_added { ids.insert(id) } else { ids.remove(&id) });
            }
        }
        self.last_id = self.last_id.max(id);
        previous.is_some()
    }

    fn apply_version(&mut self, subject: &str, number: i32, version: Option<Version>) -> bool {
        let previous = self.subjects.update(subject.to_owned(), |versions| match version {
            Some(version) => versions.insert(number, version),
            None => versions.remove(&number),
        });
        if let Some(Version { id, .. }) = previous {
            self.uses.update(id, |uses| {
                let mut numbers = uses.remove(subject).unwrap_or_default();
                numbers.remove(&number);
                uses.extend((!numbers.is_empty()).then(|| (subject.to_owned(), numbers)));
            });
        }
        if let Some(Version { id, deleted }) = version {
            self.uses.update(id, |uses| uses.entry(subject.to_owned()).or_default().insert(number, deleted));
        }
        previous.is_some()
    }

    /// Returns the highest id that has ever been given.
    pub const fn last_id(&self) -> i32 {
        self.last_id
    }

    pub(super) fn head_after(&self, writes: &[Write], token: u64) -> Result<Write, Error> {
        let mut after = self.clone();
        writes.iter().for_each(|write| {
            after.apply(write.key.as_bytes(), write.value.as_deref()).expect("it has just been encoded");
        });
        if after.bytes > self.bytes.max(BYTES_MAX) {
            return Err(Error::new(
                Error::TOO_LARGE,
                format!("The registry has {BYTES_MAX} bytes; delete versions permanently"),
            ));
        }
        Ok(Write::head(after.last_id, token))
    }

    /// Returns all subjects, also the soft-deleted ones, in no particular order.
    pub fn subject_names(&self) -> impl Iterator<Item = &str> {
        self.subjects.iter().map(|(name, _)| &**name)
    }

    /// Returns a subject's versions in ascending order.
    pub(super) fn versions(&self, subject: &str, with_deleted: bool) -> Vec<(i32, Version)> {
        let all =
            self.subjects.get(subject).into_iter().flatten().map(|(&number, &version)| (number, version));
        all.filter(|(_, version)| with_deleted || !version.deleted).collect()
    }

    /// Returns the subjects and version numbers of an id.
    pub(super) fn uses(&self, id: i32, with_deleted: bool) -> impl Iterator<Item = (&str, i32)> {
        self.uses.get(&id).into_iter().flatten().flat_map(move |(subject, numbers)| {
            numbers
                .iter()
                .filter(move |&(_, &deleted)| with_deleted || !deleted)
                .map(|(&number, _)| (&**subject, number))
        })
    }

    /// Returns the ids that a record or a request may mean.
    pub(crate) fn candidates(&self, id: SchemaId) -> impl Iterator<Item = i32> {
        let (number, of_guid) = match id {
            SchemaId::Number(number) => (Some(number), None),
            SchemaId::Guid(guid) => (None, self.ids.get(&guid)),
        };
        number.into_iter().chain(of_guid.into_iter().flatten().copied())
    }

    /// Returns whether a subject has an id in a version that is not deleted.
    pub(crate) fn is_registered(&self, id: i32, subject: &str) -> bool {
        self.uses
            .get(&id)
            .and_then(|uses| uses.get(subject))
            .is_some_and(|numbers| numbers.values().any(|deleted| !deleted))
    }

    pub(crate) fn has_id(&self, id: i32) -> bool {
        self.schemas.get(&id).is_some()
    }

    pub(super) fn stored(&self, id: i32) -> Result<&Stored, Error> {
        self.schemas.get(&id).ok_or_else(|| Error::new(Error::NO_SCHEMA, format!("Schema {id} not found")))
    }

    pub(super) fn compile(&self, definition: &Definition) -> Result<Schema, String> {
        self.compile_with(definition, &|_| true)
    }

    /// Compiles a schema if all subjects that it uses, directly or not, are visible. Errors and comparisons name their fields.
    pub(super) fn compile_with(
        &self,
        definition: &Definition,
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Result<Schema, String> {
        Schema::compile(definition, &|it| {
            let versions = self.subjects.get(&it.subject).filter(|_| is_visible(&it.subject))?;
            Some(&self.schemas.get(&versions.get(&it.version)?.id)?.definition)
        })
    }

    /// Returns the topics for which `subject` is `TOPIC-TITLE`, where its name alone does not show that: a title may have hyphens.
    pub fn titled_topics<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a str> {
        let versions = self.subjects.get(subject).filter(|_| subject.matches('-').count() > 1);
        versions.into_iter().flatten().filter_map(move |(_, version)| {
            let stored = self.schemas.get(&version.id)?;
            subject
                .strip_suffix(stored.title.get_or_init(|| stored.definition.title()).as_ref()?)?
                .strip_suffix('-')
        })
    }

    /// Compiles a schema for validation, also in the clones that have it.
    pub fn prepare(&self, id: SchemaId) {
        for stored in self.candidates(id).filter_map(|id| self.schemas.get(&id)) {
            stored.compiled.get_or_init(|| self.compile(&stored.definition).ok().map(Box::new));
        }
    }

    /// Returns the result of [`Self::prepare`], if there is one.
    pub(crate) fn prepared(&self, id: i32) -> Option<Option<&Schema>> {
        self.schemas.get(&id)?.compiled.get().map(Option::as_deref)
    }
}
