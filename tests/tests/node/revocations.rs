//! What operators learn about whether a right is still served.

use super::served::Served;

/// Returns the number of ACL changes that were requested. Each waits in the controller behind any unacknowledged revocation.
fn acl_changes(node: &Served) -> u64 {
    let metrics = node.http().send("GET", "/metrics", &[("authorization", "Basic cm9vdDpwZW5jaWw=")], b"");
    let series = r#"ringmain_requests_total{protocol="native",api="alter_acls"} "#;
    metrics.text().lines().find_map(|line| line.strip_prefix(series)).unwrap().parse().unwrap()
}

#[test]
fn a_retry_that_finds_nothing_to_revoke_waits_for_the_controller() {
    let node = Served::start("");
    node.run(
        "user create viewer --password-file password
         acl allow --user viewer --operation describe --cluster
         acl allow --user ann --operation read --topic payroll",
    );
    std::fs::write(node.files.path().join("file"), node.run("export --only acls")).unwrap();
    for (line, expected) in [
        ("acl remove --user ann --operation read --topic orders", Some("there is no such permission")),
        ("user delete ann", Some("there is no user")),
        ("user delete ann --with-acls", Some("still has permissions")),
        ("role remove temps ann", Some("is not a member")),
        ("apply file --delete acls", None),
    ] {
        let before = acl_changes(&node);
        let outcome = node.run_as("root", line);
        assert_eq!(acl_changes(&node), before + 1, "{line}");
        // The outcome is the same for a user who may not change ACLs.
        for outcome in [outcome, node.run_as("viewer", line)] {
            match expected {
                Some(error) => assert!(outcome.as_ref().is_err_and(|it| it.contains(error)), "{outcome:?}"),
                None => assert!(outcome.is_ok(), "{outcome:?}"),
            }
        }
    }
}

#[test]
fn a_node_that_requires_authentication_warns_of_a_trial_when_it_starts() {
    let mut node = Served::start("");
    node.run("acl trial on");
    node.restart("");
    node.wait_for_line(&["WARN", "acl trial off"]);
}

#[test]
fn a_user_deletes_itself_with_its_rights_in_one_step() {
    let mut node = Served::start("");
    node.run(
        "user create ann --password-file password
         user create bob --password-file password
         role add admins ann
         role add admins bob
         acl allow --role admins --operation all --cluster
         acl allow --user ann --operation read --topic granted
         acl allow --user bob --operation read --topic granted
         acl deny --role admins --operation read --topic denied",
    );
    let before = acl_changes(&node);
    node.run_as("ann", "user delete ann").unwrap();
    let as_bob = [("authorization", "Basic Ym9iOnBlbmNpbA==")];
    assert_eq!(node.http().send("DELETE", "/v1/users/bob?with_acls=true", &as_bob, b"").status, 200);
    assert_eq!(acl_changes(&node), before);
    node.wait_for_line(&["ringmain::audit", "user deleted", "removed allow User:ann read"]);
    node.restart("");
    let (users, acls) = (node.run("user list"), node.run("acl list\nrole list"));
    assert!(!users.contains("ann") && !users.contains("bob"), "{users}");
    let left = Vec::from_iter(acls.lines().filter(|line| line.contains("ann") || line.contains("bob")));
    assert!(matches!(left[..], [line] if line.contains("ann") && line.contains("denied")), "{acls}");
}

#[test]
fn a_user_that_is_created_again_has_the_denials_of_its_name_and_no_grant() {
    for flags in ["", "--hold-upgrade"] {
        create_a_user_again(&Served::start(flags));
    }
}

fn create_a_user_again(node: &Served) {
    node.run(
        "user create ann --password-file password
         role add staff ann
         acl allow --user * --operation describe --topic public- --prefix
         acl allow --user ann --operation describe --topic own
         acl allow --role staff --operation describe --topic shared
         acl deny --user ann --operation describe --topic public-own
         acl deny --role staff --operation describe --topic public-shared",
    );
    let topics = ["own", "shared", "public-own", "public-shared", "public-other"];
    node.run(&topics.map(|topic| format!("topic create {topic}")).join("\n"));
    let visible = || topics.map(|topic| node.run_as("ann", &format!("topic describe {topic}")).is_ok());
    assert_eq!(visible(), [true, true, false, false, true]);
    node.run("user delete ann\nuser create ann --password-file password");
    assert_eq!(visible(), [false, false, false, false, true]);
    node.run("user delete ann --with-acls\nuser create ann --password-file password");
    assert_eq!(visible(), [false, false, true, true, true]);
}

#[test]
fn a_denial_for_a_subnet_waits_for_the_upgrade_and_survives_a_restart() {
    let mut node = Served::start("--hold-upgrade");
    node.run(
        "user create ann --password-file password
         topic create orders
         acl allow --user ann --operation describe --topic orders",
    );
    let deny = |subnet| format!("acl deny --user ann --operation describe --topic orders --host {subnet}");
    assert!(node.run_as("root", &deny("10.0.0.0/8")).unwrap_err().contains("once the upgrade is final"));
    node.restart("");
    node.run(&deny("10.0.0.0/8"));
    node.run_as("ann", "topic describe orders").unwrap();
    node.run(&deny("127.0.0.0/8"));
    node.restart("");
    super::copies::assert_denied(&node, "ann", "topic describe orders");
}
