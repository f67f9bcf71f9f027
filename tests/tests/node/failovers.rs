//! Promotions that meet running groups, queues and ACLs, between nodes with logins.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use rustix::process::Signal;

use super::cluster::wait;
use super::mirror_options::reverse;
use super::served::Served;

/// Starts a primary with the topic `orders`, which has the records 1 to 3, and a standby.
pub(super) fn start() -> (Served, Served) {
    let (east, west) =
        (Served::start("--group-rebalance-delay 0"), Served::start("--group-rebalance-delay 0"));
    east.run("topic create orders");
    ["1", "2", "3"].iter().for_each(|value| east.produce("orders", value));
    (east, west)
}

pub(super) fn mirror_as(user: &str, source: &Served) -> String {
    let kafka = source.address("kafka");
    format!("mirror create dr --from kafka://{kafka} --source-user {user} --source-password-file password")
}

/// Returns the values that a consumer with these flags gets.
fn consume(node: &Served, flags: &str) -> Vec<u32> {
    let printed = node.run(&format!("topic consume orders {flags}"));
    printed.lines().filter_map(|line| line.parse().ok()).collect()
}

pub(super) fn wait_for_status(node: &Served, text: &str) {
    wait(|| node.run_as("root", "mirror status").unwrap_or_else(|it| it), |status| status.contains(text));
}

/// Lets the old primary accept records again after a forced promotion, like one that the promoted cluster cannot reach.
pub(super) fn unfence(old: &Served, new: &Served, topic: &str) {
    wait(
        || new.run_as("root", "mirror status").unwrap_or_else(|it| it),
        |status| !status.contains("not read-only yet"),
    );
    old.run(&format!("topic alter {topic} --unset read.only"));
}

#[test]
fn a_group_that_has_moved_first_keeps_its_offsets_and_others_follow_the_source_backwards() {
    let (east, west) = start();
    east.run("group seek moved --topic orders --to 1\ngroup seek replayed --topic orders --to 3");
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: moved, replayed");
    assert_eq!(consume(&west, "--group moved -e"), [2, 3]);
    east.run("group seek replayed --topic orders --to 2");
    let promoted = west.run("mirror promote dr");
    assert_eq!(
        [consume(&west, "--group moved -e"), consume(&west, "--group replayed -e")],
        [vec![], vec![3]]
    );
    assert!(promoted.contains("keep their own offsets (moved)"), "{promoted}");
}

#[test]
fn a_queue_continues_with_its_settings_at_its_first_unfinished_job() {
    let (east, west) = start();
    east.run("group configure mailers --set share.delivery.count.limit=9 --dead-letter-topic dead");
    assert_eq!(consume(&east, "--queue mailers -n 1"), [1]);
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: mailers");
    assert_eq!(consume(&east, "--queue mailers -n 1"), [2]);
    west.run("mirror promote dr");
    assert_eq!(consume(&west, "--queue mailers -n 1 --ack reject"), [3]);
    let settings = west.run("group configure mailers");
    let has = |key, value| settings.lines().any(|line| line.split_whitespace().take(2).eq([key, value]));
    assert!(
        has("share.delivery.count.limit", "9") && has("errors.deadletterqueue.topic.name", "dead"),
        "{settings}"
    );
    wait(|| west.run("topic consume dead -e"), |letters| letters.starts_with('3'));
}

#[test]
fn a_promotion_names_the_groups_that_the_source_has_deleted() {
    let (east, west) = start();
    east.run("group seek replay --topic orders --to 2");
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: replay");
    east.run("group delete replay");
    wait_for_status(&west, "start over (replay)");
    assert!(west.run("mirror promote dr").contains("start over (replay)"));
}

#[test]
fn a_drill_names_the_topic_that_it_cannot_copy() {
    let ((east, west), name) = (start(), "n".repeat(240));
    east.run(&format!("topic create {name}"));
    west.run(&mirror_as("root", &east));
    let report =
        wait(|| west.run_as("root", "dr drill dr --sample 200ms --wait 60s"), Result::is_ok).unwrap();
    assert!(report.contains(&format!("{name} is too long")), "{report}");
}

#[test]
fn a_topic_whose_name_is_taken_fails_a_promotion_at_once() {
    let (east, west) = start();
    east.run("topic create both");
    west.run("topic create both");
    for flags in [" --dry-run", ""] {
        let mut create = west.command(&format!("{}{flags}", mirror_as("root", &east)));
        let created = create.args(["--user", "root", "--password-file", "password"]).output().unwrap();
        assert_eq!(created.status.code(), Some(10), "{created:?}");
    }
    let error = west.run_as("root", "mirror promote dr --timeout 20s").unwrap_err();
    assert!(error.contains("\"both\"") && error.contains("nothing is promoted"), "{error}");
    west.run("mirror promote dr --topics orders");
    west.produce("orders", "4");
}

#[test]
fn a_topic_that_the_pattern_no_longer_matches_is_still_copied_in_full() {
    let (east, west) = start();
    east.run("topic create other");
    west.run(&mirror_as("root", &east));
    west.run(&format!("{} --topics other", mirror_as("root", &east)));
    east.run("topic add-partitions orders --partitions 8");
    (4..=24).for_each(|value| east.produce("orders", &value.to_string()));
    let promoted = west.run("mirror promote dr");
    assert_eq!(consume(&west, "-e").len(), 24);
    west.run("topic consume orders --partition 7 -e");
    assert!(promoted.contains("no longer matches"), "{promoted}");
    let (to, from) = (east.address("native"), west.address("kafka"));
    west.run(&format!(
        "mirror reverse dr --to {to} --from kafka://{from} --source-user root --source-password-file password"
    ));
    west.produce("orders", "25");
    wait(|| consume(&east, "-e").len(), |&count| count == 25);
}

#[test]
fn a_promotion_names_the_denied_writers_and_allows_those_that_it_is_given() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    east.run("acl deny --user shop --operation write --topic orders\nacl deny --user guest --operation write --topic *");
    let promoted = west.run("mirror promote dr");
    assert!(promoted.contains("User:shop") && promoted.contains("User:guest"), "{promoted}");
    let promoted = west.run("mirror promote dr --remove-write-deny shop");
    let left = promoted.lines().find(|line| line.contains("deny writes")).unwrap();
    assert!(left.contains("guest") && !left.contains("shop"), "{promoted}");
    let acls = west.run("acl list");
    assert!(acls.contains("guest") && !acls.contains("shop"), "{acls}");
}

#[test]
fn a_promotion_says_if_the_source_may_hide_groups() {
    let (east, west) = start();
    east.run(
        "user create copier --password-file password
         acl allow --user copier --operation all --topic *
         group seek billing --topic orders --to 1",
    );
    west.run(&format!("{} --no-access", mirror_as("copier", &east)));
    let promoted = west.run("mirror promote dr");
    assert!(promoted.contains("may not describe all groups"), "{promoted}");
}

#[test]
fn a_reversal_opens_no_topic_that_only_the_old_primary_has() {
    let (east, west) = start();
    east.run("user create eve --password-file password\nacl allow --user eve --operation read --topic *");
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    east.run("role add temps eve\nacl deny --role temps --operation read --topic pay --prefix\ntopic create payroll");
    east.produce("payroll", "salary");
    let (to, from) = (east.address("native"), west.address("kafka"));
    west.run(&format!(
        "mirror reverse dr --to {to} --from kafka://{from} --source-user root --source-password-file password"
    ));
    east.run_as("eve", "topic consume orders -e").unwrap();
    east.run_as("eve", "topic consume payroll -e").unwrap_err();
}

#[test]
fn after_a_failback_groups_continue_where_they_were_on_the_promoted_cluster() {
    let (east, west) = start();
    east.run("topic create replaced\ngroup seek billing --topic orders --to 1\ngroup seek billing --topic replaced --to 0");
    assert_eq!(consume(&east, "--queue mailers -n 1"), [1]);
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: billing, mailers");
    west.run("mirror promote dr --force");
    unfence(&east, &west, "replaced");
    unfence(&east, &west, "orders");
    ["4", "5"].iter().for_each(|value| east.produce("replaced", value));
    east.run("group seek billing --topic orders --to 3\ngroup seek billing --topic replaced --to 2");
    assert_eq!(consume(&east, "--queue mailers -n 2"), [2, 3]);
    ["6", "7", "8"].iter().for_each(|value| west.produce("replaced", value));
    let (to, from) = (east.address("native"), west.address("kafka"));
    west.run(&format!(
        "mirror reverse dr --to {to} --from kafka://{from} --source-user root --source-password-file password"
    ));
    east.run("mirror promote dr");
    let replaced = east.run("topic consume replaced --group billing -e");
    let read = [
        consume(&east, "--group billing -e"),
        consume(&east, "--queue mailers -e"),
        replaced.lines().flat_map(str::parse).collect(),
    ];
    assert_eq!(read, [vec![2, 3], vec![2, 3], vec![6, 7, 8]]);
}

#[test]
fn a_drill_fails_while_the_standby_lacks_users() {
    let (east, west) = start();
    east.run(
        "user create shop --password-file password\nacl allow --user shop --operation write --topic orders",
    );
    west.run(&mirror_as("root", &east));
    wait(
        || west.run_as("root", "dr drill dr --sample 200ms"),
        |drill| drill.as_ref().is_err_and(|it| it.contains("create these users here: shop")),
    )
    .unwrap_err();
    west.run("user create shop --password-file password");
    wait(|| west.run_as("root", "dr drill dr --sample 200ms"), Result::is_ok).unwrap();
}

#[test]
fn neither_a_denial_nor_a_cleanup_at_the_source_locks_out_an_application_that_has_moved() {
    for flags in ["", " --topics or*"] {
        let (east, west) = start();
        let grants = ["--operation all --topic or --prefix", "--operation read --group shop"];
        east.run("topic create organs\ngroup seek shop --topic orders --to 1");
        grants.iter().for_each(|grant| drop(east.run(&format!("acl allow --user shop {grant}"))));
        let create = format!("{}{flags}", mirror_as("root", &east));
        west.run(&format!("user create shop --password-file password\n{create}"));
        wait_for_status(&west, "groups: shop");
        west.run("mirror promote dr --topics orders");
        std::fs::write(west.files.path().join("records"), "4\n").unwrap();
        east.run("acl deny --user shop --operation write --topic *");
        west.run(&create);
        west.run_as("shop", "topic produce orders records").unwrap();
        grants.iter().for_each(|grant| drop(east.run(&format!("acl remove --user shop {grant}"))));
        west.run(&create);
        assert!(
            west.run_as("shop", "topic consume orders --group shop -e").unwrap().starts_with("2\n3\n4\n")
        );
        west.run_as("shop", "topic describe organs").unwrap_err();
        let status = west.run("mirror status");
        assert!(!status.contains("start over"), "{status}");
    }
}

#[test]
fn a_dry_run_names_the_topics_that_would_stay_behind_or_be_closed() {
    let (east, west) = start();
    east.run(
        "user create copier --password-file password
         acl allow --user copier --operation describe,describe-configs --cluster
         acl allow --user copier --operation all --topic orders
         acl allow --user copier --operation all --topic __connect
         topic create __connect
         topic create hidden",
    );
    let create = mirror_as("copier", &east);
    let planned = west.run(&format!("{create} --dry-run"));
    for note in ["spells them out (__connect)", "may not describe all topics", "need ACLs here: orders"] {
        assert!(planned.contains(note), "{planned}");
    }
    let created = west.run(&format!("{create} --topics __connect,hidden"));
    assert!(
        created.contains("mirror's user (hidden)") && !created.contains("describe all topics"),
        "{created}"
    );
    west.run("topic describe __connect");
}

#[test]
fn a_dead_worker_on_the_standby_does_not_make_its_queue_repeat_jobs() {
    let (east, west) = start();
    assert_eq!(consume(&east, "--queue mailers -n 1"), [1]);
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: mailers");
    let mut worker =
        west.command("topic consume orders --queue mailers --user root --password-file password");
    let mut worker = worker.stdout(Stdio::piped()).spawn().unwrap();
    wait(|| west.run("group describe mailers --format json"), |queue| queue.contains("silent_ms"));
    worker.kill().unwrap();
    worker.wait().unwrap();
    east.produce("orders", "4");
    assert_eq!(consume(&east, "--queue mailers -n 3"), [2, 3, 4]);
    west.run("mirror promote dr");
    assert_eq!(consume(&west, "--queue mailers -e"), [0; 0]);
}

#[test]
fn jobs_that_fail_at_a_read_only_source_are_delivered_after_the_promotion() {
    let (east, west) = start();
    assert_eq!(consume(&east, "--queue mailers -n 1"), [1]);
    east.run(
        "group configure mailers --set share.delivery.count.limit=2 --set share.release.backoff.mode=off",
    );
    assert_eq!(consume(&east, "--queue mailers -n 2 --ack retry"), [2, 3]);
    west.run(&mirror_as("root", &east));
    let post = |action: &str, body: &str| {
        let headers = [("authorization", "Basic cm9vdDpwZW5jaWw="), ("content-type", "application/json")];
        let path = format!("/v1/topics/orders/queues/mailers/{action}");
        let response = east.http().send("POST", &path, &headers, body.as_bytes());
        assert!(response.status < 300, "{response:?}");
        response.json()
    };
    // This is the job's last attempt.
    let receipt = post("receive?wait_ms=20000", "")["jobs"][0]["receipt"].clone();
    east.run("topic alter orders --set read.only=true");
    post("acknowledge", &serde_json::json!({ "retry": [receipt] }).to_string());
    west.run("mirror promote dr");
    assert_eq!(consume(&west, "--queue mailers -e"), [2, 3]);
}

#[test]
fn a_topic_that_is_created_under_a_promotion_is_copied() {
    let (east, west) = start();
    east.run("user create mirror --password-file password\nacl allow --user mirror --operation read,describe-configs --topic *");
    west.run(&format!("{} --no-access", mirror_as("mirror", &east)));
    super::mirror_options::wait_for_values(&west, "orders", &[1, 2, 3]);
    std::thread::scope(|scope| {
        // The source refuses `read.only` to this user, and the promotion then watches its ends for seconds.
        scope.spawn(|| west.run("mirror promote dr"));
        east.wait_for_line(&["mirror", "alter-configs"]);
        east.run("topic create late");
    });
    assert!(west.run("topic list").contains("late"));
}

#[test]
fn a_promotion_whose_source_is_down_names_the_way_out() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    drop(east);
    // The timeout also applies to the login, whose failure has no such hint.
    let promote = || west.run_as("root", "mirror promote dr --timeout 1s").unwrap_err();
    wait(promote, |error| error.contains("--force"));
}

#[test]
fn a_topic_that_the_source_creates_again_after_its_promotion_fails_a_planned_promotion() {
    let (east, west) = start();
    east.run("topic create other");
    west.run(&format!("{}\nmirror promote dr --topics orders", mirror_as("root", &east)));
    east.run("topic delete orders\ntopic create orders");
    let refusal = west.run_as("root", "mirror promote dr").unwrap_err();
    assert!(refusal.contains("\"orders\" is not copied: the source has created it again"), "{refusal}");
    west.run_as("root", "mirror status").unwrap_err();
    west.run(&format!("{} --exclude-topics orders\nmirror promote dr", mirror_as("root", &east)));
}

#[test]
fn a_promotion_reports_the_outcome_of_an_attempt_that_outlasts_its_timeout() {
    let (east, west) = start();
    west.run(&mirror_as("root", &east));
    wait(|| consume(&west, "-e"), |values| *values == [1, 2, 3]);
    east.signal(Signal::STOP);
    let mut command = west.command("mirror promote dr --timeout 10s");
    command.envs([("RINGMAIN_USER", "root"), ("RINGMAIN_PASSWORD_FILE", "password")]);
    let mut promotion = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(promotion.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("last attempt")));
    east.signal(Signal::CONT);
    let rest: Vec<String> = lines.collect();
    assert!(promotion.wait().unwrap().success(), "{rest:?}");
    west.produce("orders", "4");
}

#[test]
fn groups_and_queues_that_have_started_over_in_one_topic_keep_no_offsets_in_another() {
    let (east, west) = start();
    east.run("topic create other");
    east.produce("other", "1");
    for reader in ["--group readers", "--queue mailers"] {
        east.run(&format!("topic consume orders {reader} -n 3\ntopic consume other {reader} -n 1"));
    }
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: mailers, readers");
    west.signal(Signal::STOP);
    east.run("group delete readers\ngroup delete mailers");
    east.run("topic consume other --group readers -n 1\ntopic consume other --queue mailers -n 1");
    west.signal(Signal::CONT);
    west.run("mirror promote dr");
    assert_eq!(["--group readers -e", "--queue mailers -e"].map(|it| consume(&west, it)), [[1, 2, 3]; 2]);
}

#[test]
fn an_old_primary_delivers_no_jobs_after_a_promotion_until_it_is_writable_again() {
    for flags in ["--force", ""] {
        let (east, west) = start();
        assert_eq!(consume(&east, "--queue mailers -n 1"), [1]);
        west.run(&mirror_as("root", &east));
        wait(|| west.run_as("root", "group describe mailers"), Result::is_ok).unwrap();
        west.run(&format!("mirror promote dr {flags}"));
        wait(|| east.run("topic describe orders"), |it| it.contains("read.only=true"));
        for queue in ["mailers", "new"] {
            let waited =
                east.run_as("root", &format!("topic consume orders --queue {queue} -n 1 --timeout 2s"));
            assert!(waited.is_err(), "{waited:?}");
        }
        let explained = east.run_as("root", "group explain mailers").unwrap_or_else(|it| it);
        assert!(explained.contains("--unset read.only"), "{explained}");
        assert_eq!(consume(&west, "--queue mailers -n 2"), [2, 3]);
        unfence(&east, &west, "orders");
        assert_eq!(consume(&east, "--queue mailers -n 2"), [2, 3]);
    }
}

#[test]
fn a_standby_that_restarts_without_its_source_does_not_claim_to_have_no_groups() {
    let (east, mut west) = start();
    east.run("group seek billing --topic orders --to 1");
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: billing");
    drop(east);
    west.restart("");
    wait_for_status(&west, "groups: not known");
}

#[test]
fn a_queue_that_waits_for_a_topic_that_was_created_again_is_mirrored() {
    let (east, west) = start();
    assert_eq!(consume(&east, "--queue mailers -n 1"), [1]);
    east.run("topic delete orders --now\ntopic create orders");
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    assert!(west.run("group list").contains("mailers"));
}

#[test]
fn a_queue_follows_its_source_backwards() {
    let (east, west) = start();
    east.run("group seek mailers --queue --topic orders --to 3");
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "groups: mailers");
    east.run("group seek mailers --to 1");
    west.run("mirror promote dr");
    assert_eq!(consume(&west, "--queue mailers -e"), [2, 3]);
}

#[test]
fn a_queue_keeps_the_settings_that_it_gets_after_the_promotion_of_its_topic() {
    let (east, west) = start();
    east.run("topic create logs\ngroup configure mailers --set share.delivery.count.limit=9");
    east.run("group seek mailers --queue --topic orders --to 1");
    west.run(&format!("{}\nmirror promote dr --topics orders", mirror_as("root", &east)));
    west.run("group configure mailers --set share.delivery.count.limit=7");
    // Creating it again surveys the source.
    west.run(&mirror_as("root", &east));
    let settings = west.run("group configure mailers");
    assert!(
        settings.lines().any(|line| line.split_whitespace().take(2).eq(["share.delivery.count.limit", "7"])),
        "{settings}"
    );
}

#[test]
fn a_promoted_topic_shows_its_retention_hold_until_that_ends() {
    let (east, west) = (Served::start(""), Served::start(""));
    east.run("topic create orders");
    east.produce("orders", "1");
    west.run(&mirror_as("root", &east));
    wait(|| west.run_as("root", "topic consume orders -e").unwrap_or_default(), |read| read == "1\n");
    west.run("mirror promote dr");
    let described = west.run("topic describe orders");
    assert!(
        described.contains("retention held      until 2") && described.contains("is lowered"),
        "{described}"
    );
    assert!(west.run("topic describe orders --format json").contains(r#""retention_held_until":1"#));
    west.run("topic alter orders --set retention.ms=86400000");
    assert!(!west.run("topic describe orders").contains("retention held"));
}

#[test]
fn schedules_are_delivered_after_a_failback_that_has_replaced_their_target() {
    let (east, west) = start();
    east.run("topic create later --config schedule.target=orders\nacl allow --user ann --operation read --topic orders");
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    unfence(&east, &west, "orders");
    east.produce("orders", "4");
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr\ntopic produce later password -k a --deliver-at +0s");
    wait(|| east.run("topic consume orders -e"), |it| it.contains("pencil"));
}

#[test]
fn the_letters_of_a_topic_that_the_pattern_no_longer_matches_are_still_copied() {
    let (east, west) = start();
    east.run("topic create other");
    west.run(&format!("{0}\n{0} --topics other", mirror_as("root", &east)));
    assert_eq!(consume(&east, "--queue mailers -n 1 --ack reject"), [1]);
    wait(
        || west.run_as("root", "topic consume orders.dead-letters -e"),
        |it| it.as_ref().is_ok_and(|it| it.contains('1')),
    )
    .unwrap();
    wait_for_status(&west, "groups: mailers");
}

#[test]
fn a_user_that_is_no_longer_copied_keeps_its_rights_here() {
    let (east, west) = start();
    east.run("user create ann --password-file password\nuser create bob --password-file password");
    west.run(&format!("{} --users ann,bob", mirror_as("root", &east)));
    wait(|| west.run("user list"), |it| it.contains("ann"));
    west.run("topic create own\nacl allow --user ann --operation read --topic own");
    west.run(&format!("{} --users bob", mirror_as("root", &east)));
    wait(|| west.run("user list"), |it| !it.contains("ann"));
    assert!(west.run("acl list").contains("ann"));
}

#[test]
fn a_repeated_reversal_gives_the_old_primarys_own_group_its_offsets_back() {
    let (east, west) = start();
    east.run("topic create refunds");
    west.run(&format!("{}\nmirror promote dr", mirror_as("root", &east)));
    for topic in ["orders", "refunds"] {
        unfence(&east, &west, topic);
        east.produce(topic, "4");
    }
    assert_eq!(consume(&east, "--group audit -n 1"), [1]);
    // The command fails at the second topic, after it has deleted the first.
    let obstacle = west.files.path().join("gap/refunds");
    std::fs::create_dir(west.files.path().join("gap")).unwrap();
    std::fs::write(&obstacle, "").unwrap();
    assert!(reverse(&west, &east, " --save-to gap").unwrap_err().contains("cannot write"));
    east.run_as("root", "topic describe orders").unwrap_err();
    std::fs::remove_file(obstacle).unwrap();
    reverse(&west, &east, " --save-to gap").unwrap();
    east.run("mirror promote dr");
    assert_eq!(consume(&east, "--group audit -e"), [2, 3]);
}
