//! Redrives that meet limits, renames and transactions, and the lag of a queue whose topic is replaced.

use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::process::Stdio;

use super::cluster::wait;
use super::served::Served;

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
    let error = node.run_as("root", "group redrive workers").unwrap_err();
    assert!(error.contains("the letter of offset 60 of jobs/0)"), "{error}");
    assert!(node.run("group redrive workers --dry-run").contains("already sent: 60"));
}

#[test]
fn letters_are_not_sent_again_under_another_name() {
    let node = with_letters(&["job".to_owned()]);
    node.run("group redrive workers\ntopic delete dead\ntopic undelete dead --as old");
    assert!(node.run("group redrive workers --dead-letter-topic old").contains("already sent: 1"));
}

#[test]
fn letters_behind_an_open_transaction_are_reported() {
    let node = with_letters(&["first".to_owned()]);
    let mut producer =
        node.command("topic produce dead --transactional-id app --user root --password-file password");
    let mut producer = producer.stdin(Stdio::piped()).spawn().unwrap();
    writeln!(producer.stdin.as_ref().unwrap(), "of an application").unwrap();
    wait(|| node.run("group redrive workers --dry-run"), |report| report.contains("a transaction is open"));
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
