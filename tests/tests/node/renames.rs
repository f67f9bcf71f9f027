//! Topics that are undeleted under another name, and what their clients and copies make of that.

use rustix::process::Signal;

use super::cluster::wait;
use super::copies::{SECRET, mirror_of, readers, start};
use super::directory;
use super::failovers::mirror_as;
use super::mirror_options::reverse;
use super::reused_names::{DEAD_LETTER, create_users};
use super::served::Served;

#[test]
fn an_idle_client_does_not_write_to_the_topic_that_had_the_name_before() {
    let node = start("");
    // A client of a single node also refreshes one of its topics every few seconds.
    node.run("topic create first");
    node.produce("first", "public");
    node.run("topic delete payroll\ntopic create payroll\ntopic undelete payroll --as old");
    // This waits until the topic is served again.
    assert!(node.run("topic consume old -e").contains("salary"));
    node.produce("payroll", "public");
    let has_record = |topic| node.run(&format!("topic consume {topic} -e")).contains("public");
    assert_eq!(["payroll", "old"].map(has_record), [true, false]);
}

#[test]
fn a_standbys_trash_is_closed_whatever_the_source_makes_of_its_topic() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "payroll"), ["cy"]);
    source.run("topic delete payroll");
    node.run("topic delete payroll");
    source.run("acl deny --user cy --operation read --topic hr\ntopic undelete payroll --as hr");
    node.run(&format!("{}\ntopic undelete payroll --as old", mirror_of(&source)));
    assert_eq!(readers(&node, "old"), [""; 0]);
}

#[test]
fn letters_that_the_source_has_deleted_are_closed() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    source.run(DEAD_LETTER);
    assert_eq!(readers(&source, "dead"), ["cy"]);
    let create = format!("{} --topics dead", mirror_of(&source));
    node.run(&format!("{create}\nacl allow --user cy --operation read --topic *"));
    assert_eq!(readers(&node, "dead"), ["cy"]);
    source.run("topic delete dead\ntopic delete payroll\nacl deny --user cy --operation read --topic hr\ntopic undelete payroll --as hr");
    wait(|| readers(&node, "dead"), Vec::is_empty);
}

#[test]
fn an_old_primary_closes_a_topic_that_the_promoted_cluster_has_renamed() {
    for (name, setup) in [("payroll", "topic list"), ("dead", DEAD_LETTER)] {
        let (old, new) = (start(""), Served::start(""));
        old.run(setup);
        assert_eq!(readers(&old, name), ["cy"]);
        new.run(&format!("{}\nmirror promote m", mirror_of(&old)));
        new.run(&format!("topic delete {name}\ntopic undelete {name} --as hr\nacl deny --user cy --operation read --topic hr"));
        let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
        new.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
        assert_eq!(readers(&old, name), [""; 0], "{name}");
    }
}

#[test]
fn an_old_primary_closes_the_topics_that_the_promoted_cluster_has_deleted() {
    let topics = ["denied", "revoked", "renamed", "purged", "heir", "kept"];
    for pattern in ["*".to_owned(), topics.join(",")] {
        let (old, new) = (start(""), Served::start(""));
        for topic in topics {
            old.run(&format!("topic create {topic}\nacl allow --user bob --operation read --topic {topic}"));
            old.produce(topic, SECRET);
        }
        new.run(&format!("{} --topics {pattern}\nmirror promote m", mirror_of(&old)));
        new.run(
            "acl deny --user cy --operation read --topic denied
             acl remove --user bob --operation read --topic revoked
             acl deny --user cy --operation read --topic hr --prefix
             topic delete renamed
             topic undelete renamed --as hr-1
             topic delete purged
             topic undelete purged --as hr-2
             topic alter heir --set acl.inherit.from=hr-3
             topic delete hr-2 --now",
        );
        for topic in ["denied", "revoked", "hr-1", "heir", "kept"] {
            new.run(&format!("topic delete {topic}"));
        }
        let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
        new.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
        assert_eq!(topics.map(|topic| readers(&old, topic)), [[""; 0]; 6], "--topics {pattern}");
    }
}

#[test]
fn a_topic_that_a_reversal_has_left_behind_has_its_readers_again_once_it_is_opened() {
    let (old, new) = (start(""), Served::start(""));
    new.run(&format!("{} --topics payroll\nmirror promote m\ntopic delete payroll", mirror_of(&old)));
    let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
    new.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
    assert_eq!(readers(&old, "payroll"), [""; 0]);
    old.run(&format!("topic open payroll\n{} --topics payroll", mirror_of(&new)));
    assert_eq!(readers(&old, "payroll"), ["cy"]);
}

#[test]
fn a_standbys_undeleted_copy_is_closed_until_it_is_opened() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    let survey = format!("{} --topics payroll", mirror_of(&source));
    node.run(&format!("{survey}\nacl allow --user * --operation read --topic *"));
    assert_eq!(readers(&node, "payroll"), ["bob", "cy"]);
    source.run("topic delete payroll");
    node.run("topic delete payroll\ntopic undelete payroll --as old");
    source.run("acl deny --user cy --operation read --topic hr\ntopic undelete payroll --as hr");
    node.run(&survey);
    assert_eq!(readers(&node, "old"), [""; 0]);
    node.run(&format!("topic open old\n{survey}"));
    assert_eq!(readers(&node, "old"), ["ann", "bob", "cy"]);
}

#[test]
fn letters_return_to_their_topic_under_its_new_name() {
    let node = start("");
    node.run(DEAD_LETTER);
    node.wait_for_line(&["audit", r#"errors.deadletterqueue.topic.name:billing="dead""#]);
    assert_eq!(readers(&node, "dead"), ["cy"]);
    node.run("topic delete payroll\ntopic undelete payroll --as hr");
    assert!(node.run("group redrive billing --topic hr").contains("sent 1"));
}

#[test]
fn restored_letters_are_closed_if_their_topic_was_purged() {
    let bucket = directory();
    let node = start(&format!("--tier file://{}", bucket.path().display()));
    node.run(DEAD_LETTER);
    assert_eq!(readers(&node, "dead"), ["cy"]);
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    node.run("acl deny --user cy --operation read --topic hr\ntopic alter payroll --set acl.inherit.from=hr\ntopic delete dead --now");
    for (verb, name) in [("delete", "trashed"), ("purge", "purged")] {
        node.run(&format!("topic {verb} payroll"));
        node.run(&format!("backup restore dead --as {name}"));
        assert_eq!(readers(&node, name), [""; 0], "{name}");
    }
}

#[test]
fn a_standby_closes_the_topics_that_the_source_has_deleted_while_it_was_down() {
    let (source, mut node) = (start(""), Served::start(""));
    create_users(&node);
    let topics = ["altered", "renamed", "purged"];
    for topic in topics {
        source.run(&format!("topic create {topic}"));
        source.produce(topic, SECRET);
    }
    node.run(&mirror_of(&source));
    assert_eq!(topics.map(|topic| readers(&node, topic)), [["ann", "cy"]; 3]);
    node.signal(Signal::KILL);
    source.run(
        "acl deny --user ann --operation read --topic hr --prefix
         topic alter altered --set acl.inherit.from=payroll
         topic delete altered
         topic delete renamed
         topic undelete renamed --as hr-1
         topic delete hr-1
         topic delete purged
         topic undelete purged --as hr-2
         topic delete hr-2 --now",
    );
    node.restart("");
    wait(|| topics.map(|topic| readers(&node, topic)), |readers| *readers == [[""; 0]; 3]);
}

#[test]
fn a_standbys_own_copies_are_closed_once_it_has_purged_their_original() {
    let bucket = directory();
    let (source, node) = (start(""), Served::start(&format!("--tier file://{}", bucket.path().display())));
    create_users(&node);
    node.run(&mirror_of(&source));
    node.run(&format!("acl allow --user * --operation read --topic dead\n{DEAD_LETTER}"));
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    assert_eq!(readers(&node, "dead"), ["cy"]);
    source.run("topic delete payroll");
    node.run("topic delete payroll --now");
    source.run("acl deny --user cy --operation read --topic later\ntopic undelete payroll --as later");
    wait(|| readers(&node, "dead"), Vec::is_empty);
    node.run("backup restore payroll --as restored");
    assert_eq!(readers(&node, "restored"), [""; 0]);
}

#[test]
fn a_topic_whose_name_another_has_taken_at_the_source_is_closed() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "payroll"), ["cy"]);
    source.run(
        "topic delete payroll\ntopic create payroll\nacl remove --user ann --operation read --topic payroll",
    );
    wait(|| readers(&node, "payroll"), |readers| readers.is_empty() || readers.contains(&"ann"));
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "payroll"), [""; 0]);
    node.wait_for_line(&["audit", r#"topic "payroll""#, "closed, because"]);
}

#[test]
fn letters_do_not_return_to_a_namesake_once_nothing_shows_the_rename() {
    let node = start("");
    node.run(DEAD_LETTER);
    assert_eq!(readers(&node, "dead"), ["cy"]);
    node.run("topic delete payroll\ntopic undelete payroll --as hr\ntopic create payroll\ntopic delete hr\ntopic create hr");
    let redrive =
        || node.run_as("root", "group redrive billing --topic payroll --dry-run").unwrap_or_else(|it| it);
    assert!(redrive().contains("would send 0"));
    node.run("topic open dead\ntopic alter dead --set acl.inherit.from=hr,payroll");
    for (verb, topic, sent) in
        [("allow", "payroll", 0), ("allow", "hr", 1), ("deny", "hr", 0), ("deny", "payroll", 1)]
    {
        node.run(&format!("acl {verb} --user bob --operation read --topic {topic}"));
        assert!(redrive().contains(&format!("would send {sent}")), "{verb} {topic}: {}", redrive());
    }
    for denial in ["--operation read --topic dead", "--operation describe --topic hr"] {
        node.run(&format!("acl deny --user cy {denial}"));
        assert!(redrive().contains("would send 0"), "{denial}");
        node.run(&format!("acl remove --user cy {denial}"));
    }
    node.run("topic alter dead --set acl.inherit.from=");
    assert!(redrive().contains("would send 0"), "bob has no grant on the letters");
}

#[test]
fn letters_reach_their_renamed_or_prefixed_topic_after_a_promotion() {
    let rename = "topic delete payroll\ntopic undelete payroll --as hr";
    for (change, prefix, topic) in [(rename, "", "hr"), ("topic list", "east.", "east.payroll")] {
        let (source, node) = (start(""), Served::start(""));
        source.run(&format!("{DEAD_LETTER}\ntopic consume dead -n 1\n{change}"));
        let flag = if prefix.is_empty() { "" } else { " --prefix " };
        node.run(&format!("{}{flag}{prefix}\nmirror promote m", mirror_of(&source)));
        node.run(&format!("topic delete {prefix}dead\ntopic undelete {prefix}dead --as old"));
        let report =
            node.run(&format!("group redrive billing --dead-letter-topic old --unprotected --former-name payroll --topic {topic}"));
        assert!(report.contains("sent 1"), "{report}");
    }
}

#[test]
fn a_renamed_topic_keeps_its_readers_in_a_failback_if_the_pattern_matches_its_former_name() {
    let (old, new) = (start(""), Served::start(""));
    old.run("topic delete payroll\ntopic undelete payroll --as paid\ntopic open paid");
    create_users(&new);
    new.run(&format!("{} --topics pa.*\nmirror promote dr", mirror_as("root", &old)));
    reverse(&new, &old, "").unwrap();
    old.run("mirror promote dr");
    assert_eq!([&old, &new].map(|node| readers(node, "paid")), [["ann", "cy"]; 2]);
}

#[test]
fn letters_that_the_source_has_deleted_do_not_inherit_from_other_copies_of_their_topic() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    source.run(&format!("{DEAD_LETTER}\ntopic consume dead -n 1"));
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "dead"), ["cy"]);
    source.run(
        "topic delete dead
         acl deny --user cy --operation read --topic report
         topic create report --config acl.inherit.from=payroll",
    );
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "dead"), [""; 0]);
    node.run(&format!("topic open dead\n{}", mirror_of(&source)));
    assert_eq!(readers(&node, "dead"), ["cy"]);
}
