//! `user delete`: deletes users.

use clap::Args;
use ringmain_admin::acls::of_user;
use ringmain_admin::documents::DeletedUsersDocument;
use ringmain_admin::users::{delete, find_to_delete, remove_acls};

use super::acls;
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
    /// Also remove their ACLs. Otherwise the next user of the same name inherits them.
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
        let all_acls = if arguments.with_acls {
            client.list_acls().await?.acls
        } else {
            acls::list_for_note(&client, format).await
        };
        for name in &arguments.users {
            let own_acls = of_user(&all_acls, name);
            let found = find_to_delete(&client, &known, name).await;
            // An earlier attempt may have ended halfway. The name may also be a certificate's, so its ACLs are left to the operator.
            if found.is_err() && arguments.with_acls && !own_acls.is_empty() {
                note(
                    format,
                    "permissions",
                    &format!("the name {name:?} still has permissions; see `ringmain acl list`"),
                );
            }
            delete(&client, found?).await?;
            deleted.push(name.clone());
            if arguments.with_acls {
                remove_acls(&client, &own_acls).await?;
            } else {
                acls::warn_remaining_acls(format, name, &own_acls);
            }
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
