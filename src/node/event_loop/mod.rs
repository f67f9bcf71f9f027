//! The entry points of a shard: dispatches events, and runs the stages of an iteration in order.
//!
//! This is the only module that calls into the client protocols. Everything else reaches them through
//! [`ResponseEncoder`](crate::host::reply::ResponseEncoder).

mod dispatch;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use crate::metadata::first_user;
use ringmain_metadata::controller::{self, Controller};
use ringmain_peer::Links;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::ShardId;

use crate::cluster::Cluster;
use crate::host::ShardHost;
use crate::host::connection::Protocol;
use crate::host::mail::Mail;
use crate::host::peers::RequestKind;
use crate::host::requester::Requester;
use crate::host::requests::RequestSender;
use crate::hot::poll_heat;
use crate::metadata::trash;

impl Host for ShardHost {
    type Mail = Mail;

    fn begin(&mut self, now: Now) {
        self.init_replicas(now.mono);
    }

    fn handle(&mut self, now: Now, event: Event<'_, Mail>, effects: &mut Effects<Mail>) {
        self.stages.handle_time(now.mono);
        self.state.store.handle_time(now.mono);
        if let Some(cluster) = &mut self.state.cluster {
            cluster.replicas.handle_time(now.mono, &mut self.state.store);
        }
        let Some(event) = self.handle_link(now, event, effects) else { return };
        match event {
            Event::Accepted { connection, listener, ends, encryption } => {
                let protocol = match listener {
                    Listener::Native => Protocol::Native,
                    Listener::Kafka | Listener::KafkaTls => Protocol::Kafka,
                    Listener::Peer => unreachable!("who has no peers does not listen for any"),
                };
                let encryption = encryption.map(Arc::new);
                let client = Requester {
                    connection,
                    listener,
                    ends,
                    encryption,
                    user: None,
                    roles: None,
                    is_node_itself: false,
                };
                self.handle_accepted(now.mono, client, protocol, effects);
            }
            Event::Received { connection, data: Received::Lent(data) } => {
                self.handle_borrowed_buffer(now, connection, data, effects);
            }
            Event::Received { connection, data: Received::Filled(buffer) } => {
                self.handle_filled_buffer(now, connection, buffer, effects);
            }
            Event::Sent { connection, segments } => self.handle_sent(now.mono, connection, segments),
            Event::Closed { connection, unsent } => self.handle_closed(connection, unsent, effects),
            Event::Connected { dial, .. } | Event::ConnectFailed { dial, .. } => {
                unreachable!("{dial:?} was not asked for")
            }
            Event::File { token, result } => {
                if !self.handle_old_log_removal_step(now.mono, token, &result, effects) {
                    self.state.store.handle_file(now, token, result, effects);
                    self.handle_store(now.mono, effects);
                }
            }
            Event::Inspected { inspected } => self.state.store.handle_inspected(now, inspected),
            Event::Compacted { compacted } => self.state.store.handle_compacted(now, compacted, effects),
            Event::Computed { token, result } => self.handle_password_checked(now.mono, token, result),
            Event::Mail { from, mail } => self.handle_mail(now, from, mail, effects),
            Event::Shutdown => self.handle_shutdown(now.mono, effects),
        }
    }

    fn poll_awaited(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.submit_urgent_work(now, effects);
    }

    fn finish_turn(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.stages.handle_time(now.mono);
        self.poll_listings(now.mono);
        poll_heat(self, now.mono);
        tasks::run_due(self, tasks::BEFORE_REQUESTS, now.mono, effects);
        self.resume_connections(now, effects);
        self.resume_producers(now, effects);
        crate::services::poll(self, now, effects);
        while let Some(request) = self.requests.pop_due(now.mono) {
            self.finish_local_fetch(request, effects);
        }
        self.state.store.time_out_stalled_requests(now.mono);
        self.handle_store(now.mono, effects);
        // Repeat until no more memory is borrowed or returned: after that, only an event can wake a waiting fetch.
        while self.poll_memory_waiters(effects) {
            self.handle_store(now.mono, effects);
        }
        self.poll_handing_over(now.mono, effects);
        if !self.life.is_serving() {
            // A shard that is stopping does not wait for timers.
            tasks::wake_remaining(&self.state.timers);
        }
        self.poll_transactions(now, effects);
        self.poll_groups(now, effects);
        if crate::queues::poll(self, now, effects) {
            // Coordinators append the state that share partitions have sent them.
            self.poll_groups(now, effects);
        }
        tasks::run_due(self, tasks::BEFORE_WRITE, now.mono, effects);
        // Runs before the store, so that closing the log submits its last commit group in this same iteration.
        self.poll_lifecycle(now.mono, effects);
        while let Some(id) = self.data.chunked_produces.poll_ready() {
            self.resume_connection(now, id, effects);
        }
        (self.clients.protocols.finish_iteration)(self, now.mono);
        self.poll_cluster(now.mono, effects);
        self.poll_growth(now, effects);
        trash::poll(self, now, effects);
        first_user::poll(self, now.mono, effects);
        self.fail_changes_on_full_disk(now.mono, effects);
        // The controller decides based on the applied metadata, which may have just changed.
        self.poll_controller(now.wall, effects);
        let before_writes = effects.len();
        if self.state.frozen_until().is_none() {
            self.state.store.finish_turn(now, effects);
        }
        // Reads for lagging replicas are issued after the log's own write.
        self.state.feed_replicas(now.mono, effects);
        self.state.send_ahead_of(before_writes, now.mono, effects);
        self.check_cluster_health(now);
        self.clients.disconnect_slow_senders(now.mono, effects);
        tasks::run_due(self, tasks::AFTER_WRITE, now.mono, effects);
        self.clients.poll_touched(now.mono, effects);
        while let Some(id) = self.clients.frame_memory_budget.poll_admitted(now.mono) {
            self.clients.poll_connection(now.mono, id, effects);
        }
        self.poll_links(now.mono, effects);
        self.poll_metadata_outbox(effects);
        self.peers.poll_outboxes(effects);
        self.poll_quota_outbox(now.mono, effects);
        self.stages.finish_turn();
        debug_assert_eq!(tasks::find_unscheduled(self), None, "a task has work but no timer");
    }

    fn handle_turn(&mut self, began: Mono, ended: Mono) {
        self.clients.turns.handle(began, ended);
    }

    fn handle_work(&mut self, took: Duration) {
        self.hot.handle_work(took);
    }

    fn deadline(&self) -> Option<Mono> {
        let deadlines = [
            self.state.frozen_until().or_else(|| self.state.store.deadline()),
            self.requests.deadline(),
            self.life.deadline(),
            self.clients.frame_memory_budget.deadline(),
            self.data.congestion.deadline(),
            self.data.chunked_produces.deadline(),
            self.state.timers.deadline(),
            self.groups.deadline(),
            self.transactions.deadline(),
            self.data.queues.deadline(),
            self.throttling.report_deadline(),
            self.state.controller.as_ref().and_then(Controller::deadline),
            self.clients.turns.deadline(),
            self.state.growth.deadline(),
            trash::deadline(self),
            self.state.links.as_ref().and_then(Links::deadline),
            self.state.cluster.as_ref().and_then(Cluster::deadline),
        ];
        deadlines.into_iter().flatten().min()
    }
}

impl ShardHost {
    fn handle_mail(&mut self, now: Now, from: ShardId, mail: Mail, effects: &mut Effects<Mail>) {
        match mail {
            Mail::Produce { request, acks, batches, sent } => {
                self.stages.handle_mail(now.mono, sent);
                self.handle_forwarded_by_shard(now, (from, request), acks, batches, effects);
            }
            Mail::Produced { request, parts, paces, sent } => {
                self.hot.handle_throttle_rates(now.mono, from, &paces);
                self.stages.handle_mail(now.mono, sent);
                self.peers.handle_request_completed(from, RequestKind::Produce);
                self.handle_forwarded_produce_results(now.mono, from, request, parts);
            }
            Mail::Fetches { letter: envelope } => {
                self.handle_fetch_envelope(now.mono, from, envelope, effects);
            }
            Mail::ListOffsets { request, parts } => {
                self.list_local_offsets(RequestSender::Shard(from, request), parts, effects);
            }
            Mail::ListedOffsets { request, parts } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_listed_offsets(request, parts);
            }
            Mail::Tasks { request, tasks } => self.run_local_tasks(from, request, &tasks, effects),
            Mail::TasksDone { request, parts } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_tasks_done(request, parts);
            }
            Mail::StatsRequest { request, query: operation } => {
                let mail = Mail::Stats { request, report: self.report(operation) };
                effects.push(Effect::Mail { to: from, mail });
            }
            Mail::Stats { request, report } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_report(request, report);
            }
            Mail::Command { request, command } => {
                self.state.handle_command(controller::Origin { shard: from, request }, command);
            }
            Mail::Metadata { letter: envelope } => {
                self.handle_metadata_messages(now.mono, from, envelope, effects);
            }
            Mail::Applied => self.handle_applied(effects),
            Mail::Groups { letter: envelope } => self.handle_group_messages(now, from, envelope, effects),
            Mail::Queues { letter } => {
                self.data.queues.handle_messages(self.peers.queue_outbox.open(from, letter));
            }
            Mail::Transactions { letter: envelope } => self.handle_transaction_messages(from, envelope),
            Mail::Quotas { letter: envelope } => self.throttling.handle_messages(now.mono, from, envelope),
            Mail::FormerLogsSettled => self.handle_old_logs_released(effects),
            Mail::Drained => self.peers.handle_drained(from),
        }
    }
}
