use super::*;
use crate::storage::{RestoreSource, RestoredTopic};

fn id(number: u16) -> TopicId {
    let mut id = [1; 16];
    id[..2].copy_from_slice(&number.to_le_bytes());
    TopicId(id)
}

fn creation(number: u16, name: &str, partitions: u32) -> Record {
    Record::CreateTopic {
        id: id(number),
        name: name.to_owned(),
        partitions,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    }
}

fn add_to_trash(catalog: &mut Catalog, number: u16, name: &str, partitions: u32, at: i64) {
    catalog.apply(&creation(number, name, partitions));
    let change = deletion(catalog, catalog.by_name(name).unwrap(), Some(TimestampMs(at)));
    catalog.apply(&change);
}

fn ids(topics: &[(TimestampMs, &Topic)]) -> Vec<TopicId> {
    topics.iter().map(|(_, topic)| topic.id).collect()
}

#[test]
fn the_oldest_topics_are_purged_beyond_the_time_and_the_size() {
    let purger = Purger { keep: Duration::from_secs(5), ..Purger::default() };
    let mut catalog = Catalog::default();
    (0..1_002).for_each(|number| add_to_trash(&mut catalog, number, &format!("t{number}"), 1, number.into()));
    assert_eq!(ids(&purger.expired(&catalog, TimestampMs(2_000))), [id(0), id(1)]);
    assert_eq!(ids(&purger.expired(&catalog, TimestampMs(5_002))), [id(0), id(1), id(2)]);
    add_to_trash(&mut catalog, 2_000, "wide", 10_001, 2_000);
    assert_eq!(purger.expired(&catalog, TimestampMs(2_000)).len(), 1_002, "all but the newest");
}

#[test]
fn a_disk_that_stays_nearly_full_loses_ever_more_of_the_oldest() {
    let (mut purger, mut catalog) = (Purger::default(), Catalog::default());
    (0..5).for_each(|number| add_to_trash(&mut catalog, number, "orders", 1, 0));
    let mut evicted = |seconds, disk| {
        let now = Mono(0) + Duration::from_secs(seconds);
        ids(&purger.evicted(&catalog, now, NodeId(1), DiskSpace::of(disk)))
    };
    assert_eq!(evicted(0, (-1, -1)), []);
    assert_eq!(evicted(0, (1_000, 50)), []);
    assert_eq!(evicted(0, (1_000, 49)), [id(0)]);
    assert_eq!(evicted(1, (1_000, 49)), [], "the space has not been sampled again");
    assert_eq!(evicted(12, (1_000, 49)), [id(0), id(1)]);
}

#[test]
fn a_restore_that_fills_the_disk_evicts_nothing() {
    let (mut purger, mut catalog) = (Purger::default(), Catalog::default());
    add_to_trash(&mut catalog, 0, "orders", 1, 0);
    let source = RestoreSource { cut: String::new(), topic: id(0) };
    let restored = RestoredTopic {
        id: id(1),
        name: "copy".to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        source,
    };
    catalog.apply(&Record::Storage(StorageChange::CreateRestored(restored)));
    let mut evicted = |catalog: &Catalog, seconds| {
        ids(&purger.evicted(catalog, Mono(0) + Duration::from_secs(seconds), NodeId(1), DiskSpace::Full))
    };
    assert_eq!(evicted(&catalog, 0), []);
    catalog.apply(&Record::DeleteTopic { id: id(1) });
    assert_eq!([evicted(&catalog, 1), evicted(&catalog, 12)], [vec![], vec![id(0)]]);
}

#[test]
fn a_late_purge_spares_a_topic_that_was_undeleted() {
    let mut catalog = Catalog::default();
    add_to_trash(&mut catalog, 0, "orders", 1, 7);
    let (_, reveal) = undelete(&catalog, id(0), "orders".to_owned()).unwrap();
    catalog.apply(&reveal.unwrap());
    assert_eq!(undelete(&catalog, id(0), "orders".to_owned()), Ok((Decided::Topic(id(0)), None)));
    assert_eq!(undelete(&catalog, id(0), "other".to_owned()), Err(not_in_trash()));
    assert_eq!(purge(&catalog, id(0), TimestampMs(7)), Err(not_in_trash()));
}

#[test]
fn offsets_belong_to_the_last_topic_of_a_name() {
    let mut catalog = Catalog::default();
    add_to_trash(&mut catalog, 1, "orders", 1, 9);
    // The clock was set back.
    add_to_trash(&mut catalog, 0, "orders", 1, 5);
    let losing = |change| {
        let displaced = catalog.displaced_offsets(&change).into_iter();
        displaced.filter(|(name, _)| name == "orders").map(|(_, id)| id).collect::<Vec<_>>()
    };
    let reveal =
        |number, name: &str| Record::Storage(StorageChange::Reveal { id: id(number), name: name.to_owned() });
    assert_eq!(losing(creation(2, "orders", 1)), [id(0)]);
    assert_eq!(losing(Record::DeleteTopic { id: id(0) }), [id(0)]);
    assert_eq!(losing(Record::DeleteTopic { id: id(1) }), []);
    assert_eq!(losing(reveal(0, "orders")), []);
    assert_eq!(losing(reveal(0, "other")), [id(0)]);
    assert_eq!(losing(reveal(1, "orders")), [id(0)]);
}
