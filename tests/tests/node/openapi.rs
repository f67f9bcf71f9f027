//! Tests the OpenAPI description that a node serves.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use regex_lite::Regex;
use ringmain_server::serve::{HttpSetup, Setup};
use ringmain_tests::http_client::Http;
use serde_json::Value;

use super::directory;

#[test]
fn every_path_is_described_with_its_parameters() {
    let directory = directory();
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let setup = Setup { http: Some(HttpSetup::at(any_port)), ..Setup::small(directory.path().to_owned(), 1) };
    let node = setup.start().unwrap();
    let document = Http::at(node.http().unwrap()).get("/openapi.json").json();
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() > 10, "{document}");
    for (path, methods) in paths {
        for (method, operation) in methods.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().unwrap().iter();
            let in_path = parameters.filter(|parameter| parameter["in"] == "path").count();
            assert_eq!(in_path, path.matches('{').count(), "{method} {path}");
            let responses = operation["responses"].as_object().unwrap();
            assert!(responses.keys().any(|status| status.starts_with('2')), "{method} {path}");
        }
    }
    assert_eq!(paths["/v1/topics"]["get"]["parameters"][0]["name"], "internal");
    let create = &paths["/v1/topics"]["post"]["responses"];
    assert!(create["408"].is_object() && create["409"].is_object(), "{create}");
    let produce = &paths["/v1/topics/{topic}/messages"]["post"];
    let bodies = &produce["requestBody"]["content"];
    assert!(bodies["application/json"]["schema"]["oneOf"].is_array());
    assert!(bodies["application/x-ndjson"].is_object());
    let mut parameters = produce["parameters"].as_array().unwrap().iter();
    assert!(
        parameters.any(|parameter| parameter["name"] == "Idempotency-Key" && parameter["in"] == "header")
    );
    let read = &paths["/v1/topics/{topic}/messages"]["get"]["responses"]["200"]["content"];
    assert!(read["text/event-stream"].is_object());
    node.stop().unwrap();
}

/// Values on both sides of what some parameter accepts. Each parameter gets all of them.
const VALUES: &[&str] = &[
    "",
    "true",
    "false",
    "TRUE",
    "null",
    "yes",
    "0",
    "1",
    "-1",
    "+1",
    "1.5",
    "1e3",
    "0,1",
    "0,",
    "0, 1",
    "+0,1",
    "1234567890",
    "start",
    "end",
    "0:13,1:7",
    "0:-1",
    "0:",
    "*",
    "\"42\"",
    "W/\"42\"",
    "\"42",
    "a b",
    "caf\u{e9}",
    "999999999999999999",
    "9999999999999999999",
    "18446744073709551616",
];

/// Returns whether the text of a parameter is a value of its documented schema.
fn is_documented(schema: &Value, text: &str) -> bool {
    let known = ["type", "minimum", "maximum", "pattern"];
    assert!(schema.as_object().unwrap().keys().all(|keyword| known.contains(&keyword.as_str())), "{schema}");
    match schema["type"].as_str().unwrap() {
        "boolean" => serde_json::from_str::<bool>(text).is_ok(),
        "integer" => {
            let bounds = schema["minimum"].as_u64().unwrap()..=schema["maximum"].as_u64().unwrap();
            serde_json::from_str(text).is_ok_and(|number: u64| bounds.contains(&number))
        }
        "string" => {
            schema["pattern"].as_str().is_none_or(|pattern| Regex::new(pattern).unwrap().is_match(text))
        }
        other => panic!("this test knows no parameters of the type {other}"),
    }
}

/// Returns the values to try for a schema, including its bounds and their neighbors.
fn values_for(schema: &Value) -> Vec<String> {
    let bounds =
        ["minimum", "maximum"].into_iter().filter_map(|bound| schema[bound].as_u64()).map(i128::from);
    let near_bounds = bounds.flat_map(|bound| bound - 1..=bound + 1).map(|number| number.to_string());
    let long = [255, 256].map(|length| "a".repeat(length));
    VALUES.iter().map(|&value| value.to_owned()).chain(near_bounds).chain(long).collect()
}

#[test]
fn every_parameter_accepts_exactly_its_documented_values() {
    let directory = directory();
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let setup = Setup { http: Some(HttpSetup::at(any_port)), ..Setup::small(directory.path().to_owned(), 1) };
    let node = setup.start().unwrap();
    let http = Http::at(node.http().unwrap());
    let document = http.get("/openapi.json").json();
    let placeholder = Regex::new(r"\{\w+\}").unwrap();
    let mut disagreements = Vec::new();
    let mut tried = BTreeSet::new();
    for (template, methods) in document["paths"].as_object().unwrap() {
        // Nothing has this name, so an accepted request neither waits nor changes anything.
        let fill = |template: &str| placeholder.replace_all(template, "absent").into_owned();
        let path = fill(template);
        for (method, operation) in methods.as_object().unwrap() {
            let method = method.to_uppercase();
            let body: &[u8] = if operation["requestBody"].is_object() { br#"{"value":1}"# } else { b"" };
            // A rejection must be for the right reason, which its `detail` names.
            let mut expect = |target: &str, headers: &[(&str, &str)], rejection: Option<&str>| {
                let response = http.send(&method, target, headers, body);
                let agrees = match rejection {
                    Some(reason) => response.status == 400 && response.text().contains(reason),
                    None => response.status != 400 && response.status < 500,
                };
                if !agrees {
                    disagreements.push(format!("{method} {target} {headers:?}: {}", response.status));
                }
            };
            expect(&format!("{path}?undocumented=1"), &[], Some("unknown parameter"));
            for parameter in operation["parameters"].as_array().unwrap() {
                let [name, place] = ["name", "in"].map(|field| parameter[field].as_str().unwrap());
                let schema = &parameter["schema"];
                tried.insert(place);
                if place == "path" {
                    assert_eq!(*schema, serde_json::json!({ "type": "string" }), "{method} {template}");
                    let not_text = fill(&template.replace(&format!("{{{name}}}"), "%FF"));
                    // A record's key is any bytes.
                    expect(&not_text, &[], (name != "key").then_some("UTF-8"));
                    continue;
                }
                for value in values_for(schema) {
                    let reason = format!("{name} is ");
                    let rejection = (!is_documented(schema, &value)).then_some(reason.as_str());
                    if place == "header" {
                        expect(&path, &[(name, &value)], rejection);
                    } else {
                        let encoded = String::from_iter(form_urlencoded::byte_serialize(value.as_bytes()));
                        expect(&format!("{path}?{name}={encoded}"), &[], rejection);
                    }
                }
            }
        }
    }
    assert!(disagreements.is_empty(), "{disagreements:#?}");
    assert_eq!(tried, BTreeSet::from(["header", "path", "query"]));
    node.stop().unwrap();
}
