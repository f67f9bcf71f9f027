//! Serves the parts of a fetch that lie below the log start, from the cache of the tier. A fetch waits for the cache as it does for new
//! records, so a slow store delays no other partition, and gives an empty response in time.

use bytes::Bytes;
use ringmain_shard::partition::transactions::AbortedSet;
use ringmain_shard::partition::{Isolation, blank_aborted};
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_tier::port::Call;
use ringmain_tier::shard::Cached;
use ringmain_wire::ids::Offset;

use super::{PendingCall, call};
use crate::data::FetchPart;
use crate::host::components::ShardState;
use crate::host::requests::LocalFetch;

/// Returns the log start, if the part may be read and lies below that.
fn local_start(state: &ShardState, part: &FetchPart) -> Option<Offset> {
    state.tier_port()?;
    Some(state.readable(part).ok()?.log_start()).filter(|&log_start| part.offset < log_start)
}

/// Returns whether the part lies in the tier, and there is something to respond with.
pub(crate) fn is_ready(state: &ShardState, part: &FetchPart) -> bool {
    let cached = local_start(state, part)
        .and(state.tier_port())
        .map(|port| port.cache.peek((part.partition, part.offset)));
    matches!(cached, Some(Cached::Bytes(_) | Cached::Failed(_)))
}

/// Starts the reads that a sub-fetch needs now or soon, and advances its parts past offsets without records.
pub(crate) fn start(state: &mut ShardState, now: Mono, fetch: &mut LocalFetch) {
    for (_, part) in &mut fetch.parts {
        while let Some(log_start) = local_start(state, part).filter(|_| part.bytes_max > 0)
            && let Some(tier) = state.tier_mut()
        {
            let (partition, position) = (part.partition, (part.partition, part.offset));
            if let Cached::Gap(end) = tier.port.cache.peek(position) {
                part.offset = end;
                continue;
            }
            for offset in tier.port.cache.start_reads(now, position, log_start) {
                call(
                    state,
                    Call::Read { partition, offset, log_start },
                    PendingCall::Read(partition, offset),
                );
            }
            break;
        }
    }
}

/// Has a waiting sub-fetch retried when a read ends, if it waits for the tier.
pub(crate) fn wait(state: &mut ShardState, fetch: &LocalFetch, number: u64) {
    if fetch.parts.iter().any(|(_, part)| local_start(state, part).is_some()) {
        state.tier_mut().into_iter().for_each(|tier| tier.port.cache.wait(number));
    }
}

/// Appends the cached batches of a part to `batches`, and returns their size. Returns `None` if the part does not lie in the tier.
pub(crate) fn take(
    state: &mut ShardState,
    now: Mono,
    part: &FetchPart,
    (bytes_max, one_at_least): (usize, bool),
    batches: &mut Vec<Bytes>,
) -> Option<Result<usize, Reason>> {
    local_start(state, part)?;
    let (cache, position) = (&mut state.tier_mut()?.port.cache, (part.partition, part.offset));
    if let Cached::Failed(reason) = cache.peek(position) {
        return Some(Err(reason));
    }
    let taken = cache.take(now, position, bytes_max, one_at_least);
    let bytes = taken.len();
    match part.isolation {
        // The local log may not know that the partition ever had transactions.
        Isolation::Committed => batches.extend(blank_aborted(&[taken], &AbortedSet::default())),
        _ => batches.extend((bytes > 0).then_some(taken)),
    }
    Some(Ok(bytes))
}
