//! The demo's traffic: orders at a steady rate through the native client, and a consumer of all partitions.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ringmain_client::{
    Client, ConsumerConfig, Fetched, ProduceRecord, Producer, ProducerConfig, Start, Topic,
};
use ringmain_commands::clock::{instant, now};
use ringmain_commands::failure::Failure;
use ringmain_wire::ids::{Offset, PartitionIndex};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::MissedTickBehavior;

use super::orders::Order;

/// The interval between rounds of sending.
const SEND_INTERVAL: Duration = Duration::from_millis(1);

/// A traffic event. Events are delivered in the order in which they occurred.
#[derive(Debug)]
pub(super) enum Event {
    /// An order was sent.
    Sent {
        order: u64,
        at: Instant,
    },
    Acknowledged {
        order: u64,
        partition: PartitionIndex,
        at: Instant,
    },
    /// An order was rejected, or its outcome is unknown.
    Failed {
        order: u64,
        error: String,
    },
    /// A record was read: an order of this run, or something else.
    Consumed {
        order: Option<Order>,
        partition: PartitionIndex,
        offset: Offset,
        at: Instant,
    },
    /// The consumer has failed.
    ReadingFailed {
        error: String,
    },
    /// The producer has finished.
    Ended,
}

/// A producer and a consumer that run until stopped.
pub(super) struct Traffic {
    events: UnboundedReceiver<Event>,
    /// Dropping this stops the producer.
    stop: Option<oneshot::Sender<()>>,
}

impl Traffic {
    /// Starts consuming at the end of each partition, then starts producing.
    ///
    /// # Errors
    /// Returns an error if the partitions cannot be assigned to the consumer.
    pub(super) async fn start(client: &Client, topic: &Topic, run: i64, rate: u32) -> Result<Self, Failure> {
        let consumer = client.consumer(ConsumerConfig::default());
        let partitions: Vec<_> =
            (0..topic.partitions()).map(|index| (PartitionIndex(index), Start::End)).collect();
        consumer.assign_all(&topic.name, &partitions).await?;
        let (sender, events) = unbounded_channel();
        let read = sender.clone();
        tokio::spawn(async move {
            while !read.is_closed() {
                match consumer.next().await {
                    Ok(Fetched::Records { records, .. }) => {
                        for record in records {
                            let value = record.value.as_deref().unwrap_or_default();
                            emit(
                                &read,
                                Event::Consumed {
                                    order: Order::parse_for_run(run, value),
                                    partition: record.partition,
                                    offset: record.offset,
                                    at: instant(),
                                },
                            );
                        }
                    }
                    Ok(Fetched::Failed { error, .. }) | Err(error) => {
                        return emit(&read, Event::ReadingFailed { error: error.to_string() });
                    }
                }
            }
        });
        let (stop, stopped) = oneshot::channel();
        let producer = client.producer(ProducerConfig::default());
        tokio::spawn(send(producer, Arc::clone(&topic.name), (run, rate), stopped, sender));
        Ok(Self { events, stop: Some(stop) })
    }

    /// Returns the next event, or `None` if there will be no more.
    pub(super) async fn next(&mut self) -> Option<Event> {
        self.events.recv().await
    }

    /// Stops producing. In-flight orders still generate their events.
    pub(super) fn stop(&mut self) {
        self.stop = None;
    }
}

/// Sends orders until stopped, then waits for the outcome of each.
async fn send(
    producer: Producer,
    topic: Arc<str>,
    (run, rate): (i64, u32),
    mut stopped: oneshot::Receiver<()>,
    events: UnboundedSender<Event>,
) {
    let mut rounds = tokio::time::interval(SEND_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let started = instant();
    let mut order = 0;
    loop {
        tokio::select! {
            biased;
            _ = &mut stopped => break,
            _ = rounds.tick() => {}
        }
        let due = (started.elapsed().as_secs_f64() * f64::from(rate)) as u64;
        while order < due {
            send_one(&producer, &topic, &Order::make(run, order), &events).await;
            order += 1;
        }
    }
    // Outcomes, including failures, are reported per order.
    let _ = producer.flush().await;
    emit(&events, Event::Ended);
}

async fn send_one(producer: &Producer, topic: &str, order: &Order, events: &UnboundedSender<Event>) {
    let (number, value) = (order.order, order.to_json());
    let record = ProduceRecord {
        partition: None,
        timestamp: Some(now()),
        key: Some(order.key().as_bytes()),
        value: Some(value.as_bytes()),
        headers: &[],
    };
    emit(events, Event::Sent { order: number, at: instant() });
    let events = events.clone();
    match producer.send(topic, &record).await {
        Ok(pending) => {
            tokio::spawn(async move {
                emit(
                    &events,
                    match pending.await {
                        Ok(delivered) => Event::Acknowledged {
                            order: number,
                            partition: delivered.partition,
                            at: instant(),
                        },
                        Err(error) => Event::Failed { order: number, error: error.to_string() },
                    },
                );
            });
        }
        Err(error) => emit(&events, Event::Failed { order: number, error: error.to_string() }),
    }
}

/// Sends an event, ignoring errors: the receiver is gone once the demo has ended.
fn emit(events: &UnboundedSender<Event>, event: Event) {
    let _ = events.send(event);
}
