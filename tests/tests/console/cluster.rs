//! Tests the console on a cluster with TLS, logins and ACLs, while one of its four nodes is down and a partition moves.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_access::login::Demand;
use ringmain_access::users::AlterUser;
use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, Login, Security, Tls};
use ringmain_server::serve::{HttpSetup, Setup};
use ringmain_tests::cluster::Cluster;
use ringmain_tests::http_client::{Http, HttpResponse};
use ringmain_tests::skip::skip;
use ringmain_tests::users::user;
use ringmain_tests::wait::wait_until;
use ringmain_tls::TlsSettings;
use ringmain_wire::ids::{NodeId, PartitionIndex};
use ringmain_wire::native::layout::{PartitionMove, ReassignRequest};
use serde_json::{Value, json};

use crate::MARKUP;
use crate::browser::Browser;

const PASSWORD: &str = "pencil";
const RACK: &str = "<img/src=x>";
const WIDTHS: [u32; 2] = [1280, 390];

/// Generates a certificate for a node, and returns its setup.
fn secured(directory: &Path, cluster: &Cluster, node: usize) -> Setup {
    let (id, certificates) = (cluster.ids[node].get().to_string(), directory.join("certificates"));
    let out = certificates.to_str().expect("a path in UTF-8");
    let command =
        ["ringmain", "generate", "certificates", "--names", "127.0.0.1", "--node", &id, "--out", out];
    assert_eq!(ringmain::cli::run(command.map(std::ffi::OsString::from)), std::process::ExitCode::SUCCESS);
    let mut tls = TlsSettings::new(certificates.join(format!("node-{id}.pem")));
    tls.key = Some(certificates.join(format!("node-{id}.key")));
    tls.is_required = true;
    tls.node_authorities = Some(certificates.join("ca.pem"));
    Setup {
        http: Some(HttpSetup::at((Ipv4Addr::LOCALHOST, 0).into())),
        rack: Some(format!("{RACK}{id}")),
        tls: Some(tls),
        logins: Demand::Required,
        first_user: Some(AlterUser::parse(user("admin", Some(PASSWORD))).expect("a valid user")),
        ..cluster.setup(node)
    }
}

/// The HTTP API, used as the administrator.
struct Admin(Http);

impl Admin {
    fn send(&self, method: &str, path: &str, body: &str) -> HttpResponse {
        let login = format!("Basic {}", STANDARD.encode(format!("admin:{PASSWORD}")));
        let headers = [("authorization", login.as_str()), ("content-type", "application/json")];
        self.0.send(method, path, &headers, body.as_bytes())
    }

    fn post(&self, path: &str, body: &Value) {
        let response = self.send("POST", path, &body.to_string());
        assert!(response.status < 300, "{path}: {}", response.text());
    }

    fn wait_for_status(&self, is_expected: impl Fn(&Value) -> bool) {
        let status = || self.send("GET", "/v1/cluster/status", "").json();
        assert!(
            wait_until(Duration::from_secs(60), || is_expected(&status())),
            "the status stays {}",
            status()
        );
    }
}

/// Stores data, stops the last node and starts a move that takes many minutes.
fn prepare(admin: &Admin, tls: Tls, cluster: &mut Cluster) {
    let is_healthy = |status: &Value| {
        status["problems"] == json!([]) && status["under_replicated"] == 0 && status["leaderless"] == 0
    };
    admin.wait_for_status(is_healthy);
    admin.post("/v1/topics", &json!({ "name": "orders", "partitions": 4, "replication_factor": 3 }));
    admin.post("/v1/topics", &json!({ "name": "scratch", "partitions": 4, "replication_factor": 1 }));
    admin.post(
        "/v1/topics/orders/messages",
        &json!({ "key": MARKUP, "value": MARKUP, "headers": { MARKUP: MARKUP } }),
    );
    admin.post("/v1/groups/%3Cimg%20src=x%3E/seek", &json!({ "to": "start", "topic": "orders" }));
    admin.post("/v1/users", &json!({ "name": "ann", "password": PASSWORD }));
    admin.post("/v1/acls", &may_read("topic", "orders"));
    admin.wait_for_status(is_healthy);

    cluster.stop_node(3);
    admin.wait_for_status(|status| status["nodes"][3]["state"] == "down" && status["leaderless"] == 1);
    admin.post("/v1/topics", &json!({ "name": "archive", "partitions": 1, "replication_factor": 1 }));
    for _ in 0..40 {
        admin.post("/v1/topics/archive/messages", &json!({ "value": "x".repeat(200_000) }));
    }
    let security = Security::from(tls).with_login(Login::new("admin", PASSWORD));
    let client = Client::connect_with(&cluster.native(0).to_string(), ClientConfig::default(), security);
    let nodes = Some([1, 2, 3].map(NodeId).to_vec());
    let moves = vec![PartitionMove { topic: "archive".to_owned(), index: PartitionIndex(0), nodes }];
    let request = ReassignRequest { moves, throttle: Some(16 * 1024) };
    client.expect("a client").reassign(request).expect("the move starts");
}

fn may_read(resource: &str, name: &str) -> Value {
    json!({ "acls": [{ "principal": "User:ann", "allowed": true, "operation": "read", "resource": resource, "name": name }] })
}

fn visit(browser: &mut Browser, user: &str, page: &str, texts: &[&str]) {
    browser.evaluate(&format!("location.hash = '{page}'"));
    for text in texts {
        browser.wait_for_text(text);
    }
    for width in WIDTHS {
        browser.look_like(width, "light");
        browser.check_page(&format!("{user}{page}"));
    }
}

fn texts(browser: &mut Browser, selector: &str) -> Value {
    browser.evaluate(&format!("[...document.querySelectorAll('{selector}')].map((it) => it.textContent)"))
}

fn check_as_administrator(browser: &mut Browser) {
    browser.log_in("admin", PASSWORD);
    let overview = [
        "node 4 is down, 1 leaderless partition",
        "3 of 4",
        RACK,
        "throttled to 16.0 KiB/s",
        "Busiest topics",
    ];
    visit(browser, "admin", "/", &overview);
    browser.wait_for("document.querySelector('[aria-label^=Reassignments] progress')?.value < 100");
    visit(
        browser,
        "admin",
        "/nodes",
        &["Disk free", "Controller", "Leaderless", "Under-replicated", "archive"],
    );
    assert_eq!(texts(browser, "[aria-label=Nodes] td .badge"), json!(["Up", "Up", "Up", "Down"]));
    browser.wait_for("document.querySelectorAll('[aria-label=Nodes] progress').length === 3");
    visit(
        browser,
        "admin",
        "/topics/orders/partitions",
        &["Leader epoch", "Add partitions", "Under-replicated"],
    );
    browser.wait_for(
        "[...document.querySelectorAll('.ids .bad')].map((it) => it.textContent).join() === '4,4,4'",
    );
    visit(browser, "admin", "/topics/scratch", &["Results are incomplete: 1 partition cannot be read now."]);
    visit(browser, "admin", "/groups", &["<img src=x>"]);
    visit(browser, "admin", "/topics", &["Topics: 3"]);
    browser.click("Create topic");
    browser.submit(&[("name", "replicated")]);
    browser.wait_for_text("Replication factor\n3");
    assert_eq!(browser.take_complaints(), Vec::<String>::new());
    browser.click("Log out");
}

fn check_as_user_with_one_topic(browser: &mut Browser, admin: &Admin) {
    browser.log_in("ann", PASSWORD);
    browser.wait_for("location.hash === '#/topics'");
    assert_eq!(texts(browser, "#notices > *"), json!([]));
    visit(browser, "ann", "/topics", &["Topics: 1"]);
    assert_eq!(texts(browser, "#pages a, main a, .heading button"), json!(["Topics", "Schemas", "orders"]));
    visit(browser, "ann", "/topics/orders", &[MARKUP]);
    assert_eq!(texts(browser, ".tabs a, .heading button"), json!(["Records", "Partitions"]));
    visit(browser, "ann", "/topics/orders/partitions", &["Under-replicated"]);
    visit(browser, "ann", "/nodes", &["You do not have permission to see this page."]);
    visit(browser, "ann", "/topics/scratch", &["You do not have permission to see a topic"]);
    admin.post("/v1/acls", &may_read("group", "shipping"));
    visit(browser, "ann", "/groups", &["no consumer groups or queues that you have permission to see"]);
    assert_eq!(browser.take_complaints(), Vec::<String>::new(), "no request is denied");
    let status =
        "fetch('v1/cluster/status', { headers: { 'ringmain-console': '1' } }).then((it) => it.status)";
    assert_eq!(browser.evaluate(status), json!(403));
}

#[test]
fn an_administrator_sees_the_degraded_cluster_and_a_user_only_one_topic() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("the console on a secured cluster", "no Chromium");
    };
    let mut cluster = Cluster::new(&[1; 4]);
    for node in 0..4 {
        cluster.start_as(node, secured(directory.path(), &cluster, node));
    }
    let address = cluster.node(0).http().unwrap();
    let tls = Tls::trusting_file(directory.path().join("certificates/ca.pem")).unwrap();
    let admin = Admin(Http::at(address).with_tls(Arc::clone(tls.rustls())));
    prepare(&admin, tls, &mut cluster);

    browser.accept_test_certificates();
    browser.open(&format!("https://{address}/"));
    check_as_administrator(&mut browser);
    check_as_user_with_one_topic(&mut browser, &admin);
    drop(browser);
    cluster.stop_all();
}
