//! What the deletion of a user changes in the ACLs of its name.

use super::{Acl, AlterAcls, Permissions, ROLE, USER};

impl Permissions {
    /// Returns the change that leaves the name `user` without any right, so that its next user inherits none. Unless `lifts_denials`, what
    /// was denied stays so: the denials of its roles become its own.
    ///
    /// Every node derives this from the record of the deletion, so the result must not change once it is released.
    pub fn revocation(&self, user: &str, lifts_denials: bool) -> AlterAcls {
        let roles = || self.roles.get(user).into_iter().flatten();
        let of_roles = || roles().filter_map(|role| self.acls.get(&format!("{ROLE}{role}"))).flatten();
        let memberships = of_roles().filter(|acl| acl.membership().is_some_and(|(_, member)| member == user));
        let own = self.of_user(user).filter(|acl| acl.is_allowed || lifts_denials);
        let add = of_roles()
            .filter(|acl| !acl.is_allowed && !lifts_denials)
            .map(|acl| Acl { principal: format!("{USER}{user}"), ..acl.clone() })
            .filter(|acl| acl.check_names().is_ok() && !self.has(acl));
        AlterAcls { add: add.collect(), remove: own.chain(memberships).cloned().collect(), trial: None }
    }
}
