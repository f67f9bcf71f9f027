//! Makes the topics of a Ringmain source read-only for a planned promotion, and writable again if that does not succeed.

use core::time::Duration;
use std::rc::Rc;

use ringmain_metadata::config::READ_ONLY;
use ringmain_metadata::mirror::{FENCE_DUE, Mirror, MirrorChange};
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{TimestampMs, TopicId};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use ringmain_wire::kafka::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use ringmain_wire::native::mirror::TopicState;

use crate::connection::check;
use crate::controller::{Copier, Session};
use crate::service::{local_name, source_name};
use crate::source::{Client, Leader, Metadata, Name};
use crate::topics::{Plan, TOPIC_RESOURCE};
use crate::{Result, Service};

/// A promotion counts as abandoned after this time without an attempt.
pub(crate) const ATTEMPT_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How long neither cluster may accept producers. It exceeds the default timeout of a transaction.
const FENCED_MAX: Duration = Duration::from_secs(90);
/// After this time, another standby may have been promoted, and rely on the same setting.
const LIFT_TIMEOUT: Duration = Duration::from_secs(120);
/// Kafka's codes for the operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The topics that an unfinished promotion has made read-only, or may have.
pub(crate) struct Fence {
    topics: SortedSet<Rc<str>>,
    since: Mono,
    attempted_at: Mono,
    /// See [`LIFT_TIMEOUT`].
    lift_until: Mono,
    /// Since when the topics have had no open transaction, and all their records have been here.
    pub(crate) drained_at: Option<Mono>,
}

/// What to do with `read.only`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Only find out whether it can be set.
    Validate,
    Set,
    Unset,
}

impl Service<'_> {
    /// Returns the fence that an earlier controller has left.
    pub(crate) fn stored_fence(&self, mirror: &Mirror) -> Option<Fence> {
        let (catalog, now) = (self.host.catalog(), self.host.now());
        let followed =
            catalog.topics_of_mirror(&mirror.spec.name).filter(|(_, it)| it.state == TopicState::Mirroring);
        let (topics, times): (SortedSet<Rc<str>>, Vec<TimestampMs>) = followed
            .filter_map(|(topic, it)| Some((Rc::from(source_name(mirror, &topic.name)), it.fenced_at?)))
            .filter(|(_, at)| *at != FENCE_DUE)
            .unzip();
        let age = Duration::from_millis(
            now.wall.get().saturating_sub(times.into_iter().max()?.get()).max(0).cast_unsigned(),
        );
        Some(Fence {
            topics,
            since: now.mono,
            attempted_at: now.mono,
            lift_until: now.mono + LIFT_TIMEOUT.saturating_sub(age),
            drained_at: None,
        })
    }

    /// Records for later controllers whether these topics of the source are fenced.
    async fn store_fence(&self, mirror: &Mirror, topics: &SortedSet<Rc<str>>, is_fenced: bool) -> Result<()> {
        let id = |name: &Rc<str>| Some(self.host.catalog().by_name(&local_name(mirror, name))?.id);
        let mut ids: Vec<TopicId> = topics.iter().filter_map(id).collect();
        // A forced promotion may have followed the unfinished one.
        let is_due = |id: &TopicId| {
            self.host.catalog().mirrors().topics.get(id).is_some_and(|it| it.fenced_at == Some(FENCE_DUE))
        };
        ids.retain(|id| is_fenced || !is_due(id));
        if ids.is_empty() {
            return Ok(());
        }
        self.host
            .submit(MirrorUpdate::Fence(ids, is_fenced.then(|| self.host.now().wall)).into_command())
            .await
    }

    /// Changes `read.only` at the source. Returns each topic's result.
    pub(crate) async fn alter_read_only(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        topics: &SortedSet<Rc<str>>,
        change: Change,
    ) -> Result<Vec<(String, ErrorCode)>> {
        let (config_operation, value) =
            if change == Change::Unset { (DELETE, None) } else { (SET, Some("true")) };
        let resources = topics.iter().map(|topic| AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: topic,
            configs: vec![AlterableConfig { name: READ_ONLY, config_operation, value }],
        });
        let request = IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            validate_only: change == Change::Validate,
        };
        let reply = client.send(self.host, &metadata.origin, &request).await?;
        let responses = reply.decode::<IncrementalAlterConfigsResponse<'_>>()?.responses;
        Ok(responses.into_iter().map(|it| (it.resource_name.into_owned(), it.error_code)).collect())
    }

    /// Makes the topics read-only at the source. Returns false if it cannot do that, and fails until all leaders know of it.
    pub(crate) async fn fence(
        &self,
        Copier { client, fence, .. }: &mut Copier,
        (mirror, metadata, plan): (&Mirror, &Metadata, &Plan),
        leaders: &[(Name, Leader)],
        notes: &mut Vec<String>,
    ) -> Result<bool> {
        let topics: SortedSet<Rc<str>> = leaders.iter().map(|((topic, _), _)| Rc::clone(topic)).collect();
        let now = self.host.now().mono;
        let fence = fence.get_or_insert(Fence {
            topics: SortedSet::new(),
            since: now,
            attempted_at: now,
            lift_until: now + LIFT_TIMEOUT,
            drained_at: None,
        });
        let mut new: SortedSet<Rc<str>> =
            topics.difference(&plan.read_only).filter(|it| !fence.topics.contains(*it)).cloned().collect();
        if !new.is_empty() {
            for (topic, _) in self
                .alter_read_only(client, metadata, &new, Change::Validate)
                .await?
                .iter()
                .filter(|(_, code)| refusal_of(*code).is_some())
            {
                new.remove(&**topic);
            }
            self.store_fence(mirror, &new, true).await?;
            fence.drained_at.take_if(|_| !new.is_empty());
            fence.topics.extend(new);
        }
        let mut refusal = None;
        for (_, code) in self.alter_read_only(client, metadata, &topics, Change::Set).await? {
            match refusal_of(code) {
                Some(reason) => refusal = Some(reason),
                None => check(code, &format!("{READ_ONLY}=true"))?,
            }
        }
        if let Some(reason) = refusal {
            notes.push(describe_refusal(reason));
            return Ok(false);
        }
        let addresses = leaders.iter().map(|(_, leader)| &leader.address).collect();
        self.confirm_read_only(client, addresses, &topics).await?;
        notes.push(format!("the topics now have {READ_ONLY}=true at the source; `ringmain topic alter NAME --unset {READ_ONLY}` undoes that"));
        Ok(true)
    }

    /// Fails unless each of these brokers of the source knows that the topics are read-only.
    pub(crate) async fn confirm_read_only(
        &self,
        client: &mut Client,
        addresses: SortedSet<&Rc<str>>,
        topics: &SortedSet<Rc<str>>,
    ) -> Result<()> {
        for address in addresses {
            let resources = topics.iter().map(|topic| DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: topic,
                configuration_keys: Some(vec![READ_ONLY]),
            });
            let reply = client
                .send(
                    self.host,
                    address,
                    &DescribeConfigsRequest { resources: resources.collect(), ..Default::default() },
                )
                .await?;
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            if !results
                .iter()
                .all(|result| result.configs.iter().any(|setting| setting.value.as_deref() == Some("true")))
            {
                return Err(format!("the source's broker {address} has not made the topics read-only yet"));
            }
        }
        Ok(())
    }

    /// Ends an attempt to promote, which `waits_for` something unless it has succeeded. Fails if the promotion is given up.
    pub(crate) async fn end_attempt(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
        waits_for: Option<&String>,
    ) -> Result<()> {
        let now = self.host.now().mono;
        if let Some(fence) = &mut copier.fence {
            (fence.attempted_at, fence.lift_until) = (now, now + LIFT_TIMEOUT);
            fence.topics.retain(|topic| self.is_followed(mirror, topic));
        }
        copier.fence.take_if(|fence| fence.topics.is_empty());
        session.report.borrow_mut().is_fenced = copier.fence.is_some();
        let is_overdue = copier.fence.as_ref().is_some_and(|fence| now >= fence.since + FENCED_MAX);
        let Some(reason) = waits_for.filter(|_| is_overdue) else { return Ok(()) };
        let outcome = match self.lift_fence(session, copier, mirror).await {
            Ok(()) => "the source accepts producers again".to_owned(),
            Err(error) => format!("the source is made writable again as soon as possible: {error}"),
        };
        Err(format!("the promotion is given up after {} s: {reason}; {outcome}", FENCED_MAX.as_secs()))
    }

    /// Makes the source writable again if the promotion is no longer attempted.
    pub(crate) async fn lift_unused_fence(&self, session: &Session, copier: &mut Copier, mirror: &Mirror) {
        let Some(fence) = &copier.fence else { return };
        let unused_for = self.host.now().mono.since(fence.attempted_at);
        if self.host.now().mono >= fence.lift_until {
            if self.store_fence(mirror, &fence.topics, false).await.is_err() {
                return;
            }
            tracing::error!(
                "mirror {:?}: an unfinished promotion has left the source's topics read-only; unset {READ_ONLY} there",
                mirror.spec.name
            );
            (copier.fence, session.report.borrow_mut().is_fenced) = (None, false);
        } else if unused_for >= ATTEMPT_INTERVAL_MAX
            && let Err(error) = self.lift_fence(session, copier, mirror).await
        {
            tracing::debug!("the source is made writable later: {error}");
        }
    }

    /// Returns whether a topic of the source is still followed here.
    fn is_followed(&self, mirror: &Mirror, name: &str) -> bool {
        let catalog = self.host.catalog();
        let mirrored = catalog
            .by_name(&local_name(mirror, name))
            .and_then(|topic| catalog.mirrors().topics.get(&topic.id));
        mirrored.is_some_and(|topic| topic.state == TopicState::Mirroring)
    }

    /// Makes the topics writable that an unfinished promotion has made read-only.
    pub(crate) async fn lift_fence(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
    ) -> Result<()> {
        let Copier { client, fence: Some(fence), .. } = copier else { return Ok(()) };
        let metadata = client.metadata(self.host, Some(&mirror.cluster)).await?;
        // Once this is committed, the catalog shows whether an attempt with an unknown outcome has promoted the topics.
        self.host.submit(MirrorChange::SetCurrent(Vec::new(), self.host.now().wall).into_command()).await?;
        fence.topics.retain(|topic| self.is_followed(mirror, topic));
        for (_, code) in self.alter_read_only(client, &metadata, &fence.topics, Change::Unset).await? {
            if code != ErrorCode::UnknownTopicOrPartition {
                check(code, &format!("the removal of {READ_ONLY}"))?;
            }
        }
        self.store_fence(mirror, &fence.topics, false).await?;
        tracing::warn!(
            "mirror {:?}: a promotion was not completed, so the source accepts producers again",
            mirror.spec.name
        );
        (copier.fence, session.report.borrow_mut().is_fenced) = (None, false);
        Ok(())
    }
}

/// Returns the note on a source that refuses the setting.
pub(crate) fn describe_refusal(reason: &str) -> String {
    format!("the source still accepts producers, because {reason}; what they write later is not copied")
}

/// Returns why a source that responds with `code` will never make a topic read-only.
pub(crate) const fn refusal_of(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::InvalidConfig => Some("it has no such setting"),
        ErrorCode::TopicAuthorizationFailed | ErrorCode::PolicyViolation => {
            Some("it is Kafka, or the mirror's user may not alter topics there")
        }
        _ => None,
    }
}
