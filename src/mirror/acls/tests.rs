use ringmain_access::permissions::{ANY, CLUSTER, Operation};
use ringmain_metadata::controller::{Controller, Origin, Step};
use ringmain_metadata::mirror_updates::{Definition, MirrorUpdate};
use ringmain_wire::ids::{ProducerId, ShardId};
use ringmain_wire::native::mirror::{MirrorOptions, MirrorSpec};

use super::*;
use crate::scope::Limits;

/// Parses an ACL such as `allow User:ann read topic orders`, with `orders*` for a prefix.
fn acl(words: &str) -> Acl {
    let [verb, principal, operation, kind, name] = words.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{words}")
    };
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    Acl {
        principal: principal.to_owned(),
        kind: Kind::of_name(kind).unwrap(),
        name: prefix.unwrap_or(name).to_owned(),
        is_prefix: prefix.is_some(),
        operation: Operation::of_name(operation).unwrap(),
        is_allowed: verb == "allow",
        host: ANY.to_owned(),
    }
}

fn acls(all: &[&str]) -> SortedSet<Acl> {
    all.iter().copied().map(acl).collect()
}

fn feed() -> Scope {
    Scope::Limited(limits())
}

fn limits() -> Limits {
    let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
    Limits {
        topics: names(&["feed"]),
        groups: names(&["readers", ANY]),
        originals: names(&["jobs"]),
        ..Limits::default()
    }
}

/// A cluster with the mirror `m`.
struct Site {
    catalog: Catalog,
    memory: AclMemory,
    notes: Vec<String>,
    detached: SortedSet<String>,
}

impl Site {
    fn new(own: &[&str]) -> Self {
        let mut site = Self {
            catalog: Catalog::default(),
            memory: AclMemory::default(),
            notes: Vec::new(),
            detached: SortedSet::new(),
        };
        site.alter(own, &[]);
        let spec = MirrorSpec { name: "m".to_owned(), copies_access: true, ..MirrorSpec::default() };
        site.run(vec![
            MirrorChange::Set { spec, cluster: String::new(), scratch: None, producers_from: ProducerId(0) }
                .into_command(),
        ]);
        site
    }

    fn run(&mut self, commands: Vec<Command>) {
        for command in commands {
            let mut controller = Controller::new(0);
            controller.handle_command(Origin { shard: ShardId(0), request: 0 }, command);
            match controller.poll(&self.catalog).unwrap() {
                Step::Log(record) => drop(self.catalog.apply(&record)),
                Step::Respond(_, decision) => drop(decision.unwrap()),
            }
        }
    }

    fn alter(&mut self, add: &[&str], remove: &[&str]) {
        let [add, remove] = [add, remove].map(|all| acls(all).into_iter().collect());
        self.run(vec![Command::AlterAcls(AlterAcls { add, remove, trial: None })]);
    }

    fn plan(&mut self, source: &SortedSet<Acl>, scope: &Scope, seconds: u64) -> Vec<Command> {
        self.notes.clear();
        self.memory.plan(
            &self.catalog,
            "m",
            source,
            (scope, &SortedSet::new(), &self.detached),
            Mono(0) + Duration::from_secs(seconds),
            &mut self.notes,
        )
    }

    fn copy(&mut self, source: &SortedSet<Acl>, scope: &Scope, seconds: u64) -> SortedSet<Acl> {
        let commands = self.plan(source, scope, seconds);
        self.run(commands);
        self.acls()
    }

    fn acls(&self) -> SortedSet<Acl> {
        self.catalog.permissions().iter().cloned().collect()
    }
}

const READ: &str = "allow User:ann read topic feed";
const WILDCARD: &str = "allow User:ann read topic *";

#[test]
fn a_limited_mirror_grants_nothing_beyond_its_topics_their_groups_and_their_writers_ids() {
    let mut source = acls(&[
        WILDCARD,
        &format!("allow User:ann alter cluster {CLUSTER}"),
        "allow User:ann read topic payroll",
        "allow User:ann all group *",
        "allow User:ann write transactional-id ann",
        "deny User:eve all topic fe*",
        "deny User:ann read topic jo*",
        "allow Role:writers write topic f*",
        "allow Role:writers write transactional-id feed-*",
        "allow User:bob write transactional-id *",
        "deny User:eve write transactional-id *",
    ]);
    source.insert(Acl::of_membership("writers", "bob"));
    let expected = acls(&[
        READ,
        "allow User:ann read group readers",
        "deny User:eve all topic feed",
        "deny User:ann read topic jobs",
        "allow Role:writers write topic feed",
        "allow User:bob write topic feed",
        "allow User:bob write transactional-id feed-*",
        "allow Role:writers write transactional-id feed-*",
        "deny User:eve write transactional-id feed-*",
    ]);
    let mut site = Site::new(&[]);
    assert_eq!(describe_additions(&site.plan(&source, &feed(), 0)).len(), expected.len());
    assert_eq!(site.copy(&source, &feed(), 0), expected);
    assert!(site.plan(&source, &feed(), 5).is_empty());
    assert_eq!(site.copy(&acls(&[]), &feed(), 10), acls(&[]));
}

#[test]
fn acls_outside_the_scope_stay_and_are_named_until_the_scope_is_changed() {
    let (mut site, source) = (Site::new(&[]), acls(&[WILDCARD]));
    site.copy(&source, &Scope::Everything, 0);
    assert_eq!(site.copy(&source, &feed(), 5), acls(&[WILDCARD, READ]));
    assert!(
        site.notes[0].contains("reach beyond") && site.notes[0].ends_with("read on each topic"),
        "{:?}",
        site.notes
    );
    site.memory.has_new_scope = true;
    assert_eq!(site.copy(&source, &feed(), 10), acls(&[READ]));
}

#[test]
fn an_acl_that_was_here_before_is_removed_only_by_a_reversed_mirror() {
    let (mut site, own) = (Site::new(&[READ]), acls(&[READ]));
    site.copy(&own, &feed(), 0);
    assert_eq!(site.copy(&acls(&[]), &feed(), 5), own);
    assert!(site.notes[0].ends_with("they stay: allow User:ann read on topic \"feed\""), "{:?}", site.notes);
    let options = MirrorOptions { adopts_acls: true, ..MirrorOptions::default() };
    let spec = site.catalog.mirrors().by_name["m"].spec.clone();
    site.run(vec![
        MirrorUpdate::Set(Box::new(Definition { spec, options, ..Definition::default() })).into_command(),
    ]);
    assert_eq!(site.copy(&acls(&[]), &feed(), 10), acls(&[]));
}

#[test]
fn an_acl_that_was_removed_here_returns_only_if_the_source_grants_it_again() {
    let (mut site, source, none) = (Site::new(&[]), acls(&[READ]), acls(&[]));
    site.copy(&source, &feed(), 0);
    site.alter(&[], &[READ]);
    for (source, seconds) in
        [(&source, 5), (&source, 500), (&none, 505), (&source, 510), (&none, 515), (&none, 600)]
    {
        assert_eq!(site.copy(source, &feed(), seconds), none, "at {seconds}");
    }
    assert_eq!(site.copy(&source, &feed(), 605), source);
}

#[test]
fn a_removal_holds_between_clusters_that_mirror_each_other_in_every_order() {
    for order in 0..1 << 8 {
        let mut sites = [Site::new(&[]), Site::new(&[])];
        sites[0].alter(&[READ], &[]);
        // Each site alternately reads the other, and applies what it has planned.
        let mut planned = [None, None];
        let turns = (0..8).map(|step| order >> step & 1).chain([0, 1].repeat(6));
        for (step, turn) in turns.enumerate() {
            if step == 4 {
                sites[0].alter(&[], &[READ]);
            }
            let source = sites[1 - turn].acls();
            match planned[turn].take() {
                None => planned[turn] = Some(sites[turn].plan(&source, &Scope::Everything, step as u64)),
                Some(commands) => sites[turn].run(commands),
            }
        }
        assert_eq!(sites.each_ref().map(Site::acls), [acls(&[]), acls(&[])], "order {order:08b}");
    }
}

#[test]
fn a_role_grants_a_topic_to_its_members_at_the_source_until_its_acl_is_removed_here() {
    let of_role = "allow Role:ops read topic feed";
    let (mut source, local) = (acls(&[of_role]), Acl::of_membership("ops", "bob"));
    source.insert(Acl::of_membership("ops", "ann"));
    let mut site = Site::new(&[]);
    assert_eq!(site.copy(&source, &feed(), 0), acls(&[of_role, READ]));
    site.alter(&[], &[of_role]);
    assert_eq!(site.copy(&source, &feed(), 5), acls(&[]));

    let mut site = Site::new(&[]);
    site.run(vec![Command::AlterAcls(AlterAcls { add: vec![local.clone()], ..AlterAcls::default() })]);
    assert_eq!(site.copy(&source, &feed(), 0), [local, acl(READ)].into());
}

#[test]
fn a_member_whom_an_operator_adds_to_a_role_here_gets_its_copied_acls() {
    let (mut site, source) = (Site::new(&[]), acls(&["allow Role:ops read topic feed"]));
    site.copy(&source, &feed(), 0);
    let add = vec![Acl::of_membership("ops", "eve")];
    site.run(vec![Command::AlterAcls(AlterAcls { add, ..AlterAcls::default() })]);
    let expected = site.acls();
    assert_eq!(site.copy(&source, &feed(), 5), expected);
}

#[test]
fn a_topic_that_no_longer_follows_the_source_keeps_its_denials_and_gets_no_new_readers() {
    for scope in [feed(), Scope::Everything] {
        let mut site = Site::new(&[]);
        site.copy(&acls(&[READ, "deny User:eve read topic fe*"]), &scope, 0);
        site.detached.insert("feed".to_owned());
        for seconds in [5, 10] {
            let kept = site.copy(&acls(&[READ, "allow User:bob read topic feed"]), &scope, seconds);
            assert_eq!(kept, acls(&[READ, "deny User:eve read topic feed"]));
        }
        assert_eq!(site.copy(&acls(&[]), &scope, 15), acls(&["deny User:eve read topic feed"]));
    }
}

#[test]
fn neither_wide_acls_nor_the_members_of_roles_open_a_detached_topic() {
    let (mut site, member) = (Site::new(&[]), Acl::of_membership);
    let roles = acls(&["allow Role:staff read topic feed", "deny Role:temps read topic fe*", WILDCARD]);
    let mut source = roles.clone();
    source.insert(member("temps", "ann"));
    site.copy(&source, &Scope::Everything, 0);
    site.detached.insert("feed".to_owned());
    let mut expected = roles;
    expected.insert(member("staff", "bob"));
    source.clone_from(&expected);
    source.extend(acls(&["allow User:cy read topic f*", "allow User:* all topic *"]));
    expected.extend(acls(&["deny User:ann read topic feed", "deny User:bob read topic feed"]));
    for seconds in [5, 10] {
        assert_eq!(site.copy(&source, &Scope::Everything, seconds), expected);
    }
}

#[test]
fn a_reversed_mirror_repeats_no_wider_acl_and_denies_whom_its_source_has_dropped() {
    let own = [WILDCARD, "allow User:bob write topic fe*"];
    let (mut site, scope) = (Site::new(&own), Scope::Limited(Limits { is_reversed: true, ..limits() }));
    assert_eq!(
        site.copy(&acls(&[READ]), &scope, 0),
        acls(&[own[0], own[1], "deny User:bob write topic feed"])
    );
    assert_eq!(site.copy(&acls(&[READ, "allow User:bob write topic feed"]), &scope, 5), acls(&own));
    assert!(site.copy(&acls(&[]), &scope, 10).contains(&acl("deny User:ann read topic feed")));
}

#[test]
fn an_acl_that_somebody_else_removes_and_adds_again_is_none_of_the_mirrors() {
    let (mut site, other) = (Site::new(&[]), "deny User:eve read topic payroll");
    for (add, remove) in [(&[other][..], &[][..]), (&[], &[other]), (&[other], &[])] {
        site.alter(add, remove);
    }
    assert!(site.catalog.mirrors().by_name["m"].acls.is_empty());
}

#[test]
fn an_unsupported_denial_holds_back_grants_but_no_revocation() {
    let (denial, later) = ("deny User:eve read topic feed", "allow User:bob read topic feed");
    let mut site = Site::new(&[]);
    site.copy(&acls(&[READ, denial]), &Scope::Everything, 0);
    site.memory.unsupported_denial = Some(String::new());
    assert_eq!(site.copy(&acls(&[later]), &Scope::Everything, 5), acls(&[denial]));
    site.memory.unsupported_denial = None;
    assert_eq!(site.copy(&acls(&[later]), &Scope::Everything, 10), acls(&[later]));
}

#[test]
fn a_wildcard_is_narrowed_if_a_denial_could_override_a_role_in_a_token() {
    const OF_ROLE: &str = "allow Role:hr read topic own";
    let (topics, none) = (SortedSet::from_iter(["own".to_owned()]), SortedSet::new);
    let scope = Scope::Except { topics, roles: none(), privileged: none() };
    for (accepts_tokens, expected) in
        [(false, &[OF_ROLE, WILDCARD, "deny User:ann read topic own"][..]), (true, &[OF_ROLE])]
    {
        let mut site = Site::new(&[OF_ROLE]);
        site.memory.accepts_tokens = accepts_tokens;
        assert_eq!(site.copy(&acls(&[WILDCARD]), &scope, 0), acls(expected));
    }
}
