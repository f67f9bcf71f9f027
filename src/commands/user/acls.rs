//! ACLs belong to a name, so they outlive a user and apply to the next user of that name. `user create` and `user delete` point that out.

use ringmain_client::Client;
use ringmain_wire::native::permissions::AclEntry;
use ringmain_wire::plural::counted;

use crate::common::Format;
use crate::failure::note;

/// Lists all ACLs for use in a note. A failure is reported but does not stop the command.
pub(super) async fn list_for_note(client: &Client, format: Format) -> Vec<AclEntry> {
    client.list_acls().await.map(|response| response.acls).unwrap_or_else(|error| {
        note(format, "permissions", &format!("cannot check which permissions name this user: {error}"));
        Vec::new()
    })
}

/// Warns that a new user has rights from the start.
pub(super) fn warn_inherited_acls(format: Format, user: &str, acls: &[AclEntry]) {
    if !acls.is_empty() {
        let count = counted(acls.len(), "permission");
        let message = format!(
            "user {user:?} inherits {count} that this name already had; see `ringmain acl list` and `ringmain role list`"
        );
        note(format, "permissions", &message);
    }
}

/// Warns that the rights of a deleted user remain.
pub(super) fn warn_remaining_acls(format: Format, user: &str, acls: &[AclEntry]) {
    if !acls.is_empty() {
        let count = counted(acls.len(), "permission");
        let message = format!(
            "the name {user:?} keeps {count}, which the next user of that name inherits; see `ringmain acl list` and `ringmain role list`, \
             or delete users with --with-acls"
        );
        note(format, "permissions", &message);
    }
}
