//! Failovers of a cluster that is still migrating some topics from another.

use super::cluster::wait;
use super::failovers::{mirror_as, start, unfence, wait_for_status};
use super::mirror_options::{reverse, wait_for_values};
use super::served::Served;

const GRANT: &str = "--user app --operation read --topic orders";

/// Starts the former cluster, the primary and its standby. `orders` has moved to the primary, and `later` has not.
fn start_migration(standby_flags: &str) -> [Served; 3] {
    let ((former, east), west) = (start(), Served::start(""));
    former.run(&format!("topic create later\nacl allow {GRANT}"));
    former.produce("later", "1");
    east.run("user create app --password-file password");
    east.run(&mirror_as("root", &former).replace("create dr", "create old"));
    east.run("mirror promote old --topics orders");
    west.run(&format!("{}{standby_flags}", mirror_as("root", &east)));
    wait_for_values(&west, "orders", &[1, 2, 3]);
    [former, east, west]
}

#[test]
fn a_topic_stays_migrated_after_a_failback() {
    for is_replaced in [false, true] {
        let [former, east, west] = start_migration(" --topics orders");
        west.run("mirror promote dr --force");
        if is_replaced {
            unfence(&east, &west, "orders");
            east.produce("orders", "4");
        }
        reverse(&west, &east, "").unwrap();
        former.run("topic create during");
        wait_for_status(&east, "during");
        east.run("mirror status old\nmirror promote dr");
        reverse(&east, &west, "").unwrap();
        former.run(&format!("acl remove {GRANT}\nacl allow --user marker --operation read --topic later"));
        wait(|| east.run("acl list"), |acls| acls.contains("marker"));
        east.run_as("app", "topic consume orders -n 1").unwrap();
        east.run("mirror status old\nmirror promote old");
    }
}

#[test]
fn a_reversal_leaves_a_topic_to_the_mirror_that_still_copies_it() {
    let [former, east, west] = start_migration("");
    wait_for_values(&west, "later", &[1]);
    west.run("mirror promote dr");
    former.produce("later", "2");
    wait_for_values(&east, "later", &[1, 2]);
    let refusal = reverse(&west, &east, "").unwrap_err();
    assert!(refusal.contains("mirror old of the primary still copies later"), "{refusal}");
    west.run("topic delete later\ntopic create later");
    assert!(reverse(&west, &east, " --replace-diverged").unwrap_err().contains("still copies later"));
    west.run("topic delete later");
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr");
    reverse(&east, &west, "").unwrap();
    former.produce("later", "3");
    wait_for_values(&west, "later", &[1, 2, 3]);
}

#[test]
fn a_migrated_topic_gets_no_denials_while_a_reversal_replaces_it() {
    let [former, east, west] = start_migration(" --topics orders");
    west.run("mirror promote dr --force");
    // As an interrupted reversal leaves it.
    east.run("topic delete orders");
    former.run("acl deny --user app --operation read --topic orders\nacl allow --user marker --operation read --topic later");
    wait(|| east.run("acl list"), |acls| acls.contains("marker"));
    reverse(&west, &east, "").unwrap();
    east.run_as("app", "topic consume orders -n 1").unwrap();
}
