//! Keeps records from arriving under ACLs that are out of date: after an interruption, while the source hides its ACLs, and once a mirror
//! no longer copies them.

use core::time::Duration;
use std::rc::Rc;

use ringmain_access::permissions::Acl;
use ringmain_access::user_export::fingerprint;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_acls::AclState;
use ringmain_service::rpc::{self, Rpc};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};

use crate::access::all_acls;
use crate::admin::some_of;
use crate::controller::SURVEY_INTERVAL;
use crate::service::source_name;
use crate::source::Client;
use crate::topics::TOPICS_PER_REQUEST;
use crate::{Result, Service};

/// Kafka's code for the resource type of the cluster.
const CLUSTER: i8 = 4;

/// The longest time between two checks after which records need not wait for a survey.
const INTERRUPTION_MAX: Duration = Duration::from_secs(10);

/// Records also wait if no survey has got as far as the revocations for this long.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(60);

const HIDDEN: &str = "its records wait, because the source's revocations cannot be read; allow the mirror's user `describe` on that cluster, or remove the copied grants here";
const STALE: &str = "a mirror has copied these ACLs, and none follows their revocation any more";
const STALE_REMEDY: &str = "remove them, and add those again that are to stay";
const STALE_USERS: &str = "a mirror has copied these users, and none follows their deletion any more";
const STALE_USERS_REMEDY: &str =
    "create the mirror with --users that selects them, or delete them or set their passwords here";

/// The result of a fetcher's last check.
#[derive(Default)]
pub(crate) struct AccessCheck {
    at: Option<Mono>,
    /// The topics that the mirror had then.
    topics: SortedSet<TopicId>,
    /// The topics that may have more readers here than at the source, and why.
    pub(crate) open: SortedMap<Rc<str>, String>,
}

/// Returns whether a mirror follows grants that are in force here.
pub(crate) fn has_grants(catalog: &Catalog, mirror: &Mirror) -> bool {
    let tracked = catalog.mirrors().by_name.get(&mirror.spec.name).filter(|it| it.spec.copies_access);
    tracked.is_some_and(|it| it.acls.iter().any(|(acl, state)| acl.is_allowed && *state == AclState::Present))
}

/// Returns whether a mirror follows users that it has copied.
pub(crate) fn has_users(catalog: &Catalog, mirror: &Mirror) -> bool {
    catalog.mirrors().by_name.get(&mirror.spec.name).is_some_and(|it| !it.users.is_empty())
}

/// Returns the grants that a mirror has added, if `mirror` copies no ACLs and no other one keeps them current.
fn stale_grants<'a>(catalog: &'a Catalog, mirror: &Mirror) -> impl Iterator<Item = &'a Acl> {
    let mirrors = catalog.mirrors();
    let applies =
        !mirror.spec.copies_access && mirror.scratch.is_none() && mirror.options.suspended.is_none();
    let is_followed =
        |acl: &Acl| mirrors.by_name.values().any(|it| it.spec.copies_access && it.acls.contains_key(acl));
    mirrors
        .copied_acls
        .iter()
        .filter(move |acl| applies && acl.is_allowed && acl.is_for_reading() && !is_followed(acl))
}

/// Returns the problem of the users that were copied from a mirror's source, and that no mirror keeps current.
fn describe_stale_users(catalog: &Catalog, mirror: &Mirror) -> Option<String> {
    let mirrors = catalog.mirrors();
    let without_pattern =
        |it: &&Mirror| it.cluster == mirror.cluster && it.options.users.is_none() && !it.is_promoted;
    let copied = mirrors.by_name.values().filter(without_pattern).flat_map(|it| &it.users);
    let copied = copied.chain(mirrors.left_users.get(&mirror.cluster).into_iter().flatten());
    let is_copy = |(name, known): &(&String, &Vec<String>)| {
        catalog.users().get(name).is_some_and(|user| known.contains(&fingerprint(Some(user))))
    };
    let users = Vec::from_iter(copied.filter(is_copy).map(|(name, _)| name));
    (!users.is_empty() && mirror.scratch.is_none() && mirror.options.suspended.is_none())
        .then(|| format!("{STALE_USERS}: {}; {STALE_USERS_REMEDY}", some_of(&users)))
}

/// Returns the topics whose records wait because revocations of copied grants or users would not arrive, and why.
fn find_unfollowed(catalog: &Catalog, mirror: &Mirror) -> Vec<(Rc<str>, String)> {
    let users = describe_stale_users(catalog, mirror);
    let describe = |topic: &str| {
        let problem = users.clone().or_else(|| check_stale_grants(catalog, mirror, topic).err())?;
        Some((source_name(mirror, topic).into(), format!("its records wait: {problem}")))
    };
    catalog.topics_of_mirror(&mirror.spec.name).filter_map(|(topic, _)| describe(&topic.name)).collect()
}

/// Fails if [`stale_grants`] would open a topic.
pub(crate) fn check_stale_grants(catalog: &Catalog, mirror: &Mirror, topic: &str) -> Result<()> {
    let grants = Vec::from_iter(stale_grants(catalog, mirror).filter(|acl| acl.is_for_topic(topic)));
    grants.is_empty().then_some(()).ok_or_else(|| format!("{STALE}: {}; {STALE_REMEDY}", some_of(&grants)))
}

/// Returns the notes on those that open the mirror's topics, and on such users.
pub(crate) fn describe_stale_access(
    catalog: &Catalog,
    mirror: &Mirror,
) -> impl Iterator<Item = String> + use<> {
    let opens =
        |acl: &&Acl| catalog.topics_of_mirror(&mirror.spec.name).any(|(it, _)| acl.is_for_topic(&it.name));
    let grants = Vec::from_iter(stale_grants(catalog, mirror).filter(opens));
    let grants = (!grants.is_empty()).then(|| format!("{STALE}: {}; {STALE_REMEDY}", some_of(&grants)));
    grants.into_iter().chain(describe_stale_users(catalog, mirror))
}

impl Service<'_> {
    /// Checks, unless that was done a moment ago, that the ACLs here are current enough for the records that have just been fetched.
    /// Also finds the topics whose records have to wait although they are.
    pub(crate) async fn check_access_current(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
        mut fetched: impl Iterator<Item = TopicId>,
        checked: &mut AccessCheck,
    ) -> Result<()> {
        let (now, name) = (self.host.now().mono, &mirror.spec.name);
        if checked.at.is_some_and(|at| now < at + SURVEY_INTERVAL)
            && fetched.all(|id| checked.topics.contains(&id))
        {
            return Ok(());
        }
        let topics = self.host.catalog().topics_of_mirror(name).map(|(topic, _)| topic.id).collect();
        self.check_acls_visible(client, mirror, address).await?;
        // A backlog must not overtake the revocations that were made before its records were written. A source's broker that takes over
        // from another is no interruption.
        let last = self.state.access_checked_at.borrow().get(name).copied();
        let is_interrupted = last.is_none_or(|at| now > at + INTERRUPTION_MAX);
        if is_interrupted
            || has_grants(&self.host.catalog(), mirror)
            || has_users(&self.host.catalog(), mirror)
        {
            self.refresh_access(mirror, is_interrupted).await.map_err(|error| {
                format!("its records wait until the source's ACLs and users are copied: {error}")
            })?;
        }
        checked.open = self.find_open_topics(client, (mirror, address)).await?;
        if self.host.node.role().await.enforces_acls {
            checked.open.extend(find_unfollowed(&self.host.catalog(), mirror));
        }
        if has_grants(&self.host.catalog(), mirror) {
            // A partition that waits has no leader most of the time.
            let followers = [Some(address), None].into_iter().flat_map(|at| self.followers_at(name, at));
            let topics =
                followers.map(|it| (Rc::clone(&it.borrow().name.0), it.borrow().log.partition.topic));
            for page in Vec::from_iter(topics.collect::<SortedMap<_, _>>()).chunks(TOPICS_PER_REQUEST) {
                checked.open.extend(
                    self.check_originals(client, (mirror, address), page.iter().cloned().collect()).await,
                );
            }
        }
        (checked.at, checked.topics) = (Some(self.host.now().mono), topics);
        self.state.access_checked_at.borrow_mut().insert(name.clone(), self.host.now().mono);
        Ok(())
    }

    /// Returns why the dead letters that have just been fetched for some of these `topics` have to wait. Their originals may be new.
    pub(crate) async fn check_letters(
        &self,
        client: &mut Client,
        source: (&Mirror, &Rc<str>),
        topics: SortedMap<Rc<str>, TopicId>,
    ) -> SortedMap<Rc<str>, String> {
        let mut waiting = self.check_originals(client, source, topics.clone()).await;
        if waiting.len() < topics.len() {
            match self.find_open_topics(client, source).await {
                Ok(open) => waiting.extend(open),
                Err(error) => waiting.extend(topics.into_keys().map(|name| (name, error.clone()))),
            }
        }
        waiting
    }

    /// Fails if the source no longer shows its ACLs to a mirror whose earlier grants are in force here. Revocations would not arrive.
    async fn check_acls_visible(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        address: &Rc<str>,
    ) -> Result<()> {
        if !has_grants(&self.host.catalog(), mirror) {
            return Ok(());
        }
        // The filter only keeps the response small.
        let request = DescribeAclsRequest { resource_type_filter: CLUSTER, ..all_acls() };
        let reply = client.send(self.host, address, &request).await?;
        if reply.decode::<DescribeAclsResponse<'_>>()?.error_code == ErrorCode::ClusterAuthorizationFailed {
            return Err(HIDDEN.to_owned());
        }
        Ok(())
    }

    async fn refresh_access(&self, mirror: &Mirror, is_interrupted: bool) -> Result<()> {
        let (role, name) = (self.host.node.role().await, mirror.spec.name.as_str());
        let copies_access = mirror.spec.copies_access || mirror.options.users.is_some();
        if !copies_access || !role.enforces_acls {
            return Ok(());
        }
        match rpc::forward_to_controller(&self.host.node, &Rpc::RefreshAccess(name.into(), is_interrupted))
            .await
        {
            Some(result) => result.map_err(|refusal| refusal.message),
            None => self.refresh_access_here(name, is_interrupted).await,
        }
    }

    /// Surveys the source after an interruption or after a survey that has missed revocations, unless the controller has just done so.
    pub(crate) async fn refresh_access_here(&self, name: &str, is_interrupted: bool) -> Result<()> {
        let (mirror, requested_at) = (self.mirror(name)?, self.host.now().mono);
        let session = self.session(&mirror);
        let is_current =
            || session.access_copied_at.get().is_some_and(|at| at + SURVEY_INTERVAL > requested_at);
        let is_working = !session.lacks_revocations.get()
            && session.access_copied_at.get().is_some_and(|at| at + SURVEY_AGE_MAX > requested_at);
        if is_current() || !is_interrupted && is_working {
            return Ok(());
        }
        let mut copier = session.copier.lock().await;
        let may_survey = self.is_current(&mirror)
            && !(mirror.is_promoted || mirror.is_paused || self.state.adopting.borrow().contains(name))
            && !(self.host.may_be_outdated)();
        if may_survey && !is_current() {
            self.survey(&session, &mut copier, &mirror).await?;
        }
        is_current().then_some(()).ok_or_else(|| "see the mirror's other problems".to_owned())
    }
}
