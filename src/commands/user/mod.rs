//! `ringmain user …`: commands that manage users.

mod acls;
mod create;
mod delete;
mod list;
mod password;

use clap::Subcommand;

use self::create::CreateArguments;
pub use self::create::new_user;
use self::delete::DeleteArguments;
use self::list::ListArguments;
use self::password::PasswordArguments;
use super::failure::Failure;
use crate::common::Format;

/// The subcommands of `ringmain user`.
#[derive(Debug, Subcommand)]
pub enum UserVerb {
    /// Create a user who logs in with a password.
    Create(CreateArguments),
    /// Change a user's password, for all mechanisms.
    Password(PasswordArguments),
    /// List the users, and how they log in.
    List(ListArguments),
    /// Delete users.
    Delete(DeleteArguments),
}

/// Runs a `user` subcommand.
pub fn run(verb: &UserVerb, format: Format) -> Result<(), Failure> {
    match verb {
        UserVerb::Create(arguments) => create::run(arguments, format),
        UserVerb::Password(arguments) => password::run(arguments, format),
        UserVerb::List(arguments) => list::run(arguments, format),
        UserVerb::Delete(arguments) => delete::run(arguments, format),
    }
}
