//! `user delete`: deletes users.

use clap::Args;
use ringmain_admin::documents::DeletedUsersDocument;
use ringmain_client::{Client, ClientError};
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};
use ringmain_wire::native::users::{AlterUserRequest, LoginChange, UserDescription};

use super::acls;
use crate::common::{BrokerArguments, Format};
use crate::failure::{EXIT_FAILED, Failure};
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
            let Some(user) = known.iter().find(|user| user.name == *name) else {
                let message = format!("there is no user {name:?}");
                return Err(Failure::from_message(EXIT_FAILED, "unknown_user", &message)
                    .hint("see `ringmain user list`"));
            };
            delete(&client, user).await?;
            deleted.push(name.clone());
            let own_acls = acls::of_user(&all_acls, name);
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

/// Removes the ACLs of a deleted user. Removing them first would lift its deny rules briefly, or permanently if the deletion failed.
async fn remove_acls(client: &Client, acls: &[AclEntry]) -> Result<(), ClientError> {
    for remove in acls.chunks(CHANGED_MAX) {
        client
            .alter_acls(AlterAclsRequest { remove: remove.to_vec(), ..AlterAclsRequest::default() })
            .await?;
    }
    Ok(())
}

/// Deletes a user by removing all its credentials and its superuser flag.
async fn delete(client: &Client, user: &UserDescription) -> Result<(), ClientError> {
    let gone = |mechanism| LoginChange { mechanism, kept: None };
    let logins = user.logins.iter().map(|login| gone(login.mechanism)).collect();
    let name = user.name.clone();
    client
        .alter_user(AlterUserRequest { name, is_super: Some(false), logins, ..AlterUserRequest::default() })
        .await
}
