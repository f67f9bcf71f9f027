//! A drill for real copies no users or ACLs to the primary, so it has to look after those that are changed on the standby meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_access::permissions::{Acl, Force, Kind, Operation, USER, denials_to_keep};
use ringmain_admin::documents::mirror::printable;
use ringmain_client::Client;
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::native::mirror::{MirrorSpec, MirrorStatus};
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};

use super::checks::failed;
use crate::failure::Failure;
use crate::mirror::access::acls;
use crate::mirror::reverse::Reversal;

/// The number of changes that are named.
const LISTED_MAX: usize = 20;
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Fails if a cluster could not keep its users and ACLs through the drill.
pub(super) async fn check_supported(reversal: &Reversal) -> Result<(), Failure> {
    for (client, role) in [(&reversal.new, "standby"), (&reversal.old, "primary")] {
        if reversal.suspended_access().is_some() && !client.has_mirror_options().await {
            return Err(failed(format!(
                "upgrade the {role} first, or the drill would replace the ACLs of both clusters"
            )));
        }
    }
    Ok(())
}

/// Returns the users that no longer are what a mirror has copied.
pub(super) async fn changed_users(client: &Client, mirror: &str) -> Result<BTreeSet<String>, Failure> {
    Ok(client.mirror_details(mirror).await?.changed_users.into_iter().collect())
}

/// Describes each ACL and user of a cluster.
async fn entries(client: &Client, acls: &SortedSet<Acl>) -> Result<BTreeSet<String>, Failure> {
    let users = client.list_users().await?.into_iter();
    let users =
        users.map(|user| format!("{}user {:?}", if user.is_super { "super " } else { "" }, user.name));
    Ok(acls.iter().map(|acl| format!("ACL {acl}")).chain(users).collect())
}

/// What decides who reads the standby's records.
#[derive(Clone, PartialEq, Eq)]
struct Snapshot {
    acls: SortedSet<Acl>,
    /// The topics that go back to the primary.
    topics: SortedSet<String>,
}

impl Snapshot {
    async fn take(standby: &Client, filter: &Filter) -> Result<Self, Failure> {
        let topics = standby.list_topics(false).await?.into_iter().map(|topic| topic.name);
        Ok(Self { topics: topics.filter(|name| filter.matches(name)).collect(), acls: acls(standby).await? })
    }

    /// Returns the deny ACLs for those whom only the `primary` lets read these topics.
    fn further_readers(&self, primary: &SortedSet<Acl>) -> SortedSet<Acl> {
        let denials = denials_to_keep(&self.acls, primary, &self.topics).into_iter().filter(is_on_reading);
        denials.map(|acl| Acl { operation: Operation::Read, ..acl }).collect()
    }
}

fn is_on_reading(acl: &Acl) -> bool {
    acl.kind == Kind::Topic && [Operation::Read, Operation::All].contains(&acl.operation)
}

/// Adds the denials among `acls`, and removes the grants.
async fn revoke(client: &Client, acls: &[&Acl]) -> Result<(), Failure> {
    for page in acls.chunks(CHANGED_MAX) {
        let (remove, add): (Vec<AclEntry>, _) =
            page.iter().map(|acl| acl.entry()).partition(|acl| acl.is_allowed);
        client.alter_acls(AlterAclsRequest { add, remove, ..AlterAclsRequest::default() }).await?;
    }
    Ok(())
}

/// The changes of the standby's users and ACLs since its promotion.
pub(super) struct AccessChanges {
    filter: Filter,
    first_entries: BTreeSet<String>,
    first: Snapshot,
    last: Snapshot,
    changes: Vec<String>,
}

impl AccessChanges {
    pub(super) async fn since_now(standby: &Client, mirror: &MirrorStatus) -> Result<Self, Failure> {
        let spec = MirrorSpec { topics: mirror.pattern.clone(), ..MirrorSpec::default() };
        let options = standby.mirror_details(&mirror.name).await?.options;
        let filter = Filter::of_topics(&Mirror { spec, options, ..Mirror::default() }).map_err(failed)?;
        let first = Snapshot::take(standby, &filter).await?;
        let first_entries = entries(standby, &first.acls).await?;
        Ok(Self { filter, first_entries, last: first.clone(), first, changes: Vec::new() })
    }

    /// Closes topics on the primary as the standby has since the last look. Their records are about to be copied there.
    async fn repeat_revocations(
        &mut self,
        reversal @ Reversal { new, old, source, .. }: &Reversal,
    ) -> Result<(), Failure> {
        let current = Snapshot::take(new, &self.filter).await?;
        if current == self.last
            || !reversal.suspended_access().is_some_and(|it| it.copies_access)
            || new.list_acls().await?.force == Force::Open.number()
        {
            return Ok(());
        }
        let denials = current.acls.difference(&self.last.acls).filter(|acl| !acl.is_allowed);
        let grants = self.last.acls.difference(&current.acls).filter(|acl| acl.is_allowed);
        let repeated = Vec::from_iter(denials.chain(grants).filter(|acl| is_on_reading(acl)));
        revoke(old, &repeated).await?;
        let verb = |acl: &Acl| if acl.is_allowed { "removed" } else { "added" };
        self.changes.extend(repeated.iter().map(|acl| format!("{} ACL {acl}", verb(acl))));

        // That misses the members of roles, grants that the mirror has narrowed, and new topics.
        let (primary, login) =
            (acls(old).await?, source.login.as_ref().map(|it| format!("{USER}{}", it.user)));
        let (earlier, mut denials) =
            (self.first.further_readers(&primary), current.further_readers(&primary));
        denials.retain(|acl| {
            !earlier.contains(acl) && !primary.contains(acl) && Some(&acl.principal) != login.as_ref()
        });
        // A request that is cancelled may still take effect.
        self.changes.extend(denials.iter().map(|acl| format!("the primary got the ACL {acl}")));
        revoke(old, &Vec::from_iter(&denials)).await?;
        self.last = current;
        Ok(())
    }

    /// Runs `work`, and repeats revocations before and during it.
    pub(super) async fn guard<T>(
        &mut self,
        reversal: &Reversal,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        self.repeat_revocations(reversal).await?;
        let repeat = async {
            loop {
                tokio::time::sleep(REPEAT_INTERVAL).await;
                // The next attempt makes up for a failure, and the one in `finish` reports it.
                drop(self.repeat_revocations(reversal).await);
            }
        };
        tokio::select! {
            outcome = Box::pin(work) => outcome,
            never = repeat => never,
        }
    }

    /// Takes a last look, before the standby follows the primary again.
    pub(super) async fn finish(&mut self, reversal: &Reversal) -> Result<(), Failure> {
        self.repeat_revocations(reversal).await?;
        let current = entries(&reversal.new, &acls(&reversal.new).await?).await?;
        self.changes.extend(self.first_entries.difference(&current).map(|entry| format!("removed {entry}")));
        self.changes.extend(current.difference(&self.first_entries).map(|entry| format!("added {entry}")));
        Ok(())
    }

    /// Fails if there were changes, or if there are more [`changed_users`] `after` the drill than `before`.
    pub(super) fn check_none(
        &self,
        before: &BTreeSet<String>,
        after: &BTreeSet<String>,
    ) -> Result<String, Failure> {
        let users = after.difference(before).map(|name| format!("changed user {name:?}"));
        let changes: BTreeSet<String> = self.changes.iter().cloned().chain(users).collect();
        let mut changes = Vec::from_iter(changes);
        if changes.is_empty() {
            return Ok("none was changed on the standby".to_owned());
        }
        if changes.len() > LISTED_MAX {
            let more = changes.drain(LISTED_MAX..).count();
            changes.push(format!("{more} more, which its audit log has"));
        }
        Err(failed(format!(
            "repeat on the primary what was done on the standby: {}",
            printable(&changes.join("; "))
        )))
    }
}
