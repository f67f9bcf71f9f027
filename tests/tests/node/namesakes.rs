//! Mirrors whose ACLs meet records that are not from their source.

use super::cluster::wait;
use super::copies::{assert_denied, mirror_of, readers, start};
use super::failovers::mirror_as;
use super::mirror_options::reverse;
use super::served::Served;

const REJECT: &str = "group configure billing --dead-letter-topic copy.dead\ntopic consume payroll --queue billing -n 1 --ack reject";

#[test]
fn a_right_on_a_local_namesake_of_their_topic_does_not_open_mirrored_dead_letters() {
    let (source, node) = (start(""), start(""));
    source.run(REJECT);
    assert_eq!(readers(&source, "copy.dead"), ["cy"]);
    node.run(&format!(
        "acl allow --user bob --operation read --topic payroll\n{} --topics copy.dead",
        mirror_of(&source)
    ));
    assert_eq!(readers(&node, "copy.dead"), ["cy"]);
    node.wait_for_line(&["topic \"copy.dead\" created with acl.inherit.from", "(mirror m)"]);
    let report = node.run_skipping("group redrive billing --dead-letter-topic copy.dead --topic payroll");
    assert!(report.contains("sent 0") && report.contains("another topic named payroll"), "{report}");
}

#[test]
fn a_failback_does_not_open_later_dead_letters_to_the_readers_of_a_namesake() {
    let (source, node) = (start(""), start(""));
    node.run(&format!(
        "acl allow --user bob --operation read --topic payroll\n{} --topics copy.dead\nmirror promote dr",
        mirror_as("root", &source)
    ));
    reverse(&node, &source, "").unwrap();
    source.run("mirror promote dr");
    reverse(&source, &node, "").unwrap();
    source.run(REJECT);
    assert_eq!(readers(&node, "copy.dead"), ["cy"]);
}

#[test]
fn a_mirrored_topic_does_not_open_the_copies_of_an_earlier_one_with_its_name() {
    let (source, node) = (start(""), start(""));
    source.run("acl allow --user bob --operation read --topic payroll");
    node.run(REJECT);
    assert_eq!(readers(&node, "copy.dead"), ["cy"]);
    node.run(&format!("topic delete payroll\n{} --topics payroll", mirror_of(&source)));
    assert_eq!(readers(&node, "payroll"), ["bob", "cy"]);
    node.run("topic undelete payroll --as copy.old");
    assert_eq!([readers(&node, "copy.dead"), readers(&node, "copy.old")], [[""; 0]; 2]);
}

#[test]
fn a_mirror_of_all_topics_opens_no_others() {
    let (source, node) = (Served::start(""), start(""));
    node.run("acl allow --role ops --operation read --topic payroll");
    source.run(
        "topic create paid
         user create bob --password-file password
         role add ops bob
         acl allow --user * --operation read --topic pa --prefix
         acl allow --user bob --operation read --topic pay --prefix",
    );
    source.produce("paid", "salary");
    let planned = node.run(&format!("{} --dry-run", mirror_of(&source)));
    assert!(planned.contains("would keep the source's 3 ACLs"), "{planned}");
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "paid"), ["ann", "bob", "cy"]);
    node.run(&format!("{}\nuser create di --password-file password", mirror_of(&source)));
    assert_eq!(readers(&node, "payroll"), ["cy"]);
    assert!(node.run_as("di", "topic consume payroll -e").is_err());
}

#[test]
fn an_application_that_has_moved_can_read_the_topics_that_it_creates() {
    let (source, node) = (start(""), Served::start(""));
    node.run(&format!("user create bob --password-file password\n{}", mirror_of(&source)));
    assert_denied(&node, "bob", "topic create copy.state");
    node.run("mirror promote m");
    node.run_as("bob", "topic create copy.state").unwrap();
    node.produce("copy.state", "salary");
    assert_eq!(readers(&node, "copy.state"), ["bob"]);
}

#[test]
fn the_acls_of_one_source_open_no_topic_of_another() {
    let (first, second, node) = (Served::start(""), start(""), Served::start(""));
    first.run("topic create feed\nacl allow --user bob --operation read --topic *");
    node.run(&format!("user create bob --password-file password\n{}", mirror_of(&first)));
    let create = format!("{} --prefix b.", mirror_of(&second).replace(" m ", " b "));
    node.run(&create);
    assert_eq!(readers(&node, "b.payroll"), [""; 0]);
}

#[test]
fn a_copy_that_is_hidden_stays_so_in_the_trash() {
    let node = start("");
    node.run(&format!("acl deny --user cy --operation all --topic payroll\n{REJECT}"));
    assert_eq!(readers(&node, "copy.dead"), [""; 0]);
    node.run("topic delete copy.dead");
    let sees = |user| node.run_as(user, "topic list --deleted").unwrap().contains("copy.dead");
    assert_eq!([sees("bob"), sees("cy")], [true, false]);
}

#[test]
fn a_revoked_right_is_a_refusal_over_http() {
    let node = start("");
    // cy:pencil
    let status = || {
        node.http()
            .send("GET", "/v1/topics/payroll/messages", &[("authorization", "Basic Y3k6cGVuY2ls")], b"")
            .status
    };
    assert_eq!(status(), 200);
    node.run("acl remove --user cy --operation read --topic *");
    wait(status, |status| *status == 403);
}

#[test]
fn a_topic_that_is_created_later_does_not_open_mirrored_dead_letters() {
    let (source, node) = (start(""), Served::start(""));
    source.run(REJECT);
    node.run(&format!("user create bob --password-file password\n{} --topics copy.dead", mirror_of(&source)));
    assert_eq!(readers(&node, "copy.dead"), [""; 0]);
    node.run("mirror promote m --force\ntopic create payroll\nacl allow --user bob --operation read --topic payroll");
    assert_eq!(readers(&node, "copy.dead"), [""; 0]);
}

#[test]
fn a_role_or_a_user_of_one_source_gets_no_rights_that_are_meant_for_a_namesake() {
    let (first, second, node) = (Served::start(""), start(""), Served::start(""));
    first.run("topic create feed\nuser create cy --password-file password\nuser create di --password-file password\nrole add ops di");
    node.run(&format!("acl allow --role ops --operation alter --cluster\n{} --users *", mirror_of(&first)));
    wait(|| node.run("user list"), |users| users.contains("cy") && users.contains("di"));
    assert!(node.run_as("di", "user create boss --super --password-file password").is_err());
    let create = format!("{} --prefix b.", mirror_of(&second).replace(" m ", " b "));
    assert!(node.run_as("root", &create).unwrap_err().contains("spell out every name"));
    node.run(&format!("{} --users di\n{create}\nmirror promote m", mirror_of(&first)));
    assert_eq!(readers(&node, "b.payroll"), [""; 0]);
    assert_denied(&node, "di", "user create boss --super --password-file password");
}

#[test]
fn a_wildcard_of_the_source_does_not_stand_in_for_a_revoked_right() {
    let (source, node) = (Served::start(""), start(""));
    source.run("acl allow --user cy --operation read --topic pay --prefix");
    node.run(&format!("{0}\nacl remove --user cy --operation read --topic *\n{0}", mirror_of(&source)));
    assert_eq!(readers(&node, "payroll"), [""; 0]);
}

#[test]
fn a_copy_keeps_what_it_has_inherited_through_a_topic_that_is_deleted() {
    for flags in ["", " --now"] {
        let node = start("");
        node.run(&format!("{REJECT}\nacl deny --user cy --operation read --topic secret"));
        assert_eq!(readers(&node, "copy.dead"), ["cy"]);
        node.run(&format!("topic alter payroll --set acl.inherit.from=secret\ntopic delete payroll{flags}"));
        assert_eq!(readers(&node, "copy.dead"), [""; 0]);
    }
}

#[test]
fn a_revocation_reaches_a_topic_that_the_source_has_deleted_but_not_a_promoted_one() {
    let (source, node) = (start(""), Served::start(""));
    source.run("topic create moved");
    source.produce("moved", "salary");
    node.run(&format!(
        "user create cy --password-file password\n{} --topics payroll,moved",
        mirror_of(&source)
    ));
    assert_eq!([readers(&node, "payroll"), readers(&node, "moved")], [["cy"]; 2]);
    node.run("mirror promote m --topics moved");
    source.run("topic delete payroll\nacl remove --user cy --operation read --topic *");
    wait(|| readers(&node, "payroll"), Vec::is_empty);
    assert_eq!(readers(&node, "moved"), ["cy"]);
}

#[test]
fn a_mirror_of_all_topics_lets_nobody_change_or_delete_an_earlier_topic() {
    let (source, node) = (start(""), Served::start(""));
    node.run(&format!("user create ann --password-file password\ntopic create own\n{}", mirror_of(&source)));
    std::fs::write(node.files.path().join("records"), "forged\n").unwrap();
    for line in
        ["topic produce own records", "topic alter own --set retention.ms=1", "topic delete own --now"]
    {
        assert_denied(&node, "ann", line);
    }
}

#[test]
fn a_mirror_says_that_its_acls_protect_nothing_unless_they_are_enforced() {
    let (source, node) = (start(""), Served::start(""));
    let warns = || node.run(&format!("{} --dry-run", mirror_of(&source))).contains("does not enforce ACLs");
    assert!(!warns());
    node.run("acl trial on");
    assert!(warns());
}

#[test]
fn a_mirror_of_some_topics_replaces_no_quota_of_this_cluster_and_copies_no_default() {
    let (source, node) = (start(""), Served::start(""));
    source.run("quota set --user * --produce 1KiB\nquota set --user ann --produce 1KiB\nquota set --user bob --produce 2KiB");
    node.run("quota set --user ann --produce 10MiB");
    let created = node.run(&format!("{} --topics payroll", mirror_of(&source)));
    let quotas = node.run("quota list --format json");
    assert!(quotas.contains("10485760") && quotas.contains("2048") && !quotas.contains("1024"), "{quotas}");
    assert!(created.contains("these quotas are not copied"), "{created}");
}

#[test]
fn a_queue_of_this_cluster_keeps_its_settings() {
    let (source, node) = (Served::start(""), start(""));
    source.run("topic create jobs\ngroup configure billing --dead-letter-topic jobs.dead --set share.delivery.count.limit=9");
    node.run(REJECT);
    let settings = node.run("group configure billing");
    assert!(node.run(&mirror_of(&source)).contains("\"billing\" is a queue of this cluster's own topics"));
    assert_eq!(node.run("group configure billing"), settings);
}

#[test]
fn a_restored_cluster_applies_the_set_to_the_mirrored_topics_only() {
    let (source, bucket) = (Served::start(""), super::directory());
    let url = format!("file://{}", bucket.path().display());
    let node = start(&format!("--tier {url}"));
    source.run("topic create feed\nacl allow --user bob --operation read --topic *\nacl deny --user ann --operation read --topic *");
    source.produce("feed", "salary");
    node.run(&format!("{}\ntopic consume feed -n 1", mirror_of(&source)));
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    let restored = Served::start(&format!("--restore {url}"));
    assert_eq!([readers(&restored, "payroll"), readers(&restored, "feed")], [vec!["cy"], vec!["bob", "cy"]]);
}

#[test]
fn a_mirror_that_is_created_again_follows_the_revocations_in_between() {
    let (source, node) = (start(""), Served::start(""));
    let create = format!("{} --topics payroll", mirror_of(&source));
    node.run(&format!(
        "user create bob --password-file password\nuser create cy --password-file password\n{create}"
    ));
    assert_eq!(readers(&node, "payroll"), ["cy"]);
    node.run("mirror delete m\ntopic delete payroll --now\nacl allow --user bob --operation read --topic pay --prefix");
    source.run("acl remove --user cy --operation read --topic *");
    node.run(&create);
    assert_eq!(readers(&node, "payroll"), ["bob"]);
}

#[test]
fn a_mirrored_topic_that_is_undeleted_here_is_closed() {
    let (source, node) = (start(""), Served::start(""));
    super::reused_names::create_users(&node);
    node.run(&format!("acl allow --user * --operation read --topic *\n{}", mirror_of(&source)));
    assert_eq!(readers(&node, "payroll"), ["bob", "cy"]);
    node.run(&format!("{} --topics none\ntopic delete payroll\ntopic undelete payroll", mirror_of(&source)));
    assert_eq!(readers(&node, "payroll"), [""; 0]);
}

#[test]
fn a_mirror_of_all_topics_does_not_open_the_prefixed_copies_of_the_same_source() {
    let (source, node) = (start(""), Served::start(""));
    super::reused_names::create_users(&node);
    source.run("acl allow --user bob --operation read --topic east. --prefix");
    node.run(&format!("{} --prefix east.\n{}", mirror_as("root", &source), mirror_of(&source)));
    assert_eq!([readers(&node, "east.payroll"), readers(&node, "payroll")], [["cy"]; 2]);
}

#[test]
fn a_role_of_the_old_primary_reads_neither_a_topic_that_it_has_lost_nor_a_new_one() {
    let (old, new) = (start(""), Served::start(""));
    old.run("topic create logs\nrole add staff bob\nacl allow --role staff --operation read --topic *");
    new.run(&format!(
        "topic create private\n{} --exclude-topics tmp\nmirror promote dr",
        mirror_as("root", &old)
    ));
    new.run("acl remove --role staff --operation read --topic payroll\nacl remove --user bob --operation read --topic payroll");
    ["private", "logs"].iter().for_each(|topic| new.produce(topic, "salary"));
    reverse(&new, &old, "").unwrap();
    let reads = || ["payroll", "private", "logs"].map(|topic| readers(&old, topic).contains(&"bob"));
    assert_eq!(reads(), [false, false, true]);
    assert!(old.run_as("root", "mirror promote dr").unwrap_err().contains("Role:staff could read topic"));
    old.run(
        "acl deny --role staff --operation read --topic payroll
         acl deny --role staff --operation read --topic private
         acl deny --user ann --operation all --topic private
         acl deny --user cy --operation read --topic private
         mirror promote dr",
    );
    assert_eq!(reads(), [false, false, true]);
}

#[test]
fn a_purged_topic_of_this_cluster_is_not_opened_by_a_mirrors_wildcard() {
    let (source, bucket) = (Served::start(""), super::directory());
    let node = start(&format!("--tier file://{}", bucket.path().display()));
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    source.run("acl allow --role staff --operation read --topic *");
    node.run(&format!("topic delete payroll --now\n{}", mirror_of(&source)));
    source.run("acl allow --user bob --operation read --topic *");
    node.run(&format!("{}\nbackup restore payroll --as payroll", mirror_of(&source)));
    assert_eq!(readers(&node, "payroll"), [""; 0]);
    node.run("topic open payroll");
    assert_eq!(readers(&node, "payroll"), ["cy"]);
}
