//! The file's subjects. Only the registry can tell whether two schemas are equal, so it takes part in their plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ringmain_admin::schemas::{encode, send};
use ringmain_client::{Client, ErrorCode};
use ringmain_schemas::{Definition, Format, Reference};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::plan::{Change, Edit, Plan, Removals};
use super::scope::Scope;
use super::state::Section;
use crate::failure::Failure;
use crate::schema::{check, file, get, request};

const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE"];

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubjectEntry {
    name: String,
    compatibility: Option<String>,
    #[serde(default)]
    versions: Vec<VersionEntry>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct VersionEntry {
    /// The number that it must get, since references name it.
    version: Option<i32>,
    #[serde(rename = "type")]
    format: Option<Format>,
    /// Relative to the manifest.
    file: Option<PathBuf>,
    schema: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
}

#[derive(Deserialize)]
struct ListedVersion {
    subject: String,
    #[serde(default)]
    references: Vec<Reference>,
}

#[derive(Debug)]
pub(super) enum SubjectChange {
    Compatibility(Edit),
    /// The edit only shows where the schema is from.
    Register(Edit, Registration),
    Delete,
}

#[derive(Debug, Serialize)]
pub(super) struct Registration {
    #[serde(flatten)]
    definition: Definition,
    version: Option<i32>,
    /// It is one of the exported versions of a new subject. They may have been accepted under another level, and have no readers yet.
    #[serde(skip)]
    is_history: bool,
}

impl SubjectChange {
    pub(super) async fn send(&self, client: &Client, name: &str) -> Result<(), Failure> {
        let (method, target, body) = match (self, encode(name)) {
            (Self::Compatibility(Edit { to: None, .. }), name) => {
                ("DELETE", format!("/config/{name}"), Value::Null)
            }
            (Self::Compatibility(Edit { to, .. }), name) => {
                ("PUT", format!("/config/{name}"), json!({ "compatibility": to }))
            }
            (Self::Register(_, registration), name) => {
                let (target, body) =
                    (format!("/subjects/{name}/versions?allowGap=true"), json!(registration));
                match send::<Value>(client, "POST", target.clone(), &body).await? {
                    Err(error) if error.status() == 409 && registration.is_history => {
                        ("POST", target + "&import=true", body)
                    }
                    result => return Ok(result.map(drop)?),
                }
            }
            (Self::Delete, name) => ("DELETE", format!("/subjects/{name}"), Value::Null),
        };
        request::<Value>(client, method, target, body).await.map(drop)
    }
}

async fn own_level(client: &Client, name: &str) -> Result<Option<String>, Failure> {
    match send::<Value>(client, "GET", format!("/config/{}", encode(name)), &Value::Null).await? {
        Err(error) if error.status() == 404 => Ok(None),
        config => Ok(config?["compatibilityLevel"].as_str().map(str::to_owned)),
    }
}

/// Returns the subjects with their live versions. A broker without a registry has none.
pub(super) async fn export(client: &Client, scope: &Scope) -> Result<Option<Vec<SubjectEntry>>, Failure> {
    let names: Vec<String> = match send(client, "GET", "/subjects".to_owned(), &Value::Null).await {
        Err(error) if error.code() == ErrorCode::Unsupported => Vec::new(),
        names => names??,
    };
    let mut entries = Vec::new();
    for name in names.into_iter().filter(|name| scope.has_subject(name)) {
        let (path, mut versions) = (format!("/subjects/{}/versions", encode(&name)), Vec::new());
        for number in get::<Vec<i32>>(client, path.clone()).await? {
            let Definition { format, text, references, .. } = get(client, format!("{path}/{number}")).await?;
            versions.push(VersionEntry {
                version: Some(number),
                format: Some(format),
                file: None,
                schema: Some(text),
                references,
            });
        }
        entries.push(SubjectEntry { compatibility: own_level(client, &name).await?, name, versions });
    }
    Ok((!entries.is_empty()).then_some(entries))
}

/// Adds the changes of subjects to a plan. They come first, so that no topic validates records before it has its schemas.
pub(super) async fn plan(
    client: &Client,
    (entries, file): (&[SubjectEntry], &Path),
    removals: &Removals<'_>,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let others = core::mem::take(&mut plan.changes);
    let mut left = BTreeMap::from_iter(entries.iter().map(|entry| (&entry.name, entry)));
    if left.len() < entries.len() || entries.iter().any(|entry| entry.name.is_empty()) {
        return Err(Failure::failed("config_invalid", "a subject has no name, or is listed twice"));
    }
    let mut unlisted: Vec<String> = get(client, "/subjects".to_owned()).await?;
    unlisted.retain(|name| !left.contains_key(name));
    if removals.sections.contains(&Section::Subjects) {
        unlisted = referrers_first(unlisted, get(client, "/schemas?withoutSchemas=true".to_owned()).await?);
    }
    let mut changed = BTreeSet::new();
    let is_ready = |entry: &SubjectEntry, left: &BTreeMap<&String, _>| {
        entry
            .versions
            .iter()
            .flat_map(|it| &it.references)
            .all(|it| it.subject == entry.name || !left.contains_key(&it.subject))
    };
    while let Some(&entry) = left.values().find(|entry| is_ready(entry, &left)).or(left.values().next()) {
        left.remove(&entry.name);
        plan_subject(client, (entry, file), removals, &mut changed, plan).await?;
    }
    unlisted.into_iter().for_each(|name| plan.remove(Change::Subject(name, SubjectChange::Delete), removals));
    plan.changes.extend(others);
    Ok(())
}

/// Orders subjects so that each can be deleted after the earlier ones.
fn referrers_first(mut left: Vec<String>, mut versions: Vec<ListedVersion>) -> Vec<String> {
    let mut ordered = Vec::new();
    loop {
        versions.retain(|it| left.binary_search(&it.subject).is_ok());
        let targets = versions
            .iter()
            .flat_map(|it| it.references.iter().map(|to| &to.subject).filter(|to| **to != it.subject));
        let (referenced, before) = (BTreeSet::from_iter(targets), ordered.len());
        ordered.extend(left.extract_if(.., |name| !referenced.contains(&&*name)));
        if ordered.len() == before {
            return [ordered, left].concat();
        }
    }
}

/// A schema can only be checked beforehand if neither its subject nor a referenced one has `changed` earlier in the plan.
async fn plan_subject<'a>(
    client: &Client,
    (SubjectEntry { name, compatibility, versions }, manifest): (&'a SubjectEntry, &Path),
    removals: &Removals<'_>,
    changed: &mut BTreeSet<&'a String>,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let invalid = |problem: &str| Failure::failed("config_invalid", format!("subject {name:?}: {problem}"));
    let (own, wanted) = (own_level(client, name).await?, compatibility.as_deref().map(str::to_uppercase));
    match (own, wanted) {
        (_, Some(to)) if !LEVELS.contains(&&*to) => {
            return Err(invalid(&format!("its compatibility is one of {}", LEVELS.join(", "))));
        }
        (Some(from), None) if !removals.settings => {
            plan.extra_settings.push(format!("subject {name:?} has the compatibility {from}"));
        }
        (from, to) if from != to => {
            changed.insert(name);
            let edit = Edit { key: "compatibility".to_owned(), from, to };
            plan.changes.push(Change::Subject(name.clone(), SubjectChange::Compatibility(edit)));
        }
        _ => {}
    }
    let is_history = versions.len() > 1
        && versions.iter().all(|it| it.version.is_some())
        && send::<Value>(
            client,
            "GET",
            format!("/subjects/{}/versions?deleted=true", encode(name)),
            &Value::Null,
        )
        .await?
        .is_err_and(|error| error.status() == 404);
    for (VersionEntry { version, format, file, schema, references }, position) in versions.iter().zip(1..) {
        let (mut definition, origin) = match (file, schema) {
            (Some(file), None) => {
                (file::read(&manifest.with_file_name(file), *format)?, file.display().to_string())
            }
            (None, Some(text)) => (
                Definition {
                    format: format.unwrap_or_default(),
                    text: text.clone(),
                    ..Definition::default()
                },
                format!("entry {position}"),
            ),
            _ => return Err(invalid("a version has either a file or a schema")),
        };
        definition.references.clone_from(references);
        match send::<Value>(client, "POST", format!("/subjects/{}", encode(name)), &json!(definition)).await?
        {
            Ok(found) => {
                let is_renumbered = version.is_some()
                    && versions
                        .iter()
                        .all(|it| it.schema != *schema || json!(it.version) != found["version"]);
                plan.conflicts.extend(is_renumbered.then(|| format!("subject {name:?} has {origin} as version {}; correct that number and the references to it", found["version"])));
                continue;
            }
            Err(error) if matches!(error.status(), 404 | 422) => {}
            Err(error) => return Err(error.into()),
        }
        if changed.insert(name)
            && references.iter().all(|it| !changed.contains(&it.subject))
            && let Err(failure) = check(client, name, &definition).await
        {
            plan.conflicts.push(format!("subject {name:?} cannot take {origin}: {}", failure.text()));
        }
        let edit = Edit { key: "version".to_owned(), from: None, to: Some(origin) };
        let registration = Registration { definition, version: *version, is_history };
        plan.changes.push(Change::Subject(name.clone(), SubjectChange::Register(edit, registration)));
    }
    Ok(())
}
