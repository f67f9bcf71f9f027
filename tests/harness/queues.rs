//! Configures queues.

use ringmain_client::{AlterTopicRequest, ClientError, ConfigEntry, blocking};
use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_metadata::group_settings::stored_key;

/// Changes a queue's settings, given as `KEY=VALUE` with spaces in between.
///
/// # Errors
/// Returns the broker's error.
pub fn configure_queue(client: &blocking::Client, group: &str, settings: &str) -> Result<(), ClientError> {
    let set = settings.split_whitespace().filter_map(|setting| setting.split_once('='));
    let set = set
        .map(|(key, value)| ConfigEntry { key: stored_key(key, group), value: value.to_owned() })
        .collect();
    client
        .alter_topic(AlterTopicRequest { name: OFFSETS_TOPIC.to_owned(), set, ..Default::default() })
        .map(drop)
}
