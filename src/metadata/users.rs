//! The controller's decisions on user changes.

use ringmain_access::permissions::Acl;
use ringmain_access::permissions::{ANONYMOUS, ANY};
use ringmain_access::scram::Credentials;
use ringmain_access::users::{AlterUser, NAME_BYTES_MAX, USERS_MAX, User, is_name, slip_in};
use ringmain_base::reason::Reason;
use ringmain_wire::native::users::DeleteUserRequest;
use ringmain_wire::scram::Mechanism;

use super::catalog::{Catalog, Record};
use super::decision::{Decided, Refusal};

/// Validates a user change and returns the change to log, if any.
pub(super) fn alter(catalog: &Catalog, request: &AlterUser) -> Result<(Decided, Option<Record>), Refusal> {
    let refuse = |reason, message: String| Err(Refusal { reason, message });
    let (name, users) = (&request.name, catalog.users());
    if !is_name(name) {
        let message = format!("a user's name has 1 to {NAME_BYTES_MAX} bytes, and no control characters");
        return refuse(Reason::InvalidRequest, message);
    }
    // In ACLs these names stand for all users and for unauthenticated clients.
    if [ANY, ANONYMOUS].contains(&name.as_str()) && users.get(name).is_none() {
        return refuse(
            Reason::InvalidRequest,
            format!("{name:?} is reserved and cannot be the name of a user"),
        );
    }
    let known = users.get(name);
    if known.is_none()
        && let Some(slip) = slip_in(name)
    {
        return refuse(Reason::InvalidRequest, format!("the name {name:?} {slip}"));
    }
    let user = request.apply(known.unwrap_or(&User::default()));
    let is_missing = |(mechanism, kept): &(Mechanism, Option<Credentials>)| {
        kept.is_none() && known.is_none_or(|known| !known.logins.contains_key(mechanism))
    };
    if request.must_exist && request.logins.iter().any(is_missing) {
        return refuse(
            Reason::UnknownUser,
            format!("there is no user {name:?}, or it has no credentials for that mechanism"),
        );
    }
    // The change is already in effect: a client that missed the response retries.
    if known == Some(&user) || known.is_none() && user.is_gone() {
        return Ok((Decided::Valid, None));
    }
    keep_a_super_user(catalog, name, &user)?;
    if request.is_new && known.is_some() {
        return refuse(Reason::UserExists, format!("user {name:?} exists"));
    }
    if known.is_none() && users.count() >= USERS_MAX {
        return refuse(Reason::InvalidRequest, format!("there are {USERS_MAX} users, which is the maximum"));
    }
    warn_of_side_effects(catalog, request, &user);
    let secret = users.secret_with(&request.chance);
    Ok((Decided::Valid, Some(Record::SetUser { name: name.clone(), user, secret })))
}

/// Validates the deletion of a user. The ACLs of a name without a user stay, since it may be a certificate's.
pub(super) fn delete(
    catalog: &Catalog,
    request: DeleteUserRequest,
) -> Result<(Decided, Option<Record>), Refusal> {
    keep_a_super_user(catalog, &request.name, &User::default())?;
    let exists = catalog.users().get(&request.name).is_some();
    Ok((Decided::Valid, exists.then_some(Record::DeleteUser(request))))
}

/// Refuses to leave users behind whom nobody can manage.
fn keep_a_super_user(catalog: &Catalog, name: &str, after: &User) -> Result<(), Refusal> {
    let others = || catalog.users().iter().filter(|(other, _)| *other != name);
    // A user who authenticates with a certificate needs no password.
    let can_rule = |user: &User| user.is_super && !user.logins.is_empty();
    let is_last =
        catalog.users().get(name).is_some_and(can_rule) && !others().any(|(_, other)| other.is_super);
    if is_last && !can_rule(after) && others().next().is_some() {
        let message = format!(
            "{name:?} is the last user who can log in and may do everything: delete the others first, or make another one with `ringmain user create NAME --super`"
        );
        return Err(Refusal { reason: Reason::InvalidRequest, message });
    }
    Ok(())
}

impl Catalog {
    /// Returns the two changes that a [`Record::DeleteUser`] makes at once.
    pub fn user_deletion(
        &self,
        DeleteUserRequest { name, lifts_denials }: &DeleteUserRequest,
    ) -> [Record; 2] {
        [
            Record::AlterAcls(self.permissions().revocation(name, *lifts_denials)),
            Record::SetUser {
                name: name.clone(),
                user: User::default(),
                secret: self.users().secret_with(&[]),
            },
        ]
    }
}

/// Logs the side effects of a change. Kafka's protocol has no way to report them to the client.
fn warn_of_side_effects(catalog: &Catalog, request: &AlterUser, after: &User) {
    let user = request.name.as_str();
    let before = catalog.users().get(user);
    let is_member = |acl: &&Acl| acl.membership().is_some_and(|(_, member)| member == user);
    let acls =
        catalog.permissions().of_user(user).chain(catalog.permissions().iter().filter(is_member)).count();
    if acls > 0 && before.is_none() {
        tracing::warn!(target: "ringmain::audit", user, acls, "a new user inherits the ACLs of its name");
    } else if acls > 0 && after.is_gone() {
        tracing::warn!(target: "ringmain::audit", user, acls, "the ACLs of a deleted user remain for the next user of that name, unless they are removed, too");
    }
    for mechanism in before.iter().flat_map(|before| before.logins.keys()) {
        if !after.logins.contains_key(mechanism) && request.logins.iter().all(|(named, _)| named != mechanism)
        {
            tracing::warn!(target: "ringmain::audit", user, "a password was replaced, so the old one is removed for {mechanism}; set the new one for that mechanism too if clients use it");
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_access::users::Secret;

    use super::*;
    use crate::level::Level;

    fn login(password: &str) -> Vec<(Mechanism, Option<Credentials>)> {
        let mechanism = Mechanism::Sha256;
        vec![(mechanism, Credentials::of_password(mechanism, password, b"salt".to_vec(), 4_096))]
    }

    fn ann(is_new: bool, logins: Vec<(Mechanism, Option<Credentials>)>) -> AlterUser {
        AlterUser { name: "ann".to_owned(), is_new, must_exist: true, logins, ..AlterUser::default() }
    }

    #[test]
    fn the_removal_of_the_last_password_is_audited_as_a_deletion() {
        let (mut catalog, mut logins) = (Catalog::default(), login("one"));
        logins.push((
            Mechanism::Sha512,
            Credentials::of_password(Mechanism::Sha512, "one", b"salt".to_vec(), 4_096),
        ));
        let removals = [Mechanism::Sha256, Mechanism::Sha512].map(|it| ann(false, vec![(it, None)]));
        let mut texts = Vec::new();
        for request in [ann(true, logins)].iter().chain(&removals) {
            texts.push(crate::audit_text::describe_user_change(&catalog, request));
            catalog.apply(&alter(&catalog, request).unwrap().1.unwrap());
        }
        assert_eq!(
            texts[1..],
            [r#"user "ann": passwords removed"#, r#"user "ann": passwords removed, user deleted"#]
        );
    }

    #[test]
    fn a_user_comes_into_being_once_and_goes_once() {
        let mut catalog = Catalog::default();
        let mut operation = |request: &AlterUser| {
            let (decided, change) = alter(&catalog, request).map_err(|refusal| refusal.reason)?;
            assert_eq!(decided, Decided::Valid);
            if let Some(change) = &change {
                catalog.apply(&Record::decode(&change.encode()).unwrap());
            }
            Ok(change.is_some())
        };
        assert_eq!(operation(&ann(true, login("one"))), Ok(true));
        assert_eq!(operation(&ann(true, login("one"))), Ok(false), "asked again because the answer was lost");
        assert_eq!(operation(&ann(true, login("two"))), Err(Reason::UserExists));
        assert_eq!(operation(&ann(false, login("two"))), Ok(true));
        let gone = vec![(Mechanism::Sha256, None)];
        assert_eq!(operation(&ann(false, vec![(Mechanism::Sha512, None)])), Err(Reason::UnknownUser));
        assert_eq!(operation(&ann(false, gone.clone())), Ok(true));
        assert_eq!(operation(&ann(false, gone.clone())), Err(Reason::UnknownUser));
        let once_more = AlterUser { must_exist: false, ..ann(false, gone) };
        assert_eq!(operation(&once_more), Ok(false), "for who may ask twice");
        assert_eq!(catalog.users().count(), 0);
        assert_eq!(catalog.level(), Level::USERS);
    }

    #[test]
    fn the_last_who_may_do_everything_goes_last() {
        let mut catalog = Catalog::default();
        let set = |name: &str, is_super| Record::SetUser {
            name: name.to_owned(),
            user: User {
                is_super,
                logins: login("one").into_iter().map(|(of, kept)| (of, kept.unwrap())).collect(),
            },
            secret: Secret::default(),
        };
        let gone = AlterUser { is_super: Some(false), ..ann(false, vec![(Mechanism::Sha256, None)]) };
        catalog.apply(&set("ann", true));
        assert!(alter(&catalog, &gone).is_ok(), "nobody is left behind");
        catalog.apply(&set("bob", false));
        assert_eq!(alter(&catalog, &gone).unwrap_err().reason, Reason::InvalidRequest);
        catalog.apply(&set("bob", true));
        assert!(alter(&catalog, &gone).is_ok());
    }

    #[test]
    fn names_are_text() {
        let catalog = Catalog::default();
        let reason = |request: &AlterUser| alter(&catalog, request).unwrap_err().reason;
        for name in ["", "a\nb", "ann ", " ann", &"a".repeat(NAME_BYTES_MAX + 1)] {
            let request = AlterUser { name: name.to_owned(), ..ann(true, login("one")) };
            assert_eq!(reason(&request), Reason::InvalidRequest, "{name:?}");
        }
    }
}
