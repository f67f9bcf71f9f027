//! Finds, checks, adds and deletes the versions of a subject.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::request::LATEST;
use super::settings::{Level, Mode, Policy, is_empty};
use super::state::{Stored, Version};
use super::{Context, Decision, Error, Write};
use crate::{Definition, Format, REFERENCES_MAX, SCHEMA_BYTES_MAX, Schema, SchemaId};

/// A subject's deletion is one batch.
const VERSIONS_MAX: usize = 10_000;
/// New ids continue above the highest, so an import must leave some.
const IMPORTED_ID_MAX: i32 = 2_100_000_000;

/// What a request says besides its definition.
#[derive(Deserialize)]
struct Attributes {
    id: Option<i32>,
    version: Option<i32>,
    guid: Option<String>,
    deleted: Option<bool>,
    #[serde(rename = "ruleSet", default)]
    rules: Value,
}

impl Context<'_> {
    /// Returns the request's definition, with the numbers of the versions that it refers to.
    fn definition(self, with_deleted: bool) -> Result<(Definition, Attributes), Error> {
        let (mut definition, attributes): (Definition, Attributes) =
            (self.request.body(Error::INVALID_SCHEMA)?, self.request.body(Error::INVALID_SCHEMA)?);
        if definition.text.len() > SCHEMA_BYTES_MAX || definition.references.len() > REFERENCES_MAX {
            return Err(Error::new(
                Error::TOO_LARGE,
                format!("A schema has at most {SCHEMA_BYTES_MAX} bytes and {REFERENCES_MAX} references"),
            ));
        }
        if !is_empty(&attributes.rules) {
            return Err(Error::invalid_schema("a ruleSet is not supported"));
        }
        if is_empty(&definition.metadata) {
            definition.metadata = Value::Null;
        } else if !definition.metadata.is_object()
            || serde_json::from_str::<Value>(&json!([[definition]]).to_string()).is_err()
        {
            return Err(Error::invalid_schema("its metadata is not an object, or is nested too deeply"));
        }
        for reference in &mut definition.references {
            let (subject, number) = (&reference.subject, reference.version);
            let found = self
                .find_version(subject, number, with_deleted && number != LATEST)
                .ok()
                .filter(|_| (self.is_visible)(subject));
            let missing = || {
                format!(
                    "it refers to version {number} of subject '{subject}', which does not exist or needs `describe`"
                )
            };
            reference.version = found.ok_or_else(|| Error::invalid_schema(missing()))?.0;
        }
        Ok((definition, attributes))
    }

    fn compile(self, definition: Definition) -> Result<(Stored, Schema), Error> {
        let schema =
            self.registry.compile_with(&definition, self.is_visible).map_err(Error::invalid_schema)?;
        if schema.text().len() > SCHEMA_BYTES_MAX {
            return Err(Error::new(
                Error::TOO_LARGE,
                format!("As text, the schema has more than {SCHEMA_BYTES_MAX} bytes"),
            ));
        }
        Ok((
            Stored::new(Definition { text: schema.text().to_owned(), ..definition }, &schema.normalized()),
            schema,
        ))
    }

    /// Returns the latest version that matches. A request without metadata matches any.
    fn find(
        self,
        subject: &str,
        metadata: &Value,
        matches: &dyn Fn(&Stored) -> bool,
    ) -> Option<Result<Decision, Error>> {
        let with_deleted = self.request.flag("deleted") && self.request.describe_change().is_none();
        self.registry.versions(subject, with_deleted).into_iter().rev().find_map(|version| {
            let stored = self.registry.schemas.get(&version.1.id)?;
            let is_found = matches(stored) && (metadata.is_null() || *metadata == stored.definition.metadata);
            is_found.then(|| self.describe_version(subject, version, stored).map(Decision::respond))
        })
    }

    /// Responds with the subject's version of the request's schema, or else with what `otherwise` decides.
    fn find_or(
        self,
        subject: &str,
        definition: Definition,
        otherwise: impl FnOnce(Stored, Schema) -> Result<Decision, Error>,
    ) -> Result<Decision, Error> {
        // Whatever is served is found again, even an imported schema that cannot be compiled.
        if let Some(found) = self.find(subject, &definition.metadata, &|it| it.definition == definition) {
            return found;
        }
        let (new, schema) = self.compile(definition)?;
        self.find(subject, &new.definition.metadata, &|it| it.fingerprint == new.fingerprint)
            .unwrap_or_else(|| otherwise(new, schema))
    }

    pub(super) fn look_up(self, subject: &str) -> Result<Decision, Error> {
        self.find_version(subject, LATEST, self.request.flag("deleted"))?;
        self.find_or(subject, self.definition(true)?.0, |_, _| {
            Err(Error::new(Error::NO_SCHEMA, "Schema not found"))
        })
    }

    pub(super) fn check(self, subject: &str, number: Option<i32>) -> Result<Decision, Error> {
        let versions = match number {
            None => self.registry.versions(subject, false),
            Some(LATEST) => self.find_version(subject, LATEST, false).into_iter().collect(),
            Some(number) => vec![
                self.find_version(subject, number, false)
                    .map_err(|it| Error { code: Error::NO_VERSION, ..it })?,
            ],
        };
        let problem =
            self.check_compatible(subject, &self.compile(self.definition(false)?.0)?.1, &versions).err();
        let mut response = json!({ "is_compatible": problem.is_none() });
        if self.request.flag("verbose") {
            response["messages"] = problem.map(|error| error.message).into_iter().collect();
        }
        Ok(Decision::respond(response))
    }

    fn check_compatible(self, subject: &str, new: &Schema, versions: &[(i32, Version)]) -> Result<(), Error> {
        let config = self.config(subject);
        let (level, is_lenient) = (
            config.compatibility_level.unwrap_or_default(),
            config.compatibility_policy == Some(Policy::Lenient),
        );
        let count = match level {
            Level::None => 0,
            Level::Backward | Level::Forward | Level::Full => 1,
            _ => versions.len(),
        };
        for (number, Version { id, .. }) in versions.iter().rev().take(count) {
            self.request.check_cancelled()?;
            let fail = |what: String, problem| {
                Error::new(
                    Error::INCOMPATIBLE,
                    format!(
                        "Subject '{subject}' has the compatibility {}, and {what}: {problem}",
                        json!(level)
                    ),
                )
            };
            let old = self.registry.compile_with(&self.registry.stored(*id)?.definition, self.is_visible);
            let old = old.map_err(|problem| fail(format!("version {number} cannot be compiled"), problem))?;
            if !matches!(level, Level::Forward | Level::ForwardTransitive) {
                new.check_reads(&old, is_lenient).map_err(|problem| {
                    fail(format!("the new schema cannot read what version {number} writes"), problem)
                })?;
            }
            if !matches!(level, Level::Backward | Level::BackwardTransitive) {
                old.check_reads(new, is_lenient).map_err(|problem| {
                    fail(format!("version {number} cannot read what the new schema writes"), problem)
                })?;
            }
        }
        Ok(())
    }

    pub(super) fn register(self, subject: &str) -> Result<Decision, Error> {
        let Attributes { id, version, .. } = self.request.body(Error::INVALID_SCHEMA)?;
        let (has_id, is_importing) = (id > Some(0), self.mode(subject) == Mode::Import);
        let wrong_mode = Error::new(
            Error::NOT_ALLOWED,
            "A new schema has an id if the mode is IMPORT, and otherwise none",
        );
        if has_id {
            return if is_importing { self.import(subject) } else { Err(wrong_mode) };
        }
        self.find_or(subject, self.definition(false)?.0, |new, schema| {
            self.check_writable(subject)?;
            if is_importing {
                return Err(wrong_mode);
            }
            let number = self
                .next_number(subject)?
                .max(version.filter(|_| self.request.flag("allowGap")).unwrap_or(0));
            if version.is_some_and(|wanted| wanted > 0 && wanted != number) {
                return Err(Error::invalid_schema(format!(
                    "the next version is {number}; give that `version`, or none"
                )));
            }
            if !self.request.flag("import") {
                self.check_compatible(subject, &schema, &self.registry.versions(subject, false))?;
            }
            // The text of an equal schema may have other comments, which are only for those who can see it.
            let is_equal = |&id: &i32| {
                self.registry.schemas.get(&id).is_some_and(|it| {
                    is_same(it, &new)
                        && (it.definition == new.definition
                            || self.registry.uses(id, true).any(|(name, _)| (self.is_visible)(name)))
                })
            };
            let id = self
                .registry
                .candidates(SchemaId::Guid(new.fingerprint))
                .find(is_equal)
                .or(self.registry.last_id.checked_add(1));
            let id = id.ok_or_else(|| Error::new(Error::NOT_ALLOWED, "All ids have been given"))?;
            self.add(subject, (number, Version { id, deleted: false }), &new, None)
        })
    }

    /// Takes a version of another registry as it is. Records need its id, so even a schema that cannot be compiled here is stored.
    pub(super) fn import(self, subject: &str) -> Result<Decision, Error> {
        let (definition, Attributes { id, version, guid, deleted, .. }) = self.definition(true)?;
        let id = id.filter(|id| (0..=IMPORTED_ID_MAX).contains(id)).ok_or_else(|| {
            Error::new(
                Error::NOT_ALLOWED,
                format!("An imported schema needs its id, from 0 to {IMPORTED_ID_MAX}"),
            )
        })?;
        let compiled = self.compile(definition.clone());
        let warning = compiled.as_ref().err().map(|error| error.message.clone());
        let mut new = match compiled {
            Ok((stored, _)) if definition.format == Format::Protobuf => stored,
            Ok((_, schema)) => Stored::new(definition, &schema.normalized()),
            Err(_) => Stored::new(definition.clone(), &definition.text),
        };
        new.guid = guid.and_then(|guid| Uuid::parse_str(&guid).ok()).unwrap_or(new.guid);
        let versions = self.registry.versions(subject, true);
        let known = version
            .filter(|&number| number > 0)
            .or_else(|| Some(versions.iter().rfind(|(_, it)| it.id == id)?.0));
        let version = (
            known.map_or_else(|| self.next_number(subject), Ok)?,
            Version { id, deleted: deleted.unwrap_or(false) },
        );
        if self.registry.schemas.get(&id).is_some_and(|it| !is_same(it, &new)) {
            return Err(Error::new(Error::NOT_ALLOWED, format!("The id {id} has another schema here")));
        }
        match versions.iter().find(|it| it.0 == version.0) {
            Some((number, other)) if other.id != id => {
                return Err(Error::new(Error::NOT_ALLOWED, format!("Version {number} has another id here")));
            }
            Some(_) => {}
            None => drop(self.next_number(subject)?),
        }
        let decision = self.add(subject, version, &new, warning)?;
        Ok(if versions.contains(&version) { Decision { writes: Vec::new(), ..decision } } else { decision })
    }

    /// Keeps the ids of another registry from being given here, even if their schemas are never imported.
    pub(super) fn reserve(self, token: u64) -> Result<Decision, Error> {
        let id = self.request.body::<Attributes>(Error::INVALID_SCHEMA)?.id.unwrap_or(0).min(IMPORTED_ID_MAX);
        let write = (id > self.registry.last_id).then(|| Write::head(id, token));
        Ok(Decision::new(write.into_iter().collect(), json!({ "id": id.max(self.registry.last_id) })))
    }

    fn next_number(self, subject: &str) -> Result<i32, Error> {
        let versions = self.registry.versions(subject, true);
        let next = versions
            .last()
            .map_or(Some(1), |it| it.0.checked_add(1))
            .filter(|_| versions.len() < VERSIONS_MAX);
        next.ok_or_else(|| {
            Error::new(
                Error::TOO_LARGE,
                format!("A subject has at most {VERSIONS_MAX} versions; delete some permanently"),
            )
        })
    }

    fn add(
        self,
        subject: &str,
        (number, version): (i32, Version),
        new: &Stored,
        warning: Option<String>,
    ) -> Result<Decision, Error> {
        let existing = self.registry.schemas.get(&version.id);
        let mut writes = Vec::from_iter(existing.is_none().then(|| Write::schema(version.id, Some(new))));
        writes.push(Write::version(subject, number, Some(version)));
        let mut response = self.describe_version(subject, (number, version), existing.unwrap_or(new))?;
        if let Some(warning) = warning {
            response["warning"] = warning.into();
        }
        Ok(Decision::new(writes, response))
    }

    /// Returns the versions that a deletion applies to.
    fn select(
        self,
        subject: &str,
        number: Option<i32>,
        is_permanent: bool,
    ) -> Result<BTreeMap<i32, Version>, Error> {
        let first =
            self.find_version(subject, number.unwrap_or(LATEST), is_permanent || number != Some(LATEST))?;
        let (versions, what, [deleted, not_deleted]) = match number {
            None => (
                self.registry.versions(subject, is_permanent),
                format!("Subject '{subject}'"),
                [Error::SUBJECT_DELETED, Error::SUBJECT_NOT_DELETED],
            ),
            Some(_) => (
                vec![first],
                format!("Version {} of subject '{subject}'", first.0),
                [Error::VERSION_DELETED, Error::VERSION_NOT_DELETED],
            ),
        };
        match (is_permanent, versions.iter().all(|(_, it)| it.deleted)) {
            (true, false) => Err(Error::new(
                not_deleted,
                format!("{what} must be soft-deleted before it is deleted permanently"),
            )),
            (false, true) => Err(Error::new(deleted, format!("{what} is already soft-deleted"))),
            _ => Ok(versions.into_iter().collect()),
        }
    }

    pub(super) fn delete(self, subject: &str, number: Option<i32>) -> Result<Decision, Error> {
        self.check_writable(subject)?;
        let is_permanent = self.request.flag("permanent");
        let versions = self.select(subject, number, is_permanent)?;
        // The id of a soft-deleted version still resolves, and so must its references.
        let other_use = |id| {
            self.registry
                .uses(id, is_permanent)
                .find(|(name, number)| *name != subject || !versions.contains_key(number))
        };
        if let Some((name, number)) =
            self.referrers(subject, &|it| versions.contains_key(&it)).into_iter().find_map(other_use)
        {
            let referrer = if (self.is_visible)(name) {
                format!("Version {number} of subject '{name}'")
            } else {
                "Another subject".to_owned()
            };
            return Err(Error::new(Error::REFERENCED, format!("{referrer} refers to it; delete that first")));
        }
        let deleted = |version: &Version| (!is_permanent).then_some(Version { deleted: true, ..*version });
        let mut writes = Vec::from_iter(
            versions.iter().map(|(&number, version)| Write::version(subject, number, deleted(version))),
        );
        let unused = versions.values().map(|it| it.id).filter(|&id| is_permanent && other_use(id).is_none());
        writes.extend(BTreeSet::from_iter(unused).into_iter().map(|id| Write::schema(id, None)));
        if number.is_none() {
            writes.extend(
                ["config", "mode"].map(|kind| Write { key: format!("{kind}/{subject}"), value: None }),
            );
        }
        let numbers = Vec::from_iter(versions.keys());
        Ok(Decision::new(writes, if number.is_some() { json!(numbers[0]) } else { json!(numbers) }))
    }
}

fn is_same(one: &Stored, other: &Stored) -> bool {
    one.definition == other.definition
        || one.fingerprint == other.fingerprint && one.definition.metadata == other.definition.metadata
}
