//! Tests of the records and errors that an application gets from a member that no background task drives.

use std::time::Duration;

use ringmain_wire::native::groups::{GroupErrorCode, JoinGroupResponse, SyncGroupResponse};
use tokio::time::timeout;

use super::*;
use crate::core::group::StartOffset;
use crate::core::{ClientConfig, ConsumerConfig, ProduceRecord, ProducerConfig};
use crate::driver::tests::{Elsewhere, Served};

const TOPIC: &str = "orders";
const FIRST: PartitionIndex = PartitionIndex(0);

/// A member that reads the first partition from its first record on.
async fn member(client: &Client) -> GroupConsumer {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(TOPIC, FIRST, Start::Beginning).await.unwrap();
    let now = Duration::ZERO;
    let mut member = Member::new("readers", vec![TOPIC.to_owned()], GroupConfig::default().settings, 1);
    let joined = JoinGroupResponse {
        generation: 1,
        protocol: Some("range".to_owned()),
        leader: "another".to_owned(),
        member: "one".to_owned(),
        ..JoinGroupResponse::default()
    };
    member.handle_joined(now, Ok(joined));
    member.handle_synced(now, Ok(SyncGroupResponse::default()));
    let partition = (Arc::from(TOPIC), FIRST);
    member.handle_started(now, Ok(vec![StartOffset { partition, offset: Offset::ZERO, committed: None }]));
    assert!(member.is_reading());
    let attendance = MemberState {
        member,
        bell: Arc::default(),
        commits: Vec::new(),
        topics: SortedMap::new(),
        has_lost: false,
        is_abandoned: false,
    };
    client.shared().lock().members.insert(consumer.key(), attendance);
    let driver_task = tokio::spawn(async {}).abort_handle();
    GroupConsumer {
        client: client.clone(),
        consumer,
        rest: VecDeque::new(),
        high_watermark: Offset::ZERO,
        unreported: None,
        driver_task,
    }
}

#[tokio::test]
async fn records_that_come_after_others_were_lost_can_be_committed() {
    let broker = Elsewhere::start(1);
    let client = Client::connect(&broker.address, ClientConfig::default()).await.unwrap();
    let mut member = member(&client).await;
    let key = member.consumer.key();
    let has_lost = || client.shared().lock().members[&key].has_lost;
    let producer = client.producer(ProducerConfig::default());
    let lose = async {
        // The member loses its partitions and gets some again while the application waits for records.
        client.shared().lock().members.get_mut(&key).unwrap().has_lost = true;
        producer.post(TOPIC, &ProduceRecord::new("v").partition(FIRST)).await.unwrap();
    };
    let (fetched, ()) = tokio::join!(member.next(), lose);
    assert!(matches!(fetched, Ok(Fetched::Records { .. })), "{fetched:?}");
    assert!(!has_lost(), "the program would take them for lost, and go on without them");
}

/// Returns the state of the task that drives a member.
fn driver_task(client: &Client, member: &GroupConsumer) -> MemberDriver {
    MemberDriver {
        client: client.clone(),
        consumer: member.consumer.clone(),
        config: GroupConfig::default(),
        group: "readers".to_owned(),
        known: SortedMap::new(),
        bell: Arc::default(),
    }
}

#[tokio::test]
async fn a_partition_that_is_found_late_is_read_when_the_member_knows_of_it_and_not_before() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let member = member(&client).await;
    let second: Partition = (Arc::from(TOPIC), PartitionIndex(1));
    let found = start_offsets::find(&driver_task(&client, &member), vec![(second.clone(), None)], true)
        .await
        .unwrap();
    let key = member.consumer.key();
    let is_read = || member.consumer.position(TOPIC, second.1).is_some();
    // The application may take records at any time, and nothing would mark these as processed.
    assert!(!is_read() && !member.assignment().contains(&second));
    client.shared().command(|state, now| start_offsets::begin(state, now, key, Ok(found)));
    assert!(is_read() && member.assignment().contains(&second));
}

#[tokio::test]
async fn leaderless_partition_does_not_block_the_others_forever() {
    let served = Served::start(1).await;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let member = member(&client).await;
    served.broker.lock().unwrap().leaderless = Some(PartitionIndex(1));
    let driver_task = driver_task(&client, &member);
    let find = async |waits| {
        let partition = |index| -> Partition { (Arc::from(TOPIC), PartitionIndex(index)) };
        let partitions = (1..4).map(|index| (partition(index), None)).collect();
        let found = start_offsets::find(&driver_task, partitions, waits).await;
        found.map(|found| found.begun.iter().map(|begun| begun.partition.1.get()).collect::<Vec<u32>>())
    };
    let early = find(true).await;
    assert!(
        matches!(early, Err(ClientError::TimedOut { .. })),
        "its next leader may be there soon: {early:?}"
    );
    assert_eq!(find(false).await, Ok(vec![2, 3]));
}

#[tokio::test]
async fn caller_that_does_not_wait_learns_immediately_that_a_group_has_no_coordinator() {
    let served = Served::start(1).await;
    served.broker.lock().unwrap().has_no_coordinators = true;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let hasty = client.clone().with_group_patience(Duration::ZERO);
    let reported = timeout(Duration::from_secs(10), hasty.committed_offsets("readers")).await;
    let code = GroupErrorCode::NotCoordinator;
    assert_eq!(reported.unwrap().unwrap_err(), ClientError::Group { group: "readers".to_owned(), code });
    let reported = timeout(Duration::from_millis(200), client.committed_offsets("readers")).await;
    assert!(reported.is_err(), "another node may take the group over: {reported:?}");
}

#[tokio::test]
async fn a_group_request_waits_for_a_node_that_is_not_ready() {
    let served = Served::start(1).await;
    served.broker.lock().unwrap().has_not_joined = true;
    let client = Client::connect(&served.address, ClientConfig::default()).await.unwrap();
    let hasty = client.clone().with_group_patience(Duration::from_millis(200));
    // The responses come in order, so the first request has been refused when the second one fails.
    let (patient, refused) = tokio::join!(client.committed_offsets("readers"), async {
        let refused = hasty.committed_offsets("readers").await;
        served.broker.lock().unwrap().has_not_joined = false;
        refused
    });
    assert_eq!(refused.unwrap_err().code(), ErrorCode::NotLeader);
    assert_eq!(patient, Ok(Vec::new()));
}
