//! Creates and deletes users, and sets their passwords.

use ring::rand::{SecureRandom, SystemRandom};
use ringmain_access::scram::{Credentials, ITERATIONS_DEFAULT, SALT_SEED_BYTES, salt};
use ringmain_access::users::AlterUser;
use ringmain_client::{Client, ClientError};
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};
use ringmain_wire::native::users::{AlterUserRequest, LoginChange, UserDescription};
use ringmain_wire::scram::Mechanism;

use crate::acls::wait_for_revocations;
use crate::documents::UserDocument;
use crate::error::AdminError;

/// The maximum length of a password.
pub const PASSWORD_BYTES_MAX: usize = 4_096;

/// Returns the request that creates a user with this password for all mechanisms. Hashing it takes milliseconds.
///
/// # Errors
/// Returns an error if the kernel provides no random numbers.
pub fn new_user(name: &str, password: Option<&str>, is_super: bool) -> Result<AlterUser, ClientError> {
    let mut logins = Vec::new();
    if let Some(password) = password {
        for mechanism in Mechanism::ALL {
            logins.push((mechanism, Some(hash(mechanism, password)?)));
        }
    }
    Ok(AlterUser {
        name: name.to_owned(),
        is_new: true,
        is_super: Some(is_super),
        logins,
        ..AlterUser::default()
    })
}

fn hash(mechanism: Mechanism, password: &str) -> Result<Credentials, ClientError> {
    let mut seed = [0; SALT_SEED_BYTES];
    SystemRandom::new()
        .fill(&mut seed)
        .map_err(|_| ClientError::Environment { reason: "the kernel gives no random numbers".to_owned() })?;
    let credentials = Credentials::of_password(mechanism, password, salt(seed), ITERATIONS_DEFAULT);
    Ok(credentials.expect("the default number of iterations is valid"))
}

/// Creates the user from [`new_user`].
///
/// # Errors
/// Returns the broker's error.
pub async fn create(client: &Client, user: AlterUser) -> Result<UserDocument, ClientError> {
    let mechanisms = user.logins.iter().map(|(mechanism, _)| *mechanism);
    let document = UserDocument::new(user.name.clone(), user.is_super == Some(true), mechanisms);
    client.alter_user(user.request()).await?;
    Ok(document)
}

/// Gives an existing user the password from [`new_user`], which closes the user's connections.
///
/// # Errors
/// Returns an error if there is no such user, or the broker's error.
pub async fn set_password(client: &Client, user: AlterUser) -> Result<UserDocument, AdminError> {
    let is_super = find(&client.list_users().await?, &user.name)?.is_super;
    let document = UserDocument::new(user.name.clone(), is_super, Mechanism::ALL);
    client.alter_user(AlterUser { is_new: false, is_super: None, ..user }.request()).await?;
    Ok(document)
}

/// Returns the user of this name.
///
/// # Errors
/// Returns an error if there is none.
pub fn find<'a>(users: &'a [UserDescription], name: &str) -> Result<&'a UserDescription, AdminError> {
    users.iter().find(|user| user.name == name).ok_or_else(|| AdminError::NotFound {
        code: "unknown_user",
        message: format!("there is no user {name:?}"),
        hint: "see `ringmain user list`",
    })
}

/// Like [`find`], but reports a missing user only once no node accepts it any more.
///
/// # Errors
/// Returns an error if there is no such user, or the broker's error.
pub async fn find_to_delete<'a>(
    client: &Client,
    users: &'a [UserDescription],
    name: &str,
) -> Result<&'a UserDescription, AdminError> {
    let found = find(users, name);
    if found.is_err() {
        wait_for_revocations(client).await?;
    }
    found
}

/// Removes the ACLs of a deleted user. Removing them first would lift its deny rules briefly, or permanently if the deletion failed.
///
/// # Errors
/// Returns the broker's error.
pub async fn remove_acls(client: &Client, acls: &[AclEntry]) -> Result<(), ClientError> {
    for remove in acls.chunks(CHANGED_MAX) {
        client
            .alter_acls(AlterAclsRequest { remove: remove.to_vec(), ..AlterAclsRequest::default() })
            .await?;
    }
    Ok(())
}

/// Deletes a user by removing all its credentials and its superuser flag.
///
/// # Errors
/// Returns the broker's error.
pub async fn delete(client: &Client, user: &UserDescription) -> Result<(), ClientError> {
    let gone = |mechanism| LoginChange { mechanism, kept: None };
    let logins = user.logins.iter().map(|login| gone(login.mechanism)).collect();
    let name = user.name.clone();
    client
        .alter_user(AlterUserRequest { name, is_super: Some(false), logins, ..AlterUserRequest::default() })
        .await
}
