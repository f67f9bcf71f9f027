//! Tests of the layout as a state machine: requested changes are decided and applied as the controller does it.

use ringmain_wire::ids::{LeaderEpoch, PartitionIndex, TopicId};

use super::deciding::decide;
use super::planning::{plan, unplanned};
use super::*;
use crate::catalog::Record;

const ORDERS: TopicId = TopicId([1; 16]);
const FIRST: PartitionId = PartitionId::new(ORDERS, PartitionIndex(0));

fn nodes(numbers: &[u32]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

fn create(catalog: &mut Catalog, id: TopicId, partitions: u32, replication_factor: u16) {
    let name = format!("topic-{}", id.0[0]);
    catalog.apply(&Record::CreateTopic {
        id,
        name,
        partitions,
        replication_factor,
        configs: Vec::new(),
        assignment: None,
    });
}

fn found(catalog: &mut Catalog, count: u32) {
    let members = (1..=count).map(|node| ReplicaId { node: NodeId(node), copy: u64::from(node) << 32 });
    catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members: members.collect() });
}

/// Creates a catalog with `count` nodes and one partition on the first three.
fn cluster(count: u32) -> Catalog {
    let mut catalog = Catalog::default();
    found(&mut catalog, count);
    create(&mut catalog, ORDERS, 1, 3);
    catalog
}

/// Decides and applies a layout change. Returns whether anything was logged, or the reason for refusing it.
fn send_request(catalog: &mut Catalog, action: LayoutChange) -> Result<bool, String> {
    let (_, change) = decide(catalog, action).map_err(|refusal| refusal.message)?;
    Ok(change.map(|change| catalog.apply(&Record::decode(&change.encode()).unwrap())).is_some())
}

fn admission(disk: u64) -> LayoutChange {
    let site = Site { host: format!("host-{disk}"), port: 1, rack: None };
    LayoutChange::Admit { node: None, disk, site, at: TimestampMs(5) }
}

fn send(catalog: &mut Catalog, to: Option<&[u32]>) -> Result<bool, String> {
    let moves = vec![Move { partition: FIRST, nodes: to.map(nodes) }];
    send_request(catalog, LayoutChange::Move { moves, throttle: None, is_planned: false })
}

fn step(catalog: &Catalog, partition: PartitionId, epoch: i32) -> Step {
    Step { partition, serial: catalog.placed(partition).unwrap().serial(), epoch: LeaderEpoch(epoch) }
}

fn permit(catalog: &mut Catalog, step: Step) -> bool {
    send_request(catalog, LayoutChange::Advance { permitted: vec![step], done: Vec::new() }).unwrap()
}

fn finish(catalog: &mut Catalog, step: Step) -> bool {
    send_request(catalog, LayoutChange::Advance { permitted: Vec::new(), done: vec![step] }).unwrap()
}

fn leave(catalog: &mut Catalog, node: u32) -> Result<bool, String> {
    send_request(catalog, LayoutChange::Leave { node: NodeId(node), is_leaving: true, throttle: None })
}

/// Carries out all changes that the cluster initiates automatically.
fn settle(catalog: &mut Catalog) {
    loop {
        for id in catalog.layout.moving.clone() {
            let step = step(catalog, id, 9);
            assert!(finish(catalog, step));
        }
        let moves = plan(catalog, |_| true, 4);
        assert!(moves.len() <= 4);
        if !send_request(catalog, LayoutChange::Move { moves, throttle: None, is_planned: true }).unwrap() {
            return;
        }
    }
}

#[test]
fn departing_replica_stays_until_the_move_ends_and_returns_as_a_new_replica() {
    let mut catalog = cluster(4);
    let before = catalog.wanted_replicas(FIRST);
    assert_eq!(send(&mut catalog, Some(&[4, 1, 2])), Ok(true));
    assert_eq!((catalog.replicas(FIRST), catalog.settled(FIRST)), (nodes(&[4, 1, 2, 3]), nodes(&[1, 2, 3])));
    assert_eq!(send(&mut catalog, Some(&[4, 1, 2])), Ok(false), "asked twice");
    let done = step(&catalog, FIRST, 3);
    assert!(finish(&mut catalog, done));
    assert_eq!(catalog.replicas(FIRST), nodes(&[4, 1, 2]));

    send(&mut catalog, Some(&[1, 2, 3])).unwrap();
    let after = catalog.wanted_replicas(FIRST);
    assert_eq!(after[..2], before[..2]);
    assert_ne!(after[2], before[2], "it has forgotten its votes");
    assert_eq!(catalog.first_voters(FIRST).0, before);
}

#[test]
fn move_is_cancelled_immediately_if_no_leader_was_permitted_a_step() {
    let mut catalog = cluster(4);
    send(&mut catalog, Some(&[1, 2, 4])).unwrap();
    assert_eq!(send(&mut catalog, None), Ok(true));
    assert_eq!((catalog.replicas(FIRST), catalog.layout.moving.len()), (nodes(&[1, 2, 3]), 0));

    send(&mut catalog, Some(&[1, 2, 4])).unwrap();
    let permitted = step(&catalog, FIRST, 5);
    assert!(permit(&mut catalog, permitted));
    send(&mut catalog, None).unwrap();
    assert_eq!(catalog.replicas(FIRST), nodes(&[1, 2, 3, 4]), "node 4 may vote");
    assert!(!finish(&mut catalog, Step { epoch: LeaderEpoch(6), ..permitted }), "that is of the move before");
    let deposed = step(&catalog, FIRST, 4);
    assert!(!finish(&mut catalog, deposed), "it does not know what the leader of epoch 5 has done");
    assert!(finish(&mut catalog, Step { epoch: LeaderEpoch(7), ..deposed }));
    assert_eq!(catalog.replicas(FIRST), nodes(&[1, 2, 3]));
}

#[test]
fn impossible_move_is_refused_with_the_reason() {
    let mut catalog = cluster(4);
    leave(&mut catalog, 4).unwrap();
    for (to, message) in [
        (&[][..], "it needs one node at least"),
        (&[1, 1], "node 1 is named twice"),
        (&[1, 7], "the cluster has no node 7"),
        (&[1, 4], "node 4 is being decommissioned"),
    ] {
        let refusal = send(&mut catalog, Some(to)).unwrap_err();
        assert!(refusal.starts_with(&format!("topic-1/0 is not moved: {message}")), "{refusal}");
    }
}

#[test]
fn standalone_topics_get_three_replicas_with_the_third_node_and_all_nodes_lead() {
    let mut catalog = Catalog::default();
    create(&mut catalog, ORDERS, 9, 1);
    found(&mut catalog, 1);
    send_request(&mut catalog, admission(20)).unwrap();
    assert_eq!((unplanned(&catalog).count(), catalog.voters().count()), (0, 1), "two would need each other");
    let moves =
        vec![Move { partition: PartitionId::new(ORDERS, PartitionIndex(8)), nodes: Some(nodes(&[2])) }];
    send_request(&mut catalog, LayoutChange::Move { moves, throttle: None, is_planned: false }).unwrap();
    assert!(catalog.by_id(ORDERS).unwrap().wants_replicas, "another node is not another number of copies");
    let by_choice = TopicId([2; 16]);
    create(&mut catalog, by_choice, 1, 1);
    send_request(&mut catalog, admission(30)).unwrap();
    assert_eq!(send_request(&mut catalog, admission(30)), Ok(false), "asked twice");
    assert_eq!((unplanned(&catalog).count(), catalog.voters().count()), (9, 3));
    settle(&mut catalog);
    let topic = catalog.by_id(ORDERS).unwrap();
    assert_eq!((topic.replication_factor, topic.wants_replicas), (3, false));
    let leads = |node| topic.partition_ids().filter(|&id| catalog.target(id)[0] == node).count();
    assert_eq!(nodes(&[1, 2, 3]).into_iter().map(leads).collect::<Vec<_>>(), [3, 3, 3]);
    assert_eq!(catalog.by_id(by_choice).unwrap().replication_factor, 1);
}

#[test]
fn node_leaves_only_if_all_its_replicas_can_move_and_its_id_is_not_reused() {
    let mut catalog = cluster(3);
    let refusal = leave(&mut catalog, 1).unwrap_err();
    assert!(refusal.contains("too few for the replicas of topic-1/0"), "{refusal}");
    send_request(&mut catalog, admission(40)).unwrap();
    assert_eq!(leave(&mut catalog, 1), Ok(true));
    assert_eq!(send_request(&mut catalog, LayoutChange::Forget(NodeId(1))), Ok(false), "it still has a copy");
    assert!(plan(&catalog, |node| node != NodeId(4), 9).is_empty(), "nothing goes to a node that is away");
    create(&mut catalog, TopicId([2; 16]), 4, 3);
    assert_eq!(unplanned(&catalog).count(), 1, "nothing new goes there");
    settle(&mut catalog);
    assert_eq!(send_request(&mut catalog, LayoutChange::Forget(NodeId(1))), Ok(true));
    assert_eq!(catalog.voters().map(|voter| voter.node).collect::<Vec<_>>(), nodes(&[2, 3, 4]));
    assert!(send_request(&mut catalog, admission(1 << 32)).unwrap_err().contains("was decommissioned"));
    send_request(&mut catalog, admission(50)).unwrap();
    assert_eq!(catalog.staying().collect::<Vec<_>>(), nodes(&[2, 3, 4, 5]));
}

#[test]
fn replicas_of_a_leaving_node_wait_for_the_other_node_of_its_rack() {
    let mut catalog = cluster(6);
    let site = |(node, rack): (u32, &str)| {
        (NodeId(node), Site { host: format!("host-{node}"), port: 1, rack: Some(rack.to_owned()) })
    };
    let sites = (1..).zip(["a", "b", "c", "a", "b", "c"]).map(site).collect();
    send_request(&mut catalog, LayoutChange::Describe(sites)).unwrap();
    assert_eq!(leave(&mut catalog, 1), Ok(true));
    assert_eq!(plan(&catalog, |node| node != NodeId(4), 9), []);
    let target = |catalog: &Catalog| {
        let mut target =
            plan(catalog, |node| catalog.staying().any(|other| other == node), 9)[0].nodes.clone().unwrap();
        target.sort_unstable();
        target
    };
    assert_eq!(target(&catalog), nodes(&[2, 3, 4]));
    assert_eq!(leave(&mut catalog, 4), Ok(true));
    assert_eq!(target(&catalog), nodes(&[2, 3, 5]), "the whole rack goes");
}

#[test]
fn moves_to_a_leaving_node_are_redirected_even_if_they_exceed_one_decision() {
    let (mut catalog, many) = (cluster(3), TopicId([2; 16]));
    create(&mut catalog, many, deciding::MOVES_MAX as u32 + 5, 3);
    send_request(&mut catalog, admission(40)).unwrap();
    let all: Vec<PartitionId> = catalog.by_id(many).unwrap().partition_ids().collect();
    for some in all.chunks(2_000) {
        let moves = some.iter().map(|&partition| Move { partition, nodes: Some(nodes(&[1, 2, 4])) });
        let action = LayoutChange::Move { moves: moves.collect(), throttle: None, is_planned: false };
        assert_eq!(send_request(&mut catalog, action), Ok(true));
    }
    assert_eq!(leave(&mut catalog, 4), Ok(true));
    for _ in 0..2 {
        let moves = plan(&catalog, |_| true, 0);
        assert_eq!(
            send_request(&mut catalog, LayoutChange::Move { moves, throttle: None, is_planned: true }),
            Ok(true)
        );
    }
    assert_eq!(unplanned(&catalog).count(), 0);
}

#[test]
fn a_throttle_lasts_until_nothing_moves_and_the_lowest_ceiling_counts() {
    let mut catalog = cluster(4);
    let moves = vec![Move { partition: FIRST, nodes: Some(nodes(&[1, 2, 4])) }];
    send_request(&mut catalog, LayoutChange::Move { moves, throttle: Some(900), is_planned: false }).unwrap();
    send_request(
        &mut catalog,
        LayoutChange::Rates { node: Some(NodeId(4)), rates: vec![(Rate::Received, Some(70))] },
    )
    .unwrap();
    let ceilings =
        |catalog: &Catalog| [Rate::Sent, Rate::Received].map(|rate| catalog.layout.ceiling(NodeId(4), rate));
    assert_eq!(ceilings(&catalog), [Some(900), Some(70)]);
    settle(&mut catalog);
    assert_eq!(ceilings(&catalog), [None, Some(70)]);
}

#[test]
fn small_topics_and_added_partitions_take_the_nodes_in_turns() {
    let mut catalog = cluster(3);
    send_request(&mut catalog, admission(40)).unwrap();
    let id = TopicId([2; 16]);
    create(&mut catalog, id, 1, 3);
    catalog.apply(&Record::AddPartitions { id, partitions: 3 });
    create(&mut catalog, TopicId([3; 16]), 1, 3);
    let leaders: Vec<NodeId> = catalog.partitions().map(|id| catalog.target(id)[0]).collect();
    assert_eq!(leaders, nodes(&[1, 2, 3, 4, 1]));
}

#[test]
fn new_and_added_partitions_avoid_the_nodes_that_were_unavailable_when_they_were_created() {
    let mut catalog = cluster(4);
    let mut log = |change: Record| catalog.apply(&Record::decode(&change.encode()).unwrap());
    log(Record::Unavailable(nodes(&[2]).to_vec()));
    log(Record::AddPartitions { id: ORDERS, partitions: 4 });
    log(Record::Unavailable(vec![]));
    log(Record::AddPartitions { id: ORDERS, partitions: 5 });
    let placed: Vec<Vec<NodeId>> = catalog.partitions().map(|id| catalog.target(id)).collect();
    assert_eq!(placed, [[1, 2, 3], [3, 4, 1], [4, 1, 3], [1, 3, 4], [1, 2, 3]].map(|row| nodes(&row)));
    assert_eq!(catalog.level(), Level::SAFEGUARDS);
}

#[test]
fn protocol_versions_are_recorded_compatibly_and_removed_with_their_nodes() {
    let mut catalog = cluster(4);
    let record = Record::Protocols(vec![(NodeId(1), 12), (NodeId(4), 13)]);
    catalog.apply(&Record::decode(&record.encode()).unwrap());
    let recorded = |catalog: &Catalog| {
        [1, 2, 4].map(|node| catalog.layout.availability.protocols.get(&NodeId(node)).copied().unwrap_or(0))
    };
    assert_eq!((recorded(&catalog), catalog.level()), ([12, 0, 13], Level::FIRST));
    leave(&mut catalog, 4).unwrap();
    send_request(&mut catalog, LayoutChange::Forget(NodeId(4))).unwrap();
    assert_eq!(recorded(&catalog), [12, 0, 0]);
}

#[test]
fn last_member_needs_no_other_node_to_locate_the_cluster() {
    let mut catalog = Catalog::default();
    found(&mut catalog, 1);
    let second = ReplicaId { node: NodeId(2), copy: 7 };
    assert_eq!(send_request(&mut catalog, admission(second.copy)), Ok(true));
    assert!(!catalog.shows_the_way(second), "nothing says where the founder is");
    assert_eq!(leave(&mut catalog, 1), Ok(true));
    assert_eq!(send_request(&mut catalog, LayoutChange::Forget(NodeId(1))), Ok(true));
    assert!(catalog.shows_the_way(second));
    assert!(!catalog.shows_the_way(ReplicaId { copy: 8, ..second }), "a new disk has only read history");
}

/// Logs the hosts that the nodes report, one letter each, if a record is due before `next`. Returns whether one was.
fn report_hosts(catalog: &mut Catalog, hosts: &str, next: Option<&Record>) -> bool {
    let reported = (0..9).map(|at| (NodeId(at as u32 + 1), hosts.get(at..=at)));
    let record = catalog.hosts_to_record(reported, next);
    record.map(|record| catalog.apply(&Record::decode(&record.encode()).unwrap())).is_some()
}

fn describe_racks(catalog: &mut Catalog, racks: &str) {
    let site = |(node, rack): (u32, char)| {
        (NodeId(node), Site { host: format!("host-{node}"), port: 1, rack: Some(rack.to_string()) })
    };
    send_request(catalog, LayoutChange::Describe((1..).zip(racks.chars()).map(site).collect())).unwrap();
}

#[test]
fn hosts_are_recorded_only_when_they_matter() {
    let adding = Record::AddPartitions { id: ORDERS, partitions: 2 };
    let mut catalog = cluster(3);
    assert!(!report_hosts(&mut catalog, "", Some(&adding)), "no racks");
    describe_racks(&mut catalog, "abc");
    assert!(!report_hosts(&mut catalog, "", Some(&adding)), "one node in each rack");
    describe_racks(&mut catalog, "aab");
    assert!(!report_hosts(&mut catalog, "", None), "nothing is placed");
    assert_eq!(catalog.level(), Level::LAYOUT);

    assert!(report_hosts(&mut catalog, "", Some(&adding)));
    assert_eq!(catalog.level(), Level::COPIES);
    assert!(!report_hosts(&mut catalog, "", Some(&adding)), "once is enough");
    assert!(report_hosts(&mut catalog, "xyz", None));
    assert!(!report_hosts(&mut catalog, "xyzz", None), "node 4 is no member");
    assert!(report_hosts(&mut catalog, "xy", None));
    assert_eq!([2, 3].map(|node| catalog.layout.host(NodeId(node))), [Some("y"), None]);
}

#[test]
fn only_the_record_of_hosts_evens_out_racks_and_earlier_topics_stay() {
    let (before, after) = (TopicId([2; 16]), TopicId([3; 16]));
    let replicas = |catalog: &Catalog, topic| {
        let ids = || catalog.by_id(topic).unwrap().partition_ids();
        [1, 2, 3].map(|node| ids().filter(|&id| catalog.has_replica(NodeId(node), id)).count())
    };
    let mut catalog = cluster(5);
    describe_racks(&mut catalog, "aaabc");
    catalog.apply(&Record::Restore(crate::restores::RestoreChange::RememberEncrypted(Vec::new())));
    assert_eq!(catalog.level(), Level::COPIES);
    create(&mut catalog, before, 15, 3);
    catalog.apply(&Record::Hosts(Vec::new()));
    create(&mut catalog, after, 15, 3);
    assert_eq!([before, after].map(|topic| replicas(&catalog, topic)), [[3, 9, 3], [5, 5, 5]]);
}

#[test]
fn voters_and_automatic_moves_are_spread_over_hosts() {
    let mut catalog = cluster(6);
    assert!(report_hosts(&mut catalog, "xyzxxx", None));
    assert_eq!(catalog.voters().map(|voter| voter.node).collect::<Vec<_>>(), nodes(&[1, 2, 3]));

    assert!(report_hosts(&mut catalog, "xyzyzx", None));
    assert_eq!(leave(&mut catalog, 1), Ok(true));
    assert_eq!(plan(&catalog, |node| node != NodeId(6), 9), [], "it waits for the other node of the host");
    settle(&mut catalog);
    assert_eq!(BTreeSet::from_iter(catalog.replicas(FIRST)), BTreeSet::from_iter(nodes(&[2, 3, 6])));
    assert_eq!(send_request(&mut catalog, LayoutChange::Forget(NodeId(1))), Ok(true));
    assert_eq!(catalog.layout.host(NodeId(1)), None);
}

#[test]
fn replicas_share_a_host_until_their_move_has_ended() {
    let mut catalog = cluster(4);
    assert!(report_hosts(&mut catalog, "xxyz", None));
    assert_eq!(catalog.partitions_sharing_hosts(), 1);
    assert_eq!(send(&mut catalog, Some(&[1, 3, 4])), Ok(true));
    assert_eq!(catalog.partitions_sharing_hosts(), 1);
    settle(&mut catalog);
    assert_eq!(catalog.partitions_sharing_hosts(), 0);
}
