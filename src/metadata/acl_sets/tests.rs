use ringmain_access::permissions::{Caller, Kind, Operation, Resource};
use ringmain_wire::ids::{PartitionId, PartitionIndex, ProducerId, ShardId, TimestampMs};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::mirror::{MirrorOptions, MirrorSpec};

use super::*;
use crate::config::ACL_INHERIT_FROM;
use crate::controller::{Command, Controller, CreateTopic, Origin, Step};
use crate::level::Level;
use crate::mirror::NewTopic;
use crate::mirror_updates::Definition;

/// Parses `+ann topic pay*`, `-Role:temps group billing` or `temps has cy`. All are for reading.
fn acl(text: &str) -> Acl {
    let [who, kind, name] = Vec::from_iter(text.split(' '))[..] else { panic!("{text}") };
    if kind == "has" {
        return Acl::of_membership(who, name);
    }
    let prefix = name.strip_suffix('*').filter(|it| !it.is_empty());
    Acl {
        principal: if who.contains(':') { who[1..].to_owned() } else { format!("User:{}", &who[1..]) },
        kind: Kind::of_name(kind).unwrap(),
        name: prefix.unwrap_or(name).to_owned(),
        is_prefix: prefix.is_some(),
        operation: Operation::Read,
        is_allowed: who.starts_with('+'),
        host: "*".to_owned(),
    }
}

fn acls(texts: &[&str]) -> SortedSet<Acl> {
    texts.iter().copied().map(acl).collect()
}

/// A cluster with the mirror `m`.
struct Cluster {
    catalog: Catalog,
    controller: Controller,
    replacements: u64,
}

impl Cluster {
    fn new(options: MirrorOptions) -> Self {
        let mut cluster = Self::held(options);
        cluster.catalog.apply(&Record::Finalize);
        cluster
    }

    /// Its upgrade is not final.
    fn held(options: MirrorOptions) -> Self {
        let mut cluster =
            Self { catalog: Catalog::default(), controller: Controller::new(1), replacements: 0 };
        let spec = MirrorSpec { name: "m".to_owned(), copies_access: true, ..MirrorSpec::default() };
        let definition = Definition { spec, options, producers_from: ProducerId(0), ..Definition::default() };
        cluster.run(MirrorUpdate::Set(Box::new(definition)).into_command());
        cluster
    }

    fn try_run(&mut self, command: Command) -> bool {
        self.controller.handle_command(Origin { shard: ShardId(0), request: 1 }, command);
        match self.controller.poll(&self.catalog).unwrap() {
            Step::Log(record) => {
                self.controller.handle_logged(0);
                self.catalog.apply(&Record::decode(&record.encode()).unwrap());
                self.controller.finish_change().is_some()
            }
            Step::Respond(_, decision) => decision.is_ok(),
        }
    }

    fn run(&mut self, command: Command) {
        assert!(self.try_run(command.clone()), "{command:?}");
    }

    fn add(&mut self, texts: &[&str]) {
        self.run(Command::AlterAcls(AlterAcls { add: Vec::from_iter(acls(texts)), ..AlterAcls::default() }));
    }

    fn create(&mut self, name: &str) {
        self.run(Command::Create(CreateTopic {
            name: name.to_owned(),
            partitions: 1,
            ..CreateTopic::default()
        }));
    }

    fn follow(&mut self, name: &str, originals: Option<&str>) -> TopicId {
        let id = TopicId([self.catalog.stored_topics().count() as u8 + 1; 16]);
        let setting =
            originals.map(|it| ConfigEntry { key: ACL_INHERIT_FROM.to_owned(), value: it.to_owned() });
        let configs = Vec::from_iter(setting);
        let new = Some(NewTopic { name: name.to_owned(), partitions: 1, replication_factor: 1, configs });
        self.run(
            MirrorChange::Follow { mirror: "m".to_owned(), id, source: id, at: TimestampMs(0), new }
                .into_command(),
        );
        id
    }

    fn updates(&mut self, acls: &SortedSet<Acl>) -> Vec<MirrorUpdate> {
        self.replacements += 1;
        let groups = SortedSet::from([("billing".to_owned(), "payroll".to_owned())]);
        self.catalog.mirrors().acl_sets.replacement("m", acls, &groups, self.replacements)
    }

    fn replace(&mut self, texts: &[&str]) {
        self.updates(&acls(texts)).into_iter().for_each(|it| self.run(it.into_command()));
    }

    fn promote(&mut self, topics: Option<TopicId>) {
        let (is_whole, topics) = (topics.is_none(), Vec::from_iter(topics));
        self.run(MirrorChange::BeginPromotion { mirror: "m".to_owned(), topics, is_whole }.into_command());
    }

    fn readers_of(&self, resource: Resource<'_>) -> String {
        let may = |user: &&str| {
            let caller = Caller { user: Some(user), address: None };
            self.catalog.authorize(caller, &[], Operation::Read, resource).is_allowed
        };
        Vec::from_iter(["ann", "bob", "cy"].into_iter().filter(may)).join(",")
    }

    fn readers(&self, topic: &str) -> String {
        self.readers_of(Resource::topic(topic))
    }

    fn local(&self) -> SortedSet<Acl> {
        self.catalog.permissions().iter().cloned().collect()
    }
}

const SOURCE: [&str; 5] =
    ["+ann topic *", "+Role:staff topic pay*", "staff has bob", "+ann group *", "-cy topic payroll"];

fn reversed() -> MirrorOptions {
    MirrorOptions { adopts_acls: true, ..MirrorOptions::default() }
}

#[test]
fn a_set_governs_only_the_mirrors_topics_and_groups_and_a_denial_in_either_wins() {
    let mut cluster = Cluster::new(MirrorOptions::default());
    cluster.create("paid");
    cluster.follow("payroll", None);
    cluster.add(&["+cy topic *", "staff has cy"]);
    cluster.replace(&SOURCE);
    assert_eq!(["payroll", "paid", "payslips"].map(|it| cluster.readers(it)), ["ann,bob", "cy", "cy"]);
    assert_eq!(["billing", "own"].map(|it| cluster.readers_of(Resource::group(it))), ["ann", ""]);
    cluster.add(&["-ann topic pay*"]);
    assert_eq!(cluster.readers("payroll"), "bob");
}

#[test]
fn the_originals_of_a_mirrored_copy_are_at_the_source_and_close_it_when_they_stay_there() {
    let mut cluster = Cluster::new(MirrorOptions { prefix: "east.".to_owned(), ..MirrorOptions::default() });
    cluster.create("east.payroll");
    cluster.follow("east.dead", Some("east.payroll"));
    cluster.add(&["+bob topic *"]);
    assert_eq!(cluster.readers("east.dead"), "");
    cluster.replace(&["+ann topic payroll", "+* topic dead"]);
    assert_eq!([cluster.readers("east.dead"), cluster.readers("east.payroll")], ["ann", "bob"]);
    cluster.promote(None);
    assert_eq!(cluster.readers("east.dead"), "");
}

#[test]
fn a_large_set_is_replaced_at_once_and_only_if_it_differs() {
    let mut cluster = Cluster::new(MirrorOptions::default());
    cluster.follow("payroll", None);
    cluster.replace(&["+ann topic payroll"]);
    let many = (0..100_000).map(|it| acl(&format!("+user-{it} topic topic-{it}")));
    let large = many.chain([acl("+bob topic payroll")]).collect();
    let (deposed, mut updates) = (cluster.updates(&large), cluster.updates(&large));
    let last = updates.pop().unwrap();
    for update in updates {
        let record = Record::Mirror(Box::new(update.clone()));
        assert!(record.encode().len() < 64 << 10 && record.level() == Level::UPGRADES);
        cluster.run(update.into_command());
    }
    assert!(!cluster.try_run(deposed[1].clone().into_command()));
    cluster.catalog = Catalog::decode(&cluster.catalog.encode()).unwrap();
    cluster.catalog.finalized = Level::NEWEST;
    assert_eq!(cluster.readers("payroll"), "ann");
    cluster.run(last.into_command());
    assert_eq!(cluster.readers("payroll"), "bob");
    assert_eq!(cluster.updates(&large), []);
    assert!(!cluster.try_run(deposed[0].clone().into_command()));
}

#[test]
fn a_promotion_imports_exactly_its_resources_unless_the_cluster_holds_nothing_else() {
    let literals = [
        "+ann topic payroll",
        "+Role:staff topic payroll",
        "+bob topic payroll",
        "+ann group billing",
        "-cy topic payroll",
    ];
    for (has_own, copies_all_acls, expected) in
        [(false, false, SOURCE), (true, true, SOURCE), (true, false, literals)]
    {
        let mut cluster = Cluster::new(MirrorOptions { copies_all_acls, ..MirrorOptions::default() });
        if has_own {
            cluster.create("own");
        }
        cluster.follow("payroll", None);
        cluster.replace(&SOURCE);
        cluster.promote(None);
        assert_eq!((cluster.local(), cluster.catalog.acl_set("m")), (acls(&expected), None));
    }
}

#[test]
fn a_promoted_topic_no_longer_follows_the_set() {
    let mut cluster = Cluster::new(MirrorOptions::default());
    let (payroll, _) = (cluster.follow("payroll", None), cluster.follow("other", None));
    cluster.replace(&["+ann topic *"]);
    cluster.promote(Some(payroll));
    cluster.replace(&["+bob topic *"]);
    cluster.promote(None);
    assert_eq!([cluster.readers("payroll"), cluster.readers("other")], ["ann", "bob"]);
}

#[test]
fn whatever_takes_a_topic_from_its_set_opens_it_to_nobody() {
    let id = TopicId([1; 16]);
    let spec = MirrorSpec { name: "m".to_owned(), ..MirrorSpec::default() };
    let without_access =
        MirrorChange::Set { spec, cluster: String::new(), scratch: None, producers_from: ProducerId(0) };
    let stop = MirrorChange::Stop(PartitionId::new(id, PartitionIndex(0)), String::new());
    for (command, readers) in [
        (MirrorChange::Delete("m".to_owned()).into_command(), "bob"),
        (without_access.into_command(), "bob"),
        (stop.into_command(), ""),
        (MirrorUpdate::SetDeletedAtSource(id, true).into_command(), ""),
    ] {
        let mut cluster = Cluster::new(MirrorOptions::default());
        cluster.follow("payroll", None);
        cluster.add(&["+bob topic *", "+cy topic *"]);
        cluster.replace(&["+ann topic *", "-Role:temps topic pay*", "temps has cy"]);
        cluster.run(command);
        assert_eq!(cluster.readers("payroll"), readers);
    }
}

#[test]
fn a_failback_returns_no_right_that_the_standby_has_revoked() {
    for (grant, readers) in [("+bob topic *", "ann"), ("+* topic *", "")] {
        let mut cluster = Cluster::new(reversed());
        cluster.create("own");
        cluster.follow("payroll", None);
        cluster.add(&["+ann topic *", grant]);
        cluster.replace(&["+ann topic payroll"]);
        assert_eq!(cluster.readers("payroll"), "ann");
        cluster.promote(None);
        assert_eq!(cluster.readers("payroll"), readers);
        assert!(
            cluster.readers("own").starts_with("ann,bob")
                && !cluster.local().contains(&acl("+ann topic payroll"))
        );
    }
}

#[test]
fn a_failback_gives_nobody_a_right_and_takes_none_unless_it_revokes_one() {
    const ACLS: [&str; 6] = [
        "+ann topic *",
        "+* topic pay*",
        "+Role:staff topic payroll",
        "staff has bob",
        "-ann topic payroll",
        "-Role:staff topic *",
    ];
    let subset =
        |bits: usize| Vec::from_iter((0..ACLS.len()).filter(|at| bits >> at & 1 == 1).map(|at| ACLS[at]));
    let subsets = || (0..1 << ACLS.len()).map(subset);
    for (local, source) in subsets().flat_map(|local| subsets().map(move |it| (local.clone(), it))) {
        let mut cluster = Cluster::new(reversed());
        cluster.create("own");
        cluster.follow("payroll", None);
        cluster.add(&local);
        cluster.replace(&source);
        let change =
            MirrorChange::BeginPromotion { mirror: "m".to_owned(), topics: Vec::new(), is_whole: true };
        let revokes = !cluster.catalog.import_of(&change).unwrap().1.revoked.is_empty();
        // A role's denial also reaches the members that it has only here.
        let has_own_member = local.contains(&"staff has bob") && !source.contains(&"staff has bob");
        let [before, own] = ["payroll", "own"].map(|it| cluster.readers(it));
        cluster.promote(None);
        let after = cluster.readers("payroll");
        assert!(
            after == before
                || (revokes || has_own_member) && after.split(',').all(|user| before.contains(user)),
            "{local:?} and {source:?}: {before} became {after}"
        );
        assert_eq!(cluster.readers("own"), own);
    }
}

#[test]
fn copied_acls_move_into_the_first_set_and_keep_their_effect_on_other_topics() {
    let mut cluster = Cluster::held(MirrorOptions::default());
    let copied = ["+ann topic *", "-Role:temps topic *", "temps has cy"];
    let add = acls(&copied).iter().map(Acl::entry).collect();
    cluster.run(MirrorChange::TrackAcls { mirror: "m".to_owned(), add, remove: Vec::new() }.into_command());
    cluster.add(&copied);
    cluster.add(&["+cy topic *"]);
    cluster.follow("payroll", None);
    cluster.create("later");
    let first = cluster.updates(&SortedSet::new()).remove(0);
    assert!(!cluster.try_run(first.into_command()));
    cluster.catalog.apply(&Record::Finalize);
    cluster.replace(&copied);
    assert_eq!([cluster.readers("payroll"), cluster.readers("later")], ["ann"; 2]);
    cluster.replace(&[]);
    assert_eq!([cluster.readers("payroll"), cluster.readers("later")], ["cy", "ann"]);
}
