//! Moves imported records to the partitions of their keys, as a key index requires.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use ringmain_wire::ids::PartitionIndex;

use super::exported::ImportedRecord;
use crate::failure::Failure;

/// Remembers the partition that each key came from. Records of different partitions have no order, so merging them could bring back an old
/// value or a deleted key.
#[derive(Debug, Default)]
pub(super) struct Repartitioner {
    hasher: RandomState,
    /// Indexed by the hash of the key, so that each key takes about 25 bytes.
    sources: BTreeMap<u64, PartitionIndex>,
}

impl Repartitioner {
    /// Removes the partition of a record with a key. Fails if that key has also come from another partition.
    pub(super) fn apply(&mut self, record: &mut ImportedRecord, line: u64) -> Result<(), Failure> {
        let Some((key, source)) = record.key.as_ref().zip(record.partition) else { return Ok(()) };
        let first = *self.sources.entry(self.hasher.hash_one(key)).or_insert(source);
        if first != source {
            let message = format!(
                "the key of line {line} has records in partitions {} and {}, so its latest is unknown. Unless this is a transaction, the \
                 topic keeps the earlier lines, which may be outdated; start again with a new topic, and remove the outdated records \
                 from the input",
                first.0, source.0
            );
            return Err(Failure::failed("input", message));
        }
        record.partition = None;
        Ok(())
    }
}
