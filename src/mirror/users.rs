//! Copies users with their credentials from a Ringmain source.
//!
//! A user is the mirror's for as long as it has a fingerprint that the mirror has recorded. Each change is recorded before it is made, so an
//! interruption leaves the user the mirror's, and any change by somebody else makes it this cluster's own.

use std::rc::Rc;

use ringmain_access::permissions::{Acl, AlterAcls, USER};
use ringmain_access::user_export::{
    self, CREDENTIALS, FINGERPRINT, IS_SUPER, NAMES, PASSWORDLESS, fingerprint,
};
use ringmain_access::users::{AlterUser, User};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::{Mirror, SOURCE_CLUSTER};
use ringmain_metadata::mirror_acls::AclState;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
};
use ringmain_wire::kafka::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ringmain_wire::native::mirror::MISSING_USERS;
use ringmain_wire::scram::Mechanism;

use crate::admin::some_of;
use crate::connection::check;
use crate::source::{Client, Metadata};
use crate::topics::value_of;
use crate::{Result, Service};

const USERS_PER_REQUEST: usize = 500;
const REVIVED: &str = "these users are not copied, because the source has returned to passwords that were changed or deleted; set new ones there";

/// The changes that bring a mirror's users up to date.
#[derive(Default)]
pub(crate) struct Plan {
    /// The users to create or replace, with their local fingerprints.
    pub(crate) copy: SortedMap<String, String>,
    delete: Vec<String>,
    /// Those of them that the source has deleted. The others are merely no longer copied, and keep their rights here.
    revoke: SortedSet<String>,
    /// The users that stay as they are, with the fingerprints to record.
    track: Vec<(String, Vec<String>)>,
}

impl Plan {
    /// Returns whether it does more than create users.
    pub(crate) fn changes_existing(&self) -> bool {
        !self.delete.is_empty() || !self.track.is_empty() || self.copy.values().any(|local| !local.is_empty())
    }

    /// Returns the users to create.
    pub(crate) fn new_users(&self) -> Vec<&str> {
        self.copy.iter().filter(|(_, local)| local.is_empty()).map(|(name, _)| &**name).collect()
    }
}

/// Fails if one source could choose the name of a user here to whom the ACLs of another grant rights.
pub(crate) fn check_namesakes(catalog: &Catalog, mirror: &Mirror) -> Result<()> {
    let is_pattern = |it: &Mirror| {
        let is_name =
            |name: &str| name.trim().replace("\\.", ".").chars().all(|it| !"*+?|[]{}()\\".contains(it));
        it.options.users.as_ref().is_some_and(|users| !users.split(',').all(is_name))
    };
    let others = catalog.mirrors().by_name.values().filter(|it| it.spec.name != mirror.spec.name);
    let mut others = others.filter(|it| it.cluster != mirror.cluster && !it.is_promoted);
    match others.find(|it| is_pattern(it) && mirror.follows_acls() || is_pattern(mirror) && it.follows_acls())
    {
        Some(other) => Err(format!(
            "mirror {:?} has another source, and a user of one source would get the rights of its namesake at the other; spell out every name in --users",
            other.spec.name
        )),
        None => Ok(()),
    }
}

/// Returns the commands that take its rights from the name of a user that the source has deleted, as `user delete` would.
pub(crate) fn revocation(catalog: &Catalog, user: &str) -> Vec<Command> {
    let AlterAcls { add, remove, .. } = catalog.permissions().revocation(user, false);
    let adding = |acls: &[Acl]| AlterAcls { add: acls.to_vec(), ..AlterAcls::default() };
    let removing = |acls: &[Acl]| AlterAcls { remove: acls.to_vec(), ..AlterAcls::default() };
    let steps = add.chunks(CHANGED_MAX).map(adding).chain(remove.chunks(CHANGED_MAX).map(removing));
    steps.map(Command::AlterAcls).collect()
}

pub(crate) fn problem(error: &str) -> String {
    format!(
        "users are not copied: {error}; that needs a Ringmain source, and a login with `alter` on its cluster"
    )
}

/// Compares the local users with the fingerprints of the `wanted` ones. Also returns those that stay different.
fn plan(
    catalog: &Catalog,
    mirror: &Mirror,
    filter: &Filter,
    wanted: &SortedMap<String, String>,
) -> (Plan, Vec<String>) {
    let none = Mirror::default();
    let Mirror { users: own, acls, .. } = catalog.mirrors().by_name.get(&mirror.spec.name).unwrap_or(&none);
    let left = catalog.mirrors().left_users.get(&mirror.cluster).into_iter().flatten();
    let left = left.filter(|(name, known)| {
        filter.matches(name) && known.contains(&fingerprint(catalog.users().get(name)))
    });
    let tracked: SortedMap<&String, &Vec<String>> = left.chain(own).collect();
    // Somebody may log in under such a name with a token or a certificate.
    let own_grants = catalog
        .permissions()
        .iter()
        .filter(|acl| acl.is_allowed && acls.get(acl) != Some(&AclState::Present));
    let has_own_rights: SortedSet<&str> = own_grants
        .filter_map(|acl| acl.membership().map(|(_, user)| user).or(acl.principal.strip_prefix(USER)))
        .collect();
    let (mut plan, mut kept) = (Plan::default(), Vec::new());
    for name in wanted.keys().chain(tracked.keys().copied()).collect::<SortedSet<_>>() {
        let (local, recorded) = (fingerprint(catalog.users().get(name)), tracked.get(&name).copied());
        let is_copy = recorded.is_some_and(|recorded| recorded.contains(&local));
        let is_free = recorded.is_none()
            && local.is_empty()
            && (filter.spells_out(name) || !has_own_rights.contains(&**name));
        match wanted.get(name) {
            Some(source) if *source == local && (is_copy || mirror.options.adopts_acls) => {
                let settled = vec![local];
                plan.track.extend((own.get(name) != Some(&settled)).then(|| (name.clone(), settled)));
            }
            Some(_) if is_copy || is_free => drop(plan.copy.insert(name.clone(), local)),
            Some(_) => kept.push(name.clone()),
            None if is_copy && !local.is_empty() => plan.delete.push(name.clone()),
            None => plan.track.push((name.clone(), Vec::new())),
        }
    }
    (plan, kept)
}

/// Returns the `wanted` users that are what they were before a change or a deletion, as after a restore of the source. They would read
/// the later records that only this cluster has. Nothing else need show that the source has gone back. A user that may only be
/// losing a password, or the status of a super user, is left out.
fn revived(catalog: &Catalog, mirror: &Mirror, wanted: &SortedMap<String, String>) -> Vec<String> {
    let Some(stored) = catalog.mirrors().by_name.get(&mirror.spec.name) else { return Vec::new() };
    let is_revived = |(user, former): &(&String, &Vec<String>)| {
        let local = catalog.users().get(user);
        let without = |user: &User, mechanism| {
            let mut user = user.clone();
            user.logins.remove(&mechanism);
            fingerprint(Some(&user))
        };
        let only_loses = |wanted: &String| {
            local.is_some_and(|it| {
                it.is_super || Mechanism::ALL.into_iter().any(|lost| without(it, lost) == *wanted)
            })
        };
        wanted.get(*user).is_some_and(|it| former.contains(it) && !only_loses(it))
    };
    stored.former_users.iter().filter(is_revived).map(|(user, _)| user.clone()).collect()
}

impl Service<'_> {
    /// Asks the source for some settings of users, and returns what `read` makes of each that exists.
    async fn describe_users<T>(
        &self,
        (client, address): (&mut Client, &Rc<str>),
        names: &[&str],
        keys: &[&str],
        read: impl Fn(&[DescribeConfigsResourceResult<'_>]) -> Option<T>,
    ) -> Result<SortedMap<String, T>> {
        let mut users = SortedMap::new();
        for page in names.chunks(USERS_PER_REQUEST) {
            let resource = |&resource_name| DescribeConfigsResource {
                resource_type: user_export::RESOURCE,
                resource_name,
                configuration_keys: Some(keys.to_vec()),
            };
            let request = DescribeConfigsRequest {
                resources: page.iter().map(resource).collect(),
                ..Default::default()
            };
            let reply = client.send(self.host, address, &request).await?;
            for result in reply.decode::<DescribeConfigsResponse<'_>>()?.results {
                if result.error_code != ErrorCode::ResourceNotFound && page.contains(&&*result.resource_name)
                {
                    check(result.error_code, "their credentials")?;
                    users.insert(
                        result.resource_name.to_string(),
                        read(&result.configs).ok_or("the source's response lacks them")?,
                    );
                }
            }
        }
        Ok(users)
    }

    /// Plans the changes, and adds `notes` on the users that are left out.
    pub(crate) async fn plan_users(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        notes: &mut Vec<String>,
    ) -> Result<Plan> {
        if mirror.options.users.is_none() {
            return Ok(Plan::default());
        }
        let (filter, cluster) = (Filter::of_users(mirror)?, self.host.cluster_id().await?);
        let reply = client
            .send(self.host, &metadata.origin, &DescribeUserScramCredentialsRequest { users: None })
            .await?;
        let listed: DescribeUserScramCredentialsResponse<'_> = reply.decode()?;
        check(listed.error_code, "its users")?;
        let names_of =
            |settings: &[DescribeConfigsResourceResult<'_>]| value_of(settings, NAMES).map(str::to_owned);
        let passwordless =
            self.describe_users((client, &metadata.origin), &[PASSWORDLESS], &[NAMES], names_of).await?;
        let names =
            listed.results.iter().map(|it| &*it.user).chain(passwordless.values().flat_map(|it| it.lines()));
        let existing = SortedSet::from_iter(names);
        let names = Vec::from_iter(existing.iter().copied().filter(|name| filter.matches(name)));
        let summary = |settings: &[DescribeConfigsResourceResult<'_>]| {
            let is_from_here = value_of(settings, SOURCE_CLUSTER) == Some(&cluster);
            Some((
                value_of(settings, FINGERPRINT)?.to_owned(),
                value_of(settings, IS_SUPER)? == "true",
                is_from_here,
            ))
        };
        let (mut wanted, mut unnamed) = (SortedMap::new(), Vec::new());
        for (name, (fingerprint, is_super, is_from_here)) in self
            .describe_users(
                (client, &metadata.origin),
                &names,
                &[FINGERPRINT, IS_SUPER, SOURCE_CLUSTER],
                summary,
            )
            .await?
        {
            if is_super && !filter.spells_out(&name) {
                unnamed.push(name);
            } else if !is_from_here {
                wanted.insert(name, fingerprint);
            }
        }
        let (mut plan, kept) = plan(&self.host.catalog(), mirror, &filter, &wanted);
        plan.revoke = plan.delete.iter().filter(|&name| !existing.contains(name.as_str())).cloned().collect();
        let mut revived = revived(&self.host.catalog(), mirror, &wanted);
        revived
            .retain(|name| listed.results.iter().any(|it| it.user == **name) && plan.copy.contains_key(name));
        plan.copy.retain(|name, _| !revived.contains(name));
        notes.extend((!revived.is_empty()).then(|| format!("{REVIVED}: {}", some_of(&revived))));
        let is_missing = |name: &&String| {
            self.host.catalog().users().get(name).is_none()
                && listed.results.iter().any(|it| it.user == **name)
                && mirror.spec.source.login.as_ref().is_none_or(|it| it.user != **name)
        };
        let lists = [
            (unnamed.iter().chain(&kept).filter(is_missing).cloned().collect(), MISSING_USERS),
            (unnamed, "super users are copied only if --users names them"),
            (
                kept,
                "these users are not copied, because they exist, were deleted or have ACLs in this cluster",
            ),
        ];
        notes.extend(
            lists
                .iter()
                .filter(|(names, _)| !names.is_empty())
                .map(|(names, what)| format!("{what}: {}", some_of(names))),
        );
        Ok(plan)
    }

    /// Brings the existing users up to date, and creates those among `new`, which is sorted. One that fails does not hold up the others.
    pub(crate) async fn copy_users(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        new: &[&str],
    ) -> Result<()> {
        let Plan { mut copy, delete, revoke, track } = self
            .plan_users(client, mirror, metadata, &mut Vec::new())
            .await
            .map_err(|error| problem(&error))?;
        copy.retain(|name, local| !local.is_empty() || new.binary_search(&&**name).is_ok());
        let names: Vec<&str> = copy.keys().map(String::as_str).collect();
        let import = |settings: &[DescribeConfigsResourceResult<'_>]| {
            user_export::import(value_of(settings, CREDENTIALS)?)
        };
        let mut users = self
            .describe_users((client, &metadata.origin), &names, &[CREDENTIALS], import)
            .await
            .map_err(|error| problem(&error))?;
        // It may have become one since the plan.
        let filter = Filter::of_users(mirror)?;
        users.retain(|name, user| !user.is_super || filter.spells_out(name));

        let record = |name: &String, fingerprints| {
            MirrorUpdate::TrackUser { mirror: mirror.spec.name.clone(), user: name.clone(), fingerprints }
                .into_command()
        };
        let set = |name: &String, user: &User, is_new| {
            let logins = Mechanism::ALL
                .into_iter()
                .map(|mechanism| (mechanism, user.logins.get(&mechanism).cloned()))
                .collect();
            let chance = [(); 4].map(|()| self.host.random().to_le_bytes()).concat();
            Command::AlterUser(AlterUser {
                name: name.clone(),
                is_new,
                must_exist: false,
                is_super: Some(user.is_super),
                chance,
                logins,
            })
        };
        let deletions = delete.iter().map(|name| {
            let mut commands =
                if revoke.contains(name) { revocation(&self.host.catalog(), name) } else { Vec::new() };
            commands.extend([set(name, &User::default(), false), record(name, Vec::new())]);
            (name, commands)
        });
        let copies = users.iter().map(|(name, user)| {
            let (old, new) = (copy[name].clone(), fingerprint(Some(user)));
            (
                name,
                vec![
                    record(name, vec![old.clone(), new.clone()]),
                    set(name, user, old.is_empty()),
                    record(name, vec![new]),
                ],
            )
        });
        let records =
            track.iter().map(|(name, fingerprints)| (name, vec![record(name, fingerprints.clone())]));
        let mut outcome = Ok(());
        for (name, commands) in deletions.chain(copies).chain(records) {
            for command in commands {
                if let Err(error) = self.submit_audited(mirror, command).await {
                    outcome = Err(format!("user {name:?} is not kept current: {error}"));
                    break;
                }
            }
        }
        outcome
    }
}
