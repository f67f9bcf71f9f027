//! Reads the source's ACLs and users, and decides which topics the ACLs may reach.

use std::rc::Rc;

use ringmain_access::permissions::{self, Acl, Kind, USER, further_shared_grants};
use ringmain_access::quotas::Quotas;
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_acls::AclState;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use ringmain_wire::kafka::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ringmain_wire::native::mirror::MISSING_USERS;
use ringmain_wire::native::permissions::AclEntry;

use crate::acls::AclMemory;
use crate::admin::some_of;
use crate::connection::check;
use crate::moved::Moved;
use crate::scope::{Limits, Scope, for_each_of, with_prefix};
use crate::service::{local_name, source_name};
use crate::source::{Client, Metadata};
use crate::topics::Plan;
use crate::{Result, Service, gate, namesakes, quotas};

/// Kafka's codes for a filter that matches anything, a prefixed resource, and an ACL that allows.
const ANY: i8 = 1;
const PREFIXED: i8 = 4;
const ALLOW: i8 = 3;

const NOT_GRANTED: &str = "no ACL of the source allows applications these topics; those that rely on allow.everyone.if.no.acl.found need ACLs here";
const COPIES_DENIED: &str = "these ACLs keep users who have lost a topic only at the source from its copies, and stay after their promotion";
const UNCOMPARED: &str = "these topics have failing or stopped partitions, and may have records that the source has lost, so its ACLs open them to no further readers";
const NOT_INHERITED: &str = "this cluster has security.acl_inheritance=off, so dead letters and other copies are open to those who may not read their originals";
const NOT_ENFORCED: &str = "this cluster does not enforce ACLs, so all its clients can read the copies; that needs --auth required, and `ringmain acl trial off` if a trial is on";

pub(crate) fn all_acls() -> DescribeAclsRequest<'static> {
    DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

/// The ACLs of a source.
#[derive(Default)]
pub(crate) struct SourceAcls {
    pub(crate) supported: SortedSet<Acl>,
    unsupported_grants: Vec<String>,
    unsupported_denial: Option<String>,
}

impl Service<'_> {
    /// Returns whether the source's ACLs were derived from this cluster's.
    pub(crate) fn is_reversed(&self, mirror: &Mirror) -> bool {
        mirror.options.adopts_acls && !self.mirror(&mirror.spec.name).is_ok_and(|it| it.has_only_drills)
    }

    /// Returns the commands that bring ACLs and quotas up to date, and adds `notes` on what is left out.
    pub(crate) async fn plan_access(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        (metadata, plan): (&Metadata, &Plan),
        memory: &mut AclMemory,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Command>> {
        memory.uncompared = self.find_uncompared(mirror, metadata, &memory.uncompared).await;
        let (name, acls) = (&mirror.spec.name, self.source_acls(client, metadata, memory, notes).await?);
        let acls: Option<SortedSet<Acl>> =
            acls.map(|acls| acls.into_iter().map(|acl| with_prefix(acl, &mirror.options.prefix)).collect());
        let planned: SortedSet<String> = plan.topics.iter().map(|name| local_name(mirror, name)).collect();
        let role = self.host.node.role().await;
        memory.accepts_tokens = role.accepts_tokens;
        notes.extend(
            acls.as_ref().and_then(|acls| describe_enforcement(mirror, acls, &planned, role.enforces_acls)),
        );
        let has_copies = !plan.originals.is_empty() && acls.is_some();
        notes.extend((has_copies && !self.host.catalog().inherits_acls()).then(|| NOT_INHERITED.to_owned()));
        let taken = namesakes::taken_names(&self.host.catalog(), mirror, &plan.originals);
        let scope = if mirror.options.copies_all_acls {
            Scope::Everything
        } else if mirror.options.is_for_all_topics(&mirror.spec.topics) {
            Scope::all_but_own(&self.host.catalog(), mirror, acls.as_ref().unwrap_or(&SortedSet::new()))
        } else {
            let mut topics = planned.clone();
            topics.extend(self.host.catalog().topics_of_mirror(name).map(|(topic, _)| topic.name.clone()));
            topics.extend(self.host.catalog().failed_over_topics(name).cloned());
            let mut groups = SortedSet::new();
            if acls.iter().flatten().any(|acl| acl.kind == Kind::Group) {
                // The ACLs on topics must not wait for a coordinator.
                match self.groups_of(client, mirror, metadata, &topics).await {
                    Ok(found) => groups = found,
                    Err(error) => notes.push(format!("the ACLs of new groups are not copied: {error}")),
                }
            }
            Scope::Limited(Limits {
                journals: topics
                    .iter()
                    .filter(|name| self.host.catalog().is_journal(name))
                    .cloned()
                    .collect(),
                detached: plan.detached.difference(&planned).cloned().collect(),
                topics,
                groups,
                originals: plan.originals.keys().filter(|name| !taken.contains_key(*name)).cloned().collect(),
                is_reversed: self.is_reversed(mirror),
            })
        };
        // With a prefix, this cluster has clients of its own.
        let quotas = if mirror.options.prefix.is_empty() {
            self.source_quotas(client, metadata, notes).await?
        } else {
            Quotas::default()
        };
        let copied_users = Filter::of_users(mirror)?;
        let request = DescribeUserScramCredentialsRequest { users: None };
        let reply = client.send(self.host, &metadata.origin, &request).await?;
        let users: DescribeUserScramCredentialsResponse<'_> = reply.decode()?;

        let catalog = self.host.catalog();
        memory.opening.clear();
        if let (Scope::Limited(limits), Some(source)) = (&scope, &acls)
            && limits.is_reversed
        {
            let new = planned
                .difference(&limits.journals)
                .filter(|it| catalog.by_name(it).is_none())
                .cloned()
                .collect();
            memory.opening =
                further_shared_grants(source, &catalog.permissions().iter().cloned().collect(), &new);
        }
        let known = users.results.iter().map(|it| &*it.user);
        memory.unknown_users = namesakes::unknown_users(&catalog, known, acls.iter().flatten());
        let is_for_one_user =
            |acl: &Acl| acl.principal.strip_prefix(USER).is_some_and(|name| name != permissions::ANY);
        let is_by_user = matches!(scope, Scope::Limited(_))
            && acls.iter().flatten().next().is_some()
            && acls.iter().flatten().all(is_for_one_user);
        let users = users
            .results
            .iter()
            .map(|result| &result.user)
            .filter(|user| catalog.users().get(user).is_none() && !copied_users.matches(user))
            // The source's other users have no business with a limited mirror's topics.
            .filter(|user| !is_by_user || catalog.permissions().of_user(user).next().is_some())
            .filter(|user| mirror.spec.source.login.as_ref().is_none_or(|login| login.user != **user));
        let users: Vec<_> = users.collect();
        notes.extend((!users.is_empty()).then(|| format!("{MISSING_USERS}: {}", some_of(&users))));
        let mut attached: SortedSet<&str> = planned.iter().map(|name| &**name).collect();
        let (mut followed, mut detached) = (planned.clone(), SortedSet::new());
        for (topic, mirrored) in catalog.topics_of_mirror(name) {
            if namesakes::is_attached(mirror, metadata, topic, mirrored) {
                followed.insert(topic.name.clone());
                attached.extend(topic.originals().chain([&*topic.name]));
            } else {
                detached.insert(topic.name.clone());
            }
        }
        let is_open = |name: &str| followed.contains(name) && !memory.uncompared.contains(name);
        for topic in memory.uncompared.iter().filter_map(|name| catalog.by_name(name)) {
            let names = topic.originals().chain([&*topic.name]);
            detached.extend(names.filter(|name| !is_open(name)).map(str::to_owned));
        }
        if acls.is_some() && !memory.uncompared.is_empty() {
            notes.push(format!("{UNCOMPARED}: {}", some_of(&Vec::from_iter(&memory.uncompared))));
        }
        detached.extend(catalog.failed_over_topics(name).filter(|it| !planned.contains(*it)).cloned());
        if let Scope::Limited(limits) = &scope {
            detached.extend(limits.detached.iter().filter(|it| !attached.contains(it.as_str())).cloned());
        }
        // Records stay under the ACLs of their former names in the trash, and when they come back under another.
        let trashed = catalog
            .stored_topics()
            .filter(|topic| catalog.trashed_at(topic.id).is_some())
            .map(|topic| &*topic.name);
        let former = trashed.chain(catalog.stored_topics().flat_map(Topic::originals));
        detached.extend(
            former
                .filter(|name| {
                    !attached.contains(name) && !metadata.topics.contains_key(source_name(mirror, name))
                })
                .map(str::to_owned),
        );
        let tracked = catalog.mirrors().by_name.get(name).map(|it| &it.acls);
        let is_removed = |acl: &Acl| tracked.and_then(|it| it.get(acl)) == Some(&AclState::Removed);
        let plan = |mut source: SortedSet<Acl>| {
            let moved = Moved::of(&catalog, name, &followed);
            let mut denials = moved.deny_copies(&source, (&catalog, name), &followed, &plan.originals);
            denials.extend(namesakes::move_denials(&source, &taken));
            let added = Vec::from_iter(denials.difference(&source).filter(|acl| !is_removed(acl)));
            notes.extend((!added.is_empty()).then(|| format!("{COPIES_DENIED}: {}", some_of(&added))));
            source.extend(denials);
            memory.plan(&catalog, name, &source, (&scope, &followed, &detached), self.host.now().mono, notes)
        };
        let mut commands = namesakes::protect_copies(&catalog, mirror, metadata, &planned);
        commands.extend(acls.into_iter().flat_map(plan));
        commands.extend(quotas::plan(&catalog, mirror, &quotas, notes));
        Ok(commands)
    }

    /// Submits the commands of [`Self::plan_access`]. Before any of them allows more, topics inherit what they did when the ACLs were read,
    /// and the logins end that had ended by then. If those cannot be copied, only revocations are, and the reason is returned.
    pub(crate) async fn apply_access(
        &self,
        client: &mut Client,
        (mirror, metadata): (&Mirror, &Metadata),
        (plan, memory): (&mut Plan, &mut AclMemory),
        commands: Vec<Command>,
    ) -> Result<Option<String>> {
        let mut has_inherited = false;
        for command in commands {
            let allows_more = matches!(&command, Command::AlterAcls(it)
                if it.add.iter().any(|acl| acl.is_allowed) || it.remove.iter().any(|acl| !acl.is_allowed || acl.membership().is_some()));
            if allows_more && !core::mem::replace(&mut has_inherited, true) {
                // The settings in `plan` are older than the ACLs.
                for (topic, alter) in self.plan_topics(client, mirror, metadata).await?.commands {
                    if matches!(&alter, Command::Alter(it) if it.changes_originals()) {
                        self.submit_audited(mirror, alter).await?;
                        plan.commands.retain(|(name, it)| *name != topic || !matches!(it, Command::Alter(_)));
                    }
                }
                if gate::has_users(&self.host.catalog(), mirror)
                    && let Err(problem) = self.copy_users(client, mirror, metadata, &[]).await
                {
                    memory.has_stale_users = true;
                    let revocations =
                        self.plan_access(client, mirror, (metadata, plan), memory, &mut Vec::new()).await;
                    memory.has_stale_users = false;
                    for command in revocations? {
                        self.submit_audited(mirror, command).await?;
                    }
                    return Ok(Some(problem));
                }
            }
            self.submit_audited(mirror, command).await?;
        }
        Ok(None)
    }

    /// Returns the source's groups that have offsets in `topics`, which are local names.
    async fn groups_of(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        topics: &SortedSet<String>,
    ) -> Result<SortedSet<String>> {
        let topics = metadata.topics.keys().filter(|name| topics.contains(&local_name(mirror, name)));
        // The topics may not exist here yet, and their ids do not matter.
        let partitions =
            topics.flat_map(|name| metadata.partitions(name)).map(|name| (name, PartitionId::METADATA));
        let groups =
            self.source_groups(client, mirror, metadata, &partitions.collect(), false).await?.into_iter();
        Ok(groups.map(|group| group.offsets).filter(|it| !it.offsets.is_empty()).map(|it| it.group).collect())
    }

    /// Returns the source's supported ACLs, and reports the others.
    async fn source_acls(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        memory: &mut AclMemory,
        notes: &mut Vec<String>,
    ) -> Result<Option<SortedSet<Acl>>> {
        memory.unsupported_denial = None;
        let Some(acls) = self.describe_acls(client, &metadata.origin).await? else { return Ok(None) };
        let SourceAcls { supported, unsupported_grants: grants, unsupported_denial } = acls;
        memory.unsupported_denial = unsupported_denial;
        notes.extend(
            (!grants.is_empty()).then(|| format!("these ACLs are not supported: {}", some_of(&grants))),
        );
        Ok(Some(supported))
    }

    /// Returns `None` if the source has no authorizer.
    pub(crate) async fn describe_acls(
        &self,
        client: &mut Client,
        address: &Rc<str>,
    ) -> Result<Option<SourceAcls>> {
        let reply = client.send(self.host, address, &all_acls()).await?;
        let response: DescribeAclsResponse<'_> = reply.decode()?;
        if response.error_code == ErrorCode::SecurityDisabled {
            return Ok(None);
        }
        check(response.error_code, "its ACLs")?;
        let mut acls = SourceAcls::default();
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
            match parsed.and_then(|acl| acl.check().map(|()| acl)) {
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
        Ok(Some(acls))
    }
}

/// Says how this cluster lets other clients use `topics` than a source with these `acls` may.
fn describe_enforcement(
    mirror: &Mirror,
    acls: &SortedSet<Acl>,
    topics: &SortedSet<String>,
    is_enforced: bool,
) -> Option<String> {
    if !is_enforced {
        return (!acls.is_empty() || mirror.spec.source.login.is_some()).then(|| NOT_ENFORCED.to_owned());
    }
    let login = namesakes::login(mirror);
    let grants = acls
        .iter()
        .filter(|acl| acl.is_allowed && acl.kind == Kind::Topic && Some(&acl.principal) != login.as_ref());
    let granted: SortedSet<String> =
        grants.flat_map(|acl| for_each_of(acl, topics)).map(|acl| acl.name).collect();
    let others = Vec::from_iter(topics.difference(&granted));
    (!others.is_empty()).then(|| format!("{NOT_GRANTED}: {}", some_of(&others)))
}
