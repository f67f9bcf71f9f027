//! Small files in the data directory that keep what a node knows about its cluster outside the metadata log.

use ringmain_node::host::{DISK_LOST, REFOUNDED, claim_parts};
use ringmain_wal::block::BLOCK_BYTES;
use ringmain_wire::ids::{Offset, PartitionId};

use super::Booted;
use super::directory::{Directory, DirectoryError, ReadDirectory};

/// The addresses of the latest `--join`, one `host:port` a line.
pub(super) const SEEDS: &str = "seeds";
/// Exists once a cluster has claimed this directory's node as its member while it ran alone. Holds the claim: the id of that member, `@`,
/// and the address of another member. [`REFOUNDED`] follows if the node was in a new cluster instead.
pub(super) const CLAIMED: &str = "claimed";
/// Exists once an operator has decided that this directory's node runs alone despite a claim.
pub(super) const DETACHED: &str = "detached";

/// Maximum length of the text read from one of these files.
const TEXT_BYTES_MAX: u64 = 64 << 10;

/// Returns the hosts and ports from the node's last `--join`.
///
/// # Errors
/// Returns an error if a directory operation fails.
pub(crate) fn load_seeds(directory: &mut dyn ReadDirectory) -> Result<Vec<(String, u16)>, DirectoryError> {
    let parse = |line: &str| {
        line.rsplit_once(':').and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)))
    };
    Ok(read_text(directory, SEEDS)?.unwrap_or_default().lines().filter_map(parse).collect())
}

/// Stores the seed addresses for later starts without `--join`.
///
/// # Errors
/// Returns an error if a directory operation fails.
pub(crate) fn store_seeds(
    directory: &mut dyn Directory,
    seeds: &[(String, u16)],
) -> Result<(), DirectoryError> {
    write_text(
        directory,
        SEEDS,
        &seeds.iter().map(|(host, port)| format!("{host}:{port}\n")).collect::<String>(),
    )
}

/// What a cluster's claim means for a node that is about to run alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The node has been claimed and must not start.
    Recorded(String),
    /// A claim stops the node. It has no topics yet, so it is probably a member that has lost its disk.
    Fatal,
    /// The node has topics, so a stray cluster must not be able to stop it. A claim can do so only if it is a restored single node.
    InUse,
    /// A claim is only reported, as an operator has decided.
    Detached,
}

impl Claim {
    /// Reads the state of a directory that has just been booted.
    ///
    /// # Errors
    /// Returns an error if a directory operation fails.
    pub fn of(directory: &mut dyn Directory, booted: &Booted) -> Result<Self, DirectoryError> {
        if directory.file_bytes(DETACHED)?.is_some() {
            return Ok(Self::Detached);
        }
        let mut logs = booted.partitions.iter().flatten();
        let is_used = logs.any(|log| log.id() == PartitionId::METADATA && log.end() > Offset::ZERO);
        let unclaimed = if is_used { Self::InUse } else { Self::Fatal };
        Ok(read_text(directory, CLAIMED)?.map_or(unclaimed, Self::Recorded))
    }

    /// Returns the claim, if `message` shows that a shard stopped because of one.
    pub fn claimant(message: &str) -> Option<&str> {
        message.strip_prefix(DISK_LOST)
    }

    /// Records a claim durably.
    ///
    /// # Errors
    /// Returns an error if a directory operation fails.
    pub fn record(directory: &mut dyn Directory, claim: &str) -> Result<(), DirectoryError> {
        write_text(directory, CLAIMED, claim)
    }

    /// Lets this directory's node run alone from now on. Returns whether it had been claimed.
    ///
    /// # Errors
    /// Returns an error if a directory operation fails.
    pub fn mark_detached(directory: &mut dyn Directory) -> Result<bool, DirectoryError> {
        let is_claimed = directory.file_bytes(CLAIMED)?.is_some();
        if is_claimed {
            write_text(directory, DETACHED, "")?;
            directory.remove(CLAIMED)?;
        }
        Ok(is_claimed)
    }

    /// Returns the error message for a claimed node whose data directory is `path`.
    pub fn refusal(claim: &str, path: &str) -> String {
        let (node, address) = claim_parts(claim.trim_end_matches(REFOUNDED));
        let kept = if claim.ends_with(REFOUNDED) { "in its new cluster" } else { "as a single node" };
        format!(
            "the data directory was empty or restored, but this is node {node} of a cluster, which never sees records that were taken \
             here since; to keep it {kept}, run `ringmain cluster detach --data-dir {path}`; to rejoin without those records, drop any \
             --peers, move the directory away and start with --join {address} --node-id {node}"
        )
    }
}

/// Returns the text of a file without its padding, or `None` if the file does not exist.
fn read_text(directory: &mut dyn ReadDirectory, path: &str) -> Result<Option<String>, DirectoryError> {
    let Some(length) = directory.file_bytes(path)? else { return Ok(None) };
    let mut bytes = vec![0; length.min(TEXT_BYTES_MAX) as usize];
    directory.read(path, 0, &mut bytes)?;
    let text = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
    Ok(Some(String::from_utf8_lossy(text).into_owned()))
}

/// Writes whole blocks durably. At least one zero byte follows the text and ends it.
fn write_text(directory: &mut dyn Directory, path: &str, text: &str) -> Result<(), DirectoryError> {
    let mut bytes = text.as_bytes().to_vec();
    bytes.resize((bytes.len() + 1).next_multiple_of(BLOCK_BYTES), 0);
    directory.write(path, 0, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boot::disk::DataDirectory;

    #[test]
    fn the_latest_seeds_are_kept_for_a_start_without_any() {
        let root = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::lock(root.path()).unwrap();
        assert_eq!(load_seeds(&mut directory), Ok(Vec::new()));
        let many: Vec<_> = (1..400).map(|port| ("broker-1.example".to_owned(), port)).collect();
        for given in [many, vec![("[::1]".to_owned(), 7)]] {
            store_seeds(&mut directory, &given).unwrap();
            assert_eq!(load_seeds(&mut directory), Ok(given));
        }
    }
}
