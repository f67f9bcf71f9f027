//! Tests that erased records leave the data directories of all nodes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ProduceRecord, ProducerConfig};
use ringmain_server::serve::{HttpSetup, KafkaSetup, Setup};
use ringmain_shard::encryption::MasterKeys;
use ringmain_tests::http_client::Http;
use ringmain_wire::kafka::ErrorCode;

use super::cluster::{Cluster, read, wait};
use super::tier::{create, files, try_delete_records};

fn hurried(mut setup: Setup) -> Setup {
    setup.upkeep.compaction_every = Duration::from_millis(50);
    setup.upkeep.erasure.delay = Duration::from_millis(500);
    setup.upkeep.erasure.delay_max = Duration::from_secs(1);
    Setup { is_upkeep_idle: false, kafka: Some(KafkaSetup::at("127.0.0.1:0".parse().unwrap())), ..setup }
}

/// Sends the records in one batch.
fn write(client: &Client, topic: &str, records: &[ProduceRecord<'_>]) {
    let producer =
        client.producer(ProducerConfig { linger: Duration::from_millis(100), ..Default::default() });
    let deliveries = Vec::from_iter(records.iter().map(|record| producer.send(topic, record).unwrap()));
    deliveries.into_iter().for_each(|delivery| _ = delivery.wait().unwrap());
}

fn files_with(directory: &Path, text: &str) -> Vec<PathBuf> {
    let is_in = |bytes: Vec<u8>| bytes.utf8_chunks().any(|chunk| chunk.valid().contains(text));
    let has_text = |path: &PathBuf| std::fs::read(path).is_ok_and(is_in);
    files(directory).into_iter().filter(has_text).collect()
}

fn delete_records(cluster: &Cluster, offset: i64) {
    let results = || [0, 1, 2].map(|node| try_delete_records(cluster.node(node), offset).0);
    wait(results, |results| results.contains(&ErrorCode::None));
}

#[test]
fn what_is_erased_leaves_all_replicas_also_one_that_was_down() {
    let mut cluster = Cluster::of_three(1, hurried).started();
    let client = cluster.client(0);
    create(&client, "cards", "");
    create(&client, "orders", "");
    create(&client, "people", "cleanup.policy=compact max.compaction.lag.ms=100 delete.retention.ms=100");
    write(&client, "cards", &[ProduceRecord::new("ERASED-CARD")]);
    write(&client, "orders", &["ERASED-ORDER", "KEPT-ORDER"].map(ProduceRecord::new));
    write(&client, "people", &[ProduceRecord::new("ERASED-VALUE").key("ERASED-KEY")]);
    for node in 0..3 {
        for text in ["ERASED-CARD", "ERASED-ORDER", "ERASED-VALUE"] {
            wait(|| files_with(cluster.directory(node), text), |files| !files.is_empty());
        }
    }
    delete_records(&cluster, 1);
    cluster.stop_node(2);
    client.purge_topic(client.delete_topic("cards").unwrap()).unwrap();
    write(&client, "people", &[ProduceRecord::tombstone("ERASED-KEY")]);
    cluster.start_node(2);
    for node in 0..3 {
        wait(|| files_with(cluster.directory(node), "ERASED"), Vec::is_empty);
        wait(|| files_with(cluster.directory(node), "KEPT-ORDER"), |files| !files.is_empty());
    }
    assert_eq!(read(&client, "orders", 0, 1), [(1, "KEPT-ORDER".to_owned())]);
}

#[test]
fn an_encrypted_batch_loses_its_deleted_records_and_keeps_the_others() {
    let with_key = |setup| Setup { master_keys: MasterKeys::new(&[[1; 32]]), ..hurried(setup) };
    let cluster = Cluster::of_three(1, with_key).started();
    let client = cluster.client(0);
    create(&client, "orders", "encryption=on");
    write(&client, "orders", &[ProduceRecord::new(&"x".repeat(50_000)), ProduceRecord::new("kept")]);
    delete_records(&cluster, 1);
    for node in 0..3 {
        let segments = || {
            let files = files(&cluster.directory(node).join("partitions")).into_iter();
            let rewritten = files.filter(|path| path.to_string_lossy().ends_with(".1.log"));
            Vec::from_iter(rewritten.filter_map(|path| Some(path.metadata().ok()?.len())))
        };
        wait(segments, |sizes| sizes == &[4_096]);
    }
    assert_eq!(read(&client, "orders", 0, 1), [(1, "kept".to_owned())]);
}

#[test]
fn a_corrupt_wal_that_is_kept_fails_health_until_it_is_deleted() {
    let data = super::directory();
    let start = || {
        let mut setup = Setup {
            http: Some(HttpSetup::at(([127, 0, 0, 1], 0).into())),
            ..Setup::small(data.path().to_owned(), 1)
        };
        setup.upkeep.erasure.within = Duration::from_secs(5);
        setup.start().unwrap()
    };
    let node = start();
    let client = Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap();
    create(&client, "cards", "");
    // Corruption in the last write is indistinguishable from a torn write.
    for value in ["ERASED-CARD", "corrupted", "later", "last"] {
        write(&client, "cards", &[ProduceRecord::new(value)]);
    }
    let logs = data.path().join("logs");
    let written =
        Vec::from_iter(files(data.path()).into_iter().map(|path| (std::fs::read(&path).unwrap(), path)));
    node.stop().unwrap();
    // Return to the files of a crash, whose WAL is still needed.
    files(data.path()).iter().for_each(|path| std::fs::remove_file(path).unwrap());
    for (mut bytes, path) in written {
        if let Some(position) = bytes.windows(9).position(|it| it == b"corrupted") {
            bytes[position] ^= 1;
        }
        std::fs::write(path, bytes).unwrap();
    }

    let node = start();
    let client = Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap();
    client.purge_topic(client.delete_topic("cards").unwrap()).unwrap();
    let http = Http::at(node.http().unwrap());
    let problems = || http.get("/v1/cluster/health").json()["problems"].to_string();
    wait(problems, |problems| problems.contains("erased records may remain"));
    assert!(!files_with(&logs, "ERASED-CARD").is_empty());
    let metrics = http.get("/metrics");
    assert!(
        metrics
            .text()
            .lines()
            .any(|it| it.starts_with("ringmain_erasure_overdue_log_files") && !it.ends_with(" 0"))
    );
    let is_of_first_run =
        |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with("0000000001-");
    files(&logs).into_iter().filter(is_of_first_run).for_each(|path| std::fs::remove_file(path).unwrap());
    wait(problems, |problems| problems == "[]");
    node.stop().unwrap();
    start().stop().unwrap();
}
