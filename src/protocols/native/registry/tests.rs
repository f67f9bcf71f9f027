use ringmain_node::host::audit::testing::{CLUSTER, add_second_node, lines_after_hanging_up};
use ringmain_node::host::testing::{TestNode, request};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, Offset, PartitionIndex};
use ringmain_wire::native::backups::BackupRequest;
use ringmain_wire::native::drain::DrainRequest;
use ringmain_wire::native::frame::{self, Body};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, DeleteGroupRequest, DeleteOffsetsRequest, GroupCaller, GroupOffset, GroupPartition,
    GroupProtocol, JoinGroupRequest, LeaveGroupRequest, LeavingGroupMember,
};
use ringmain_wire::native::layout::{DecommissionRequest, PartitionMove, ReassignRequest, RecoverRequest};
use ringmain_wire::native::messages::{
    AddPartitionsRequest, AlterTopicRequest, ConfigEntry, CreateTopicRequest, DeleteTopicRequest,
};
use ringmain_wire::native::mirror::CreateMirrorRequest;
use ringmain_wire::native::permissions::AlterAclsRequest;
use ringmain_wire::native::queues::{QueueAction, QueueGroupRequest};
use ringmain_wire::native::quotas::{QuotaEntry, QuotaLimit, QuotaSubject};
use ringmain_wire::native::schemas::RegistryRequest;
use ringmain_wire::native::settings::SettingOverride;
use ringmain_wire::native::storage::StorageRequest;
use ringmain_wire::native::transactions::{
    AbortTransactionRequest, CommitInTransactionRequest, InitTransactionsRequest, ListTransactionsRequest,
    ListTransactionsResponse,
};
use ringmain_wire::native::trash::{PurgeTopicRequest, UndeleteTopicRequest};
use ringmain_wire::native::users::{AlterUserRequest, DeleteUserRequest};

use super::*;

/// A node whose clients connect to its second shard, so that the controller's decision takes more than one iteration.
struct Audited {
    node: TestNode,
    tried: SortedSet<Api>,
}

impl Audited {
    fn lines(&mut self, api: Api, body: &impl Body) -> Vec<String> {
        let connection = self.node.greet(1);
        lines_after_hanging_up(&mut self.node, connection, &request(api, body, &[]))
    }

    #[track_caller]
    fn expect(&mut self, api: Api, body: &impl Body, change: &str) {
        assert_eq!(self.lines(api, body), [format!("changed: {change}")], "{api}");
        self.tried.insert(api);
    }

    fn topics(&mut self) {
        let name = || "orders".to_owned();
        let create = CreateTopicRequest::new("orders", 1);
        let validate = CreateTopicRequest { validate_only: true, ..create.clone() };
        assert_eq!(self.lines(Api::CreateTopic, &validate), [""; 0]);
        self.expect(Api::CreateTopic, &create, r#"topic "orders" created"#);
        assert_eq!(self.lines(Api::CreateTopic, &create), [""; 0], "it exists");
        self.expect(
            Api::CreateTopicWithReplicas,
            &CreateTopicRequest::new("old", 1),
            r#"topic "old" created"#,
        );
        ringmain_node::host::set_metadata_retention(self.node.shard_mut(0), core::time::Duration::MAX, 0);
        let id = self.node.shard(0).catalog().by_name("old").unwrap().id;
        self.expect(
            Api::DeleteTopic,
            &DeleteTopicRequest { name: "old".to_owned() },
            r#"topic "old" deleted"#,
        );
        let undelete = UndeleteTopicRequest { id, name: "new".to_owned() };
        self.expect(
            Api::UndeleteTopic,
            &undelete,
            &format!(
                r#"topic "old" ({id}) undeleted as "new"; it inherits the ACLs of "old", and is closed"#
            ),
        );
        self.lines(Api::DeleteTopic, &DeleteTopicRequest { name: "new".to_owned() });
        self.expect(
            Api::PurgeTopic,
            &PurgeTopicRequest { id },
            &format!(r#"topic "new" ({id}) purged from the trash"#),
        );
        let set = vec![ConfigEntry { key: "retention.ms".to_owned(), value: "5000".to_owned() }];
        let alter = AlterTopicRequest { name: name(), set, unset: Vec::new() };
        self.expect(Api::AlterTopic, &alter, r#"settings of topic "orders": retention.ms"#);
        let add = AddPartitionsRequest { name: name(), partitions: 2 };
        self.expect(Api::AddPartitions, &add, r#"topic "orders" has 2 partitions"#);
    }

    fn groups(&mut self) {
        let group = || "billing".to_owned();
        self.expect(Api::CommitOffsets, &commit(), r#"offsets of group "billing" set: "orders"/0 to 7"#);
        let partitions = vec![GroupPartition { topic: "orders".to_owned(), partition: PartitionIndex(0) }];
        let losses = ringmain_wire::native::groups::AcknowledgeLossesRequest {
            group: group(),
            partitions: partitions.clone(),
        };
        self.expect(
            Api::AcknowledgeLosses,
            &losses,
            r#"lost records of group "billing" acknowledged: "orders"/0"#,
        );
        let delete = DeleteOffsetsRequest { group: group(), partitions };
        self.expect(Api::DeleteOffsets, &delete, r#"offsets of group "billing" deleted: "orders"/0"#);
        let instance = Some("one".to_owned());
        let join = JoinGroupRequest {
            group: group(),
            instance: instance.clone(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![GroupProtocol { name: "range".to_owned(), metadata: Vec::new() }],
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            ..Default::default()
        };
        assert_eq!(self.lines(Api::JoinGroup, &join), [""; 0]);
        let members = vec![LeavingGroupMember { instance, ..Default::default() }];
        let leave = LeaveGroupRequest { group: group(), members };
        self.expect(Api::LeaveGroup, &leave, r#"members of group "billing" removed: "one""#);
        self.lines(Api::CommitOffsets, &commit());
        self.expect(Api::DeleteGroup, &DeleteGroupRequest { group: group() }, r#"group "billing" deleted"#);
        let partition =
            self.node.shard(0).catalog().by_name("orders").unwrap().partition_ids().next().unwrap();
        let seek = QueueGroupRequest {
            group: "mailers".to_owned(),
            action: QueueAction::AlterOffsets(vec![(partition, Offset(0))]),
        };
        self.expect(Api::QueueGroup, &seek, r#"offsets of share group "mailers" set: "orders"/0 to 0"#);
    }

    fn transactions(&mut self) {
        let id = || "payer".to_owned();
        let init = InitTransactionsRequest { id: id(), timeout_ms: 60_000 };
        assert_eq!(
            self.lines(Api::InitTransactions, &init),
            [""; 0],
            "it only creates the coordinators' topic"
        );
        self.expect(Api::InitTransactions, &init, r#"transactional id "payer" taken over"#);
        let connection = self.node.greet(1);
        self.node.take_sent(connection);
        let list = ListTransactionsRequest { id: Some(id()), only_open: false };
        self.node.send(connection, &request(Api::ListTransactions, &list, &[]));
        let sent = self.node.take_sent(connection);
        let (response, _) = frame::split(&sent, u32::MAX).unwrap().unwrap();
        let holder = frame::decode::<ListTransactionsResponse>(response.body).unwrap().transactions[0].holder;
        let offsets = CommitInTransactionRequest { id: id(), holder, commit: commit() };
        self.expect(Api::CommitInTransaction, &offsets, r#"offsets of group "billing" set: "orders"/0 to 7"#);
        let abort = AbortTransactionRequest { id: id() };
        self.expect(Api::AbortTransaction, &abort, r#"transaction of "payer" aborted"#);
        assert_eq!(self.lines(Api::AbortTransaction, &abort), [""; 0], "none is open");
    }

    fn access(&mut self) {
        let user = AlterUserRequest { name: "bob".to_owned(), is_super: Some(true), ..Default::default() };
        self.expect(Api::AlterUser, &user, r#"user "bob" may do everything"#);
        self.lines(Api::AlterUser, &AlterUserRequest { name: "eve".to_owned(), ..user });
        let deletion = DeleteUserRequest { name: "eve".to_owned(), lifts_denials: false };
        self.expect(Api::DeleteUser, &deletion, r#"user "eve": passwords removed, user deleted"#);
        let quota = QuotaEntry {
            entity: vec![QuotaSubject { kind: "user".to_owned(), name: Some("bob".to_owned()) }],
            limits: vec![QuotaLimit {
                key: "producer_byte_rate".to_owned(),
                rate_bits: Some(1e6_f64.to_bits()),
            }],
        };
        self.expect(Api::AlterQuota, &quota, r#"quotas of user "bob": producer_byte_rate=1000000"#);
        let level =
            SettingOverride { node: None, key: "log.level".to_owned(), value: Some("warn".to_owned()) };
        self.expect(Api::AlterSettings, &level, "broker settings: log.level=warn for the cluster");
    }

    /// The service never runs here, so the request is still open when the shard stops.
    fn storage(&mut self) {
        let wakers = vec![Box::new(|| ()) as _, Box::new(|| ()) as _];
        let (_node, mut ports) = ringmain_service::NodePort::new(wakers);
        let (_tier, mut tier_ports) = ringmain_tier::ServicePort::new(Default::default(), 2, 0);
        ringmain_node::services::attach(self.node.shard_mut(1), (ports.remove(1), tier_ports.remove(1)));
        self.expect_open(Api::AlterStorage, &StorageRequest::BackUp, "backup made");
        self.expect_open(Api::AlterBackups, &BackupRequest::BackUpFully, "full backup made");
        self.expect_open(Api::CreateMirror, &CreateMirrorRequest::default(), "mirror");
        let delete = RegistryRequest { method: "DELETE".into(), target: "/subjects/a".into(), body: vec![] };
        self.expect_open(Api::SchemaRegistry, &delete, r#"subject "a": deleted"#);
    }

    #[track_caller]
    fn expect_open(&mut self, api: Api, body: &impl Body, change: &str) {
        assert_eq!(self.lines(api, body), [""; 0]);
        ringmain_node::services::fail_admin_requests(self.node.shard_mut(1));
        let lines = ringmain_node::host::audit::testing::take_lines();
        assert!(
            lines.iter().any(|line| line.starts_with(&format!("may have changed: {change}"))),
            "{lines:?}"
        );
        self.tried.insert(api);
    }

    fn layout(&mut self) {
        add_second_node(&mut self.node);
        let nodes = Some(vec![NodeId(2), NodeId(1)]);
        let moves = vec![PartitionMove { topic: "shared".to_owned(), index: PartitionIndex(0), nodes }];
        self.expect(
            Api::Reassign,
            &ReassignRequest { moves, throttle: None },
            "partitions moved: shared/0 to 2,1",
        );
        let stay = DecommissionRequest { node: NodeId(2), stays: true, throttle: None };
        self.expect(Api::Decommission, &stay, "node 2 stays");
        assert_eq!(self.lines(Api::Recover, &RecoverRequest { cluster_id: None }), [""; 0], "a dry run");
        let drain = DrainRequest { node: NodeId(1), is_drained: Some(false) };
        self.expect(Api::Drain, &drain, "drain of node 1 canceled");
        let recover = RecoverRequest { cluster_id: Some(CLUSTER) };
        self.expect(Api::Recover, &recover, "loss of replaced disks accepted");
    }
}

fn commit() -> CommitOffsetsRequest {
    let from = GroupCaller { group: "billing".to_owned(), generation: -1, ..Default::default() };
    let offset = GroupOffset { topic: "orders".to_owned(), offset: Offset(7), ..Default::default() };
    CommitOffsetsRequest { from, offsets: vec![offset] }
}

#[test]
fn every_audited_api_writes_its_line_even_if_the_client_disconnects() {
    let mut audited = Audited { node: crate::testing::audited_node(2), tried: SortedSet::new() };
    audited.topics();
    audited.groups();
    audited.transactions();
    audited.access();
    audited.storage();
    audited.layout();
    let enforce = AlterAclsRequest { trial: Some(false), ..Default::default() };
    audited.expect(Api::AlterAcls, &enforce, "permissions: trial off");
    let registered = Api::ALL.iter().copied().filter(|&api| row(api).impact == Impact::Audited);
    assert_eq!(audited.tried, registered.collect());
}
