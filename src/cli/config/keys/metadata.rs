//! The settings for how much is kept besides the records.

use ringmain_commands::size::parse_size;
use ringmain_commands::time::parse_duration;

use super::Key;

pub(super) const TRASH: Key = Key {
    name: "topics.trash",
    flag: "--trash",
    unit: "time",
    default: "1d",
    what: "how long a deleted topic can be undeleted; 0 deletes topics for good",
    check: |text| parse_duration(text).map(drop),
};

pub(super) const SNAPSHOT_BYTES: Key = Key {
    name: "storage.metadata_snapshot_bytes",
    flag: "--metadata-snapshot-bytes",
    unit: "size",
    default: "256KiB",
    what: "how many bytes of metadata changes a snapshot replaces; 0 takes none",
    check: |text| parse_size(text).map(drop),
};

pub(super) const KEY_INDEX_MEMORY: Key = Key {
    name: "storage.key_index_memory",
    flag: "--key-index-memory",
    unit: "size",
    default: "256MiB",
    what: "the memory of each shard's key indexes and schedules, beyond which new keys are rejected",
    check: |text| parse_size(text).map(drop),
};
