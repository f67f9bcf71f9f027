//! Mirrors that rename or leave out topics, begin late, copy users, or log in with tokens.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ringmain_access::tokens::testing::Signer;
use serde_json::json;

use super::cluster::wait;
use super::directory;
use super::failovers::{mirror_as, start, wait_for_status};
use super::providers::{flags_for, mock};
use super::served::Served;
use super::tokens::seconds;

fn values(node: &Served, user: &str, arguments: &str) -> Option<Vec<u32>> {
    let printed = node.run_as(user, &format!("topic consume {arguments} -e")).ok()?;
    Some(printed.lines().filter_map(|line| line.parse().ok()).collect())
}

pub(super) fn wait_for_values(node: &Served, topic: &str, expected: &[u32]) {
    wait(|| values(node, "root", topic), |values| values.as_deref() == Some(expected));
}

/// Returns the names in the first column of a command's table.
fn names(node: &Served, line: &str) -> Vec<String> {
    node.run(line).lines().skip(1).filter_map(|row| Some(row.split_whitespace().next()?.to_owned())).collect()
}

pub(super) fn reverse(new: &Served, old: &Served, flags: &str) -> Result<String, String> {
    let route = format!("--to {} --from kafka://{}", old.address("native"), new.address("kafka"));
    new.run_as(
        "root",
        &format!("mirror reverse dr {route} --source-user root --source-password-file password{flags}"),
    )
}

#[test]
fn two_active_regions_copy_each_other_once_under_prefixes_and_with_their_acls() {
    let (east, west) = start();
    east.run(
        "acl allow --user ann --operation read --topic *
         acl deny --user eve --operation read --topic ord --prefix
         group seek billing --topic orders --to 2",
    );
    west.run(
        "topic create orders
         user create ann --password-file password
         user create eve --password-file password
         acl allow --user eve --operation read --topic *",
    );
    west.produce("orders", "7");
    west.run(&format!("{} --prefix east.", mirror_as("root", &east)));
    east.run(&format!("{} --prefix west.", mirror_as("root", &west)));
    wait_for_values(&west, "east.orders", &[1, 2, 3]);
    wait_for_values(&east, "west.orders", &[7]);
    // Creating a mirror again makes it look at its source at once.
    west.run(&format!("{} --prefix east.", mirror_as("root", &east)));
    assert_eq!(
        [names(&east, "topic list"), names(&west, "topic list")],
        [["orders", "west.orders"], ["east.orders", "orders"]]
    );
    let may_read = |user| ["east.orders", "orders"].map(|topic| values(&west, user, topic).is_some());
    assert_eq!([may_read("ann"), may_read("eve")], [[true, false], [false, true]]);
    wait(|| west.run_as("root", "dr drill dr --sample 200ms"), Result::is_ok).unwrap();
    assert!(west.run_as("root", &mirror_as("root", &east)).unwrap_err().contains("prefix"));

    west.run("mirror promote dr");
    assert_eq!(values(&west, "root", "east.orders --group billing"), Some(vec![3]));
    assert!(reverse(&west, &east, "").unwrap_err().contains("--prefix"));
    east.run(&format!("{} --prefix west.", mirror_as("root", &west)));
    assert_eq!(names(&east, "topic list"), ["orders", "west.orders"]);
}

#[test]
fn exclusions_and_group_filters_hold_in_both_directions() {
    let (east, west) = start();
    east.run("topic create tmp-1\nacl allow --user ann --operation alter --cluster");
    for group in ["app-1", "app-test", "other"] {
        east.run(&format!("group seek {group} --topic orders --to 1"));
    }
    west.run(&format!(
        "{} --exclude-topics tmp-* --groups app-* --exclude-groups *-test",
        mirror_as("root", &east)
    ));
    assert!(!west.run("export --only acls").contains("ann"));
    west.run("mirror promote dr");
    assert_eq!([names(&west, "topic list"), names(&west, "group list")], [["orders"], ["app-1"]]);

    west.run(
        "topic create tmp-2\ngroup seek other --topic orders --to 3\ngroup seek app-1 --topic orders --to 3",
    );
    reverse(&west, &east, "").unwrap();
    east.run("mirror promote dr");
    assert_eq!(names(&east, "topic list"), ["orders", "tmp-1"]);
    let left =
        ["app-1", "other"].map(|group| values(&east, "root", &format!("orders --group {group}")).unwrap());
    assert_eq!(left, [vec![], vec![2, 3]]);
    assert!(east.run("acl list").contains("ann"));
}

#[test]
fn a_late_start_leaves_out_only_what_was_there_before() {
    let (east, west) = start();
    east.run("group seek billing --topic orders --to 1\ntopic create table --config cleanup.policy=compact");
    std::fs::write(east.files.path().join("row"), r#"{"key":"k","value":"5"}"#).unwrap();
    east.run("topic produce table --input json row");
    west.run(&format!("{} --start latest", mirror_as("root", &east)));
    east.run("topic create later");
    east.produce("later", "9");
    east.produce("orders", "4");
    assert!(west.run("mirror promote dr").contains("skip the records before it here (billing)"));
    for (topic, expected) in [("orders", 4), ("orders --group billing", 4), ("later", 9), ("table", 5)] {
        wait_for_values(&west, topic, &[expected]);
    }
    assert!(reverse(&west, &east, "").unwrap_err().contains("--discard-history"));
    assert_eq!(values(&east, "root", "orders"), Some(vec![1, 2, 3, 4]));

    // The first three records may share a millisecond.
    let time = east.run("topic consume orders --from 3 -n 1 -f %T");
    let time: String = time.chars().take_while(char::is_ascii_digit).collect();
    west.run(&format!(
        "{} --topics orders --prefix since. --start {time}",
        mirror_as("root", &east).replace(" dr ", " since ")
    ));
    wait_for_values(&west, "since.orders", &[4]);
}

#[test]
fn users_are_copied_only_with_rights_and_never_over_local_ones() {
    let (east, west) = start();
    for node in [&east, &west] {
        std::fs::write(node.files.path().join("other"), "crayon").unwrap();
    }
    east.run(
        "user create shop --password-file password
         user create gone --password-file password
         user create both --password-file password
         user create token --password-file password
         user create boss --super --password-file password
         user create sso --super --no-password
         user create copier --password-file password
         acl allow --user copier --operation all --topic *
         acl allow --user copier --operation describe --cluster",
    );
    west.run("user create both --password-file other\nacl allow --user token --operation read --topic own");
    let create = format!("{} --no-access --users *", mirror_as("copier", &east));
    let logs_in = |user| west.run_as(user, "topic list").is_ok();
    assert!(west.run_as("root", &create).unwrap_err().contains("users are not copied") && !logs_in("shop"));

    east.run("acl allow --user copier --operation alter --cluster");
    assert!(
        west.run(&format!("{create} --dry-run")).contains("would copy these users: copier, gone, shop")
            && !logs_in("shop")
    );
    west.run(&create);
    assert_eq!(["shop", "gone", "both", "token", "boss"].map(logs_in), [true, true, false, false, false]);
    east.wait_for_line(&["credentials of user \"shop\"", "user=\"copier\"", "client=127.0.0.1"]);
    west.wait_for_line(&["changed: user \"shop\"", "(mirror dr)"]);
    wait_for_status(&west, "only if --users names them: boss, root, sso");

    east.run("user delete gone\nuser password shop --password-file other");
    west.run(&format!("user delete copier\n{create},boss"));
    assert_eq!(["shop", "gone", "boss"].map(logs_in), [false, false, true]);
    assert_eq!(names(&west, "user list"), ["boss", "both", "root", "shop"]);
    wait_for_status(&west, "both, copier, token");
}

#[test]
fn a_mirror_logs_in_with_tokens_and_replaces_them_in_time() {
    let (folder, signer, requests) = (directory(), Signer::new("one"), Arc::new(AtomicUsize::new(0)));
    let (east, west) = (Served::start(&flags_for(&signer, folder.path())), Served::start(""));
    east.run("topic create orders\nacl allow --user copier --operation all --topic *");
    let issued = Arc::clone(&requests);
    let url = mock(move |_, request| {
        // copier:pencil
        if !["Basic Y29waWVyOnBlbmNpbA==", "grant_type=client_credentials&scope=kafka"]
            .iter()
            .all(|it| request.contains(it))
        {
            return ("401 Unauthorized".to_owned(), json!({ "error": "invalid_client" }).to_string());
        }
        issued.fetch_add(1, Ordering::SeqCst);
        // Clocks may differ by 30 s, so this has 4 s left.
        let token = signer.token("copier", &[], seconds() - 26);
        ("200 OK".to_owned(), json!({ "access_token": token, "expires_in": 3 }).to_string())
    });
    let create = format!("{} --no-access --source-token-url {url}", mirror_as("copier", &east));
    assert!(west.run_as("root", &create).unwrap_err().contains("invalid_client"));
    west.run(&format!("{create} --source-scope kafka"));
    wait(|| requests.load(Ordering::SeqCst), |&count| count > 3);
    east.produce("orders", "1");
    west.run("mirror promote dr");
    assert_eq!(values(&west, "root", "orders"), Some(vec![1]));
}
