//! Tests the HTTP API as applications use it, against a whole node on real files and sockets.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, Instant};

use ringmain_server::serve::{Beside, HttpSetup, KafkaSetup, Setup};
use ringmain_tests::http_client::{Http, HttpResponse};
use ringmain_tests::skip::skip;
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use ringmain_wire::kafka::{ErrorCode, Request, Response};
use serde_json::{Value, json};

use super::directory;
use super::http_cluster::take_sizes;

const ANY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn start(data_dir: &Path) -> (Beside, Http) {
    let setup = Setup { http: Some(HttpSetup::at(ANY)), ..Setup::small(data_dir.to_owned(), 2) };
    let node = setup.start().expect("the node starts");
    let http = Http::at(node.http().expect("HTTP was asked for"));
    (node, http)
}

#[expect(clippy::disallowed_methods, reason = "what is promised in milliseconds is measured")]
fn now() -> Instant {
    Instant::now()
}

fn create(http: &Http, name: &str, partitions: u32) {
    let created = http.post("/v1/topics", &json!({ "name": name, "partitions": partitions }));
    assert_eq!(created.status, 201, "{created:?}");
}

#[test]
fn a_rate_limited_client_learns_when_to_retry() {
    let directory = directory();
    let http = Some(HttpSetup { rate: Some(NonZeroU32::MIN), ..HttpSetup::at(ANY) });
    let setup = Setup { http, ..Setup::small(directory.path().to_owned(), 1) };
    let node = setup.start().expect("the node starts");
    let http = Http::at(node.http().expect("HTTP was asked for"));
    assert_eq!(http.get("/v1/topics").status, 200);
    let refused = super::cluster::wait(|| http.get("/v1/topics"), |response| response.status != 200);
    assert_eq!((refused.status, refused.header("retry-after")), (429, Some("1")), "{refused:?}");
    assert_eq!(refused.json()["code"], "rate_limited");
    for path in ["/healthz", "/readyz", "/metrics", "/"] {
        assert_eq!(http.get(path).status, 200, "{path} is for who looks after the node");
    }
    node.stop().unwrap();
}

#[test]
fn validate_only_creates_nothing() {
    let directory = directory();
    let (node, http) = start(directory.path());
    let action = json!({ "name": "orders", "configs": { "retention.ms": "60000" }, "validate_only": true });
    let valid = http.post("/v1/topics", &action);
    assert_eq!(valid.status, 200, "{valid:?}");
    let reported = valid.json();
    assert_eq!(
        (&reported["name"], &reported["configs"]["retention.ms"]),
        (&json!("orders"), &json!("60000"))
    );
    assert_eq!(http.get("/v1/topics/orders").status, 404);
    node.stop().unwrap();
}

#[test]
fn a_record_is_returned_by_the_first_poll_after_its_acknowledgement() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 10);
    let order = json!({ "key": "order_123", "value": "{\"order_id\": \"123\", \"status\": \"created\"}" });
    // The first requests also connect the gateway to the broker.
    let first = http.post("/v1/topics/orders/messages", &order);
    assert_eq!((first.status, first.json()), (201, json!({ "partition": 9, "offset": 0 })));

    for offset in 1..=10 {
        assert_eq!(http.post("/v1/topics/orders/messages", &order).json()["offset"], offset);
        let polled = http.get(&format!("/v1/topics/orders/messages?partition=9&offset={offset}")).json();
        let found = &polled["messages"][0];
        assert_eq!((&found["value"], &found["key"]), (&order["value"], &order["key"]), "{polled}");
    }
    node.stop().unwrap();
}

/// Returns curl's output for a request with the given method and optional body, or `None` if curl is not installed.
fn curl(http: SocketAddr, method: &str, path: &str, body: &str) -> Option<Value> {
    let mut curl = std::process::Command::new("curl");
    curl.args(["--silent", "--show-error", "--fail-with-body", "-X", method]);
    if !body.is_empty() {
        curl.args(["-d", body]);
    }
    let output = match curl.arg(format!("http://{http}{path}")).output() {
        Ok(output) => output,
        Err(error) => {
            skip("a_group_gets_an_order_works_on_it_and_says_so", &format!("no curl: {error}"));
            return None;
        }
    };
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{method} {path}: {said} {}", String::from_utf8_lossy(&output.stderr));
    Some(serde_json::from_str(&said).expect("JSON"))
}

#[test]
fn a_group_gets_an_order_works_on_it_and_says_so() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 10);
    let address = node.http().expect("HTTP was asked for");
    let order = r#"{"key": "order_123", "value": "{\"order_id\": \"123\", \"status\": \"created\"}"}"#;
    // The first request also connects the gateway to the broker.
    let Some(first) = curl(address, "POST", "/v1/topics/orders/messages", order) else { return };
    assert_eq!(first, json!({ "partition": 9, "offset": 0 }));
    let group = "/v1/topics/orders/consumers/consumer_group_1";
    for number in 1..=10 {
        let stored = curl(address, "POST", "/v1/topics/orders/messages", order).unwrap();
        assert_eq!(stored["offset"], number);
        // Poll from the previous record.
        let path = format!("{group}/messages?partition=9&offset={}", number - 1);
        let polled = curl(address, "GET", &path, "").unwrap();
        assert_eq!(polled["messages"][1]["offset"], number, "{polled}");
        let done = json!({ "partition": 9, "offset": number });
        let reported = curl(address, "PUT", &format!("{group}/offsets"), &done.to_string()).unwrap();
        assert_eq!(reported, json!({ "partition": 9, "offset": number, "next": number + 1 }));
    }

    // Without an explicit offset, polling resumes after the completed records.
    let rest = http.get(&format!("{group}/messages?partition=9")).json();
    assert_eq!((&rest["messages"], &rest["next"][0]["offset"]), (&json!([]), &json!(11)));
    let (_, followed) = http.follow(&format!("{group}/offsets"), &[]).next_event();
    assert_eq!(followed["offsets"], json!([{ "partition": 9, "offset": 10, "next": 11 }]));
    let beyond = http.send("PUT", &format!("{group}/offsets"), &[], br#"{"partition":9,"offset":11}"#);
    assert_eq!(beyond.status, 416, "{beyond:?}");
    let both = http.send("PUT", &format!("{group}/offsets"), &[], br#"{"partition":9,"offset":1,"next":2}"#);
    assert_eq!(both.status, 400, "{both:?}");
    node.stop().unwrap();
}

#[test]
fn groups_have_the_verbs_of_the_command_line_and_their_lag_is_measured() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 1);
    for _ in 0..5 {
        assert_eq!(http.post("/v1/topics/orders/messages", &json!({ "value": "tea" })).status, 201);
    }
    let sought = http.post("/v1/groups/billing/seek", &json!({ "to": "-2", "topic": "orders" }));
    let there = json!([{ "topic": "orders", "partition": 0, "from_offset": null, "to_offset": 3 }]);
    assert_eq!((sought.status, &sought.json()["partitions"]), (200, &there), "{sought:?}");
    assert_eq!(http.get("/v1/groups?prefix=bil").json()["groups"][0]["group"], "billing");
    let described = http.get("/v1/groups/billing").json();
    assert_eq!((&described["lag"], &described["partitions"][0]["committed_offset"]), (&json!(2), &json!(3)));
    let explained = http.get("/v1/groups/billing/explanation").json();
    assert_eq!(
        (&explained["well"], &explained["findings"][0]["code"]),
        (&json!(false), &json!("no_members"))
    );

    let response = http.get("/metrics");
    let metrics = response.text();
    for sample in [
        "kafka_consumergroup_lag{consumergroup=\"billing\",partition=\"0\",topic=\"orders\"} 2",
        "kafka_consumer_group_lag{group=\"billing\",partition=\"0\",topic=\"orders\"} 2",
        "kafka_consumergroup_lag_seconds{consumergroup=\"billing\"",
        "kafka_consumergroup_members{consumergroup=\"billing\"} 0",
    ] {
        assert!(metrics.contains(sample), "{sample} is missing");
    }
    let gone = http.send("DELETE", "/v1/groups/billing", &[], b"");
    assert_eq!((gone.status, http.get("/v1/groups/billing").status), (200, 404));
    node.stop().unwrap();
}

#[test]
fn whatever_is_sent_comes_back_as_it_was() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "things", 1);
    let path = "/v1/topics/things/messages";
    let messages = json!([
        { "value": "text \u{e4}\n\"", "key": null, "headers": [{ "name": "a", "value": "1" }, { "name": "a", "value": null }] },
        { "value": { "base64": "/wA=" }, "key": { "base64": "gA==" }, "timestamp_ms": 1_700_000_000_123_i64 },
        { "value": null, "key": "gone" },
    ]);
    let stored = http.post(path, &json!({ "messages": messages }));
    let positions: Vec<Value> = (0..3).map(|offset| json!({ "partition": 0, "offset": offset })).collect();
    assert_eq!((stored.status, stored.json()), (201, json!({ "messages": positions })));
    let lines = http.send(
        "POST",
        path,
        &[("content-type", "application/x-ndjson")],
        b"{\"value\":{\"n\":1.50}}\n{\"value\":[1]}\n",
    );
    assert_eq!(lines.status, 201, "{lines:?}");
    let raw =
        http.send("POST", &format!("{path}?key=photo"), &[("content-type", "image/png")], b"\x89PNG\r\n");
    assert_eq!(raw.json(), json!({ "partition": 0, "offset": 5 }));

    let read = http.get(&format!("{path}?offset=start")).json();
    for (sent, read) in messages.as_array().unwrap().iter().zip(read["messages"].as_array().unwrap()) {
        for (field, value) in sent.as_object().unwrap() {
            assert_eq!(&read[field], value, "{field}");
        }
    }
    assert_eq!(read["messages"][3]["value"], "{\"n\":1.50}");
    assert_eq!(read["messages"][4]["value"], "[1]");
    assert_eq!(read["messages"][5]["value"], json!({ "base64": "iVBORw0K" }));
    assert_eq!(read["messages"][5]["key"], "photo");
    assert_eq!(read["next"], json!([{ "partition": 0, "offset": 6, "end_offset": 6 }]));

    let some = http.get(&format!("{path}?offset=1&limit=2")).json();
    assert_eq!(some["messages"].as_array().map(Vec::len), Some(2));
    assert_eq!(some["next"][0]["offset"], 3);
    let last = http.get(&format!("{path}?offset=-1")).json();
    assert_eq!(last["messages"][0]["offset"], 5);
    let filtered = http.get(&format!("{path}?key=pho&header=b")).json();
    assert_eq!((&filtered["messages"], &filtered["next"][0]["offset"]), (&json!([]), &json!(6)));
    assert_eq!(http.get(&format!("{path}?header=a=1")).json()["messages"].as_array().map(Vec::len), Some(1));
    let enough = http.get(&format!("{path}?value=text&limit=1")).json();
    assert_eq!(enough["next"][0]["offset"], 1, "nobody looks for a second one: {enough}");

    // The limit applies to the encoded response, in which this character takes six bytes.
    for _ in 0..2 {
        assert_eq!(http.post(path, &json!({ "value": "\u{1}".repeat(900_000) })).status, 201);
    }
    let large = http.get(&format!("{path}?offset=6")).json();
    assert_eq!(
        (large["messages"].as_array().map(Vec::len), &large["next"][0]["offset"]),
        (Some(1), &json!(7))
    );
    node.stop().unwrap();
}

#[test]
fn topics_have_the_verbs_and_the_documents_of_the_command_line() {
    let directory = directory();
    let (node, http) = start(directory.path());
    let action = json!({ "name": "orders", "partitions": 3, "configs": { "retention.ms": "60000" } });
    let created = http.post("/v1/topics", &action);
    assert_eq!((created.status, created.header("location")), (201, Some("/v1/topics/orders")));
    assert_eq!(http.post("/v1/topics", &action).status, 409);
    let command = |words: &[&str]| -> Value {
        let output = command_line(words, &node.native().to_string());
        serde_json::from_slice(&output).unwrap()
    };
    // Only the console shows the disk usage of topics.
    let mut described = http.get("/v1/topics/orders").json();
    take_sizes(&mut described);
    assert_eq!(described, command(&["topic", "describe", "orders"]));
    let mut listed = http.get("/v1/topics").json();
    take_sizes(&mut listed["topics"][0]);
    assert_eq!(listed, command(&["topic", "list"]));
    assert_eq!(http.get("/v1/cluster/health").json(), command(&["cluster", "health"]));
    let info = http.get("/v1/cluster").json();
    assert_eq!(info["cluster_id"], command(&["cluster", "info"])["cluster_id"]);

    let changed = http.send(
        "PATCH",
        "/v1/topics/orders",
        &[],
        br#"{"set":{"max.message.bytes":"9000"},"unset":["retention.ms"]}"#,
    );
    assert_eq!(changed.json()["configs"], json!({ "max.message.bytes": "9000" }));
    let more = http.post("/v1/topics/orders/partitions", &json!({ "partitions": 5 }));
    assert_eq!(more.json()["partitions"].as_array().map(Vec::len), Some(5));
    let put = |partition| {
        let record = json!({ "value": 1, "partition": partition });
        http.post("/v1/topics/orders/messages", &record).status
    };
    assert_eq!(put(4), 201);
    command(&["topic", "add-partitions", "orders", "--partitions", "6"]);
    assert_eq!(put(5), 201, "what others have added is there");
    let gone = http.send("DELETE", "/v1/topics/orders", &[], b"");
    assert_eq!((gone.status, &gone.json()["name"]), (200, &json!("orders")));
    assert_eq!(http.get("/v1/topics/orders").status, 404);
    node.stop().unwrap();
}

/// Returns the JSON output of a command.
fn command_line(words: &[&str], broker: &str) -> Vec<u8> {
    let output = ringmain_tests::process::command_line(super::PROGRAM)
        .args(words)
        .args(["--format", "json", "--broker", broker])
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

#[test]
fn errors_are_reported_as_problems_with_their_status() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 1);
    let refused = |response: HttpResponse, status: u16, words: &str| {
        assert_eq!(
            (response.status, response.header("content-type")),
            (status, Some("application/problem+json")),
            "{response:?}"
        );
        let document = response.json();
        assert_eq!(document["status"], status);
        assert!(document["detail"].as_str().unwrap().contains(words), "{document}");
    };
    let path = "/v1/topics/orders/messages";
    refused(http.post("/v1/topics/none/messages", &json!({ "value": 1 })), 404, "no topic \"none\"");
    refused(http.get("/v1/topics/none/messages"), 404, "no topic \"none\"");
    refused(http.send("POST", path, &[], b"{\"value\":"), 400, "not as expected");
    refused(http.post(path, &json!({ "vlaue": 1 })), 400, "vlaue");
    refused(http.post(path, &json!({ "value": 1, "partition": 7 })), 404, "no partition 7");
    refused(http.get(&format!("{path}?ofset=1")), 400, "unknown parameter \"ofset\"");
    refused(http.get(&format!("{path}?offset=1")), 416, "is not there yet");
    refused(http.get(&format!("{path}?partition=1")), 404, "no partition 1");
    refused(http.post("/v1/topics", &json!({ "name": "a b" })), 400, "");
    refused(http.get("/nowhere"), 404, "openapi.json");
    refused(http.send("DELETE", "/v1/topics", &[], b""), 405, "method");
    let long = [("content-length", "99999999999")];
    refused(http.send("POST", path, &long, b""), 413, "larger than");
    let many = json!({ "messages": vec![json!({ "value": 1 }); 1_000] });
    refused(http.post(&format!("{path}?key={}", "k".repeat(20_000)), &many), 413, "larger than");
    refused(http.send("GET", "/v1/topics", &[("host", "evil.example")], b""), 403, "unknown host name");
    refused(
        http.send("POST", path, &[("origin", "http://evil.example")], b"{\"value\":1}"),
        403,
        "evil.example",
    );
    // A partially stored batch reports which records were stored.
    let mixed = http.post(path, &json!({ "messages": [{ "value": "a" }, { "value": "b", "partition": 3 }] }));
    assert_eq!(mixed.status, 404);
    assert_eq!(mixed.json()["messages"][0], json!({ "partition": 0, "offset": 0 }));
    assert_eq!(mixed.json()["messages"][1]["code"], "unknown_topic_or_partition");
    node.stop().unwrap();
}

#[test]
fn records_are_waited_for_and_followed() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 2);
    let path = "/v1/topics/orders/messages";
    let began = now();
    let none = http.get(&format!("{path}?wait_ms=150")).json();
    assert_eq!(none["messages"], json!([]));
    assert!(now() - began >= Duration::from_millis(150));
    let mut events = http.follow(path, &[]);
    // A comment line signals that the stream is established.
    assert_eq!(events.next_line(), ":");
    let topic = events.next_line().strip_prefix("id: 0:0,1:0@").unwrap().to_owned();
    for value in ["one", "two"] {
        assert_eq!(http.post(path, &json!({ "value": value, "partition": 1 })).status, 201);
    }
    let (first, one) = events.next_event();
    assert_eq!(
        (first.as_str(), &one["value"], &one["partition"]),
        (&*format!("0:0,1:1@{topic}"), &json!("one"), &json!(1))
    );
    // A client that reconnects resumes after the last event that it saw.
    drop(events);
    let (_, two) = http.follow(path, &[("last-event-id", &first)]).next_event();
    assert_eq!(two["value"], "two");
    let (_, two) = http.follow(&format!("{path}?after={first}"), &[]).next_event();
    assert_eq!(two["value"], "two", "pages of browsers cannot send headers");
    // Partitions that are added later are followed too.
    let mut events = http.follow(path, &[]);
    assert_eq!(http.post("/v1/topics/orders/partitions", &json!({ "partitions": 3 })).status, 200);
    assert_eq!(http.post(path, &json!({ "value": "three", "partition": 2 })).status, 201);
    assert_eq!(events.next_event().1["value"], "three");

    // A poll from the end waits for a new record. Nothing shows when the poll has arrived, so records are produced until it returns.
    let polled = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| http.get(&format!("{path}?offset=end&wait_ms=10000")).json());
        while !waiting.is_finished() {
            assert_eq!(http.post(path, &json!({ "value": "new", "partition": 1 })).status, 201);
        }
        waiting.join().unwrap()
    });
    assert_eq!(polled["messages"][0]["value"], "new");
    let (_, topics) = http.follow("/v1/topics", &[]).next_event();
    assert_eq!(topics["topics"][0]["name"], "orders");
    // A client that is still waiting does not keep the node from stopping.
    let _events = http.follow(path, &[]);
    node.stop().unwrap();
}

#[test]
fn a_future_timestamp_resolves_to_the_end_while_records_arrive() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 1);
    let path = "/v1/topics/orders/messages";
    std::thread::scope(|scope| {
        let producing =
            scope.spawn(|| (0..300).all(|_| http.post(path, &json!({ "value": 1 })).status == 201));
        while !producing.is_finished() {
            let polled = http.get(&format!("{path}?time_ms=9999999999999"));
            assert_eq!(polled.status, 200, "{polled:?}");
        }
        assert!(producing.join().unwrap());
    });
    node.stop().unwrap();
}

#[test]
fn metrics_say_what_the_broker_holds_under_the_names_that_dashboards_ask_for() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 3);
    for _ in 0..5 {
        let stored = http.post("/v1/topics/orders/messages", &json!({ "value": "tea", "partition": 2 }));
        assert_eq!(stored.status, 201);
    }
    let scraped = http.get("/metrics");
    assert_eq!(scraped.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    let text = scraped.text();
    for line in [
        "kafka_topic_partitions{topic=\"orders\"} 3",
        "kafka_topic_partition_current_offset{partition=\"2\",topic=\"orders\"} 5",
        "kafka_topic_partition_oldest_offset{partition=\"2\",topic=\"orders\"} 0",
        "ringmain_topic_records{topic=\"orders\"} 5",
        "ringmain_produce_stage_latency_seconds_count{stage=\"reply\"} 5",
    ] {
        assert!(text.lines().any(|found| found == line), "no {line}");
    }
    let family = |name: &str| {
        let histogram = ["_bucket", "_count"].iter().find_map(|end| name.strip_suffix(end));
        format!("# TYPE {} ", histogram.unwrap_or(name))
    };
    for verb in ["grafana-dashboard", "prometheus-rules"] {
        let output = super::ringmain(&format!("generate {verb}")).output().unwrap();
        let generated = String::from_utf8(output.stdout).unwrap();
        let names = generated.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let names = names
            .filter(|name| ["ringmain_", "kafka_", "process_"].iter().any(|start| name.starts_with(start)))
            // This node has no certificates, no tier, no mirror, no master key and no identity provider.
            .filter(|name| {
                let absent = ["certificate", "tier", "backup", "restore", "mirror", "master_key", "oidc"];
                !absent.iter().any(|subject| name.starts_with(&format!("ringmain_{subject}_")))
            });
        let mut count = 0;
        for name in names {
            assert!(text.contains(&family(name)), "{verb} asks for {name}, which nobody tells");
            count += 1;
        }
        assert!(count > 5, "{verb}: {generated}");
    }
    assert_eq!((http.get("/healthz").status, http.get("/readyz").status), (200, 200));
    node.stop().unwrap();
}

#[test]
fn the_console_is_there_with_all_its_files() {
    let directory = directory();
    let (node, http) = start(directory.path());
    let page = http.get("/");
    assert_eq!((page.status, page.header("content-type")), (200, Some("text/html; charset=utf-8")));
    assert!(page.header("content-security-policy").unwrap().contains("default-src 'none'"));
    let text = page.text();
    let files = text.split('"').filter(|word| word.starts_with("/console/"));
    for file in files {
        let response = http.get(file);
        assert_eq!(response.status, 200, "{file}");
        let tag = response.header("etag").unwrap().to_owned();
        assert_eq!(http.send("GET", file, &[("if-none-match", &tag)], b"").status, 304);
    }
    let paths = http.get("/openapi.json").json();
    assert!(paths["paths"]["/v1/topics/{topic}/messages"]["post"].is_object());
    node.stop().unwrap();
}

#[test]
fn a_request_with_a_key_is_carried_out_once_also_over_a_restart() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, "orders", 4);
    let path = "/v1/topics/orders/messages";
    let send = |http: &Http, key: &str, body: &str| {
        http.send("POST", path, &[("idempotency-key", key)], body.as_bytes())
    };
    let several = r#"{"messages":[{"value":"a"},{"value":"b"},{"key":"k","value":"c"}]}"#;
    let (one, many) = (send(&http, "first", "{\"value\":1}"), send(&http, "second", several));
    assert_eq!((one.status, many.status), (201, 201), "{one:?} {many:?}");
    assert_eq!(one.header("idempotency-replayed"), None);
    assert_eq!(send(&http, "first", "{\"value\":2}").status, 422);

    // Simulate a node that died after storing the records but before recording their offsets.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (topic, identity, delivered, outdated) = runtime.block_on(async {
        let client =
            ringmain_client::Client::connect(&node.native().to_string(), Default::default()).await.unwrap();
        let producer = client.producer(Default::default());
        let record =
            ringmain_client::ProduceRecord::new("lost").partition(ringmain_client::PartitionIndex(3));
        let delivered = producer.send("orders", &record).await.unwrap().await.unwrap();
        // Another such entry, whose producer id has since been used for something else.
        let former = client.producer(Default::default());
        former.send("orders", &record).await.unwrap().await.unwrap();
        let outdated = former.identity().await.unwrap();
        let later = client.resume_producer(Default::default(), outdated.next().unwrap());
        later.send("orders", &record).await.unwrap().await.unwrap();
        let topic = client.topic("orders").await.unwrap().id;
        (topic, producer.identity().await.unwrap(), delivered, outdated)
    });
    let body = r#"{"value":"lost","partition":3}"#;
    for (key, identity) in [("third", identity), ("fourth", outdated)] {
        let line = json!({
            "fingerprint": u64::from(crc32c::crc32c(body.as_bytes())) << 32 | body.len() as u64,
            "at_ms": delivered.timestamp.get(),
            "producer": identity.id.get(),
            "epoch": identity.epoch.get(),
            "partitions": 4,
            "places": null,
        });
        let begun = json!({ "key": format!("{topic}/{key}"), "value": line });
        assert_eq!(http.post("/v1/topics/__idempotency_keys/messages", &begun).status, 201);
    }
    node.stop().unwrap();

    let (node, http) = start(directory.path());
    let again = send(&http, "first", "{\"value\":1}");
    assert_eq!((again.status, again.json()), (201, one.json()));
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!(send(&http, "second", several).json(), many.json());
    let third = send(&http, "third", body);
    assert_eq!(
        (third.status, third.json()),
        (201, json!({ "partition": 3, "offset": delivered.offset.unwrap().get() }))
    );
    let fourth = send(&http, "fourth", body);
    assert_eq!((fourth.status, &fourth.json()["code"]), (409, &json!("places_unknown")), "{fourth:?}");
    let stored = http.get(&format!("{path}?offset=start")).json();
    assert_eq!(stored["messages"].as_array().map(Vec::len), Some(7), "{stored}");
    node.stop().unwrap();
}

/// Deletes all records of the first partition of a topic, as retention eventually does.
fn delete_records(kafka: SocketAddr, topic: &str) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: topic, partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 10_000 };
    let mut connection = TcpStream::connect(kafka).expect("the broker listens");
    connection.write_all(&request.encode(1, "test", 2).into_bytes()).expect("it takes the request");
    let mut size = [0; 4];
    connection.read_exact(&mut size).expect("it answers");
    let mut reply = vec![0; usize::try_from(i32::from_be_bytes(size)).expect("a size")];
    connection.read_exact(&mut reply).expect("it answers in full");
    let (_, response) = DeleteRecordsResponse::decode(&reply, 2).expect("what became of it");
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
}

#[test]
fn idempotency_keys_work_after_unread_entries_are_deleted() {
    let directory = directory();
    let setup = Setup {
        http: Some(HttpSetup::at(ANY)),
        kafka: Some(KafkaSetup::at(ANY)),
        ..Setup::small(directory.path().to_owned(), 1)
    };
    let node = setup.start().expect("the node starts");
    let http = Http::at(node.http().expect("HTTP was asked for"));
    create(&http, "orders", 1);
    let send = |key: &str| {
        let path = "/v1/topics/orders/messages";
        http.send("POST", path, &[("idempotency-key", key)], b"{\"value\":1}")
    };
    assert_eq!(send("first").status, 201);
    // Write more than is prefetched, as other nodes would while this one gets no requests with a key.
    for _ in 0..4 {
        let line = json!({ "value": "x".repeat(900_000) });
        assert_eq!(http.post("/v1/topics/__idempotency_keys/messages", &line).status, 201);
    }
    delete_records(node.kafka().expect("Kafka was asked for"), "__idempotency_keys");
    let second = send("second");
    assert_eq!((second.status, &second.json()["offset"]), (201, &json!(1)), "{second:?}");

    // A user who deletes all topics deletes this one too.
    assert_eq!(http.send("DELETE", "/v1/topics/__idempotency_keys", &[], b"").status, 200);
    assert_eq!([send("third").status, send("third").status], [503, 201]);
    assert_eq!(send("second").status, 409, "nobody knows where its record is, and it must not land twice");
    node.stop().unwrap();
}

#[test]
fn a_busy_topic_uses_added_partitions_immediately_and_is_found_after_recreation() {
    let directory = directory();
    let (_node, http) = start(directory.path());
    create(&http, "orders", 1);
    let send = |body: &Value| http.post("/v1/topics/orders/messages", body);
    assert_eq!(send(&json!({ "value": "x".repeat(300 << 10) })).status, 201);
    assert_eq!(http.post("/v1/topics/orders/partitions", &json!({ "partitions": 100 })).status, 200);
    let order = json!({ "key": "sale-item-123", "value": "an order" });
    assert_eq!(send(&order).json(), json!({ "partition": 38, "offset": 0 }));
    assert_eq!(http.send("DELETE", "/v1/topics/orders", &[], b"").status, 200);
    assert_eq!(send(&order).status, 404);
    create(&http, "orders", 1);
    assert_eq!(send(&order).json(), json!({ "partition": 0, "offset": 0 }));
}
