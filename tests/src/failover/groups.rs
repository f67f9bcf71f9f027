//! Tests consumer groups through nodes that do not coordinate them: every node serves every group, even when a coordinator is killed.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_client::{Client, ClientConfig, ClientError, GroupConfig, ProduceRecord, ProducerConfig};
use ringmain_coordinators::groups::{OFFSETS_TOPIC, partition_of};
use ringmain_tests::clock::Stopwatch;
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::native::groups::GroupOffset;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::nodes::Nodes;
use super::{FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic};

/// Enough groups for each node to coordinate some.
const GROUPS: usize = 12;
const PARTITIONS: u32 = 4;
const MEMBERS: &str = "members";
/// How long members may take to assign partitions and deliver records.
const READ_WITHIN: Duration = Duration::from_secs(30);

/// The results of the test.
#[derive(Debug)]
pub struct GroupsReport {
    /// The time from the coordinator's death to the next commit through another node.
    pub until_commit: Duration,
    /// The time from the coordinator's death until members had read the records written afterwards.
    pub until_read: Duration,
}

/// Queries every node about every group, then kills a coordinator whose group has members.
///
/// # Errors
/// Returns an error if a node does not respond for a group, or its response differs from those of the others.
pub fn run() -> Result<GroupsReport, FailoverError> {
    let mut nodes = Nodes::new(None)?;
    let ended = lose_coordinator(&mut nodes);
    nodes.explain(ended, |_| true)
}

fn lose_coordinator(nodes: &mut Nodes) -> Result<GroupsReport, FailoverError> {
    nodes.start_all()?;
    create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let connect = |node| runtime.block_on(Client::connect(&nodes.broker(node), ClientConfig::default()));
    let clients: Vec<Client> = (0..NODES).map(connect).collect::<Result<_, _>>()?;
    runtime.block_on(look_from_everywhere(&clients))?;

    let partition = partition_of(MEMBERS, PARTITIONS_OF_GROUPS) as usize;
    let coordinator = nodes.leader(OFFSETS_TOPIC, partition, WHOLE_WITHIN)?;
    let others = clients.iter().enumerate().filter(|&(node, _)| node != coordinator);
    let others: Vec<&Client> = others.map(|(_, client)| client).collect();
    let (sender, mut records) = mpsc::unbounded_channel();
    for client in &others {
        let config = GroupConfig::default().session_timeout(Duration::from_secs(6));
        let mut member = runtime.block_on(client.subscribe(MEMBERS, &[TOPIC], config))?;
        let sender = sender.clone();
        runtime.spawn(async move {
            while let Ok(record) = member.next_record().await {
                let value = record.value.as_deref().map(|value| String::from_utf8_lossy(value).into_owned());
                if sender.send(value.unwrap_or_default()).is_err() {
                    break;
                }
            }
        });
    }
    runtime.block_on(write_and_read(others[0], &mut records, "before"))?;
    let members = runtime.block_on(others[1].describe_group(MEMBERS))?.members.len();
    check(members == others.len(), || format!("{members} members, and {} have joined", others.len()))?;

    nodes.kill(coordinator)?;
    let killed = Stopwatch::start();
    // Use a group without members that had the same coordinator.
    let same = (0..).map(|number| format!("tool-{number}"));
    let mut same = same.filter(|name| partition_of(name, PARTITIONS_OF_GROUPS) as usize == partition);
    let group = same.next().expect("there are enough numbers");
    runtime.block_on(others[1].commit_offsets(&group, vec![offset(9)]))?;
    let until_commit = killed.elapsed();
    let found = runtime.block_on(committed(others[0], &group))?;
    check(found == [9], || format!("{group} has lost what was committed last: {found:?}"))?;
    runtime.block_on(write_and_read(others[0], &mut records, "after"))?;
    let until_read = killed.elapsed();
    nodes.check_for_panics()?;
    Ok(GroupsReport { until_commit, until_read })
}

/// The partition count of the offsets topic, as in Kafka.
const PARTITIONS_OF_GROUPS: u32 = 50;

/// Commits for each group through one node, and checks that every node returns all commits.
async fn look_from_everywhere(clients: &[Client]) -> Result<(), FailoverError> {
    for number in 0..GROUPS {
        clients[number % NODES].commit_offsets(&name(number), vec![offset(number as i64)]).await?;
    }
    let expected: BTreeSet<String> = (0..GROUPS).map(name).collect();
    for (node, client) in (1..).zip(clients) {
        let listed: BTreeSet<String> =
            client.list_groups("").await?.into_iter().map(|listing| listing.group).collect();
        check(listed == expected, || format!("node {node} lists {listed:?}"))?;
        for number in 0..GROUPS {
            let found = committed(client, &name(number)).await?;
            check(found == [number as i64], || format!("node {node} says {found:?} of {}", name(number)))?;
            client.describe_group(&name(number)).await?;
        }
    }
    for (client, number) in clients.iter().zip(1..) {
        client.delete_group(&name(number)).await?;
        let left = clients[number % NODES].list_groups(&name(number)).await?;
        check(left.iter().all(|listing| listing.group != name(number)), || format!("{left:?} is deleted"))?;
    }
    Ok(())
}

/// Writes one record to each partition, and checks that the members read each once.
async fn write_and_read(
    client: &Client,
    records: &mut mpsc::UnboundedReceiver<String>,
    round: &str,
) -> Result<(), FailoverError> {
    let producer = client.producer(ProducerConfig::default());
    let mut missing = BTreeSet::new();
    for partition in 0..PARTITIONS {
        let value = format!("{round}-{partition}");
        let record = ProduceRecord { value: Some(value.as_bytes()), ..ProduceRecord::default() };
        let record = ProduceRecord { partition: Some(PartitionIndex(partition)), ..record };
        producer.post(TOPIC, &record).await?;
        missing.insert(value);
    }
    producer.flush().await?;
    let read = async {
        while !missing.is_empty() {
            if let Some(value) = records.recv().await {
                missing.remove(&value);
            }
        }
    };
    let is_read = timeout(READ_WITHIN, read).await.is_ok();
    check(is_read, || format!("nobody has read {missing:?}"))
}

fn name(number: usize) -> String {
    format!("group-{number:02}")
}

fn offset(offset: i64) -> GroupOffset {
    GroupOffset { topic: TOPIC.to_owned(), offset: Offset(offset), ..GroupOffset::default() }
}

async fn committed(client: &Client, group: &str) -> Result<Vec<i64>, ClientError> {
    Ok(client.committed_offsets(group).await?.iter().map(|committed| committed.offset.get()).collect())
}

fn check(is_right: bool, otherwise: impl FnOnce() -> String) -> Result<(), FailoverError> {
    if is_right { Ok(()) } else { Err(FailoverError::Groups(otherwise())) }
}
