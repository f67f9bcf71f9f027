//! The names that a file is responsible for. `--delete` removes nothing beyond them, so several files can share a cluster.

use ringmain_access::permissions::{ANY, Acl, Kind};
use ringmain_access::quotas::{Entity, Subject};

use super::state::State;

/// Names, each of which may end in `*` to cover all that begin with it.
#[derive(Clone, Debug)]
pub(super) struct Scope(Vec<String>);

impl Default for Scope {
    fn default() -> Self {
        Self(vec![ANY.to_owned()])
    }
}

impl Scope {
    pub(super) fn new(patterns: Vec<String>) -> Result<Self, String> {
        let is_invalid = |it: &&String| it.is_empty() || it.strip_suffix(ANY).unwrap_or(it).contains(ANY);
        match patterns.iter().find(is_invalid) {
            Some(pattern) => Err(format!("scope {pattern:?}: expected a name, or a prefix followed by *")),
            None => Ok(Self(patterns)),
        }
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.0.iter().any(|it| it == name) || self.has_prefix(name)
    }

    pub(super) fn has_subject(&self, name: &str) -> bool {
        self.has_name(name) || self.has_name(ringmain_schemas::registry::topic_of(name))
    }

    fn has_prefix(&self, prefix: &str) -> bool {
        self.0.iter().filter_map(|it| it.strip_suffix(ANY)).any(|it| prefix.starts_with(it))
    }

    fn is_everything(&self) -> bool {
        self.has_prefix("")
    }

    /// An ACL belongs to its resource, and a membership to its role.
    pub(super) fn has_acl(&self, acl: &Acl) -> bool {
        match acl.membership() {
            Some((role, _)) => self.has_name(role),
            None if acl.kind == Kind::Cluster => self.is_everything(),
            None if acl.is_prefix => self.has_prefix(&acl.name),
            None => self.has_name(&acl.name),
        }
    }

    /// A quota belongs to its user or, if it has none, to its client id.
    pub(super) fn has_quota(&self, entity: &Entity) -> bool {
        let [user, client_id, _] = Subject::ALL.map(|subject| entity.name(subject));
        user.or(client_id)
            .and_then(|name| name.text())
            .map_or(self.is_everything(), |name| self.has_name(name))
    }

    /// Drops the entries of `state` that are beyond the scope.
    pub(super) fn restrict(&self, State { topics, groups, quotas, acls }: &mut State) {
        topics.retain(|name, _| self.has_name(name));
        groups.retain(|name, _| self.has_name(name));
        quotas.retain(|entity, _| self.has_quota(entity));
        acls.retain(|acl| self.has_acl(acl));
    }
}
