//! Tests the search for records.

use std::net::Ipv4Addr;

use ringmain_server::serve::{HttpSetup, Setup};
use ringmain_tests::http_client::Http;
use ringmain_tests::skip::skip;
use ringmain_wire::partitioner::partition_for_key;
use serde_json::json;

use crate::MARKUP;
use crate::browser::Browser;

const MESSAGES: &str = "/v1/topics/orders/messages";

fn search(browser: &mut Browser, fields: &[(&str, &str)], outcome: &str) {
    browser.submit_form("main form", fields);
    browser.wait_for_text(outcome);
}

#[test]
fn a_search_finds_keys_headers_and_text_and_can_be_bounded_cancelled_and_continued() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("the console's search", "no Chromium");
    };
    let setup = Setup {
        http: Some(HttpSetup::at((Ipv4Addr::LOCALHOST, 0).into())),
        ..Setup::small(directory.path().join("data"), 1)
    };
    let node = setup.start().unwrap();
    let http = Http::at(node.http().unwrap());
    assert_eq!(http.post("/v1/topics", &json!({ "name": "orders", "partitions": 3 })).status, 201);
    let home = partition_for_key(MARKUP.as_bytes(), 3).get();
    let others = vec![json!({ "key": format!("{MARKUP}2"), "value": "tea", "partition": home }); 1_000];
    for _ in 0..12 {
        assert_eq!(http.post(MESSAGES, &json!({ "messages": others })).status, 201);
    }
    let wanted = [
        json!({ "key": MARKUP, "value": "coffee", "headers": { "trace": "a&b=c" } }),
        json!({ "key": MARKUP, "value": "from another partitioner", "partition": (home + 1) % 3 }),
    ];
    assert_eq!(http.post(MESSAGES, &json!({ "messages": wanted })).status, 201);
    browser.look_like(1280, "light");
    browser.open(&format!("http://{}/#/topics/orders", node.http().unwrap()));

    let by_key = [("by", "key_equals"), ("term", MARKUP), ("bound", "10000")];
    search(&mut browser, &by_key, "0 records found, 10,000 of 12,001 scanned. Stopped at the scan limit.");
    browser.wait_for_text(&format!("This key maps to partition {home}."));
    browser.click("Continue");
    browser.wait_for_text("1 record found, 12,001 of 12,001 scanned. Search complete.");
    browser.check_page("search");

    // Cancel while a request is in flight: continuing must neither skip nor repeat its records.
    browser.click("Search all partitions");
    browser.wait_for_text("10,000 of 12,002 scanned. Stopped");
    browser
        .evaluate("for (const _ of ['Continue', 'Cancel']) document.querySelector('.status button').click()");
    browser.wait_for_text("10,000 of 12,002 scanned. Cancelled.");
    browser.click("Continue");
    browser.wait_for_text("2 records found, 12,002 of 12,002 scanned. Search complete.");

    let one = "1 record found, 12,002 of 12,002 scanned.";
    search(&mut browser, &[("by", "header"), ("term", "trace=a&b=c"), ("bound", "1000000")], one);
    search(
        &mut browser,
        &[("by", "text"), ("term", "another"), ("from", "time"), ("time", "2001-01-01T00:00")],
        one,
    );
    search(&mut browser, &[("term", "tea")], "Stopped at a full page.");
    // Two of the partitions end before this offset.
    search(&mut browser, &[("from", "offset"), ("offset", "11990")], "10 records found, 11 of 11 scanned.");

    assert_eq!(browser.take_complaints(), Vec::<String>::new());
    drop(browser);
    node.stop().unwrap();
}
