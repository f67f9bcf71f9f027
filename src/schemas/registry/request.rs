//! The routes of the REST API, and the permissions that they need. A request's body is only parsed when it is handled.

use core::sync::atomic::{AtomicBool, Ordering};
use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_wire::native::schemas::RegistryRequest;
use serde::de::DeserializeOwned;

use super::Error;
use crate::{SCHEMA_BYTES_MAX, SchemaId};

/// The largest body. JSON escapes a schema's quotes and line breaks.
pub const REQUEST_BYTES_MAX: usize = 2 * SCHEMA_BYTES_MAX;
const TARGET_BYTES_MAX: usize = 8 << 10;
const SUBJECT_BYTES_MAX: usize = 512;
/// The version number that stands for the latest.
pub(super) const LATEST: i32 = -1;

/// A request for a known route.
#[derive(Debug)]
pub struct Request {
    pub(super) route: Route,
    query: BTreeMap<String, String>,
    body: Vec<u8>,
    is_cancelled: AtomicBool,
}

#[derive(Debug)]
pub(super) enum Route {
    Constant(&'static str),
    Subjects,
    Schemas,
    /// New ids continue above the one in the body.
    Reserve,
    Schema(SchemaId, View),
    Subject(String, SubjectRoute),
    /// The subject is empty for the whole registry.
    Config(Action, String),
    Mode(Action, String),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SubjectRoute {
    Versions,
    Version(i32, View),
    Lookup,
    Check(Option<i32>),
    Register,
    Import,
    Delete(Option<i32>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    Whole,
    Text,
    Ids,
    Subjects,
    /// The versions that have an id, or the ids that refer to a version.
    Uses,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Get,
    Put,
    Delete,
}

/// Returns the topic whose ACLs apply to a subject.
pub fn topic_of(subject: &str) -> &str {
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")).unwrap_or(subject)
}

impl Request {
    /// Finds the route.
    ///
    /// # Errors
    /// Returns an error if there is none, or its subject or version is invalid.
    pub fn parse(RegistryRequest { method, target, body }: RegistryRequest) -> Result<Self, Error> {
        if body.len() > REQUEST_BYTES_MAX || target.len() > TARGET_BYTES_MAX {
            return Err(Error::new(
                Error::TOO_LARGE,
                format!("The request is too large; a schema has at most {SCHEMA_BYTES_MAX} bytes"),
            ));
        }
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let path = Vec::from_iter(path.trim_matches('/').split('/'));
        let path = path.strip_prefix(&["contexts", "."]).unwrap_or(&path);
        let Some(route) = route(&method, path)? else {
            let has_other_method =
                ["GET", "POST"].iter().any(|other| !matches!(route(other, path), Ok(None)));
            return Err(if has_other_method {
                Error::new(405, "HTTP 405 Method Not Allowed")
            } else {
                Error::new(404, "HTTP 404 Not Found")
            });
        };
        Ok(Self {
            route,
            query: url::form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            body,
            is_cancelled: false.into(),
        })
    }

    /// Returns the permission that the sender needs. Without one, the response has only what the sender may see.
    pub fn permission(&self) -> Option<(Operation, Resource<'_>)> {
        let (operation, subject) = match &self.route {
            Route::Constant(_) | Route::Subjects | Route::Schemas | Route::Schema(..) => return None,
            Route::Config(Action::Get, subject) | Route::Mode(Action::Get, subject) => (
                if subject.is_empty() { Operation::DescribeConfigs } else { Operation::Describe },
                &**subject,
            ),
            Route::Config(_, subject) if !self.flag("import") => (Operation::AlterConfigs, &**subject),
            Route::Subject(subject, SubjectRoute::Register) if !self.flag("import") => {
                (Operation::Write, &**subject)
            }
            // An import chooses ids, which all subjects share, and is not checked for compatibility.
            Route::Config(..)
            | Route::Mode(..)
            | Route::Reserve
            | Route::Subject(_, SubjectRoute::Import | SubjectRoute::Register) => {
                (Operation::AlterConfigs, "")
            }
            Route::Subject(subject, SubjectRoute::Delete(_)) => (Operation::Delete, &**subject),
            Route::Subject(subject, _) => (Operation::Describe, &**subject),
        };
        Some((
            operation,
            if subject.is_empty() { Resource::CLUSTER } else { Resource::topic(topic_of(subject)) },
        ))
    }

    /// Returns its subject, which is empty if it has none.
    pub fn subject(&self) -> &str {
        match &self.route {
            Route::Subject(subject, _) | Route::Config(_, subject) | Route::Mode(_, subject) => subject,
            _ => "",
        }
    }

    /// Returns the line for the audit log, if the request may change something.
    pub fn describe_change(&self) -> Option<String> {
        let deleted = if self.flag("permanent") { "deleted permanently" } else { "deleted" };
        let setting = |name, action: &Action| match action {
            Action::Get => None,
            Action::Put => Some(
                format!("{name} set to {}", self.body[..self.body.len().min(200)].escape_ascii())
                    .replace("\\\"", ""),
            ),
            Action::Delete => Some(format!("{name} reset")),
        };
        let (subject, change) = match &self.route {
            Route::Reserve => return Some("schema registry: ids reserved".to_owned()),
            Route::Config(action, subject) => (subject, setting("configuration", action)?),
            Route::Mode(action, subject) => (subject, setting("mode", action)?),
            Route::Subject(subject, SubjectRoute::Register) => (subject, "version registered".to_owned()),
            Route::Subject(subject, SubjectRoute::Import) => (subject, "version imported".to_owned()),
            Route::Subject(subject, SubjectRoute::Delete(None)) => (subject, deleted.to_owned()),
            Route::Subject(subject, SubjectRoute::Delete(Some(LATEST))) => {
                (subject, format!("latest version {deleted}"))
            }
            Route::Subject(subject, SubjectRoute::Delete(Some(number))) => {
                (subject, format!("version {number} {deleted}"))
            }
            _ => return None,
        };
        Some(if subject.is_empty() {
            format!("schema registry: {change}")
        } else {
            format!("subject {subject:?}: {change}")
        })
    }

    /// Returns whether a successful response is right even if it comes from an older state.
    pub const fn is_immutable(&self) -> bool {
        matches!(self.route, Route::Constant(_) | Route::Schema(_, View::Whole | View::Text))
    }

    /// Returns whether it reads one schema, and compiles none.
    pub fn is_cheap(&self) -> bool {
        let is_single = self.is_immutable()
            || matches!(self.route, Route::Subject(_, SubjectRoute::Version(_, View::Whole)));
        is_single && self.parameter("format").is_empty()
    }

    /// Has the thread that handles it stop at the next schema.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub(super) fn check_cancelled(&self) -> Result<(), Error> {
        if self.is_cancelled.load(Ordering::Relaxed) {
            Err(Error::new(Error::TIMED_OUT, "The request is cancelled"))
        } else {
            Ok(())
        }
    }

    pub(super) fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    /// Like [`Registry::titled_topics`](super::Registry::titled_topics), for the schema in the body.
    pub fn titled_topic(&self) -> Option<&str> {
        let subject = Some(self.subject()).filter(|it| it.matches('-').count() > 1)?;
        subject
            .strip_suffix(&self.body::<crate::Definition>(Error::INVALID_SCHEMA).ok()?.title()?)?
            .strip_suffix('-')
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.parameter(name).eq_ignore_ascii_case("true")
    }

    /// Applies `offset` and `limit`. A negative limit is none.
    pub(super) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |name| self.parameter(name).parse().ok();
        items
            .into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(usize::MAX))
            .collect()
    }

    /// `code` is the error for JSON with the wrong fields.
    pub(super) fn body<T: DeserializeOwned>(&self, code: u32) -> Result<T, Error> {
        serde_json::from_slice(&self.body).map_err(|error| {
            Error::new(if error.is_data() { code } else { 400 }, format!("Invalid request: {error}"))
        })
    }
}

fn route(method: &str, path: &[&str]) -> Result<Option<Route>, Error> {
    use SubjectRoute::{Check, Delete, Import, Lookup, Register, Version, Versions};
    let (subject, route) = match (method, path) {
        ("GET", ["subjects", subject, "versions"]) => (subject, Versions),
        ("GET", ["subjects", subject, "versions", number]) => {
            (subject, Version(version(number)?, View::Whole))
        }
        ("GET", ["subjects", subject, "versions", number, "schema"]) => {
            (subject, Version(version(number)?, View::Text))
        }
        ("GET", ["subjects", subject, "versions", number, "referencedby"]) => {
            (subject, Version(version(number)?, View::Uses))
        }
        ("POST", ["subjects", subject]) => (subject, Lookup),
        ("POST", ["subjects", subject, "versions"]) => (subject, Register),
        ("POST", ["subjects", subject, "import"]) => (subject, Import),
        ("POST", ["compatibility", "subjects", subject, "versions"]) => (subject, Check(None)),
        ("POST", ["compatibility", "subjects", subject, "versions", number]) => {
            (subject, Check(Some(version(number)?)))
        }
        ("DELETE", ["subjects", subject]) => (subject, Delete(None)),
        ("DELETE", ["subjects", subject, "versions", number]) => (subject, Delete(Some(version(number)?))),
        ("GET" | "PUT" | "DELETE", [kind @ ("config" | "mode"), scope @ ..]) if scope.len() <= 1 => {
            let action = match method {
                "GET" => Action::Get,
                "PUT" => Action::Put,
                _ => Action::Delete,
            };
            let scope = scope.first().map(|name| subject_name(name)).transpose()?.unwrap_or_default();
            return Ok(Some(if *kind == "mode" {
                Route::Mode(action, scope)
            } else {
                Route::Config(action, scope)
            }));
        }
        ("POST", ["schemas", "reserve"]) => return Ok(Some(Route::Reserve)),
        ("GET", _) => return Ok(query_route(path)),
        _ => return Ok(None),
    };
    Ok(Some(Route::Subject(subject_name(subject)?, route)))
}

fn query_route(path: &[&str]) -> Option<Route> {
    let (id, view) = match path {
        [""] => return Some(Route::Constant("{}")),
        ["contexts"] => return Some(Route::Constant(r#"["."]"#)),
        ["schemas", "types"] => return Some(Route::Constant(r#"["JSON","PROTOBUF","AVRO"]"#)),
        ["subjects"] => return Some(Route::Subjects),
        ["schemas"] => return Some(Route::Schemas),
        ["schemas", "ids", id, view @ ..] => (SchemaId::Number(id.parse().ok()?), view),
        ["schemas", "guids", guid, view @ ..] => (SchemaId::Guid(guid.parse().ok()?), view),
        _ => return None,
    };
    let view = match view {
        [] => View::Whole,
        ["schema"] => View::Text,
        ["ids"] => View::Ids,
        ["subjects"] => View::Subjects,
        ["versions"] => View::Uses,
        _ => return None,
    };
    Some(Route::Schema(id, view))
}

fn version(text: &str) -> Result<i32, Error> {
    let number = if text.eq_ignore_ascii_case("latest") { Some(LATEST) } else { text.parse().ok() };
    let invalid = || {
        Error::new(
            Error::INVALID_VERSION,
            format!("The version '{text}' is neither a number from 1 nor \"latest\""),
        )
    };
    number.filter(|&number| number > 0 || number == LATEST).ok_or_else(invalid)
}

fn subject_name(encoded: &str) -> Result<String, Error> {
    let name = percent_decode_str(encoded).decode_utf8().unwrap_or_default();
    let name = name.strip_prefix(":.:").unwrap_or(&name);
    if name.is_empty()
        || name.len() > SUBJECT_BYTES_MAX
        || name.contains(char::is_control)
        || name.starts_with(":.")
    {
        let message = format!(
            "A subject has 1 to {SUBJECT_BYTES_MAX} bytes of UTF-8, no control characters, and no context"
        );
        return Err(Error::new(Error::INVALID_SUBJECT, message));
    }
    Ok(name.to_owned())
}
