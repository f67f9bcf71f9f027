//! Conditional appends, lookups and schedules, and where they meet other features.

use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    AlterTopicRequest, ClientError, ConfigEntry, CreateTopicRequest, Delivered, Expect, Offset,
    ProduceRecord, ProducerConfig, TimestampMs,
};
use ringmain_tests::http_client::HttpResponse;
use ringmain_wire::conditions::{DELIVER_AT, EXPECT_KEY_OFFSET, Header};
use ringmain_wire::partitioner::partition_for_key;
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

fn tag_of(response: &HttpResponse) -> String {
    assert_eq!(response.status, 200, "{}", response.text());
    response.header("etag").unwrap().to_owned()
}

/// Produces a record with the key `ann`, as a client does that knows nothing of its headers.
fn forward(client: &Client, topic: &str, headers: &[Header<'_>]) -> Result<Delivered, ClientError> {
    let producer = client.producer(ProducerConfig::default());
    producer.send(topic, &ProduceRecord::new("1").key("ann").headers(headers))?.wait()
}

/// Returns a key of the first or second of two partitions.
fn key_of_partition(index: u32) -> String {
    (0..100)
        .map(|it| format!("user-{it}"))
        .find(|it| partition_for_key(it.as_bytes(), 2).get() == index)
        .unwrap()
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
        for (topic, header) in ["accounts", "later"].into_iter().zip(headers) {
            transaction.send(topic, &ProduceRecord::new(value).key("ann").headers(&[header])).unwrap();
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
    let first = tag_of(&send(&node, "PUT", path, ("if-none-match", "*"), "100"));
    node.restart("--key-index-memory 100");
    let conflict = send(&node, "PUT", path, ("if-none-match", "*"), "200");
    assert_eq!((conflict.status, &conflict.json()["current_offset"]), (412, &json!(0)));
    assert_eq!(send(&node, "PUT", path, ("if-match", "soon"), "90").status, 400);
    let second = tag_of(&send(&node, "PUT", path, ("if-match", &first), "90"));
    assert_eq!(send(&node, "PUT", path, ("idempotency-key", "k"), "80").status, 400);
    assert_eq!(
        send(&node, "POST", "accounts/messages", ("if-match", "\"0\""), r#"{"value": "80"}"#).status,
        400
    );
    let found = send(&node, "GET", path, ("accept", "application/octet-stream"), "");
    assert_eq!((found.text(), found.header("etag")), ("90", Some(&*second)));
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
    let headers = json!([{ "name": EXPECT_KEY_OFFSET, "value": "-1" }]);
    let mut line = json!({ "key": "a", "value": "b", "partition": 0, "timestamp_ms": 1, "headers": headers });
    std::fs::write(node.files.path().join("file"), line.to_string()).unwrap();
    assert!(
        node.run_as("root", "topic produce mails file --input json").unwrap_err().contains("has a condition")
    );
    // Release 0.4.0 exports a stored record with its condition.
    (line["topic"], line["offset"]) = (json!("accounts"), json!(0));
    std::fs::write(node.files.path().join("file"), line.to_string()).unwrap();
    node.run("topic produce mails file --input json");
    let schedule = json!({ "key": "a", "value": "b", "headers": { "ringmain.deliver.at": "0" } });
    std::fs::write(node.files.path().join("file"), schedule.to_string()).unwrap();
    assert!(
        node.run_as("root", "topic produce later file --input json").unwrap_err().contains("schedule.target")
    );
    let mut stored = schedule;
    stored["headers"]["ringmain.scheduled.at"] = json!("0");
    std::fs::write(node.files.path().join("file"), stored.to_string()).unwrap();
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

#[test]
fn no_partition_answers_for_its_keys_while_another_has_misplaced_ones() {
    let mut node = Served::start("");
    node.run("topic create placed --partitions 2\ntopic create grown\ntopic create hashed --partitions 2");
    let key = key_of_partition(1);
    for (topic, partition) in [("placed", 1), ("grown", 0), ("hashed", 0)] {
        node.post(topic, &json!({ "key": key, "value": "100", "partition": partition }));
    }
    node.run("topic add-partitions grown --partitions 2");
    for topic in ["placed", "grown", "hashed"] {
        node.run(&format!("topic alter {topic} --set key.index=true --set append.conditions=optional"));
    }
    for _ in 0..2 {
        for topic in ["grown", "hashed"] {
            let path = format!("{topic}/keys/{key}");
            for (method, header) in [("GET", ("accept", "*/*")), ("PUT", ("if-none-match", "*"))] {
                let response = send(&node, method, &path, header, "");
                assert!(response.text().contains("outside their key's partition"), "{}", response.text());
            }
            assert_eq!(node.run(&format!("topic consume {topic} -e")), "100\n");
        }
        assert!(node.run_as("root", "cluster health").unwrap_err().contains("key index"));
        assert!(node.run(&format!("topic get placed {key}")).contains("100"));
        assert_eq!(
            send(&node, "PUT", &format!("placed/keys/{key}"), ("if-none-match", "*"), "0").status,
            412
        );
        node.restart("");
    }
}

#[test]
fn a_lost_partition_stops_no_lookup_in_the_others() {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    let entry = |key: &str, value: &str| ConfigEntry { key: key.to_owned(), value: value.to_owned() };
    let configs = vec![entry("replica.assignment", "1,3"), entry("key.index", "true")];
    client.create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new("accounts", 2) }).unwrap();
    let configs = vec![entry("replica.assignment", "1,3"), entry("append.conditions", "optional")];
    client.create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new("unchecked", 2) }).unwrap();
    let key = key_of_partition(0);
    cluster.stop_node(2);
    assert_eq!(client.get("accounts", &key), Ok(None));

    // The lost partition of a topic that gets its index now may have any key.
    let alter = AlterTopicRequest {
        name: "unchecked".to_owned(),
        set: vec![entry("key.index", "true")],
        unset: Vec::new(),
    };
    wait(|| client.alter_topic(alter.clone()), Result::is_ok).unwrap();
    let record = [ProduceRecord::new("1").key(&key)];
    let errors = [
        client.get("unchecked", &key).unwrap_err(),
        client.append_if("unchecked", &record, Expect::KeyAbsent).unwrap_err(),
    ];
    assert!(errors.iter().all(|error| error.to_string().contains("unchecked/1")), "{errors:?}");
    client.append_if("unchecked", &record, Expect::Offset(Offset(0))).unwrap();
    client.append_if("unchecked", &record, Expect::KeyOffset(Offset(0))).unwrap();
    assert_eq!(client.get("unchecked", &key).unwrap().unwrap().offset, Offset(1));
}

#[test]
fn headers_that_a_topic_would_ignore_are_rejected_but_stored_records_can_be_forwarded() {
    let cluster = Cluster::start();
    create(&cluster, "accounts", "1:2:3", "key.index=true append.conditions=optional");
    create(&cluster, "later", "1:2:3", "schedule.target=mails");
    create(&cluster, "mails", "2:3:1", "");
    let client = cluster.client(0);
    for (topic, name, value, setting) in [
        ("accounts", EXPECT_KEY_OFFSET, "-1", "append.conditions"),
        ("later", DELIVER_AT, "9000-01-01T00:00:00Z", "schedule.target"),
    ] {
        let header = (name.as_bytes(), Some(value.as_bytes()));
        assert!(forward(&client, "mails", &[header]).unwrap_err().to_string().contains(setting));
        forward(&client, topic, &[header]).unwrap();
        let stored = client.get(topic, "ann").unwrap().unwrap();
        let mut headers =
            Vec::from_iter(stored.headers.iter().map(|(name, value)| (&name[..], value.as_deref())));
        for target in ["mails", "accounts"] {
            forward(&client, target, &headers).unwrap();
        }
        headers.push((name.as_bytes(), Some(b"0")));
        assert!(forward(&client, "mails", &headers).unwrap_err().to_string().contains(setting));
    }
    assert_eq!(read(&client, "mails", 0, 2).len(), 2);
}

#[test]
fn an_entity_tag_matches_in_a_mirror_but_not_in_a_recreated_topic() {
    let (source, standby) = (copies::start(""), Served::start(""));
    let create = format!("topic create accounts {KEYED}");
    source.run(&format!("{create}\nacl deny --user ann --operation read --topic accounts"));
    let put = |node: &Served, login: &str, tag: &str| {
        let headers = [("authorization", login), ("if-match", tag)];
        node.http().send("PUT", "/v1/topics/accounts/keys/a", &headers, b"100")
    };
    // The passwords are "pencil".
    let (root, ann) = ("Basic cm9vdDpwZW5jaWw=", "Basic YW5uOnBlbmNpbA==");
    let former = tag_of(&put(&source, root, "-1"));
    source.run(&format!("topic delete accounts\n{create}"));
    let current = tag_of(&put(&source, root, "-1"));
    for (login, shown) in [(root, json!(0)), (ann, json!(null))] {
        let conflict = put(&source, login, &former);
        assert_eq!((conflict.status, &conflict.json()["current_offset"]), (412, &shown));
    }
    let latest = tag_of(&put(&source, ann, &current));

    standby.run(&mirror_of(&source));
    wait_for_output(&standby, "topic get accounts a --format json", "\"offset\":1");
    standby.run("mirror promote m --force");
    wait(|| put(&standby, root, &latest).status, |&status| status == 200);
}

#[test]
fn an_event_id_skips_no_record_of_a_recreated_topic() {
    let node = Served::start("");
    let (path, login) = ("/v1/topics/orders/messages", ("authorization", "Basic cm9vdDpwZW5jaWw="));
    node.run("topic create orders");
    node.produce("orders", "former");
    let (id, _) = node.http().follow(&format!("{path}?offset=start"), &[login]).next_event();
    node.run("topic delete orders\ntopic create orders\ntopic produce orders password");
    node.produce("orders", "second");
    let resumed = node.http().follow(path, &[login, ("last-event-id", &id)]).next_event();
    let after = node.http().follow(&format!("{path}?after={id}"), &[login]).next_event();
    assert_eq!([&resumed.1["offset"], &after.1["offset"]], [0, 0]);
}

#[test]
fn records_from_before_the_upgrade_can_still_be_forwarded() {
    let mut node = Served::start("--hold-upgrade");
    node.run("topic create mails");
    let send = |node: &Served, mut line: serde_json::Value| {
        line["headers"] = json!({ DELIVER_AT: "0" });
        std::fs::write(node.files.path().join("file"), line.to_string()).unwrap();
        node.run_as("root", "topic produce mails file --input json")
    };
    send(&node, json!({ "value": "earlier" })).unwrap();
    let timestamp: i64 = node.run("topic consume mails -n 1 -f %T").trim().parse().unwrap();
    node.restart("");
    let error = wait(|| send(&node, json!({ "value": "new" })), Result::is_err).unwrap_err();
    assert!(error.contains("schedule.target"), "{error}");
    send(&node, json!({ "value": "earlier", "timestamp_ms": timestamp })).unwrap();
}
