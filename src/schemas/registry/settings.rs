//! Compatibility levels and modes, of the registry and of subjects.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::request::Action;
use super::{Context, Decision, Error, Write};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Config {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_level: Option<Level>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_policy: Option<Policy>,
    /// It has no effect, because schemas are always compared that way.
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Policy {
    Strict,
    Lenient,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    Import,
}

impl Config {
    fn or(self, other: Option<&Self>) -> Self {
        let other = other.copied().unwrap_or_default();
        Self {
            compatibility_level: self.compatibility_level.or(other.compatibility_level),
            compatibility_policy: self.compatibility_policy.or(other.compatibility_policy),
            normalize: self.normalize.or(other.normalize),
        }
    }
}

/// Returns whether a value says nothing. Clients send such for the features that they do not use.
pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        _ => value.is_null() || *value == false || value == "",
    }
}

fn uppercase(value: Value) -> Value {
    value.as_str().map(|text| text.to_uppercase().into()).unwrap_or(value)
}

impl Context<'_> {
    pub(super) fn config(self, subject: &str) -> Config {
        let (configs, default) = (
            &self.registry.configs,
            Config { compatibility_level: Some(Level::default()), ..Config::default() },
        );
        Config::default().or(configs.get(subject)).or(configs.get("")).or(Some(&default))
    }

    pub(super) fn mode(self, subject: &str) -> Mode {
        self.registry.modes.get(subject).or_else(|| self.registry.modes.get("")).copied().unwrap_or_default()
    }

    pub(super) fn check_writable(self, subject: &str) -> Result<(), Error> {
        match self.mode(subject) {
            Mode::ReadOnly => Err(Error::new(Error::NOT_ALLOWED, "The mode is READONLY")),
            _ => Ok(()),
        }
    }

    pub(super) fn handle_config(self, action: Action, subject: &str) -> Result<Decision, Error> {
        let own = self.registry.configs.get(subject);
        self.check_exists(action, subject, own.is_some(), (Error::NO_LEVEL, "compatibility"))?;
        let (new, response) = match action {
            Action::Get => return Ok(Decision::respond(self.config(subject))),
            Action::Delete => (None, json!(self.config(subject))),
            Action::Put => {
                let mut given: Map<String, Value> = self.request.body(Error::INVALID_LEVEL)?;
                given.retain(|key, value| !is_empty(value) || key == "normalize" && value.is_boolean());
                let stored_name =
                    |key| if key == "compatibility" { "compatibilityLevel".to_owned() } else { key };
                let fields =
                    given.clone().into_iter().rev().map(|(key, value)| (stored_name(key), uppercase(value)));
                let config = serde_json::from_value(fields.collect()).map_err(|error| error.to_string());
                let config: Config =
                    if given.is_empty() { Err("it sets nothing".to_owned()) } else { config }.map_err(
                        |problem| {
                            Error::new(Error::INVALID_LEVEL, format!("Invalid configuration: {problem}"))
                        },
                    )?;
                (Some(config.or(own)), given.into())
            }
        };
        let check_writable =
            || if self.request.flag("import") { Ok(()) } else { self.check_writable(subject) };
        let write = (new.as_ref() != own)
            .then(|| check_writable().map(|()| Write::new(format!("config/{subject}"), new)));
        Ok(Decision::new(write.transpose()?.into_iter().collect(), response))
    }

    pub(super) fn handle_mode(self, action: Action, subject: &str) -> Result<Decision, Error> {
        let (own, current) = (self.registry.modes.get(subject).copied(), self.mode(subject));
        self.check_exists(action, subject, own.is_some(), (Error::NO_MODE, "mode"))?;
        let new = match action {
            Action::Get => own,
            Action::Delete => None,
            Action::Put => {
                let mode = uppercase(self.request.body::<Value>(Error::INVALID_MODE)?["mode"].clone());
                Some(serde_json::from_value(mode).map_err(|_| {
                    Error::new(Error::INVALID_MODE, "The mode is READWRITE, READONLY or IMPORT")
                })?)
            }
        };
        let is_live = |name: &str| {
            (subject.is_empty() || name == subject) && !self.registry.versions(name, false).is_empty()
        };
        if new == Some(Mode::Import)
            && current != Mode::Import
            && !self.request.flag("force")
            && self.registry.subject_names().any(is_live)
        {
            return Err(Error::new(
                Error::NOT_ALLOWED,
                "There are versions already; IMPORT then needs force=true, or --force",
            ));
        }
        let write = (new != own).then(|| Write::new(format!("mode/{subject}"), new));
        Ok(Decision::new(write.into_iter().collect(), json!({ "mode": new.unwrap_or(current) })))
    }

    fn check_exists(
        self,
        action: Action,
        subject: &str,
        has_own: bool,
        (code, name): (u32, &str),
    ) -> Result<(), Error> {
        match action {
            _ if has_own || subject.is_empty() => Ok(()),
            Action::Delete => Err(Error::no_subject(subject)),
            Action::Get if !self.request.flag("defaultToGlobal") => {
                Err(Error::new(code, format!("Subject '{subject}' has no {name} of its own")))
            }
            _ => Ok(()),
        }
    }
}
