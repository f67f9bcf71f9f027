//! Tests the end of tokens' sessions, and the habits of identity providers, against mocks on loopback.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use ringmain_access::tokens::testing::{ISSUER, Signer};
use ringmain_tests::http_client::{CONSOLE_HEADER, HttpResponse};
use ringmain_wire::kafka::Request;
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ringmain_wire::kafka::sasl_authenticate::SaslAuthenticateRequest;
use ringmain_wire::kafka::sasl_handshake::SaslHandshakeRequest;
use serde_json::{Value, json};

use super::cluster::wait;
use super::served::Served;
use super::tokens::seconds;
use super::{directory, exchange, receive};

/// Writes the signer's keys into `folder`, and returns the flags with which a node accepts its tokens.
pub(super) fn flags_for(signer: &Signer, folder: &Path) -> String {
    std::fs::write(folder.join("keys"), signer.key_set()).unwrap();
    format!("--oidc-issuer {ISSUER} --oidc-audience ringmain --oidc-jwks {}", folder.join("keys").display())
}

/// Returns a connection to the Kafka port that has logged in with a token.
pub(super) fn log_in(node: &Served, token: &str) -> TcpStream {
    let mut connection = TcpStream::connect(node.address("kafka")).unwrap();
    exchange(&mut connection, 1, &SaslHandshakeRequest { mechanism: "OAUTHBEARER" });
    let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
    exchange(&mut connection, 1, &SaslAuthenticateRequest { auth_bytes: message.as_bytes() });
    connection
}

/// Serves HTTP until the process ends, and returns its URL. `respond` gets that and a whole request, and returns a status with any
/// further headers, and a body.
pub(super) fn mock(respond: impl Fn(&str, &str) -> (String, String) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let own = url.clone();
    let serve = move |stream: TcpStream| {
        let (mut reader, mut request) = (BufReader::new(&stream), String::new());
        while reader.read_line(&mut request)? > 2 {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        reader.take(length.unwrap_or(0)).read_to_string(&mut request)?;
        let (status, body) = respond(&own, &request);
        write!(
            &stream,
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve(stream))));
    url
}

fn respond(status: &str, body: &impl ToString) -> (String, String) {
    (status.to_owned(), body.to_string())
}

fn discovery(url: &str) -> (String, String) {
    let [keys, login, token] = ["keys", "login", "token"].map(|path| format!("{url}/{path}"));
    respond(
        "200 OK",
        &json!({ "issuer": url, "jwks_uri": keys, "authorization_endpoint": login, "token_endpoint": token }),
    )
}

#[test]
fn no_record_is_delivered_after_its_readers_token_has_expired() {
    let (folder, signer) = (directory(), Signer::new("one"));
    let node = Served::start(&flags_for(&signer, folder.path()));
    node.run("topic create pay --partitions 1\nacl allow --user ann --operation read --topic pay");
    node.produce("pay", "early");
    // Clocks may differ by 30 s, so this has 12 s left.
    let token = signer.token("ann", &[], seconds() - 18);
    std::fs::write(node.files.path().join("token"), &token).unwrap();
    let mut command = node.command("topic consume pay --from start --token-file token");
    let mut consumer = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut connection = log_in(&node, &token);
    for fetch_offset in 0..3 {
        let topics = vec![FetchTopic {
            topic: "pay",
            partitions: vec![FetchPartition {
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }],
            ..Default::default()
        }];
        let fetch = FetchRequest { max_wait_ms: 60_000, min_bytes: 1, topics, ..Default::default() };
        connection.write_all(&fetch.encode(1, "test", 4).into_bytes()).unwrap();
    }
    assert!(String::from_utf8_lossy(&receive(&mut connection).unwrap()).contains("early"));
    wait(|| node.get_with_token("/v1/topics", &token).status, |status| *status == 401);
    node.produce("pay", "late");
    node.produce("pay", "late");
    while let Ok(response) = receive(&mut connection) {
        assert!(!String::from_utf8_lossy(&response).contains("late"));
    }

    let mut notes = BufReader::new(consumer.stderr.take().unwrap()).lines().map(Result::unwrap);
    let note = notes.find(|note| note.contains("the broker")).unwrap();
    consumer.kill().unwrap();
    assert!(note.contains("the token has expired"), "{note}");
    assert_eq!(consumer.wait_with_output().unwrap().stdout, b"early\n");
}

#[test]
fn roles_can_be_the_keys_of_an_object() {
    let (folder, signer) = (directory(), Signer::new("one"));
    let node = Served::start(&format!("{} --oidc-roles-claim roles.*", flags_for(&signer, folder.path())));
    node.run("topic create orders\nacl allow --role billing --operation read --topic orders");
    let status = |role: &str| {
        let claims = json!({ "iss": ISSUER, "aud": "ringmain", "sub": "ann", "exp": seconds() + 600, "roles": { role: {} } });
        node.get_with_token("/v1/topics/orders/messages", &signer.sign(&claims)).status
    };
    assert_eq!(["billing", "guests"].map(status), [200, 403]);
}

#[test]
fn refusals_are_counted_and_audited_with_their_reasons_and_users() {
    let (folder, signer) = (directory(), Signer::new("one"));
    let node = Served::start(&flags_for(&signer, folder.path()));
    let sign = |audience: &str, expires: i64| {
        signer.sign(&json!({ "iss": ISSUER, "aud": audience, "sub": "ann", "exp": expires }))
    };
    for (token, reason) in [(sign("other", seconds() + 600), "audience"), (sign("ringmain", 0), "expired")] {
        assert!(node.get_with_token("/v1/topics", &token).text().contains(reason));
        node.wait_for_line(&["a login has failed", reason, "user=\"ann\""]);
    }
    assert!(node.run("cluster health").contains("every token of the identity provider has been refused"));

    node.run("acl allow --user root --operation describe --cluster\nacl allow --user root --operation all --topic own");
    let namesake = signer.token("root", &[], seconds() + 600);
    assert!(
        node.get_with_token("/metrics", &namesake)
            .text()
            .contains("ringmain_tokens_refused_total{shard=\"0\"} 2")
    );
    std::fs::write(node.files.path().join("token"), namesake).unwrap();
    let create = |topic: &str| {
        node.command(&format!("topic create {topic} --token-file token")).output().unwrap().status.success()
    };
    assert_eq!(["own", "other"].map(create), [true, false]);
    node.wait_for_line(&["changed: topic \"own\" created", "user=\"token:root\""]);
    node.wait_for_line(&["refused", "name=\"other\"", "user=\"token:root\""]);
    std::fs::write(node.files.path().join("token"), signer.token("(restore)", &[], seconds() + 600)).unwrap();
    assert!(!create("third"));
    node.wait_for_line(&["refused", "user=\"token:(restore)\""]);
    node.run(
        "user create (trash) --password-file password\nacl allow --user (trash) --operation alter --cluster",
    );
    node.run_as("(trash)", "acl allow --user x,user=root,client=- --operation read --topic own").unwrap();
    node.wait_for_line(&[r"x,user\=root,client\=-", "user=\"password:(trash)\""]);
}

#[test]
fn keys_are_fetched_as_kubernetes_serves_them_and_a_node_without_any_says_so() {
    let (folder, signer) = (directory(), Signer::new("one"));
    let keys = Arc::new(Mutex::new(signer.key_set()));
    let served = Arc::clone(&keys);
    let elsewhere = mock(move |_, request| {
        let is_right = request.contains("application/jwk-set+json") && !request.contains("Bearer");
        if is_right { respond("200 OK", &served.lock().unwrap()) } else { respond("406 Not Acceptable", &"") }
    });
    let url = mock(move |url, request| match request.contains("authorization: Bearer secret\r\n") {
        false => respond("401 Unauthorized", &""),
        true if request.starts_with("GET /keys ") => {
            respond(&format!("302 Found\r\nlocation: {elsewhere}/keys"), &"")
        }
        true => discovery(url),
    });
    let file = folder.path().join("token");
    std::fs::write(&file, "secret\n").unwrap();
    let node = Served::start(&format!(
        "--oidc-issuer {url} --oidc-audience ringmain --oidc-token-file {}",
        file.display()
    ));
    let claims = json!({ "iss": url, "aud": ["ringmain"], "sub": "system:serviceaccount:shop:billing", "exp": seconds() + 600 });
    let statuses = || {
        [node.get_with_token("/v1/topics", &signer.sign(&claims)).status, node.http().get("/readyz").status]
    };
    wait(statuses, |statuses| *statuses == [200, 200]);

    *keys.lock().unwrap() = json!({ "keys": [{ "kty": "OKP" }] }).to_string();
    assert_eq!(node.get_with_token("/v1/topics", &Signer::new("new").sign(&claims)).status, 503);
    wait(statuses, |statuses| *statuses == [503, 503]);
    assert_eq!(node.http().get("/readyz?without_provider=true").status, 200);
    assert!(node.run_as("root", "cluster health").unwrap_err().contains("all tokens are refused"));
}

#[test]
fn a_node_that_starts_while_the_provider_is_down_uses_the_recent_keys_of_that_provider() {
    let (signer, is_up) = (Signer::new("one"), Arc::new(Mutex::new(true)));
    let (keys, served) = (signer.key_set(), Arc::clone(&is_up));
    let url = mock(move |_, _| respond(if *served.lock().unwrap() { "200 OK" } else { "503 Down" }, &keys));
    let flags = |path| format!("--oidc-issuer {ISSUER} --oidc-audience ringmain --oidc-jwks {url}/{path}");
    let token =
        signer.sign(&json!({ "iss": ISSUER, "aud": "ringmain", "sub": "ann", "exp": seconds() + 600 }));
    let mut node = Served::start(&flags("keys"));
    wait(|| node.get_with_token("/v1/topics", &token).status, |status| *status == 200);
    *is_up.lock().unwrap() = false;
    let file = node.files.path().join("data/oidc-keys");
    for (path, age_hours, status) in [("keys", 23, 200), ("other", 23, 503), ("keys", 25, 503)] {
        let saved = UNIX_EPOCH + Duration::from_secs((seconds() - age_hours * 3600).unsigned_abs());
        std::fs::File::open(&file).unwrap().set_modified(saved).unwrap();
        node.restart(&flags(path));
        node.wait_for_line(&["keys cannot be loaded"]);
        assert_eq!(node.get_with_token("/v1/topics", &token).status, status, "{path}, {age_hours} hours");
    }
}

#[test]
fn the_provider_is_reached_through_a_forward_proxy() {
    let requests = Arc::new(Mutex::new(String::new()));
    let seen = Arc::clone(&requests);
    let proxy = mock(move |_, request| {
        seen.lock().unwrap().push_str(request);
        respond("403 Forbidden", &"")
    });
    let flags = "--oidc-issuer https://issuer.invalid --oidc-audience ringmain";
    let _node = Served::start_with(flags, vec![("HTTPS_PROXY", proxy)]);
    wait(|| requests.lock().unwrap().clone(), |requests| requests.starts_with("CONNECT issuer.invalid:443 "));
}

/// Logs in to the console at a provider that takes the client's secret only in the header, or only in the form. Its ID tokens are
/// accepted for 15 s. Returns the node, the session's cookie, and the provider's roles for the user, which is gone without any.
fn log_in_to_console(takes_header: bool, refreshes: bool) -> (Served, String, Arc<Mutex<Vec<&'static str>>>) {
    let (folder, signer, roles) = (directory(), Signer::new("one"), Arc::new(Mutex::new(vec!["ops"])));
    let current = Arc::clone(&roles);
    let url = mock(move |url, request| {
        let form: BTreeMap<&str, &str> =
            request.rsplit('\n').next().unwrap().split('&').filter_map(|it| it.split_once('=')).collect();
        let has_header = request.contains("authorization: Basic Y29uc29sZTpzZWNyZXQ=");
        let is_client = if takes_header {
            has_header && !form.contains_key("client_id")
        } else {
            !has_header && form.get("client_secret") == Some(&"secret")
        };
        let roles = current.lock().unwrap();
        // The test passes the nonce as the code.
        let claims = json!({ "iss": url, "aud": "console", "sub": "ann", "groups": *roles, "nonce": form.get("code"), "exp": seconds() - 15 });
        match request.split(' ').nth(1).unwrap() {
            "/keys" => respond("200 OK", &signer.key_set()),
            "/token" if !is_client => respond("401 Unauthorized", &json!({ "error": "invalid_client" })),
            "/token" if *roles == ["maintenance"] => respond("200 OK", &json!("<html>")),
            "/token" if roles.is_empty() => respond("400 Bad Request", &json!({ "error": "invalid_grant" })),
            "/token" => respond(
                "200 OK",
                &json!({ "id_token": signer.sign(&claims), "access_token": signer.sign(&json!({ "iss": url, "groups": ["temps"] })), "refresh_token": refreshes.then_some("again") }),
            ),
            _ => discovery(url),
        }
    });
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "secret").unwrap();
    let node = Served::start(&format!(
        "--oidc-issuer {url} --oidc-audience ringmain --oidc-client-id console --oidc-client-secret-file {}",
        secret.display()
    ));
    node.run("topic create orders\nacl allow --role ops --operation describe --topic orders");
    wait(|| node.http().get("/readyz").status, |status| *status == 200);
    let cookie = console_cookie(&node);
    (node, cookie, roles)
}

/// Logs in to the console at a provider that takes the code for the nonce.
fn console_cookie(node: &Served) -> String {
    let step = |grant: Value| {
        from_console(
            node,
            "POST /oidc",
            "",
            &json!({ "redirect_uri": "http://console/", "grant": grant }).to_string(),
        )
    };
    let begun = step(Value::Null).json();
    let nonce = begun["url"].as_str().unwrap().split('&').find_map(|it| it.strip_prefix("nonce=")).unwrap();
    let done = step(json!({ "code": nonce, "verifier": begun["verifier"] }));
    done.header("set-cookie").unwrap_or_else(|| panic!("{}", done.text())).to_owned()
}

fn from_console(node: &Served, request: &str, cookie: &str, body: &str) -> HttpResponse {
    let (method, path) = request.split_once(' ').unwrap();
    let headers = [("cookie", cookie), ("content-type", "application/json"), CONSOLE_HEADER];
    node.http().send(method, path, &headers, body.as_bytes())
}

#[test]
fn a_console_session_outlasts_its_id_token_and_follows_the_provider() {
    let (node, cookie, roles) = log_in_to_console(true, true);
    assert!(cookie.contains("Max-Age=43200"), "{cookie}");
    for (current, status) in [(vec!["ops"], 200), (vec!["guests"], 403), (vec![], 401), (vec!["ops"], 401)] {
        *roles.lock().unwrap() = current;
        assert_eq!(from_console(&node, "GET /v1/topics/orders", &cookie, "").status, status);
    }
}

#[test]
fn a_role_that_only_the_access_token_has_counts_for_denials_in_the_console() {
    let (node, cookie, _) = log_in_to_console(true, true);
    node.run("topic create own\nacl allow --role temps --operation describe --topic own\nacl deny --role temps --operation all --topic orders");
    let status = |topic| from_console(&node, &format!("GET /v1/topics/{topic}"), &cookie, "").status;
    assert_eq!(["orders", "own"].map(status), [403, 403]);
}

#[test]
fn a_response_without_a_token_does_not_renew_a_console_session() {
    let (node, cookie, roles) = log_in_to_console(true, true);
    *roles.lock().unwrap() = vec!["maintenance"];
    from_console(&node, "GET /v1/topics/orders", &cookie, "");
    roles.lock().unwrap().clear();
    wait(|| from_console(&node, "GET /v1/topics/orders", &cookie, "").status, |status| *status == 401);
}

#[test]
fn a_console_session_without_a_refresh_token_lasts_an_hour() {
    let (_node, cookie, _) = log_in_to_console(false, false);
    let seconds: u32 =
        cookie.split("; ").find_map(|it| it.strip_prefix("Max-Age=")).unwrap().parse().unwrap();
    assert!((3_500..=3_600).contains(&seconds), "{cookie}");
}

#[test]
fn a_node_that_joins_says_that_its_certificate_lacks_its_address() {
    let (certificates, ports) = (directory(), ringmain_server::serve::LoopbackPorts::reserve(2).unwrap());
    let (folder, rpc) = (certificates.path().display(), Vec::from_iter(ports.addresses()));
    let start = |node: usize, join: &str| {
        let generate = format!("generate certificates --out {folder} --names localhost --node {node}");
        assert!(super::ringmain(&generate).output().unwrap().status.success());
        let tls = format!(
            "--tls-cert {folder}/node-{node}.pem --tls-key {folder}/node-{node}.key --tls-node-ca {folder}/ca.pem --tls required"
        );
        Served::start_with(
            &format!("--rpc {} --kafka-tls 127.0.0.1:0 {tls} {join}", rpc[node - 1]),
            vec![("RINGMAIN_CA", format!("{folder}/ca.pem"))],
        )
    };
    let (_first, second) = (start(1, ""), start(2, &format!("--join {}", rpc[0])));
    let warning = "are sent to 127.0.0.1, which the certificate does not name";
    second.wait_for_line(&[warning]);
    assert!(second.run_as("root", "cluster health").unwrap_or_else(|text| text).contains(warning));
}

#[test]
fn a_logout_ends_the_streams_of_its_session() {
    let node = Served::start("");
    node.run("topic create orders");
    let log_in = || {
        let response =
            from_console(&node, "POST /session", "", r#"{ "user": "root", "password": "pencil" }"#);
        response.header("set-cookie").unwrap_or_else(|| panic!("{}", response.text())).to_owned()
    };
    let cookies = [log_in(), log_in()];
    let [mut ended, mut other] = cookies.each_ref().map(|cookie| {
        node.http().follow("/v1/topics/orders/messages", &[("cookie", cookie), CONSOLE_HEADER])
    });
    assert_eq!(from_console(&node, "DELETE /session", &cookies[0], "").status, 200);
    node.produce("orders", "later");
    assert_eq!(other.next_event().1["value"], "later");
    assert!(!ended.rest().contains("later"));
}

#[test]
fn the_first_console_login_with_a_new_key_waits_for_it() {
    let signer = Mutex::new(Signer::new("old"));
    let url = mock(move |url, request| match request.split(' ').nth(1).unwrap() {
        "/keys" => respond("200 OK", &signer.lock().unwrap().key_set()),
        "/token" => {
            let nonce = request.split('&').find_map(|it| it.strip_prefix("code="));
            let claims =
                json!({ "iss": url, "aud": "console", "sub": "ann", "nonce": nonce, "exp": seconds() + 60 });
            let mut signer = signer.lock().unwrap();
            *signer = Signer::new("new");
            respond("200 OK", &json!({ "id_token": signer.sign(&claims) }))
        }
        _ => discovery(url),
    });
    let node =
        Served::start(&format!("--oidc-issuer {url} --oidc-audience ringmain --oidc-client-id console"));
    wait(|| node.http().get("/readyz").status, |status| *status == 200);
    assert_eq!(from_console(&node, "GET /v1/topics", &console_cookie(&node), "").status, 200);
}

#[test]
fn a_renewal_with_other_roles_or_none_ends_the_streams_of_its_session() {
    for (later, status) in [(vec!["guests"], 403), (vec![], 401)] {
        let (node, cookie, roles) = log_in_to_console(true, true);
        node.run("acl allow --role ops --operation read --topic orders");
        let mut stream =
            node.http().follow("/v1/topics/orders/messages", &[("cookie", &cookie), CONSOLE_HEADER]);
        *roles.lock().unwrap() = later;
        assert_eq!(from_console(&node, "GET /v1/topics/orders", &cookie, "").status, status);
        node.produce("orders", "later");
        assert!(!stream.rest().contains("later"));
    }
}
