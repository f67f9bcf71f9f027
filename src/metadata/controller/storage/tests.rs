//! Tests of the metadata for the tier and for restores.

use ringmain_base::reason::Reason;
use ringmain_wire::ids::{PartitionIndex, ProducerId};

use super::*;
use crate::level::Level;
use crate::mirror::NewTopic;
use crate::storage::*;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::mirror::MirrorSpec;

const TOPIC: TopicId = TopicId([1; 16]);
const PARTITION: PartitionId = PartitionId::new(TOPIC, PartitionIndex(1));
const ENABLE: (&str, &str) = ("remote.storage.enable", "true");

fn entries(configs: &[(&str, &str)]) -> Vec<ConfigEntry> {
    configs.iter().map(|&(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() }).collect()
}

fn with_topic(configs: &[(&str, &str)]) -> Catalog {
    let (mut catalog, name, configs) = (Catalog::default(), "orders".to_owned(), entries(configs));
    catalog.apply(&Record::CreateTopic {
        id: TOPIC,
        name,
        partitions: 2,
        replication_factor: 1,
        configs,
        assignment: None,
    });
    catalog
}

fn tiered() -> Catalog {
    let mut catalog = with_topic(&[ENABLE]);
    assert_eq!(request(&mut catalog, claim(1)), Ok(true));
    catalog
}

/// Decides on a change and applies it as it would be read from the log. Returns whether anything was logged.
fn request(catalog: &mut Catalog, change: StorageChange) -> Result<bool, Reason> {
    let (_, change) = decide(catalog, change).map_err(|refusal| refusal.reason)?;
    Ok(change.map(|change| catalog.apply(&Record::decode(&change.encode()).unwrap())).is_some())
}

fn claim(token: u64) -> StorageChange {
    StorageChange::Claim { token, url: "s3://bucket/prefix".to_owned() }
}

fn set_start(expected: Option<i64>, offset: i64, epoch: i32) -> StorageChange {
    let start = TierStart { offset: Offset(offset), oldest: TimestampMs(5), epoch: LeaderEpoch(epoch) };
    StorageChange::SetStarts(vec![StartUpdate {
        partition: PARTITION,
        expected: expected.map(Offset),
        start,
    }])
}

fn restored(id: u8, name: &str) -> StorageChange {
    StorageChange::CreateRestored(RestoredTopic {
        id: TopicId([id; 16]),
        name: name.to_owned(),
        partitions: 3,
        replication_factor: 3,
        configs: entries(&[ENABLE]),
        source: RestoreSource { cut: "cuts/1".to_owned(), topic: TOPIC },
    })
}

fn begin() -> StorageChange {
    StorageChange::BeginRestore("cuts/1".to_owned())
}

#[test]
fn every_change_survives_the_log_and_a_command() {
    for change in [
        StorageChange::Trash { id: TOPIC, at: TimestampMs(7) },
        StorageChange::Purge(TOPIC),
        StorageChange::Reveal { id: TOPIC, name: "orders".to_owned() },
        claim(u64::MAX),
        set_start(Some(1), 2, 3),
        begin(),
        restored(2, "old"),
        StorageChange::Replay(vec![0, 255]),
        StorageChange::EndRestore,
    ] {
        let logged = Record::Storage(change);
        let encoded = logged.encode();
        assert_eq!(logged.level(), Level::STORAGE);
        assert_eq!(Record::decode(&encoded), Ok(logged));
        assert!(Record::decode(&encoded[..4]).is_err());
    }
}

#[test]
fn a_topic_is_tiered_once_the_tier_is_claimed_and_old_tokens_are_kept() {
    let mut catalog = with_topic(&[ENABLE]);
    assert_eq!(request(&mut catalog, set_start(None, 0, 0)), Ok(false));
    assert_eq!([1, 2].map(|token| request(&mut catalog, claim(token))), [Ok(true); 2]);
    assert_eq!(request(&mut catalog, set_start(None, 0, 0)), Ok(true));
    assert_eq!(catalog.storage().tokens, [1, 2].into());
    assert_eq!(catalog.storage().claim.as_ref().unwrap().0, 2);
}

#[test]
fn only_a_current_leader_that_knows_the_start_moves_it() {
    let mut catalog = tiered();
    assert_eq!(catalog.storage().start(PARTITION, Offset(90)), Offset(90));
    for (change, is_logged) in [
        (set_start(None, 10, 2), true),
        (set_start(None, 20, 2), false),
        (set_start(Some(10), 20, 1), false),
        (set_start(Some(10), 10, 2), false),
        (set_start(Some(10), 30, 3), true),
    ] {
        assert_eq!(request(&mut catalog, change.clone()), Ok(is_logged), "{change:?}");
    }
    assert_eq!(
        [90, 4].map(|local| catalog.storage().start(PARTITION, Offset(local))),
        [Offset(30), Offset(4)]
    );
}

#[test]
fn starts_end_with_the_topic_or_its_setting() {
    for change in [Record::DeleteTopic { id: TOPIC }, Record::AlterTopic { id: TOPIC, configs: Vec::new() }] {
        let mut catalog = tiered();
        assert_eq!(request(&mut catalog, set_start(None, 0, 0)), Ok(true));
        assert!(catalog.storage().has_starts(TOPIC) && !catalog.storage().has_starts(TopicId([0; 16])));
        catalog.apply(&change);
        assert!(!catalog.storage().has_starts(TOPIC));
    }
}

#[test]
fn settings_follow_kafkas_rules_only_in_a_cluster_with_a_tier() {
    let is_valid = |catalog: &Catalog, configs: &[(&str, &str)]| {
        let configs = entries(configs).into_iter().map(|entry| (entry.key, entry.value)).collect();
        check_tier_settings(catalog, Some(TOPIC), &configs).is_ok()
    };
    let mut catalog = tiered();
    for configs in [
        &[ENABLE, ("cleanup.policy", "compact")][..],
        &[ENABLE, ("retention.ms", "5"), ("local.retention.ms", "6")],
        &[ENABLE, ("local.retention.ms", "-1")],
        &[ENABLE, ("retention.bytes", "5"), ("local.retention.bytes", "6")],
        &[ENABLE, ("local.retention.ms", "5"), ("remote.copy.lag.ms", "6")],
        &[ENABLE, ("retention.bytes", "5"), ("remote.copy.lag.bytes", "6")],
    ] {
        assert!(!is_valid(&catalog, configs) && is_valid(&with_topic(&[]), configs), "{configs:?}");
    }
    assert!(is_valid(&catalog, &[ENABLE, ("retention.ms", "5"), ("local.retention.ms", "5")]));
    assert!(is_valid(&catalog, &[]), "nothing is in the tier yet");
    assert_eq!(request(&mut catalog, set_start(None, 0, 0)), Ok(true));
    assert!(!is_valid(&catalog, &[]) && is_valid(&catalog, &[("remote.log.delete.on.disable", "true")]));
}

#[test]
fn only_an_empty_cluster_is_restored_and_only_once() {
    assert_eq!(request(&mut with_topic(&[]), begin()), Err(Reason::TopicExists));
    let mut catalog = Catalog::default();
    let replay = |change: &Record| StorageChange::Replay(change.encode());
    let producers = Record::ProducerIds { next: ProducerId(1000) };
    assert_eq!(request(&mut catalog, replay(&producers)), Err(Reason::InvalidRequest));
    assert_eq!([(); 2].map(|()| request(&mut catalog, begin())), [Ok(true), Ok(false)]);
    assert_eq!(request(&mut catalog, replay(&producers)), Ok(true));
    assert_eq!(
        request(&mut catalog, replay(&Record::DeleteTopic { id: TOPIC })),
        Err(Reason::InvalidRequest)
    );
    assert_eq!(request(&mut catalog, StorageChange::EndRestore), Ok(true));
    assert_eq!(request(&mut catalog, begin()), Ok(false));
    assert_eq!(request(&mut catalog, replay(&producers)), Err(Reason::InvalidRequest));
    assert_eq!(catalog.storage().restore, ClusterRestore::Done);
}

#[test]
fn a_restored_topic_is_hidden_fits_the_cluster_and_takes_no_name_in_use() {
    let mut catalog = with_topic(&[]);
    assert_eq!(request(&mut catalog, restored(2, "orders")), Err(Reason::TopicExists));
    assert_eq!([(); 2].map(|()| request(&mut catalog, restored(2, "old"))), [Ok(true), Ok(false)]);
    let id = TopicId([2; 16]);
    assert!(
        matches!(catalog.storage().hidden[&id], Hidden::Restoring(_)) && catalog.by_name("old").is_none()
    );
    assert_eq!(catalog.by_id(id).unwrap().replication_factor, 1);
}

#[test]
fn a_mirror_creates_an_encrypted_topic_only_once_all_nodes_can_encrypt() {
    let (mut catalog, mirror) = (Catalog::default(), "dr".to_owned());
    let spec = MirrorSpec { name: mirror.clone(), ..MirrorSpec::default() };
    let set =
        MirrorChange::Set { spec, cluster: String::new(), scratch: None, producers_from: ProducerId(0) };
    request(&mut catalog, StorageChange::Mirror(Box::new(set))).unwrap();
    let configs = entries(&[("encryption", "on")]);
    let new = Some(NewTopic { name: "orders".to_owned(), partitions: 1, replication_factor: 1, configs });
    let follow = MirrorChange::Follow { mirror, id: TOPIC, source: TOPIC, at: TimestampMs(0), new };
    let follow = StorageChange::Mirror(Box::new(follow));
    let change = decide(&catalog, follow).unwrap().1.unwrap();
    assert_eq!((change.level(), change.encode()[2]), (Level::SECURITY, 2));
}
