//! The login flags of every command that connects to a broker.

use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use clap::{Args, ValueHint};
use ringmain_client::{Login, Security};
use ringmain_wire::text;

use super::failure::Failure;
use super::password;

/// A user and its password, or a token.
#[derive(Clone, Debug, Default, Args)]
pub struct LoginArguments {
    /// The user to log in as, if the broker requires it.
    #[arg(long, env = "RINGMAIN_USER", value_name = "NAME", help_heading = "Login")]
    pub(crate) user: Option<String>,
    /// The file whose first line is the user's password; - reads it from stdin.
    #[arg(long, env = "RINGMAIN_PASSWORD_FILE", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Login")]
    pub(crate) password_file: Option<String>,
    #[command(flatten)]
    pub(crate) token: TokenArguments,
}

/// A token of an identity provider.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TokenArguments {
    /// A file with an access token of the broker's identity provider, used instead of a password; a new token in it is picked up.
    #[arg(long, env = "RINGMAIN_TOKEN_FILE", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Login")]
    token_file: Option<String>,
}

impl TokenArguments {
    fn path(&self) -> Option<&str> {
        self.token_file.as_deref().filter(|path| !path.is_empty())
    }
}

/// Returns a login with the token in a file. A pipe can be read only once, so its token is kept.
fn token_login(path: &str) -> Result<Login, Failure> {
    let read = |path: &str| fs::read(path).and_then(text::decode).map(|token| token.trim().to_owned());
    let first = read(path)
        .map_err(|error| Failure::usage(format!("the token cannot be read from {path}: {error}")))?;
    if first.is_empty() {
        return Err(Failure::usage(format!("there is no token in {path}")));
    }
    let file = Path::new(path).is_file().then(|| path.to_owned());
    let last = Mutex::new(first);
    Ok(Login::with_tokens(move || {
        let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
        // The file may be missing or empty while it is being replaced.
        let current = file.as_deref().and_then(|file| read(file).ok());
        if let Some(token) = current.filter(|token| !token.is_empty()) {
            *last = token;
        }
        last.clone()
    }))
}

impl LoginArguments {
    /// Returns these settings as parameters of a URL for `bench`.
    ///
    /// # Errors
    /// Returns an error if the user or the password file is missing.
    pub fn parameters(&self) -> Result<Vec<(&'static str, String)>, Failure> {
        let given = self.given()?;
        if given.is_none() && self.token.path().is_some() {
            return Err(Failure::usage("benchmarks cannot log in with a token")
                .hint("use --user and --password-file"));
        }
        Ok(given.map_or_else(Vec::new, |(user, path)| vec![("user", user), ("password-file", path)]))
    }

    /// Adds this user's login to `security`.
    ///
    /// # Errors
    /// Returns an error if the password is missing.
    pub(crate) fn add_to(&self, security: Security) -> Result<Security, Failure> {
        match (self.given()?, self.token.path()) {
            (None, None) => Ok(security),
            (Some((user, path)), None) => Ok(security.with_login(Login::new(user, password::read(&path)?))),
            (None, Some(path)) => Ok(security.with_login(token_login(path)?)),
            (Some(_), Some(_)) => Err(Failure::usage("both a password and a token are given")
                .hint("leave one out; they may come from RINGMAIN_USER and RINGMAIN_TOKEN_FILE")),
        }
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
