//! What every record passes through after its event: the log, the other replicas, and the responses to producers and consumers.

use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::host::{NoTransport, Transport};
use ringmain_shard::time::{Now, earliest};

use super::control_plane;
use crate::cluster::Cluster;
use crate::host::ShardHost;
use crate::host::mail::Mail;

/// Starts the writes and sends that the events so far have made possible.
pub(super) fn poll(
    host: &mut ShardHost,
    now: Now,
    transport: &mut dyn Transport,
    effects: &mut Effects<Mail>,
) {
    let ShardHost { state, stages, clients, .. } = host;
    stages.handle_time(now.mono);
    if state.cluster.as_ref().is_some_and(|cluster| !cluster.has_started) {
        return clients.turns.control.note(Input::Control);
    }
    match clients.turns.control.take_unpolled() {
        Input::Nothing | Input::Progress => return stages.finish_turn(),
        // A completed send has made room for more.
        Input::Sent if state.cluster.as_ref().is_some_and(Cluster::has_backlog) => {
            state.send_replication_messages();
        }
        Input::Sent => {}
        Input::Records | Input::Control => {
            let before_writes = effects.len();
            if state.frozen_until().is_none() {
                state.store.start_groups_early(now, effects);
            }
            state.feed_replicas(before_writes, now.mono, transport, effects);
            if state.store.has_results() || host.traces.is_some() {
                host.handle_store(now.mono, effects);
            }
        }
    }
    if !host.clients.touched.is_empty() {
        host.clients.try_send(now.mono, transport, &mut host.stages, &mut host.requests.spares.buffers);
    }
    host.clients.poll_touched(now.mono, effects);
    host.poll_links(now.mono, effects);
    host.peers.poll_outboxes(effects);
    // Requests handled from here on arrived after the iteration began.
    host.stages.finish_turn();
}

/// Ends an iteration without the [control plane](control_plane), if that has nothing to do. Returns whether it has.
pub(super) fn finish_alone(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) -> bool {
    if !host.clients.turns.control.may_skip() {
        return false;
    }
    if host.clients.turns.control.has_unpolled() {
        poll(host, now, &mut NoTransport, effects);
    }
    if !host.clients.turns.control.may_skip() || control_plane::is_waiting(host) {
        return false;
    }
    let before = effects.len();
    let log = host.state.store.finish_writes(now, effects);
    if !host.clients.turns.control.is_scheduled() {
        let background = control_plane::background_deadline(host);
        host.clients.turns.control.schedule(now.mono, background);
    }
    let deadline = earliest([log, control_plane::request_deadline(host)]);
    if effects.len() > before {
        host.clients.turns.control.note(Input::Control);
    }
    host.clients.turns.control.try_skip(now.mono, deadline)
}
