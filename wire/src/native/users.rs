//! Messages for users, their stored credentials and authentication.

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;

bodies! {
    /// Creates, changes or deletes a user. The response has no body.
    pub struct AlterUserRequest {
        /// Its name.
        pub name: String,
        /// Whether to create the user. Fails if the name is taken.
        pub is_new: bool,
        /// Whether a credential to remove must exist. If not, removal is idempotent.
        pub must_exist: bool,
        /// Whether the user is a superuser from now on; `None` leaves it unchanged.
        pub is_super: Option<bool>,
        /// Credentials to set or remove; all others are kept. A user with neither credentials nor rights is deleted.
        pub logins: Vec<LoginChange>,
    }
    /// Deletes a user, and in the same step removes the grants and roles of its name. If there is no such user, nothing changes. The
    /// response has no body.
    pub struct DeleteUserRequest {
        /// Its name.
        pub name: String,
        /// Whether its deny ACLs go too. Otherwise they stay, and those of its roles become its own.
        pub lifts_denials: bool,
    }
    /// A change to a user's credential for one mechanism.
    pub struct LoginChange {
        /// Kafka's mechanism number: 1 is SCRAM-SHA-256, 2 SCRAM-SHA-512.
        pub mechanism: u8,
        /// The credential to store; `None` removes it.
        pub kept: Option<KeptPassword>,
    }

    /// A message of a SCRAM exchange (RFC 5802), sent after the hello: first the user name, then the proof.
    pub struct LoginRequest {
        /// As in [`LoginChange`], or [`OAUTHBEARER`].
        pub mechanism: u8,
        /// The client's message.
        pub message: Vec<u8>,
    }
    /// Response to [`LoginRequest`]. A rejection gives no reason and closes the connection.
    pub struct LoginResponse {
        /// The broker's message: first its challenge, then its own proof.
        pub message: Vec<u8>,
    }

    /// Response to [`Api::ListUsers`](super::frame::Api::ListUsers), whose request has no body.
    pub struct UsersResponse {
        /// The users, ordered by name.
        pub users: Vec<UserDescription>,
    }
    /// A user.
    pub struct UserDescription {
        /// Its name.
        pub name: String,
        /// Whether it is a superuser.
        pub is_super: bool,
        /// Its credentials.
        pub logins: Vec<LoginDescription>,
    }
    /// Describes one credential of a user.
    pub struct LoginDescription {
        /// As in [`LoginChange`].
        pub mechanism: u8,
        /// The iteration count of the password hash.
        pub iterations: u32,
    }
}

/// The mechanism of a [`LoginRequest`] whose only message has a token, as in RFC 7628.
pub const OAUTHBEARER: u8 = 3;

/// A stored SCRAM credential (RFC 5802): enough to verify a password, but not to authenticate with.
#[derive(Clone, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct KeptPassword {
    /// The salt of the password hash.
    pub salt: Vec<u8>,
    /// The iteration count of the password hash.
    pub iterations: u32,
    /// The key that verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The key from which the broker computes its own proof.
    pub server_key: Vec<u8>,
}

impl fmt::Debug for KeptPassword {
    /// Omits the keys.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("KeptPassword").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
