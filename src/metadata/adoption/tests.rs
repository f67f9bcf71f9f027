//! Tests of the adoption of a later history.

use ringmain_access::permissions::{Acl, Kind, Operation};
use ringmain_access::quotas::{AlterQuota, Entity};
use ringmain_access::scram::Credentials;
use ringmain_access::users::{Secret, User};
use ringmain_wire::ids::ProducerId;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::mirror::MirrorSpec;
use ringmain_wire::scram::Mechanism;

use super::*;
use crate::restores::decide;
use crate::runtime_settings::Update;

const NOW: TimestampMs = TimestampMs(9);
const NEW_ID: TopicId = TopicId([9; 16]);

fn id(number: u8) -> TopicId {
    TopicId([number; 16])
}

fn configs(text: &str) -> Vec<ConfigEntry> {
    let entries = text.split_whitespace().filter_map(|entry| entry.split_once('='));
    entries.map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() }).collect()
}

fn create(number: u8, name: &str, settings: &str) -> Record {
    let (id, name, configs) = (id(number), name.to_owned(), configs(settings));
    Record::CreateTopic { id, name, partitions: 1, replication_factor: 1, configs, assignment: None }
}

fn trash(number: u8) -> Record {
    Record::Storage(StorageChange::Trash { id: id(number), at: TimestampMs(1) })
}

fn acl(principal: &str, name: &str, is_allowed: bool) -> Acl {
    let (principal, name, host) = (principal.to_owned(), name.to_owned(), "*".to_owned());
    Acl { principal, kind: Kind::Topic, name, is_prefix: false, operation: Operation::Read, is_allowed, host }
}

fn alter(add: &[Acl], remove: &[Acl], trial: Option<bool>) -> Record {
    Record::AlterAcls(AlterAcls { add: add.to_vec(), remove: remove.to_vec(), trial })
}

fn super_user(name: &str, exists: bool) -> Record {
    let credentials = Credentials::of_password(Mechanism::Sha256, "pencil", b"salt".to_vec(), 4096).unwrap();
    let logins = exists.then_some((Mechanism::Sha256, credentials)).into_iter().collect();
    Record::SetUser {
        name: name.to_owned(),
        user: User { is_super: exists, logins },
        secret: Secret::default(),
    }
}

fn set(key: &str, value: &str) -> Record {
    Record::Settings(vec![Update::new(None, key, Some(value)).unwrap()])
}

fn mirror(name: &str) -> Record {
    let spec = MirrorSpec { name: name.to_owned(), ..MirrorSpec::default() };
    let set =
        MirrorChange::Set { spec, cluster: String::new(), scratch: None, producers_from: ProducerId(0) };
    Record::Storage(StorageChange::Mirror(Box::new(set)))
}

fn replay(records: &[Record]) -> Catalog {
    let mut catalog = Catalog::default();
    [Record::Finalize].iter().chain(records).for_each(|record| drop(catalog.apply(record)));
    catalog
}

/// Logs at most `count` records of an adoption, as the controller would.
fn adopt(own: &mut Catalog, later: &Catalog, count: usize) {
    for record in own.adoption_records(later, NOW, NEW_ID).into_iter().take(count) {
        let (_, logged) = decide(own, RestoreChange::Adopt(record.encode())).unwrap();
        own.apply(&logged.unwrap());
    }
}

fn describe(catalog: &Catalog) -> String {
    let topics = catalog.topics().map(|it| (it.id, &it.name, it.partitions, &it.configs));
    let (permissions, mirrors) = (catalog.permissions(), catalog.mirrors().by_name.keys());
    format!(
        "{:#?}",
        (
            Vec::from_iter(topics),
            Vec::from_iter(catalog.users().iter()),
            (Vec::from_iter(permissions.iter()), permissions.trial() == Some(true)),
            (catalog.inherits_acls(), catalog.encrypts_new_topics()),
            Vec::from_iter(catalog.former_encrypted_names()),
            Vec::from_iter(catalog.quotas().changes()),
            Vec::from_iter(mirrors),
        )
    )
}

#[test]
fn the_later_metadata_is_taken_whole_wherever_the_adoption_is_interrupted() {
    let (grant, member) = ([acl("User:eve", "*", true)], [Acl::of_membership("staff", "eve")]);
    let entity = Entity::parse([("user", Some("eve"))]).unwrap();
    let quota =
        |rate| Record::AlterQuota(AlterQuota::new(entity.clone(), [("producer_byte_rate", rate)]).unwrap());
    let shared = [
        create(1, "orders", "retention.ms=5"),
        create(2, "pay", ""),
        create(3, "letters", "acl.inherit.from=pay"),
        super_user("ann", true),
        super_user("bob", true),
        alter(&[&grant[..], &member, &[acl("Role:staff", "pay", false)]].concat(), &[], Some(true)),
        set("security.acl_inheritance", "off"),
        mirror("gone"),
        quota(Some(5.0)),
    ];
    let reveal = |number, name: &str| StorageChange::Reveal { id: id(number), name: name.to_owned() };
    let delete_mirror = StorageChange::Mirror(Box::new(MirrorChange::Delete("gone".to_owned())));
    let futures = [
        vec![super_user("bob", false), super_user("cy", true)],
        vec![alter(&[acl("User:eve", "orders", false)], &[grant, member].concat(), Some(false))],
        vec![set("security.acl_inheritance", "on"), set("topics.encryption", "on")],
        vec![Record::DeleteTopic { id: id(1) }, create(4, "orders", "encryption=on")],
        vec![create(4, "secret", "encryption=on"), Record::DeleteTopic { id: id(4) }],
        vec![trash(2), Record::Storage(reveal(2, "hr")), create(4, "pay", "")],
        vec![trash(1), trash(2), Record::Storage(reveal(1, "pay")), Record::Storage(reveal(2, "orders"))],
        vec![Record::AlterTopic { id: id(1), configs: configs("acl.inherit.from=pay") }],
        vec![
            Record::AddPartitions { id: id(1), partitions: 3 },
            create(4, "copy", "acl.inherit.from=orders"),
        ],
        vec![Record::Storage(delete_mirror), mirror("new")],
        vec![quota(None)],
    ];
    // What a node without the tier may have added.
    let own = replay(&[&shared[..], &[super_user("dan", true), create(5, "own", "")]].concat());
    for future in futures {
        let later = replay(&[&shared[..], &future].concat());
        for count in 0..=own.adoption_records(&later, NOW, NEW_ID).len() {
            let mut catalog = own.clone();
            adopt(&mut catalog, &later, count);
            adopt(&mut catalog, &later, usize::MAX);
            assert_eq!(describe(&catalog), describe(&later), "after {count} records of {future:?}");
        }
    }
}

#[test]
fn a_topic_that_the_later_history_lacks_is_kept_in_the_trash_and_gains_no_readers() {
    let denial = [acl("User:eve", "orders", false)];
    let shared = [create(1, "orders", ""), alter(&denial, &[], None)];
    let opened = [Record::DeleteTopic { id: id(1) }, alter(&[acl("User:eve", "*", true)], &denial, None)];
    let mut catalog = replay(&shared);
    adopt(&mut catalog, &replay(&[shared, opened].concat()), usize::MAX);
    assert_eq!(catalog.trashed_at(id(1)), Some(NOW));
    assert!(catalog.is_closed(catalog.by_id(id(1)).unwrap()));
}

#[test]
fn the_offsets_topic_keeps_its_id_or_gets_a_new_one() {
    let later = replay(&[create(2, OFFSETS_TOPIC, "segment.bytes=2000000")]);
    for (own, expected) in [(vec![], NEW_ID), (vec![create(1, OFFSETS_TOPIC, "")], id(1))] {
        let mut catalog = replay(&own);
        adopt(&mut catalog, &later, usize::MAX);
        let topics = Vec::from_iter(catalog.stored_topics().map(|it| (it.id, it.configs.len())));
        assert_eq!(topics, [(expected, 1)]);
    }
}
