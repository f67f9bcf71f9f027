//! JSON documents for queues, group settings and dead letters.

use std::collections::BTreeMap;

use ringmain_client::{QueuePartition, Record};
use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_metadata::group_settings::GroupSetting;
use schemars::JsonSchema;
use serde::Serialize;

use super::{RecordDocument, responses};

responses! {
    /// The state of a queue's jobs in a partition.
    struct QueuePartitionDocument {
        /// Jobs that workers hold.
        locked: u32,
        /// Jobs that wait for their backoff to end.
        delayed: u32,
        /// Jobs whose dead letters are not written yet.
        pending_dead_letters: u32,
        /// Unfinished jobs that retention has deleted.
        expired: u64,
        /// Why jobs wait, or why dead letters cannot be written.
        problem: Option<String>,
    }

    /// The settings of a group.
    struct GroupSettingsDocument {
        group: String,
        settings: Vec<GroupSettingDocument>,
    }

    /// One setting of a group.
    struct GroupSettingDocument {
        key: String,
        /// Null if the default applies.
        value: Option<String>,
        /// Null if the default depends on the broker.
        default: Option<String>,
        about: String,
    }

    /// The result of sending dead letters back.
    struct RedriveDocument {
        group: String,
        /// The topics that were read, separated by commas. Empty if no job has failed yet.
        dead_letter_topic: String,
        /// Whether the letters were only counted.
        dry_run: bool,
        sent: u64,
        /// Letters that an earlier run has sent.
        already_sent: u64,
        /// Letters that the filters have left for a later run.
        not_matching: u64,
        /// Letters that cannot be sent.
        skipped: u64,
        /// The first of those.
        skipped_letters: Vec<SkippedLetterDocument>,
        /// Letters that cannot be sent, and that this run has given up instead of skipping them.
        discarded: u64,
        /// Letters that an earlier run has given up.
        already_discarded: u64,
        /// In a dry run, the letters among `sent` that the broker may still refuse, for their schema or size.
        unchecked: u64,
    }

    /// The original position of a record whose letter cannot be sent.
    struct SkippedLetterDocument {
        topic: String,
        partition: u32,
        offset: i64,
        why: String,
    }
}

impl QueuePartitionDocument {
    pub(super) fn new(queue: &QueuePartition) -> Self {
        let &QueuePartition { locked, delayed, pending_dead_letters, expired, .. } = queue;
        Self { locked, delayed, pending_dead_letters, expired, problem: queue.problem.clone() }
    }
}

impl GroupSettingsDocument {
    /// Lists all settings, given those that the group overrides.
    pub fn new(group: &str, overrides: &BTreeMap<String, String>) -> Self {
        let orders_by_key = overrides.get("share.ordering").is_some_and(|it| it == "key");
        let document = |setting: &GroupSetting| {
            let varies = setting.key.starts_with("consumer.");
            GroupSettingDocument {
                key: setting.key.to_owned(),
                value: overrides.get(setting.key).cloned(),
                default: (!varies).then(|| setting.default_value(&GroupSettings::default(), orders_by_key)),
                about: setting.about.to_owned(),
            }
        };
        Self { group: group.to_owned(), settings: GroupSetting::all().map(document).collect() }
    }
}

/// A record that a queue has delivered.
#[derive(Serialize, JsonSchema)]
pub struct JobDocument<'a> {
    /// Acknowledges this delivery, on any node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    receipt: Option<String>,
    delivery_count: u16,
    #[serde(flatten)]
    record: RecordDocument<'a>,
}

impl<'a> JobDocument<'a> {
    /// Borrows a job for serialization. Only HTTP has receipts.
    pub fn new(record: &'a Record, delivery_count: u16, receipt: Option<String>) -> Self {
        Self { receipt, delivery_count, record: RecordDocument::new(record) }
    }
}
