//! Test harness: a coordinator, its log and a clock.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ringmain_access::permissions;
use ringmain_base::time::{Mono, Now};
use ringmain_metadata::coordinator_settings::{GroupSettings, OwnTimes};
use ringmain_metadata::log_starts::LogStart;
use ringmain_wire::batch::{BatchBuilder, Codec, RecordReader};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};

use super::assignment::subscription;
use crate::groups::{
    Allowance, Append, BATCH_BYTES_MAX, Caller, CommitOffset, CommitOffsets, Coordinator, FetchOffsets,
    GroupError, GroupReply, JoinGroup, Joined, Loading, Protocol, Request, SyncGroup, Synced, Ticket,
    TopicShape, Topics,
};

pub(super) const GROUP: &str = "readers";
pub(super) const TOPIC: &str = "orders";

const BEGINNING_MS: i64 = 1_700_000_000_000;

/// The existing topics, the group's own timeouts, the names to which offsets move, the start of every partition, and whether losses are
/// stored. If no topic is listed, every name but one counts as existing.
#[derive(Default)]
pub(super) struct Shapes(
    pub(super) SortedMap<String, TopicShape>,
    pub(super) OwnTimes,
    pub(super) SortedMap<TopicId, String>,
    pub(super) LogStart,
    pub(super) bool,
);

impl Topics for Shapes {
    fn find(&self, name: &str) -> Option<TopicShape> {
        if self.0.is_empty() {
            return (name != "gone").then_some(TopicShape { id: TopicId([7; 16]), partitions: u32::MAX });
        }
        self.0.get(name).copied()
    }

    fn names(&self, after: Option<&str>, count: usize) -> Vec<String> {
        let behind = self.0.keys().filter(|name| after.is_none_or(|after| name.as_str() > after));
        behind.take(count).cloned().collect()
    }

    fn is_for_patterns(&self, _: &str) -> bool {
        true
    }

    fn shows(&self, _: permissions::Caller<'_>, _: &str) -> bool {
        true
    }

    fn own_times(&self, _: &str) -> OwnTimes {
        self.1
    }

    fn log_start(&self, _: PartitionId) -> LogStart {
        self.3
    }

    fn stores_losses(&self) -> bool {
        self.4
    }

    fn name_of(&self, id: TopicId) -> Option<&str> {
        self.0.iter().find(|(_, shape)| shape.id == id).map(|(name, _)| name.as_str())
    }

    fn offsets_name(&self, id: TopicId) -> Option<String> {
        self.2.get(&id).cloned()
    }
}

/// A coordinator and its environment. Batches become durable as soon as they are emitted, unless `is_slow` is set.
pub(super) struct World {
    pub(super) now: Now,
    /// How far the wall clock has been set ahead.
    pub(super) clock_ahead: Duration,
    pub(super) coordinator: Coordinator,
    pub(super) settings: GroupSettings,
    pub(super) topics: Shapes,
    /// The durable batches.
    pub(super) log: Vec<Bytes>,
    /// The appends in flight.
    pub(super) writing: VecDeque<Append>,
    pub(super) is_slow: bool,
    /// The log refuses all appends.
    pub(super) is_disk_full: bool,
    pub(super) responses: SortedMap<Ticket, GroupReply>,
    /// Steps of long-running work done at a time, before any other event.
    pub(super) steps: usize,
    pub(super) requested: u64,
    responded: u64,
    starts: u64,
}

impl World {
    pub(super) fn new(settings: GroupSettings) -> Self {
        let now = Now { mono: Mono(0), wall: TimestampMs(BEGINNING_MS) };
        Self {
            now,
            clock_ahead: Duration::ZERO,
            coordinator: Coordinator::new(now, settings.clone(), 1),
            settings,
            topics: Shapes::default(),
            log: Vec::new(),
            writing: VecDeque::new(),
            is_slow: false,
            is_disk_full: false,
            responses: SortedMap::new(),
            steps: usize::MAX,
            requested: 0,
            responded: 0,
            starts: 1,
        }
    }

    /// Creates a world without an initial rebalance delay, which keeps offsets for a week.
    pub(super) fn quick() -> Self {
        let offsets_retention = Duration::from_secs(7 * 24 * 60 * 60);
        Self::new(GroupSettings {
            initial_rebalance_delay: Duration::ZERO,
            offsets_retention,
            ..GroupSettings::default()
        })
    }

    pub(super) fn send_request(&mut self, request: Request) -> Ticket {
        self.requested += 1;
        let ticket = Ticket(self.requested);
        self.coordinator.handle(self.now, ticket, request, &self.topics);
        self.poll();
        ticket
    }

    /// Sends a request and returns its response, which must be immediate as long as the log is not slow.
    pub(super) fn response_to(&mut self, request: Request) -> GroupReply {
        let ticket = self.send_request(request);
        self.take(ticket).expect("an answer")
    }

    pub(super) fn take(&mut self, ticket: Ticket) -> Option<GroupReply> {
        self.responses.remove(&ticket)
    }

    /// Advances time, firing every timer that expires on the way.
    pub(super) fn wait(&mut self, span: Duration) {
        let end = self.now.mono + span;
        while self.coordinator.has_work() {
            self.poll();
        }
        while let Some(next) = self.coordinator.deadline().filter(|&next| next <= end) {
            self.set_time(next.max(self.now.mono));
            self.coordinator.handle_time(self.now);
            self.poll();
            while self.coordinator.has_work() {
                self.poll();
            }
        }
        self.set_time(end);
    }

    fn set_time(&mut self, mono: Mono) {
        let passed = Duration::from_nanos(mono.0) + self.clock_ahead;
        let wall = TimestampMs(BEGINNING_MS + i64::try_from(passed.as_millis()).unwrap());
        self.now = Now { mono, wall };
    }

    /// Runs the coordinator's pending work and carries out its effects.
    pub(super) fn poll(&mut self) {
        self.coordinator.work(self.now, &self.topics, &mut Allowance::new(self.steps));
        self.poll_log();
        while self.steps == usize::MAX && self.coordinator.out.journal.is_partly_applied() {
            self.poll();
        }
    }

    /// Carries out the coordinator's effects without running its long-running work.
    pub(super) fn poll_log(&mut self) {
        loop {
            while let Some(append) = self.coordinator.poll_append() {
                self.writing.push_back(append);
            }
            while let Some((ticket, response_to)) = self.coordinator.poll_answer() {
                self.handle_response(ticket, response_to);
            }
            if self.is_slow || !self.write(Ok(())) {
                break;
            }
        }
    }

    /// Completes `batches` appends, and rejects the next one if `fails` is set.
    pub(super) fn write_some(&mut self, batches: u8, fails: bool) {
        for _ in 0..batches {
            self.write(Ok(()));
        }
        if fails {
            self.write(Err(GroupError::Unavailable));
        }
        self.poll();
    }

    /// Sets whether log writes are delayed.
    pub(super) fn set_slow(&mut self, is_slow: bool) {
        self.is_slow = is_slow;
        self.poll();
    }

    /// Completes the oldest append with `result`. Returns whether there was one.
    pub(super) fn write(&mut self, result: Result<(), GroupError>) -> bool {
        let Some(Append { number, batch, .. }) = self.writing.pop_front() else { return false };
        if self.is_disk_full {
            self.coordinator.handle_disk_full(self.now, number);
            return true;
        }
        if result.is_ok() {
            self.log.push(batch);
        }
        self.coordinator.handle_appended(self.now, number, result);
        true
    }

    fn handle_response(&mut self, ticket: Ticket, response: GroupReply) {
        self.responded += 1;
        assert!(self.responses.insert(ticket, response).is_none(), "{ticket:?} was answered twice");
    }

    /// Returns a coordinator loaded from the log.
    pub(super) fn reload(&mut self) -> Coordinator {
        let mut loading = Loading::default();
        for batch in &self.log {
            loading.handle_batch(batch).unwrap();
        }
        assert_eq!(loading.passed(), super::super::Passed::default());
        self.starts += 1;
        loading.finish(self.now, self.settings.clone(), self.starts, &self.topics)
    }

    /// Compacts the log: keeps the last record of each key, and drops deleted keys entirely.
    pub(super) fn compact(&mut self) {
        let mut records: Vec<(Vec<u8>, Option<Vec<u8>>)> = Vec::new();
        for batch in &self.log {
            for record in &RecordReader::new(batch, BATCH_BYTES_MAX).unwrap() {
                let record = record.unwrap();
                let key = record.key.unwrap().to_vec();
                records.retain(|(known, _)| *known != key);
                records.push((key, record.value.map(<[u8]>::to_vec)));
            }
        }
        let mut builder = BatchBuilder::new(Codec::None);
        for (key, value) in &records {
            if let Some(value) = value {
                builder.append(self.now.wall, Some(key), Some(value), &[]);
            }
        }
        self.log.clear();
        if !builder.is_empty() {
            self.log.push(builder.finish().unwrap());
        }
    }

    /// Moves the coordinator. Appends in flight may be lost, and waiting requests get a response.
    pub(super) fn restart(&mut self) {
        let next = self.reload();
        self.writing.clear();
        let last = core::mem::replace(&mut self.coordinator, next);
        for (ticket, response_to) in last.close(self.now) {
            self.handle_response(ticket, response_to);
        }
        assert_eq!(self.responded, self.requested, "everybody who asked was answered");
        self.poll();
    }

    /// Joins with the member id that the coordinator assigns. Returns the ticket of the final request.
    pub(super) fn join(&mut self, join: JoinGroup) -> Ticket {
        let ticket = self.send_request(Request::Join(join.clone()));
        match self.responses.get(&ticket) {
            Some(GroupReply::Join(Err(GroupError::MemberIdRequired(id)))) => {
                let member = id.to_string();
                self.take(ticket);
                self.send_request(Request::Join(JoinGroup { member, ..join }))
            }
            _ => ticket,
        }
    }

    pub(super) fn joined(&mut self, ticket: Ticket) -> Result<Joined, GroupError> {
        match self.take(ticket) {
            Some(GroupReply::Join(joined)) => joined,
            other => panic!("not joined: {other:?}"),
        }
    }

    /// Sends a sync request. A leader passes the assignments of all members.
    pub(super) fn sync(&mut self, joined: &Joined, assignments: &[(&str, &'static [u8])]) -> Ticket {
        let assignments =
            assignments.iter().map(|&(id, assignment)| (id.to_owned(), Bytes::from_static(assignment)));
        self.send_request(Request::Sync(SyncGroup {
            from: caller(joined),
            assignments: assignments.collect(),
            ..SyncGroup::default()
        }))
    }

    pub(super) fn synced(&mut self, ticket: Ticket) -> Result<Synced, GroupError> {
        match self.take(ticket) {
            Some(GroupReply::Sync(synced)) => synced,
            other => panic!("not synced: {other:?}"),
        }
    }

    /// Creates a stable group with a single member.
    pub(super) fn flush_alone(&mut self, join: JoinGroup) -> Joined {
        let ticket = self.join(join);
        let joined = self.joined(ticket).unwrap();
        let ticket = self.sync(&joined, &[(&joined.member, b"all")]);
        assert_eq!(self.synced(ticket).unwrap().assignment, "all");
        joined
    }

    pub(super) fn commit(&mut self, from: Caller, partition: u32, offset: i64) -> Result<(), GroupError> {
        match self.response_to(commit(from, partition, offset)) {
            GroupReply::Commit(Ok(results)) => results.into_iter().collect(),
            GroupReply::Commit(Err(error)) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn committed(&mut self, partition: u32) -> Option<i64> {
        // Fetch all offsets, as tools do: naming partitions would mark their offsets as in use.
        let fetch = FetchOffsets { group: GROUP.to_owned(), topics: None, member: None, wants_stable: false };
        match self.response_to(Request::FetchOffsets(fetch)) {
            GroupReply::FetchOffsets(Ok(topics)) => {
                let topic = topics.into_iter().find(|topic| topic.topic == TOPIC)?;
                let mut partitions = topic.partitions.into_iter();
                let (_, committed) = partitions.find(|(index, _)| index.get() == partition)?;
                committed.map(|committed| committed.offset.get())
            }
            other => panic!("{other:?}"),
        }
    }
}

pub(super) fn commit(from: Caller, partition: u32, offset: i64) -> Request {
    let offset = CommitOffset {
        topic: TOPIC.to_owned(),
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        ..CommitOffset::default()
    };
    Request::Commit(CommitOffsets { from, offsets: vec![offset], ..CommitOffsets::default() })
}

/// Returns the identity that a member sends once it has joined.
pub(super) fn caller(joined: &Joined) -> Caller {
    let Joined { member, generation, .. } = joined;
    Caller { group: GROUP.to_owned(), member: member.to_string(), generation: *generation, instance: None }
}

/// Returns the identity of a non-member, such as a tool.
pub(super) fn nobody() -> Caller {
    Caller { group: GROUP.to_owned(), generation: -1, ..Caller::default() }
}

/// Builds the default join request of a consumer of the topic.
pub(super) fn consumer(client_id: &str) -> JoinGroup {
    JoinGroup {
        group: GROUP.to_owned(),
        client_id: client_id.to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol { name: "range".to_owned(), metadata: subscription(&[TOPIC]) }],
        session_timeout: Duration::from_secs(45),
        rebalance_timeout: Duration::from_secs(300),
        takes_member_id: true,
        can_skip_assignment: true,
        ..JoinGroup::default()
    }
}

/// Builds the join request of a static member, whose instance id survives restarts.
pub(super) fn static_consumer(instance: &str) -> JoinGroup {
    JoinGroup { instance: Some(instance.to_owned()), ..consumer("static") }
}
