//! Tests of named metrics and of what they show about connections.

use core::time::Duration;

use ringmain_wire::collections::SortedMap;

use super::world::World;
use crate::core::*;

const TOPIC: &str = "orders";
const SECOND: Duration = Duration::from_secs(1);

fn named(world: &World, earlier: &ClientMetrics, elapsed: Duration) -> SortedMap<&'static str, f64> {
    world.core.metrics().named_since(earlier, elapsed).into_iter().collect()
}

#[test]
fn rates_and_averages_are_of_the_time_between_two_readings() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    world.append(producer, TOPIC, Some(0), None, "v", 0).unwrap();
    world.advance(SECOND);
    world.deliveries(producer);
    let earlier = world.core.metrics();
    assert!(named(&world, &earlier, Duration::ZERO).values().all(|value| value.is_finite()));

    world.broker.holds_produces = true;
    (0..10).for_each(|tag| world.append(producer, TOPIC, Some(0), None, "v", tag).unwrap());
    world.advance(SECOND / 8);
    let waiting = named(&world, &earlier, SECOND)["buffer-available-bytes"];
    world.broker.holds_produces = false;
    world.advance(SECOND);
    world.deliveries(producer);
    let found = named(&world, &earlier, 2 * SECOND);
    assert_eq!((found["record-send-rate"], found["record-error-rate"]), (5.0, 0.0));
    assert_eq!(found["request-latency-avg"], 125.0);
    assert!(found["batch-size-avg"] > 10.0 && waiting < found["buffer-available-bytes"], "{found:?}");

    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset::ZERO).unwrap();
    world.settle();
    world.core.poll_record(consumer).unwrap().unwrap();
    let found = named(&world, &earlier, SECOND);
    assert_eq!((found["records-consumed-rate"], found["records-lag-max"]), (1.0, 10.0));
    assert!(world.core.metrics().fetches_answered > 0);
}

#[test]
fn producers_share_a_connection_which_ends_after_nine_idle_minutes() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let send = |world: &mut World| {
        let producer = world.core.open_producer(ProducerConfig::default());
        world.append(producer, TOPIC, Some(0), None, "v", 0).unwrap();
        world.settle();
        assert!(world.deliveries(producer)[0].outcome.is_ok());
    };
    let counts = |world: &World| {
        let metrics = world.core.metrics();
        (metrics.connections_established, metrics.connections_closed)
    };
    (0..3).for_each(|_| send(&mut world));
    world.advance(539 * SECOND);
    assert_eq!(counts(&world), (2, 0));
    world.advance(2 * SECOND);
    assert_eq!(counts(&world), (2, 1));
    send(&mut world);
    assert_eq!(counts(&world), (3, 1));
}

#[test]
fn delivery_latency_counts_the_linger_and_outlives_its_producer() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer =
        world.core.open_producer(ProducerConfig { linger: SECOND / 5, ..ProducerConfig::default() });
    (0..4).for_each(|tag| world.append(producer, TOPIC, Some(0), None, "v", tag).unwrap());
    world.advance(5 * SECOND);
    let latency = world.core.metrics().delivery_latency;
    assert_eq!(
        (latency.count(), latency.sum(), latency.quantile(0.5)),
        (4, SECOND / 5 * 4, Some(SECOND / 4))
    );
    world.core.close_producer(producer);
    let page: String = world.core.metrics().list().iter().map(ToString::to_string).collect();
    for line in [
        "# TYPE ringmain_client_delivery_seconds histogram",
        "ringmain_client_delivery_seconds_bucket{le=\"0.1\"} 0",
        "ringmain_client_delivery_seconds_bucket{le=\"0.25\"} 4",
        "ringmain_client_delivery_seconds_bucket{le=\"+Inf\"} 4",
        "ringmain_client_delivery_seconds_sum 0.8",
        "ringmain_client_records_delivered_total 4",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} in {page}");
    }
}

#[test]
fn listed_metrics_are_named_by_their_kind_and_documented() {
    let page = include_str!("../../../../docs/client.md");
    let list = ClientMetrics::default().list();
    for Metric { name, value, .. } in &list {
        assert_eq!(name.ends_with("_total"), value.kind() == "counter", "{name}");
        assert_eq!(list.iter().filter(|other| other.name == *name).count(), 1, "{name}");
        assert!(page.contains(&format!("`{}`", name.trim_start_matches("ringmain_client_"))), "{name}");
    }
}
