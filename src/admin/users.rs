//! Creates and deletes users, and sets their passwords.

use ring::rand::{SecureRandom, SystemRandom};
use ringmain_access::permissions::{Acl, AlterAcls, Permissions};
use ringmain_access::scram::{Credentials, ITERATIONS_DEFAULT, SALT_SEED_BYTES, salt};
use ringmain_access::users::AlterUser;
use ringmain_client::{Client, ClientError, ErrorCode};
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};
use ringmain_wire::native::users::{
    AlterUserRequest, DeleteUserRequest, LoginChange, LoginDescription, UserDescription,
};
use ringmain_wire::scram::Mechanism;

use crate::acls::{of_user, wait_for_revocations};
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

/// Returns whether the deletion of a user of this name would change any of these ACLs.
pub fn has_revocable_acls(acls: &[AclEntry], name: &str, lifts_denials: bool) -> bool {
    of_user(acls, name).iter().any(|acl| acl.is_allowed || lifts_denials)
}

/// Deletes a user, and in the same step revokes the rights of its name. `caller` is the user who asks for that.
///
/// # Errors
/// Returns the broker's error.
pub async fn delete(
    client: &Client,
    user: &UserDescription,
    lifts_denials: bool,
    caller: Option<&str>,
) -> Result<(), ClientError> {
    match client.delete_user(DeleteUserRequest { name: user.name.clone(), lifts_denials }).await {
        Err(error)
            if matches!(error.code(), ErrorCode::Unsupported | ErrorCode::UnsupportedVersion)
                && !error.is_not_permitted() =>
        {
            let add =
                client.list_acls().await?.acls.into_iter().filter_map(|acl| Acl::parse(acl).ok()).collect();
            let mut permissions = Permissions::default();
            permissions.alter(&AlterAcls { add, ..AlterAcls::default() });
            let revocation = permissions.revocation(&user.name, lifts_denials).request();
            // The caller would lose the right to take the later steps.
            if caller == Some(user.name.as_str()) && !revocation.remove.is_empty() {
                return Err(error);
            }
            delete_in_steps(client, user, revocation).await
        }
        outcome => outcome,
    }
}

/// Deletes a user with the requests of the previous release, for a cluster whose upgrade is not final. No step lets the user read more.
async fn delete_in_steps(
    client: &Client,
    user: &UserDescription,
    revocation: AlterAclsRequest,
) -> Result<(), ClientError> {
    let gone = |login: &LoginDescription| LoginChange { mechanism: login.mechanism, kept: None };
    let (name, logins) = (user.name.clone(), user.logins.iter().map(gone).collect());
    let deletion = AlterUserRequest { name, is_super: Some(false), logins, ..AlterUserRequest::default() };
    let (grants, denials): (Vec<_>, Vec<_>) = revocation.remove.into_iter().partition(|acl| acl.is_allowed);
    // The broker may refuse to delete a super user. Any other goes last, so that a repetition finds it.
    if user.is_super {
        client.alter_user(deletion.clone()).await?;
    }
    for add in revocation.add.chunks(CHANGED_MAX) {
        client.alter_acls(AlterAclsRequest { add: add.to_vec(), ..AlterAclsRequest::default() }).await?;
    }
    remove_acls(client, &grants).await?;
    if !user.is_super {
        client.alter_user(deletion).await?;
    }
    remove_acls(client, &denials).await
}

async fn remove_acls(client: &Client, acls: &[AclEntry]) -> Result<(), ClientError> {
    for remove in acls.chunks(CHANGED_MAX) {
        client
            .alter_acls(AlterAclsRequest { remove: remove.to_vec(), ..AlterAclsRequest::default() })
            .await?;
    }
    Ok(())
}
