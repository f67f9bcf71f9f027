use ringmain_access::permissions::Operation::{Delete, Describe, Read, Write};
use ringmain_access::permissions::Resource;

use super::*;

/// Returns a queue whose ACLs are on trial, so that everything is still allowed.
fn on_trial() -> Queue {
    let mut client = Client::permitted(2, &[]);
    client.permit(&[], Some(true));
    Queue::on(client)
}

#[test]
fn each_api_needs_its_permission_on_the_group_and_on_the_topic() {
    type Call = fn(&mut Queue, &mut Worker) -> Result<(), ErrorCode>;
    let calls: [(_, _, Call); 6] = [
        (Read, Describe, |queue, _| queue.heartbeat("ann", 0).map(drop)),
        (Read, Read, |queue, ann| queue.fetch(ann, 1, &[]).map(drop)),
        (Read, Read, |queue, ann| queue.acknowledge(ann, &[(0, 0, &[RELEASE])])),
        (Describe, Describe, |queue, _| queue.offsets(Some(TOPIC)).map(drop)),
        (Read, Read, |queue, _| queue.alter(&[(0, 1)])),
        (Delete, Read, |queue, _| queue.delete_offsets()),
    ];
    for (case, (on_group, on_topic, call)) in calls.into_iter().enumerate() {
        let mut queue = on_trial();
        let mut ann = queue.worker("ann", 0);
        queue.fetch(&mut ann, 1, &[]).unwrap();
        queue.client.permit(&[], Some(false));
        for (operation, resource, error) in [
            (on_group, Resource::group(GROUP), ErrorCode::GroupAuthorizationFailed),
            (on_topic, Resource::topic(TOPIC), ErrorCode::TopicAuthorizationFailed),
        ] {
            if operation != Describe {
                queue.client.permit(&[(Describe, resource)], None);
            }
            // A request that is refused for its group does not reach the session.
            ann.epoch = 1;
            assert_eq!(call(&mut queue, &mut ann), Err(error), "case {case}");
            queue.client.permit(&[(operation, resource)], None);
        }
        assert_eq!(call(&mut queue, &mut ann), Ok(()), "case {case}");
    }
}

#[test]
fn descriptions_reveal_no_hidden_topic() {
    let mut queue = on_trial();
    queue.alter(&[(0, 1)]).unwrap();
    queue.heartbeat("ann", 0).unwrap();
    queue.client.permit(&[], Some(false));
    assert_eq!(queue.members(), Err(ErrorCode::GroupAuthorizationFailed));
    queue.client.permit(&[(Describe, Resource::group(GROUP))], None);
    assert_eq!(
        (queue.members(), queue.offsets(None)),
        (Err(ErrorCode::TopicAuthorizationFailed), Ok(vec![]))
    );
    queue.client.permit(&[(Describe, Resource::topic(TOPIC))], None);
    assert_eq!((queue.members(), queue.offsets(None)), (Ok(1), Ok(vec![(1, 5)])));
}

#[test]
fn a_denied_partition_is_served_once_it_is_permitted() {
    let mut queue = on_trial();
    queue.client.permit(&[(Read, Resource::group(GROUP)), (Describe, Resource::topic(TOPIC))], Some(false));
    let mut ann = queue.worker("ann", 0);
    for _ in 0..2 {
        assert_eq!(queue.fetch(&mut ann, 9, &[]), Err(ErrorCode::TopicAuthorizationFailed));
    }
    assert_eq!(queue.offsets(None), Ok(vec![]));
    queue.client.permit(&[(Read, Resource::topic(TOPIC))], None);
    assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![(0, 5, 1)]));
}

#[test]
fn a_fetch_that_loses_its_permission_while_it_waits_gets_no_records() {
    let mut queue = on_trial();
    queue.alter(&[(0, 6)]).unwrap();
    let mut ann = queue.worker("ann", 0);
    let request = queue.request(&mut ann, 9, &[]);
    queue.client.send(ann.connection, 2, &request);
    queue.client.permit(&[(Read, Resource::group(GROUP)), (Write, Resource::topic(TOPIC))], Some(false));
    queue.client.produce(TOPIC, 0, &batch(PRODUCED_AT, &["secret"]));
    queue.client.node.pass(WAIT);
    assert_eq!(
        acquired(&queue.client.response(ann.connection, 2).unwrap()),
        Err(ErrorCode::TopicAuthorizationFailed)
    );
    queue.client.permit(&[(Read, Resource::topic(TOPIC))], None);
    assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![(6, 6, 1)]));
}
