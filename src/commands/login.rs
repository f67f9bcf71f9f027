//! The login flags of every command that connects to a broker.

use clap::{Args, ValueHint};
use ringmain_client::{Login, Security};

use super::failure::Failure;
use super::password;

/// A user and its password.
#[derive(Clone, Debug, Default, Args)]
pub struct LoginArguments {
    /// The user to log in as, if the broker requires it.
    #[arg(long, env = "RINGMAIN_USER", value_name = "NAME", help_heading = "Login")]
    pub(crate) user: Option<String>,
    /// The file whose first line is the user's password; - reads it from stdin.
    #[arg(long, env = "RINGMAIN_PASSWORD_FILE", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Login")]
    pub(crate) password_file: Option<String>,
}

impl LoginArguments {
    /// Returns these settings as parameters of a URL for `bench`.
    ///
    /// # Errors
    /// Returns an error if the user or the password file is missing.
    pub fn parameters(&self) -> Result<Vec<(&'static str, String)>, Failure> {
        let given = self.given()?;
        Ok(given.map_or_else(Vec::new, |(user, path)| vec![("user", user), ("password-file", path)]))
    }

    /// Adds this user's login to `security`.
    ///
    /// # Errors
    /// Returns an error if the password is missing.
    pub(crate) fn add_to(&self, security: Security) -> Result<Security, Failure> {
        let Some((user, path)) = self.given()? else { return Ok(security) };
        Ok(security.with_login(Login::new(user, password::read(&path)?)))
    }

    /// Returns the user and the path of the password file.
    fn given(&self) -> Result<Option<(String, String)>, Failure> {
        // An empty variable counts as unset.
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        match (given(&self.user), given(&self.password_file)) {
            (None, None) => Ok(None),
            (Some(user), Some(path)) => Ok(Some((user, path))),
            (None, Some(path)) => Err(Failure::usage(format!("nothing says whose password is in {path}"))
                .hint("name the user with --user, with --as in `ringmain acl`, or with RINGMAIN_USER")),
            (Some(user), None) => {
                Err(Failure::usage(format!("nothing says where the password of user {user:?} is"))
                    .hint("name a file with --password-file or RINGMAIN_PASSWORD_FILE"))
            }
        }
    }
}
