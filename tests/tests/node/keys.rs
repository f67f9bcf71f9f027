//! Conditional appends, lookups and schedules, and where they meet other features.

use std::time::Duration;

use ringmain_client::{ClientError, Expect, Offset, ProduceRecord, ProducerConfig, TimestampMs};
use ringmain_tests::http_client::HttpResponse;
use serde_json::json;

use super::cluster::{Cluster, read, wait};
use super::copies::{self, assert_denied, mirror_of};
use super::directory;
use super::resumes::create;
use super::served::Served;

const KEYED: &str = "--config key.index=true --config append.conditions=optional";

fn send(node: &Served, method: &str, path: &str, header: (&str, &str), body: &str) -> HttpResponse {
    let headers = [("authorization", "Basic cm9vdDpwZW5jaWw="), header];
    node.http().send(method, &format!("/v1/topics/{path}"), &headers, body.as_bytes())
}

fn wait_for_output(node: &Served, line: &str, part: &str) {
    wait(|| node.run_as("root", line).unwrap_or_else(|error| error), |output| output.contains(part));
}

#[test]
fn every_node_serves_keys_and_the_next_leader_loads_them() {
    let mut cluster = Cluster::start();
    create(&cluster, "accounts", "1:2:3", "key.index=true append.conditions=required");
    create(&cluster, "mails", "2:3:1", "");
    create(&cluster, "later", "1:2:3", "schedule.target=mails");
    let client = cluster.client(1);
    let events = ["opened", "paid"].map(|value| ProduceRecord::new(value).key("ann"));
    assert_eq!(client.append_if("accounts", &events, Expect::KeyAbsent).unwrap().offset, Some(Offset(1)));
    for (expect, current) in
        [(Expect::KeyAbsent, 1), (Expect::KeyOffset(Offset(0)), 1), (Expect::Offset(Offset(1)), 2)]
    {
        assert_eq!(
            client.append_if("accounts", &events, expect),
            Err(ClientError::Conflict { current: Some(Offset(current)) })
        );
    }
    assert!(
        client
            .append_if("mails", &events, Expect::Offset(Offset(0)))
            .unwrap_err()
            .to_string()
            .contains("append.conditions")
    );
    assert!(
        client
            .schedule("mails", &events[0], TimestampMs(0))
            .unwrap_err()
            .to_string()
            .contains("schedule.target")
    );

    let mut producer =
        client.transactional_producer("t", Duration::from_secs(60), ProducerConfig::default()).unwrap();
    for (value, commits) in [("aborted", false), ("committed", true)] {
        let mut transaction = producer.begin().unwrap();
        let headers =
            [(&b"ringmain.expect.key.offset"[..], Some(&b"1"[..])), (b"ringmain.deliver.at", Some(b"0"))];
        for topic in ["accounts", "later"] {
            transaction.send(topic, &ProduceRecord::new(value).key("ann").headers(&headers)).unwrap();
        }
        transaction.flush().unwrap();
        assert_eq!(client.get("accounts", "ann").unwrap().unwrap().offset, Offset(1));
        assert!(matches!(
            client.append_if("accounts", &events, Expect::KeyOffset(Offset(1))),
            Err(ClientError::Conflict { .. })
        ));
        if commits { transaction.commit() } else { transaction.abort() }.unwrap();
    }
    assert_eq!(read(&client, "mails", 0, 1), [(0, "committed".to_owned())]);
    wait(|| client.get("accounts", "ann").unwrap().unwrap().offset, |&offset| offset == Offset(4));
    cluster.stop_node(0);
    for node in [1, 2] {
        assert_eq!(cluster.client(node).get("accounts", "ann").unwrap().unwrap().value.unwrap(), "committed");
    }
    client.append_if("accounts", &[ProduceRecord::tombstone("ann")], Expect::KeyOffset(Offset(4))).unwrap();
    assert_eq!(client.get("accounts", "ann"), Ok(None));
}

#[test]
fn entity_tags_survive_a_kill_and_only_readers_learn_the_current_one() {
    let mut node = copies::start("");
    node.run(&format!(
        "topic create accounts --partitions 3 {KEYED}\nacl deny --user ann --operation read --topic accounts"
    ));
    let path = "accounts/keys/a%2F%FF";
    assert_eq!(send(&node, "PUT", path, ("if-none-match", "*"), "100").header("etag"), Some("\"0\""));
    node.restart("--key-index-memory 100");
    let conflict = send(&node, "PUT", path, ("if-none-match", "*"), "200");
    assert_eq!((conflict.status, &conflict.json()["current_offset"]), (412, &json!(0)));
    assert_eq!(send(&node, "PUT", path, ("if-match", "soon"), "90").status, 400);
    assert_eq!(send(&node, "PUT", path, ("if-match", "\"0\""), "90").status, 200);
    assert_eq!(send(&node, "PUT", path, ("idempotency-key", "k"), "80").status, 400);
    assert_eq!(
        send(&node, "POST", "accounts/messages", ("if-match", "\"0\""), r#"{"value": "80"}"#).status,
        400
    );
    let found = send(&node, "GET", path, ("accept", "application/octet-stream"), "");
    assert_eq!((found.text(), found.header("etag")), ("90", Some("\"1\"")));
    assert_eq!(send(&node, "DELETE", path, ("if-match", "\"1\""), "").status, 200);
    assert_eq!(send(&node, "GET", path, ("accept", "*/*"), "").json()["code"], "key_not_found");

    let create = "topic produce accounts password -k b --expect-key-offset -1";
    node.run_as("ann", create).unwrap();
    let [hidden, shown] = ["ann", "root"].map(|user| node.run_as(user, create).unwrap_err());
    assert!(
        hidden.contains("conflict") && !hidden.contains("current") && shown.contains("current"),
        "{hidden} {shown}"
    );
    assert_denied(&node, "ann", "topic get accounts b");
    assert!(node.run("topic get accounts b").contains("pencil"));
    assert!(
        node.run_as("root", "topic add-partitions accounts --partitions 4")
            .unwrap_err()
            .contains("key index")
    );

    let full = (0..20)
        .find_map(|key| node.run_as("root", &format!("topic produce accounts password -k {key}")).err());
    assert!(full.unwrap().contains("--key-index-memory") && node.run_as("root", "cluster health").is_err());
    node.run("topic produce accounts password -k b");
}

#[test]
fn schedules_need_the_rights_of_their_target_and_wait_for_it() {
    let node = copies::start("");
    assert_denied(&node, "ann", "topic alter payroll --set schedule.target=mails");
    assert_denied(&node, "bob", "topic create copy.later --config schedule.target=mails");
    node.run("topic create copy.later --config schedule.target=mails");
    node.wait_for_line(&["changed:", "schedule.target=\"mails\""]);
    assert_denied(&node, "bob", "topic produce copy.later password -k a --deliver-at +0s");
    assert!(
        node.run_as("root", "topic create chain --config schedule.target=copy.later")
            .unwrap_err()
            .contains("itself")
    );
    node.post("copy.later", &json!({ "key": "a", "value": "remind", "deliver_at": "+0s", "headers": { "ringmain.deliver.key": "ann" } }));
    wait_for_output(&node, "topic describe copy.later", "does not exist");
    wait(|| node.run_as("root", "cluster health"), Result::is_err).unwrap_err();
    node.run("topic create mails");
    let record: serde_json::Value =
        serde_json::from_str(&node.run("topic consume mails -n 1 --format json")).unwrap();
    assert_eq!(record["key"], "ann");
    let timestamp = node.run("topic consume copy.later -n 1 -f %T");
    assert_eq!(
        record["headers"],
        json!([{ "name": "ringmain.scheduled.timestamp", "value": timestamp.trim() }, { "name": "ringmain.scheduled.from", "value": "copy.later/0/0" }])
    );
    wait_for_output(&node, "topic get copy.later a", "has no key");
    assert!(
        node.run_as("root", "topic alter mails --set append.conditions=required")
            .unwrap_err()
            .contains("delivered to")
    );
}

#[test]
fn of_the_copies_of_a_schedule_topic_only_a_promoted_mirror_delivers() {
    let bucket = directory();
    let source = Served::start(&format!("--tier file://{}", bucket.path().display()));
    source.run("topic create later --config schedule.target=mails\ntopic produce later password -k a --deliver-at +0s");
    source.run("topic alter later --set read.only=true\ntopic create mails");
    let standby = Served::start("");
    standby.run(&format!("{} --prefix eu.", mirror_of(&source)));
    wait_for_output(&standby, "topic get eu.later a", "pencil");
    assert_eq!(standby.run("topic consume eu.mails -e"), "");
    standby.run("mirror promote m --force");
    wait_for_output(&standby, "topic consume eu.mails -e", "pencil");

    wait(|| source.run_as("root", "backup now"), Result::is_ok).unwrap();
    source.run("backup restore later --as restored\ntopic delete later\ntopic undelete later --as undeleted");
    for copy in ["restored", "undeleted"] {
        let description = source.run(&format!("topic describe {copy}"));
        assert!(!description.contains("schedule.target") && description.contains("compact"), "{description}");
        assert!(source.run(&format!("topic get {copy} a")).contains("pencil"));
    }
    assert_eq!(source.run("topic consume mails -e"), "");
}

#[test]
fn a_damaged_partition_returns_no_superseded_record() {
    let mut node = Served::start("");
    node.run(&format!("topic create accounts {KEYED}"));
    for value in ["old", "DAMAGED", "new", "newer"] {
        node.post("accounts", &json!({ "key": "a", "value": value }));
    }
    wait_for_output(&node, "topic get accounts a", "newer");
    node.restart_after("export LC_ALL=C; grep -rl DAMAGED . | xargs sed -i s/DAMAGED/damaged/", "");
    assert!(node.run_as("root", "topic get accounts a").unwrap_err().contains("is damaged"));
}

#[test]
fn a_full_index_takes_due_schedules() {
    let node = Served::start("--key-index-memory 1000");
    node.run("topic create later --config schedule.target=accounts");
    node.run(&format!("topic create accounts --partitions 2 {KEYED}"));
    node.run("topic produce later password -k a --deliver-at +1h");
    // On both shards.
    let statuses = (0..100)
        .map(|key| send(&node, "PUT", &format!("accounts/keys/{key}"), ("accept", "*/*"), "1").status);
    assert!(Vec::from_iter(statuses).ends_with(&[400; 20]));
    node.run("topic produce later password -k a --deliver-at +0s");
    wait_for_output(&node, "topic get accounts a", "pencil");
}

#[test]
fn a_file_neither_moves_indexed_keys_nor_silently_stops_schedules() {
    let node = copies::start("");
    let apply = |topic| {
        std::fs::write(node.files.path().join("file"), format!("[[topics]]\n{topic}")).unwrap();
        String::from_utf8(
            node.command("apply file --user root --password-file password")
                .output()
                .map(|it| [it.stdout, it.stderr].concat())
                .unwrap(),
        )
        .unwrap()
    };
    assert!(
        apply("name = 'payroll'\npartitions = 2\nconfig = { 'key.index' = true }")
            .contains("cannot be raised")
    );
    assert!(
        apply("name = 'later'\nconfig = { 'schedule.target' = 'typo' }")
            .contains("would deliver no schedule")
    );
}

#[test]
fn an_index_names_the_master_key_that_it_lacks() {
    let mut node = Served::start("");
    node.restart_after("head -c 32 /dev/urandom | base64 > key", "--master-key-file key");
    node.run(&format!(
        "topic create accounts {KEYED} --config encryption=on\ntopic produce accounts password -k ann"
    ));
    node.restart("");
    wait_for_output(&node, "topic describe accounts", "lacks its master key");
}

#[test]
fn a_copy_by_hand_drops_neither_conditions_nor_schedules_silently() {
    let node = Served::start("");
    node.run("topic create mails\ntopic create later --partitions 2");
    std::fs::write(node.files.path().join("file"), r#"{"key": "a", "value": "b", "expect_key_offset": -1}"#)
        .unwrap();
    assert!(
        node.run_as("root", "topic produce mails file --input json")
            .unwrap_err()
            .contains("--expect-key-offset")
    );
    let schedule = json!({ "key": "a", "value": "b", "headers": { "ringmain.deliver.at": "0" } });
    std::fs::write(node.files.path().join("file"), schedule.to_string()).unwrap();
    node.run("topic produce later file --input json -p 0\ntopic produce later file --input json -p 1");
    node.run("topic alter later --set schedule.target=mails");
    wait_for_output(&node, "topic describe later", "outside their key's partition");
    node.run("topic alter later --unset schedule.target --unset key.index");
    assert!(!node.run("topic describe later").contains("key.index=true"));
}

#[test]
fn a_copy_into_an_index_does_not_merge_the_records_of_a_key_from_two_partitions() {
    let node = Served::start("");
    node.run(&format!("topic create accounts --partitions 2 {KEYED}"));
    let copy = |partitions: [u32; 2]| {
        let lines = partitions.map(|it| json!({ "key": "ann", "value": "1", "partition": it }).to_string());
        std::fs::write(node.files.path().join("file"), lines.join("\n")).unwrap();
        node.run_as("root", "topic produce accounts file --input json")
    };
    copy([5, 5]).unwrap();
    let error = copy([0, 1]).unwrap_err();
    assert!(error.contains("the key of line 2 has records in partitions 0 and 1"), "{error}");
}
