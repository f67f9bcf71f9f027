//! A mirror that a drill has reversed leaves this cluster's ACLs in place, and copies only what closes its topics to readers. The metadata
//! has the source's ACLs as the controller has last handled them, and records wait while the source has revoked more since.

use std::rc::Rc;

use ringmain_access::permissions::{
    ANY, Acl, AlterAcls, Kind, Operation, USER, denials_to_keep, further_shared_grants,
};
use ringmain_access::user_export::{SUPERSEDED, fingerprint};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_acls::SourceAccess;
use ringmain_metadata::mirror_updates::{MirrorUpdate, SourceAccessChange};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ringmain_wire::native::mirror::{COPIED_REVOCATIONS, PromotedAccess};

use crate::acls::ACLS_PER_COMMAND;
use crate::admin::some_of;
use crate::connection::check;
use crate::namesakes::login;
use crate::source::Client;
use crate::topics::{Plan, value_of};
use crate::{Result, Service};

const NOT_COPIED: &str = "its records wait until the source's revocations are copied";

/// Returns whether a mirror copies revocations instead of all ACLs.
pub(crate) fn are_copied(mirror: &Mirror) -> bool {
    mirror.options.suspended.as_ref().is_some_and(|it| it.copies_revocations)
}

/// Returns the denials on topics that the source has added, and the grants that it has removed.
fn between<'a>(before: &'a SortedSet<Acl>, after: &'a SortedSet<Acl>) -> impl Iterator<Item = &'a Acl> {
    let denials = after.difference(before).filter(|acl| !acl.is_allowed);
    let grants = before.difference(after).filter(|acl| acl.is_allowed);
    denials.chain(grants).filter(|acl| acl.kind == Kind::Topic)
}

/// Returns the commands that turn what the metadata has into `after`. Removed grants keep records waiting, so additions come first.
fn track(mirror: &str, before: &SourceAccess, after: &SourceAccess) -> Vec<Command> {
    fn pages<T: Ord + Clone>(these: &SortedSet<T>, but: &SortedSet<T>) -> Vec<Vec<T>> {
        Vec::from_iter(these.difference(but).cloned()).chunks(ACLS_PER_COMMAND).map(<[T]>::to_vec).collect()
    }
    let acls = |these, but| pages(these, but).into_iter().map(|it| it.iter().map(Acl::entry).collect());
    acls(&after.copied, &before.copied)
        .map(SourceAccessChange::AddCopied)
        .chain(acls(&after.acls, &before.acls).map(SourceAccessChange::AddAcls))
        .chain(acls(&before.acls, &after.acls).map(SourceAccessChange::RemoveAcls))
        .chain(pages(&after.topics, &before.topics).into_iter().map(SourceAccessChange::AddTopics))
        .chain(pages(&after.users, &before.users).into_iter().map(SourceAccessChange::AddUsers))
        .chain(
            pages(&after.copied_users, &before.copied_users)
                .into_iter()
                .map(SourceAccessChange::AddCopiedUsers),
        )
        .map(|change| MirrorUpdate::TrackSource { mirror: mirror.to_owned(), change }.into_command())
        .collect()
}

/// Returns the commands that close `topics` as the `source` has since it was `seen`, and the grants here that no deny ACL can make up for.
fn plan(
    (catalog, mirror): (&Catalog, &Mirror),
    seen: &SourceAccess,
    source: SortedSet<Acl>,
    topics: SortedSet<String>,
) -> (Vec<Command>, SortedSet<Acl>) {
    let mut local: SortedSet<Acl> = catalog.permissions().iter().cloned().collect();
    let mut changes: SortedSet<Acl> =
        between(&seen.acls, &source).filter(|acl| local.contains(acl) == acl.is_allowed).cloned().collect();
    local.retain(|acl| !changes.contains(acl));
    local.extend(changes.iter().filter(|acl| !acl.is_allowed).cloned());
    // That misses the members of roles, grants that the mirror had narrowed, and new topics. Earlier differences stay.
    let known = topics.intersection(&seen.topics).cloned().collect();
    let further_readers = |source, topics| -> SortedSet<Acl> {
        denials_to_keep(source, &local, topics).iter().filter_map(Acl::for_reading).collect()
    };
    let (earlier, mut denials) = (further_readers(&seen.acls, &known), further_readers(&source, &topics));
    let login = login(mirror);
    denials
        .retain(|it| !earlier.contains(it) && !local.contains(it) && Some(&it.principal) != login.as_ref());
    local.extend(denials.iter().cloned());
    changes.extend(denials);
    let earlier = further_shared_grants(&seen.acls, &local, &known);
    let mut open = further_shared_grants(&source, &local, &topics);
    open.retain(|acl| !earlier.contains(acl) && Some(&acl.principal) != login.as_ref());

    let mut commands = Vec::new();
    for page in Vec::from_iter(&changes).chunks(ACLS_PER_COMMAND) {
        let (remove, add) = page.iter().map(|&acl| acl.clone()).partition(|acl| acl.is_allowed);
        commands.push(Command::AlterAcls(AlterAcls { add, remove, trial: None }));
    }
    let acls = source.into_iter().chain(open.iter().cloned()).collect();
    commands.extend(track(
        &mirror.spec.name,
        seen,
        &SourceAccess { acls, topics, copied: changes, ..SourceAccess::default() },
    ));
    (commands, open)
}

/// Returns the problem of a topic that a grant here would open.
pub(crate) fn describe_opening(Acl { principal, .. }: &Acl) -> String {
    format!(
        "{principal} may read it here, but not at the source; remove or deny that right here, or grant it there for the same addresses"
    )
}

/// Returns the note on what a mirror has changed here.
pub(crate) fn describe(catalog: &Catalog, mirror: &Mirror) -> Option<String> {
    let seen = catalog.mirrors().source_access.get(&mirror.spec.name).filter(|_| are_copied(mirror))?;
    let verb = |acl: &Acl| if acl.is_allowed { "lost" } else { "got" };
    let changes = Vec::from_iter(seen.copied.iter().map(|acl| format!("{} the ACL {acl}", verb(acl))));
    (!changes.is_empty()).then(|| format!("{COPIED_REVOCATIONS} {}", some_of(&changes)))
}

impl Service<'_> {
    /// Returns the source's ACLs that decide who reads topics, if it has an authorizer. A user that it has deleted or given another
    /// password, and that can still log in here as before, is denied all topics.
    async fn describe_readers(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
    ) -> Result<Option<SortedSet<Acl>>> {
        let Some(acls) = self.describe_acls(client, address).await? else { return Ok(None) };
        let reply =
            client.send(self.host, address, &DescribeUserScramCredentialsRequest { users: None }).await?;
        let response: DescribeUserScramCredentialsResponse<'_> = reply.decode()?;
        check(response.error_code, "its users")?;
        let changed = self.find_changed_users(client, (mirror, address)).await?;
        let (users, catalog) =
            (SortedSet::from_iter(response.results.iter().map(|it| &*it.user)), self.host.catalog());
        let former =
            catalog.mirrors().source_access.get(&mirror.spec.name).into_iter().flat_map(|it| &it.users);
        let deleted = former.filter(|it| !users.contains(it.as_str()) && catalog.users().get(it).is_some());
        let denials = deleted.chain(&changed).map(|user| Acl {
            principal: format!("{USER}{user}"),
            kind: Kind::Topic,
            name: ANY.to_owned(),
            is_prefix: false,
            operation: Operation::Read,
            is_allowed: false,
            host: ANY.to_owned(),
        });
        Ok(Some(acls.supported.into_iter().filter(Acl::affects_readers).chain(denials).collect()))
    }

    /// Returns the users that the source had copied from here and has changed since its promotion, and that are unchanged here.
    async fn find_changed_users(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
    ) -> Result<Vec<String>> {
        let copied = self
            .host
            .catalog()
            .mirrors()
            .source_access
            .get(&mirror.spec.name)
            .map(|it| it.copied_users.clone());
        let names = Vec::from_iter(copied.iter().flatten().map(String::as_str));
        let superseded = self
            .describe_users((client, address), &names, &[SUPERSEDED], |it| {
                value_of(it, SUPERSEDED).map(str::to_owned)
            })
            .await?;
        let catalog = self.host.catalog();
        let is_valid_here = |(name, former): &(String, String)| {
            catalog
                .users()
                .get(name)
                .is_some_and(|user| former.split(',').any(|it| it == fingerprint(Some(user))))
        };
        Ok(superseded.into_iter().filter(is_valid_here).map(|(name, _)| name).collect())
    }

    /// Records the state of the source from which a mirror that does not exist yet is to copy revocations.
    pub(crate) async fn start_revocations(&self, mirror: &str, access: PromotedAccess) -> Result<()> {
        let first = SourceAccess {
            acls: access.acls.into_iter().flat_map(Acl::parse).collect(),
            topics: access.topics.into_iter().collect(),
            users: access.users.into_iter().collect(),
            copied_users: access.copied_users.into_iter().collect(),
            copied: SortedSet::new(),
        };
        let clear =
            MirrorUpdate::TrackSource { mirror: mirror.to_owned(), change: SourceAccessChange::Clear };
        for command in
            [clear.into_command()].into_iter().chain(track(mirror, &SourceAccess::default(), &first))
        {
            self.host.submit(command).await?;
        }
        Ok(())
    }

    /// Copies the source's revocations, and adds a problem to `topics` for each that stays open to too many readers.
    pub(crate) async fn copy_revocations(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
        topics: &mut Plan,
    ) -> Result<()> {
        let Some(source) = self.describe_readers(client, (mirror, address)).await? else { return Ok(()) };
        let (commands, open) = {
            let (catalog, none) = (self.host.catalog(), SourceAccess::default());
            let seen = catalog.mirrors().source_access.get(&mirror.spec.name).unwrap_or(&none);
            // An earlier one may not be adopted yet, or have records that the source has deleted.
            let earlier = seen.topics.iter().chain(&topics.detached).cloned();
            let names = topics.topics.iter().map(ToString::to_string).chain(earlier).collect();
            plan((&catalog, mirror), seen, source, names)
        };
        for command in commands {
            self.submit_audited(mirror, command).await?;
        }
        topics.problems.extend(open.iter().map(|acl| (acl.name.as_str().into(), describe_opening(acl))));
        Ok(())
    }

    /// Checks that the source has closed none of the `topics`, whose records have just been fetched, to somebody who can read it here.
    /// Returns why the records of some have to wait.
    pub(crate) async fn check_revocations(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
        topics: SortedMap<Rc<str>, TopicId>,
    ) -> SortedMap<Rc<str>, String> {
        if topics.is_empty() {
            return SortedMap::new();
        }
        let source = match self.describe_readers(client, (mirror, address)).await {
            Ok(Some(source)) => source,
            Ok(None) => return SortedMap::new(),
            Err(error) => return topics.into_keys().map(|name| (name, error.clone())).collect(),
        };
        let (catalog, none) = (self.host.catalog(), SourceAccess::default());
        let seen = catalog.mirrors().source_access.get(&mirror.spec.name).unwrap_or(&none);
        let revocations = Vec::from_iter(between(&seen.acls, &source));
        let has_other_members = seen
            .acls
            .difference(&source)
            .chain(source.difference(&seen.acls))
            .any(|acl| acl.membership().is_some());
        let waits = |(name, id): &(Rc<str>, TopicId)| {
            let originals = catalog.by_id(*id).into_iter().flat_map(|topic| topic.originals());
            has_other_members
                || !seen.topics.contains(&**name)
                || originals.chain([&**name]).any(|name| revocations.iter().any(|acl| acl.is_for_topic(name)))
        };
        topics.into_iter().filter(waits).map(|(name, _)| (name, NOT_COPIED.to_owned())).collect()
    }
}
