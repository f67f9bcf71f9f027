//! Tests of produce requests that wait for capacity.

use ringmain_node::host::congestion::testing::{
    queue_producer, resume_as_shard_has_room, resume_while_shard_is_full, waiting_producers,
};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::testing::request;
use ringmain_shard::effect::Effect;
use ringmain_shard::event::{Event, Received};
use ringmain_shard::host::Host;
use ringmain_wire::ids::{PartitionIndex, ShardId, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{ProducePart, ProduceRequest};

#[test]
fn request_waiting_locally_and_for_another_shard_is_queued_once() {
    let mut node = crate::testing::node(2, |host| host);
    let client = node.greet(0);
    // Two consecutive partitions are on different shards.
    let part = |index| ProducePart { topic: TopicId([1; 16]), partition: PartitionIndex(index), length: 1 };
    let parts = vec![part(0), part(1)];
    let produce = request(Api::Produce, &ProduceRequest { acks: -1, timeout_ms: 30_000, parts }, &[0; 2]);
    let (now, mut effects) = (node.now, Vec::new());
    let host = node.shard_mut(0);

    assert!(queue_producer(host, now));
    let received = Event::Received { connection: client, data: Received::Lent(&produce) };
    host.handle(now, received, &mut effects);
    assert_eq!(waiting_producers(host), 2, "it waits here");
    resume_while_shard_is_full(host, now, ShardId(1), &mut effects);
    assert_eq!(waiting_producers(host), 0, "it waits for the other shard");
    assert!(queue_producer(host, now));
    resume_as_shard_has_room(host, now, ShardId(1), &mut effects);
    let is_sent_on =
        |effect: &Effect<Mail>| matches!(effect, Effect::Mail { mail: Mail::Produce { .. }, .. });
    assert!(effects.iter().any(is_sent_on), "{effects:?}");
}
