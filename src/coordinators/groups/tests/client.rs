//! A model of a classic consumer: it joins, syncs, reads its assignment, and rejoins when the coordinator requires it.

use std::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedSet;

use super::assignment::{assign, decode, subscription_with};
use super::world::{World, caller, commit, consumer};
use crate::groups::{
    Caller, GroupError, GroupReply, JoinGroup, Joined, LeaveGroup, Leaving, Protocol, Request, SyncGroup,
    Ticket,
};

/// Number of partitions of the topic.
pub(super) const PARTITIONS: u32 = 10;

const HEARTBEAT_EVERY: Duration = Duration::from_secs(3);

#[derive(Debug)]
enum State {
    /// About to join.
    Outside,
    Joining(Ticket),
    Syncing(Joined, Ticket),
    Reading(Joined),
}

/// One consumer.
#[derive(Debug)]
pub(super) struct Client {
    join: JoinGroup,
    state: State,
    is_running: bool,
    /// Whether the client revokes only the partitions that move to other members, and only after it has joined.
    is_cooperative: bool,
    has: SortedSet<u32>,
    /// The partitions that the client reported as owned when it joined.
    had: SortedSet<u32>,
    /// When the client sent its last request.
    requested: Mono,
    /// When the client sent the last request that got a response.
    heard: Mono,
    heartbeat: Option<Ticket>,
    heartbeat_at: Mono,
    commit: Option<(Ticket, u32, i64)>,
    /// Commits acknowledged since the test last checked.
    pub(super) acknowledged: Vec<(u32, i64)>,
}

impl Client {
    pub(super) fn new(name: &str, instance: Option<&str>) -> Self {
        Self {
            join: JoinGroup { instance: instance.map(str::to_owned), ..consumer(name) },
            state: State::Outside,
            is_running: false,
            is_cooperative: false,
            has: SortedSet::new(),
            had: SortedSet::new(),
            requested: Mono(0),
            heard: Mono(0),
            heartbeat: None,
            heartbeat_at: Mono(0),
            commit: None,
            acknowledged: Vec::new(),
        }
    }

    /// Creates a cooperative consumer, which keeps reading while it joins.
    pub(super) fn cooperative(name: &str) -> Self {
        Self { is_cooperative: true, ..Self::new(name, None) }
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn start(&mut self) {
        self.is_running = true;
    }

    /// Stops without notifying the coordinator. Responses to pending requests are dropped.
    pub(super) fn crash(&mut self) {
        self.is_running = false;
        self.state = State::Outside;
        self.join.member.clear();
        self.has.clear();
        (self.heartbeat, self.commit) = (None, None);
    }

    /// Shuts down cleanly. Static members do not leave the group: that is the purpose of their instance id.
    pub(super) fn stop(&mut self, world: &mut World) {
        if self.join.instance.is_none() && !self.join.member.is_empty() {
            let members = vec![Leaving { member: self.join.member.clone(), instance: None }];
            world.send_request(Request::Leave(LeaveGroup { group: self.join.group.clone(), members }));
        }
        self.crash();
    }

    /// Returns the generation in which the client reads, and its partitions.
    pub(super) fn reads(&self) -> Option<(i32, SortedSet<u32>)> {
        match &self.state {
            State::Reading(joined) if self.is_running => Some((joined.generation, self.has.clone())),
            _ => None,
        }
    }

    /// Returns the partitions that the client reads, even between generations: none once it has had no response for so long that others may
    /// own them.
    pub(super) fn holds(&self, now: Mono) -> impl Iterator<Item = u32> + '_ {
        let is_in = self.is_running && now < self.heard + self.join.session_timeout;
        self.has.iter().copied().filter(move |_| is_in)
    }

    /// Handles responses and takes the next step. Sends no further request while one is pending.
    pub(super) fn turn(&mut self, world: &mut World) {
        if !self.is_running {
            return;
        }
        self.state = match core::mem::replace(&mut self.state, State::Outside) {
            State::Outside => self.request_to_join(world),
            State::Joining(ticket) => match world.take(ticket) {
                None => State::Joining(ticket),
                Some(GroupReply::Join(Ok(joined))) => self.sync(world, joined),
                Some(GroupReply::Join(Err(error))) => self.start_over(&error),
                Some(other) => panic!("asked to join, got {other:?}"),
            },
            State::Syncing(joined, ticket) => match world.take(ticket) {
                None => State::Syncing(joined, ticket),
                Some(GroupReply::Sync(Ok(synced))) => {
                    (self.heard, self.heartbeat_at) = (self.requested, world.now.mono + HEARTBEAT_EVERY);
                    self.has = decode(&synced.assignment);
                    // Other members get the revoked partitions once this one has rejoined without them.
                    if self.had.is_subset(&self.has) { State::Reading(joined) } else { State::Outside }
                }
                Some(GroupReply::Sync(Err(error))) => self.start_over(&error),
                Some(other) => panic!("asked to sync, got {other:?}"),
            },
            State::Reading(joined) => self.read(world, joined),
        };
    }

    /// Commits an offset for the `index`th partition that the client reads, unless a commit is in flight. Returns the partition.
    pub(super) fn commit(&mut self, world: &mut World, index: u32, offset: i64) -> Option<u32> {
        let (_, partitions) = self.reads()?;
        let partition = *partitions.iter().nth(index as usize % partitions.len().max(1))?;
        if self.commit.is_some() {
            return None;
        }
        let ticket = world.send_request(commit(self.caller()?, partition, offset));
        self.commit = Some((ticket, partition, offset));
        Some(partition)
    }

    /// Returns the identity that the client sends while it reads.
    pub(super) fn caller(&self) -> Option<Caller> {
        let State::Reading(joined) = &self.state else { return None };
        Some(Caller { instance: self.join.instance.clone(), ..caller(joined) })
    }

    fn request_to_join(&mut self, world: &mut World) -> State {
        let now = world.now.mono;
        if !self.is_cooperative || now >= self.heard + self.join.session_timeout {
            self.has.clear();
        }
        if self.is_cooperative {
            let metadata = subscription_with(self.has.iter().copied());
            self.join.protocols = vec![Protocol { name: "range".to_owned(), metadata }];
        }
        self.had.clone_from(&self.has);
        self.requested = now;
        State::Joining(world.send_request(Request::Join(self.join.clone())))
    }

    fn sync(&mut self, world: &mut World, joined: Joined) -> State {
        self.join.member = joined.member.to_string();
        let is_leader = joined.leader == joined.member && !joined.skip_assignment;
        let assignments = if is_leader { assign(&joined.members, PARTITIONS) } else { Vec::new() };
        let from = Caller { instance: self.join.instance.clone(), ..caller(&joined) };
        (self.heard, self.requested) = (self.requested, world.now.mono);
        let ticket =
            world.send_request(Request::Sync(SyncGroup { from, assignments, ..SyncGroup::default() }));
        State::Syncing(joined, ticket)
    }

    fn read(&mut self, world: &mut World, joined: Joined) -> State {
        if let Some((ticket, partition, offset)) = self.commit
            && let Some(response) = world.take(ticket)
        {
            self.commit = None;
            if let GroupReply::Commit(Ok(results)) = response {
                assert_eq!(results, [Ok(())]);
                self.acknowledged.push((partition, offset));
            }
        }
        match self.heartbeat.map(|ticket| world.take(ticket)) {
            Some(Some(GroupReply::Heartbeat(Err(error)))) => {
                (self.heartbeat, self.commit) = (None, None);
                return self.start_over(&error);
            }
            Some(Some(_)) => (self.heartbeat, self.heard) = (None, self.requested),
            Some(None) => {}
            None if self.heartbeat_at <= world.now.mono => {
                let from = Caller { instance: self.join.instance.clone(), ..caller(&joined) };
                self.heartbeat = Some(world.send_request(Request::Heartbeat(from)));
                self.requested = world.now.mono;
                self.heartbeat_at = self.requested + HEARTBEAT_EVERY;
            }
            None => {}
        }
        State::Reading(joined)
    }

    fn start_over(&mut self, error: &GroupError) -> State {
        match error {
            GroupError::MemberIdRequired(id) => self.join.member = id.to_string(),
            GroupError::UnknownMember | GroupError::FencedInstance => {
                self.join.member.clear();
                self.has.clear();
            }
            GroupError::StaleGeneration => self.has.clear(),
            GroupError::Rebalancing | GroupError::NotCoordinator | GroupError::Unavailable => {}
            other => panic!("no client can go on after {other:?}"),
        }
        State::Outside
    }
}
