//! Test fixture: makes producers wait for capacity.

use ringmain_shard::time::Now;

use super::*;
use crate::host::mail::PRODUCES_MAX;
use crate::host::peers::RequestKind;

/// Offers the request of another connection, for which there is no room. Returns whether it has to wait.
pub fn queue_producer(host: &mut ShardHost, now: Now) -> bool {
    let (connection, demand) =
        (ConnectionId { slot: 99, generation: 0 }, Demand { bytes: 10, priority: Priority::Normal });
    host.data.congestion.must_wait(now.mono, connection, demand, |_| false)
}

/// Returns the number of producers that wait for this shard's capacity.
pub fn waiting_producers(host: &ShardHost) -> usize {
    host.data.congestion.waiting.len()
}

/// Uses up the produce requests that may be in flight to `shard`, and resumes the waiting producers.
pub fn resume_while_shard_is_full(
    host: &mut ShardHost,
    now: Now,
    shard: ShardId,
    effects: &mut Effects<Mail>,
) {
    (0..PRODUCES_MAX).for_each(|_| host.peers.handle_request_sent(shard, RequestKind::Produce));
    host.resume_producers(now, effects);
}

/// Completes one of those requests, and resumes the connections that wait for it.
pub fn resume_as_shard_has_room(host: &mut ShardHost, now: Now, shard: ShardId, effects: &mut Effects<Mail>) {
    host.peers.handle_request_completed(shard, RequestKind::Produce);
    host.resume_connections(now, effects);
}
