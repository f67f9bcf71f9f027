//! Tests the audit log over HTTP, and access to the topic in which the gateway stores idempotency keys.

use std::collections::BTreeSet;
use std::io;
use std::sync::Mutex;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_client::protocol::{AclEntry, AlterAclsRequest};
use ringmain_client::{Client, ClientConfig, CreateTopicRequest};
use ringmain_tests::administered::Administered;
use ringmain_tests::http_client::{Http, HttpResponse};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use super::directory;

/// The audit lines of all nodes in this process.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct SharedLog;

impl io::Write for SharedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A method, a route, a body and the expected audit line.
type Row = (&'static str, &'static str, &'static str, String);

/// The requests to the administration routes. `undeleted` and `purged` are the ids of two topics in the trash.
fn administration(undeleted: &str, purged: &str) -> Vec<Row> {
    let acls = r#"{"acls":[{"principal":"User:u","allowed":true,"operation":"all","resource":"cluster"}]}"#;
    let undeleted = format!(r#"topic "old" ({undeleted}) undeleted as "old""#);
    let purged = format!(r#"topic "old" ({purged}) purged from the trash"#);
    let rows = [
        ("post", "/v1/users", r#"{"name":"u","password":"a"}"#, r#"user "u": password set"#),
        ("put", "/v1/users/{user}/password", r#"{"password":"b"}"#, r#"user "u": password set"#),
        ("delete", "/v1/users/{user}", "", r#"user "u": passwords removed, user deleted"#),
        ("post", "/v1/acls", acls, "permissions: added allow User:u all on the cluster"),
        ("post", "/v1/acls/remove", acls, "permissions: removed allow User:u all on the cluster"),
        (
            "post",
            "/v1/quotas",
            r#"{"user":"u","producer_byte_rate":1}"#,
            r#"quotas of user "u": producer_byte_rate=1"#,
        ),
        ("post", "/v1/quotas/remove", r#"{"user":"u"}"#, r#"quotas of user "u": removed producer_byte_rate"#),
        ("post", "/v1/transactions/{transactional_id}/abort", "", r#"transaction of "writer" aborted"#),
        ("post", "/v1/deleted-topics/{id}/undelete", "{}", &undeleted),
        ("delete", "/v1/deleted-topics/{id}", "", &purged),
        ("post", "/v1/backups", "", "backup made"),
        (
            "post",
            "/v1/mirrors/{mirror}/promote",
            r#"{"force":true}"#,
            r#"forced promotion of mirror "old" requested"#,
        ),
        ("delete", "/v1/mirrors/{mirror}", "", r#"mirror "old" deleted"#),
    ];
    rows.map(|(method, route, body, line)| (method, route, body, line.to_owned())).into()
}

fn send(http: &Http, user: &str, method: &str, path: &str, body: &str) -> HttpResponse {
    let login = format!("Basic {}", STANDARD.encode(format!("{user}:pencil")));
    let headers = [("authorization", &*login), ("idempotency-key", "key")];
    http.send(method, path, if method == "POST" { &headers } else { &headers[..1] }, body.as_bytes())
}

#[test]
fn every_route_that_changes_something_writes_an_audit_line_for_its_caller() {
    let lines = tracing_subscriber::fmt::layer().with_writer(|| SharedLog).with_ansi(false);
    let audit = Targets::new().with_target("ringmain::audit", LevelFilter::INFO);
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(audit).with(lines)).unwrap();
    tracing::callsite::rebuild_interest_cache();
    let directory = directory();
    // The user name distinguishes this test's audit lines from those of other tests.
    let [broker, source] = ["auditor", "source"].map(|user| Administered::start(directory.path(), user));
    let http = Http::at(broker.node.http().unwrap());
    broker.mirror(&source, "*");
    let _producer = broker.open_transaction("pending", "writer");
    let [undeleted, purged] = [1, 2].map(|partitions| {
        broker.client.create_topic(CreateTopicRequest::new("old", partitions)).unwrap();
        broker.client.delete_topic("old").unwrap().to_string()
    });
    let offsets = r#"offsets of group "g" set: "t"/0 to"#;
    let requests = [
        ("post", "/v1/topics", r#"{"name":"t","partitions":1}"#, r#"topic "t" created"#.to_owned()),
        ("post", "/v1/topics/{topic}/messages", r#"{"value":1}"#, String::new()),
        (
            "patch",
            "/v1/topics/{topic}",
            r#"{"set":{"retention.ms":"-1"}}"#,
            r#"settings of topic "t": retention.ms"#.to_owned(),
        ),
        (
            "post",
            "/v1/topics/{topic}/partitions",
            r#"{"partitions":2}"#,
            r#"topic "t" has 2 partitions"#.to_owned(),
        ),
        (
            "put",
            "/v1/topics/{topic}/consumers/{group}/offsets",
            r#"{"partition":0,"next":1}"#,
            format!("{offsets} 1"),
        ),
        (
            "post",
            "/v1/groups/{group}/seek",
            r#"{"to":"start","topic":"t","partitions":[0]}"#,
            format!("{offsets} 0"),
        ),
        // Only a loss would be a change.
        ("post", "/v1/groups/{group}/acknowledge", "{}", String::new()),
        ("delete", "/v1/groups/{group}", "", r#"group "g" deleted"#.to_owned()),
        ("post", "/v1/topics/{topic}/queues/{group}/receive", "", String::new()),
        ("post", "/v1/topics/{topic}/queues/{group}/acknowledge", r#"{"accept":[RECEIPT]}"#, String::new()),
        ("patch", "/v1/groups/{group}/settings", r#"{"dead_letter_topic":"dead"}"#,
            r#"topic "dead" created; settings of topic "__consumer_offsets": errors.deadletterqueue.topic.name:g="dead""#.to_owned()),
        ("post", "/v1/groups/{group}/redrive", "{}", r#"transactional id "dead.redriven" taken over; topic "dead.redriven" created"#.to_owned()),
        ("patch", "/v1/topics/{topic}", r#"{"set":{"key.index":"true"}}"#, r#"settings of topic "t": key.index"#.to_owned()),
        ("put", "/v1/topics/{topic}/keys/{key}", "1", String::new()),
        ("delete", "/v1/topics/{topic}/keys/{key}", "", String::new()),
        ("delete", "/v1/topics/{topic}", "", r#"topic "t" deleted"#.to_owned()),
    ];
    let requests = [requests.to_vec(), administration(&undeleted, &purged)].concat();
    let mut receipt = String::new();
    for (method, route, body, expected) in &requests {
        let path = route
            .replace("{topic}", "t")
            .replace("{key}", "k")
            .replace("{group}", "g")
            .replace("{user}", "u");
        let path = path.replace("{transactional_id}", "writer").replace("{mirror}", "old");
        let path = path.replace("{id}", if *method == "post" { &undeleted } else { &purged });
        let response =
            send(&http, "auditor", &method.to_uppercase(), &path, &body.replace("RECEIPT", &receipt));
        assert!(response.status < 300, "{method} {route}: {response:?}");
        if route.ends_with("/receive") {
            receipt = response.json()["jobs"][0]["receipt"].to_string();
        }
        let log = String::from_utf8(std::mem::take(&mut *LOG.lock().unwrap())).unwrap();
        let own = log.lines().filter_map(|line| line.strip_suffix(r#" user="auditor" client=127.0.0.1"#));
        let changes =
            Vec::from_iter(own.filter_map(|line| Some(line.split_once("audit: changed: ")?.1))).join("; ");
        assert_eq!(changes, *expected, "{method} {route}");
    }
    let document = http.get("/openapi.json").json();
    let routes = document["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
        methods.as_object().unwrap().keys().map(move |method| (method.as_str(), path.as_str()))
    });
    let changing: BTreeSet<_> = routes.filter(|(method, _)| *method != "get").collect();
    assert_eq!(changing, requests.iter().map(|&(method, route, ..)| (method, route)).collect());
    broker.node.stop().unwrap();
    source.node.stop().unwrap();
}

#[test]
fn a_refused_request_leaves_no_idempotency_key_and_only_super_users_read_the_keys() {
    const KEYS: &str = "/v1/topics/__idempotency_keys/messages?offset=start";
    let directory = directory();
    let Administered { node, .. } = Administered::start(directory.path(), "root");
    let http = Http::at(node.http().unwrap());
    let create =
        |name: &str| send(&http, "root", "POST", "/v1/topics", &format!(r#"{{"name":"{name}"}}"#)).status;
    assert_eq!(["orders", "salaries", "__idempotency_keys"].map(create), [201, 201, 400]);
    // `clerk` may do everything with every topic, except write to `salaries`.
    let acl = |name: &str, operation, is_allowed| AclEntry {
        principal: "User:clerk".to_owned(),
        kind: 2,
        name: name.to_owned(),
        is_prefix: false,
        operation,
        is_allowed,
        host: "*".to_owned(),
    };
    let add = vec![acl("*", 2, true), acl("salaries", 4, false)];
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client = Client::connect(&node.native().to_string(), ClientConfig::default()).await.unwrap();
        client.alter_acls(AlterAclsRequest { add, remove: Vec::new(), trial: Some(false) }).await.unwrap();
    });
    let produce = |topic: &str| {
        send(&http, "clerk", "POST", &format!("/v1/topics/{topic}/messages"), r#"{"value":1}"#).status
    };
    let keys = || send(&http, "root", "GET", KEYS, "").json()["messages"].as_array().unwrap().len();
    assert_eq!(produce("orders"), 201);
    let before = keys();
    assert_eq!(produce("salaries"), 403);
    assert_eq!(keys(), before);
    assert_eq!(send(&http, "clerk", "GET", KEYS, "").status, 403);
    node.stop().unwrap();
}
