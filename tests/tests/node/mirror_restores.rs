//! Mirrors whose clusters are restored from backups, or whose topics are deleted or encrypted on one side.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use tempfile::TempDir;

use super::cluster::wait;
use super::failovers::{mirror_as, start, wait_for_status};
use super::mirror_options::{reverse, wait_for_values};
use super::reused_names::DEAD_LETTER;
use super::served::Served;
use super::{copies, directory};

fn url(bucket: &TempDir) -> String {
    format!("file://{}", bucket.path().display())
}

fn back_up(node: &Served) {
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
}

fn remove_files_with(directory: &Path, text: &str) {
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            remove_files_with(&path, text);
        } else if String::from_utf8_lossy(&fs::read(&path).unwrap()).contains(text) {
            fs::remove_file(path).unwrap();
        }
    }
}

#[test]
fn records_that_a_restored_standby_lacks_stop_its_promotion_and_are_saved_by_a_reversal() {
    let (bucket, east) = (directory(), Served::start(""));
    let west = Served::start(&format!("--tier {}", url(&bucket)));
    east.run("topic create orders");
    west.run(&mirror_as("root", &east));
    let values = [1, 22_222_222, 3];
    for (count, value) in (1..).zip(values) {
        east.produce("orders", &value.to_string());
        wait_for_values(&west, "orders", &values[..count]);
        back_up(&west);
    }
    drop(west);
    remove_files_with(bucket.path(), "22222222");
    let west = Served::start(&format!("--restore {} --accept-missing-records", url(&bucket)));
    west.run(&mirror_as("root", &east));
    wait_for_status(&west, "restored without some of its records");
    west.run_as("root", "mirror promote dr").unwrap_err();
    west.run("mirror promote dr --force");
    let report = reverse(&west, &east, " --replace-diverged").unwrap();
    assert!(report.contains("saved 3 records"), "{report}");
}

#[test]
fn a_reversal_saves_what_a_restore_after_the_promotion_has_left_out() {
    let (bucket, east) = (directory(), Served::start(""));
    let west = Served::start(&format!("--tier {}", url(&bucket)));
    east.run("topic create orders");
    west.run(&mirror_as("root", &east));
    let values = [11_111_111, 2];
    for (count, value) in (1..).zip(values) {
        east.produce("orders", &value.to_string());
        wait_for_values(&west, "orders", &values[..count]);
        back_up(&west);
    }
    west.run("mirror promote dr");
    back_up(&west);
    drop(west);
    remove_files_with(bucket.path(), "11111111");
    let west = Served::start(&format!("--restore {} --accept-missing-records", url(&bucket)));
    let report = reverse(&west, &east, "").unwrap();
    assert!(report.contains("saved 1 record to"), "{report}");
}

#[test]
fn a_restored_region_is_followed_again_and_does_not_get_its_own_records_back() {
    let (bucket, west) = (directory(), Served::start(""));
    let east = Served::start(&format!("--tier {}", url(&bucket)));
    east.run("topic create orders");
    east.produce("orders", "1");
    let follow = |node: &Served, source: &Served, prefix| {
        node.run_as("root", &format!("{} --prefix {prefix}", mirror_as("root", source)))
    };
    follow(&west, &east, "east.").unwrap();
    follow(&east, &west, "west.").unwrap();
    wait_for_values(&west, "east.orders", &[1]);
    back_up(&east);
    drop(east);
    let east = Served::start(&format!("--restore {}", url(&bucket)));
    follow(&east, &west, "west.").unwrap();
    assert!(!east.run("topic list").contains("west.east.orders"));
    assert!(follow(&west, &Served::start(""), "east.").unwrap_err().contains("another source"));
    follow(&west, &east, "east.").unwrap();
    east.produce("orders", "2");
    wait_for_values(&west, "east.orders", &[1, 2]);
}

#[test]
fn a_promoted_topic_that_is_deleted_is_not_copied_again() {
    let (east, west) = start();
    west.run(&format!(
        "{}\nmirror promote dr --topics orders\ntopic delete orders",
        mirror_as("root", &east)
    ));
    assert!(west.run(&mirror_as("root", &east)).contains("deleted here after their promotion"));
    west.run("topic undelete orders");
    west.produce("orders", "4");
}

#[test]
fn a_reversal_replaces_a_topic_that_only_the_promoted_cluster_encrypts() {
    let keys = directory();
    fs::write(keys.path().join("key"), "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=").unwrap();
    let [east, west] =
        [(); 2].map(|()| Served::start(&format!("--master-key-file {}", keys.path().join("key").display())));
    east.run("topic create orders");
    east.produce("orders", "1");
    west.run(&format!(
        "cluster config set topics.encryption on\n{}\nmirror promote dr",
        mirror_as("root", &east)
    ));
    reverse(&west, &east, "").unwrap();
    assert!(east.run("topic describe orders").contains("encryption=on"));
    east.run("mirror promote dr --timeout 60s");
    wait_for_values(&east, "orders", &[1]);
}

#[test]
fn a_source_with_older_acls_does_not_open_the_later_records_of_its_standby() {
    // The restored topic is shorter than its copy, or has other records.
    for replacements in [0, 3] {
        let (bucket, west) = (directory(), Served::start(""));
        let east = Served::start(&format!("--tier {}", url(&bucket)));
        for node in [&east, &west] {
            node.run("user create ann --password-file password\nuser create bob --password-file password");
        }
        east.run("topic create orders\ntopic create prices");
        east.run("acl allow --user ann --operation read --topic *\nacl allow --user bob --operation read --topic orders");
        for topic in ["orders", "prices"] {
            east.produce(topic, "1");
        }
        back_up(&east);
        east.run("acl deny --user ann --operation read --topic *\nacl remove --user bob --operation read --topic orders");
        east.produce("orders", "2");
        west.run(&mirror_as("root", &east));
        wait_for_values(&west, "orders", &[1, 2]);
        wait_for_values(&west, "prices", &[1]);
        // The former source may still respond.
        let _former = (replacements > 0).then_some(east);
        let east = Served::start(&format!("--restore {}", url(&bucket)));
        (0..replacements).for_each(|_| east.produce("orders", "7"));
        west.run(&mirror_as("root", &east));
        let can_read = |user, topic| west.run_as(user, &format!("topic consume {topic} -n 1")).is_ok();
        wait(|| can_read("ann", "prices"), |&can_read| can_read);
        assert_eq!([can_read("ann", "orders"), can_read("bob", "orders")], [false; 2]);
        assert!(west.run("topic describe orders").contains("acl.closed=true"));
    }
}

#[test]
fn a_restored_source_brings_back_neither_users_nor_the_readers_of_later_dead_letters() {
    let (bucket, west) = (directory(), Served::start(""));
    let east = copies::start(&format!("--tier {}", url(&bucket)));
    east.run("acl allow --user bob --operation read --topic *");
    back_up(&east);
    let follow = |east: &Served| west.run(&format!("{} --users *", mirror_as("root", east)));
    follow(&east);
    east.produce("payroll", "later");
    east.run(&format!("user delete cy\nacl deny --user bob --operation read --topic payroll\n{DEAD_LETTER}"));
    wait(|| west.run("user list"), |users| !users.contains("cy"));
    assert_eq!(copies::readers(&west, "dead"), [""; 0]);
    drop(east);
    let east = Served::start(&format!("--restore {}", url(&bucket)));
    follow(&east);
    wait_for_status(&west, "set new ones there: cy");
    west.run("topic delete payroll");
    wait(|| west.run_as("bob", "topic consume payroll -n 1"), Result::is_ok).unwrap();
    assert_eq!(copies::readers(&west, "dead"), [""; 0]);
}

#[test]
fn records_wait_while_the_source_hides_its_acls() {
    let (east, west) = start();
    let right = "--user link --operation describe --cluster";
    east.run(&format!(
        "user create link --password-file password
         acl allow --user link --operation all --topic *
         acl allow --user link --operation all --group *
         acl allow --user link --operation describe-configs --cluster
         acl allow {right}"
    ));
    west.run(&mirror_as("link", &east));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    assert!(west.run("acl list").contains("link"));
    east.run(&format!("acl remove {right}"));
    wait_for_status(&west, "its records wait until");
    east.produce("orders", "4");
    assert_eq!(west.run("topic consume orders -e").lines().filter(|line| *line == "4").count(), 0);
    east.run(&format!("acl allow {right}"));
    wait_for_values(&west, "orders", &[1, 2, 3, 4]);
}

#[test]
fn a_resumed_mirror_copies_revocations_before_its_backlog() {
    let (bucket, east) = (directory(), copies::start(""));
    let west = Served::start(&format!("--tier {}", url(&bucket)));
    west.run(&format!("{} --users *", mirror_as("root", &east)));
    assert_eq!(copies::readers(&west, "payroll"), ["cy"]);
    back_up(&west);
    drop(west);
    east.run("acl deny --user cy --operation read --topic payroll");
    east.produce("payroll", "later");
    let west = Served::start(&format!("--restore {}", url(&bucket)));
    let mut reader = west.command("topic consume payroll -n 2 --user cy --password-file password");
    let mut reader = reader.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some(copies::SECRET));
    west.run(&format!("{} --users *", mirror_as("root", &east)));
    assert_eq!(lines.next(), None);
    assert!(!reader.wait().unwrap().success());
    assert!(west.run("topic consume payroll -n 2").contains("later"));
}

#[test]
fn a_restore_audits_the_switches_that_open_topics() {
    let bucket = directory();
    let node = Served::start(&format!("--tier {}", url(&bucket)));
    node.run("topic create orders\nacl trial on\ncluster config set security.acl_inheritance off");
    back_up(&node);
    let restored = Served::start(&format!("--restore {}", url(&bucket)));
    for change in ["trial on", "security.acl_inheritance=off"] {
        restored.wait_for_line(&["changed:", change, "user=\"(restore)\""]);
    }
}

#[test]
fn grants_that_are_no_longer_followed_open_no_topic() {
    let (east, west) = (copies::start(""), Served::start(""));
    super::reused_names::create_users(&west);
    let create = mirror_as("root", &east);
    west.run(&format!("{create}\n{create} --no-access"));
    assert_eq!(copies::readers(&west, "payroll"), [""; 0]);
    west.run("acl allow --user * --operation read --topic *");
    assert_eq!(copies::readers(&west, "payroll"), ["bob", "cy"]);
}

fn wait_for_held_records(east: &Served, west: &Served, cause: &str) {
    wait_for_status(west, &format!("its records wait: {cause}"));
    east.produce("payroll", "held");
    assert!(!west.run("topic consume payroll -e").contains("held"));
}

#[test]
fn records_wait_while_copied_users_are_no_longer_followed() {
    let (east, west) = (copies::start(""), Served::start(""));
    let create = mirror_as("root", &east);
    west.run(&format!("{create} --users ann,cy"));
    let printed = west.run_as("root", &create).unwrap_err();
    assert!(printed.contains("none follows their deletion any more: ann, cy"), "{printed}");
    wait_for_held_records(&east, &west, "a mirror has copied these users");
    west.run("user delete ann\nuser password cy --password-file password");
    wait(|| west.run("topic consume payroll -e"), |records| records.contains("held"));
}

#[test]
fn a_removal_at_the_source_opens_no_topic_of_this_cluster() {
    let (east, west) = (copies::start(""), Served::start(""));
    east.run(
        "acl deny --user ann --operation read --topic hr --prefix
         acl deny --role temps --operation read --topic hr --prefix
         role add temps cy",
    );
    let create = format!("{} --users *", mirror_as("root", &east));
    west.run(&format!("{create}\ntopic create hr-local"));
    west.produce("hr-local", copies::SECRET);
    east.run("acl remove --user ann --operation read --topic hr --prefix\nrole remove temps cy");
    for _ in 0..2 {
        west.run(&create);
        assert!(!west.run("role list").contains("cy"));
        assert_eq!(copies::readers(&west, "hr-local"), [""; 0]);
    }
}

#[test]
fn a_restored_promoted_cluster_still_closes_the_topics_that_it_had_deleted() {
    let (bucket, east) = (directory(), copies::start(""));
    let west = Served::start(&format!("--tier {}", url(&bucket)));
    west.run(&format!("{} --topics payroll\nmirror promote dr", mirror_as("root", &east)));
    west.run("acl deny --user cy --operation read --topic payroll\ntopic delete payroll");
    back_up(&west);
    drop(west);
    let west = Served::start(&format!("--restore {}", url(&bucket)));
    let route = format!("--to {} --from kafka://{}", east.address("native"), west.address("kafka"));
    west.run(&format!("mirror reverse dr {route} --source-user root --source-password-file password"));
    assert_eq!(copies::readers(&east, "payroll"), [""; 0]);
}
