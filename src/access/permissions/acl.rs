//! A single permission or ban, as `kafka-acls` makes them.

use core::fmt;
use core::net::IpAddr;

use ringmain_wire::native::permissions::AclEntry;

use super::words::{CLUSTER, Kind, Operation, Resource};

/// Stands for everybody, every address and every name.
pub const ANY: &str = "*";
/// What the name of somebody who logs in has in front, in Kafka's words.
pub const USER: &str = "User:";
/// Whoever has not logged in.
pub const ANONYMOUS: &str = "ANONYMOUS";
/// Longest text in one, in bytes.
const TEXT_BYTES_MAX: usize = 1_024;

/// Somebody may do something with something, or may not. Ordered by whom it concerns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// Whom it concerns: `User:` and a name, or `*` for everybody.
    pub principal: String,
    /// What kind of thing.
    pub kind: Kind,
    /// Which one; `*` for all.
    pub name: String,
    /// All whose names begin so.
    pub is_prefix: bool,
    /// What may be done.
    pub operation: Operation,
    /// Whether it may.
    pub is_allowed: bool,
    /// From which address; `*` for all.
    pub host: String,
}

impl Acl {
    /// One that a client wants; why it cannot be.
    pub fn parse(entry: AclEntry) -> Result<Self, String> {
        let AclEntry { principal, kind, name, is_prefix, operation, is_allowed, host } = entry;
        let kind = Kind::of_number(kind).ok_or_else(|| format!("there is nothing with the number {kind}"))?;
        let operation =
            Operation::of_number(operation).ok_or_else(|| format!("there is no operation {operation}"))?;
        let acl = Self { principal, kind, name, is_prefix, operation, is_allowed, host };
        acl.check()?;
        Ok(acl)
    }

    /// The inverse.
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

    /// What is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        let texts = [("name", &self.name), ("principal", &self.principal), ("address", &self.host)];
        for (what, text) in texts {
            if text.is_empty() || text.len() > TEXT_BYTES_MAX || text.chars().any(char::is_control) {
                return Err(format!("a {what} has 1 to {TEXT_BYTES_MAX} bytes, and no control characters"));
            }
        }
        let Some((kind, who)) = self.principal.split_once(':') else {
            return Err(format!("{:?} is nobody: write User:NAME, or User:* for everybody", self.principal));
        };
        if kind.is_empty() || who.is_empty() {
            return Err(format!("{:?} is nobody: write User:NAME", self.principal));
        }
        // What is compared with addresses: names and networks would never match, and a ban would be none.
        if self.host != ANY && self.host.parse::<IpAddr>().is_err() {
            return Err(format!(
                "{:?} is no IP address; names and networks are not taken, * stands for all",
                self.host
            ));
        }
        if self.kind == Kind::Cluster && (self.name != CLUSTER || self.is_prefix) {
            return Err(format!("the cluster's name is {CLUSTER}"));
        }
        Ok(())
    }

    /// The user whom it concerns, if it is one: there may be principals of other kinds, which nobody is yet.
    pub(super) fn user(&self) -> Option<&str> {
        self.principal.strip_prefix(USER)
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, kind, name, is_prefix, operation, is_allowed, host } = self;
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
