//! From a data directory to shards that can serve: identity, generation, replay of all logs, topics.
//!
//! Logic over a [`Directory`]; the real one is in `disk`, the simulator has its own. Order matters, and each step is
//! durable before the next: what was replayed is synced, the checkpoint says where each old log ends, the superblock
//! takes a new generation. A crash at any point is met by the next start, which does the same again.

pub mod directory;
pub mod disk;
pub mod verify;

mod damage;
mod history;
mod identity;
mod logs;
mod membership;
mod replay;
mod segments;

use std::collections::{BTreeMap, BTreeSet};

use ringmain_shard::partition::Partition;
use ringmain_shard::recovery::Recovered;
use ringmain_wal::checkpoint::{CheckpointError, LogExtent};
use ringmain_wal::group::{Generation, LogId, LogSalt};
use ringmain_wal::names::log_file_name;
use ringmain_wal::replay::{Cut, Mended, ReplayError, Rot};
use ringmain_wal::superblock::Superblock;
use ringmain_wire::batch::{BatchError, RecordReader};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, TimestampMs};

pub use history::record_start;
pub use identity::SUPERBLOCK;
pub use identity::name_disk;
pub use membership::Claim;
pub(crate) use membership::{load_seeds, store_seeds};

use ringmain_metadata::catalog::{Catalog, Change, UnreadableChange};
use ringmain_metadata::placement;
use ringmain_node::host::FormerLogs;

use directory::{Directory, DirectoryError, ReadDirectory};
use logs::{ends_of, load_checkpoint, mend_headers, note_ends, write_past_mark};
use replay::{Replayed, find_logs, replay_logs};

/// What a node is started as.
#[derive(Clone, Copy, Debug)]
pub struct BootOptions {
    /// The node.
    pub node: NodeId,
    /// Shards it will have.
    pub shards: u16,
    /// Memory for batches that lie in no segment yet; above it, a start settles as it replays.
    pub tail_bytes_max: usize,
    /// When it is, for the age of segments.
    pub now: TimestampMs,
    /// Used where the directory is new.
    pub entropy: Entropy,
}

/// Random bytes for the names of a new data directory.
#[derive(Clone, Copy, Debug)]
pub struct Entropy {
    /// Names the cluster.
    pub cluster_id: [u8; 16],
    /// Names the disk.
    pub disk_id: [u8; 16],
    /// The directory's secret.
    pub salt: LogSalt,
}

/// A node ready to be spread over its shards.
#[derive(Debug)]
pub struct Booted {
    /// Whose directory it is, under its new generation.
    pub superblock: Superblock,
    /// The topics.
    pub catalog: Catalog,
    /// Partitions by shard; the metadata log is among shard 0's.
    pub partitions: Vec<Vec<Partition>>,
    /// Those that were found damaged.
    pub damaged: BTreeSet<PartitionId>,
    /// What there is to tell.
    pub report: BootReport,
    /// What can be removed once no partition rests on it.
    pub former_logs: FormerLogs,
    /// Where logs of former starts end that are whole.
    pub former_ends: Vec<LogExtent>,
}

impl Booted {
    /// The epoch under which this start leads its partitions: generations rise with every start, durably.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(i32::try_from(self.superblock.generation.0).unwrap_or(i32::MAX))
    }
}

/// What a start found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootReport {
    /// The directory was new.
    pub is_new: bool,
    /// Log groups replayed.
    pub groups: u64,
    /// Batches in them, again or not.
    pub batches: u64,
    /// Bytes of them, padding included.
    pub log_bytes: u64,
    /// Torn tails that were cut, by log.
    pub cuts: Vec<(LogName, Cut)>,
    /// Damage to what was durable, by log.
    pub rot: Vec<(LogName, Rot)>,
    /// Headers of groups that one wrong bit would have hidden, by log: nothing is lost.
    pub mended: Vec<(LogName, Mended)>,
    /// Memory was short: it settled while it replayed.
    pub settled: bool,
    /// Segments that should be there and are not, by path.
    pub segments_missing: Vec<String>,
    /// The damaged partitions, as people know them.
    names: BTreeMap<PartitionId, String>,
}

/// A log: generation and shard that wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogName {
    /// The generation.
    pub generation: u32,
    /// The shard.
    pub log: u16,
}

/// What to do about a node that has lost what it cannot do without.
const START_ANEW: &str =
    "start the node with an empty data directory if it belongs to a cluster, or on a backup if it runs alone";

/// Why a node cannot start.
#[derive(Debug)]
pub enum BootError {
    /// The directory cannot be read or written.
    Directory(DirectoryError),
    /// Its identity is not what was asked for, or cannot be read.
    Identity(String),
    /// A log of it cannot be read to its end.
    Replay {
        /// The log's generation.
        generation: Generation,
        /// The shard that wrote it.
        log: LogId,
        /// The first of its files.
        first_file: u32,
        /// Why.
        error: ReplayError,
    },
    /// Its logs cannot be read.
    Log(String),
    /// A log is of a start that the superblock does not know.
    NewerLog {
        /// One of its files.
        path: String,
        /// The newest start that the superblock knows.
        newest: Generation,
    },
    /// The checkpoint cannot be read.
    Checkpoint(CheckpointError),
    /// There is a file or a directory that the broker has not made.
    Stranger {
        /// Where.
        path: String,
        /// What belongs there.
        expected: &'static str,
    },
    /// The metadata log was damaged: no topic can be trusted.
    MetadataDamaged,
    /// A record of the metadata log cannot be read.
    Metadata(UnreadableChange),
    /// A batch of the metadata log cannot be read.
    MetadataBatch(BatchError),
    /// A segment of the metadata log cannot be read: which, and why.
    MetadataSegment(String),
}

impl core::fmt::Display for BootError {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Directory(error) => write!(out, "{error}"),
            Self::Identity(problem) | Self::Log(problem) => out.write_str(problem),
            Self::Replay { generation, log, first_file, error } => {
                let name = log_file_name(*generation, *log, *first_file);
                write!(out, "replaying the log that begins with {name}: {error}")?;
                match error {
                    ReplayError::Read { .. } => write!(out, "; if the disk has lost it, {START_ANEW}"),
                    ReplayError::Unsupported { .. } => {
                        out.write_str("; start the newest version that has run here")
                    }
                }
            }
            Self::NewerLog { path, newest } => write!(
                out,
                "{path} is newer than the superblock (generation {newest}): an old copy of the superblock was \
                 restored, or its newer slot rotted; restore the whole data directory from one copy"
            ),
            Self::Checkpoint(error) => write!(out, "the data directory cannot be used: {error}"),
            Self::Stranger { path, expected } => {
                write!(out, "{path} is not {expected}; move it out of the data directory")
            }
            Self::MetadataDamaged => {
                write!(out, "the metadata log is damaged, so no topic can be trusted; {START_ANEW}")
            }
            Self::Metadata(error) => write!(out, "the metadata log holds {error}"),
            Self::MetadataSegment(problem) => {
                write!(out, "a segment of the metadata log is damaged ({problem}); {START_ANEW}")
            }
            Self::MetadataBatch(error) => {
                write!(out, "the metadata log holds a batch that cannot be read: {error}")
            }
        }
    }
}

impl core::error::Error for BootError {}

impl From<DirectoryError> for BootError {
    fn from(error: DirectoryError) -> Self {
        Self::Directory(error)
    }
}

/// Makes a node of what `directory` holds, creating it if it is empty.
///
/// `tell` hears what was found before anything is written down on the strength of it: a start that is cut off may have
/// settled where a log ends, and the next one has no reason to speak of it again.
///
/// # Errors
/// When the directory is another node's, newer, damaged beyond serving, or fails.
pub fn boot(
    directory: &mut dyn Directory,
    options: BootOptions,
    tell: &mut dyn FnMut(&BootReport),
) -> Result<Booted, BootError> {
    let before = identity::load(directory, options)?;
    let known = load_checkpoint(directory)?;
    let found = find_logs(directory, before.generation, &known)?;
    for path in &found.unneeded {
        directory.remove(path)?;
    }
    let Replayed { mut recovered, mut report, logs, missing } =
        replay_logs(directory, &before, &known, &found.needed)?;
    write_past_mark(directory, &logs)?;
    report.settled = segments::relieve(directory, &mut recovered, options.tail_bytes_max, options.now)?;
    report.is_new = before.generation == Generation(0);
    let mut metadata = recovered.take(PartitionId::METADATA, LeaderEpoch(0));
    report.segments_missing = segments::check(directory, core::iter::once(&mut metadata))?;
    let (catalog, created) = match read_catalog(directory, &metadata) {
        Ok(read) => read,
        Err(error) => {
            report.name_partitions(&Catalog::default());
            tell(&report);
            return Err(error);
        }
    };
    let mut partitions = distribute(&catalog, &created, metadata, recovered, (options.node, options.shards));
    let others = partitions.iter_mut().flatten().filter(|partition| partition.id() != PartitionId::METADATA);
    report.segments_missing.extend(segments::check(directory, others)?);
    report.name_partitions(&catalog);
    tell(&report);
    segments::sweep(directory, partitions.iter_mut().flatten())?;
    let damaged = partitions.iter().flatten().filter(|partition| partition.is_damaged());
    let damaged = damaged.map(Partition::id).collect();
    let serving = Generation(before.generation.0.saturating_add(1));
    mend_headers(directory, &logs)?;
    let former_logs = note_ends(directory, known, &logs, &missing, serving)?;
    let former_ends = ends_of(&before, &logs, &missing);
    let superblock = identity::begin_generation(directory, &before, options.shards)?;
    Ok(Booted { superblock, catalog, partitions, damaged, report, former_logs, former_ends })
}

/// Whose directory it is; none where it is new, or where a start is going to say what is wrong with it.
pub fn owner(directory: &mut dyn Directory) -> Option<Superblock> {
    identity::find(&identity::read_slots(directory).ok()?).ok()
}

/// Whether nothing was ever stored in it.
pub fn is_new(directory: &mut dyn Directory) -> bool {
    identity::is_new(directory)
}

/// When each partition was created: the leader epoch, and so the generation, of the change that did. The epochs of a cluster are no
/// generations of this node: there it may have been in any.
type CreatedIn = BTreeMap<PartitionId, LeaderEpoch>;

fn read_catalog(
    directory: &mut dyn ReadDirectory,
    metadata: &Partition,
) -> Result<(Catalog, CreatedIn), BootError> {
    /// Changes are small and never compressed.
    const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;
    // A topic stands in this log before it has any records. Where there are some and no topic ever was, the log has lost it, and
    // all of them would be removed as those of deleted ones.
    let is_blank = metadata.end() == Offset::ZERO && !metadata.is_replicated();
    if metadata.is_damaged() || is_blank && segments::has_any(directory)? {
        return Err(BootError::MetadataDamaged);
    }
    let mut catalog = Catalog::default();
    let mut created = CreatedIn::new();
    let batches = segments::read_all(directory, metadata)?;
    // What the copies of a cluster have not agreed on may not have happened: they say so once they talk to each other.
    let agreed = metadata.committed_for_certain().unwrap_or(metadata.end());
    for (base_offset, batch) in batches.iter().filter(|(base_offset, _)| *base_offset < agreed) {
        let epoch = metadata.epochs().at(*base_offset).unwrap_or_default();
        let mut records =
            RecordReader::new(batch, DECOMPRESSED_BYTES_MAX).map_err(BootError::MetadataBatch)?;
        while let Some(record) = records.next() {
            let record = record.map_err(BootError::MetadataBatch)?;
            let change = Change::decode(record.value.unwrap_or_default()).map_err(BootError::Metadata)?;
            let changes = catalog.apply(&change);
            let epoch = if catalog.cluster().is_some() { LeaderEpoch(0) } else { epoch };
            created.extend(changes.created.into_iter().map(|id| (id, epoch)));
        }
    }
    Ok((catalog, created))
}

/// Gives every partition of the catalog that has a copy on this node to its shard. What the logs hold of others was deleted.
fn distribute(
    catalog: &Catalog,
    created: &CreatedIn,
    metadata: Partition,
    mut recovered: Recovered,
    (node, shards): (NodeId, u16),
) -> Vec<Vec<Partition>> {
    let mut partitions: Vec<Vec<Partition>> = (0..shards).map(|_| Vec::new()).collect();
    let ids = catalog.topics().flat_map(|topic| topic.partition_ids());
    for id in ids.filter(|&id| catalog.has_copy(node, id)) {
        let mut partition = recovered.take(id, created.get(&id).copied().unwrap_or_default());
        // The only copy gets others as it would while it serves: behind the epochs of its starts.
        let began_alone = matches!(catalog.first_voters(id).0[..], [only] if only.node == node);
        if catalog.is_replicated(id) && !began_alone {
            // No log says so yet of one that has never voted. Alone, it would take this start for an epoch.
            partition.replicate();
        }
        partitions[usize::from(placement::owner(id, shards).get())].push(partition);
    }
    if metadata.is_replicated() {
        // They are of topics whose creation the other copies of the metadata have still to confirm.
        let unconfirmed =
            recovered.partitions.into_values().filter(|partition| !created.contains_key(&partition.id()));
        for partition in unconfirmed {
            partitions[usize::from(placement::owner(partition.id(), shards).get())].push(partition);
        }
    }
    partitions[0].push(metadata);
    partitions
}
