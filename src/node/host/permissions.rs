//! What the clients of a shard may do. Every protocol asks here before anybody else hears of a request.

pub(crate) mod internal_topics;

use core::fmt::Display;

use ringmain_access::internal_topics::GrantedBy;
use ringmain_access::login::Demand;
use ringmain_access::permissions::{ANY, Acl, Caller, Force, Kind, Operation, Resource, Wish};
use ringmain_access::vouching::KEYS_TOPIC;
use ringmain_metadata::catalog::Catalog;
use ringmain_shard::event::ConnectionId;
use ringmain_wire::native::errors::NOT_PERMITTED;

use super::ShardHost;
use super::audit::Refused;
use super::requester::Requester;
use crate::host::components::{AccessControl, Clients};

/// What decides, as it is now.
#[derive(Clone, Copy)]
pub(crate) struct Judge<'a> {
    catalog: &'a Catalog,
    demand: Demand,
    force: Force,
}

impl<'a> Judge<'a> {
    pub(crate) fn new(catalog: &'a Catalog, demand: Demand) -> Self {
        Self { catalog, demand, force: Force::of(demand, catalog.permissions().trial()) }
    }

    /// Whether nobody can say who he is.
    pub(crate) fn is_without_logins(self) -> bool {
        self.demand == Demand::Off
    }

    /// Whether nobody is asked for permission.
    pub(crate) fn is_open(self) -> bool {
        self.force == Force::Open
    }

    /// Whether permissions refuse anything.
    pub(crate) fn is_strict(self) -> bool {
        self.force == Force::Enforced
    }

    /// Whether permissions allow something, whatever they do on this node: for who has another way to be permitted the same.
    pub(crate) fn allows(self, from: &Requester, operation: Operation, resource: Resource<'_>) -> bool {
        self.is_open() || self.decide(from, operation, resource).0
    }

    /// Whether somebody is to be told of something. What is left out of a list is no refusal.
    pub(crate) fn shows(self, from: &Requester, resource: Resource<'_>) -> bool {
        self.grants(from, Operation::Describe, resource)
    }

    /// Whether somebody may do something, without a word about it.
    pub(crate) fn grants(self, from: &Requester, operation: Operation, resource: Resource<'_>) -> bool {
        !self.is_strict() || self.allows(from, operation, resource)
    }

    /// The same for somebody who is not connected here.
    pub(crate) fn grants_to(self, caller: Caller<'_>, operation: Operation, resource: Resource<'_>) -> bool {
        !self.is_strict() || self.decide_on(caller, operation, resource).0
    }

    /// What is known of topics, users and permissions.
    pub(crate) fn catalog(self) -> &'a Catalog {
        self.catalog
    }

    fn decide(
        self,
        from: &Requester,
        operation: Operation,
        resource: Resource<'_>,
    ) -> (bool, Option<&'a Acl>) {
        if from.is_node_itself && is_for_node(operation, resource) {
            return (true, None);
        }
        self.decide_on(caller(from), operation, resource)
    }

    fn decide_on(
        self,
        caller: Caller<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> (bool, Option<&'a Acl>) {
        if self.is_above(caller) {
            return (true, None);
        }
        match self.catalog.permissions().judge(caller, operation, resource) {
            (true, Some(acl)) if !GrantedBy::of(operation, resource).accepts(acl, resource) => (false, None),
            decided => decided,
        }
    }

    fn is_above(self, caller: Caller<'_>) -> bool {
        let user = caller.user.and_then(|name| self.catalog.users().get(name));
        user.is_some_and(|user| user.is_super)
    }
}

/// Whether the node does that by itself: it looks at everything for its metrics, and keeps which requests over HTTP it has carried out.
fn is_for_node(operation: Operation, resource: Resource<'_>) -> bool {
    matches!(operation, Operation::Describe | Operation::Read | Operation::IdempotentWrite)
        || resource == Resource::topic(KEYS_TOPIC)
}

fn caller(from: &Requester) -> Caller<'_> {
    Caller { user: from.user.as_deref(), address: from.address() }
}

impl ShardHost {
    /// Who decides.
    pub(crate) fn judge(&self) -> Judge<'_> {
        Judge::new(&self.state.catalog, self.access.login_desk.logins.demand)
    }

    /// Whether a client may do something. `api` is what it has asked with, for the log.
    pub(crate) fn permits(
        &self,
        from: &Requester,
        api: &dyn Display,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let judge = self.judge();
        if judge.is_open() {
            return true;
        }
        let (is_allowed, by) = judge.decide(from, operation, resource);
        is_allowed
            || self.access.is_only_told(
                judge,
                from,
                api,
                Wish::new(from.user.as_deref(), operation, resource),
                by,
            )
    }

    /// Whether there may be something of a kind that a client may do that with.
    pub(crate) fn permits_anywhere(
        &self,
        from: &Requester,
        api: &dyn Display,
        operation: Operation,
        kind: Kind,
    ) -> bool {
        let judge = self.judge();
        if judge.is_open() || judge.is_above(caller(from)) {
            return true;
        }
        let is_allowed = self.state.catalog.permissions().allow_anywhere(caller(from), operation, kind);
        let wish = || Wish::new(from.user.as_deref(), operation, Resource { kind, name: ANY });
        is_allowed || self.access.is_only_told(judge, from, api, wish(), None)
    }

    /// Whether a client may create a topic of that name.
    pub(crate) fn permits_topic(&self, from: &Requester, api: &dyn Display, name: &str) -> bool {
        self.judge().allows(from, Operation::Create, Resource::CLUSTER)
            || self.permits(from, api, Operation::Create, Resource::topic(name))
    }

    /// Whether a client may produce each record once.
    pub(crate) fn permits_producer(&self, from: &Requester, api: &dyn Display) -> bool {
        self.judge().allows(from, Operation::IdempotentWrite, Resource::CLUSTER)
            || self.permits_anywhere(from, api, Operation::Write, Kind::Topic)
    }
}

impl AccessControl {
    /// Writes a refusal down; whether that is all that becomes of it.
    fn is_only_told(
        &self,
        judge: Judge<'_>,
        from: &Requester,
        api: &dyn Display,
        wish: Wish,
        by: Option<&Acl>,
    ) -> bool {
        let is_trial = judge.force == Force::Trial;
        self.audit.note(|| Refused {
            wish,
            address: from.address(),
            api: api.to_string(),
            by: by.map(ToString::to_string),
            is_trial,
        });
        is_trial
    }
}

impl Clients {
    /// Who is at the other end of a connection, to tell what may be shown to him of an answer.
    pub(crate) fn requester(&self, connection: ConnectionId) -> Option<&Requester> {
        self.connections.get(&connection).map(super::connection::Connection::client)
    }
}

/// What a client is told that may not do something.
pub(crate) fn words(from: &Requester, operation: Operation, resource: Resource<'_>) -> String {
    let wish = Wish::new(from.user.as_deref(), operation, resource);
    match wish.command() {
        Some(command) => format!("{NOT_PERMITTED}{wish}; an administrator can permit it with `{command}`"),
        None => format!("{NOT_PERMITTED}{wish}; log in as a user who may"),
    }
}
