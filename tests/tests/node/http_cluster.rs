//! Tests HTTP on the nodes of a cluster: all nodes respond alike, and a disconnected node reports that it is.

use ringmain_server::serve::{HttpSetup, Setup};
use ringmain_tests::cluster::Cluster;
use ringmain_tests::http_client::Http;
use ringmain_tests::wait::wait_for;
use serde_json::{Value, json};

use super::directory;

/// Prepares three nodes that serve HTTP.
fn three_nodes() -> Cluster {
    Cluster::new(&[1; 3])
        .configured(|_, setup| Setup { http: Some(HttpSetup::at(([127, 0, 0, 1], 0).into())), ..setup })
}

#[test]
fn a_request_with_a_key_lands_once_whichever_nodes_of_a_cluster_it_is_sent_to() {
    let mut cluster = three_nodes().started();
    let https = [0, 1, 2].map(|node| cluster.http(node));
    let action = json!({ "name": "orders", "partitions": 3 });
    wait_for("a topic", || [201, 409].contains(&https[0].post("/v1/topics", &action).status).then_some(()));
    let valid = https[0].post("/v1/topics", &json!({ "name": "payments", "validate_only": true }));
    assert_eq!(valid.json()["replication_factor"], 3, "{valid:?}");
    let send = |http: &Http, key: &str| {
        let path = "/v1/topics/orders/messages";
        let body = format!("{{\"messages\":[{{\"value\":\"{key}\"}},{{\"key\":\"k\",\"value\":1}}]}}");
        let sent = || http.send("POST", path, &[("idempotency-key", key)], body.as_bytes());
        // Nodes learn of a new topic at different times.
        wait_for("an answer", || Some(sent()).filter(|response| ![404, 503].contains(&response.status)))
    };
    // Make each node handle a key first, so that it learns of later keys only through the cluster.
    let early: Vec<Value> =
        https.iter().zip(["a", "b", "c"]).map(|(http, key)| send(http, key).json()).collect();
    for http in &https {
        let again = send(http, "b");
        assert_eq!((again.status, again.json()), (201, early[1].clone()), "{again:?}");
    }
    let at_once: Vec<Value> = std::thread::scope(|scope| {
        let sending: Vec<_> = https.iter().map(|http| scope.spawn(|| send(http, "d").json())).collect();
        sending.into_iter().map(|sent| sent.join().expect("an answer")).collect()
    });
    assert!(at_once[0]["messages"].is_array() && at_once.iter().all(|one| *one == at_once[0]), "{at_once:?}");
    // Leadership spreads over the nodes shortly after startup, and a partition briefly has no leader.
    let read = || https[2].get("/v1/topics/orders/messages");
    let stored = wait_for("the records", || Some(read()).filter(|response| response.status != 503)).json();
    assert_eq!(stored["messages"].as_array().map(Vec::len), Some(8), "{stored}");

    // A user who deletes all topics also deletes the keys topic. Its entries do not reappear when it is recreated.
    assert_eq!(https[0].send("DELETE", "/v1/topics/__idempotency_keys", &[], b"").status, 200);
    assert_eq!(send(&https[0], "e").status, 201);
    let again = send(&https[0], "b");
    assert_eq!((again.status, &again.json()["code"]), (409, &json!("places_unknown")), "{again:?}");

    // Every node reports the same leaders.
    let leaders = |http: &Http| -> Vec<String> {
        let scraped = http.get("/metrics");
        let lines = scraped.text().lines().filter(|line| line.starts_with("kafka_topic_partition_leader{"));
        lines.filter(|line| line.contains("orders")).map(str::to_owned).collect()
    };
    wait_for("the same leaders", || {
        let reported: Vec<_> = https.iter().map(leaders).collect();
        (reported[0].len() == 3 && reported.iter().all(|one| *one == reported[0])).then_some(())
    });
    cluster.stop_all();
}

/// Removes the sizes from the document of a topic, which only HTTP has.
pub(super) fn take_sizes(topic: &mut Value) {
    assert!(topic["bytes_on_disk"].take().is_u64());
    let size = topic.as_object_mut().and_then(|topic| topic.remove("cluster_size"));
    assert!(size.is_some_and(|size| size["bytes"].is_u64()));
}

/// Returns the value of one series of a node; 0 if it is absent.
fn metric(http: &Http, series: &str) -> u64 {
    let scraped = http.get("/metrics?cluster=once");
    assert_eq!(scraped.status, 200, "{scraped:?}");
    let value = scraped.text().lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map_or(0, |value| value.parse().expect("a count"))
}

#[test]
fn every_node_counts_its_own_traffic_and_shows_that_of_the_cluster_with_the_nodes_that_it_lacks() {
    const PRODUCED: &str = "ringmain_topic_produced_bytes_total{topic=\"orders\"}";
    let mut cluster = three_nodes().started();
    let (http, path) = (cluster.http(0), "/v1/topics/orders/messages");
    let action = json!({ "name": "orders", "partitions": 3, "replication_factor": 1 });
    wait_for("a topic", || [201, 409].contains(&http.post("/v1/topics", &action).status).then_some(()));
    for partition in 0..3 {
        let record = json!({ "value": "tea", "partition": partition });
        wait_for("a record", || (http.post(path, &record).status == 201).then_some(()));
    }
    wait_for("its reader", || (http.get(path).status == 200).then_some(()));
    let produced: Vec<u64> = (0..3).map(|node| metric(&cluster.http(node), PRODUCED)).collect();
    assert!(produced.iter().all(|&bytes| bytes > 0), "each node leads a partition: {produced:?}");
    assert!(metric(&http, "ringmain_topic_fetched_bytes_total{topic=\"orders\"}") > 0);
    assert!(metric(&http, "ringmain_request_duration_seconds_count{protocol=\"native\",api=\"hello\"}") > 0);

    let unheard = || http.get("/v1/cluster/rates").json()["cluster"]["unheard_nodes"].clone();
    wait_for("the rates of all nodes", || (unheard() == json!([])).then_some(()));
    let topic = wait_for("the size of all partitions", || {
        Some(http.get("/v1/topics/orders").json())
            .filter(|topic| topic["cluster_size"]["unreported_partitions"] == 0)
    });
    assert!(topic["cluster_size"]["bytes"].as_u64() > topic["bytes_on_disk"].as_u64(), "{topic}");

    cluster.stop_node(2);
    wait_for("rates that name the stopped node", || (unheard() == json!([3])).then_some(()));
    assert!(metric(&http, PRODUCED) >= produced[0]);
    cluster.stop_all();
}

#[test]
fn a_disconnected_node_directs_its_readers_elsewhere() {
    let mut cluster = three_nodes().started();
    let http = cluster.http(0);
    let path = "/v1/topics/orders/messages";
    let action = json!({ "name": "orders" });
    wait_for("a topic", || [201, 409].contains(&http.post("/v1/topics", &action).status).then_some(()));
    wait_for("a record", || (http.post(path, &json!({ "value": "tea" })).status == 201).then_some(()));
    wait_for("its reader", || (http.get(path).status == 200).then_some(()));
    wait_for("readiness", || (http.get("/readyz").status == 200).then_some(()));
    let offsets = "/v1/topics/orders/consumers/billing/offsets";
    let commit = || http.send("PUT", offsets, &[], br#"{"partition": 0, "next": 1}"#);
    wait_for("a group", || (commit().status == 200).then_some(()));
    let mut events = http.follow(path, &[]);

    (1..3).for_each(|node| cluster.stop_node(node));
    // A probe may first report an expired lease, or time out.
    let unready = wait_for("no majority", || {
        Some(http.get("/readyz")).filter(|response| response.text().contains("no majority"))
    });
    assert_eq!((unready.status, unready.header("retry-after")), (503, Some("1")), "{unready:?}");
    let refused = http.get(path);
    assert_eq!((refused.status, refused.header("retry-after")), (503, Some("1")), "{refused:?}");
    let alarm = "\nringmain_without_quorum{shard=\"0\"} 1\n";
    wait_for("the alarm", || http.get("/metrics").text().contains(alarm).then_some(()));
    wait_for("no coordinator", || (http.get("/v1/groups/billing").status == 503).then_some(()));
    while events.next_line() != "event: problem" {}
    assert_eq!(http.get("/healthz").status, 200, "it lives, and need not be started again");
    cluster.stop_all();
}

#[test]
fn a_node_with_an_empty_disk_is_ready_once_it_has_joined_its_cluster() {
    let mut cluster = three_nodes();
    cluster.start_node(2);
    let http = cluster.http(2);
    let unready = http.get("/readyz");
    assert_eq!((unready.status, unready.header("retry-after")), (503, Some("1")), "{unready:?}");
    assert!(unready.text().contains("has not joined"), "{unready:?}");
    (0..2).for_each(|node| cluster.start_node(node));
    wait_for("it to join", || (http.get("/readyz").status == 200).then_some(()));
    cluster.stop_all();
}

#[test]
fn a_rollout_waits_on_every_node_until_a_restarted_one_has_caught_up() {
    const IN_SYNC: &str = "/readyz?in_sync=true";
    let mut cluster = three_nodes().started();
    let http = cluster.http(0);
    let status = |http: &Http, path: &str| http.get(path).status;
    let action = json!({ "name": "orders", "partitions": 3 });
    wait_for("a topic", || [201, 409].contains(&http.post("/v1/topics", &action).status).then_some(()));
    let write = || {
        let path = "/v1/topics/orders/messages";
        wait_for("a record", || (http.post(path, &json!({ "value": "tea" })).status == 201).then_some(()));
    };
    write();
    wait_for("all replicas", || (status(&http, IN_SYNC) == 200).then_some(()));
    assert_eq!(status(&http, "/readyz?in_sync=yes"), 400);
    wait_for("disk space", || (status(&http, "/readyz?disk_space=true") == 200).then_some(()));
    assert_eq!(status(&http, "/readyz?disk_space=yes"), 400);
    assert!(!http.get("/metrics").text().contains("disk_space_on_node"));

    cluster.stop_node(2);
    // Until the other two have a controller and a lease, the probe reports that instead.
    let refused = wait_for("a refusal that names node 3", || {
        Some(http.get(IN_SYNC)).filter(|response| response.text().contains("node 3"))
    });
    assert_eq!(refused.status, 503, "{refused:?}");
    wait_for("plain readiness", || {
        (status(&http, "/readyz?in_sync=false&from=balancer") == 200).then_some(())
    });
    wait_for("its own replicas", || (status(&http, "/readyz?caught_up=true") == 200).then_some(()));
    assert_eq!(status(&http, "/readyz?caught_up=yes"), 400);
    write();

    // On an empty disk the node serves before its replicas vote. Stopping another node then would lose the majority permanently.
    cluster.directories[2] = directory();
    cluster.start_node(2);
    wait_for("its replicas", || (status(&cluster.http(2), IN_SYNC) == 200).then_some(()));
    cluster.stop_node(1);
    write();
    cluster.stop_all();
}

#[test]
fn a_node_whose_peers_are_still_to_come_is_ready_for_readers() {
    let mut cluster = three_nodes();
    cluster.start_as(0, cluster.alone(0));
    let http = cluster.http(0);
    let path = "/v1/topics/orders/messages";
    assert_eq!(http.post("/v1/topics", &json!({ "name": "orders" })).status, 201);
    assert_eq!(http.post(path, &json!({ "value": "tea" })).status, 201);
    cluster.stop_node(0);

    cluster.start_node(0);
    let http = cluster.http(0);
    let ready = http.get("/readyz");
    assert_eq!((ready.status, http.get(path).status), (200, 200), "{ready:?}");
    cluster.stop_node(0);
}
