//! Tests the native client's group members over sockets.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ringmain_client::{
    Client, ClientConfig, ClientError, CreateTopicRequest, ErrorCode, GroupConfig, GroupConsumer,
    GroupErrorCode, ProduceRecord, ProducerConfig, RebalanceKind, Record, Start,
};
use ringmain_coordinators::groups::GroupSettings;
use ringmain_server::serve::{Beside, Setup};
use ringmain_tests::wait::wait_until_async;
use ringmain_wire::ids::PartitionIndex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;

use super::directory;

const WITHIN: Duration = Duration::from_secs(30);

fn start_quick(directory: &Path) -> Beside {
    let settings =
        GroupSettings { initial_rebalance_delay: Duration::from_millis(200), ..GroupSettings::default() };
    Setup { groups: settings, ..Setup::small(directory.to_owned(), 2) }.start().unwrap()
}

async fn connect(node: &Beside) -> Client {
    Client::connect(&node.native().to_string(), ClientConfig::default()).await.unwrap()
}

async fn produce(client: &Client, partitions: std::ops::Range<u32>, each: u32) {
    let producer = client.producer(ProducerConfig::default());
    for number in 0..each {
        for partition in partitions.clone() {
            let value = number.to_string();
            let record = ProduceRecord::new(&value).partition(PartitionIndex(partition));
            producer.post("orders", &record).await.unwrap();
        }
    }
    producer.close().await.unwrap();
}

/// Members that pass the records they read to the test, and report their partition counts.
struct Team {
    node: String,
    shares: Arc<Mutex<BTreeMap<u32, usize>>>,
    sender: UnboundedSender<Record>,
    records: UnboundedReceiver<Record>,
}

impl Team {
    fn of(node: &Beside) -> Self {
        let (sender, records) = unbounded_channel();
        Self { node: node.native().to_string(), shares: Arc::default(), sender, records }
    }

    /// Adds a member with its own connections.
    async fn join(&self, number: u32, config: GroupConfig) -> tokio::task::JoinHandle<()> {
        let client = Client::connect(&self.node, ClientConfig::default()).await.unwrap();
        let shares = Arc::clone(&self.shares);
        let config = config.on_rebalance(move |rebalance| {
            let share =
                if rebalance.kind() == RebalanceKind::Assigned { rebalance.partitions().len() } else { 0 };
            shares.lock().unwrap().insert(number, share);
        });
        let mut member = client.subscribe("readers", &["orders"], config).await.unwrap();
        let sender = self.sender.clone();
        tokio::spawn(async move {
            while let Ok(record) = member.next_record().await {
                sender.send(record).unwrap();
            }
        })
    }

    /// Waits until the members' partition counts are `wanted`, largest first.
    async fn wait_for(&self, wanted: &[usize]) {
        let is_shared_out = async || {
            let mut shares: Vec<usize> = self.shares.lock().unwrap().values().copied().collect();
            shares.sort_unstable_by(|one, other| other.cmp(one));
            shares == wanted
        };
        assert!(wait_until_async(WITHIN, is_shared_out).await, "{:?}", self.shares);
    }

    /// Waits until `positions` distinct offsets have been read, and returns how often each was read.
    async fn read(&mut self, positions: usize) -> BTreeMap<(u32, i64), usize> {
        let mut read = BTreeMap::new();
        while read.len() < positions {
            let record = timeout(WITHIN, self.records.recv()).await.expect("records are missing").unwrap();
            *read.entry((record.partition.get(), record.offset.get())).or_default() += 1;
        }
        read
    }
}

#[tokio::test]
async fn a_fourth_member_gets_its_share_and_every_record_is_read_once() {
    let directory = directory();
    let node = start_quick(directory.path());
    let client = connect(&node).await;
    client.create_topic(CreateTopicRequest::new("orders", 10)).await.unwrap();
    let mut team = Team::of(&node);
    for number in 1..=3 {
        team.join(number, GroupConfig::default()).await;
    }
    team.wait_for(&[4, 3, 3]).await;
    produce(&client, 0..10, 30).await;
    team.join(4, GroupConfig::default()).await;
    team.wait_for(&[3, 3, 2, 2]).await;

    produce(&client, 0..10, 30).await;
    let read = team.read(600).await;
    assert!(read.values().all(|&times| times == 1), "{read:?}");
    drop((team, client));
    node.stop().unwrap();
}

#[tokio::test]
async fn who_begins_at_the_end_reads_a_new_partition_from_its_first_record() {
    let directory = directory();
    let node = start_quick(directory.path());
    let client = connect(&node).await;
    client.create_topic(CreateTopicRequest::new("orders", 1)).await.unwrap();
    produce(&client, 0..1, 5).await;
    let mut team = Team::of(&node);
    team.join(1, GroupConfig::default().start(Start::End)).await;
    team.wait_for(&[1]).await;
    client.add_partitions("orders", 3).await.unwrap();
    // Produce long before the group's next check.
    produce(&client, 0..3, 5).await;
    let read = team.read(15).await;
    let first = |partition| read.keys().find(|(index, _)| *index == partition).map(|(_, offset)| *offset);
    assert_eq!([0, 1, 2].map(first), [Some(5), Some(0), Some(0)]);
    drop((team, client));
    node.stop().unwrap();
}

#[tokio::test]
async fn others_go_on_where_a_member_that_died_had_committed() {
    let directory = directory();
    let node = start_quick(directory.path());
    let client = connect(&node).await;
    client.create_topic(CreateTopicRequest::new("orders", 2)).await.unwrap();
    produce(&client, 0..2, 10).await;
    let address = node.native().to_string();
    // Use a separate runtime, whose shutdown simulates a killed process.
    let dying = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let client = Client::connect(&address, ClientConfig::default()).await.unwrap();
            let config = GroupConfig::default().commit_by_hand().session_timeout(Duration::from_secs(6));
            let mut member = client.subscribe("readers", &["orders"], config).await.unwrap();
            let mut read = Vec::new();
            for _ in 0..7 {
                let record = member.next_record().await.unwrap();
                read.push((record.partition.get(), record.offset.get()));
            }
            member.commit().await.unwrap();
            for _ in 0..3 {
                member.next_record().await.unwrap();
            }
            core::mem::forget(member);
            read
        })
    });
    let committed = dying.join().unwrap();
    let mut team = Team::of(&node);
    team.join(1, GroupConfig::default()).await;
    let read = team.read(13).await;
    assert!(committed.iter().all(|position| !read.contains_key(position)), "{committed:?} {read:?}");

    let error = client.delete_group("readers").await.unwrap_err();
    assert!(matches!(error, ClientError::Group { code: GroupErrorCode::NotEmpty, .. }), "{error}");
    let group = client.describe_group("readers").await.unwrap();
    assert_eq!((&group.state[..], group.members.len()), ("Stable", 1));
    drop((team, client));
    node.stop().unwrap();
}

/// Returns the offsets of the next records, ignoring errors about deleted topics.
async fn next(member: &mut GroupConsumer, records: usize) -> Vec<i64> {
    let (mut read, mut errors) = (Vec::new(), 0);
    while read.len() < records {
        match timeout(WITHIN, member.next_record()).await.expect("records are missing") {
            Ok(record) => read.push(record.offset.get()),
            Err(error) => {
                errors += 1;
                assert!(error.code() == ErrorCode::UnknownTopicOrPartition && errors < 5, "{error}");
            }
        }
    }
    read
}

#[tokio::test]
async fn a_group_goes_on_when_its_topic_is_there_again() {
    let directory = directory();
    let node = start_quick(directory.path());
    let client = connect(&node).await;
    client.create_topic(CreateTopicRequest::new("orders", 1)).await.unwrap();
    produce(&client, 0..1, 5).await;
    let reader = connect(&node).await;
    let mut member =
        reader.subscribe("readers", &["orders"], GroupConfig::default().start(Start::Tail(2))).await.unwrap();
    assert_eq!(next(&mut member, 2).await, [3, 4]);
    client.delete_topic("orders").await.unwrap();
    // Wait until the group notices the deletion.
    while !member.assignment().is_empty() {
        if let Ok(reported) = timeout(Duration::from_millis(100), member.next_record()).await {
            assert_eq!(reported.unwrap_err().code(), ErrorCode::UnknownTopicOrPartition);
        }
    }
    client.create_topic(CreateTopicRequest::new("orders", 1)).await.unwrap();
    produce(&client, 0..1, 5).await;
    assert_eq!(next(&mut member, 5).await, [0, 1, 2, 3, 4]);

    // Recreate the topic so quickly that the member cannot observe its absence.
    client.delete_topic("orders").await.unwrap();
    client.create_topic(CreateTopicRequest::new("orders", 1)).await.unwrap();
    produce(&client, 0..1, 3).await;
    assert_eq!(next(&mut member, 3).await, [0, 1, 2]);
    drop((member, reader, client));
    node.stop().unwrap();
}

#[tokio::test]
async fn who_comes_back_shares_out_what_was_added_meanwhile() {
    let directory = directory();
    let node = start_quick(directory.path());
    let client = connect(&node).await;
    client.create_topic(CreateTopicRequest::new("orders", 1)).await.unwrap();
    produce(&client, 0..1, 1).await;
    let config = || GroupConfig::default().instance("one");
    let mut member = client.subscribe("readers", &["orders"], config()).await.unwrap();
    assert_eq!(next(&mut member, 1).await, [0]);
    member.leave().await.unwrap();
    client.add_partitions("orders", 2).await.unwrap();
    produce(&client, 1..2, 3).await;
    let mut member = client.subscribe("readers", &["orders"], config()).await.unwrap();
    assert_eq!(next(&mut member, 3).await, [0, 1, 2]);
    drop((member, client));
    node.stop().unwrap();
}

#[tokio::test]
async fn who_leaves_does_not_wait_for_a_listener_that_panicked() {
    let directory = directory();
    let node = start_quick(directory.path());
    let client = connect(&node).await;
    client.create_topic(CreateTopicRequest::new("orders", 1)).await.unwrap();
    let config = GroupConfig::default().on_rebalance(|_| panic!("as programs do"));
    let mut member = client.subscribe("readers", &["orders"], config).await.unwrap();
    assert!(matches!(timeout(WITHIN, member.next()).await, Ok(Err(ClientError::Closed))));
    assert_eq!(timeout(WITHIN, member.leave()).await, Ok(Ok(())));
    drop(client);
    node.stop().unwrap();
}
