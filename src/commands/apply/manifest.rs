//! The file format of `apply` and `export`, and its validation.

use std::collections::BTreeMap;

use ringmain_access::internal_topics::is_internal;
use ringmain_access::permissions::{ANONYMOUS, ANY, Acl, CLUSTER, Kind, Operation};
use ringmain_access::quotas::{AlterQuota, Entity, Name, Subject};
use ringmain_admin::documents::QUOTA_DEFAULT;
use ringmain_admin::quotas::entity;
use ringmain_metadata::config;
use ringmain_metadata::config::is_for_access;
use ringmain_metadata::controller::{PARTITIONS_MAX, check_name};
use ringmain_metadata::group_settings::GroupSetting;
use ringmain_wire::native::messages::ConfigEntry;
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use super::state::{Section, Settings, State, Topic, is_operational, quota_settings};
use super::subjects::SubjectEntry;
use crate::size::parse_byte_rate;

/// A file. An absent section differs from an empty one: only the latter lets `--delete` remove everything of its kind.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Manifest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) scope: Option<Vec<String>>,
    topics: Option<Vec<TopicEntry>>,
    groups: Option<Vec<GroupEntry>>,
    quotas: Option<Vec<QuotaEntry>>,
    roles: Option<Vec<RoleEntry>>,
    acls: Option<Vec<AclEntry>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) subjects: Option<Vec<SubjectEntry>>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct TopicEntry {
    name: String,
    partitions: Option<u32>,
    replication_factor: Option<u16>,
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    config: Table,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct GroupEntry {
    name: String,
    #[serde(default)]
    config: Table,
}

#[derive(Debug, Deserialize, Serialize)]
struct QuotaEntry {
    user: Option<String>,
    client_id: Option<String>,
    ip: Option<String>,
    #[serde(flatten)]
    rates: Table,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RoleEntry {
    name: String,
    members: Vec<String>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct AclEntry {
    principal: String,
    resource: String,
    name: Option<String>,
    prefix: Option<String>,
    host: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    allow: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    deny: Vec<String>,
}

impl Manifest {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.trim_start().starts_with('{') {
            return serde_json::from_str(text)
                .map_err(|error| error.to_string().replace(char::is_control, " "));
        }
        toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let (line, message) =
                (1 + before.matches('\n').count(), error.message().replace(char::is_control, " "));
            format!("line {line}: {message}; the file is TOML, as `ringmain export` writes it")
        })
    }

    pub(super) fn to_toml(&self) -> String {
        toml::to_string(self).expect("a manifest consists of tables, lists, text and numbers")
    }

    /// Returns the sections that the file has.
    pub(super) fn sections(&self) -> Vec<Section> {
        let sections = [
            self.topics.is_some().then_some(Section::Topics),
            self.groups.is_some().then_some(Section::Groups),
            self.quotas.is_some().then_some(Section::Quotas),
            self.roles.is_some().then_some(Section::Roles),
            self.acls.is_some().then_some(Section::Acls),
            self.subjects.is_some().then_some(Section::Subjects),
        ];
        sections.into_iter().flatten().collect()
    }

    /// Validates everything that does not depend on the cluster.
    pub(super) fn into_state(self) -> Result<State, String> {
        let mut state = State::default();
        for entry in self.topics.into_iter().flatten() {
            let added = entry.topic().and_then(|topic| insert(&mut state.topics, entry.name.clone(), topic));
            added.map_err(|problem| format!("topic {:?}: {problem}", entry.name))?;
        }
        for entry in self.groups.into_iter().flatten() {
            let added =
                entry.settings().and_then(|config| insert(&mut state.groups, entry.name.clone(), config));
            added.map_err(|problem| format!("group {:?}: {problem}", entry.name))?;
        }
        for (entry, number) in self.quotas.into_iter().flatten().zip(1..) {
            let added = entry
                .quota()
                .and_then(|quota| insert(&mut state.quotas, quota.entity.clone(), quota_settings(&quota)));
            added.map_err(|problem| format!("entry {number} of quotas: {problem}"))?;
        }
        for entry in self.roles.into_iter().flatten() {
            state.acls.extend(entry.acls().map_err(|problem| format!("role {:?}: {problem}", entry.name))?);
        }
        for (entry, number) in self.acls.into_iter().flatten().zip(1..) {
            let locate = |problem| format!("entry {number} of acls, for {:?}: {problem}", entry.principal);
            state.acls.extend(entry.acls().map_err(locate)?);
        }
        Ok(state)
    }

    /// Returns the file that describes `state`, in a stable order.
    pub(super) fn of(state: &State) -> Result<Self, String> {
        let topics = state.topics.iter().map(|(name, topic)| TopicEntry {
            name: name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            config: table_of(&topic.config),
        });
        let groups = state
            .groups
            .iter()
            .map(|(name, config)| GroupEntry { name: name.clone(), config: table_of(config) });
        let quotas = state.quotas.iter().map(QuotaEntry::of).collect::<Result<_, _>>()?;
        let (mut roles, mut acls) = (BTreeMap::new(), BTreeMap::new());
        for acl in &state.acls {
            if let Some((role, user)) = acl.membership() {
                let empty = || RoleEntry { name: role.to_owned(), members: Vec::new() };
                roles.entry(role).or_insert_with(empty).members.push(user.to_owned());
            } else {
                let key = (&acl.principal, acl.kind, &acl.name, acl.is_prefix, &acl.host);
                let entry = acls.entry(key).or_insert_with(|| AclEntry::without_operations(acl));
                let operations = if acl.is_allowed { &mut entry.allow } else { &mut entry.deny };
                operations.push(acl.operation.to_string());
            }
        }
        Ok(Self {
            scope: None,
            subjects: None,
            topics: non_empty(topics.collect()),
            groups: non_empty(groups.collect()),
            quotas: non_empty(quotas),
            roles: non_empty(roles.into_values().collect()),
            acls: non_empty(acls.into_values().collect()),
        })
    }
}

impl TopicEntry {
    fn topic(&self) -> Result<Topic, String> {
        let Self { ref name, partitions, replication_factor, .. } = *self;
        check_name(name).map_err(|refusal| refusal.message)?;
        if is_internal(name) {
            return Err("the broker manages its internal topics".to_owned());
        }
        if partitions.is_some_and(|count| !(1..=PARTITIONS_MAX).contains(&count)) {
            return Err(format!("partitions is a number from 1 to {PARTITIONS_MAX}"));
        }
        if replication_factor == Some(0) {
            return Err("replication_factor is at least 1; leave it out for the cluster's default".to_owned());
        }
        let config = settings_of(&self.config)?;
        config.clone().into_iter().try_for_each(|(key, value)| config::check(&ConfigEntry { key, value }))?;
        config::check_together(&config)?;
        Ok(Topic { partitions, replication_factor, config })
    }
}

impl GroupEntry {
    fn settings(&self) -> Result<Settings, String> {
        if self.name.is_empty() {
            return Err("the name is empty".to_owned());
        }
        let mut settings = settings_of(&self.config)?;
        for (key, value) in &settings {
            let unknown =
                || format!("{key:?} is not a group setting; `ringmain group configure NAME` lists them");
            GroupSetting::all().find(|setting| setting.key == key).ok_or_else(unknown)?.check(value)?;
        }
        // The broker stores no empty value for a group.
        settings.retain(|_, value| !value.is_empty());
        Ok(settings)
    }
}

impl QuotaEntry {
    fn of((entity, rates): (&Entity, &Settings)) -> Result<Self, String> {
        if entity.parts().any(|(_, name)| name.text() == Some(QUOTA_DEFAULT)) {
            return Err(format!(
                "the quota of {entity} would be read as the default quota; remove it with kafka-configs, or use --only"
            ));
        }
        let text = |name: &Name| name.text().unwrap_or(QUOTA_DEFAULT).to_owned();
        let [user, client_id, ip] = Subject::ALL.map(|subject| entity.name(subject).map(text));
        Ok(Self { user, client_id, ip, rates: table_of(rates) })
    }

    #[expect(clippy::cast_precision_loss, reason = "exact up to 8 PiB a second")]
    fn quota(&self) -> Result<AlterQuota, String> {
        let settings = settings_of(&self.rates)?;
        let rates = settings.iter().map(|(key, text)| {
            let rate = match text.parse::<f64>() {
                Ok(rate) => rate,
                Err(_) if key.ends_with("_byte_rate") => {
                    parse_byte_rate(text).map_err(|problem| format!("{key:?}: {problem}"))? as f64
                }
                Err(_) => return Err(format!("{key:?} is not a quota that takes {text:?}")),
            };
            Ok((key.as_str(), Some(rate)))
        });
        let rates = rates.collect::<Result<Vec<_>, String>>()?;
        AlterQuota::new(entity(self.user.as_deref(), self.client_id.as_deref(), self.ip.as_deref())?, rates)
    }
}

impl RoleEntry {
    fn acls(&self) -> Result<Vec<Acl>, String> {
        let is_reserved = |name: &&String| [ANY, ANONYMOUS].contains(&name.as_str());
        if let Some(name) = self.members.iter().chain([&self.name]).find(is_reserved) {
            return Err(format!("the name {name:?} is reserved"));
        }
        let acls = self.members.iter().map(|user| Acl::of_membership(&self.name, user));
        acls.map(|acl| acl.check().map(|()| acl)).collect()
    }
}

impl AclEntry {
    fn without_operations(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.clone(),
            resource: acl.kind.to_string(),
            name: (!acl.is_prefix && acl.kind != Kind::Cluster).then(|| acl.name.clone()),
            prefix: acl.is_prefix.then(|| acl.name.clone()),
            host: (acl.host != ANY).then(|| acl.host.clone()),
            allow: Vec::new(),
            deny: Vec::new(),
        }
    }

    fn acls(&self) -> Result<Vec<Acl>, String> {
        let kind = Kind::of_name(&self.resource).ok_or_else(|| {
            format!("resource is topic, group, transactional-id or cluster, not {:?}", self.resource)
        })?;
        let name = match (&self.name, &self.prefix) {
            (Some(name), None) | (None, Some(name)) => name.as_str(),
            (None, None) if kind == Kind::Cluster => CLUSTER,
            _ => return Err(format!("a {kind} needs either a name or a prefix")),
        };
        if self.allow.is_empty() && self.deny.is_empty() {
            return Err("it has no operations; list them in allow or deny".to_owned());
        }
        let acl = |word: &String, is_allowed| {
            let operation = Operation::of_name(word).ok_or_else(|| {
                let known = Operation::ALL.iter().filter(|&&known| kind.has(known)).map(|known| known.name());
                format!("{word:?} is not an operation; a {kind} has {}", known.collect::<Vec<_>>().join(", "))
            })?;
            let acl = Acl {
                principal: self.principal.clone(),
                kind,
                name: name.to_owned(),
                is_prefix: self.prefix.is_some(),
                operation,
                is_allowed,
                host: self.host.as_deref().unwrap_or(ANY).to_owned(),
            };
            if acl.membership().is_some() {
                return Err("this makes a user a member of a role; list it under roles".to_owned());
            }
            acl.check().map(|()| acl)
        };
        let allowed = self.allow.iter().map(|word| acl(word, true));
        allowed.chain(self.deny.iter().map(|word| acl(word, false))).collect()
    }
}

fn insert<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: V) -> Result<(), String> {
    map.insert(key, value).map_or(Ok(()), |_| Err("it is listed twice".to_owned()))
}

fn non_empty<T>(entries: Vec<T>) -> Option<Vec<T>> {
    (!entries.is_empty()).then_some(entries)
}

/// Converts a table to settings. TOML reads an unquoted `retention.ms` as nested tables, whose keys are joined again.
fn settings_of(table: &Table) -> Result<Settings, String> {
    let mut pending: Vec<_> = table.iter().map(|(key, value)| (key.clone(), value)).collect();
    let mut settings = Settings::new();
    while let Some((key, value)) = pending.pop() {
        if let Value::Table(nested) = value {
            pending.extend(nested.iter().map(|(part, value)| (format!("{key}.{part}"), value)));
        } else {
            let text = config::normalized(&key, &value_text(value)).into_owned();
            insert(&mut settings, key.clone(), text).map_err(|problem| format!("{key:?}: {problem}"))?;
        }
    }
    Ok(settings)
}

fn value_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(value_text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Converts settings to a table, with numbers and booleans unquoted if they read back unchanged.
fn table_of(settings: &Settings) -> Table {
    let value = |text: &String| {
        let is_exact = |value: &Value| {
            (value.is_integer() || value.is_bool() || value.as_float().is_some_and(f64::is_finite))
                && value_text(value) == *text
        };
        text.parse().ok().filter(is_exact).unwrap_or_else(|| Value::String(text.clone()))
    };
    settings
        .iter()
        .filter(|(key, _)| is_for_access(key) || !is_operational(key))
        .map(|(key, text)| (key.clone(), value(text)))
        .collect()
}
