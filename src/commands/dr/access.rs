//! A drill for real copies no users or grants to the primary, so it reports those that are changed on the standby meanwhile.

use std::collections::BTreeSet;

use ringmain_admin::documents::mirror::printable;
use ringmain_client::Client;
use ringmain_wire::native::mirror::{COPIED_REVOCATIONS, MirrorStatus};

use super::checks::failed;
use crate::failure::Failure;
use crate::mirror::access::acls;

/// The number of changes that are named.
const LISTED_MAX: usize = 20;

/// Returns the users that no longer are what a mirror has copied.
pub(super) async fn changed_users(client: &Client, mirror: &str) -> Result<BTreeSet<String>, Failure> {
    Ok(client.mirror_details(mirror).await?.changed_users.into_iter().collect())
}

/// Describes each ACL and user of a cluster.
async fn entries(client: &Client) -> Result<BTreeSet<String>, Failure> {
    let users = client.list_users().await?.into_iter();
    let users =
        users.map(|user| format!("{}user {:?}", if user.is_super { "super " } else { "" }, user.name));
    Ok(acls(client).await?.iter().map(|acl| format!("ACL {acl}")).chain(users).collect())
}

/// The changes of the standby's users and ACLs since its promotion.
pub(super) struct AccessChanges {
    first_entries: BTreeSet<String>,
    changes: Vec<String>,
}

impl AccessChanges {
    pub(super) async fn since_now(standby: &Client) -> Result<Self, Failure> {
        Ok(Self { first_entries: entries(standby).await?, changes: Vec::new() })
    }

    /// Looks for changes before the standby follows the primary again, whose promoted mirror is `returned`.
    pub(super) async fn finish(&mut self, standby: &Client, returned: &MirrorStatus) -> Result<(), Failure> {
        let current = entries(standby).await?;
        self.changes.extend(self.first_entries.difference(&current).map(|entry| format!("removed {entry}")));
        self.changes.extend(current.difference(&self.first_entries).map(|entry| format!("added {entry}")));
        self.changes
            .extend(returned.notes.iter().filter(|note| note.starts_with(COPIED_REVOCATIONS)).cloned());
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
