//! A mirror's set of ACLs: where it shows, and what promotions, failbacks, deletions and chains make of it.

use std::process::Command;

use ringmain_access::permissions::ACLS_MAX;
use ringmain_metadata::permissions::CHANGED_MAX;
use ringmain_server::serve::LoopbackPorts;
use serde_json::Value;

use super::cluster::wait;
use super::copies::{SECRET, assert_denied, mirror_of, readers, start};
use super::failovers::{mirror_as, wait_for_status};
use super::mirror;
use super::mirror_options::reverse;
use super::reused_names::{DEAD_LETTER, create_users};
use super::served::Served;

#[test]
fn the_set_is_listed_with_its_origin_and_is_no_part_of_the_local_acls() {
    let (source, node) = (start(""), Served::start(""));
    node.run(&format!("acl allow --user di --operation read --topic payroll\n{}", mirror_of(&source)));
    let listed = node.run("acl list");
    let origin = |user: &str| listed.lines().find(|line| line.starts_with(user)).unwrap().trim_end();
    assert!(origin("di ").ends_with("local") && origin("cy ").ends_with("mirror m"), "{listed}");
    let listed: Value = serde_json::from_str(&node.run("acl list --user cy --format json")).unwrap();
    assert_eq!(listed["acls"][0]["mirror"], "m");
    node.run("debug bundle --out bundle.tar.gz");
    let mut unpack = Command::new("tar");
    unpack.args(["xzOf", "bundle.tar.gz", "--wildcards", "*/permissions.json"]);
    let bundled = unpack.current_dir(node.files.path()).output().unwrap().stdout;
    let bundled: Value = serde_json::from_slice(&bundled).unwrap();
    assert!(bundled["acls"].as_array().unwrap().contains(&listed["acls"][0]), "{bundled}");
    let exported = node.run("export --only acls");
    assert!(exported.contains("di") && !exported.contains("cy"), "{exported}");
    let refused = node.run_as("root", "acl remove --user cy --operation read --topic *").unwrap_err();
    assert!(refused.contains("source of mirror"), "{refused}");
}

/// Returns which of the applications' requests succeed.
fn rights(node: &Served) -> [bool; 6] {
    std::fs::write(node.files.path().join("records"), "public\n").unwrap();
    [
        ("ann", "topic produce payroll records"),
        ("ann", "topic consume payroll -e"),
        ("bob", "topic consume payroll --group billing -e"),
        ("bob", "topic produce payroll records"),
        ("cy", "topic consume payroll -e"),
        ("di", "topic consume payroll -e"),
    ]
    .map(|(user, line)| node.run_as(user, line).is_ok())
}

#[test]
fn a_failover_and_a_failback_keep_all_rights_but_those_that_the_standby_revokes() {
    // The standby imports all ACLs, or literal ones.
    for (setup, revoked) in [("topic list", "*"), ("topic create own", "payroll")] {
        let flags = "--group-rebalance-delay 0";
        let (east, west) = (start(flags), Served::start(flags));
        east.run(
            "user create di --password-file password
             role add readers bob
             acl allow --role readers --operation read --topic pay --prefix
             acl allow --role readers --operation read --group bill --prefix
             acl allow --user di --operation read --topic *",
        );
        let all = rights(&east);
        assert_eq!(all, [true, false, true, false, true, true]);
        west.run(&format!(
            "{setup}\n{} --topics payroll --users *\nmirror promote dr",
            mirror_as("root", &east)
        ));
        assert_eq!(rights(&west), all, "{setup}");
        for (from, to) in [(&west, &east), (&east, &west)] {
            reverse(from, to, "").unwrap();
            to.run("mirror promote dr");
            assert_eq!(rights(to), all, "{setup}");
        }

        west.run(&format!("acl remove --user cy --operation read --topic {revoked}"));
        reverse(&west, &east, "").unwrap();
        assert_eq!(readers(&east, "payroll"), ["bob"], "{setup}");
        west.run(&format!("acl remove --user di --operation read --topic {revoked}"));
        if revoked == "payroll" {
            // The standby has never had the primary's wildcards, so it has not removed them.
            let refused = east.run_as("root", "mirror promote dr").unwrap_err();
            assert!(refused.contains(r#"User:cy could read topic "payroll", User:di could"#), "{refused}");
            east.run("acl remove --user cy --operation read --topic *\nacl deny --user di --operation read --topic payroll");
        }
        east.run("mirror promote dr");
        assert_eq!(rights(&east), [true, false, true, false, false, false], "{setup}");

        reverse(&east, &west, "").unwrap();
        assert_eq!(readers(&west, "payroll"), ["bob"], "{setup}");
        east.run("role remove readers bob");
        wait(|| readers(&west, "payroll"), Vec::is_empty);
    }
}

#[test]
fn a_deleted_mirror_leaves_its_denials_and_no_grants() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    node.run(&format!(
        "acl allow --user ann --operation read --topic *\nacl allow --user bob --operation read --topic *\n{}",
        mirror_of(&source)
    ));
    assert_eq!(readers(&node, "payroll"), ["bob", "cy"]);
    assert!(node.run("mirror delete m").contains("but not its grants"));
    assert_eq!(readers(&node, "payroll"), ["bob"]);
    node.wait_for_line(&[
        "changed: permissions: added deny User:ann read on topic \"payroll\"",
        "(mirror m)",
    ]);
}

#[test]
fn a_mirror_of_a_mirror_closes_the_topics_whose_denials_it_cannot_see() {
    let (east, west, north) = (start(""), Served::start(""), Served::start(""));
    create_users(&north);
    west.run(&format!("acl allow --user * --operation read --topic *\n{}", mirror_of(&east)));
    north.run(&mirror_of(&west));
    assert_eq!(readers(&north, "payroll"), [""; 0]);
    wait_for_status(&north, "copy them from their origin");
    west.run("mirror promote m");
    north.run(&format!("{}\ntopic open payroll", mirror_of(&west)));
    assert_eq!(readers(&north, "payroll"), ["bob", "cy"]);
}

#[test]
fn the_sources_administrators_get_their_rights_with_the_promotion() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    source.run("acl allow --user ann --operation alter --cluster");
    node.run(&format!("topic create own\n{} --all-acls", mirror_of(&source)));
    node.produce("own", SECRET);
    assert_denied(&node, "ann", "user list");
    assert_eq!(readers(&node, "own"), [""; 0]);
    node.run("mirror promote m");
    node.run_as("ann", "user list").unwrap();
    assert_eq!(readers(&node, "own"), ["ann", "cy"]);
}

#[test]
fn a_planned_promotion_stays_within_the_limit_of_acls() {
    let (source, node) = (Served::start(""), Served::start(""));
    (0..=ACLS_MAX / CHANGED_MAX).for_each(|index| drop(source.run(&format!("topic create feed-{index}"))));
    let members = Vec::from_iter((1..CHANGED_MAX).map(|index| format!("app-{index}"))).join(" ");
    source.run(&format!("role add apps {members}\nacl allow --role apps --operation read --topic *"));
    node.run(&format!("topic create own\n{}", mirror_of(&source)));
    let refused = node.run_as("root", "mirror promote m").unwrap_err();
    assert!(refused.contains("102000 ACLs") && refused.contains("--all-acls"), "{refused}");
    source.produce("feed-0", "still writable");
    node.run(&format!("{} --all-acls\nmirror promote m", mirror_of(&source)));
}

#[test]
fn a_promotion_during_a_held_upgrade_closes_letters_whose_topic_was_promoted_earlier() {
    // A source without logins: until the upgrade is final, a mirror cannot get a password.
    let (files, port) = (super::directory(), LoopbackPorts::reserve(1).unwrap());
    let ((source, client), node) = (mirror::start(files.path(), &port), Served::start("--hold-upgrade"));
    for (topic, settings) in [("payroll", ""), ("dead", "acl.inherit.from=payroll")] {
        super::tier::create(&client, topic, settings);
        mirror::send(&client, topic, SECRET).unwrap();
    }
    create_users(&node);
    node.run(&format!(
        "acl allow --user cy --operation read --topic *
         mirror create m --from kafka://{}
         mirror promote m --topics payroll",
        source.kafka().unwrap()
    ));
    assert_eq!(readers(&node, "dead"), ["cy"]);
    node.run("mirror promote m");
    assert_eq!([readers(&node, "payroll"), readers(&node, "dead")], [vec!["cy"], vec![]]);
    source.stop().unwrap();
}

#[test]
fn a_failback_denies_nobody_a_journal() {
    let (old, new) = (start(""), Served::start(""));
    old.run(&format!("{DEAD_LETTER}\ntopic consume dead -n 1"));
    new.run(&format!("topic create dead.redriven\n{}\nmirror promote dr", mirror_as("root", &old)));
    reverse(&new, &old, "").unwrap();
    old.run("mirror promote dr");
    old.run_as("ann", "topic consume dead.redriven -e").unwrap();
}

#[test]
fn a_user_that_the_standby_deletes_leaves_its_successor_no_right_on_the_old_primary() {
    let (old, new) = (start(""), Served::start(""));
    old.run("topic create hr\nrole add admins cy\nacl allow --role admins --operation alter --cluster");
    old.run("acl allow --user bob --operation read --topic hr");
    old.produce("hr", SECRET);
    new.run(&format!("topic create own\n{} --topics payroll --users ann,bob,cy", mirror_as("root", &old)));
    new.run("mirror promote dr\nuser password ann --password-file password");
    new.run("user delete cy\nuser create cy --password-file password");
    reverse(&new, &old, "").unwrap();
    assert_eq!(readers(&old, "hr"), ["ann", "bob"]);

    new.run("user delete bob");
    wait(|| old.run("user list"), |users| !users.contains("bob"));
    new.run("user create bob --password-file password");
    wait(|| old.run("user list"), |users| users.contains("bob"));
    old.run("mirror promote dr");
    assert_eq!(readers(&old, "hr"), ["ann"]);
    assert_denied(&old, "cy", "user create boss --super --password-file password");
}

#[test]
fn roles_of_the_same_name_keep_their_members_rights_in_a_failover_and_a_failback() {
    let (old, new) = (start(""), Served::start(""));
    create_users(&new);
    old.run(
        "role add ops bob
         acl allow --role ops --operation read --topic payroll
         role add temps ann
         acl deny --role temps --operation read --topic payroll",
    );
    new.run(&format!("role add ops olga\nrole add temps cy\n{}", mirror_as("root", &old)));
    let refused = new.run_as("root", "mirror promote dr").unwrap_err();
    assert!(refused.contains("Role:temps") && refused.contains("another name"), "{refused}");
    new.run("role remove temps cy\nmirror promote dr");
    assert_eq!(readers(&new, "payroll"), ["bob", "cy"]);
    assert!(!reverse(&new, &old, "").unwrap().contains("refused"));
    old.run("mirror promote dr");
    assert_eq!(readers(&old, "payroll"), ["bob", "cy"]);
}

#[test]
fn a_reversal_names_the_grants_that_would_open_a_topic_of_the_standby() {
    let (old, new) = (start(""), Served::start(""));
    new.run(&format!("topic create own\n{}\nmirror promote dr", mirror_as("root", &old)));
    let report = reverse(&new, &old, "").unwrap();
    assert!(
        report.contains("failback would be refused") && report.contains(r#"cy could read topic "own""#),
        "{report}"
    );
}

#[test]
fn a_copy_that_is_opened_on_both_clusters_stays_open_in_a_failover() {
    let (source, node) = (start(""), Served::start(""));
    create_users(&node);
    source.run("topic create archive --config acl.inherit.from=payroll");
    source.produce("archive", SECRET);
    let create = mirror_of(&source);
    node.run(&create);
    assert_eq!(readers(&node, "archive"), ["cy"]);
    source.run("topic delete payroll");
    node.run(&format!("{create}\ntopic delete payroll"));
    source.run("topic open archive");
    node.run(&create);
    assert_eq!(readers(&node, "archive"), [""; 0]);
    node.run("topic open archive\nmirror promote m");
    assert_eq!(readers(&node, "archive"), ["ann", "cy"]);
}

#[test]
fn a_promotion_says_that_it_waits_for_a_topic_which_is_closed_at_the_source() {
    let (source, node) = (start(""), Served::start(""));
    source.run(
        "topic create archive
         acl allow --user ann --operation describe,describe-configs --cluster",
    );
    node.run(&format!("{} --topics archive", mirror_as("ann", &source)));
    source.run("topic alter archive --set acl.closed=true");
    wait_for_status(&node, "`ringmain topic open` there");
    let waited = node.run_as("root", "mirror promote dr --timeout 2").unwrap_err();
    assert!(waited.contains("`ringmain topic open` there"), "{waited}");
}
