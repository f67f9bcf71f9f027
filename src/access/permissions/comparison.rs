//! Compares the effects of two sets of ACLs.

use ringmain_wire::collections::{SortedMap, SortedSet};

use super::{ANY, Acl, Kind, Operation, Permissions, ROLE, USER, denial_covers};

/// Replaces memberships by the ACLs of their roles, for each member.
pub fn without_memberships(source: &SortedSet<Acl>) -> SortedSet<Acl> {
    let mut members = SortedMap::<_, Vec<_>>::new();
    for (role, user) in source.iter().filter_map(Acl::membership) {
        members.entry(role).or_default().push(user);
    }
    let mut acls = SortedSet::new();
    for acl in source.iter().filter(|acl| acl.membership().is_none()) {
        let users = acl.principal.strip_prefix(ROLE).and_then(|role| members.get(role)).into_iter().flatten();
        acls.extend(
            users.map(|user| Acl { principal: format!("{USER}{user}"), ..acl.clone() }).chain([acl.clone()]),
        );
    }
    acls
}

impl Permissions {
    /// Returns whether an ACL of the same principal, or of one of its roles, has all the effect of `acl`.
    pub fn implies(&self, acl: &Acl) -> bool {
        let user = acl.principal.strip_prefix(USER);
        let roles = user.and_then(|user| self.roles.get(user)).into_iter().flatten().map(String::as_str);
        let roles = roles.chain(acl.principal.strip_prefix(ROLE));
        let Some(resources) = self.by_resource.get(&acl.kind) else { return false };
        resources.rules(&acl.name, !acl.is_prefix).any(|rules| {
            let of_roles = roles.clone().filter_map(|role| rules.roles.get(role));
            of_roles.chain(user.and_then(|user| rules.users.get(user))).flatten().any(|it| {
                it.is_allowed == acl.is_allowed
                    && denial_covers(it.operation, acl.operation)
                    && [ANY, &acl.host].contains(&&*it.host)
            })
        })
    }
}

impl Acl {
    /// Returns whether it allows or denies reading topics.
    pub fn is_for_reading(&self) -> bool {
        self.kind == Kind::Topic && [Operation::Read, Operation::All].contains(&self.operation)
    }
}
