//! Queries leaders for the high watermark as soon as a fetch waits for a local follower's next record. A leader otherwise sends it only
//! with the next append or periodic check, which is late for local readers.

use core::time::Duration;

use ringmain_peer::{Kind, encode};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::peer::ReadOn;

use super::remote::RemoteRequest;
use crate::data::FetchedPart;
use crate::host::components::ShardState;

/// How long a leader waits for progress before it responds that there is none.
const WAIT_MS: u32 = 5_000;
/// A fetch that begins to wait this long after a query sends a new one, because the old one may end before the fetch does.
pub(super) const RENEWED_AFTER: Duration = Duration::from_secs(4);
/// The timeout of a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// This shard's last query for each partition, with its request number. A query is remembered until it times out, even after its response
/// has arrived.
#[derive(Debug, Default)]
pub(crate) struct Watermarks {
    queries: SortedMap<PartitionId, (u64, WatermarkQuery)>,
}

/// A query for whether more of a partition is committed than this replica knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct WatermarkQuery {
    /// The leader's epoch.
    epoch: LeaderEpoch,
    /// Records below this offset are known to be committed.
    offset: Offset,
    requested_at: Mono,
}

impl Watermarks {
    /// Whether the same query was sent recently. If it already has a response, this replica lacks the records, and repeating it would not
    /// help.
    fn has_requested(&self, partition: PartitionId, request: &WatermarkQuery) -> bool {
        self.queries.get(&partition).is_some_and(|(_, last)| {
            (last.epoch, last.offset) == (request.epoch, request.offset)
                && request.requested_at < last.requested_at + RENEWED_AFTER
        })
    }

    /// Forgets a query that has ended.
    pub(super) fn forget(&mut self, partition: PartitionId, request: u64) {
        if self.queries.get(&partition).is_some_and(|(last, _)| *last == request) {
            self.queries.remove(&partition);
        }
    }
}

impl ShardState {
    /// For each partition that a sub-fetch waits on and that has a local follower, asks the leader to report when more is committed.
    pub(crate) fn query_watermarks(&mut self, positions: &[(PartitionId, Offset)]) {
        for &(partition, _) in positions {
            let Some(cluster) = &self.cluster else { return };
            let replica = self.store.partition(partition).filter(|replica| !replica.is_led_here());
            let Some((replica, epoch)) = replica.zip(cluster.replicas.epoch(partition)) else { continue };
            let offset = replica.high_watermark();
            let query = WatermarkQuery { epoch, offset, requested_at: cluster.now };
            if cluster.watermarks.has_requested(partition, &query) {
                continue;
            }
            let Ok(Some(leader)) = self.remote_leader(partition) else { continue };
            let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else { return };
            let request = cluster.remote.next_number();
            let (bytes_max, leader_epoch, wait_ms) = (0, epoch, WAIT_MS);
            let body = ReadOn { request, partition, offset, bytes_max, leader_epoch, wait_ms };
            // A leader that cannot be queried now still notifies its followers later.
            if links.send(leader, encode(Kind::Read, &body, [])).is_ok() {
                if let Some((last, _)) = cluster.watermarks.queries.insert(partition, (request, query)) {
                    cluster.remote.respond(last, |_| true);
                }
                let due = cluster.now + QUERY_TIMEOUT;
                cluster.remote.insert(request, leader, due, RemoteRequest::Watermark(partition));
            }
        }
    }

    /// Handles a leader's response. Returns false if the request was for records, or has been superseded.
    pub(super) fn handle_watermark(&mut self, request: u64, fetched: &FetchedPart) -> bool {
        let Some(cluster) = &mut self.cluster else { return false };
        let Some(&RemoteRequest::Watermark(partition)) = cluster.remote.get(request) else { return false };
        let Some(&(_, query)) = cluster.watermarks.queries.get(&partition) else { return false };
        let WatermarkQuery { epoch, offset, requested_at } = query;
        if fetched.error.is_none() && fetched.high_watermark > offset {
            cluster.replicas.handle_committed(partition, epoch, fetched.high_watermark, &mut self.store);
        } else if cluster.now >= requested_at + RENEWED_AFTER && self.store.is_watched(partition) {
            // Nothing was committed for the whole wait, and some fetches are still waiting.
            self.query_watermarks(&[(partition, offset)]);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use super::*;

    const ID: PartitionId = PartitionId::new(TopicId([2; 16]), PartitionIndex(0));

    #[test]
    fn leader_is_queried_once_until_something_changes_or_the_request_is_stale() {
        let at = |seconds| Mono(0) + Duration::from_secs(seconds);
        let request = WatermarkQuery { epoch: LeaderEpoch(4), offset: Offset(7), requested_at: at(1) };
        let mut watermarks = Watermarks::default();
        assert!(!watermarks.has_requested(ID, &request));
        watermarks.queries.insert(ID, (1, request));
        assert!(watermarks.has_requested(ID, &WatermarkQuery { requested_at: at(4), ..request }));
        let others = [
            WatermarkQuery { epoch: LeaderEpoch(5), ..request },
            // The response may already be in flight and cover only the earlier offset.
            WatermarkQuery { offset: Offset(8), ..request },
            WatermarkQuery { requested_at: at(5), ..request },
        ];
        assert!(others.iter().all(|other| !watermarks.has_requested(ID, other)));

        watermarks.queries.insert(ID, (2, others[1]));
        watermarks.forget(ID, 1);
        assert!(watermarks.has_requested(ID, &others[1]), "what was asked before matters no more");
        watermarks.forget(ID, 2);
        assert!(watermarks.queries.is_empty());
    }
}
