//! Tests nodes with certificates created by `generate certificates`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ringmain_access::login::Demand;
use ringmain_client::Tls;
use ringmain_server::serve::{Beside, HttpSetup, Setup};
use ringmain_tests::http_client::Http;
use ringmain_tests::wait::wait_until;
use ringmain_tls::TlsSettings;
use serde_json::json;

use super::directory;

/// Renewed files take effect within a few seconds.
const RENEWED_WITHIN: Duration = Duration::from_secs(30);

/// Generates certificates that are valid for `days` days, always in the same directory and with the same CA.
fn generate(directory: &Path, days: u32) -> PathBuf {
    let out = directory.join("certs");
    let line = ["ringmain", "generate", "certificates", "--names", "localhost,127.0.0.1", "--out"];
    let line = line.map(Into::into).into_iter().chain([
        out.clone().into(),
        "--days".into(),
        days.to_string().into(),
    ]);
    let code = ringmain::cli::run(line);
    assert_eq!(format!("{code:?}"), format!("{:?}", std::process::ExitCode::SUCCESS));
    out
}

fn start(directory: &Path, certificates: &Path, change: impl FnOnce(&mut TlsSettings)) -> Beside {
    setup(directory, certificates, change).start().unwrap()
}

fn setup(directory: &Path, certificates: &Path, change: impl FnOnce(&mut TlsSettings)) -> Setup {
    let mut tls = TlsSettings::new(certificates.join("node.pem"));
    tls.key = Some(certificates.join("node.key"));
    change(&mut tls);
    Setup {
        tls: Some(tls),
        http: Some(HttpSetup::at(SocketAddr::from(([127, 0, 0, 1], 0)))),
        ..Setup::small(directory.join("data"), 2)
    }
}

fn https(node: &Beside, certificates: &Path) -> Http {
    let trusted = Tls::trusting_file(certificates.join("ca.pem")).unwrap();
    Http::at(node.http().unwrap()).with_tls(Arc::clone(trusted.rustls()))
}

#[test]
fn a_renewed_certificate_is_taken_without_a_restart() {
    let directory = directory();
    let certificates = generate(directory.path(), 100);
    let node = start(directory.path(), &certificates, |_| {});
    let http = https(&node, &certificates);
    let problems = || http.get("/v1/cluster/health").json()["problems"].clone();
    assert_eq!(problems(), json!([]));
    let metrics = http.get("/metrics");
    let days = metrics
        .text()
        .lines()
        .find_map(|line| line.strip_prefix("ringmain_certificate_days_left{shard=\"0\"} "));
    // Only whole days are counted.
    assert!(matches!(days, Some("99" | "100")), "{days:?}");
    assert_eq!(Http::at(node.http().unwrap()).get("/healthz").status, 200, "others need no TLS");

    generate(directory.path(), 9);
    assert!(wait_until(RENEWED_WITHIN, || problems() != json!([])), "it still has the old one");
    let reported = problems()[0].as_str().unwrap().to_owned();
    let expected = ["8", "9"].map(|days| format!("the certificate ends in {days} days: "));
    assert!(expected.iter().any(|message| reported.starts_with(message)), "{reported}");
    node.stop().unwrap();
}

/// Returns an HTTP client that presents the generated client certificate.
fn known(node: &Beside, certificates: &Path) -> Http {
    let trusted = Tls::trusting_file(certificates.join("ca.pem")).unwrap();
    let known =
        trusted.with_certificate_files(certificates.join("client.pem"), certificates.join("client.key"));
    Http::at(node.http().unwrap()).with_tls(Arc::clone(known.unwrap().rustls()))
}

#[test]
fn over_http_a_client_is_the_user_that_its_certificate_names_and_others_log_in() {
    let directory = directory();
    let certificates = generate(directory.path(), 100);
    let authority = certificates.join("ca.pem");
    let setup = setup(directory.path(), &certificates, |tls| {
        tls.is_required = true;
        tls.client_authorities = Some(authority);
    });
    let node = Setup { logins: Demand::Required, ..setup }.start().unwrap();
    let (unknown_client, known) = (https(&node, &certificates), known(&node, &certificates));
    assert_eq!((unknown_client.get("/readyz").status, unknown_client.get("/v1/topics").status), (200, 401));
    let reported = known.send("GET", "/session", &[("ringmain-console", "1")], b"").json();
    assert_eq!(reported["user"], "CN=client", "{reported}");
    let refused = known.post("/v1/topics", &json!({ "name": "orders" }));
    assert_eq!(refused.status, 403, "nobody has permitted it");
    assert!(refused.json()["detail"].as_str().unwrap().contains("CN=client"), "{refused:?}");
    node.stop().unwrap();
}

#[test]
fn with_tls_alone_http_still_reaches_the_shards() {
    let directory = directory();
    let certificates = generate(directory.path(), 100);
    let authority = certificates.join("ca.pem");
    let node = start(directory.path(), &certificates, |tls| {
        tls.is_required = true;
        tls.client_authorities = Some(authority);
    });
    let unknown_client = https(&node, &certificates);
    assert_eq!((unknown_client.get("/readyz").status, unknown_client.get("/v1/topics").status), (200, 403));
    let http = known(&node, &certificates);
    assert_eq!(http.post("/v1/topics", &json!({ "name": "orders", "partitions": 2 })).status, 201);
    assert_eq!(http.post("/v1/topics/orders/messages", &json!({ "value": "tea" })).status, 201);
    assert_eq!(http.get("/v1/topics/orders/messages").json()["messages"][0]["value"], "tea");
    node.stop().unwrap();
}

#[test]
fn files_that_cannot_be_used_keep_a_node_from_starting() {
    let directory = directory();
    let certificates = generate(directory.path(), 100);
    let mut tls = TlsSettings::new(certificates.join("node.key"));
    tls.key = Some(certificates.join("node.pem"));
    let setup = Setup { tls: Some(tls), ..Setup::small(directory.path().join("data"), 1) };
    let error = setup.start().unwrap_err().to_string();
    assert!(error.contains("node.key: it holds a key and no certificate; "), "{error}");
    assert!(!directory.path().join("data").exists(), "it is looked at first");
}
