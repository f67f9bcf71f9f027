//! What operators learn about whether a right is still served.

use super::cluster::Cluster;
use super::restores::run;
use super::served::Served;

#[test]
fn nothing_is_reported_as_already_revoked_without_the_controller() {
    let mut cluster = Cluster::start();
    let revocations = [
        ("acl remove --user ann --operation read --topic orders", "unknown_acl"),
        ("user delete ann", "unknown_user"),
        ("role remove temps ann", "unknown_member"),
    ];
    let error_of = |cluster: &Cluster, line: &str| {
        let (is_ok, document, error) = run(Some(cluster.native(0)), line);
        assert!(!is_ok, "{line}");
        format!("{document} {error}")
    };
    for (line, code) in revocations {
        let error = error_of(&cluster, line);
        assert!(error.contains(code), "{line}: {error}");
    }
    cluster.stop_node(1);
    cluster.stop_node(2);
    for (line, code) in revocations {
        let error = error_of(&cluster, &format!("{line} --timeout 500ms"));
        assert!(!error.contains(code), "{line}: {error}");
    }
}

#[test]
fn a_node_that_requires_authentication_warns_of_a_trial_when_it_starts() {
    let mut node = Served::start("");
    node.run("acl trial on");
    node.restart("");
    node.wait_for_line(&["WARN", "acl trial off"]);
}
