//! Tests of the adoption of a later history.

use ringmain_access::permissions::{Kind, Operation};
use ringmain_access::scram::Credentials;
use ringmain_access::users::{Secret, User};
use ringmain_wire::ids::{Offset, ProducerId};
use ringmain_wire::native::mirror::MirrorSpec;
use ringmain_wire::scram::Mechanism;

use super::*;
use crate::restores::decide;

const ORDERS: TopicId = TopicId([1; 16]);

fn configs(text: &str) -> Vec<ConfigEntry> {
    let entries = text.split_whitespace().filter_map(|entry| entry.split_once('='));
    entries.map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() }).collect()
}

fn log(records: &[Record]) -> Log {
    Log::new(Offset::ZERO, records.to_vec()).unwrap()
}

/// Returns a log whose records have been replaced by a snapshot.
fn truncated(records: &[Record]) -> Log {
    Log { snapshot: log(records).catalog(), records: Vec::new() }
}

fn missing_changes(own: &[Record], later: &[Record]) -> Vec<Record> {
    adopt(&log(own), &log(later)).unwrap().changes
}

fn created() -> Record {
    let (name, configs) = ("orders".to_owned(), configs("retention.bytes=5 retention.ms=5"));
    Record::CreateTopic { id: ORDERS, name, partitions: 1, replication_factor: 1, configs, assignment: None }
}

fn acl(name: &str, is_allowed: bool) -> Acl {
    let (principal, name, host) = ("User:eve".to_owned(), name.to_owned(), "*".to_owned());
    Acl { principal, kind: Kind::Topic, name, is_prefix: false, operation: Operation::Read, is_allowed, host }
}

fn alter(add: &[Acl], remove: &[Acl]) -> Record {
    Record::AlterAcls(AlterAcls { add: add.to_vec(), remove: remove.to_vec(), trial: None })
}

#[test]
fn later_changes_are_repeated_once_and_yield_to_local_ones() {
    let user = |name: &str, is_super| {
        let user = User { is_super, ..User::default() };
        Record::SetUser { name: name.to_owned(), user, secret: Secret::default() }
    };
    let settings = |text| Record::AlterTopic { id: ORDERS, configs: configs(text) };
    let shared = [created(), user("ann", true), user("bob", true), alter(&[acl("*", true)], &[])];
    let revocation = alter(&[acl("orders", false)], &[acl("*", true)]);
    let later = [user("ann", false), user("bob", false), revocation, settings("retention.ms=6")];
    let later = [&shared[..], &later].concat();
    let mut own = [&shared[..], &[user("bob", true), settings("retention.bytes=5 retention.ms=7")]].concat();
    let changes = missing_changes(&own, &later);
    let acls = [alter(&[acl("orders", false)], &[]), alter(&[], &[acl("*", true)])];
    assert_eq!(changes, [&acls[..], &[user("ann", false), settings("retention.ms=7")]].concat());
    own.extend(changes);
    own.push(alter(&[acl("*", true)], &[]));
    assert_eq!(missing_changes(&own, &later), []);
}

#[test]
fn later_protection_is_repeated_once_and_never_lifted() {
    let set = |key, value| Record::Settings(vec![Update::new(None, key, value).unwrap()]);
    let encrypted = |byte, name: &str| Record::CreateTopic {
        id: TopicId([byte; 16]),
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: configs("encryption=on"),
        assignment: None,
    };
    let mut own = vec![set("security.acl_inheritance", Some("off"))];
    let switches = [set("security.acl_inheritance", None), set("topics.encryption", Some("on"))];
    let topics = [encrypted(2, "alive"), encrypted(3, "gone"), Record::DeleteTopic { id: TopicId([3; 16]) }];
    let later = [&own[..], &switches, &topics].concat();
    let changes = missing_changes(&own, &later);
    let names = RestoreChange::RememberEncrypted(vec!["alive".to_owned(), "gone".to_owned()]);
    assert_eq!(changes, [&switches[..], &[Record::Restore(names)]].concat());
    for change in &changes {
        let adoption = RestoreChange::Adopt(change.encode());
        let mut catalog = Catalog::default();
        catalog.apply(&own[0]);
        assert_eq!(decide(&catalog, adoption).unwrap().1.as_ref(), Some(change));
    }
    own.extend(changes);
    assert_eq!(missing_changes(&own, &later), []);

    let lifted = [set("security.acl_inheritance", Some("off")), set("topics.encryption", None)];
    assert_eq!(missing_changes(&own, &[&own[..], &lifted].concat()), []);
}

#[test]
fn a_topic_that_was_deleted_later_gains_no_readers() {
    let own = [created(), alter(&[acl("orders", false)], &[])];
    let opened = alter(&[acl("*", true), acl("other", true)], &[acl("orders", false)]);
    let later = [&own[..], &[Record::DeleteTopic { id: ORDERS }, opened]].concat();
    let closed = |name: &str| {
        let configs = configs(&format!("{name} retention.bytes=5 retention.ms=5"));
        Record::AlterTopic { id: ORDERS, configs }
    };
    let changes = [
        closed(&format!("acl.inherit.from=orders.{ORDERS}.__purged")),
        alter(&[acl("*", true), acl("other", true)], &[]),
    ];
    assert_eq!(missing_changes(&own, &later), changes);
    let opened = [&own[..], &changes, &[closed("acl.inherit.from=")]].concat();
    assert_eq!(missing_changes(&opened, &later), []);

    let closing = close_topics(&log(&own), TimestampMs(7));
    assert_eq!(closing, [closed(&format!("acl.inherit.from=orders.{ORDERS}.7.__purged"))]);
    let opened = [&own[..], &closing, &[closed("acl.inherit.from=")]].concat();
    assert_eq!([7, 8].map(|at| close_topics(&log(&opened), TimestampMs(at)).len()), [0, 1]);
}

#[test]
fn a_topic_whose_successor_was_encrypted_takes_no_plaintext() {
    let successor = Record::CreateTopic {
        id: TopicId([2; 16]),
        name: "orders".to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: configs("encryption=on"),
        assignment: None,
    };
    let settings = |text| Record::AlterTopic { id: ORDERS, configs: configs(text) };
    let stop = settings("read.only=true retention.bytes=5 retention.ms=5");
    let trash = Record::Storage(StorageChange::Trash { id: ORDERS, at: TimestampMs(1) });
    for deletion in [Record::DeleteTopic { id: ORDERS }, trash] {
        let later = [created(), deletion, successor.clone()];
        assert_eq!(missing_changes(&later[..1], &later), core::slice::from_ref(&stop));
        assert_eq!(adopt(&log(&later[..1]), &log(&later)).unwrap().plaintext_predecessors, ["orders"]);
        let reopened = [created(), stop.clone(), settings("retention.ms=5")];
        assert_eq!(missing_changes(&reopened, &later), []);
    }
}

#[test]
fn a_later_denial_stays_if_it_was_removed_after_its_topic() {
    let (denial, trash) = ([acl("orders", false)], StorageChange::Trash { id: ORDERS, at: TimestampMs(1) });
    let later = [created(), alter(&denial, &[]), Record::Storage(trash), alter(&[], &denial)];
    assert_eq!(missing_changes(&later[..1], &later), [alter(&denial, &[])]);
    let lifted = [created(), alter(&[acl("other", true)], &[]), alter(&denial, &[]), alter(&[], &denial)];
    assert_eq!(missing_changes(&lifted, &later), []);
}

#[test]
fn originals_that_both_histories_have_added_are_merged() {
    let inherit =
        |names| Record::AlterTopic { id: ORDERS, configs: configs(&format!("acl.inherit.from={names}")) };
    let changes = missing_changes(&[created(), inherit("own")], &[created(), inherit("later")]);
    assert_eq!(changes, [inherit("later,own")]);
}

#[test]
fn a_topic_that_was_renamed_later_inherits_from_that_name() {
    let renamed = [
        StorageChange::Trash { id: ORDERS, at: TimestampMs(1) },
        StorageChange::Reveal { id: ORDERS, name: "hr".to_owned() },
    ];
    let later = [&[created()][..], &renamed.map(Record::Storage)].concat();
    let configs = configs("acl.inherit.from=hr retention.bytes=5 retention.ms=5");
    let changes = [Record::AlterTopic { id: ORDERS, configs }];
    assert_eq!(missing_changes(&later[..1], &later), changes);
    assert_eq!(missing_changes(&later[..2], &later), changes, "it is in the trash here");
    let purged = [&later[..], &[Record::DeleteTopic { id: ORDERS }]].concat();
    assert_eq!(missing_changes(&later[..2], &purged), changes);
}

#[test]
fn an_acl_that_a_mirror_has_copied_later_stays_the_mirrors() {
    let mirror = |change| Record::Storage(StorageChange::Mirror(Box::new(change)));
    let spec = MirrorSpec { name: "m".to_owned(), copies_access: true, ..MirrorSpec::default() };
    let own = [mirror(MirrorChange::Set {
        spec,
        cluster: String::new(),
        scratch: None,
        producers_from: ProducerId(0),
    })];
    let grant = [acl("orders", true)];
    let tracked =
        MirrorChange::TrackAcls { mirror: "m".to_owned(), add: vec![grant[0].entry()], remove: Vec::new() };
    let copied = [mirror(tracked), alter(&grant, &[])];
    assert_eq!(missing_changes(&own, &[&own[..], &copied].concat()), copied);
}

#[test]
fn a_later_history_is_adopted_from_its_snapshot() {
    let (grant, denial) = (acl("orders", true), acl("*", false));
    let shared = [created(), alter(core::slice::from_ref(&grant), &[])];
    let retention = Record::AlterTopic { id: ORDERS, configs: configs("retention.ms=9") };
    let later = [&shared[..], &[alter(&[denial], &[grant]), retention]].concat();
    let own = [&shared[..], &[alter(&[acl("own", true)], &[])]].concat();
    let changes = missing_changes(&own, &later);
    assert_eq!(changes.len(), 3, "{changes:?}");
    let adopted = |own: &Log, later: &[Record]| adopt(own, &truncated(later)).map(|it| it.changes);
    assert_eq!(adopted(&log(&own), &later), Some(changes.clone()));
    assert_eq!(adopted(&Log { records: own[2..].to_vec(), ..truncated(&shared) }, &later), Some(changes));
    assert_eq!(adopted(&truncated(&own), &later), None, "its own grant would look like one that was revoked");

    let trashed =
        [&shared[..], &[Record::Storage(StorageChange::Trash { id: ORDERS, at: TimestampMs(1) })]].concat();
    let [Record::AlterTopic { configs, .. }] = &adopted(&log(&shared), &trashed).unwrap()[..] else {
        panic!("a denial may have been added and removed")
    };
    assert!(configs.iter().any(|entry| entry.value.ends_with(PURGED_SUFFIX)));
}

#[test]
fn histories_that_cannot_be_compared_keep_the_restrictions_of_both() {
    let credentials = Credentials::of_password(Mechanism::Sha256, "pencil", b"salt".to_vec(), 4096).unwrap();
    let user = |name: &str, exists: bool| {
        let logins = exists.then(|| (Mechanism::Sha256, credentials.clone())).into_iter().collect();
        Record::SetUser {
            name: name.to_owned(),
            user: User { is_super: exists, logins },
            secret: Secret::default(),
        }
    };
    let trial = |is_on| Record::AlterAcls(AlterAcls { trial: Some(is_on), ..AlterAcls::default() });
    let set = |key, value| Record::Settings(vec![Update::new(None, key, Some(value)).unwrap()]);
    let grants = ["a", "b", "c"].map(|name| acl(name, true));
    let shared = [
        created(),
        user("ann", true),
        user("bob", true),
        alter(&grants, &[]),
        trial(true),
        set("security.acl_inheritance", "off"),
    ];
    let own = truncated(&[&shared[..], &[user("ann", false), alter(&[], &grants[..1])]].concat());
    let later = [
        user("cy", true),
        user("bob", false),
        alter(&[], &grants[1..2]),
        trial(false),
        set("security.acl_inheritance", "on"),
        set("topics.encryption", "on"),
        Record::AlterTopic { id: ORDERS, configs: configs("acl.inherit.from=pay") },
    ];
    let records = adopt_restrictions(&own, &log(&[&shared[..], &later].concat()), TimestampMs(1)).changes;
    let catalog = Log { records, ..own }.catalog();
    assert_eq!(Vec::from_iter(catalog.users().iter().map(|(name, _)| name)), ["cy"]);
    assert_eq!(grants.map(|grant| catalog.permissions().has(&grant)), [false, false, true]);
    assert_eq!(catalog.permissions().trial(), Some(false));
    assert!(catalog.inherits_acls() && catalog.encrypts_new_topics());
    let originals = Vec::from_iter(catalog.by_id(ORDERS).unwrap().originals());
    assert!(originals.contains(&"pay") && originals.iter().any(|name| name.ends_with(PURGED_SUFFIX)));
}

#[test]
fn a_member_of_a_role_in_only_one_history_keeps_its_denials_and_loses_its_grants() {
    let of_role = |acl| Acl { principal: "Role:staff".to_owned(), ..acl };
    let shared = [created(), alter(&[acl("wiki", true), acl("orders", false)].map(of_role), &[])];
    let member = [&shared[..], &[alter(&[Acl::of_membership("staff", "eve")], &[])]].concat();
    for (own, later) in [(&shared[..], &member[..]), (&member[..], &shared[..])] {
        let records = adopt_restrictions(&truncated(own), &log(later), TimestampMs(1)).changes;
        let catalog = Log { records, ..truncated(own) }.catalog();
        let acls = without_memberships(&catalog.permissions().iter().cloned().collect());
        assert!(acls.contains(&acl("orders", false)) && !acls.contains(&acl("wiki", true)), "{acls:?}");
    }
}

#[test]
fn closing_the_topics_ends_an_acl_trial() {
    let trial = Record::AlterAcls(AlterAcls { trial: Some(true), ..AlterAcls::default() });
    let own = truncated(&[created(), alter(&[acl("*", true)], &[]), trial]);
    let mut catalog = Log { records: close_topics(&own, TimestampMs(1)), ..own }.catalog();
    assert_eq!((catalog.permissions().trial(), catalog.closed_topics()), (Some(false), 1));
    catalog.apply(&alter(&[acl(&format!("orders.{ORDERS}.1.__purged"), true)], &[]));
    assert_eq!(catalog.closed_topics(), 0);
}

#[test]
fn later_letters_inherit_the_names_of_their_original_in_both_histories() {
    let id = TopicId([2; 16]);
    let (name, assignment) = ("pay".to_owned(), None);
    let pay = Record::CreateTopic {
        id,
        name,
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment,
    };
    let inherit = |id, name| Record::AlterTopic { id, configs: configs(&format!("acl.inherit.from={name}")) };
    let (letter, secret) = (inherit(ORDERS, "pay"), inherit(id, "secret"));
    let trash = Record::Storage(StorageChange::Trash { id, at: TimestampMs(1) });
    let rename = Record::Storage(StorageChange::Reveal { id, name: "secret".to_owned() });
    let purge = Record::DeleteTopic { id };
    for (own, later) in [
        (vec![&pay, &trash, &rename], vec![&pay, &letter]),
        (vec![&pay, &secret, &trash], vec![&pay, &letter]),
        (vec![&pay, &secret, &purge], vec![&pay, &letter]),
        (vec![], vec![&pay, &letter, &secret]),
        (vec![&pay, &purge], vec![&pay, &letter, &secret]),
    ] {
        let [mut own, later] =
            [own, later].map(|it| Vec::from_iter([created()].into_iter().chain(it.into_iter().cloned())));
        own.extend(missing_changes(&own, &later));
        assert!(log(&own).catalog().inherited_names("orders").contains("secret"), "{own:?}");
        assert_eq!(missing_changes(&own, &later), []);
    }
}
