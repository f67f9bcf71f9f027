use super::*;
use Operation::{All, Alter, Create, Describe, Read, Write};

/// Parses an ACL such as `allow ann read topic orders`, with `orders*` for a prefix and an optional address at the end.
fn acl(words: &str) -> Acl {
    let words: Vec<&str> = words.split(' ').collect();
    let [verb, user, operation, kind, name, ..] = words[..] else { panic!("{words:?}") };
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    let acl = Acl {
        principal: format!("{USER}{user}"),
        kind: Kind::of_name(kind).unwrap(),
        name: prefix.unwrap_or(name).to_owned(),
        is_prefix: prefix.is_some(),
        operation: Operation::of_name(operation).unwrap(),
        is_allowed: verb == "allow",
        host: (*words.get(5).unwrap_or(&ANY)).to_owned(),
    };
    acl.check().unwrap();
    acl
}

fn permissions(acls: &[&str]) -> Permissions {
    let mut permissions = Permissions::default();
    permissions
        .alter(&AlterAcls { add: acls.iter().map(|words| acl(words)).collect(), ..AlterAcls::default() });
    permissions
}

fn caller<'a>(user: &'a str, address: &str) -> Caller<'a> {
    Caller { user: Some(user).filter(|user| !user.is_empty()), address: address.parse().ok() }
}

#[track_caller]
fn check(acls: &[&str], user: &str, operation: Operation, topic: &str, is_allowed: bool) {
    let permissions = permissions(acls);
    let evaluated = permissions.judge(caller(user, "10.0.0.1"), &[], operation, Resource::topic(topic));
    assert_eq!(evaluated.0, is_allowed, "{acls:?}: {user} {operation} {topic}: {:?}", evaluated.1);
}

#[test]
fn operations_without_an_acl_are_denied() {
    check(&[], "ann", Read, "orders", false);
    check(&["allow bob read topic orders"], "ann", Read, "orders", false);
    check(&["allow ann read topic orders"], "ann", Read, "orders", true);
    check(&["allow ann read topic orders"], "ann", Write, "orders", false);
    check(&["allow ann read topic orders"], "ann", Read, "order", false);
    check(&["allow ann read group orders"], "ann", Read, "orders", false);
}

#[test]
fn names_match_literally_by_prefix_or_by_wildcard() {
    for name in ["orders", "ord*", "*"] {
        check(&[&format!("allow ann read topic {name}")], "ann", Read, "orders", true);
    }
    check(&["allow ann read topic orders*"], "ann", Read, "order", false);
    // A prefix length may fall inside a multi-byte character of another name.
    check(&["allow ann read topic é*"], "ann", Read, "aé", false);
    check(&["allow ann read topic ab*"], "ann", Read, "aé", false);
}

#[test]
fn deny_wins_regardless_of_specificity() {
    for ban in ["deny ann read topic *", "deny * read topic orders", "deny ann all topic ord*"] {
        check(&["allow ann read topic orders", ban], "ann", Read, "orders", false);
    }
    check(&["allow ann all topic *", "deny ann write topic orders"], "ann", Read, "orders", true);
    // Denying writes does not deny describing.
    check(&["allow ann all topic *", "deny ann write topic orders"], "ann", Describe, "orders", true);
}

#[test]
fn permission_to_change_implies_describe() {
    for operation in ["read", "write", "delete", "alter", "describe", "all"] {
        check(&[&format!("allow ann {operation} topic orders")], "ann", Describe, "orders", true);
    }
    check(&["allow ann create topic orders"], "ann", Describe, "orders", false);
    check(&["allow ann alter-configs topic orders"], "ann", Operation::DescribeConfigs, "orders", true);
    check(&["allow ann alter-configs topic orders"], "ann", Describe, "orders", false);
}

#[test]
fn acls_match_addresses_and_unauthenticated_clients() {
    let acls = ["allow ann all topic * 10.0.0.1", "deny * all topic secrets ::ffff:10.0.0.1"];
    check(&acls, "ann", Alter, "orders", true);
    check(&acls, "ann", Read, "secrets", false);
    let permissions = permissions(&acls);
    for address in ["10.0.0.2", "::1", ""] {
        assert!(
            !permissions.judge(caller("ann", address), &[], Read, Resource::topic("orders")).0,
            "{address}"
        );
    }
    check(&["allow * read topic orders"], "", Read, "orders", true);
    check(&["allow ANONYMOUS read topic orders"], "", Read, "orders", true);
    check(&["allow ann read topic orders"], "", Read, "orders", false);
}

#[test]
fn any_resource_check_passes_unless_a_deny_covers_every_allow() {
    let somewhere = |acls: &[&str], operation| {
        permissions(acls).allow_anywhere(caller("ann", "10.0.0.1"), &[], operation, Kind::Topic)
    };
    assert!(somewhere(&["allow ann write topic orders"], Write));
    assert!(somewhere(&["allow * write topic ord*"], Write));
    assert!(!somewhere(&["allow bob write topic orders"], Write));
    assert!(!somewhere(&["allow ann write topic orders 10.0.0.2"], Write));
    assert!(!somewhere(&["allow ann write topic orders", "deny ann write topic orders"], Write));
    assert!(!somewhere(&["allow ann write topic orders", "deny * all topic or*"], Write));
    assert!(!somewhere(&["allow ann write topic ord*", "deny ann write topic ord*"], Write));
    assert!(somewhere(&["allow ann write topic ord*", "deny ann write topic ord"], Write), "others begin so");
    assert!(somewhere(&["allow ann write topic *", "deny ann write topic ord*"], Write));
    assert!(!somewhere(&["allow ann write topic *", "deny ann write topic *"], Write));
}

#[test]
fn removed_acls_leave_nothing_behind() {
    let words =
        ["allow ann read topic orders", "deny * all topic ord*", "allow bob create cluster kafka-cluster"];
    let mut permissions = permissions(&words);
    assert_eq!((permissions.count(), permissions.iter().count()), (3, 3));
    let all: Vec<&Acl> = permissions.iter().collect();
    for index in 0..3 {
        assert_eq!(permissions.after(Some(all[index])).collect::<Vec<_>>(), all[index + 1..]);
    }
    assert_eq!(permissions.after(None).count(), 3);
    assert!(permissions.has(&acl(words[1])) && !permissions.has(&acl("deny * all topic or*")));
    let bob = caller("bob", "");
    assert!(permissions.judge(bob, &[], Create, Resource::CLUSTER).0);
    let remove = words.iter().map(|words| acl(words)).collect();
    permissions.alter(&AlterAcls { remove, trial: Some(true), ..AlterAcls::default() });
    assert_eq!((permissions.count(), permissions.trial()), (0, Some(true)));
    assert!(
        permissions.by_resource.values().all(|by_resource| *by_resource == ResourceAcls::default()),
        "{permissions:?}"
    );
    assert!(!permissions.judge(bob, &[], All, Resource::CLUSTER).0);
}

#[test]
fn acl_that_could_never_match_is_refused() {
    let good = acl("allow ann read topic orders");
    let cluster = Acl { kind: Kind::Cluster, name: CLUSTER.to_owned(), ..good.clone() };
    assert_eq!((good.check(), cluster.check()), (Ok(()), Ok(())));
    for bad in [
        Acl { principal: "ann".to_owned(), ..good.clone() },
        Acl { principal: "User:".to_owned(), ..good.clone() },
        Acl { name: String::new(), ..good.clone() },
        Acl { host: "10.0.0.0/33".to_owned(), ..good.clone() },
        Acl { host: "::ffff:10.0.0.0/104".to_owned(), ..good.clone() },
        Acl { host: "localhost".to_owned(), ..good.clone() },
        Acl { kind: Kind::Cluster, ..good },
        Acl { is_prefix: true, ..cluster },
    ] {
        assert!(bad.check().is_err(), "{bad:?}");
    }
}

#[test]
fn impossible_names_are_refused_but_still_read() {
    let good = acl("allow ann read topic orders");
    let topic = |name: &str, is_prefix| Acl { name: name.to_owned(), is_prefix, ..good.clone() };
    let principal = |text: &str| Acl { principal: text.to_owned(), ..good.clone() };
    let group = Acl { kind: Kind::Group, ..topic("any text/at all", false) };
    for possible in [
        topic("*", false),
        topic(".", true),
        principal("User:CN=Ann Lee,O=x"),
        principal("User:*"),
        principal("User:CN=*.example.com"),
        principal("Role:Sales, EMEA"),
        group,
    ] {
        assert_eq!(possible.check_names(), Ok(()));
    }
    let topics = ["payroll ", "a,b", "pay*", "..", &"a".repeat(250)].map(|name| topic(name, false));
    let principals = [
        "User:ann ",
        "User: ann",
        "user:ann",
        "Group:ops",
        "Role:ops ",
        "User:eve*",
        "User:CN=eve*",
        "User:eve,bob",
        "User:\u{feff}eve",
        "User:User:eve",
    ]
    .map(principal);
    let others = [topic("*", true), Acl::of_membership("ops", "ann "), Acl::of_membership("ops", "*")];
    for impossible in topics.into_iter().chain(principals).chain(others) {
        assert!(impossible.check_names().is_err(), "{impossible:?}");
        assert_eq!(Acl::parse(impossible.entry()), Ok(impossible));
    }
}

#[test]
fn a_subnet_matches_the_addresses_in_it() {
    let matches = |host: &str, address: &str| {
        let acl = Acl { host: host.to_owned(), ..acl("allow ann read topic orders") };
        acl.check().unwrap();
        acl.is_for_host(address.parse().ok())
    };
    let addresses = ["10.1.2.0", "10.1.2.255", "10.1.3.0", "2001:db8::1", "unknown"];
    let matching = |host| addresses.map(|address| matches(host, address));
    assert_eq!(matching("10.1.2.0/24"), [true, true, false, false, false]);
    assert_eq!(matching("10.1.2.7/24"), [true, true, false, false, false]);
    assert_eq!(matching("0.0.0.0/0"), [true, true, true, false, false]);
    assert_eq!(matching("2001:db8::/32"), [false, false, false, true, false]);
}

#[test]
fn a_role_applies_to_its_members_and_to_tokens_that_list_it() {
    let rule = |principal: &str, is_allowed| Acl {
        principal: principal.to_owned(),
        kind: Kind::Topic,
        name: "orders".to_owned(),
        is_allowed,
        ..Acl::of_membership("", "")
    };
    let mut permissions = Permissions::default();
    let add = vec![rule("Role:ops", true), rule("Role:guests", false), Acl::of_membership("ops", "ann")];
    permissions.alter(&AlterAcls { add, ..AlterAcls::default() });
    let may = |permissions: &Permissions, user, roles: &[&str]| {
        let (caller, roles) =
            (Caller { user: Some(user), address: None }, roles.iter().map(ToString::to_string));
        let roles: Vec<String> = roles.collect();
        let (may, _) = permissions.judge(caller, &roles, Write, Resource::topic("orders"));
        assert_eq!(permissions.allow_anywhere(caller, &roles, Write, Kind::Topic), may);
        may
    };
    assert!(may(&permissions, "ann", &[]) && may(&permissions, "bob", &["ops"]));
    assert!(!may(&permissions, "ops", &[]) && !may(&permissions, "bob", &["*"]));
    assert!(!may(&permissions, "ann", &["guests"]), "a denial overrides");
    permissions.alter(&AlterAcls { remove: vec![Acl::of_membership("ops", "ann")], ..AlterAcls::default() });
    assert!(!may(&permissions, "ann", &[]) && permissions.roles.is_empty());
}
