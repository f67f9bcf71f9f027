//! A model coordinator for one group, following Kafka's classic protocol.

use core::time::Duration;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupCaller, GroupErrorCode, GroupResults, JoinGroupRequest, JoinGroupResponse,
    JoinedGroupMember, SyncGroupRequest, SyncGroupResponse,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Stable,
    Joining,
    Syncing,
}

#[derive(Debug)]
struct Slot {
    request: JoinGroupRequest,
    has_joined: bool,
    heard_at: Duration,
    joined: Option<JoinGroupResponse>,
    assignment: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct Coordinator {
    state: State,
    pub(super) generation: i32,
    pub(super) protocol: String,
    pub(super) leader: String,
    slots: SortedMap<String, Slot>,
    newcomers: SortedSet<String>,
    ids: u64,
    pub(super) committed: SortedMap<u32, i64>,
}

impl Coordinator {
    pub(super) fn is_stable(&self) -> bool {
        self.state == State::Stable
    }

    /// Returns the response to a join without a member id. Ids are not ordered.
    pub(super) fn welcome(&mut self) -> JoinGroupResponse {
        self.ids += 1;
        let member = format!("{:03}", self.ids * 37 % 101);
        self.newcomers.insert(member.clone());
        JoinGroupResponse { error: GroupErrorCode::MemberIdRequired.number(), member, ..Default::default() }
    }

    /// Handles a join, and returns the id under which the response is [polled](Self::poll_joined).
    pub(super) fn join(&mut self, now: Duration, request: JoinGroupRequest) -> String {
        let id = request.member.clone();
        let slot = self.slots.get(&id);
        if slot.is_none() && !self.newcomers.remove(&id) {
            return id;
        }
        let is_same = slot.is_some_and(|slot| slot.request.protocols == request.protocols);
        let is_current = is_same && (self.state == State::Syncing || self.is_stable() && id != self.leader);
        let assignment = slot.map(|slot| slot.assignment.clone()).unwrap_or_default();
        let joined = is_current.then(|| self.joined(&id));
        self.slots
            .insert(id.clone(), Slot { request, has_joined: !is_current, heard_at: now, joined, assignment });
        if !is_current {
            self.state = State::Joining;
        }
        id
    }

    pub(super) fn poll_joined(&mut self, id: &str) -> Option<JoinGroupResponse> {
        let unknown =
            JoinGroupResponse { error: GroupErrorCode::UnknownMember.number(), ..Default::default() };
        self.slots.get_mut(id).map_or(Some(unknown), |slot| slot.joined.take())
    }

    /// Handles a sync request. The caller repeats it until there is a response.
    pub(super) fn sync(&mut self, now: Duration, request: &SyncGroupRequest) -> Option<SyncGroupResponse> {
        let error = self.heartbeat(now, &request.from);
        if error != 0 {
            // A waiting request is refused when the next rebalance starts, not when it ends.
            let is_stale = error == GroupErrorCode::StaleGeneration.number();
            assert!(!is_stale, "a generation has begun without {:?}", request.from);
            return Some(SyncGroupResponse { error, assignment: Vec::new() });
        }
        if self.state == State::Syncing && request.from.member == self.leader {
            for reported in &request.assignments {
                self.slots.get_mut(&reported.member).unwrap().assignment.clone_from(&reported.assignment);
            }
            self.state = State::Stable;
        }
        let assignment = self.slots[&request.from.member].assignment.clone();
        self.is_stable().then_some(SyncGroupResponse { error: 0, assignment })
    }

    pub(super) fn heartbeat(&mut self, now: Duration, from: &GroupCaller) -> u16 {
        self.check(now, from, State::Joining)
    }

    pub(super) fn commit(&mut self, now: Duration, request: &CommitOffsetsRequest) -> GroupResults {
        let error = self.check(now, &request.from, State::Syncing);
        if error == 0 {
            self.committed.extend(request.offsets.iter().map(|it| (it.partition.get(), it.offset.get())));
        }
        GroupResults { error, results: Vec::new() }
    }

    pub(super) fn leave(&mut self, id: &str) {
        if self.slots.remove(id).is_some() {
            self.state = State::Joining;
        }
    }

    /// Expires sessions, and starts the next generation once all members have joined it.
    pub(super) fn turn(&mut self, now: Duration) {
        let is_silent = |slot: &Slot| {
            !slot.has_joined
                && now > slot.heard_at + Duration::from_millis(slot.request.session_timeout_ms.into())
        };
        let silent: Vec<String> =
            self.slots.iter().filter(|(_, slot)| is_silent(slot)).map(|(id, _)| id.clone()).collect();
        silent.iter().for_each(|id| self.leave(id));
        if self.state != State::Joining || !self.slots.values().all(|slot| slot.has_joined) {
            return;
        }
        let Some((first, slot)) = self.slots.first_key_value() else { return };
        let knows = |slot: &Slot, name: &str| slot.request.protocols.iter().any(|it| it.name == name);
        let common =
            slot.request.protocols.iter().find(|it| self.slots.values().all(|slot| knows(slot, &it.name)));
        self.protocol = common.unwrap().name.clone();
        if !self.slots.contains_key(&self.leader) {
            self.leader = first.clone();
        }
        (self.generation, self.state) = (self.generation + 1, State::Syncing);
        for id in self.slots.keys().cloned().collect::<Vec<_>>() {
            let joined = Some(self.joined(&id));
            let slot = self.slots.get_mut(&id).unwrap();
            (slot.joined, slot.has_joined, slot.heard_at) = (joined, false, now);
        }
    }

    fn joined(&self, id: &str) -> JoinGroupResponse {
        let member = |(id, slot): (&String, &Slot)| {
            let protocol = slot.request.protocols.iter().find(|it| it.name == self.protocol).unwrap();
            JoinedGroupMember { member: id.clone(), instance: None, metadata: protocol.metadata.clone() }
        };
        JoinGroupResponse {
            generation: self.generation,
            protocol: Some(self.protocol.clone()),
            leader: self.leader.clone(),
            member: id.to_owned(),
            members: self.slots.iter().filter(|_| id == self.leader).map(member).collect(),
            ..JoinGroupResponse::default()
        }
    }

    fn check(&mut self, now: Duration, from: &GroupCaller, refusing: State) -> u16 {
        let Some(slot) = self.slots.get_mut(&from.member) else {
            return GroupErrorCode::UnknownMember.number();
        };
        if from.generation != self.generation {
            return GroupErrorCode::StaleGeneration.number();
        }
        slot.heard_at = now;
        if self.state == refusing { GroupErrorCode::Rebalancing.number() } else { 0 }
    }
}
