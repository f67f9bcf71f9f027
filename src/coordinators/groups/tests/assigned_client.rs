//! A model of a client of the consumer protocol, in which the coordinator assigns partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::consumers::{HEARTBEAT_EVERY, SESSION, beat};
use super::world::{GROUP, TOPIC, World};
use crate::groups::{Caller, ConsumerHeard, ConsumerHeartbeat, GroupError, GroupReply, Request, Ticket};

/// A consumer that sends heartbeats, releases revoked partitions and keeps reading.
#[derive(Debug, Default)]
pub(super) struct AssignedClient {
    number: usize,
    instance: Option<String>,
    starts: u32,
    pub(super) is_running: bool,
    pub(super) epoch: i32,
    has: BTreeSet<PartitionId>,
    /// Whether the next heartbeat carries the member's full state.
    is_full: bool,
    beating: Option<(Ticket, Mono)>,
    beat_at: Mono,
    /// When the last heartbeat that got a response was sent.
    heard: Mono,
}

impl AssignedClient {
    /// Creates client `number`. The last two clients are static members.
    pub(super) fn new(number: usize) -> Self {
        let instance = (number >= 3).then(|| format!("i{number}"));
        Self { number, instance, ..Self::default() }
    }

    fn id(&self) -> String {
        format!("{}-{}", self.number, self.starts)
    }

    /// Returns the identity that the client sends while it is in the group.
    pub(super) fn caller(&self) -> Option<Caller> {
        let Self { epoch, instance, .. } = self;
        let caller =
            Caller { group: GROUP.into(), member: self.id(), instance: instance.clone(), generation: *epoch };
        (*epoch > 0).then_some(caller)
    }

    pub(super) fn begin(&mut self) {
        if !self.is_running {
            self.starts += 1;
            (self.is_running, self.beat_at) = (true, Mono(0));
        }
    }

    pub(super) fn end(&mut self) {
        (self.is_running, self.epoch, self.beating) = (false, 0, None);
        self.has.clear();
    }

    /// Returns the partitions that the client reads: none once it has had no response for so long that others may own them.
    pub(super) fn reads(&self, now: Mono) -> impl Iterator<Item = PartitionId> + '_ {
        let is_in = self.is_running && now < self.heard + SESSION;
        self.has.iter().copied().filter(move |_| is_in)
    }

    pub(super) fn stop(&mut self, world: &mut World) {
        if self.is_running && self.epoch > 0 {
            let epoch = if self.instance.is_some() { -2 } else { -1 };
            let beat = ConsumerHeartbeat { instance: self.instance.clone(), ..beat(&self.id(), epoch) };
            world.send_request(Request::ConsumerHeartbeat(beat));
        }
        self.end();
    }

    pub(super) fn turn(&mut self, world: &mut World) {
        let now = world.now.mono;
        if !self.is_running {
            return;
        }
        if now >= self.heard + SESSION && self.epoch > 0 {
            (self.epoch, self.beating) = (0, None);
            self.has.clear();
        }
        if let Some((ticket, sent)) = self.beating {
            let Some(response) = world.take(ticket) else { return };
            self.beating = None;
            let GroupReply::ConsumerHeartbeat(response) = response else { panic!("{response:?}") };
            self.hear(now, sent, response);
        }
        if self.beat_at > now {
            return;
        }
        let beat = ConsumerHeartbeat { instance: self.instance.clone(), ..beat(&self.id(), self.epoch) };
        let sends_full_assignment = self.is_full || self.epoch == 0;
        let beat = ConsumerHeartbeat {
            rebalance_timeout: sends_full_assignment.then_some(Duration::from_secs(60)),
            topics: sends_full_assignment.then(|| vec![TOPIC.into()]),
            partitions: Some(self.has.clone()),
            ..beat
        };
        self.is_full = false;
        self.beating = Some((world.send_request(Request::ConsumerHeartbeat(beat)), now));
        self.beat_at = now + HEARTBEAT_EVERY;
    }

    fn hear(&mut self, now: Mono, sent: Mono, response: Result<ConsumerHeard, GroupError>) {
        match response {
            Ok(heard) => {
                assert!(heard.epoch >= self.epoch, "from {} back to {}", self.epoch, heard.epoch);
                (self.epoch, self.heard) = (heard.epoch, sent);
                if let Some(assignment) = heard.assignment.filter(|assignment| *assignment != self.has) {
                    self.has = assignment;
                    self.beat_at = now;
                }
            }
            Err(GroupError::Unavailable | GroupError::NotCoordinator) => {
                (self.is_full, self.beat_at) = (true, now);
            }
            Err(
                GroupError::FencedMemberEpoch
                | GroupError::UnknownMember
                | GroupError::UnknownGroup
                | GroupError::UnreleasedInstance,
            ) => {
                self.epoch = 0;
                self.has.clear();
            }
            Err(other) => panic!("no client can go on after {other:?}"),
        }
    }
}
