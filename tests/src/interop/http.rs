//! Runs schemathesis, which reads `/openapi.json` and sends valid and invalid requests. Every response must match the specification, and
//! none may be a server error.

use std::fs;
use std::path::Path;
use std::process::Command;

use ringmain_tests::http_client::Http;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::{Package, sources};
use ringmain_tests::process::{Broker, PROGRAM};
use serde_json::json;

use super::{Findings, Programs};

/// The schemathesis configuration, stored next to the clients' programs.
const SETTINGS: &str = "http/schemathesis.toml";

/// Tests every path against a dedicated broker.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let tried = programs.install_more("http", &Package::SCHEMATHESIS).and_then(|is_there| {
        if is_there { try_all(&programs.packages) } else { Ok("http: not tried".to_owned()) }
    });
    findings.note(tried);
    findings
}

fn try_all(packages: &Path) -> Result<String, InteropError> {
    let directory = tempfile::tempdir().map_err(InteropError::io("making a directory for the broker"))?;
    let this = std::env::current_exe().map_err(InteropError::io("looking for this program"))?;
    let mut serve = Command::new(this);
    std::os::unix::process::CommandExt::arg0(&mut serve, PROGRAM);
    serve.args(["serve", "--ends-with", &std::process::id().to_string()]);
    serve.arg("--data-dir").arg(directory.path().join("data"));
    serve.args(["--shards", "2", "--native", "127.0.0.1:0", "--kafka", "off", "--http", "127.0.0.1:0"]);
    let log = directory.path().join("log");
    let broker = Broker::start(&mut serve, &log)?;
    let address = broker.http_address();
    prepare(&Http::at(address))?;

    let tried = Command::new(packages.join(Package::SCHEMATHESIS.name).join("bin/python"))
        // Hypothesis takes strings for its examples from modules outside `site-packages`. `bin/schemathesis` would be one, and its text
        // depends on the version of pip.
        .args(["-I", "-m", "schemathesis.cli", "--config-file"])
        .arg(sources().join(SETTINGS))
        .args(["run", &format!("http://{address}/openapi.json"), "--no-color"])
        // schemathesis stores failures in its working directory.
        .current_dir(directory.path())
        .output()
        .map_err(InteropError::io("starting schemathesis"))?;
    let said = String::from_utf8_lossy(&tried.stdout);
    broker.stop()?;
    if !tried.status.success() {
        let errors = String::from_utf8_lossy(&tried.stderr);
        return Err(InteropError::Wrong(format!("http: schemathesis found something\n{said}{errors}")));
    }
    let log = fs::read_to_string(&log).map_err(InteropError::io("reading the broker's log"))?;
    if log.contains("panicked") {
        return Err(InteropError::Wrong(format!("http: the broker met a bug\n{log}")));
    }
    let cases = said.lines().find(|line| line.contains(" generated,")).unwrap_or_default().trim();
    Ok(format!("http: every answer was as /openapi.json says; test cases: {cases}"))
}

/// Creates a topic with records and a group that reads it.
fn prepare(http: &Http) -> Result<(), InteropError> {
    let requests = [
        ("/v1/topics", json!({ "name": "orders", "partitions": 3 })),
        ("/v1/topics", json!({ "name": "growing" })),
        ("/v1/topics", json!({ "name": "unwanted" })),
        (
            "/v1/topics/orders/messages",
            json!({ "messages": [{ "value": 1 }, { "key": "a", "value": null }] }),
        ),
        ("/v1/groups/billing/seek", json!({ "to": "start", "topic": "orders" })),
        ("/v1/groups/unwanted/seek", json!({ "to": "start", "topic": "orders" })),
    ];
    for (path, action) in requests {
        let response = http.post(path, &action);
        if !(200..300).contains(&response.status) {
            return Err(InteropError::Wrong(format!("http: {path} is answered with {response:?}")));
        }
    }
    Ok(())
}
