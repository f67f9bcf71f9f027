//! The part of `mirror reverse` that takes rights away on the old primary, which the reverse mirror would not.

use ringmain_access::permissions::{ANY, Acl, Force, Kind, Operation, denials_to_keep};
use ringmain_client::{Client, TopicSummary};
use ringmain_metadata::config::{ACL_INHERIT_FROM, originals};
use ringmain_metadata::inherited_acls::for_earlier_records;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::mirror::{MirrorRequest, MirrorStatus};
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};
use ringmain_wire::plural::counted;

use super::reverse::Reversal;
use crate::common::Format;
use crate::failure::{Failure, note};

/// Returns all ACLs of a cluster.
pub(crate) async fn acls(client: &Client) -> Result<SortedSet<Acl>, Failure> {
    Ok(client.list_acls().await?.acls.into_iter().flat_map(Acl::parse).collect())
}

/// Returns whether one of `acls` allows on a topic what `acl` does.
fn is_granted(acls: &SortedSet<Acl>, acl: &Acl, topic: &str) -> bool {
    acls.iter().any(|it| {
        (it.is_allowed, &it.principal, &it.host) == (true, &acl.principal, &acl.host)
            && [acl.operation, Operation::All].contains(&it.operation)
            && it.is_for_topic(topic)
    })
}

impl Reversal {
    /// Removes the ACLs that only the old primary has, and keeps the records that only it has closed.
    pub(super) async fn prepare_acls(
        &self,
        status: &MirrorStatus,
        (existing, detached): (&[TopicSummary], &[(TopicId, TopicId)]),
        format: Format,
    ) -> Result<(), Failure> {
        let (before, promoted) = (acls(&self.old).await?, acls(&self.new).await?);
        let is_mirrored = |name: &String| status.topics.iter().any(|topic| topic.name == *name);
        let trash = Vec::from_iter(self.old.list_deleted_topics().await?.into_iter().map(|it| it.topic));
        let mut trashed: SortedSet<String> = trash.iter().map(|it| it.name.clone()).collect();
        // The promoted cluster may have deleted these topics, and its revocations apply all the same.
        let detached: SortedSet<TopicId> = detached.iter().map(|&(id, _)| id).collect();
        let unnamed = trash.iter().filter(|it| existing.iter().all(|other| other.name != it.name));
        let detached: SortedSet<&String> = existing
            .iter()
            .chain(unnamed)
            .filter(|it| detached.contains(&it.id))
            .map(|it| &it.name)
            .collect();
        let was_mirrored = |name: &String| is_mirrored(name) || detached.contains(name);
        let mut own = trashed.clone();
        for topic in existing.iter().filter(|topic| !is_mirrored(&topic.name)) {
            let configs = self.old.describe_topic(&topic.name).await?.configs;
            let inherited =
                configs.iter().find(|entry| entry.key == ACL_INHERIT_FROM).map(|entry| &entry.value);
            own.extend(originals::names(inherited).chain([&*topic.name]).map(str::to_owned));
        }
        // Topics that were created since the promotion are about to be mirrored.
        let copied = self.dry_run(status).await?.topics;
        let followed = self
            .old
            .mirror(MirrorRequest::Status(None))
            .await?
            .into_iter()
            .filter(|it| it.name == status.name)
            .flat_map(|it| it.topics);
        let followed: SortedSet<String> =
            copied.into_iter().chain(followed).map(|topic| topic.name).collect();
        own.retain(|name| !is_mirrored(name) && !followed.contains(name));
        // The reverse mirror takes these names, so the trash has to be kept closed under others.
        trashed.retain(|name| !own.contains(name));
        own.extend(trashed.iter().map(|name| originals::qualified(name)));

        let is_limited = self.options.limits_acls(&status.pattern);
        let is_removed =
            |acl: &&Acl| match (acl.kind == Kind::Topic && !acl.is_prefix && acl.name != ANY, is_limited) {
                // The mirror has copied no others. The wider ACLs that stay must not lose the denials that limit them.
                (is_literal, true) => {
                    is_literal
                        && acl.is_allowed
                        && was_mirrored(&acl.name)
                        && !is_granted(&promoted, acl, &acl.name)
                }
                // A topic in the trash may inherit from any name.
                (true, false) if acl.is_allowed => was_mirrored(&acl.name) || !own.contains(&acl.name),
                (true, false) => is_mirrored(&acl.name),
                (false, false) => true,
            };
        let mut removed: SortedSet<Acl> = before.difference(&promoted).filter(is_removed).cloned().collect();
        // A cluster without authentication shows no mirror its ACLs, so the absence of one is no decision to remove it.
        if self.old.list_acls().await?.force == Force::Open.number() {
            removed.clear();
        }
        let names_own = |acl: &&Acl| acl.kind == Kind::Topic && !acl.is_prefix && own.contains(&acl.name);
        let added = promoted.iter().filter(|acl| !is_limited && !names_own(acl));
        let after = before.difference(&removed).chain(added).cloned().collect();
        let mut add = denials_to_keep(&before, &after, &own);
        add.extend(removed.iter().flat_map(|acl| for_earlier_records(acl, &trashed)));
        let add: Vec<AclEntry> = add.iter().map(Acl::entry).collect();
        if !add.is_empty() {
            let message =
                format!("added {} for records that only the old primary has", counted(add.len(), "deny ACL"));
            for add in add.chunks(CHANGED_MAX).map(<[_]>::to_vec) {
                self.old.alter_acls(AlterAclsRequest { add, ..AlterAclsRequest::default() }).await?;
            }
            note(format, "acls_added", &message);
        }
        if !removed.is_empty() {
            // The denials go last, so that no state in between allows more.
            let mut entries: Vec<AclEntry> = removed.iter().map(Acl::entry).collect();
            entries.sort_by_key(|acl| !acl.is_allowed);
            for remove in entries.chunks(CHANGED_MAX).map(<[_]>::to_vec) {
                self.old.alter_acls(AlterAclsRequest { remove, ..AlterAclsRequest::default() }).await?;
            }
            note(
                format,
                "acls_removed",
                &format!("removed {} that only the old primary had", counted(removed.len(), "ACL")),
            );
        }
        Ok(())
    }
}
