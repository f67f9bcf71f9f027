//! Tests queues through HTTP: receipts, the group routes and the metrics.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use ringmain_client::{ConsumerConfig, Start};
use ringmain_server::serve::{Beside, HttpSetup, Setup};
use ringmain_tests::http_client::Http;
use serde_json::{Value, json};

use super::cluster::wait;
use super::directory;

const RECEIVE: &str = "/v1/topics/mails/queues/mailers/receive";
const ACKNOWLEDGE: &str = "/v1/topics/mails/queues/mailers/acknowledge";

fn start(data_dir: &std::path::Path) -> (Beside, Http) {
    let setup = Setup {
        http: Some(HttpSetup::at(SocketAddr::from(([127, 0, 0, 1], 0)))),
        ..Setup::small(data_dir.to_owned(), 2)
    };
    let node = setup.start().expect("the node starts");
    let http = Http::at(node.http().expect("HTTP is enabled"));
    assert_eq!(http.post("/v1/topics", &json!({ "name": "mails" })).status, 201);
    (node, http)
}

fn produce(http: &Http, values: &[&str]) {
    let messages: Vec<Value> = values.iter().map(|value| json!({ "value": value })).collect();
    assert_eq!(http.post("/v1/topics/mails/messages", &json!({ "messages": messages })).status, 201);
}

fn receive(http: &Http, query: &str) -> Value {
    let response = http.send("POST", &format!("{RECEIVE}?{query}"), &[], b"");
    assert_eq!(response.status, 200, "{response:?}");
    response.json()["jobs"].take()
}

#[test]
fn a_receipt_acknowledges_only_its_own_delivery() {
    let directory = directory();
    let (node, http) = start(directory.path());
    produce(&http, &["a", "b", "c"]);
    let jobs = receive(&http, "limit=3");
    let [a, b, c] = [0, 1, 2].map(|index| &jobs[index]["receipt"]);
    assert_eq!(receive(&http, ""), json!([]));
    for invalid in [json!({}), json!({ "accept": [a, "x"] }), json!({ "accept": [a], "retry": [a] })] {
        assert_eq!(http.post(ACKNOWLEDGE, &invalid).status, 400, "{invalid}");
    }
    assert_eq!(http.post(&ACKNOWLEDGE.replace("mailers", "others"), &json!({ "accept": [a] })).status, 400);
    let confirmed = http.post(ACKNOWLEDGE, &json!({ "retry": [a], "renew": [b], "reject": [c] }));
    assert_eq!(confirmed.json(), json!({ "acknowledged": 3 }));

    let again = &receive(&http, "wait_ms=10000")[0];
    assert_eq!((&again["value"], &again["delivery_count"]), (&json!("a"), &json!(2)));
    let stale = http.post(ACKNOWLEDGE, &json!({ "accept": [a, b] }));
    let failed = &stale.json()["failed"];
    assert_eq!((stale.status, &failed[0]["receipt"], &failed[1]), (409, a, &Value::Null));
    assert_eq!(http.post(ACKNOWLEDGE, &json!({ "accept": [again["receipt"]] })).status, 200);
    assert_eq!(http.get("/v1/groups/mailers").json()["lag"], 0);
    node.stop().unwrap();
}

#[test]
fn a_wait_ends_when_its_client_leaves() {
    let directory = directory();
    let (node, _) = start(directory.path());
    let mut stream = TcpStream::connect(node.http().unwrap()).unwrap();
    write!(stream, "POST {RECEIVE}?wait_ms=30000 HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    node.stop().unwrap();
}

#[test]
fn the_group_routes_and_metrics_show_queues() {
    let directory = directory();
    let (node, http) = start(directory.path());
    produce(&http, &["a", "b", "c"]);
    for (group, to, queue) in [("mailers", "1", true), ("archivers", "0", true), ("readers", "0", false)] {
        let seek = json!({ "to": to, "topic": "mails", "queue": queue });
        assert_eq!(http.post(&format!("/v1/groups/{group}/seek"), &seek).status, 200);
    }
    let refused = http.send("POST", &RECEIVE.replace("mailers", "readers"), &[], b"");
    assert_eq!((refused.status, &refused.json()["code"]), (409, &json!("not_a_queue")));
    let commit = br#"{"partition": 0, "offset": 0}"#;
    let refused = http.send("PUT", "/v1/topics/mails/consumers/mailers/offsets", &[], commit);
    assert!(refused.text().contains("belongs to a queue"), "{refused:?}");
    let job = &receive(&http, "")[0];
    assert_eq!(job["value"], "b");
    let partition = &http.get("/v1/groups/mailers").json()["partitions"][0];
    assert_eq!(
        (&partition["queue"]["locked"], &partition["waits_since_ms"]),
        (&json!(1), &job["timestamp_ms"])
    );
    let metrics = http.get("/metrics");
    for series in [
        "ringmain_queue_lag{group=\"mailers\",partition=\"0\",topic=\"mails\"} 2\n",
        "ringmain_queue_oldest_job_age_seconds{group=\"mailers\"",
        "ringmain_queue_oldest_job_age_seconds{group=\"archivers\"",
        "ringmain_queue_records_delivered_total{",
        "kafka_consumergroup_lag{consumergroup=\"readers\"",
    ] {
        assert!(metrics.text().contains(series), "{series}");
    }
    assert_eq!(http.send("DELETE", "/v1/groups/mailers", &[], b"").status, 200);
    assert_eq!(http.get("/v1/groups/mailers").status, 404);
    node.stop().unwrap();
}

#[test]
fn a_workers_delay_and_error_apply_and_a_redrive_can_be_for_one_queue() {
    let node = super::served::Served::start("");
    node.run("topic create jobs\ngroup configure workers --dead-letter-topic dead");
    node.produce("jobs", "later");
    node.produce("jobs", "broken");
    let post = |path: &str, body: &Value| {
        // root:pencil
        let headers = [("authorization", "Basic cm9vdDpwZW5jaWw="), ("content-type", "application/json")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = node.http().send(
            "POST",
            &format!("/v1/topics/jobs/queues/workers/{path}"),
            &headers,
            body.as_bytes(),
        );
        assert_eq!(response.status, 200, "{}", response.text());
        serde_json::from_str::<Value>(response.text()).unwrap()
    };
    let receipt = || post("receive?wait_ms=20000", &Value::Null)["jobs"][0]["receipt"].clone();
    post("acknowledge", &json!({ "retry": [receipt()], "delay_ms": 600_000 }));
    post("acknowledge", &json!({ "reject": [receipt()], "error": "no such account" }));
    assert!(node.run("topic consume dead -n 1 -f %h").contains("no such account"));
    node.run("group redrive workers --only-this-queue --reason account");
    let jobs = post("receive?wait_ms=20000&limit=9", &Value::Null)["jobs"].clone();
    assert_eq!((jobs.as_array().unwrap().len(), &jobs[0]["offset"]), (1, &json!(2)));
    assert_eq!(node.run("topic consume jobs --queue others -e").matches("broken").count(), 1);
    node.run("group configure workers --set errors.deadletterqueue.copy.record.enable=false");
    post("acknowledge", &json!({ "reject": [jobs[0]["receipt"]], "error": "quotes the record" }));
    assert!(!node.run("topic consume dead -n 2 -f %h").contains("quotes the record"));
}

#[test]
fn receives_take_one_job_each_from_all_partitions_alike() {
    let directory = directory();
    let (node, http) = start(directory.path());
    assert_eq!(http.post("/v1/topics/mails/partitions", &json!({ "partitions": 6 })).status, 200);
    let messages = Vec::from_iter((0..1200).map(|number| json!({ "value": "job", "partition": number % 6 })));
    for page in messages.chunks(300) {
        assert_eq!(http.post("/v1/topics/mails/messages", &json!({ "messages": page })).status, 201);
    }
    let mut delivered = [0; 6];
    for _ in 0..180 {
        delivered[receive(&http, "wait_ms=10000")[0]["partition"].as_u64().unwrap() as usize] += 1;
    }
    assert!(delivered.iter().all(|count| (8..60).contains(count)), "{delivered:?}");
    node.stop().unwrap();
}

#[test]
fn an_accept_writes_little_while_many_jobs_are_delayed() {
    let directory = directory();
    let (node, http) = start(directory.path());
    let set =
        json!({ "set": { "share.release.backoff.mode": "fixed", "share.release.backoff.ms": "600000" } });
    let headers = [("content-type", "application/json")];
    assert_eq!(
        http.send("PATCH", "/v1/groups/mailers/settings", &headers, set.to_string().as_bytes()).status,
        200
    );
    for _ in 0..10 {
        produce(&http, &["job"; 200]);
        let jobs = receive(&http, "limit=200&wait_ms=10000");
        let receipts = Vec::from_iter(jobs.as_array().unwrap().iter().map(|job| &job["receipt"]));
        let [accept, retry] = [0, 1].map(|first| Vec::from_iter(receipts.iter().skip(first).step_by(2)));
        assert_eq!(http.post(ACKNOWLEDGE, &json!({ "accept": accept, "retry": retry })).status, 200);
    }
    produce(&http, &["job"; 100]);
    let stored_bytes = || {
        let client = super::client_of(&node);
        let consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_range("__consumer_offsets", Start::Beginning..Start::End).unwrap();
        consumer.records().map(|record| record.unwrap().value.map_or(0, |it| it.len())).sum::<usize>()
    };
    let before = stored_bytes();
    for _ in 0..100 {
        let job = &receive(&http, "wait_ms=10000")[0];
        assert_eq!(http.post(ACKNOWLEDGE, &json!({ "accept": [job["receipt"]] })).status, 200);
    }
    let each = (stored_bytes() - before) / 100;
    assert!((1..2000).contains(&each), "{each} bytes");
    node.stop().unwrap();
}

#[test]
fn settings_and_redrives_have_routes() {
    let directory = directory();
    let (node, http) = start(directory.path());
    let patch = |body: Value| {
        http.send(
            "PATCH",
            "/v1/groups/mailers/settings",
            &[("content-type", "application/json")],
            body.to_string().as_bytes(),
        )
    };
    let redrive = |body: Value| http.post("/v1/groups/mailers/redrive", &body);
    assert_eq!(redrive(json!({})).json()["code"], "no_dead_letter_topic");
    for set in [json!({ "share.ordering": "some" }), json!({ "share.ordering:others": "key" })] {
        assert_eq!(patch(json!({ "set": set, "dead_letter_topic": "dead" })).status, 400, "{set}");
    }
    assert_eq!(http.get("/v1/topics/dead").status, 404);
    let changed = patch(json!({ "set": { "share.delivery.max.records": "2" }, "dead_letter_topic": "dead" }));
    assert_eq!(changed.json(), http.get("/v1/groups/mailers/settings").json());
    produce(&http, &["a", "b", "c"]);
    let jobs = receive(&http, "limit=3&wait_ms=10000");
    assert_eq!(jobs.as_array().unwrap().len(), 2, "the group's limit applies");
    assert_eq!(
        http.post(ACKNOWLEDGE, &json!({ "reject": [jobs[0]["receipt"], jobs[1]["receipt"]] })).status,
        200
    );
    wait(|| redrive(json!({ "dry_run": true })).json(), |report| report["sent"] == 2);
    assert_eq!(redrive(json!({ "value": "b" })).json()["sent"], 1);
    let rest = redrive(json!({})).json();
    assert_eq!((&rest["sent"], &rest["already_sent"]), (&json!(1), &json!(1)));
    node.stop().unwrap();
}
