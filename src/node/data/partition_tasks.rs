//! Administrative tasks on single partitions: deleting old records and describing producers. Each shard runs the tasks for its own
//! partitions, and the client's shard gathers the results.

use crate::host::components::ShardState;
use crate::tier::{self, PendingCall};
use ringmain_access::audit::Description;
use ringmain_metadata::catalog::Catalog;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Appended;
use ringmain_tier::port::Call;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId, ProducerSequence, ShardId,
};

use super::PartError;
use crate::host::ShardHost;
use crate::host::audit::{Outcome, PendingChange};
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{Waiting, ticket};

/// An administrative task on one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionTask {
    /// Delete the records below an offset, or below the high watermark if none is given.
    DeleteBefore(Option<Offset>),
    /// Describe the producers that the partition knows.
    ListActiveProducers,
}

/// The result of a successful task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskDone {
    /// The new log start offset.
    LogStart(Offset),
    /// The active producers.
    Producers(Vec<ActiveProducerState>),
}

/// A partition's state for one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducerState {
    /// The producer.
    pub producer: ProducerId,
    /// Its current epoch.
    pub epoch: ProducerEpoch,
    /// The last sequence that it used in that epoch, or -1.
    pub sequence: ProducerSequence,
    /// The coordinator epoch of its last marker, or -1.
    pub coordinator_epoch: LeaderEpoch,
    /// The first offset of its open transaction.
    pub open_since: Option<Offset>,
}

/// Returns the producers for which a partition remembers batches or an open transaction.
fn producers_of(partition: &Partition) -> Vec<ActiveProducerState> {
    let transactions = partition.transactions();
    let mut known: SortedMap<_, _> =
        transactions.open().map(|open| (open.producer, (open.epoch, None))).collect();
    let numbered = partition.producers().snapshot().into_iter();
    known.extend(numbered.map(|it| (it.producer, (it.epoch, it.batches.last().map(|batch| batch.last)))));
    let to_state =
        |(producer, (epoch, sequence)): (ProducerId, (ProducerEpoch, Option<ProducerSequence>))| {
            let marker = transactions.last_marker(producer);
            let newest = marker.map_or(epoch, |marker| marker.epoch.max(epoch));
            ActiveProducerState {
                producer,
                epoch: newest,
                sequence: sequence.filter(|_| newest == epoch).unwrap_or(ProducerSequence(-1)),
                coordinator_epoch: marker.map_or(LeaderEpoch(-1), |marker| marker.decided.epoch),
                open_since: transactions.open_of(producer).map(|open| open.first),
            }
        };
    known.into_iter().map(to_state).collect()
}

/// The result of a task, or the reason why it failed.
pub type TaskResult = Result<TaskDone, Reason>;

/// Tasks of one request, gathered from the shards that own their partitions.
#[derive(Debug)]
pub(crate) struct TaskGather {
    reply: Reply,
    change: PendingChange,
    /// In the order of the request.
    parts: Vec<TaskResult>,
    missing: usize,
}

/// The tasks of a request that run on one shard.
#[derive(Debug)]
pub(crate) struct LocalTasks {
    /// The gathering shard; `request` is its request number.
    shard: ShardId,
    request: RequestNumber,
    /// The results, each with its index in the request.
    parts: Vec<(u32, TaskResult)>,
    missing: usize,
}

/// A task that deletes the records of partition `id` below `offset`: the task at `index` in the sub-request `number`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion {
    number: RequestNumber,
    index: usize,
    id: PartitionId,
    offset: Offset,
}

/// Deletes local records. Returns `None` if the task finishes when its ticket completes.
fn delete_local(
    state: &mut ShardState,
    Deletion { number, index, id, offset }: Deletion,
) -> Result<Option<TaskDone>, Reason> {
    let partition = state.store.partition(id).ok_or(Reason::UnknownTopicOrPartition)?;
    let (start, log_start) = (state.start_of(partition), partition.log_start());
    if !partition.is_led_here() && state.tier_port().is_some() {
        return Err(Reason::NotLeader);
    }
    // Without this, the tier would be left with a gap, or with records that are reported as deleted.
    if state.catalog.storage().starts.get(&id).is_some_and(|start| start.offset < offset) {
        return Err(if offset > partition.high_watermark() {
            Reason::OffsetOutOfRange
        } else {
            Reason::TimedOut
        });
    }
    if offset > log_start {
        state.store.move_log_start(id, offset, Some(ticket(number, index)))?;
    } else if start < log_start || !state.store.wait_for_deletion(id, offset, ticket(number, index))? {
        return Ok(Some(TaskDone::LogStart(start)));
    }
    Ok(None)
}

/// Continues a deletion after the tier service has done its part, or has failed for `reason`.
pub(crate) fn handle_deletion_prepared(
    host: &mut ShardHost,
    deletion: Deletion,
    reason: Option<Reason>,
    effects: &mut Effects<Mail>,
) {
    if let Some(result) = reason.map_or_else(|| delete_local(&mut host.state, deletion), Err).transpose() {
        host.handle_task_done(deletion.number, deletion.index, result, effects);
    }
}

/// Describes what the tasks of one request change, for the audit log. They are all of one kind.
fn describe(catalog: &Catalog, tasks: &[(PartitionId, PartitionTask)]) -> Option<Description> {
    let item = |&(partition, task): &(PartitionId, PartitionTask)| match task {
        PartitionTask::DeleteBefore(Some(offset)) => {
            Some(format!("{} before offset {offset}", catalog.name_of(partition)))
        }
        PartitionTask::DeleteBefore(None) => Some(format!("all of {}", catalog.name_of(partition))),
        PartitionTask::ListActiveProducers => None,
    };
    let items: Vec<String> = tasks.iter().map(item).collect::<Option<_>>()?;
    Some(Description::list("records deleted".to_owned(), items))
}

impl ShardHost {
    /// Runs between one and [`PARTS_MAX`](crate::host::requests::PARTS_MAX) tasks, on whichever shards own their partitions.
    pub fn run_partition_tasks(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        tasks: Vec<(PartitionId, PartitionTask)>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let here = self.state.identity.shard;
        let missing = tasks.len();
        let mut sub_requests: SortedMap<ShardId, Vec<(u32, PartitionId, PartitionTask)>> = SortedMap::new();
        for (index, &(partition, task)) in (0_u32..).zip(&tasks) {
            sub_requests.entry(self.state.owner(partition)).or_default().push((index, partition, task));
        }
        let mut others = sub_requests.keys().filter(|&&shard| shard != here);
        if let Some(&full) = others.find(|&&shard| !self.peers.has_room(shard, RequestKind::Request)) {
            self.peers.stall(full, RequestKind::Request, from.connection);
            return Flow::Wait;
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let reply = Reply { key: connection.reserve_response(), context };
        let change = PendingChange::begin(self, from, || describe(&self.state.catalog, &tasks));
        let number = self.requests.insert(Waiting::Tasks(TaskGather {
            reply,
            change,
            parts: vec![Err(Reason::TimedOut); missing],
            missing,
        }));
        for (shard, tasks) in sub_requests {
            if shard == here {
                self.run_local_tasks(here, number, &tasks, effects);
            } else {
                self.peers.handle_request_sent(shard, RequestKind::Request);
                effects.push(Effect::Mail { to: shard, mail: Mail::Tasks { request: number, tasks } });
            }
        }
        Flow::Next
    }

    /// Runs tasks on this shard's partitions, and responds to the requesting shard when all are done.
    pub(crate) fn run_local_tasks(
        &mut self,
        shard: ShardId,
        request: RequestNumber,
        tasks: &[(u32, PartitionId, PartitionTask)],
        effects: &mut Effects<Mail>,
    ) {
        let parts = tasks.iter().map(|&(index, ..)| (index, Err(Reason::TimedOut))).collect();
        let sub_request = LocalTasks { shard, request, parts, missing: tasks.len() };
        let number = self.requests.insert(Waiting::LocalTasks(sub_request));
        for (index, &(_, partition, task)) in tasks.iter().enumerate() {
            if let Some(result) = self.run_partition_task(number, index, partition, task).transpose() {
                self.handle_task_done(number, index, result, effects);
            }
        }
    }

    /// Runs one task. Returns `None` if it finishes when its ticket completes.
    fn run_partition_task(
        &mut self,
        number: RequestNumber,
        index: usize,
        id: PartitionId,
        task: PartitionTask,
    ) -> Result<Option<TaskDone>, Reason> {
        self.create_queued_partitions([id]);
        if self.state.catalog.visible_topic_of(id).is_none() {
            return Err(self.state.unknown_topic_error());
        }
        let is_for_any_replica = task == PartitionTask::ListActiveProducers
            && self.state.catalog.has_replica(self.state.identity.node, id);
        if !is_for_any_replica && self.state.remote_leader(id)?.is_some() {
            return Err(Reason::NotLeader);
        }
        let partition = self.state.store.partition(id).ok_or(Reason::UnknownTopicOrPartition)?;
        match task {
            PartitionTask::ListActiveProducers => Ok(Some(TaskDone::Producers(producers_of(partition)))),
            PartitionTask::DeleteBefore(offset) => {
                let offset = offset.unwrap_or(partition.high_watermark());
                let deletion = Deletion { number, index, id, offset };
                if self.state.tier_port().is_none()
                    || offset <= self.state.start_of(partition)
                    || offset > partition.high_watermark()
                {
                    return delete_local(&mut self.state, deletion);
                }
                tier::call(&mut self.state, Call::Delete(id, offset), PendingCall::Delete(deletion));
                Ok(None)
            }
        }
    }

    /// Handles the result of deleting records from a partition of this shard. On success they stay deleted whichever replica leads next.
    pub(crate) fn handle_records_deleted(
        &mut self,
        number: RequestNumber,
        index: usize,
        result: Result<Appended, PartError>,
        effects: &mut Effects<Mail>,
    ) {
        let result = result.map(|moved| TaskDone::LogStart(moved.log_start)).map_err(PartError::for_broker);
        self.handle_task_done(number, index, result, effects);
    }

    fn handle_task_done(
        &mut self,
        number: RequestNumber,
        index: usize,
        result: TaskResult,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::LocalTasks(sub_request)) = self.requests.get_mut(number) else {
            unreachable!("a task was done twice");
        };
        sub_request.parts[index].1 = result;
        sub_request.missing -= 1;
        if sub_request.missing == 0
            && let Some(Waiting::LocalTasks(sub_request)) = self.requests.remove(number)
        {
            let LocalTasks { shard, request, parts, .. } = sub_request;
            if shard == self.state.identity.shard {
                self.handle_tasks_done(request, parts);
            } else {
                effects.push(Effect::Mail { to: shard, mail: Mail::TasksDone { request, parts } });
            }
        }
    }

    /// Handles one shard's results on the gathering shard, and responds if they were the last.
    pub(crate) fn handle_tasks_done(&mut self, number: RequestNumber, parts: Vec<(u32, TaskResult)>) {
        let Some(Waiting::Tasks(gather)) = self.requests.get_mut(number) else {
            unreachable!("a share of tasks came twice");
        };
        gather.missing -= parts.len();
        for (index, result) in parts {
            gather.parts[index as usize] = result;
        }
        if gather.missing == 0
            && let Some(Waiting::Tasks(TaskGather { reply, change, parts, .. })) =
                self.requests.remove(number)
        {
            self.access
                .audit
                .finish_each(change, parts.iter().map(|part| Outcome::of(part.as_ref().err().copied())));
            reply.respond(self, Response::Tasks(parts));
        }
    }
}
