//! Connects the trash to the shard: submits the purges that are due, and ends the fetches that wait for a deleted topic.

use ringmain_access::audit::Description;
use ringmain_metadata::catalog::Record;
use ringmain_metadata::controller::{Command, Decision};
use ringmain_metadata::storage::StorageChange;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::ShardId;

use crate::host::ShardHost;
use crate::host::components::MetadataWork;
use crate::host::mail::Mail;
use crate::host::requests::Waiting;

/// Returns when [`poll`] has to run.
pub(crate) fn deadline(host: &ShardHost) -> Option<Mono> {
    let is_purging = host.state.identity.shard == ShardId(0) && host.life.is_serving();
    host.metadata_work.purger.deadline(&host.state.catalog).filter(|_| is_purging)
}

/// On the controller: submits the purges of the topics that have expired.
pub(crate) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let (state, purger) = (&host.state, &mut host.metadata_work.purger);
    if !purger.take_due(&state.catalog, now.mono)
        || state.identity.shard != ShardId(0)
        || !host.life.is_serving()
        || state.may_lack_topics()
        || !state.is_controller()
    {
        return;
    }
    let time = ringmain_shard::store::trusted_time(&state.store, now);
    let due = purger.expired(&state.catalog, time).into_iter().map(|(at, topic)| {
        let line = format!(
            "topic {:?} ({}) was purged from the trash: topics.trash has passed",
            topic.name, topic.id
        );
        (StorageChange::PurgeTrashed { id: topic.id, at }, line)
    });
    for (purge, line) in due.collect::<Vec<_>>() {
        host.metadata_work.purger.pending += 1;
        let number = host.requests.insert(Waiting::Purge(line));
        host.send_command(number, Command::Storage(purge), effects);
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
