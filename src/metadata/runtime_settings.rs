//! Broker settings that can be overridden at runtime, for one node or for the whole cluster.

use crate::record::Record;
use crate::snapshot_format::stored_as;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::settings::SettingOverride;

/// The lowest rate in bytes per second: one GiB in less than five hours.
pub const RATE_MIN: u64 = 64 << 10;
/// The log target of the audit log, which overrides do not affect.
pub const AUDIT_TARGET: &str = "ringmain::audit";
const LOG_LEVEL_BYTES_MAX: usize = 1_024;

/// A setting that can be changed at runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    /// Overrides `--catch-up-rate`.
    CatchUpRate,
    /// Overrides `--log`.
    LogLevel,
    /// Whether copies of records are protected by the ACLs of their originals.
    AclInheritance,
    /// Overrides `--scrub-rate`.
    ScrubRate,
    /// Whether every new topic is encrypted.
    TopicEncryption,
}

impl Setting {
    /// All settings, ordered by key.
    pub const ALL: [Self; 5] =
        [Self::CatchUpRate, Self::LogLevel, Self::AclInheritance, Self::ScrubRate, Self::TopicEncryption];

    /// Returns the setting's name.
    pub const fn key(self) -> &'static str {
        match self {
            Self::CatchUpRate => "cluster.catch_up_rate",
            Self::LogLevel => "log.level",
            Self::ScrubRate => "storage.scrub_rate",
            Self::AclInheritance => "security.acl_inheritance",
            Self::TopicEncryption => "topics.encryption",
        }
    }

    /// Returns whether the setting is `on` or `off` for the whole cluster.
    pub const fn is_switch(self) -> bool {
        matches!(self, Self::AclInheritance | Self::TopicEncryption)
    }

    /// Looks up a setting by name.
    ///
    /// # Errors
    /// Returns a message that lists the settings.
    pub fn parse(key: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|setting| setting.key() == key).ok_or_else(|| {
            let keys = Self::ALL.map(Self::key).join(", ");
            format!("the runtime settings are {keys}; for others, change the broker's configuration and restart it")
        })
    }

    /// Returns a value in canonical form.
    ///
    /// # Errors
    /// Returns a description of the valid values.
    pub fn validate(self, value: &str) -> Result<String, String> {
        let (key, value) = (self.key(), value.trim());
        if self.is_switch() {
            return ["on", "off"]
                .contains(&value)
                .then(|| value.to_owned())
                .ok_or_else(|| format!("{key} must be on or off"));
        }
        if self != Self::LogLevel {
            let rate = value.parse::<i64>().ok().filter(|&rate| rate >= RATE_MIN.cast_signed());
            let message = || format!("{key} must be a number of bytes per second, at least {RATE_MIN}");
            return rate.map(|rate| rate.to_string()).ok_or_else(message);
        }
        let is_level = |text: &str| ["error", "warn", "info", "debug", "trace"].contains(&text);
        let is_name = |name: &str| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        let is_directive = |text: &str| {
            text.split_once('=')
                .is_some_and(|(target, level)| target.split("::").all(is_name) && is_level(level))
        };
        if value.len() > LOG_LEVEL_BYTES_MAX {
            return Err(format!("{key} has at most {LOG_LEVEL_BYTES_MAX} bytes"));
        }
        let value = value.to_ascii_lowercase();
        let mut parts = value.split(',');
        if !parts.next().is_some_and(is_level) || !parts.all(is_directive) {
            return Err(format!(
                "{key} must be error, warn, info, debug or trace, optionally followed by modules, as in info,ringmain_peer=debug"
            ));
        }
        if value.contains(AUDIT_TARGET) {
            return Err(format!("{key} cannot change the audit log; use `serve --log` for that"));
        }
        Ok(value)
    }
}

/// A validated request to set or remove one override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    pub(crate) setting: Setting,
    pub(crate) node: Option<NodeId>,
    pub(crate) value: Option<String>,
}

impl Update {
    /// Validates a request. Without `node` it applies to the cluster, and without `value` it removes the override.
    ///
    /// # Errors
    /// Returns what is wrong with the key or the value.
    pub fn new(node: Option<NodeId>, key: &str, value: Option<&str>) -> Result<Self, String> {
        let setting = Setting::parse(key)?;
        if setting.is_switch() && node.is_some() {
            return Err(format!("{key} applies to the whole cluster, and cannot be set for a node"));
        }
        Ok(Self { setting, node, value: value.map(|value| setting.validate(value)).transpose()? })
    }

    /// Returns the node that gets an override of its own, if any.
    pub fn overridden_node(&self) -> Option<NodeId> {
        self.node.filter(|_| self.value.is_some())
    }

    /// Returns whether the update changes who may read records.
    pub fn changes_rights(&self) -> bool {
        self.setting == Setting::AclInheritance
    }

    /// Returns whether the update has all new topics encrypted.
    pub(crate) fn needs_master_key(&self) -> bool {
        self.setting == Setting::TopicEncryption && self.value.as_deref() == Some("on")
    }

    /// Describes the update for the audit log.
    pub(crate) fn describe(&self) -> String {
        let key = self.setting.key();
        let scope = self.node.map_or_else(|| "the cluster".to_owned(), |node| format!("node {node}"));
        match &self.value {
            Some(value) => format!("{key}={value} for {scope}"),
            None => format!("{key} reset for {scope}"),
        }
    }
}

/// The overrides of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides(SortedMap<(Setting, Option<NodeId>), String>);

stored_as!(
    Overrides,
    Vec<Record>,
    |it| {
        let update = |((setting, node), value)| Update { setting, node, value: Some(value) };
        it.0.clone().into_iter().map(|entry| Record::Settings(vec![update(entry)])).collect()
    },
    |records| {
        records.iter().try_fold(Overrides::default(), |mut overrides, record| {
            let Record::Settings(updates) = record else { return None };
            overrides.apply(updates);
            Some(overrides)
        })
    }
);

impl Overrides {
    /// Returns the override that is set for exactly this node, or for the cluster.
    pub fn get(&self, setting: Setting, node: Option<NodeId>) -> Option<&str> {
        self.0.get(&(setting, node)).map(String::as_str)
    }

    /// Returns the override in effect: the node's own, or else the cluster's.
    pub fn effective(&self, setting: Setting, node: Option<NodeId>) -> Option<&str> {
        self.get(setting, node).or_else(|| self.get(setting, None))
    }

    /// Returns all overrides, ordered by setting and node.
    pub fn list(&self) -> Vec<SettingOverride> {
        let entry = |(&(setting, node), value): (&(Setting, _), &String)| SettingOverride {
            node,
            key: setting.key().to_owned(),
            value: Some(value.clone()),
        };
        self.0.iter().map(entry).collect()
    }

    pub(crate) fn apply(&mut self, updates: &[Update]) {
        for Update { setting, node, value } in updates.iter().cloned() {
            match value {
                Some(value) => self.0.insert((setting, node), value),
                None => self.0.remove(&(setting, node)),
            };
        }
    }

    /// Removes the overrides of a node that has left, so that the next node with its id does not inherit them.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.0.retain(|(_, scope), _| *scope != Some(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_values_are_rejected() {
        let long = format!("info,{}=debug", "a".repeat(LOG_LEVEL_BYTES_MAX));
        for value in [
            "",
            "off",
            "a=debug",
            "info,",
            "info,=warn",
            "info,a\nb=warn",
            "info,Ringmain::audit=error",
            &long,
        ] {
            assert!(Setting::LogLevel.validate(value).is_err(), "{value}");
        }
        for value in ["", "0", "-1", "65535", "fast", "9223372036854775808"] {
            assert!(Setting::ScrubRate.validate(value).is_err(), "{value}");
        }
    }
}
