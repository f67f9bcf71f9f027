//! Tests of producers that request no acknowledgement.

use core::time::Duration;

use super::producing::{TOPIC, one_by_one, partition};
use super::world::World;
use crate::core::*;
use crate::error::ClientError;

#[test]
fn without_acks_a_record_completes_when_written_to_the_socket() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig { acks: Acks::None, ..one_by_one() });
    world.append(producer, TOPIC, Some(0), None, "opens the way", 0).unwrap();
    world.settle();
    assert_eq!(world.deliveries(producer).len(), 1);
    world.append(producer, TOPIC, Some(0), None, "v", 1).unwrap();
    let mark = world.core.flush_mark(producer);
    let Some(Effect::Send { connection, .. }) = world.core.poll_effect(world.now) else { panic!("no send") };
    assert!(!world.core.is_flushed(producer, mark));
    world.core.handle_sent(connection);
    assert!(world.core.is_flushed(producer, mark));
    assert_eq!(world.deliveries(producer).len(), 1);
}

#[test]
fn without_acks_nothing_is_sent_twice() {
    for is_cut in [true, false] {
        let mut world = World::with_topic(1, TOPIC, 1);
        let producer = world.core.open_producer(ProducerConfig { acks: Acks::None, ..one_by_one() });
        world.append(producer, TOPIC, Some(0), None, "opens the way", 0).unwrap();
        world.settle();
        assert_eq!(world.deliveries(producer).len(), 1);
        world.append(producer, TOPIC, Some(0), None, "lost", 1).unwrap();
        assert!(matches!(world.core.poll_effect(world.now), Some(Effect::Send { .. })));
        if is_cut {
            world.cut_all();
        }
        // Otherwise the socket accepts nothing until the connection is considered dead.
        world.advance(Duration::from_secs(31));
        let deliveries = world.deliveries(producer);
        assert_eq!(deliveries.len(), 1);
        assert_eq!(deliveries[0].outcome, Err(ClientError::ConnectionLost { request: "produce" }));
        world.append(producer, TOPIC, Some(0), None, "goes on", 2).unwrap();
        world.settle();
        assert_eq!(world.deliveries(producer).len(), 1);
        let values: Vec<_> = world.broker.values(partition(0)).into_iter().map(|(_, value)| value).collect();
        assert_eq!(values, [&b"opens the way"[..], b"goes on"]);
    }
}

#[test]
fn without_acks_a_topic_that_is_gone_is_noticed_by_the_lost_connection() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig { acks: Acks::None, ..one_by_one() });
    world.append(producer, TOPIC, Some(0), None, "opens the way", 0).unwrap();
    world.settle();
    world.broker.hides_topics = true;
    world.append(producer, TOPIC, Some(0), None, "v", 1).unwrap();
    let Some(Effect::Send { connection, .. }) = world.core.poll_effect(world.now) else { panic!("no send") };
    world.core.handle_sent(connection);
    world.core.handle_closed(world.now, connection, "closed over that".to_owned());
    world.settle();
    let refused = world.append(producer, TOPIC, Some(0), None, "v", 2);
    assert!(
        matches!(refused, Err(AppendError::Refused(error)) if error.to_string().contains("topic create"))
    );
}

#[test]
fn without_acks_records_count_as_sent_and_carry_no_identity() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let config = ProducerConfig { acks: Acks::None, ..one_by_one() };
    let producer = world.core.open_producer(config);
    for tag in 0..10 {
        world.append(producer, TOPIC, Some(0), None, "v", tag).unwrap();
    }
    world.settle();
    let deliveries = world.deliveries(producer);
    assert_eq!(deliveries.len(), 10);
    assert!(deliveries.iter().all(|delivery| delivery.outcome.as_ref().unwrap().base_offset.is_none()));
    assert_eq!(world.broker.values(partition(0)).len(), 10);
    assert!(world.broker.attempts.iter().all(|attempt| attempt.producer.get() == -1));
}
