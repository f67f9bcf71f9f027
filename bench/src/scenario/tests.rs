//! Tests parsing of scenario files and the error messages for invalid ones.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::SeedableRng;

use super::*;

fn refused(text: &str) -> String {
    Scenario::parse(text).unwrap_err().to_string()
}

#[test]
fn a_file_says_only_what_differs_from_the_defaults() {
    let text = "rate = 500\nrecord_bytes = \"100:9,10000:1\"\nkeys = \"zipf:1000\"\ncompression = \"zstd\"\nacks = \"1\"";
    let scenario = Scenario::parse(text).unwrap();
    let wanted = Scenario {
        rate: Some(500.0),
        record_bytes: RecordBytes::Weighted(vec![(100, 9), (10_000, 1)]),
        keys: Keys::Zipf { count: 1000, exponent: 1.0 },
        compression: Codec::Zstd,
        acks: Acks::Leader,
        ..Scenario::default()
    };
    assert_eq!(scenario, wanted);
    assert_eq!(Scenario::parse("").unwrap(), Scenario::default());
}

#[test]
fn a_scenario_that_was_written_is_read_as_it_was() {
    let keys = Keys::Zipf { count: 10, exponent: 0.9 };
    let scenario =
        Scenario { rate: Some(3.5), keys, record_bytes: RecordBytes::Uniform(50, 90), ..Scenario::default() };
    let text = toml::to_string(&scenario).unwrap();
    assert_eq!(Scenario::parse(&text).unwrap(), scenario, "{text}");
}

#[test]
fn what_is_wrong_is_named_with_its_line() {
    assert_eq!(
        refused("rate = 5\npartition = 3"),
        "line 2: there is no key partition; did you mean partitions?"
    );
    assert!(refused("groups = 3").starts_with("line 1: groups: the broker has no consumer groups"));
    assert!(refused("record_bytes = \"9-3\"").contains("expected a length"));
    assert!(refused("keys = \"many\"").contains("expected none, uniform:COUNT"));
    assert!(refused("acks = \"0\"").contains("`1` or `all`"), "{}", refused("acks = \"0\""));
    assert_eq!(refused("rate = 0"), "rate must be from 0.1 to 100,000,000");
    assert_eq!(refused("replicas = 0"), "replicas must be from 1 to 100");
    assert!(refused("record_bytes = 31\nconsumers = 1").starts_with("record_bytes must be at least 32"));
    assert!(refused("rate = 5\nsaturate = true").starts_with("saturate must be left out"));
}

#[test]
fn one_key_is_changed_at_a_time() {
    let scenario = Scenario { rate: Some(10.0), ..Scenario::default() };
    assert_eq!(scenario.with("partitions", "100").unwrap().partitions, 100);
    assert_eq!(scenario.with("replicas", "3").unwrap().replicas, Some(3));
    assert_eq!(scenario.with("keys", "hot").unwrap().keys, Keys::Hot);
    assert_eq!(scenario.with("rate", "20").unwrap(), Scenario { rate: Some(20.0), ..Scenario::default() });
    assert!(scenario.with("shards", "2").unwrap_err().to_string().contains("no key shards"));
}

#[test]
fn lengths_and_keys_are_drawn_as_they_were_described() {
    let mut random = ChaCha8Rng::seed_from_u64(7);
    let lengths = RecordBytes::Weighted(vec![(100, 9), (10_000, 1)]);
    let drawn: Vec<u32> = (0..10_000).map(|_| lengths.chooser().choose(&mut random)).collect();
    let long = drawn.iter().filter(|&&bytes| bytes == 10_000).count();
    assert!((800..1_200).contains(&long), "{long}");
    assert!((lengths.mean() - 1_090.0).abs() < 1e-6);

    let zipf = Keys::Zipf { count: 1_000, exponent: 1.0 }.chooser().unwrap();
    let first = (0..10_000).filter(|_| zipf.choose(0, &mut random) == 1).count();
    // The 1,000th harmonic number is 7.49, so the first key gets 1/7.49 of all records.
    assert!((1_100..1_600).contains(&first), "{first}");
}

#[test]
fn a_producer_without_a_schedule_is_held_back_by_requests_or_by_bytes() {
    let closed = Scenario { in_flight: Some(3), ..Scenario::default() };
    assert_eq!((closed.mode(), closed.load().outstanding_per_producer), ("closed loop", 3));
    let most = Scenario { saturate: true, batch_records: 64, ..Scenario::default() };
    assert_eq!((most.mode(), most.load().outstanding_per_producer), ("maximum throughput", 64));
    let open = Scenario { rate: Some(1.0), ..Scenario::default() };
    assert_eq!((open.mode(), open.load().outstanding_per_producer), ("open loop", IN_FLIGHT_MAX));
    let seeded = Scenario { seed: 7, ..open };
    assert!(
        matches!(seeded.load().pace, ThrottleRate::OpenLoop { seed: 7, .. }),
        "random arrivals are repeatable"
    );
}
