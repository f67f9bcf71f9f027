//! Tests of the driver and the blocking façade over real sockets, against the fake broker.

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::{Offset, PartitionIndex, ShardId, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::core::{AppendError, ConnectionId, ConsumerConfig, Fetched, ProduceRecord, ProducerConfig};
use crate::fake_broker::FakeBroker;

pub(super) const TOPIC: &str = "orders";

/// The fake broker behind real listeners, one per shard. The first is also the bootstrap address.
pub(super) struct Served {
    pub(super) broker: Mutex<FakeBroker>,
    changed: Notify,
    /// Closes every connection when notified.
    pub(super) cut: Notify,
    epoch: Instant,
    pub(super) address: String,
}

impl Served {
    pub(super) async fn start(shards: u16) -> Arc<Self> {
        Self::start_behind(shards, None).await
    }

    /// Starts the fake broker. With an `acceptor`, it accepts only TLS.
    pub(super) async fn start_behind(shards: u16, acceptor: Option<TlsAcceptor>) -> Arc<Self> {
        let mut listeners = Vec::new();
        for _ in 0..shards {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let mut broker = FakeBroker::new(shards);
        broker.create_topic(TOPIC, 4);
        broker.shard_ports = listeners.iter().map(|listener| listener.local_addr().unwrap().port()).collect();
        let address = format!("127.0.0.1:{}", broker.shard_ports[0]);
        let served = Arc::new(Self {
            broker: Mutex::new(broker),
            changed: Notify::new(),
            cut: Notify::new(),
            epoch: Instant::now(),
            address,
        });
        for (shard, listener) in (0..).zip(listeners) {
            let (served, acceptor) = (Arc::clone(&served), acceptor.clone());
            tokio::spawn(async move {
                for number in 0.. {
                    let (stream, _) = listener.accept().await.unwrap();
                    let (connection, served) =
                        (ConnectionId(u64::from(shard) << 32 | number), Arc::clone(&served));
                    let Some(acceptor) = acceptor.clone() else {
                        served.broker.lock().unwrap().open(connection, ShardId(shard));
                        tokio::spawn(served.serve(connection, stream));
                        continue;
                    };
                    tokio::spawn(async move {
                        // A client whose handshake fails has already received the reason.
                        let Ok(stream) = acceptor.accept(stream).await else { return };
                        served.broker.lock().unwrap().open(connection, ShardId(shard));
                        served.serve(connection, stream).await;
                    });
                }
            });
        }
        served
    }

    async fn serve(
        self: Arc<Self>,
        connection: ConnectionId,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
    ) {
        let mut buffer = [0; 4096];
        loop {
            let output = {
                let mut broker = self.broker.lock().unwrap();
                broker.serve(self.epoch.elapsed());
                broker.take_output(connection)
            };
            if stream.write_all(&output).await.is_err() || stream.flush().await.is_err() {
                break;
            }
            tokio::select! {
                read = stream.read(&mut buffer) => match read {
                    Ok(0) | Err(_) => break,
                    Ok(length) => {
                        let now = self.epoch.elapsed();
                        self.broker.lock().unwrap().receive(now, connection, &buffer[..length]);
                        self.changed.notify_waiters();
                    }
                },
                () = self.changed.notified() => {}
                () = self.cut.notified() => break,
                () = tokio::time::sleep(Duration::from_millis(20)) => {}
            }
        }
        self.broker.lock().unwrap().close(connection);
    }
}

pub(super) fn record(partition: u32, value: &[u8]) -> ProduceRecord<'_> {
    ProduceRecord::new(value).partition(PartitionIndex(partition)).timestamp(TimestampMs(5))
}

#[tokio::test]
async fn refused_connection_is_an_immediate_error() {
    // Bound and dropped: nothing listens there now.
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().port();
    let address = format!("127.0.0.1:{port}");
    let connecting = Client::connect(&address, ClientConfig::default());
    let error = tokio::time::timeout(Duration::from_secs(1), connecting).await.unwrap().unwrap_err();
    assert!(matches!(&error, ClientError::Connect { endpoint, .. } if endpoint.port == port), "{error}");
    assert!(Client::connect("not an address", ClientConfig::default()).await.is_err());
}

#[tokio::test]
async fn records_round_trip_despite_broken_connections() {
    let served = Served::start(2).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let producer = client.producer(ProducerConfig { batch_bytes: 500, ..ProducerConfig::default() });
    let mut pending = Vec::new();
    for number in 0..2000_u32 {
        let value = number.to_string();
        pending.push(producer.send(TOPIC, &record(number % 4, value.as_bytes())).await.unwrap());
        if number % 500 == 250 {
            served.cut.notify_waiters();
        }
    }
    producer.flush().await.unwrap();
    for (number, mut delivery) in (0..).zip(pending) {
        let delivered = delivery.try_take().expect("flushed").unwrap();
        assert_eq!(
            (delivered.partition, delivered.offset),
            (PartitionIndex(number % 4), Some(Offset(i64::from(number / 4))))
        );
    }
    let consumer = client.consumer(ConsumerConfig::default());
    let partitions: Vec<_> = (0..4).map(|partition| (PartitionIndex(partition), Start::Tail(100))).collect();
    assert_eq!(consumer.assign_all(TOPIC, &partitions).await, Ok(vec![Offset(400); 4]));
    let missing = consumer.assign(TOPIC, PartitionIndex(4), Start::Beginning).await;
    assert!(missing.unwrap_err().to_string().contains("has no partition 4"));
    let mut read: SortedMap<u32, Vec<i64>> = SortedMap::new();
    while read.values().map(Vec::len).sum::<usize>() < 400 {
        let fetched = tokio::time::timeout(Duration::from_secs(10), consumer.next()).await.unwrap().unwrap();
        let Fetched::Records { records, .. } = fetched else { panic!("{fetched:?}") };
        for record in records {
            let number = record.offset.get() * 4 + i64::from(record.partition.get());
            assert_eq!(record.value.unwrap(), number.to_string());
            read.entry(record.partition.get()).or_default().push(record.offset.get());
        }
    }
    assert!(read.values().all(|offsets| offsets.iter().copied().eq(400..500)), "{read:?}");
}

#[tokio::test]
async fn all_waiters_for_a_missing_topic_get_the_error() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let both = async { tokio::join!(client.topic("missing"), client.topic("missing")) };
    let (one, other) = tokio::time::timeout(Duration::from_secs(5), both).await.unwrap();
    assert!(one.unwrap_err().to_string().contains("topic create missing"));
    assert!(other.is_err());
    let producer = client.producer(ProducerConfig::default());
    let sent = producer.send("missing", &record(0, b"v")).await;
    assert!(sent.unwrap_err().to_string().contains("topic create missing"));
}

#[tokio::test]
async fn partitions_added_by_others_are_read_immediately() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    assert_eq!(client.topic(TOPIC).await.unwrap().partitions(), 4);
    let consumer = client.consumer(ConsumerConfig::default());
    served.broker.lock().unwrap().set_partitions(TOPIC, 5);
    assert_eq!(consumer.assign_topic(TOPIC, Start::Beginning).await.unwrap().len(), 5);
    served.broker.lock().unwrap().set_partitions(TOPIC, 6);
    assert_eq!(consumer.assign(TOPIC, PartitionIndex(5), Start::Beginning).await, Ok(Offset::ZERO));
}

#[tokio::test]
async fn seek_does_not_bring_back_an_unassigned_partition() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let consumer = client.consumer(ConsumerConfig::default());
    let first = PartitionIndex(0);
    consumer.assign(TOPIC, first, Start::Beginning).await.unwrap();
    // Unassign while the end offset is being requested.
    let unassign = async { consumer.unassign(TOPIC, first) };
    let (sought, ()) = tokio::join!(consumer.seek(TOPIC, first, Start::End), unassign);
    assert!(sought.is_err(), "{sought:?}");
    assert_eq!(consumer.position(TOPIC, first), None);
}

#[tokio::test]
async fn a_full_buffer_makes_send_wait_and_a_dropped_send_takes_nothing() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    client.topic(TOPIC).await.unwrap();
    let producer = client.producer(ProducerConfig { buffer_bytes_max: 2000, ..ProducerConfig::default() });
    served.broker.lock().unwrap().frozen = true;
    let value = [b'x'; 936];
    let first = producer.send(TOPIC, &record(0, &value)).await.unwrap();
    let second = producer.send(TOPIC, &record(0, &value)).await.unwrap();
    assert!(matches!(producer.try_send(TOPIC, &record(0, &value)), Err(AppendError::Full)));
    let waiting =
        tokio::time::timeout(Duration::from_millis(50), producer.send(TOPIC, &record(0, b"dropped"))).await;
    assert!(waiting.is_err(), "there was no room");
    served.broker.lock().unwrap().frozen = false;
    assert_eq!(first.await.unwrap().offset, Some(Offset(0)));
    assert_eq!(second.await.unwrap().offset, Some(Offset(1)));
    let third = producer.send(TOPIC, &record(0, b"third")).await.unwrap();
    assert_eq!(third.await.unwrap().offset, Some(Offset(2)), "the dropped one was never taken");
}

#[tokio::test]
async fn record_that_times_out_on_a_full_buffer_reports_it() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    client.topic(TOPIC).await.unwrap();
    served.broker.lock().unwrap().frozen = true;
    let delivery_timeout = Duration::from_millis(50);
    let producer =
        client.producer(ProducerConfig { buffer_bytes_max: 1, delivery_timeout, ..Default::default() });
    // The buffered record has a later time, and stays there while the other one waits.
    let (key, later) = (*client.shared().lock().receipts.keys().next().unwrap(), Duration::from_secs(600));
    let tag = crate::core::RecordTag(0);
    client.shared().lock().core.append(later, key, TOPIC, &record(0, b"stays"), tag).unwrap();
    let error = producer.post(TOPIC, &record(0, b"waits")).await.unwrap_err();
    assert!(matches!(error, ClientError::TimedOut { .. }), "{error}");
    assert_eq!(error.progress(), crate::Progress::NoRoom);
}

#[tokio::test]
async fn each_future_of_a_split_batch_gets_the_outcome_of_its_own_record() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let producer = client.producer(ProducerConfig { linger: Duration::from_secs(60), ..Default::default() });
    let mut pending = Vec::new();
    for value in ["a", "b", "c", crate::fake_broker::INVALID_VALUE, "d"] {
        pending.push(producer.send(TOPIC, &record(0, value.as_bytes())).await.unwrap());
    }
    assert_eq!(producer.flush().await.unwrap_err().code(), ErrorCode::InvalidBatch);
    let offsets = pending.iter_mut().map(|it| it.try_take().unwrap().ok().map(|at| at.offset.unwrap().get()));
    assert_eq!(Vec::from_iter(offsets), [Some(0), Some(1), Some(2), None, Some(3)]);
}

#[tokio::test]
async fn flush_reports_the_first_failure_once_and_close_waits_for_deliveries() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    served.broker.lock().unwrap().produce_errors.push_back(Some(ErrorCode::InvalidTimestamp));
    producer.post(TOPIC, &record(0, b"refused")).await.unwrap();
    assert_eq!(producer.flush().await.unwrap_err().code(), ErrorCode::InvalidTimestamp);
    assert_eq!(producer.flush().await, Ok(()));
    served.broker.lock().unwrap().produce_errors.push_back(Some(ErrorCode::InvalidTimestamp));
    let handled = producer.send(TOPIC, &record(0, b"refused")).await.unwrap().await;
    assert!(!handled.unwrap_err().may_have_happened());
    let clone = producer.clone();
    let mut last = clone.send(TOPIC, &record(0, b"last")).await.unwrap();
    assert_eq!(producer.close().await, Ok(()));
    assert!(last.try_take().expect("the close has waited for it").is_ok());
    assert!(matches!(clone.send(TOPIC, &record(0, b"late")).await, Err(ClientError::Closed)));
}

#[tokio::test]
async fn futures_that_are_dropped_half_way_lose_and_repeat_nothing() {
    let served = Served::start(2).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let producer = client.producer(ProducerConfig { batch_bytes: 200, ..ProducerConfig::default() });
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(TOPIC, Start::Beginning).await.unwrap();
    let (mut sent, mut read) = (0_u32, Vec::new());
    while read.len() < 200 {
        // Each future is polled once or a few times, and then dropped unless it is done.
        tokio::select! {
            biased;
            fetched = consumer.next() => {
                let Fetched::Records { records, .. } = fetched.unwrap() else { panic!("failed") };
                read.extend(records.into_iter().map(|record| record.value.unwrap()));
            }
            flushed = producer.flush(), if sent % 7 == 3 => flushed.unwrap(),
            topics = client.list_topics(false) => assert_eq!(topics.unwrap().len(), 1),
            () = tokio::task::yield_now() => {}
        }
        if sent < 200 {
            let value = sent.to_string();
            let record = record(sent % 4, value.as_bytes());
            tokio::select! {
                biased;
                posted = producer.post(TOPIC, &record) => {
                    posted.unwrap();
                    sent += 1;
                }
                () = tokio::task::yield_now() => {}
            }
        }
    }
    let mut numbers: Vec<u32> =
        read.iter().map(|value| std::str::from_utf8(value).unwrap().parse().unwrap()).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..200));
}

#[tokio::test]
async fn dropped_producer_logs_how_many_records_it_abandoned() {
    let log = Arc::new(Mutex::new(Vec::new()));
    let writer = Log(Arc::clone(&log));
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    client.topic(TOPIC).await.unwrap();
    served.broker.lock().unwrap().frozen = true;
    let producer = client.producer(ProducerConfig::default());
    let pending = producer.send(TOPIC, &record(0, b"one")).await.unwrap();
    producer.post(TOPIC, &record(1, b"two")).await.unwrap();
    drop(producer);
    assert_eq!(pending.await, Err(ClientError::Closed));
    let log = String::from_utf8(log.lock().unwrap().clone()).unwrap();
    assert!(log.contains("WARN") && log.contains("2 records"), "{log}");
}

/// Captured log output.
#[derive(Clone)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn dropping_every_handle_ends_the_connections() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let shared = Arc::downgrade(client.shared());
    let producer = client.producer(ProducerConfig::default());
    let pending = producer.send(TOPIC, &record(0, b"v")).await.unwrap();
    drop((client, producer));
    assert_eq!(pending.await, Err(ClientError::Closed));
    for _ in 0..100 {
        if shared.strong_count() == 0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("tasks outlive their client");
}

/// A fake broker on a thread of its own, until it is dropped.
pub(super) struct Elsewhere {
    pub(super) address: String,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Elsewhere {
    pub(super) fn start(shards: u16) -> Self {
        let (address_sender, address) = std::sync::mpsc::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let served = Served::start(shards).await;
                address_sender.send(served.address.clone()).unwrap();
                stopped.await.unwrap_err();
            });
        });
        Self { address: address.recv().unwrap(), stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Elsewhere {
    fn drop(&mut self) {
        drop(self.stop.take());
        self.thread.take().unwrap().join().unwrap();
    }
}

#[test]
fn waiters_are_notified_when_the_runtime_ends() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let broker = Elsewhere::start(1);
    let ending = runtime();
    let client = ending.block_on(Client::connect(&broker.address, ClientConfig::default())).unwrap();
    let producer = client.producer(ProducerConfig::default());
    ending.block_on(client.topic(TOPIC)).unwrap();
    let pending = producer.try_send(TOPIC, &record(0, b"nobody carries it")).unwrap();
    drop(ending);
    let next = runtime();
    assert_eq!(next.block_on(pending), Err(ClientError::Closed));
    assert_eq!(next.block_on(producer.flush()), Err(ClientError::Closed));
    let late =
        client.producer(ProducerConfig::default()).try_send(TOPIC, &record(0, b"nobody would carry it"));
    assert!(matches!(late, Err(AppendError::Refused(ClientError::Closed))), "{late:?}");
    assert_eq!(next.block_on(client.list_topics(false)), Err(ClientError::Closed));
}

#[test]
fn blocking_facade_behaves_like_the_async_client() {
    let broker = Elsewhere::start(2);
    let client = crate::blocking::Client::connect(&broker.address, ClientConfig::default()).unwrap();
    assert_eq!(client.list_topics(false).unwrap()[0].name, TOPIC);
    let producer = client.producer(ProducerConfig::default());
    let pending: Vec<_> = (0..100).map(|_| producer.send(TOPIC, &record(1, b"v")).unwrap()).collect();
    producer.flush().unwrap();
    let offsets: Vec<_> =
        pending.into_iter().map(|pending| pending.wait().unwrap().offset.unwrap().get()).collect();
    assert!(offsets.iter().copied().eq(0..100));
    let consumer = client.consumer(ConsumerConfig::default());
    assert_eq!(consumer.assign(TOPIC, PartitionIndex(1), Start::Offset(Offset(42))), Ok(Offset(42)));
    let Fetched::Records { records, .. } = consumer.next().unwrap() else { panic!("failed") };
    assert_eq!(records[0].offset, Offset(42));
    assert_eq!(consumer.seek(TOPIC, PartitionIndex(1), Start::Offset(Offset(97))), Ok(Offset(97)));
    let rest: Vec<_> = consumer.records().take(3).map(|record| record.unwrap().offset.get()).collect();
    assert_eq!(rest, [97, 98, 99]);
    assert!(consumer.seek(TOPIC, PartitionIndex(0), Start::Beginning).is_err(), "it is not read");
    assert_eq!(producer.close(), Ok(()));
    assert!(matches!(producer.send(TOPIC, &record(1, b"late")), Err(ClientError::Closed)));
}
