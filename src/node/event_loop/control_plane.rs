//! The end of an iteration in which more has happened than the [data path](super::data_path) handles. It polls every part of the shard.

use ringmain_metadata::controller::Controller;
use ringmain_metadata::health::full_disk_message;
use ringmain_peer::Links;
use ringmain_service::shard::ShardPort;
use ringmain_shard::effect::Effects;
use ringmain_shard::host::NoTransport;
use ringmain_shard::time::{Mono, Now, earliest};
use ringmain_wire::ids::PartitionId;

use super::tasks;
use crate::cluster::Cluster;
use crate::host::ShardHost;

use crate::host::lifecycle::Lifecycle;
use crate::host::mail::Mail;
use crate::hot::poll_heat;
use crate::metadata::{first_user, log_starts, redrives, trash, upgrade};

/// Runs all stages of an iteration in order, including those of the data path.
#[inline(never)]
pub(super) fn run(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    host.poll_listings(now.mono);
    poll_heat(host, now.mono);
    tasks::run_due(host, tasks::BEFORE_REQUESTS, now.mono, effects);
    host.resume_connections(now, effects);
    host.resume_producers(now, effects);
    crate::services::poll(host, now, effects);
    while let Some(request) = host.requests.pop_due(now.mono) {
        host.finish_local_fetch(request, effects);
    }
    host.state.store.time_out_stalled_requests(now.mono);
    host.handle_store(now.mono, effects);
    // Repeat until no more memory is borrowed or returned: after that, only an event can wake a waiting fetch.
    while host.poll_memory_waiters(effects) {
        host.handle_store(now.mono, effects);
    }
    let (shard, store) = (host.state.identity.shard, &host.state.store);
    host.faults.log_disk_space(
        shard,
        store.lacks_disk_space(),
        full_disk_message(host.state.cluster.is_some()),
    );
    host.faults.warn_clock_jump(shard, store.held_back());
    host.poll_old_logs(effects);
    host.poll_handing_over(now.mono, effects);
    if !host.life.is_serving() {
        // A shard that is stopping does not wait for timers.
        tasks::wake_remaining(&host.state.timers);
    }
    host.poll_transactions(now, effects);
    host.poll_groups(now, effects);
    crate::keys::poll(host, now, effects);
    if crate::queues::poll(host, now, effects) {
        // Coordinators append the state that share partitions have sent them.
        host.poll_groups(now, effects);
    }
    tasks::run_due(host, tasks::BEFORE_WRITE, now.mono, effects);
    // Runs before the store, so that closing the log submits its last commit group in this same iteration.
    host.poll_lifecycle(now.mono, effects);
    while let Some(id) = host.data.chunked_produces.poll_ready() {
        host.resume_connection(now, id, effects);
    }
    (host.clients.protocols.finish_iteration)(host, now.mono);
    host.poll_cluster(now, effects);
    host.data.queues.prepare_transfers(now, &mut host.state, host.life);
    host.poll_growth(now, effects);
    trash::poll(host, now, effects);
    first_user::poll(host, now.mono, effects);
    log_starts::poll(host, now.mono, effects);
    redrives::poll(host, now.mono, effects);
    host.fail_changes_on_full_disk(now.mono, effects);
    crate::metadata::snapshots::poll(host, now.mono, effects);
    host.poll_single_auth();
    host.poll_safeguards();
    upgrade::poll(host);
    crate::cluster::master_keys::poll(host);
    // The controller decides based on the applied metadata, which may have just changed.
    host.poll_controller(now.wall, effects);
    let before_writes = effects.len();
    if host.state.frozen_until().is_none() {
        // The cluster may have raised a retention that this node has not heard of. A lease that another node relays does not exclude that.
        let is_cut_off =
            host.state.cluster.as_ref().is_some_and(|it| it.leaders.of(PartitionId::METADATA).is_none())
                && host.state.catalog.members().len() > 1;
        host.state.store.retention.is_paused =
            is_cut_off || !host.state.has_lease() || host.state.closure().is_some();
        host.state.store.finish_turn(now, effects);
    }
    // Reads for lagging replicas are issued after the log's own write.
    host.state.feed_replicas(before_writes, now.mono, &mut NoTransport, effects);
    host.state.send_heartbeat(now.mono);
    host.check_cluster_health(now);
    host.clients.disconnect_slow_senders(now.mono, effects);
    tasks::run_due(host, tasks::AFTER_WRITE, now.mono, effects);
    host.clients.poll_touched(now.mono, effects);
    host.poll_links(now.mono, effects);
    host.poll_metadata_outbox(effects);
    host.peers.poll_outboxes(effects);
    host.poll_quota_outbox(now.mono, effects);
    host.clients.turns.control.handle_run(has_leftovers(host));
    debug_assert_eq!(tasks::find_unscheduled(host), None, "a task has work but no timer");
}

/// Returns the deadline of all work.
#[inline(never)]
pub(super) fn deadline(host: &ShardHost) -> Option<Mono> {
    let store = host.state.frozen_until().or_else(|| host.state.store.deadline());
    earliest([store, request_deadline(host), background_deadline(host)])
}

/// Returns the deadline of the work that no produce or fetch request waits for. Records may bring the store's forward, which can go
/// unnoticed until the control plane's next run.
pub(super) fn background_deadline(host: &ShardHost) -> Option<Mono> {
    // A late stage of an iteration can leave work for an earlier one, and no event signals that.
    let has_work_left =
        host.state.store.has_results() || !host.clients.touched.is_empty() || host.data.lending.can_admit();
    earliest([
        has_work_left.then_some(Mono(0)),
        host.state.frozen_until().or_else(|| host.state.store.maintenance_deadline()),
        host.life.deadline(),
        host.state.controller.as_ref().and_then(Controller::deadline),
        host.state.growth.deadline(),
        trash::deadline(host),
        log_starts::deadline(host),
        host.metadata_work.redrive_reports.deadline(),
        host.groups.deadline(),
        host.transactions.deadline(),
        host.data.queues.deadline(),
        host.data.congestion.deadline(),
        host.data.chunked_produces.deadline(),
        host.state.cluster.as_ref().and_then(Cluster::deadline),
    ])
}

/// Returns the deadline of the work that produce and fetch requests and appends give rise to.
#[inline(always)]
pub(super) fn request_deadline(host: &ShardHost) -> Option<Mono> {
    earliest([
        host.requests.deadline(),
        host.clients.frame_memory_budget.deadline(),
        host.state.timers.deadline(),
        host.throttling.report_deadline(),
        host.clients.turns.deadline(),
        host.state.links.as_ref().and_then(Links::deadline),
        host.state.cluster.as_ref().and_then(|cluster| cluster.replicas.deadline()),
    ])
}

/// Returns whether a part of the shard waits for something that has no deadline, and that records or their responses may bring about.
pub(super) fn is_waiting(host: &ShardHost) -> bool {
    let ShardHost { state, clients, data, .. } = host;
    let is_waiting = state.store.needs_maintenance()
        // The requests of services come with no event.
        || state.service_port().is_some_and(ShardPort::is_woken)
        || host.hot.windows.is_active()
        || data.queues.has_tasks()
        || data.keys.is_waiting()
        // Requests that wait for capacity.
        || !clients.resumed.is_empty()
        || host.peers.has_stalled()
        || data.congestion.deadline().is_some()
        || data.lending.has_waiting()
        || !data.chunked_produces.requests.is_empty();
    debug_assert!(
        is_waiting
            || clients.turns.control.runs_by(earliest([
                host.groups.deadline(),
                host.transactions.deadline(),
                data.queues.deadline(),
                state.cluster.as_ref().and_then(Cluster::deadline)
            ])),
        "the data path has brought a deadline of background work forward"
    );
    debug_assert!(
        is_waiting || !has_leftovers(host) && tasks::find_unscheduled(host).is_none(),
        "the data path has given the control plane work without making it run"
    );
    is_waiting
}

/// Returns whether the shard is stopping or frozen, or has metadata to apply or messages to send. Records alone never bring that about.
fn has_leftovers(host: &ShardHost) -> bool {
    let metadata = host.state.cluster.as_ref().zip(host.state.store.partition(PartitionId::METADATA));
    metadata.is_some_and(|(cluster, log)| cluster.applied < log.end())
        || host.peers.metadata_outbox.is_dirty()
        || host.groups.has_messages()
        || host.transactions.has_messages()
        || host.life != Lifecycle::Serving
        || host.state.frozen_until().is_some()
        // Responses that wait for followers to confirm their leader.
        || host.groups.awaits_confirmation()
        || host.transactions.awaits_confirmation()
        || host.data.queues.awaits_confirmation()
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_shard::event::Listener;

    use super::*;
    use crate::host::LENT_BYTES_MAX_DEFAULT;
    use crate::host::testing::TestNode;

    fn idle_node() -> TestNode {
        let mut node = TestNode::new(1, |host| host);
        node.pass(Duration::ZERO);
        node
    }

    fn is_due(node: &TestNode) -> bool {
        deadline(node.shard(0)).is_some_and(|due| due <= node.now.mono)
    }

    #[test]
    fn a_response_queued_after_the_send_stage_is_due_at_once() {
        let mut node = idle_node();
        let connection = node.connect(0, Listener::Native);
        assert!(!is_due(&node));
        node.shard_mut(0).clients.touched.push(connection);
        assert!(is_due(&node));
        node.settle();
        assert!(!is_due(&node));
    }

    #[test]
    fn a_fetch_that_waits_for_memory_is_due_once_some_is_returned() {
        let mut node = idle_node();
        node.shard_mut(0).data.lending.acquire(LENT_BYTES_MAX_DEFAULT);
        node.shard_mut(0).data.lending.wait(1);
        assert!(!is_due(&node));
        node.shard_mut(0).data.lending.give_back(1);
        assert!(is_due(&node));
    }
}
