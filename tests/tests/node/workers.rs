//! Tests native group members that process many records concurrently.

#[expect(dead_code, reason = "a test below calls what its main calls")]
#[path = "../../../client/examples/order_desk.rs"]
mod order_desk;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ringmain_client::{
    Client, ClientConfig, ClientError, ConsumerConfig, CreateTopicRequest, DeadLetters, GroupConfig,
    GroupConsumer, Job, Offset, PartitionIndex, PoolError, ProduceRecord, ProducerConfig, Provenance, Record,
    Start, WorkerPool,
};
use ringmain_coordinators::groups::GroupSettings;
use ringmain_server::serve::{Beside, Setup};
use ringmain_tests::wait::wait_until_async;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const WITHIN: Duration = Duration::from_secs(30);
const FIRST: PartitionIndex = PartitionIndex(0);
const SECOND: PartitionIndex = PartitionIndex(1);

/// A node with the topic `orders`.
struct Shop {
    client: Client,
    node: Beside,
    partitions: u32,
    _directory: tempfile::TempDir,
}

impl Shop {
    async fn open(partitions: u32) -> Self {
        let directory = super::directory();
        let settings = GroupSettings {
            initial_rebalance_delay: Duration::ZERO,
            session_timeout_min: Duration::ZERO,
            ..GroupSettings::default()
        };
        let setup = Setup { groups: settings, ..Setup::small(directory.path().to_owned(), 1) };
        let node = setup.start().unwrap();
        let client = Client::connect(&node.native().to_string(), ClientConfig::default()).await.unwrap();
        client.create_topic(CreateTopicRequest::new("orders", partitions)).await.unwrap();
        Self { client, node, partitions, _directory: directory }
    }

    /// Produces the orders in `numbers` to each partition, using three keys.
    async fn order(&self, numbers: Range<u32>) {
        let producer = self.client.producer(ProducerConfig::default());
        for (number, partition) in numbers.flat_map(|number| (0..self.partitions).map(move |it| (number, it)))
        {
            let key = (number % 3).to_string();
            let order =
                ProduceRecord::new("coffee").key(&key).headers(&[(b"trace", Some(b"7")), (b"empty", None)]);
            producer.post("orders", &order.partition(PartitionIndex(partition))).await.unwrap();
        }
        producer.close().await.unwrap();
    }

    async fn member(&self, config: GroupConfig) -> GroupConsumer {
        // The member learns of rebalances within 2 s.
        self.client
            .subscribe("billing", &["orders"], config.session_timeout(Duration::from_secs(6)))
            .await
            .unwrap()
    }

    async fn committed(&self) -> Vec<i64> {
        self.client.committed_offsets("billing").await.unwrap().iter().map(|it| it.offset.get()).collect()
    }
}

async fn until(what: &str, is_so: impl AsyncFnMut() -> bool) {
    assert!(wait_until_async(WITHIN, is_so).await, "not {what}");
}

async fn take(member: &mut GroupConsumer, records: usize) -> Vec<Job> {
    let mut jobs = Vec::new();
    while jobs.len() < records {
        jobs.extend(
            timeout(WITHIN, member.next_chunk(records - jobs.len(), 2 * WITHIN)).await.unwrap().unwrap(),
        );
    }
    jobs
}

fn positions(jobs: &[Job]) -> Vec<(u32, i64)> {
    jobs.iter().map(|job| (job.partition.get(), job.offset.get())).collect()
}

#[tokio::test]
async fn pools_do_each_record_once_and_in_the_order_of_its_key_while_eager_members_come_and_go() {
    let shop = Shop::open(4).await;
    let done = Arc::new(Mutex::new(BTreeMap::<(u32, i64), Vec<i64>>::new()));
    let start = async |config| {
        let (done, (stop, stopped)) = (Arc::clone(&done), oneshot::channel::<()>());
        let work = move |order: Record| {
            let (done, offset) = (Arc::clone(&done), order.offset.get());
            async move {
                // Later records sleep less, so they would finish first if run concurrently.
                sleep(Duration::from_millis(40 - offset as u64 % 12 * 3)).await;
                done.lock().unwrap().entry((order.partition.get(), offset % 3)).or_default().push(offset);
                Ok::<(), Infallible>(())
            }
        };
        let pool = tokio::spawn(WorkerPool::new(8).stop_within(WITHIN).run(
            shop.member(config).await,
            stopped,
            work,
        ));
        (stop, pool)
    };
    let end = async |(stop, pool): (oneshot::Sender<()>, JoinHandle<Result<(), PoolError<Infallible>>>)| {
        drop(stop);
        pool.await.unwrap().unwrap();
    };
    let mut ordered = 0;
    let mut settle = async |protocol: &str, shares: &[usize]| {
        let is_settled = async || {
            if done.lock().unwrap().values().map(Vec::len).sum::<usize>() + 100 > 4 * ordered as usize {
                shop.order(ordered..ordered + 12).await;
                ordered += 12;
            }
            let Ok(group) = shop.client.describe_group("billing").await else { return false };
            let held =
                group.members.iter().filter_map(ringmain_client::assigned_partitions).map(|held| held.len());
            group.state == "Stable"
                && group.protocol.as_deref() == Some(protocol)
                && held.eq(shares.iter().copied())
        };
        until(protocol, is_settled).await;
    };
    let first = start(GroupConfig::default()).await;
    settle("ringmain-cooperative", &[4]).await;
    let eager = start(GroupConfig::default().rebalance_eagerly()).await;
    settle("range", &[2, 2]).await;
    end(first).await;
    let second = start(GroupConfig::default()).await;
    settle("range", &[2, 2]).await;
    end(eager).await;
    settle("ringmain-cooperative", &[4]).await;
    let third = start(GroupConfig::default()).await;
    settle("ringmain-cooperative", &[2, 2]).await;
    until("all done", async || {
        done.lock().unwrap().values().map(Vec::len).sum::<usize>() >= 4 * ordered as usize
    })
    .await;
    tokio::join!(end(second), end(third));
    for ((partition, key), offsets) in done.lock().unwrap().iter() {
        assert!(
            offsets.iter().copied().eq((*key..ordered.into()).step_by(3)),
            "{partition}, key {key}: {offsets:?}"
        );
    }
    assert_eq!(shop.committed().await, [i64::from(ordered); 4]);
}

#[tokio::test]
async fn a_partition_waits_for_its_job_while_the_others_are_read_and_committed() {
    let shop = Shop::open(2).await;
    shop.order(0..1).await;
    let mut slow = shop.member(GroupConfig::default()).await;
    let in_hand = take(&mut slow, 2).await;
    let mut newcomer = shop.member(GroupConfig::default()).await;
    until("told to give one back", async || slow.assignment().len() == 1).await;
    let kept = slow.assignment()[0].1;
    let (staying, going): (Vec<Job>, Vec<Job>) = in_hand.into_iter().partition(|job| job.partition == kept);
    shop.order(1..2).await;
    let more = take(&mut slow, 1).await;
    assert_eq!(positions(&more), [(kept.get(), 1)]);
    staying.into_iter().chain(more).for_each(Job::done);
    slow.committer().commit().await.unwrap();
    assert_eq!(shop.committed().await[kept.get() as usize], 2);
    assert!(newcomer.assignment().is_empty() && !going[0].is_lost());

    going.into_iter().for_each(Job::done);
    assert_eq!(positions(&take(&mut newcomer, 1).await), [(1 - kept.get(), 1)]);
}

#[tokio::test]
async fn jobs_are_done_in_any_order_and_come_again_if_they_are_not() {
    let shop = Shop::open(1).await;
    shop.order(0..5).await;
    let mut member = shop.member(GroupConfig::default().commit_by_hand()).await;
    let committer = member.committer();
    let mut jobs = take(&mut member, 3).await;
    let second = jobs.remove(1);
    jobs.into_iter().for_each(Job::done);
    tokio::spawn(async move { committer.commit().await }).await.unwrap().unwrap();
    assert_eq!(shop.committed().await, [1]);

    drop(second);
    // Cancel the call while it waits for more records than exist.
    assert!(timeout(Duration::from_millis(20), member.next_chunk(9, WITHIN)).await.is_err());
    let (mut stream, mut again) = (member.jobs(), Vec::new());
    while again.len() < 3 {
        again.push(timeout(WITHIN, stream.next()).await.unwrap().unwrap().unwrap());
    }
    drop(stream);
    assert_eq!(positions(&again), [(0, 1), (0, 3), (0, 4)]);
    assert!(member.next_chunk(9, Duration::ZERO).await.unwrap().is_empty());
    assert!(matches!(member.next_chunk(0, WITHIN).await, Err(ClientError::Refused { .. })));
    again.into_iter().for_each(Job::done);
    member.leave_within(WITHIN).await.unwrap();
    assert_eq!(shop.committed().await, [5]);
}

#[tokio::test]
async fn a_paused_partition_keeps_its_place_and_several_are_committed_at_once() {
    let shop = Shop::open(2).await;
    shop.order(0..3).await;
    let mut member = shop.member(GroupConfig::default().commit_by_hand()).await;
    member.pause("orders", SECOND);
    let mut jobs = take(&mut member, 1).await;
    member.pause("orders", FIRST);
    member.resume("orders", SECOND);
    assert_eq!(member.paused(), [("orders".into(), FIRST)]);
    jobs.extend(take(&mut member, 3).await);
    member.resume("orders", FIRST);
    jobs.extend(take(&mut member, 2).await);
    assert_eq!(positions(&jobs), [(0, 0), (1, 0), (1, 1), (1, 2), (0, 1), (0, 2)]);

    let positions = [
        ("orders", FIRST, Offset(2)),
        ("orders", PartitionIndex(7), Offset(1)),
        ("orders", SECOND, Offset(1)),
    ];
    assert!(matches!(member.committer().commit_upto(&positions).await, Err(ClientError::Group { .. })));
    assert_eq!(shop.committed().await, [2, 1]);
}

#[tokio::test]
async fn work_that_fails_ends_the_pool_and_a_dead_letter_gets_past_it() {
    let shop = Shop::open(1).await;
    shop.order(0..9).await;
    let work = async |order: Record| if order.offset == Offset(4) { Err("no such customer") } else { Ok(()) };
    let ended =
        WorkerPool::new(1).run(shop.member(GroupConfig::default()).await, pending::<()>(), work).await;
    let Err(PoolError::Work { record, error }) = ended else { panic!("{ended:?}") };
    assert_eq!((record.offset, shop.committed().await), (Offset(4), vec![4]));

    shop.client.create_topic(CreateTopicRequest::new("dead", 1)).await.unwrap();
    let dead = DeadLetters::new(shop.client.producer(ProducerConfig::default()), "dead", "billing");
    dead.send(&record, error).await.unwrap();
    let reader = shop.client.consumer(ConsumerConfig::default());
    reader.assign("dead", FIRST, Start::Beginning).await.unwrap();
    let letter = reader.records().next().await.unwrap().unwrap();
    assert_eq!(
        (&letter.key, &letter.value, &letter.headers[..2]),
        (&record.key, &record.value, &record.headers[..])
    );
    let from = Provenance::of(&letter).unwrap();
    assert_eq!(
        (&from.topic[..], from.offset, from.timestamp, &from.reason[..]),
        ("orders", Offset(4), record.timestamp, error)
    );
}

#[tokio::test]
async fn work_that_hangs_or_panics_is_not_committed_and_its_member_leaves() {
    let shop = Shop::open(1).await;
    shop.order(0..3).await;
    let last_begun = Arc::new(tokio::sync::Notify::new());
    let work = |order: Record| {
        let last_begun = Arc::clone(&last_begun);
        async move {
            match order.offset.get() {
                1 => pending().await,
                2 => last_begun.notify_one(),
                _ => {}
            }
            Ok::<(), Infallible>(())
        }
    };
    let pool = WorkerPool::new(3).stop_within(Duration::from_secs(2));
    let ended = pool.run(shop.member(GroupConfig::default()).await, last_begun.notified(), work).await;
    let Err(PoolError::Leave(error)) = ended else { panic!("{ended:?}") };
    assert_eq!(error.uncommitted[0].offsets.end, Offset(3), "{error}");

    let work = async |order: Record| {
        if order.offset == Offset(2) { panic!("as programs do") } else { Ok::<(), Infallible>(()) }
    };
    let ended = tokio::spawn(WorkerPool::new(1).run(
        shop.member(GroupConfig::default()).await,
        pending::<()>(),
        work,
    ))
    .await;
    assert!(ended.unwrap_err().is_panic());
    assert_eq!(shop.committed().await, [2]);
    assert!(shop.client.describe_group("billing").await.unwrap().members.is_empty());
}

#[tokio::test]
async fn who_leaves_without_a_broker_hears_what_is_not_committed() {
    let shop = Shop::open(1).await;
    shop.order(0..3).await;
    let mut member = shop.member(GroupConfig::default().commit_by_hand()).await;
    let jobs = take(&mut member, 3).await;
    shop.node.stop().unwrap();
    jobs.into_iter().for_each(Job::done);
    let error = timeout(WITHIN, member.leave_within(Duration::from_millis(200))).await.unwrap().unwrap_err();
    assert_eq!(error.uncommitted[0].offsets, Offset(0)..Offset(3));
    assert!(error.cause.is_some(), "{error}");
}

#[tokio::test]
async fn the_example_of_a_service_takes_orders() {
    let shop = Shop::open(1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, (stop, stopped)) = (listener.local_addr().unwrap(), oneshot::channel::<()>());
    let call = async |line: &str| {
        let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
        stream.write_all(line.as_bytes()).await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        response
    };
    let calls = async {
        assert_eq!(call("ada two coffees\n").await, "taken into partition 0\n");
        assert!(call("tea\n").await.starts_with("refused"));
        drop(stop);
    };
    let brokers = shop.node.native().to_string();
    tokio::join!(order_desk::run(&brokers, listener, stopped), calls).0.unwrap();
    let order = shop.member(GroupConfig::default()).await.next_record().await.unwrap();
    assert_eq!((order.key.unwrap(), order.value.unwrap()), ("ada".into(), "two coffees".into()));
}
