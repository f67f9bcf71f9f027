//! Tests queues on whole nodes, through the Rust client.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use ringmain_client::blocking::{Client, QueueJob, QueueWorker};
use ringmain_client::{
    AcknowledgeType, ClientConfig, ClientError, ConsumerConfig, JobFailure, Offset, PartitionIndex,
    PartitionReplicas, ProduceRecord, ProducerConfig, Provenance, QueueConfig, QueueError, QueuePartition,
    Record, Start, TimestampMs,
};
use ringmain_server::serve::{Beside, KafkaSetup, Setup};
use ringmain_shard::encryption::MasterKeys;
use ringmain_tests::queues::configure_queue;
use ringmain_tier::settings::Settings;
use ringmain_wire::ids::PartitionId;

use super::cluster::{self, Cluster, wait};
use super::restores::run;
use super::tier::{self, EARLIEST_LOCAL, TIERED, create, list_offset};
use super::{client_of, directory, resumes};

const GROUP: &str = "billing";
const TOPIC: &str = "orders";
const TO_DEAD: &str = "errors.deadletterqueue.topic.name=dead";
const NO_BACKOFF: &str = "share.release.backoff.mode=off";
const TAKES_LETTERS: &str = "errors.deadletterqueue.group.enable=true";
/// Only a failure makes a wait take this long.
const LONG: Duration = Duration::from_secs(25);

fn start(directory: &Path) -> (Beside, Client) {
    let mut setup = Setup::small(directory.join("data"), 2);
    setup.upkeep.retention_every = Duration::from_millis(20);
    setup.upkeep.compaction_every = Duration::from_millis(20);
    let tier = Settings { object_bytes: 1 << 20, ..tier::settings(&directory.join("tier")) };
    let setup = Setup {
        master_keys: MasterKeys::new(&[[1; 32]]),
        tier: Some(tier),
        is_upkeep_idle: false,
        kafka: Some(KafkaSetup::at("127.0.0.1:0".parse().unwrap())),
        ..setup
    };
    let node = setup.start().unwrap();
    let client = client_of(&node);
    (node, client)
}

/// Runs a test on a node whose topic and queue have these settings.
fn on_a_node(topic: &str, queue: &str, test: impl FnOnce(&Client, &Beside)) {
    let directory = directory();
    let (node, client) = start(directory.path());
    create(&client, TOPIC, topic);
    if !queue.is_empty() {
        configure_queue(&client, GROUP, queue).unwrap();
    }
    test(&client, &node);
    node.stop().unwrap();
}

fn send(client: &Client, record: ProduceRecord<'_>, times: usize) {
    let producer = client.producer(ProducerConfig::default());
    (0..times).for_each(|_| producer.post(TOPIC, &record).unwrap());
    producer.close().unwrap();
}

fn order() -> ProduceRecord<'static> {
    ProduceRecord::new("two coffees")
}

fn join(client: &Client, prefetch: u32) -> QueueWorker {
    let config = QueueConfig::default().prefetch(prefetch).fetch_wait(Duration::from_millis(200));
    client.queue_worker(GROUP, &[TOPIC], config).unwrap()
}

#[track_caller]
fn next(worker: &QueueWorker, offset: i64, delivery_count: u16) -> QueueJob {
    let job = worker.next_within(LONG).unwrap().expect("a job arrives");
    assert_eq!((job.offset.get(), job.delivery_count()), (offset, delivery_count));
    job
}

/// Receives and accepts jobs without joining, until it has `count`.
fn accept(client: &Client, count: usize) -> Vec<Record> {
    let mut records = Vec::new();
    while records.len() < count {
        let jobs =
            client.receive_jobs(GROUP, "a", &[TOPIC], (count - records.len()) as u32, LONG).unwrap().jobs;
        assert!(!jobs.is_empty(), "only {} of {count} jobs arrive", records.len());
        let all = Vec::from_iter(
            jobs.iter().map(|job| (job.partition, job.record.offset, AcknowledgeType::Accept)),
        );
        client.acknowledge_jobs(GROUP, "a", &all).into_iter().for_each(Result::unwrap);
        records.extend(jobs.into_iter().map(|job| job.record));
    }
    records
}

#[track_caller]
fn accept_offsets(client: &Client, offsets: impl IntoIterator<Item = i64>) {
    let offsets = Vec::from_iter(offsets);
    assert_eq!(Vec::from_iter(accept(client, offsets.len()).iter().map(|it| it.offset.get())), offsets);
}

#[track_caller]
fn assert_no_job(client: &Client) {
    assert_eq!(client.receive_jobs(GROUP, "b", &[TOPIC], 10, Duration::ZERO).unwrap().jobs, []);
}

fn wait_for_partitions(client: &Client, is_right: impl Fn(&QueuePartition) -> bool) -> QueuePartition {
    let describe = || client.describe_queue(GROUP).unwrap().partitions;
    wait(describe, |all| !all.is_empty() && all.iter().all(&is_right)).remove(0)
}

#[track_caller]
fn assert_finished(client: &Client) {
    assert_no_job(client);
    wait_for_partitions(client, |partition| partition.lag == Some(0));
}

fn read(client: &Client, topic: &str) -> Vec<Record> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range(topic, Start::Beginning..Start::End).unwrap();
    consumer.records().map(Result::unwrap).collect()
}

fn refused(code: QueueError) -> Result<(), ClientError> {
    Err(ClientError::Queue { group: GROUP.to_owned(), code })
}

#[test]
fn a_failed_job_returns_after_its_backoff() {
    on_a_node("", "share.release.backoff.mode=fixed share.release.backoff.ms=50", |client, _| {
        send(client, order(), 1);
        let worker = join(client, 1);
        next(&worker, 0, 1).retry().unwrap();
        drop(next(&worker, 0, 2));
        let job = next(&worker, 0, 3);
        configure_queue(client, GROUP, "share.release.backoff.ms=600000 share.release.backoff.max.ms=600000")
            .unwrap();
        job.retry().unwrap();
        send(client, order(), 1);
        next(&worker, 1, 1).ack().unwrap();
        assert_no_job(client);
        wait_for_partitions(client, |it| (it.start, it.delayed, it.lag) == (Offset(0), 1, Some(1)));
    });
}

#[test]
fn a_worker_chooses_the_delay_of_a_retry_and_the_error_of_a_letter() {
    on_a_node("", TO_DEAD, |client, _| {
        create(client, "dead", TAKES_LETTERS);
        send(client, order(), 2);
        let worker = join(client, 1);
        next(&worker, 0, 1).retry_with(JobFailure::default().after(Duration::from_secs(600))).unwrap();
        next(&worker, 1, 1).reject_with(JobFailure::default().because("no milk")).unwrap();
        wait_for_partitions(client, |it| (it.delayed, it.lag) == (1, Some(1)));
        let headers = read(client, "dead").remove(0).headers;
        assert!(headers.iter().any(|(_, value)| value.as_deref() == Some(b"no milk")), "{headers:?}");
    });
}

#[test]
fn dead_letters_wait_for_their_topic_across_a_restart_and_keep_their_headers() {
    let directory = directory();
    let (node, client) = start(directory.path());
    create(&client, TOPIC, "");
    let settings =
        format!("{TO_DEAD} {NO_BACKOFF} share.delivery.count.limit=2 share.record.lock.duration.ms=10000");
    configure_queue(&client, GROUP, &settings).unwrap();
    send(&client, order().key("ada").headers(&[(b"trace", Some(b"7")), (b"flag", None)]), 5);
    let worker = join(&client, 1);
    next(&worker, 0, 1).reject().unwrap();
    (1..=2).for_each(|count| next(&worker, 1, count).retry().unwrap());
    let unfinished = next(&worker, 2, 1);
    next(&worker, 3, 1).ack().unwrap();
    let stuck = wait_for_partitions(&client, |it| it.pending_dead_letters == 2 && it.problem.is_some());
    assert!(stuck.problem.unwrap().contains("dead"));
    node.stop().unwrap();
    drop((unfinished, worker, client));

    let (node, client) = start(directory.path());
    // The unfinished job comes last if its lock was stored before the stop.
    assert_eq!(
        BTreeSet::from_iter(accept(&client, 2).iter().map(|it| it.offset.get())),
        BTreeSet::from([2, 4])
    );
    create(&client, "dead", TAKES_LETTERS);
    assert_finished(&client);
    let (letters, orders) = (read(&client, "dead"), read(&client, TOPIC));
    assert_eq!(letters.len(), 2);
    for ((letter, order), count) in letters.iter().zip(orders).zip(1..) {
        assert_eq!(
            (&letter.key, &letter.value, &letter.headers[..2]),
            (&order.key, &order.value, &order.headers[..])
        );
        let from = Provenance::of(letter).unwrap();
        assert_eq!(
            (&*from.topic, &*from.group, from.offset, from.delivery_count),
            (TOPIC, GROUP, order.offset, Some(count))
        );
    }
    node.stop().unwrap();
}

#[test]
fn only_the_locks_of_running_jobs_are_renewed() {
    on_a_node("", &format!("{NO_BACKOFF} share.record.lock.duration.ms=3000"), |client, _| {
        send(client, order(), 2);
        let worker = join(client, 2);
        let slow = next(&worker, 0, 1);
        let receive = |member| client.receive_jobs(GROUP, member, &[TOPIC], 9, LONG).unwrap().jobs.remove(0);
        // The prefetched job comes back uncounted. Its next lock expires, although it is younger than that of the slow job.
        let (abandoned, again) = (receive("a"), receive("b"));
        assert_eq!(
            [&abandoned, &again].map(|it| (it.record.offset.get(), it.delivery_count)),
            [(1, 1), (1, 2)]
        );
        send(client, order(), 1);
        let both =
            [receive("a"), abandoned].map(|it| (it.partition, it.record.offset, AcknowledgeType::Accept));
        assert_eq!(client.acknowledge_jobs(GROUP, "a", &both), [Ok(()), refused(QueueError::LockNotHeld)]);
        slow.ack().unwrap();
    });
}

#[test]
fn a_slow_job_does_not_stop_its_partition() {
    on_a_node("", "share.partition.max.record.locks=100", |client, _| {
        send(client, order(), 1_000);
        let worker = join(client, 1);
        let slow = next(&worker, 0, 1);
        accept_offsets(client, 1..1_000);
        wait_for_partitions(client, |it| (it.start, it.locked, it.lag) == (Offset(0), 1, Some(1)));
        slow.ack().unwrap();
        assert_finished(client);
    });
}

#[test]
fn cancelling_and_closing_lose_no_job() {
    on_a_node("", NO_BACKOFF, |client, node| {
        send(client, order(), 10);
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let address = node.native().to_string();
            let client = ringmain_client::Client::connect(&address, ClientConfig::default()).await.unwrap();
            let worker = client.queue_worker(GROUP, &[TOPIC], QueueConfig::default()).await.unwrap();
            let mut jobs = Vec::new();
            while jobs.len() < 8 {
                jobs.extend(worker.next().now_or_never().map(Result::unwrap));
                tokio::task::yield_now().await;
            }
            let (running, unawaited) = (jobs.pop().unwrap(), jobs.pop().unwrap());
            try_join_all(jobs.into_iter().map(ringmain_client::QueueJob::ack)).await.unwrap();
            drop(unawaited.ack());
            worker.close().await.unwrap();
            assert_eq!(running.ack().await, Err(ClientError::Closed));
        });
        assert_eq!(client.describe_queue(GROUP).unwrap().members, []);
        let worker = join(client, 1);
        for (offset, count) in [(7, 2), (8, 1), (9, 1)] {
            next(&worker, offset, count).ack().unwrap();
        }
    });
}

#[test]
fn a_queue_skips_aborted_jobs_and_waits_for_open_transactions() {
    on_a_node("", "", |client, _| {
        let mut producer = client.transactional_producer("desk", LONG, ProducerConfig::default()).unwrap();
        for commits in [false, true] {
            let mut transaction = producer.begin().unwrap();
            transaction.send(TOPIC, &order()).unwrap();
            transaction.flush().unwrap();
            assert_no_job(client);
            if commits { transaction.commit() } else { transaction.abort() }.unwrap();
        }
        accept_offsets(client, [2]);
        assert_finished(client);
    });
}

#[test]
fn a_queue_cannot_begin_in_a_compacted_topic() {
    on_a_node("cleanup.policy=compact", "", |client, node| {
        send(client, order().key("a"), 1);
        for line in [
            "topic consume orders --queue billing -e",
            "group seek billing --queue --topic orders --to start",
        ] {
            let (is_fine, _, errors) = run(Some(node.native()), line);
            assert!(!is_fine && errors.contains("cannot begin or go back"), "{line}: {errors}");
        }
        let received = client.receive_jobs(GROUP, "a", &[TOPIC], 1, LONG).map(|it| it.jobs);
        assert!(
            matches!(received, Err(ClientError::Queue { code: QueueError::CompactedTopic, .. })),
            "{received:?}"
        );
    });
}

#[test]
fn aborted_records_are_not_taken_for_compacted_jobs() {
    on_a_node("", "", |client, node| {
        assert_no_job(client);
        assert!(run(Some(node.native()), "topic alter orders --set cleanup.policy=compact").0);
        let mut producer = client.transactional_producer("t", 4 * LONG, ProducerConfig::default()).unwrap();
        let mut transaction = producer.begin().unwrap();
        transaction.send(TOPIC, &order().key("a")).unwrap();
        transaction.flush().unwrap();
        transaction.abort().unwrap();
        send(client, order().key("b"), 1);
        accept(client, 1);
        assert_finished(client);
        assert_eq!(client.describe_queue(GROUP).unwrap().partitions[0].expired, 0);
    });
}

#[test]
fn jobs_that_compaction_removes_are_lost() {
    on_a_node("segment.ms=1 min.cleanable.dirty.ratio=0", "", |client, node| {
        let command = |line| run(Some(node.native()), line);
        assert!(command("group seek billing --queue --topic orders --to start").0);
        assert!(command("topic alter orders --set cleanup.policy=compact").0);
        ["a", "b", "b"].into_iter().for_each(|key| send(client, order().key(key), 3));
        wait(|| read(client, TOPIC).len(), |&left| left == 2);
        accept_offsets(client, [2, 8]);
        assert_finished(client);
        wait(|| command("cluster health").1.to_string(), |health| health.contains("has lost 7 records"));
        assert!(command("group seek billing --to start").2.contains("cannot begin or go back"));
        assert!(command("group seek billing --to end").0);
    });
}

#[test]
fn jobs_below_the_log_start_expire() {
    on_a_node("", "", |client, node| {
        send(client, order(), 10);
        let worker = join(client, 1);
        next(&worker, 0, 1).ack().unwrap();
        next(&worker, 1, 1).retry().unwrap();
        tier::delete_records(node, 6);
        accept_offsets(client, 6..10);
        wait_for_partitions(client, |it| (it.expired, it.lag) == (5, Some(0)));
    });
}

#[test]
fn encrypted_jobs_are_read_from_the_tier_and_their_dead_letters_stay_encrypted() {
    let directory = directory();
    let (node, client) = start(directory.path());
    create(&client, TOPIC, &format!("{TIERED} encryption=on"));
    create(&client, "dead", TAKES_LETTERS);
    configure_queue(&client, GROUP, TO_DEAD).unwrap();
    let value = vec![7; 100_000];
    send(&client, ProduceRecord::new(&value), 30);
    // A stop flushes the records to segments, which retention can delete.
    node.stop().unwrap();
    let (node, client) = start(directory.path());
    wait(|| list_offset(&node, EARLIEST_LOCAL), |&start| start > 1);
    let worker = join(&client, 1);
    next(&worker, 0, 1).reject().unwrap();
    let has_value = |record: &Record| record.value.as_deref() == Some(&value[..]);
    assert!(accept(&client, 29).iter().all(has_value));
    wait_for_partitions(&client, |it| it.problem.as_ref().is_some_and(|problem| problem.contains("encrypt")));
    assert_eq!(read(&client, "dead"), []);
    create(&client, "vault", &format!("{TAKES_LETTERS} encryption=on"));
    configure_queue(&client, GROUP, "errors.deadletterqueue.topic.name=vault").unwrap();
    assert_finished(&client);
    assert!(has_value(&read(&client, "vault")[0]));
    node.stop().unwrap();
}

#[test]
fn a_queue_starts_by_duration_but_reads_all_of_an_added_partition() {
    on_a_node("retention.ms=-1", "share.auto.offset.reset=by_duration:PT1H", |client, node| {
        let old = || order().timestamp(TimestampMs(1_000));
        send(client, old(), 3);
        send(client, order(), 1);
        let worker = join(&client_of(node), 1);
        next(&worker, 3, 1).ack().unwrap();
        client.add_partitions(TOPIC, 2).unwrap();
        send(&client_of(node), old().partition(PartitionIndex(1)), 1);
        assert_eq!(next(&worker, 0, 1).partition, PartitionIndex(1));
        client.delete_topic(TOPIC).unwrap();
        worker.next_within(LONG).unwrap_err();
    });
}

#[test]
fn a_queue_that_began_at_the_end_reads_all_of_a_topic_that_is_created_again_until_its_offsets_are_deleted() {
    on_a_node("", "share.auto.offset.reset=latest", |client, node| {
        send(client, order(), 1);
        assert_no_job(client);
        client.delete_topic(TOPIC).unwrap();
        create(client, TOPIC, "");
        send(&client_of(node), order(), 2);
        let topic = wait_for_partitions(client, |it| it.lag == Some(2)).partition.topic;
        accept_offsets(client, 0..2);
        client.delete_queue_offsets(GROUP, vec![topic]).unwrap();
        assert_no_job(client);
    });
}

#[test]
fn a_seek_beyond_the_end_skips_no_later_job() {
    on_a_node("", "", |client, _| {
        send(client, order(), 2);
        accept_offsets(client, 0..1);
        let partition = wait_for_partitions(client, |_| true).partition;
        client.alter_queue_offsets(GROUP, vec![(partition, Offset(1_000))]).unwrap();
        send(client, order(), 2);
        accept_offsets(client, 2..4);
    });
}

#[test]
fn a_queue_that_has_not_run_since_a_seek_gets_the_jobs_that_reuse_lost_offsets() {
    let mut cluster = Cluster::start();
    resumes::create(&cluster, TOPIC, "2:3", "");
    let client = cluster.client(0);
    send(&client, order(), 3);
    let partition = PartitionId::new(client.describe_topic(TOPIC).unwrap().id, PartitionIndex(0));
    client.alter_queue_offsets(GROUP, vec![(partition, Offset(3))]).unwrap();
    // The second time, the queue has run, and no replica knows of the first recovery.
    for jobs in [5, 8] {
        // The first node must have the state, which the others may have committed without it.
        let is_copied = |it: &PartitionReplicas| it.replicas.iter().all(|it| it.in_sync && it.lag == 0);
        wait(
            || client.describe_replicas("__consumer_offsets").unwrap(),
            |it| it.partitions.iter().all(is_copied),
        );
        (1..3).for_each(|node| cluster.stop_node(node));
        (1..3).for_each(|node| resumes::empty_disk(&cluster, node));
        (1..3).for_each(|node| cluster.start_node(node));
        resumes::recover(&cluster);
        (0..3).for_each(|node| cluster.wait_for(node));

        send(&client, order(), jobs);
        wait_for_partitions(&client, |it| it.lag == Some(jobs as u64));
        accept_offsets(&client, 0..jobs as i64);
    }
}

#[test]
fn a_waiting_receive_gets_a_job_of_an_added_partition() {
    on_a_node("", "", |client, node| {
        let other = client_of(node);
        std::thread::scope(|scope| {
            scope.spawn(|| accept_offsets(client, 0..1));
            wait(|| other.describe_queue(GROUP), |it| it.as_ref().is_ok_and(|it| !it.partitions.is_empty()))
                .unwrap();
            other.add_partitions(TOPIC, 2).unwrap();
            send(&client_of(node), order().partition(PartitionIndex(1)), 1);
        });
    });
}

#[test]
fn offsets_are_altered_and_deleted_only_without_workers() {
    on_a_node("", "", |client, _| {
        assert_eq!(client.describe_queue(GROUP).map(drop), refused(QueueError::UnknownGroup));
        send(client, order(), 5);
        accept_offsets(client, 0..5);
        let partition = wait_for_partitions(client, |it| it.start == Offset(5)).partition;
        let seek = || client.alter_queue_offsets(GROUP, vec![(partition, Offset(3))]);
        let delete = || client.delete_queue_offsets(GROUP, vec![partition.topic]);
        let worker = join(client, 1);
        assert_eq!([seek(), delete()], [QueueError::NotEmpty; 2].map(refused));
        worker.close().unwrap();
        seek().unwrap();
        accept_offsets(client, 3..5);
        delete().unwrap();
        accept_offsets(client, 0..5);
    });
}

#[test]
fn a_worker_continues_when_its_node_stops_and_no_confirmed_job_returns() {
    const OFFSETS: Range<i64> = 0..6;
    let mut cluster = Cluster::start_with(1);
    let client = cluster.client(0);
    cluster::create(&client, TOPIC, 3, 3);
    (0..3).for_each(|index| send(&client, order().partition(PartitionIndex(index)), OFFSETS.count()));
    // Locks that are lost with a response must expire while the test waits.
    wait(|| configure_queue(&client, GROUP, "share.record.lock.duration.ms=5000"), Result::is_ok).unwrap();
    let offsets =
        client.describe_topic(ringmain_coordinators::groups::OFFSETS_TOPIC).unwrap().partitions.len();
    let index = ringmain_coordinators::groups::partition_of(GROUP, offsets as u32) as usize;
    let leader = || {
        client.describe_topic(ringmain_coordinators::groups::OFFSETS_TOPIC).unwrap().partitions[index]
            .leader
            .get()
    };
    let coordinator = wait(leader, |node| (1..=3).contains(node)) as usize - 1;
    let client = Client::connect(&cluster.native(coordinator).to_string(), ClientConfig::default()).unwrap();
    let worker = join(&client, 1);
    let mut unfinished =
        BTreeSet::from_iter((0..3).flat_map(|index| OFFSETS.map(move |offset| (index, offset))));
    let mut confirmed = BTreeSet::new();
    for round in 0.. {
        let job = worker.next_within(LONG).unwrap().expect("a job arrives");
        if round == 8 {
            cluster.stop_node(coordinator);
        }
        let id = (job.partition.get(), job.offset.get());
        assert!(!confirmed.contains(&id), "{id:?} returns");
        confirmed.extend(job.ack().map(|()| id));
        unfinished.remove(&id);
        if unfinished.is_empty()
            && client.describe_queue(GROUP).unwrap().partitions.iter().all(|it| it.lag == Some(0))
        {
            break;
        }
    }
    worker.close().unwrap();
}
