//! Fuzz targets for changes in the metadata log, and for the topic settings in them.

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::config;
use ringmain_metadata::level::Level;
use ringmain_wire::ids::{ProducerId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use crate::fuzz::Verdict;

/// Checks that any change that decodes survives a round trip.
pub(in crate::fuzz) fn run_change(input: &[u8]) -> Verdict {
    let decoded = Record::decode(input);
    match &decoded {
        Ok(change) => assert_eq!(Record::decode(&change.encode()).as_ref(), Ok(change)),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    Verdict::of(&decoded)
}

/// Checks that a setting from a request, given here as `KEY=VALUE`, is either accepted or rejected with a reason.
pub(in crate::fuzz) fn run_setting(input: &[u8]) -> Verdict {
    let Some((key, value)) = str::from_utf8(input).ok().and_then(|text| text.split_once('=')) else {
        return Verdict::Refused;
    };
    let entry = ConfigEntry { key: key.to_owned(), value: value.to_owned() };
    let checked = config::check(&entry);
    match &checked {
        Ok(()) => assert_settings_hold(entry),
        Err(reason) => assert!(!reason.to_string().is_empty()),
    }
    Verdict::of(&checked)
}

/// Returns a change of every kind.
pub(in crate::fuzz) fn change_seeds() -> Vec<Vec<u8>> {
    let id = TopicId([1; 16]);
    let configs = vec![ConfigEntry { key: "max.message.bytes".to_owned(), value: "2000".to_owned() }];
    [
        Record::CreateTopic {
            id,
            name: "a-topic-with-a-long-name".to_owned(),
            partitions: 3,
            replication_factor: 1,
            configs: configs.clone(),
            assignment: None,
        },
        Record::AlterTopic { id, configs: configs.clone() },
        Record::AlterGroups { configs: configs.clone(), level: Level::FIRST },
        Record::AlterGroups { configs, level: Level::GROUPS },
        Record::AddPartitions { id, partitions: 5 },
        Record::DeleteTopic { id },
        Record::ProducerIds { next: ProducerId(2_000) },
    ]
    .iter()
    .map(Record::encode)
    .collect()
}

/// Returns valid settings.
pub(in crate::fuzz) fn setting_seeds() -> Vec<Vec<u8>> {
    ["max.message.bytes=1", "max.message.bytes=16777216", "max.message.bytes=1048588"]
        .map(|setting| setting.as_bytes().to_vec())
        .to_vec()
}

/// Checks that the values controlled by an accepted setting can be read from a topic that has it.
fn assert_settings_hold(entry: ConfigEntry) {
    let id = TopicId([1; 16]);
    let name = "orders".to_owned();
    let mut catalog = Catalog::default();
    let create = Record::CreateTopic {
        id,
        name,
        partitions: 1,
        replication_factor: 1,
        configs: vec![entry],
        assignment: None,
    };
    catalog.apply(&create);
    let topic = catalog.by_id(id).expect("just created");
    assert!(topic.batch_bytes_max() <= config::MAX_MESSAGE_BYTES_LIMIT);
}
