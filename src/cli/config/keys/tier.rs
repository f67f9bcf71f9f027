//! The settings of the sections `tier` and `backup`.

use std::time::Duration;

use ringmain_buckets::Credentials;
use ringmain_commands::time::parse_duration;

use super::Key;

pub(in crate::cli) const URL: Key = Key {
    name: "tier.url",
    flag: "--tier",
    unit: "URL",
    default: "",
    what: "this cluster's prefix for tiered storage and backups: s3://bucket/prefix, az://container/prefix, gs://bucket/prefix or file:///dir",
    // Keeps credentials out of `config print`. `serve` and `config lint` validate the rest.
    check: |text| {
        if text.contains('?') || text.contains('@') && !text.starts_with("file://") {
            return Err(
                "expected s3://bucket/prefix without a user or query; keys go in environment variables"
                    .to_owned(),
            );
        }
        Ok(())
    },
};

pub(in crate::cli) const CREDENTIALS: Key = Key {
    name: "tier.credentials",
    flag: "--tier-credentials",
    unit: "source",
    default: "keys",
    what: "source of credentials for the tier and --restore: keys (environment variables), instance, container or web-identity",
    check: |text| parse_credentials(text).map(drop),
};

pub(in crate::cli) const CLEANUP_INTERVAL: Key = Key {
    name: "tier.cleanup_interval",
    flag: "--tier-cleanup-interval",
    unit: "time",
    default: "1h",
    what: "how often the bucket is checked, and objects that are no longer needed are deleted; at least 1s",
    check: |text| parse_interval(text).map(drop),
};

pub(in crate::cli) const BACKUP_INTERVAL: Key = Key {
    name: "backup.interval",
    flag: "--backup-interval",
    unit: "time or off",
    default: "off",
    what: "how often a backup is completed, at least 1s apart; needs tier.url; with off, only `backup now` makes backups",
    check: |text| parse_interval_or_off(text).map(drop),
};

pub(in crate::cli) const BACKUP_KEEP: Key = Key {
    name: "backup.keep",
    flag: "--backup-keep",
    unit: "time",
    default: "7d",
    what: "how long backups are kept, at least 1s; the latest is always kept",
    check: |text| parse_interval(text).map(drop),
};

/// The settings into which someone may mistakenly put a key. Errors do not repeat their values.
pub(in crate::cli) const UNQUOTED: [&str; 2] = [URL.name, CREDENTIALS.name];

/// Parses the source of credentials.
pub(in crate::cli) fn parse_credentials(text: &str) -> Result<Credentials, String> {
    text.parse()
        .map_err(|_| "expected a source of credentials: keys, instance, container or web-identity".to_owned())
}

/// Parses a duration of at least a second.
pub(in crate::cli) fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    if interval < Duration::from_secs(1) { Err("expected 1s or more".to_owned()) } else { Ok(interval) }
}

/// Parses `off`, or a duration of at least a second.
pub(in crate::cli) fn parse_interval_or_off(text: &str) -> Result<Option<Duration>, String> {
    (text != "off").then(|| parse_interval(text).map_err(|problem| format!("{problem}, or off"))).transpose()
}
