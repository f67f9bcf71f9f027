//! Runs `mirror reverse` and `dr drill` between two nodes.

use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ConfigEntry, CreateTopicRequest, ProduceRecord, ProducerConfig, Start};
use ringmain_server::serve::{Beside, KafkaSetup, Setup};
use ringmain_tests::wait::wait_until;
use ringmain_wire::ids::PartitionIndex;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{client_of, consume, directory, produce, ringmain};

/// A cluster of one node. Commands run in `files`.
struct Site {
    client: Client,
    node: Beside,
    files: TempDir,
}

impl Site {
    fn start() -> Self {
        let files = directory();
        let setup = Setup {
            kafka: Some(KafkaSetup::at(([127, 0, 0, 1], 0).into())),
            ..Setup::small(files.path().join("data"), 1)
        };
        let node = setup.start().unwrap();
        Self { client: client_of(&node), node, files }
    }

    fn address(&self) -> String {
        self.node.native().to_string()
    }

    fn output(&self, line: &str, more: &[&str]) -> Output {
        let mut command = ringmain(line);
        command.current_dir(&self.files).args(more);
        command.args(["--format", "json", "--broker", &self.address()]).output().unwrap()
    }

    fn run(&self, line: &str) -> Value {
        let output = self.output(line, &[]);
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Runs a command that must fail, and returns its error code.
    fn refusal(&self, line: &str) -> Value {
        let output = self.output(line, &[]);
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        let error = str::from_utf8(&output.stderr).unwrap().lines().last().unwrap();
        serde_json::from_str::<Value>(error).unwrap()["code"].take()
    }

    fn send(&self, topic: &str, partition: u32, value: &[u8]) -> bool {
        let producer = self.client.producer(ProducerConfig::default());
        let record = ProduceRecord::new(value).partition(PartitionIndex(partition));
        producer.send(topic, &record).and_then(|pending| pending.wait()).is_ok()
    }

    fn wait_for_orders(&self, count: i64) {
        let end = |index| {
            client_of(&self.node).offset_of("orders", PartitionIndex(index), Start::End).map(|it| it.get())
        };
        eventually(|| (0..4).map(end).sum::<Result<i64, _>>().is_ok_and(|sum| sum == count));
    }

    fn topics(&self) -> Vec<String> {
        self.client.list_topics(false).unwrap().into_iter().map(|topic| topic.name).collect()
    }

    fn stop(self) {
        drop(self.client);
        self.node.stop().unwrap();
    }
}

#[track_caller]
fn eventually(condition: impl FnMut() -> bool) {
    assert!(wait_until(Duration::from_secs(120), condition), "timed out");
}

/// Returns a primary with 40 orders, a group and an empty topic, and a standby that has copied them.
fn mirrored() -> (Site, Site) {
    let (east, west) = (Site::start(), Site::start());
    for topic in ["orders", "quiet"] {
        // The records are dated 1970, so the default retention would delete them during a slow test.
        let configs = vec![ConfigEntry { key: "retention.ms".into(), value: "-1".into() }];
        east.client
            .create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new(topic, 4) })
            .unwrap();
    }
    produce(&east.client, "orders", 0..40);
    assert!(east.output("topic consume orders --group billing --count 40", &[]).status.success());
    west.run(&format!("mirror create dr --from kafka://{}", east.node.kafka().unwrap()));
    west.wait_for_orders(40);
    eventually(|| west.client.group_lag("billing").is_ok_and(|lag| lag.len() == 4));
    (east, west)
}

/// Forces the promotion, and makes the topics of the old primary writable again, like one that the promoted cluster cannot reach.
fn promote_unnoticed(east: &Site, west: &Site) {
    west.run("mirror promote dr --force");
    eventually(|| {
        !String::from_utf8_lossy(&west.output("mirror status", &[]).stdout).contains("not read-only yet")
    });
    for topic in ["orders", "quiet"] {
        east.run(&format!("topic alter {topic} --unset read.only"));
    }
}

/// Returns the flags for a reversal. A single node advertises no fixed Kafka address.
fn route(old: &Site, new: &Site) -> String {
    format!("--to {} --from kafka://{}", old.address(), new.node.kafka().unwrap())
}

fn actions(reversed: &Value) -> Vec<&str> {
    reversed["topics"].as_array().unwrap().iter().map(|topic| topic["action"].as_str().unwrap()).collect()
}

fn step<'a>(report: &'a Value, id: &str) -> &'a Value {
    report["steps"].as_array().unwrap().iter().find(|step| step["id"] == id).unwrap()
}

#[test]
fn after_a_planned_promotion_topics_are_adopted() {
    let (east, west) = mirrored();
    let reverse = format!("mirror reverse dr {}", route(&east, &west));
    assert_eq!(west.refusal(&reverse), "not_promoted");
    west.run("mirror promote dr");
    produce(&west.client, "orders", 40..60);
    assert_eq!(west.refusal(&format!("mirror reverse dr --to {}", west.address())), "same_cluster");
    let other = Site::start();
    for wrong in [route(&east, &east), route(&other, &west)] {
        assert_eq!(west.refusal(&format!("mirror reverse dr {wrong}")), "other_cluster");
    }
    other.stop();
    assert_eq!(actions(&west.run(&reverse)), ["adopted", "adopted"]);
    east.run("mirror promote dr");
    produce(&east.client, "orders", 60..80);
    assert_eq!(consume(&east.client, "orders", 80)[1], (1..80).step_by(4).collect::<Vec<_>>());
    assert!(east.client.list_deleted_topics().unwrap().is_empty() && !west.send("orders", 0, b"late"));
    east.stop();
    west.stop();
}

#[test]
fn acls_that_are_not_in_force_survive_a_reversal() {
    let (east, west) = mirrored();
    for site in [&east, &west] {
        site.run("acl allow --user ann --operation read --topic orders");
    }
    east.run("acl deny --user eve --operation read --topic orders");
    east.run("acl allow --user bob --operation read --topic orders");
    west.run("mirror promote dr");
    west.run(&format!("mirror reverse dr {}", route(&east, &west)));
    let listed = east.run("acl list").to_string();
    assert!(listed.contains("eve") && listed.contains("bob"), "{listed}");
    east.stop();
    west.stop();
}

#[test]
fn after_a_forced_promotion_the_gap_is_saved() {
    let (east, west) = mirrored();
    promote_unnoticed(&east, &west);
    east.client.add_partitions("orders", 5).unwrap();
    let late = client_of(&east.node).producer(ProducerConfig::default());
    for (partition, value) in [(1, &b"\xff\n"[..]), (1, b"b"), (4, b"c")] {
        let record = ProduceRecord::new(value).partition(PartitionIndex(partition));
        late.send("orders", &record).unwrap().wait().unwrap();
    }
    produce(&west.client, "orders", 40..60);
    let reverse = format!("mirror reverse dr {} --save-to", route(&east, &west));
    std::fs::write(west.files.path().join("file"), "").unwrap();
    assert_eq!(west.refusal(&format!("{reverse} file")), "cannot_save");
    assert_eq!(east.topics(), ["orders", "quiet"]);
    assert!(!east.send("quiet", 0, b"late"));

    let reversed = west.run(&format!("{reverse} gap"));
    assert_eq!(actions(&reversed), ["replaced", "adopted"]);
    let gaps = reversed["topics"][0]["gaps"].as_array().unwrap().iter().map(|gap| {
        let saved = std::fs::read_to_string(gap["file"].as_str().unwrap()).unwrap();
        let values: Vec<_> =
            saved.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()["value"].take()).collect();
        json!([gap["partition"], gap["from_offset"], gap["to_offset"], gap["records"], values])
    });
    let expected = [json!([1, 10, 12, 2, [{ "base64": "/wo=" }, "b"]]), json!([4, 0, 1, 1, ["c"]])];
    assert_eq!(gaps.collect::<Vec<_>>(), expected);
    east.run("mirror promote dr");
    assert_eq!(consume(&client_of(&east.node), "orders", 60), consume(&west.client, "orders", 60));
    east.stop();
    west.stop();
}

#[test]
fn reversing_waits_for_an_open_transaction() {
    let (east, west) = mirrored();
    promote_unnoticed(&east, &west);
    let mut producer =
        east.client.transactional_producer("t", Duration::from_secs(600), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("orders", &ProduceRecord::new("late")).unwrap();
    transaction.flush().unwrap();
    let reverse = format!("mirror reverse dr {}", route(&east, &west));
    assert_eq!(west.refusal(&format!("{reverse} --timeout 2")), "timed_out");
    transaction.commit().unwrap();
    assert_eq!(west.run(&reverse)["topics"][0]["gaps"][0]["records"], 1);
    east.stop();
    west.stop();
}

#[test]
fn a_repeated_reversal_leaves_the_reverse_mirrors_topics_alone() {
    let (east, west) = mirrored();
    west.run("mirror promote dr --force");
    produce(&west.client, "orders", 40..60);
    // An earlier attempt has replaced one topic and created the mirror, but has not adopted the other topic.
    east.client.delete_topic("orders").unwrap();
    east.output(&format!("mirror create dr --from kafka://{}", west.node.kafka().unwrap()), &[]);
    east.wait_for_orders(60);
    let id = east.client.describe_topic("orders").unwrap().id;
    assert_eq!(actions(&west.run(&format!("mirror reverse dr {}", route(&east, &west)))), ["adopted"]);
    assert_eq!(east.client.describe_topic("orders").unwrap().id, id);
    assert_eq!(west.run("mirror status")["mirrors"], json!([]));
    east.stop();
    west.stop();
}

#[test]
fn a_recreated_topic_is_not_adopted() {
    let (east, west) = mirrored();
    promote_unnoticed(&east, &west);
    east.client.delete_topic("orders").unwrap();
    east.client.create_topic(CreateTopicRequest::new("orders", 4)).unwrap();
    produce(&client_of(&east.node), "orders", 100..140);
    let reverse = format!("mirror reverse dr {}", route(&east, &west));
    let settings = || east.client.describe_topic("quiet").unwrap().configs;
    let before = settings();
    assert_eq!(west.refusal(&reverse), "diverged");
    assert_eq!(settings(), before, "nothing has changed");
    let reversed = west.run(&format!("{reverse} --replace-diverged"));
    let gap = &reversed["topics"][0]["gaps"][3];
    assert_eq!(json!([gap["diverged"], gap["from_offset"], gap["records"]]), json!([true, 0, 10]));
    east.stop();
    west.stop();
}

#[test]
fn a_drill_leaves_nothing_behind_even_if_it_fails_or_is_interrupted() {
    let (east, west) = mirrored();
    let report = west.run("dr drill dr --since 5200w --sample 200ms --report drill.html");
    assert_eq!(step(&report, "counts")["detail"], "40 records on both sides");
    for (id, result) in
        [("offsets", "passed"), ("samples", "passed"), ("rto", "passed"), ("switch", "not_measured")]
    {
        assert_eq!(step(&report, id)["result"], result, "{report}");
    }
    for id in ["rates", "detect", "resume", "rates_after"] {
        assert_eq!(step(&report, id)["result"], "passed", "{report}");
    }
    let page = std::fs::read_to_string(west.files.path().join("drill.html")).unwrap();
    assert!(page.contains("1000 produced, 1000 consumed"));
    for (command, detail) in [("exit 3", "exit status: 3"), ("kill -INT $PPID; sleep 60", "interrupted")] {
        let output = west.output("dr drill dr --sample 200ms --on-switch", &[command]);
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(step(&report, "switch")["detail"].as_str().unwrap().ends_with(detail), "{report}");
        assert_eq!(step(&report, "clean_up")["result"], "passed");
    }
    assert_eq!(west.topics(), ["orders", "quiet"]);
    assert!(west.client.list_deleted_topics().unwrap().is_empty());
    assert!(!west.run("group list").to_string().contains("drill"));
    assert_eq!(west.run("mirror status")["mirrors"].as_array().unwrap().len(), 1);
    produce(&east.client, "orders", 40..44);
    west.wait_for_orders(44);
    east.stop();
    west.stop();
}

#[test]
fn a_drill_for_real_ends_where_it_began() {
    let (east, west) = mirrored();
    let drill = format!("dr drill dr --for-real --since 5200w --sample 200ms {}", route(&east, &west));
    assert_eq!(west.refusal(&drill), "not_accepted");
    let cluster = west.run("cluster info")["cluster_id"].take();
    let more =
        ["--cluster", cluster.as_str().unwrap(), "--on-switch", "echo $RINGMAIN_DRILL_TARGET >>targets"];
    let output = west.output(&drill, &more);
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["rpo"], json!({ "records": 0, "ms": 0 }));
    assert_eq!(std::fs::read_to_string(west.files.path().join("targets")).unwrap(), "standby\nprimary\n");
    assert_eq!([east.topics(), west.topics()], [["orders", "quiet"]; 2]);
    produce(&east.client, "orders", 40..60);
    west.wait_for_orders(60);
    assert_eq!(consume(&west.client, "orders", 60), consume(&east.client, "orders", 60));
    assert!(!west.send("orders", 0, b"late"));
    east.stop();
    west.stop();
}

#[test]
fn a_drill_for_real_measures_the_traffic_and_fails_if_that_does_not_follow() {
    let (east, west) = mirrored();
    let (cluster, target) = (west.run("cluster info")["cluster_id"].take(), west.files.path().join("target"));
    let drill = format!("dr drill dr --for-real --sample 2s --wait 15s {}", route(&east, &west));
    let is_done = AtomicBool::new(false);
    let write = || {
        eventually(|| {
            let is_switched = std::fs::read_to_string(&target).is_ok_and(|target| target == "standby\n");
            let site = if is_switched { &west } else { &east };
            site.send("orders", 0, b"order");
            is_done.swap(false, Ordering::SeqCst)
        });
    };
    for (command, result) in [("echo $RINGMAIN_DRILL_TARGET >target", "passed"), ("true", "failed")] {
        let output = std::thread::scope(|scope| {
            scope.spawn(write);
            let output =
                west.output(&drill, &["--cluster", cluster.as_str().unwrap(), "--on-switch", command]);
            is_done.store(true, Ordering::SeqCst);
            output
        });
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(!step(&report, "rates")["detail"].as_str().unwrap().starts_with("0.0 "), "{report}");
        assert_eq!(
            [&step(&report, "resume")["result"], &step(&report, "watch")["result"]],
            [result, "passed"],
            "{report}"
        );
    }
    east.stop();
    west.stop();
}
