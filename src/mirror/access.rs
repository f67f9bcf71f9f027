//! Reads the source's ACLs, and keeps the mirror's [set](ringmain_metadata::acl_sets) equal to them.

use std::rc::Rc;

use ringmain_access::permissions::{
    self, Acl, AlterAcls, Kind, Operation, Permissions, USER, without_memberships,
};
use ringmain_metadata::acl_import::{for_each_of, further_rights, with_prefix};
use ringmain_metadata::acl_sets::GroupTopic;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, TopicId};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use ringmain_wire::kafka::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ringmain_wire::native::mirror::MISSING_USERS;
use ringmain_wire::native::permissions::AclEntry;

use crate::admin::some_of;
use crate::connection::check;
use crate::service::local_name;
use crate::source::{Client, Metadata};
use crate::topics::Plan;
use crate::{Result, Service, gate, users};

/// Kafka's codes for a filter that matches anything, a prefixed resource, and an ACL that allows.
const ANY: i8 = 1;
const PREFIXED: i8 = 4;
const ALLOW: i8 = 3;

const HIDDEN_REMEDY: &str =
    "the mirror's user needs `describe` on the cluster that it reads, unless the mirror has --no-access";
const NOT_GRANTED: &str = "no ACL of the source allows applications these topics; those that rely on allow.everyone.if.no.acl.found need ACLs here";
const UNCOMPARED: &str = "these topics are failing, and may have records that the source has lost, so its ACLs open them to no further readers";
const NOT_FINAL: &str = "the source's ACLs for these topics are copied once this cluster's upgrade is final";
const NOT_INHERITED: &str = "this cluster has security.acl_inheritance=off, so dead letters and other copies are open to those who may not read their originals";
const NOT_ENFORCED: &str = "this cluster does not enforce ACLs, so all its clients can read the copies; that needs --auth required, and `ringmain acl trial off` if a trial is on";

/// The ACLs and users of a source.
#[derive(Default)]
pub(crate) struct SourceAcls {
    pub(crate) has_authorizer: bool,
    pub(crate) supported: SortedSet<Acl>,
    unsupported_grants: Vec<String>,
    pub(crate) unsupported_denial: Option<String>,
    /// Those that have passwords.
    users: SortedSet<String>,
}

/// The topics that lack rights which the source has granted, by their local names, and why.
#[derive(Default)]
pub(crate) struct Withheld {
    pub(crate) topics: SortedSet<String>,
    reason: &'static str,
}

impl Withheld {
    pub(crate) fn describe(&self) -> Option<String> {
        (!self.topics.is_empty())
            .then(|| format!("{}: {}", self.reason, some_of(&Vec::from_iter(&self.topics))))
    }
}

impl Service<'_> {
    /// Replaces the mirror's set with the `source`'s ACLs, which are older than the `plan`. Before that allows more, logins end. Where
    /// they cannot, or a topic may not be what it is at the source, only revocations are copied.
    pub(crate) async fn copy_acls(
        &self,
        client: &mut Client,
        (mirror, metadata): (&Mirror, &Metadata),
        (source, plan, withheld): (SourceAcls, &Plan, &mut Withheld),
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let (name, before) = (&mirror.spec.name, core::mem::take(withheld).topics);
        notes.extend(self.describe_gaps(mirror, plan, &source).await?);
        let SourceAcls {
            has_authorizer: true,
            supported: mut acls,
            unsupported_denial: mut problem,
            users,
            ..
        } = source
        else {
            return Ok(());
        };
        users::check_namesakes(&self.host.catalog(), mirror)?;
        if !self.host.catalog().is_upgrade_final() {
            *withheld =
                Withheld { topics: self.compare_copied_acls(mirror, plan, &acls)?, reason: NOT_FINAL };
            return problem.map_or(Ok(()), Err);
        }
        let stored = self
            .host
            .catalog()
            .acl_set(name)
            .map(|it| (it.acls.iter().cloned().collect(), it.groups.clone()));
        let (stored, mut groups): (SortedSet<Acl>, _) = stored.unwrap_or_default();
        if acls.iter().any(|acl| acl.kind == Kind::Group) {
            // The ACLs on topics must not wait for a coordinator.
            match self.groups_of(client, mirror, metadata, plan).await {
                Ok(found) => groups = found,
                Err(error) => {
                    notes.push(format!("the source's ACLs do not apply to its new groups: {error}"));
                }
            }
        }
        let mut widening = if acls == stored { Vec::new() } else { widening(&stored, &acls) };
        // A user whom the source has deleted with its denials has gained nothing there.
        let named = SortedSet::from_iter(without_memberships(&acls).into_iter().map(|acl| acl.principal));
        let is_deleted =
            |user: &str| !users.contains(user) && self.host.catalog().users().get(user).is_some();
        acls.extend(widening.extract_if(.., |acl| {
            !named.contains(&acl.principal) && acl.principal.strip_prefix(USER).is_some_and(is_deleted)
        }));
        let removed = Vec::from_iter(stored.difference(&acls).cloned());
        if !widening.is_empty() {
            let current = client.metadata(self.host, Some(&mirror.cluster)).await?;
            let mut topics = self.find_uncompared(mirror, &current, &before).await;
            topics.extend(plan.outdated.iter().cloned());
            if problem.is_none() && gate::has_users(&self.host.catalog(), mirror) {
                problem = self.copy_users(client, mirror, metadata, &[]).await.err();
            }
            let names = self.host.catalog().names_of(|it| topics.contains(&it.name));
            widening.retain(|acl| {
                let local = with_prefix(acl.clone(), &mirror.options.prefix);
                problem.is_some() || acl.kind == Kind::Topic && for_each_of(&local, &names).next().is_some()
            });
            if !widening.is_empty() {
                (acls, *withheld) = (without_memberships(&acls), Withheld { topics, reason: UNCOMPARED });
            }
            for acl in widening {
                _ = if acl.is_allowed { acls.remove(&acl) } else { acls.insert(acl) };
            }
        }
        self.follow_removals(name, &removed).await?;
        let updates =
            self.host.catalog().mirrors().acl_sets.replacement(name, &acls, &groups, self.host.random() | 1);
        for update in updates {
            self.submit_audited(mirror, update.into_command()).await?;
        }
        problem.map_or(Ok(()), Err)
    }

    /// Has a reversed mirror remove the ACLs here that its source has `removed`, so that they do not return with a failback.
    pub(crate) async fn follow_removals(&self, name: &str, removed: &[Acl]) -> Result<()> {
        let mirror = &self.mirror(name)?;
        let removed = self.host.catalog().removals_to_follow(mirror, removed.iter());
        for remove in removed.chunks(CHANGED_MAX).map(<[_]>::to_vec) {
            self.submit_audited(mirror, Command::AlterAcls(AlterAcls { remove, ..AlterAcls::default() }))
                .await?;
        }
        Ok(())
    }

    /// Until the upgrade is final, the ACLs that release 0.4.0 has copied stand in for the set. Fails if they have readers that the
    /// `source`'s lack. Returns the topics on which the source has further grants.
    fn compare_copied_acls(
        &self,
        mirror: &Mirror,
        plan: &Plan,
        source: &SortedSet<Acl>,
    ) -> Result<SortedSet<String>> {
        let (catalog, mut there) = (self.host.catalog(), Permissions::default());
        let add = source.iter().map(|acl| with_prefix(acl.clone(), &mirror.options.prefix)).collect();
        there.alter(&AlterAcls { add, ..AlterAcls::default() });
        let (here, source) = (catalog.permissions(), there.iter().cloned().collect());
        let topics = SortedSet::from_iter(plan.topics.iter().map(|name| local_name(mirror, name)));
        let mut names = catalog.names_of(|it| topics.contains(&it.name));
        names.extend(topics.iter().cloned());
        let (grants, denials): (Vec<_>, Vec<_>) =
            further_rights(&source, &there, here, &names).into_iter().partition(|acl| acl.is_allowed);
        // The cluster's own grants are meant to add readers.
        let is_copied = |acl: &&Acl| mirror.is_reversed() || catalog.mirrors().copied_acls.contains(*acl);
        let copied = here.iter().filter(|acl| acl.is_allowed).filter(is_copied).cloned().collect();
        let mut revoked = further_rights(&copied, here, &there, &names).into_iter().chain(denials);
        match revoked.find(|acl| acl.operation == Operation::Read) {
            Some(Acl { principal, name, .. }) => Err(format!(
                "{principal} may not read {name:?} at the source, and ACLs are copied only once this cluster's upgrade is final"
            )),
            None => Ok(grants.into_iter().map(|acl| acl.name).filter(|name| topics.contains(name)).collect()),
        }
    }

    /// Returns the source's groups that have offsets in the mirror's topics.
    async fn groups_of(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        plan: &Plan,
    ) -> Result<SortedSet<GroupTopic>> {
        // The topics may not exist here yet, so their positions in the plan stand in for their ids.
        let id =
            |position: u128| PartitionId { topic: TopicId(position.to_be_bytes()), ..PartitionId::METADATA };
        let topics = plan.topics.iter().zip(0..);
        let partitions = topics.flat_map(|(name, at)| metadata.partitions(name).map(move |it| (it, id(at))));
        let mut found = SortedSet::new();
        for group in self.source_groups(client, mirror, metadata, &partitions.collect(), false).await? {
            group.problem.map_or(Ok(()), Err)?;
            let topics = group
                .offsets
                .offsets
                .iter()
                .map(|(id, ..)| &plan.topics[u128::from_be_bytes(id.topic.0) as usize]);
            found.extend(topics.map(|topic| (group.offsets.group.clone(), local_name(mirror, topic))));
        }
        Ok(found)
    }

    /// Returns notes on what keeps this cluster from serving the same clients as the source.
    pub(crate) async fn describe_gaps(
        &self,
        mirror: &Mirror,
        plan: &Plan,
        source: &SourceAcls,
    ) -> Result<Vec<String>> {
        let is_enforced = self.host.node.role().await.enforces_acls;
        let (catalog, login) = (self.host.catalog(), mirror.spec.source.login.as_ref().map(|it| &*it.user));
        let (acls, mut notes) = (without_memberships(&source.supported), Vec::new());
        let mut note = |what: &str, items: Vec<&String>| {
            notes.extend((!items.is_empty()).then(|| format!("{what}: {}", some_of(&items))));
        };
        // The users and roles that may use each of the topics.
        let topics = plan.topics.iter().map(ToString::to_string).collect();
        let grants = acls.iter().filter(|it| it.is_allowed && it.kind == Kind::Topic);
        let grants = grants.filter(|it| login.is_none() || it.principal.strip_prefix(USER) != login);
        let grants = Vec::from_iter(grants.filter(|acl| for_each_of(acl, &topics).next().is_some()));
        let principals = SortedSet::from_iter(
            grants.iter().map(|acl| acl.principal.strip_prefix(USER).unwrap_or(permissions::ANY)),
        );

        let copied = ringmain_metadata::mirror_pattern::Filter::of_users(mirror)?;
        let is_missing =
            |it: &str| catalog.users().get(it).is_none() && !copied.matches(it) && Some(it) != login;
        // The source's other users have no business with the topics of a mirror that has only some.
        let is_open = acls.is_empty()
            || !mirror.options.limits_acls(&mirror.spec.topics)
            || principals.contains(permissions::ANY);
        let users =
            source.users.iter().filter(|it| is_missing(it) && (is_open || principals.contains(it.as_str())));
        note(MISSING_USERS, users.collect());
        if !source.has_authorizer {
            return Ok(notes);
        }
        note("these ACLs are not supported", source.unsupported_grants.iter().collect());
        if is_enforced {
            let patterns = SortedSet::from_iter(
                grants
                    .iter()
                    .map(|&acl| Acl { principal: format!("{USER}{}", permissions::ANY), ..acl.clone() }),
            );
            let granted =
                patterns.iter().flat_map(|acl| for_each_of(acl, &topics)).map(|acl| acl.name).collect();
            note(NOT_GRANTED, topics.difference(&granted).collect());
        } else if !acls.is_empty() || login.is_some() {
            notes.push(NOT_ENFORCED.to_owned());
        }
        notes.extend((plan.has_copies && !catalog.inherits_acls()).then(|| NOT_INHERITED.to_owned()));
        Ok(notes)
    }

    /// Reads the source's ACLs, and then its users.
    pub(crate) async fn read_acls(&self, client: &mut Client, address: &Rc<str>) -> Result<SourceAcls> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let reply = client.send(self.host, address, &request).await?;
        let response: DescribeAclsResponse<'_> = reply.decode()?;
        let has_authorizer = response.error_code != ErrorCode::SecurityDisabled;
        if has_authorizer {
            check(response.error_code, "its ACLs").map_err(|error| format!("{error}; {HIDDEN_REMEDY}"))?;
        }
        let users =
            client.send(self.host, address, &DescribeUserScramCredentialsRequest { users: None }).await?;
        let users = users.decode::<DescribeUserScramCredentialsResponse<'_>>()?.results;
        let users = users.iter().map(|it| it.user.to_string()).collect();
        let mut acls = SourceAcls { has_authorizer, users, ..SourceAcls::default() };
        for (resource, acl) in response
            .resources
            .iter()
            .flat_map(|resource| resource.acls.iter().map(move |acl| (resource, acl)))
        {
            let parsed = Acl::parse(AclEntry {
                principal: acl.principal.to_string(),
                kind: resource.resource_type.cast_unsigned(),
                name: resource.resource_name.to_string(),
                is_prefix: resource.pattern_type == PREFIXED,
                operation: acl.operation.cast_unsigned(),
                is_allowed: acl.permission_type == ALLOW,
                host: acl.host.to_string(),
            });
            match parsed {
                Ok(acl) => drop(acls.supported.replace(acl)),
                Err(problem) if acl.permission_type != ALLOW => {
                    acls.unsupported_denial = Some(format!(
                        "an ACL that denies {} is not supported, so only revocations arrive: {problem}",
                        acl.principal
                    ));
                }
                Err(problem) => {
                    acls.unsupported_grants
                        .push(format!("{} on {} ({problem})", acl.principal, resource.resource_name));
                }
            }
        }
        Ok(acls)
    }
}

/// Returns the grants that users and roles gain from one set to the other, and the denials that they lose.
fn widening(before: &SortedSet<Acl>, after: &SortedSet<Acl>) -> Vec<Acl> {
    let [before, after] = [before, after].map(without_memberships);
    let gained = after.difference(&before).filter(|acl| acl.is_allowed);
    gained.chain(before.difference(&after).filter(|acl| !acl.is_allowed)).cloned().collect()
}
