//! Records that a standby does not have yet: offsets wait for them, and an old primary keeps them.

use ringmain_tier::settings::Settings;

use super::cluster::wait;
use super::damaged_offsets::offset_of;
use super::directory;
use super::restores::run;
use super::tier::{create, read, start, write};

#[test]
fn offsets_wait_for_a_topic_that_the_mirror_has_not_discovered() {
    let directory = directory();
    let [(east, source), (west, standby)] =
        ["east", "west"].map(|name| start(directory.path().join(name), Settings::default()));
    create(&source, "input", "retention.ms=-1");
    write(&source, "input", 0..4);
    assert!(
        run(Some(west.native()), &format!("mirror create dr --from kafka://{}", east.kafka().unwrap())).0
    );
    for offset in 1..=4 {
        let output = format!("output-{offset}");
        create(&source, &output, "retention.ms=-1");
        write(&source, &output, 0..1);
        assert!(run(Some(east.native()), &format!("group seek service --topic input --to {offset}")).0);
        wait(|| offset_of(west.native(), "service"), |copied| *copied == Some(offset));
        assert_eq!(read(&standby, &output), [0]);
    }
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn a_read_only_topic_keeps_its_records_until_it_is_writable_again() {
    let directory = directory();
    let (node, client) = start(directory.path().to_owned(), Settings::default());
    let alter = |flags: &str| assert!(run(Some(node.native()), &format!("topic alter {flags}")).0);
    for topic in ["fenced", "writable"] {
        create(&client, topic, "retention.ms=-1");
        write(&client, topic, 0..2);
    }
    alter("fenced --set read.only=true --set retention.ms=1000");
    alter("writable --set retention.ms=1000");
    let start_of = |topic: &str| {
        run(Some(node.native()), &format!("topic describe {topic}")).1["partitions"][0]["start_offset"]
            .clone()
    };
    wait(|| start_of("writable"), |start| *start == 2);
    assert_eq!(read(&client, "fenced"), [0, 1]);
    alter("fenced --unset read.only");
    wait(|| start_of("fenced"), |start| *start == 2);
    node.stop().unwrap();
}

#[test]
fn a_reversal_names_the_uncopied_records_that_the_old_primary_has_deleted() {
    let directory = directory();
    let [(east, source), (west, standby)] =
        ["east", "west"].map(|name| start(directory.path().join(name), Settings::default()));
    let must = |broker, line: &str| {
        let (has_succeeded, document, notes) = run(Some(broker), line);
        assert!(has_succeeded, "{line}: {notes}");
        (document, notes)
    };
    create(&source, "orders", "retention.ms=-1");
    write(&source, "orders", 0..2);
    must(west.native(), &format!("mirror create dr --from kafka://{}", east.kafka().unwrap()));
    must(west.native(), "mirror promote dr");
    assert_eq!(read(&standby, "orders"), [0, 1]);
    must(east.native(), "topic alter orders --unset read.only");
    wait(
        || source.describe_topic("orders").unwrap().configs.iter().all(|it| it.key != "read.only"),
        |it| *it,
    );
    write(&source, "orders", 2..5);
    must(east.native(), "topic alter orders --set retention.ms=1000");
    wait(|| must(east.native(), "topic describe orders").0, |it| it["partitions"][0]["start_offset"] == 5);
    let (to, from, saved) = (east.native(), west.kafka().unwrap(), directory.path().join("saved"));
    let reverse = format!("mirror reverse dr --to {to} --from kafka://{from} --save-to {}", saved.display());
    let (document, notes) = must(west.native(), &reverse);
    assert_eq!(document["topics"][0]["gaps"][0]["lost_offsets"], 3);
    assert!(notes.contains("offsets 2 to 4 of orders/0 are lost"), "{notes}");
    west.stop().unwrap();
    east.stop().unwrap();
}
