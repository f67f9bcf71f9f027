//! Keeps records from arriving before the ACLs and users that govern them: after an interruption, and while those cannot be copied.

use core::time::Duration;
use std::rc::Rc;

use ringmain_access::user_export::fingerprint;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::mirror::Mirror;
use ringmain_service::rpc::{self, Rpc};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;

use crate::admin::some_of;
use crate::controller::SURVEY_INTERVAL;
use crate::source::Client;
use crate::topics::TOPICS_PER_REQUEST;
use crate::{Result, Service};

/// The longest time between two checks after which records need not wait for a survey.
const INTERRUPTION_MAX: Duration = Duration::from_secs(10);

/// Records also wait if no survey has got as far as the revocations for this long.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(60);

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

/// Returns whether a mirror follows users that it has copied.
pub(crate) fn has_users(catalog: &Catalog, mirror: &Mirror) -> bool {
    catalog.mirrors().by_name.get(&mirror.spec.name).is_some_and(|it| !it.users.is_empty())
}

/// Returns the problem of the users that were copied from a mirror's source, and that no mirror keeps current.
pub(crate) fn describe_stale_users(catalog: &Catalog, mirror: &Mirror) -> Option<String> {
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
        checked.open.clear();
        if self.host.node.role().await.enforces_acls {
            self.check_protected(client, (mirror, address), &mut checked.open).await?;
        }
        (checked.at, checked.topics) = (Some(self.host.now().mono), topics);
        self.state.access_checked_at.borrow_mut().insert(name.clone(), self.host.now().mono);
        Ok(())
    }

    async fn check_protected(
        &self,
        client: &mut Client,
        (mirror, address): (&Mirror, &Rc<str>),
        open: &mut SortedMap<Rc<str>, String>,
    ) -> Result<()> {
        let name = &mirror.spec.name;
        if mirror.follows_acls() || mirror.options.users.is_some() {
            // A backlog must not overtake the revocations that were made before its records were written. A source's broker that takes
            // over from another is no interruption.
            let last = self.state.access_checked_at.borrow().get(name).copied();
            let is_interrupted = last.is_none_or(|at| self.host.now().mono > at + INTERRUPTION_MAX);
            let request = Rpc::RefreshAccess(name.as_str().into(), is_interrupted);
            let refreshed = match rpc::forward_to_controller(&self.host.node, &request).await {
                Some(result) => result.map_err(|refusal| refusal.message),
                None => self.refresh_access_here(name, is_interrupted).await,
            };
            refreshed.map_err(|error| {
                format!("its records wait until the source's ACLs and users are copied: {error}")
            })?;
        }
        describe_stale_users(&self.host.catalog(), mirror)
            .map_or(Ok(()), |it| Err(format!("its records wait: {it}")))?;
        if mirror.follows_acls() {
            // A partition that waits has no leader most of the time.
            let followers = [Some(address), None].into_iter().flat_map(|at| self.followers_at(name, at));
            let topics =
                followers.map(|it| (Rc::clone(&it.borrow().name.0), it.borrow().log.partition.topic));
            for page in Vec::from_iter(topics.collect::<SortedMap<_, _>>()).chunks(TOPICS_PER_REQUEST) {
                open.extend(
                    self.check_originals(client, (mirror, address), page.iter().cloned().collect()).await,
                );
            }
        }
        Ok(())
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
