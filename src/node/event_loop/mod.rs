//! The entry points of a shard: dispatches events, and runs the stages of an iteration in order.
//!
//! This is the only module that calls into the client protocols. Everything else reaches them through
//! [`ResponseEncoder`](crate::host::reply::ResponseEncoder).

mod control_plane;
mod data_path;
mod dispatch;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use ringmain_metadata::controller;
use ringmain_scheduling::control_plane::Input;
use ringmain_service::shard::ShardPort;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{Event, Listener, Received};
use ringmain_shard::host::{Host, NoTransport, Transport};
use ringmain_shard::store::{is_log_write, is_zero_fill};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::ShardId;

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::connection::Protocol;
use crate::host::mail::Mail;
use crate::host::peers::RequestKind;
use crate::host::requester::Requester;
use crate::host::requests::RequestSender;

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
        match event {
            Event::Received { connection, mut data } => {
                let ShardState { links, cluster, store, .. } = &mut self.state;
                let control = &mut self.clients.turns.control;
                if let (Received::Lent(bytes @ [_, ..]), Some(links), Some(cluster)) = (&data, links, cluster)
                    && let Some(from) = links.begin_frames(now.mono, connection)
                {
                    match cluster.handle_stream(now.mono, from, bytes, store, control) {
                        [] => return effects.push(Effect::Receive { connection, into: None }),
                        rest => data = Received::Lent(rest),
                    }
                }
                // The protocols note the frames that are not about records.
                control.note(Input::Records);
                match data {
                    data if !self.clients.connections.contains_key(&connection) => {
                        self.handle_link_data(now, connection, data, effects);
                    }
                    Received::Lent(data) => self.handle_borrowed_buffer(now, connection, data, effects),
                    Received::Filled(buffer) => self.handle_filled_buffer(now, connection, buffer, effects),
                }
            }
            Event::File { token, result: Ok(outcome) } if is_log_write(token) => {
                let control = &mut self.clients.turns.control;
                if is_zero_fill(token) {
                    control.note_progress();
                } else {
                    control.note(Input::Records);
                }
                self.state.store.handle_file(now, token, Ok(outcome), effects);
            }
            event => self.handle_other(now, event, effects),
        }
    }

    fn poll_awaited(&mut self, now: Now, effects: &mut Effects<Mail>) {
        data_path::poll(self, now, &mut NoTransport, effects);
    }

    #[inline]
    fn poll_with_transport(&mut self, now: Now, transport: &mut dyn Transport, effects: &mut Effects<Mail>) {
        data_path::poll(self, now, transport, effects);
    }

    #[inline]
    fn try_skip_turn(&mut self, now: Now) -> bool {
        let control = &mut self.clients.turns.control;
        // The requests of services come with no event.
        if !control.try_skip_all(now.mono, || self.state.service_port().is_some_and(ShardPort::is_woken)) {
            return false;
        }
        debug_assert!(
            !self.state.store.has_results()
                && control_plane::request_deadline(self).is_none_or(|due| Some(due) >= self.deadline()),
            "mere progress has given the shard work"
        );
        self.stages.finish_turn();
        true
    }

    fn try_finish_turn(&mut self, now: Now, effects: &mut Effects<Mail>) -> bool {
        self.stages.handle_time(now.mono);
        let is_finished = data_path::finish_alone(self, now, effects);
        if is_finished {
            self.stages.finish_turn();
        }
        is_finished
    }

    fn finish_turn(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if !self.try_skip_turn(now) && !self.try_finish_turn(now, effects) {
            control_plane::run(self, now, effects);
            self.stages.finish_turn();
        }
    }

    #[inline]
    fn handle_turn(&mut self, began: Mono, ended: Mono) {
        self.stages.finish_validation(ended);
        self.clients.turns.handle(began, ended);
    }

    #[inline]
    fn handle_work(&mut self, took: Duration) {
        self.hot.handle_work(took);
    }

    #[inline]
    fn deadline(&self) -> Option<Mono> {
        self.clients.turns.control.deadline().or_else(|| control_plane::deadline(self))
    }
}

impl ShardHost {
    /// Handles the events that not every record causes.
    #[inline(never)]
    fn handle_other(&mut self, now: Now, event: Event<'_, Mail>, effects: &mut Effects<Mail>) {
        self.clients.turns.control.note(match &event {
            Event::Sent { .. } => Input::Sent,
            Event::Mail {
                mail: Mail::Produce { .. } | Mail::Produced { .. } | Mail::Fetches { .. }, ..
            } => Input::Records,
            _ => Input::Control,
        });
        if self.state.links.as_ref().is_some_and(|links| links.concern(&event)) {
            return self.handle_link(now, event, effects);
        }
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
            Event::Received { .. } => unreachable!("every record causes one"),
            Event::Sent { connection, segments } => self.handle_sent(now.mono, connection, segments),
            Event::Closed { connection, unsent } => self.handle_closed(connection, unsent, effects),
            Event::Connected { dial, .. } | Event::ConnectFailed { dial, .. } => {
                unreachable!("{dial:?} was not asked for")
            }
            Event::File { token, result } => {
                if !self.handle_old_log_removal_step(now.mono, token, &result, effects) {
                    self.state.store.handle_file(now, token, result, effects);
                    if !is_log_write(token) {
                        self.handle_store(now.mono, effects);
                    }
                }
            }
            Event::Inspected { inspected } => self.state.store.handle_inspected(now, inspected),
            Event::Compacted { compacted } => {
                self.state.store.handle_compacted(now, compacted, effects);
                if self.state.store.poll_salvaged() {
                    self.groups.retry_failed();
                    self.transactions.retry_failed();
                }
            }
            Event::Computed { token, result } => self.handle_password_checked(now.mono, token, result),
            Event::Mail { from, mail } => self.handle_mail(now, from, mail, effects),
            Event::Shutdown => self.handle_shutdown(now.mono, effects),
        }
    }

    #[inline(never)]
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
                let mail = Mail::Stats { request, report: Box::new(self.report(operation)) };
                effects.push(Effect::Mail { to: from, mail });
            }
            Mail::Stats { request, report } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_report(request, *report);
            }
            Mail::Command { request, command } => {
                self.state.handle_command(controller::Origin { shard: from, request }, *command);
            }
            Mail::Metadata { letter: envelope } => {
                self.handle_metadata_messages(now.mono, from, envelope, effects);
            }
            Mail::Applied => self.handle_applied(effects),
            Mail::Groups { letter: envelope } => self.handle_group_messages(now, from, envelope, effects),
            Mail::Queues { letter } => {
                self.data.queues.handle_messages(self.peers.queue_outbox.open(from, letter));
            }
            Mail::Transactions { letter: envelope } => {
                self.transactions.handle_transaction_messages(from, envelope);
            }
            Mail::Quotas { letter: envelope } => self.throttling.handle_messages(now.mono, from, envelope),
            Mail::FormerLogsSettled => self.handle_old_logs_released(effects),
            Mail::Drained => self.peers.handle_drained(from),
        }
    }
}
