//! The path of a metadata change: it is sent to the controller, logged, and applied on every shard.

use std::collections::VecDeque;

use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::Record;
use ringmain_metadata::controller::{Command, Controller, Decision, Origin, Step};
use ringmain_metadata::placement;
use ringmain_metadata::restores::RestoreChange;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, ProduceOutcome};
use ringmain_shard::time::Mono;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec};
use ringmain_wire::ids::{PartitionId, ShardId, TimestampMs};

use super::messages::MetadataMessage;
use super::revocation::revoke;
use super::trash;
use crate::cluster::growth::placing::log_unavailable_nodes;
use crate::host::ShardHost;
use crate::host::audit::{Outcome, PendingChange};
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::permissions::internal_topics::refuse_command;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{Waiting, ticket};

/// The cost, in steps, of deciding on a command.
const DECISION_STEPS: usize = 4;

/// The controller commands of one client request, and their progress.
#[derive(Debug)]
pub(crate) struct PendingCommands {
    reply: Reply,
    /// Kept here, because the remaining commands are carried out even if the client disconnects.
    from: Requester,
    left: VecDeque<Command>,
    /// The decisions so far, in the order of the commands.
    decided: Vec<Decision>,
    /// The audit line of the command that is being decided on.
    change: PendingChange,
}

impl ShardHost {
    /// Sends the commands of a client of this shard to the controller, one at a time. Each gets its own decision.
    pub fn submit_to_controller(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        commands: VecDeque<Command>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let is_elsewhere = self.state.identity.shard != ShardId(0) && !commands.is_empty();
        if is_elsewhere && !self.peers.has_room(ShardId(0), RequestKind::Request) {
            self.peers.stall(ShardId(0), RequestKind::Request, from.connection);
            return Flow::Wait;
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let reply = Reply { key: connection.reserve_response(), context };
        let (from, change) = (from.clone(), PendingChange::default());
        self.submit_next_command(
            PendingCommands { reply, from, left: commands, decided: Vec::new(), change },
            effects,
        );
        Flow::Next
    }

    fn submit_next_command(&mut self, mut pending: PendingCommands, effects: &mut Effects<Mail>) {
        while let Some(command) = pending.left.pop_front() {
            if let Some(refusal) = refuse_command(self.authorizer(), &pending.from, &command) {
                pending.decided.push(Err(refusal));
                continue;
            }
            pending.change =
                PendingChange::begin(self, &pending.from, || command.describe(&self.state.catalog));
            let number = self.requests.insert(Waiting::Decisions(Box::new(pending)));
            self.send_command(number, command, effects);
            return;
        }
        pending.reply.respond(self, Response::Decisions(pending.decided));
    }

    /// Handles a decision of the controller, which every shard already knows of.
    pub(crate) fn handle_decided(
        &mut self,
        number: RequestNumber,
        decision: Decision,
        effects: &mut Effects<Mail>,
    ) {
        match self.requests.remove(number) {
            Some(Waiting::Decisions(mut pending)) => {
                let outcome = Outcome::of(decision.as_ref().err().map(|refusal| refusal.reason));
                self.access.audit.finish(core::mem::take(&mut pending.change), outcome);
                pending.decided.push(decision);
                // The response that delivered the decision has freed the capacity for another request.
                self.submit_next_command(*pending, effects);
            }
            Some(Waiting::PeerDecision { peer, request }) => {
                self.state.send_decision_to_peer(peer, request, decision);
            }
            Some(Waiting::Admission(admitting)) => self.state.handle_admission(&admitting, decision, effects),
            Some(Waiting::ServiceDecision(reply)) => drop(reply.send(decision)),
            Some(Waiting::DeadLetters(letters)) => self.data.queues.handle_protected(*letters, decision),
            Some(Waiting::DeadLetterTopic(topic)) => self.data.queues.handle_created(*topic, decision),
            Some(Waiting::Steward) => self.state.handle_automatic_decision(&decision),
            Some(Waiting::KeyChange) => self.data.keys.surveys.handle_decided(&self.state),
            Some(Waiting::Snapshot) => {
                self.state
                    .controller
                    .iter_mut()
                    .for_each(|it| it.snapshots.handle_decision(decision.is_ok()));
            }
            Some(Waiting::LogStarts) => self.metadata_work.start_reports.handle_decided(decision.is_ok()),
            Some(Waiting::Redriven) => self.metadata_work.redrive_reports.handle_decided(decision.is_ok()),
            Some(Waiting::Purge(line)) => trash::handle_purged(&mut self.metadata_work, &line, &decision),
            Some(Waiting::FirstUser(name)) => super::first_user::handle_decision(&name, &decision),
            Some(Waiting::ProducerIds) => self.handle_producer_ids(decision, effects),
            Some(Waiting::OffsetsTopic) => self.handle_offsets_topic(&decision),
            Some(Waiting::TransactionsTopic) => self.handle_transactions_topic(&decision),
            other => unreachable!("a decision that nobody waits for: {other:?}"),
        }
    }

    /// On shard 0: fails the waiting commands if the disk has been too full to log a change for a long time.
    pub(crate) fn fail_changes_on_full_disk(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if self.state.store.is_log_stalled_too_long(now) {
            let decisions: Vec<_> =
                self.state.controller.iter_mut().flat_map(Controller::give_up_waiting).collect();
            for (origin, decision) in decisions {
                self.send_decision(origin, decision, effects);
            }
        }
    }

    /// On shard 0: lets the controller process commands. Rejections need no logging, so one request may cause very many decisions.
    pub(crate) fn poll_controller(&mut self, now: TimestampMs, effects: &mut Effects<Mail>) {
        if self.state.controller.as_ref().is_some_and(|controller| !controller.is_idle()) {
            let uses_trash = !self.metadata_work.purger.keep.is_zero();
            if let Some(controller) = &mut self.state.controller {
                controller.set_trash_time(uses_trash.then_some(now));
            }
        }
        let mut left = Allowance::new(self.clients.turns.steps());
        while left.is_left()
            && let Some(step) =
                self.state.controller.as_mut().and_then(|controller| controller.poll(&self.state.catalog))
        {
            left.spend(DECISION_STEPS);
            match step {
                Step::Log(change) => {
                    log_unavailable_nodes(self, &change);
                    self.log_change(now, &change, effects);
                }
                Step::Respond(origin, decision) => self.send_decision(origin, decision, effects),
            }
        }
    }

    /// On shard 0: handles the result of logging the current change.
    pub(crate) fn handle_change_logged(
        &mut self,
        result: Result<Appended, Reason>,
        effects: &mut Effects<Mail>,
    ) {
        let shards = self.state.identity.shards;
        let controller = self.state.controller.as_mut().expect("only shard 0 logs changes");
        match result {
            Ok(logged) => {
                let change = controller.handle_logged(usize::from(shards));
                // First apply what earlier controllers have logged.
                self.apply_metadata(logged.base_offset, effects);
                self.state.note_applied(&change, logged.base_offset.plus(1));
                self.apply(&change, None, effects);
                for shard in 1..shards {
                    let message = MetadataMessage::Apply { change: change.clone() };
                    self.peers.metadata_outbox.push(ShardId(shard), message);
                }
                self.poll_metadata_outbox(effects);
                self.report_applied(effects);
            }
            Err(code) => {
                let failed = match code {
                    Reason::NotLeader => controller.handle_lead_lost(),
                    code => controller.handle_log_failed(code),
                };
                if let Some((origin, decision)) = failed {
                    self.send_decision(origin, decision, effects);
                }
            }
        }
    }

    /// On shard 0: records that a shard has applied the current change.
    pub(crate) fn handle_applied(&mut self, effects: &mut Effects<Mail>) {
        self.state.controller.as_mut().expect("only shard 0 spreads changes").handle_applied();
        self.finish_change(effects);
    }

    /// Applies a decided change to this shard's catalog and partitions. One that was read from the cluster's metadata log comes with the
    /// time `at` which it was decided.
    pub(crate) fn apply(&mut self, change: &Record, at: Option<TimestampMs>, effects: &mut Effects<Mail>) {
        self.notify_groups(change, at);
        if self.state.is_given_up() {
            // The change was already in flight when this node gave up its data.
            return;
        }
        revoke(self, change, effects);
        let changes = self.state.catalog.apply(change);
        if matches!(change, Record::Members { .. })
            && let Some(tls) =
                self.access.encryption.as_ref().filter(|_| self.state.identity.shard == ShardId(0))
            && let Some(host) = tls.missing_host(&self.kafka, &self.state.catalog, self.state.identity.node)
        {
            tracing::warn!("{}", ringmain_metadata::health::certificate_lacks(host));
        }
        trash::end_waiting_fetches(self, change, effects);
        self.data.note_moved();
        self.data.keys.surveys.handle_metadata_changed(&self.state.catalog);
        self.state.refuse_previous_release_if_final();
        self.state.select_master_key();
        super::runtime_settings::apply(&mut self.state);
        crate::services::handle_change(&mut self.state, change);
        self.adjust_partitions(change, &changes.created);
        self.queue_partition_removal(changes.removed, effects);
        if matches!(change, Record::Members { .. }) {
            self.state.remove_founder_partitions(effects);
            self.state.update_desired_replicas();
        }
        if matches!(change, Record::Members { .. } | Record::Restore(RestoreChange::ReplaceDisk { .. })) {
            self.groups.note_moved();
            self.transactions.note_moved();
        }
        if matches!(change, Record::Storage(ringmain_metadata::storage::StorageChange::SetStarts(_))) {
            self.metadata_work.start_reports.check_soon();
        }
        if matches!(change, Record::Hosts(_)) {
            // The voters of the metadata log may have changed.
            self.state.update_desired_replicas();
        }
        if let Record::Layout(change) = change {
            self.handle_layout_change(change, changes.moved, effects);
        }
    }

    /// Sends a command to the controller, wherever it runs. The decision arrives through [`handle_decided`](Self::handle_decided).
    pub(crate) fn send_command(
        &mut self,
        number: RequestNumber,
        command: Command,
        effects: &mut Effects<Mail>,
    ) {
        let here = self.state.identity.shard;
        if here == ShardId(0) {
            self.state.handle_command(Origin { shard: here, request: number }, command);
        } else {
            self.peers.handle_request_sent(ShardId(0), RequestKind::Request);
            effects.push(Effect::Mail {
                to: ShardId(0),
                mail: Mail::Command { request: number, command: Box::new(command) },
            });
        }
    }

    fn log_change(&mut self, now: TimestampMs, change: &Record, effects: &mut Effects<Mail>) {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(now, None, Some(&change.encode()), &[]);
        let batch = builder.finish().expect("a change is small");
        let header = BatchHeader::parse(&batch).expect("the builder's own output parses");
        let number = self.requests.insert(Waiting::Change);
        let store = &mut self.state.store;
        // Leaders repeat their reports, whereas the last space is needed for the deletions that make room.
        let outcome = if matches!(change, Record::LogStarts(_)) && !store.has_space_beyond_reserve() {
            ProduceOutcome::Refused(Reason::DiskFull)
        } else {
            store.produce(PartitionId::METADATA, &header, &batch, None, Some(ticket(number, 0)))
        };
        match outcome {
            ProduceOutcome::Waiting => {}
            ProduceOutcome::Duplicate(_) => unreachable!("changes have no producer"),
            ProduceOutcome::Refused(code) => {
                self.requests.remove(number);
                let failed =
                    self.state.controller.as_mut().and_then(|controller| controller.handle_log_failed(code));
                if let Some((origin, decision)) = failed {
                    self.send_decision(origin, decision, effects);
                }
            }
        }
    }

    /// On shard 0: responds to the current change once every shard has applied it and no node can still serve the state from before it.
    pub(crate) fn finish_change(&mut self, effects: &mut Effects<Mail>) {
        if self.state.awaits_leases() {
            return;
        }
        let finished = self.state.controller.as_mut().and_then(Controller::finish_change);
        if let Some((origin, decision)) = finished {
            self.send_decision(origin, decision, effects);
        }
    }

    pub(crate) fn send_decision(&mut self, origin: Origin, decision: Decision, effects: &mut Effects<Mail>) {
        let Origin { shard, request } = origin;
        if shard == self.state.identity.shard {
            self.handle_decided(request, decision, effects);
        } else {
            self.peers.metadata_outbox.push(shard, MetadataMessage::Decided { request, decision });
        }
    }
}

impl ShardState {
    /// Returns the shard that owns a partition.
    #[inline]
    pub fn owner(&self, partition: PartitionId) -> ShardId {
        placement::owner(partition, self.identity.shards)
    }

    /// On shard 0: handles a command for the controller.
    pub(crate) fn handle_command(&mut self, origin: Origin, command: Command) {
        let Some(command) = self.queue_for_remote_controller(origin, command) else { return };
        let controller = self.controller.as_mut().expect("only shard 0 is asked to decide");
        controller.handle_command(origin, command);
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{Offset, TopicId};

    use super::*;
    use crate::host::testing::TestNode;

    #[test]
    fn the_metadata_log_says_when_a_change_was_decided() {
        let mut node = TestNode::new(1, |host| host);
        node.shard_mut(0).groups.request_topic();
        node.apply(&Record::DeleteTopic { id: TopicId([1; 16]) });
        let shard = node.shard(0);
        assert!(shard.catalog().topics().next().is_some(), "that of groups was created");
        let log = shard.store().partition(PartitionId::METADATA).unwrap();
        let times = log.tail().from(Offset::ZERO).map(|batch| batch.max_timestamp);
        assert_eq!(times.collect::<Vec<_>>(), [node.now.wall; 2], "the upgrade's record, and the topic's");
    }
}
