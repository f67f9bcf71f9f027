//! The controller's part of a mirror: keeps topics, ACLs and quotas current, and copies groups' offsets.
//!
//! Offsets trail the data. They are read first and the source's high watermarks afterwards, and they are committed here only when all
//! partitions have reached those. Otherwise a service could skip input whose output has not arrived.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use futures_util::lock::Mutex;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::{Mirror, MirrorChange};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::acls::AclMemory;
use crate::fetcher::compacted_lag_max_ms;
use crate::host::{Committed, GroupOffsets, Progress};
use crate::scope::grants_topic;
use crate::service::source_name;
use crate::source::{Client, Leader, Metadata, Name, Position};
use crate::topics::Plan;
use crate::{Result, Service};

const GROUPS_INTERVAL: Duration = Duration::from_secs(1);
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// Unchanged offsets are committed again after this time, so that they do not expire.
const RECOMMIT_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// An error about groups is reported once it has lasted this long, which an election or a transaction does not.
const REPORT_AFTER: Duration = Duration::from_secs(30);
const GROUPS_PER_COMMIT: usize = 100;

/// What one controller knows of a mirror.
pub(crate) struct Session {
    /// Held while anything is copied, so that older offsets never replace newer ones.
    pub(crate) copier: Mutex<Copier>,
    pub(crate) report: RefCell<Report>,
}

pub(crate) struct Copier {
    pub(crate) client: Client,
    pub(crate) acls: AclMemory,
    /// Offsets that wait for their records.
    pending: Option<Snapshot>,
    /// The offsets that each group was last given, and when.
    committed: SortedMap<String, (GroupOffsets, Mono)>,
}

struct Snapshot {
    taken: Mono,
    groups: Vec<GroupOffsets>,
    ends: SortedMap<PartitionId, Offset>,
}

#[derive(Default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<String>,
    pub(crate) notes: Vec<String>,
    /// The last error about groups, and since when there has been one.
    groups_error: Option<(String, Mono)>,
    is_groups_error_old: bool,
    /// The result of each group's last commit.
    pub(crate) groups: SortedMap<String, Committed>,
    /// When the source had the offsets that were last committed.
    pub(crate) groups_at: Option<Mono>,
}

impl Copier {
    /// Makes the next commit repeat all offsets, which local consumers or operators may have changed.
    pub(crate) fn forget_commits(&mut self) {
        self.pending = None;
        self.committed.clear();
    }
}

impl Session {
    pub(crate) fn problems(&self) -> Vec<String> {
        let report = self.report.borrow();
        let failing = report.groups_error.iter().filter(|_| report.is_groups_error_old);
        let refused = report.groups.iter().filter_map(|(group, result)| match result {
            Committed::Refused(reason) => {
                Some(format!("offsets of group {group:?} are refused here: {reason}"))
            }
            _ => None,
        });
        let failing = failing.map(|(error, _)| format!("groups' offsets are not copied: {error}"));
        report.problems.iter().cloned().chain(failing).chain(refused).collect()
    }
}

/// Returns the source's leaders of `partitions`.
pub(crate) fn leaders(
    metadata: &Metadata,
    partitions: &SortedMap<Name, PartitionId>,
) -> Result<Vec<(Name, Leader)>> {
    let leader = |name: &Name| {
        metadata
            .leader(name)
            .map(|leader| (name.clone(), leader.clone()))
            .map_err(|error| about(name, &error))
    };
    partitions.keys().map(leader).collect()
}

pub(crate) fn about((topic, index): &Name, problem: &str) -> String {
    format!("{topic}/{index}: {problem}")
}

/// Returns the problem of a mirror that comes from a backup.
pub(crate) fn paused(name: &str) -> String {
    format!(
        "it is paused since the cluster was restored, and its topics are read-only; run `ringmain mirror resume {name}`, or `ringmain mirror promote {name} --force`"
    )
}

impl Service<'_> {
    pub(crate) fn session(&self, mirror: &Mirror) -> Rc<Session> {
        let new = || {
            let copier = Copier {
                client: Client::new(mirror.spec.source.clone()),
                acls: AclMemory::default(),
                pending: None,
                committed: SortedMap::new(),
            };
            Rc::new(Session { copier: Mutex::new(copier), report: RefCell::default() })
        };
        Rc::clone(self.state.sessions.borrow_mut().entry(mirror.spec.name.clone()).or_insert_with(new))
    }

    /// Returns the partitions that a mirror copies, by their names at the source.
    pub(crate) fn copied_partitions(&self, mirror: &Mirror) -> SortedMap<Name, PartitionId> {
        let (catalog, mut partitions) = (self.host.catalog(), SortedMap::new());
        for (topic, _) in catalog.topics_of_mirror(&mirror.spec.name) {
            let name: Rc<str> = source_name(mirror, &topic.name).into();
            let copied = topic.partition_ids().filter(|&id| self.is_copied(id));
            partitions.extend(copied.map(|id| ((Rc::clone(&name), id.index.get().cast_signed()), id)));
        }
        partitions
    }

    /// Runs while this node is the controller.
    pub(crate) async fn control(&self, mirror: &Mirror) {
        let (session, mut next_survey) = (self.session(mirror), self.host.now().mono);
        while self.is_current(mirror) && self.host.is_controller().await {
            // A promotion may have lost its controller.
            self.finish_promotion(&mirror.spec.name).await;
            if mirror.is_promoted {
                session.report.borrow_mut().problems.clear();
                session.report.borrow_mut().groups_error = None;
            } else if mirror.is_paused {
                session.report.borrow_mut().problems = vec![paused(&mirror.spec.name)];
            } else {
                let mut copier = session.copier.lock().await;
                let surveys = self.host.now().mono >= next_survey;
                let surveyed =
                    if surveys { self.survey(&session, &mut copier, mirror).await.map(drop) } else { Ok(()) };
                next_survey = if surveys { self.host.now().mono + SURVEY_INTERVAL } else { next_survey };
                if surveyed.is_ok() {
                    let (copied, now) =
                        (self.copy_offsets(&session, &mut copier, mirror).await, self.host.now().mono);
                    let mut report = session.report.borrow_mut();
                    let since = report.groups_error.take().map_or(now, |(_, since)| since);
                    report.groups_error = copied.err().map(|error| (error, since));
                    report.is_groups_error_old = now >= since + REPORT_AFTER;
                }
            }
            self.host.sleep(GROUPS_INTERVAL).await;
        }
    }

    /// Brings topics, ACLs and quotas up to date, and reports what fails.
    pub(crate) async fn survey(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
    ) -> Result<(Metadata, Plan)> {
        let Copier { client, acls, .. } = copier;
        if client.source != mirror.spec.source {
            *client = Client::new(mirror.spec.source.clone());
        }
        let (mut problems, mut notes) = (Vec::new(), Vec::new());
        let survey = async {
            let metadata = client.metadata(self.host, Some(&mirror.cluster)).await?;
            let mut plan = self.plan_topics(client, mirror, &metadata).await?;
            // A new topic's deny ACLs must be here before its records.
            if mirror.spec.copies_access {
                let copy = async {
                    for command in
                        self.plan_access(client, mirror, (&metadata, &plan), acls, &mut notes).await?
                    {
                        self.submit_audited(mirror, command).await?;
                    }
                    acls.has_new_scope = false;
                    Ok(())
                };
                problems.extend(copy.await.err().map(|error: String| crate::admin::access_problem(&error)));
            }
            for (topic, command) in core::mem::take(&mut plan.commands) {
                let result = match &command {
                    // Only the ACLs have failed so far.
                    _ if !problems.is_empty() && self.would_expose(&topic, &command) => {
                        Err("ACLs here would grant it, and those of the source are not copied".to_owned())
                    }
                    Command::Alter(alter) if alter.changes_originals() => {
                        self.submit_audited(mirror, command).await
                    }
                    _ => self.submit_for(mirror, command).await,
                };
                plan.problems.extend(result.err().map(|problem| (topic, problem)));
            }
            notes.extend(plan.notes());
            problems.extend(
                plan.problems
                    .iter()
                    .map(|(topic, problem)| format!("topic {topic:?} is not copied: {problem}")),
            );
            Ok((metadata, plan))
        };
        let surveyed: Result<_> = survey.await;
        let mut report = session.report.borrow_mut();
        match &surveyed {
            Ok(_) => report.notes = notes,
            Err(error) => problems.push(error.clone()),
        }
        if self.is_current(mirror) {
            for problem in problems.iter().filter(|problem| !report.problems.contains(problem)) {
                tracing::warn!("mirror {:?}: {problem}", mirror.spec.name);
            }
            report.problems = problems;
        }
        surveyed
    }

    /// Returns whether a command lets records into a topic on which this cluster grants rights.
    fn would_expose(&self, topic: &str, command: &Command) -> bool {
        let catalog = self.host.catalog();
        let admits = catalog.by_name(topic).is_none()
            || matches!(command, Command::Alter(alter) if alter.changes_originals());
        admits && catalog.permissions().iter().any(|acl| grants_topic(acl, topic))
    }

    /// Submits a command, unless the mirror has been changed, promoted or deleted while its source was asked.
    async fn submit_for(&self, mirror: &Mirror, command: Command) -> Result<()> {
        if self.is_current(mirror) {
            self.host.submit(command).await
        } else {
            Err("the mirror has changed".to_owned())
        }
    }

    /// Like [`submit_for`](Self::submit_for), with lines in the audit log.
    async fn submit_audited(&self, mirror: &Mirror, command: Command) -> Result<()> {
        let description = command.describe(&self.host.catalog()).filter(|_| self.is_current(mirror));
        let result = self.submit_for(mirror, command).await;
        let verb = if result.is_ok() { "changed" } else { "may have changed" };
        if let Some(description) = description {
            description.log_as(&format!("(mirror {})", mirror.spec.name), verb);
        }
        result
    }

    async fn copy_offsets(&self, session: &Session, copier: &mut Copier, mirror: &Mirror) -> Result<()> {
        let progress = self.cluster_progress().await;
        self.record_current(mirror, &progress).await?;
        let has_arrived = |(&id, &end): (&PartitionId, &Offset)| {
            !self.is_copied(id) || progress.get(&id).is_some_and(|progress| progress.status.end >= Some(end))
        };
        if let Some(Snapshot { taken, groups, ends }) =
            copier.pending.take_if(|pending| pending.ends.iter().all(has_arrived))
        {
            self.commit(session, copier, groups, &ends).await?;
            session.report.borrow_mut().groups_at = Some(taken);
        }
        // A partition is current without having reached its end if the source was truncated before those records were copied.
        let is_stale = |Snapshot { taken, ends, .. }: &Snapshot| {
            self.host.now().mono >= *taken + REPORT_AFTER
                && ends.iter().all(|end| {
                    has_arrived(end) || progress.get(end.0).is_some_and(|it| it.status.lag_ms == Some(0))
                })
        };
        copier.pending.take_if(|pending| is_stale(pending));
        if let Some(Snapshot { ends, .. }) = &copier.pending {
            let problem = |(id, _)| Some((id, progress.get(id)?.status.problem.as_ref()?));
            let Some((&id, problem)) = ends.iter().filter(|end| !has_arrived(*end)).find_map(problem) else {
                return Ok(());
            };
            // The next snapshot may do without this partition.
            copier.pending = None;
            return Err(format!("they wait for {}: {problem}", self.host.catalog().name_of(id)));
        }
        let (client, taken) = (&mut copier.client, self.host.now().mono);
        let metadata = client.metadata(self.host, Some(&mirror.cluster)).await?;
        let mut partitions = self.copied_partitions(mirror);
        // A topic that the source has deleted must not hold up the groups of the others.
        partitions.retain(|(topic, _), _| metadata.topics.contains_key(topic));
        let groups = self.source_groups(client, mirror, &metadata, &partitions).await?;
        let ends =
            client.offsets(self.host, &leaders(&metadata, &partitions)?, Position::HighWatermark).await;
        let ends = ends
            .into_iter()
            .map(|(name, end)| Ok((partitions[&name], end.map_err(|error| about(&name, &error))?)));
        let problem = groups.iter().find_map(|group| group.problem.clone());
        let groups =
            groups.into_iter().filter(|group| group.problem.is_none()).map(|group| group.offsets).collect();
        copier.pending = Some(Snapshot { taken, groups, ends: ends.collect::<Result<_>>()? });
        problem.map_or(Ok(()), Err)
    }

    /// Commits the offsets that have changed, none of them beyond `ends`.
    pub(crate) async fn commit(
        &self,
        session: &Session,
        copier: &mut Copier,
        mut groups: Vec<GroupOffsets>,
        ends: &SortedMap<PartitionId, Offset>,
    ) -> Result<()> {
        let now = self.host.now().mono;
        copier.committed.retain(|_, (_, at)| now < *at + RECOMMIT_INTERVAL);
        for group in &mut groups {
            group.offsets.retain(|(id, ..)| self.is_copied(*id));
            group.offsets.iter_mut().for_each(|(id, offset, _)| *offset = ends[id].min(*offset));
        }
        groups.retain(|it| {
            !it.offsets.is_empty() && copier.committed.get(&it.group).is_none_or(|(last, _)| last != it)
        });
        let mut pending = None;
        for page in groups.chunks(GROUPS_PER_COMMIT) {
            let mut results: SortedMap<String, Committed> =
                self.host.commit(page.to_vec()).await.into_iter().collect();
            for group in page {
                let Some((name, result)) = results.remove_entry(&group.group) else {
                    pending = Some(format!("the coordinator of group {:?} is not ready", group.group));
                    continue;
                };
                if result == Committed::Done {
                    copier.committed.insert(name.clone(), (group.clone(), now));
                }
                session.report.borrow_mut().groups.insert(name, result);
            }
        }
        pending.map_or(Ok(()), Err)
    }

    /// Records, now and then, that compacted topics have been current. That tells a later leader whether it may have missed tombstones.
    async fn record_current(
        &self,
        mirror: &Mirror,
        progress: &SortedMap<PartitionId, Progress>,
    ) -> Result<()> {
        const LAG_MAX_MS: u64 = 60_000;
        let at = TimestampMs(self.host.now().wall.get().saturating_sub_unsigned(LAG_MAX_MS));
        let is_current = |id: PartitionId| {
            !self.is_copied(id)
                || progress.get(&id).is_some_and(|it| it.has_caught_up && it.status.lag_ms < Some(LAG_MAX_MS))
        };
        let due: Vec<_> = (self.host.catalog().topics_of_mirror(&mirror.spec.name))
            .filter(|(topic, mirrored)| {
                let is_due = |lag_max_ms: u64| {
                    at.get() > mirrored.current_at.get().saturating_add_unsigned(lag_max_ms / 8)
                };
                compacted_lag_max_ms(topic).is_some_and(is_due) && topic.partition_ids().all(is_current)
            })
            .map(|(topic, _)| topic.id)
            .collect();
        if due.is_empty() {
            Ok(())
        } else {
            self.host.submit(MirrorChange::SetCurrent(due, at).into_command()).await
        }
    }
}
