//! Runs the load generator against a whole node on real files, and checks that their counts agree.

use ringmain_bench::client_loop::Stop;
use ringmain_bench::generator::{Measurement, measure};
use ringmain_bench::result::Durability;
use ringmain_bench::scenario::{Keys, RecordBytes, Scenario};
use ringmain_bench::target;
use ringmain_client::ClientConfig;
use ringmain_client::blocking::Client;
use ringmain_server::serve::{Beside, Setup};
use ringmain_wire::batch::Codec;

use super::directory;

fn batches_appended(client: &Client) -> u64 {
    let stats = client.stats().expect("stats");
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    counters.filter(|counter| counter.name == "batches_appended_total").map(|counter| counter.value).sum()
}

#[test]
fn generator_counts_match_the_node_counts() {
    let directory = directory();
    let setup = Setup::small(directory.path().to_owned(), 2);
    let node = Beside::start(setup).expect("the node starts");
    let client = Client::connect(&node.native().to_string(), ClientConfig::default()).expect("client");
    let scenario = Scenario {
        producers: 3,
        partitions: 5,
        topics: 2,
        batch_records: 7,
        record_bytes: RecordBytes::Uniform(32, 2_000),
        keys: Keys::Uniform(100),
        compression: Codec::Lz4,
        consumers: 2,
        catch_up_readers: 1,
        warm_up_seconds: 0.0,
        duration_seconds: 1.0,
        ..Scenario::default()
    };
    let url = format!("ringmain://{}?idempotent=true&flush.messages=50", node.native());
    let measurement = Measurement {
        scenario,
        name: "node".to_owned(),
        url: url.clone(),
        command: String::new(),
        directory: directory.path().to_owned(),
        pids: Vec::new(),
        verify: false,
        stages: true,
        cpu: None,
    };
    let before = batches_appended(&client);
    let url = url.parse().expect("a URL");
    let mut target = target::open(url, &measurement.scenario.produce_options()).expect("the node answers");
    let run = measure(&mut *target, &measurement, &Stop::default(), None).expect("a run");
    let appended = batches_appended(&client) - before;

    assert!(run.requests.acknowledged > 0 && run.requests.refused == 0, "{:?}", run.requests);
    // Add the metadata batches: one per created topic, two per deleted topic (trash, purge), one for each shard's producer ids, and the
    // one that makes the upgrade final.
    assert_eq!(appended, run.requests.acknowledged + 2 + 4 + 2 + 1);
    let integrity = run.integrity.as_ref().expect("consumers looked");
    assert!(integrity.holds() && integrity.unread_records == 0, "{integrity:?}");
    assert_eq!(integrity.found_records, run.requests.acknowledged * 7);
    assert_eq!(run.target.acknowledgement.durability, Durability::Written);
    let stages = run.stages.as_ref().expect("the node was asked");
    let requests =
        stages.iter().find(|stage| stage.stage == "total").expect("a total").latency.summary.samples;
    assert!((1..=run.requests.acknowledged).contains(&requests), "{requests} of {:?}", run.requests);
    let listed = client.list_topics(false).expect("topics");
    assert!(listed.is_empty(), "{listed:?}");
}
