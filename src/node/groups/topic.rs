//! Manages the offsets topic: it is created with the first group, loaded when the shard starts, and released when it stops.

use ringmain_access::internal_topics::{OFFSETS_TOPIC, is_internal};
use ringmain_access::permissions::{Caller, Operation, Resource};
use ringmain_access::tokens::decode_roles;
use ringmain_coordinators::groups::{GroupError, TopicShape, Topics};
use ringmain_metadata::controller::{Command, Decision};
use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_metadata::log_starts::LogStart;
use ringmain_metadata::offsets_topic::offsets_topic;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};

use super::slot::{GroupState, Slot};
use crate::coordinator_runtime::owned_partitions;
use crate::host::ShardHost;
use crate::host::mail::Mail;
use crate::host::permissions::AclEvaluator;
use crate::host::requests::Waiting;

impl Topics for AclEvaluator<'_> {
    fn find(&self, name: &str) -> Option<TopicShape> {
        self.catalog().by_name(name).map(|topic| TopicShape { id: topic.id, partitions: topic.partitions })
    }

    fn find_hidden(&self, name: &str) -> Option<TopicId> {
        self.catalog().hidden_by_name(name)
    }

    fn offsets_name(&self, id: TopicId) -> Option<String> {
        self.catalog().offsets_name(id)
    }

    fn reused_since(
        &self,
        name: &str,
        partition: PartitionIndex,
        time: TimestampMs,
        epoch: LeaderEpoch,
    ) -> Option<Offset> {
        self.catalog().restores().reused_since(
            PartitionId::new(self.catalog().by_name(name)?.id, partition),
            time,
            epoch,
        )
    }

    fn log_start(&self, partition: PartitionId) -> LogStart {
        self.catalog().log_start(partition)
    }

    fn is_mirrored(&self, id: TopicId) -> bool {
        self.catalog().mirrors().unpromoted(id).is_some()
    }

    fn stores_losses(&self) -> bool {
        self.catalog().is_upgrade_final()
    }

    fn name_of(&self, id: TopicId) -> Option<&str> {
        self.catalog().visible(id).map(|topic| topic.name.as_str())
    }

    fn names(&self, after: Option<&str>, count: usize) -> Vec<String> {
        let names = self.catalog().names_after(after).filter(|name| self.is_for_patterns(name));
        names.take(count).cloned().collect()
    }

    fn is_for_patterns(&self, name: &str) -> bool {
        !is_internal(name)
    }

    fn shows(&self, reader: Caller<'_>, name: &str) -> bool {
        // See `Requester::user_and_roles`.
        let (user, roles) =
            (reader.user.and_then(|user| user.split('\n').next()), reader.user.and_then(decode_roles));
        self.grants_to(
            Caller { user, ..reader },
            roles.as_deref(),
            Operation::Describe,
            Resource::topic(name),
        )
    }

    fn own_times(&self, group: &str) -> OwnTimes {
        self.catalog().group_timing_overrides(group)
    }
}

impl ShardHost {
    /// Opens slots for the partitions that this shard now leads, and closes those it no longer leads.
    pub(super) fn reconcile_slots(&mut self, now: Now) {
        if !core::mem::take(&mut self.groups.slots.has_leadership_changed) {
            return;
        }
        let owned = owned_partitions(&self.state, OFFSETS_TOPIC);
        // The topic does not exist yet, or this node has dropped all topics.
        let (is_missing, owned) = (owned.is_none(), owned.unwrap_or_default());
        if self.groups.is_closing && !is_missing {
            return;
        }
        self.create_queued_partitions(owned.iter().copied());
        let outdated = core::mem::take(&mut self.groups.outdated);
        let is_stale = |slot: &Slot| is_missing || outdated.contains(&slot.id.partition);
        let closed = self.groups.slots.reconcile(&self.state, &owned, is_stale, |id, _| {
            self.groups.touched.insert(id.index);
            (GroupState::default(), None)
        });
        for (ticket, response) in closed.into_values().flat_map(|slot| slot.give_up(now)) {
            if let Some((sender, _)) = self.groups.request_senders.remove(&ticket) {
                self.respond_to_sender(sender, response);
            }
        }
    }

    /// Requests the creation of the offsets topic if it is needed.
    pub(super) fn poll_offsets_topic(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if self.groups.topic_creation.is_decided {
            self.end_topic_creation(now, effects);
        }
        let slots = &mut self.groups.slots;
        slots.is_topic_wanted = slots.is_topic_wanted && self.state.catalog.by_name(OFFSETS_TOPIC).is_none();
        let is_needed = slots.is_topic_wanted || !self.groups.topic_creation.waiting_requests.is_empty();
        if is_needed && slots.begin_topic_creation(&self.state, &self.peers) {
            let number = self.requests.insert(Waiting::OffsetsTopic);
            self.send_command(number, Command::Create(offsets_topic()), effects);
        }
    }

    /// Handles the controller's decision on creating the offsets topic.
    pub(crate) fn handle_offsets_topic(&mut self, decision: &Decision) {
        self.groups.topic_creation.is_decided = true;
        if let Some(reason) = self.groups.slots.end_topic_creation(&self.state, decision) {
            tracing::warn!(
                "consumer groups are unavailable, because {OFFSETS_TOPIC} cannot be created: {reason}"
            );
        }
    }

    /// Resumes the requests that were waiting for the topic.
    fn end_topic_creation(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.groups.topic_creation.is_decided = false;
        // Another shard may have created the topic concurrently and received its decision first.
        let exists = self.state.catalog.by_name(OFFSETS_TOPIC).is_some();
        for (number, position, request) in core::mem::take(&mut self.groups.topic_creation.waiting_requests) {
            if exists {
                self.route_request(now, number, position, request, effects);
            } else {
                self.handle_group_response(number, position, request.refuse(GroupError::Unavailable));
            }
        }
    }

    /// Prepares for shutdown: members that are waiting for each other are told to find another coordinator. Appends in flight still
    /// complete.
    pub(super) fn shut_down_groups(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.groups.is_closing = true;
        for (&index, slot) in &mut self.groups.slots.open {
            if let Some(coordinator) = slot.coordinator() {
                coordinator.dismiss(now);
                self.groups.touched.insert(index);
            }
        }
        for (number, position, request) in core::mem::take(&mut self.groups.topic_creation.waiting_requests) {
            self.handle_group_response(number, position, request.refuse(GroupError::Unavailable));
        }
        self.abandon_group_requests(now.mono, effects);
    }
}
