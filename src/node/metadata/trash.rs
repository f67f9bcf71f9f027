//! Connects the trash to the shard: submits the purges that are due, and ends the fetches that wait for a deleted topic.

use ringmain_access::audit::Description;
use ringmain_metadata::catalog::Record;
use ringmain_metadata::controller::{Command, Decision};
use ringmain_metadata::storage::StorageChange;
use ringmain_metadata::trash::DiskSpace;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::ShardId;

use crate::host::ShardHost;
use crate::host::components::MetadataWork;
use crate::host::mail::Mail;
use crate::host::peers::RequestKind;
use crate::host::requests::Waiting;

/// Whether a topic that is deleted now goes to the trash. While a disk is full, it is deleted to free its space.
pub(super) fn is_in_use(host: &ShardHost) -> bool {
    !host.metadata_work.purger.keep.is_zero()
        && !host.state.store.lacks_disk_space()
        && host.state.cluster.as_ref().is_none_or(|cluster| cluster.replicas.full_disks().is_empty())
}

/// Returns when [`poll`] has to run.
pub(crate) fn deadline(host: &ShardHost) -> Option<Mono> {
    host.metadata_work.purger.deadline(&host.state.catalog).filter(|_| host.life.is_serving())
}

/// Submits the purges that are due. Every shard takes part, because only one may have noticed that the disk is full.
pub(crate) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let (state, purger) = (&host.state, &mut host.metadata_work.purger);
    if !purger.take_due(&state.catalog, now.mono) || !host.life.is_serving() || state.may_lack_topics() {
        return;
    }
    let is_first = state.identity.shard == ShardId(0);
    let space = match state.store.lacks_disk_space() {
        true => DiskSpace::Full,
        false if is_first => DiskSpace::of(host.kafka.disk.reported()),
        false => DiskSpace::Enough,
    };
    let mut due = purger.evicted(&state.catalog, now.mono, state.identity.node, space);
    let mut reason = "this node's disk is nearly full";
    if due.is_empty() && is_first && state.is_controller() {
        let time = ringmain_shard::store::trusted_time(&state.store, now);
        (due, reason) =
            (purger.expired(&state.catalog, time), "topics.trash has passed, or the trash is full");
    }
    let due = due.into_iter().map(|(at, topic)| {
        let line = format!("topic {:?} ({}) was purged from the trash: {reason}", topic.name, topic.id);
        (StorageChange::PurgeTrashed { id: topic.id, at }, line)
    });
    for (purge, line) in due.collect::<Vec<_>>() {
        if is_first || host.peers.has_room(ShardId(0), RequestKind::Request) {
            host.metadata_work.purger.pending += 1;
            let number = host.requests.insert(Waiting::Purge(line));
            host.send_command(number, Command::Storage(purge), effects);
        }
    }
}

/// Handles the decision on a purge. A failed one is submitted again if the next check still finds it due.
pub(super) fn handle_purged(work: &mut MetadataWork, line: &str, decision: &Decision) {
    work.purger.pending -= 1;
    if decision.is_ok() {
        Description::new(line.to_owned()).log_as("(trash)", "changed");
    }
}

/// Completes the fetches that wait for a topic which `change` has just moved to the trash.
pub(super) fn end_waiting_fetches(host: &mut ShardHost, change: &Record, effects: &mut Effects<Mail>) {
    if let &Record::Storage(StorageChange::Trash { id, .. }) = change {
        let mut incremental = Vec::new();
        for connection in host.clients.connections.values_mut() {
            if connection.fetch_session.as_mut().is_some_and(|session| session.handle_deleted(id)) {
                incremental.extend(connection.fetch());
            }
        }
        incremental.into_iter().for_each(|fetch| host.expedite_fetch(fetch, effects));
        host.requests.fetches_of(id).into_iter().for_each(|fetch| host.finish_local_fetch(fetch, effects));
    }
}
