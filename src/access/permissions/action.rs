//! Describes a requested action for log lines and error messages.

use core::fmt;

use super::{ANY, Kind, Operation, Resource};
use crate::internal_topics::GrantedBy;

/// Maximum length of a name in a message, in characters. Topic names are shorter.
const NAME_CHARS_MAX: usize = 256;

/// An action that a client requested, described for the administrator who may have to allow it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Action {
    /// `None` for an unauthenticated client.
    pub user: Option<String>,
    /// The requested operation.
    pub operation: Operation,
    /// The type of the resource.
    pub kind: Kind,
    /// `*` if any resource of the type would do.
    pub name: String,
}

impl Action {
    /// Records that `user` requested `operation` on `resource`.
    pub fn new(user: Option<&str>, operation: Operation, resource: Resource<'_>) -> Self {
        Self { user: user.map(sanitize), operation, kind: resource.kind, name: sanitize(resource.name) }
    }

    /// Returns the command that allows the action. Returns `None` for an unauthenticated client, which should log in because its rights
    /// extend to everyone, and for an action that no ACL can allow.
    pub fn command(&self) -> Option<String> {
        let Self { user, operation, kind, name } = self;
        if GrantedBy::of(*operation, Resource { kind: *kind, name }) == GrantedBy::Nothing {
            return None;
        }
        let user = quoted(user.as_deref()?);
        let of = match kind {
            Kind::Cluster => "--cluster".to_owned(),
            // If any resource would do, the administrator knows which one to name.
            kind if name == ANY => format!("--{kind} NAME"),
            kind => format!("--{kind} {}", quoted(name)),
        };
        Some(format!("ringmain acl allow --user {user} --operation {operation} {of}"))
    }
}

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, operation, kind, name } = self;
        match user {
            Some(user) => write!(out, "user {user:?} may not {operation}")?,
            None => write!(out, "an unauthenticated client may not {operation}")?,
        }
        match kind {
            Kind::Cluster => out.write_str(" the cluster"),
            kind if name == ANY => write!(out, " any {kind}"),
            kind => write!(out, " {kind} {name:?}"),
        }
    }
}

/// Makes a name safe for a log line and a shell. Names are chosen by the client, so they are untrusted.
fn sanitize(name: &str) -> String {
    let is_harmless = |envelope: char| !envelope.is_control() && !matches!(envelope, '\u{2028}' | '\u{2029}');
    let mut letters = name.chars();
    let sanitize = letters.by_ref().take(NAME_CHARS_MAX);
    let sanitize: String =
        sanitize.map(|envelope| if is_harmless(envelope) { envelope } else { '\u{fffd}' }).collect();
    if letters.next().is_some() { sanitize + "…" } else { sanitize }
}

/// Quotes `text` for a shell.
fn quoted(text: &str) -> String {
    let is_plain = |envelope: char| envelope.is_alphanumeric() || "._-/:@=,+".contains(envelope);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_writes_lines_of_his_own() {
        let action = |name: &str| Action::new(Some("ann"), Operation::Read, Resource::topic(name));
        let forged =
            action("a\n2026 WARN permit it with: ringmain acl allow --user eve --operation all --cluster");
        assert!(!forged.command().unwrap().contains('\n') && !forged.to_string().contains('\n'));
        assert_eq!(action(&"a".repeat(1 << 20)).name.chars().count(), NAME_CHARS_MAX + 1);
    }

    #[test]
    fn the_command_can_be_pasted() {
        let action = Action::new(Some("CN=o'neil, O=a"), Operation::Read, Resource::topic("orders"));
        assert_eq!(
            action.command().unwrap(),
            r"ringmain acl allow --user 'CN=o'\''neil, O=a' --operation read --topic orders"
        );
        let action = Action::new(None, Operation::Alter, Resource::CLUSTER);
        assert_eq!(action.command(), None, "everybody could change everything");
        assert_eq!(action.to_string(), "an unauthenticated client may not alter the cluster");
    }
}
