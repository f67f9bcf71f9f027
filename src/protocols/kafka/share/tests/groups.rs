use ringmain_metadata::catalog::Record;
use ringmain_wire::kafka::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse};

use super::*;

/// KAFKA-19233.
#[test]
fn a_fenced_member_can_rejoin_and_a_silent_one_is_removed() {
    let mut queue = Queue::new();
    let (epoch, assigned) = queue.heartbeat("ann", 0).unwrap();
    assert_eq!((assigned, queue.heartbeat("ann", epoch)), (Some(1), Ok((epoch, None))));
    assert_eq!(queue.heartbeat("bob", epoch), Err(ErrorCode::UnknownMemberId));
    assert_eq!(queue.heartbeat("ann", epoch + 5), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!((queue.heartbeat("ann", 0).unwrap().1, queue.members()), (Some(1), Ok(1)));
    queue.client.node.pass(Duration::from_secs(50));
    assert_eq!(queue.members(), Ok(0));
}

/// KAFKA-20742.
#[test]
fn an_added_partition_begins_at_its_first_record() {
    let mut queue = Queue::new();
    queue.set("share.auto.offset.reset", "latest");
    let (epoch, _) = queue.heartbeat("ann", 0).unwrap();
    let mut ann = queue.worker("ann", 0);
    assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![]));
    queue.client.node.apply(&Record::AddPartitions { id: queue.topic, partitions: 2 });
    queue.client.produce(TOPIC, 1, &batch(PRODUCED_AT, &["job"]));
    queue.client.node.pass(Duration::from_secs(5));
    assert_eq!(queue.heartbeat("ann", epoch).unwrap().1, Some(2));
    let mut request = queue.request(&mut ann, 9, &[]);
    let partitions = vec![FetchPartition { partition_index: 1, ..Default::default() }];
    request.topics.push(FetchTopic { topic_id: queue.topic, partitions });
    assert_eq!(acquired(&queue.send(&ann, 2, &request)), Ok(vec![(0, 0, 1)]));
}

#[test]
fn a_topic_that_is_created_after_the_subscription_begins_at_its_first_record() {
    let mut queue = Queue { client: Client::new(2), topic: TopicId::default() };
    // This creates the coordinator's topic.
    queue.set("share.delivery.count.limit", "5");
    let (epoch, _) = queue.heartbeat("ann", 0).unwrap();
    queue.client.create(TOPIC, 1);
    queue.client.produce(TOPIC, 0, &batch(PRODUCED_AT, &["job"]));
    queue.topic = queue.client.node.shard(0).catalog().by_name(TOPIC).unwrap().id;
    assert_eq!(queue.heartbeat("ann", epoch).unwrap().1, Some(1));
    let mut ann = queue.worker("ann", 0);
    assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![(0, 0, 1)]));
}

#[test]
fn by_duration_skips_older_records() {
    let mut queue = Queue::new();
    queue.set("share.auto.offset.reset", "by_duration:PT1H");
    queue.client.produce(TOPIC, 0, &batch(queue.client.node.now.wall.0, &["job"]));
    let mut ann = queue.worker("ann", 0);
    assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![(6, 6, 1)]));
}

/// KAFKA-19662, KAFKA-20034, KAFKA-19954.
#[test]
fn offsets_can_be_set_inside_a_batch_before_the_first_use_and_have_a_lag() {
    let mut queue = Queue::new();
    assert_eq!(
        (queue.members(), queue.offsets(Some(TOPIC))),
        (Err(ErrorCode::GroupIdNotFound), Ok(vec![(-1, -1)]))
    );
    for (name, start) in [("ann", 4), ("bob", 2)] {
        assert_eq!(
            (queue.alter(&[(0, start)]), queue.offsets(Some(TOPIC))),
            (Ok(()), Ok(vec![(start, 6 - start)]))
        );
        let mut worker = queue.worker(name, 0);
        assert_eq!(queue.fetch(&mut worker, 9, &[]), Ok(vec![(start, 5, 1)]));
    }
}

#[test]
fn an_invalid_offset_does_not_fail_the_others() {
    let mut queue = Queue::new();
    assert_eq!(queue.alter(&[(7, 1), (-1, 1), (0, 1)]), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(queue.alter(&[(0, -2)]), Err(ErrorCode::InvalidRequest));
    assert_eq!(queue.offsets(None), Ok(vec![(1, 5)]));
}

/// KAFKA-18629.
#[test]
fn only_an_empty_group_loses_its_state() {
    let mut queue = Queue::new();
    let delete_group = |queue: &mut Queue| {
        let response = queue.client.send_request(&DeleteGroupsRequest { groups_names: vec![GROUP] });
        first_error([response.read::<DeleteGroupsResponse<'_>>().results[0].error_code])
    };
    let deletions: [fn(&mut Queue) -> _; 3] = [Queue::delete_offsets, delete_group, Queue::delete_offsets];
    for delete in deletions {
        queue.heartbeat("ann", 0).unwrap();
        let mut ann = queue.worker("ann", 0);
        assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![(0, 5, 1)]));
        queue.acknowledge(&mut ann, &[(0, 5, &[ACCEPT])]).unwrap();
        assert_eq!([delete(&mut queue), queue.alter(&[(0, 0)])], [Err(ErrorCode::NonEmptyGroup); 2]);
        assert_eq!(queue.heartbeat("ann", -1), Ok((-1, None)));
        assert_eq!((delete(&mut queue), queue.offsets(None)), (Ok(()), Ok(vec![])));
    }
    assert_eq!(queue.delete_offsets(), Err(ErrorCode::UnknownTopicOrPartition));
}

#[test]
fn share_groups_are_listed_under_their_own_type() {
    let mut queue = Queue::new();
    queue.heartbeat("ann", 0).unwrap();
    for (kind, expected) in [("Share", Some(("share", "Stable"))), ("consumer", None)] {
        let reply =
            queue.client.send_request(&ListGroupsRequest { types_filter: vec![kind], ..Default::default() });
        let response: ListGroupsResponse<'_> = reply.read();
        assert_eq!(response.groups.first().map(|it| (&*it.group_type, &*it.group_state)), expected);
    }
}
