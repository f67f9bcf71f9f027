//! The routes that read subjects and schemas.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::request::{LATEST, View};
use super::state::{Stored, Version};
use super::{Context, Decision, Error, RESPONSE_BYTES_MAX};
use crate::{Format, SchemaId};

impl<'a> Context<'a> {
    fn with_deleted(self) -> bool {
        self.request.flag("deleted") || self.request.flag("deletedOnly")
    }

    fn subjects(self) -> BTreeSet<&'a str> {
        // These two prefixes stand for all contexts, and for the default one.
        let prefix =
            self.request.parameter("subjectPrefix").trim_start_matches(":*:").trim_start_matches(":.:");
        self.registry
            .subject_names()
            .filter(|name| name.starts_with(prefix) && (self.is_visible)(name))
            .collect()
    }

    pub(super) fn list_subjects(self) -> Decision {
        let is_listed = |name: &&str| match self.registry.versions(name, false).is_empty() {
            true => self.with_deleted(),
            false => !self.request.flag("deletedOnly"),
        };
        Decision::respond(self.request.page(self.subjects().into_iter().filter(is_listed)))
    }

    pub(super) fn list_schemas(self) -> Result<Decision, Error> {
        let versions = self.subjects().into_iter().flat_map(|subject| {
            let versions = self.registry.versions(subject, self.with_deleted());
            let skipped = if self.request.flag("latestOnly") { versions.len().saturating_sub(1) } else { 0 };
            versions.into_iter().skip(skipped).map(move |version| (subject, version))
        });
        let (mut documents, mut bytes) = (Vec::new(), 0);
        for (subject, version) in self.request.page(versions) {
            self.request.check_cancelled()?;
            let mut document =
                self.describe_version(subject, version, self.registry.stored(version.1.id)?)?;
            if self.request.flag("withoutSchemas") {
                document["schema"] = Value::Null;
            }
            documents.push(document.to_string());
            bytes += documents[documents.len() - 1].len();
            if bytes > RESPONSE_BYTES_MAX {
                return Err(Error::too_much());
            }
        }
        Ok(Decision { writes: Vec::new(), body: format!("[{}]", documents.join(",")) })
    }

    pub(super) fn list_versions(self, subject: &str) -> Result<Decision, Error> {
        self.find_version(subject, LATEST, self.with_deleted())?;
        let versions = self.registry.versions(subject, self.with_deleted()).into_iter();
        Ok(Decision::respond(
            self.request.page(
                versions.filter(|(_, it)| it.deleted || !self.request.flag("deletedOnly")).map(|it| it.0),
            ),
        ))
    }

    pub(super) fn show_schema(self, id: SchemaId, view: View) -> Result<Decision, Error> {
        let found = self.registry.candidates(id).find(|&id| self.visible_uses(id, true).next().is_some());
        let id = found.ok_or_else(|| Error::new(Error::NO_SCHEMA, format!("Schema {id} not found")))?;
        let (stored, uses) = (self.registry.stored(id)?, self.visible_uses(id, self.with_deleted()));
        Ok(match view {
            View::Whole => Decision::respond(self.describe(stored)?),
            View::Text => Decision { writes: Vec::new(), body: self.text(stored)? },
            View::Ids => Decision::respond(json!([{ "context": ".", "id": id }])),
            View::Subjects => Decision::respond(self.request.page(BTreeSet::from_iter(uses.map(|it| it.0)))),
            View::Uses => Decision::respond(
                self.request
                    .page(uses.map(|(subject, version)| json!({ "subject": subject, "version": version }))),
            ),
        })
    }

    pub(super) fn show_version(self, subject: &str, number: i32, view: View) -> Result<Decision, Error> {
        let (number, version) = self.find_version(
            subject,
            number,
            self.with_deleted() || view == View::Uses && number != LATEST,
        )?;
        match view {
            View::Whole => self
                .describe_version(subject, (number, version), self.registry.stored(version.id)?)
                .map(Decision::respond),
            View::Uses => {
                let ids = self.referrers(subject, &|it| it == number).into_iter();
                Ok(Decision::respond(
                    self.request.page(ids.filter(|&id| self.visible_uses(id, false).next().is_some())),
                ))
            }
            _ => self.show_schema(SchemaId::Number(version.id), view),
        }
    }

    fn visible_uses(self, id: i32, with_deleted: bool) -> impl Iterator<Item = (&'a str, i32)> {
        self.registry.uses(id, with_deleted).filter(move |(subject, _)| (self.is_visible)(subject))
    }

    /// Returns the ids that refer to some versions of a subject.
    pub(super) fn referrers(self, subject: &str, is_selected: &dyn Fn(i32) -> bool) -> BTreeSet<i32> {
        let refers = |stored: &Stored| {
            stored.definition.references.iter().any(|it| it.subject == subject && is_selected(it.version))
        };
        self.registry.schemas.iter().filter(|(_, stored)| refers(stored)).map(|(&id, _)| id).collect()
    }

    pub(super) fn find_version(
        self,
        subject: &str,
        number: i32,
        with_deleted: bool,
    ) -> Result<(i32, Version), Error> {
        let versions = self.registry.versions(subject, with_deleted);
        match versions.iter().rfind(|it| number == LATEST || it.0 == number) {
            Some(&found) => Ok(found),
            None if versions.is_empty() => Err(Error::no_subject(subject)),
            None => Err(Error::new(Error::NO_VERSION, format!("Version {number} not found."))),
        }
    }

    pub(super) fn describe_version(
        self,
        subject: &str,
        (number, version): (i32, Version),
        stored: &Stored,
    ) -> Result<Value, Error> {
        let mut document = self.describe(stored)?;
        (document["subject"], document["version"], document["id"]) =
            (subject.into(), number.into(), version.id.into());
        if version.deleted {
            document["deleted"] = true.into();
        }
        Ok(document)
    }

    fn describe(self, stored: &Stored) -> Result<Value, Error> {
        let mut document = json!(stored.definition);
        (document["schema"], document["guid"]) = (self.text(stored)?.into(), json!(stored.guid));
        Ok(document)
    }

    fn text(self, Stored { definition, .. }: &Stored) -> Result<String, Error> {
        if definition.format == Format::Protobuf
            && self.request.parameter("format").eq_ignore_ascii_case("serialized")
        {
            return Ok(self
                .registry
                .compile(definition)
                .map_err(Error::invalid_schema)?
                .serialized()
                .unwrap_or_default());
        }
        Ok(definition.text.clone())
    }
}
