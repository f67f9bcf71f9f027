//! One connection of the producer. It writes to its partitions in turn with five batches in flight, and after every disconnect resends the
//! same batches from the oldest unacknowledged one.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::ids::{LeaderEpoch, PartitionIndex, ProducerId, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{ProducePart, ProduceRequest, ProduceResponse};

use super::{Order, Orders, ProducerOptions, RETRY_PAUSE, find_topic, say};
use crate::crash::dice::Dice;
use crate::crash::report::{Acknowledged, Event};
use crate::crash::session::{Session, SessionError};
use crate::crash::workload::{BATCH_RECORDS_MAX, BATCHES_IN_FLIGHT, batch, partitions_of};

/// Acknowledge once every in-sync replica has the batch.
const ACKS_ALL: i8 = -1;
const TIMEOUT_MS: u32 = 30_000;

/// A logical connection that persists across reconnects. Owned by its thread.
pub(super) struct Connection {
    number: u32,
    options: ProducerOptions,
    producer: ProducerId,
    topic: TopicId,
    orders: Arc<Orders>,
    dice: Dice,
    /// The connection's partitions with the number of their next record. The first one is next.
    turns: VecDeque<(PartitionIndex, u64)>,
    /// Unacknowledged batches, oldest first.
    unacknowledged: VecDeque<Batch>,
}

/// A batch, identical in every attempt.
struct Batch {
    partition: PartitionIndex,
    first: u64,
    records: u64,
    bytes: Bytes,
    /// The broker run that the batch was first sent to.
    sent_to: Option<LeaderEpoch>,
}

impl Connection {
    pub(super) fn new(
        number: u32,
        options: ProducerOptions,
        producer: ProducerId,
        topic: TopicId,
        orders: Arc<Orders>,
    ) -> Self {
        let turns = partitions_of(number).map(|partition| (partition, 0)).collect();
        let dice = Dice::new(options.seed, u64::from(number) + 1);
        Self { number, options, producer, topic, orders, dice, turns, unacknowledged: VecDeque::new() }
    }

    /// Produces until it is stopped and everything is acknowledged.
    pub(super) fn run(mut self) -> Result<(), SessionError> {
        loop {
            match self.serve() {
                Err(error) if error.is_passing() => self.orders.pause(RETRY_PAUSE),
                Ok(()) => return Ok(()),
                Err(error) => {
                    // Report immediately, because the other connections do not end on their own.
                    say(&Event::Failed(error.to_string()));
                    return Err(error);
                }
            }
        }
    }

    /// Connects and produces until the connection is lost.
    fn serve(&mut self) -> Result<(), SessionError> {
        let (mut session, _) = Session::connect(self.options.broker)?;
        let (topic, start) = find_topic(&mut session)?;
        assert_eq!(topic, self.topic, "the topic stays the same");
        let connection = self.number;
        say(&Event::Connected { connection, start });
        let served = self.exchange(&mut session, start);
        say(&Event::Disconnected { connection });
        served
    }

    fn exchange(&mut self, session: &mut Session, start: LeaderEpoch) -> Result<(), SessionError> {
        // Correlation ids of the requests in flight, which belong to the oldest batches, in order.
        let mut requests = VecDeque::new();
        loop {
            if self.unacknowledged.is_empty() {
                self.orders.wait_while_held();
            }
            match self.orders.current() {
                Order::Produce => {
                    while self.unacknowledged.len() < BATCHES_IN_FLIGHT {
                        self.make_batch();
                    }
                }
                Order::Stop if self.unacknowledged.is_empty() => return Ok(()),
                Order::Hold | Order::Stop => {}
            }
            while let Some(batch) = self.unacknowledged.get_mut(requests.len()) {
                batch.sent_to.get_or_insert(start);
                requests.push_back(send(session, self.topic, batch)?);
            }
            if let Some(request) = requests.pop_front() {
                let (response, _): (ProduceResponse, _) = session.receive(Api::Produce, request)?;
                self.handle_response(response, start)?;
            }
        }
    }

    fn make_batch(&mut self) {
        let (partition, first) = self.turns.pop_front().expect("every connection has partitions");
        let records = self.dice.between(1, BATCH_RECORDS_MAX);
        self.turns.push_back((partition, first + records));
        let bytes = batch(self.producer, partition, first, records);
        self.unacknowledged.push_back(Batch { partition, first, records, bytes, sent_to: None });
    }

    /// Handles the response to the oldest batch, and reports it before another batch takes its place.
    fn handle_response(&mut self, response: ProduceResponse, start: LeaderEpoch) -> Result<(), SessionError> {
        let part = response.parts.into_iter().next().ok_or(SessionError::UnexpectedResponse)?;
        if part.error != 0 {
            return Err(SessionError::refused(part.error, part.message));
        }
        let batch = self.unacknowledged.pop_front().expect("it was asked for");
        say(&Event::Acknowledged(Acknowledged {
            partition: batch.partition,
            offset: part.base_offset.get(),
            first: batch.first,
            records: batch.records,
            duplicate: part.duplicate,
            sent_to: batch.sent_to.expect("it was sent"),
            responded_by: start,
        }));
        Ok(())
    }
}

fn send(session: &mut Session, topic: TopicId, batch: &Batch) -> Result<u32, SessionError> {
    let length = u32::try_from(batch.bytes.len()).expect("batches are small");
    let part = ProducePart { topic, partition: batch.partition, length };
    let request = ProduceRequest { acks: ACKS_ALL, timeout_ms: TIMEOUT_MS, parts: vec![part] };
    session.send(Api::Produce, &request, &batch.bytes)
}
