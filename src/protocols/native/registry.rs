//! The handler of each native API, the permission that it requires, and whether it is audited. Each file of handlers declares its rows with
//! [`apis`]. The crate does not compile unless every API has exactly one.

use ringmain_access::permissions::Operation;
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::Impact;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::native::frame::{Api, Frame};

/// The permission that an API needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequiredPermission {
    /// No permission.
    Nothing,
    /// This operation on the cluster.
    Cluster(Operation),
    /// Depends on the resources that the request names; the handler checks it.
    Named,
}

/// A request that has passed the checks of its row.
pub(super) struct Call<'a> {
    pub(super) now: Now,
    pub(super) from: &'a Requester,
    pub(super) frame: &'a Frame<'a>,
    pub(super) api: Api,
    pub(super) effects: &'a mut Effects<Mail>,
}

/// The declaration of an API.
pub(super) struct Row {
    pub(super) api: Api,
    pub(super) permission: RequiredPermission,
    pub(super) impact: Impact,
    pub(super) handle: fn(&mut ShardHost, Call<'_>) -> Flow,
}

/// Declares the APIs of a file, each as `API => PERMISSION, IMPACT, HANDLER;`.
macro_rules! apis {
    ($($api:ident => $permission:ident $(($operation:ident))?, $impact:ident, $handle:expr;)*) => {
        pub(super) const APIS: &[super::registry::Row] = &[$(super::registry::Row {
            api: ringmain_wire::native::frame::Api::$api,
            permission: super::registry::RequiredPermission::$permission $((ringmain_access::permissions::Operation::$operation))?,
            impact: ringmain_node::host::audit::Impact::$impact,
            handle: $handle,
        }),*];
    };
}
pub(super) use apis;

const FILES: &[&[Row]] = &[
    super::fetch::APIS,
    super::groups::APIS,
    super::hello::APIS,
    super::hot::APIS,
    super::keys::APIS,
    super::layout::APIS,
    super::list_acls::APIS,
    super::list_offsets::APIS,
    super::list_topics::APIS,
    super::login::APIS,
    super::metadata::APIS,
    super::permissions::APIS,
    super::produce::APIS,
    super::producer::APIS,
    super::queues::APIS,
    super::quotas::APIS,
    super::retention::APIS,
    super::schemas::APIS,
    super::settings::APIS,
    super::stats::APIS,
    super::status::APIS,
    super::storage::APIS,
    super::topics::APIS,
    super::traffic::APIS,
    super::transactions::APIS,
    super::trash::APIS,
    super::users::APIS,
    super::impersonation::APIS,
];

/// The rows, by the number of their API.
const ROWS: [&Row; Api::ALL.len()] = {
    let (mut rows, mut is_declared) = ([&FILES[0][0]; Api::ALL.len()], [false; Api::ALL.len()]);
    let (mut files, mut count) = (FILES, 0);
    while let [file, later_files @ ..] = files {
        let mut left = *file;
        while let [row, later @ ..] = left {
            let number = row.api.number() as usize;
            assert!(!is_declared[number], "an API has two rows");
            if let RequiredPermission::Cluster(operation) = row.permission {
                assert!(
                    !operation.is_administrative() || matches!(row.impact, Impact::Audited),
                    "a change is not audited"
                );
            }
            (rows[number], is_declared[number], left, count) = (row, true, later, count + 1);
        }
        files = later_files;
    }
    assert!(count == rows.len(), "an API has no row");
    rows
};

pub(super) const fn row(api: Api) -> &'static Row {
    ROWS[api.number() as usize]
}

#[cfg(test)]
mod tests;
