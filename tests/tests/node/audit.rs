//! Tests the audit log over HTTP, and access to the topic in which the gateway stores idempotency keys.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Mutex;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain::access::login::Demand;
use ringmain::serve::{Beside, ServeOptions, Setup};
use ringmain_client::protocol::{AclEntry, AlterAclsRequest, AlterUserRequest};
use ringmain_client::{Client, ClientConfig, Security};
use ringmain_tests::http_client::{Answer, Http};
use ringmain_tests::users::{change, user};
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

/// Starts a node with a super user and the ordinary user `clerk`. It does not enforce ACLs yet.
fn start(data_dir: &Path, super_user: &str) -> (Beside, Http) {
    let setup = Setup::new(ServeOptions::small(data_dir.to_owned(), 2)).with_logins(Demand::Optional);
    let node = setup.with_http(SocketAddr::from(([127, 0, 0, 1], 0))).start().unwrap();
    let clerk = AlterUserRequest { is_super: Some(false), ..user("clerk", Some("pencil")) };
    change(node.native(), &Security::default(), [user(super_user, Some("pencil")), clerk]).unwrap();
    let http = Http::at(node.http().unwrap());
    (node, http)
}

fn send(http: &Http, user: &str, method: &str, path: &str, body: &str) -> Answer {
    let login = format!("Basic {}", STANDARD.encode(format!("{user}:pencil")));
    http.send(method, path, &[("authorization", &login), ("idempotency-key", "key")], body.as_bytes())
}

#[test]
fn every_route_that_changes_something_writes_an_audit_line_for_its_caller() {
    let lines = tracing_subscriber::fmt::layer().with_writer(|| SharedLog).with_ansi(false);
    let audit = Targets::new().with_target("ringmain::audit", LevelFilter::INFO);
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(audit).with(lines)).unwrap();
    tracing::callsite::rebuild_interest_cache();
    let directory = directory();
    // The user name distinguishes this test's audit lines from those of other tests.
    let (node, http) = start(directory.path(), "auditor");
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
        ("delete", "/v1/groups/{group}", "", r#"group "g" deleted"#.to_owned()),
        ("post", "/v1/topics/{topic}/queues/{group}/receive", "", String::new()),
        ("post", "/v1/topics/{topic}/queues/{group}/acknowledge", r#"{"accept":[RECEIPT]}"#, String::new()),
        ("delete", "/v1/topics/{topic}", "", r#"topic "t" deleted"#.to_owned()),
    ];
    let mut receipt = String::new();
    for (method, route, body, expected) in &requests {
        let path = route.replace("{topic}", "t").replace("{group}", "g");
        let response =
            send(&http, "auditor", &method.to_uppercase(), &path, &body.replace("RECEIPT", &receipt));
        assert!(response.status < 300, "{method} {route}: {response:?}");
        if route.ends_with("/receive") {
            receipt = response.json()["jobs"][0]["receipt"].to_string();
        }
        let log = String::from_utf8(std::mem::take(&mut *LOG.lock().unwrap())).unwrap();
        let own = log.lines().filter_map(|line| line.strip_suffix(r#" user="auditor" client=127.0.0.1"#));
        let changes: String = own.filter_map(|line| Some(line.split_once("audit: changed: ")?.1)).collect();
        assert_eq!(changes, *expected, "{method} {route}");
    }
    let document = http.get("/openapi.json").json();
    let routes = document["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
        methods.as_object().unwrap().keys().map(move |method| (method.as_str(), path.as_str()))
    });
    let changing: BTreeSet<_> = routes.filter(|(method, _)| *method != "get").collect();
    assert_eq!(changing, requests.iter().map(|&(method, route, ..)| (method, route)).collect());
    node.stop().unwrap();
}

#[test]
fn a_refused_request_leaves_no_idempotency_key_and_only_super_users_read_the_keys() {
    const KEYS: &str = "/v1/topics/__idempotency_keys/messages?offset=start";
    let directory = directory();
    let (node, http) = start(directory.path(), "root");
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
