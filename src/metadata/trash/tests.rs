use super::*;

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
fn topics_stay_for_their_whole_time_however_many_they_are() {
    let purger = Purger { keep: Duration::from_secs(5), ..Purger::default() };
    let mut catalog = Catalog::default();
    (0..1_002).for_each(|number| add_to_trash(&mut catalog, number, &format!("t{number}"), 1, number.into()));
    add_to_trash(&mut catalog, 2_000, "wide", 10_001, 2_000);
    assert_eq!(ids(&purger.expired(&catalog, TimestampMs(4_999))), []);
    assert_eq!(ids(&purger.expired(&catalog, TimestampMs(5_002))), [id(0), id(1), id(2)]);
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
