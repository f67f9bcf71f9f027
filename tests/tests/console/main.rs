//! Tests the console in a real browser with real data. Run by `cargo ci --full`; it needs Chromium.

mod browser;
mod cluster;
mod pages;
mod search;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use browser::Browser;
use ringmain_access::login::Demand;
use ringmain_access::tokens::TokenRules;
use ringmain_client::Security;
use ringmain_server::serve::{HttpSetup, Setup};
use ringmain_tests::cluster::Cluster;
use ringmain_tests::http_client::Http;
use ringmain_tests::interop;
use ringmain_tests::skip::skip;
use ringmain_tests::users::{change, user};
use serde_json::json;

/// Every page, and what it has to show.
const PAGES: &[(&str, &str)] = &[
    ("#/", "The cluster is healthy"),
    ("#/topics", "orders"),
    ("#/topics/orders", "order_17"),
    ("#/topics/orders/partitions", "In-sync replicas"),
    ("#/topics/orders/groups", "billing"),
    ("#/topics/orders/settings", "retention.ms"),
    ("#/groups", "billing"),
    ("#/groups/billing", "has had no consumer"),
    ("#/groups/packers", "Pending dead letters"),
    ("#/nodes", "Disk used"),
    ("#/nowhere", "There is no such page."),
];

const MARKUP: &str = "<img src=x onerror=document.title='owned'>";

#[test]
fn the_console_works_at_three_widths_light_and_dark() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("the_console_works_at_three_widths_light_and_dark", "no Chromium");
    };
    let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
    let setup =
        Setup { http: Some(HttpSetup::at(address)), ..Setup::small(directory.path().join("data"), 2) };
    let node = setup.start().expect("the node starts");
    let http = Http::at(node.http().expect("HTTP was asked for"));
    let address = format!("http://{}/", node.http().expect("HTTP was asked for"));
    let requested_action =
        json!({ "name": "orders", "partitions": 3, "configs": { "retention.ms": "600000" } });
    assert_eq!(http.post("/v1/topics", &requested_action).status, 201);
    let record = |number| {
        let value = format!("{{\"number\":{number},\"price\":1.10,\"price\":2,\"note\":\"{MARKUP}\"}}");
        json!({ "key": format!("order_{number}"), "value": value, "headers": { MARKUP: MARKUP } })
    };
    let messages: Vec<_> = (0..20).map(record).collect();
    assert_eq!(http.post("/v1/topics/orders/messages", &json!({ "messages": messages })).status, 201);
    assert_eq!(
        http.post("/v1/groups/billing/seek", &json!({ "to": "start", "topic": "orders" })).status,
        200
    );
    let queue = json!({ "to": "start", "topic": "orders", "queue": true });
    assert_eq!(http.post("/v1/groups/packers/seek", &queue).status, 200);

    for (width, scheme) in [(390, "light"), (390, "dark"), (800, "light"), (1280, "dark")] {
        browser.look_like(width, scheme);
        for (page, text) in PAGES {
            browser.open(&format!("{address}{page}"));
            browser.wait_for_text(text);
            browser.check_page(&format!("{scheme}{page}"));
        }
        let is_dark =
            browser.evaluate("getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0] < 100");
        assert_eq!(is_dark, json!(scheme == "dark"));
    }

    // Records are rendered as text, whatever they contain.
    browser.open(&format!("{address}#/topics/orders"));
    browser.wait_for("document.querySelectorAll('button.plain').length === 20");
    browser.evaluate("document.querySelector('button.plain').click()");
    browser.wait_for("document.querySelector('tr.open').innerText.includes('<img src=x')");
    let laid_out =
        "document.querySelector('tr.open').innerText.includes('  \"price\": 1.10,\\n  \"price\": 2,')";
    assert_eq!(browser.evaluate(laid_out), json!(true), "it stays as it was written");
    assert_eq!(
        browser.evaluate("document.querySelector('main img') === null && document.title"),
        json!("orders · Ringmain")
    );

    // Produce a similar record through a dialog with a form.
    browser.evaluate("[...document.querySelectorAll('tr.open button')].at(-1).click()");
    browser.evaluate("{ const form = document.querySelector('dialog form'); form.elements.value.value = 'from the console'; form.requestSubmit(); }");
    browser.wait_for("document.getElementById('notices').innerText.includes('Produced to partition')");
    let found = http.get("/v1/topics/orders/messages?value=from%20the%20console").json();
    assert_eq!(found["messages"].as_array().map(Vec::len), Some(1));

    // Tailing also shows the records that arrived while the page was hidden.
    browser.open(&format!("{address}#/topics/orders"));
    browser.submit_form("main form", &[("from", "live")]);
    browser.wait_for("document.body.innerText.includes('Waiting for records.')");
    let hide = |is_hidden: bool| {
        format!(
            "Object.defineProperty(document, 'hidden', {{ value: {is_hidden}, configurable: true }}); \
             document.dispatchEvent(new Event('visibilitychange'))"
        )
    };
    browser.evaluate(&hide(true));
    let unseen = json!({ "value": "came unseen" });
    assert_eq!(http.post("/v1/topics/orders/messages", &unseen).status, 201);
    browser.evaluate(&hide(false));
    browser.wait_for("document.body.innerText.includes('came unseen')");

    // Page back to the records before the newest ones.
    assert_eq!(http.post("/v1/topics", &json!({ "name": "many", "partitions": 1 })).status, 201);
    let messages: Vec<_> = (0..250).map(|number| json!({ "value": number })).collect();
    assert_eq!(http.post("/v1/topics/many/messages", &json!({ "messages": messages })).status, 201);
    browser.open(&format!("{address}#/topics/many"));
    browser.wait_for("document.querySelectorAll('button.plain').length === 200");
    browser.click("Load more");
    browser.wait_for("document.querySelectorAll('button.plain').length === 250");
    assert_eq!(
        browser.evaluate("[...document.querySelectorAll('button.plain')].at(-1).textContent"),
        json!("0")
    );

    // Tables sort by a column, and keep that order during live updates.
    browser.open(&format!("{address}#/topics"));
    browser.wait_for("document.querySelector('tbody tr')?.children[4].textContent === '250'");
    browser.evaluate("document.querySelectorAll('button.sort')[4].click()");
    browser.evaluate("document.querySelectorAll('button.sort')[4].click()");
    let first = "document.querySelector('tbody tr').children[0].textContent";
    assert_eq!(browser.evaluate(first), json!("orders"), "it has the fewest");

    // A node's internals are loaded on demand.
    browser.open(&format!("{address}#/nodes"));
    browser.wait_for_text("Latency, memory and counters");
    browser.evaluate("document.querySelector('summary').click()");
    browser.wait_for_text("batches appended");

    // Destructive actions require typing the name.
    let try_wrong_name = |browser: &mut Browser, action| {
        browser.click(action);
        browser.submit(&[("name", "order")]);
        browser.wait_for_text("The name does not match.");
    };
    browser.open(&format!("{address}#/groups/billing"));
    try_wrong_name(&mut browser, "Reset offsets");
    browser.submit(&[("to", "end"), ("name", "billing")]);
    browser.wait_for_text("Reset the offsets of 3 partitions.");
    assert_eq!(http.get("/v1/groups/billing").json()["lag"], 0);
    try_wrong_name(&mut browser, "Delete group");
    assert_eq!(http.get("/v1/groups/billing").status, 200);
    browser.open(&format!("{address}#/topics/orders/settings"));
    try_wrong_name(&mut browser, "Delete topic");
    assert_eq!(http.get("/v1/topics/orders").status, 200);
    browser.submit(&[("name", "orders")]);
    browser.wait_for("location.hash === '#/topics'");
    assert_eq!(http.get("/v1/topics/orders").status, 404);

    assert_eq!(browser.take_complaints(), Vec::<String>::new());
    drop(browser);
    node.stop().unwrap();
}

#[test]
fn a_browser_goes_on_with_its_events_when_a_node_is_back() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("a_browser_goes_on_with_its_events_when_a_node_is_back", "no Chromium");
    };
    let start = |address| {
        let setup =
            Setup { http: Some(HttpSetup::at(address)), ..Setup::small(directory.path().join("data"), 1) };
        let node = setup.start().expect("the node starts");
        let http = Http::at(node.http().expect("HTTP was asked for"));
        (node, http)
    };
    let (node, http) = start(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0));
    let address = node.http().expect("HTTP was asked for");
    assert_eq!(http.post("/v1/topics", &json!({ "name": "orders", "partitions": 1 })).status, 201);
    let produce = |http: &Http, value| {
        assert_eq!(http.post("/v1/topics/orders/messages", &json!({ "value": value })).status, 201);
    };
    browser.open(&format!("http://{address}/"));
    browser.wait_for("document.querySelector('h1') !== null");
    browser.evaluate(
        "globalThis.seen = []; \
         globalThis.events = new EventSource('/v1/topics/orders/messages'); \
         events.onmessage = (event) => seen.push(JSON.parse(event.data).value); 0",
    );
    browser.wait_for("events.readyState === EventSource.OPEN");
    produce(&http, "before");
    browser.wait_for("seen.join() === 'before'");
    node.stop().unwrap();
    let (node, http) = start(address);
    produce(&http, "after");
    browser.wait_for("seen.join() === 'before,after'");
    drop(browser);
    node.stop().unwrap();
}

#[test]
fn the_console_shows_all_nodes_of_a_cluster() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("the_console_shows_all_nodes_of_a_cluster", "no Chromium");
    };
    let cluster = Cluster::new(&[1; 3]);
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    // The other nodes never start.
    let setup = Setup { http: Some(HttpSetup::at(any)), ..cluster.setup(0) };
    let node = setup.start().expect("the node starts");
    browser.open(&format!("http://{}/#/nodes", node.http().expect("HTTP was asked for")));
    browser.wait_for("document.body.innerText.match(/\\bDown\\b/g)?.length === 2");
    assert_eq!(browser.take_complaints(), Vec::<String>::new());
    drop(browser);
    node.stop().unwrap();
}

#[test]
fn people_log_in_at_the_console_and_out_again() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("people_log_in_at_the_console_and_out_again", "no Chromium");
    };
    let start = |logins| {
        let setup = Setup::small(directory.path().join("data"), 1);
        let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
        Setup { http: Some(HttpSetup::at(address)), logins, ..setup }.start().expect("the node starts")
    };
    let node = start(Demand::Optional);
    change(node.native(), &Security::default(), [user("ann", Some("pencil"))]).unwrap();
    node.stop().unwrap();
    let node = start(Demand::Required);
    let address = format!("http://{}/", node.http().expect("HTTP was asked for"));
    for (width, scheme) in [(390, "dark"), (1280, "light")] {
        browser.look_like(width, scheme);
        browser.open(&format!("{address}#/topics"));
        browser.wait_for("document.querySelector('form.login') !== null");
        browser.check_page("login");
        browser.submit_form("form.login", &[("user", "ann"), ("password", "pen")]);
        browser.wait_for("document.body.innerText.includes('the user or the password is wrong')");
        browser.log_in("ann", "pencil");
        browser.wait_for("document.querySelector('main h1')?.innerText === 'Topics'");
        // Event streams cannot send authentication headers.
        browser.open(&format!("{address}#/"));
        browser.wait_for("document.body.innerText.includes('The cluster is healthy')");
        let too_wide = browser.evaluate("document.documentElement.scrollWidth > innerWidth");
        assert_eq!(too_wide, json!(false), "at {width}");
        browser.evaluate("document.querySelector('#person button').click()");
        browser.wait_for("document.querySelector('form.login') !== null");
        browser.wait_for("document.getElementById('person').textContent === ''");
    }
    node.stop().unwrap();
}

#[test]
fn a_user_logs_in_through_the_identity_provider() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let Some(mut browser) = Browser::start(&directory.path().join("profile")) else {
        return skip("a_user_logs_in_through_the_identity_provider", "no Chromium");
    };
    let provider = interop::IdentityProvider::start(directory.path()).unwrap();
    let [issuer, audience, user_claim, roles_claim] =
        [&provider.url, "ringmain", "sub", "groups"].map(str::to_owned);
    let mut oidc = ringmain_oidc::Settings::new(
        TokenRules { issuer, audience, user_claim, roles_claim, ..TokenRules::default() },
        None,
    )
    .unwrap();
    oidc.console = Some(ringmain_oidc::ConsoleClient { id: "console".to_owned(), secret: None });
    let setup = Setup {
        logins: Demand::Required,
        oidc: Some(oidc),
        http: Some(HttpSetup::at((Ipv4Addr::LOCALHOST, 0).into())),
        ..Setup::small(directory.path().join("data"), 1)
    };
    let node = setup.start().unwrap();
    // Another site than the provider's, as in production.
    let address = format!("http://localhost:{}/", node.http().unwrap().port());

    browser.open(&format!("{address}?code=stolen&state=foreign"));
    browser.wait_for("document.body.innerText.includes('That login was not begun in this tab.')");
    browser.open(&format!("{address}#/topics"));
    browser.wait_for("document.querySelector('form.login')?.innerText.includes('single sign-on')");
    browser.evaluate("document.querySelector('form.login button[type=button]').click()");
    browser.wait_for("document.getElementById('person')?.innerText.includes('johndoe')");
    assert_eq!(browser.evaluate("location.href"), json!(format!("{address}#/topics")));
    browser.evaluate("document.querySelector('#person button').click()");
    browser.wait_for("document.querySelector('form.login') !== null");
    node.stop().unwrap();
}
