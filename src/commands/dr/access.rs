//! A drill for real copies no users or ACLs to the primary, so it has to look after those that are changed on the standby meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_access::permissions::{Acl, Kind, Operation};
use ringmain_admin::documents::mirror::printable;
use ringmain_client::Client;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::collections::SortedSet;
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

/// The changes of the standby's users and ACLs since its promotion.
pub(super) struct AccessChanges {
    at_promotion: BTreeSet<String>,
    /// The ACLs at the last look.
    acls: SortedSet<Acl>,
    changes: Vec<String>,
}

impl AccessChanges {
    pub(super) async fn since_now(standby: &Client) -> Result<Self, Failure> {
        let acls = acls(standby).await?;
        Ok(Self { at_promotion: entries(standby, &acls).await?, acls, changes: Vec::new() })
    }

    /// Repeats on the primary what has closed topics to readers since the last look. Their records are about to be copied there.
    async fn repeat_revocations(&mut self, reversal: &Reversal) -> Result<(), Failure> {
        if !reversal.suspended_access().is_some_and(|it| it.copies_access) {
            return Ok(());
        }
        let current = acls(&reversal.new).await?;
        let on_reading = |acl: &&Acl| {
            acl.kind == Kind::Topic && [Operation::Read, Operation::All].contains(&acl.operation)
        };
        let denials =
            Vec::from_iter(current.difference(&self.acls).filter(on_reading).filter(|acl| !acl.is_allowed));
        let grants =
            Vec::from_iter(self.acls.difference(&current).filter(on_reading).filter(|acl| acl.is_allowed));
        let page = |acls: &[&Acl]| acls.iter().map(|acl| acl.entry()).collect::<Vec<AclEntry>>();
        for add in denials.chunks(CHANGED_MAX).map(page) {
            reversal.old.alter_acls(AlterAclsRequest { add, ..AlterAclsRequest::default() }).await?;
        }
        for remove in grants.chunks(CHANGED_MAX).map(page) {
            reversal.old.alter_acls(AlterAclsRequest { remove, ..AlterAclsRequest::default() }).await?;
        }
        self.changes.extend(denials.iter().map(|acl| format!("added ACL {acl}")));
        self.changes.extend(grants.iter().map(|acl| format!("removed ACL {acl}")));
        self.acls = current;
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
        self.changes.extend(self.at_promotion.difference(&current).map(|entry| format!("removed {entry}")));
        self.changes.extend(current.difference(&self.at_promotion).map(|entry| format!("added {entry}")));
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
            "repeat on the primary what was done on the standby, of which it only got what closes topics to readers: {}",
            printable(&changes.join("; "))
        )))
    }
}
