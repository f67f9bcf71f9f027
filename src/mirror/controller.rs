//! The controller's part of a mirror: keeps topics, ACLs, quotas, users and settings current, and has groups' offsets copied.

use core::cell::{Cell, RefCell};
use core::time::Duration;
use std::rc::Rc;

use futures_util::lock::Mutex;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::{Mirror, MirrorChange};
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_metadata::storage::StorageChange;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, TimestampMs};
use ringmain_wire::native::mirror::GROUPS_IN_USE;
use ringmain_wire::plural::counted;

use crate::access::Withheld;
use crate::connection::Settings;
use crate::fence::Fence;
use crate::fetcher::tombstone_lifetime;
use crate::follower::FETCH_WAIT;
use crate::host::{Committed, Progress};
use crate::late_fence::Unfenced;
use crate::offsets::OffsetCopier;
use crate::promotion::GroupWait;
use crate::service::{local_name, source_name};
use crate::source::{Client, Leader, Metadata, Name};
use crate::topics::Plan;
use crate::{Result, Service, gate, quotas, users};

const GROUPS_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// An error about groups is reported once it has lasted this long, which an election or a transaction does not.
const REPORT_AFTER: Duration = Duration::from_secs(30);
/// A lag that is unknown for this long exceeds the limit of `cluster health`.
const UNKNOWN_LAG_MAX: Duration = Duration::from_secs(60);
/// How often, at most, the metadata records that a compacted topic is current.
const RECORD_INTERVAL_MIN: Duration = Duration::from_secs(10);

const WAITING_USERS: &str = "these new users are not copied while the settings of some topics are not";
const UNCONFIRMED: &str =
    "it waits until the bucket confirms that this cluster's metadata is current; see `ringmain tier status`";
pub(crate) const REFUSAL_REMEDY: &str = "if it has changed between queue and consumer group, run `ringmain group delete` on this cluster, or else leave it out with --exclude-groups";
/// How many groups that the source has dropped are remembered.
const DROPPED_MAX: usize = 100;
pub(crate) const NAMES_PER_COMMAND: usize = 512;

/// What one controller knows of a mirror.
pub(crate) struct Session {
    /// Held while anything is copied, so that older offsets never replace newer ones.
    pub(crate) copier: Mutex<Copier>,
    pub(crate) report: RefCell<Report>,
    /// When the last survey began that has copied the source's revocations, or had none to copy.
    pub(crate) access_copied_at: Cell<Option<Mono>>,
    /// Whether the last survey that reached the source has failed to copy them.
    pub(crate) lacks_revocations: Cell<bool>,
}

pub(crate) struct Copier {
    pub(crate) client: Client,
    pub(crate) withheld: Withheld,
    pub(crate) offsets: OffsetCopier,
    /// See [`Service::find_hidden`]. It is not asked often, because the source logs each refusal.
    pub(crate) hidden: Option<Vec<&'static str>>,
    pub(crate) fence: Option<Fence>,
    pub(crate) group_wait: Option<GroupWait>,
}

#[derive(Default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<String>,
    pub(crate) notes: Vec<String>,
    /// The topics that were not copied when the source was last reached, and why.
    pub(crate) uncopied: Vec<(Rc<str>, String)>,
    /// The last error about groups, and since when there has been one.
    groups_error: Option<(String, Mono)>,
    is_groups_error_old: bool,
    /// Since when the lags of partitions have been unknown, and for how many that has lasted too long.
    unknown_lags: SortedMap<PartitionId, Mono>,
    long_unknown: usize,
    /// The result of each group's last commit.
    pub(crate) groups: SortedMap<String, Committed>,
    /// The latest groups whose offsets were copied, and that the source no longer has.
    pub(crate) dropped: Vec<String>,
    /// Those of the `groups` that are share groups.
    pub(crate) queues: SortedSet<String>,
    /// Those that are behind the mirror's start at the source.
    pub(crate) before_start: SortedSet<String>,
    /// The partitions that offsets no longer wait for.
    pub(crate) stalled: Vec<String>,
    /// Whether there is a [`Copier::fence`].
    pub(crate) is_fenced: bool,
    /// After a promotion that has left the source writable: the outcome of the last attempt through each of the source's brokers.
    pub(crate) unfenced: SortedMap<String, Unfenced>,
    /// When the source had the offsets that were last committed.
    pub(crate) groups_at: Option<Mono>,
}

impl Report {
    /// Replaces the partitions whose lag is unknown.
    pub(crate) fn set_unknown_lags(&mut self, now: Mono, partitions: impl Iterator<Item = PartitionId>) {
        let since = |id: PartitionId| (id, self.unknown_lags.get(&id).copied().unwrap_or(now));
        self.unknown_lags = partitions.map(since).collect();
        self.long_unknown =
            self.unknown_lags.values().filter(|&&since| now >= since + UNKNOWN_LAG_MAX).count();
    }

    /// Returns the groups whose last commit had this result.
    pub(crate) fn groups_with(&self, result: &Committed) -> Vec<String> {
        self.groups.iter().filter(|(_, it)| *it == result).map(|(group, _)| group.clone()).collect()
    }

    /// Forgets the groups that are not among the source's `names`. If some topics are promoted, those may have moved here with them.
    pub(crate) fn retain_groups(&mut self, names: &SortedSet<&String>, may_have_moved: bool) {
        let copied = self.groups_with(&Committed::Done);
        self.dropped.splice(..0, copied);
        self.dropped.retain(|name| !may_have_moved && !names.contains(name));
        self.dropped.truncate(DROPPED_MAX);
        self.groups.retain(|name, _| names.contains(name));
        self.queues.retain(|name| names.contains(name));
        self.before_start.retain(|name| names.contains(name));
    }

    pub(crate) fn describe_dropped_groups(&self) -> Option<String> {
        (!self.dropped.is_empty()).then(|| {
            format!("groups keep offsets here that the source no longer has in the mirrored topics; delete those that are to start over ({})", crate::admin::some_of(&self.dropped))
        })
    }

    /// Says why a group's last commit was refused, if it was.
    pub(crate) fn describe_refusal(&self, group: &str) -> Option<String> {
        let Committed::Refused(reason) = self.groups.get(group)? else { return None };
        Some(format!("offsets of group {group:?} are refused here: {reason}; {REFUSAL_REMEDY}"))
    }

    pub(crate) fn describe_groups_in_use(&self) -> Option<String> {
        let groups = self.groups_with(&Committed::InUse);
        (!groups.is_empty()).then(|| format!("{GROUPS_IN_USE} ({})", crate::admin::some_of(&groups)))
    }
}

impl Session {
    pub(crate) fn problems(&self) -> Vec<String> {
        let report = self.report.borrow();
        let failing = report.groups_error.iter().filter(|_| report.is_groups_error_old);
        let failing = failing.map(|(error, _)| format!("groups' offsets are not copied: {error}"));
        let unknown = (report.long_unknown > 0).then(|| {
            format!(
                "the lag of {} has been unknown for over {} s; check for a missing leader, an open transaction at the source, or a low throttle",
                counted(report.long_unknown, "partition"),
                UNKNOWN_LAG_MAX.as_secs()
            )
        });
        report
            .problems
            .iter()
            .cloned()
            .chain(failing)
            .chain(unknown)
            .chain(report.groups.keys().filter_map(|group| report.describe_refusal(group)))
            .collect()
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

/// Returns the problem of a mirror that comes from a backup, or whose deletion was interrupted.
pub(crate) fn paused(name: &str) -> String {
    format!(
        "it is paused since the cluster was restored or set back to older metadata, or its deletion was interrupted, and its topics are read-only; run `ringmain mirror resume {name}`, or `ringmain mirror promote {name} --force`"
    )
}

impl Service<'_> {
    pub(crate) fn session(&self, mirror: &Mirror) -> Rc<Session> {
        let new = || {
            let fence = self.stored_fence(mirror);
            let report = Report { is_fenced: fence.is_some(), ..Report::default() };
            let copier = Copier {
                client: Client::new(mirror),
                withheld: Withheld::default(),
                offsets: OffsetCopier::default(),
                hidden: None,
                fence,
                group_wait: None,
            };
            Rc::new(Session {
                copier: Mutex::new(copier),
                report: RefCell::new(report),
                access_copied_at: Cell::new(None),
                lacks_revocations: Cell::new(false),
            })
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
                session.report.borrow_mut().long_unknown = 0;
            } else if mirror.is_paused {
                let missing = self.host.with_secrets(&mirror.spec.name, &mirror.spec.source).await.err();
                session.report.borrow_mut().problems =
                    [paused(&mirror.spec.name)].into_iter().chain(missing).collect();
            } else if (self.host.may_be_outdated)() {
                session.report.borrow_mut().problems = vec![UNCONFIRMED.to_owned()];
            } else if !self.state.adopting.borrow().contains(&mirror.spec.name) {
                let mut copier = session.copier.lock().await;
                // A promotion may have held the lock.
                if !self.is_current(mirror) {
                    break;
                }
                self.lift_unused_fence(&session, &mut copier, mirror).await;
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
                } else {
                    copier.offsets.handle_source_lost();
                }
            }
            self.host.sleep(GROUPS_INTERVAL).await;
        }
    }

    /// Brings topics, ACLs, quotas and users up to date, and reports what fails.
    pub(crate) async fn survey(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
    ) -> Result<(Metadata, Plan)> {
        let (Copier { client, withheld, hidden, offsets, .. }, began) = (copier, self.host.now().mono);
        if client.settings != Settings::of(mirror) {
            (*client, *hidden) = (Client::new(mirror), None);
        }
        let (mut problems, mut notes) = (Vec::new(), Vec::new());
        let survey = async {
            let metadata = client.metadata(self.host, Some(&mirror.cluster)).await?;
            // Whatever opens records is read before what restricts it: topics and users before ACLs, and those before settings.
            let users = self.plan_users(client, mirror, &metadata, &mut notes).await;
            let acls = if mirror.follows_acls() {
                Some(self.read_acls(client, &metadata.origin).await)
            } else {
                None
            };
            let mut plan = self.plan_topics(client, mirror, &metadata).await?;
            // They take effect in the opposite order.
            let (creations, changes) = core::mem::take(&mut plan.commands).into_iter().partition(|(_, command)| {
                matches!(command, Command::Storage(StorageChange::Mirror(it)) if matches!(**it, MirrorChange::Follow { .. }))
            });
            self.submit_planned(mirror, changes, &mut plan).await;
            if let Some(acls) = acls {
                let copy = async {
                    self.copy_acls(client, (mirror, &metadata), (acls?, &plan, withheld), &mut notes).await
                };
                problems.extend(copy.await.err().map(|error| crate::admin::access_problem(&error)));
            } else {
                *withheld = Withheld::default();
            }
            notes.extend(withheld.describe());
            let lacks_acls = !problems.is_empty();
            let users = users.inspect_err(|error| problems.push(users::problem(error))).unwrap_or_default();
            if users.changes_existing() {
                problems.extend(self.copy_users(client, mirror, &metadata, &[]).await.err());
            }
            let has_revocations =
                problems.is_empty() || !lacks_acls && !gate::has_users(&self.host.catalog(), mirror);
            session.lacks_revocations.set(!has_revocations);
            if has_revocations && self.is_current(mirror) {
                session.access_copied_at.set(Some(began));
            }
            self.submit_planned(mirror, creations, &mut plan).await;
            if mirror.spec.copies_access {
                let copy = async {
                    for command in self.plan_quotas(client, (mirror, &metadata), &mut notes).await? {
                        self.submit_audited(mirror, command).await?;
                    }
                    Ok(())
                };
                problems.extend(copy.await.err().map(|error: String| quotas::problem(&error)));
            }
            // A new user's deny ACLs must be here before it can log in.
            let mut new_users = if lacks_acls { Vec::new() } else { users.new_users() };
            if !new_users.is_empty() && !plan.outdated.is_empty() {
                notes.push(format!(
                    "{WAITING_USERS}: {}",
                    crate::admin::some_of(&core::mem::take(&mut new_users))
                ));
            }
            if !new_users.is_empty() {
                problems.extend(self.copy_users(client, mirror, &metadata, &new_users).await.err());
            }
            problems.extend(self.record_beginnings(client, mirror, (&metadata, &plan)).await.err());
            for topics in plan.left_out.chunks(NAMES_PER_COMMAND) {
                let update =
                    MirrorUpdate::LeaveOut { mirror: mirror.spec.name.clone(), topics: topics.to_vec() };
                problems.extend(self.submit_for(mirror, update.into_command()).await.err());
            }
            let copied = self.copy_encrypted_names(client, (mirror, &metadata), &plan).await;
            notes.extend(
                copied
                    .err()
                    .map(|error| format!("the names of deleted encrypted topics are not copied: {error}")),
            );
            notes.extend(plan.notes());
            // Records wait for them only where ACLs are enforced.
            let stale = if self.host.node.role().await.enforces_acls { &mut problems } else { &mut notes };
            stale.extend(gate::describe_stale_users(&self.host.catalog(), mirror));
            problems.extend(
                self.copy_group_settings(session, client, (mirror, &metadata), &mut notes).await.err(),
            );
            if hidden.is_none() {
                *hidden = self.find_hidden(client, mirror, &metadata).await.ok();
            }
            notes.extend(hidden.iter().flatten().map(|&note| note.to_owned()));
            problems.extend(
                plan.problems
                    .iter()
                    .map(|(topic, problem)| format!("topic {topic:?} is not copied: {problem}")),
            );
            Ok((metadata, plan))
        };
        let surveyed: Result<(Metadata, Plan)> = survey.await;
        if let Ok((metadata, plan)) = &surveyed {
            self.note_survey(offsets, mirror, metadata, plan);
        }
        let mut report = session.report.borrow_mut();
        match &surveyed {
            Ok((_, plan)) => (report.notes, report.uncopied) = (notes, plan.problems.clone()),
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

    /// Submits commands of a `plan`, and records in it which fail.
    async fn submit_planned(&self, mirror: &Mirror, commands: Vec<(Rc<str>, Command)>, plan: &mut Plan) {
        for (topic, command) in commands {
            let protects = match &command {
                Command::Alter(alter) => alter.changes_originals(),
                _ => true,
            };
            let result = if protects {
                self.submit_audited(mirror, command).await
            } else {
                self.submit_for(mirror, command).await
            };
            let local =
                Some(local_name(mirror, &topic)).filter(|it| self.host.catalog().by_name(it).is_some());
            plan.outdated.extend(local.filter(|_| protects && result.is_err()));
            plan.problems.extend(result.err().map(|problem| (topic, problem)));
        }
    }

    pub(crate) async fn copy_group_settings(
        &self,
        session: &Session,
        client: &mut Client,
        source: (&Mirror, &Metadata),
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let copy = async {
            for command in self.plan_group_settings(session, client, source, notes).await? {
                self.submit_audited(source.0, command).await?;
            }
            Ok(())
        };
        copy.await.map_err(|error: String| format!("settings of groups are not copied: {error}"))
    }

    /// Submits a command, unless the mirror has been changed, promoted or deleted while its source was asked.
    pub(crate) async fn submit_for(&self, mirror: &Mirror, command: Command) -> Result<()> {
        if self.is_current(mirror) {
            self.host.submit(command).await
        } else {
            Err("the mirror has changed".to_owned())
        }
    }

    /// Like [`submit_for`](Self::submit_for), with lines in the audit log.
    pub(crate) async fn submit_audited(&self, mirror: &Mirror, command: Command) -> Result<()> {
        let description = command.describe(&self.host.catalog()).filter(|_| self.is_current(mirror));
        let result = self.submit_for(mirror, command).await;
        let verb = if result.is_ok() { "changed" } else { "may have changed" };
        if let Some(description) = description {
            description.log_as(&format!("(mirror {})", mirror.spec.name), verb);
        }
        result
    }

    /// Records, now and then, that compacted topics have been current. That tells a later leader whether it may have missed tombstones.
    pub(crate) async fn record_current(
        &self,
        mirror: &Mirror,
        progress: &SortedMap<PartitionId, Progress>,
    ) -> Result<()> {
        let now = self.host.now().wall;
        let current_at = |id: PartitionId| {
            let lag_ms = progress.get(&id).filter(|it| it.has_caught_up)?.status.lag_ms?;
            // A lag of zero is reported for as long as a fetch may wait.
            Some(TimestampMs(
                now.get().saturating_sub_unsigned(lag_ms.max(2 * FETCH_WAIT.as_millis() as u64)),
            ))
        };
        let (mut due, mut earliest) = (Vec::new(), now);
        for (topic, mirrored) in self.host.catalog().topics_of_mirror(&mirror.spec.name) {
            let Some(lifetime) = tombstone_lifetime(&topic.settings_in_force()) else { continue };
            let interval_ms = (lifetime / 4).max(RECORD_INTERVAL_MIN).as_millis() as u64;
            let next = mirrored.current_at.get().saturating_add_unsigned(interval_ms);
            let at = topic.partition_ids().filter(|&id| self.is_copied(id)).map(current_at).min().flatten();
            // One time is recorded for all, so a topic that lags must not be among them.
            let is_recent = |at: &TimestampMs| now.get() - at.get() < RECORD_INTERVAL_MIN.as_millis() as i64;
            if let Some(at) = at.filter(is_recent).filter(|at| mirrored.is_first_copy || at.get() > next) {
                due.push(topic.id);
                earliest = earliest.min(at);
            }
        }
        if due.is_empty() {
            Ok(())
        } else {
            self.host.submit(MirrorChange::SetCurrent(due, earliest).into_command()).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_is_a_problem_once_it_has_been_unknown_for_a_minute_on_end() {
        let mut report = Report::default();
        let counts =
            [(0, true), (59, true), (60, true), (61, false), (62, true)].map(|(seconds, is_unknown)| {
                let now = Mono(0) + Duration::from_secs(seconds);
                report.set_unknown_lags(now, is_unknown.then_some(PartitionId::METADATA).into_iter());
                report.long_unknown
            });
        assert_eq!(counts, [0, 0, 1, 0, 0]);
    }
}
