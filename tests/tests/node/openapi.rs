//! Tests the OpenAPI description that a node serves.

use std::net::SocketAddr;

use ringmain_server::serve::{ServeOptions, Setup};
use ringmain_tests::http_client::Http;

use super::directory;

#[test]
fn every_path_is_described_with_its_parameters() {
    let directory = directory();
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let setup = Setup::new(ServeOptions::small(directory.path().to_owned(), 1)).with_http(any_port);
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
