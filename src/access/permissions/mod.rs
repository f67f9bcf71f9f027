//! Authorization with ACLs. One function decides for every protocol, with Kafka's rules: access is denied by default, and a deny ACL
//! overrides any allow ACL.

mod acl;
mod action;
mod comparison;
mod enforcement;
mod filter;
mod resources;
mod revocation;

use core::net::IpAddr;
use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};

pub use self::acl::{ANONYMOUS, ANY, Acl, ROLE, USER};
pub use self::action::Action;
pub use self::comparison::without_memberships;
pub use self::enforcement::Force;
pub use self::filter::{AclFilter, NamedBy};
pub use self::resources::{CLUSTER, Kind, Operation, Resource};
use crate::users::DENY_ONLY;

/// Maximum number of ACLs.
pub const ACLS_MAX: usize = 100_000;

/// The client that requests an operation.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// The user name, or `None` if the client is unauthenticated.
    pub user: Option<&'a str>,
    /// The client's address.
    pub address: Option<IpAddr>,
}

impl<'a> Caller<'a> {
    /// Returns the user name under which ACLs match this caller.
    fn name(&self) -> &'a str {
        self.user.unwrap_or(ANONYMOUS)
    }
}

/// An atomic change to the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterAcls {
    /// ACLs to add, unless they exist.
    pub add: Vec<Acl>,
    /// ACLs to remove, if they exist.
    pub remove: Vec<Acl>,
    /// Whether to use trial mode, in which denials are logged but not enforced. `None` leaves it unchanged.
    pub trial: Option<bool>,
}

impl AlterAcls {
    /// Parses a request, or returns why it is invalid.
    pub fn parse(request: AlterAclsRequest) -> Result<Self, String> {
        let AlterAclsRequest { add, remove, trial } = request;
        let parse =
            |entries: Vec<AclEntry>| entries.into_iter().map(Acl::parse).collect::<Result<Vec<_>, _>>();
        Ok(Self { add: parse(add)?, remove: parse(remove)?, trial })
    }

    /// Returns whether the change adds a user to a role.
    pub fn adds_member(&self) -> bool {
        self.add.iter().any(|acl| acl.membership().is_some())
    }

    /// Converts the change back to a request.
    pub fn request(&self) -> AlterAclsRequest {
        let entries = |acls: &[Acl]| acls.iter().map(Acl::entry).collect();
        AlterAclsRequest { add: entries(&self.add), remove: entries(&self.remove), trial: self.trial }
    }
}

/// All ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permissions {
    /// ACLs by principal.
    acls: BTreeMap<String, BTreeSet<Acl>>,
    /// ACLs by resource, then by user or role.
    by_resource: BTreeMap<Kind, ResourceAcls>,
    /// The roles that each user is a member of.
    roles: BTreeMap<String, BTreeSet<String>>,
    /// Whether denials are only logged. `None` if never set.
    trial: Option<bool>,
}

/// The ACLs for one resource pattern, by the name of their principal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Rules {
    users: BTreeMap<String, Vec<Acl>>,
    roles: BTreeMap<String, Vec<Acl>>,
}

impl Rules {
    fn of_type(&mut self, acl: &Acl) -> &mut BTreeMap<String, Vec<Acl>> {
        if acl.principal.starts_with(ROLE) { &mut self.roles } else { &mut self.users }
    }
}

/// Returns the name of an ACL's principal. Types other than users and roles are accepted, but match no client.
fn principal_name(acl: &Acl) -> Option<&str> {
    acl.principal.strip_prefix(USER).or_else(|| acl.principal.strip_prefix(ROLE))
}

/// A caller with all its roles.
#[derive(Clone, Copy)]
struct Subject<'a> {
    caller: Caller<'a>,
    token_roles: &'a [String],
    stored_roles: Option<&'a BTreeSet<String>>,
}

impl<'a> Subject<'a> {
    fn roles(self) -> impl Iterator<Item = &'a String> {
        self.token_roles.iter().chain(self.stored_roles.into_iter().flatten())
    }
}

/// The ACLs for the resources of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ResourceAcls {
    names: BTreeMap<String, Rules>,
    /// Prefixes grouped by length, so that a name needs only one lookup for each length in use.
    prefixes: BTreeMap<usize, BTreeMap<String, Rules>>,
}

impl ResourceAcls {
    /// Returns the rules that match `name`. Literal rules are included only if `is_whole`.
    fn rules<'a, 'n>(
        &'a self,
        name: &'n str,
        is_whole: bool,
    ) -> impl Iterator<Item = &'a Rules> + use<'a, 'n> {
        let exact = if is_whole && name != ANY { self.names.get(name) } else { None };
        let prefixes = self.prefixes.range(..=name.len());
        let prefixed = prefixes.filter_map(|(&length, prefixes)| prefixes.get(name.get(..length)?));
        exact.into_iter().chain(self.names.get(ANY)).chain(prefixed)
    }

    fn rules_mut(&mut self, acl: &Acl) -> &mut Rules {
        let names =
            if acl.is_prefix { self.prefixes.entry(acl.name.len()).or_default() } else { &mut self.names };
        names.entry(acl.name.clone()).or_default()
    }

    fn remove(&mut self, acl: &Acl, name: &str) {
        let rules = self.rules_mut(acl);
        let by_name = rules.of_type(acl);
        if let Some(acls) = by_name.get_mut(name) {
            acls.retain(|kept| kept != acl);
            if acls.is_empty() {
                by_name.remove(name);
            }
        }
        if *rules != Rules::default() {
            return;
        }
        if !acl.is_prefix {
            self.names.remove(&acl.name);
        } else if let Some(prefixes) = self.prefixes.get_mut(&acl.name.len()) {
            prefixes.remove(&acl.name);
            if prefixes.is_empty() {
                self.prefixes.remove(&acl.name.len());
            }
        }
    }
}

impl Permissions {
    /// Returns whether the caller may perform the operation, and the ACL that decided it. There is no such ACL if access is denied by
    /// default. `token_roles` are those that the caller's token lists.
    pub fn judge(
        &self,
        caller: Caller<'_>,
        token_roles: &[String],
        operation: Operation,
        resource: Resource<'_>,
    ) -> (bool, Option<&Acl>) {
        let subject = self.subject(caller, token_roles);
        let Some(resources) = self.by_resource.get(&resource.kind) else { return (false, None) };
        let mut allowed = None;
        for acl in resources.rules(resource.name, true).flat_map(|rules| of(rules, subject)) {
            if !acl.is_allowed && denial_covers(acl.operation, operation) {
                return (false, Some(acl));
            }
            if allowed.is_none() && acl.is_allowed && allow_covers(acl.operation, operation) {
                allowed = Some(acl);
            }
        }
        (allowed.is_some(), allowed)
    }

    /// Returns whether the caller could be allowed the operation on some resource of this type.
    pub fn allow_anywhere(
        &self,
        caller: Caller<'_>,
        token_roles: &[String],
        operation: Operation,
        kind: Kind,
    ) -> bool {
        let subject = self.subject(caller, token_roles);
        let Some(resources) = self.by_resource.get(&kind) else { return false };
        let names = if caller.name() == ANY { [Some(ANY), None] } else { [Some(caller.name()), Some(ANY)] };
        let acls = names.into_iter().flatten().flat_map(|name| self.of_user(name));
        let acls =
            acls.chain(subject.roles().filter_map(|role| self.acls.get(&format!("{ROLE}{role}"))).flatten());
        let mut permitted = acls.filter(|acl| {
            acl.kind == kind
                && acl.is_allowed
                && allow_covers(acl.operation, operation)
                && acl.is_for_host(caller.address)
        });
        permitted.any(|acl| {
            // A literal deny ACL does not affect other names with the same prefix.
            let is_whole = !acl.is_prefix && acl.name != ANY;
            let mut rules = resources.rules(&acl.name, is_whole).flat_map(|rules| of(rules, subject));
            !rules.any(|ban| !ban.is_allowed && denial_covers(ban.operation, operation))
        })
    }

    fn subject<'a>(&'a self, caller: Caller<'a>, token_roles: &'a [String]) -> Subject<'a> {
        Subject { caller, token_roles, stored_roles: caller.user.and_then(|user| self.roles.get(user)) }
    }

    /// The ACLs that name a user.
    pub fn of_user(&self, name: &str) -> impl Iterator<Item = &Acl> {
        self.acls.get(&format!("{USER}{name}")).into_iter().flatten()
    }

    /// Iterates over all ACLs in principal order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.acls.values().flatten()
    }

    /// Iterates over the ACLs after `last`.
    pub fn after<'a>(&'a self, last: Option<&'a Acl>) -> impl Iterator<Item = &'a Acl> {
        let from = last.map_or(Bound::Unbounded, |last| Bound::Included(last.principal.as_str()));
        let behind = last.map_or(Bound::Unbounded, Bound::Excluded);
        let acls = self.acls.range::<str, _>((from, Bound::Unbounded));
        acls.flat_map(move |(_, acls)| acls.range::<Acl, _>((behind, Bound::Unbounded)))
    }

    /// Returns the number of ACLs.
    pub fn count(&self) -> usize {
        self.acls.values().map(BTreeSet::len).sum()
    }

    /// Returns whether exactly this ACL exists.
    pub fn has(&self, acl: &Acl) -> bool {
        self.acls.get(&acl.principal).is_some_and(|acls| acls.contains(acl))
    }

    /// Returns whether denials are only logged, or `None` if that was never set.
    pub fn trial(&self) -> Option<bool> {
        self.trial
    }

    /// Applies a change.
    pub fn alter(&mut self, change: &AlterAcls) {
        for acl in &change.remove {
            let Some(acls) = self.acls.get_mut(&acl.principal) else { continue };
            if !acls.remove(acl) {
                continue;
            }
            if acls.is_empty() {
                self.acls.remove(&acl.principal);
            }
            if let (Some(resources), Some(name)) = (self.by_resource.get_mut(&acl.kind), principal_name(acl))
            {
                resources.remove(acl, name);
            }
            if let Some((role, user)) = acl.membership()
                && self.roles.get_mut(user).is_some_and(|roles| roles.remove(role) && roles.is_empty())
            {
                self.roles.remove(user);
            }
        }
        for acl in &change.add {
            if !self.acls.entry(acl.principal.clone()).or_default().insert(acl.clone()) {
                continue;
            }
            if let Some((role, user)) = acl.membership() {
                self.roles.entry(user.to_owned()).or_default().insert(role.to_owned());
            }
            if let Some(name) = principal_name(acl) {
                let rules = self.by_resource.entry(acl.kind).or_default().rules_mut(acl);
                rules.of_type(acl).entry(name.to_owned()).or_default().push(acl.clone());
            }
        }
        self.trial = change.trial.or(self.trial);
    }
}

/// Returns the ACLs in `rules` that apply to the caller.
fn of<'a, 'c>(rules: &'a Rules, subject: Subject<'c>) -> impl Iterator<Item = &'a Acl> + use<'a, 'c> {
    let name = subject.caller.name();
    let own = if name == ANY { None } else { rules.users.get(name) };
    let of_roles = subject.roles().flat_map(|role| {
        let acls = rules.roles.get(role.trim_start_matches(DENY_ONLY)).into_iter().flatten();
        acls.filter(|acl| !acl.is_allowed || !role.starts_with(DENY_ONLY))
    });
    own.into_iter()
        .chain(rules.users.get(ANY))
        .flatten()
        .chain(of_roles)
        .filter(move |acl| acl.is_for_host(subject.caller.address))
}

/// Returns whether denying `banned` also denies `wanted`.
fn denial_covers(banned: Operation, wanted: Operation) -> bool {
    banned == wanted || banned == Operation::All
}

/// Returns whether allowing `permitted` also allows `wanted`. The right to change a resource implies the right to describe it.
fn allow_covers(permitted: Operation, wanted: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    denial_covers(permitted, wanted)
        || match wanted {
            Describe => matches!(permitted, Read | Write | Delete | Alter),
            DescribeConfigs => permitted == AlterConfigs,
            _ => false,
        }
}

#[cfg(test)]
mod tests;
