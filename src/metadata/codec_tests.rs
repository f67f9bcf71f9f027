//! Compares the encodings with the bytes that release 0.3.0 wrote.

use ringmain_access::login::Demand;
use ringmain_access::permissions::{Acl, AlterAcls, Kind, Operation};
use ringmain_access::quotas::{AlterQuota, Entity};
use ringmain_access::scram::Credentials;
use ringmain_access::users::{Secret, User};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, ProducerId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::{VERSION, VERSION_MIN};
use ringmain_wire::scram::Mechanism;

use super::archive;
use crate::auth::AuthSettings;
use crate::controller::codec::{self, DecideTyped, Forwarded};
use crate::controller::{AddPartitions, AlterTopic, Command, CreateTopic, DeleteTopic};
use crate::layout::LayoutChange;
use crate::layout::assignment::Assignment;
use crate::level::Level;
use crate::mirror::MirrorChange;
use crate::record::Record;
use crate::runtime_settings::Update;
use crate::storage::{RestoreSource, RestoredTopic, StorageChange};

const ID: TopicId = TopicId([1; 16]);

fn setting(key: &str, value: &str) -> Vec<ConfigEntry> {
    vec![ConfigEntry { key: key.to_owned(), value: value.to_owned() }]
}

fn assignment() -> Assignment {
    "2:1,3:2".parse().unwrap()
}

fn updates() -> Vec<Update> {
    let updates = [(None, Some("warn")), (Some(NodeId(2)), None)];
    updates.map(|(node, value)| Update::new(node, "log.level", value).unwrap()).into()
}

fn restored(configs: Vec<ConfigEntry>) -> StorageChange {
    let source = RestoreSource { cut: "cuts/1".to_owned(), topic: TopicId([2; 16]) };
    let name = "orders".to_owned();
    StorageChange::CreateRestored(RestoredTopic {
        id: ID,
        name,
        partitions: 2,
        replication_factor: 3,
        configs,
        source,
    })
}

fn user() -> User {
    let mechanism = Mechanism::Sha256;
    let credentials = Credentials::of_password(mechanism, "pencil", b"salt".to_vec(), 4_096).unwrap();
    User { is_super: true, logins: [(mechanism, credentials)].into() }
}

fn acls(acl: Acl) -> AlterAcls {
    AlterAcls { add: vec![acl], remove: Vec::new(), trial: Some(true) }
}

fn quota(key: &str) -> AlterQuota {
    let entity = Entity::parse([("user", Some("ann"))]).unwrap();
    AlterQuota::new(entity, [(key, Some(50.0))]).unwrap()
}

fn records() -> Vec<(&'static str, Record)> {
    let create = |name: &str, configs, assignment| Record::CreateTopic {
        id: ID,
        name: name.to_owned(),
        partitions: 2,
        replication_factor: 2,
        configs,
        assignment,
    };
    let (principal, name, host) = ("User:ann".to_owned(), "orders".to_owned(), "*".to_owned());
    let acl = Acl {
        principal,
        kind: Kind::Topic,
        name,
        is_prefix: true,
        operation: Operation::Read,
        is_allowed: false,
        host,
    };
    let auth = AuthSettings::default().updated(&[NodeId(1), NodeId(2)], |node| {
        Some([Demand::Optional, Demand::Required][node.get() as usize - 1])
    });
    let members = vec![ReplicaId { node: NodeId(2), copy: 1 << 40 }];
    vec![
        ("create", create("orders", setting("retention.ms", "1000"), None)),
        ("create-assigned", create("orders", setting("retention.ms", "1000"), Some(assignment()))),
        ("create-encrypted", create("orders", setting("encryption", "on"), None)),
        ("create-without-policy", create("orders", setting("cleanup.policy", ""), None)),
        ("create-transactions", create("__transaction_state", Vec::new(), None)),
        ("alter", Record::AlterTopic { id: ID, configs: setting("retention.ms", "1000") }),
        ("alter-without-policy", Record::AlterTopic { id: ID, configs: setting("cleanup.policy", "") }),
        ("groups-first", Record::AlterGroups { configs: setting("a:b", ""), level: Level::FIRST }),
        ("groups", Record::AlterGroups { configs: setting("a:b", "1"), level: Level::GROUPS }),
        ("user", Record::SetUser { name: "ann".to_owned(), user: user(), secret: Secret(vec![7; 32]) }),
        ("acls", Record::AlterAcls(acls(acl))),
        ("role-member", Record::AlterAcls(acls(Acl::of_membership("ops", "ann")))),
        ("quota", Record::AlterQuota(quota("producer_byte_rate"))),
        ("quota-percentage", Record::AlterQuota(quota("request_percentage"))),
        ("layout", Record::Layout(LayoutChange::Forget(NodeId(3)))),
        ("add-partitions", Record::AddPartitions { id: ID, partitions: 5 }),
        (
            "add-assigned",
            Record::AddAssignedPartitions { topic: "orders".to_owned(), assignment: assignment() },
        ),
        ("delete", Record::DeleteTopic { id: ID }),
        ("producer-ids", Record::ProducerIds { next: ProducerId(2_000) }),
        ("members", Record::Members { cluster: [4; 16], founder: NodeId(2), members }),
        ("trash", Record::Storage(StorageChange::Trash { id: ID, at: TimestampMs(9) })),
        ("restored", Record::Storage(restored(Vec::new()))),
        ("restored-encrypted", Record::Storage(restored(setting("encryption", "on")))),
        ("mirror", Record::Storage(StorageChange::Mirror(Box::new(MirrorChange::Delete("east".to_owned()))))),
        ("auth", Record::Auth(auth)),
        ("unavailable", Record::Unavailable(vec![NodeId(1), NodeId(3)])),
        ("protocols", Record::Protocols(vec![(NodeId(1), 18)])),
        ("settings", Record::Settings(updates())),
    ]
}

fn commands() -> Vec<(&'static str, Command)> {
    let name = || "orders".to_owned();
    let create = |assignment| {
        Command::Create(CreateTopic {
            name: name(),
            partitions: 2,
            replication_factor: 2,
            configs: setting("retention.ms", "1000"),
            assignment,
            validate_only: true,
        })
    };
    let add = |assignment| Command::AddPartitions(AddPartitions { name: name(), partitions: 4, assignment });
    vec![
        ("create", create(None)),
        ("create-assigned", create(Some(assignment()))),
        (
            "alter",
            Command::Alter(AlterTopic {
                name: name(),
                set: setting("retention.ms", "1"),
                unset: vec!["segment.ms".to_owned()],
                ..AlterTopic::default()
            }),
        ),
        ("add-partitions", add(None)),
        ("add-assigned", add(Some(assignment()))),
        ("delete", Command::Delete(DeleteTopic { name: name(), id: None })),
        ("delete-by-id", Command::Delete(DeleteTopic { name: name(), id: Some(ID) })),
        ("producer-ids", Command::ProducerIds { count: 1_000 }),
        ("storage", Command::Storage(restored(Vec::new()))),
        ("settings", Command::Settings(updates())),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn records_have_their_released_bytes_and_levels() {
    let released = include_str!("../../tests/fixtures/metadata-1/records.txt");
    assert_eq!(released.lines().count(), records().len());
    for ((name, record), line) in records().into_iter().zip(released.lines()) {
        let value = record.encode();
        assert_eq!(format!("{name} {} {}", record.level().get(), hex(&value)), line);
        assert_eq!(Record::decode(&value), Ok(record));
    }
}

#[test]
fn forwarded_commands_have_their_released_bytes() {
    let released = include_str!("../../tests/fixtures/metadata-1/commands.txt");
    assert_eq!(released.lines().count(), commands().len());
    for ((name, sent), line) in commands().into_iter().zip(released.lines()) {
        let Ok(Forwarded::Topics(request)) = codec::encode(sent.clone(), VERSION_MIN) else {
            panic!("{name}")
        };
        assert_eq!(format!("{name} {}", hex(&archive(&request))), line);
        assert_eq!(format!("{:?}", codec::decode(request)), format!("{sent:?}"));
    }
}

#[test]
fn a_controller_of_this_release_gets_no_command_in_disguise() {
    for (name, sent) in commands() {
        let received = match codec::encode(sent.clone(), VERSION) {
            Ok(Forwarded::Typed(command)) => {
                let body = archive(&DecideTyped { request: 7, command });
                ringmain_wire::native::frame::decode::<DecideTyped>(&body)
                    .unwrap()
                    .command
                    .into_command()
                    .unwrap()
            }
            Ok(Forwarded::Topics(operation)) => {
                let text = format!("{operation:?}");
                assert!(!text.contains('/') && !text.contains(super::ASSIGNMENT_KEY), "{name}: {text}");
                codec::decode(operation)
            }
            other => panic!("{name}: {other:?}"),
        };
        assert_eq!(format!("{received:?}"), format!("{sent:?}"));
    }
}

#[test]
fn a_command_about_a_topic_is_never_forwarded_as_another_command() {
    use ringmain_wire::peer::ControllerOperation;

    for (name, sent) in commands() {
        // What a client would have to ask for, so that the controller receives these bytes.
        let imitation = match codec::encode(sent.clone(), VERSION_MIN) {
            Ok(Forwarded::Topics(ControllerOperation::Create {
                name,
                partitions,
                replication_factor,
                configs,
                validate_only,
            })) => Command::Create(CreateTopic {
                name,
                partitions,
                replication_factor,
                configs,
                assignment: None,
                validate_only,
            }),
            Ok(Forwarded::Topics(ControllerOperation::Alter { name, set, unset, lists, replaces_all })) => {
                Command::Alter(AlterTopic { name, set, unset, lists, replaces_all })
            }
            Ok(Forwarded::Topics(ControllerOperation::AddPartitions { name, partitions })) => {
                Command::AddPartitions(AddPartitions { name, partitions, assignment: None })
            }
            _ => continue,
        };
        let is_genuine = format!("{imitation:?}") == format!("{sent:?}");
        assert_eq!(codec::encode(imitation, VERSION_MIN).is_ok(), is_genuine, "{name}");
    }
}
