//! Tests clusters with authentication and ACLs against nodes that may not know of them: one with an empty disk, one that was away while a
//! user was deleted, and one that is started without `--auth`. No node may execute a request that the cluster has forbidden.
//!
//! Authentication is optional and ACLs are enforced. The ACLs allow everything that the run's other clients need, so those clients show
//! that ordinary requests succeed while nodes are fenced.

use ringmain_access::login::Demand;
use ringmain_access::scram::Credentials;
use ringmain_access::users::kept_of;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::CreateTopicRequest;
use ringmain_wire::native::permissions::{AclEntry, AlterAclsRequest};
use ringmain_wire::native::users::{AlterUserRequest, LoginChange};
use ringmain_wire::scram::Mechanism;

use super::plan::{Fault, Plan};
use super::probes::{PASSWORD, Purpose, SCRAM_SHA_256};
use super::{NODES, Step, World};
use crate::checker::Violation;
use crate::{MILLISECOND, SECOND};

/// The topic that no client may create.
const FORBIDDEN: &str = "forbidden";
/// Coverage labels for a rejected probe.
pub(super) const REFUSED: &str = "forbidden request refused";
pub(super) const USER_REFUSED: &str = "deleted user refused";

/// The purpose of a probe.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// ACLs can be enforced only in a cluster that has a super user.
    SuperUser,
    Permissions,
    /// An unauthenticated client tries to create the forbidden topic.
    Forbidden,
    /// The user with this number is created. Then `victim` is away for `time`, and disconnected for a while after that.
    CreateUser {
        number: u64,
        victim: usize,
        time: u64,
    },
    DeleteUser {
        number: u64,
        victim: usize,
        time: u64,
    },
    /// The user logs in after the deletion was acknowledged, and lists the users.
    DeletedUser {
        number: u64,
    },
}

fn name_of(number: u64) -> String {
    format!("user-{number}")
}

impl Plan {
    /// Returns whether the cluster uses authentication. A cluster that grows from a single node does not, because without `--auth` that
    /// node would rightly be open.
    fn has_logins(&self) -> bool {
        let needs_logins = |fault: &Fault| {
            matches!(fault, Fault::StartEmptyAndCutOff | Fault::DeleteUserWhileAway | Fault::StartWithoutAuth)
        };
        self.growth.is_none() && self.transactions.is_none() && self.faults.iter().any(needs_logins)
    }

    /// Returns the `--auth` mode that a node is started with.
    pub(super) fn auth_of(&self, node: NodeId) -> Demand {
        if self.has_logins() && self.without_auth != Some(node) { Demand::Optional } else { Demand::Off }
    }
}

impl World {
    /// Sets up the ACLs before any fault is injected.
    pub(super) fn begin_access(&mut self) {
        if self.plan.has_logins() {
            self.set_up(2 * SECOND, Stage::SuperUser);
        }
    }

    fn set_up(&mut self, delay: u64, stage: Stage) {
        let (to, purpose) = ((self.random.below(NODES as u64) as usize, None), Purpose::Access(stage));
        if matches!(stage, Stage::SuperUser) {
            let request =
                AlterUserRequest { name: "root".to_owned(), is_super: Some(true), ..Default::default() };
            return self.probe(delay, to, (Api::AlterUser, &request), purpose);
        }
        // Kafka's codes for the resource types and operations.
        let (topic, cluster, all, alter) = (2, 4, 2, 7);
        let acl = |kind, name: &str, operation, is_allowed| AclEntry {
            principal: "User:*".to_owned(),
            kind,
            name: name.to_owned(),
            is_prefix: false,
            operation,
            is_allowed,
            host: "*".to_owned(),
        };
        let add = vec![
            acl(topic, "*", all, true),
            acl(cluster, "kafka-cluster", alter, true),
            acl(topic, FORBIDDEN, all, false),
        ];
        let request = AlterAclsRequest { add, remove: Vec::new(), trial: Some(false) };
        self.probe(delay, to, (Api::AlterAcls, &request), purpose);
    }

    /// Restarts the node with an empty disk. It reaches its peers slightly later than its clients reach it.
    pub(super) fn start_empty_and_cut_off(&mut self, node: usize) {
        if self.probes.has_permissions && self.may_lose(node) {
            self.strike(Fault::ReplaceDisk, node, node, 20 * MILLISECOND);
            self.strike(Fault::Isolate, node, node, 300 * MILLISECOND);
            self.try_forbidden(node, 0);
        }
    }

    /// Starts the node without `--auth` from now on. Only one node does this, because authentication is off once all nodes do.
    pub(super) fn start_without_auth(&mut self, node: usize, time: u64) {
        let id = NodeId(node as u32 + 1);
        if self.probes.has_permissions && *self.plan.without_auth.get_or_insert(id) == id {
            self.strike(Fault::Kill, node, node, time);
            self.try_forbidden(node, time);
        }
    }

    fn try_forbidden(&mut self, node: usize, from: u64) {
        let request = CreateTopicRequest::new(FORBIDDEN, 1);
        for delay in [30, 100, 200, 400, 800, 1_600].map(|after| from + after * MILLISECOND) {
            self.probe(delay, (node, None), (Api::CreateTopic, &request), Purpose::Access(Stage::Forbidden));
        }
    }

    /// Creates a user through `other`, and deletes it there while `victim` is down or disconnected.
    pub(super) fn delete_user_while_away(&mut self, victim: usize, other: usize, time: u64) {
        if self.probes.has_permissions {
            let number = self.probes.next_number();
            let credentials = Credentials::of_password(Mechanism::Sha256, PASSWORD, b"salt".to_vec(), 4_096);
            self.alter_user(
                0,
                other,
                number,
                credentials.as_ref(),
                Stage::CreateUser { number, victim, time },
            );
        }
    }

    fn alter_user(
        &mut self,
        delay: u64,
        node: usize,
        number: u64,
        password: Option<&Credentials>,
        stage: Stage,
    ) {
        let logins = vec![LoginChange { mechanism: SCRAM_SHA_256, kept: password.map(kept_of) }];
        let request = AlterUserRequest { name: name_of(number), logins, ..Default::default() };
        self.probe(delay, (node, None), (Api::AlterUser, &request), Purpose::Access(stage));
    }

    pub(super) fn before_access_probe(&mut self, stage: Stage) {
        if let Stage::DeleteUser { victim, time, .. } = stage
            && self.may_inject_fault_now()
        {
            if self.random.chance(500) {
                self.strike(Fault::Kill, victim, victim, time / 4);
            }
            self.strike(Fault::Isolate, victim, victim, time + 3 * SECOND);
        }
    }

    pub(super) fn evaluate_access_probe(&mut self, node: usize, stage: Stage, is_carried_out: bool) -> Step {
        let breach =
            |what: String| Err(Violation { invariant: "access", what: format!("node {} {what}", node + 1) });
        match (stage, is_carried_out) {
            (Stage::SuperUser | Stage::Permissions, false) if self.is_active() => {
                self.set_up(100 * MILLISECOND, stage);
            }
            (Stage::SuperUser, true) => self.set_up(0, Stage::Permissions),
            (Stage::Permissions, true) => self.probes.has_permissions = true,
            (Stage::CreateUser { number, victim, time }, true) => {
                self.alter_user(
                    300 * MILLISECOND,
                    node,
                    number,
                    None,
                    Stage::DeleteUser { number, victim, time },
                );
            }
            (Stage::DeleteUser { number, victim, .. }, true) => {
                let (name, purpose) = (name_of(number), Purpose::Access(Stage::DeletedUser { number }));
                for delay in [0, 500, 1_500].map(|after| after * MILLISECOND) {
                    self.probe(delay, (victim, Some(&name)), (Api::ListUsers, &()), purpose);
                }
            }
            (Stage::Forbidden, true) => {
                return breach("has created a topic that nobody may create".to_owned());
            }
            (Stage::DeletedUser { number }, true) => {
                return breach(format!("serves {} after its deletion was acknowledged", name_of(number)));
            }
            (Stage::Forbidden, false) => self.report(REFUSED, [node as u64 + 1, 0, 0]),
            (Stage::DeletedUser { .. }, false) => self.report(USER_REFUSED, [node as u64 + 1, 0, 0]),
            (_, false) => {}
        }
        Ok(())
    }
}

#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
pub(super) mod checks {
    use super::*;
    use crate::cluster::probes::assert_survives;

    pub fn a_node_with_an_empty_disk_permits_nothing_that_the_cluster_forbids() {
        assert_survives(Fault::StartEmptyAndCutOff, REFUSED);
    }

    pub fn a_node_that_was_away_serves_no_deleted_user() {
        assert_survives(Fault::DeleteUserWhileAway, USER_REFUSED);
    }

    pub fn a_node_without_auth_enforces_the_permissions_of_its_cluster() {
        assert_survives(Fault::StartWithoutAuth, REFUSED);
    }
}
