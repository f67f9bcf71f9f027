//! Manages the offsets topic: it is created with the first group, loaded when the shard starts, and released when it stops.

use ringmain_access::internal_topics::{OFFSETS_TOPIC, is_internal};
use ringmain_access::permissions::{Caller, Operation, Resource};
use ringmain_coordinators::groups::{GroupError, TopicShape, Topics};
use ringmain_metadata::controller::{Command, Decision};
use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_metadata::offsets_topic::offsets_topic;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::ids::ShardId;

use super::seat::{Seat, SeatId};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::peers::Asking;
use crate::host::permissions::Judge;
use crate::host::requests::Waiting;

impl Topics for Judge<'_> {
    fn find(&self, name: &str) -> Option<TopicShape> {
        self.catalog().by_name(name).map(|topic| TopicShape { id: topic.id, partitions: topic.partitions })
    }

    fn names(&self, after: Option<&str>, count: usize) -> Vec<String> {
        let names = self.catalog().names_after(after).filter(|name| self.is_for_patterns(name));
        names.take(count).cloned().collect()
    }

    fn is_for_patterns(&self, name: &str) -> bool {
        !is_internal(name)
    }

    fn shows(&self, reader: Caller<'_>, name: &str) -> bool {
        self.grants_to(reader, Operation::Describe, Resource::topic(name))
    }

    fn own_times(&self, group: &str) -> OwnTimes {
        self.catalog().times_of_group(group)
    }
}

impl ShardHost {
    /// Opens slots for the partitions that this shard now leads, and closes those it no longer leads.
    pub(super) fn take_seats(&mut self, now: Now) {
        if !core::mem::take(&mut self.groups.has_moved) {
            return;
        }
        let Some(topic) = self.state.catalog.by_name(OFFSETS_TOPIC) else {
            // The topic does not exist yet, or this node has dropped all topics.
            let seats = core::mem::take(&mut self.groups.seats);
            return seats.into_values().for_each(|seat| self.give_up_seat(now, seat));
        };
        if self.groups.is_closing {
            return;
        }
        for id in topic.partition_ids() {
            if self.state.owner(id) != self.state.identity.shard {
                continue;
            }
            self.adjust_first([id]);
            let epoch = (self.state.led_elsewhere(id) == Ok(None)).then(|| self.state.leader(id).1);
            let is_outdated = self.groups.outdated.remove(&id.index);
            if self.groups.seats.get(&id.index).map(Seat::epoch) == epoch && !is_outdated {
                continue;
            }
            if let Some(seat) = self.groups.seats.remove(&id.index) {
                self.give_up_seat(now, seat);
            }
            if let Some(epoch) = epoch {
                self.groups.seats_opened += 1;
                let name = SeatId { partition: id.index, number: self.groups.seats_opened };
                self.groups.seats.insert(id.index, Seat::new(name, epoch));
                self.groups.touched.insert(id.index);
            }
        }
    }

    fn give_up_seat(&mut self, now: Now, seat: Seat) {
        for (ticket, answer) in seat.give_up(now) {
            if let Some((asker, _)) = self.groups.askers.remove(&ticket) {
                self.answer_asker(asker, answer);
            }
        }
    }

    /// Requests the creation of the offsets topic if it is needed.
    pub(super) fn poll_offsets_topic(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if self.groups.topic_creation.is_decided {
            self.end_topic_creation(now, effects);
        }
        if self.groups.topic_creation.questions.is_empty() && !self.groups.topic_creation.is_wanted {
            return;
        }
        let is_there = self.state.catalog.by_name(OFFSETS_TOPIC).is_some();
        let topic_creation = &mut self.groups.topic_creation;
        topic_creation.is_wanted &= !is_there;
        if topic_creation.questions.is_empty() && !topic_creation.is_wanted || topic_creation.is_asked {
            return;
        }
        if self.state.identity.shard == ShardId(0) || self.peers.has_room(ShardId(0), Asking::Request) {
            (self.groups.topic_creation.is_asked, self.groups.topic_creation.is_wanted) = (true, false);
            let number = self.requests.insert(Waiting::OffsetsTopic);
            self.send_command(number, Command::Create(offsets_topic()), effects);
        }
    }

    /// Handles the controller's decision on creating the offsets topic.
    pub(crate) fn handle_offsets_topic(&mut self, decision: &Decision) {
        self.groups.topic_creation.is_asked = false;
        self.groups.topic_creation.is_decided = true;
        if let Some(reason) = self.state.lacks_offsets_topic(decision) {
            tracing::warn!(
                "consumer groups are unavailable, because {OFFSETS_TOPIC} cannot be created: {reason}"
            );
        }
    }

    /// Resumes the requests that were waiting for the topic.
    fn end_topic_creation(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.groups.topic_creation.is_decided = false;
        // Another shard may have created the topic concurrently and received its decision first.
        let is_there = self.state.catalog.by_name(OFFSETS_TOPIC).is_some();
        for (number, place, request) in core::mem::take(&mut self.groups.topic_creation.questions) {
            if is_there {
                self.route_question(now, number, place, request, effects);
            } else {
                self.handle_group_answer(number, place, request.refuse(GroupError::Unavailable));
            }
        }
    }

    /// Prepares for shutdown: members that are waiting for each other are told to find another coordinator. Appends in flight still
    /// complete.
    pub(super) fn dismiss_groups(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.groups.is_closing = true;
        for (&index, seat) in &mut self.groups.seats {
            if let Some(coordinator) = seat.coordinator() {
                coordinator.dismiss(now);
                self.groups.touched.insert(index);
            }
        }
        for (number, place, request) in core::mem::take(&mut self.groups.topic_creation.questions) {
            self.handle_group_answer(number, place, request.refuse(GroupError::Unavailable));
        }
        self.give_up_group_requests(now.mono, effects);
    }
}

impl ShardState {
    /// Returns why the topic does not exist after this decision. It does exist if another shard or node created it concurrently.
    pub(super) fn lacks_offsets_topic<'a>(&self, decision: &'a Decision) -> Option<&'a str> {
        let refusal = decision.as_ref().err()?;
        self.catalog.by_name(OFFSETS_TOPIC).is_none().then_some(refusal.message.as_str())
    }
}
