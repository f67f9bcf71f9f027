//! `user password`: changes a user's password.

use clap::Args;
use ringmain_access::users::AlterUser;
use ringmain_admin::documents::UserDocument;
use ringmain_client::scram::Mechanism;

use super::create::{AdminArguments, new_user};
use crate::common::Format;
use crate::failure::{EXIT_FAILED, Failure};
use crate::output::{write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain user password billing --password-file billing.password
  ringmain user password admin --password-file new.password \\
    --user admin --user-password-file old.password")]
pub struct PasswordArguments {
    /// Name of the user.
    #[arg(value_name = "USER")]
    name: String,
    /// The file whose first line is the new password; - reads it from stdin.
    #[arg(long, value_name = "FILE")]
    password_file: String,
    #[command(flatten)]
    admin: AdminArguments,
}

/// Sets the password for all mechanisms in one change, which closes the user's connections.
pub(super) fn run(arguments: &PasswordArguments, format: Format) -> Result<(), Failure> {
    let (name, broker) = (&arguments.name, arguments.admin.broker()?);
    let credentials = new_user(name, Some(&arguments.password_file), false)?;
    let alter = AlterUser { is_new: false, is_super: None, ..credentials };
    let is_super = with_client(&broker, async |client| {
        let Some(user) = client.list_users().await?.into_iter().find(|user| user.name == *name) else {
            let message = format!("there is no user {name:?}");
            return Err(
                Failure::from_message(EXIT_FAILED, "unknown_user", &message).hint("see `ringmain user list`")
            );
        };
        client.alter_user(alter.request()).await?;
        Ok(user.is_super)
    })?;
    match format {
        Format::Json => write_document(&UserDocument::new(name.clone(), is_super, Mechanism::ALL.to_vec())),
        Format::Text => write_text(&format!("changed the password of {name}\n")),
    }
}
