//! Tests of which values topic settings accept, and what they mean.

use super::*;

fn entry(key: &str, value: &str) -> ConfigEntry {
    ConfigEntry { key: key.to_owned(), value: value.to_owned() }
}

/// Returns the topic settings that result from a value, if it is valid.
fn read(key: &str, value: &str) -> Result<TopicSettings, String> {
    check(&entry(key, value))?;
    Ok(TopicSettings::of(&BTreeMap::from([(key.to_owned(), value.to_owned())])))
}

#[test]
fn every_value_that_kafka_takes_is_taken() {
    for (key, value) in [
        ("max.message.bytes", "0"),
        ("max.message.bytes", "2147483647"),
        ("cleanup.policy", ""),
        ("cleanup.policy", "delete , compact,delete"),
        ("compression.type", "uncompressed"),
        ("compression.type", "gzip"),
        ("compression.type", "snappy"),
        ("compression.type", "lz4"),
        ("compression.type", " zstd "),
        ("unclean.leader.election.enable", "true"),
        ("remote.storage.enable", "TRUE"),
        ("internal.segment.bytes", "-5"),
        ("retention.bytes", "-9223372036854775808"),
        ("retention.ms", " +007"),
        ("min.cleanable.dirty.ratio", "1e-1d"),
        ("follower.replication.throttled.replicas", "*,"),
        ("follower.replication.throttled.replicas", "0:99999999999,"),
        ("cleanup.policy", "compact"),
        ("compression.type", "producer"),
        ("message.timestamp.type", "LogAppendTime"),
        ("unclean.leader.election.enable", "false"),
        ("remote.storage.enable", "False"),
        ("preallocate", "true"),
        ("segment.jitter.ms", "5000"),
        ("index.interval.bytes", "0"),
        ("segment.index.bytes", "10485760"),
        ("file.delete.delay.ms", "60000"),
        ("local.retention.ms", "-2"),
        ("compression.gzip.level", "-1"),
        ("compression.zstd.level", "-7"),
        ("max.compaction.lag.ms", "9223372036854775807"),
        ("leader.replication.throttled.replicas", ""),
        ("leader.replication.throttled.replicas", "0:1,0:2"),
    ] {
        assert_eq!(check(&entry(key, value)), Ok(()), "{key}={value}");
        assert_eq!(check_key(key), Ok(()));
    }
    for (key, value, problem) in [
        ("max.compaction.lag.ms", "0", " is a number from 1 to 9223372036854775807, not \"0\""),
        ("leader.replication.throttled.replicas", "1", " is * or a list of PARTITION:NODE, not \"1\""),
        ("preallocate", "1", " is true or false, not \"1\""),
        ("compression.gzip.level", "0", " is a number from 1 to 9, not \"0\""),
        ("segment.index.bytes", "3", " is a number from 4 to 2147483647, not \"3\""),
        ("segment.jitter.ms", "-1", " is a number from 0 to 9223372036854775807, not \"-1\""),
    ] {
        assert_eq!(check(&entry(key, value)), Err(format!("{key}{problem}")));
    }
}

#[test]
fn unknown_key_gets_a_suggestion() {
    let message = |key: &str| check_key(key).unwrap_err();
    assert_eq!(message("retention"), "\"retention\" is not a topic setting; did you mean retention.ms?");
    assert!(message("message.max.bytes").ends_with("did you mean max.message.bytes?"));
    assert!(message("max_message_bytes").ends_with("did you mean max.message.bytes?"));
    assert!(message("cleanup.polcy").ends_with("did you mean cleanup.policy?"));
    let reported = "\"nope\" is not a topic setting; this version has acl.closed, acl.inherit.from, ";
    assert!(message("nope").starts_with(reported), "{}", message("nope"));
    assert!(message(&"\u{e4}".repeat(1 << 20)).len() < message("nope").len() + 200);
}

#[test]
fn records_wait_for_a_sync_only_where_a_bound_is_set() {
    let flush = |configs: &[(&str, &str)]| {
        let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let settings = SettingsInForce::of(&configs);
        let flush = settings.records.flush().map(|bound| (bound.records, bound.within_ns));
        (flush, settings.durability(true))
    };
    let synced = (None, "synced before acknowledged".to_owned());
    let unset = "9223372036854775807";
    for configs in [
        &[][..],
        &[("flush.messages", "1")],
        &[("flush.messages", "1"), ("flush.ms", "1000")],
        &[("flush.ms", "0")],
        &[("flush.messages", unset), ("flush.ms", unset)],
    ] {
        assert_eq!(flush(configs), synced, "{configs:?}");
    }
    let (bound, text) = flush(&[("flush.messages", "10000")]);
    assert_eq!(bound, Some((10_000, 1_000_000_000)));
    assert_eq!(
        text,
        "written before acknowledged, a loss of power takes fewer than 10000 records of the last 1000 ms"
    );
    let (bound, text) = flush(&[("flush.ms", "200")]);
    assert_eq!(bound, Some((FLUSH_UNSET, 200_000_000)));
    assert!(text.ends_with("takes all records of the last 200 ms"), "{text}");
    assert_eq!(flush(&[("flush.ms", "5"), ("flush.messages", "7")]).0, Some((7, 5_000_000)));
}

#[test]
fn replicated_compacted_topic_is_synced_regardless_of_settings() {
    let set = [("cleanup.policy", "compact"), ("flush.ms", "5")];
    let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let durability = |is_replicated| SettingsInForce::of(&set).durability(is_replicated);
    assert_eq!(durability(true), "synced before acknowledged");
    assert!(durability(false).starts_with("written before acknowledged"));
}

#[test]
fn without_settings_everything_is_as_in_kafka() {
    let settings = TopicSettings::of(&BTreeMap::new());
    assert_eq!(settings, TopicSettings::default());
    for (key, value) in [
        ("retention.ms", "604800000"),
        ("retention.bytes", "-1"),
        ("segment.bytes", "1073741824"),
        ("segment.ms", "604800000"),
        ("max.message.bytes", "1048588"),
        ("message.timestamp.type", "CreateTime"),
        ("message.timestamp.before.max.ms", "9223372036854775807"),
        ("cleanup.policy", "delete"),
        ("delete.retention.ms", "86400000"),
        ("min.cleanable.dirty.ratio", "0.5"),
        ("min.compaction.lag.ms", "0"),
        ("compression.type", "producer"),
        ("flush.messages", "9223372036854775807"),
        ("flush.ms", "9223372036854775807"),
    ] {
        assert_eq!(read(key, value), Ok(settings), "{key}");
    }
}

#[test]
fn values_in_force_are_those_that_would_be_read() {
    let set = [
        ("retention.ms", "-1"),
        ("segment.bytes", "1048576"),
        ("message.timestamp.type", "LogAppendTime"),
        ("min.insync.replicas", "2"),
        ("cleanup.policy", "delete,compact"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    for settings in [SettingsInForce::default(), SettingsInForce::of(&set)] {
        let values = settings.values().map(|(key, value)| (key.to_owned(), value));
        assert_eq!(SettingsInForce::of(&values.collect()), settings);
        assert_eq!(
            settings.values().count(),
            SETTINGS.len() - 19,
            "those that Kafka 4.3 lacks are listed only if set"
        );
    }
}

#[test]
fn the_documentation_has_a_row_for_every_setting() {
    let page = include_str!("../../../docs/configuration.md");
    for (key, default) in SettingsInForce::default().values() {
        let row = format!("| `{key}` | `{default}` |");
        assert!(page.contains(&row), "docs/configuration.md has no row that begins with {row}");
    }
}

#[test]
fn each_setting_reaches_its_field() {
    let default = TopicSettings::default();
    assert_eq!(read("retention.ms", "-1"), Ok(TopicSettings { retention_ms: None, ..default }));
    assert_eq!(read("retention.ms", "0"), Ok(TopicSettings { retention_ms: Some(0), ..default }));
    assert_eq!(read("retention.bytes", "5"), Ok(TopicSettings { retention_bytes: Some(5), ..default }));
    assert_eq!(
        read("segment.bytes", "1048576"),
        Ok(TopicSettings { segment_bytes: SEGMENT_BYTES_MIN, ..default })
    );
    assert_eq!(read("segment.ms", "1"), Ok(TopicSettings { segment_ms: 1, ..default }));
    assert_eq!(read("max.message.bytes", "2000"), Ok(TopicSettings { max_message_bytes: 2000, ..default }));
    assert_eq!(read("retention.bytes", "-7"), Ok(default));
    let largest = TopicSettings { max_message_bytes: MAX_MESSAGE_BYTES_LIMIT, ..default };
    assert_eq!(read("max.message.bytes", "104857600"), Ok(largest));
    let appended = TopicSettings { timestamp_type: TimestampType::LogAppendTime, ..default };
    assert_eq!(read("message.timestamp.type", "LogAppendTime"), Ok(appended));
    let within = TopicSettings { timestamp_after_max_ms: 5, ..default };
    assert_eq!(read("message.timestamp.after.max.ms", "5"), Ok(within));
    let within = TopicSettings { timestamp_before_max_ms: 0, ..default };
    assert_eq!(read("message.timestamp.before.max.ms", "0"), Ok(within));
    assert_eq!(read("flush.messages", "1"), Ok(TopicSettings { flush_messages: 1, ..default }));
    assert_eq!(read("flush.ms", "0"), Ok(TopicSettings { flush_ms: 0, ..default }));
}

#[test]
fn deadline_for_removing_a_deleted_value_is_reported() {
    let reported = |configs: &[(&str, &str)]| {
        let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let settings = SettingsInForce::of(&configs);
        (settings.replaced_gone_within_ms(), settings.replaced())
    };
    let compact = ("cleanup.policy", "compact");
    let within = |ms: u64, time: &str| {
        (Some(ms + 3_600_000), Some(format!("erased within {time}, and gone from the disks 1 hour later")))
    };
    assert_eq!(reported(&[]), (None, None));
    let message = "gone once more than 50 % of a partition is new; max.compaction.lag.ms sets a time";
    assert_eq!(reported(&[compact]), (None, Some(message.to_owned())));
    let day = ("max.compaction.lag.ms", "86400000");
    assert_eq!(reported(&[compact, day]), within(86_400_000, "1 day"));
    assert_eq!(reported(&[compact, day, ("segment.ms", "1000")]), within(86_400_000, "1 day"));
    let young = ("min.compaction.lag.ms", "5400000");
    assert_eq!(reported(&[compact, day, young]), within(91_800_000, "1530 minutes"));
    let always = ("min.cleanable.dirty.ratio", "0");
    assert_eq!(reported(&[compact, always]), within(604_800_000, "7 days"));
    assert_eq!(reported(&[compact, always, day, ("segment.ms", "1500")]), within(1_500, "1500 milliseconds"));
    let both = ("cleanup.policy", "compact,delete");
    assert_eq!(reported(&[both]), within(2 * 604_800_000, "14 days"));
}

#[test]
fn max_compaction_lag_may_not_be_below_the_min_lag() {
    let check = |least: &str, most: &str| {
        let set = [(LAG_MIN, least), (LAG_MAX, most)];
        check_together(&set.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
    };
    assert_eq!(check("5", "5"), Ok(()));
    let problem = "min.compaction.lag.ms=6 is more than max.compaction.lag.ms=5; use 5 at most";
    assert_eq!(check("6", "5"), Err(problem.to_owned()));
}

#[test]
fn dead_letters_are_kept_whatever_the_cleanup_policy() {
    let set = [("cleanup.policy", "compact"), ("retention.ms", "5"), (DEAD_LETTERS, "true")];
    let settings = SettingsInForce::of(&set.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
    assert!(settings.limits().compaction.is_none() && settings.limits().retention_ms.is_none());
    assert_eq!(settings.replaced(), None);
}

#[test]
fn compact_only_topic_has_no_retention() {
    let kept = |policy: &str| {
        let set = BTreeMap::from([("cleanup.policy".to_owned(), policy.to_owned())]);
        let limits = SettingsInForce::of(&set).limits();
        (limits.retention_ms.is_some(), limits.compaction.is_some())
    };
    assert_eq!(kept(""), (false, false));
    assert_eq!((kept("delete"), kept("compact")), ((true, false), (false, true)));
    assert_eq!((kept("compact,delete"), kept("delete, compact")), ((true, true), (true, true)));
}

#[test]
fn a_bad_value_is_refused_with_what_is_allowed() {
    let message = |key, value| read(key, value).unwrap_err();
    assert_eq!(
        message("retention.ms", "1d"),
        "retention.ms is a number from 0 to 9223372036854775807, or -1 for no limit, not \"1d\""
    );
    assert_eq!(
        message("segment.bytes", "14"),
        "segment.bytes is a number from 1048576 to 2147483647, not \"14\""
    );
    assert_eq!(message("segment.ms", "0"), "segment.ms is a number from 1 to 9223372036854775807, not \"0\"");
    assert_eq!(
        message("message.timestamp.type", "logappendtime"),
        "message.timestamp.type is CreateTime or LogAppendTime, not \"logappendtime\""
    );
    assert_eq!(
        message("cleanup.policy", "shred"),
        "cleanup.policy is delete, compact, compact,delete or empty, not \"shred\""
    );
    assert_eq!(
        message("min.cleanable.dirty.ratio", "1.1"),
        "min.cleanable.dirty.ratio is a number from 0 to 1, not \"1.1\""
    );
    assert_eq!(
        message("compression.type", "none"),
        "compression.type is producer or uncompressed or gzip or snappy or lz4 or zstd, not \"none\""
    );
    for (key, value) in [
        ("retention.ms", "-2"),
        ("retention.bytes", ""),
        ("cleanup.policy", "delete,"),
        ("cleanup.policy", ","),
        ("min.cleanable.dirty.ratio", "NaN"),
        ("min.compaction.lag.ms", "-1"),
        ("segment.bytes", "2147483648"),
        ("max.message.bytes", "-1"),
        ("max.message.bytes", "2147483648"),
        ("flush.messages", "0"),
        ("flush.ms", "9223372036854775808"),
    ] {
        assert!(read(key, value).is_err(), "{key}={value}");
    }
}

#[test]
fn values_stored_by_another_version_count_as_unset() {
    let configs = [("compression.type", "brotli"), ("segment.bytes", "1"), ("moon.phase", "full")];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    assert_eq!(TopicSettings::of(&configs), TopicSettings::default());
}
