//! Compares a file with a cluster, and orders the changes that make them equal. No IO.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::permissions::{Acl, Operation, USER};
use ringmain_access::quotas::Entity;
use ringmain_admin::acls::{Syntax, check_new};
use ringmain_metadata::config::{ACL_CLOSED, ACL_INHERIT_FROM, ENCRYPTION, SettingsInForce, originals};
use ringmain_metadata::placement::SHRINK_ADVICE;
use ringmain_metadata::share_settings::{DEAD_LETTERS_SUFFIX, JOURNAL_SUFFIX};
use serde::Serialize;

use super::scope::Scope;
use super::state::{Section, Settings, State, Topic, is_operational};
use super::subjects::SubjectChange;

/// What the user has allowed to be removed.
pub(super) struct Removals<'a> {
    /// The sections of `--delete`.
    pub(super) sections: &'a [Section],
    /// The sections that the file has.
    pub(super) declared: &'a [Section],
    pub(super) scope: &'a Scope,
    /// `--reset-settings`.
    pub(super) settings: bool,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// In the order of execution.
    pub(super) changes: Vec<Change>,
    /// Differences that no change can remove. Nothing is applied while there is one.
    pub(super) conflicts: Vec<String>,
    /// Settings that the file leaves out of its entries, and that are kept.
    pub(super) extra_settings: Vec<String>,
    /// What will not work once it is applied.
    pub(super) warnings: Vec<String>,
    /// Known once the controller has checked a new topic without one.
    pub(super) default_replication_factor: Option<u16>,
    /// How many entries of each section exist only in the cluster and within the file's scope, and are kept.
    pub(super) unlisted: BTreeMap<Section, usize>,
}

#[derive(Debug)]
pub(super) enum Change {
    CreateTopic(String, Topic),
    AddPartitions { topic: String, from: u32, to: u32 },
    Configure(Owner, Vec<Edit>),
    DeleteTopic(String),
    AddAcl(Acl),
    RemoveAcl(Acl),
    Subject(String, SubjectChange),
}

/// Something that has settings.
#[derive(Debug)]
pub(super) enum Owner {
    Topic(String),
    Group(String),
    Quota(Entity),
}

/// A change of one setting; `None` is its default.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Edit {
    pub(super) key: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

impl Plan {
    /// Topics precede their copies, and the groups that send dead letters to them. ACLs come last, because they may take the caller's own rights away.
    pub(super) fn new(desired: &State, actual: &State, removals: &Removals<'_>) -> Self {
        let mut plan = Self::default();
        for (name, topic) in originals_first(&desired.topics) {
            match actual.topics.get(name) {
                Some(existing) => plan.compare_topic(name, topic, existing, removals),
                // An export lists it, but only the broker can create it.
                None if name == KEYS_TOPIC => {}
                None => plan.changes.push(Change::CreateTopic(name.clone(), topic.clone())),
            }
        }
        plan.compare_owners(Owner::Group, &desired.groups, &actual.groups, removals);
        plan.compare_owners(Owner::Quota, &desired.quotas, &actual.quotas, removals);
        // Without its journal, a redrive would send all letters again. They may be hidden, renamed, or come back from the trash.
        // The broker creates default dead-letter topics by itself, so no file can be expected to list them.
        let is_wanted = |name: &str| {
            desired.topics.contains_key(name)
                || [JOURNAL_SUFFIX, DEAD_LETTERS_SUFFIX].iter().any(|suffix| name.ends_with(suffix))
                || name == KEYS_TOPIC
        };
        for name in actual.topics.keys().filter(|name| !is_wanted(name)) {
            plan.remove(Change::DeleteTopic(name.clone()), removals);
        }
        // If the ACLs need several requests, what restricts is added first and removed last: deny ACLs, then roles, which may have some.
        let rank = |acl: &&Acl| (acl.is_allowed, acl.membership().is_none());
        let mut added: Vec<&Acl> = desired.acls.difference(&actual.acls).collect();
        added.sort_by_key(rank);
        for acl in added {
            // Existing ACLs are not checked, because Kafka's tools can create some that match no request.
            let problem = check_new(&acl.entry(), Syntax::Fields).err();
            plan.conflicts.extend(problem.map(|problem| format!("{acl}: {problem}")));
            plan.changes.push(Change::AddAcl(acl.clone()));
        }
        let mut removed: Vec<&Acl> = actual.acls.difference(&desired.acls).collect();
        removed.sort_by_key(|acl| Reverse(rank(acl)));
        for acl in removed {
            plan.remove(Change::RemoveAcl(acl.clone()), removals);
        }

        // An empty or wrong file must not empty the cluster.
        for section in removals.sections.iter().filter(|section| !removals.declared.contains(section)) {
            if plan.changes.iter().any(|change| change.section() == *section) {
                plan.conflicts.push(format!(
                    "the file has no {section}; to delete them all, begin it with `{section} = []`"
                ));
            }
        }
        plan
    }

    /// Returns whether the plan removes a deny ACL, or a member of a role, which may have some.
    pub(super) fn removes_denials(&self) -> bool {
        let denies = |acl: &Acl| !acl.is_allowed || acl.membership().is_some();
        self.changes.iter().any(|change| matches!(change, Change::RemoveAcl(acl) if denies(acl)))
    }

    /// Leaves `acls` in place. Returns those that it would have removed.
    pub(super) fn keep(&mut self, acls: &BTreeSet<Acl>) -> Vec<Acl> {
        let kept =
            self.changes.extract_if(.., |it| matches!(it, Change::RemoveAcl(acl) if acls.contains(acl)));
        kept.filter_map(|it| if let Change::RemoveAcl(acl) = it { Some(acl) } else { None }).collect()
    }

    /// Keeps the deny ACLs of the topics that this deletes, and of `former` ones whose records stay. Returns each with such a topic.
    /// A user who leaves a role gets those of its denials among `acls`.
    pub(super) fn keep_denials(&mut self, former: &[String], acls: &BTreeSet<Acl>) -> Vec<(Acl, String)> {
        let deleted = self
            .changes
            .iter()
            .filter_map(|it| if let Change::DeleteTopic(name) = it { Some(name.clone()) } else { None });
        let deleted: BTreeSet<String> = deleted.collect();
        let names: BTreeSet<&str> = former.iter().chain(&deleted).map(String::as_str).collect();
        let protects = |acl: &Acl| {
            !acl.is_allowed && matches!(acl.operation, Operation::Read | Operation::Describe | Operation::All)
        };
        let mut inherited = BTreeSet::new();
        for change in &self.changes {
            let Change::RemoveAcl(acl) = change else { continue };
            let Some((_, user)) = acl.membership() else { continue };
            for denial in acls.iter().filter(|it| it.principal == acl.principal && protects(it)) {
                inherited.extend(names.iter().filter(|name| denial.is_for_topic(name)).map(|&name| Acl {
                    principal: format!("{USER}{user}"),
                    name: name.to_owned(),
                    is_prefix: false,
                    ..denial.clone()
                }));
            }
        }
        let first = self.changes.iter().position(|it| matches!(it.section(), Section::Acls | Section::Roles));
        let first = first.unwrap_or_default();
        self.changes.splice(first..first, inherited.difference(acls).cloned().map(Change::AddAcl));
        let mut kept = Vec::new();
        self.changes.retain(|change| {
            let Change::RemoveAcl(acl) = change else { return true };
            let Some(name) = names.iter().find(|name| protects(acl) && acl.is_for_topic(name)) else {
                return true;
            };
            kept.push((acl.clone(), (*name).to_owned()));
            false
        });
        kept
    }

    fn compare_topic(&mut self, name: &str, desired: &Topic, actual: &Topic, removals: &Removals<'_>) {
        let mut conflict = |problem: String| self.conflicts.push(format!("topic {name:?} {problem}"));
        match actual.partitions.zip(desired.partitions) {
            Some((from, to))
                if from < to
                    && [actual, desired].iter().any(|it| SettingsInForce::of(&it.config).keys.has_index) =>
            {
                conflict(format!(
                    "has or gets a key index, so its {from} partitions cannot be raised to {to}"
                ));
            }
            Some((from, to)) if from < to => {
                self.changes.push(Change::AddPartitions { topic: name.to_owned(), from, to });
            }
            Some((from, to)) if from > to => {
                conflict(format!("has {from} partitions, which cannot be reduced to {to}{SHRINK_ADVICE}"));
            }
            _ => {}
        }
        if let Some((from, to)) = actual.replication_factor.zip(desired.replication_factor)
            && from != to
        {
            conflict(format!(
                "has replication factor {from}, not {to}; `ringmain cluster reassign` changes it"
            ));
        }
        let is_encrypted = SettingsInForce::of(&actual.config).is_encrypted;
        let wanted = SettingsInForce::of(&desired.config);
        let follows_target = wanted.keys.has_schedules && !desired.config.contains_key(ENCRYPTION);
        if is_encrypted != wanted.is_encrypted && !follows_target {
            let value = if is_encrypted { "on" } else { "off" };
            conflict(format!("was created with {ENCRYPTION} = {value:?}, which cannot be changed"));
        }
        let mut edits = edits(&actual.config, &as_protected_as(&actual.config, desired.config.clone()));
        edits.retain(|edit| edit.key != ENCRYPTION && (edit.to.is_some() || !is_operational(&edit.key)));
        self.configure(Owner::Topic(name.to_owned()), edits, removals);
    }

    /// Compares groups or quotas, which consist of nothing but their settings.
    fn compare_owners<K: Clone + Ord>(
        &mut self,
        owner: fn(K) -> Owner,
        desired: &BTreeMap<K, Settings>,
        actual: &BTreeMap<K, Settings>,
        removals: &Removals<'_>,
    ) {
        let none = Settings::new();
        for (key, settings) in desired {
            self.configure(owner(key.clone()), edits(actual.get(key).unwrap_or(&none), settings), removals);
        }
        for (key, settings) in actual.iter().filter(|(key, _)| !desired.contains_key(key)) {
            self.remove(Change::Configure(owner(key.clone()), edits(settings, &none)), removals);
        }
    }

    fn configure(&mut self, owner: Owner, mut edits: Vec<Edit>, removals: &Removals<'_>) {
        // Resetting `retention.ms` or `cleanup.policy` can delete records, so no setting is reset unasked.
        for Edit { key, from, .. } in edits.extract_if(.., |edit| edit.to.is_none() && !removals.settings) {
            self.extra_settings
                .push(format!("{owner} has {key} = {}", from.unwrap_or_default().escape_debug()));
        }
        if !edits.is_empty() {
            self.changes.push(Change::Configure(owner, edits));
        }
    }

    pub(super) fn remove(&mut self, change: Change, removals: &Removals<'_>) {
        let is_owned = match &change {
            Change::Subject(name, _) => removals.scope.has_subject(name),
            Change::DeleteTopic(name) | Change::Configure(Owner::Group(name), _) => {
                removals.scope.has_name(name)
            }
            Change::Configure(Owner::Quota(entity), _) => removals.scope.has_quota(entity),
            Change::RemoveAcl(acl) => removals.scope.has_acl(acl),
            _ => true,
        };
        if is_owned && removals.sections.contains(&change.section()) {
            self.changes.push(change);
        } else if is_owned {
            *self.unlisted.entry(change.section()).or_default() += 1;
        }
    }
}

impl Change {
    pub(super) fn section(&self) -> Section {
        match self {
            Self::CreateTopic(..)
            | Self::AddPartitions { .. }
            | Self::DeleteTopic(_)
            | Self::Configure(Owner::Topic(_), _) => Section::Topics,
            Self::Configure(Owner::Group(_), _) => Section::Groups,
            Self::Configure(Owner::Quota(_), _) => Section::Quotas,
            Self::AddAcl(acl) | Self::RemoveAcl(acl) => Section::of_acl(acl),
            Self::Subject(..) => Section::Subjects,
        }
    }
}

/// Keeps a copy's originals, and keeps it closed. The broker may have added that protection since the file was exported.
fn as_protected_as(actual: &Settings, mut desired: Settings) -> Settings {
    let listed = desired.remove(ACL_INHERIT_FROM);
    desired.extend(actual.get(ACL_INHERIT_FROM).map(|list| (ACL_INHERIT_FROM.to_owned(), list.clone())));
    for name in originals::names(listed.as_ref()) {
        if !originals::names(actual.get(ACL_INHERIT_FROM)).any(|it| it == name) {
            originals::inherit(&mut desired, name);
        }
    }
    desired.retain(|key, value| key != ACL_CLOSED || value.eq_ignore_ascii_case("true"));
    desired
}

/// Orders topics by name, except that each follows its originals. A topic that inherits from a missing one would be closed.
fn originals_first(topics: &BTreeMap<String, Topic>) -> Vec<(&String, &Topic)> {
    let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
    for first in topics {
        let mut path = Vec::from_iter(seen.insert(first.0).then_some(first));
        while let Some(&(_, topic)) = path.last() {
            let mut listed = originals::names(topic.config.get(ACL_INHERIT_FROM));
            match listed.find_map(|name| topics.get_key_value(name).filter(|it| seen.insert(it.0))) {
                Some(original) => path.push(original),
                None => ordered.extend(path.pop()),
            }
        }
    }
    ordered
}

pub(super) fn edits(from: &Settings, to: &Settings) -> Vec<Edit> {
    let keys = to.keys().chain(from.keys().filter(|key| !to.contains_key(*key)));
    let edit =
        |key: &String| Edit { key: key.clone(), from: from.get(key).cloned(), to: to.get(key).cloned() };
    keys.map(edit).filter(|edit| edit.from != edit.to).collect()
}
