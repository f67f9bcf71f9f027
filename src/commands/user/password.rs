//! `user password`: changes a user's password.

use clap::Args;
use ringmain_admin::users::set_password;

use super::create::{AdminArguments, new_user};
use crate::common::Format;
use crate::failure::Failure;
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
    let user = with_client(&broker, async |client| Ok(set_password(&client, credentials).await?))?;
    match format {
        Format::Json => write_document(&user),
        Format::Text => write_text(&format!("changed the password of {name}\n")),
    }
}
