//! The ListAcls API: lists all ACLs.

use ringmain_access::permissions::{Acl, Force};
use ringmain_coordinators::groups::Allowance;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::incremental_responses::IncrementalResponse;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::permissions::{AclEntry, AclsResponse};

use super::NativeHeader;
use super::registry::apis;

apis! {
    ListAcls => Cluster(Describe), ReadOnly, |host, call| native_list_acls(host, call.from, call.frame);
}

/// The number of ACLs listed per step.
const ACLS_PER_STEP: usize = 4;

/// A response that is being built.
#[derive(Debug)]
struct AclsBuilder {
    context: NativeHeader,
    last: Option<Acl>,
    acls: Vec<AclEntry>,
}

fn native_list_acls(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    host.respond_incrementally(
        from,
        AclsBuilder { context: NativeHeader::of(frame), last: None, acls: Vec::new() },
    )
}

impl IncrementalResponse for AclsBuilder {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        let permissions = host.state.catalog.permissions();
        while left.is_left() {
            left.spend(1);
            let mut last = None;
            for acl in permissions.after(self.last.as_ref()).take(ACLS_PER_STEP) {
                self.acls.push(acl.entry());
                last = Some(acl);
            }
            let Some(last) = last else {
                let (acls, trial) = (core::mem::take(&mut self.acls), permissions.trial());
                let force = Force::of(host.access.login_manager.logins.demand, trial).number();
                return Some(vec![Segment::made(self.context.encode(&AclsResponse { acls, trial, force }))]);
            };
            self.last = Some(last.clone());
        }
        None
    }

    fn bytes(&self) -> usize {
        self.acls.len() * size_of::<AclEntry>()
    }
}
