//! Simulates transactional producers. They commit, abort, abandon transactions, and are replaced while they continue as zombies.
//!
//! A transaction consists of a few rounds of concurrent requests, each retried until it gets a response. Duplicates of them arrive late. In
//! Kafka's older protocol a late end or late offsets would apply to the next transaction, and no broker can detect that. Those requests are
//! therefore not duplicated there, and a producer that loses the response to one gets a new epoch before it continues.

use std::collections::{BTreeMap, VecDeque};

use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{ProducerSequence, TimestampMs};

use super::super::node::WALL_BEGINS;
use super::super::{Step, World};
use super::broken;
use super::calls::{Call, Caller, Dialect, Holder, Operation, Reply};
use crate::MILLISECOND;

/// Transaction timeout for producers that start after the faults end. It is long enough for the slowest network.
const LONG_TIMEOUT_MS: u32 = 10_000;
/// Maximum number of producers in a run.
const PRODUCERS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Producer {
    dialect: Dialect,
    /// The incarnation in it is meaningless until one is granted.
    holder: Holder,
    /// The next sequence number for each partition.
    sequences: BTreeMap<u32, i32>,
    /// The remaining rounds of requests in this transaction.
    rounds: VecDeque<Vec<Operation>>,
    round: u64,
    /// Number of this round's requests without a response, and the last failure received instead of one.
    pending: usize,
    last_heard: String,
    /// Whether a request is in flight that could apply to the next transaction.
    has_strays: bool,
    /// Whether another producer is taking over its id. A zombie never requests the id again.
    is_zombie: bool,
    is_done: bool,
}

impl World {
    /// Starts a producer, with another producer's id or a new one.
    pub(super) fn add_producer(&mut self, id: Option<usize>) {
        let dialect =
            *self.random.pick(&[Dialect::Native, Dialect::Native, Dialect::Kafka, Dialect::OlderKafka]);
        let all = &mut self.transactions;
        let dialect = if all.habits.is_careless { Dialect::OlderKafka } else { dialect };
        all.ids += usize::from(id.is_none());
        all.producers.push(Producer {
            dialect,
            holder: Holder { id: id.unwrap_or(all.ids), ..Holder::default() },
            sequences: BTreeMap::new(),
            rounds: VecDeque::new(),
            round: 0,
            pending: 0,
            last_heard: String::new(),
            has_strays: false,
            is_zombie: false,
            is_done: false,
        });
        let index = all.producers.len() - 1;
        self.start_over(index);
    }

    /// Has a producer discard its transaction and reinitialise its id.
    fn start_over(&mut self, index: usize) {
        let short = *self.random.pick(&[300, 1_000, 3_000]);
        let timeout_ms = if self.is_active() { short } else { LONG_TIMEOUT_MS };
        let producer = &mut self.transactions.producers[index];
        if producer.is_zombie {
            return self.retire(index);
        }
        let held = core::mem::take(&mut producer.has_strays).then_some(producer.holder.incarnation);
        producer.rounds = [vec![Operation::Init { id: producer.holder.id, timeout_ms, held }]].into();
        self.next_round(index);
    }

    fn retire(&mut self, index: usize) {
        let producer = &mut self.transactions.producers[index];
        producer.round += 1;
        producer.is_done = true;
    }

    fn next_round(&mut self, index: usize) {
        let producer = &mut self.transactions.producers[index];
        let Some(requests) = producer.rounds.pop_front() else { return self.plan_transaction(index) };
        producer.round += 1;
        producer.pending = requests.len();
        let (caller, dialect) = (Caller::Producer { index, round: producer.round }, producer.dialect);
        let pause_max =
            if self.random.chance(300) { self.transactions.habits.pause_max } else { MILLISECOND };
        let pause = self.random.below(pause_max);
        requests.into_iter().for_each(|request| self.call(pause, Call::new(caller, dialect, request)));
    }

    /// Continues a producer after a round has completed.
    fn continue_producer(&mut self, index: usize) {
        let Producer { holder: Holder { id, .. }, ref rounds, .. } = self.transactions.producers[index];
        let is_open = !rounds.is_empty();
        if self.may_be_replaced(index) {
            if is_open && self.random.chance(25) {
                return self.walk_away(index);
            }
            if is_open && self.random.chance(30) {
                self.begin_abort(id);
            }
            if self.random.chance(20) {
                self.report("producer replaced", [id as u64, 0, 0]);
                self.transactions.producers[index].is_zombie = true;
                self.add_producer(Some(id));
            }
        }
        self.next_round(index);
    }

    fn may_be_replaced(&self, index: usize) -> bool {
        let producers = &self.transactions.producers;
        self.is_active() && producers.len() < PRODUCERS_MAX && !producers[index].is_zombie
    }

    /// Abandons a producer and starts another one. If that has a new id, only the timeout ends the open transaction.
    fn walk_away(&mut self, index: usize) {
        let id = self.transactions.producers[index].holder.id;
        self.report("transaction left open", [id as u64, 0, 0]);
        self.retire(index);
        let id = self.random.chance(400).then_some(id);
        self.add_producer(id);
    }

    fn plan_transaction(&mut self, index: usize) {
        let Producer { dialect, holder: by, has_strays, .. } = self.transactions.producers[index];
        if has_strays {
            return self.start_over(index);
        }
        let is_older = dialect == Dialect::OlderKafka;
        let (commits, has_offsets) = (!self.is_active() || self.random.chance(700), self.random.chance(600));
        let transaction = self.transactions.ledger.begin(by, has_offsets);
        let mut rounds: VecDeque<Vec<Operation>> = VecDeque::new();
        let rounds_min = u64::from(!has_offsets || self.random.chance(900));
        for _ in 0..self.random.between(rounds_min, 2) {
            let count = self.transactions.habits.partitions;
            let first = self.random.below(count.into()) as u32;
            let partitions: Vec<u32> =
                (0..count).filter(|&it| it == first || self.random.chance(500)).collect();
            let batches =
                partitions.iter().map(|&partition| self.batch(index, transaction, partition)).collect();
            rounds.extend(is_older.then(|| vec![Operation::Enrol { by, partitions }]));
            rounds.push_back(batches);
        }
        if has_offsets {
            rounds.extend(is_older.then(|| vec![Operation::EnrolGroup { by }]));
            match rounds.back_mut().filter(|_| !is_older && self.random.chance(500)) {
                Some(last) => last.push(Operation::Offsets { by, transaction }),
                None => rounds.push_back(vec![Operation::Offsets { by, transaction }]),
            }
        }
        // Abort without waiting for the last requests, which may arrive before or after the abort.
        if !commits && !is_older && self.random.chance(400) {
            for request in rounds.pop_back().unwrap_or_default() {
                let delay = self.random.below(4 * self.plan.delay_max + 4 * self.plan.disk_latency_max);
                self.call(delay, Call::new(Caller::Nobody, dialect, request));
            }
        }
        rounds.push_back(vec![Operation::End { by, transaction, commits }]);
        self.transactions.producers[index].rounds = rounds;
        self.next_round(index);
    }

    fn batch(&mut self, index: usize, transaction: u32, partition: u32) -> Operation {
        let records = self.random.between(1, 3) as u32;
        let value = vec![index as u8; self.random.between(8, self.plan.value_bytes_max as u64) as usize];
        let first = self.transactions.ledger.add_records(transaction, partition, records);
        let Producer { holder: by, sequences, .. } = &mut self.transactions.producers[index];
        let sequence = sequences.entry(partition).or_default();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(by.incarnation.producer, by.incarnation.epoch, ProducerSequence(*sequence));
        builder.set_transactional();
        *sequence += records.cast_signed();
        let time = TimestampMs(WALL_BEGINS + (self.now / MILLISECOND) as i64);
        (0..records)
            .for_each(|position| builder.append(time, Some(&first.plus(position).key()), Some(&value), &[]));
        Operation::Produce { by: *by, partition, first, batch: builder.finish().expect("it is small") }
    }

    /// Called before a request is sent. Returns whether its producer still needs it.
    pub(super) fn prepare_producer_call(&mut self, index: usize, round: u64, call: &mut Call) -> bool {
        if self.transactions.producers[index].round != round {
            return false;
        }
        if let Operation::End { transaction, commits: true, .. } = call.request {
            self.transactions.ledger.handle_commit_request(transaction);
        }
        // The producer dies before the response arrives.
        if matches!(call.request, Operation::End { .. })
            && self.may_be_replaced(index)
            && self.random.chance(30)
        {
            self.walk_away(index);
        }
        let may_echo = self.transactions.habits.is_careless || !could_apply_to_next_transaction(call);
        if self.is_active() && may_echo && self.random.chance(self.transactions.habits.echoes) {
            call.is_only = false;
            let delay_max = *self.random.pick(&[2 * MILLISECOND, 50 * MILLISECOND, 1_000 * MILLISECOND]);
            let delay = self.random.below(delay_max);
            self.call(delay, Call { caller: Caller::Nobody, ..call.clone() });
            self.count("request sent again late");
        }
        true
    }

    pub(super) fn producer_hears(&mut self, index: usize, round: u64, call: Call, reply: Reply) -> Step {
        let is_active = self.is_active();
        let producer = &mut self.transactions.producers[index];
        if producer.round != round {
            return Ok(());
        }
        let (id, is_zombie) = (producer.holder.id, producer.is_zombie);
        match (&call.request, reply) {
            (_, reply @ (Reply::Lost | Reply::Again)) => {
                producer.has_strays |= matches!(reply, Reply::Lost) && could_apply_to_next_transaction(&call);
                producer.last_heard = format!("{reply:?} to {}", describe(&call));
                let pause = self.random.between(5, 100) * MILLISECOND;
                self.call(pause, Call { is_only: false, ..call });
                return Ok(());
            }
            (request, Reply::Fenced) => {
                if let (&Operation::End { transaction, .. }, true) = (request, call.is_only) {
                    self.transactions.ledger.settle(
                        transaction,
                        false,
                        "its producer is told that it is fenced",
                    )?;
                }
                self.report(if is_zombie { "zombie fenced" } else { "producer fenced" }, [id as u64, 0, 0]);
                self.start_over(index);
                return Ok(());
            }
            (request, Reply::Holder(incarnation)) => {
                if producer.holder.incarnation != incarnation {
                    producer.sequences.clear();
                }
                producer.holder.incarnation = incarnation;
                self.transactions.ledger.handle_granted(index, producer.holder)?;
                if let &Operation::End { transaction, commits, .. } = request {
                    self.transactions.ledger.handle_ended(transaction, commits)?;
                    self.count(if commits { "transaction committed" } else { "transaction aborted" });
                    if commits && self.random.chance(500) {
                        self.check_offsets(id);
                    }
                    if commits && !is_active {
                        self.retire(index);
                        return Ok(());
                    }
                }
            }
            (&Operation::Produce { first, .. }, Reply::Stored(offset)) => {
                self.transactions.ledger.handle_stored(first, offset)?;
            }
            (_, Reply::Done) => {}
            (_, Reply::Refused(_)) if self.transactions.habits.is_careless => {
                self.start_over(index);
                return Ok(());
            }
            (_, reply) => return Err(broken(format!("{} is answered with {reply:?}", describe(&call)))),
        }
        let producer = &mut self.transactions.producers[index];
        producer.pending -= 1;
        if producer.pending == 0 {
            self.continue_producer(index);
        }
        Ok(())
    }

    /// Describes a producer that has not finished. After the faults end, each must commit once more unless it is a zombie.
    pub(super) fn describe_unfinished_producer(&self) -> Option<String> {
        let producer = self.transactions.producers.iter().find(|producer| !producer.is_done)?;
        Some(format!("{:?} commits nothing; it has heard {}", producer.holder, producer.last_heard))
    }
}

/// Returns whether a late request would apply to the next transaction.
fn could_apply_to_next_transaction(call: &Call) -> bool {
    call.dialect == Dialect::OlderKafka
        && matches!(call.request, Operation::End { .. } | Operation::Offsets { .. })
}

fn describe(Call { dialect, request, .. }: &Call) -> String {
    match request {
        Operation::Produce { by, partition, first, .. } => {
            format!("{dialect:?} {first:?} of {by:?} for partition {partition}")
        }
        request => format!("{dialect:?} {request:?}"),
    }
}
