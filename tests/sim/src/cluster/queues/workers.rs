//! Workers, each with one connection and one request at a time. They accept, release, reject and renew jobs, close and replace their
//! sessions, and vanish. Once the faults have ended they accept everything.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use ringmain_client::core::ConnectionId;
use ringmain_shard::effect::DialToken;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::queues::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use ringmain_wire::native::queues::{Acknowledgement, QueueError, QueueFetchRequest, QueueFetchResult};

use super::super::node::CLIENT_PORT;
use super::super::transactions::{KAFKA_PORT, native};
use super::super::wires::{Dial, Who};
use super::super::{SimEvent, Step, World, evaluation};
use super::ledger::{Delivery, JobId, ensure};
use super::protocol::{Protocol, Response};
use super::{Event, GROUP, LOCK_DURATION, Queues};
use crate::{MILLISECOND, SECOND};

pub(super) const NATIVE: &str = "job delivered natively";
pub(super) const KAFKA: &str = "job delivered in a share session";
pub(super) const VANISHED: &str = "worker vanishes with jobs";
pub(super) const CLOSED: &str = "worker leaves";
pub(super) const REPLACED: &str = "share session replaced";

/// The first connection id of workers. On wires they belong to the first client, and are disconnected together with it.
const NAMES_FROM: u64 = 1 << 55;
/// The shortest time for which a lock lasts, given that clocks drift.
const LOCK_DURATION_MIN: u64 = LOCK_DURATION / 10 * 9;
/// The wait of a fetch after the faults have ended. It is longer than a lock and a backoff together.
const LONG_WAIT: u64 = 4 * SECOND;
/// Longer than a node takes to respond, beyond the wait of a fetch.
const TIMEOUT_MAX: u64 = 8 * SECOND;

/// Returns whether a client connection belongs to a worker.
pub(in super::super) const fn is_worker(name: ConnectionId) -> bool {
    name.0 >= NAMES_FROM
}

#[derive(Debug, Default)]
pub(super) struct Worker {
    protocol: Protocol,
    member: u64,
    node: usize,
    connection: Option<Connection>,
    pending: Option<Pending>,
    held: BTreeMap<JobId, Lock>,
    /// The jobs with an acknowledgement that may still arrive, and end a later lock of this member.
    in_doubt: BTreeSet<JobId>,
    timer: u64,
}

#[derive(Debug, Default)]
struct Connection {
    name: u64,
    wire: Option<u64>,
    /// The number of requests so far, which is the next epoch of a share session.
    epoch: i32,
    is_sending: bool,
    received: BytesMut,
}

#[derive(Debug)]
struct Pending {
    request: QueueFetchRequest,
    sent: u64,
    acknowledged: Vec<(JobId, Delivery, AcknowledgeType)>,
    response: Option<Response>,
}

#[derive(Clone, Copy, Debug)]
struct Lock {
    delivery: Delivery,
    /// It certainly lasts until this time, unless its session ends or a leader loads the state.
    until: u64,
}

impl World {
    pub(super) fn start_workers(&mut self) {
        for index in 0..self.random.between(4, 7) as usize {
            let protocol = [Protocol::Native, Protocol::Kafka(2), Protocol::Kafka(1)][index % 3];
            self.queues.workers.push(Worker { protocol, member: self.random.number(), ..Worker::default() });
            self.set_worker_timer(index, 0);
        }
    }

    fn set_worker_timer(&mut self, index: usize, delay: u64) {
        self.queues.workers[index].timer += 1;
        self.after(delay, SimEvent::Queue(Event::Work { index, timer: self.queues.workers[index].timer }));
    }

    pub(super) fn work(&mut self, index: usize, timer: u64) -> Step {
        let is_active = self.is_active();
        let worker = &mut self.queues.workers[index];
        if worker.timer != timer {
            return Ok(());
        }
        if let Some(response) = worker.pending.as_mut().and_then(|pending| pending.response.take()) {
            return self.handle_worker_response(index, response);
        }
        let Some(Connection { wire, is_sending, .. }) = worker.connection else {
            worker.node = self.random.below(self.nodes.len() as u64) as usize;
            self.connect_worker(index);
            return Ok(());
        };
        let Some(wire) = wire.filter(|_| !is_sending && worker.pending.is_none()) else {
            self.disconnect_worker(index);
            return Ok(());
        };
        match is_active.then(|| self.random.below(40)) {
            Some(0) if !worker.held.is_empty() => {
                self.count(VANISHED);
                self.set_worker_timer(index, LOCK_DURATION * 3 / 2);
            }
            Some(1) => self.disconnect_worker(index),
            Some(2 | 3) if worker.protocol != Protocol::Native => {
                // The old connection may close before or after the new session opens.
                worker.held.values_mut().for_each(|lock| lock.until = 0);
                let delay = self.random.below(300) * MILLISECOND;
                self.after(delay, SimEvent::Cut { wire });
                self.count(REPLACED);
                self.connect_worker(index);
            }
            draw => self.send_worker_request(index, wire, draw == Some(4)),
        }
        Ok(())
    }

    fn connect_worker(&mut self, index: usize) {
        let (worker, name) = (&mut self.queues.workers[index], NAMES_FROM + self.probes.next_number());
        worker.connection = Some(Connection { name, ..Connection::default() });
        let (node, port) =
            (worker.node, if worker.protocol == Protocol::Native { CLIENT_PORT } else { KAFKA_PORT });
        let from = Who::Client { client: 0, name: ConnectionId(name) };
        self.dial(Dial { from, token: DialToken(0), node, port }, SECOND);
        self.set_worker_timer(index, SECOND);
    }

    /// Closes the connection and gives up on its request.
    fn disconnect_worker(&mut self, index: usize) {
        let worker = &mut self.queues.workers[index];
        let has_session = worker.protocol != Protocol::Native;
        if has_session {
            worker.held.values_mut().for_each(|lock| lock.until = 0);
        }
        let wire = worker.connection.take().and_then(|connection| connection.wire);
        if let Some(Pending { request, acknowledged, .. }) = worker.pending.take() {
            worker.in_doubt.extend(acknowledged.iter().map(|&(id, ..)| id));
            // These requests would end the member's next session if they arrived late.
            if request.is_last || request.is_first && has_session {
                worker.member = self.random.number();
            }
        }
        wire.into_iter().for_each(|wire| self.cut(wire));
        self.set_worker_timer(index, 50 * MILLISECOND);
    }

    fn send_worker_request(&mut self, index: usize, wire: u64, leaves: bool) {
        let (now, is_active) = (self.now, self.is_active());
        let (Queues { workers, ledger, partitions, .. }, random) = (&mut self.queues, &mut self.random);
        let Worker { protocol, member, node, connection: Some(connection), pending, held, .. } =
            &mut workers[index]
        else {
            return;
        };
        let (is_native, is_first) = (*protocol == Protocol::Native, connection.epoch == 0);
        let is_led = |id| {
            evaluation::replica_statuses(&self.nodes, id)
                .any(|(at, replica)| at == *node && replica.is_led_here())
        };
        let mut named: BTreeMap<PartitionId, Vec<Acknowledgement>> =
            partitions.iter().filter(|&&id| is_native || is_led(id)).map(|&id| (id, Vec::new())).collect();
        if named.is_empty() && (is_first || random.chance(500)) {
            return self.disconnect_worker(index);
        }
        let is_last = leaves && !is_first;
        let fetches = is_first || !is_last && (held.is_empty() || random.chance(500));
        let may_renew = is_native || *protocol == Protocol::Kafka(2) && !fetches && !is_last;
        // One lost lock fails all acknowledgements of its partition, so most requests leave those out.
        if !is_active || random.chance(600) {
            held.retain(|_, lock| now < lock.until.max(lock.delivery.received + LOCK_DURATION / 2));
        }
        let mut acknowledged = Vec::new();
        held.retain(|&id, lock| {
            let kind = match (id.1.get() % 16, random.below(10)) {
                _ if is_first && !is_native => return true,
                _ if !is_active => Accept,
                // Some jobs take longer than a lock lasts, and some always fail.
                (3, 1..) | (_, 1) if may_renew => Renew,
                (3, 1..) | (_, 1) => return true,
                (7, _) | (_, 2 | 3) => Release,
                (_, 4) => Reject,
                _ => Accept,
            };
            named.entry(id.0).or_default().push(Acknowledgement { first: id.1, last: id.1, kind });
            acknowledged.push((id, lock.delivery, kind));
            ledger.handle_sent(id, kind);
            kind == Renew
        });
        held.retain(|_, _| !is_last);
        let wait = if is_active { *random.pick(&[0, 100, 500]) * MILLISECOND } else { LONG_WAIT };
        let request = QueueFetchRequest {
            group: GROUP.to_owned(),
            member: member.to_string(),
            partitions: named
                .into_iter()
                .filter(|(_, ranges)| is_native || fetches || !ranges.is_empty())
                .collect(),
            records_max: if fetches { *random.pick(&[1, 3, 10, 200]) } else { 0 },
            bytes_max: *random.pick(&[1, 1 << 20]),
            wait_ms: (wait / MILLISECOND) as u32,
            is_first,
            is_last,
        };
        let hello = (is_native && is_first).then(native::hello);
        let frames = hello.into_iter().chain([protocol.encode(&request, connection.epoch)]).collect();
        (connection.epoch, connection.is_sending) = (connection.epoch + 1, true);
        let numbers = [index as u64, *node as u64 + 1, acknowledged.len() as u64];
        *pending = Some(Pending { request, sent: now, acknowledged, response: None });
        let timeout = if is_active {
            *random.pick(&[300 * MILLISECOND, SECOND, TIMEOUT_MAX])
        } else {
            wait + TIMEOUT_MAX
        };
        self.note("worker's request", numbers);
        self.set_worker_timer(index, timeout);
        self.send((wire, 0), frames);
    }

    fn handle_worker_response(&mut self, index: usize, response: Response) -> Step {
        let (now, Queues { workers, ledger, .. }) = (self.now, &mut self.queues);
        let worker = &mut workers[index];
        let results = match response {
            Ok(results) => results,
            Err(error) => {
                let is_excused = error.is_retriable()
                    || error == QueueError::UpgradeIncomplete
                    || self.nodes[worker.node].stopping.is_some();
                ensure(is_excused, "queue-protocol", || format!("{error:?} for {worker:?}"))?;
                self.disconnect_worker(index);
                return Ok(());
            }
        };
        let Pending { request, sent, acknowledged, .. } = worker.pending.take().expect("it has a response");
        let result_of = |id| {
            results.iter().map(|(result, _)| result).find(|result: &&QueueFetchResult| result.partition == id)
        };
        for (id, delivery, kind) in acknowledged {
            let error = result_of(id.0).map(|result| result.acknowledge_error);
            ensure(error.is_some(), "queue-protocol", || {
                format!("the response to {request:?} lacks {}", id.0)
            })?;
            let error = error.flatten();
            ledger.handle_result(now, id, delivery, kind, error);
            ledger.check_durable(id)?;
            if error.is_some_and(|error| error != QueueError::LockNotHeld) {
                worker.in_doubt.insert(id);
            } else if let Some(lock) =
                worker.held.get_mut(&id).filter(|lock| error.is_none() && now < lock.until)
            {
                lock.until = sent + LOCK_DURATION_MIN;
            }
        }
        let mut jobs = Vec::new();
        for (result, batches) in &results {
            jobs.extend(ledger.check_ranges(result, batches)?);
        }
        let is_rounded_up = worker.protocol == Protocol::Kafka(1) && request.records_max > 0;
        ensure(is_rounded_up || jobs.len() <= request.records_max as usize, "queue-ranges", || {
            format!("{request:?} acquires {jobs:?}")
        })?;
        let has_waited =
            u64::from(request.wait_ms).min((now - sent) / MILLISECOND) * MILLISECOND >= LONG_WAIT / 10 * 9;
        let has_recovered = sent >= self.queries_ends_from;
        if has_recovered && has_waited && jobs.is_empty() && request.records_max > 0 {
            let mut served = request.partitions.iter().filter(|(id, _)| {
                result_of(*id)
                    .is_none_or(|it| it.fetch_error.is_none_or(|error| error == QueueError::Unavailable))
            });
            served.try_for_each(|&(id, _)| ledger.check_idle(id, sent))?;
        }
        if request.is_last {
            worker.member = self.random.number();
            self.count(CLOSED);
        }
        self.note("worker's response", [index as u64, jobs.len() as u64, 0]);
        for (id, count) in jobs {
            self.take_job(index, id, Delivery { sent, received: now, count })?;
        }
        let has_failed = results.iter().any(|(result, _)| result.fetch_error.is_some());
        if request.is_last || has_failed && self.random.chance(300) {
            self.disconnect_worker(index);
        } else {
            let pause = self.random.between(1, 80) * MILLISECOND;
            self.set_worker_timer(index, pause);
        }
        Ok(())
    }

    /// Checks a delivery. It conflicts with an earlier one if each arrived before the other's lock can have ended.
    fn take_job(&mut self, index: usize, id: JobId, delivery: Delivery) -> Step {
        let Queues { workers, ledger, .. } = &self.queues;
        let keeps_locks = |worker: &Worker| {
            let wire = worker.connection.as_ref().and_then(|connection| connection.wire);
            let has_session = wire.is_some_and(|wire| self.is_open((wire, 1)))
                && self.nodes[worker.node].stopping.is_none();
            (has_session || worker.protocol == Protocol::Native) && !worker.in_doubt.contains(&id)
        };
        let until = if keeps_locks(&workers[index]) { delivery.sent + LOCK_DURATION_MIN } else { 0 };
        for (other, worker) in workers.iter().enumerate().filter(|(_, worker)| keeps_locks(worker)) {
            let Some(lock) = worker.held.get(&id) else { continue };
            let overlaps =
                delivery.received < lock.until && lock.delivery.received < until.max(delivery.sent);
            let is_same_leader = ledger.is_stable_since(id.0, lock.delivery.sent.min(delivery.sent));
            ensure(!(overlaps && is_same_leader), "queue-holders", || {
                format!("worker {index} gets {id:?} in {delivery:?}, while worker {other} has {lock:?}")
            })?;
        }
        self.count(if workers[index].protocol == Protocol::Native { NATIVE } else { KAFKA });
        self.queues.workers[index].held.insert(id, Lock { delivery, until });
        self.queues.ledger.check_delivery(id, delivery)
    }
}

// Connection events.
impl World {
    fn worker_connection(&mut self, name: ConnectionId) -> Option<(usize, &mut Connection)> {
        let mut workers = self.queues.workers.iter_mut().enumerate();
        workers.find_map(|(index, worker)| {
            Some((index, worker.connection.as_mut().filter(|it| it.name == name.0)?))
        })
    }

    pub(in super::super) fn worker_connected(&mut self, name: ConnectionId, wire: u64) {
        let Some((index, connection)) = self.worker_connection(name) else { return self.cut(wire) };
        connection.wire = Some(wire);
        self.set_worker_timer(index, 0);
    }

    pub(in super::super) fn worker_sent(&mut self, name: ConnectionId) {
        if let Some((_, connection)) = self.worker_connection(name) {
            connection.is_sending = false;
        }
    }

    pub(in super::super) fn worker_received(&mut self, name: ConnectionId, bytes: &[u8]) {
        let Some((index, _)) = self.worker_connection(name) else { return };
        let Worker { protocol, connection: Some(connection), pending: Some(pending), .. } =
            &mut self.queues.workers[index]
        else {
            panic!("a node responds without a request");
        };
        connection.received.extend_from_slice(bytes);
        pending.response = protocol.take_response(&pending.request, &mut connection.received);
        if pending.response.is_some() {
            self.set_worker_timer(index, 0);
        }
    }

    /// Handles a connection that has closed or was never established.
    pub(in super::super) fn worker_closed(&mut self, name: ConnectionId) {
        if let Some((index, _)) = self.worker_connection(name) {
            self.disconnect_worker(index);
        }
    }
}
