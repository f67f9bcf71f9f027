use ringmain_wire::kafka::share_fetch::ForgottenTopic;
use ringmain_wire::kafka::{Records, alter_client_quotas as quotas};

use super::*;

/// Returns a queue whose first worker holds offsets 0 to 2, and whose second one holds 3 to 5.
fn busy() -> (Queue, Worker, Worker) {
    let mut queue = Queue::new();
    let (mut ann, mut bob) = (queue.worker("ann", 0), queue.worker("bob", 1));
    assert_eq!(queue.fetch(&mut ann, 3, &[]), Ok(vec![(0, 2, 1)]));
    assert_eq!(queue.fetch(&mut bob, 3, &[]), Ok(vec![(3, 5, 1)]));
    (queue, ann, bob)
}

#[test]
fn version_1_acquires_whole_batches_and_names_no_leader() {
    let mut queue = Queue::new();
    let mut ann = queue.worker("ann", 0);
    let request = queue.request(&mut ann, 2, &[]);
    let reply = queue.send(&ann, 1, &request);
    assert_eq!(acquired(&reply), Ok(vec![(0, 5, 1)]));
    let response: ShareFetchResponse<'_> = reply.read();
    let data = &response.responses[0].partitions[0];
    assert_eq!((response.acquisition_lock_timeout_ms, data.current_leader.leader_id), (30_000, -1));
    assert!(
        matches!(data.records, Records::Within(bytes) if bytes.ends_with(&batch(PRODUCED_AT, &["job"; 6])[16..]))
    );
}

#[test]
fn each_request_of_either_api_advances_the_epoch_once() {
    let (mut queue, mut ann, _) = busy();
    assert_eq!(queue.fetch(&mut ann, 1, &[(0, 0, &[ACCEPT])]), Ok(vec![]));
    assert_eq!(queue.acknowledge(&mut ann, &[(1, 1, &[ACCEPT])]), Ok(()));
    assert_eq!(queue.fetch(&mut ann, 1, &[]), Ok(vec![]));
    ann.epoch += 1;
    assert_eq!(queue.fetch(&mut ann, 1, &[]), Err(ErrorCode::InvalidShareSessionEpoch));
}

#[test]
fn only_a_fetch_without_acknowledgements_opens_a_session() {
    let mut queue = Queue::new();
    let mut ann = queue.worker("ann", 0);
    assert_eq!(queue.acknowledge(&mut ann, &[]), Err(ErrorCode::InvalidShareSessionEpoch));
    ann.epoch = 0;
    assert_eq!(queue.fetch(&mut ann, 1, &[(0, 0, &[ACCEPT])]), Err(ErrorCode::InvalidRequest));
    assert_eq!(queue.fetch(&mut ann, 1, &[]), Err(ErrorCode::ShareSessionNotFound));
    let mut nameless = queue.worker("", 0);
    assert_eq!(queue.fetch(&mut nameless, 1, &[]), Err(ErrorCode::InvalidRequest));
}

/// KAFKA-17396, KAFKA-19953.
#[test]
fn closing_acknowledges_acquires_nothing_and_releases_past_other_members() {
    let (mut queue, mut ann, mut bob) = busy();
    bob.epoch = -1;
    assert_eq!(queue.fetch(&mut bob, 9, &[(3, 4, &[ACCEPT, RELEASE])]), Ok(vec![]));
    assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![(4, 5, 2)]));
}

/// KAFKA-19950.
#[test]
fn a_connection_ends_only_the_session_that_it_has_opened() {
    for shard in 0..2 {
        let (mut queue, old, mut bob) = busy();
        let mut ann = queue.worker("ann", shard);
        assert_eq!(queue.fetch(&mut ann, 9, &[]), Ok(vec![]));
        queue.client.node.send_and_reset(old.connection, &[]);
        assert_eq!(queue.acknowledge(&mut ann, &[(0, 0, &[ACCEPT])]), Ok(()));
        queue.client.node.send_and_reset(ann.connection, &[]);
        assert_eq!(queue.fetch(&mut bob, 9, &[]), Ok(vec![(1, 2, 2)]));
    }
}

/// KAFKA-19159.
#[test]
fn an_idle_session_keeps_its_locks() {
    let mut queue = Queue::new();
    queue.set("share.record.lock.duration.ms", "3600000");
    let mut ann = queue.worker("ann", 0);
    queue.fetch(&mut ann, 9, &[]).unwrap();
    queue.client.node.pass(Duration::from_secs(500));
    assert_eq!(
        queue.acknowledge(&mut ann, &[(0, 5, &[ACCEPT, ACCEPT, GAP, RELEASE, RELEASE, REJECT])]),
        Ok(())
    );
    assert_eq!(queue.offsets(None), Ok(vec![(2, 4)]), "the gap and the rejected record await their letters");
    queue.client.node.pass(Duration::from_secs(1));
    assert_eq!(queue.offsets(None), Ok(vec![(3, 2)]));
}

#[test]
fn failed_acknowledgements_change_nothing() {
    let (mut queue, mut ann, _) = busy();
    let malformed: Acks<'_> = &[
        (2, 1, &[ACCEPT]),
        (1, 1, &[]),
        (1, 1, &[ACCEPT, ACCEPT]),
        (1, 1, &[5]),
        (0, 1, &[ACCEPT]),
        (1, 1, &[RENEW]),
        (i64::MIN, 1, &[ACCEPT]),
        (1, i64::MAX, &[ACCEPT]),
        (9, 9, &[ACCEPT]),
    ];
    for &second in malformed {
        assert_eq!(
            queue.fetch(&mut ann, 1, &[(0, 0, &[ACCEPT]), second]),
            Err(ErrorCode::InvalidRequest),
            "{second:?}"
        );
    }
    assert_eq!(queue.acknowledge(&mut ann, &[(0, 3, &[ACCEPT])]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(queue.offsets(None), Ok(vec![(0, 6)]));
}

/// KAFKA-19227.
#[test]
fn a_waiting_fetch_wakes_when_the_window_opens_or_a_record_returns() {
    for (kind, backoff, seconds, expected) in [
        (Some(ACCEPT), "off", 0, (100, 100, 1)),
        (Some(RELEASE), "off", 0, (0, 0, 2)),
        (Some(RELEASE), "fixed", 3, (0, 0, 2)),
        (None, "off", 10, (0, 0, 2)),
    ] {
        let mut queue = Queue::new();
        queue.set("share.partition.max.record.locks", "100");
        queue.set("share.record.lock.duration.ms", "10000");
        queue.set("share.release.backoff.mode", backoff);
        queue.client.produce(TOPIC, 0, &batch(PRODUCED_AT, &["job"; 100]));
        let (mut ann, mut bob) = (queue.worker("ann", 0), queue.worker("bob", 1));
        queue.fetch(&mut ann, 100, &[]).unwrap();
        let request = ShareFetchRequest { max_wait_ms: 20_000, ..queue.request(&mut bob, 1, &[]) };
        queue.client.send(bob.connection, 2, &request);
        assert!(queue.client.response(bob.connection, 2).is_none());
        if let Some(kind) = kind {
            queue.acknowledge(&mut ann, &[(0, 0, &[kind])]).unwrap();
        }
        queue.client.node.pass(Duration::from_secs(seconds));
        assert_eq!(queue.client.response(bob.connection, 2).as_ref().map(acquired), Some(Ok(vec![expected])));
    }
}

#[test]
fn renewal_restarts_a_lock_if_the_group_allows_it() {
    let (mut queue, mut ann, mut bob) = busy();
    queue.client.node.pass(Duration::from_secs(20));
    assert_eq!(queue.acknowledge(&mut ann, &[(0, 2, &[RENEW])]), Ok(()));
    queue.client.node.pass(Duration::from_secs(20));
    assert_eq!(queue.fetch(&mut bob, 9, &[]), Ok(vec![(3, 5, 2)]));
    queue.set("share.renew.acknowledge.enable", "false");
    assert_eq!(queue.acknowledge(&mut ann, &[(0, 2, &[RENEW])]), Err(ErrorCode::InvalidRecordState));
    let also_fetches = ShareFetchRequest { is_renew_ack: true, ..queue.request(&mut ann, 1, &[]) };
    assert_eq!(acquired(&queue.send(&ann, 2, &also_fetches)), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_deleted_topic_is_reported_until_it_is_forgotten() {
    let (mut queue, mut ann, _) = busy();
    queue.client.delete(TOPIC);
    assert_eq!(queue.fetch(&mut ann, 1, &[]), Err(ErrorCode::UnknownTopicId));
    let mut request = queue.request(&mut ann, 1, &[]);
    request.forgotten_topics_data.push(ForgottenTopic { topic_id: queue.topic, partitions: vec![0] });
    assert_eq!(acquired(&queue.send(&ann, 2, &request)), Ok(vec![]));
}

#[test]
fn a_throttled_fetch_acknowledges_but_acquires_nothing() {
    let mut queue = Queue::new();
    let entity = vec![quotas::EntityData { entity_type: "client-id", entity_name: Some("test") }];
    let ops = vec![quotas::OpData { key: "consumer_byte_rate", value: 10_000.0, remove: false }];
    let entries = vec![quotas::AlteredEntry { entity, ops }];
    queue.client.send_request(&quotas::AlterClientQuotasRequest { entries, validate_only: false });
    queue.client.produce(TOPIC, 0, &batch(PRODUCED_AT, &[&"x".repeat(200_000), "job"]));
    queue.alter(&[(0, 6)]).unwrap();
    let mut ann = queue.worker("ann", 0);
    assert_eq!(queue.fetch(&mut ann, 1, &[]), Ok(vec![(6, 6, 1)]));
    let request = queue.request(&mut ann, 1, &[(6, 6, &[ACCEPT])]);
    let response = queue.send(&ann, 2, &request);
    assert!(response.read::<ShareFetchResponse<'_>>().throttle_time_ms > 0);
    assert_eq!((acquired(&response), queue.offsets(None)), (Ok(vec![]), Ok(vec![(7, 1)])));
    queue.client.node.pass(Duration::from_secs(30));
    assert_eq!(queue.fetch(&mut ann, 1, &[]), Ok(vec![(7, 7, 1)]));
}
