//! A topic's settings for checking its records against the schema registry.

use std::collections::BTreeMap;

pub use ringmain_access::internal_topics::SCHEMAS_TOPIC;

use super::{DEAD_LETTERS, SettingsInForce};

pub(crate) const KEY: &str = "confluent.key.schema.validation";
pub(crate) const VALUE: &str = "confluent.value.schema.validation";
pub(crate) const KEY_ALIAS: &str = "redpanda.key.schema.id.validation";
pub(crate) const VALUE_ALIAS: &str = "redpanda.value.schema.id.validation";
pub(crate) const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
pub(crate) const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";
pub(crate) const PAYLOAD: &str = "schema.validation.payload";
pub(crate) const TRIAL: &str = "schema.validation.trial";
/// All of them. Apache Kafka has none.
pub const KEYS: [&str; 8] =
    [KEY, VALUE, KEY_ALIAS, VALUE_ALIAS, KEY_STRATEGY, VALUE_STRATEGY, PAYLOAD, TRIAL];

/// What a record's subject is named after.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    Topic,
    /// The full name of its type.
    Record,
    /// `TOPIC-`, followed by that.
    TopicAndRecord,
}

/// The parsed settings. Each pair is for keys and for values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Validation {
    /// The schema's id must be registered under the subject.
    pub checks_ids: [bool; 2],
    /// Which subject that is.
    pub strategies: [Strategy; 2],
    /// The bytes must also decode.
    pub checks_payloads: bool,
    /// Invalid records are only counted.
    pub is_trial: bool,
}

impl Validation {
    /// Returns whether anything is checked.
    #[inline]
    pub fn is_used(self) -> bool {
        self.checks_ids != [false; 2]
    }
}

/// Checks that the settings are consistent with the topic's others.
pub(super) fn check(configs: &BTreeMap<String, String>, settings: &SettingsInForce) -> Result<(), String> {
    if settings.validation.is_used() && settings.accepts_dead_letters {
        Err(format!(
            "a dead-letter topic must take any record; unset its schema validation, or {DEAD_LETTERS}"
        ))
    } else if settings.validation.checks_payloads
        && ![KEY, VALUE, KEY_ALIAS, VALUE_ALIAS].iter().any(|&key| configs.contains_key(key))
    {
        Err(format!("{PAYLOAD} has no effect by itself; also set {VALUE}, or unset both"))
    } else {
        Ok(())
    }
}
