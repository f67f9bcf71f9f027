//! Permissions.

use ringmain_access::permissions::{Force, Kind, Operation};
use ringmain_wire::native::permissions::{AclEntry, AclsResponse};

use super::answers;

answers! {
    /// Permissions and bans, by whom they concern.
    struct AclsDocument {
        acls: Vec<AclDocument>,
        /// What the node does with them: `no`, `trial` or `yes`. Null where somebody has only changed some.
        in_force: Option<String>,
    }

    /// Somebody may do something with something, or may not.
    struct AclDocument {
        /// `User:` and a name, or `User:*` for everybody.
        principal: String,
        /// Whether it may.
        allowed: bool,
        /// What may be done: `read`, `write`, …
        operation: String,
        /// With what kind of thing: `topic`, `group`, `cluster` or `transactional-id`.
        resource: String,
        /// Which one; `*` for all.
        name: String,
        /// All whose names begin so.
        prefix: bool,
        /// From which address; `*` for all.
        host: String,
    }

    /// Whether permissions only tell what they would refuse.
    struct TrialDocument {
        trial: bool,
    }
}

impl AclsDocument {
    /// Lists the ACLs of a response, and whether they are enforced.
    pub fn new(told: AclsResponse) -> Self {
        let forces = [(Force::Open, "no"), (Force::Trial, "trial"), (Force::Enforced, "yes")];
        let force = forces.into_iter().find(|(force, _)| force.number() == told.force);
        Self { in_force: force.map(|(_, name)| name.to_owned()), ..Self::changed(told.acls) }
    }

    /// Lists ACLs that were added or removed.
    pub fn changed(acls: Vec<AclEntry>) -> Self {
        Self { acls: acls.into_iter().map(AclDocument::new).collect(), in_force: None }
    }
}

impl AclDocument {
    fn new(entry: AclEntry) -> Self {
        let AclEntry { principal, kind, name, is_prefix, operation, is_allowed, host } = entry;
        // Those that came with a later release have numbers here.
        let resource = Kind::of_number(kind).map_or_else(|| kind.to_string(), |kind| kind.to_string());
        let operation =
            Operation::of_number(operation).map_or_else(|| operation.to_string(), |it| it.to_string());
        Self { principal, allowed: is_allowed, operation, resource, name, prefix: is_prefix, host }
    }
}
