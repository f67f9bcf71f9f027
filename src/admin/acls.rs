//! Lists, validates and removes ACLs.

use ringmain_access::permissions::{ANY, Acl, Operation, ROLE, USER};
use ringmain_client::{Client, ClientError, ErrorCode};
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};

use crate::documents::{AclDocument, AclsDocument};
use crate::error::AdminError;

/// Lists this cluster's ACLs, except those that store the members of roles, and then all of its mirrors' sources.
///
/// # Errors
/// Returns the broker's error.
pub async fn list(client: &Client) -> Result<AclsDocument, ClientError> {
    let mut response = client.list_acls().await?;
    response.acls.retain(|entry| !is_membership(entry));
    with_mirrors(client, AclsDocument::new(response)).await
}

/// Adds the ACLs of the mirrors' sources to a list of this cluster's.
///
/// # Errors
/// Returns the broker's error.
pub async fn with_mirrors(client: &Client, mut document: AclsDocument) -> Result<AclsDocument, ClientError> {
    for (mirror, acls) in of_mirrors(client).await? {
        let of_mirror = |acl| AclDocument { mirror: Some(mirror.clone()), ..acl };
        document.acls.extend(AclsDocument::changed(acls).acls.into_iter().map(of_mirror));
    }
    Ok(document)
}

/// Returns each mirror with the ACLs of its source.
pub(crate) async fn of_mirrors(client: &Client) -> Result<Vec<(String, Vec<AclEntry>)>, ClientError> {
    match client.list_mirror_acls().await {
        // During an upgrade, a node of the previous release has none, and does not know the request.
        Err(error) if [ErrorCode::MalformedRequest, ErrorCode::Unsupported].contains(&error.code()) => {
            Ok(Vec::new())
        }
        sets => sets,
    }
}

/// Returns the ACLs that name `user`, including those that make it a member of a role.
pub fn of_user(acls: &[AclEntry], user: &str) -> Vec<AclEntry> {
    let names_user = |acl: &&AclEntry| {
        acl.principal.strip_prefix(USER) == Some(user) || acl.name == user && is_membership(acl)
    };
    acls.iter().filter(names_user).cloned().collect()
}

fn is_membership(entry: &AclEntry) -> bool {
    Acl::parse(entry.clone()).is_ok_and(|acl| acl.membership().is_some())
}

/// Parses the name of an operation.
///
/// # Errors
/// Returns the names that exist.
pub fn parse_operation(text: &str) -> Result<Operation, String> {
    Operation::of_name(text).ok_or_else(|| {
        let known: Vec<&str> = Operation::ALL.iter().map(|operation| operation.name()).collect();
        format!("expected {}", known.join(", "))
    })
}

/// How an interface spells the remedies that [`check_new`] suggests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// The flags of `ringmain acl`.
    Flags,
    /// The fields of a document.
    Fields,
}

/// Checks an ACL that is to be added.
///
/// # Errors
/// Returns why it is invalid or could never have an effect.
pub fn check_new(entry: &AclEntry, syntax: Syntax) -> Result<(), String> {
    let acl = Acl::parse(entry.clone())?;
    let Acl { principal, kind, name, is_prefix, operation, .. } = acl.clone();
    if principal.strip_prefix(ROLE) == Some(ANY) {
        let everybody = if syntax == Syntax::Flags { "--user '*'" } else { "User:*" };
        return Err(format!("a role is named in full; {everybody} stands for everybody"));
    }
    if !kind.has(operation) {
        return Err(format!("nobody can {operation} a {kind}; see the manual for what there is"));
    }
    let Some(prefix) = name.strip_suffix('*').filter(|prefix| !prefix.is_empty() && !is_prefix) else {
        return acl.check_names();
    };
    let remedy = match syntax {
        Syntax::Flags => format!("--{kind} {prefix} --prefix"),
        Syntax::Fields => format!("{prefix:?} as a prefix"),
    };
    Err(format!("{name:?} is one name and no pattern: for all that begin so, use {remedy}"))
}

/// Waits until no node serves a right that was revoked before. A list shows a revocation earlier, so a retry that finds nothing left to
/// revoke must call this before it says so.
///
/// # Errors
/// Returns the broker's error.
pub async fn wait_for_revocations(client: &Client) -> Result<(), ClientError> {
    // The controller decides on one change at a time, even on an empty one.
    match client.alter_acls(AlterAclsRequest::default()).await {
        // This caller, or this cluster, cannot have revoked anything.
        Err(error) if error.code() == ErrorCode::Unsupported => Ok(()),
        outcome => outcome,
    }
}

/// Removes those of `acls` that exist, and returns them.
///
/// # Errors
/// Returns an error if none exists, or the broker's error.
pub async fn remove(client: &Client, mut acls: Vec<AclEntry>) -> Result<Vec<AclEntry>, AdminError> {
    let known = client.list_acls().await?.acls;
    let wanted = AclsDocument::changed(acls.clone()).acls;
    acls.retain(|entry| known.contains(entry));
    if acls.is_empty() {
        wait_for_revocations(client).await?;
        let mut listed = list(client).await?.acls.into_iter();
        if let Some(mirror) = listed.find_map(|mut acl| acl.mirror.take().filter(|_| wanted.contains(&acl))) {
            let message = format!("that ACL belongs to the source of mirror {mirror:?}");
            let hint = "remove it there, or override it here with `ringmain acl deny`";
            return Err(AdminError::NotFound { code: "unknown_acl", message, hint });
        }
        let message = "there is no such permission or ban".to_owned();
        return Err(AdminError::NotFound { code: "unknown_acl", message, hint: "see `ringmain acl list`" });
    }
    client.alter_acls(AlterAclsRequest { remove: acls.clone(), ..AlterAclsRequest::default() }).await?;
    Ok(acls)
}
