//! A damaged partition of a coordinator's log that has no other replica.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ringmain_tests::wait::wait_until;
use ringmain_tier::settings::Settings;

use super::backups::flip;
use super::cluster::wait;
use super::directory;
use super::restores::run;
use super::tier::{create, start, write};

/// Returns the names of two groups of one partition. They are so long that three commits are flushed to a segment.
fn neighbors() -> [String; 2] {
    ["Aa", "BB"].map(|same_hash| format!("{same_hash}{}", "x".repeat(30_000)))
}

/// Leaves a stopped node on which the second of two commits of one group is damaged. An intact commit of another follows it.
fn damage_a_commit(data: &Path) {
    let names = neighbors();
    let [damaged, neighbor] = [&*names[0], &*names[1]];
    let (node, client) = start(data.to_owned(), Settings::default());
    create(&client, "orders", "retention.ms=-1");
    write(&client, "orders", 0..5);
    for (group, offset) in [(damaged, 1), (damaged, 2), (neighbor, 3), ("other", 4)] {
        assert!(run(Some(node.native()), &format!("group seek {group} --topic orders --to {offset}")).0);
    }
    let topic = client.describe_topic("__consumer_offsets").unwrap().id;
    node.stop().unwrap();
    // A start flushes the records to segments.
    let (node, client) = start(data.to_owned(), Settings::default());
    let counters = || client.stats().unwrap().shards[0].counters.clone();
    wait(counters, |all| all.iter().any(|it| it.name == "segment_bytes" && it.value >= 590_000));
    node.stop().unwrap();
    let mut segments =
        (0..50).map(|index| data.join(format!("partitions/{topic}-{index}/00000000000000000000.log")));
    flip(&segments.find(|path| path.exists()).unwrap(), 45_000);
}

pub(super) fn offset_of(broker: SocketAddr, group: &str) -> Option<i64> {
    run(Some(broker), &format!("group describe {group}")).1["partitions"][0]["committed_offset"].as_i64()
}

#[test]
fn a_recovery_gives_up_only_the_unreadable_commits() {
    let names = neighbors();
    let [damaged, neighbor] = [&*names[0], &*names[1]];
    let directory = directory();
    damage_a_commit(directory.path());
    let node = start(directory.path().to_owned(), Settings::default()).0;
    let broker = Some(node.native());
    for command in [
        format!("group seek {damaged} --topic orders --to start"),
        format!("topic consume orders --group {neighbor} --timeout 4"),
    ] {
        let (has_succeeded, _, error) = run(broker, &command);
        assert!(!has_succeeded && error.contains("`ringmain cluster recover`"), "{command}: {error}");
    }
    let (is_complete, listed, error) = run(broker, "group list");
    assert!(!is_complete && error.contains("(damaged: __consumer_offsets/"), "{error}");
    assert_eq!(listed["groups"][0]["group"], "other");
    assert!(run(broker, "cluster health").1.to_string().contains("`ringmain cluster recover`"));

    let (is_accepted, loss, _) = run(broker, "cluster recover");
    assert!(!is_accepted && loss["partitions"][0]["topic"] == "__consumer_offsets", "{loss}");
    assert_eq!(offset_of(node.native(), neighbor), None);
    let (is_recovered, _, error) =
        run(broker, &format!("cluster recover --cluster {}", loss["cluster_id"].as_str().unwrap()));
    assert!(is_recovered, "{error}");
    assert_eq!(
        [damaged, neighbor, "other"].map(|group| offset_of(node.native(), group)),
        [1, 3, 4].map(Some)
    );
    assert!(run(broker, &format!("group seek {neighbor} --topic orders --to 5")).0);

    node.stop().unwrap();
    let node = start(directory.path().to_owned(), Settings::default()).0;
    assert_eq!([damaged, neighbor].map(|group| offset_of(node.native(), group)), [1, 5].map(Some));
    wait(|| run(Some(node.native()), "cluster health"), |(is_healthy, ..)| *is_healthy);
    node.stop().unwrap();
}

#[test]
fn a_mirror_copies_the_offsets_of_the_intact_partitions_and_reports_the_others() {
    let directory = directory();
    let [east, west] = ["east", "west"].map(|name| directory.path().join(name));
    damage_a_commit(&east);
    let [source, standby] = [east, west].map(|data| start(data, Settings::default()).0);
    let create = format!("mirror create dr --from kafka://{}", source.kafka().unwrap());
    assert!(run(Some(standby.native()), &create).0);
    wait(|| offset_of(standby.native(), "other"), |offset| *offset == Some(4));
    let status = || run(Some(standby.native()), "mirror status").1.to_string();
    assert!(
        wait_until(Duration::from_secs(90), || status().contains("does not list are missing")),
        "{}",
        status()
    );
    standby.stop().unwrap();
    source.stop().unwrap();
}
