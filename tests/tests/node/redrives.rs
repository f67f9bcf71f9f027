//! Redrives that meet limits, renames and transactions, and the lag of a queue whose topic is replaced.

use std::fs::File;
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::pin::pin;
use std::process::Stdio;
use std::task::Poll;
use std::time::Duration;

use ringmain_admin::queues::{PendingLetters, Redrive, redrive};
use ringmain_client::{Client, ClientConfig, Login, Start};
use rustix::process::Signal;

use super::cluster::wait;
use super::served::Served;
use super::tier::files;

/// Starts a node whose queue `workers` has rejected these jobs.
fn with_letters(jobs: &[String]) -> Served {
    let node = Served::start("");
    node.run("topic create jobs\ngroup configure workers --dead-letter-topic dead");
    jobs.iter().for_each(|job| node.produce("jobs", job));
    node.run(&format!(
        "topic consume jobs --queue workers -n {0} --ack reject\ntopic consume dead -n {0}",
        jobs.len()
    ));
    node
}

/// Returns text that gzip hardly halves.
fn noise(numbers: usize) -> String {
    (0..numbers).map(|_| format!("{:016x}", RandomState::new().hash_one(0))).collect()
}

#[test]
fn batches_fit_the_jobs_topic_and_a_letter_that_does_not_is_named() {
    let mut jobs = Vec::from_iter((0..60).map(|_| noise(64)));
    jobs.push(noise(4_000));
    let node = with_letters(&jobs);
    node.run("topic alter jobs --set max.message.bytes=10000");
    let report = node.run_skipping("group redrive workers");
    assert!(report.contains("skipped offset 60 of jobs/0: the broker refuses it"), "{report}");
    let report = node.run("group redrive workers --dry-run");
    assert!(report.contains("already sent: 60") && report.contains("schema or size: 1"), "{report}");
}

#[test]
fn a_job_runs_again_without_changing_a_topic_that_keeps_values_or_requires_conditions() {
    let node = Served::start("");
    for (topic, settings, conditions) in [
        ("compacted", "cleanup.policy=compact", ["", ""]),
        ("indexed", "key.index=true", ["", ""]),
        ("guarded", "append.conditions=required", [" --expect-offset 0", " --expect-offset 1"]),
    ] {
        // A queue cannot begin in a compacted topic.
        let first = if topic == "compacted" { "cleanup.policy=delete" } else { settings };
        node.run(&format!("topic create {topic} --config {first}"));
        for (value, condition) in ["old", "new"].into_iter().zip(conditions) {
            std::fs::write(node.files.path().join("record"), value).unwrap();
            node.run(&format!("topic produce {topic} record -k ann{condition}"));
        }
        node.run(&format!("topic consume {topic} --queue {topic} -n 1 --ack reject"));
        node.run(&format!("topic alter {topic} --set {settings}"));
        let (redrive, retries) = (format!("group redrive {topic}"), format!("{topic}.retries"));
        wait(|| node.run_as("root", &format!("{redrive} --dry-run")), Result::is_err).unwrap_err();
        for flags in ["--dry-run".to_owned(), format!("--topic {topic}")] {
            let report = node.run_skipping(&format!("{redrive} {flags}"));
            assert!(report.contains(" 0 dead letters back"), "{report}");
        }
        let report = node.run_skipping(&redrive);
        assert!(report.contains(&format!("--to {retries}")), "{report}");
        node.run(report.split('`').nth(1).unwrap().strip_prefix("ringmain ").unwrap());
        assert!(node.run(&format!("{redrive} --to {retries}")).starts_with("sent 1 "));
        assert_eq!(node.run(&format!("topic consume {retries} --queue {topic} -e")), "old\n");
        assert_eq!(node.run(&format!("topic consume {topic} -e")), "old\nnew\n");
        assert!(node.run(&redrive).contains("already sent: 1"));
    }
}

#[test]
fn a_letter_replaces_a_value_or_reaches_further_readers_only_on_request() {
    let node = with_letters(&["keyless".to_owned()]);
    node.post("jobs", &serde_json::json!({ "key": "ann", "value": "old" }));
    node.run("topic consume jobs --queue workers -n 1 --ack reject\ntopic consume dead -n 2");
    node.post("jobs", &serde_json::json!({ "key": "ann", "value": "new" }));
    node.run(
        "topic alter jobs --set key.index=true
         topic create public
         user create cy --password-file password
         acl allow --user cy --operation read --topic *
         acl allow --user cy --operation read --group workers",
    );
    let hidden = node.run_as("cy", "group redrive workers --dead-letter-topic dead --dry-run").unwrap_err();
    assert!(hidden.contains("needs `describe-configs`"), "{hidden}");
    assert!(node.run_skipping("group redrive workers --to public").contains("must inherit the ACLs of jobs"));
    assert!(node.run_as("root", "group redrive workers --to dead").unwrap_err().contains("its workers read"));
    assert!(node.run_skipping("group redrive workers").starts_with("sent 1 "));
    assert_eq!(node.run("topic get jobs ann"), "new\n");
    assert!(node.run("group redrive workers --to jobs").starts_with("sent 1 "));
    wait(|| node.run("topic get jobs ann"), |value| value == "old\n");
}

#[test]
fn a_refused_letter_holds_back_no_other_and_fails_each_run_until_it_is_discarded() {
    let node = with_letters(&["without a schema".to_owned()]);
    node.post("jobs", &serde_json::json!({ "key": "a null passes", "value": null }));
    node.run("topic consume jobs --queue workers -n 1 --ack reject\ntopic consume dead -n 2");
    node.run("topic alter jobs --set read.only=true");
    assert!(node.run_skipping("group redrive workers --dry-run").contains("has read.only=true"));
    node.run("topic alter jobs --unset read.only --set confluent.value.schema.validation=true");
    assert!(node.run("group redrive workers --dry-run").contains("schema or size: 2"));
    let report = node.run_skipping("group redrive workers");
    assert!(
        report.starts_with("sent 1 ") && report.contains("offset 0 of jobs/0: the broker refuses"),
        "{report}"
    );
    assert_eq!(node.run("topic consume jobs --queue workers -e -f %k\\n"), "a null passes\n");
    assert!(node.run_skipping("group redrive workers").contains("already sent: 1"));
    assert!(node.run("group redrive workers --discard-skipped").contains("skipped: 0, discarded: 1"));
    let report = node.run("group redrive workers");
    assert!(report.contains("already sent: 1") && report.contains("already discarded: 1"), "{report}");
}

#[test]
fn letters_are_not_sent_again_under_another_name() {
    let node = with_letters(&["job".to_owned()]);
    node.run("group redrive workers\ntopic delete dead\ntopic undelete dead --as old");
    assert!(node.run("group redrive workers --dead-letter-topic old").contains("already sent: 1"));
}

#[test]
fn an_opened_topic_keeps_the_journals_of_all_its_former_names() {
    let east = with_letters(&["first".to_owned(), "second".to_owned()]);
    east.run("group redrive workers -n 1\ntopic delete dead\ntopic undelete dead --as old\ntopic open old");
    let report = east.run("group redrive workers --dead-letter-topic old");
    assert!(report.starts_with("sent 1 ") && report.contains("already sent: 1"), "{report}");
    east.run("topic delete old\ntopic undelete old --as older\ntopic open older\ntopic alter older --unset redrive.journals");
    assert!(east.run("group redrive workers --dead-letter-topic older").contains("already sent: 2"));

    let west = Served::start("");
    west.run(&format!("{} --prefix east.", super::failovers::mirror_as("root", &east)));
    let described = || west.run_as("root", "topic describe east.older").unwrap_or_default();
    wait(described, |it| it.contains("redrive.journals=east.dead.redriven,east.old.redriven"));
}

#[test]
fn compaction_and_dead_letters_are_refused_together_in_any_order() {
    let node = with_letters(&["job".to_owned()]);
    node.run("topic create table --config cleanup.policy=compact");
    for line in [
        "topic alter dead --set cleanup.policy=compact",
        "topic alter dead --set cleanup.policy=compact,delete",
        "group configure workers --dead-letter-topic table",
        "topic create both --config cleanup.policy=compact --config errors.deadletterqueue.group.enable=true",
    ] {
        assert!(node.run_as("root", line).unwrap_err().contains("cannot be compacted"), "{line}");
    }
    assert!(node.run("group redrive workers").starts_with("sent 1 "));
}

#[test]
fn letters_behind_an_open_transaction_are_reported() {
    let node = with_letters(&["first".to_owned()]);
    let mut producer =
        node.command("topic produce dead --transactional-id app --user root --password-file password");
    let mut producer = producer.stdin(Stdio::piped()).spawn().unwrap();
    writeln!(producer.stdin.as_ref().unwrap(), "of an application").unwrap();
    let report = wait(|| node.run_as("root", "group redrive workers --dry-run"), Result::is_err).unwrap_err();
    assert!(report.contains("a transaction is open"), "{report}");
    let consumed =
        node.command("topic consume dead -e --user root --password-file password").output().unwrap();
    assert!(String::from_utf8_lossy(&consumed.stderr).contains("where a transaction is open"));
    drop(producer.stdin.take());
    assert!(producer.wait().unwrap().success());
}

#[test]
fn the_jobs_of_a_topic_that_is_created_again_count_before_a_worker_comes() {
    let node = with_letters(&["first".to_owned()]);
    node.run("topic delete jobs\ntopic create jobs");
    node.produce("jobs", "second");
    assert!(node.run_as("root", "group explain workers").unwrap_or_else(|it| it).contains("1 waiting job"));
}

#[test]
fn the_longest_name_of_a_dead_letter_topic_has_a_journal() {
    let (node, name) = (with_letters(&["job".to_owned()]), "d".repeat(249));
    node.run(&format!("topic delete dead\ntopic undelete dead --as {name}"));
    let redrive = format!("group redrive workers --dead-letter-topic {name}");
    node.run(&redrive);
    assert!(node.run(&redrive).contains("already sent: 1"));
}

#[test]
fn a_queue_that_is_promoted_with_a_prefix_keeps_its_settings_and_redrives_its_letters() {
    let (east, west) = (with_letters(&["first".to_owned()]), Served::start(""));
    east.run("group configure workers --set share.ordering=key --set share.delivery.count.limit=9");
    west.run("group configure workers --set share.delivery.count.limit=7");
    west.run(&format!("{} --prefix east.", super::failovers::mirror_as("root", &east)));
    let settings = wait(|| west.run("group configure workers"), |it| it.contains("east.dead"));
    let has = |key, value| settings.lines().any(|line| line.split_whitespace().take(2).eq([key, value]));
    assert!(
        has("share.delivery.count.limit", "7") && has("share.partition.max.record.locks", "10000"),
        "{settings}"
    );
    west.run(
        "mirror promote dr\ntopic create jobs\ntopic alter east.dead --set acl.inherit.from=east.jobs,jobs",
    );
    assert!(
        west.run_skipping("group redrive workers --dry-run").contains("may have given its topic a prefix")
    );
    assert!(west.run("group redrive workers --topic east.jobs").contains("not matching: 1"));
    west.run("group redrive workers --unprotected --topic east.jobs\ntopic alter east.dead --set acl.inherit.from=east.jobs",
    );
    let report = west.run("group redrive workers");
    assert!(report.contains("already sent: 1"), "{report}");
    assert!(west.run("topic consume east.jobs --queue workers -e --ack reject").starts_with("first"));
    wait(|| west.run("topic consume east.dead -e"), |letters| letters.matches("first").count() == 2);
}

#[test]
fn a_stray_record_does_not_block_a_journal_and_an_applications_topic_does_not_become_one() {
    let node = with_letters(&["job".to_owned()]);
    node.run("topic create dead.redriven");
    node.produce("dead.redriven", "stray");
    assert!(node.run_as("root", "group redrive workers").unwrap_err().contains("has only other records"));
    node.run("topic delete dead.redriven\ntopic undelete dead.redriven --as other\ngroup redrive workers");
    std::fs::write(node.files.path().join("records"), "stray").unwrap();
    node.run("topic produce dead.redriven records");
    assert!(node.run("group redrive workers").contains("already sent: 1"));
}

#[test]
fn damage_that_may_hide_jobs_or_letters_is_reported() {
    let mut node = with_letters(&["job".to_owned()]);
    for (topic, value) in
        [("dead", "the damaged record"), ("jobs", "the damaged record"), ("dead", "1"), ("jobs", "2")]
    {
        node.produce(topic, value);
    }
    node.signal(Signal::STOP);
    for path in files(&node.files.path().join("data")) {
        let bytes = std::fs::read(&path).unwrap();
        for (position, _) in bytes.windows(18).enumerate().filter(|(_, it)| it == b"the damaged record") {
            File::options().write(true).open(&path).unwrap().write_all_at(b"?", position as u64).unwrap();
        }
    }
    node.restart("");
    let report = node.run_as("root", "group redrive workers --dry-run").unwrap_err();
    assert!(
        report.contains("dead/0 is damaged at offset 1") && report.contains("would be sent: 1"),
        "{report}"
    );
    let error = node.run_as("root", "topic consume jobs --queue workers -e").unwrap_err();
    assert!(error.contains("cannot be read"), "{error}");
    let json: serde_json::Value =
        serde_json::from_str(&node.run("group describe workers --format json")).unwrap();
    assert_eq!(json["partial"], true);
    assert!(node.run("group describe workers").contains("cannot be read"));
}

#[test]
fn a_topic_that_is_created_again_during_a_redrive_gets_no_letter() {
    let node = with_letters(&["job".to_owned()]);
    let request = Redrive {
        pending: &PendingLetters::default(),
        group: "workers",
        dead_letter_topics: &["dead".to_owned()],
        from: Start::Beginning,
        topic: None,
        former_name: None,
        to: None,
        key: None,
        value: None,
        reason: None,
        count: 1,
        unprotected: false,
        only_this_queue: false,
        discard_skipped: false,
        dry_run: false,
        timeout: Duration::from_secs(60),
    };
    let result =
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let address = node.address("native").to_string();
            let client =
                Client::connect_with(&address, ClientConfig::default(), Login::new("root", "pencil")).await?;
            let mut running = pin!(redrive(&client, &request));
            // It creates its journal after it has checked the topics, and does not advance unless it is polled.
            poll_fn(|context| match node.run("topic list").contains("dead.redriven") {
                true => Poll::Ready(()),
                false => running.as_mut().poll(context).map(|ended| panic!("{ended:?}")),
            })
            .await;
            node.run("topic delete jobs\ntopic create jobs");
            client.refreshed_topic("jobs").await?;
            running.await
        });
    assert!(result.unwrap_err().to_string().contains("created again"));
    assert_eq!(node.run("topic consume jobs -e"), "");
}
