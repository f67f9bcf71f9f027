//! Tests all that copies records or changes rights.

use ringmain_access::tokens::testing::Signer;
use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, Login};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic};
use serde_json::json;

use super::cluster::wait;
use super::providers::{flags_for, log_in};
use super::served::Served;
use super::tokens::seconds;
use super::{directory, exchange};

pub(super) const SECRET: &str = "salary";
const KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

/// Starts a node with the topic `payroll`. `ann` may do everything with all other topics and all groups, `bob` only with topics that
/// begin with `copy`, and `cy` may read all topics.
pub(super) fn start(flags: &str) -> Served {
    let node = Served::start(flags);
    node.run(
        "user create ann --password-file password
         user create bob --password-file password
         user create cy --password-file password
         topic create payroll
         acl allow --user ann --operation all --topic *
         acl allow --user ann --operation all --group *
         acl deny --user ann --operation read --topic payroll
         acl allow --user bob --operation all --topic copy --prefix
         acl allow --user cy --operation read --topic *",
    );
    node.produce("payroll", SECRET);
    node
}

pub(super) fn readers(node: &Served, topic: &str) -> Vec<&'static str> {
    let read = |user| node.run_as(user, &format!("topic consume {topic} -e"));
    wait(|| read("root"), |read| read.as_ref().is_ok_and(|records| records.contains(SECRET))).unwrap();
    ["ann", "bob", "cy"]
        .into_iter()
        .filter(|user| read(user).is_ok_and(|records| records.contains(SECRET)))
        .collect()
}

pub(super) fn assert_denied(node: &Served, user: &str, line: &str) {
    let error = node.run_as(user, line).unwrap_err();
    assert!(error.contains("not permitted"), "{line}: {error}");
}

pub(super) fn mirror_of(source: &Served) -> String {
    format!(
        "mirror create m --from kafka://{} --source-user root --source-password-file password",
        source.address("kafka")
    )
}

#[test]
fn restored_topics_inherit_from_their_original_and_renamed_ones_are_closed() {
    let bucket = directory();
    let tier = format!("file://{}", bucket.path().display());
    let node = start(&format!("--tier {tier}"));
    assert_denied(&node, "ann", "backup now");
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    assert_denied(&node, "ann", "backup restore payroll --as copy-1");
    node.run("backup restore payroll --as copy-1");
    assert_eq!(readers(&node, "copy-1"), ["cy"]);
    node.wait_for_line(&["refused", "user=\"ann\"", "name=\"payroll\""]);
    assert!(node.run_as("bob", "topic consume copy-1 -e").unwrap_err().contains("acl.inherit.from"));
    node.run("topic delete payroll");
    assert_denied(&node, "ann", "topic undelete payroll --as copy-2");
    node.run("topic undelete payroll --as copy-2\ntopic delete copy-2\ntopic undelete copy-2 --as copy-3\nbackup now");
    assert_eq!([readers(&node, "copy-1"), readers(&node, "copy-3")], [[""; 0]; 2]);
    node.wait_for_line(&["changed:", "undeleted as \"copy-3\"", "user=\"root\""]);

    let restored = Served::start(&format!("--restore {tier}"));
    assert_eq!(readers(&restored, "copy-3"), [""; 0]);
    restored.wait_for_line(&["changed: 4 users and 5 ACLs restored", "user=\"(restore)\""]);
    restored.wait_for_line(&["changed: restored: user \"root\", who may do everything"]);
    restored.wait_for_line(&["changed: restored:", "ann", "payroll"]);

    assert_denied(&node, "ann", "topic alter copy-1 --unset acl.inherit.from");
    assert_denied(&node, "ann", "topic alter copy-1 --set acl.inherit.from=other");
    let reset = node.run_as("root", "topic alter copy-1 --unset acl.inherit.from").unwrap_err();
    assert!(reset.contains("set it to an empty value"), "{reset}");
    node.run("topic alter copy-1 --set acl.inherit.from=");
    assert!(!node.run("topic describe copy-1").contains("acl.inherit.from"));
    assert_eq!(readers(&node, "copy-1"), ["ann", "bob", "cy"]);
    node.run("acl allow --user ann --operation alter-configs --cluster");
    assert_denied(&node, "ann", "cluster config set security.acl_inheritance off");
    node.run("cluster config set security.acl_inheritance off");
    assert_eq!(readers(&node, "copy-3"), ["ann", "bob", "cy"]);
}

#[test]
fn a_copy_that_its_original_hides_cannot_be_changed_deleted_or_purged() {
    let node = start("");
    node.run(
        "acl deny --user ann --operation describe --topic payroll
         acl deny --user bob --operation delete --topic payroll
         topic delete payroll
         topic undelete payroll --as copy",
    );
    for line in ["delete copy", "alter copy --set retention.ms=1", "add-partitions copy --partitions 9"] {
        assert_denied(&node, "ann", &format!("topic {line}"));
    }
    // Producers fail before they write, when they look for the leader.
    node.run("topic alter copy --set errors.deadletterqueue.group.enable=true");
    assert_denied(&node, "ann", "group configure own --set errors.deadletterqueue.topic.name=copy");
    assert_eq!(readers(&node, "copy"), [""; 0]);

    let [ann, bob] = ["ann", "bob"].map(|user| {
        let address = node.address("native").to_string();
        Client::connect_with(&address, ClientConfig::default(), Login::new(user, "pencil")).unwrap()
    });
    // A denial that guards only the original against deletion must not leave its copies behind.
    let id = bob.delete_topic("copy").unwrap();
    let refusal = ann.purge_topic(id).unwrap_err().to_string();
    assert!(refusal.contains("not permitted") && !refusal.contains("payroll"), "{refusal}");
    assert!(refusal.contains("acl.inherit.from") && !refusal.contains("acl allow"), "{refusal}");
    node.wait_for_line(&["refused", "user=\"ann\"", "purge_topic"]);
    assert_eq!(bob.list_deleted_topics().unwrap().len(), 1);
    bob.purge_topic(id).unwrap();
    assert_eq!(bob.list_deleted_topics().unwrap(), []);
}

#[test]
fn dead_letters_are_written_and_read_only_with_the_rights_for_both_topics() {
    let node = start("");
    node.run("topic create other.dead --config errors.deadletterqueue.group.enable=true\nacl deny --user ann --operation write --topic other.dead");
    assert_denied(&node, "ann", "group configure own --set errors.deadletterqueue.topic.name=other.dead");
    // The queue reads nothing yet, so its topics cannot be checked now.
    node.run_as("ann", "group configure billing --dead-letter-topic copy.dead").unwrap();
    node.run("topic consume payroll --queue billing -n 1 --ack reject");
    assert_eq!(readers(&node, "copy.dead"), ["cy"]);
    node.wait_for_line(&["changed: topic \"copy.dead\" inherits the ACLs of \"payroll\""]);
    assert_denied(&node, "ann", "group redrive billing");

    node.run("group configure review --dead-letter-topic copy.again\ntopic consume copy.dead --queue review -n 1 --ack reject");
    assert_eq!(readers(&node, "copy.again"), ["cy"], "the letters of letters");
    node.wait_for_line(&["changed: topic \"copy.again\" inherits the ACLs of \"payroll,copy.dead\""]);
}

#[test]
fn redrive_sends_no_letter_to_a_topic_that_lacks_the_protection_of_its_record() {
    let keys = directory();
    std::fs::write(keys.path().join("key"), KEY).unwrap();
    let node = start(&format!("--master-key-file {}", keys.path().join("key").display()));
    node.run("topic create cards --config encryption=on\ntopic create dead --config encryption=on");
    node.produce("cards", SECRET);
    // Otherwise the new `cards` would have a reader that the other letters' topic lacks.
    node.run("acl deny --user ann --operation read --topic cards");
    node.run(
        "topic create copy --config acl.inherit.from=payroll\ngroup configure jobs --dead-letter-topic dead",
    );
    node.produce("copy", SECRET);
    for (topic, setting) in [("copy", "acl.inherit.from=payroll"), ("cards", "encryption=on")] {
        node.run(&format!("topic consume {topic} --queue jobs -n 1 --ack reject"));
        let redrive = format!("group redrive jobs --topic {topic}");
        wait(|| node.run(&format!("{redrive} --dry-run")), |report| report.contains("would send 1"));
        node.run(&format!("topic delete {topic}\ntopic create {topic}"));
        let report = node.run_skipping(&redrive);
        assert!(report.contains("sent 0") && report.contains(setting), "{report}");
        node.run(&format!("topic delete {topic}\ntopic create {topic} --config {setting}"));
        assert!(node.run_skipping(&redrive).contains("with other ACLs"));
        let report = node.run(&format!("topic open dead\n{redrive}"));
        assert!(report.contains("sent 1"), "{report}");
    }
    let described =
        node.run("topic delete dead\ngroup configure idle --dead-letter-topic dead\ntopic describe dead");
    assert!(described.contains("encryption=on"), "{described}");
    node.wait_for_line(&["topic \"copy\" created", "acl.inherit.from=\"payroll\""]);
    assert_eq!(readers(&node, "copy"), ["cy"]);
}

#[test]
fn letters_that_do_not_state_their_protection_are_redriven_with_that_of_their_dead_letter_topic() {
    let keys = directory();
    std::fs::write(keys.path().join("key"), KEY).unwrap();
    let node = start(&format!("--master-key-file {}", keys.path().join("key").display()));
    node.run("topic create dead --config encryption=on --config acl.inherit.from=jobs,payroll");
    node.run("group configure q --dead-letter-topic dead");
    let fields = [
        ("topic", "jobs"),
        ("partition", "0"),
        ("offset", "0"),
        ("group", "q"),
        ("delivery.count", "1"),
        ("message", "failed"),
    ];
    let headers = serde_json::Map::from_iter(
        fields.map(|(name, value)| (format!("__dlq.errors.{name}"), value.into())),
    );
    node.post("dead", &json!({ "value": SECRET, "headers": headers }));
    for (settings, lacking) in
        [("", "encryption=on"), (" --config encryption=on", "acl.inherit.from=payroll")]
    {
        node.run(&format!("topic create jobs{settings}"));
        let report = node.run_skipping("group redrive q --topic jobs");
        node.run("topic delete jobs");
        assert!(report.contains("sent 0") && report.contains(&format!("may have had {lacking}")), "{report}");
    }
    node.run("topic create renamed --config encryption=on --config acl.inherit.from=jobs,payroll");
    node.run("topic alter dead --set acl.inherit.from=jobs,payroll,renamed");
    assert!(node.run_skipping("group redrive q --topic renamed").contains("with other ACLs"));
    let report = node.run("group redrive q --topic renamed --unprotected");
    assert!(report.contains("sent 1"), "{report}");
}

#[test]
fn a_drill_shows_no_records_that_their_topic_denies() {
    let (source, node) = (start(""), Served::start(""));
    node.run(&format!("user create ann --password-file password\n{}", mirror_of(&source)));
    assert_denied(&node, "ann", "dr drill m");
    let script = format!(
        "for user in ann root; do RINGMAIN_USER=$user bash -c 'exec -a ringmain \"$@\"' - {} topic consume ${{RINGMAIN_DRILL_PREFIX}}payroll -e >$user; done",
        super::PROGRAM
    );
    std::fs::write(node.files.path().join("switch"), script).unwrap();
    let seen = |user| std::fs::read_to_string(node.files.path().join(user)).unwrap_or_default();
    // A drill is refused until the mirror is current.
    let mut drill = node.command("dr drill m --sample 200ms --on-switch");
    drill.arg("sh switch").envs([("RINGMAIN_USER", "root"), ("RINGMAIN_PASSWORD_FILE", "password")]);
    wait(|| drill.output().unwrap(), |_| seen("root").contains(SECRET));
    assert_eq!(seen("ann"), "");
}

#[test]
fn a_mirror_of_one_topic_grants_rights_only_on_that_and_audits_them() {
    let (source, node) = (start(""), Served::start(""));
    source.run("topic create feed\nacl allow --user ann --operation alter --cluster\nacl allow --user ann --operation read --topic feed");
    source.produce("feed", SECRET);
    source.run("topic consume feed --group readers -n 1\nquota set --user ann --produce 1MB");
    node.run("user create ann --password-file password\ntopic create own");
    node.produce("own", SECRET);
    let create = format!("{} --topics feed", mirror_of(&source));
    assert_denied(&node, "ann", &create);
    node.run(&create);
    assert_eq!((readers(&node, "feed"), readers(&node, "own")), (vec!["ann"], vec![]));
    assert_denied(&node, "ann", "user create extra --super --password-file password");
    node.wait_for_line(&[
        "changed: permissions of mirror \"m\": added allow User:ann all on each topic",
        "user=\"(mirror m)\"",
    ]);
    node.wait_for_line(&["changed: quotas of user \"ann\"", "user=\"(mirror m)\""]);

    source.run("acl remove --user ann --operation read --topic feed\nacl remove --user ann --operation all --topic *");
    node.wait_for_line(&["removed allow User:ann all on each topic", "user=\"(mirror m)\""]);
    wait(|| readers(&node, "feed"), Vec::is_empty);
    node.run("mirror promote m");
    assert_denied(&node, "ann", "user list");
}

#[test]
fn mirrored_dead_letters_arrive_after_what_protects_them() {
    let (source, node) = (start(""), Served::start(""));
    source.run("group configure billing --dead-letter-topic copy.dead");
    node.run(&format!("user create ann --password-file password\nuser create cy --password-file password\nacl allow --user * --operation read --topic *\n{} --topics copy.dead", mirror_of(&source)));
    source.run("topic consume payroll --queue billing -n 1 --ack reject");
    assert_eq!(readers(&node, "copy.dead"), ["cy"]);
    node.wait_for_line(&["changed: settings of topic \"copy.dead\": acl.inherit.from", "(mirror m)"]);
}

#[test]
fn no_record_is_mirrored_without_its_acls() {
    let (source, node) = (start(""), Served::start(""));
    source.run("topic create feed\nacl allow --user cy --operation describe-configs --topic *");
    node.run("acl allow --user ann --operation read --topic pay --prefix");
    let created = node.run_as("root", &mirror_of(&source).replace("root", "cy")).unwrap_err();
    assert!(created.contains("ACLs are not copied"), "{created}");
    super::failovers::wait_for_status(&node, "its records wait until");
    assert!(!node.run("topic consume payroll -e").contains(SECRET));
}

#[test]
fn a_reversal_keeps_the_acls_beyond_its_topics_and_follows_revocations() {
    let (old, new) = (start(""), Served::start(""));
    old.run("topic create feed\nacl allow --user bob --operation read --topic feed");
    new.run(&format!("topic create own\n{} --topics feed\nmirror promote m --force", mirror_of(&old)));
    let before = old.run("acl list");
    let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
    new.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
    let after = old.run("acl list");
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        before.lines().all(|line| after.lines().any(|kept| words(kept).starts_with(&words(line)))),
        "{before}{after}"
    );
    new.run("acl remove --user bob --operation read --topic feed");
    old.wait_for_line(&["changed: permissions: removed allow User:bob read on topic \"feed\""]);

    let route = format!("--to {} --from kafka://{}", new.address("native"), old.address("kafka"));
    old.run(&format!("mirror promote m --force\nmirror reverse m {route} --source-user root --source-password-file password"));
    let listed = new.run("acl list");
    assert!(listed.lines().any(|line| line.starts_with("cy ") && line.contains("feed")), "{listed}");
}

#[test]
fn a_new_pattern_keeps_the_denials_that_protect_earlier_copies() {
    let (source, node) = (start(""), Served::start(""));
    source.run("topic create feed\ngroup configure billing --dead-letter-topic dead\ntopic consume payroll --queue billing -n 1 --ack reject");
    assert_eq!(readers(&source, "dead"), ["cy"]);
    node.run("user create ann --password-file password\nacl allow --user ann --operation read --topic *");
    node.run(&format!("{} --topics dead,feed\nmirror promote m --topics dead", mirror_of(&source)));
    let created = node.run(&format!("{} --topics feed", mirror_of(&source)));
    assert!(readers(&node, "dead").is_empty() && !created.contains("remove those"), "{created}");
}

#[test]
fn a_mirror_of_all_topics_keeps_roles_of_the_same_name_apart() {
    let (source, node) = (start(""), Served::start(""));
    source.run("role add ops bob\nacl allow --role ops --operation read --topic payroll");
    node.run(
        "user create ann --password-file password
         user create bob --password-file password
         topic create own
         role add ops eve
         user create eve --password-file password
         acl allow --role ops --operation read --topic own",
    );
    node.run(&mirror_of(&source));
    assert_eq!(readers(&node, "payroll"), ["bob"]);
    node.run_as("eve", "topic consume payroll -e").unwrap_err();
    node.run_as("bob", "topic consume own -e").unwrap_err();
}

#[test]
fn a_grant_that_only_the_old_primary_has_ends_with_the_reversal() {
    let (old, new) = (Served::start(""), Served::start(""));
    old.run("topic create orders");
    new.run(&format!("{}\nmirror promote m --force", mirror_of(&old)));
    new.produce("orders", SECRET);
    old.run("user create former --password-file password\nacl allow --user former --operation read --topic orders");
    let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
    new.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
    // Reading an empty topic to its end takes no fetch.
    wait(|| old.run("topic consume orders -e"), |it| it.contains(SECRET));
    old.run_as("former", "topic consume orders -e").unwrap_err();
    assert!(old.run_as("root", "mirror promote m").unwrap_err().contains("User:former could read topic"));
    assert!(old.run("mirror promote m --force").contains("deny User:former read on topic \"orders\""));
    old.run_as("former", "topic consume orders -e").unwrap_err();
}

#[test]
fn a_reversal_opens_neither_the_old_primarys_copies_nor_its_trash() {
    let (old, new) = (Served::start(""), Served::start(""));
    old.run("topic create feed\nacl allow --user ann --operation read --topic *");
    new.run(&format!(
        "{}\nmirror promote m --force\nacl allow --user bob --operation read --topic copy --prefix",
        mirror_of(&old)
    ));
    old.run("user create ann --password-file password\nuser create bob --password-file password");
    for topic in ["hr", "payroll", "copy-own"] {
        old.run(&format!("topic create {topic}\nacl deny --user ann --operation read --topic {topic}"));
        old.produce(topic, SECRET);
    }
    old.run("topic delete hr\ntopic delete payroll\ntopic undelete payroll --as renamed");
    let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
    new.run(&format!("mirror reverse m {route} --source-user root --source-password-file password"));
    old.run("topic undelete hr");
    assert_eq!(["hr", "renamed", "copy-own"].map(|topic| readers(&old, topic).len()), [0; 3]);
}

#[test]
fn redrive_sends_no_letter_of_a_prefixed_mirror_to_a_namesake_of_its_topic() {
    let (source, node) = (start(""), Served::start(""));
    source.run("group configure billing --dead-letter-topic dead\ntopic consume payroll --queue billing -n 1 --ack reject");
    assert_eq!(readers(&source, "dead"), ["cy"]);
    node.run(&format!("topic create payroll\n{} --prefix east.", mirror_of(&source)));
    assert_eq!(readers(&node, "east.dead"), [""; 0]);
    let report = node.run_skipping("group redrive billing --dead-letter-topic east.dead --topic payroll");
    assert!(report.contains("sent 0") && report.contains("east.payroll"), "{report}");
}

#[test]
fn a_topic_that_is_auto_created_in_place_of_a_copy_is_closed() {
    let (signer, keys) = (Signer::new("one"), directory());
    let mut node = start(&flags_for(&signer, keys.path()));
    node.run(
        "topic create copy.trashed --config acl.inherit.from=payroll
         topic create copy.purged --config acl.inherit.from=payroll
         topic create copy.plain
         topic delete copy.trashed
         topic delete copy.purged --now
         topic delete copy.plain --now",
    );
    node.restart(&flags_for(&signer, keys.path()));
    let mut connection = log_in(&node, &signer.token("ann", &[], seconds() + 600));
    let names = ["copy.trashed", "copy.purged", "copy.plain"];
    let topics =
        Some(names.map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() }).into());
    exchange(
        &mut connection,
        9,
        &MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() },
    );
    for name in names {
        node.produce(name, SECRET);
    }
    assert_eq!(names.map(|name| readers(&node, name).len()), [0, 0, 3]);
}

#[test]
fn closed_schedules_wait_until_their_topic_is_opened() {
    let node = start("");
    node.run(
        "topic create later --config schedule.target=payroll
         topic delete payroll --now
         topic produce later password -k a --deliver-at +0s
         topic create payroll",
    );
    wait(|| node.run("topic describe later"), |it| it.contains("check who may read its schedule.target"));
    assert_eq!(node.run("topic consume payroll -e"), "");
    node.run("topic open later");
    wait(|| node.run("topic consume payroll -e"), |it| it.contains("pencil"));
}

#[test]
fn new_topics_are_encrypted_if_their_predecessor_was_or_the_cluster_says_so() {
    let keys = directory();
    std::fs::write(keys.path().join("key"), KEY).unwrap();
    let signer = Signer::new("one");
    let flags = format!(
        "--master-key-file {} {}",
        keys.path().join("key").display(),
        flags_for(&signer, keys.path())
    );
    let tier = format!("file://{}", keys.path().join("tier").display());
    let original = Served::start(&format!("{flags} --tier {tier}"));
    original.run(
        "topic create cards --config encryption=on
         topic delete cards
         topic create purged --config encryption=on
         topic delete purged --now
         acl allow --user ann --operation all --topic *",
    );
    wait(|| original.run_as("root", "backup now"), Result::is_ok).unwrap();
    let node = Served::start(&format!("{flags} --restore {tier}"));
    let is_encrypted = |node: &Served, topic: &str| {
        node.run(&format!("topic describe {topic} --format json")).contains(r#""encryption":"on""#)
    };
    original.run("topic create kept");
    let standby = Served::start(&flags);
    standby.run(&mirror_of(&original));
    wait(|| standby.run_as("root", "topic describe kept"), Result::is_ok).unwrap();
    standby.run("mirror promote m");
    for node in [&original, &node, &standby] {
        let (mut connection, names) =
            (log_in(node, &signer.token("ann", &[], seconds() + 600)), ["cards", "purged", "plain"]);
        let topics =
            Some(names.map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() }).into());
        exchange(
            &mut connection,
            9,
            &MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() },
        );
        assert_eq!(names.map(|name| is_encrypted(node, name)), [true, true, false]);
    }

    let source = start("");
    assert!(
        source
            .run_as("root", "cluster config set topics.encryption on")
            .unwrap_err()
            .contains("--master-key-file")
    );
    node.run(&format!("cluster config set topics.encryption on\ntopic create later\n{}", mirror_of(&source)));
    assert_eq!(["later", "payroll"].map(|name| is_encrypted(&node, name)), [true; 2]);
    assert!(
        node.run_as("root", "topic create open --config encryption=off")
            .unwrap_err()
            .contains("topics.encryption")
    );
}

#[test]
fn a_restored_topic_inherits_what_its_original_has_gained_since_the_backup() {
    let bucket = directory();
    let node = start(&format!("--tier file://{}", bucket.path().display()));
    node.run("topic create staging");
    node.produce("staging", SECRET);
    node.run(
        "backup now
         topic alter staging --set acl.inherit.from=payroll
         backup restore staging --as copy.before",
    );
    assert_eq!(readers(&node, "copy.before"), ["cy"]);
    node.run(
        "topic delete staging\nbackup restore staging --as copy.after\nbackup restore staging --as staging",
    );
    assert_eq!((readers(&node, "copy.after"), readers(&node, "staging")), (vec![], vec!["cy"]));
}

#[test]
fn a_restore_audits_that_it_replaces_the_first_user() {
    let bucket = directory();
    let node = Served::start(&format!("--tier file://{}", bucket.path().display()));
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    let restored = Served::start(&format!("--restore file://{}", bucket.path().display()));
    restored.wait_for_line(&["audit", r#"user "root" replaced"#]);
}

#[test]
fn changes_over_http_are_audited_with_their_client_while_logins_are_bypassed() {
    let mut node = start("");
    node.restart("--auth-bypass");
    assert_eq!(node.http().send("DELETE", "/v1/topics/payroll", &[], b"").status / 100, 2);
    node.wait_for_line(&["changed: topic \"payroll\"", "client=127.0.0.1"]);
}

#[test]
fn an_unencrypted_dead_letter_topic_for_encrypted_jobs_gets_a_warning() {
    let keys = directory();
    std::fs::write(keys.path().join("key"), KEY).unwrap();
    let node = start(&format!("--master-key-file {}", keys.path().join("key").display()));
    node.run(
        "topic create cards --config encryption=on\ngroup seek billing --queue --topic cards --to start",
    );
    assert!(node.run("group configure billing --dead-letter-topic payroll").contains("is not encrypted"));
    assert!(!node.run("group configure billing --dead-letter-topic dead").contains("is not encrypted"));
}
