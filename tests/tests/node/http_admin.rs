//! Tests the HTTP routes for users, ACLs, quotas, transactions, deleted topics, backups and mirrors.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_client::protocol::AlterAclsRequest;
use ringmain_client::{Client, ClientConfig, CreateTopicRequest};
use ringmain_server::serve::{Beside, HttpSetup, Setup};
use ringmain_tests::administered::{Administered, PASSWORD};
use ringmain_tests::http_client::{Http, HttpResponse};
use ringmain_wire::native::mirror::MirrorRequest;
use serde_json::{Value, json};

use super::cluster::wait;
use super::directory;

/// Every request that changes users or ACLs.
const ACCESS_CHANGES: [&str; 5] = [
    r#"POST /v1/users {"name":"eve","password":"x","superuser":true}"#,
    r#"PUT /v1/users/root/password {"password":"x"}"#,
    "DELETE /v1/users/clerk",
    r#"POST /v1/acls {"acls":[{"principal":"User:clerk","allowed":true,"operation":"all","resource":"cluster"}]}"#,
    r#"POST /v1/acls/remove {"acls":[{"principal":"User:clerk","allowed":true,"operation":"describe","resource":"cluster"}]}"#,
];

struct Caller {
    http: Http,
    headers: Vec<(&'static str, String)>,
}

impl Caller {
    fn anonymous(node: &Beside) -> Self {
        Self { http: Http::at(node.http().unwrap()), headers: Vec::new() }
    }

    fn new(node: &Beside, user: &str, password: &str) -> Self {
        let login = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        Self { headers: vec![("authorization", login)], ..Self::anonymous(node) }
    }

    /// Sends `METHOD PATH [BODY]`, and checks that the response has no password.
    fn send(&self, request: &str) -> HttpResponse {
        let (method, rest) = request.split_once(' ').unwrap();
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let headers: Vec<_> = self.headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let response = self.http.send(method, path, &headers, body.as_bytes());
        assert!(!response.text().contains(PASSWORD), "{request}: {}", response.text());
        response
    }

    #[track_caller]
    fn gets(&self, status: u16, request: &str) -> Value {
        let response = self.send(request);
        assert_eq!(response.status, status, "{request}: {}", response.text());
        response.json()
    }

    fn allow(&self, user: &str, operation: &str, resource: &str, name: Option<&str>) {
        let acl = json!({ "principal": format!("User:{user}"), "allowed": true, "operation": operation, "resource": resource, "name": name });
        self.gets(200, &format!(r#"POST /v1/acls {{"acls":[{acl}]}}"#));
    }
}

fn set_trial(node: &Beside, is_on: bool) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client = Client::connect(&node.native().to_string(), ClientConfig::default()).await.unwrap();
        client
            .alter_acls(AlterAclsRequest { trial: Some(is_on), ..AlterAclsRequest::default() })
            .await
            .unwrap();
    });
}

/// Creates and deletes a topic, and returns its path in the trash.
fn trash(broker: &Administered, name: &str, partitions: u32) -> String {
    broker.client.create_topic(CreateTopicRequest::new(name, partitions)).unwrap();
    format!("/v1/deleted-topics/{}", broker.client.delete_topic(name).unwrap())
}

#[test]
fn users_are_created_changed_and_deleted() {
    let directory = directory();
    let Administered { node, .. } = Administered::start(directory.path(), "root");
    let root = Caller::new(&node, "root", PASSWORD);
    let login = |password| Caller::new(&node, "a/b", password).send("GET /v1/topics").status;
    let create = r#"POST /v1/users {"name":"a/b","password":"pencil"}"#;
    let user = json!({ "name": "a/b", "superuser": false, "logins": ["SCRAM-SHA-256", "SCRAM-SHA-512"] });
    assert_eq!((root.gets(201, create), login(PASSWORD)), (user.clone(), 200));
    assert_eq!(root.gets(200, "GET /v1/users")["users"][0], user);
    root.gets(409, create);
    for body in [
        r#"{"name":"x","superuser":true}"#,
        r#"{"name":"x","no_password":true}"#,
        r#"{"name":"x","password":""}"#,
        r#"{"name":"x","password":"a\nb"}"#,
        r#"{"name":"ANONYMOUS","password":"x"}"#,
    ] {
        root.gets(400, &format!("POST /v1/users {body}"));
    }
    root.gets(404, r#"PUT /v1/users/nobody/password {"password":"new"}"#);
    assert_eq!(root.gets(200, r#"PUT /v1/users/a%2Fb/password {"password":"new"}"#), user);
    assert_eq!([login(PASSWORD), login("new")], [401, 200]);

    assert!(root.gets(400, "DELETE /v1/users/root").to_string().contains("the last user"));
    root.gets(201, r#"POST /v1/users {"name":"CN=x","superuser":true,"no_password":true}"#);
    for user in ["a/b", "clerk"] {
        root.allow(user, "read", "topic", Some("t"));
    }
    root.gets(200, "DELETE /v1/users/a%2Fb?with_acls=true");
    root.gets(200, "DELETE /v1/users/clerk");
    root.allow("clerk", "read", "topic", Some("of-a-certificate"));
    root.gets(404, "DELETE /v1/users/clerk");
    let mentions_acls = |name| {
        root.gets(404, &format!("DELETE /v1/users/{name}?with_acls=true"))
            .to_string()
            .contains("still has ACLs")
    };
    assert_eq!(["clerk", "a%2Fb"].map(mentions_acls), [true, false]);
    assert_eq!(root.gets(200, "GET /v1/acls")["acls"][0]["name"], "of-a-certificate");
    assert_eq!(login("new"), 401);

    assert_eq!(root.gets(200, r#"PUT /v1/users/root/password {"password":"new"}"#)["superuser"], true);
    root.gets(401, "GET /v1/users");
    node.stop().unwrap();
}

#[test]
fn acls_and_quotas_are_set_and_removed() {
    let directory = directory();
    let Administered { node, .. } = Administered::start(directory.path(), "root");
    let root = Caller::new(&node, "root", PASSWORD);
    let allow = json!({ "principal": "User:a", "allowed": true, "operation": "read", "resource": "topic", "name": "t", "prefix": false, "host": "*" });
    let with = |field: &str, value: Value| {
        let mut acl = allow.clone();
        acl[field] = value;
        acl
    };
    for (field, value) in [
        ("principal", "user:a"),
        ("principal", "Role:*"),
        ("operation", "fly"),
        ("operation", "cluster-action"),
        ("resource", "user"),
        ("name", "t*"),
        ("host", "localhost"),
    ] {
        root.gets(400, &format!(r#"POST /v1/acls {{"acls":[{allow},{}]}}"#, with(field, value.into())));
    }
    assert_eq!(root.gets(200, "GET /v1/acls"), json!({ "acls": [], "in_force": "no" }));
    let deny = with("allowed", false.into());
    root.gets(200, &format!(r#"POST /v1/acls {{"acls":[{allow},{deny}]}}"#));
    for status in [200, 404] {
        root.gets(status, &format!(r#"POST /v1/acls/remove {{"acls":[{allow}]}}"#));
    }
    assert_eq!(root.gets(200, "GET /v1/acls")["acls"], json!([deny]));

    let rates = || {
        let listed = root.gets(200, "GET /v1/quotas");
        ["producer_byte_rate", "consumer_byte_rate"].map(|key| listed["quotas"][0][key].as_u64())
    };
    root.gets(200, r#"POST /v1/quotas {"user":"*","client_id":"c","producer_byte_rate":10}"#);
    root.gets(200, r#"POST /v1/quotas {"user":"*","client_id":"c","consumer_byte_rate":20}"#);
    for request in [
        r#"POST /v1/quotas {"user":"a"}"#,
        r#"POST /v1/quotas {"producer_byte_rate":1}"#,
        r#"POST /v1/quotas {"user":"a","producer_byte_rate":0}"#,
        r#"POST /v1/quotas {"ip":"*","producer_byte_rate":1}"#,
        r#"POST /v1/quotas/remove {"user":"*","client_id":"c","keys":[]}"#,
        r#"POST /v1/quotas/remove {"user":"*","client_id":"c","keys":["produce"]}"#,
    ] {
        root.gets(400, request);
    }
    root.gets(404, r#"POST /v1/quotas/remove {"user":"*"}"#);
    assert_eq!(rates(), [Some(10), Some(20)]);
    root.gets(200, r#"POST /v1/quotas/remove {"user":"*","client_id":"c","keys":["producer_byte_rate"]}"#);
    assert_eq!(rates(), [None, Some(20)]);
    root.gets(200, r#"POST /v1/quotas/remove {"user":"*","client_id":"c"}"#);
    assert_eq!(rates(), [None, None]);
    node.stop().unwrap();
}

#[test]
fn deleted_topics_are_addressed_by_id_and_backups_are_listed() {
    let directory = directory();
    let broker = Administered::start(directory.path(), "root");
    let root = Caller::new(&broker.node, "root", PASSWORD);
    let [first, second, third] = [1, 2, 3].map(|partitions| trash(&broker, "t", partitions));
    root.gets(200, &format!("POST {second}/undelete {{}}"));
    root.gets(409, &format!("POST {first}/undelete {{}}"));
    assert_eq!(root.gets(200, &format!(r#"POST {first}/undelete {{"name":"u"}}"#))["name"], "u");
    root.gets(404, &format!("DELETE {second}"));
    assert_eq!(root.gets(200, "GET /v1/deleted-topics")["topics"][0]["partitions"], 3);
    root.gets(200, &format!("DELETE {third}"));
    root.gets(404, &format!("POST {third}/undelete {{}}"));
    assert_eq!(broker.client.describe_topic("t").unwrap().partitions.len(), 2);

    assert_eq!(root.gets(200, "GET /v1/backups")["backups"], json!([]));
    let made = root.gets(201, "POST /v1/backups");
    assert_eq!(
        root.gets(200, "GET /v1/backups")["backups"],
        json!([{ "at": made["at"], "at_ms": made["at_ms"] }])
    );
    broker.node.stop().unwrap();
}

#[test]
fn a_promotion_waits_until_a_transaction_at_the_source_is_aborted() {
    let directory = directory();
    let [broker, source] = ["root", "source"].map(|user| Administered::start(directory.path(), user));
    let (root, at_source) = (Caller::new(&broker.node, "root", PASSWORD), Caller::anonymous(&source.node));
    let _producer = source.open_transaction("t", "a/b");
    broker.mirror(&source, "t");
    let (promote, produce) = ("POST /v1/mirrors/old/promote {}", r#"POST /v1/topics/t/messages {"value":1}"#);
    assert_eq!(root.gets(409, promote)["code"], "promotion_waits");
    assert_eq!(root.gets(200, "GET /v1/mirrors")["mirrors"][0]["topics"][0]["state"], "mirroring");
    root.gets(400, r#"POST /v1/mirrors/old/promote {"topics":"other"}"#);

    let open = || at_source.gets(200, "GET /v1/transactions?open=true")["transactions"].clone();
    assert_eq!(open()[0]["transactional_id"], "a/b");
    at_source.gets(200, "POST /v1/transactions/a%2Fb/abort");
    wait(open, |open| *open == json!([]));
    assert_eq!(at_source.gets(200, "GET /v1/transactions")["transactions"][0]["state"], "CompleteAbort");
    assert_eq!(at_source.gets(404, "POST /v1/transactions/a%2Fb/abort")["code"], "no_open_transaction");
    assert_eq!(at_source.gets(404, "POST /v1/transactions/c/abort")["code"], "unknown_transactional_id");

    let promoted = wait(|| root.send(promote).json(), |response| response["code"] != "promotion_waits");
    assert!(promoted["promoted"] == true && promoted["forced"] == false, "{promoted}");
    root.gets(201, produce);
    root.gets(200, "DELETE /v1/mirrors/old");
    root.gets(404, "DELETE /v1/mirrors/old");
    root.gets(404, promote);
    broker.node.stop().unwrap();
    source.node.stop().unwrap();
}

#[test]
fn every_route_needs_the_callers_own_rights() {
    let directory = directory();
    let [broker, source] = ["root", "source"].map(|user| Administered::start(directory.path(), user));
    let [mut root, clerk] = ["root", "clerk"].map(|user| Caller::new(&broker.node, user, PASSWORD));
    let (_producer, deleted) = (broker.open_transaction("t", "writer"), trash(&broker, "gone", 1));
    root.gets(200, r#"POST /v1/quotas {"user":"a","producer_byte_rate":1}"#);
    set_trial(&broker.node, false);
    broker.mirror_with_login(&source, "root");
    let lists = ["users", "acls", "quotas", "backups", "mirrors"].map(|list| format!("GET /v1/{list}"));
    let (undelete, purge) = (format!("POST {deleted}/undelete {{}}"), format!("DELETE {deleted}"));
    let others = [
        r#"POST /v1/quotas {"user":"a","producer_byte_rate":2}"#,
        r#"POST /v1/quotas/remove {"user":"a"}"#,
        "POST /v1/transactions/writer/abort",
        "POST /v1/backups",
        r#"POST /v1/mirrors/old/promote {"force":true}"#,
        "DELETE /v1/mirrors/old",
    ];
    let changes = || ACCESS_CHANGES.into_iter().chain(others);
    for caller in [&clerk, &Caller::anonymous(&broker.node)] {
        for request in changes().chain(lists.each_ref().map(String::as_str)) {
            caller.gets(403, request);
        }
        assert_eq!(caller.gets(200, "GET /v1/transactions")["transactions"], json!([]));
        assert_eq!(caller.gets(200, "GET /v1/deleted-topics")["topics"], json!([]));
        caller.gets(404, &undelete);
        caller.gets(404, &purge);
    }

    // Neither a user who may see everything nor another site's page in a super user's browser changes anything.
    root.allow("clerk", "describe", "cluster", None);
    root.allow("clerk", "describe-configs", "cluster", None);
    root.allow("clerk", "describe", "transactional-id", Some("*"));
    for list in &lists {
        clerk.gets(200, list);
    }
    assert_eq!(clerk.gets(200, "GET /v1/transactions")["transactions"][0]["partitions"], json!([]));
    root.headers.push(("origin", "http://other.example".to_owned()));
    for request in changes().chain([undelete.as_str(), purge.as_str()]) {
        clerk.gets(403, request);
        root.gets(403, request);
    }
    root.headers.pop();
    root.allow("clerk", "alter", "cluster", None);
    clerk.gets(201, ACCESS_CHANGES[0]);
    broker.node.stop().unwrap();
    source.node.stop().unwrap();
}

#[test]
fn an_open_port_lets_nobody_plant_a_user_or_an_acl() {
    let directory = directory();
    let is_refused = |caller: &Caller, reason: &str| {
        for request in ACCESS_CHANGES {
            assert!(caller.gets(403, request).to_string().contains(reason), "{request}");
        }
    };
    let setup = Setup {
        http: Some(HttpSetup::at("127.0.0.1:0".parse().unwrap())),
        ..Setup::small(directory.path().join("open"), 1)
    };
    let open = setup.start().unwrap();
    // Without --auth, credentials are not checked, so they prove nothing.
    let unchecked = Caller::new(&open, "root", PASSWORD);
    is_refused(&unchecked, "requires a login");
    assert_eq!(unchecked.gets(200, "GET /v1/mirrors")["mirrors"], json!([]));
    for request in ["GET /v1/backups", "POST /v1/backups"] {
        assert!(unchecked.gets(409, request).to_string().contains("--tier"));
    }
    open.stop().unwrap();

    let Administered { node, .. } = Administered::start(directory.path(), "root");
    let (anonymous, clerk) = (Caller::anonymous(&node), Caller::new(&node, "clerk", PASSWORD));
    Caller::new(&node, "root", PASSWORD).allow("ANONYMOUS", "all", "cluster", None);
    for next_trial in [true, false] {
        is_refused(&anonymous, "requires a login");
        is_refused(&clerk, "only super users");
        set_trial(&node, next_trial);
    }
    is_refused(&anonymous, "requires a login");
    node.stop().unwrap();
}

#[test]
fn a_promotion_over_http_is_a_failover_even_if_a_drill_has_stopped_before_its_own() {
    let directory = directory();
    let [broker, source] = ["root", "source"].map(|user| Administered::start(directory.path(), user));
    let _producer = source.open_transaction("t", "a");
    broker.mirror(&source, "t");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let address = broker.node.native().to_string();
    let client = runtime.block_on(Client::connect(&address, ClientConfig::default())).unwrap();
    let is_in_drill = || runtime.block_on(client.mirror_details("old")).unwrap().is_in_drill;
    runtime.block_on(client.set_drill("old", true)).unwrap();
    assert!(is_in_drill());
    Caller::new(&broker.node, "root", PASSWORD).gets(409, "POST /v1/mirrors/old/promote {}");
    assert!(!is_in_drill());
    // So is a forced one by any program.
    runtime.block_on(client.set_drill("old", true)).unwrap();
    let promote = MirrorRequest::Promote { name: "old".to_owned(), topics: None, is_forced: true };
    runtime.block_on(client.mirror(promote)).unwrap();
    assert!(!is_in_drill());
    broker.node.stop().unwrap();
    source.node.stop().unwrap();
}
