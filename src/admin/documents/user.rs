//! Users.

use ringmain_access::users::mechanism_of;
use ringmain_client::scram::Mechanism;
use ringmain_wire::native::users::UserDescription;

use super::answers;

answers! {
    /// Users by name.
    struct UsersDocument {
        users: Vec<UserDocument>,
    }

    /// A user.
    struct UserDocument {
        name: String,
        /// Whether it may do everything.
        superuser: bool,
        /// How it can log in: names of SASL mechanisms.
        logins: Vec<String>,
    }

    /// Users that are gone.
    struct DeletedUsersDocument {
        users: Vec<String>,
    }
}

impl UsersDocument {
    /// Builds the list of users.
    pub fn new(users: Vec<UserDescription>) -> Self {
        let user = |user: UserDescription| {
            // Ways that came with a later release have no name here.
            let logins = user.logins.iter().filter_map(|login| mechanism_of(login.mechanism));
            UserDocument::new(user.name, user.is_super, logins)
        };
        Self { users: users.into_iter().map(user).collect() }
    }
}

impl UserDocument {
    /// Describes a user and the SASL mechanisms that the user can authenticate with.
    pub fn new(name: String, superuser: bool, logins: impl IntoIterator<Item = Mechanism>) -> Self {
        let logins = logins.into_iter().map(|mechanism| mechanism.name().to_owned()).collect();
        Self { name, superuser, logins }
    }
}
