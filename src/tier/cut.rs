//! Cuts: the ends of all partitions at one instant. A cut is written once the bucket has all its records, so each one is a backup.
//!
//! ```text
//! cuts/TIME-TOKEN: version | CRC-32C of the rest | an archived Cut, compressed with zstd
//! ```

use bytes::Bytes;
use ringmain_metadata::catalog::Catalog;
use ringmain_service::rpc;
use ringmain_shard::partition::Partition;
use ringmain_wire::batch::Codec;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs};
use ringmain_wire::native::frame;
use ringmain_wire::native::storage::BackupReport;
use rkyv::{Archive, Deserialize, Serialize};

use crate::object::{Chain, ObjectName};
use crate::remote::{Error, Remote, Result};

/// The directory of cuts.
pub const CUTS: &str = "cuts/";
const VERSION: u8 = 1;
/// The size limit of a cut after decompression: enough for ten million partitions.
const BYTES_MAX: usize = 1 << 30;

/// One replica of a partition while its shard was frozen.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub struct Snapshot {
    pub(crate) entry: Entry,
    /// The last epoch in its log, which may have no records.
    pub(crate) log_epoch: LeaderEpoch,
    pub(crate) is_replicated: bool,
    /// The nodes of the voters that its log names.
    pub(crate) voters: Vec<NodeId>,
}

/// A partition in a cut.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Entry {
    /// The partition.
    pub partition: PartitionId,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The leader epoch of the last record.
    pub(crate) epoch: LeaderEpoch,
    /// The transactions that were open, each with its first offset.
    pub(crate) open: Vec<(ProducerId, Offset)>,
    /// Where the records are. `None` until they have been uploaded, and if there are none.
    pub(crate) location: Option<Location>,
}

/// Selects the objects of a partition that belong to a cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct Location {
    pub(crate) chain: Option<Chain>,
    /// Objects of later leaders do not count: the partition may have lost records since, and reused their offsets.
    pub(crate) leader_epoch: LeaderEpoch,
}

/// A backup. This is version 1 of its format.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub struct Cut {
    /// When the shards were frozen.
    pub at: TimestampMs,
    pub(crate) pause_us: u64,
    /// The partitions, sorted. One that is missing was empty.
    pub entries: Vec<Entry>,
    /// The cluster's tokens. Objects with others are from a copy of it.
    pub(crate) tokens: Vec<u64>,
    /// The ways in which the cut differs from the cluster at that instant.
    pub warnings: Vec<String>,
}

impl Snapshot {
    pub(crate) fn of(partition: &Partition, catalog: &Catalog) -> Self {
        let (id, end) = (partition.id(), partition.end());
        let entry = Entry {
            partition: id,
            start: catalog.storage().start(id, partition.log_start()),
            end,
            epoch: partition.epochs().at(Offset(end.get() - 1)).unwrap_or_default(),
            open: partition.transactions().open().map(|open| (open.producer, open.first)).collect(),
            location: None,
        };
        let voters =
            partition.voters().into_iter().flat_map(|voters| voters.0.iter().map(|voter| voter.node));
        let log_epoch = partition.epochs().last().unwrap_or_default();
        Self { entry, log_epoch, is_replicated: partition.is_replicated(), voters: voters.collect() }
    }
}

impl Entry {
    pub(crate) fn is_uploaded(&self) -> bool {
        self.location.is_some() || self.start >= self.end
    }
}

impl Cut {
    /// Returns a partition's entry.
    pub fn entry(&self, partition: PartitionId) -> Option<&Entry> {
        self.entries
            .binary_search_by_key(&partition, |entry| entry.partition)
            .ok()
            .map(|index| &self.entries[index])
    }

    /// Returns whether the records of `entry` may be read from `object`, which is of the same partition.
    pub fn selects(&self, entry: &Entry, object: &ObjectName) -> bool {
        entry.location.is_some_and(|it| it.chain == object.chain && object.leader_epoch <= it.leader_epoch)
            && self.tokens.binary_search(&object.token).is_ok()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut body = Vec::new();
        Codec::Zstd.compress(&rpc::encode(self), &mut body);
        [&[VERSION][..], &crc32c::crc32c(&body).to_be_bytes(), &body].concat().into()
    }

    /// Decodes a stored cut. Returns `None` if it is corrupt or from a later release.
    pub fn decode(stored: &[u8]) -> Option<Self> {
        let (crc, body) = stored.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let mut archived = Vec::new();
        (crc32c::crc32c(body) == u32::from_be_bytes(*crc))
            .then(|| Codec::Zstd.decompress(body, BYTES_MAX, &mut archived).ok())??;
        frame::decode(&archived).ok()
    }

    /// Summarizes the partitions that `includes` accepts.
    pub(crate) fn report(&self, includes: impl Fn(PartitionId) -> bool) -> BackupReport {
        let entries = || self.entries.iter().filter(|entry| includes(entry.partition));
        BackupReport {
            at: self.at,
            partitions: entries().count() as u64,
            offsets: entries().map(|entry| entry.end.get().abs_diff(entry.start.get())).sum(),
            bytes: 0,
            pause_us: self.pause_us,
            warnings: self.warnings.clone(),
            problems: Vec::new(),
        }
    }
}

/// What the key of a cut says.
#[derive(Clone, Debug)]
pub(crate) struct CutName {
    pub(crate) key: String,
    pub(crate) at: TimestampMs,
    pub(crate) token: u64,
}

pub(crate) fn key(at: TimestampMs, token: u64) -> String {
    format!("{CUTS}{:015}-{token}", at.get())
}

/// Lists the cuts, oldest first.
pub(crate) async fn list(remote: &Remote) -> Result<Vec<CutName>> {
    let parse = |key: String| {
        let (at, token) = key.strip_prefix(CUTS)?.split_once('-')?;
        Some(CutName { at: TimestampMs(at.parse().ok()?), token: token.parse().ok()?, key })
    };
    Ok(remote.list(CUTS).await?.into_iter().filter_map(parse).collect())
}

/// Returns the key of the last of `cuts` at or before `at`.
pub(crate) fn select(remote: &Remote, cuts: &[CutName], at: Option<TimestampMs>) -> Result<String> {
    let found = cuts.iter().rfind(|cut| at.is_none_or(|at| cut.at <= at)).map(|cut| cut.key.clone());
    found.ok_or_else(|| {
        let url = remote.bucket.url();
        Error::Invalid(match cuts.first() {
            Some(first) => {
                format!("the oldest backup in {url} is from {}; choose a later time", format_time(first.at))
            }
            None => {
                format!("there is no backup in {url}; `ringmain backup now` and --backup-interval make them")
            }
        })
    })
}

pub(crate) async fn load(remote: &Remote, key: &str) -> Result<Cut> {
    let stored = remote.get(key, None).await?;
    let cut = ringmain_service::compute(&*remote.runtime, move || Cut::decode(&stored)).await;
    cut.ok_or_else(|| {
        remote.damaged(key, "is corrupt or from a later release; choose another backup with --at")
    })
}

pub(crate) fn format_time(time: TimestampMs) -> String {
    let Ok(utc) = time::UtcDateTime::from_unix_timestamp(time.get().div_euclid(1_000)) else {
        return time.to_string();
    };
    format!(
        "{}T{:02}:{:02}:{:02}.{:03}Z",
        utc.date(),
        utc.hour(),
        utc.minute(),
        utc.second(),
        time.get().rem_euclid(1_000)
    )
}

/// Combines the snapshots of the nodes that responded. Returns the entries, and the partitions whose state is unknown.
///
/// The longest log among a majority has every record that was committed before the thaw, because each of those was written on a majority
/// before its freeze.
pub(crate) fn combine(
    catalog: &Catalog,
    nodes: SortedMap<NodeId, Vec<Snapshot>>,
) -> (Vec<Entry>, Vec<PartitionId>) {
    let responded: Vec<NodeId> = nodes.keys().copied().collect();
    let known = catalog.partitions().chain([PartitionId::METADATA]);
    let mut replicas: SortedMap<PartitionId, Vec<(NodeId, Snapshot)>> =
        known.map(|id| (id, Vec::new())).collect();
    for (node, snapshots) in nodes {
        snapshots.into_iter().for_each(|snapshot| {
            replicas.entry(snapshot.entry.partition).or_default().push((node, snapshot));
        });
    }
    let (mut entries, mut unknown) = (Vec::new(), Vec::new());
    for (id, replicas) in replicas {
        let longest = replicas
            .iter()
            .map(|(_, replica)| replica)
            .max_by_key(|it| (it.log_epoch, it.entry.end, it.entry.start));
        let has_majority = match longest {
            Some(only) if !only.is_replicated => true,
            Some(longest) if !longest.voters.is_empty() => {
                // A replica whose log names no voters is new, and may have replaced one that had more.
                let votes = replicas
                    .iter()
                    .filter(|(node, replica)| longest.voters.contains(node) && !replica.voters.is_empty());
                votes.count() * 2 > longest.voters.len()
            }
            // The partition is being created.
            _ => catalog.replicas(id).iter().all(|node| responded.contains(node)),
        };
        match longest {
            _ if !has_majority => unknown.push(id),
            // That replica may not have applied the partition's first start in the tier.
            Some(longest) => entries.push(Entry {
                start: catalog.storage().start(id, longest.entry.start),
                ..longest.entry.clone()
            }),
            None => {}
        }
    }
    (entries, unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: PartitionId = PartitionId::METADATA;

    fn replica(log_epoch: i32, end: i64, voters: &[u16]) -> Vec<Snapshot> {
        let (epoch, end) = (LeaderEpoch(log_epoch), Offset(end));
        let entry =
            Entry { partition: ID, start: Offset::ZERO, end, epoch, open: Vec::new(), location: None };
        vec![Snapshot {
            entry,
            log_epoch: epoch,
            is_replicated: true,
            voters: voters.iter().map(|&node| NodeId(node.into())).collect(),
        }]
    }

    fn end_of(replicas: Vec<Vec<Snapshot>>) -> Option<i64> {
        let (entries, unknown) = combine(&Catalog::default(), (1..).map(NodeId).zip(replicas).collect());
        assert_eq!(entries.len() + unknown.len(), 1);
        entries.first().map(|entry| entry.end.get())
    }

    #[test]
    fn the_most_recent_log_of_a_majority_is_taken() {
        let all = &[1, 2, 3];
        assert_eq!(end_of(vec![replica(4, 90, all), replica(5, 70, all)]), Some(70));
        assert_eq!(end_of(vec![replica(5, 90, all)]), None);
        assert_eq!(
            end_of(vec![replica(5, 90, all), replica(0, 0, &[])]),
            None,
            "the second has lost its disk"
        );
    }

    #[test]
    fn a_cut_round_trips_and_corruption_is_detected() {
        let entries = vec![replica(4, 90, &[]).remove(0).entry];
        let cut =
            Cut { at: TimestampMs(86_400_001), pause_us: 3, entries, tokens: vec![1], warnings: Vec::new() };
        let mut stored = cut.encode().to_vec();
        assert_eq!(Cut::decode(&stored).unwrap().entries, cut.entries);
        assert_eq!(format_time(cut.at), "1970-01-02T00:00:00.001Z");
        stored[9] ^= 1;
        assert!(Cut::decode(&stored).is_none());
    }
}
