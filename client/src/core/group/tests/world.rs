//! Simulates the workers of one group on an endless topic, in time steps, and counts every record processed.

use core::time::Duration;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::groups::{GroupResponse, SyncGroupRequest};

use super::coordinator::Coordinator;
use crate::core::Record;
use crate::core::backoff::Jitter;
use crate::core::group::{
    Lease, LeaveError, LoanStatus, Member, MemberSettings, Partition, SideTask, StartOffset, Task,
};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const PARTITIONS: u32 = 6;
const STEP: Duration = Duration::from_millis(50);
/// Number of records that a worker processes concurrently.
const TASKS: usize = 4;

pub(super) fn partition(index: u32) -> Partition {
    ("orders".into(), PartitionIndex(index))
}

pub(super) fn record(index: u32, offset: i64) -> Record {
    let (topic, partition) = partition(index);
    let (offset, timestamp) = (Offset(offset), TimestampMs(0));
    Record { topic, partition, offset, timestamp, key: None, value: None, headers: Vec::new() }
}

enum Parked {
    Join(String),
    Sync(SyncGroupRequest),
}

pub(super) struct Worker {
    pub(super) member: Member,
    parked: Option<Parked>,
    /// The next offset of each partition that the worker fetches.
    positions: SortedMap<u32, i64>,
    /// The records in progress, with their completion times.
    pub(super) jobs: Vec<(Lease, Duration)>,
    /// Whether the worker takes records automatically.
    pub(super) takes: bool,
    /// Whether the worker's requests get no response.
    pub(super) is_cut_off: bool,
    pub(super) done: usize,
    pub(super) given_back: Vec<u32>,
}

pub(super) struct World {
    pub(super) now: Duration,
    pub(super) dice: Jitter,
    pub(super) coordinator: Coordinator,
    pub(super) workers: Vec<Worker>,
    /// How often each record was processed.
    pub(super) done: SortedMap<(u32, i64), u32>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let (coordinator, dice) = (Coordinator::default(), Jitter::new(seed));
        Self { now: 100 * SECOND, dice, coordinator, workers: Vec::new(), done: SortedMap::new() }
    }

    pub(super) fn start(&mut self, is_eager: bool) -> usize {
        let terms = MemberSettings {
            client: "app".to_owned(),
            instance: None,
            commit_every: Some(5 * SECOND),
            session_timeout: 45 * SECOND,
            rebalance_timeout: 300 * SECOND,
            is_eager,
        };
        self.workers.push(Worker {
            member: Member::new("billing", vec!["orders".to_owned()], terms, self.dice.next()),
            parked: None,
            positions: SortedMap::new(),
            jobs: Vec::new(),
            takes: true,
            is_cut_off: false,
            done: 0,
            given_back: Vec::new(),
        });
        self.workers.len() - 1
    }

    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end {
            self.now += STEP;
            for worker in &mut self.workers {
                // Workers differ in how quickly they handle responses and send requests.
                if !self.dice.next().is_multiple_of(4) {
                    worker.attend(self.now, &mut self.coordinator);
                }
                worker.work(self.now, &mut self.dice, &mut self.done);
            }
            self.coordinator.turn(self.now);
            self.check();
        }
    }

    pub(super) fn request_leave(&mut self, worker: usize) {
        self.workers[worker].takes = false;
        self.workers[worker].member.leave_within(self.now, 4 * SECOND, 3 * SECOND);
    }

    pub(super) fn leave(&mut self, worker: usize) -> Result<(), LeaveError> {
        self.request_leave(worker);
        self.run(4 * SECOND);
        self.workers[worker].member.finish_leaving(false)
    }

    /// Returns the partition counts of the running members, in ascending order.
    pub(super) fn shares(&self) -> Vec<usize> {
        let members = self.workers.iter().map(|worker| &worker.member).filter(|member| !member.has_ended());
        let mut shares: Vec<usize> = members.map(|member| member.partitions().len()).collect();
        shares.sort_unstable();
        shares
    }

    pub(super) fn done_twice(&self) -> usize {
        self.done.values().filter(|&&times| times > 1).count()
    }

    /// Checks that no commit passes an unprocessed record.
    fn check(&self) {
        for (&index, &next) in &self.coordinator.committed {
            let undone = ((next - 20).max(0)..next).find(|&offset| !self.done.contains_key(&(index, offset)));
            assert_eq!(undone, None, "partition {index} is committed up to {next}");
        }
    }
}

impl Worker {
    /// Takes the next record of a partition, which needs `takes` to process.
    pub(super) fn take(&mut self, now: Duration, index: u32, takes: Duration) {
        let next = self.positions.get_mut(&index).unwrap();
        let loan = self.member.lend(now, &record(index, *next), Offset(*next + 1));
        *next += 1;
        self.jobs.push((loan, now + takes));
    }

    fn work(&mut self, now: Duration, dice: &mut Jitter, done: &mut SortedMap<(u32, i64), u32>) {
        for (loan, _) in self.jobs.extract_if(.., |&mut (_, done_at)| done_at <= now) {
            *done.entry((loan.partition.1.get(), loan.offset.get())).or_default() += 1;
            self.done += 1;
            self.member.settle(&loan, None);
        }
        let open: Vec<u32> = self.positions.keys().copied().collect();
        if self.takes && self.member.is_reading() && self.jobs.len() < TASKS && !open.is_empty() {
            self.take(now, open[dice.next() as usize % open.len()], STEP * (dice.next() % 12) as u32);
            assert_eq!(self.member.status(&self.jobs.last().unwrap().0), LoanStatus::Held);
        }
    }

    /// Performs one step of the driver's work.
    fn attend(&mut self, now: Duration, coordinator: &mut Coordinator) {
        match self.parked.take() {
            Some(parked) => self.wait(now, parked, coordinator),
            None if self.is_cut_off => {}
            None => self.carry_out(now, coordinator),
        }
    }

    fn carry_out(&mut self, now: Duration, coordinator: &mut Coordinator) {
        let member = &mut self.member;
        match member.poll_task(now) {
            Task::Join(request) if request.member.is_empty() => {
                member.handle_joined(now, Ok(coordinator.welcome()));
            }
            Task::Join(request) => self.parked = Some(Parked::Join(coordinator.join(now, request))),
            Task::Sync(request) => self.parked = Some(Parked::Sync(request)),
            Task::Count(_) => {
                member.handle_partition_counts(
                    now,
                    Ok([("orders".to_owned(), (TopicId([1; 16]), PARTITIONS))].into()),
                );
            }
            Task::Begin(partitions) => {
                let begun = partitions.into_iter().map(|(partition, _)| {
                    let committed = coordinator.committed.get(&partition.1.get()).copied();
                    assert_eq!(self.positions.insert(partition.1.get(), committed.unwrap_or(0)), None);
                    StartOffset {
                        partition,
                        offset: Offset(committed.unwrap_or(0)),
                        committed: committed.map(Offset),
                    }
                });
                member.handle_started(now, Ok(begun.collect()));
            }
            Task::Heartbeat(request) => {
                member.handle_heartbeat(
                    now,
                    Ok(GroupResponse { error: coordinator.heartbeat(now, &request.from) }),
                );
            }
            Task::Commit(request) => {
                member.handle_committed(now, &request, Ok(coordinator.commit(now, &request)));
            }
            Task::Yield(partitions) => self.give_back(partitions),
            Task::Release { partitions, .. } => {
                self.given_back.extend(partitions.iter().map(|(_, index)| index.get()));
                self.positions.clear();
                member.handle_released(&[]);
            }
            Task::Leave(request) => {
                coordinator.leave(&request.members[0].member);
                member.handle_left(now, None);
            }
            Task::Wait(_) | Task::End => {}
        }
    }

    fn wait(&mut self, now: Duration, parked: Parked, coordinator: &mut Coordinator) {
        let member = &mut self.member;
        match &parked {
            _ if self.is_cut_off => {}
            Parked::Join(id) => {
                if let Some(joined) = coordinator.poll_joined(id) {
                    return member.handle_joined(now, Ok(joined));
                }
            }
            Parked::Sync(request) => {
                if let Some(synced) = coordinator.sync(now, request) {
                    member.handle_synced(now, Ok(synced));
                    return self
                        .positions
                        .retain(|&index, _| member.revoking().all(|it| it.1.get() != index));
                }
            }
        }
        match member.poll_side_task(now) {
            SideTask::Stop => return,
            SideTask::Yield(partitions) => self.give_back(partitions),
            SideTask::Heartbeat(request) if !self.is_cut_off => {
                let error = coordinator.heartbeat(now, &request.from);
                member.handle_side_heartbeat(now, Ok(GroupResponse { error }));
            }
            SideTask::Commit(request) if !self.is_cut_off => {
                member.handle_side_commit(now, &request, Ok(coordinator.commit(now, &request)));
            }
            _ => {}
        }
        self.parked = Some(parked);
    }

    fn give_back(&mut self, partitions: Vec<Partition>) {
        self.given_back.extend(partitions.iter().map(|(_, index)| index.get()));
        self.member.handle_revoked(partitions, &[]);
    }
}
