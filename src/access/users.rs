//! Users and their stored credentials. Every shard gets them from the metadata log.

use core::fmt;
use core::ops::Bound;
use std::collections::BTreeMap;

use ringmain_wire::native::users::{
    AlterUserRequest, KeptPassword, LoginChange, LoginDescription, UserDescription,
};
use ringmain_wire::scram::Mechanism;

use super::scram::{Credentials, SALT_BYTES_MAX};

/// The wildcard that matches any user, address or name.
pub const ANY: &str = "*";
/// Kafka's prefix for user principals.
pub const USER: &str = "User:";
/// The prefix for role principals.
pub const ROLE: &str = "Role:";
/// The user name of unauthenticated clients.
pub const ANONYMOUS: &str = "ANONYMOUS";
/// Maximum length of a user name, in bytes. Certificate subjects can be long.
pub const NAME_BYTES_MAX: usize = 1_024;
/// Maximum number of users.
pub const USERS_MAX: usize = 100_000;

/// Returns whether `name` is a valid user name.
pub fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control)
}

/// Returns whether a new user, a certificate or a token may have this name.
pub fn is_new_name(name: &str) -> bool {
    is_name(name) && slip_in(name).is_none()
}

/// Returns what makes a name a slip, with which a denial would match nobody. A certificate's subject has `=`, and may have `,` and `*`.
pub fn slip_in(name: &str) -> Option<&'static str> {
    let is_invisible = |it| matches!(it, '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}');
    let is_subject = name.contains('=');
    if name.trim() != name {
        Some("begins or ends with white space")
    } else if name.contains(is_invisible) {
        Some("has an invisible character")
    } else if name != ANY && (name.ends_with('*') || !is_subject && name.contains('*')) {
        Some("is a pattern, but users and roles are named in full")
    } else if !is_subject && name.split(',').skip(1).any(|rest| !rest.starts_with(' ')) {
        Some("is a list, but users and roles are named one at a time")
    } else if name.starts_with(USER) || name.starts_with(ROLE) {
        Some("begins with User: or Role:, which is no part of a name")
    } else {
        None
    }
}

/// Begins the name of a super user that stands for the tokens of the name after it.
pub const TOKEN_PREFIX: &str = "token:";

/// Precedes a role that a token may or may not list. Only its deny ACLs apply. No name contains this character.
pub const DENY_ONLY: char = '\u{1}';

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// Whether the user is a superuser, who may do everything.
    pub is_super: bool,
    /// The user's credentials, by mechanism.
    pub logins: BTreeMap<Mechanism, Credentials>,
}

impl User {
    /// Returns whether the user is no superuser and has no credentials, and so no longer exists.
    pub fn is_gone(&self) -> bool {
        !self.is_super && self.logins.is_empty()
    }

    /// Returns the description of the user for clients.
    pub fn describe(&self, name: &str) -> UserDescription {
        let login = |(&mechanism, stored): (&Mechanism, &Credentials)| LoginDescription {
            mechanism: number_of(mechanism),
            iterations: stored.iterations(),
        };
        let logins = self.logins.iter().map(login).collect();
        UserDescription { name: name.to_owned(), is_super: self.is_super, logins }
    }
}

/// Returns Kafka's code for a mechanism.
pub const fn number_of(mechanism: Mechanism) -> u8 {
    match mechanism {
        Mechanism::Sha256 => 1,
        Mechanism::Sha512 => 2,
    }
}

/// Returns the mechanism for one of Kafka's codes.
pub fn mechanism_of(number: u8) -> Option<Mechanism> {
    Mechanism::ALL.into_iter().find(|&mechanism| number_of(mechanism) == number)
}

/// Converts credentials to their wire format.
pub fn kept_of(credentials: &Credentials) -> KeptPassword {
    let (stored_key, server_key) = credentials.keys();
    KeptPassword {
        salt: credentials.salt().to_vec(),
        iterations: credentials.iterations(),
        stored_key: stored_key.to_vec(),
        server_key: server_key.to_vec(),
    }
}

/// Converts credentials from their wire format. Returns `None` if they are invalid.
pub fn credentials_from_wire(mechanism: Mechanism, stored: KeptPassword) -> Option<Credentials> {
    let KeptPassword { salt, iterations, stored_key, server_key } = stored;
    Credentials::of_keys(mechanism, salt, iterations, stored_key, server_key)
}

/// A change to a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterUser {
    /// The user's name.
    pub name: String,
    /// Whether the user is to be created.
    pub is_new: bool,
    /// Whether credentials that are removed must exist.
    pub must_exist: bool,
    /// The new superuser flag. `None` leaves it unchanged.
    pub is_super: Option<bool>,
    /// Unpredictable bytes for the [secret](Users) that is created with the first user.
    pub chance: Vec<u8>,
    /// The credentials to set or remove, by mechanism.
    pub logins: Vec<(Mechanism, Option<Credentials>)>,
}

impl AlterUser {
    /// Parses a request, or returns why it is invalid.
    pub fn parse(request: AlterUserRequest) -> Result<Self, String> {
        let AlterUserRequest { name, is_new, must_exist, is_super, logins } = request;
        let login = |LoginChange { mechanism, kept: stored }| {
            let Some(mechanism) = mechanism_of(mechanism) else {
                return Err(format!("unknown authentication mechanism {mechanism}"));
            };
            let credentials = match stored {
                None => None,
                Some(stored) if !(1..=SALT_BYTES_MAX).contains(&stored.salt.len()) => {
                    return Err(format!("a salt has 1 to {SALT_BYTES_MAX} bytes"));
                }
                Some(stored) => Some(
                    credentials_from_wire(mechanism, stored).ok_or("the password credentials are invalid")?,
                ),
            };
            Ok((mechanism, credentials))
        };
        let logins = logins.into_iter().map(login).collect::<Result<_, _>>()?;
        Ok(Self { name, is_new, must_exist, is_super, chance: Vec::new(), logins })
    }

    /// Converts the change back to a request.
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

    /// Returns the user with this change applied.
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
        let had_password = !user.logins.is_empty();
        for (mechanism, credentials) in &self.logins {
            match credentials {
                Some(credentials) => user.logins.insert(*mechanism, credentials.clone()),
                None => user.logins.remove(mechanism),
            };
        }
        // Kafka's tools delete a user by removing its passwords. A super user without one would be open to certificates of that name.
        let is_deleted = had_password && user.logins.is_empty();
        user.is_super = self.is_super.unwrap_or(user.is_super && !is_deleted);
        user
    }
}

/// All users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users {
    by_name: BTreeMap<String, User>,
    /// The mechanism whose password was set last, by user.
    newest: BTreeMap<String, Mechanism>,
    /// Seed of the fake credentials for unknown users. Identical on all nodes and known only to them.
    secret: Secret,
}

/// A secret shared by the nodes of a cluster.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    /// Omits the secret bytes.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret")
    }
}

impl Users {
    /// Returns what to [`set`](Self::set), in order, to create these users. It begins with one that is gone, which only brings the secret.
    pub fn steps(&self) -> impl Iterator<Item = (String, User)> {
        let steps = self.by_name.iter().flat_map(|(name, user)| {
            let mut earlier = user.clone();
            let newest = self.newest.get(name).and_then(|mechanism| earlier.logins.remove(mechanism));
            let earlier = (newest.is_some() && !earlier.logins.is_empty()).then_some(earlier);
            earlier.into_iter().chain([user.clone()]).map(|user| (name.clone(), user))
        });
        [Default::default()].into_iter().chain(steps)
    }

    /// Returns the user with this name.
    pub fn get(&self, name: &str) -> Option<&User> {
        self.by_name.get(name)
    }

    /// Returns whether the client that has authenticated as `name` may do everything.
    pub fn is_super(&self, name: &str, has_token: bool) -> bool {
        if !has_token {
            return self.get(name).is_some_and(|user| user.is_super);
        }
        // Anybody who can choose a name at the provider could choose that of a password's or a certificate's user.
        let from_prefix = self.by_name.range::<str, _>((Bound::Included(TOKEN_PREFIX), Bound::Unbounded));
        let mut for_tokens =
            from_prefix.map_while(|(name, user)| Some((name.strip_prefix(TOKEN_PREFIX)?, user)));
        for_tokens.any(|(other, user)| other == name && user.is_super && user.logins.is_empty())
    }

    /// Iterates over all users in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &User)> {
        self.by_name.iter().map(|(name, user)| (name.as_str(), user))
    }

    /// Returns the number of users.
    pub fn count(&self) -> usize {
        self.by_name.len()
    }

    /// Returns a user's stored credentials, or fake ones, so that the result does not reveal whether the user exists.
    pub fn credentials(&self, name: &str, mechanism: Mechanism) -> Credentials {
        let stored = self.get(name).and_then(|user| user.logins.get(&mechanism));
        stored.cloned().unwrap_or_else(|| Credentials::invented(mechanism, name, &self.secret.0))
    }

    /// The credentials for PLAIN and HTTP, which name no mechanism: those of the password that was set last.
    pub(crate) fn newest_credentials(&self, name: &str) -> Credentials {
        let logins = self.get(name).map(|user| &user.logins);
        let newest = logins.and_then(|logins| {
            self.newest.get(name).and_then(|mechanism| logins.get(mechanism)).or(logins.values().next())
        });
        newest.cloned().unwrap_or_else(|| self.credentials(name, Mechanism::Sha256))
    }

    /// Returns the secret to record with the next change. It is created once, from `chance`, and never changes.
    pub fn secret_with(&self, chance: &[u8]) -> Secret {
        if self.secret.0.is_empty() { Secret(chance.to_vec()) } else { self.secret.clone() }
    }

    /// Returns whether the user still has these credentials.
    pub(crate) fn has_credentials(&self, name: &str, credentials: &Credentials) -> bool {
        self.get(name).is_some_and(|user| user.logins.values().any(|stored| stored == credentials))
    }

    /// Stores the new state of a user.
    pub fn set(&mut self, name: &str, user: &User, secret: &Secret) {
        if self.secret.0.is_empty() {
            self.secret = secret.clone();
        }
        if let Some(changed) =
            user.logins.values().find(|credentials| !self.has_credentials(name, credentials))
        {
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
        let alter = |is_super, stored| AlterUser {
            name: "ann".to_owned(),
            is_super,
            logins: vec![(Mechanism::Sha256, stored)],
            ..AlterUser::default()
        };
        let change = |users: &mut Users, alter: &AlterUser| {
            let before = users.get("ann").cloned().unwrap_or_default();
            let user = alter.apply(&before);
            users.set("ann", &user, &Secret::default());
        };
        change(&mut users, &alter(Some(true), Some(credentials("one"))));
        let requested = AlterUser::parse(alter(None, Some(credentials("two"))).request()).unwrap();
        change(&mut users, &requested);
        assert!(users.get("ann").is_some_and(|ann| ann.is_super), "it stays what it was");
        assert!(users.credentials("ann", Mechanism::Sha256).accept("two"));
        change(&mut users, &alter(None, None));
        assert_eq!(users.count(), 0, "its last password takes its rights along");
        change(&mut users, &alter(Some(true), None));
        change(&mut users, &alter(None, None));
        assert_eq!(users.get("ann").map(User::is_gone), Some(false));
        change(&mut users, &alter(Some(false), None));
        assert_eq!(users.count(), 0);
    }

    #[test]
    fn user_existence_is_not_revealed() {
        let mut users = Users::default();
        let user = User { is_super: false, logins: [(Mechanism::Sha256, credentials("one"))].into() };
        let secret = users.secret_with(b"chance");
        users.set("ann", &user, &secret);
        let made_up = users.credentials("bob", Mechanism::Sha256);
        assert_eq!(made_up, users.credentials("bob", Mechanism::Sha256), "always the same");
        assert_ne!(made_up.salt(), users.credentials("eve", Mechanism::Sha256).salt());
        // The fake credentials stay the same when the first user is deleted.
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
