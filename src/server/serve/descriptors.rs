//! Makes room for the process's file descriptors, and divides their limit among the shards.

use std::io::stderr;

use ringmain_shard::ring::CONNECTIONS_MAX;
use ringmain_shard::store::SEGMENT_FILES_MAX;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{debug, info, warn};

/// Descriptors that a shard needs besides connections and segments being read: its log, segments being written, index files, directories,
/// rings, listening sockets, and the executor beside its event loop.
const FILES_PER_SHARD: u64 = 64;
/// Descriptors that the process needs besides its shards.
const FILES_PER_PROCESS: u64 = 64;
/// Descriptors that a shard reserves for each other node: an inbound and an outbound connection for each shard that node may have.
const CONNECTIONS_PER_PEER: u64 = 2 * 64;
/// Minimum number of client connections, even if the limit leaves none. Operations that find no descriptor wait.
const CONNECTIONS_MIN: u64 = 16;
/// Minimum number of segments open for readers, even if the limit leaves none.
const SEGMENT_FILES_MIN: u64 = 4;
/// A warning is logged if a shard can accept fewer connections.
const CONNECTIONS_EXPECTED: usize = 1_000;

/// Each shard's budget of descriptors, besides its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileBudget {
    pub(super) connections_max: usize,
    /// Maximum number of segments kept open for readers.
    pub(super) segment_files_max: usize,
}

/// Raises the open file limit as far as allowed and returns it, or `u64::MAX` if there is no limit.
pub fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return limit(current);
    }
    match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        Ok(()) => {
            info!("the limit of open files was {} and is raised to {}", limit(current), limit(maximum));
            limit(maximum)
        }
        Err(error) => {
            warn!(%error, "the limit of open files cannot be raised from {}", limit(current));
            limit(current)
        }
    }
}

/// Grows the kernel's descriptor table, which never shrinks, to the size that `shards` can need.
///
/// The kernel would otherwise double it on demand. Each time it waits for an RCU grace period, which blocks the accepting shard for tens of
/// milliseconds.
pub(super) fn reserve_table(limit: u64, shards: u16) {
    // Links, HTTP connections and files together are fewer than the clients.
    let size = limit.min(2 * CONNECTIONS_MAX as u64 * u64::from(shards));
    let last = i32::try_from(size).unwrap_or(i32::MAX) - 1;
    if let Err(error) = fcntl_dupfd_cloexec(stderr(), last) {
        warn!(%error, "no room could be reserved for {size} open files: new connections may delay others");
    }
}

fn limit(files: Option<u64>) -> u64 {
    files.unwrap_or(u64::MAX)
}

/// Returns the maximum number of concurrent HTTP connections that the file limit allows. Each also needs a connection to a shard.
pub(super) fn http_connections_max() -> usize {
    let limit = limit(getrlimit(Resource::Nofile).current);
    usize::try_from(limit / 16).unwrap_or(usize::MAX).clamp(16, 1024)
}

impl FileBudget {
    /// Computes the budget for a process with `limit` open files and `peers` other nodes. If descriptors are scarce, connections take
    /// priority over segments, which can be closed and reopened.
    pub(super) fn of(limit: u64, shards: u16, peers: usize) -> Self {
        let share = limit.saturating_sub(FILES_PER_PROCESS) / u64::from(shards.max(1));
        let free = share.saturating_sub(FILES_PER_SHARD + CONNECTIONS_PER_PEER * peers as u64);
        let segment_files =
            free.saturating_sub(CONNECTIONS_MIN).clamp(SEGMENT_FILES_MIN, SEGMENT_FILES_MAX as u64);
        let connections = free.saturating_sub(segment_files).max(CONNECTIONS_MIN);
        let bounded = |files| usize::try_from(files).unwrap_or(usize::MAX);
        Self {
            connections_max: bounded(connections).min(CONNECTIONS_MAX),
            segment_files_max: bounded(segment_files),
        }
    }

    /// Warns if the open file limit is low.
    pub(super) fn warn_if_low(self, limit: u64) {
        let Self { connections_max, segment_files_max } = self;
        if connections_max < CONNECTIONS_EXPECTED {
            warn!(
                limit,
                "the limit of open files is low: each shard takes {connections_max} connections and keeps \
                 {segment_files_max} segments open for readers; raise the hard limit (ulimit -Hn 65536, or \
                 LimitNOFILE=65536 of a systemd unit)"
            );
        } else if connections_max < CONNECTIONS_MAX {
            debug!(limit, "open files are limited: each shard takes {connections_max} connections");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_have_their_share_before_connections_do_and_few_of_both_are_left_where_there_are_few() {
        let share = |limit, shards| {
            let FileBudget { connections_max, segment_files_max } = FileBudget::of(limit, shards, 0);
            (connections_max, segment_files_max)
        };
        assert_eq!(share(u64::MAX, 64), (CONNECTIONS_MAX, SEGMENT_FILES_MAX));
        assert_eq!(share(1 << 20, 4), (CONNECTIONS_MAX, SEGMENT_FILES_MAX));
        assert_eq!(share(1024, 1), (1024 - 64 - 128, SEGMENT_FILES_MAX));
        assert_eq!(share(1024, 4), (240 - 128, SEGMENT_FILES_MAX));
        assert_eq!(share(1024, 8), (16, 120 - 64 - 16));
        for (limit, shards) in [(1024, 16), (64, 1), (0, 1)] {
            assert_eq!(share(limit, shards), (CONNECTIONS_MIN as usize, SEGMENT_FILES_MIN as usize));
        }
    }

    #[test]
    fn the_limit_is_as_high_as_it_may_be() {
        let before = getrlimit(Resource::Nofile);
        let raised = raise_limit();
        assert_eq!(getrlimit(Resource::Nofile).current, before.maximum);
        assert_eq!(raised, limit(before.maximum));
    }
}
