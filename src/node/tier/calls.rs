//! Calls to the tier service on behalf of clients.

use ringmain_metadata::controller::Refusal;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_tier::port::{Call, Response};
use ringmain_wire::ids::{Offset, PartitionId};

use crate::data::list_offsets::{TimeSearch, handle_tier_time};
use crate::data::partition_tasks::{Deletion, handle_deletion_prepared};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// What waits for the response to a call.
#[derive(Debug)]
pub(crate) enum PendingCall {
    Read(PartitionId, Offset),
    /// With the log start at the time of the call.
    FindTime(TimeSearch, Offset),
    Delete(Deletion),
}

/// Calls the service, which the shard must have.
pub(crate) fn call(state: &mut ShardState, call: Call, pending: PendingCall) {
    let tier = state.tier_mut().expect("callers check for a tier");
    tier.calls_made += 1;
    tier.calls.insert(tier.calls_made, pending);
    tier.port.call(tier.calls_made, call);
}

pub(crate) fn fail_all(host: &mut ShardHost, now: Mono, effects: &mut Effects<Mail>) {
    while let Some((&number, _)) = host.state.tier_mut().and_then(|tier| tier.calls.first_key_value()) {
        complete(host, now, number, Err(crate::services::stopping()), effects);
    }
}

pub(super) fn complete(
    host: &mut ShardHost,
    now: Mono,
    number: u64,
    result: Result<Response, Refusal>,
    effects: &mut Effects<Mail>,
) {
    let Some(tier) = host.state.tier_mut() else { return };
    let reason = result.as_ref().err().map(|refusal| refusal.reason);
    match (tier.calls.remove(&number), result) {
        (Some(PendingCall::Read(id, offset)), result) => {
            let read = match result {
                Ok(Response::Records { offsets, batches, following }) => Ok((offsets, batches, following)),
                // Readers wait for a store that is slow or unavailable.
                _ => Err(reason.filter(|&reason| reason != Reason::TimedOut)),
            };
            for fetch in tier.port.cache.finish_read(now, (id, offset), read) {
                host.retry_local_fetch(fetch, effects);
            }
        }
        (Some(PendingCall::FindTime(search, log_start)), result) => {
            let found =
                result.map(|response| if let Response::Found(found) = response { found } else { None });
            handle_tier_time(host, search, log_start, found.map_err(|refusal| refusal.reason), effects);
        }
        (Some(PendingCall::Delete(deletion)), _) => handle_deletion_prepared(host, deletion, reason, effects),
        (None, _) => {}
    }
}
