//! Tests of what the controller decides, and when.

use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use super::*;
use crate::layout::assignment::Assignment;
use crate::level::Level;

const ORIGIN: Origin = Origin { shard: ShardId(1), request: 7 };

fn create(name: &str, partitions: u32) -> Command {
    Command::Create(CreateTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: 1,
        ..Default::default()
    })
}

fn code(step: Option<Step>) -> Reason {
    let Some(Step::Respond(ORIGIN, Err(refusal))) = step else { panic!("not refused: {step:?}") };
    refusal.reason
}

#[test]
fn change_is_acknowledged_only_when_every_shard_has_it_and_the_next_waits() {
    let mut catalog = Catalog::default();
    let mut controller = Controller::new(1);
    controller.handle_command(ORIGIN, create("orders", 2));
    controller.handle_command(ORIGIN, create("orders", 2));
    let Some(Step::Log(change)) = controller.poll(&catalog) else { panic!("nothing to log") };
    assert_eq!(controller.poll(&catalog), None, "one at a time");
    assert_eq!(controller.handle_logged(1), change);
    catalog.apply(&change);
    assert_eq!(controller.finish_change(), None);
    controller.handle_applied();
    let (origin, decision) = controller.finish_change().unwrap();
    assert_eq!(origin, ORIGIN);
    assert!(matches!(decision, Ok(Decided::Topic(_))));
    assert_eq!(code(controller.poll(&catalog)), Reason::TopicExists);
    assert!(controller.is_idle());
}

#[test]
fn when_the_log_stays_full_all_requests_get_a_response_and_the_pending_change_applies_later() {
    let mut catalog = Catalog::default();
    let mut controller = Controller::new(1);
    let behind = Origin { shard: ShardId(0), request: 8 };
    controller.handle_command(ORIGIN, create("orders", 2));
    controller.handle_command(behind, create("orders", 2));
    let Some(Step::Log(change)) = controller.poll(&catalog) else { panic!("nothing to log") };
    let responses = controller.give_up_waiting();
    let codes: Vec<_> =
        responses.into_iter().map(|(origin, decision)| (origin, decision.unwrap_err().reason)).collect();
    assert_eq!(codes, [(ORIGIN, Reason::TimedOut), (behind, Reason::DiskFull)]);
    assert!(controller.give_up_waiting().is_empty(), "each is answered once");
    controller.handle_command(behind, create("orders", 2));
    assert_eq!(controller.poll(&catalog), None, "nobody knows yet what the next one would be decided on");
    assert_eq!(controller.handle_logged(0), change);
    catalog.apply(&change);
    assert_eq!(controller.finish_change(), None);
    let Some(Step::Respond(_, Err(refusal))) = controller.poll(&catalog) else { panic!("it is there") };
    assert_eq!((refusal.reason, controller.is_idle()), (Reason::TopicExists, true));
}

#[test]
fn controller_that_steps_down_does_not_report_its_pending_change_as_failed() {
    let catalog = Catalog::default();
    let mut controller = Controller::new(1);
    let mut lose_lead = |command| {
        controller.handle_command(ORIGIN, command);
        assert!(matches!(controller.poll(&catalog), Some(Step::Log(_))));
        let (_, decision) = controller.handle_lead_lost().unwrap();
        assert!(controller.is_idle());
        decision.unwrap_err().reason
    };
    assert_eq!(lose_lead(create("orders", 2)), Reason::TimedOut);
    assert_eq!(lose_lead(Command::ProducerIds { count: 10 }), Reason::NotLeader, "others are as good");
}

#[test]
fn what_is_not_allowed_is_refused_before_it_reaches_the_log() {
    let catalog = Catalog::default();
    let mut controller = Controller::new(1);
    let mut request = |command| {
        controller.handle_command(ORIGIN, command);
        code(controller.poll(&catalog))
    };
    assert_eq!(request(create("", 1)), Reason::InvalidTopicName);
    assert_eq!(request(create("a/b", 1)), Reason::InvalidTopicName);
    assert_eq!(request(create(&"a".repeat(250), 1)), Reason::InvalidTopicName);
    assert_eq!(request(create("orders", 0)), Reason::InvalidPartitions);
    let unknown = DeleteTopic { name: "x".into(), id: None };
    assert_eq!(request(Command::Delete(unknown)), Reason::UnknownTopicOrPartition);
}

#[test]
fn delete_by_id_spares_a_recreated_topic_of_the_same_name() {
    let mut catalog = Catalog::default();
    let mut controller = Controller::new(1);
    let id = TopicId([2; 16]);
    catalog.apply(&Record::CreateTopic {
        id,
        name: "orders".into(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    });
    let mut delete = |id| {
        controller.handle_command(ORIGIN, Command::Delete(DeleteTopic { name: "orders".into(), id }));
        controller.poll(&catalog)
    };
    assert_eq!(code(delete(Some(TopicId([1; 16])))), Reason::UnknownTopicOrPartition);
    assert_eq!(delete(Some(id)), Some(Step::Log(Record::DeleteTopic { id })));
}

#[test]
fn only_known_settings_can_be_reset_and_none_can_also_be_set() {
    let mut catalog = Catalog::default();
    let mut controller = Controller::new(1);
    let other_version = ConfigEntry { key: "moon.phase".into(), value: "full".into() };
    catalog.apply(&Record::CreateTopic {
        id: TopicId([1; 16]),
        name: "orders".into(),
        partitions: 1,
        replication_factor: 1,
        configs: vec![other_version],
        assignment: None,
    });
    let mut alter = |set: &[(&str, &str)], unset: &[&str]| {
        let set = set.iter().map(|&(key, value)| ConfigEntry { key: key.into(), value: value.into() });
        let unset = unset.iter().map(|&key| key.to_owned()).collect();
        let request =
            AlterTopic { name: "orders".into(), set: set.collect(), unset, ..AlterTopic::default() };
        controller.handle_command(ORIGIN, Command::Alter(request));
        match controller.poll(&catalog) {
            Some(Step::Respond(ORIGIN, Err(refusal))) => Err((refusal.reason, refusal.message)),
            Some(Step::Log(Record::AlterTopic { configs, .. })) => {
                controller.handle_log_failed(Reason::Internal);
                Ok(Some(configs.len()))
            }
            Some(Step::Respond(ORIGIN, Ok(Decided::Topic(_)))) => Ok(None),
            step => panic!("neither refused nor logged: {step:?}"),
        }
    };
    let (code, message) = alter(&[], &["nope"]).unwrap_err();
    assert_eq!(code, Reason::InvalidConfig);
    assert!(message.starts_with("\"nope\" is not a topic setting; "), "{message}");
    let (code, message) = alter(&[("max.message.bytes", "1")], &["max.message.bytes"]).unwrap_err();
    assert_eq!(code, Reason::InvalidConfig);
    assert!(message.starts_with("max.message.bytes cannot be set and unset"), "{message}");
    assert_eq!(alter(&[("max.message.bytes", "1")], &[]), Ok(Some(2)));
    assert_eq!(alter(&[], &["max.message.bytes"]), Ok(None), "at its default already");
    assert_eq!(alter(&[("moon.phase", "full")], &[]), Ok(None), "it is as it was");
    assert_eq!(alter(&[], &["moon.phase"]), Ok(Some(0)), "set by another version");
}

#[test]
fn thousands_of_groups_can_have_settings_and_the_limit_error_gives_advice() {
    let setting = |group: u32| ConfigEntry {
        key: format!("consumer.session.timeout.ms:payments-of-department-{group:07}"),
        value: "50000".to_owned(),
    };
    let alter = |groups: u32, set: Vec<ConfigEntry>, unset: Vec<String>| {
        let mut catalog = Catalog::default();
        catalog.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: OFFSETS_TOPIC.to_owned(),
            partitions: 50,
            replication_factor: 1,
            configs: (0..groups).map(setting).collect(),
            assignment: None,
        });
        let mut controller = Controller::new(1);
        let request = AlterTopic { name: OFFSETS_TOPIC.to_owned(), set, unset, ..AlterTopic::default() };
        controller.handle_command(ORIGIN, Command::Alter(request));
        controller.poll(&catalog)
    };
    let one_more = || vec![setting(99_999)];
    assert!(matches!(alter(15_000, one_more(), Vec::new()), Some(Step::Log(_))));
    let Some(Step::Respond(ORIGIN, Err(refusal))) = alter(20_000, one_more(), Vec::new()) else {
        panic!("there are too many")
    };
    assert!(refusal.message.contains("--delete-config"), "{}", refusal.message);
    assert!(matches!(alter(20_000, Vec::new(), vec![setting(3).key]), Some(Step::Log(_))));
}

#[test]
fn replication_factor_above_the_node_count_reports_the_node_count() {
    let refused = |nodes: u32| {
        let mut catalog = Catalog::default();
        let members = (1..=nodes).map(|node| ReplicaId { node: NodeId(node), copy: 1 }).collect();
        catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        let mut controller = Controller::new(1);
        let request = CreateTopic {
            name: "big".to_owned(),
            partitions: 1,
            replication_factor: 5,
            ..CreateTopic::default()
        };
        controller.handle_command(ORIGIN, Command::Create(request));
        let Some(Step::Respond(ORIGIN, Err(refusal))) = controller.poll(&catalog) else { panic!("too many") };
        refusal.message
    };
    assert!(refused(1).ends_with("and there is 1; use 1"), "{}", refused(1));
    assert!(refused(3).ends_with("and there are 3; use 3"), "{}", refused(3));
}

#[test]
fn settings_are_logged_normalized() {
    let logged = |is_new: bool, key: &str, value: &str| {
        let mut catalog = Catalog::default();
        let members = (1..=3).map(|node| ReplicaId { node: NodeId(node), copy: 1 }).collect();
        catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        let (id, name) = (TopicId([1; 16]), "before".to_owned());
        catalog.apply(&Record::CreateTopic {
            id,
            name: name.clone(),
            partitions: 1,
            replication_factor: 3,
            configs: Vec::new(),
            assignment: None,
        });
        let set = vec![ConfigEntry { key: key.to_owned(), value: value.to_owned() }];
        let command = if is_new {
            Command::Create(CreateTopic {
                name: "payments".to_owned(),
                partitions: 1,
                configs: set,
                ..CreateTopic::default()
            })
        } else {
            Command::Alter(AlterTopic { name, set, ..AlterTopic::default() })
        };
        let mut controller = Controller::new(1);
        let change = controller.decide(&catalog, command).ok()?.1?;
        assert_eq!(Record::decode(&change.encode()).as_ref(), Ok(&change));
        assert_eq!(change.level() == Level::SAFEGUARDS, key == "cleanup.policy");
        let (Record::CreateTopic { configs, .. } | Record::AlterTopic { configs, .. }) = &change else {
            panic!("{change:?}")
        };
        Some(configs[0].value.clone())
    };
    for is_new in [true, false] {
        assert_eq!(logged(is_new, "min.insync.replicas", "4").as_deref(), Some("4"));
        assert_eq!(logged(is_new, "compression.type", "lz4").as_deref(), Some("lz4"));
        assert_eq!(logged(is_new, "max.message.bytes", "104857600").as_deref(), Some("104857600"));
        assert_eq!(logged(is_new, "retention.ms", " -01").as_deref(), Some("-1"));
        assert_eq!(logged(is_new, "cleanup.policy", " ").as_deref(), Some(""));
    }
}

#[test]
fn producer_ids_are_never_handed_out_twice() {
    let mut catalog = Catalog::default();
    let mut controller = Controller::new(1);
    let mut blocks = Vec::new();
    for _ in 0..2 {
        controller.handle_command(ORIGIN, Command::ProducerIds { count: 10 });
        let Some(Step::Log(change)) = controller.poll(&catalog) else { panic!("nothing to log") };
        controller.handle_logged(0);
        catalog.apply(&change);
        blocks.push(controller.finish_change().unwrap().1);
    }
    assert_eq!(blocks, [Ok(Decided::ProducerIds(0..10)), Ok(Decided::ProducerIds(10..20))]);
}

#[test]
fn topic_ids_differ_and_are_version_4_uuids() {
    let mut controller = Controller::new(3);
    let ids: SortedSet<_> = (0..1000).map(|_| controller.topic_ids.generate()).collect();
    assert_eq!(ids.len(), 1000);
    assert!(ids.iter().all(|id| id.0[6] >> 4 == 4 && id.0[8] >> 6 == 2));
}

#[test]
fn assigned_partitions_are_placed_as_requested() {
    let mut catalog = Catalog::default();
    let members = (1..=4).map(|node| ReplicaId { node: NodeId(node), copy: 1 }).collect();
    catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
    let assigned = |text: &str| text.parse::<Assignment>().unwrap();
    let add = |total, text| {
        Command::AddPartitions(AddPartitions {
            name: "orders".to_owned(),
            partitions: total,
            assignment: Some(assigned(text)),
        })
    };
    let assignment = Some(assigned("4:1,4:2"));
    let create = CreateTopic { name: "orders".to_owned(), partitions: 2, assignment, ..Default::default() };
    let mut controller = Controller::new(1);
    for command in [Command::Create(create), add(5, "3:1,2:4,1:3")] {
        controller.handle_command(ORIGIN, command);
        let Some(Step::Log(change)) = controller.poll(&catalog) else { panic!("nothing to log") };
        assert_eq!(change.level(), Level::ASSIGNMENTS);
        assert_eq!(
            controller.handle_lead_lost(),
            Some((ORIGIN, Err(outcome_unknown()))),
            "a retry is not safe"
        );
        catalog.apply(&Record::decode(&change.encode()).unwrap());
    }
    let topic = catalog.by_name("orders").unwrap();
    let placed = Assignment(topic.partition_ids().map(|id| catalog.target(id)).collect());
    assert_eq!(placed.to_string(), "4:1,4:2,3:1,2:4,1:3");
    assert_eq!((topic.replication_factor, topic.configs.len()), (2, 0));
    for (text, problem) in
        [("1:1", "twice"), ("1:9", "no node 9"), ("1", "same number"), ("1:2,2:1", "lists 2")]
    {
        assert!(controller.decide(&catalog, add(6, text)).unwrap_err().message.contains(problem), "{text}");
    }
    assert!(["", "1,", "1::2", "-1", "a"].iter().all(|text| text.parse::<Assignment>().is_err()));
}
