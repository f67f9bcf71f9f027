//! A single allow or deny ACL, as `kafka-acls` creates it.

use core::fmt;
use core::net::IpAddr;

use ipnet::IpNet;
use ringmain_wire::native::permissions::AclEntry;

use super::resources::{CLUSTER, Kind, Operation, Resource};
pub use crate::users::{ANONYMOUS, ANY, ROLE, USER};
use crate::users::{is_new_name, slip_in};

/// Maximum length of a string in an ACL, in bytes.
const TEXT_BYTES_MAX: usize = 1_024;
/// Maximum length of a topic's name, as in Kafka.
const TOPIC_BYTES_MAX: usize = 249;

/// Allows or denies a principal an operation on a resource. Ordered by principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The principal: `User:` and a name or `*` for all users, or `Role:` and a name.
    pub principal: String,
    /// The resource type.
    pub kind: Kind,
    /// The resource name, or `*` for all.
    pub name: String,
    /// Whether the name is a prefix.
    pub is_prefix: bool,
    /// The operation.
    pub operation: Operation,
    /// Whether the operation is allowed or denied.
    pub is_allowed: bool,
    /// The client's address or subnet, or `*` for all.
    pub host: String,
}

impl Acl {
    /// Returns whether the ACL's resource is a topic of this name, or includes it.
    pub fn is_for_topic(&self, name: &str) -> bool {
        self.kind == Kind::Topic
            && if self.is_prefix {
                name.starts_with(&self.name)
            } else {
                self.name == ANY || self.name == name
            }
    }

    /// Parses an ACL from a request, or returns why it is invalid.
    pub fn parse(entry: AclEntry) -> Result<Self, String> {
        let AclEntry { principal, kind, name, is_prefix, operation, is_allowed, host } = entry;
        let kind = Kind::of_number(kind).ok_or_else(|| format!("unknown resource type {kind}"))?;
        let operation =
            Operation::of_number(operation).ok_or_else(|| format!("there is no operation {operation}"))?;
        let acl = Self { principal, kind, name, is_prefix, operation, is_allowed, host };
        acl.check()?;
        Ok(acl)
    }

    /// Converts the ACL to its wire format.
    pub fn entry(&self) -> AclEntry {
        AclEntry {
            principal: self.principal.clone(),
            kind: self.kind.number(),
            name: self.name.clone(),
            is_prefix: self.is_prefix,
            operation: self.operation.number(),
            is_allowed: self.is_allowed,
            host: self.host.clone(),
        }
    }

    /// Validates the ACL's form. Stored ACLs pass this, but may fail [`check_names`](Self::check_names).
    pub fn check(&self) -> Result<(), String> {
        let texts = [("name", &self.name), ("principal", &self.principal), ("address", &self.host)];
        for (what, text) in texts {
            if text.is_empty() || text.len() > TEXT_BYTES_MAX || text.chars().any(char::is_control) {
                return Err(format!("a {what} has 1 to {TEXT_BYTES_MAX} bytes, and no control characters"));
            }
        }
        let Some((kind, who)) = self.principal.split_once(':') else {
            return Err(format!(
                "{:?} is not a valid principal: write User:NAME, or User:* for everybody",
                self.principal
            ));
        };
        if kind.is_empty() || who.is_empty() {
            return Err(format!("{:?} is not a valid principal: write User:NAME", self.principal));
        }
        // The host is compared with canonical IP addresses. A deny ACL for a host name, or for IPv4 in IPv6's notation, would have no effect.
        let is_subnet =
            self.host.parse().is_ok_and(|subnet: IpNet| subnet.network() == subnet.network().to_canonical());
        if self.host != ANY && self.host.parse::<IpAddr>().is_err() && !is_subnet {
            return Err(format!(
                "{:?} is neither an IP address nor a subnet such as 10.0.0.0/8; host names are not supported, * matches all",
                self.host
            ));
        }
        if self.kind == Kind::Cluster && (self.name != CLUSTER || self.is_prefix) {
            return Err(format!("the cluster's name is {CLUSTER}"));
        }
        Ok(())
    }

    /// Checks that a client and a resource can have the names in the ACL. A denial with another name would deny nothing.
    pub fn check_names(&self) -> Result<(), String> {
        let Self { principal, name, is_prefix, .. } = self;
        let Some(who) = principal.strip_prefix(USER).or_else(|| principal.strip_prefix(ROLE)) else {
            return Err(format!("{principal:?} matches nobody: write {USER}NAME or {ROLE}NAME"));
        };
        let member = self.membership().map(|(_, user)| user);
        if let Some(name) = member.into_iter().chain([who]).find(|name| !is_new_name(name)) {
            let slip = slip_in(name).unwrap_or("is too long, or has a control character");
            return Err(format!("{name:?} matches nobody: it {slip}"));
        }
        if let Some(name @ (ANY | ANONYMOUS)) = member {
            return Err(format!("the name {name:?} is reserved, and cannot have a role"));
        }
        let is_topic = name.len() <= TOPIC_BYTES_MAX
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
            && (*is_prefix || name != "." && name != "..");
        if self.kind == Kind::Topic && !is_topic && (*is_prefix || name != ANY) {
            return Err(format!(
                "{name:?} matches no topic: a topic's name has 1 to {TOPIC_BYTES_MAX} of a-z A-Z 0-9 . _ -"
            ));
        }
        Ok(())
    }

    /// Returns whether the host is a subnet (KIP-1276).
    pub fn has_subnet(&self) -> bool {
        self.host.contains('/')
    }

    /// Returns whether the ACL applies to a client at this canonical address.
    pub(super) fn is_for_host(&self, address: Option<IpAddr>) -> bool {
        match address {
            _ if self.host == ANY => true,
            Some(address) if self.has_subnet() => {
                self.host.parse().is_ok_and(|subnet: IpNet| subnet.contains(&address))
            }
            _ => self.host.parse().is_ok_and(|host: IpAddr| Some(host.to_canonical()) == address),
        }
    }

    /// Returns the ACL that makes a user a member of a role.
    pub fn of_membership(role: &str, user: &str) -> Self {
        let (principal, name, host) = (format!("{ROLE}{role}"), user.to_owned(), ANY.to_owned());
        Self {
            principal,
            kind: Kind::User,
            name,
            is_prefix: false,
            operation: Operation::All,
            is_allowed: true,
            host,
        }
    }

    /// Returns the role and the user, if this is [such an ACL](Self::of_membership).
    pub fn membership(&self) -> Option<(&str, &str)> {
        let is_membership = (self.kind, self.is_prefix, self.operation, self.is_allowed, &*self.host)
            == (Kind::User, false, Operation::All, true, ANY);
        Some((self.principal.strip_prefix(ROLE).filter(|_| is_membership)?, &self.name))
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, kind, name, is_prefix, operation, is_allowed, host } = self;
        if let Some((role, user)) = self.membership() {
            return write!(out, "role {role:?} has the member {user:?}");
        }
        let verb = if *is_allowed { "allow" } else { "deny" };
        write!(out, "{verb} {principal} {operation} on ")?;
        match kind {
            Kind::Cluster => out.write_str("the cluster")?,
            kind if *is_prefix => write!(out, "each {kind} {name}…")?,
            kind if name == ANY => write!(out, "each {kind}")?,
            kind => Resource { kind: *kind, name }.fmt(out)?,
        }
        if host == ANY { Ok(()) } else { write!(out, " from {host}") }
    }
}
