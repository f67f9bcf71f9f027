//! With default settings, a job ends only when a worker accepts it.

use std::io::Read;
use std::process::Stdio;

use super::cluster::wait;
use super::served::Served;

/// Has the queue `workers` reject one new job of `topic`, and waits for its letter in `letters`.
fn reject(node: &Served, topic: &str, job: &str, letters: &str) {
    node.produce(topic, job);
    node.run(&format!("topic consume {topic} --queue workers -n 1 --ack reject"));
    wait_for_letter(node, letters, job);
}

fn wait_for_letter(node: &Served, letters: &str, job: &str) {
    let read = || node.run_as("root", &format!("topic consume {letters} -e")).unwrap_or_default();
    wait(read, |printed| printed.contains(job));
}

#[test]
fn failed_jobs_are_redriven_from_every_topic_that_has_taken_them_also_while_an_upgrade_is_held() {
    let node = Served::start("--hold-upgrade");
    node.run("topic create mails\ntopic create bills\ngroup seek workers --queue --topic mails --to start");
    assert!(node.run("group redrive workers").starts_with("sent 0 dead letters back;"));
    reject(&node, "mails", "first", "mails.dead-letters");
    reject(&node, "bills", "second", "bills.dead-letters");
    node.run("group configure workers --dead-letter-topic dead");
    reject(&node, "mails", "third", "dead");
    for topic in ["mails.dead-letters", "dead"] {
        let described = node.run(&format!("topic describe {topic} --format json"));
        assert!(described.contains(r#""retention.ms":"-1""#), "{described}");
    }
    assert!(node.run("group redrive workers -n 2").starts_with("sent 2 "));
    assert!(node.run("group redrive workers").starts_with("sent 1 "));
    assert_eq!(node.run("topic consume mails --queue workers -e"), "third\nfirst\n");
    assert_eq!(node.run("topic consume bills --queue workers -e"), "second\n");
    assert!(node.run("cluster info").contains("not final"));
}

#[test]
fn a_default_dead_letter_topic_has_the_encryption_and_the_readers_of_its_jobs() {
    let node = Served::start_prepared("--master-key-file key", |node| {
        std::fs::write(node.files.path().join("key"), "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")
            .unwrap();
    });
    node.run(
        "topic create payroll --config encryption=on
         user create cy --password-file password
         acl allow --user cy --operation all --topic *
         acl deny --user cy --operation all --topic payroll",
    );
    reject(&node, "payroll", "salary", "payroll.dead-letters");
    let described = node.run("topic describe payroll.dead-letters --format json");
    assert!(described.contains(r#""encryption":"on""#), "{described}");
    let refused = node.run_as("cy", "topic consume payroll.dead-letters -e").unwrap_err();
    assert!(refused.contains("not permitted"), "{refused}");
    node.wait_for_line(&["(dead letters)", "payroll.dead-letters", "created"]);
}

#[test]
fn a_failed_job_waits_while_its_copy_would_be_unprotected_or_in_an_applications_topic() {
    for (obstacle, problem) in [
        ("cluster config set security.acl_inheritance off", "security.acl_inheritance is off"),
        ("topic create mails.dead-letters", "needs the setting"),
    ] {
        let node = Served::start("");
        node.run(&format!("topic create mails\n{obstacle}"));
        node.produce("mails", "job");
        node.run("topic consume mails --queue workers -n 1 --ack reject");
        let explain = || node.run_as("root", "group explain workers").unwrap_or_else(|it| it);
        wait(explain, |printed| printed.contains(problem));
        node.run_as("root", "cluster health").unwrap_err();
        node.run("group configure workers --dead-letter-topic dead");
        wait_for_letter(&node, "dead", "job");
    }
}

#[test]
fn the_letters_of_a_topic_are_found_after_it_has_got_another_name() {
    let node = Served::start("");
    node.run("topic create mails");
    reject(&node, "mails", "job", "mails.dead-letters");
    node.run("topic delete mails\ntopic undelete mails --as post");
    assert!(node.run("group redrive workers").starts_with("sent 1 "));
    assert_eq!(node.run("topic consume post --queue workers -e"), "job\n");
}

#[test]
fn a_standby_keeps_its_own_letters_apart_from_the_mirrored_ones() {
    let (east, west) = (Served::start(""), Served::start(""));
    east.run("topic create mails");
    reject(&east, "mails", "job", "mails.dead-letters");
    west.run(&super::failovers::mirror_as("root", &east));
    wait_for_letter(&west, "mails.dead-letters", "job");
    wait(|| west.run_as("root", "topic consume mails --queue local -n 1 --ack reject"), Result::is_ok)
        .unwrap();
    wait_for_letter(&west, "mails.local.dead-letters", "job");
    for redrive in ["group redrive local --dry-run", "group redrive local"] {
        assert!(west.run_skipping(redrive).contains("mirror promote dr"));
    }
    west.run("mirror promote dr");
    for queue in ["workers", "local"] {
        let report = west.run(&format!("group redrive {queue}"));
        assert!(report.starts_with("sent 1 "), "{report}");
    }
}

#[test]
fn a_redrive_reruns_a_job_in_other_queues_only_on_request() {
    let node = Served::start("");
    node.run("topic create mails");
    for (job, flags, expected) in [("one", "", "one\n"), ("two", " --all-queues", "two\ntwo\n")] {
        reject(&node, "mails", job, "mails.dead-letters");
        node.run(&format!("group redrive workers{flags}"));
        assert_eq!(node.run("topic consume mails --queue workers -e"), format!("{job}\n"));
        assert_eq!(node.run("topic consume mails --queue others -e"), expected);
    }
}

#[test]
fn a_record_is_accepted_or_committed_only_once_it_is_read_from_the_pipe() {
    let node = Served::start("");
    std::fs::write(node.files.path().join("jobs"), "job\n".repeat(50)).unwrap();
    node.run("topic create mails\ntopic produce mails jobs");
    for (reader, unread) in
        [("--queue workers", r#""delivery_count":1,"#), ("--group readers", r#""value":"job""#)]
    {
        let consume = format!("topic consume mails {reader} -e");
        let mut command = node.command(&format!("{consume} --user root --password-file password"));
        let mut running = command.stdout(Stdio::piped()).spawn().unwrap();
        // As `head -1` does, it takes all that is there, and leaves.
        assert_eq!(running.stdout.take().unwrap().read(&mut [0; 4096]).unwrap(), "job\n".len());
        running.wait().unwrap();
        let rest = node.run(&format!("{consume} --format json"));
        assert_eq!(rest.matches(unread).count(), 49, "{rest}");
    }
}
