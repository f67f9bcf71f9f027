//! The client workload: a producer at a steady rate, a consumer that reads all records as they arrive, and the history of both.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use ringmain_client::blocking::{Client, Consumer, PendingDelivery, Producer};
use ringmain_client::{
    ClientConfig, ClientError, ConsumerConfig, Fetched, GroupConfig, ProduceRecord, ProducerConfig, Start,
};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::wait::wait_until;
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::native::messages::TIMESTAMP_END;

use super::nodes::Nodes;
use super::report::Seen;
use super::{FailoverError, TOPIC, WHOLE_WITHIN};
use crate::siege::latencies::Latencies;
use ringmain_sim::history::{History, Partition, Value};

/// Reader ids: the continuous reader, and the first of the final readers, of which there is one per replica.
const FOLLOWING: u32 = 0;
pub(super) const WHOLE: u32 = 1;
/// The reader id shared by all members of the consumer group.
const GROUP: u32 = 100;
/// How long a full read of one partition may take, and how long a reader may take to catch up.
const READ_WITHIN: Duration = Duration::from_secs(120);

/// The state shared by the threads that write, await outcomes and read.
#[derive(Debug)]
struct Shared {
    began: Stopwatch,
    /// Whether writing should stop.
    is_over: AtomicBool,
    /// Number of producers that have records without an outcome, or may write more.
    unsettled: AtomicU16,
    /// The time of each partition's last acknowledgement, in microseconds since the load started.
    acknowledged: Vec<AtomicU64>,
    longest_gap: AtomicU64,
    /// Latencies from send to acknowledgement, while a measurement is active.
    latencies: Mutex<Option<Latencies>>,
    history: Mutex<History>,
}

/// A record in flight, and when it was sent, in microseconds since the load started.
type Outstanding = (Value, u64, PendingDelivery);

/// The running client workload.
pub(crate) struct Load {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Result<(), ClientError>>>,
    has_group: bool,
}

impl Load {
    /// Starts writing records at the given rate to the partitions in turn, through these nodes, and reading them.
    pub(super) fn start(
        nodes: &Nodes,
        brokers: &str,
        rate: u32,
        partitions: u32,
    ) -> Result<Self, ClientError> {
        Self::of_several(nodes, brokers, 1, rate, partitions)
    }

    /// Starts a load with several producers, each at the given rate.
    pub(super) fn of_several(
        nodes: &Nodes,
        brokers: &str,
        writers: u16,
        rate: u32,
        partitions: u32,
    ) -> Result<Self, ClientError> {
        Self::through(&|| nodes.connect(brokers), writers, rate, partitions)
    }

    /// Starts a load whose clients come from `connect`.
    pub(crate) fn through(
        connect: &dyn Fn() -> Result<Client, ClientError>,
        writers: u16,
        rate: u32,
        partitions: u32,
    ) -> Result<Self, ClientError> {
        let shared = Arc::new(Shared {
            began: Stopwatch::start(),
            is_over: AtomicBool::new(false),
            unsettled: AtomicU16::new(writers),
            acknowledged: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            longest_gap: AtomicU64::new(0),
            latencies: Mutex::new(None),
            history: Mutex::new(History::default()),
        });
        let mut threads = Vec::new();
        for writer in 0..writers {
            let producer = connect()?.producer(ProducerConfig::default());
            let (outstanding, deliveries) = mpsc::channel();
            let (writing, waiting) = (Arc::clone(&shared), Arc::clone(&shared));
            threads.push(std::thread::spawn(move || writing.write(writer, &producer, rate, &outstanding)));
            threads.push(std::thread::spawn(move || {
                waiting.wait(&deliveries);
                waiting.unsettled.fetch_sub(1, Ordering::Release);
                Ok(())
            }));
        }
        let (consumer, reading) = (connect()?.consumer(ConsumerConfig::default()), Arc::clone(&shared));
        threads.push(std::thread::spawn(move || reading.follow(&consumer)));
        Ok(Self { shared, threads, has_group: false })
    }

    /// Adds a group of `members` members that also reads everything.
    pub(super) fn add_group(&mut self, brokers: &str, members: usize) -> std::io::Result<()> {
        let partitions = self.shared.acknowledged.len() as u32;
        (0..partitions).for_each(|partition| self.shared.history().handle_assigned(GROUP, partition, 0));
        self.has_group = true;
        for _ in 0..members {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let (shared, brokers) = (Arc::clone(&self.shared), brokers.to_owned());
            self.threads.push(std::thread::spawn(move || runtime.block_on(shared.be_member(&brokers))));
        }
        Ok(())
    }

    /// Lets the load run for `span`.
    pub(super) fn wait(&self, span: Duration) {
        let watch = Stopwatch::start();
        while let Some(left) = watch.left_of(span) {
            std::thread::park_timeout(left);
        }
    }

    /// Resets the gap measurement.
    pub(crate) fn begin_gap(&self) {
        self.shared.longest_gap.store(0, Ordering::Relaxed);
    }

    /// Returns the longest time that any partition went without an acknowledgement since the reset, including the current gap.
    pub(crate) fn longest_gap(&self) -> Duration {
        // Read the open gap first: if it ends in between, it is already counted among the completed gaps.
        let open = self.open_gap();
        open.max(Duration::from_micros(self.shared.longest_gap.load(Ordering::Relaxed)))
    }

    /// Returns the longest time that any partition has currently been waiting for an acknowledgement.
    pub(crate) fn open_gap(&self) -> Duration {
        let now = self.shared.now();
        let open =
            self.shared.acknowledged.iter().map(|last| now.saturating_sub(last.load(Ordering::Acquire)));
        Duration::from_micros(open.max().unwrap_or_default())
    }

    /// Queries the partitions' end offsets while the cluster is healthy. The responding node must know everything acknowledged earlier.
    pub(super) fn look_at_ends(&self, client: &Client) {
        for partition in 0..self.shared.acknowledged.len() as u32 {
            let least = self.shared.history().acknowledged_end(partition);
            // A missing response proves nothing.
            if let Ok(end) = client.list_offset(TOPIC, PartitionIndex(partition), TIMESTAMP_END) {
                self.shared.history().handle_end(partition, least, end.offset.get());
            }
        }
    }

    /// Starts recording latencies.
    pub(super) fn begin_latencies(&self) {
        *self.shared.latencies() = Some(Latencies::default());
    }

    /// Stops recording and returns the latencies.
    pub(super) fn take_latencies(&self) -> Latencies {
        self.shared.latencies().take().unwrap_or_default()
    }

    /// Lets the load run for `span`, and returns its latencies.
    pub(super) fn measure(&self, span: Duration) -> Latencies {
        self.begin_latencies();
        self.wait(span);
        self.take_latencies()
    }

    /// Stops writing, reads every replica of every partition from the start, and returns the checked history.
    pub(super) fn finish(mut self, nodes: &Nodes) -> Result<History, FailoverError> {
        drop(nodes.wait_until_healthy(WHOLE_WITHIN)?);
        self.stop()?;
        nodes.wait_until_replicas_in_sync(READ_WITHIN)?;
        let members: Vec<_> = nodes.members.iter().map(|&node| (node + 1, nodes.broker(node))).collect();
        let history = self.read_replicas(&|brokers| nodes.connect(brokers), &members)?;
        nodes.check_for_panics()?;
        Ok(history)
    }

    /// Stops writing, and waits until the readers have read everything.
    pub(crate) fn stop(&mut self) -> Result<(), ClientError> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        let threads = core::mem::take(&mut self.threads);
        threads.into_iter().try_for_each(|thread| thread.join().expect("clients do not panic"))
    }

    /// Reads every replica on the `members`, which are node ids with addresses, and returns the checked history.
    pub(crate) fn read_replicas(
        self,
        connect: &dyn Fn(&str) -> Result<Client, ClientError>,
        members: &[(usize, String)],
    ) -> Result<History, ClientError> {
        let partitions = self.shared.acknowledged.len() as u32;
        let mut history = self.shared.history();
        (0..partitions).for_each(|partition| history.check_tailing_reader(FOLLOWING, partition));
        for partition in (0..partitions).filter(|_| self.has_group) {
            history.check_tailing_reader(GROUP, partition);
        }
        let brokers: Vec<&str> = members.iter().map(|(_, address)| address.as_str()).collect();
        let placements = connect(&brokers.join(","))?.describe_replicas(TOPIC)?;
        let mut readers = vec![WHOLE; partitions as usize];
        for (node, address) in members {
            // A node serves reads from its own replica.
            let client = connect(address)?.through_one_node();
            let consumer = client.consumer(ConsumerConfig::default());
            for (partition, reader) in (0..).zip(&mut readers) {
                if !placements.partitions[partition as usize]
                    .replicas
                    .iter()
                    .any(|copy| copy.node.get() as usize == *node)
                {
                    continue;
                }
                read_whole(&client, &consumer, (*reader, partition), &mut history)?;
                if *reader == WHOLE {
                    history.check_whole_partition(*reader, partition);
                } else {
                    history.check_replica_contents(*reader, partition);
                }
                *reader += 1;
            }
        }
        Ok(core::mem::take(&mut *history))
    }
}

impl Drop for Load {
    /// If the run cannot be finished, prints the observations so far, which may explain why.
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        if let Ok(history) = self.shared.history.lock()
            && history.sent() > 0
        {
            eprintln!("seen until then: {}", Seen(&history));
        }
    }
}

impl Shared {
    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("nobody panics with the history in hand")
    }

    fn latencies(&self) -> MutexGuard<'_, Option<Latencies>> {
        self.latencies.lock().expect("nobody panics with the latencies in hand")
    }

    fn write(
        &self,
        writer: u16,
        producer: &Producer,
        rate: u32,
        outstanding: &mpsc::Sender<Outstanding>,
    ) -> Result<(), ClientError> {
        for number in 0_u64.. {
            if self.is_over.load(Ordering::Relaxed) {
                break;
            }
            let due = Duration::from_secs(number) / rate;
            if let Some(early) = due.checked_sub(self.began.elapsed()) {
                std::thread::park_timeout(early);
            }
            let partition = (number % self.acknowledged.len() as u64) as u32;
            let value = self.history().handle_sent(writer, partition);
            let payload = value.0.to_le_bytes();
            let record =
                ProduceRecord { partition: Some(PartitionIndex(partition)), ..ProduceRecord::new(&payload) };
            let sent = self.now();
            let Ok(delivery) = producer.send(TOPIC, &record) else {
                // The record was never accepted, so no reader may see it.
                self.history().handle_refused(value);
                continue;
            };
            if outstanding.send((value, sent, delivery)).is_err() {
                break;
            }
        }
        // Any failure was already reported with its record.
        let _ = producer.close();
        Ok(())
    }

    fn wait(&self, deliveries: &mpsc::Receiver<Outstanding>) {
        let mut is_reported = false;
        for (value, sent, delivery) in deliveries {
            let delivered = match delivery.wait() {
                Ok(delivered) => delivered,
                Err(error) => {
                    // Print only the first failure; the total is shown at the end.
                    if !is_reported {
                        eprintln!("a record was given up: {error}");
                    }
                    is_reported = true;
                    self.history().handle_failed(value, &error);
                    continue;
                }
            };
            let now = self.now();
            if let Some(latencies) = self.latencies().as_mut() {
                latencies.add(Duration::from_micros(now.saturating_sub(sent)));
            }
            self.history().handle_stored(value, delivered.offset.map(Offset::get));
            let last = &self.acknowledged[delivered.partition.get() as usize];
            self.longest_gap.fetch_max(now.saturating_sub(last.load(Ordering::Relaxed)), Ordering::Relaxed);
            last.store(now, Ordering::Release);
        }
    }

    /// Returns whether a reader has read everything there will be, or has had enough time since the producers finished (`settled`).
    fn is_read(&self, reader: u32, settled: &mut Option<Stopwatch>) -> bool {
        if self.unsettled.load(Ordering::Acquire) > 0 {
            return false;
        }
        let (since, history) = (*settled.get_or_insert_with(Stopwatch::start), self.history());
        let has_all = (0..self.acknowledged.len() as u32).all(|partition| history.has_all(reader, partition));
        has_all || since.left_of(READ_WITHIN).is_none()
    }

    /// Reads as a group member until the group has read everything.
    async fn be_member(&self, brokers: &str) -> Result<(), ClientError> {
        let client = ringmain_client::Client::connect(brokers, ClientConfig::default()).await?;
        let config = GroupConfig::default().start(Start::Beginning);
        let mut member = client.subscribe("billing", &[TOPIC], config).await?;
        let mut settled = None;
        while !self.is_read(GROUP, &mut settled) {
            match tokio::time::timeout(Duration::from_millis(100), member.next()).await {
                Ok(Ok(Fetched::Failed { error, .. }) | Err(error)) => return Err(error),
                Ok(Ok(fetched)) => note_read(GROUP, &fetched, &mut self.history()),
                Err(_) => {}
            }
        }
        member.leave().await
    }

    /// Reads records as they arrive, to the end. A temporarily unreadable partition is retried from the same position.
    fn follow(&self, consumer: &Consumer) -> Result<(), ClientError> {
        let partitions = self.acknowledged.len() as u32;
        let mut missing: Vec<Partition> = (0..partitions).collect();
        let mut settled = None;
        loop {
            if self.is_read(FOLLOWING, &mut settled) {
                return Ok(());
            }
            missing.retain(|&partition| {
                let next = self.history().next_of(FOLLOWING, partition).unwrap_or_default();
                self.history().handle_assigned(FOLLOWING, partition, next);
                let start = Start::Offset(Offset(next));
                consumer.assign(TOPIC, PartitionIndex(partition), start).is_err()
            });
            match consumer.try_next() {
                None => std::thread::park_timeout(Duration::from_millis(2)),
                Some(Err(error)) => return Err(error),
                Some(Ok(Fetched::Failed { partition, .. })) => missing.push(partition.get()),
                Some(Ok(fetched)) => note_read(FOLLOWING, &fetched, &mut self.history()),
            }
        }
    }
}

/// Adds the records that a reader received to the history.
pub(super) fn note_read(reader: u32, fetched: &Fetched, history: &mut History) {
    let Fetched::Records { records, .. } = fetched else { return };
    for record in records {
        let value = record.value.as_deref().unwrap_or_default();
        let value = Value(value.try_into().map_or(u64::MAX, u64::from_le_bytes));
        history.handle_read(reader, record.partition.get(), record.offset.get(), value);
    }
}

/// Reads a partition from start to end, from the replica on the node that `client` is connected to.
fn read_whole(
    client: &Client,
    consumer: &Consumer,
    (reader, partition): (u32, Partition),
    history: &mut History,
) -> Result<(), ClientError> {
    let index = PartitionIndex(partition);
    let end = client.list_offset(TOPIC, index, TIMESTAMP_END)?.offset.get();
    history.handle_end(partition, history.acknowledged_end(partition), end);
    history.handle_assigned(reader, partition, 0);
    consumer.assign(TOPIC, index, Start::Beginning)?;
    let mut failed = None;
    let is_whole = wait_until(READ_WITHIN, || {
        while let Some(fetched) = consumer.try_next() {
            match fetched {
                Ok(Fetched::Failed { error, .. }) | Err(error) => failed = Some(error),
                Ok(fetched) => note_read(reader, &fetched, history),
            }
        }
        failed.is_some() || history.next_of(reader, partition).is_some_and(|next| next >= end)
    });
    consumer.unassign(TOPIC, index);
    match failed {
        Some(error) => Err(error),
        None if is_whole => Ok(()),
        None => Err(ClientError::timed_out(format!("all of partition {partition} as reader {reader}"))),
    }
}
