//! Tests that a forgotten or weaker flag serves no protected record.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use ringmain_access::tokens::testing::Signer;
use ringmain_server::serve::LoopbackPorts;
use ringmain_tests::http_client::Http;
use ringmain_tests::process::Node;
use tempfile::TempDir;

use super::cluster::wait;
use super::copies::{SECRET, mirror_of, start};
use super::providers::flags_for;
use super::released_0_4_0::unpack;
use super::{PROGRAM, directory, ringmain};

const REQUIRED: &str = "--auth required --super-user root --super-user-password-file password";
const AS_ROOT: &str = "--user root --password-file password";

/// Returns a node that has not been started.
fn new_node() -> Node {
    let node = Node::new(Path::new(PROGRAM), Path::new(env!("CARGO_TARGET_TMPDIR")), [""; 0]).unwrap();
    fs::write(node.files.path().join("password"), "pencil").unwrap();
    node
}

fn set_flags(node: &mut Node, flags: &str) {
    let flags = format!("--http 127.0.0.1:0 --shards 2 --no-pin --memory 128MiB --log-size 64MiB {flags}");
    node.flags = flags.split_whitespace().map(str::to_owned).collect();
}

fn restart(node: &mut Node, flags: &str) {
    set_flags(node, flags);
    node.restart().unwrap_or_else(|error| panic!("{error}\n{}", node.log()));
}

/// Returns what a node logs until it refuses to run.
fn refusal(node: &mut Node, flags: &str) -> String {
    node.kill();
    set_flags(node, flags);
    let mut broker = node.serve_command().stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    assert!(!wait(|| broker.try_wait().unwrap(), Option::is_some).unwrap().success());
    String::from_utf8(broker.wait_with_output().unwrap().stderr).unwrap()
}

fn run(node: &Node, line: &str) -> Result<String, String> {
    let line = format!("{line} --broker {}", node.address("native"));
    let output = ringmain(&line).current_dir(&node.files).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn http_status(node: &Node, path: &str) -> u16 {
    Http::at(node.address("http")).get(path).status
}

#[track_caller]
fn assert_needs_login(node: &Node) {
    assert_eq!(http_status(node, "/v1/topics/payroll/messages?partition=0&offset=0"), 401);
    run(node, "topic consume payroll -e").unwrap_err();
    run(node, &format!("topic describe payroll {AS_ROOT}")).unwrap();
}

#[test]
fn a_single_node_keeps_its_mode_until_it_is_lowered_explicitly() {
    let node = &mut new_node();
    restart(node, REQUIRED);
    run(node, &format!("topic create payroll {AS_ROOT}")).unwrap();
    for flags in ["--rpc 127.0.0.1:0", "--auth auto"] {
        restart(node, flags);
        assert_needs_login(node);
        assert!(!node.listens("rpc"), "whoever joins reads everything");
    }
    let ports = LoopbackPorts::reserve(1).unwrap();
    let peer = ports.addresses().next().unwrap();
    let with_peers = refusal(node, &format!("--node-id 1 --peers 2@{peer} --rpc 127.0.0.1:0"));
    assert!(with_peers.contains("--tls-node-ca"), "{with_peers}");
    restart(node, "--auth off --auth-bypass");
    run(node, "topic create repaired").unwrap();
    restart(node, "");
    assert_needs_login(node);

    restart(node, "--auth off");
    run(node, "topic create opened").unwrap();
    let log = node.log();
    assert!(
        log.lines().any(|it| it.contains("ringmain::audit") && it.contains("--auth off lowers")),
        "{log}"
    );
    restart(node, "");
    assert_eq!(http_status(node, "/v1/topics"), 200);
}

#[test]
fn data_and_backups_of_0_4_0_with_users_need_a_login() {
    let node = &mut new_node();
    let files = node.files.path().to_owned();
    unpack("source", &files);
    fs::rename(files.join("source"), files.join("data")).unwrap();
    // The mode is recorded before the upgrade is final, even by a node that does not enforce it.
    restart(node, "--auth-bypass");
    run(node, "topic create repaired").unwrap();
    restart(node, "");
    assert_needs_login(node);

    node.kill();
    fs::remove_dir_all(files.join("data")).unwrap();
    unpack("source", &files);
    fs::rename(files.join("source"), files.join("data")).unwrap();
    restart(node, "--hold-upgrade");
    assert_needs_login(node);

    unpack("tier", &files);
    let refused = refusal(&mut new_node(), &format!("--restore file://{}/tier", files.display()));
    assert!(refused.contains("--auth required"), "{refused}");
}

#[test]
fn protected_records_are_copied_only_to_a_cluster_whose_mode_was_chosen() {
    let bucket = directory();
    let tier = format!("file://{}", bucket.path().display());
    let source = start(&format!("--tier {tier}"));
    wait(|| source.run_as("root", "backup now"), Result::is_ok).unwrap();
    let read = |node: &Node| {
        wait(
            || run(node, "topic consume payroll -e"),
            |read| read.as_ref().is_ok_and(|it| it.contains(SECRET)),
        )
    };

    let standby = &mut new_node();
    restart(standby, "");
    let refused = run(standby, &mirror_of(&source)).unwrap_err();
    assert!(refused.contains("--auth required"), "{refused}");
    restart(standby, "--auth off");
    run(standby, &mirror_of(&source)).unwrap();
    read(standby).unwrap();
    assert!(standby.log().contains("taken by a cluster that enforces no ACLs"));

    let restored = &mut new_node();
    for flags in ["", "--auth optional"] {
        let refused = refusal(restored, &format!("--restore {tier} {flags}"));
        assert!(refused.contains("--auth required"), "{refused}");
    }
    restart(restored, &format!("--restore {tier} --auth required"));
    wait(|| run(restored, &format!("topic describe payroll {AS_ROOT}")), Result::is_ok).unwrap();
    restart(restored, "");
    assert_needs_login(restored);
}

#[test]
fn a_topic_of_a_protected_backup_is_not_restored_into_a_cluster_that_is_open_by_default() {
    let (node, bucket) = (&mut new_node(), directory());
    let tier = format!("--tier file://{}", bucket.path().display());
    restart(node, &format!("{tier} {REQUIRED}"));
    run(node, &format!("topic create payroll {AS_ROOT}")).unwrap();
    wait(|| run(node, &format!("backup now {AS_ROOT}")), Result::is_ok).unwrap();
    restart(node, &format!("{tier} --auth off"));
    run(node, "topic delete payroll").unwrap();
    restart(node, &tier);
    let restore = || run(node, "backup restore payroll --as copy");
    wait(restore, |it| it.as_ref().map_or_else(|error| error.contains("--auth"), |_| true)).unwrap_err();
}

#[test]
fn a_client_ca_closes_every_port_to_plaintext_but_for_probes() {
    let node = &mut node_with_certificates();
    let tls = "--tls-cert certs/node.pem --tls-key certs/node.key --tls-client-ca certs/ca.pem --kafka-tls 127.0.0.1:0 \
               --schema-registry 127.0.0.1:0";
    for flags in ["", "--auth optional", REQUIRED] {
        restart(node, &format!("{tls} {flags}"));
        run(node, "topic list").unwrap_err();
        assert_eq!(
            ["/v1/topics", "/metrics", "/", "/healthz"].map(|it| http_status(node, it)),
            [400, 400, 400, 200]
        );
        assert!(!node.listens("kafka") && !node.listens("rpc"));
    }
    run(node, &format!("topic list {AS_ROOT} --ca certs/ca.pem")).unwrap();
    restart(node, &format!("{tls} --auth off --tls optional"));
    run(node, "topic list").unwrap();
    assert!(node.listens("kafka"));
}

const CLIENT_CA: &str =
    "--tls-cert certs/node.pem --tls-key certs/node.key --tls-client-ca certs/ca.pem --kafka-tls off";
const WITH_CERTIFICATE: &str = "--ca certs/ca.pem --cert certs/client.pem --cert-key certs/client.key";

fn node_with_certificates() -> Node {
    let node = new_node();
    let mut generate = ringmain("generate certificates --out certs --names localhost,127.0.0.1");
    assert!(generate.current_dir(&node.files).output().unwrap().status.success());
    node
}

#[test]
fn the_need_for_certificates_stays_until_it_is_lowered_explicitly() {
    let node = &mut node_with_certificates();
    restart(node, CLIENT_CA);
    run(node, &format!("topic create payroll {WITH_CERTIFICATE}")).unwrap();
    for flags in ["", "--auth off --rpc 127.0.0.1:0", "--auth optional"] {
        restart(node, flags);
        assert_eq!(http_status(node, "/v1/topics"), 401, "{flags}");
        run(node, "topic describe payroll").unwrap_err();
        assert!(!node.listens("rpc"), "whoever joins reads everything");
    }
    assert!(node.log().contains("it has no --tls-client-ca"), "{}", node.log());
    restart(node, &format!("{CLIENT_CA} --auth off"));
    run(node, &format!("topic describe payroll {WITH_CERTIFICATE}")).unwrap();

    restart(node, "--tls optional");
    run(node, "topic create opened").unwrap();
    assert!(node.log().contains("--tls optional lowers"), "{}", node.log());
    restart(node, "");
    assert_eq!(http_status(node, "/v1/topics"), 200);
}

#[test]
fn a_backup_that_needs_certificates_is_not_restored_into_a_cluster_that_is_open_by_default() {
    let (source, bucket) = (&mut node_with_certificates(), directory());
    let tier = format!("file://{}", bucket.path().display());
    restart(source, &format!("{CLIENT_CA} --tier {tier}"));
    wait(|| run(source, &format!("topic create payroll {WITH_CERTIFICATE}")), Result::is_ok).unwrap();
    wait(|| run(source, &format!("backup now {WITH_CERTIFICATE}")), Result::is_ok).unwrap();

    let restored = &mut node_with_certificates();
    let refused = refusal(restored, &format!("--restore {tier}"));
    assert!(refused.contains("--tls-client-ca"), "{refused}");
    restart(restored, &format!("--restore {tier} {CLIENT_CA}"));
    wait(|| run(restored, &format!("topic describe payroll {WITH_CERTIFICATE}")), Result::is_ok).unwrap();
    restart(restored, "");
    assert_eq!(http_status(restored, "/v1/topics"), 401);
}

#[test]
fn the_defaults_in_a_file_from_config_print_of_0_4_0_lower_nothing() {
    let node = &mut node_with_certificates();
    let printed = r#"[listen]
# --tls: whether the ports for native clients, HTTP and other nodes accept only TLS, if there is a certificate (optional or required)
tls = "optional"
# --auth: whether clients may or must authenticate; a cluster enforces the strictest mode of its nodes (off, optional or required)
auth = "off"
"#;
    fs::write(node.files.path().join("printed.toml"), printed).unwrap();
    restart(node, &format!("--config printed.toml {REQUIRED}"));
    run(node, &format!("topic create payroll {AS_ROOT}")).unwrap();
    restart(node, "--config printed.toml");
    assert_needs_login(node);
    restart(node, &format!("--config printed.toml --auth off {CLIENT_CA}"));
    run(node, "topic describe payroll").unwrap_err();

    fs::write(node.files.path().join("chosen.toml"), "[listen]\ntls = 'optional'\nauth = \"off\"").unwrap();
    restart(node, "--config chosen.toml");
    run(node, "topic describe payroll").unwrap();
}

const USER_RULES: &str = "--tls-user-rules RULE:CN=(.*)/$1/";

#[track_caller]
fn assert_names_remedies(text: &str, flag: &str) {
    assert!(
        text.contains(&format!("same --{flag} ")) && text.contains(&format!("--give-up {flag} ")),
        "{text}"
    );
}

#[test]
fn a_node_that_omits_a_safeguard_does_not_start_until_it_gives_that_up() {
    let (node, bucket) = (&mut node_with_certificates(), directory());
    let always = format!("{REQUIRED} {CLIENT_CA} {}", flags_for(&Signer::new("one"), node.files.path()));
    let tier = format!("--tier file://{}", bucket.path().display());
    let safeguards = [
        USER_RULES,
        "--oidc-user-claim email",
        "--oidc-roles-claim roles",
        "--oidc-roles-delimiter ;",
        &tier,
    ];
    let create = |node: &Node, topic: &str| {
        wait(|| run(node, &format!("topic create {topic} {AS_ROOT} --ca certs/ca.pem")), Result::is_ok)
            .unwrap();
    };
    restart(node, &format!("{always} {}", safeguards.join(" ")));
    create(node, "payroll");
    let names = safeguards.map(|it| it[2..].split(' ').next().unwrap());
    for (position, name) in names.into_iter().enumerate() {
        let others = [&safeguards[..position], &safeguards[position + 1..]].concat().join(" ");
        assert_names_remedies(&refusal(node, &format!("{always} {others}")), name);
    }
    let printed = format!("{always} --tls-user-rules DEFAULT {}", safeguards[1..].join(" "));
    assert_names_remedies(&refusal(node, &printed), "tls-user-rules");

    // It accepts neither certificates nor tokens, and forgets nothing.
    restart(node, &format!("{REQUIRED} {tier}"));
    wait(|| run(node, &format!("topic create passwords {AS_ROOT}")), Result::is_ok).unwrap();
    assert_names_remedies(&refusal(node, &format!("{always} {tier}")), "tls-user-rules");

    restart(node, &format!("{always} --give-up {}", names.join(",")));
    create(node, "given-up");
    assert!(node.log().contains("the records are served without --tier"), "{}", node.log());
    restart(node, &always);
    create(node, "without");
}

#[test]
fn a_restored_cluster_needs_the_safeguards_of_its_backup() {
    let (source, bucket) = (&mut node_with_certificates(), directory());
    let tier = format!("file://{}", bucket.path().display());
    let as_root = |node: &Node, line: &str| {
        wait(|| run(node, &format!("{line} {AS_ROOT} --ca certs/ca.pem")), Result::is_ok).unwrap();
    };
    restart(source, &format!("{REQUIRED} {CLIENT_CA} {USER_RULES} --tier {tier}"));
    as_root(source, "topic create payroll");
    as_root(source, "backup now");

    let restored = &mut node_with_certificates();
    let restore = format!("--restore {tier} --auth required");
    assert_names_remedies(&refusal(restored, &format!("{restore} {CLIENT_CA}")), "tls-user-rules");
    restart(restored, &restore);
    wait(|| run(restored, &format!("topic describe payroll {AS_ROOT}")), Result::is_ok).unwrap();
    assert_names_remedies(&refusal(restored, &format!("--auth required {CLIENT_CA}")), "tls-user-rules");
    restart(restored, &format!("--auth required {CLIENT_CA} {USER_RULES}"));
    as_root(restored, "topic describe payroll");
}

#[test]
fn a_protected_node_stays_closed_on_another_prefix_until_it_claims_that() {
    let (node, bucket) = (&mut new_node(), directory());
    let flags = |prefix| format!("{REQUIRED} --tier file://{}/{prefix}", bucket.path().display());
    restart(node, &flags("right"));
    run(node, &format!("topic create payroll {AS_ROOT}")).unwrap();
    wait(|| run(node, &format!("backup now {AS_ROOT}")), Result::is_ok).unwrap();
    restart(node, &flags("mistyped"));
    let health = run(node, &format!("cluster health {AS_ROOT}")).unwrap_err();
    assert!(health.contains("is closed") && health.contains("/right"), "{health}");
    run(node, &format!("topic describe payroll --timeout 1 {AS_ROOT}")).unwrap_err();
    run(node, &format!("tier claim {AS_ROOT}")).unwrap();
    run(node, &format!("topic describe payroll {AS_ROOT}")).unwrap();
}

#[test]
fn a_source_with_acls_is_protected_even_if_it_needs_no_login() {
    let (source, standby) = (&mut new_node(), &mut new_node());
    restart(source, "--auth optional");
    run(source, "topic create payroll").unwrap();
    run(source, "acl deny --user * --host 10.0.0.1 --operation read --topic payroll").unwrap();
    let mirror = format!("mirror create m --from kafka://{}", source.address("kafka"));
    for flags in ["", "--auth optional"] {
        restart(standby, flags);
        let refused = run(standby, &mirror).unwrap_err();
        assert!(refused.contains("--auth required"), "{refused}");
    }
    restart(standby, "--auth off");
    let created = run(standby, &mirror).unwrap_or_else(|problems| problems);
    assert!(!created.contains("would serve them to anyone"), "{created}");
    wait(|| run(standby, "topic describe payroll"), Result::is_ok).unwrap();
}

#[test]
fn a_file_from_export_keeps_a_copys_protection_and_never_lowers_it() {
    let (node, other) = (&mut new_node(), &mut new_node());
    restart(node, "");
    restart(other, "");
    run(node, "topic create pay").unwrap();
    run(other, "topic create pay").unwrap();
    run(node, "topic create copy --config acl.inherit.from=pay --config acl.closed=true").unwrap();
    let exported = run(node, "export").unwrap();
    let inherits = r#""acl.inherit.from" = "pay""#;
    assert!(exported.contains(inherits) && exported.contains(r#""acl.closed" = true"#), "{exported}");
    let weaker = exported.replace(inherits, r#""acl.inherit.from" = """#).replace("= true", "= false");
    for file in [&exported, &weaker] {
        fs::write(other.files.path().join("cluster.toml"), file).unwrap();
        run(other, "apply cluster.toml --reset-settings").unwrap();
        assert_eq!(run(other, "export").unwrap(), exported);
    }
}

#[test]
fn a_name_that_is_a_slip_is_refused_by_every_command() {
    let node = &mut new_node();
    restart(node, "--auth optional");
    for name in ["eve*", "eve,bob", "\u{feff}eve"] {
        let refused = run(node, &format!("acl deny --user {name} --operation read --topic pay")).unwrap_err();
        assert!(refused.contains("matches nobody"), "{refused}");
    }
    for line in
        ["user create User:eve --password-file password", "role add ops User:eve", "role add Role:ops eve"]
    {
        let refused = run(node, line).unwrap_err();
        assert!(refused.contains("no part of a name"), "{refused}");
    }
    run(node, "acl deny --user User:CN=eve,O=Acme --operation read --topic pay").unwrap();
}

/// Three nodes with certificates, which ask their clients for one.
struct Members {
    nodes: [Node; 3],
    ports: LoopbackPorts,
    certificates: TempDir,
}

impl Members {
    fn new() -> Self {
        let certificates = directory();
        for id in 1..=3 {
            let mut generate =
                ringmain(&format!("generate certificates --out . --names 127.0.0.1 --node {id}"));
            assert!(generate.current_dir(&certificates).output().unwrap().status.success());
        }
        Self { nodes: [(); 3].map(|()| new_node()), ports: LoopbackPorts::reserve(3).unwrap(), certificates }
    }

    fn restart(&mut self, id: usize, flags: &str) {
        let peers = Vec::from_iter(self.ports.addresses().zip(1..).map(|(at, id)| format!("{id}@{at}")));
        let (rpc, at) = (self.ports.addresses().nth(id - 1).unwrap(), self.certificates.path().display());
        let flags = format!(
            "--node-id {id} --rpc {rpc} --peers {} --tls-cert {at}/node-{id}.pem --tls-key {at}/node-{id}.key \
             --tls-node-ca {at}/ca.pem --tls-client-ca {at}/ca.pem --kafka-tls off {flags}",
            peers.join(",")
        );
        restart(&mut self.nodes[id - 1], &flags);
    }

    fn restart_all(&mut self, flags: &str) {
        self.nodes.iter_mut().for_each(Node::kill);
        (1..=3).for_each(|id| self.restart(id, flags));
    }

    fn run(&self, id: usize, line: &str) -> Result<String, String> {
        run(
            &self.nodes[id - 1],
            &format!("{line} --timeout 2 --ca {}/ca.pem", self.certificates.path().display()),
        )
    }

    fn create(&self, credentials: &str) {
        let create = || self.run(1, &format!("topic create payroll {credentials}"));
        wait(
            || create().or_else(|_| self.run(1, &format!("topic describe payroll {credentials}"))),
            Result::is_ok,
        )
        .unwrap();
    }

    fn run_as_root(&self, id: usize, line: &str) -> String {
        wait(|| self.run(id, &format!("{line} {AS_ROOT}")), Result::is_ok).unwrap()
    }
}

#[test]
fn members_without_auth_take_passwords_instead_of_certificates_once_their_cluster_has_logins() {
    let cluster = &mut Members::new();
    cluster.restart_all("");
    let at = cluster.certificates.path().display().to_string();
    cluster.create(&format!("--cert {at}/client.pem --cert-key {at}/client.key"));
    cluster.run(1, "topic list").unwrap_err();

    cluster.restart_all(REQUIRED);
    cluster.run_as_root(1, "cluster health");
    cluster.restart_all("");
    assert!(cluster.run_as_root(1, "topic list").contains("payroll"));
    cluster.run(1, "topic list").unwrap_err();
}

#[test]
fn a_member_on_a_new_disk_is_closed_if_it_omits_a_safeguard() {
    let (cluster, flags) = (&mut Members::new(), format!("{REQUIRED} {USER_RULES}"));
    cluster.restart_all(&flags);
    cluster.create(AS_ROOT);
    cluster.run_as_root(1, "cluster health");
    cluster.nodes[2].kill();
    fs::remove_dir_all(cluster.nodes[2].files.path().join("data")).unwrap();
    cluster.restart(3, REQUIRED);
    let health = || cluster.run(3, &format!("cluster health {AS_ROOT}")).unwrap_or_else(|problems| problems);
    assert_names_remedies(&wait(health, |it| it.contains("is closed")), "tls-user-rules");
    cluster.restart(3, &flags);
    cluster.run_as_root(3, "cluster health");
}
