//! Who the client loop is, where a target's URL says so. Both of Ringmain's protocols carry the same login, and so does Kafka.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read};

use ringmain_wire::scram::{AwaitsChallenge, Mechanism, Nonces, ScramError};
use ringmain_wire::text;

use super::{TargetError, TargetUrl};

/// What a URL has to say of it, for messages.
const PARAMETERS: &str = "user=NAME with password-file=FILE";
/// How connections log in.
pub(super) const MECHANISM: Mechanism = Mechanism::Sha256;

/// A user and its password.
#[derive(Clone)]
pub(super) struct Login {
    user: String,
    password: String,
}

impl Login {
    /// Takes what is about it out of a URL.
    pub(super) fn take(url: &mut TargetUrl) -> Result<Option<Self>, TargetError> {
        let (user, file) = (url.take::<String>("user")?, url.take::<String>("password-file")?);
        let (user, path) = match (user, file) {
            (None, None) => return Ok(None),
            (Some(user), Some(path)) => (user, path),
            _ => return Err(url.wrong(format!("a login takes {PARAMETERS}"))),
        };
        let contents = fs::read(if path == "-" { "/dev/stdin" } else { &path }).and_then(text::decode);
        let contents = contents.map_err(|error| url.wrong(format!("cannot read {path}: {error}")))?;
        let first = text::first_line(&contents);
        let password = first.ok_or_else(|| url.wrong(format!("{path} has no password in its first line")))?;
        Ok(Some(Self { user, password: password.to_owned() }))
    }

    /// Logs in: `request` carries a message to the broker, and gives its answer.
    pub(super) fn carry_out(
        &self,
        mut request: impl FnMut(Vec<u8>) -> Result<Vec<u8>, TargetError>,
    ) -> Result<(), TargetError> {
        let refused = |error: ScramError| TargetError::Refused {
            request: format!("the login of {}", self.user),
            message: error.to_string(),
        };
        let state = AwaitsChallenge::new(MECHANISM, &self.user, self.password.as_bytes(), nonce()?);
        let challenge = request(state.message().into_bytes())?;
        let (state, proof) = state.handle_challenge(&challenge).map_err(refused)?;
        state.handle_outcome(&request(proof.into_bytes())?).map_err(refused)
    }
}

fn nonce() -> Result<String, TargetError> {
    let mut secret = [0; 32];
    let drawn: io::Result<()> = File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut secret));
    drawn.map_err(|error| TargetError::Io { during: "drawing random numbers", error })?;
    Ok(Nonces::new(&secret).draw())
}

impl fmt::Debug for Login {
    /// Without the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_takes_a_user_and_a_file_with_its_password() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("password");
        fs::write(&path, "pencil\nnot this\n").unwrap();
        let take = |query: String| Login::take(&mut format!("127.0.0.1?{query}").parse().unwrap());
        let login = take(format!("user=ann&password-file={}", path.display())).unwrap().unwrap();
        assert_eq!((login.user.as_str(), login.password.as_str()), ("ann", "pencil"));
        assert!(!format!("{login:?}").contains("pencil"));
        assert!(take(String::new()).unwrap().is_none());
        for wrong in ["user=ann", "password-file=x", "user=ann&password-file=/nowhere/x"] {
            assert!(take(wrong.to_owned()).is_err(), "{wrong}");
        }
    }
}
