//! Tests real-world HTTP client behaviour: compressed bodies, proxies, and resumed streams.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use ringmain_server::serve::{Beside, HttpSetup, KafkaSetup, Setup};
use ringmain_tests::http_client::Http;
use ringmain_wire::batch::Codec;
use ringmain_wire::kafka::Request;
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use serde_json::{Value, json};

use super::directory;

const MESSAGES: &str = "/v1/topics/orders/messages";

fn start(data_dir: &std::path::Path) -> (Beside, Http) {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let setup = Setup {
        http: Some(HttpSetup::at(any_port)),
        kafka: Some(KafkaSetup::at(any_port)),
        ..Setup::small(data_dir.to_owned(), 2)
    };
    let node = setup.start().unwrap();
    let http = Http::at(node.http().unwrap());
    (node, http)
}

fn create(http: &Http, partitions: u32) {
    assert_eq!(http.post("/v1/topics", &json!({ "name": "orders", "partitions": partitions })).status, 201);
}

#[test]
fn a_compressed_body_is_stored_decompressed() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, 1);
    let send = |content_type, coding, body: &[u8]| {
        let headers = [("content-type", content_type), ("content-encoding", coding)];
        http.send("POST", MESSAGES, &headers, body)
    };
    let mut packed = Vec::new();
    Codec::Gzip.compress(b"tea", &mut packed);
    assert_eq!(send("text/plain", "gzip", &packed).status, 201);
    packed.clear();
    Codec::Gzip.compress(b"{\"value\":\"tea\"}", &mut packed);
    assert_eq!(send("application/json", "gzip", &packed).status, 201);
    let refused = send("text/plain", "br", b"tea");
    assert_eq!((refused.status, refused.header("accept-encoding")), (415, Some("gzip")), "{refused:?}");
    let stored = http.get(MESSAGES).json();
    let values: Vec<&Value> =
        stored["messages"].as_array().unwrap().iter().map(|record| &record["value"]).collect();
    assert_eq!(values, ["tea", "tea"]);
    node.stop().unwrap();
}

#[test]
fn the_console_writes_through_a_proxy_that_names_another_host() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, 1);
    let send = |headers: &[(&str, &str)]| {
        let headers = [&[("host", "backend"), ("origin", "https://console.example")], headers].concat();
        http.send("POST", MESSAGES, &headers, b"{\"value\":1}").status
    };
    assert_eq!(send(&[("ringmain-console", "1")]), 201);
    assert_eq!(send(&[]), 403, "it may be a page of another site");
    node.stop().unwrap();
}

#[test]
fn a_stream_reports_deleted_records_and_resumes_after_them() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, 1);
    for value in ["one", "two"] {
        assert_eq!(http.post(MESSAGES, &json!({ "value": value })).status, 201);
    }
    let delete = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "orders",
            partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }],
        }],
        timeout_ms: 10_000,
    };
    let mut kafka = TcpStream::connect(node.kafka().unwrap()).unwrap();
    kafka.write_all(&delete.encode(1, "test", 2).into_bytes()).unwrap();
    kafka.read_exact(&mut [0; 4]).unwrap();
    assert_eq!(http.post(MESSAGES, &json!({ "value": "three" })).status, 201);
    assert_eq!(http.get(&format!("{MESSAGES}?after=0:1")).status, 416);
    let mut events = http.follow(MESSAGES, &[("last-event-id", "0:1")]);
    let (_, problem) = events.next_event();
    assert!(problem["detail"].to_string().contains("offsets 1 to 1 of orders/0 were deleted"), "{problem}");
    let (id, event) = events.next_event();
    assert_eq!((id.split('@').next().unwrap(), &event["value"]), ("0:3", &json!("three")));
    node.stop().unwrap();
}

#[test]
fn a_group_resumes_from_a_timestamp() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, 1);
    for time in [5, 10, 15] {
        assert_eq!(http.post(MESSAGES, &json!({ "value": 1, "timestamp_ms": time })).status, 201);
    }
    let seek = |action: Value| http.post("/v1/groups/billing/seek", &action);
    let moved = seek(json!({ "time_ms": 10, "topic": "orders" })).json();
    assert_eq!(moved["partitions"][0]["to_offset"], 1, "{moved}");
    assert_eq!(seek(json!({ "time_ms": 10, "to": "start", "topic": "orders" })).status, 400);
    assert_eq!(seek(json!({ "topic": "orders" })).status, 400);
    node.stop().unwrap();
}

#[test]
fn all_partitions_are_read_however_many_a_request_could_name() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, 1_001);
    assert_eq!(http.post(MESSAGES, &json!({ "value": "tea", "partition": 1_000 })).status, 201);
    let read = http.get(MESSAGES).json();
    assert_eq!(read["messages"][0]["value"], "tea");
    assert_eq!(read["next"].as_array().map(Vec::len), Some(1_001));
    node.stop().unwrap();
}

#[test]
fn a_search_reads_the_partition_of_a_key_and_stops_at_its_scan_limit() {
    let directory = directory();
    let (node, http) = start(directory.path());
    create(&http, 5);
    let partition = http.post(MESSAGES, &json!({ "key": "ann", "value": "tea" })).json()["partition"].take();
    let more = ["anna", "joann", "ann"].map(|key| json!({ "key": key, "value": "", "partition": partition }));
    assert_eq!(http.post(MESSAGES, &json!({ "messages": more })).status, 201);
    let search = |rest: &str| http.get(&format!("{MESSAGES}?partition_of=ann&key_equals=ann&{rest}"));
    for (from, scanned, next) in [(0, 3, 3), (3, 1, 4)] {
        let page = search(&format!("scan_limit=3&after={partition}:{from}")).json();
        assert_eq!(page["next"], json!([{ "partition": partition, "offset": next, "end_offset": 4 }]));
        assert_eq!((page["messages"].as_array().unwrap().len(), &page["scanned"]), (1, &json!(scanned)));
    }
    assert_eq!([search("scan_limit=0").status, search("partition=0").status], [400; 2]);
    node.stop().unwrap();
}
