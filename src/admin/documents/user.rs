//! JSON documents for users.

use ringmain_access::users::mechanism_of;
use ringmain_wire::native::users::UserDescription;
use ringmain_wire::scram::Mechanism;

use super::responses;

responses! {
    /// Users by name.
    struct UsersDocument {
        users: Vec<UserDocument>,
    }

    /// A user.
    struct UserDocument {
        name: String,
        /// Whether the user may do everything.
        superuser: bool,
        /// The SASL mechanisms with which the user can log in.
        logins: Vec<String>,
    }

    /// Roles by name.
    struct RolesDocument {
        roles: Vec<RoleDocument>,
    }

    /// A role.
    struct RoleDocument {
        name: String,
        /// The number of ACLs that apply to the role.
        acls: usize,
        /// The users that were added to it. Others may have it through their tokens.
        members: Vec<String>,
    }

    /// The deleted users.
    struct DeletedUsersDocument {
        users: Vec<String>,
    }
}

impl UsersDocument {
    /// Builds the list of users.
    pub fn new(users: Vec<UserDescription>) -> Self {
        let user = |user: UserDescription| {
            // Mechanisms from a later release have no name here and are omitted.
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
