//! Backs up three nodes under a transactional copier, and restores them into three empty ones.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    BackupReport, Bytes, ConsumerConfig, GroupOffset, LeaderEpoch, Offset, PartitionIndex, ProduceRecord,
    ProducerConfig, Record, Start, TimestampMs,
};
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure, ensure_eventually};
use ringmain_tests::tier::minio::{Minio, url};
use ringmain_tests::tier::proxy::{Fault, Proxy};

use super::records::{create_topic, noise, order, poll, read_all};
use super::server::{check_log, ringmain};
use crate::failover::Nodes;

const INPUT: &str = "input";
const OUTPUT: &str = "output";
const TABLE: &str = "table";
/// The copier's group and transactional id.
const COPIER: &str = "copier";
const PARTITIONS: [PartitionIndex; 3] = [PartitionIndex(0), PartitionIndex(1), PartitionIndex(2)];

/// Runs the scenario.
///
/// # Errors
/// Fails if the restored cluster differs from a committed state of the original, or if the copier then skips or repeats a record.
pub fn run() -> Outcome {
    let minio = Minio::start()?;
    let proxy = Proxy::start(minio.address())?;
    let start = |arguments: String| -> Outcome<Nodes> {
        let mut nodes = Nodes::new(None)?;
        nodes.environment = minio.variables(proxy.address());
        let arguments: Vec<_> =
            arguments.split(' ').chain(["--auth", "optional", "--http", "off"]).map(str::to_owned).collect();
        (0..3).for_each(|node| nodes.set_extra_args(node, arguments.clone()));
        std::fs::write(nodes.scratch().join("password"), "correct horse")?;
        nodes.start_all()?;
        Ok(nodes)
    };
    let backup = with_logs(start(format!("--tier {}", url("old")))?, |nodes| back_up(nodes))?;

    // Slow requests keep the restore going until a node has been killed.
    proxy.set(Fault::Slow(Duration::from_millis(200)));
    let gets = proxy.counts().gets;
    with_logs(start(format!("--tier {} --restore {}", url("new"), url("old")))?, |nodes| {
        ensure_eventually("the restore to download records", || Ok(proxy.counts().gets > gets + 12))?;
        nodes.kill(0)?;
        proxy.set(Fault::None);
        nodes.start(0)?;
        check_restored(nodes, &backup)
    })
}

/// Runs `steps` and checks the nodes' logs, which are kept if the steps fail.
pub(crate) fn with_logs<T>(mut nodes: Nodes, steps: impl FnOnce(&mut Nodes) -> Outcome<T>) -> Outcome<T> {
    match steps(&mut nodes) {
        Ok(result) => (0..3).try_for_each(|node| check_log(&nodes.log(node)).map(drop)).map(|()| result),
        Err(error) => Err(format!("{error}\nthe nodes' logs: {}", nodes.keep_logs()?.display()).into()),
    }
}

/// What a restore must bring back.
struct Backup {
    /// The copier's offsets just before and just after the backup.
    offsets: [Vec<i64>; 2],
    inputs: Vec<Vec<Record>>,
    table: BTreeMap<Bytes, Bytes>,
    settings: String,
}

fn back_up(nodes: &Nodes) -> Outcome<Backup> {
    let client = nodes.wait_until_healthy(TIMEOUT)?;
    create_topic(&client, INPUT, 3, "retention.ms=86400000")?;
    create_topic(&client, OUTPUT, 3, "remote.storage.enable=true compression.type=zstd")?;
    create_topic(
        &client,
        TABLE,
        1,
        "cleanup.policy=compact segment.bytes=1048576 min.cleanable.dirty.ratio=0.01",
    )?;
    for line in [
        "user create root --super --password-file password",
        "user create billing --password-file password",
        "acl allow --user billing --operation read --topic output",
        "acl deny --user billing --operation write --topic in --prefix",
    ] {
        run_command(nodes, line)?;
    }
    fill_table(&client)?;

    let is_done = AtomicBool::new(false);
    let (report, offsets) = std::thread::scope(|scope| {
        let feeder = scope.spawn(|| feed(&client, &is_done));
        let copier = scope.spawn(|| copy(&client, |_| is_done.load(Ordering::Relaxed)));
        let made = back_up_under_load(&client);
        is_done.store(true, Ordering::Relaxed);
        [feeder, copier]
            .into_iter()
            .try_for_each(|thread| thread.join().expect("it does not panic"))
            .and(made)
    })?;
    let verified = client.verify_backup(Some(report.at), true)?;
    ensure(verified.problems.is_empty() && report.warnings.is_empty(), || {
        format!("{report:?}\n{verified:?}")
    })?;
    for line in ["backup list", "backup verify", "tier status", "backup restore table --as table-copy"] {
        run_command(nodes, line)?;
    }
    let table = read_table(&client, TABLE)?;
    ensure(read_table(&client, "table-copy")? == table, || {
        "the topic that was restored alone differs".to_owned()
    })?;
    let pause_ms = report.pause_us as f64 / 1e3;
    println!(
        "backup: {} offsets in {} partitions; the cut paused writes for {pause_ms:.1} ms",
        report.offsets, report.partitions
    );
    let inputs =
        PARTITIONS.iter().map(|&partition| read_all(&client, INPUT, partition)).collect::<Outcome<_>>()?;
    Ok(Backup { offsets, inputs, table, settings: settings(nodes, &client)? })
}

fn back_up_under_load(client: &Client) -> Outcome<(BackupReport, [Vec<i64>; 2])> {
    ensure_eventually("the copier to make progress", || {
        Ok(committed(client)?.iter().all(|&offset| offset >= 200))
    })?;
    let before = committed(client)?;
    let report = client.back_up()?;
    // A commit that had been decided at the cut may become visible only later, so the upper bound is taken after the next one.
    let during = committed(client)?;
    ensure_eventually("the copier to continue", || Ok(committed(client)? != during))?;
    Ok((report, [before, committed(client)?]))
}

fn check_restored(nodes: &Nodes, backup: &Backup) -> Outcome {
    let client = nodes.wait_until_healthy(TIMEOUT)?;
    ensure_eventually("the restore to finish", || Ok(client.describe_topic(OUTPUT).is_ok()))?;
    let (offsets, [before, after]) = (committed(&client)?, &backup.offsets);
    ensure((0..3).all(|index| (before[index]..=after[index]).contains(&offsets[index])), || {
        format!("the restored offsets {offsets:?} are not between {before:?} and {after:?}")
    })?;
    let ends = check_copies(&client, backup, &offsets)?;
    let open = client.list_transactions(true)?;
    ensure(open.is_empty(), || format!("transactions are open after the restore: {open:?}"))?;
    ensure(read_table(&client, TABLE)? == backup.table, || "the compacted topic differs".to_owned())?;
    let restored = settings(nodes, &client)?;
    ensure(restored == backup.settings, || format!("restored:\n{restored}\noriginal:\n{}", backup.settings))?;

    // New input, so that the copier has work even if it had caught up.
    let producer = client.producer(ProducerConfig::default());
    PARTITIONS
        .iter()
        .try_for_each(|&partition| producer.post(INPUT, &ProduceRecord::new("new").partition(partition)))?;
    producer.flush()?;
    let ends: Vec<_> = ends.iter().map(|end| end + 1).collect();
    let watch = ringmain_tests::clock::Stopwatch::start();
    copy(&client, |positions| positions == ends || watch.elapsed() > TIMEOUT)?;
    ensure_eventually("the last commit to be visible", || Ok(committed(&client)? == ends))?;
    ensure_eventually("the last markers", || Ok(client.list_transactions(true)?.is_empty()))?;
    check_copies(&client, backup, &ends)?;
    println!("backup: restored with the copier at {offsets:?}; it went on to {ends:?} with each record once");
    Ok(())
}

/// Checks that the output is exactly the input below `offsets`, and that the input is the original's. Returns the input's end offsets.
fn check_copies(client: &Client, backup: &Backup, offsets: &[i64]) -> Outcome<Vec<i64>> {
    let values = |records: &[Record]| records.iter().map(|record| record.value.clone()).collect::<Vec<_>>();
    let check = |((partition, original), &offset): ((PartitionIndex, &Vec<Record>), &i64)| {
        let (input, output) = (read_all(client, INPUT, partition)?, read_all(client, OUTPUT, partition)?);
        let old = input
            .split_last()
            .filter(|(last, _)| last.value.as_deref() == Some(b"new"))
            .map_or(&*input, |(_, old)| old);
        ensure(original.starts_with(old), || {
            format!("partition {partition} of the input differs from the original")
        })?;
        ensure(input.get(..offset as usize).map(values) == Some(values(&output)), || {
            format!(
                "partition {partition}: {} copies of {} records at offset {offset}",
                output.len(),
                input.len()
            )
        })?;
        Ok(input.len() as i64)
    };
    PARTITIONS.into_iter().zip(&backup.inputs).zip(offsets).map(check).collect()
}

fn feed(client: &Client, is_done: &AtomicBool) -> Outcome {
    let producer = client.producer(ProducerConfig::default());
    for index in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        producer.post(INPUT, &ProduceRecord::new(&order(index)).partition(PARTITIONS[index as usize % 3]))?;
        if index % 12 == 11 {
            producer.flush()?;
        }
    }
    Ok(producer.flush()?)
}

/// Copies the input from the group's offsets until `is_done` accepts its positions. Every third transaction is first aborted once.
fn copy(client: &Client, is_done: impl Fn(&[i64]) -> bool) -> Outcome {
    let mut producer = client.transactional_producer(COPIER, TIMEOUT, ProducerConfig::default())?;
    let (consumer, mut positions) = (client.consumer(ConsumerConfig::default()), committed(client)?);
    for (partition, &offset) in PARTITIONS.into_iter().zip(&positions) {
        consumer.assign(INPUT, partition, Start::Offset(Offset(offset)))?;
    }
    let mut transactions = 0;
    while !is_done(&positions) {
        let mut records = Vec::new();
        while records.len() < 500
            && let more = poll(&consumer)?
            && !more.is_empty()
        {
            records.extend(more);
        }
        if records.is_empty() {
            continue;
        }
        records
            .iter()
            .for_each(|record| positions[record.partition.get() as usize] = record.offset.get() + 1);
        transactions += 1;
        for commits in [false, true].into_iter().filter(|&commits| commits || transactions % 3 == 0) {
            let mut transaction = producer.begin()?;
            for record in &records {
                let copy = ProduceRecord { value: record.value.as_deref(), ..ProduceRecord::default() };
                transaction.send(OUTPUT, &copy.partition(record.partition))?;
            }
            let offsets = PARTITIONS.into_iter().zip(&positions).map(|(partition, &offset)| GroupOffset {
                topic: INPUT.to_owned(),
                partition,
                offset: Offset(offset),
                leader_epoch: LeaderEpoch(-1),
                metadata: String::new(),
                committed_at: TimestampMs::default(),
            });
            transaction.commit_offsets(COPIER, offsets.collect())?;
            transaction.flush()?;
            if commits { transaction.commit()? } else { transaction.abort()? }
        }
    }
    Ok(())
}

/// Returns the copier's committed offsets.
fn committed(client: &Client) -> Outcome<Vec<i64>> {
    let lags = client.group_lag(COPIER)?;
    let offset = |&partition: &PartitionIndex| {
        lags.iter().find(|lag| lag.partition == partition).map_or(0, |lag| lag.offset.get())
    };
    Ok(PARTITIONS.iter().map(offset).collect())
}

/// Overwrites each key several times, and deletes some.
fn fill_table(client: &Client) -> Outcome {
    let producer = client.producer(ProducerConfig::default());
    for index in 0..400 {
        producer.post(TABLE, &ProduceRecord::new(&noise(index)).key(&(index % 50).to_string()))?;
    }
    (0..10).try_for_each(|key| producer.post(TABLE, &ProduceRecord::tombstone(&key.to_string())))?;
    Ok(producer.flush()?)
}

/// Returns the latest value of each key that has not been deleted.
fn read_table(client: &Client, topic: &str) -> Outcome<BTreeMap<Bytes, Bytes>> {
    let records = read_all(client, topic, PARTITIONS[0])?;
    let latest: BTreeMap<_, _> = records.into_iter().map(|record| (record.key, record.value)).collect();
    let table: BTreeMap<_, _> = latest.into_iter().filter_map(|(key, value)| key.zip(value)).collect();
    ensure(table.len() == 40, || format!("{topic} has {} keys", table.len()))?;
    Ok(table)
}

/// Returns users, ACLs and the topics' ids and settings as text. Logs in, which tests the stored password.
fn settings(nodes: &Nodes, client: &Client) -> Outcome<String> {
    let mut text = run_command(nodes, "acl list --as root --password-file password")?
        + &run_command(nodes, "user list")?;
    for topic in [INPUT, OUTPUT, TABLE] {
        let topic = client.describe_topic(topic)?;
        text += &format!(
            "{:?}\n",
            (topic.name, topic.id, topic.replication_factor, topic.partitions.len(), topic.configs)
        );
    }
    Ok(text)
}

/// Runs a command against the cluster, and returns its output.
pub(crate) fn run_command(nodes: &Nodes, line: &str) -> Outcome<String> {
    let mut command = ringmain()?;
    let output = command
        .args(line.split(' '))
        .args(["--broker", &nodes.brokers()])
        .current_dir(nodes.scratch())
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    ensure(output.status.success(), || format!("{line}: {text}{}", String::from_utf8_lossy(&output.stderr)))?;
    Ok(text)
}
