//! Filters that select ACLs, as in `kafka-acls`.

use super::{ANY, Acl, Kind, Operation};

/// Selects ACLs. A field that is not set matches anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The principal, matched exactly.
    pub principal: Option<String>,
    /// The resource type.
    pub kind: Option<Kind>,
    /// The resource name, matched according to [`Self::by`].
    pub name: Option<String>,
    /// How the name is matched.
    pub by: NamedBy,
    /// The operation.
    pub operation: Option<Operation>,
    /// Whether to select allow or deny ACLs.
    pub is_allowed: Option<bool>,
    /// The client address, matched exactly.
    pub host: Option<String>,
}

/// How a filter matches resource names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NamedBy {
    /// Literal and prefixed ACLs with exactly this name.
    #[default]
    Either,
    /// Only literal ACLs with this name.
    Whole,
    /// Only prefixed ACLs with this prefix.
    Beginning,
    /// All ACLs that apply to the resource with this name.
    Matching,
}

impl AclFilter {
    /// Returns whether the filter selects `acl`.
    pub fn matches(&self, acl: &Acl) -> bool {
        is_or_any(self.kind, acl.kind)
            && is_or_any(self.operation, acl.operation)
            && is_or_any(self.is_allowed, acl.is_allowed)
            && is_or_any(self.principal.as_deref(), &acl.principal)
            && is_or_any(self.host.as_deref(), &acl.host)
            && self.matches_name(acl)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        let is_meant = match self.by {
            NamedBy::Either | NamedBy::Matching => true,
            NamedBy::Whole => !acl.is_prefix,
            NamedBy::Beginning => acl.is_prefix,
        };
        let is_named = |name: &String| match self.by {
            _ if *name == acl.name => true,
            NamedBy::Matching if acl.is_prefix => name.starts_with(&acl.name),
            NamedBy::Matching => acl.name == ANY,
            _ => false,
        };
        is_meant && self.name.as_ref().is_none_or(is_named)
    }

    /// Returns the only ACL that the filter can match, if all its fields are set.
    pub fn exact(&self) -> Option<Acl> {
        let is_prefix = match self.by {
            NamedBy::Whole => false,
            NamedBy::Beginning => true,
            NamedBy::Either | NamedBy::Matching => return None,
        };
        Some(Acl {
            principal: self.principal.clone()?,
            kind: self.kind?,
            name: self.name.clone()?,
            is_prefix,
            operation: self.operation?,
            is_allowed: self.is_allowed?,
            host: self.host.clone()?,
        })
    }
}

fn is_or_any<T: PartialEq>(wanted: Option<T>, is: T) -> bool {
    wanted.is_none_or(|wanted| wanted == is)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(name: &str, is_prefix: bool) -> Acl {
        Acl {
            principal: "User:ann".to_owned(),
            kind: Kind::Topic,
            name: name.to_owned(),
            is_prefix,
            operation: Operation::Read,
            is_allowed: true,
            host: ANY.to_owned(),
        }
    }

    #[test]
    fn a_name_is_meant_in_four_ways() {
        let acls = [
            acl("orders", false),
            acl("orders", true),
            acl("ord", true),
            acl(ANY, false),
            acl("bills", false),
        ];
        let meant = |name: &str, by| {
            let filter = AclFilter { name: Some(name.to_owned()), by, ..AclFilter::default() };
            acls.each_ref().map(|acl| filter.matches(acl))
        };
        assert_eq!(meant("orders", NamedBy::Either), [true, true, false, false, false]);
        assert_eq!(meant("orders", NamedBy::Whole), [true, false, false, false, false]);
        assert_eq!(meant("orders", NamedBy::Beginning), [false, true, false, false, false]);
        assert_eq!(meant("orders", NamedBy::Matching), [true, true, true, true, false]);
        assert_eq!(meant(ANY, NamedBy::Matching), [false, false, false, true, false]);
        let beginnings = AclFilter { by: NamedBy::Beginning, ..AclFilter::default() };
        assert_eq!(acls.each_ref().map(|acl| beginnings.matches(acl)), [false, true, true, false, false]);
    }

    #[test]
    fn all_else_is_that_or_anything() {
        let read = acl("orders", false);
        assert!(AclFilter::default().matches(&read) && AclFilter::default().exact().is_none());
        let same = AclFilter {
            principal: Some("User:ann".to_owned()),
            kind: Some(Kind::Topic),
            name: Some("orders".to_owned()),
            by: NamedBy::Whole,
            operation: Some(Operation::Read),
            is_allowed: Some(true),
            host: Some(ANY.to_owned()),
        };
        assert!(same.matches(&read) && same.exact() == Some(read.clone()));
        for other in [
            AclFilter { principal: Some("User:*".to_owned()), ..same.clone() },
            AclFilter { kind: Some(Kind::Group), ..same.clone() },
            AclFilter { operation: Some(Operation::All), ..same.clone() },
            AclFilter { is_allowed: Some(false), ..same.clone() },
            AclFilter { host: Some("10.0.0.1".to_owned()), ..same },
        ] {
            assert!(!other.matches(&read), "{other:?}");
        }
    }
}
