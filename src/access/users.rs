//! Users: who can log in, and what is kept of their passwords. Every shard has them from the metadata log.

use core::fmt;
use std::collections::BTreeMap;

use ringmain_client::scram::Mechanism;
use ringmain_wire::native::users::{
    AlterUserRequest, KeptPassword, LoginChange, LoginDescription, UserDescription,
};

use super::scram::{Credentials, SALT_BYTES_MAX};

/// Longest name of a user, in bytes. Names of certificates are long.
pub const NAME_BYTES_MAX: usize = 1_024;
/// Users that there may be.
pub const USERS_MAX: usize = 100_000;

/// Whether a user can have that name.
pub fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control)
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// Whether it may do everything.
    pub is_super: bool,
    /// How it can log in.
    pub logins: BTreeMap<Mechanism, Credentials>,
}

impl User {
    /// Whether nothing is left of it.
    pub fn is_gone(&self) -> bool {
        !self.is_super && self.logins.is_empty()
    }

    /// As clients are told of it.
    pub fn describe(&self, name: &str) -> UserDescription {
        let login = |(&mechanism, kept): (&Mechanism, &Credentials)| LoginDescription {
            mechanism: number_of(mechanism),
            iterations: kept.iterations(),
        };
        let logins = self.logins.iter().map(login).collect();
        UserDescription { name: name.to_owned(), is_super: self.is_super, logins }
    }
}

/// Kafka's number of a mechanism.
pub const fn number_of(mechanism: Mechanism) -> u8 {
    match mechanism {
        Mechanism::Sha256 => 1,
        Mechanism::Sha512 => 2,
    }
}

/// The mechanism that Kafka numbers so.
pub fn mechanism_of(number: u8) -> Option<Mechanism> {
    Mechanism::ALL.into_iter().find(|&mechanism| number_of(mechanism) == number)
}

/// What is kept of a password, for others to keep.
pub fn kept_of(credentials: &Credentials) -> KeptPassword {
    let (stored_key, server_key) = credentials.keys();
    KeptPassword {
        salt: credentials.salt().to_vec(),
        iterations: credentials.iterations(),
        stored_key: stored_key.to_vec(),
        server_key: server_key.to_vec(),
    }
}

/// The inverse; none if that cannot be.
pub fn credentials_of(mechanism: Mechanism, kept: KeptPassword) -> Option<Credentials> {
    let KeptPassword { salt, iterations, stored_key, server_key } = kept;
    Credentials::of_keys(mechanism, salt, iterations, stored_key, server_key)
}

/// What becomes of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterUser {
    /// Its name.
    pub name: String,
    /// It is to come into being.
    pub is_new: bool,
    /// A way to log in that is taken away has to be there.
    pub must_exist: bool,
    /// Whether it may do everything from now on; none leaves that as it is.
    pub is_super: Option<bool>,
    /// Bytes that nobody can guess, for the [secret](Users) that goes with the first user.
    pub chance: Vec<u8>,
    /// Ways to log in that are set or taken away.
    pub logins: Vec<(Mechanism, Option<Credentials>)>,
}

impl AlterUser {
    /// What a request asks for; why it cannot be otherwise.
    pub fn parse(request: AlterUserRequest) -> Result<Self, String> {
        let AlterUserRequest { name, is_new, must_exist, is_super, logins } = request;
        let login = |LoginChange { mechanism, kept }| {
            let Some(mechanism) = mechanism_of(mechanism) else {
                return Err(format!("there is no way to log in with the number {mechanism}"));
            };
            let credentials = match kept {
                None => None,
                Some(kept) if !(1..=SALT_BYTES_MAX).contains(&kept.salt.len()) => {
                    return Err(format!("a salt has 1 to {SALT_BYTES_MAX} bytes"));
                }
                Some(kept) => {
                    Some(credentials_of(mechanism, kept).ok_or("what is to be kept is no password")?)
                }
            };
            Ok((mechanism, credentials))
        };
        let logins = logins.into_iter().map(login).collect::<Result<_, _>>()?;
        Ok(Self { name, is_new, must_exist, is_super, chance: Vec::new(), logins })
    }

    /// The inverse.
    pub fn request(self) -> AlterUserRequest {
        let Self { name, is_new, must_exist, is_super, logins, .. } = self;
        let login = |(mechanism, credentials): (Mechanism, Option<Credentials>)| LoginChange {
            mechanism: number_of(mechanism),
            kept: credentials.as_ref().map(kept_of),
        };
        AlterUserRequest {
            name,
            is_new,
            must_exist,
            is_super,
            logins: logins.into_iter().map(login).collect(),
        }
    }

    /// What the user is then.
    ///
    /// Replacing the password of one mechanism removes the credentials of the other, which still accept the old password. Adding a
    /// mechanism removes nothing. So a tool that sets one mechanism after the other ends up with both.
    pub fn apply(&self, user: &User) -> User {
        let mut user = user.clone();
        let replaces = |(mechanism, new): &(Mechanism, Option<Credentials>)| {
            user.logins.get(mechanism).zip(new.as_ref()).is_some_and(|(old, new)| old != new)
        };
        if self.logins.iter().any(replaces) {
            user.logins.clear();
        }
        user.is_super = self.is_super.unwrap_or(user.is_super);
        for (mechanism, credentials) in &self.logins {
            match credentials {
                Some(credentials) => user.logins.insert(*mechanism, credentials.clone()),
                None => user.logins.remove(mechanism),
            };
        }
        user
    }
}

/// All users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users {
    by_name: BTreeMap<String, User>,
    /// The mechanism whose password was set last, by user.
    newest: BTreeMap<String, Mechanism>,
    /// What passwords of users are made up with that do not exist: the same on all nodes, and known to nobody else.
    secret: Secret,
}

/// Bytes that only the nodes of a cluster have.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    /// Without them.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret")
    }
}

impl Users {
    /// One by name.
    pub fn get(&self, name: &str) -> Option<&User> {
        self.by_name.get(name)
    }

    /// All, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &User)> {
        self.by_name.iter().map(|(name, user)| (name.as_str(), user))
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.by_name.len()
    }

    /// What is kept of a user's password. Nobody can tell by it whether there is such a user.
    pub fn credentials(&self, name: &str, mechanism: Mechanism) -> Credentials {
        let kept = self.get(name).and_then(|user| user.logins.get(&mechanism));
        kept.cloned().unwrap_or_else(|| Credentials::invented(mechanism, name, &self.secret.0))
    }

    /// The credentials for PLAIN and HTTP, which name no mechanism: those of the password that was set last.
    pub(crate) fn newest_credentials(&self, name: &str) -> Credentials {
        let logins = self.get(name).map(|user| &user.logins);
        let newest = logins.and_then(|logins| {
            self.newest.get(name).and_then(|mechanism| logins.get(mechanism)).or(logins.values().next())
        });
        newest.cloned().unwrap_or_else(|| self.credentials(name, Mechanism::Sha256))
    }

    /// The secret that goes with the next change: one for ever, which `chance` makes.
    pub fn secret_with(&self, chance: &[u8]) -> Secret {
        if self.secret.0.is_empty() { Secret(chance.to_vec()) } else { self.secret.clone() }
    }

    /// Whether somebody who was known by this is still.
    pub(crate) fn keeps(&self, name: &str, credentials: &Credentials) -> bool {
        self.get(name).is_some_and(|user| user.logins.values().any(|kept| kept == credentials))
    }

    /// A user is like that from now on.
    pub fn set(&mut self, name: &str, user: &User, secret: &Secret) {
        if self.secret.0.is_empty() {
            self.secret = secret.clone();
        }
        if let Some(changed) = user.logins.values().find(|credentials| !self.keeps(name, credentials)) {
            self.newest.insert(name.to_owned(), changed.mechanism());
        }
        if user.is_gone() {
            self.by_name.remove(name);
            self.newest.remove(name);
        } else {
            self.by_name.insert(name.to_owned(), user.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials(password: &str) -> Credentials {
        Credentials::of_password(Mechanism::Sha256, password, b"salt".to_vec(), 4_096).unwrap()
    }

    #[test]
    fn a_user_is_gone_with_its_last_login_and_right() {
        let mut users = Users::default();
        let alter = |is_super, kept| AlterUser {
            name: "ann".to_owned(),
            is_super,
            logins: vec![(Mechanism::Sha256, kept)],
            ..AlterUser::default()
        };
        let change = |users: &mut Users, alter: &AlterUser| {
            let before = users.get("ann").cloned().unwrap_or_default();
            let user = alter.apply(&before);
            users.set("ann", &user, &Secret::default());
        };
        change(&mut users, &alter(Some(true), Some(credentials("one"))));
        let asked = AlterUser::parse(alter(None, Some(credentials("two"))).request()).unwrap();
        change(&mut users, &asked);
        assert!(users.get("ann").is_some_and(|ann| ann.is_super), "it stays what it was");
        assert!(users.credentials("ann", Mechanism::Sha256).accept("two"));
        change(&mut users, &alter(None, None));
        assert_eq!(users.get("ann").map(User::is_gone), Some(false));
        change(&mut users, &alter(Some(false), None));
        assert_eq!(users.count(), 0);
    }

    #[test]
    fn nobody_can_tell_which_users_there_are() {
        let mut users = Users::default();
        let user = User { is_super: false, logins: [(Mechanism::Sha256, credentials("one"))].into() };
        let secret = users.secret_with(b"chance");
        users.set("ann", &user, &secret);
        let made_up = users.credentials("bob", Mechanism::Sha256);
        assert_eq!(made_up, users.credentials("bob", Mechanism::Sha256), "always the same");
        assert_ne!(made_up.salt(), users.credentials("eve", Mechanism::Sha256).salt());
        // The first user may go: what was made up stays.
        users.set("ann", &User::default(), &users.secret_with(b"another"));
        assert_eq!(made_up, users.credentials("bob", Mechanism::Sha256));
    }

    /// Sets the password of one mechanism, as Kafka's tools do. Returns which password is accepted with SHA-256, SHA-512 and PLAIN.
    fn set(users: &mut Users, mechanism: Mechanism, password: &str) -> [Option<&'static str>; 3] {
        let credentials = Credentials::of_password(mechanism, password, b"salt".to_vec(), 4_096);
        let alter = AlterUser { logins: vec![(mechanism, credentials)], ..AlterUser::default() };
        let user = alter.apply(&users.get("ann").cloned().unwrap_or_default());
        users.set("ann", &user, &Secret::default());
        let [sha256, sha512] = [Mechanism::Sha256, Mechanism::Sha512].map(|it| users.credentials("ann", it));
        [sha256, sha512, users.newest_credentials("ann")]
            .map(|credentials| ["old", "new"].into_iter().find(|password| credentials.accept(password)))
    }

    #[test]
    fn a_replaced_password_ends_for_every_mechanism_and_both_can_be_set_in_turn() {
        let (old, new) = (Some("old"), Some("new"));
        let mut users = Users::default();
        assert_eq!(set(&mut users, Mechanism::Sha256, "old"), [old, None, old]);
        assert_eq!(set(&mut users, Mechanism::Sha512, "old"), [old; 3]);
        assert_eq!(set(&mut users, Mechanism::Sha512, "old"), [old; 3], "a retry changes nothing");
        assert_eq!(set(&mut users, Mechanism::Sha512, "new"), [None, new, new]);
        assert_eq!(set(&mut users, Mechanism::Sha256, "new"), [new; 3]);
        assert_eq!(set(&mut users, Mechanism::Sha256, "old"), [old, None, old]);
        assert_eq!(set(&mut users, Mechanism::Sha512, "new"), [old, new, new], "PLAIN takes the newer one");
    }
}
