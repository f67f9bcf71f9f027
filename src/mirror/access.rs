//! Copies ACLs and quotas. A mirror removes only those that it has copied.

use ringmain_access::permissions::{Acl, AlterAcls};
use ringmain_access::quotas::{AlterQuota, Entity, Quotas};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::{Mirror, MirrorChange};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use ringmain_wire::kafka::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use ringmain_wire::kafka::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ringmain_wire::native::permissions::AclEntry;

use crate::admin::some_of;
use crate::connection::check;
use crate::source::{Client, Metadata};
use crate::{Result, Service};

/// Kafka's codes for a filter that matches anything, a prefixed resource, and an ACL that allows.
const ANY: i8 = 1;
const PREFIXED: i8 = 4;
const ALLOW: i8 = 3;
const ACLS_PER_COMMAND: usize = 200;

impl Service<'_> {
    /// Returns the commands that bring ACLs and quotas up to date, and adds `notes` on what is left out.
    pub(crate) async fn plan_access(
        &self,
        client: &mut Client,
        name: &str,
        metadata: &Metadata,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Command>> {
        let acls = self.source_acls(client, metadata, notes).await?;
        let quotas = self.source_quotas(client, metadata, notes).await?;
        let request = DescribeUserScramCredentialsRequest { users: None };
        let reply = client.send(self.host, &metadata.origin, &request).await?;
        let users: DescribeUserScramCredentialsResponse<'_> = reply.decode()?;

        let (catalog, none) = (self.host.catalog(), Mirror::default());
        let users = users
            .results
            .iter()
            .map(|result| &result.user)
            .filter(|user| catalog.users().get(user).is_none());
        let users: Vec<_> = users.collect();
        notes.extend(
            (!users.is_empty())
                .then(|| format!("passwords are not copied; create these users here: {}", some_of(&users))),
        );
        let mirror = catalog.mirrors().by_name.get(name).unwrap_or(&none);
        let mut commands =
            acls.map(|acls| plan_acls(&catalog, name, &mirror.acls, &acls)).unwrap_or_default();
        commands.extend(plan_quotas(&catalog, name, &mirror.quotas, &quotas));
        Ok(commands)
    }

    /// Returns `None` if the source has no authorizer.
    async fn source_acls(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        notes: &mut Vec<String>,
    ) -> Result<Option<SortedSet<Acl>>> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let reply = client.send(self.host, &metadata.origin, &request).await?;
        let response: DescribeAclsResponse<'_> = reply.decode()?;
        if response.error_code == ErrorCode::SecurityDisabled {
            return Ok(None);
        }
        check(response.error_code, "its ACLs")?;
        let (mut acls, mut unsupported) = (SortedSet::new(), Vec::new());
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
                Ok(acl) => drop(acls.replace(acl)),
                // Without it, the other ACLs could grant what the source denies.
                Err(problem) if acl.permission_type != ALLOW => {
                    return Err(format!("an ACL that denies {} is not supported: {problem}", acl.principal));
                }
                Err(problem) => {
                    unsupported.push(format!("{} on {} ({problem})", acl.principal, resource.resource_name));
                }
            }
        }
        notes.extend(
            (!unsupported.is_empty())
                .then(|| format!("these ACLs are not supported: {}", some_of(&unsupported))),
        );
        Ok(Some(acls))
    }

    async fn source_quotas(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        notes: &mut Vec<String>,
    ) -> Result<Quotas> {
        let reply = client.send(self.host, &metadata.origin, &DescribeClientQuotasRequest::default()).await?;
        let response: DescribeClientQuotasResponse<'_> = reply.decode()?;
        check(response.error_code, "its quotas")?;
        let (mut quotas, mut unsupported) = (Quotas::default(), SortedSet::new());
        for entry in response.entries.iter().flatten() {
            let entity = Entity::parse(
                entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref())),
            );
            for value in &entry.values {
                match entity
                    .clone()
                    .and_then(|entity| AlterQuota::new(entity, [(&*value.key, Some(value.value))]))
                {
                    Ok(change) => quotas.alter(&change),
                    Err(problem) => drop(unsupported.replace(problem)),
                }
            }
        }
        notes.extend(unsupported.into_iter().map(|problem| format!("a quota is not supported: {problem}")));
        Ok(quotas)
    }
}

/// Each step is recorded before it is made, or undone before that is recorded, so that an interruption leaves nothing behind.
fn plan_acls(
    catalog: &Catalog,
    name: &str,
    copied: &SortedSet<Acl>,
    source: &SortedSet<Acl>,
) -> Vec<Command> {
    let mut missing: Vec<Acl> = source
        .iter()
        .filter(|acl| !copied.contains(acl) || !catalog.permissions().has(acl))
        .cloned()
        .collect();
    let mut stale: Vec<Acl> = copied.difference(source).cloned().collect();
    // No state in between may allow more than the source does.
    missing.sort_by_key(|acl| acl.is_allowed);
    stale.sort_by_key(|acl| !acl.is_allowed);
    let (denials, grants) = missing.split_at(missing.partition_point(|acl| !acl.is_allowed));
    let track = |add: &[Acl], remove: &[Acl]| {
        let [add, remove] = [add, remove].map(|acls| acls.iter().map(Acl::entry).collect());
        MirrorChange::TrackAcls { mirror: name.to_owned(), add, remove }.into_command()
    };
    let alter = |add: &[Acl], remove: &[Acl]| {
        Command::AlterAcls(AlterAcls { add: add.to_vec(), remove: remove.to_vec(), trial: None })
    };
    let add = |acls: &[Acl]| [track(acls, &[]), alter(acls, &[])];
    let removals = stale.chunks(ACLS_PER_COMMAND).flat_map(|acls| [alter(&[], acls), track(&[], acls)]);
    denials
        .chunks(ACLS_PER_COMMAND)
        .flat_map(add)
        .chain(removals)
        .chain(grants.chunks(ACLS_PER_COMMAND).flat_map(add))
        .collect()
}

fn plan_quotas(catalog: &Catalog, name: &str, copied: &Quotas, source: &Quotas) -> Vec<Command> {
    let entities: SortedSet<&Entity> =
        copied.after(None).chain(source.after(None)).map(|(entity, _)| entity).collect();
    let mut commands = Vec::new();
    for entity in entities {
        let removed = copied.values(entity).map(|(key, _)| (key, None));
        let values: SortedMap<_, _> =
            removed.chain(source.values(entity).map(|(key, rate)| (key, Some(rate)))).collect();
        let entry = ringmain_access::quotas::entry(entity, values.into_iter());
        let changes = |quotas: &Quotas| {
            let mut change = AlterQuota::parse(&entry).ok()?;
            change.retain_changes(quotas);
            let is_needed = change.values().next().is_some();
            is_needed.then_some(change)
        };
        commands.extend(changes(catalog.quotas()).map(Command::AlterQuota));
        commands.extend(changes(copied).map(|_| {
            MirrorChange::TrackQuota { mirror: name.to_owned(), change: entry.clone() }.into_command()
        }));
    }
    commands
}
