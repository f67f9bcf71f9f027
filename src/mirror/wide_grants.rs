//! Finds the topics that a prefix or wildcard opens to somebody who cannot read them at the source, where no deny ACL makes up for it. Their
//! records wait. Such a grant is one that an old primary has kept through a reversal, or one that a mirror of another source has copied.

use std::rc::Rc;

use ringmain_access::permissions::{ANY, Acl, USER, without_memberships};
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::config::originals::{PURGED_SUFFIX, is_qualified};
use ringmain_metadata::mirror::Mirror;
use ringmain_wire::collections::{SortedMap, SortedSet};

use crate::namesakes::{login, share_names};
use crate::revocations::{self, describe_opening};
use crate::scope::with_prefix;
use crate::service::source_name;
use crate::source::Client;
use crate::{Result, Service};

/// ACLs on reading topics, by principal.
struct Readers(SortedMap<String, Vec<Acl>>);

impl Readers {
    fn of(acls: impl Iterator<Item = Acl>) -> Self {
        let mut readers = SortedMap::<_, Vec<_>>::new();
        for acl in without_memberships(&acls.collect()).into_iter().filter(Acl::is_for_reading) {
            readers.entry(acl.principal.clone()).or_default().push(acl);
        }
        Self(readers)
    }

    /// Returns those that apply to the holder of a `grant` on a topic, from all its addresses.
    fn applying<'a>(&'a self, grant: &'a Acl, topic: &'a str) -> impl Iterator<Item = &'a Acl> {
        let acls = [self.0.get(&grant.principal), self.0.get(&format!("{USER}{ANY}"))]
            .into_iter()
            .flatten()
            .flatten();
        acls.filter(move |acl| [&*grant.host, ANY].contains(&&*acl.host) && acl.is_for_topic(topic))
    }

    fn allows(&self, grant: &Acl, topic: &str) -> bool {
        self.applying(grant, topic).any(|acl| acl.is_allowed)
            && self.applying(grant, topic).all(|acl| acl.is_allowed)
    }
}

fn is_wide(acl: &Acl) -> bool {
    acl.is_prefix || acl.name == ANY
}

/// Returns all wide grants for reading that this cluster has.
fn own_grants(catalog: &Catalog) -> Vec<Acl> {
    let grants = catalog.permissions().iter().filter(|acl| acl.is_allowed && acl.is_for_reading());
    grants.filter(|acl| is_wide(acl)).cloned().collect()
}

/// Returns the wide grants for reading that mirrors of other sources have copied.
fn foreign_grants(catalog: &Catalog, mirror: &Mirror) -> Vec<Acl> {
    let mirrors = catalog.mirrors();
    let others = mirrors.by_name.values().filter(|it| !share_names(it, mirror) && !it.is_promoted);
    let grants = others.flat_map(|it| it.acls.keys()).filter(|acl| acl.is_allowed && acl.is_for_reading());
    grants.filter(|acl| is_wide(acl) && mirrors.copied_acls.contains(*acl)).cloned().collect()
}

/// Takes those denials out of `removals` without which such a grant would open records that were copied under them, and returns them.
pub(crate) fn keep_denials(
    (catalog, mirror, is_reversed): (&Catalog, &Mirror, bool),
    (source, wanted): (&SortedSet<Acl>, &SortedSet<Acl>),
    removals: &mut Vec<Acl>,
) -> Vec<Acl> {
    let is_denial = |acl: &Acl| !acl.is_allowed && acl.is_for_reading();
    if !removals.iter().any(is_denial) || mirror.options.copies_all_acls {
        return Vec::new();
    }
    let mut grants = if is_reversed { own_grants(catalog) } else { foreign_grants(catalog, mirror) };
    grants.retain(|acl| !removals.contains(acl) && Some(&acl.principal) != login(mirror).as_ref());
    let [source, wanted] = [source, wanted].map(|acls| Readers::of(acls.iter().cloned()));
    let topics = catalog.topics_of_mirror(&mirror.spec.name);
    let names = SortedSet::from_iter(topics.flat_map(|(it, _)| it.originals().chain([&*it.name])));
    let is_of_user = |acl: &Acl| acl.principal.strip_prefix(USER).is_some_and(|user| user != ANY);
    // Its holder may not read the topic at the source, and no other denial says so here.
    let is_further = |acl: &Acl, name: &str| {
        acl.is_for_topic(name)
            && !source.allows(acl, name)
            && wanted.applying(acl, name).all(|it| it.is_allowed)
    };
    let is_needed = |denial: &Acl, name: &str| {
        let overlaps =
            |grant: &&Acl| grant.principal == denial.principal || !is_of_user(grant) || !is_of_user(denial);
        is_further(denial, name) && grants.iter().filter(overlaps).any(|grant| is_further(grant, name))
    };
    removals.extract_if(.., |acl| is_denial(acl) && names.iter().any(|name| is_needed(acl, name))).collect()
}

impl Service<'_> {
    /// Returns those topics, each with its problem.
    pub(crate) async fn find_open_topics(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
    ) -> Result<SortedMap<Rc<str>, String>> {
        let Mirror { spec, options, .. } = mirror;
        // A drill compares the readers of the topics themselves with what they were at its promotion.
        let is_drill = revocations::are_copied(mirror);
        let is_old_primary = options.is_on_origin
            && (is_drill
                || spec.copies_access && options.limits_acls(&spec.topics) && self.is_reversed(mirror));
        let mut grants = if is_old_primary {
            own_grants(&self.host.catalog())
        } else if spec.copies_access && !options.copies_all_acls {
            foreign_grants(&self.host.catalog(), mirror)
        } else {
            Vec::new()
        };
        // Mirrors deny their logins no topic.
        let logins: SortedSet<String> =
            self.host.catalog().mirrors().by_name.values().filter_map(login).collect();
        grants.retain(|acl| !logins.contains(&acl.principal));
        if grants.is_empty() || !self.host.node.role().await.enforces_acls {
            return Ok(SortedMap::new());
        }
        let Some(source) = self.describe_acls(client, address).await? else { return Ok(SortedMap::new()) };
        let source = Readers::of(source.supported.into_iter().map(|acl| with_prefix(acl, &options.prefix)));
        let has_copies =
            self.host.catalog().topics_of_mirror(&spec.name).any(|(it, _)| it.originals().next().is_some());
        let mut source_topics = SortedSet::new();
        if is_old_primary && has_copies {
            source_topics
                .extend(client.metadata(self.host, Some(&mirror.cluster)).await?.topics.keys().cloned());
        }

        let catalog = self.host.catalog();
        let local = Readers::of(catalog.permissions().iter().cloned());
        let is_mirrored = |topic: &Topic| catalog.mirrors().topics.contains_key(&topic.id);
        // This cluster decides who reads the originals that have stayed here.
        let is_of_source = |name: &&str| match catalog.by_name(name) {
            _ if !is_old_primary => !is_qualified(name) && !name.ends_with(PURGED_SUFFIX),
            Some(topic) => is_mirrored(topic) && !is_drill,
            None => source_topics.contains(*name),
        };
        let describe = |topic: &Topic| {
            let own = (!is_drill && !catalog.is_journal(&topic.name)).then_some(&*topic.name);
            let names = own.into_iter().chain(topic.originals().filter(is_of_source));
            let opens = |&(name, grant): &(&str, &Acl)| {
                let is_granted_here =
                    |acl: &Acl| !is_wide(acl) && !catalog.mirrors().copied_acls.contains(acl);
                grant.is_for_topic(name)
                    && !source.applying(grant, name).any(|acl| acl.is_allowed)
                    && topic.originals().chain([&*topic.name]).all(|it| local.allows(grant, it))
                    && !local.applying(grant, name).any(is_granted_here)
            };
            let (name, grant) =
                names.flat_map(|name| grants.iter().map(move |grant| (name, grant))).find(opens)?;
            let original =
                if name == topic.name { String::new() } else { format!("it has records of {name:?}, and ") };
            Some((
                source_name(mirror, &topic.name).into(),
                format!("its records wait: {original}{}", describe_opening(grant)),
            ))
        };
        Ok(catalog.topics_of_mirror(&spec.name).filter_map(|(topic, _)| describe(topic)).collect())
    }
}
