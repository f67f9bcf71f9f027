//! The schema registry, and where it meets other features.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;

use ringmain_tests::http_client::Http;
use serde_json::json;

use super::cluster::wait;
use super::copies::{self, assert_denied, mirror_of};
use super::providers::mock;
use super::served::Served;

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}"#;
const PRODUCE: &str = "topic produce payroll tea";

/// Adds the files of a schema, of an incompatible one, and of a record with the id 1.
fn with_files(node: Served) -> Served {
    for (name, text) in [
        ("order.avsc", ORDER),
        ("other.avsc", &ORDER.replace("item", "price")),
        ("tea", "\0\0\0\0\x01\x06tea"),
    ] {
        fs::write(node.files.path().join(name), text).unwrap();
    }
    node
}

fn start() -> Served {
    let node = with_files(copies::start("--schema-registry 127.0.0.1:0"));
    node.run("schema create payroll-value order.avsc");
    node.run("topic alter payroll --set confluent.value.schema.validation=true --set schema.validation.payload=true");
    node
}

fn assert_fails(node: &Served, line: &str, part: &str) {
    let error = node.run_as("root", line).unwrap_err();
    assert!(error.contains(part), "{line}: {error}");
}

#[test]
fn records_and_schedules_are_validated_and_decoded_also_without_the_port() {
    let mut node = start();
    assert_fails(&node, "schema check payroll-value other.avsc", "Order.price");
    node.restart("");
    node.run(PRODUCE);
    node.run("topic create later --config schedule.target=payroll\ntopic create other --config redpanda.value.schema.id.validation=true");
    assert_fails(&node, "topic produce later password -k a --deliver-at +1h", "no schema id");
    assert_fails(&node, "topic produce other tea", "not registered");
    node.run("topic alter other --set schema.validation.trial=true\ntopic produce other tea");
    assert!(node.run("topic consume payroll -e --decode").contains("{\"item\":\"tea\"}\n"));
    let get = |path| node.http().send("GET", path, &[("authorization", "Basic cm9vdDpwZW5jaWw=")], b"");
    let found = get("/v1/topics/payroll/messages?decode=true&value=item").json();
    assert_eq!(
        found["messages"][0]["decoded"],
        json!({ "value": { "schema": "1", "json": r#"{"item":"tea"}"# } })
    );
    assert!(get("/metrics").text().contains("ringmain_topic_invalid_records_total{topic=\"other\"} 2"));
}

#[test]
fn subjects_have_the_rights_of_their_topics() {
    let node = start();
    node.wait_for_line(&["changed:", "payroll-value", "version registered", "root"]);
    assert_eq!(Http::at(node.address("schema_registry")).get("/subjects").json()["error_code"], 401);
    assert_denied(&node, "bob", "schema get payroll-value");
    assert!(
        node.run_as("bob", "schema get --id 1").is_err()
            && !node.run_as("bob", "schema list").unwrap().contains("payroll")
    );
    assert_eq!(node.run_as("cy", "schema get --id 1").unwrap().trim(), ORDER);
    assert_denied(&node, "cy", "schema delete payroll-value");
    for line in [
        "topic consume __schemas -e",
        "topic produce __schemas tea -k head",
        "schema configure payroll-value --mode IMPORT",
    ] {
        assert_denied(&node, "ann", line);
    }
    assert_fails(&node, "topic alter __schemas --set cleanup.policy=delete", "internal");
    node.run("topic delete __schemas");
    assert_fails(&node, "schema create other other.avsc", "trash");
    node.run("topic undelete __schemas");
    node.run(PRODUCE);
    node.run("schema create payroll-Order order.avsc\nacl deny --user ann --operation all --topic payroll");
    assert_denied(&node, "ann", "schema get payroll-Order");
    assert!(node.run_as("ann", "schema get --id 1").is_err());

    node.run("schema create secret-value other.avsc\nacl deny --user cy --operation all --topic secret");
    let standby = Served::start("");
    standby.run(&format!(
        "user create cy --password-file password\n{} --topics payroll,__schemas",
        mirror_of(&node)
    ));
    wait(|| standby.run_as("cy", "schema get --id 1"), Result::is_ok).unwrap();
    assert!(standby.run_as("cy", "topic consume __schemas -e").is_err());
    standby.run("acl allow --user cy --operation describe --topic *");
    assert_denied(&standby, "cy", "schema get secret-value");
}

#[test]
fn an_import_and_a_mirror_keep_the_ids() {
    let source = start();
    source.run("schema create gone other.avsc\nschema delete gone\nschema configure payroll-value --compatibility full");
    let [imported, standby] = [(); 2].map(|()| with_files(Served::start("")));
    let import = format!(
        "schema import --from http://root@{} --from-password-file password",
        source.address("schema_registry")
    );
    imported.run("schema configure gone --compatibility none");
    imported.run(&format!("schema configure --mode READONLY\n{import}\n{import}"));
    assert!(!imported.run("schema configure gone").contains("NONE"));
    standby.run(&mirror_of(&source));
    for line in ["schema list --deleted --format json", "export --only subjects"] {
        assert_eq!(imported.run(line), source.run(line));
        wait(|| standby.run_as("root", line), |listed| *listed == Ok(source.run(line))).unwrap();
    }
    assert_fails(&standby, "schema create new order.avsc", "follows another cluster");
    standby.run("mirror promote m\nschema create new order.avsc");
    standby.run(PRODUCE);
    assert_fails(&standby, "topic produce payroll password", "no schema id");
    assert_fails(&source, "schema create new other.avsc", "read.only");
    let route = format!("--to {} --from kafka://{}", source.address("native"), standby.address("kafka"));
    standby.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
    wait(|| source.run("schema list"), |listed| listed.contains("new"));
}

#[test]
fn a_file_registers_the_versions_that_are_missing() {
    let node = start();
    let write = |name| {
        fs::write(
            node.files.path().join("file"),
            format!("[[subjects]]\nname = '{name}'\nversions = [{{ file = 'other.avsc' }}]"),
        )
    };
    write("payroll-value").unwrap();
    assert_fails(&node, "apply file", "nothing was changed");
    write("other").unwrap();
    assert!(node.run("apply file --delete subjects").contains("2 changes"));
    assert!(node.run("apply file --dry-run").contains("matches"));
    assert_fails(&node, PRODUCE, "not registered");
}

#[test]
fn an_export_applies_with_the_numbers_of_its_versions() {
    let (source, copy) = (start(), Served::start(""));
    source.run(
        "schema configure --compatibility none
         schema create payroll-value other.avsc
         schema delete payroll-value 1
         schema create payroll-value order.avsc",
    );
    let exported = source.run("export --only subjects");
    fs::write(copy.files.path().join("file"), &exported).unwrap();
    copy.run("apply file\nschema get payroll-value --version 3");
    assert_eq!(copy.run("export --only subjects"), exported);
}

#[test]
fn neither_a_title_nor_a_reference_opens_the_subjects_of_a_denied_topic() {
    let node = start();
    for (name, text) in [("slip.json", r#"{"title":"pay-slip"}"#), ("union.avsc", r#"["null","Order"]"#)] {
        fs::write(node.files.path().join(name), text).unwrap();
    }
    node.run("acl deny --user ann --operation all --topic payroll");
    assert_denied(&node, "ann", "schema create payroll-pay-slip slip.json");
    node.run("schema create payroll-pay-slip slip.json\nschema create open union.avsc --reference Order=payroll-value:1");
    assert_denied(&node, "ann", "schema delete payroll-pay-slip");
    assert!(node.run_as("ann", "schema get --id 2").is_err());
    node.run_as("ann", "schema create payroll-eu-Order order.avsc").unwrap();
    let error = node.run_as("ann", "schema create own union.avsc --reference Open=open:1").unwrap_err();
    assert!(error.contains("needs `describe`"), "{error}");
}

#[test]
fn a_registry_is_rebuilt_from_its_remaining_records() {
    let node = start();
    node.run("schema create lost other.avsc");
    let records = node.run("topic consume __schemas -e --format json");
    let remaining = Vec::from_iter(records.lines().filter(|line| !line.contains("price")));
    fs::write(node.files.path().join("file"), remaining.join("\n")).unwrap();
    node.run("topic delete __schemas --now");
    assert!(node.run("cluster health").contains("rejects all records of 1 topic"));
    assert_fails(&node, "schema import --from-records file", "version 1 of \"lost\" has no schema");
    node.run(
        "schema create new other.avsc\nschema get --id 100003\nschema configure new --mode IMPORT --force",
    );
    node.run(PRODUCE);
    node.run("topic delete payroll\ntopic undelete payroll --as renamed\ntopic produce renamed tea");
}

#[test]
fn the_tombstone_of_a_schedule_is_not_validated() {
    let node = Served::start("");
    node.run(
        "topic create later --config schedule.target=mails
         topic produce later password -k a --deliver-at +0s
         topic alter later --set confluent.key.schema.validation=true
         topic create mails",
    );
    wait(
        || node.run_as("root", "topic get later a"),
        |found| found.as_ref().is_err_and(|it| it.contains("has no key")),
    )
    .unwrap_err();
}

#[test]
fn an_import_outlasts_a_failing_proxy_and_keeps_the_id_of_a_refused_version() {
    let requested = Mutex::new(BTreeSet::new());
    let url = mock(move |_, request| {
        let body = match request.split(' ').nth(1).unwrap() {
            path if requested.lock().unwrap().insert(path.to_owned()) => {
                return ("404 Not Found".to_owned(), "no backend".to_owned());
            }
            "/subjects?deleted=true" => json!(["s"]),
            "/subjects/s/versions" | "/subjects/s/versions?deleted=true" => json!([1, 2]),
            "/subjects/s/versions/1?deleted=true" => json!({ "id": 1, "schema": ORDER }),
            "/subjects/s/versions/2?deleted=true" => {
                json!({ "id": 7, "schema": ORDER, "ruleSet": { "domainRules": [1] } })
            }
            _ => return ("404 Not Found".to_owned(), json!({ "error_code": 40408 }).to_string()),
        };
        ("200 OK".to_owned(), body.to_string())
    });
    let node = with_files(Served::start(""));
    assert_fails(&node, &format!("schema import --from {url}"), "ruleSet");
    node.run("schema get s\nschema create new other.avsc\nschema get --id 8");
}

#[test]
fn a_stream_stops_decoding_once_the_subject_is_denied() {
    let node = start();
    node.run("topic create open");
    // ann:pencil
    let mut stream = node
        .http()
        .follow("/v1/topics/open/messages?decode=true", &[("authorization", "Basic YW5uOnBlbmNpbA==")]);
    let mut is_decoded = || {
        node.run("topic produce open tea");
        stream.next_event().1.to_string().contains("item")
    };
    assert!(is_decoded());
    node.run("acl deny --user ann --operation all --topic payroll");
    wait(is_decoded, |is_decoded| !is_decoded);
}
