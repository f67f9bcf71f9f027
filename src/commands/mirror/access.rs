//! The part of `mirror reverse` that finds the rights which were revoked on the promoted cluster.

use ringmain_access::permissions::{ANY, Acl, Kind, Operation, USER};
use ringmain_client::Client;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::native::mirror::PromotedAccess;
use ringmain_wire::native::permissions::AlterAclsRequest;

use super::reverse::Reversal;
use crate::common::Format;
use crate::failure::{Failure, note};

/// Returns all ACLs of a cluster, without those of its mirrors' sources.
pub(crate) async fn acls(client: &Client) -> Result<SortedSet<Acl>, Failure> {
    Ok(client.list_acls().await?.acls.into_iter().flat_map(Acl::parse).collect())
}

impl Reversal {
    /// Returns the ACLs and users that a promoted mirror has brought, and that have been removed since.
    pub(super) async fn removed_access(&self, mirror: &str) -> Result<PromotedAccess, Failure> {
        let (mut access, current) = (self.new.promoted_access(mirror).await?, acls(&self.new).await?);
        access.acls.retain(|entry| Acl::parse(entry.clone()).is_ok_and(|acl| !current.contains(&acl)));
        access.copied_users.retain(|name| !access.users.contains(name));
        Ok(PromotedAccess { users: Vec::new(), topics: Vec::new(), ..access })
    }

    /// A drill copies no users to the primary. So it denies all topics there to those whose logins have ended on the standby.
    pub(super) async fn deny_changed_users(&self, mirror: &str, format: Format) -> Result<(), Failure> {
        let names = async |client: &Client| {
            Ok::<SortedSet<String>, Failure>(
                client.list_users().await?.into_iter().map(|it| it.name).collect(),
            )
        };
        let (here, there) = (names(&self.new).await?, names(&self.old).await?);
        let deleted =
            self.new.promoted_access(mirror).await?.users.into_iter().filter(|it| !here.contains(it));
        let changed =
            SortedSet::from_iter(deleted.chain(self.new.mirror_details(mirror).await?.changed_users));
        let denials = Vec::from_iter(changed.intersection(&there).map(|user| Acl {
            principal: format!("{USER}{user}"),
            kind: Kind::Topic,
            name: ANY.to_owned(),
            is_prefix: false,
            operation: Operation::Read,
            is_allowed: false,
            host: ANY.to_owned(),
        }));
        for page in denials.chunks(CHANGED_MAX) {
            let add = page.iter().map(Acl::entry).collect();
            self.old.alter_acls(AlterAclsRequest { add, ..AlterAclsRequest::default() }).await?;
        }
        for acl in denials {
            note(
                format,
                "acls_added",
                &format!("the user has changed here, so the primary got the ACL: {acl}"),
            );
        }
        Ok(())
    }
}
