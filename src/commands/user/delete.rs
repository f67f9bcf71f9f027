//! `user delete`: deletes users.

use clap::Args;
use ringmain_admin::documents::DeletedUsersDocument;
use ringmain_admin::users::{delete, find_to_delete, has_revocable_acls};

use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain user delete billing --with-acls
  ringmain user delete billing-test-1 billing-test-2")]
pub struct DeleteArguments {
    /// Names of the users.
    #[arg(required = true, value_name = "USER")]
    users: Vec<String>,
    /// Also remove their deny ACLs, which otherwise stay for the next user of the same name. Grants and roles always go.
    #[arg(long)]
    with_acls: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Deletes the users in order, stopping at the first that does not exist.
pub(super) fn run(arguments: &DeleteArguments, format: Format) -> Result<(), Failure> {
    let mut deleted = Vec::new();
    let ended = with_client(&arguments.broker, async |client| {
        let known = client.list_users().await?;
        for name in &arguments.users {
            let found = find_to_delete(&client, &known, name).await;
            // The name may be a certificate's, so its ACLs are left to the operator.
            if found.is_err()
                && has_revocable_acls(&client.list_acls().await?.acls, name, arguments.with_acls)
            {
                note(
                    format,
                    "permissions",
                    &format!("the name {name:?} still has permissions; see `ringmain acl list`"),
                );
            }
            delete(&client, found?, arguments.with_acls, arguments.broker.login.user.as_deref()).await?;
            deleted.push(name.clone());
            if format == Format::Text {
                write_text(&format!("deleted {name}\n"))?;
            }
        }
        Ok(())
    });
    // Report the deleted users even if a later deletion failed.
    if format == Format::Json && !deleted.is_empty() {
        write_document(&DeletedUsersDocument { users: deleted })?;
    }
    ended
}
