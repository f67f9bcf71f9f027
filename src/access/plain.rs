//! SASL PLAIN (RFC 4616): user name and password in plaintext.

use core::fmt;

/// The credentials that a client presents.
#[derive(PartialEq, Eq)]
pub struct PlainLogin<'message> {
    /// The user name.
    pub user: &'message str,
    /// The password, to be checked with [`Credentials::accept`](super::scram::Credentials::accept).
    pub password: &'message str,
}

impl<'message> PlainLogin<'message> {
    /// Parses a message. Returns `None` if it is malformed or incomplete, or asks to act as another user.
    pub fn parse(message: &'message [u8]) -> Option<Self> {
        let mut parts = str::from_utf8(message).ok()?.split('\0');
        let (acts_as, user, password) = (parts.next()?, parts.next()?, parts.next()?);
        let is_whole = parts.next().is_none() && !user.is_empty() && !password.is_empty();
        (is_whole && (acts_as.is_empty() || acts_as == user)).then_some(Self { user, password })
    }
}

impl fmt::Debug for PlainLogin<'_> {
    /// Omits the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("PlainLogin").field("user", &self.user).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_and_a_password_are_taken_as_they_are() {
        let parsed = |message: &'static str| {
            let login = PlainLogin::parse(message.as_bytes())?;
            Some((login.user, login.password))
        };
        assert_eq!(parsed("\0a,=b\0p=2C,"), Some(("a,=b", "p=2C,")));
        assert_eq!(parsed("user\0user\0pässword"), Some(("user", "pässword")));
        for wrong in
            ["", "user", "\0user", "\0\0password", "\0user\0", "\0user\0pass\0word", "root\0user\0password"]
        {
            assert_eq!(parsed(wrong), None, "{wrong:?}");
        }
        assert_eq!(PlainLogin::parse(b"\0user\0\xff"), None);
        let login = PlainLogin { user: "user", password: "pencil" };
        assert_eq!(format!("{login:?}"), "PlainLogin { user: \"user\", .. }");
    }
}
